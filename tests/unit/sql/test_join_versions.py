"""Stream-table joins whose inputs are out of order, compared with a search through all versions.

Covers: sql/operators, streams/stores/history, streams/operators/table_lookup, streams/event_time.
"""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Sequence
from contextlib import closing
from dataclasses import replace
from functools import partial
from itertools import product
from random import Random
from typing import Any

import pytest
from msgspec import structs

from harness import seeds
from harness.event_time.inputs import START_MS, Event, partition_of
from harness.event_time.simulation import Simulation
from harness.sql_log import CommandLog
from harness.sql_session import Record, Session
from ottla.client import TopicPartition
from ottla.sql.errors import SqlError
from ottla.sql.execution.transient_run import TransientRun
from ottla.sql.metastore.lineage import table_lookups
from ottla.sql.operators.environment import Environment
from ottla.sql.operators.topology import build_query, topology_of
from ottla.sql.parser.ast import Select
from ottla.sql.parser.statements import parse
from ottla.sql.plan.commands import Query
from ottla.sql.plan.steps import JOIN_GRACE
from ottla.sql.planner.queries import Options, plan_query
from ottla.streams import App
from ottla.streams.batch import Input, Output
from ottla.streams.local import LocalRun
from ottla.streams.task import refuse
from ottla.streams.topology import Topology

SEEDS = [pytest.param(seed, marks=pytest.mark.slow if seed < 2 else pytest.mark.soak) for seed in range(40)]
PARTITIONS = 2
DISORDER_MS = 60
SOURCES = """
    CREATE STREAM s (k STRING KEY, id BIGINT, zone STRING) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON');
    CREATE TABLE t (k STRING PRIMARY KEY, id BIGINT, zone STRING) WITH (KAFKA_TOPIC='t', VALUE_FORMAT='JSON');
"""
ROWS = "CREATE STREAM r (k STRING KEY, id BIGINT) WITH (KAFKA_TOPIC='r', VALUE_FORMAT='JSON');"
BY_KEY = "SELECT s.k, s.id AS a, x.id AS b FROM s LEFT JOIN t x ON s.k = x.k"
JOINS = {
    "by key": ("", BY_KEY),
    "repartitioned": ("", "SELECT s.zone, s.id AS a, x.id AS b FROM s LEFT JOIN t x ON s.zone = x.k"),
    "subquery": ("", BY_KEY.replace("JOIN t", "JOIN (SELECT k, id FROM t)")),
    "computed table": ("CREATE TABLE c AS SELECT k, id FROM t;", BY_KEY.replace("JOIN t", "JOIN c")),
    "computed stream": ("CREATE STREAM c AS SELECT * FROM s;", BY_KEY.replace("FROM s", "FROM c s")),
    "other column": ("", "SELECT s.k, s.id AS a, x.id AS b FROM s LEFT JOIN t x ON s.k = x.zone"),
    "twice": ("", f"{BY_KEY.replace('s.k,', 's.zone,')} LEFT JOIN t y ON s.zone = y.k"),
}


def disordered_events(random: Random) -> list[Event]:
    """Return the table's changes, and then the events. Zones are also keys. Each topic is out of order."""
    events = []
    for topic in "ts":
        drawn = []
        for number in range(60):
            owner = f"k{random.randrange(5)}"
            event = Event(
                topic=topic,
                partition=partition_of(owner.encode(), PARTITIONS),
                id=number,
                owner=owner,
                zone=f"k{random.randrange(5)}",
                time=START_MS + 10 * number + (topic == "s") * random.choice((0, 5)),
                written_at=10 * number + random.randint(0, DISORDER_MS),
                is_tombstone=topic == "t" and random.random() < 0.2,
            )
            drawn.append(event)
        events += sorted(drawn, key=lambda event: event.written_at)
    # Every row has a first version that precedes the events.
    first = {event.owner: replace(event, topic="t", id=-1, time=START_MS - 1, is_tombstone=False) for event in events}
    return [*first.values(), *events]


def expected_pairs(events: Sequence[Event], join: str) -> Counter[Any]:
    changes = sorted((event for event in events if event.topic == "t"), key=lambda change: change.time)
    pairs: Counter[Any] = Counter()
    for event in (event for event in events if event.topic == "s"):
        latest = {change.owner: change for change in changes if change.time <= event.time}
        wanted = event.zone if join == "repartitioned" else event.owner
        rows = [row for row in latest.values() if not row.is_tombstone]
        matches = [row.id for row in rows if wanted == (row.zone if join == "other column" else row.owner)]
        pairs.update((event.id, match) for match in matches or [None])
    return pairs


def build_app(query: Query, app: App) -> None:
    build_query(query, app.topology, Environment())


@pytest.mark.parametrize("join", JOINS)
@pytest.mark.parametrize("seed", SEEDS)
async def test_an_event_meets_the_rows_of_its_time_under_any_schedule(seed: int, join: str) -> None:
    random = Random(f"{seed} {join}")
    events = disordered_events(random)
    before, select = JOINS[join]
    queries = CommandLog(f"{SOURCES} {before} CREATE STREAM o AS {select};").catalog.queries.values()
    builds = {query.application: partial(build_app, query) for query in queries}
    written = await Simulation(builds, dict.fromkeys("stCO", PARTITIONS), events, random).run("O")
    rows = [json.loads(value or b"") for _, value in written]
    assert Counter((row["A"], row["B"]) for row in rows) == expected_pairs(events, join)


@pytest.mark.parametrize("join", ["by key", "repartitioned", "subquery", "other column"])
def test_an_event_of_a_push_query_meets_the_rows_of_its_time(join: str) -> None:
    events = disordered_events(Random(join))
    (parsed,) = parse(f"{JOINS[join][1]} EMIT CHANGES;")
    assert isinstance(parsed.statement, Select)
    plan = plan_query(parsed.statement, CommandLog(SOURCES).catalog.find, Options(persistent=False))
    with closing(TransientRun(plan, Environment(), refuse)) as run:
        for offset, event in enumerate(events):
            record = Input(event.topic, [event.key], [event.value], [event.time], [offset], offset + 1)
            run.add(TopicPartition(event.topic, event.partition), record)
        while run.process(7, ()):
            pass
        found = Counter((row[1], row[2]) for row, _ in run.take())
    assert found == expected_pairs(events, join)


class Join:
    """One join by key, which gets one record at a time."""

    def __init__(self, grace_ms: int, table_options: str = "") -> None:
        self.warnings: list[str] = []
        self.log = CommandLog(SOURCES.replace("'t',", f"'t', {table_options}"))
        self.log.run(f"CREATE STREAM o AS {BY_KEY};", {JOIN_GRACE: str(grace_ms)})
        (query,) = self.log.catalog.queries.values()
        topology = Topology("join")
        build_query(query, topology, Environment(on_warning=lambda _, message: self.warnings.append(message)))
        self._outputs: list[Output] = []
        self.run = LocalRun(topology, 1, self._outputs.append)

    def change(self, timestamp: int, row: int | None, key: bytes = b"k") -> None:
        self.run.send("t", key, None if row is None else b'{"id": %d}' % row, timestamp)

    def row_at(self, timestamp: int, key: bytes = b"k") -> Any:
        self.run.send("s", key, b'{"id": 0}', timestamp)
        return json.loads(self._outputs.pop().values[0] or b"")["B"]


def test_an_event_that_is_older_than_the_versions_gets_the_current_row_with_a_warning() -> None:
    join = Join(grace_ms=100)
    for timestamp in (0, 500, 900, 1000):
        join.change(timestamp, timestamp)
    join.change(10, 10, b"unchanged")
    assert [join.row_at(950), join.row_at(800), join.row_at(20, b"unchanged")] == [900, 500, 10]
    assert not join.warnings
    assert join.row_at(799) == 1000
    assert "older than the versions that the join with T keeps" in join.warnings[0]


def test_a_join_without_versions_warns_of_a_newer_row() -> None:
    join = Join(grace_ms=0)
    join.change(10, 1)
    join.change(20, 2)
    assert (join.row_at(20), join.warnings) == (2, [])
    assert join.row_at(15) == 2
    assert len(join.warnings) == 1


def test_a_row_that_was_loaded_ahead_of_the_stream_is_joined_with_a_warning() -> None:
    join = Join(grace_ms=1000)
    join.change(500, 1)
    assert join.row_at(400) == 1
    assert len(join.warnings) == 1
    assert [join.row_at(500), join.row_at(400)] == [1, None]


def test_versions_are_bounded_by_the_grace_period() -> None:
    join = Join(grace_ms=50)
    for timestamp in range(3000):
        # Keys come and go, so their deletions must expire too.
        join.change(timestamp, None if timestamp % 10 == 9 else timestamp, b"k%d" % (timestamp // 10))
    assert sum(1 for _ in join.run.items("Table-versions")) < 400
    assert [join.row_at(time, b"k%d" % (time // 10)) for time in range(2900, 3000)] == [
        None if time % 10 == 9 else time for time in range(2900, 3000)
    ]


def test_a_tombstone_without_an_event_time_keeps_its_place_among_the_changes() -> None:
    join = Join(grace_ms=1000, table_options="TIMESTAMP='id',")
    join.change(0, 100)
    join.change(50, None)
    assert join.row_at(200) is None
    join.change(500, None)
    join.change(0, 300)
    assert join.row_at(600) == 300


def test_an_expired_row_is_still_found_at_its_time() -> None:
    join = Join(grace_ms=10_000, table_options="TTL='1 SECOND',")
    join.change(100, 1)
    assert [join.row_at(2000), join.row_at(1099), join.row_at(1100)] == [None, 1, None]


@pytest.mark.parametrize("table", ["j", "filtered", "(SELECT k, id FROM filtered)", "declared"])
def test_the_last_change_of_a_table_that_a_join_computes_is_current_whatever_its_timestamp(table: str) -> None:
    session = Session()
    for statement in (
        *SOURCES.strip().splitlines(),
        "CREATE TABLE zones (k STRING PRIMARY KEY, id BIGINT) WITH (KAFKA_TOPIC='zones', VALUE_FORMAT='JSON');",
        "CREATE TABLE j AS SELECT t.k AS k, z.id AS id FROM t JOIN zones z ON t.zone = z.k;",
        "CREATE TABLE filtered AS SELECT * FROM j WHERE id > 0;",
        "CREATE TABLE declared (k STRING PRIMARY KEY, id BIGINT) WITH (KAFKA_TOPIC='J', VALUE_FORMAT='JSON');",
        f"CREATE STREAM o AS SELECT s.k, x.id FROM s JOIN {table} x ON s.k = x.k;",
    ):
        session.execute(statement)
    # Each topic is in order, but the row's move to another zone arrives after a newer change of its old zone.
    for name, timestamp, key, value in (
        ("ZONES", 0, "north", [1]),
        ("ZONES", 0, "south", [2]),
        ("T", 10, "k", [0, "north"]),
        ("ZONES", 21, "north", [3]),
        ("T", 20, "k", [0, "south"]),
        ("S", 15, "k", [0, ""]),
        ("S", 30, "k", [0, ""]),
    ):
        session.send(name, Record(timestamp, [key], None, value, None))
    assert [session.decoded(output).value for output in session.outputs] == [[1], [2]]


def test_a_table_that_a_join_has_computed_is_ordered_by_offset_until_its_topic_is_deleted() -> None:
    log = CommandLog(f"{SOURCES} CREATE TABLE j AS SELECT a.k AS k, b.id AS id FROM t a JOIN t b ON a.k = b.k;")
    log.run("DROP TABLE j; CREATE TABLE j (k STRING PRIMARY KEY, id BIGINT) WITH (FORMAT='JSON');")
    assert log.catalog.combines_rows("J")
    log.run("DROP TABLE j DELETE TOPIC; CREATE TABLE j (k STRING PRIMARY KEY, id BIGINT) WITH (FORMAT='JSON');")
    assert not log.catalog.combines_rows("J")


RETURNS_TO_A_ZONE = (
    [(10, "b"), (8, None), (1, "c"), (10, "c"), (5, "b")],
    [(8, "b"), (8, "c"), (5, None), (10, "b"), (6, "b")],
)
"""Times and zones of a row. It leaves b at 8, an older change replaces that, and the last one puts it in b until 10."""


def versions_after(
    changes: Sequence[tuple[int, str | None]], grace_ms: int, *, has_timestamp_column: bool
) -> dict[int, str | None]:
    """Return a row's zones by time, as docs/reference/sql.md#joins-with-a-table orders them. None is a deletion."""
    versions: dict[int, str | None] = {}
    newest = 0
    for time, zone in changes:
        newest = max(newest, time)
        meets_deletion = zone is None or versions.get(max(versions, default=0)) is None
        if time < newest - 2 * grace_ms or (has_timestamp_column and meets_deletion):
            versions = {since: earlier for since, earlier in versions.items() if since < time}
        versions[time] = zone
    return versions


@pytest.mark.parametrize("column", ["k", "zone"])
@pytest.mark.parametrize("options", ["", "TIMESTAMP='id',"])
@pytest.mark.parametrize(("grace_ms", "prunes"), [(1000, False), (3, False), (3, True)])
def test_a_row_has_one_value_at_each_time(
    column: str, options: str, grace_ms: int, prunes: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Also with NULL, equal timestamps, deletions without an event time, and changes older than the versions."""
    if prunes:
        monkeypatch.setattr("ottla.streams.stores.history._PRUNED_AT_ONCE", 1)
    log = CommandLog(SOURCES.replace("'t',", f"'t', {options}"))
    columns = "s.k, AS_VALUE(s.k) AS wanted, s.id AS a, x.id AS b, AS_VALUE(x.zone) AS zone"
    select = f"SELECT {columns} FROM s JOIN t x ON s.k = x.{column}"
    log.run(f"CREATE STREAM o AS {select};", {JOIN_GRACE: str(grace_ms)})
    (query,) = log.catalog.queries.values()
    random = Random(seeds.seed())
    generated = [[(random.randrange(1, 12), random.choice([*"abc", "", None])) for _ in range(10)] for _ in range(10)]
    for drawn in (*RETURNS_TO_A_ZONE, *generated):
        outputs: list[Output] = []
        run = LocalRun(topology_of(query, "join"), 1, outputs.append)
        # The first change precedes all events, and the last one fixes the time from which versions are kept.
        changes = [(0, "a"), *drawn, (12, random.choice("abc"))]
        for time, zone in changes:
            run.send("t", b"k", None if zone is None else json.dumps({"id": time, "zone": zone or None}).encode(), time)
        versions = versions_after(changes, grace_ms, has_timestamp_column=bool(options))
        times = range(max(0, 12 - 2 * grace_ms), 14)
        expected = []
        # A row whose deletion has expired is a new one. It would count as loaded ahead of events in ascending order.
        for time, key in product(reversed(times) if prunes else times, "abck"):
            run.send("s", key.encode(), b'{"id": %d}' % time, time)
            since = max(since for since in versions if since <= time)
            if versions[since] is not None and key == (versions[since] if column == "zone" else "k"):
                expected.append({"WANTED": key, "A": time, "B": since, "ZONE": versions[since] or None})
        assert [json.loads(value or b"") for output in outputs for value in output.values] == expected, changes


def test_over_gives_an_event_the_total_of_rows_that_are_out_of_order() -> None:
    total = "SUM(amount) OVER (PARTITION BY k ORDER BY ROWTIME GRACE PERIOD 1 SECOND)"
    session = Session()
    for statement in (
        *SOURCES.strip().splitlines(),
        ROWS,
        "CREATE STREAM merged AS SELECT k, 0 AS amount FROM s UNION ALL SELECT k, id FROM r;",
        f"CREATE STREAM o AS SELECT k, {total} FROM merged;",
    ):
        session.execute(statement)
    for name, timestamp, value in (("R", 20, [1]), ("S", 15, [0, ""]), ("R", 10, [2]), ("R", 2000, [4])):
        session.send(name, Record(timestamp, ["k"], None, value, None))
    assert {output.timestamp: session.decoded(output).value for output in session.outputs}[15] == [2]


@pytest.mark.parametrize("properties", [{}, {JOIN_GRACE: "5"}])
def test_a_replacement_keeps_the_order_of_a_computed_table(properties: dict[str, str]) -> None:
    log = CommandLog(f"{SOURCES} CREATE TABLE j AS SELECT a.k AS k, b.id AS id FROM t a JOIN t b ON a.k = b.k;")
    log.run("TERMINATE ALL;")
    statement = f"CREATE OR REPLACE STREAM o AS {BY_KEY.replace('JOIN t', 'JOIN j')}"
    log.run(f"{statement};", properties)
    log.run(f"{statement} WHERE s.id > 0;")
    (query,) = log.catalog.queries.values()
    assert [join.by_offset for join in table_lookups(query.plan)] == [True]


def test_a_replacement_keeps_the_grace_period() -> None:
    log = Join(grace_ms=0).log
    statement = f"CREATE OR REPLACE STREAM o AS {BY_KEY} WHERE s.id > 0;"
    log.run(statement)
    assert [query.plan.join_grace_ms for query in log.catalog.queries.values()] == [0]
    with pytest.raises(SqlError, match=r"the grace period of its join would change.*RECOMPUTE"):
        log.run(statement, {JOIN_GRACE: "5"})


@pytest.mark.parametrize("is_new", [True, False])
def test_only_a_new_table_of_latest_values_writes_every_version_of_a_backlog(is_new: bool) -> None:
    log = CommandLog(f"{SOURCES} CREATE TABLE c AS SELECT k, LATEST_BY_OFFSET(id) AS id FROM s GROUP BY k;")
    (query,) = log.catalog.queries.values()
    if not is_new:
        query = structs.replace(query, plan=structs.replace(query.plan, keeps_versions=False))
    outputs: list[Output] = []
    run = LocalRun(topology_of(query, "latest"), 1, outputs.append)
    numbers = list(range(1000))
    run.enqueue(Output("s", [b"k"] * len(numbers), [b'{"id": %d}' % number for number in numbers], numbers))
    run.run_backlog()
    written = [json.loads(value or b"")["ID"] for output in outputs for value in output.values]
    assert written == (numbers if is_new else numbers[-1:])
    assert query.plan.merges_updates is not is_new


@pytest.mark.parametrize(("history_ms", "in_time", "too_old"), [(None, 1000, 999), (100, 900, 899)])
def test_an_application_logs_a_record_that_is_older_than_the_versions_of_its_table(
    history_ms: int | None, in_time: int, too_old: int, caplog: pytest.LogCaptureFixture
) -> None:
    app = App("join", "127.0.0.1:1")
    app.stream("s").join(app.table("t", name="rows", history=history_ms), lambda _, row: row, value=bytes).to("o")
    run = LocalRun(app.topology, 1, lambda _: None)
    run.send("t", b"k", b"old", 0)
    run.send("t", b"k", b"new", 1000)
    run.send("s", b"k", b"event", in_time)
    assert not caplog.records
    run.send("s", b"k", b"event", too_old)
    assert "older than the versions that a joined table keeps" in caplog.text
