"""Which engine answers a statement of the SQL page."""

import asyncio
import subprocess
import sys

import pytest

from ottla.console.settings import QUERY_TIMEOUT, console_settings
from ottla.console.standard_sql import runner
from ottla.console.standard_sql.routing import Route, query_in
from ottla.services.http import HttpError
from ottla.settings.errors import SettingError

TOPICS = ["orders", "page-views", "shop.items", "totals", "day", "tables", "Mixed"]
RELATIONS = {"ORDERS": "stream", "TOTALS": "table", "VIEWS": "stream", "lower": "stream"}


def route(statement: str) -> Route:
    query = query_in(statement, {"t": "day"})
    if query is None:
        return Route(is_standard=False)
    return query.route(TOPICS, RELATIONS if query.needs_relations(TOPICS) else {})


@pytest.mark.parametrize(
    "statement",
    [
        "SELECT * FROM orders;",
        "select * from `ORDERS` o join totals t on o.id = t.id;",
        "SELECT * FROM `lower`;",
        "SELECT * FROM day EMIT CHANGES;",
        "SELECT * FROM TOPIC 'day' JOIN day USING (id);",
        "SELECT * FROM misspelled;",
        "SELECT EXTRACT(year FROM day), a IS DISTINCT FROM day FROM views;",
        "SELECT * FROM views v JOIN totals ON a IS NOT DISTINCT FROM day WHERE x IN (1, day) GROUP BY a, day;",
        "SELECT 'FROM day' /* FROM day */ FROM views; -- FROM day",
        "WITH day AS (SELECT * FROM views), mixed AS (SELECT * FROM day) SELECT * FROM mixed;",
        "WITH orders AS (SELECT * FROM orders) SELECT * FROM orders;",
        "SELECT * FROM (SELECT * FROM views) day;",
        "DESCRIBE orders;",
        "DESCRIBE day EXTENDED;",
        "DESCRIBE TABLES;",
        "DESCRIBE FUNCTION day;",
        "EXPLAIN day;",
        "EXPLAIN SELECT * FROM orders;",
        "CREATE STREAM s AS SELECT * FROM day;",
        "COPY day TO 'file';",
        "PRINT day;",
        "SHOW TABLES;",
    ],
)
def test_the_sql_server_keeps_its_statements(statement: str) -> None:
    assert not route(statement).is_standard


@pytest.mark.parametrize(
    "statement",
    [
        "SELECT * FROM day ORDER BY 1;",
        "SELECT * FROM mixed;",
        "SELECT * FROM ${t};",
        'SELECT x::INT FROM "page-views";',
        "SELECT * FROM page-views;",
        "SELECT * FROM shop.items;",
        'SELECT * FROM "orders";',
        "SELECT * FROM latest.orders;",
        'SELECT * FROM public."orders";',
        "SELECT * FROM latest.misspelled;",
        "SELECT * FROM misspelled, day;",
        "SELECT * FROM misspelled JOIN (FROM day) USING (id);",
        "WITH a (n) AS (SELECT 1), b AS (FROM day) SELECT * FROM a, b;",
        "WITH RECURSIVE r AS (SELECT 1 UNION SELECT * FROM r) SELECT * FROM r;",
        "SELECT 1;",
        "SELECT * FROM range(3);",
        "FROM day;",
        "(SELECT * FROM day) UNION (SELECT * FROM day);",
        "DESCRIBE day;",
        "DESCRIBE latest.orders;",
        "DESCRIBE SELECT * FROM day;",
        "SUMMARIZE day;",
        "EXPLAIN ANALYZE SELECT * FROM day;",
    ],
)
def test_queries_of_topics_are_standard_sql(statement: str) -> None:
    assert route(statement) == Route(is_standard=True)


@pytest.mark.parametrize(
    "statement", ["SELECT * FROM day JOIN totals USING (id);", "SUMMARIZE totals;", "FROM totals;"]
)
def test_reading_the_topic_with_the_name_of_a_table_has_a_warning(statement: str) -> None:
    warning = "standard SQL reads totals as a topic, not as the table TOTALS"
    assert route(statement) == Route(is_standard=True, warnings=(warning,))


def test_variables_are_replaced_and_all_other_text_stays() -> None:
    query = query_in("SELECT {'a': '${q}'}, x::INT, 1-${n} FROM ${t}; -- é", {"q": "it's", "n": "-2", "t": "day"})
    assert query is not None
    assert query.text == "SELECT {'a': 'it''s'}, x::INT, 1- -2 FROM day; -- é"


def test_without_the_extra_the_error_says_how_to_install_it(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(runner, "find_spec", lambda _: None)
    with pytest.raises(HttpError, match=r"pip install 'ottla\[analytics\]'"):
        asyncio.run(runner.StandardSql(console_settings({})).answer("SELECT 1", {}))


@pytest.mark.parametrize("value", ["0", "-1", "1s"])
def test_a_limit_is_a_positive_integer(value: str) -> None:
    with pytest.raises(SettingError, match="positive integer"):
        console_settings({QUERY_TIMEOUT: value})


@pytest.mark.slow
def test_the_console_does_not_import_duckdb() -> None:
    program = "import sys, ottla.console.service, ottla.console.sql_scripts; sys.exit('duckdb' in sys.modules)"
    subprocess.run([sys.executable, "-c", program], check=True)
