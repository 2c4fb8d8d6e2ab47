"""Batch sinks, and the commits that wait for them."""

import time
from collections.abc import Callable
from typing import Any

import pytest

from harness.patches import patch_in_thread
from ottla.client import ConfigError
from ottla.streams import App, Record, SinkError, TestDriver, TopologyError, UnavailableError
from ottla.streams.batch import Input
from ottla.streams.processors import batch_sink
from ottla.streams.runtime.commit_schedule import CommitSchedule
from ottla.streams.runtime.settings import settings_of
from ottla.streams.task import Task, wall_clock_ms

Records = list[Record[bytes, str]]


def deliver(function: Callable[[Records], object], values: list[str], **limits: Any) -> None:
    app = App("app", "", on_error="dead_letter")
    app.stream("in", value=str).sink(function, **limits)
    driver = TestDriver(app)
    with driver.batch():
        for value in values:
            driver.send("in", value)


def task_of(batches: list[Records], clock: Callable[[], int]) -> Task:
    app = App("app", "")
    app.stream("in", value=str).sink(batches.append, max_records=3, max_wait="1m")
    return Task(app.topology.split()[0], 0, {}, clock=clock)


def feed(task: Task, count: int) -> None:
    task.add(Input("in", [None] * count, [b"x"] * count, [0] * count, list(range(count)), count))
    task.process()


@pytest.mark.parametrize("asynchronous", [False, True])
def test_full_batches_are_delivered_at_once_and_the_rest_before_the_commit(asynchronous: bool) -> None:
    batches: list[Records] = []

    async def append(records: Records) -> None:
        batches.append(records)

    deliver(append if asynchronous else batches.append, list("abcde"), max_records=2)
    assert [[record.value for record in batch] for batch in batches] == [["a", "b"], ["c", "d"], ["e"]]
    assert batches[2] == [Record(None, "e", 5, (), "in", 0, 4)]


def test_a_batch_stays_within_its_bytes_unless_it_is_one_record() -> None:
    sizes: list[int] = []
    deliver(
        lambda records: sizes.append(len(records)), ["x" * size for size in (400, 400, 400, 5000, 1)], max_bytes=1000
    )
    assert sizes == [2, 1, 1, 1]


def test_the_bytes_of_objects_that_cannot_be_serialized_count() -> None:
    class Page:
        def __init__(self, text: str) -> None:
            self.text = text

    app, sizes = App("app", ""), []
    app.stream("in", value=str).map(Page).sink(lambda records: sizes.append(len(records)), max_bytes=1000)
    with (driver := TestDriver(app)).batch():
        for _ in range(3):
            driver.send("in", "x" * 400)
    assert sizes == [2, 1]


def test_a_batch_is_delivered_when_its_first_record_has_waited() -> None:
    batches: list[Records] = []
    now = 0
    task = task_of(batches, lambda: now)
    for now in (1_000, 60_999):  # noqa: B007 - the clock reads it
        feed(task, 1)
        task.advance(caught_up=False)
    assert (batches, task.holds_until_ms) == ([], 61_000)
    now += 1
    task.advance(caught_up=False)
    assert (list(map(len, batches)), task.holds_until_ms) == ([2], 0)


def test_a_commit_waits_for_the_current_batch_but_not_for_later_ones(monkeypatch: pytest.MonkeyPatch) -> None:
    now = 0
    patch_in_thread(monkeypatch, time, "monotonic", lambda: now)
    patch_in_thread(monkeypatch, time, "time_ns", lambda: now * 10**9)
    task, schedule = task_of([], wall_clock_ms), CommitSchedule(5_000, 60_000)
    schedule.restart()
    feed(task, 1)
    assert schedule.seconds_left([task]) == 5
    now = 5
    assert schedule.seconds_left([task]) == 55
    now = 50
    feed(task, 3)
    assert schedule.seconds_left([task]) == 10
    feed(task, 2)
    assert schedule.seconds_left([task]) == 0


def test_a_retriable_failure_delivers_the_same_batch_again(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(batch_sink, "BACKOFF_SECONDS", (0.0, 0.0))
    attempts: list[int] = []

    def flaky(records: Records) -> None:
        attempts.append(len(records))
        records.clear()
        if len(attempts) % 3:
            raise ConnectionResetError("reset")

    deliver(flaky, ["a", "b"], retries=2)
    assert attempts == [2, 2, 2]
    with pytest.raises(UnavailableError, match="a batch of 2, from in-0, offset 0: ConnectionResetError: reset"):
        deliver(flaky, ["a", "b"], retries=1)


def test_no_policy_skips_a_failed_batch() -> None:
    def broken(_: Records) -> None:
        raise KeyError("column")

    with pytest.raises(SinkError, match=r"offset 0: KeyError: 'column' \(in broken, .*test_batch_sink.py:\d+\)"):
        deliver(broken, ["a"])


def test_the_transaction_timeout_covers_the_wait() -> None:
    def timeout_ms(config: dict[str, Any]) -> object:
        app = App("app", "localhost:1", exactly_once=True, config=config)
        app.stream("in").sink(print, max_wait="1m")
        return settings_of(app).producer["transaction_timeout_ms"]

    assert timeout_ms({}) == 70_000
    with pytest.raises(ConfigError, match="must exceed commit_interval_ms=100 plus the max_wait of a sink, 60000 ms"):
        timeout_ms({"transaction.timeout.ms": 60_100})


def test_invalid_arguments_are_rejected() -> None:
    def generator(records: Records) -> Any:
        yield from records

    stream: Any = App("app", "").stream("in")
    for function, limits, message in [
        ("topic", {}, r"use to\(\)"),
        (generator, {}, "cannot be a generator"),
        (print, {"max_records": 0}, "max_records=0"),
        (print, {"max_wait": 1.5}, "max_wait=1.5 is not a valid duration"),
    ]:
        with pytest.raises(TopologyError, match=message):
            stream.sink(function, **limits)
