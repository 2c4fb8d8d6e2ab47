"""A query gets PostgreSQL's answer from the gateway, or an error. What only DuckDB knows keeps working."""

import json
import math
import re
from decimal import Decimal
from functools import partial, reduce
from pathlib import Path
from random import Random
from unittest.mock import Mock

import duckdb
import pytest

from analytics.postgres import generated_statements
from analytics.postgres.answers import Answer, ask, difference
from analytics.postgres.serving import fails_with, psycopg
from analytics.postgres.shared_names import shared_calls
from harness import seeds
from harness.tables import each_row
from ottla.analytics.engines.plans import serialized_plan
from ottla.analytics.postgres import translator
from ottla.analytics.postgres.dialect.functions import Macros
from ottla.analytics.postgres.dialect.guards import with_guards
from ottla.analytics.postgres.dialect.spelling import respell
from ottla.analytics.postgres.statements.tokens import text_of, tokenize
from ottla.analytics.postgres.statements.trees import Parser, find, transform
from ottla.client.sync import Producer
from ottla.formats import AvroSerializer

SOAK = [pytest.mark.soak, pytest.mark.timeout(3600)]
PARTS = range(4)
LINES = Path(__file__).with_name("same_answers.sql").read_text(encoding="utf-8").splitlines()
# These describe the server, so the answers cannot be the same.
ABOUT_THE_SERVER = re.compile(r"has_\w+_privilege|current_schemas")
# An array of arrays has the type json, as docs/reference/analytics.md says.
KNOWN_DIFFERENCES = re.compile(r"array_agg \w+\[\]")
OUTSIDE_THE_DOMAIN = ("22003", "22012", "2201E", "2201F")


@pytest.fixture(scope="module")
def real(real_server):
    """A connection to PostgreSQL. As in the gateway, text is sorted by its bytes, and all scripts have cases."""
    with real_server.connect() as connection:
        connection.execute("DROP DATABASE IF EXISTS unicode")
        connection.execute("CREATE DATABASE unicode TEMPLATE template0 LC_CTYPE 'C.UTF-8'")
    with real_server.connect("unicode") as connection:
        yield connection


@pytest.fixture(scope="module")
def sales(ottla_bootstrap, registry_url, make_ottla_topic, real):
    """The name of a topic, and of a table of PostgreSQL with the same rows."""
    topic = make_ottla_topic(prefix="sales")
    rows = generated_statements.rows(Random(seeds.seed()))
    serializer = AvroSerializer(registry_url, generated_statements.SCHEMA)
    with Producer(ottla_bootstrap, value_serializer=serializer) as producer:
        producer.send_many(topic, rows)
    columns = ", ".join(f"{name} {kind}" for name, (_, kind) in generated_statements.COLUMNS.items())
    real.execute(f"CREATE TABLE {topic} ({columns})")
    with real.cursor().copy(f"COPY {topic} FROM STDIN") as copy:
        for row in rows:
            copy.write_row(list(row.values()))
    return topic


@pytest.fixture
def both(client, real):
    for connection in (client, real):
        connection.execute("SET TimeZone = 'Europe/Berlin'")
    return client, real


@each_row("line", [line for line in LINES if line and not line.startswith("--")])
def test_listed_queries_have_the_same_answers(both, sales, line):
    statement = line.replace("sales", sales)
    ours, theirs = (ask(connection, statement) for connection in both)
    assert isinstance(theirs, Answer), theirs
    assert isinstance(ours, Answer), ours
    assert not difference(statement, ours, theirs)


@each_row("places", range(18, 39))
def test_a_product_with_a_factor_just_below_one_is_right_or_refused(both, places):
    statement = f"SELECT a * (b / 8.0) FROM (VALUES ('0.{'9' * places}'::numeric(38, {places}), 6)) t(a, b)"
    ours, theirs = (ask(connection, statement) for connection in both)
    if isinstance(ours, Answer) or places <= 28:
        assert not difference(statement, ours, theirs)
    else:
        assert isinstance(ours, psycopg.errors.NumericValueOutOfRange)


def test_a_keyword_that_only_duckdb_reserves_is_a_name(both):
    client, real = both
    reserved = {word for (word,) in real.execute("SELECT word FROM pg_get_keywords() WHERE catcode IN ('R', 'T')")}
    keywords = duckdb.sql(
        "SELECT keyword_name FROM duckdb_keywords() WHERE keyword_category IN ('reserved', 'type_function')"
    )
    names = sorted({word for (word,) in keywords.fetchall()} - reserved)
    assert "at" in names
    for name in names:
        statement = f"""
            SELECT {name.upper()}, max({name}) OVER (PARTITION BY {name}), to_timestamp({name}) AT TIME ZONE 'UTC'
            FROM (SELECT 1 AS "{name}") {name} WHERE {name} > 0 GROUP BY {name} ORDER BY {name}.{name}
        """
        ours, theirs = (ask(connection, statement) for connection in both)
        assert isinstance(ours, Answer), ours
        assert not difference(statement, ours, theirs)
    with pytest.raises(psycopg.errors.SyntaxError, match='near "3"'):
        client.execute("SELECT 1 AS a QUALIFY 2 3")


@pytest.mark.parametrize(("count", "part"), [(50, 0), *(pytest.param(500, part, marks=SOAK) for part in PARTS)])
def test_generated_statements_have_the_same_answers(both, sales, count, part):
    rng = Random(seeds.seed(part))
    differences = []
    refusals = []
    answered = 0
    for _ in range(count):
        statement = generated_statements.statement(rng).replace("sales", sales)
        ours, theirs = (ask(connection, statement) for connection in both)
        if not isinstance(theirs, Answer):
            continue
        answered += 1
        if not isinstance(ours, Answer):
            refusals.append(f"{statement}\n  {ours}")
        elif found := difference(statement, ours, theirs):
            differences.append(f"{statement}\n  {found}")
    assert not differences, "\n".join(differences)
    assert answered > 0.8 * count
    assert len(refusals) <= 2 + count // 100, "\n".join(refusals)


@pytest.mark.parametrize("part", [None, *(pytest.param(part, marks=SOAK) for part in PARTS)])
def test_each_name_that_both_have_agrees_or_is_refused(both, part):
    rng = Random(seeds.seed())
    calls = [call for call in shared_calls(both[1]) if not ABOUT_THE_SERVER.fullmatch(call.name)]
    calls = [call for call in calls if not KNOWN_DIFFERENCES.fullmatch(str(call))]
    calls = rng.sample(calls, 100) if part is None else calls[part :: len(PARTS)]
    differences = []
    answered = 0
    for call in calls:
        answers = list(compared(call, call.arguments(rng, 16 if part is None else 60), *both))
        answered += bool(answers)
        differences += [f"{statement}\n  {found}" for statement, found in answers if found]
    assert not differences, "\n".join(differences)
    assert answered > 0.7 * len(calls)


def compared(call, rows, client, real):
    """Yield the statements that both answer, and their differences. Rows that fail are found by bisection."""
    statement = call.statement(rows)
    answer = theirs = ask(real, statement)
    if isinstance(theirs, Answer):
        answer = ask(client, statement)
    elif len(rows) == 1 and theirs.sqlstate in OUTSIDE_THE_DOMAIN:
        ours = ask(client, statement)
        if isinstance(ours, Answer) and ours.types[0] in ("float4", "float8", "numeric"):
            yield statement, f"{ours.rows}, not the error {theirs}"
    if isinstance(answer, Answer):
        yield statement, difference(statement, answer, theirs)
    elif len(rows) > 1 and (answer is theirs or isinstance(answer, psycopg.DataError)):
        yield from compared(call, rows[: len(rows) // 2], client, real)
        yield from compared(call, rows[len(rows) // 2 :], client, real)


@pytest.mark.parametrize(
    ("expression", "state", "words"),
    [
        *((f"{number} / 0", "22012", "by zero") for number in ("1", "1.5", "1::float", "INTERVAL '1 day'")),
        ("1.5 % 0", "22012", "by zero"),
        *((value, "22000", "38 digits") for value in ("1e100 + 1", "1 - 1e100", "1e100 % 7", "1e37 + 1 / 3.0")),
        *((value, "22000", "17 places") for value in ("1 + 1e-20 > 1", "-1e-20 - 0.5")),
        ("'2.5'::int", "22000", "invalid input syntax"),
        ("'01/02/03'::date", "22000", "YYYY-MM-DD"),
        ("current_date > '01/02/03'", "22000", "YYYY-MM-DD"),
        ("'2024-01-01 10:00 PM'::timestamp", "22000", "24 hours"),
        ("now() > '2024-07-01 10:00 IST'", "22000", "offset"),
        ("substring('ab' FROM 'a?(ab)?')", "0A000", "regexp_extract"),
        ("substring('abcd' FROM '(a|ab)(c|bcd)')", "0A000", "regexp_extract"),
        ("'{{1},{2}}'::int[]", "22P02", "one dimension"),
        ("'a'::char(3)", "22000", "rpad"),
        ("INTERVAL '1-2'", "0A000", "1 year 2 days"),
        ("now() AT TIME ZONE 'UTC+3'", "22000", "Europe/Oslo"),
        ("to_char(now(), 'RM')", "0A000", "strftime"),
        ("format('%d', 1)", "0A000", "%s"),
        ("format(lower('%D'), 1)", "22000", "%s"),
        ("regexp_replace('ab', lower('A|AB'), '')", "22000", "literal"),
        ("regexp_replace('ab', lower('A?(AB)?'), '')", "22000", "literal"),
        ("regexp_replace('ab', lower('A+?.*'), '')", "22000", "literal"),
        ("regexp_matches('a', 'a')", "0A000", "regexp_match"),
        (r"'a' ~ '\ya'", "0A000", "boundary"),
        (r"'a' ~ lower('\Y')", "22000", "computed"),
        (r"substring('ab' FROM 'a|\w+')", "0A000", "regexp_extract"),
        ("substring('aab' FROM 'a+?(.*)')", "0A000", "greedy"),
        ("'[10]'::jsonb -> 0 > '9'", "22000", "->>"),
        *((f"{item} FROM (SELECT '1'::jsonb) t(d) ORDER BY {key}", "22000", "->>") for item in "d*" for key in "d1"),
        ("'1'::jsonb UNION SELECT '2'::jsonb ORDER BY 1", "22000", "->>"),
        ("rank() OVER (ORDER BY d) FROM (SELECT to_jsonb(1)) t(d)", "22000", "->>"),
        ("d -> 0 FROM (SELECT '1'::jsonb) t(d)", "22000", "cast"),
        ("unnest(ARRAY[ARRAY[1]])", "22000", "list()"),
        ("(array_agg(ARRAY[1]))[1]", "22000", "list()"),
        ("unnest(b) FROM (SELECT a AS b FROM (SELECT array_agg(ARRAY[1]) AS a) s) t", "22000", "list()"),
        ("a[1] FROM (SELECT array_agg(ARRAY[1])) t(a)", "22000", "list()"),
        ("a[1] FROM (SELECT NULL AS a UNION ALL SELECT array_agg(ARRAY[1])) t", "22000", "list()"),
        ("ARRAY[now()]::timestamp(2)[]", "0A000", "each element"),
        ("(1, 2)::text", "22000", "to_json"),
        ('"A" FROM (SELECT 1 AS a, 2 AS "A") t', "0A000", "only in case"),
        ('u."A" FROM (WITH s AS (SELECT 1 AS a, 2 AS "A"), t AS (FROM s) FROM t) u', "0A000", "only in case"),
        ('1 WHERE 2 IN (WITH s AS (SELECT 1 AS "A", 2 AS a), t AS (FROM s) SELECT t.a FROM t)', "0A000", "in case"),
        ("x / 3 FROM (VALUES (1e-9), (100000000000000000000000)) t(x)", "22000", "float"),
        ("make_interval(1, years => 1)", "42883", "mins"),
        ("format_type(x, NULL) FROM range(1) t(x), ORDERS", "0A000", "of a column"),
        ("'{}'::jsonb || '{}'::jsonb", "22000", "json_merge_patch"),
        ("'[1]'::jsonb || '2'", "22000", "json_merge_patch"),
    ],
)
def test_refusals_say_why(client, orders, expression, state, words):
    with fails_with(state, match=re.escape(words)):
        client.execute(f"SELECT {expression}".replace("ORDERS", orders))


@each_row(
    "expression",
    [
        *("ln(0.0)", "log(0)", "log10(-1::float8)", "ln('-inf'::float8)", "log(1, 5)", "log(0, 5)", "log(2, -1.0)"),
        *("sqrt(-1.0)", "sqrt(-1)", "power(0.0, -1)", "0 ^ -1", "pow(-1, 0.5)", "power(-8::float8, 0.5)"),
        *("power(10, 400)", "power(10, -400)", "exp(1000)", "exp(-1000)", "exp(9000.0)", "degrees(1e308)"),
        *("acos(2)", "asin(-1.5)", "acosh(0)", "atanh(2)", "sin('inf')", "cos('inf')", "tan('inf')", "cot('inf')"),
        *(f"{value} FROM (VALUES (1e308::float8)) t(x)" for value in ("x + x", "-x - x", "x * 2", "2 * x", "x / 0.1")),
        *(f"{value} FROM (VALUES (1e-300::float8)) t(x)" for value in ("x * x", "x / 1e300", "x::real")),
        *(f"{value} FROM (VALUES (3e38::real)) t(x)" for value in ("x + x", "x * x", "x / 0.1::real")),
        *(
            f"{value} FROM (VALUES (1e308::float8, 1), (1.5e308, 2)) t(x, y)"
            for value in ("sum(x)", "avg(x)", "sum(x) OVER ()", "stddev(x)", "covar_pop(x, x)", "regr_slope(y, x)")
        ),
        *("'1e400'::float8", "'1e-400'::text::float8", "'1e39'::real", "1e400::float8", "'{1e400}'::float8[]"),
    ],
)
def test_a_result_outside_the_domain_or_the_range_is_the_same_error(both, expression):
    ours, theirs = (ask(connection, f"SELECT {expression}") for connection in both)
    assert isinstance(ours, psycopg.DataError), ours
    assert ours.sqlstate == theirs.sqlstate


@each_row(
    ("kind", "text"),
    [
        ("time", "10:00:00.0000019"),
        ("timestamp", "2024-01-01 23:59:59.9999999"),
        ("timestamp", "2024-01-01 10:00:00+02"),
        ("timestamptz", "2024-01-01 10:00:00.1234567+02"),
        ("timestamptz[]", "{2024-01-01 10:00:00.1234567+02,NULL}"),
        ("interval", "1 day +00:00:00.0000019"),
        ("float8", "1e400"),
        ("float4", "1e-30"),
    ],
)
def test_a_parameter_is_rounded_and_checked(both, kind, text):
    results = (connection.pgconn.exec_params(f"SELECT $1::{kind}".encode(), [text.encode()]) for connection in both)
    state = psycopg.pq.DiagnosticField.SQLSTATE
    ours, theirs = (result.error_field(state) or result.get_value(0, 0) for result in results)
    assert ours == theirs


@each_row("key", ["k / 10", "k % 100", "100000 / k"])
def test_a_guarded_key_keeps_the_hash_join(client, key):
    tables = "generate_series(0, 1000) a(k) JOIN generate_series(0, 1000) b(j)"
    [(_, plan)] = client.execute(f"EXPLAIN SELECT count(*) FROM {tables} ON k > 0 AND {key} = j")
    assert re.search("(?i)hash.join", plan), plan


def test_guards_copy_neither_nested_conditions_nor_those_of_a_constant_divisor():
    with duckdb.connect() as database:
        parser = Parser(database)
        nested = reduce(lambda inner, word: f"({inner} {word} 1 / x > 1)", ["AND", "OR"] * 3, "x > 0")
        for condition, guards in ((nested, 1), ("x > 0 AND x / 2 > 1 AND x % 7 = 1 AND x < ln(9)", 0)):
            tree = transform(parser.expression(condition), partial(with_guards, parser=parser))
            assert len(find(tree, "CASE_EXPR")) == guards


def test_errors_do_not_quote_the_translation(client):
    for expression in ("x / 0", "(x + 1) || missing", "(x || '.5')::int"):
        error = ask(client, f"SELECT {expression} FROM (VALUES (1)) t(x)")
        assert not re.search("_operand|_postgres|invoke|failure", error.diag.message_primary)


def test_parameters_mean_what_literals_mean(both):
    statement = """
        SELECT to_char(DATE '2024-03-01', %s), 'a.c' ~ %s, regexp_replace('abc', %s, %s), format(%s, 1), 7 / %s,
            date_trunc(%s, TIMESTAMP '2024-03-01'), '{"a": 1}'::jsonb ->> %s, 2 = ANY(%s), 'b' = ANY(%s), 'a_' LIKE %s
    """
    values = ["Mon YYYY", r"^\w\.", "b", r"<\&>", "%s!", 2, "century", "a", [1, 2], [], r"a\_"]
    client, real = both
    expected = psycopg.ClientCursor(real).execute(statement, values).fetchall()
    for cursor in (client.cursor(), psycopg.ClientCursor(client)):
        assert cursor.execute(statement, values).fetchall() == expected
    assert client.execute(statement, values, prepare=True).fetchall() == expected


@each_row(
    ("statement", "row"),
    [
        ("FROM ORDERS SELECT address.city, address ->> 'city', counts['a'] WHERE paid", ("Oslo", "Oslo", 1)),
        ("SELECT max(COLUMNS('^id$')) // 2, sum(COLUMNS('^id$')) / 1 FROM ORDERS", (2**52, 2**53 + 1)),
        ("SELECT paid, count(*) / 1, sum(len(sizes)) FROM ORDERS WHERE paid GROUP BY ALL", (True, 1, 2)),
        ("SELECT address::text, counts::text FROM ORDERS WHERE paid", ('{"city":"Oslo"}', '{"a":1}')),
        (
            "SELECT concat(*COLUMNS(*)), concat_ws('-', 0, *COLUMNS(*)) FROM (SELECT 1 a, true b)",
            ("1t", "0-1-t"),
        ),
        ("SELECT format(f, 1), regexp_replace('a.', '.', '', 'l') FROM (SELECT '{:02d}' f)", ("01", "a")),
        ("SELECT {ab: 1}['a' || 'b'], (1, 2)[1 + 1], unnest([[1]]), ARRAY[1]", (1, 2, [1], [1])),
        (r"SELECT * SIMILAR TO 'a.', * LIKE 'b\_%' FROM (SELECT 1 ab, 2 b_c, 3 bc)", (1, 2)),
        ("SELECT generate_series, unnest FROM generate_series(1, 1) g, unnest([2]) u", (1, 2)),
        (
            """SELECT d ->> '$.a[*]', d ->> ['$.a[0]'], d -> 'a' = '[1,2]' FROM (SELECT '{"a": [1, 2]}'::JSON d)""",
            (["1", "2"], ["1"], True),
        ),
        (
            "SELECT item, '1'::jsonb ->> 'a' FROM (VALUES (1, 'b'), (2, 'a')) t(n, item) ORDER BY ALL LIMIT 1",
            ("a", None),
        ),
        ("SELECT count(*) AS item, item / sum(item) OVER (), avg(item) OVER () FROM range(2)", (2, 1, 2)),
        ("SELECT lower('[A]') AS item WHERE item = '[a]'", ("[a]",)),
        ("SELECT array_agg(l[1][1]) AS l, max(l[1]) FROM (SELECT [[1]] AS l)", ([1], [1])),
        ("SELECT unnest(l), l[1], a[1] FROM (SELECT [[1]] AS l, array_agg(2) AS a)", ([1], [1], 2)),
        ("SELECT col1, #1 FROM (VALUES (1, 2))", (2, 1)),
        ("SELECT TRY(s::int + 1), TRY(s::date), TRY(7 / 2) FROM (SELECT 'x' AS s)", (None, None, 3)),
        (
            "SELECT s::int AS n, n + 1, sum(0.5) AS total FROM (SELECT '1' AS s) GROUP BY s HAVING total < 1.5",
            (1, 2, 0.5),
        ),
        ("SELECT 7 AS a, a / 2 AS b, b * 2 WHERE b = 3", (7, 3, 6)),
        (
            "SELECT [x / 2 FOR x IN [4, 5]], list_transform([1], lambda x: x + 1), 'abc'[-1], 'abc'[-2:]",
            ([2, 2], [2], "c", "bc"),
        ),
        (
            "SELECT format('{} is {:.1f}%', 'a', 0.2), s.lower(), s.regexp_matches('b') FROM (SELECT 'Ab' s)",
            ("a is 0.2%", "ab", True),
        ),
        ("SELECT 1 WHERE regexp_matches('ab', 'b') AND regexp_full_match('ab', 'a.')", (1,)),
        ("""SELECT '{"a": [5]}'::JSON ->> '$.a[0]', len(generate_series(1, 3)), '[1, 2]'::INT[]""", ("5", 3, [1, 2])),
        ("""SELECT fullkey, #1 FROM json_each('{"a": 1}')""", ("$.a", "a")),
        ("SELECT type, atom FROM ORDERS, json_each('[1]') WHERE paid", ("UBIGINT", 1)),
        ("""SELECT type FROM (VALUES ('[1]')) t(d), json_each(d)""", ("UBIGINT",)),
        ("SELECT round(1.25, median(1)::int), [1, 2][geomean(1)::int + 1]", (Decimal("1.3"), 2)),
        ("FROM (SELECT 1 AS n, 'x' AS k) PIVOT (sum(n) FOR k IN ('x', 'y'))", (1, None)),
        (
            "SELECT {a: 1 + 1}.a, unnest({b: 1, c: 2}), median(range), avg(DATE '2024-01-01') IS NULL FROM range(3)",
            (2, 1, 2, 1, False),
        ),
        ("SELECT column_type FROM (DESCRIBE SELECT 1 / 2)", ("INTEGER",)),
        ("SELECT min FROM (SUMMARIZE SELECT range / 2 FROM range(4, 6))", ("2",)),
        ("SELECT count(*) FROM (FROM range(9) USING SAMPLE 3), range(9) TABLESAMPLE (2 ROWS)", (6,)),
        (
            "SELECT date_part(['year'], DATE '2024-01-01'), extract(yearweek FROM DATE '2024-01-01')",
            ({"year": 2024}, 202401),
        ),
    ],
)
def test_what_only_duckdb_knows_keeps_working(client, orders, statement, row):
    assert client.execute(statement.replace("ORDERS", orders)).fetchall() == [row]


def test_functions_of_the_server_can_stand_beside_a_topic(client, orders):
    calls = "version(), current_setting(%s), current_schemas(true), has_table_privilege(current_user, 'x', 'select')"
    for zone in ("Asia/Tokyo", "UTC"):
        client.execute(f"SET TimeZone = '{zone}'")
        [expected] = client.execute(f"SELECT {calls}", ["TimeZone"])
        assert expected[1] == zone
        assert client.execute(f"SELECT {calls} FROM {orders} WHERE paid", ["TimeZone"]).fetchall() == [expected]


def test_json_has_the_names_of_fields_that_differ_only_in_case(client, ottla_bootstrap, make_ottla_topic):
    renamed, plain = make_ottla_topic(partitions=1), make_ottla_topic(partitions=1)
    documents = {renamed: {"userId": 1, "userID": 2, "l": [{"k": 3, "K": 4}]}, plain: {"userId": 5, "userID_1": 6}}
    with Producer(ottla_bootstrap) as producer:
        for topic, document in documents.items():
            producer.send(topic, json.dumps({"s": document}).encode())
    fields = "s ->> 'userID', s ->> 'userId', s ->> 'userID_1', s #>> '{l,0,K}', s ? 'userID', s @> '{\"userID\": 2}'"
    assert client.execute(f"SELECT {fields} FROM {renamed}").fetchall() == [("2", "1", None, "4", True, True)]
    for topic, document in documents.items():
        [row] = client.execute(f"SELECT s, s::json, s::jsonb, to_json(s), s::text::json FROM {topic}")
        assert row == (document,) * 5


def test_the_server_started_with_the_gateway(client, orders):
    [(start, is_past)] = client.execute("SELECT pg_postmaster_start_time(), pg_postmaster_start_time() < now()")
    assert is_past
    assert client.execute(f"SELECT pg_postmaster_start_time() FROM {orders} WHERE paid").fetchall() == [(start,)]


def test_a_function_of_a_numeric_is_a_double_if_no_decimal_holds_it(client):
    statement = "SELECT exp(%s::numeric)"
    for power, kind in [(0, Decimal), (-50, float), (100, float), (1, Decimal)]:
        [(result,)] = client.execute(statement, [power])
        assert (type(result), float(result)) == (kind, pytest.approx(math.exp(power), rel=1e-14, abs=0))


def test_now_is_the_start_of_the_transaction(client):
    clock = "SELECT now(), current_timestamp, localtimestamp"
    with client.transaction():
        first = client.execute(clock).fetchall()
        assert client.execute(clock).fetchall() == first
        assert client.execute(f"{clock} FROM pg_database").fetchall() == first
    assert client.execute(clock).fetchall() > first


def test_a_prepared_statement_is_translated_again_only_for_another_pattern(client, monkeypatch):
    statement = "SELECT %s::int / 2, regexp_replace('abc', %s, '')"
    assert client.execute(statement, [1, "a"], prepare=True).fetchall() == [(0, "bc")]
    translate = Mock(wraps=translator.translate)
    monkeypatch.setattr(translator, "translate", translate)
    assert client.execute(statement, [7, "a"], prepare=True).fetchall() == [(3, "bc")]
    assert not translate.called
    assert client.execute(statement, [7, "b"], prepare=True).fetchall() == [(3, "ac")]
    assert translate.called


def test_a_large_quotient_costs_only_its_own_query_places(client):
    statement = "SELECT %s::numeric(30, 0) / 3"
    for dividend, places in [(1, 18), (3 * 10**24, 12), (1, 18)]:
        [(quotient,)] = client.execute(statement, [Decimal(dividend)], prepare=True)
        assert (float(quotient), quotient.as_tuple().exponent) == (pytest.approx(dividend / 3), -places)


def test_deep_expressions_are_answered(client):
    """With a copy of the operand in each cast, forty would not end. A sum is as deep as it is long."""
    casts = client.execute(f"SELECT x{'::numeric' * 40}, {' + '.join(['x'] * 300)} FROM (VALUES (1.5)) t(x)")
    assert casts.fetchall() == [(Decimal("1.5"), 450)]
    assert client.execute(" UNION ALL ".join(["SELECT 1 / 2"] * 100)).fetchall() == [(0,)] * 100


@pytest.mark.parametrize(
    ("query", "values"),
    [
        ("SELECT x::jsonb ->> 'k' FROM t", 1),
        ("SELECT value FROM t, jsonb_each_text(x::jsonb)", 1),
        ("""SELECT coalesce(x::jsonb -> 'o', '{}') = '{"k": 0}' FROM t""", 3),
    ],
)
def test_the_plan_normalizes_each_jsonb_value_once(query, values):
    """Each copy that a macro makes of it costs milliseconds in each statement, and time for each row."""
    with duckdb.connect() as database:
        database.execute("CREATE TABLE t (x TEXT)")
        respelled = text_of(respell(tokenize(query)))
        text, _ = translator.Translator(Parser(database), Mock(), Mock()).translate(respelled, [])
        Macros(database.execute).create_for(text)
        plan = serialized_plan(database, text)
    assert 0 < plan.count('"json_normalize"]') <= 2 * values  # It has the body of a lambda twice.


def test_translated_conditions_still_limit_what_is_fetched(client, orders):
    condition = "_timestamp > date_trunc('day', now() + INTERVAL '2 days') AND _partition = ANY('{1}')"
    [(_, plan)] = client.execute(f"EXPLAIN SELECT id FROM {orders} WHERE {condition}")
    assert "invoke" not in plan
    assert "_timestamp" in plan


@pytest.mark.parametrize(
    "condition",
    [
        "_timestamp > '2026-01-01 00:00:00+01'",
        "_timestamp < now() AND '1'::jsonb IS NOT NULL",
        "_timestamp BETWEEN '2026-01-01T00:00:00-05:00' AND '2126-01-01 00:00:00 Europe/Oslo'",
    ],
)
def test_a_literal_with_the_type_of_a_column_stays_a_constant(client, orders, condition):
    [(_, plan)] = client.execute(f"EXPLAIN SELECT id FROM {orders} WHERE {condition}")
    assert "invoke" not in plan
    assert "Filters" in plan
