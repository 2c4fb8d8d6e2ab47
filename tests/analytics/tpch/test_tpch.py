"""The queries of TPC-H give exactly the same rows on topics as in DuckDB on the generator's Parquet files."""

from __future__ import annotations

import re
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import duckdb
import pyarrow as pa
import pytest

pytest.importorskip("confluent_kafka.schema_registry", reason="confluent-kafka is not installed (extra `interop`)")

from confluent_kafka import Producer
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.serialization import MessageField, SerializationContext

from analytics.tpch.serializers import SERIALIZERS, Serializer
from ottla.analytics import connect

TABLES = ("region", "nation", "supplier", "customer", "part", "partsupp", "orders", "lineitem")
QUERIES = dict(
    re.findall(r"^-- (\d+): .*\n([^;]+);", Path(__file__).with_name("queries.sql").read_text(), re.MULTILINE)
)
PARTITIONS = 3
TINY_SCALE = "0.001"
SLOW_FORMATS = ("avro", "protobuf")
"""CI runs these only on Ottla. `tools/soak apache` runs all formats on Apache Kafka."""
SLOW_FORMATS_IN_SOAK = [pytest.param(name, marks=pytest.mark.soak) for name in SLOW_FORMATS]

pytestmark = pytest.mark.timeout(900)


@pytest.fixture(scope="module", params=[TINY_SCALE, pytest.param("0.01", marks=pytest.mark.soak)])
def original(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[duckdb.DuckDBPyConnection]:
    """DuckDB with a view of each generated file. The parameter is the scale factor."""
    generator = shutil.which("tpchgen-cli", path=Path(sys.executable).parent)
    if generator is None:
        pytest.skip("tpchgen-cli is not installed (extra `interop`)")
    directory = tmp_path_factory.mktemp("tpch")
    subprocess.run([generator, "parquet", "-s", request.param, "--output-dir", directory], check=True)
    with duckdb.connect(config={"autoinstall_known_extensions": False}) as database:
        for table in TABLES:
            database.read_parquet(str(directory / f"{table}.parquet")).create_view(table)
        yield database


# One test runs all queries, so that only one process of pytest-xdist loads a format.
@pytest.mark.parametrize("value_format", ["json", *SLOW_FORMATS_IN_SOAK])
def test_on_any_cluster(
    value_format: str,
    original: duckdb.DuckDBPyConnection,
    bootstrap: str,
    registry_url: str,
    make_topic: Callable[..., str],
) -> None:
    topics = {table: make_topic(PARTITIONS, prefix=table) for table in TABLES}
    load(original, topics, bootstrap, registry_url, value_format)
    compare(original, topics, bootstrap, registry_url)


@pytest.mark.parametrize("original", [TINY_SCALE], indirect=True)
@pytest.mark.parametrize("value_format", SLOW_FORMATS)
def test_on_ottla(
    value_format: str,
    original: duckdb.DuckDBPyConnection,
    ottla_bootstrap: str,
    registry_url: str,
    make_ottla_topic: Callable[..., str],
) -> None:
    topics = {table: make_ottla_topic(PARTITIONS, prefix=table) for table in TABLES}
    load(original, topics, ottla_bootstrap, registry_url, value_format)
    compare(original, topics, ottla_bootstrap, registry_url)


def load(
    original: duckdb.DuckDBPyConnection, topics: dict[str, str], bootstrap: str, registry_url: str, value_format: str
) -> None:
    producer = Producer({"bootstrap.servers": bootstrap, "queue.buffering.max.messages": 0})
    with SchemaRegistryClient({"url": registry_url}) as registry:
        for table, topic in topics.items():
            rows = original.table(table).to_arrow_table()
            produce(producer, topic, rows, SERIALIZERS[value_format](rows.schema, registry))
    assert producer.flush(120) == 0


def produce(producer: Producer, topic: str, rows: pa.Table, serialize: Serializer) -> None:
    context = SerializationContext(topic, MessageField.VALUE)
    key_column = rows.column_names[0]
    for batch in rows.to_batches(10_000):
        for row in batch.to_pylist():
            producer.produce(topic, serialize(row, context), key=str(row[key_column]))


def compare(original: duckdb.DuckDBPyConnection, topics: dict[str, str], bootstrap: str, registry_url: str) -> None:
    assert len(QUERIES) == 22
    views = {table: table for table in TABLES}
    with connect(bootstrap, registry=registry_url) as connection:
        for number, query in QUERIES.items():
            expected = original.sql(query.format(**views)).fetchall()
            # No rows, or a sum that is NULL or 0, would also be the result of losing the records.
            assert any(all(row[:2]) for row in expected), f"query {number} selects nothing"
            assert connection.sql(query.format(**topics)).fetchall() == expected, f"query {number}"
