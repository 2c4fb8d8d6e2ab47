"""Rows that follow newer ones still give the batch result where their order matters, under any schedule.

Covers: sql/metastore/delays, sql/functions/aggregates/by_time, streams/event_time/sorting.
"""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Sequence
from functools import partial
from random import Random
from typing import Any

import pytest

from harness import seeds
from harness.event_time import simulation
from harness.event_time.inputs import START_MS, Event, partition_of
from harness.graphs.simulated import builds
from harness.sql_log import CommandLog
from ottla.sql.formats.internal import INTERNAL
from ottla.sql.operators.topology import topology_of
from ottla.streams.local import LocalRun
from ottla.streams.runtime.watermarks.discovery import KnownWriters
from ottla.streams.stores import MemoryBackend, Store
from ottla.streams.task import Input, Output, Task

pytestmark = pytest.mark.slow

NAMES = ("ada", "ben", "cem", "dora", "eli")
PARTITIONS = 2
HORIZON_MS = START_MS + 100_000
COLUMNS = "id BIGINT, who STRING, zone STRING, at_ms BIGINT"
STREAM = f"CREATE STREAM {{0}} (k STRING KEY, {COLUMNS}) WITH (KAFKA_TOPIC='{{0}}', VALUE_FORMAT='JSON', PARTITIONS=2);"
TABLE = STREAM.replace("STREAM", "TABLE").replace("KEY,", "PRIMARY KEY,")
SOURCES = " ".join([*map(STREAM.format, "SRE"), *map(TABLE.format, "AB")])
PAIRS = """
    CREATE STREAM pairs AS SELECT s.k AS k, s.id AS id, s.zone AS zone, s.at_ms AS at_ms
    FROM s LEFT JOIN r WITHIN (40 MILLISECONDS, 0 MILLISECONDS) GRACE PERIOD 60 MILLISECONDS ON s.k = r.k;"""
COUNTS = f"SELECT zone, COUNT(*) AS n FROM pairs WHERE at_ms < {HORIZON_MS} GROUP BY zone"
NAMED = "SELECT a.k AS k, a.id * 1000 + COALESCE(b.id, 0) AS n FROM a {} JOIN b ON a.zone = b.k"
CURRENT = "FOR SYSTEM_TIME AS OF PROCTIME()"


def event(topic: str, number: int, owner: str, zone: str, time: int, *, deletes: bool = False) -> Event:
    partition = partition_of(owner.encode(), PARTITIONS)
    return Event(
        topic=topic,
        partition=partition,
        id=number,
        owner=owner,
        zone=zone,
        time=time,
        written_at=0,
        is_tombstone=deletes,
    )


def draw(random: Random, topics: str, count: int = 50, start_ms: int = START_MS) -> list[Event]:
    """Return events with rising times, in topics whose names are single letters."""
    events = []
    for number in range(1, count):
        topic = random.choice(topics)
        deletes = topic in "AB" and random.random() < 0.15
        events.append(event(topic, number, *random.choices(NAMES, k=2), start_ms + 3 * number, deletes=deletes))
    return events


def closing(rounds: int) -> list[Event]:
    times = [HORIZON_MS + 1000 * number for number in range(rounds)]
    return [event("S", 0, name, name, time) for time in times for name in NAMES]


def of(topic: str, events: Sequence[Event], until: int = HORIZON_MS - 1) -> list[Event]:
    return [each for each in events if each.topic == topic and each.time <= until]


def pairs_of(events: Sequence[Event], until: int = HORIZON_MS - 1) -> list[Event]:
    """Return the left event of each row of ``pairs``. A match is never newer than that."""
    rows = []
    for left in of("S", events, until):
        matches = [r for r in of("R", events, left.time) if r.owner == left.owner and r.time >= left.time - 40]
        rows += [left] * max(1, len(matches))
    return rows


def named_at(events: Sequence[Event], owner: str, time: int, kind: str) -> int | None:
    def row(topic: str, key: str) -> Event | None:
        changes = [each for each in of(topic, events, time) if each.owner == key]
        return None if not changes or changes[-1].is_tombstone else changes[-1]

    if (left := row("A", owner)) is None:
        return None
    if (right := row("B", left.zone)) is None:
        return left.id * 1000 if kind == "LEFT" else None
    return left.id * 1000 + right.id


def lookup(table: str, column: str = "k") -> str:
    return f"CREATE STREAM x AS SELECT e.k, e.id AS id, n FROM e LEFT JOIN {table} t ON e.k = t.{column};"


class Run:
    """Runs statements, whose last result is ``X``."""

    def __init__(self, seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
        self.random = Random(seed)
        self._monkeypatch = monkeypatch
        simulation.set_small_limits(self.random, monkeypatch)

    async def records(self, statements: str, events: Sequence[Event], history: int = 0) -> list[tuple[Any, Any]]:
        catalog = CommandLog(f"{SOURCES} {statements}").catalog
        writers = partial(KnownWriters, past_outputs=tuple(catalog.past_outputs()))
        self._monkeypatch.setattr(simulation, "KnownWriters", writers)
        counts = dict.fromkeys(catalog.topics(), PARTITIONS)
        run = simulation.Simulation(builds(catalog.queries.values()), counts, events, self.random)
        records = await run.run("X", history=history, may_wait=True)
        return [(key and key.decode(), value and json.loads(value)) for key, value in records]

    async def joined(self, statements: str, events: Sequence[Event], history: int = 0) -> list[tuple[int, int | None]]:
        return sorted((row["ID"], row["N"]) for _, row in await self.records(statements, events, history))


@pytest.fixture(params=seeds.several(3))
def run(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Run:
    return Run(request.param, monkeypatch)


async def test_an_event_meets_the_count_of_its_time_behind_an_outer_join(run: Run) -> None:
    events = draw(run.random, "SRE") + closing(1)
    expected = [(e.id, sum(row.zone == e.owner for row in pairs_of(events, e.time)) or None) for e in of("E", events)]
    assert await run.joined(f"{PAIRS} CREATE TABLE c AS {COUNTS}; {lookup('c', 'zone')}", events) == expected


async def test_a_subquery_can_join_and_regroup_a_table_of_delayed_rows(run: Run) -> None:
    events = draw(run.random, "SSREA") + closing(1)
    table = f"(SELECT a.zone AS k, SUM(n) AS n FROM ({COUNTS}) c JOIN a ON c.zone = a.k GROUP BY a.zone)"
    expected = []
    for e in of("E", events):
        zones = {each.owner: None if each.is_tombstone else each.zone for each in of("A", events, e.time)}
        expected.append((e.id, sum(zones.get(row.zone) == e.owner for row in pairs_of(events, e.time))))
    assert [(id_, n or 0) for id_, n in await run.joined(f"{PAIRS} {lookup(table)}", events)] == expected


@pytest.mark.parametrize("kind", ["INNER", "LEFT"])
async def test_a_foreign_key_join_in_a_subquery_has_every_version(run: Run, kind: str) -> None:
    events = draw(run.random, "ABE")
    expected = [(e.id, named_at(events, e.owner, e.time, kind)) for e in of("E", events)]
    assert await run.joined(lookup(f"({NAMED.format(kind)})"), events) == expected


@pytest.mark.parametrize("clause", ["", CURRENT])
async def test_events_wait_until_a_foreign_key_join_has_loaded_its_table(run: Run, clause: str) -> None:
    changes = [each for each in draw(run.random, "AB", 30) if not each.is_tombstone]
    events = changes + draw(run.random, "E", 10, START_MS + (-1000 if clause else 1000))
    expected = [(e.id, named_at(events, e.owner, HORIZON_MS, "LEFT")) for e in of("E", events)]
    # The second join changes no row. It lets the changes circle for longer.
    again = "SELECT n.k AS k, n FROM named n LEFT JOIN b ON CAST(n.n AS STRING) = b.k"
    statements = f"CREATE TABLE named AS {NAMED.format('LEFT')}; CREATE TABLE t AS {again}; {lookup(f't {clause}')}"
    assert await run.joined(statements, events, len(events)) == expected


def test_an_event_that_another_query_has_kept_does_not_take_a_newer_row_for_a_loaded_one() -> None:
    (query,) = CommandLog(f"{SOURCES} {lookup('(SELECT k, id AS n FROM a)')}").catalog.queries.values()
    part = next(part for part in topology_of(query, "app").split() if "E" in part.topics)
    task = Task(part, 0, {spec.name: Store(spec, MemoryBackend()) for spec in part.stores})
    task.holds.follow(["E"])
    (table,) = set(part.topics) - {"E"}
    task.add(Input(table, [b"ada"], [INTERNAL.serialize(["ada", 7])], [START_MS + 1], [0], 1))
    task.process()
    task.add(Input("E", [b"ada"], [b'{"id": 1}'], [START_MS], [0], 1))
    (output,) = task.process()
    assert [json.loads(value or b"") for value in output.values] == [{"ID": 1, "N": None}]


async def test_current_rows_include_the_windows_that_a_released_hold_closes(run: Run) -> None:
    events = draw(run.random, "SRE") + closing(3)
    statements = f"""{PAIRS}
        CREATE TABLE w WITH (KEY_FORMAT='JSON') AS SELECT zone, COUNT(*) AS n, MIN(at_ms) AS at_ms FROM pairs
        WINDOW TUMBLING (SIZE 500 MILLISECONDS) GROUP BY zone EMIT FINAL;
        CREATE TABLE c AS SELECT zone, SUM(n) AS n FROM (
            SELECT zone, SUM(n) AS n, MIN(at_ms) AS at_ms FROM w WINDOW TUMBLING (SIZE 500 MILLISECONDS) GROUP BY zone
            EMIT FINAL
        ) WHERE at_ms < {HORIZON_MS} GROUP BY zone;
        {lookup(f"c {CURRENT}", "zone")}"""
    counts = Counter(row.zone for row in pairs_of(events))
    events += [event("S", 0, name, name, HORIZON_MS + 5000) for name in NAMES]
    expected = [(e.id, counts[e.owner] or None) for e in of("E", events)]
    assert await run.joined(statements, events, len(events)) == expected


BY_OFFSET = f"""
    CREATE TABLE x AS SELECT zone, EARLIEST_BY_OFFSET(id) AS earliest, LATEST_BY_OFFSET(id, 2) AS latest,
    COLLECT_LIST(id, 4) AS ids, COLLECT_SET(id % 4, 3) AS kinds, COUNT(DISTINCT id) AS n
    FROM pairs WHERE at_ms < {HORIZON_MS} GROUP BY zone;"""
TERMINATED = "CREATE STREAM pairs WITH (KAFKA_TOPIC='P') AS SELECT k, id, zone, at_ms FROM s; TERMINATE ALL;"


def by_offset(rows: Sequence[Event]) -> dict[str, dict[str, Any]]:
    results = {}
    for zone in {row.zone for row in rows}:
        ids = [row.id for row in rows if row.zone == zone]
        kinds = list(dict.fromkeys(number % 4 for number in ids))
        results[zone] = {"EARLIEST": ids[0], "LATEST": ids[-2:], "IDS": ids[:4], "KINDS": kinds[:3], "N": len(set(ids))}
    return results


def interleaved(events: Sequence[Event]) -> list[Event]:
    """Return events as two tasks leave them, of which one has run first."""
    return sorted(events, key=lambda each: each.id % 2)


async def test_aggregates_by_offset_take_unmatched_rows_in_the_order_of_time(run: Run) -> None:
    events = draw(run.random, "SR") + closing(1)
    assert dict(await run.records(PAIRS + BY_OFFSET, events)) == by_offset(pairs_of(events))


async def test_aggregates_by_offset_do_not_wait_for_unmatched_rows(run: Run) -> None:
    events = [event("S", 1, "ada", "eli", START_MS), event("R", 2, "ben", "eli", START_MS + 1)]
    events.append(event("S", 3, "ben", "eli", START_MS + 2))
    assert dict(await run.records(PAIRS + BY_OFFSET, events)) == by_offset(events[2:])


@pytest.mark.parametrize(("function", "frame"), [("ROW_NUMBER()", ""), ("COUNT(*)", "ROWS 1000 PRECEDING")])
async def test_rows_are_numbered_in_the_order_of_time_behind_an_outer_join(run: Run, function: str, frame: str) -> None:
    events = draw(run.random, "SR") + closing(1)
    numbered = f"SELECT k, id, {function} OVER (PARTITION BY zone {frame}) AS n FROM pairs WHERE at_ms < {HORIZON_MS}"
    rows = pairs_of(events)
    expected = [(row.id, sum(other.zone == row.zone for other in rows[:end])) for end, row in enumerate(rows, 1)]
    assert await run.joined(f"{PAIRS} CREATE STREAM x AS {numbered};", events) == expected


def test_live_rows_are_numbered_in_the_order_of_time_behind_over_with_other_partitions() -> None:
    sums = "SELECT k, id, zone, SUM(id) OVER (PARTITION BY k ORDER BY ROWTIME GRACE PERIOD 0 SECONDS) AS total FROM s"
    numbered = f"SELECT k, id, total, ROW_NUMBER() OVER (PARTITION BY zone) AS n FROM ({sums})"
    (query,) = CommandLog(f"{SOURCES} CREATE STREAM x AS {numbered};").catalog.queries.values()
    outputs: list[Output] = []
    local = LocalRun(topology_of(query, "app"), PARTITIONS, outputs.append)
    # The first row waits in its task while the other task goes on.
    for number, owner in enumerate(("ada", "cem", "cem", "cem", "ada", "cem", "ada"), 1):
        each = event("S", number, owner, "eli", START_MS + 10 * number)
        local.send("S", each.key, each.value, each.time)
    rows = [json.loads(value or b"") for output in outputs for value in output.values]
    assert [(row["ID"], row["N"]) for row in rows][:4] == [(1, 1), (2, 2), (3, 3), (4, 4)]


async def test_aggregates_by_offset_take_the_rows_of_a_terminated_query_in_the_order_of_time(run: Run) -> None:
    events = draw(run.random, "P")
    assert dict(await run.records(TERMINATED + BY_OFFSET, interleaved(events), len(events))) == by_offset(events)


async def test_a_table_over_the_rows_of_a_terminated_query_has_every_version(run: Run) -> None:
    events = draw(run.random, "PE")
    expected = [(e.id, sum(row.zone == e.owner for row in of("P", events, e.time)) or None) for e in of("E", events)]
    statements = f"{TERMINATED} CREATE TABLE c AS {COUNTS}; {lookup('c', 'zone')}"
    assert await run.joined(statements, interleaved(of("P", events)) + of("E", events), len(events)) == expected
