"""A query gets PostgreSQL's answer from the gateway, or an error. What only DuckDB knows keeps working."""

import re
from decimal import Decimal
from pathlib import Path
from random import Random

import duckdb
import pytest

from analytics.postgres import generated_statements
from analytics.postgres.answers import Answer, ask, difference
from analytics.postgres.serving import fails_with, psycopg
from analytics.postgres.shared_names import shared_calls
from harness import seeds
from harness.tables import each_row
from ottla.client.sync import Producer
from ottla.formats import AvroSerializer

SOAK = [pytest.mark.soak, pytest.mark.timeout(3600)]
LINES = Path(__file__).with_name("same_answers.sql").read_text(encoding="utf-8").splitlines()
# These describe the server, so the answers cannot be the same.
ABOUT_THE_SERVER = re.compile(r"has_\w+_privilege|current_schemas")
# docs/reference/analytics.md lists these differences.
KNOWN_DIFFERENCES = re.compile(r"[<>]=? jsonb jsonb|->>? jsonb int4|#>> jsonb? text\[\]|array_agg \w+\[\]|avg interval")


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


@pytest.mark.parametrize("count", [50, pytest.param(2000, marks=SOAK)])
def test_generated_statements_have_the_same_answers(both, sales, count):
    rng = Random(seeds.seed())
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


@pytest.mark.parametrize("count_max", [100, pytest.param(10_000, marks=SOAK)])
def test_each_name_that_both_have_agrees_or_is_refused(both, count_max):
    rng = Random(seeds.seed())
    calls = [call for call in shared_calls(both[1]) if not ABOUT_THE_SERVER.fullmatch(call.name)]
    calls = [call for call in calls if not KNOWN_DIFFERENCES.fullmatch(str(call))]
    calls = rng.sample(calls, min(len(calls), count_max))
    differences = []
    answered = 0
    for call in calls:
        answers = list(compared(call, call.arguments(rng, 16 if count_max == 100 else 60), *both))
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
        ("'2.5'::int", "22000", "invalid input syntax"),
        ("'01/02/03'::date", "22000", "YYYY-MM-DD"),
        ("current_date > '01/02/03'", "22000", "YYYY-MM-DD"),
        ("'2024-01-01 10:00 PM'::timestamp", "22000", "24 hours"),
        ("now() > '2024-07-01 10:00 CET'", "22000", "offset"),
        ("substring('ab' FROM 'a?(ab)?')", "0A000", "regexp_extract"),
        ("substring('abcd' FROM '(a|ab)(c|bcd)')", "0A000", "regexp_extract"),
        ("'{{1},{2}}'::int[]", "22P02", "one dimension"),
        ("'a'::char(3)", "0A000", "rpad"),
        ("now()::timestamp(2)", "0A000", "0, 3 or 6"),
        ("INTERVAL '1-2'", "0A000", "1 year 2 days"),
        ("now() AT TIME ZONE 'CET'", "22000", "Europe/Oslo"),
        ("to_char(now(), 'RM')", "0A000", "strftime"),
        ("format('%d', 1)", "0A000", "%s"),
        ("format(lower('%S'), 1)", "0A000", "literal"),
        ("regexp_matches('a', 'a')", "0A000", "regexp_match"),
        (r"'a' ~ '\ya'", "0A000", "boundary"),
        (r"'a' ~ lower('\B')", "22000", "computed"),
        (r"substring('ab' FROM 'a|\w+')", "0A000", "regexp_extract"),
        ("substring('aab' FROM 'a+?(.*)')", "0A000", "greedy"),
        ("'[10]'::jsonb -> 0 > '9'", "0A000", "->>"),
        ("'{}'::jsonb @> '{}'", "22000", "->>"),
        ("'{}'::jsonb || '{}'::jsonb", "22000", "json_merge_patch"),
    ],
)
def test_refusals_say_why(client, expression, state, words):
    with fails_with(state, match=re.escape(words)):
        client.execute(f"SELECT {expression}")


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


def test_deep_expressions_are_answered(client):
    """With a copy of the operand in each cast, forty would not end. A sum is as deep as it is long."""
    casts = client.execute(f"SELECT x{'::numeric' * 40}, {' + '.join(['x'] * 300)} FROM (VALUES (1.5)) t(x)")
    assert casts.fetchall() == [(Decimal("1.5"), 450)]
    assert client.execute(" UNION ALL ".join(["SELECT 1 / 2"] * 100)).fetchall() == [(0,)] * 100


def test_translated_conditions_still_limit_what_is_fetched(client, orders):
    condition = "_timestamp > date_trunc('day', now() + INTERVAL '2 days') AND _partition = ANY('{1}')"
    [(_, plan)] = client.execute(f"EXPLAIN SELECT id FROM {orders} WHERE {condition}")
    assert "invoke" not in plan
    assert "_timestamp" in plan


@pytest.mark.parametrize(
    "condition",
    [
        "_timestamp > '2026-01-01 00:00:00+01'",
        "_timestamp BETWEEN '2026-01-01T00:00:00-05:00' AND '2126-01-01 00:00:00 Europe/Oslo'",
    ],
)
def test_a_literal_with_the_type_of_a_column_stays_a_constant(client, orders, condition):
    [(_, plan)] = client.execute(f"EXPLAIN SELECT id FROM {orders} WHERE {condition}")
    assert "invoke" not in plan
    assert "Filters" in plan
