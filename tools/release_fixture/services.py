"""The schema registry, Connect, SQL and a word count side by side, each at rest.

`responses.json` has the release's answers to read-only requests.
"""

from __future__ import annotations

import json
import sqlite3
from contextlib import closing
from typing import Any

from ottla.client.sync import Admin
from release_fixture.release import Release, wait_until
from release_fixture.topics import committed_offsets, read

WORD_COUNT = """\
import sys

from ottla.streams import App

name, bootstrap = sys.argv[1:]
app = App(name, bootstrap, exactly_once=name == "exactly-once", state_dir="state")
words = app.stream("lines", value=str).flat_map(str.split)
counts = words.group_by(lambda word: word, key=str, name="words").count(name="counts")
counts.to_stream().map(str, value=str).to(f"{name}-output")
app.run()
"""

STATEMENTS = """
CREATE STREAM sales (id INT KEY, product STRING, amount INT)
  WITH (KAFKA_TOPIC='sales', VALUE_FORMAT='JSON', PARTITIONS=2);
CREATE TABLE products (code STRING PRIMARY KEY, price DOUBLE)
  WITH (KAFKA_TOPIC='products', VALUE_FORMAT='AVRO', PARTITIONS=2);
INSERT INTO products VALUES ('tea', 2.5);
INSERT INTO products VALUES ('rice', 1.5);
CREATE TABLE sold AS
  SELECT product, COUNT(*) AS times, SUM(amount) AS total, AVG(amount) AS mean, MIN(amount) AS least,
         MAX(amount) AS most, EARLIEST_BY_OFFSET(id) AS first_id, LATEST_BY_OFFSET(id) AS last_id,
         COLLECT_LIST(amount) AS amounts
  FROM sales GROUP BY product;
CREATE STREAM priced WITH (VALUE_FORMAT='AVRO') AS
  SELECT s.product, s.id, s.amount * p.price AS price FROM sales s JOIN products p ON s.product = p.code;
CREATE STREAM dropped (id INT) WITH (KAFKA_TOPIC='dropped', VALUE_FORMAT='JSON', PARTITIONS=1);
DROP STREAM dropped;
"""

CONNECTORS = {
    "orders-in": {
        "connector.class": "io.confluent.connect.jdbc.JdbcSourceConnector",
        "connection.url": "jdbc:sqlite:shop.db",
        "mode": "incrementing",
        "incrementing.column.name": "id",
        "table.whitelist": "orders",
        "topic.prefix": "shop-",
        "poll.interval.ms": "100",
        "value.converter": "org.apache.kafka.connect.json.JsonConverter",
        "value.converter.schemas.enable": "false",
    },
    "log-in": {
        "connector.class": "FileStreamSource",
        "file": "in.log",
        "topic": "log",
        "value.converter": "org.apache.kafka.connect.storage.StringConverter",
    },
    "log-out": {
        "connector.class": "FileStreamSink",
        "file": "out.log",
        "topics": "log",
        "value.converter": "org.apache.kafka.connect.storage.StringConverter",
    },
}


def write(release: Release) -> None:
    """Give each service some work, and let it finish."""
    with release.started("registry", "connect", "sql"):
        write_queries(release)
        # After the queries, which register schemas too: the highest id has to be that of a deleted schema.
        write_schemas(release)
        write_connectors(release)
        write_word_counts(release)
        write_responses(release)
        release.kill_if_due()


def write_schemas(release: Release) -> None:
    """Register schemas of each type with references, and write a record with each."""

    def register(subject: str, schema_type: str, schema: Any, **references: str) -> None:
        body = {
            "schemaType": schema_type,
            "schema": schema if isinstance(schema, str) else json.dumps(schema),
            "references": [{"name": name, "subject": target, "version": 1} for name, target in references.items()],
        }
        release.request("registry", "POST", f"/subjects/{subject}/versions", body)

    def record(name: str, /, **fields: Any) -> dict[str, Any]:
        return {"type": "record", "name": name, "fields": [{"name": key, "type": fields[key]} for key in fields]}

    register("address-avro", "AVRO", record("Address", city="string"))
    register("avro-value", "AVRO", record("Customer", name="string", address="Address"), Address="address-avro")

    address = {"type": "object", "properties": {"city": {"type": "string"}}}
    customer = {"type": "object", "properties": {"name": {"type": "string"}, "address": {"$ref": "address.json"}}}
    register("address-json", "JSON", address)
    register("json-value", "JSON", customer, **{"address.json": "address-json"})

    register("address-protobuf", "PROTOBUF", 'syntax = "proto3"; message Address { string city = 1; }')
    proto = 'syntax = "proto3"; import "address.proto"; message Customer { string name = 1; Address address = 2; }'
    register("protobuf-value", "PROTOBUF", proto, **{"address.proto": "address-protobuf"})

    for topic in ("avro", "json", "protobuf"):
        release.command("topic", "create", topic)
        release.command("produce", topic, "--schema", "latest", stdin='{"name": "Ann", "address": {"city": "Oslo"}}\n')

    register(":.staging:avro-value", "AVRO", record("Customer", name="string"))
    release.request("registry", "PUT", "/config", {"compatibility": "FULL"})
    release.request("registry", "PUT", "/config/history", {"compatibility": "NONE"})
    release.request("registry", "PUT", "/mode/address-json", {"mode": "READONLY"})
    for field_type in ("int", "string", "boolean"):
        register("history", "AVRO", record("Event", value=field_type))
    for path in ("/versions/2", "/versions/3", "/versions/3?permanent=true"):
        release.request("registry", "DELETE", f"/subjects/history{path}")


def write_connectors(release: Release) -> None:
    """Copy two rows of a table into a topic, and two lines from a file through a topic into another file."""
    with closing(sqlite3.connect(release.directory / "shop.db")) as database, database:
        database.execute("CREATE TABLE orders (id INTEGER PRIMARY KEY, product TEXT NOT NULL)")
        database.execute("INSERT INTO orders (product) VALUES ('tea'), ('rice')")
    (release.directory / "in.log").write_text("first\nsecond\n")
    release.command("topic", "create", "shop-orders", "log")
    for name, config in CONNECTORS.items():
        release.request("connect", "PUT", f"/connectors/{name}/config", config)
    paused = {"name": "paused", "config": CONNECTORS["log-in"], "initial_state": "PAUSED"}
    release.request("connect", "POST", "/connectors", paused)
    output = release.directory / "out.log"
    wait_until(lambda: len(_lines(release, "shop-orders")) == 2, "the rows")
    wait_until(lambda: output.exists() and output.read_text() == "first\nsecond\n", "the lines")
    with Admin(release.bootstrap) as admin:
        wait_until(lambda: committed_offsets(admin, "connect-log-out"), "the sink's commit")


def write_queries(release: Release) -> None:
    """Run an aggregation and a stream-table join as persistent queries."""
    release.request("sql", "POST", "/ksql", {"ksql": STATEMENTS})
    # One at a time, because the rows go to different partitions and some aggregates depend on their order.
    for count, row in enumerate(("(1, 'tea', 3)", "(2, 'rice', 5)", "(3, 'tea', 4)"), start=1):
        release.request("sql", "POST", "/ksql", {"ksql": f"INSERT INTO sales VALUES {row};"})
        wait_until(lambda: len(_lines(release, "SOLD")) == len(_lines(release, "PRICED")) == count, row)  # noqa: B023


def write_word_counts(release: Release) -> None:
    """Count words with both processing guarantees."""
    (release.directory / "word_count.py").write_text(WORD_COUNT)
    release.command("topic", "create", "lines", "--partitions", "2")
    release.command("produce", "lines", stdin="tea and rice\ntea\n")
    counts = {"tea 2", "and 1", "rice 1"}
    for name in ("exactly-once", "at-least-once"):
        release.command("topic", "create", f"{name}-output")
        with release.process("word_count.py", name, release.bootstrap):
            wait_until(lambda: counts <= set(_lines(release, f"{name}-output")), "the counts")  # noqa: B023


def write_responses(release: Release) -> None:
    """Record what the registry and Connect report about their state."""
    listing = "/subjects?subjectPrefix=:*:"
    registry = [listing, "/contexts", "/config", "/config/history", "/mode/address-json"]
    registry += ["/subjects/history/versions?deleted=true", "/subjects/history/versions/2?deleted=true"]
    registry += ["/subjects/address-avro/versions/1/referencedby", "/contexts/.staging/schemas/ids/1"]
    for subject in release.request("registry", "GET", listing):
        registry += [f"/subjects/{subject}/versions", f"/subjects/{subject}/versions/latest"]
    connect = [f"/connectors/{name}/config" for name in CONNECTORS]
    responses = {
        service: {path: release.request(service, "GET", path) for path in paths}
        for service, paths in (("registry", registry), ("connect", connect))
    }
    release.note("responses.json", responses)


def _lines(release: Release, topic: str) -> list[str]:
    """Return the committed records of a topic, each as its key and value."""
    return [
        b" ".join((record.key or b"", record.value or b"")).decode(errors="replace")
        for record in read(release.bootstrap, topic)
    ]
