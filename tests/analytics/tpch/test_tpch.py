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


@pytest.fixture(scope="module", params=["0.001", pytest.param("0.05", marks=pytest.mark.soak)])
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


@pytest.fixture(scope="module")
def expected(original: duckdb.DuckDBPyConnection) -> dict[str, list[tuple[object, ...]]]:
    """The rows of each query on the files."""
    views = {table: table for table in TABLES}
    results = {number: original.sql(query.format(**views)).fetchall() for number, query in QUERIES.items()}
    assert len(results) == 22
    # No rows, or a sum that is NULL or 0, would also be the result of losing the records.
    assert [number for number, rows in results.items() if not any(all(row[:2]) for row in rows)] == []
    return results


@pytest.fixture(params=SERIALIZERS)
def topics(
    request: pytest.FixtureRequest,
    original: duckdb.DuckDBPyConnection,
    bootstrap: str,
    registry_url: str,
    make_topic: Callable[..., str],
) -> dict[str, str]:
    """The topic of each table, in one format."""
    names = {table: make_topic(PARTITIONS, prefix=table) for table in TABLES}
    producer = Producer({"bootstrap.servers": bootstrap, "queue.buffering.max.messages": 0})
    with SchemaRegistryClient({"url": registry_url}) as registry:
        for table, topic in names.items():
            rows = original.table(table).to_arrow_table()
            produce(producer, topic, rows, SERIALIZERS[request.param](rows.schema, registry))
    assert producer.flush(120) == 0
    return names


def produce(producer: Producer, topic: str, rows: pa.Table, serialize: Serializer) -> None:
    context = SerializationContext(topic, MessageField.VALUE)
    key_column = rows.column_names[0]
    for batch in rows.to_batches(10_000):
        for row in batch.to_pylist():
            producer.produce(topic, serialize(row, context), key=str(row[key_column]))


# One test for all queries, so that only one process of pytest-xdist loads each format.
@pytest.mark.timeout(900)
def test_all_queries_equal_duckdb_on_the_files(
    expected: dict[str, list[tuple[object, ...]]], topics: dict[str, str], bootstrap: str, registry_url: str
) -> None:
    with connect(bootstrap, registry=registry_url) as connection:
        for number, query in QUERIES.items():
            assert connection.sql(query.format(**topics)).fetchall() == expected[number], f"query {number}"
