"""Tables whose changes are out of order, or in several partitions, against a search through all changes.

Covers: sql/operators/unordered.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from random import Random
from typing import NamedTuple

import pytest

from harness import seeds
from harness.sql_log import CommandLog
from ottla.sql.operators.environment import Environment
from ottla.sql.operators.topology import build_query
from ottla.sql.operators.unordered import disorder
from ottla.sql.operators.unordered.pruning import DISORDER_MS_MAX
from ottla.streams.batch import Output
from ottla.streams.local import LocalRun
from ottla.streams.origins import with_origins
from ottla.streams.partitioning.inputs import keyed_parts, with_repartitioned
from ottla.streams.partitioning.placement import Placement
from ottla.streams.stores import MemoryBackend, Store
from ottla.streams.task import Input, Task
from ottla.streams.topology import Topology

SOURCES = """
    CREATE STREAM s (k STRING KEY, v INT) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON');
    CREATE TABLE t (k STRING PRIMARY KEY, v BIGINT) WITH (KAFKA_TOPIC='t', VALUE_FORMAT='JSON');
    CREATE TABLE u (k STRING PRIMARY KEY, v BIGINT) WITH (KAFKA_TOPIC='u', VALUE_FORMAT='JSON');"""
DAYS = "SELECT k, COUNT(*) AS n FROM s WINDOW TUMBLING (SIZE 1 DAY) GROUP BY k"
PLACES = "SELECT *, ROW_NUMBER() OVER (PARTITION BY k ORDER BY v) AS place FROM s"
DELAYED_ROWS = "SELECT k, SUM(v) OVER (PARTITION BY k ORDER BY ROWTIME) AS v FROM s"
DELAYED_TOTALS = f"SELECT k, SUM(v) AS v FROM ({DELAYED_ROWS}) GROUP BY k"
DELAYED_JOIN = f"SELECT t.k AS k, t.v AS v FROM t LEFT JOIN ({DELAYED_TOTALS}) d ON CAST(t.v AS STRING) = d.k"
KEYS = (b"a", b"b")
TIMES = range(12)


class Change(NamedTuple):
    key: bytes
    value: int | None
    time: int
    partition: int = 0


class OneTask:
    """The task with the state of a query over one topic. Each batch finds it restarted."""

    def __init__(self, select: str, topic: str = "t", sources: str = SOURCES) -> None:
        (self._query,) = CommandLog(f"{sources} CREATE TABLE x AS {select};").catalog.queries.values()
        self._topic = topic
        self._processor_metadata: dict[str, int] = {}
        self.stores: dict[str, Store] = {}
        self.results: list[Change] = []
        self.warnings: list[str] = []

    def run(self, changes: Sequence[Change], *, repartitioned: bool = False, is_joined: bool = False) -> None:
        topology = Topology("app")
        environment = Environment(on_warning=lambda _, text: self.warnings.append(text), keeps_versions=is_joined)
        build_query(self._query, topology, environment)
        values = [None if change.value is None else b'{"v": %d}' % change.value for change in changes]
        if repartitioned:
            source = keyed_parts(topology)[0].sources[self._topic]
            topology = with_repartitioned(topology, {self._topic: Placement(source, 1, "default")})
            values = [with_origins([v], change.partition, [0])[0] for v, change in zip(values, changes, strict=True)]
        (part,) = (part for part in topology.split() if part.stores)
        self.stores = {spec.name: Store(spec, MemoryBackend()) for spec in part.stores} | self.stores
        task = Task(part, 0, self.stores, processor_metadata=self._processor_metadata)
        if changes:
            keys: list[bytes | None] = [change.key for change in changes]
            times = [change.time for change in changes]
            task.add(Input(part.topics[0], keys, values, times, list(range(len(keys))), len(keys)))
        for output in (*task.process(), *task.flush()):
            for key, value, time in zip(output.keys, output.values, output.timestamps, strict=True):
                self.results.append(Change(key or b"", None if value is None else json.loads(value)["V"], time))
        self._processor_metadata = task.processor_metadata


def draw(random: Random, partitions: int) -> list[Change]:
    return [
        Change(random.choice(KEYS), random.choice((None, *range(6))), time, random.randrange(partitions))
        for time in random.sample(TIMES, 10)
    ]


def last_values(changes: Sequence[Change]) -> dict[bytes, int]:
    latest = {change.key: change.value for change in changes}
    return {key: value for key, value in latest.items() if value is not None}


def versions(changes: Sequence[Change]) -> list[dict[bytes, int]]:
    ordered = sorted(changes, key=lambda change: change.time)
    return [last_values([change for change in ordered if change.time <= time]) for time in TIMES]


def selected(changes: Sequence[Change]) -> list[Change]:
    return [change if (change.value or 0) > 2 else change._replace(value=None) for change in changes]


@pytest.mark.slow
def test_a_row_is_the_last_change_in_the_partition_with_the_highest_timestamp_of_its_key() -> None:
    random = Random(seeds.seed())
    for _ in range(100):
        # The input is read directly until a key turns up in another partition.
        direct = random.randint(0, 5)
        changes = draw(random, partitions=3)
        changes[:direct] = [change._replace(partition=0) for change in changes[:direct]]
        task = OneTask("SELECT * FROM t WHERE v > 2")
        cut = random.randint(direct, len(changes))
        task.run(changes[:direct])
        task.run(changes[direct:cut], repartitioned=True)
        task.run(changes[cut:], repartitioned=True)
        deciding = {change.key: change.partition for change in sorted(changes, key=lambda change: change.time)}
        decided = [change for change in changes if change.partition == deciding[change.key]]
        assert last_values(task.results) == last_values(selected(decided)), changes
        assert versions(task.results) == versions(selected(changes)), changes


@pytest.mark.slow
def test_a_filtered_table_has_every_version_also_with_equal_timestamps() -> None:
    random = Random(seeds.seed())
    for _ in range(100):
        changes = [change._replace(time=random.choice(TIMES)) for change in draw(random, partitions=1)]
        task = OneTask("SELECT * FROM t WHERE v > 2")
        task.run(changes[:4])
        task.run(changes[4:])
        assert last_values(task.results) == last_values(selected(changes)), changes
        assert versions(task.results) == versions(selected(changes)), changes


def test_a_filter_of_changes_that_are_in_order_deletes_only_rows_that_it_has_selected() -> None:
    task = OneTask("SELECT * FROM t WHERE v > 2")
    task.run([Change(b"a", value, time) for time, value in enumerate((1, 2, 3, 1, 2, None, 4))])
    task.run([Change(b"b", 1, 0), Change(b"b", 2, 1)])
    assert task.results == [Change(b"a", 3, 2), Change(b"a", None, 3), Change(b"a", 4, 6)]


def test_a_tombstone_without_an_event_time_does_not_outrank_later_rows() -> None:
    task = OneTask("SELECT * FROM t", sources=SOURCES.replace("'t',", "'t', TIMESTAMP='v',"))
    task.run([Change(b"a", 10, 10), Change(b"a", None, 500)])
    task.run([Change(b"a", 20, 20, partition=1)], repartitioned=True)
    assert last_values(task.results) == {b"a": 20}


def test_what_orders_the_changes_is_kept_only_for_the_recent_ones() -> None:
    task = OneTask("SELECT * FROM t WHERE v > 2")
    for day in range(10):
        changes = [Change(b"%d-%d" % (day, number), None, 2 * day * DISORDER_MS_MAX) for number in range(20)]
        task.run(changes)
    assert {name: len(list(store.scan())) for name, store in task.stores.items()} == {
        "Source": 0,
        "Source-origins": 20,
        "Source-rejections": 20,
    }


@pytest.mark.parametrize("is_subquery", [True, False])
@pytest.mark.parametrize(
    ("select", "topics"),
    [
        ("SELECT k, SUM(v) AS v FROM s GROUP BY k", "ss"),
        ("SELECT k, LATEST_BY_OFFSET(v) AS v FROM s GROUP BY k", "ss"),
        (f"SELECT k, SUM(n) AS v FROM ({DAYS}) GROUP BY k", "ss"),
        (f"SELECT k, place, v FROM ({PLACES}) WHERE place <= 1", "ss"),
        ("SELECT t.k AS k, u.v AS v FROM t JOIN u ON t.k = u.k", "tu"),
        ("SELECT t.k AS k, u.k AS other, u.v AS v FROM t JOIN u ON t.v = u.v", "tu"),
    ],
)
def test_a_joined_table_warns_of_a_record_that_is_older_than_its_key(
    select: str, topics: str, is_subquery: bool
) -> None:
    statement = f"TABLE x WITH (KEY_FORMAT='JSON') AS {select}"
    if is_subquery:
        statement = f"STREAM x AS SELECT e.k, c.v FROM e JOIN ({select}) c ON e.k = c.k"
    events = "CREATE STREAM e (k STRING KEY, v INT) WITH (FORMAT='JSON');"
    (query,) = CommandLog(f"{SOURCES} {events} CREATE {statement};").catalog.queries.values()
    warnings: list[str] = []
    topology = Topology("app")
    environment = Environment(on_warning=lambda _, text: warnings.append(text), keeps_versions=not is_subquery)
    build_query(query, topology, environment)
    run = LocalRun(topology, 1, lambda _: None)
    first, second = topics
    run.send(first, b"a", b'{"v": 1}', 20)
    run.send(second, b"b", b'{"v": 2}', 10)
    run.send(first, b"a", b'{"v": 1}', 20)
    assert not warnings
    run.send(second, b"a", b'{"v": 1}', 19)
    assert "after newer rows with their key" in warnings[0]


@pytest.mark.parametrize("is_in_order", [True, False])
def test_a_table_warns_of_earlier_disorder_once_it_is_joined(is_in_order: bool) -> None:
    task = OneTask("SELECT k, LATEST_BY_OFFSET(v) AS v FROM s GROUP BY k", "s")
    task.run([Change(b"a", 1, 20)])
    task.run([Change(b"a", 2, 21 if is_in_order else 19)])
    assert not task.warnings
    task.run([], is_joined=True)
    assert bool(task.warnings) is not is_in_order


@pytest.mark.parametrize("others", [range(30, 50), [time ^ 1 for time in range(30, 50)]])
def test_a_key_that_is_no_longer_in_memory_still_warns(others: Sequence[int], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(disorder, "RECENT_RECORDS", 2)
    (query,) = CommandLog(f"{SOURCES} CREATE TABLE x AS SELECT k, SUM(v) FROM s GROUP BY k;").catalog.queries.values()
    warnings: list[str] = []
    topology = Topology("app")
    build_query(query, topology, Environment(on_warning=lambda _, text: warnings.append(text), keeps_versions=True))
    run = LocalRun(topology, 1, lambda _: None)
    for key, time in ((b"a", 20), *((b"%d" % time, time) for time in others), (b"a", 19)):
        run.send("s", key, b'{"v": 1}', time)
    assert warnings


class DelayedLookup:
    """A stream is joined with a join of ``t``, whose other side is delayed. A record of ``s`` holds it back."""

    def __init__(self, table: str = DELAYED_JOIN, column: str = "k") -> None:
        (query,) = CommandLog(
            f"""{SOURCES} CREATE STREAM e (k STRING KEY, v INT) WITH (KAFKA_TOPIC='e', VALUE_FORMAT='JSON');
            CREATE STREAM x AS SELECT e.k, c.v AS v FROM e LEFT JOIN ({table}) c ON e.k = c.{column};"""
        ).catalog.queries.values()
        self.warnings: list[str] = []
        self.joined: list[int | None] = []
        topology = Topology("app")
        build_query(query, topology, Environment(on_warning=lambda _, text: self.warnings.append(text)))
        self._run = LocalRun(topology, 1, self._collect)

    def send(self, topic: str, key: bytes, value: int, time: int) -> None:
        self._run.send(topic, key, json.dumps({"v": value}).encode(), time)

    def restart(self) -> None:
        self._run.run(Task.flush, self._run.tasks)
        for task in list(self._run.tasks):
            self._run.start_task(task.topology, task.partition, dict(task.stores), dict(task.processor_metadata))

    def _collect(self, output: Output) -> None:
        if output.topic == "X":
            self.joined += [json.loads(value or b"")["V"] for value in output.values]


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("value", [1, 2], ids=["same group", "other group"])
def test_the_sorted_changes_of_a_row_keep_their_order(value: int, restarts: bool) -> None:
    lookup = DelayedLookup()
    lookup.send("s", b"z", 0, 5)
    lookup.send("t", b"a", 1, 30)
    if restarts:
        lookup.restart()
    lookup.send("t", b"a", value, 20)
    lookup.send("t", b"a", 3, 10)
    lookup.send("e", b"a", 0, 100)
    lookup.send("s", b"z", 0, 200)
    assert lookup.joined == [3]


@pytest.mark.parametrize("restarts", [False, True])
def test_a_row_from_the_future_does_not_postpone_the_sorted_changes_of_other_rows(restarts: bool) -> None:
    lookup = DelayedLookup()
    lookup.send("t", b"a", 1, 10)
    lookup.send("t", b"b", 9, 3_600_000)
    if restarts:
        lookup.restart()
    lookup.send("t", b"a", 2, 20)
    for time in (15, 25):
        lookup.send("e", b"a", 0, time)
    assert lookup.joined == [1, 2]


def test_sorted_changes_warn_if_they_meet_a_newer_row_with_their_value() -> None:
    lookup = DelayedLookup()
    lookup.send("t", b"b", 1, 30)
    lookup.send("t", b"a", 1, 20)
    assert any("after newer rows with their key" in warning for warning in lookup.warnings)


@pytest.mark.parametrize(
    "select",
    [
        "SELECT g, MAX(v) AS v FROM {} GROUP BY g",
        "SELECT g, n, v FROM (SELECT *, ROW_NUMBER() OVER (PARTITION BY g ORDER BY v DESC) AS n FROM {}) WHERE n = 1",
        "SELECT g, k, v FROM (SELECT *, RANK() OVER (PARTITION BY g ORDER BY v DESC) AS n FROM {}) WHERE n = 1",
    ],
    ids=["aggregation", "top-N", "top-N with ties"],
)
def test_a_sorted_group_takes_back_a_row_whose_next_change_is_older(select: str) -> None:
    rows = f"(SELECT t.k AS k, 'all' AS g, t.v AS v FROM t LEFT JOIN ({DELAYED_TOTALS}) d ON t.k = d.k)"
    lookup = DelayedLookup(select.format(rows), "g")
    lookup.send("s", b"z", 0, 5)
    for value, time in ((3, 30), (2, 20), (1, 10)):
        lookup.send("t", b"a", value, time)
    lookup.send("e", b"all", 0, 100)
    lookup.send("s", b"z", 0, 200)
    assert lookup.joined == [1]
