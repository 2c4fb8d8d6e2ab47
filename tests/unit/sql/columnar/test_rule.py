"""Which queries take the columnar path, and the reasons that EXPLAIN gives for the others."""

from __future__ import annotations

import pytest

from harness.sql_log import CommandLog
from ottla.sql.columnar.rule import ColumnarPlan, columnar_plan

COLUMNS = "n INT, big BIGINT, x DOUBLE, word STRING, tag STRING"
SOURCES = f"""
CREATE STREAM s (id STRING KEY, {COLUMNS}, price DECIMAL(9, 2)) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON');
CREATE STREAM avro (id BIGINT KEY, {COLUMNS}) WITH (KAFKA_TOPIC='a', VALUE_FORMAT='AVRO', TIMESTAMP='big');
CREATE STREAM nested (n INT, tags ARRAY<STRING>) WITH (KAFKA_TOPIC='n', VALUE_FORMAT='JSON');
CREATE STREAM prices (n INT, price DECIMAL(9, 2)) WITH (KAFKA_TOPIC='p', VALUE_FORMAT='AVRO');
CREATE STREAM csv (n INT) WITH (KAFKA_TOPIC='c', VALUE_FORMAT='DELIMITED');
CREATE STREAM bare (n INT) WITH (KAFKA_TOPIC='b', VALUE_FORMAT='JSON', WRAP_SINGLE_VALUE=false);
CREATE STREAM json_keys (id INT KEY, n INT) WITH (KAFKA_TOPIC='k', FORMAT='JSON');
CREATE STREAM traced (n INT, trace BYTES HEADER('trace')) WITH (KAFKA_TOPIC='h', VALUE_FORMAT='JSON');
CREATE TABLE t (id STRING PRIMARY KEY, m INT) WITH (KAFKA_TOPIC='t', VALUE_FORMAT='JSON');
"""


def decision(select: str, *, is_joined: bool = False) -> ColumnarPlan | str:
    kind = "TABLE" if "GROUP BY" in select or select.endswith("FROM t") else "STREAM"
    (query,) = CommandLog(f"{SOURCES} CREATE {kind} r AS SELECT {select};").catalog.queries.values()
    return columnar_plan(query, is_joined=is_joined)


@pytest.mark.parametrize(
    "select",
    [
        "id, n * 2, x / 1.5 FROM s WHERE word LIKE 'a%' AND tag < 'z' OR n IN (1, 2) OR x > -0.5",
        "id, ROWTIME AS since, COALESCE(x, 0.0), CASE WHEN n > 0 THEN word END FROM avro",
        "word, COUNT(*), COUNT(x), SUM(n), AVG(big), MIN(n), MAX(big) FROM s GROUP BY word",
        "word, UCASE(word), COUNT(*) * 1.5 FROM s GROUP BY word HAVING SQRT(SUM(n)) > 2",
        "id, COUNT(*) FROM avro WINDOW TUMBLING (SIZE 1 MINUTE) GROUP BY id EMIT FINAL",
    ],
)
def test_these_queries_qualify(select: str) -> None:
    plan = decision(select)
    assert isinstance(plan, ColumnarPlan), plan


@pytest.mark.parametrize(
    ("select", "reason"),
    [
        ("s.id, m FROM s JOIN t ON s.id = t.id", "it has a join or a union"),
        ("* FROM t", "it reads a table"),
        ("word, n FROM s PARTITION BY word", "it is not a filter, a projection or a GROUP BY"),
        ("n FROM csv", "the values are DELIMITED, not JSON or AVRO"),
        ("n FROM bare", "the values are not plain records"),
        ("id, n FROM json_keys", "the keys are JSON, not KAFKA"),
        ("n FROM traced WHERE trace IS NULL", "it reads TRACE"),
        ("id, ROWOFFSET AS position FROM s", "it reads ROWOFFSET"),
        ("id, price FROM s", "column PRICE is of type DECIMAL(9, 2)"),
        ("n FROM nested", "its source has column TAGS of type ARRAY<STRING>"),
        ("n FROM prices", "its source has column PRICE of type DECIMAL(9, 2)"),
        ("id, n FROM s WHERE word < tag", "it uses < of STRING"),
        ("id, n FROM s WHERE word < 'é'", "it uses < of STRING"),
        ("id, n FROM s WHERE word LIKE 'a_'", "it uses LIKE of STRING"),
        ("id, n FROM s WHERE n > 1.5", "it uses > of INTEGER, DECIMAL(2, 1)"),
        ("id, CAST(x AS INT) FROM s", "it uses CAST of DOUBLE"),
        ("id, word + tag FROM s", "it uses + of STRING"),
        ("id, n FROM s WHERE " + " OR ".join(["word LIKE '%a%'"] * 40), "its work for each row is limited"),
        (f"id, n FROM s WHERE word = '{'a' * 5000}'", "an expression is too long"),
        ("word, SUM(x) FROM s GROUP BY word", "it uses SUM of DOUBLE"),
        ("word, MAX(tag) FROM s GROUP BY word", "it uses MAX of STRING"),
        ("word, COUNT(DISTINCT n) FROM s GROUP BY word", "it uses COUNT(DISTINCT)"),
        ("word, COLLECT_LIST(n) FROM s GROUP BY word", "it uses COLLECT_LIST"),
        ("x, COUNT(*) FROM s GROUP BY x", "it groups by a value of type DOUBLE"),
        ("id, COUNT(*) FROM s WINDOW SESSION (1 MINUTE) GROUP BY id", "it aggregates row by row"),
    ],
    ids=lambda text: text[:40],
)
def test_the_others_have_a_reason(select: str, reason: str) -> None:
    assert decision(select) == reason


def test_a_joined_table_is_not_aggregated_in_advance() -> None:
    assert decision("word, COUNT(*) FROM s GROUP BY word", is_joined=True) == "it writes every update"
