"""Workers with default settings give up only poison jobs, and visibly, through outages, crashes and kills.

Covers: client/_share, delayed jobs, dead letters, cli/work. The rules are in harness/queues/checks.py.
"""

from __future__ import annotations

from collections import Counter
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from harness.queues.checks import Event, Evidence, Record, violations
from harness.queues.history import Job, generate
from harness.tables import each_row


@pytest.mark.usefixtures("librdkafka")
def test_a_generated_history(tmp_path: Path, seed: int) -> None:
    from harness.queues.run import run

    history = generate(seed, is_short=True)
    print(history)
    assert violations(run(history, tmp_path))[:10] == []


HEALTHY = Job(name="healthy", kind="healthy", at=0, delay_ms=1000)
POISON = Job(name="poison", kind="raise", at=0)
BEGAN = Event(2, "a", "healthy", "first", "began")
DONE = Event(4, "a", "healthy", "first", "done")
AGAIN = Event(3, "b", "healthy", "second", "began")
FIXED = Event(9, "c", "poison", "", "fixed")
LETTER = Record(0, None, POISON.value, "poison is broken")
RIGHT = Evidence(
    sent={HEALTHY: 0, POISON: 0},
    events=[BEGAN, DONE, FIXED],
    dead_letters=[LETTER],
    listed=[{"id": "0:0", "error": "poison is broken"}],
    health="`ottla dead-letters list workers` shows their errors",
    listed_after_redrive=[],
)


@each_row(
    ("change", "finding"),
    [
        ({}, None),
        ({"events": [BEGAN, FIXED]}, "healthy was neither done"),
        ({"dead_letters": []}, "poison was neither done"),
        ({"dead_letters": [LETTER, LETTER._replace(value=HEALTHY.value)]}, "is healthy, and was dead-lettered"),
        ({"dead_letters": [LETTER, LETTER._replace(value=None)]}, "of no job"),
        ({"dead_letters": [LETTER._replace(headers="the database is down")]}, "lacks its error"),
        ({"events": [BEGAN._replace(time=0.9), DONE, FIXED]}, "early"),
        ({"listed": []}, "the listing lacks poison"),
        ({"health": "healthy"}, "the health check"),
        ({"events": [BEGAN, AGAIN, DONE, FIXED]}, "while it ran in a"),
        ({"events": [BEGAN, AGAIN, DONE, FIXED], "broker_outages": [(0, 1), (3.5, 5)]}, "while it ran in a"),
        ({"events": [BEGAN, AGAIN, DONE, FIXED], "broker_outages": [(2.2, 2.8)]}, None),
        ({"queued": Counter({POISON.value: 2})}, "poison is in its topic 2 times"),
        ({"queued": Counter({HEALTHY.value: 2})}, "healthy is in its topic 2 times"),
        ({"queued": Counter({HEALTHY.value: 2}), "broker_outages": [(0, 1)]}, "healthy is in its topic 2 times"),
        ({"events": [BEGAN, DONE]}, "not done after the redrive"),
        ({"listed_after_redrive": RIGHT.listed}, "listed after the redrive"),
    ],
)
def test_the_checks_find_each_violation(change: dict[str, Any], finding: str | None) -> None:
    found = violations(replace(RIGHT, **change))
    assert [finding in violation for violation in found] == ([True] if finding else []), found
