"""COPY TO STDOUT sends PostgreSQL's messages. test_catalog.py runs ADBC and Polars, which read with it."""

import socket
import subprocess

import pytest

from analytics.postgres.serving import Wire, fails_with
from harness import postgres
from ottla.client.sync import Producer

TEXTS = ["", "a", "a,b", 'say "x"', "it's", "a\tb\nc\rd\be\ff\vg\x01", "\\", "\\.", "\\N", "NULL", " é😀 ", "a;b|c"]
ROWS = ", ".join(f"({number}, $${text}$$)" for number, text in enumerate(TEXTS)) + ", (99, NULL)"
SOURCE = f"FROM (VALUES {ROWS}) AS t(n, s) ORDER BY n"
QUERIES = [
    f'SELECT n, s, s AS "a,""b", n > 1 AS flag, ARRAY[s, NULL] AS list, \'\\x00ff\'::bytea AS raw {SOURCE}',
    f"SELECT s {SOURCE}",
    "SELECT 'a'::text AS s WHERE false",
    "SELECT g::int4 AS s FROM generate_series(1, 1100) AS t(g)",
]
OPTIONS = [
    "",
    "(FORMAT binary)",
    "WITH BINARY",
    "(FORMAT text, HEADER, DELIMITER '|', NULL 'NULL')",
    "(FORMAT csv)",
    "WITH CSV HEADER",
    "WITH (FORMAT 'csv', HEADER false, DELIMITER E'\\t', NULL 'a', ENCODING 'UTF8')",
    "(FORMAT csv, HEADER on, QUOTE '''', ESCAPE '\\', FORCE_QUOTE (s))",
    "(FORMAT csv, FORCE_QUOTE *, DELIMITER E'\\x3b')",
    "(NULL E'\\u2400\\U0001F600')",
    "DELIMITER AS ';' NULL AS '' CSV QUOTE AS '|' FORCE QUOTE s",
]
REFUSED = [
    "(FORMAT xml)",
    "(FORMAT binary, HEADER)",
    "(FORMAT binary, DELIMITER ',')",
    "(QUOTE '\"')",
    "(DELIMITER 'ab')",
    "(DELIMITER 'n')",
    "(DELIMITER)",
    "(FORMAT csv, DELIMITER '\"')",
    "(FORMAT csv, NULL 'a,b')",
    "(FORMAT csv, FORCE_QUOTE (missing))",
    "(FORMAT csv, FORCE_QUOTE s)",
    "(FORMAT csv, FORMAT csv)",
    "(HEADER maybe)",
    "(FORMAT csv,)",
    "(FORMAT csv",
    "()",
    "CSV NONSENSE",
]


@pytest.fixture
def wires(served, real):
    with served.wire() as ours, socket.fromfd(real.fileno(), socket.AF_INET, socket.SOCK_STREAM) as copy:
        yield ours, Wire(copy)


def answers(wires, *messages):
    for wire in wires:
        for message in messages:
            wire.send(*message)
    return [wire.until_ready() for wire in wires]


def test_each_format_has_postgresqls_bytes(wires):
    for query in QUERIES:
        for options in OPTIONS:
            ours, theirs = answers(wires, (b"Q", f"COPY ({query}) TO STDOUT {options}\0".encode()))
            assert theirs[0][0] == b"H", (theirs, options)
            assert ours == theirs, (query, options)


def test_a_prepared_copy_has_no_description_and_ignores_the_row_limit(wires):
    parse = b"\0COPY (%b) TO STDOUT (FORMAT binary)\0\0\0" % QUERIES[1].encode()
    messages = [(b"P", parse), (b"D", b"S\0"), (b"B", bytes(8)), (b"D", b"P\0"), (b"E", b"\0\0\0\0\1"), (b"S", b"")]
    ours, theirs = answers(wires, *messages)
    assert ours == theirs


def test_what_postgresql_refuses_is_refused(wires):
    for options in REFUSED:
        ours, theirs = answers(wires, (b"Q", f"COPY (SELECT 1 AS s) TO STDOUT {options}\0".encode()))
        assert [kind for kind, _ in ours] == [kind for kind, _ in theirs] == [b"E", b"Z"], options
        assert ours[0][1] != b"XX000", options


@pytest.mark.parametrize(
    ("statement", "state"),
    [
        ("COPY t FROM STDIN", "25006"),
        ("COPY (SELECT 1) TO PROGRAM 'true'", "25006"),
        ("COPY (CREATE TABLE t AS SELECT 1) TO STDOUT", "25006"),
        ("COPY (FROM duckdb_settings()) TO STDOUT", "42501"),
        ("COPY () TO STDOUT", "42601"),
        ("COPY (SELECT 1) TO STDOUT (ENCODING 'LATIN1')", "0A000"),
        ("COPY (SELECT error('late') FROM range(5000) WHERE range = 4999) TO STDOUT", "22000"),
    ],
)
def test_a_copy_that_fails_leaves_the_session_usable(client, statement, state):
    with fails_with(state), client.cursor().copy(statement) as copy:
        list(copy)
    assert client.execute("SELECT 1").fetchone() == (1,)


def test_binary_rows_never_have_other_types_than_were_described(served, ottla_bootstrap, make_ottla_topic):
    topic = make_ottla_topic()
    with Producer(ottla_bootstrap) as producer:
        producer.send(topic, b'{"n": 1}')
    query = f"SELECT n FROM {topic}"
    with served.connect() as client, socket.fromfd(client.fileno(), socket.AF_INET, socket.SOCK_STREAM) as shared:
        answers([Wire(shared)], (b"P", b"\0%b\0\0\0" % query.encode()), (b"D", b"S\0"), (b"S", b""))
        with Producer(ottla_bootstrap) as producer:
            producer.send(topic, b'{"n": 2.5}')
        with fails_with("40001", match="cast them"), client.cursor().copy(f"COPY ({query}) TO STDOUT BINARY") as copy:
            list(copy)
        with client.cursor().copy(f"COPY (SELECT n::float8 FROM {topic}) TO STDOUT BINARY") as copy:
            copy.set_types(["float8"])
            assert list(copy.rows()) == [(1.0,), (2.5,)]


def test_psql_copies_a_table_to_a_file(served, orders, tmp_path):
    programs = postgres.programs()
    if programs is None:
        pytest.skip("PostgreSQL is not installed")
    command = rf"\copy latest.{orders} (_key, note) TO '{tmp_path}/orders.csv' CSV HEADER"
    subprocess.run([programs / "psql", served.url, "-Xqc", command], check=True, timeout=120)
    header, *rows = (tmp_path / "orders.csv").read_text(encoding="utf-8").splitlines()
    assert (header, sorted(rows)) == ("_key,note", ['a,"é ""x"""', "b,"])
