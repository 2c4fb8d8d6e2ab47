"""The rate of workers: some of them catch up after an outage, others do not."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from chaos.checker import check
from chaos.history import RUN, Header, History, Send
from chaos.report import summary
from chaos.stage import Worker

RATE = 400


class WaitingClock:
    """Takes the place of the module `time` and of a worker's event `enough`. Only waiting advances it."""

    def __init__(self):
        self.seconds = 1.0

    def monotonic(self):
        return self.seconds

    def monotonic_ns(self):
        return int(self.seconds * 1e9)

    def wait(self, seconds):
        self.seconds += seconds
        return False


@pytest.fixture
def clock(monkeypatch):
    made = WaitingClock()
    monkeypatch.setattr("chaos.stage.time", made)
    monkeypatch.setattr("chaos.history.time", made)
    return made


def worker(clock, makes_up_seconds):
    made = Worker(SimpleNamespace(history=None, seed=1, rate=RATE), "worker")
    made.makes_up_seconds = makes_up_seconds
    made.enough = clock
    return made


def seconds_for(clock, made, operations):
    began = clock.seconds
    for _ in range(operations):
        assert made.wait()
    return clock.seconds - began


@pytest.mark.parametrize(
    ("makes_up_seconds", "expected"), [(0.0, 0.5), (30.0, 0.0), (0.25, 0.25)], ids=["never", "all of it", "some of it"]
)
def test_what_was_not_sent_in_an_outage(clock, makes_up_seconds, expected):
    """Run two hundred operations, the work of half a second, after an outage of one second."""
    made = worker(clock, makes_up_seconds)
    seconds_for(clock, made, 1)
    clock.wait(1)
    assert seconds_for(clock, made, 200) == pytest.approx(expected, abs=0.1)


def test_without_an_outage_the_rate_is_kept(clock):
    assert seconds_for(clock, worker(clock, 30.0), 200) == pytest.approx(0.5, abs=0.1)


def test_the_report_tells_how_many_values_a_second(clock):
    history = History(Header(keys={0: ("t", 0)}))
    history.mark(RUN, "start")
    for value in range(20):
        history.complete(history.invoke(1, "send", [Send(0, None, value)]), "ok", [Send(0, value, value)])
    clock.wait(0.125)
    history.mark(RUN, "end")
    rate = int(summary(history, check(history)).partition("20 written (")[2].partition("/s")[0])
    assert rate == 160
