"""CREATE warns of results that depend on when an operator emits its rows. Covers: sql/health/timing."""

from __future__ import annotations

import pytest

from harness.sql_log import CommandLog
from ottla.sql.health.history import EndOffsets, may_have_skipped_versions, outdated_readers
from ottla.sql.health.timing import (
    BACKDATED_WINDOWS,
    DELAYED_CHANGES,
    DELAYED_EXPIRY,
    EARLY_UNMATCHED,
    OVERTAKEN_TABLE,
    timing_warnings,
)
from ottla.sql.metastore.lineage import Lineage
from ottla.sql.plan.steps import JOIN_GRACE

SOURCES = """
    CREATE STREAM s (k STRING KEY, v STRING) WITH (FORMAT='JSON');
    CREATE STREAM r (k STRING KEY, w STRING) WITH (FORMAT='JSON');
    CREATE TABLE t (k STRING PRIMARY KEY, v STRING) WITH (FORMAT='JSON');
    CREATE STREAM pairs AS SELECT s.k AS k, v FROM s LEFT JOIN r WITHIN 1 HOUR GRACE PERIOD 1 SECOND ON s.k = r.k;"""
PAIRS = "CREATE STREAM x AS SELECT s.k, v, w FROM s {} JOIN r WITHIN 1 HOUR {} ON s.k = r.k;"
WINDOWS = """
    CREATE TABLE windows AS SELECT k, COUNT(*) AS n FROM r WINDOW {} GROUP BY k {};
    CREATE TABLE totals AS SELECT k, SUM(n) AS n FROM windows GROUP BY k;
    CREATE STREAM x AS SELECT s.k, n FROM s JOIN totals {} ON s.k = totals.k;"""
COUNTS = "SELECT v AS k, COUNT(*) AS n FROM t GROUP BY v"
OWN_COUNTS = f"""
    CREATE TABLE counts AS {COUNTS};
    CREATE TABLE counted AS SELECT t.k AS k, n FROM t JOIN {{}} c ON t.k = c.k;
    CREATE STREAM x AS SELECT s.k, n FROM s JOIN counted ON s.k = counted.k;"""
EXPIRING = "CREATE TABLE x WITH (TTL='1 HOUR') AS SELECT k, COUNT(*) FROM {} GROUP BY k;"
LISTS = """
    CREATE TABLE counts AS SELECT k, COUNT(*) AS n FROM {} GROUP BY k;
    CREATE TABLE x AS SELECT n, {}(n) FROM counts GROUP BY n;"""
EARLY_READERS = """
    CREATE TABLE d (k STRING PRIMARY KEY, v STRING) WITH (KAFKA_TOPIC='later', FORMAT='JSON');
    CREATE TABLE copied AS SELECT * FROM d;
    CREATE STREAM x AS SELECT s.k, c.v FROM s JOIN copied c ON s.k = c.k;
    CREATE TABLE y AS SELECT k, LATEST_BY_OFFSET(w) FROM r GROUP BY k;"""
WRITER = "CREATE TABLE w WITH (KAFKA_TOPIC='later') AS "


@pytest.mark.parametrize(
    ("statements", "warnings"),
    [
        (PAIRS.format("LEFT", ""), [EARLY_UNMATCHED]),
        (PAIRS.format("LEFT", "GRACE PERIOD 0 SECONDS"), []),
        (PAIRS.format("INNER", ""), []),
        (WINDOWS.format("SESSION (1 HOUR)", "", ""), [BACKDATED_WINDOWS]),
        (WINDOWS.format("TUMBLING (SIZE 1 HOUR)", "EMIT FINAL", ""), [BACKDATED_WINDOWS]),
        (WINDOWS.format("TUMBLING (SIZE 1 HOUR)", "", ""), []),
        (WINDOWS.format("SESSION (1 HOUR)", "", "FOR SYSTEM_TIME AS OF PROCTIME()"), []),
        (OWN_COUNTS.format(f"({COUNTS})"), []),
        (OWN_COUNTS.format("counts"), []),
        (OWN_COUNTS.format("t").replace("k, n FROM t", "k, c.v AS n FROM t"), []),
        (EXPIRING.format("pairs"), [DELAYED_EXPIRY]),
        (f"TERMINATE ALL; {EXPIRING.format('pairs')}", [DELAYED_EXPIRY]),
        (EXPIRING.format("s"), []),
        ("CREATE TABLE x AS SELECT k, COUNT(*) FROM pairs WINDOW SESSION (1 HOUR) GROUP BY k;", []),
        (LISTS.format("pairs", "COLLECT_LIST"), [DELAYED_CHANGES]),
        (LISTS.format("pairs", "SUM"), []),
        (LISTS.format("s", "COLLECT_LIST"), []),
    ],
)
def test_a_statement_warns_unless_it_takes_the_advice(statements: str, warnings: list[str]) -> None:
    catalog = CommandLog(f"{SOURCES} {statements}").catalog
    query = catalog.query_of("X")
    assert query is not None
    assert timing_warnings(query.plan, Lineage(catalog.queries.values()), catalog.delays()) == warnings


@pytest.mark.parametrize(("source", "grace_ms", "warns"), [("pairs", 0, True), ("pairs", 1, False), ("r", 0, False)])
def test_a_join_warns_if_its_events_do_not_wait_for_a_delayed_table(source: str, grace_ms: int, warns: bool) -> None:
    log = CommandLog(SOURCES)
    table = f"SELECT k, COUNT(*) AS n FROM {source} GROUP BY k"
    statement = f"CREATE STREAM x AS SELECT s.k, n FROM s JOIN ({table}) c ON s.k = c.k;"
    (query,) = log.run(statement, {JOIN_GRACE: str(grace_ms)}).change.started
    warnings = timing_warnings(query.plan, Lineage(log.catalog.queries.values()), log.catalog.delays())
    assert warnings == [OVERTAKEN_TABLE] * warns


@pytest.mark.parametrize(
    ("statement", "outdated"),
    [
        (f"{WRITER} SELECT * FROM t;", []),
        (f"{WRITER} SELECT a.k AS k, b.v AS v FROM t a JOIN t b ON a.k = b.k;", ["X"]),
        (f"{WRITER} SELECT k, MAX(v) AS v FROM pairs GROUP BY k;", ["X"]),
        ("INSERT INTO r SELECT k, v AS w FROM s;", []),
        ("INSERT INTO r SELECT k, v AS w FROM pairs;", ["Y"]),
    ],
)
def test_a_new_writer_names_the_older_queries_that_need_another_plan(statement: str, outdated: list[str]) -> None:
    log = CommandLog(SOURCES + EARLY_READERS)
    started = log.run(statement).change.started
    assert outdated_readers(started, log.catalog, log.catalog.queries) == outdated
    assert outdated_readers(started, log.catalog, ()) == ["a result that you may not describe"] * len(outdated)
    for name in outdated:
        log.run(f"RECOMPUTE {log.catalog.find(name).kind} {name};")
        del log.catalog.queries[log.catalog.definitions[name].query_id or ""]  # Only the new query is left to assess.
        assert outdated_readers(started, log.catalog, log.catalog.queries) == []


@pytest.mark.parametrize(
    ("ends", "warns"),
    [
        pytest.param({"S": [0, 0], "R": [0]}, False, id="no-records"),
        pytest.param({"S": [0, 9], "R": [0]}, False, id="one-partition"),
        pytest.param({"S": [1, 1], "R": [0]}, True, id="two-partitions"),
        pytest.param({"S": [1, 0], "R": [1]}, True, id="two-topics"),
        pytest.param({"S": [0, 9000], "R": [0]}, True, id="backlog"),
        pytest.param(None, True, id="unknown"),
    ],
)
def test_an_aggregation_has_all_versions_only_of_a_short_sequence(ends: EndOffsets | None, warns: bool) -> None:
    rows = "SELECT k, v FROM s UNION ALL SELECT k, w AS v FROM r"
    (query,) = CommandLog(SOURCES).run(f"CREATE TABLE x AS SELECT v, COUNT(*) FROM ({rows}) GROUP BY v;").change.started
    assert may_have_skipped_versions(query.plan, ends) == warns
