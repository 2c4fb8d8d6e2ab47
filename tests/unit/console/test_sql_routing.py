"""Which engine answers a statement of the SQL page."""

import asyncio
import subprocess
import sys

import pytest

from ottla.console.settings import QUERY_TIMEOUT, console_settings
from ottla.console.standard_sql import runner
from ottla.console.standard_sql.routing import Relation, Route, query_in
from ottla.services.http import HttpError
from ottla.settings.errors import SettingError

TOPICS = ["orders", "page-views", "shop.items", "totals", "day", "tables", "Mixed", "archive"]
RELATIONS = {
    "ORDERS": Relation("stream", "orders"),
    "TOTALS": Relation("table", "totals"),
    "VIEWS": Relation("stream", "page-views"),
    "lower": Relation("stream", "day"),
    "ARCHIVE": Relation("table", "day"),
}


def route(statement: str) -> Route:
    query = query_in(statement, {"t": "day", "n": "-2"})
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
    assert route(statement) == Route(is_standard=True, text=statement.replace("${t}", "day"))


@pytest.mark.parametrize(
    "template",
    [
        "SELECT * FROM day JOIN {} t USING (id);",
        "SUMMARIZE {};",
        "FROM {};",
        "WITH totals AS (FROM {0}) SELECT totals.n FROM totals, day;",
    ],
)
@pytest.mark.parametrize("name", ["totals", "`TOTALS`"])
def test_a_table_has_its_rows_in_standard_sql_and_not_its_changes(template: str, name: str) -> None:
    warning = 'standard SQL reads the table TOTALS as latest."totals", the newest record of each key'
    text = template.format('latest."totals"')
    assert route(template.format(name)) == Route(is_standard=True, text=text, warnings=(warning,))


def test_standard_sql_stands_by_for_streams_and_tables_with_the_names_of_their_topics() -> None:
    found = route("SELECT ${t}, 1-${n} FROM Orders, totals, orders o;")
    assert not found.is_standard
    assert found.text == 'SELECT day, 1- -2 FROM public."orders", latest."totals", public."orders" o;'
    assert len(found.warnings) == 2


def test_a_topic_with_the_name_of_another_relation_is_never_read_in_its_place() -> None:
    advice = 'In standard SQL, the table ARCHIVE is latest."day".'
    assert route("SELECT * FROM archive;") == Route(is_standard=False, advice=advice)
    assert 'the stream VIEWS is public."page-views".' in route("SELECT * FROM orders, views;").advice
    assert route("FROM archive;").warnings == ("standard SQL reads archive as a topic, not as the table ARCHIVE",)


def test_the_changes_of_a_table_have_a_warning_unless_their_schema_is_named() -> None:
    warning = 'the topic totals has all changes of the table TOTALS, whose rows are latest."totals"'
    assert route('SELECT sum(n) FROM "totals";').warnings == (warning,)
    assert not route("SELECT sum(n) FROM public.totals;").warnings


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
