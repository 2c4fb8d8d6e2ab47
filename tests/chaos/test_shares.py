"""A share group delivers every record, and none after its confirmed acknowledgement, through kills on three brokers.

Covers: broker/shares, the share coordinator, and the share consumers of Ottla and confluent-kafka.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from pathlib import Path

import pytest

from chaos.shares.journal import Event, Job, Journal, read_events, violations

JOB = Job(0, 7, "seven")


@pytest.mark.usefixtures("librdkafka")
def test_no_record_is_lost_or_delivered_after_its_confirmation(
    tmp_path: Path, seed: int, request: pytest.FixtureRequest
) -> None:
    from chaos.shares.run import run

    produced, events = run(tmp_path, kills=request.config.getoption("--chaos-rounds"), seed=seed)
    print(f"{len(produced)} produced,", dict(Counter(event.kind for event in events for _ in event.jobs)))
    assert violations(produced, events)[:20] == []


@pytest.mark.soak
@pytest.mark.usefixtures("librdkafka")
@pytest.mark.parametrize(
    ("bug", "finding"), [("forget-share-state", "delivered again"), ("accept-released-records", "was dropped")]
)
def test_a_planted_bug_is_found(
    tmp_path: Path, seed: int, planted: Callable[[str], list[str]], bug: str, finding: str
) -> None:
    from chaos.shares.run import run

    found = violations(*run(tmp_path, kills=2, seed=seed, launcher=planted(bug)))
    assert any(finding in violation for violation in found), found[:20]


def history(text: str) -> list[Event]:
    """Parse steps such as `a received`. A consumer has run from the beginning, unless it has a step `started`."""
    started = {}
    events = []
    for now, step in enumerate(filter(None, text.split(", ")), 1):
        name, kind = step.split()
        if kind == "started":
            started[name] = now
        else:
            events.append(
                Event(kind=kind, consumer=name, fetched_after_ns=started.get(name, 0), time_ns=now, jobs=[JOB])
            )
    return events


@pytest.mark.parametrize(
    ("steps", "finding"),
    [
        ("", "never delivered"),
        ("a received, b received", "dropped without an acknowledgement"),
        ("a received, a accepting, a confirmed, b started, b received", "delivered again"),
    ],
)
def test_the_checker_finds_each_violation(steps: str, finding: str) -> None:
    (found,) = violations([JOB], history(steps))
    assert finding in found


def test_the_checker_finds_a_later_delivery_to_the_same_process(tmp_path: Path) -> None:
    jobs = [Job(0, offset, "") for offset in range(5)]
    journal = Journal(tmp_path / "journal")
    for job in (*jobs, jobs[0]):
        for kind in ("received", "accepting", "confirmed"):
            journal.write(kind, [job])
    (found,) = violations(jobs, read_events(tmp_path / "journal"))
    assert found.startswith(f"{jobs[0]} was delivered again")


def test_the_checker_finds_a_changed_value() -> None:
    assert "never produced" in violations([JOB._replace(value="eight")], history("a received, a accepting"))[0]


@pytest.mark.parametrize(
    "steps",
    [
        pytest.param("a received, a accepting", id="lost answer"),
        pytest.param("a received, a accepting, b started, b received, b accepting, b confirmed", id="lost request"),
        pytest.param("b received, b accepting, b confirmed, a received, a accepting, a confirmed", id="expired lock"),
    ],
)
def test_the_checker_allows_what_the_protocol_allows(steps: str) -> None:
    assert violations([JOB], history(steps)) == []
