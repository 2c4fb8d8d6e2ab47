"""What a persistent query does with the tombstone of an erasure. Covers: sql/operators/aggregates."""

from __future__ import annotations

import pytest

from harness.sql_session import Record, Session
from ottla.model import TopicPartition
from ottla.operations.applications.loss_counts import ERASED, from_entries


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


def test_a_select_has_no_row_for_the_tombstone() -> None:
    session = session_with()
    session.send("S", erasure("a"), event("b", 1))
    session.execute("SELECT id, n FROM s;")
    session.execute("SELECT COUNT(*) FROM s;")
    assert list(session.rows) == [["b", 1], [1]]
