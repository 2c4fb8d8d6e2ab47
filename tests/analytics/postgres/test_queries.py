"""What has no counterpart in PostgreSQL: DuckDB's types, the catalog of topics, and bad records."""

from datetime import date
from decimal import Decimal

import pytest

from analytics.postgres.serving import COLUMNS, fails_with, psycopg
from ottla.analytics import Connection
from ottla.analytics.postgres.values.types import TYPES_BY_OID
from ottla.client.sync import Producer


@pytest.mark.parametrize(
    ("expression", "type_name", "text"),
    [
        ("255::UTINYINT", "int2", "255"),
        ("18446744073709551615::UBIGINT", "numeric", "18446744073709551615"),
        ("'2024-01-01 00:00:00.123456789'::TIMESTAMP_NS", "text", "2024-01-01 00:00:00.123456789"),
        ("'01:02:03.000000004'::TIME_NS", "text", "01:02:03.000000004"),
        ("'1969-01-01 00:00:00.5'::TIMESTAMP_MS", "timestamp", "1969-01-01 00:00:00.5"),
        ("'-infinity'::TIMESTAMP_S", "timestamp", "-infinity"),
        ("'b'::ENUM ('a', 'b')", "text", "b"),
        ("[1, NULL]::INT[2]", "_int4", "{1,NULL}"),
        ("[[1], NULL, [], [2, 3]]", "json", "[[1],null,[],[2,3]]"),
        ("{'a\"': 12345678901234567890.10, b: 'nan'::DOUBLE}", "json", '{"a\\"":12345678901234567890.10,"b":"NaN"}'),
        ("MAP {1: {j: '[1]'::JSON, b: 'a'::BLOB}, 2: NULL}", "json", '{"1":{"j":[1],"b":"\\\\x61"},"2":null}'),
    ],
)
def test_types_that_postgres_lacks(client, expression, type_name, text):
    result = client.execute(f"SELECT {expression}").pgresult
    assert (TYPES_BY_OID[result.ftype(0)].name, result.get_value(0, 0).decode()) == (type_name, text)


@pytest.mark.parametrize(
    "expression", ["'10:00:00+02'::TIMETZ", "{a: '101'::BIT}", "'a' || chr(0)", "to_hours(3000000)"]
)
def test_a_value_that_would_change_is_refused(client, expression):
    with pytest.raises((client.DataError, client.NotSupportedError)):
        client.execute(f"SELECT {expression}")


@pytest.mark.parametrize("expression", ["1.5e-18::numeric", "[[0.0001]]::numeric[][]", "TRY_CAST(0.0001 AS numeric)"])
def test_a_cast_that_would_round_asks_for_a_scale(client, expression):
    with pytest.raises(psycopg.DatabaseError, match="a precision and a scale"):
        client.execute(f"SELECT {expression}")


@pytest.mark.parametrize("binary", [False, True])
def test_nested_values_stay_in_their_rows_across_batches(client, binary):
    nested = "SELECT range AS n, [n], MAP {'k': [n]}, {a: n} FROM range(9000)"
    query = f"SELECT if(n % 3 = 0, NULL, COLUMNS(* EXCLUDE n)) FROM ({nested})"
    expected = [([n], {"k": [n]}, {"a": n}) if n % 3 else (None, None, None) for n in range(9000)]
    assert client.execute(query, binary=binary).fetchall() == expected


@pytest.mark.parametrize(
    ("query", "types"),
    [
        ("SELECT $1, $2::date FROM {} WHERE id IN ($3, $4) AND note LIKE $5", "text date int8 int8 text"),
        ("WITH o AS (FROM {}) SELECT 1 FROM o WHERE EXISTS (SELECT 1 WHERE o.due BETWEEN $2 AND $1)", "date date"),
        ("SELECT paid FROM {} GROUP BY 1 HAVING sum(price) > $1 OR $2", "numeric bool"),
        ("SELECT round(ratio, $1), time_bucket($2, placed), date_trunc($3, placed) FROM {}", "int4 interval text"),
    ],
)
def test_types_of_parameters_are_inferred(client, orders, query, types):
    client.pgconn.prepare(b"", query.format(orders).encode())
    # describe_prepared() would hold the GIL, which the gateway needs.
    client.pgconn.send_describe_prepared(b"")
    [result] = client.wait(psycopg.generators.execute(client.pgconn))
    assert [TYPES_BY_OID[result.param_type(index)].name for index in range(result.nparams)] == types.split()


def test_an_argument_is_never_rounded(client):
    with fails_with("22P02"):
        client.execute("SELECT 2 = %s", ["1.5"])
    with fails_with("22P02"):
        client.execute("SELECT %s::date", ["01/02/03"])
    query = "SELECT CAST(%s AS numeric), %b::numeric, %s::numeric, %s::numeric[], CAST(%s AS numeric(2, 1))"
    exact = Decimal("1.23456")
    row = client.execute(query, [exact, str(exact), float(exact), [exact], exact]).fetchone()
    assert row == (exact, exact, exact, [exact], Decimal("1.2"))
    query = "SELECT list_contains([9007199254740993], %s), DATE '2020-01-01' + %s"
    assert client.execute(query, ["9007199254740992", "1"]).fetchone() == (False, date(2020, 1, 2))


def test_topics_and_the_catalog_agree_on_names(client, orders):
    for table in (f'"ottla".latest.{orders}', "pg_type"):
        query = f"SELECT current_user, current_database(), current_schema, $$a$$ FROM {table} WHERE 'a' = E'a'"
        assert client.execute(query).fetchone() == ("ottla", "ottla", "public", "a")
    assert (orders,) in client.execute("SHOW TABLES")
    assert client.execute("SELECT 'int'::regtype, 7 / 2, 7.0 / 2").fetchone() == ("integer", 3, 3.5)


def test_thousands_of_topics_fit_into_the_catalog(client, monkeypatch):
    topics = [f"topic-{number}" for number in range(5000)]
    monkeypatch.setattr(Connection, "topics", lambda _: topics)
    rows = client.execute("SELECT oid::regclass FROM pg_class WHERE pg_table_is_visible(oid)")
    assert {name for (name,) in rows} == {f'"{topic}"' for topic in topics}


def test_the_time_zone_applies_to_calculations(served):
    query = "SELECT TIMESTAMPTZ '2024-01-01 20:00:00+00'::DATE"
    with served.connect(options="-c TimeZone=asia/tokyo") as client:
        with client.transaction():
            client.execute("SELECT set_config('timezone', %s, true)", ["UTC"])
            assert client.execute(query).fetchone() == (date(2024, 1, 1),)
        assert client.execute(query).fetchone() == (date(2024, 1, 2),)


@pytest.mark.parametrize(
    ("statement", "state"),
    [
        ("SELECT 1 /* WHERE false", "42601"),
        ("SET application_name = E'a'", "42601"),
        ("SET DateStyle = German", "0A000"),
        ("SET search_path = latest", "0A000"),
        ("SET client_encoding = LATIN1", "0A000"),
        ("SET TimeZone = 'Mars/Olympus'", "22023"),
        ("BEGIN ISOLATION LEVEL REPEATABLE READ", "0A000"),
        ("SET SESSION CHARACTERISTICS AS TRANSACTION ISOLATION LEVEL SERIALIZABLE", "0A000"),
        ("SELECT CASE WHEN false THEN set_config('jit', 'off', false) END", "0A000"),
        ("SET ROLE postgres", "0A000"),
        ("SELECT 'missing'::regclass", "42P01"),
        ("FROM pg_catalog.pg_missing", "42P01"),
    ],
)
def test_what_cannot_take_effect_is_refused(client, statement, state):
    with fails_with(state):
        client.execute(statement)


def test_a_bad_record_is_an_error_or_a_warning(client, serve, ottla_bootstrap, make_ottla_topic):
    topic = make_ottla_topic()
    with Producer(ottla_bootstrap) as producer:
        producer.send_many(topic, [b'{"n": 1}'] * 20 + [b'{"n": '])
    with fails_with("22000", match="partition 0, offset 20"):
        client.execute(f"SELECT sum(n) FROM {topic}")
    warnings = []
    with serve(bad_records="skip") as served, served.connect() as skipping:
        skipping.add_notice_handler(lambda notice: warnings.append(notice.message_primary))
        assert skipping.execute(f"SELECT sum(n) FROM {topic}").fetchall() == [(20,)]
    assert warnings == [f"bad records skipped in topic {topic}: 1"]


def test_dates_that_are_sorted_as_text_have_a_warning_and_a_remedy(served, ottla_bootstrap, make_ottla_topic):
    topic = make_ottla_topic()
    with Producer(ottla_bootstrap) as producer:
        producer.send(topic, b'{"day": "17-03-2025"}')
        producer.send(topic, b'{"day": "02-04-2025"}')
    warnings = []
    with served.connect() as client:
        client.add_notice_handler(lambda notice: warnings.append(notice.message_primary))
        assert client.execute(f"SELECT max(day) FROM {topic}").fetchall() == [("17-03-2025",)]
        assert client.execute(f"SELECT max(strptime(day, '%d-%m-%Y')) FROM {topic}").fetchone()[0].month == 4
    [warning] = warnings
    assert warning.endswith("convert it with strptime(day, '%d-%m-%Y')")


def test_an_unreadable_topic_does_not_hide_the_others(served, orders, sampled, ottla_bootstrap, make_ottla_topic):
    unreadable = make_ottla_topic()
    with Producer(ottla_bootstrap) as producer:
        producer.send(unreadable, (30583).to_bytes(5) + b"abcd")  # Eight bytes could be a BIGINT.
    query = (
        "SELECT DISTINCT table_name FROM information_schema.{} WHERE table_schema = 'public' AND table_name = ANY(%s)"
    )
    warnings = []
    with served.connect() as client:
        client.add_notice_handler(lambda notice: warnings.append(notice.message_primary))
        assert client.execute(query.format("tables"), [[orders, unreadable]]).rowcount == 2
        assert not sampled
        assert client.execute(query.format("columns"), [[orders, unreadable]]).fetchall() == [(orders,)]
        [warning] = warnings
        assert warning.startswith(f"the columns of public.{unreadable} are missing")
        with fails_with("22000", match="30583"):
            client.execute(query.format("columns"), [[unreadable]])


@pytest.mark.parametrize(
    ("query", "count"),
    [
        ("FROM pg_attribute WHERE attrelid = %s::regclass AND attname = 'price'", 1),
        ("FROM pg_attribute a, pg_class c WHERE c.oid = attrelid AND relname = %s", 2 * len(COLUMNS)),
        ("FROM pg_class c LEFT JOIN pg_attribute a ON c.oid = attrelid WHERE relname = %s AND attrelid IS NULL", 0),
        ("FROM pg_class c WHERE relname = %s AND EXISTS (FROM pg_attribute WHERE attrelid = c.oid)", 2),
        ("FROM information_schema.columns WHERE table_name = %s AND (table_schema = 'x' OR numeric_scale = 4)", 2),
    ],
)
def test_the_catalog_samples_just_the_topics_that_a_query_needs(client, orders, sampled, query, count):
    assert client.execute(query, [orders]).rowcount == count
    assert sampled == {orders}


def test_an_error_that_quotes_the_words_division_by_zero_keeps_its_message(client):
    with pytest.raises(Exception, match="in job 7"):
        client.execute("SELECT 'Division by zero in job 7'::int")
