"""The committed loss counts agree with the committed results, under any schedule of tasks, commits and crashes."""

from __future__ import annotations

import json
from collections import Counter
from random import Random
from typing import Any

import pytest

from harness import seeds
from harness.event_time.cases import Case
from harness.event_time.inputs import Event, Topic
from harness.event_time.simulation import NAME, Simulation
from ottla.model import TopicPartition
from ottla.operations.applications.loss_counts import (
    FAILED_EXPRESSION,
    committed_losses,
    is_committed_by_task,
)
from ottla.streams import App, Tumbling
from ottla.streams.losses.ledger import LossLedger
from ottla.streams.runtime import checkpoints

RECORDS = 200
TOPICS = [Topic(name="left", partitions=3, is_keyed=False), Topic(name="right", partitions=3, is_keyed=False)]


def disorderly_events(random: Random) -> list[Event]:
    """Return records of which some are very old, and some have no zone."""
    return [
        Event(
            topic=random.choice(TOPICS).name,
            partition=random.randrange(3),
            id=number,
            owner="ann",
            zone=random.choice(("", "east", "west", "north")),
            time=1_000_000 + 100 * number - random.choice((0, 0, 0, 5_000)),
            written_at=number,
        )
        for number in range(RECORDS)
    ]


def count_by_zone(app: App) -> None:
    visits = app.stream("left", "right", value=dict)
    zones = visits.group_by(lambda visit: visit["zone"] or None, key=str, name="zones")
    counts = zones.window(Tumbling("1s", grace=0)).count(name="counts").to_stream()
    counts.map_pairs(lambda window, count: (f"{window.key} {window.start}", {"n": count})).to(
        f"{NAME}-out", key=str, value=dict
    )


def total_count(written: Any) -> int:
    return sum(json.loads(value)["n"] for value in dict(written).values())


@pytest.mark.parametrize("seed", seeds.several(6))
async def test_each_record_is_in_the_result_or_is_counted_once(seed: int) -> None:
    random = Random(seed)
    events = disorderly_events(random)
    case = Case(
        description="counts by zone", topics=TOPICS, events=events, build=count_by_zone, expected=None, read=total_count
    )
    simulation = Simulation.of_case(case, random)
    counted = total_count(await simulation.run())
    committed = simulation.log.committed[NAME]
    losses = committed_losses({partition: offset.metadata for partition, offset in committed.items()})
    assert losses is not None
    keyless = Counter(event.zone for event in events)[""]
    assert losses.by_reason == {"null key": keyless, "late": RECORDS - keyless - counted}


def metadata_of(ledger: LossLedger, *topics: str) -> str:
    return checkpoints.encode({}, {name: n for topic in topics for name, n in ledger.entries(topic).items()}, 0)


def test_entries_that_an_earlier_release_copies_to_other_inputs_count_once() -> None:
    ledger = LossLedger(["left", "right"], 1, {}, lambda: 5)
    ledger.add("left", "late", 2, 17)
    ledger.add("right", "late", 1, 4)
    copied = metadata_of(ledger, "left", "right")
    losses = committed_losses({TopicPartition("left", 1): copied, TopicPartition("right", 1): copied})
    assert losses is not None
    assert losses.by_reason == {"late": 3}


def test_the_next_owner_continues_the_counts_even_if_its_clock_is_behind() -> None:
    first = LossLedger(["left"], 1, {}, lambda: 50)
    first.add("left", "late", 2, 17)
    second = LossLedger(["left"], 1, first.entries("left"), lambda: 40)
    assert not second.uncommitted
    second.add("", FAILED_EXPRESSION, 1, -1)
    second.place("left")
    losses = committed_losses({TopicPartition("left", 1): metadata_of(second, "left")})
    assert losses is not None
    assert (losses.by_reason, losses.first_ms, losses.last_ms) == ({"late": 2, FAILED_EXPRESSION: 1}, 50, 50)
    assert str(losses.last).startswith("left-1, offset 17: the record is late")


@pytest.mark.parametrize("metadata", ["", "my note", "AgAAAAAAAAAB", "Ag==", "AgAAAAAAAAAB/////w==", "größe"])
def test_the_metadata_of_other_consumers_has_no_losses(metadata: str) -> None:
    assert committed_losses({TopicPartition("left", 0): metadata}) is None
    assert not is_committed_by_task(metadata)
