"""The binary and windowed keys of SQL's tables stay apart in sinks, queries and the console, or the user is told.

Covers: connect/converters, analytics/writing, console/records.
"""

from __future__ import annotations

import json
import sqlite3
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import closing, suppress
from pathlib import Path
from typing import Any

import pytest

pytest.importorskip("duckdb")

from harness.clusters import ottla_command
from harness.processes import wait_until
from harness.sql_server import SqlClient
from harness.started import ask, maybe_not_ready, started
from ottla import analytics
from ottla.client.sync import Producer

HOUR_MS = 3_600_000
NO_RETENTION_CHECK = "-clog.retention.check.interval.ms=86400000"
"""The windows are older than the retention of their topics."""
NUMBERS = (int.from_bytes(b"h=Z<"), int.from_bytes(b"h=Zx"), -77, 200, 201)
"""The first two are printable, and as text the last two are equal."""
STATEMENTS = """
    CREATE STREAM events (n INT, name STRING, ms BIGINT)
        WITH (KAFKA_TOPIC='events', VALUE_FORMAT='JSON', PARTITIONS=3, TIMESTAMP='ms', RETENTION_MS=-1);
    CREATE TABLE numbers WITH (VALUE_FORMAT='AVRO') AS SELECT n, COUNT(*) AS c FROM events GROUP BY n;
    CREATE TABLE hours WITH (FORMAT='AVRO') AS SELECT name, AS_VALUE(name) AS who, WINDOWSTART AS since, COUNT(*) AS c
        FROM events WINDOW TUMBLING (SIZE 1 HOUR) GROUP BY name;
    CREATE TABLE sessions WITH (FORMAT='AVRO') AS SELECT name, COUNT(*) AS c
        FROM events WINDOW SESSION (1 MINUTE) GROUP BY name;
    CREATE TABLE plain_hours AS SELECT name, COUNT(*) AS c FROM events WINDOW TUMBLING (SIZE 1 HOUR) GROUP BY name;
"""
BY_KEY = {"insert.mode": "upsert", "pk.mode": "record_key", "pk.fields": "k"}
BY_VALUE = {"insert.mode": "upsert", "pk.mode": "record_value", "pk.fields": "WHO,SINCE"}
VALUE_TO_KEY = {"transforms": "key", "transforms.key.type": "ValueToKey", "transforms.key.fields": "WHO,SINCE"}

Addresses = Mapping[str, str]


@pytest.fixture(scope="module")
def urls(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Addresses]:
    with started(tmp_path_factory.mktemp("keys"), "--services", "all", NO_RETENTION_CHECK) as (_, urls):
        SqlClient(urls["sql"]).run(STATEMENTS, {"auto.offset.reset": "earliest"})
        with Producer(urls["bootstrap"]) as producer:
            for hour, (number, name) in enumerate(zip(NUMBERS, "aabbc", strict=True)):
                event = {"n": number, "name": name, "ms": 1_748_851_200_000 + hour * HOUR_MS}
                producer.send("events", json.dumps(event).encode(), partition=0)
        tables = ("NUMBERS", "HOURS", "SESSIONS", "PLAIN_HOURS")
        wait_until(lambda: all(len(shown(urls, table)) == 5 for table in tables), seconds=60, what="rows", pause=0.2)
        yield urls


def shown(urls: Addresses, topic: str, query: str = "") -> list[str]:
    page = ask(f"{urls['console']}/api/v1/topics/{topic}/records?from=start&{query}")
    return [record["key"]["text"] for record in page["records"]]


class Sink:
    """A JDBC sink of one topic."""

    def __init__(self, urls: Addresses, directory: Path, topic: str, key: str, settings: Mapping[str, str]) -> None:
        self._url = f"{urls['connect']}/connectors/{directory.name}"
        self._path = directory / "copy.db"
        self._topic = topic
        config = {
            "connector.class": "JdbcSink",
            "connection.url": f"jdbc:sqlite:{self._path}",
            "topics": topic,
            "auto.create": "true",
            "key.converter": key,
            "value.converter": "AvroConverter",
            **{f"{part}.converter.schema.registry.url": urls["registry"] for part in ("key", "value")},
        }
        ask(f"{self._url}/config", config | dict(settings), method="PUT")

    def status(self) -> str:
        with maybe_not_ready():
            return json.dumps(ask(f"{self._url}/status")["tasks"])
        return ""

    def rows(self) -> int:
        with closing(sqlite3.connect(self._path)) as database, suppress(sqlite3.OperationalError):
            return len(database.execute(f"SELECT * FROM {self._topic}").fetchall())
        return 0


@pytest.mark.parametrize("topic", ["HOURS", "SESSIONS"])
def test_a_sink_does_not_merge_the_windows_of_a_key(urls: Addresses, tmp_path: Path, topic: str) -> None:
    sink = Sink(urls, tmp_path, topic, "AvroConverter", BY_KEY)
    wait_until(lambda: "FAILED" in sink.status() or sink.rows() > 0, seconds=60, what="an outcome", pause=0.1)
    assert sink.rows() == 0
    assert "drops the window" in sink.status()


@pytest.mark.parametrize(
    ("topic", "converter", "settings"),
    [
        ("HOURS", "AvroConverter", {}),
        ("HOURS", "AvroConverter", BY_VALUE),
        ("HOURS", "AvroConverter", BY_KEY | VALUE_TO_KEY | {"pk.fields": ""}),
        ("HOURS", "ByteArrayConverter", BY_KEY),
        ("NUMBERS", "StringConverter", {}),
        ("NUMBERS", "IntegerConverter", BY_KEY),
    ],
)
def test_a_sink_that_needs_no_lost_part_of_a_key_has_all_rows(
    urls: Addresses, tmp_path: Path, topic: str, converter: str, settings: Mapping[str, str]
) -> None:
    sink = Sink(urls, tmp_path, topic, converter, settings)
    wait_until(lambda: sink.rows() == 5, seconds=60, what="all rows", pause=0.1)
    assert "in full" not in sink.status()


def test_a_sink_warns_of_keys_that_are_not_text(urls: Addresses, tmp_path: Path) -> None:
    sink = Sink(urls, tmp_path, "NUMBERS", "StringConverter", BY_KEY)
    wait_until(lambda: "key.converter=IntegerConverter" in sink.status(), seconds=30, what="a warning", pause=0.1)
    wait_until(lambda: sink.rows() == 4, seconds=60, what="the rows that Java's converter leaves", pause=0.1)
    assert "RUNNING" in sink.status()


def test_the_console_shows_and_finds_printable_numbers(urls: Addresses) -> None:
    assert sorted(map(int, shown(urls, "NUMBERS"))) == sorted(NUMBERS)
    for parameter in ("key", "contains"):
        assert shown(urls, "NUMBERS", f"{parameter}={NUMBERS[0]}") == [str(NUMBERS[0])]
    with Producer(urls["bootstrap"]) as producer:
        producer.send("words", b"1", key=b"word")
    assert shown(urls, "words") == ["word"]


@pytest.mark.parametrize(("sql_type", "form"), [("INT", "int32"), ("BIGINT", "int64")])
def test_a_query_loads_an_empty_table_with_integer_keys(urls: Addresses, sql_type: str, form: str) -> None:
    sql = SqlClient(urls["sql"])
    sql.run(
        f"""CREATE TABLE {form} (id {sql_type} PRIMARY KEY, name STRING)
            WITH (KAFKA_TOPIC='{form}', VALUE_FORMAT='JSON', PARTITIONS=2);"""
    )
    warnings: list[str] = []
    with analytics.connect(urls["bootstrap"]) as connection:
        connection.warn = warnings.append
        options: Any = {"key_format": form}
        connection.sql("SELECT 1234 AS _key, 'a' AS name").to_topic(form, **options)
        connection.sql("SELECT 5678 AS _key, 'b' AS name").to_topic(form)
        assert sorted(sql.rows(f"SELECT * FROM {form} EMIT CHANGES LIMIT 2;")) == [[1234, "a"], [5678, "b"]]
        assert warnings == []
        with pytest.raises(analytics.AnalyticsError, match="one integer column"):
            connection.sql("SELECT 'k' AS _key, 'c' AS name").to_topic(form, **options)
        with pytest.raises(analytics.AnalyticsError, match="needs a key"):
            connection.sql("SELECT 'c' AS name").to_topic(form, **options)


def test_a_query_says_how_it_has_written_the_first_integer_keys(urls: Addresses) -> None:
    def write(*options: str) -> str:
        command = [*ottla_command(), "query", "-b", urls["bootstrap"], "SELECT 1234 AS _key, 1 AS n", *options]
        return subprocess.run([*command, "--to-topic", "guessed"], capture_output=True, text=True, check=True).stderr

    assert "warning: the integer keys of guessed were written as text" in write()
    assert "do not appear to be int32" in write("--key-format", "int32")


def test_sql_warns_of_numbers_that_are_written_as_text(urls: Addresses) -> None:
    sql = SqlClient(urls["sql"])

    def warnings(statement: str) -> str:
        (entity,) = sql.run(statement)
        return " ".join(warning["message"] for warning in entity["warnings"])

    def declare(name: str, topic: str, key_format: str = "KAFKA") -> str:
        options = f"KAFKA_TOPIC='{topic}', KEY_FORMAT='{key_format}', VALUE_FORMAT='JSON', PARTITIONS=1"
        return warnings(f"CREATE STREAM {name} (uid INT KEY, n INT) WITH ({options});")

    assert declare("early", "digits") == ""
    with Producer(urls["bootstrap"]) as producer:
        producer.send("digits", b'{"n": 1}', key=b"1001")
        for number in (7, 8, 825241649):
            producer.send("integers", b'{"n": 1}', key=number.to_bytes(4))
    assert "KEY_FORMAT='JSON'" in declare("late", "digits")
    assert "KEY_FORMAT='JSON'" in warnings("CREATE STREAM copied AS SELECT * FROM early;")
    assert b"KEY_FORMAT='JSON'" in sql.ask("/query", {"ksql": "SELECT * FROM early;"})
    assert declare("binary_keys", "integers") == declare("text_keys", "digits", "JSON") == ""
    assert sql.rows("SELECT * FROM text_keys;") == [[1001, 1]]


def test_sql_warns_of_columns_that_no_record_has(urls: Addresses) -> None:
    sql = SqlClient(urls["sql"])

    def declare(name: str, columns: str, topic: str) -> str:
        (entity,) = sql.run(f"CREATE STREAM {name} ({columns}) WITH (KAFKA_TOPIC='{topic}', VALUE_FORMAT='JSON');")
        return " ".join(warning["message"] for warning in entity["warnings"])

    with Producer(urls["bootstrap"]) as producer:
        producer.send("wrapped", b'{"schema": {"type": "struct"}, "payload": {"n": 1}}')
        for value in (b"{}", b"no JSON", b'{"count": 1}'):
            producer.send("counts", value)
    assert "payload STRUCT" in declare("unwrapped", "n INT", "wrapped")
    assert declare("wrapped", "payload STRUCT<n INT>", "wrapped") == ""
    assert sql.rows("SELECT payload->n FROM wrapped;") == [[1]]
    advised = declare("misnamed", "n INT", "counts").split("`")[1]
    assert "COUNT" in json.dumps(sql.run(advised))
    assert declare("partly", "n INT, `count` INT", "counts") == ""


def test_a_query_replaces_windows_in_their_partitions(urls: Addresses) -> None:
    with analytics.connect(urls["bootstrap"], registry=urls["registry"]) as connection:
        update = "SELECT _key, _partition, c + 1 AS C FROM latest.PLAIN_HOURS"
        with pytest.raises(analytics.AnalyticsError, match=r"keys have windows.*keep_partitions"):
            connection.sql(update).to_topic("PLAIN_HOURS")
        connection.sql(update).to_topic("PLAIN_HOURS", keep_partitions=True)
        assert connection.sql("SELECT c FROM latest.PLAIN_HOURS").fetchall() == [(2,)] * 5
