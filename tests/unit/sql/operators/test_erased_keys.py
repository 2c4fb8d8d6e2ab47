"""What a persistent query does with the tombstone of an erasure. Covers: sql/operators/aggregates."""

from __future__ import annotations

import json
from math import inf

import pytest

from harness.graphs.simulated import build_for_inputs
from harness.sql_log import CommandLog
from harness.sql_session import Record, Session
from ottla.model import TopicPartition
from ottla.operations.applications.loss_counts import ERASED, from_entries
from ottla.sql.operators.environment import Environment
from ottla.sql.operators.topology import build_query
from ottla.streams import App
from ottla.streams.batch import Input
from ottla.streams.event_time.ordering import Ordering
from ottla.streams.event_time.watermark import WatermarkBound
from ottla.streams.stores import MemoryBackend, Store
from ottla.streams.task import Task


def session_with(*statements: str) -> Session:
    session = Session()
    session.execute("CREATE STREAM s (id STRING KEY, n INT) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON');")
    for statement in statements:
        session.execute(statement)
    return session


def event(key: str, n: int) -> Record:
    return Record(None, [key], None, [n], None)


def erasure(key: str) -> Record:
    return Record(None, [key], None, None, {"ottla.erased": "true"})


def unapplied(session: Session) -> int:
    found = [
        from_entries(TopicPartition(topic, 0), task.loss_ledger.entries(topic))
        for running in session._running.values()
        for task in running.run.tasks
        for topic in task.topology.topics
    ]
    return sum(counts.by_reason.get(ERASED, 0) for counts in found if counts is not None)


@pytest.mark.parametrize("repeats", [1, 400])
@pytest.mark.parametrize(
    "statements",
    [
        "CREATE TABLE t AS SELECT id, SUM(n) FROM s GROUP BY id;",
        "CREATE TABLE t AS SELECT id, SUM(n) FROM s WHERE n > 0 GROUP BY id HAVING SUM(n) > 1;",
        "CREATE TABLE t AS SELECT id, LATEST_BY_OFFSET(n) FROM s GROUP BY id;",
        "CREATE STREAM e AS SELECT id, n FROM s WHERE n > 0; CREATE TABLE t AS SELECT id, SUM(n) FROM e GROUP BY id;",
        "CREATE TABLE u AS SELECT id, SUM(n) AS n FROM s GROUP BY id; CREATE TABLE t AS SELECT * FROM u;",
    ],
)
def test_a_group_by_the_key_forgets_it_and_begins_again(statements: str, repeats: int) -> None:
    session = session_with(*(f"{statement};" for statement in statements.split(";")[:-1]))
    session.send("S", event("b", 3), event("c", 2))
    for _ in range(2):  # A long backlog is aggregated in partial states.
        session.send("S", *[event("a", 7)] * repeats, erasure("c"), *[event("a", 7)] * repeats, erasure("a"))
    session.send("S", event("a", 5))
    assert sorted((row.key, row.value) for row in session.table()) == [(["a"], [5]), (["b"], [3])]
    written = {output.key: output.value for output in session.outputs}
    assert written[b"c"] is None
    assert unapplied(session) == 0


@pytest.mark.parametrize(
    "select",
    [
        "n, COUNT(*) FROM s GROUP BY n",
        "UCASE(id) AS u, COUNT(*) FROM s GROUP BY UCASE(id)",
        "who, SUM(n) FROM (SELECT n, id AS who FROM s) e GROUP BY who",  # It is repartitioned.
        "id, n, COUNT(*) FROM s GROUP BY id, n",
        "id, COUNT(DISTINCT n) FROM s GROUP BY id",
        "id, COUNT(*) FROM s WINDOW TUMBLING (SIZE 1 HOUR) GROUP BY id",
    ],
)
def test_another_aggregation_keeps_its_rows_and_counts_the_erasure(select: str) -> None:
    session = session_with(f"CREATE TABLE t WITH (KEY_FORMAT='JSON') AS SELECT {select};")
    session.send("S", event("a", 1), event("b", 1))
    rows = session.table()
    session.send("S", erasure("a"))
    assert (session.table(), unapplied(session), list(session.errors)) == (rows, 1, [])


def tasks_of_sum_over_misplaced_keys(*, is_joined: bool) -> tuple[Task, Task]:
    """Return the task that repartitions the input, and the one that aggregates it."""
    (query,) = CommandLog(
        "CREATE STREAM s (id STRING KEY, n INT) WITH (KAFKA_TOPIC='S', VALUE_FORMAT='JSON');"
        "CREATE TABLE t AS SELECT id, SUM(n) AS n FROM s GROUP BY id;"
    ).catalog.queries.values()

    def build(app: App) -> None:
        build_query(query, app.topology, Environment(keeps_versions=is_joined))

    app = App(query.application, "127.0.0.1:1")
    build_for_inputs(build, {"S": 2, "T": 2}, {"S"}, app)
    parts = app.topology.split()
    writer, reader = (
        Task(
            part,
            0,
            {spec.name: Store(spec, MemoryBackend()) for spec in part.stores},
            ordering=Ordering(parts).of(part),
        )
        for part in sorted(parts, key=lambda part: "S" not in part.topics)
    )
    return writer, reader


@pytest.mark.parametrize(
    ("changes", "row"), [([(1, 100), (None, 200), (7, 150)], {"N": 7}), ([(1, 300), (None, 200)], None)]
)
def test_an_erasure_keeps_its_place_if_a_join_is_created_while_it_is_repartitioned(
    changes: list[tuple[int | None, int]], row: dict[str, int] | None
) -> None:
    writer, _ = tasks_of_sum_over_misplaced_keys(is_joined=False)
    _, reader = tasks_of_sum_over_misplaced_keys(is_joined=True)
    values = [None if n is None else b'{"N": %d}' % n for n, _ in changes]
    headers = [(("ottla.erased", b"true"),) if value is None else () for value in values]
    offsets = list(range(len(changes)))
    writer.add(Input("S", [b"a"] * len(changes), values, [time for _, time in changes], offsets, len(changes), headers))
    (sent,) = writer.process() + writer.flush()
    reader.add(Input(sent.topic, sent.keys, sent.values, sent.timestamps, offsets, len(changes), sent.headers))
    reader.accept([WatermarkBound(time=inf, known_until={sent.topic: inf})])
    *_, last = (value for output in reader.process() + reader.flush() for value in output.values)
    assert (last and json.loads(last)) == row


def test_a_select_has_no_row_for_the_tombstone() -> None:
    session = session_with()
    session.send("S", erasure("a"), event("b", 1))
    session.execute("SELECT id, n FROM s;")
    session.execute("SELECT COUNT(*) FROM s;")
    assert list(session.rows) == [["b", 1], [1]]
