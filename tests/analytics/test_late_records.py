"""Late records of a topic that is too large to check in advance give DuckDB's answer, without an option."""

import json
from contextlib import closing, redirect_stdout
from io import BytesIO, TextIOWrapper
from unittest.mock import Mock

import duckdb
import pytest

from ottla.analytics import BadRecordError, catalog, connect, database, result
from ottla.analytics.scans import scan, table
from ottla.analytics.scans.late_topics import SharedLateTopics
from ottla.cli.query.runner import _print
from ottla.client.sync import Producer
from ottla.console.standard_sql import process

RECORDS = 60_000
LATE = {40_000: {"amount": 10.5}, 56_000: {"error": 7, "code": "X", "day": "unknown"}}
"""Two records far apart, so that a run which knows only the first fails too."""
ROWS = "FROM events WHERE n < 25_000 OR n % 1000 = 0"
QUERY = f"SELECT COLUMNS('^(n|amount|error)$') {ROWS}"


class Terminal(TextIOWrapper):
    def isatty(self):
        return True


@pytest.fixture(scope="module")
def lines():
    usual = {"amount": 10, "code": 1, "day": "2025-01-01"}
    return [json.dumps({"n": n} | usual | LATE.get(n, {})).encode() for n in range(RECORDS)]


@pytest.fixture(scope="module")
def topic(ottla_bootstrap, make_ottla_topic, lines):
    topic = make_ottla_topic()
    with Producer(ottla_bootstrap, batch_size=16 * 1024) as producer:
        producer.send_many(topic, lines)
    return topic


@pytest.fixture(scope="module")
def expected(lines, tmp_path_factory):
    """Return the rows of a query of `events`, from a file that DuckDB samples in full."""
    path = tmp_path_factory.mktemp("late") / "events.json"
    path.write_bytes(b"\n".join(lines))
    with closing(duckdb.connect()) as oracle:
        oracle.execute(f"CREATE TABLE events AS FROM read_json('{path}', sample_size = -1)")
        yield lambda query: oracle.execute(query).fetchall()


@pytest.fixture(autouse=True)
def every_topic_is_large(monkeypatch):
    # DuckDB must not read ahead to the late records before it returns the first rows.
    monkeypatch.setattr(database, "_SANDBOX", f"SET threads = 1; SET streaming_buffer_size = '1KB';{database._SANDBOX}")
    monkeypatch.setattr(result, "LOOK_AHEAD_RECORDS", 0)
    monkeypatch.setattr(catalog, "LOOK_AHEAD_RECORDS", 0)


@pytest.fixture
def db(ottla_bootstrap):
    with connect(ottla_bootstrap, sandboxed=True) as connection:
        yield connection


def test_a_terminal_shows_the_whole_result_after_a_false_start(db, topic, expected):
    with redirect_stdout(Terminal(BytesIO())) as terminal:
        _print(db.sql(QUERY.replace("events", topic)), "ndjson", Mock())
    false_start, rest = terminal.buffer.getvalue().split(b"all rows follow.\n\n")
    assert false_start.startswith(b'{"n":0,"amount":10}\n')
    assert [tuple(json.loads(line).values()) for line in rest.splitlines()] == expected(QUERY)


def test_a_terminal_reads_once_if_its_columns_do_not_change(db, topic, monkeypatch):
    scans = []
    batches = scan.Scan.batches
    monkeypatch.setattr(scan.Scan, "batches", lambda self: scans.append(self) or batches(self))
    with redirect_stdout(Terminal(BytesIO())) as terminal:
        _print(db.sql(f"SELECT n {ROWS}".replace("events", topic)), "ndjson", Mock())
    assert (len(scans), len(terminal.buffer.getvalue().splitlines())) == (1, 25_035)


def test_the_console_shows_only_the_run_with_all_columns(db, topic, expected, monkeypatch):
    monkeypatch.setattr(process, "ROWS_MAX", RECORDS)
    monkeypatch.setattr(process, "_PAGE_ROWS", 5000)
    answer = process._answer(db.sql(QUERY.replace("events", topic)), [])
    assert (answer.columns, answer.warnings) == (["n", "amount", "error"], [])
    assert [tuple(json.loads(bytes(row))) for row in answer.rows] == expected(QUERY)


def test_after_a_late_record_a_long_result_begins_before_its_end(db, topic, expected):
    db._share({topic})
    endless = "SELECT if(range < 1_000_000, range, error('it has run too far')) AS n FROM range(2_000_000)"
    rows = f"{QUERY} UNION ALL BY NAME {endless}"
    batches = db.sql(rows.replace("events", topic)).batches(complete=False)
    first = [tuple(row.values()) for row in batches.read_next_batch().to_pylist()]
    assert first[:10] == expected(QUERY)[:10]


def test_a_late_record_is_reported_and_remembered_without_a_temporary_directory(db, topic, tmp_path, monkeypatch):
    with monkeypatch.context() as patched:
        patched.setattr("tempfile.tempdir", str(tmp_path / "missing"))
        db._share(late := SharedLateTopics())
    with pytest.raises(BadRecordError, match="already returned"):
        db.sql(QUERY.replace("events", topic)).batches(complete=False).read_all()
    assert topic in late


@pytest.mark.duckdb_2
@pytest.mark.parametrize("in_processes", [False, pytest.param(True, marks=pytest.mark.soak)])
def test_a_statement_of_the_gateway_fails_once_and_then_succeeds_in_any_session(
    ottla_bootstrap, topic, expected, in_processes, tmp_path, monkeypatch
):
    from analytics.postgres.serving import fails_with, serving

    query = f"SELECT n, amount {ROWS}"
    if in_processes:
        # A process has the real threshold, which also counts the rows of a result.
        query = f"SELECT NULL, NULL FROM range(1_100_000) UNION ALL {query}"
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    with serving(ottla_bootstrap, None, in_processes=in_processes) as served, served.connect() as other:
        with served.connect() as client, fails_with("40001", match="Run the statement again"):
            client.execute(query.replace("events", topic))
        assert other.execute(query.replace("events", topic)).fetchall() == expected(query)
    assert not list(tmp_path.glob("ottla-topics-*"))


@pytest.mark.parametrize(
    "query",
    [
        "SELECT max(lower(code)) FROM events",
        "SELECT n FROM events WHERE day LIKE 'un%'",
        "SELECT n FROM events WHERE day = 'unknown'",
    ],
)
def test_a_statement_may_need_the_type_of_a_late_record(db, topic, expected, query):
    assert db.sql(query.replace("events", topic)).fetchall() == expected(query)


@pytest.mark.duckdb_2
def test_trying_types_for_a_parameter_does_not_read_the_topic(ottla_bootstrap, topic, monkeypatch):
    from analytics.postgres.serving import serving

    monkeypatch.setattr(table.Table, "look_at_all", Mock(side_effect=AssertionError("the topic was read")))
    with serving(ottla_bootstrap, None) as served, served.connect() as client:
        assert client.execute(f"SELECT n + abs(%s) FROM {topic} LIMIT 1", ["-3"]).fetchall() == [(3,)]
