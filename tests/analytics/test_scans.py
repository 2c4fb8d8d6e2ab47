"""Scans return what DuckDB returns for a table of the same records, and fetch little more than they need."""

import json
import math
from contextlib import nullcontext, redirect_stdout
from io import BytesIO, TextIOWrapper
from random import Random
from unittest.mock import Mock

import duckdb
import pyarrow as pa
import pytest

from analytics.logs import START_MS, Entry, fetched_offsets, moment, numbered, send, wait_stable, write
from harness import seeds
from ottla.analytics import AnalyticsError, BadRecordError, connect
from ottla.analytics.database import RELEASE
from ottla.analytics.engines import uses_private_interfaces
from ottla.cli.query.runner import _print
from ottla.client.sync import Admin, Producer
from ottla.formats import AvroSerializer
from ottla.model import TopicPartition

LONG = 100_000


def random_condition(random: Random, depth: int) -> str:
    if depth and random.random() < 0.8:
        form = random.choice(["({} AND {})", "({} AND {})", "({} OR {})", "NOT ({} OR {})"])
        return form.format(random_condition(random, depth - 1), random_condition(random, depth - 1))
    times = [
        f"make_timestamptz({(START_MS + random.randint(-2, 45)) * 1000 + random.choice([0, 0, 500])})"
        for _ in range(30)
    ]
    constants = {
        "_partition": [-1, 0, 1, 2, 3, 1.5],
        "_offset": [*range(-1, 110, 4), 2**63 - 1, -(2**63), "NULL"],
        "_timestamp": [*times, "'infinity'", "'-infinity'", "DATE '1960-01-01'"],
        "n": [3, 50, 2.5, "'NaN'::DOUBLE"],
    }
    column = random.choice([*constants, "_timestamp"])
    forms = ["= {}", "!= {}", "< {}", "<= {}", "> {}", ">= {}", "BETWEEN {} AND {}", "IN ({}, {})", "NOT IN ({}, {})"]
    condition = f"{column} {random.choice(forms).format(*random.sample(constants[column], 2))}"
    is_refused = RELEASE < (2, 0) and " IN " in condition and "infinity" in condition
    return random_condition(random, 0) if is_refused else condition


@pytest.mark.parametrize("count", [40, pytest.param(500, marks=pytest.mark.soak)])
def test_generated_conditions_equal_a_native_table(bootstrap, make_topic, count, engine):
    random = Random(seeds.seed())
    topic = make_topic(4)
    rows = []
    with Producer(bootstrap, transactional_id=topic) as producer:
        for step, commits in enumerate([True, False, True, True, False]):
            entries = [
                Entry({"n": n}, None, random.randrange(3), START_MS + 5 * step + random.randrange(25))
                for n in range(70)
            ]
            producer.begin_transaction()
            offsets = send(producer, topic, entries)
            if not commits:
                producer.abort_transaction()
                continue
            producer.commit_transaction()
            for entry, offset in zip(entries, offsets, strict=True):
                position = {"_partition": entry.partition, "_offset": offset, "_timestamp": moment(entry.time_ms)}
                rows.append(entry.value | position)
    wait_stable(bootstrap, topic, 4)
    with connect(bootstrap) as connection, duckdb.connect() as native:
        native.from_arrow(pa.Table.from_pylist(rows)).create(topic)
        for _ in range(count):
            columns = ", ".join(random.sample(list(rows[0]), random.randint(1, 4)))
            text = f"SELECT {columns} FROM {topic} WHERE {random_condition(random, 2)} ORDER BY ALL"
            assert connection.sql(text).fetchall() == native.sql(text).fetchall(), text


def test_only_duckdb_1_refuses_an_infinite_time_in_a_list(bootstrap, make_topic, engine):
    topic = make_topic()
    write(bootstrap, topic, [Entry({"n": n}, time_ms=START_MS + n) for n in range(3)])
    times = f"make_timestamptz({START_MS * 1000}), make_timestamptz({(START_MS + 2) * 1000})"
    query = f"SELECT count(*) FROM {topic} WHERE _timestamp IN"
    with connect(bootstrap) as connection:
        with pytest.raises(AnalyticsError, match="leave these out") if RELEASE < (2, 0) else nullcontext():
            assert connection.sql(f"{query} ('infinity', {times})").fetchall() == [(2,)]
        assert connection.sql(f"{query} ({times})").fetchall() == [(2,)]


def test_a_statement_ends_before_open_transactions_and_later_records(bootstrap, make_topic):
    topic = make_topic()
    write(bootstrap, topic, numbered(3))
    text = f"SELECT count(*) FROM {topic} a, {topic} b"
    with connect(bootstrap) as connection, Producer(bootstrap, transactional_id=topic) as producer:
        with producer.transaction():
            send(producer, topic, numbered(1))
            write(bootstrap, topic, numbered(1))
            before = connection.sql(text)
        wait_stable(bootstrap, topic)
        assert connection.sql(text).fetchall() == [(25,)]
        assert before.fetchall() == [(9,)]


def test_a_deleted_record_with_a_late_timestamp_hides_no_others(bootstrap, make_topic):
    topic = make_topic(config={"segment.ms": "1000"})
    for delay_ms in (500, 0, 5000):
        write(bootstrap, topic, [Entry({"n": delay_ms}, time_ms=START_MS + delay_ms)])
    with Admin(bootstrap) as admin, connect(bootstrap) as connection:
        admin.delete_records({TopicPartition(topic, 0): 1})
        result = connection.sql(f"SELECT n FROM {topic} WHERE _timestamp > ?", [moment(START_MS + 100)])
        assert result.fetchall() == [(5000,)]


@pytest.fixture(scope="module")
def long_topic(ottla_bootstrap, make_ottla_topic):
    """Old records and 50 new ones in partition 0, and 7 old records in partition 1."""
    topic = make_ottla_topic(2)
    value = b'{"n": 1, "text": "%s"}' % (b"x" * 400)
    with Producer(ottla_bootstrap, batch_size=16 * 1024) as producer:
        producer.send_many(topic, [value] * LONG, partition=0, timestamp_ms=START_MS)
        producer.send_many(topic, [value] * 50, partition=0)
        producer.send_many(topic, [value] * 7, partition=1, timestamp_ms=START_MS)
    return topic


@pytest.mark.parametrize(
    ("clause", "parameters", "rows", "share"),
    [
        ("WHERE _timestamp > now() - INTERVAL 1 HOUR", None, 50, 0.04),
        ("WHERE _timestamp > $since AND n = 1", {"since": moment(START_MS)}, 50, 0.04),
        ("WHERE _partition = ?", [1], 7, 0.04),
        (f"WHERE _offset >= {LONG}", None, 50, 0.04),
        ("WHERE _offset BETWEEN 1000 AND 1009", None, 10, 0.25),
        ("LIMIT 5", None, 5, 0.25),
        ("WHERE n = 1 LIMIT 5", None, 5, 0.25),
    ],
)
def test_conditions_and_limits_reduce_fetches(ottla_bootstrap, long_topic, clause, parameters, rows, share, engine):
    with connect(ottla_bootstrap) as connection, fetched_offsets() as fetched:
        assert len(connection.sql(f"FROM {long_topic} {clause}", parameters).arrow()) == rows
    assert fetched[long_topic] < share * LONG


def test_alternatives_on_several_columns(ottla_bootstrap, long_topic, engine):
    condition = f"_partition = 1 OR (_partition = 0 AND _offset >= {LONG})"
    with connect(ottla_bootstrap) as connection, fetched_offsets() as fetched:
        assert len(connection.sql(f"FROM {long_topic} WHERE {condition}").arrow()) == 57
    if uses_private_interfaces():
        assert fetched[long_topic] < 0.04 * LONG


def test_nan_is_greater_than_every_number(ottla_bootstrap, make_ottla_topic, registry_url, engine):
    topic = make_ottla_topic()
    schema = {"type": "record", "name": "Row", "fields": [{"name": "x", "type": "double"}]}
    with Producer(ottla_bootstrap, value_serializer=AvroSerializer(registry_url, json.dumps(schema))) as producer:
        producer.send_many(topic, [{"x": 1.0}, {"x": math.nan}, {"x": 3.0}])
    with connect(ottla_bootstrap, registry=registry_url) as connection:
        assert connection.sql(f"SELECT _offset FROM {topic} WHERE x > 2").fetchall() == [(1,), (2,)]


def test_progress_ends_at_the_expected_offsets(ottla_bootstrap, long_topic):
    with connect(ottla_bootstrap) as connection:
        assert connection.sql(f"SELECT sum(n) FROM {long_topic}").fetchone() == (LONG + 57,)
        assert connection.progress() == (LONG + 57, LONG + 57)


def test_headers_tombstones_and_empty_topics(ottla_bootstrap, make_ottla_topic):
    topic = make_ottla_topic()
    with connect(ottla_bootstrap) as connection, Producer(ottla_bootstrap) as producer:
        assert "_offset" in connection.sql(f"FROM {topic}").arrow().column_names
        assert connection.sql(f"FROM latest.{topic}").fetchall() == []
        producer.send(topic, b'{"n": 1}', key=b"k", headers=[("a", b"\xff"), ("a", None)])
        producer.send(topic, None, key=b"k")
        assert connection.sql(f"SELECT _key, n, _headers FROM {topic}").fetchall() == [
            ("k", 1, [{"name": "a", "value": b"\xff"}, {"name": "a", "value": None}]),
            ("k", None, []),
        ]


def test_a_bad_record_is_named_or_counted_once(ottla_bootstrap, make_ottla_topic):
    topic = make_ottla_topic()
    write(ottla_bootstrap, topic, [*numbered(20), Entry(b'{"n":', "k", time_ms=5), *numbered(20)])
    with connect(ottla_bootstrap) as connection:
        with pytest.raises(BadRecordError, match="partition 0, offset 20"):
            connection.sql(f"SELECT count(*) FROM {topic}").arrow()
        for condition in ("_offset != 20", "_timestamp > '2020-01-01'"):
            assert connection.sql(f"SELECT count(*) FROM {topic} WHERE {condition}").fetchone() == (40,)
    with connect(ottla_bootstrap, bad_records="skip") as connection:
        join = f"SELECT count(*) FROM {topic} a JOIN {topic} b ON a.n = b._offset - 21"
        for text in (join, f"CREATE TABLE copied AS {join}; FROM copied"):
            result = connection.sql(text)
            assert result.fetchall() == [(40,)]
            assert result.skipped == {topic: 1}


def test_fields_outside_the_sample_widen_the_columns(ottla_bootstrap, make_ottla_topic, monkeypatch):
    monkeypatch.setattr("ottla.analytics.result.LOOK_AHEAD_RECORDS", 0)
    topic = make_ottla_topic()
    plain = [b'{"n": 1}'] * 17_000
    with Producer(ottla_bootstrap, batch_size=16 * 1024) as producer:
        for name in b"abcd":
            producer.send_many(topic, [*plain, b'{"%c": 1}' % name])
        producer.send_many(topic, plain)
    with connect(ottla_bootstrap) as connection:
        result = connection.sql(f"CREATE TABLE copied AS FROM {topic}; SELECT sum(COLUMNS('^.$')) FROM copied")
        assert result.fetchall() == [(85_000, 1, 1, 1, 1)]
        assert "d" in [column.name for column in connection.columns(topic)]
    for settings in ({"infer": "all"}, {"types": {topic: {"d": "INTEGER"}}}):
        with connect(ottla_bootstrap, **settings) as connection:
            assert "d" in [column.name for column in connection.columns(topic)]
    with connect(ottla_bootstrap) as connection:
        connection.sql("SET streaming_buffer_size = '1KB'")
        result = connection.sql(f"FROM {topic}")
        with pytest.raises(BadRecordError, match="already returned"):
            result.batches(complete=False).read_all()
        assert result.batches(complete=False).read_all().column_names[1:6] == list("nabcd")
    small_buffer = "SET streaming_buffer_size = '1KB'"
    with connect(ottla_bootstrap) as connection:
        assert "d" in connection.sql(f"{small_buffer}; FROM {topic}").batches().read_all().column_names
    with connect(ottla_bootstrap) as connection, redirect_stdout(TextIOWrapper(BytesIO())) as pipe:
        _print(connection.sql(f"{small_buffer}; SELECT COLUMNS('^.$') FROM {topic}"), "csv", Mock())
    assert pipe.buffer.getvalue().startswith(b"n,a,b,c,d\n")
