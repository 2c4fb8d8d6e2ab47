"""CREATE warns of results that depend on when an operator emits its rows. Covers: sql/health/timing."""

from __future__ import annotations

import pytest

from harness.sql_log import CommandLog
from ottla.sql.health.timing import BACKDATED_WINDOWS, CYCLIC_TABLE, DELAYED_EXPIRY, EARLY_UNMATCHED, timing_warnings
from ottla.sql.metastore.lineage import Lineage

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
        (OWN_COUNTS.format(f"({COUNTS})"), [CYCLIC_TABLE]),
        (OWN_COUNTS.format("counts"), []),
        (OWN_COUNTS.format("t").replace("k, n FROM t", "k, c.v AS n FROM t"), []),
        ("CREATE TABLE x WITH (TTL='1 HOUR') AS SELECT k, COUNT(*) FROM pairs GROUP BY k;", [DELAYED_EXPIRY]),
        ("CREATE TABLE x WITH (TTL='1 HOUR') AS SELECT k, COUNT(*) FROM s GROUP BY k;", []),
        ("CREATE TABLE x AS SELECT k, COUNT(*) FROM pairs WINDOW SESSION (1 HOUR) GROUP BY k;", []),
    ],
)
def test_a_statement_warns_unless_it_takes_the_advice(statements: str, warnings: list[str]) -> None:
    catalog = CommandLog(f"{SOURCES} {statements}").catalog
    query = catalog.query_of("X")
    assert query is not None
    assert timing_warnings(query.plan, Lineage(catalog.queries.values())) == warnings
