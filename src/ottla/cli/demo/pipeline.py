"""The demo's pipeline, created through the public REST APIs: generated orders, their revenue in windows, a database."""

import json
import sqlite3
import time
from collections.abc import Mapping
from contextlib import closing
from pathlib import Path
from typing import Any, Final

from ottla.cli.connect.client import ConnectClient
from ottla.cli.options import Failure
from ottla.cli.sql.client import SqlClient
from ottla.runtime.http_client import Endpoint, HttpClient, TransportError

RESULTS_SECONDS: Final = 90.0
POLL_SECONDS: Final = 0.1
CHARTS_SECONDS: Final = 30.0
TOPICS: Final = frozenset({"orders", "revenue"})


def _generated(name: str, kind: str, **rule: Any) -> dict[str, Any]:
    return {"name": name, "type": {"type": kind, "arg.properties": rule}}


ORDER: Final = {
    "type": "record",
    "name": "Order",
    "fields": [
        _generated("order_id", "long", iteration={"start": 1}),
        _generated("customer", "string", regex="customer-[1-9][0-9]"),
        _generated("product", "string", options=["espresso", "cappuccino", "tea", "croissant", "bagel"]),
        _generated("quantity", "int", range={"min": 1, "max": 5}),
        _generated("price_cents", "int", range={"min": 200, "max": 600}),
    ],
}

STATEMENTS: Final = """
ASSERT SCHEMA SUBJECT 'orders-value' TIMEOUT 60 SECONDS;
ASSERT TOPIC `orders` TIMEOUT 60 SECONDS;

CREATE STREAM orders WITH (KAFKA_TOPIC='orders', VALUE_FORMAT='AVRO');

CREATE TABLE revenue WITH (KAFKA_TOPIC='revenue') AS
  SELECT product AS product_key, AS_VALUE(product) AS product, FROM_UNIXTIME(WINDOWSTART) AS window_start,
         COUNT(*) AS orders, SUM(quantity * price_cents) AS revenue_cents
  FROM orders WINDOW TUMBLING (SIZE 10 SECONDS, RETENTION 1 HOUR, GRACE PERIOD 10 SECONDS)
  GROUP BY product EMIT CHANGES;
"""
QUERY_SETTINGS: Final = {"auto.offset.reset": "earliest", "commit.interval.ms": "2000"}
"""Transactions take most of the demo's CPU time."""


def create_pipeline(addresses: Mapping[str, str], database: Path) -> None:
    """Create the connectors and the query. Raises ``Failure``."""
    avro = {
        "value.converter": "io.confluent.connect.avro.AvroConverter",
        "value.converter.schema.registry.url": addresses["registry"],
    }
    source = {
        "connector.class": "DatagenConnector",
        "kafka.topic": "orders",
        "schema.string": json.dumps(ORDER),
        "schema.keyfield": "customer",
        "max.interval": "2000",
        "topic.creation.default.partitions": "3",
        "topic.creation.default.replication.factor": "1",
        "key.converter": "org.apache.kafka.connect.storage.StringConverter",
    }
    sink = {
        "connector.class": "io.confluent.connect.jdbc.JdbcSinkConnector",
        "topics": "revenue",
        "connection.url": f"jdbc:sqlite:{database}",
        "auto.create": "true",
        "insert.mode": "upsert",
        "pk.mode": "record_value",
        "pk.fields": "PRODUCT,WINDOW_START",
        "key.converter": "org.apache.kafka.connect.converters.ByteArrayConverter",
    }
    connect = ConnectClient(addresses["connect"])
    connect.create("orders-generator", source | avro, None)
    SqlClient(addresses["sql"]).run(STATEMENTS, QUERY_SETTINGS, {}, waits=True)
    connect.create("revenue-to-sqlite", sink | avro, None)


def wait_for_results(addresses: Mapping[str, str], database: Path) -> None:
    """Wait until the sink has written a row, and the console has measured the topics' rates. Raises ``Failure``.

    The console takes samples only from its first request on, so its first page would have empty charts otherwise.
    """
    console = HttpClient(Endpoint(addresses["console"]), connect_seconds=CHARTS_SECONDS, read_seconds=CHARTS_SECONDS)
    deadline = time.monotonic() + RESULTS_SECONDS
    while not _has_rows(database):
        _shows_rates(console)
        if time.monotonic() > deadline:
            connectors = ConnectClient(addresses["connect"]).connectors()
            traces = "".join(
                f"\n{row.connector}: {task.trace}" for row in connectors for task in row.tasks if task.trace
            )
            raise Failure(f"no result has reached the database within {RESULTS_SECONDS:g} s{traces}")
        time.sleep(POLL_SECONDS)
    # The demo works without the charts, so it does not fail for them.
    deadline = time.monotonic() + CHARTS_SECONDS
    while not _shows_rates(console) and time.monotonic() < deadline:
        time.sleep(POLL_SECONDS)


def _shows_rates(console: HttpClient) -> bool:
    """Request the console's overview. Return True if it has a line to draw, and a rate for each topic."""
    try:
        response = console.request("GET", "/api/v1/overview")
    except TransportError:
        return False
    if not response.ok:
        return False
    overview = json.loads(response.body)
    flowing = {topic["name"] for topic in overview["busiest_topics"] if topic["rate"]}
    return len(overview["rate"]["times"]) > 1 and flowing >= TOPICS


def _has_rows(database: Path) -> bool:
    try:
        with closing(sqlite3.connect(f"{database.as_uri()}?mode=ro", uri=True)) as connection:
            return connection.execute("SELECT 1 FROM revenue LIMIT 1").fetchone() is not None
    except sqlite3.OperationalError:  # The sink creates the file and the table.
        return False
