"""Only the steps that need delayed rows in order wait for them, and CREATE warns of tables that lack versions."""

from __future__ import annotations

import pytest

from harness.sql_log import CommandLog
from ottla.sql.health.history import lacks_versions
from ottla.sql.metastore.delays import Completeness
from ottla.sql.plan import steps

SOURCES = """
    CREATE STREAM s (k STRING KEY, v STRING) WITH (FORMAT='JSON');
    CREATE STREAM r (k STRING KEY, w STRING) WITH (FORMAT='JSON');
    CREATE TABLE a (k STRING PRIMARY KEY, fk STRING) WITH (FORMAT='JSON');
    CREATE TABLE b (k STRING PRIMARY KEY, v STRING) WITH (FORMAT='JSON');"""
PAIRS = "CREATE STREAM p AS SELECT s.k AS k, v FROM s LEFT JOIN r WITHIN 1 HOUR GRACE PERIOD 1 SECOND ON s.k = r.k;"
COPY = "CREATE STREAM p AS SELECT * FROM s;"
LATEST = "TABLE x AS SELECT k, LATEST_BY_OFFSET(v) FROM p GROUP BY k"
NAMED = "CREATE TABLE t AS SELECT a.k AS k, v FROM a JOIN b ON a.fk = b.k;"
COUNTS = "CREATE TABLE c AS SELECT k, COUNT(*) AS n FROM p GROUP BY k;"
JOIN = "CREATE STREAM x AS SELECT s.k, t.v FROM s JOIN t ON s.k = t.k;"


def plan_of(log: CommandLog) -> steps.Plan:
    query = log.catalog.query_of("X")
    assert query is not None
    return query.plan


def measures(log: CommandLog) -> list[str]:
    parts = list(steps.walk(plan_of(log).root))
    buffers = [buffer for step in parts if (buffer := getattr(step, "buffer", None))]
    by_time = ["by time" for step in parts if isinstance(step, steps.Aggregate) and step.by_time]
    return by_time + ["on demand" if buffer.on_demand else buffer.name for buffer in buffers]


@pytest.mark.parametrize(
    ("statements", "expected"),
    [
        (f"{COPY} CREATE {LATEST};", []),
        (f"{PAIRS} CREATE {LATEST};", ["by time", "on demand"]),
        (f"{COPY} TERMINATE ALL; CREATE {LATEST};", ["by time", "on demand"]),
        (f"{COPY} DROP STREAM p DELETE TOPIC; {COPY} CREATE {LATEST};", []),
        (f"{PAIRS} CREATE STREAM x AS SELECT p.k, b.v FROM p JOIN b ON p.k = b.k;", []),
        (f"{PAIRS} CREATE TABLE x AS SELECT k, COUNT(*) FROM p WINDOW SESSION (1 HOUR) GROUP BY k;", []),
        (f"CREATE TABLE t AS SELECT * FROM b; {JOIN}", []),
        (f"CREATE TABLE t AS SELECT * FROM b; TERMINATE ALL; {JOIN}", ["Join-order"]),
        (f"{NAMED} {JOIN}", ["Join-order"]),
    ],
)
def test_a_plan_has_only_what_the_delays_before_it_need(statements: str, expected: list[str]) -> None:
    assert measures(CommandLog(f"{SOURCES} {statements}")) == expected


def test_a_replacement_keeps_the_state_of_a_query_whose_input_has_become_delayed() -> None:
    log = CommandLog(f"{SOURCES} {COPY} CREATE {LATEST};")
    before = plan_of(log)
    log.run(f"TERMINATE {next(iter(log.catalog.queries))}; CREATE OR REPLACE {LATEST};")
    assert plan_of(log) == before


def test_a_replacement_keeps_the_timestamps_and_the_buffer_of_a_query() -> None:
    log = CommandLog(f"{SOURCES} {PAIRS} CREATE {LATEST};")
    before = plan_of(log)
    log.run(f"CREATE OR REPLACE {LATEST};")
    assert plan_of(log) == before


@pytest.mark.parametrize(
    "table",
    [
        NAMED,
        f"{PAIRS} {COUNTS} CREATE TABLE t AS SELECT c.k AS k, v FROM c JOIN b ON c.k = b.k;",
        f"{PAIRS} {COUNTS} CREATE TABLE t AS SELECT UCASE(c.k) AS k, MAX(n) AS v FROM c GROUP BY UCASE(c.k);",
    ],
)
def test_a_joined_table_lacks_versions_until_it_is_recomputed(table: str) -> None:
    log = CommandLog(f"{SOURCES} {table} {JOIN}")
    assert lacks_versions(plan_of(log), log.catalog)
    recomputed = log.run("RECOMPUTE TABLE t;").change.started
    assert [lacks_versions(query.plan, log.catalog) for query in recomputed] == [False, False]


def test_only_a_terminated_query_that_could_leave_out_versions_has_an_incomplete_topic() -> None:
    log = CommandLog(f"{SOURCES} {NAMED} {COPY} {COUNTS} CREATE TABLE f AS SELECT * FROM b WHERE v > 'a';")
    log.run("CREATE TABLE j AS SELECT l.k AS k, r.v AS v FROM b l JOIN b r ON l.k = r.k;")
    log.run("CREATE TABLE g AS SELECT * FROM c; CREATE TABLE h AS SELECT * FROM j; TERMINATE ALL;")
    assert log.catalog.past_results == {
        **dict.fromkeys("TCG", Completeness.INCOMPLETE),
        **dict.fromkeys("JH", Completeness.UNKNOWN),
        **dict.fromkeys("PF", Completeness.COMPLETE),
    }
