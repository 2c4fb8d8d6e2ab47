"""The records of a graph's sources, with their disorder and their partitions."""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import dataclass, replace
from itertools import product
from random import Random
from typing import Literal
from zlib import crc32

from harness.event_time.inputs import Event, partition_of

NAMES = ("ada", "ben", "cem", "dora", "eli")
"""The values of ``who``. The first ones are also those of ``zone``, so any two columns can match."""
ZONES = NAMES[:3]
NULL = ""
ROUND_MS = 100_000
"""The distance between rounds of closing events, which no window spans."""

Partitioner = Literal["murmur2", "crc32", "mixed", "keyless"]
"""Java's default, confluent-kafka's, either of them for each record, or any partition for records without keys."""


class NullableEvent(Event):
    """Its ``owner`` and its ``zone`` may be ``NULL``."""

    @property
    def key(self) -> bytes | None:
        return super().key or None

    @property
    def value(self) -> bytes | None:
        fields = {"id": self.id, "who": self.owner or None, "zone": self.zone or None, "at_ms": self.time}
        return None if self.is_tombstone else json.dumps(fields).encode()


@dataclass(frozen=True, kw_only=True)
class Source:
    name: str
    is_table: bool
    partitioner: Partitioner
    partitions: int
    added_partitions: int
    extracts_time: bool
    disorder_ms: int
    has_rising_keys: bool
    """Whether the changes of each row of a table are in order, so that only different rows are not."""
    has_nulls: bool
    ttl_ms: int | None = None

    @property
    def has_offset_order(self) -> bool:
        """True if all records of a key are in one partition."""
        return self.partitioner in ("murmur2", "crc32") and not self.added_partitions

    @property
    def statement(self) -> str:
        kind, key = ("TABLE", "PRIMARY KEY") if self.is_table else ("STREAM", "KEY")
        time = ", TIMESTAMP='at_ms'" if self.extracts_time else ""
        ttl = "" if self.ttl_ms is None else f", TTL='{self.ttl_ms} MILLISECONDS'"
        return (
            f"CREATE {kind} {self.name} (k STRING {key}, id BIGINT, who STRING, zone STRING, at_ms BIGINT) "
            f"WITH (KAFKA_TOPIC='{self.name}', VALUE_FORMAT='JSON', PARTITIONS={self.partitions}{time}{ttl});"
        )


def draw_events(random: Random, sources: Sequence[Source], count: int, start_ms: int) -> list[Event]:
    """Return events in the order in which they are written. Their times differ."""
    owners = NAMES[: random.randint(2, len(NAMES))]
    shares = [random.choice((1, 1, 4)) for _ in sources]
    times: set[int] = set()
    changed_at: dict[tuple[str, str], int] = {}
    events = []
    now = start_ms
    for number in range(count):
        now += random.choice((1, 1, 2, 5, 40))
        (source,) = random.choices(sources, shares)
        owner = random.choice(owners)
        zone = NULL if source.has_nulls and random.random() < 0.15 else random.choice(ZONES)
        # A table's topic is compacted, and refuses records without a key.
        if source.has_nulls and not source.is_table and random.random() < 0.15:
            owner = NULL
        time = now - random.choice((0, source.disorder_ms, random.randint(0, source.disorder_ms)))
        if source.is_table and source.has_rising_keys:
            time = max(time, changed_at.get((source.name, owner), 0))
        while time in times:
            time += 1
        times.add(time)
        changed_at[source.name, owner] = time
        event = NullableEvent(
            topic=source.name,
            partition=0,
            id=number,
            owner=owner,
            zone=zone,
            time=time,
            written_at=now,
            is_tombstone=source.is_table and random.random() < 0.15,
        )
        events.append(event)
    return events


def closing_events(sources: Sequence[Source], rounds: int, horizon_ms: int, *, all_pairs: bool) -> list[Event]:
    """Return rounds of much later events with every value of ``who`` and ``zone``.

    An operator that delays rows emits those of one round when it gets the next, so each one on a path needs a round.
    """
    pairs = list(product(NAMES, ZONES) if all_pairs else zip(NAMES, ZONES * 2, strict=False))
    if any(source.has_nulls for source in sources):
        pairs += [(NULL, NULL), *((NULL, zone) for zone in ZONES), *((name, NULL) for name in NAMES)]
    times = [horizon_ms + ROUND_MS // 2 + number * ROUND_MS for number in range(rounds)]
    return [
        NullableEvent(topic=source.name, partition=0, id=0, owner=owner, zone=zone, time=time, written_at=time)
        for time in times
        for source in sources
        if not source.is_table
        for owner, zone in pairs
    ]


def place(random: Random, sources: Sequence[Source], events: Sequence[Event], growth: int) -> list[Event]:
    """Choose the partitions. The first ``growth`` events do not use those that are added."""
    by_name = {source.name: source for source in sources}
    weights = {
        source.name: [random.choice((0.01, 1, 1, 20)) for _ in range(source.partitions + source.added_partitions)]
        for source in sources
    }
    placed = []
    for index, event in enumerate(events):
        source = by_name[event.topic]
        count = source.partitions if index < growth else source.partitions + source.added_partitions
        partitioner = random.choice(("murmur2", "crc32")) if source.partitioner == "mixed" else source.partitioner
        if event.owner == NULL:
            partitioner = "keyless"
        if partitioner == "murmur2":
            partition = partition_of(event.owner.encode(), count)
        elif partitioner == "crc32":
            partition = crc32(event.owner.encode()) % count
        else:
            (partition,) = random.choices(range(count), weights[source.name][:count])
        placed.append(replace(event, partition=partition, has_key=partitioner != "keyless"))
    return placed
