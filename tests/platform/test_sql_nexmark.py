"""Nexmark's queries on a server equal DuckDB. Covers: sql/execution, streams/event_time."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from random import Random
from typing import Any

import pytest

pytest.importorskip("duckdb")

from harness import seeds
from harness.clusters import make_node
from harness.event_time.brokers import HOUR_MS, read_all, recent_hour_ms, wait_drained
from harness.nexmark import results
from harness.nexmark.events import SOURCES, Event, generate
from harness.nexmark.queries import QUERIES
from harness.processes import wait_until
from harness.sql_log import CommandLog
from harness.sql_server import Server
from harness.streams import SECONDS, run

confluent_kafka = pytest.importorskip("confluent_kafka")
pytestmark = [pytest.mark.soak, pytest.mark.timeout(600)]

EVENTS = 12_000


@pytest.fixture(scope="module")
def events() -> list[Event]:
    (seed,) = seeds.several(1)
    return generate(Random(seed), EVENTS, recent_hour_ms() - 4 * HOUR_MS)


@pytest.fixture(scope="module")
def database(events: list[Event], tmp_path_factory: pytest.TempPathFactory) -> Iterator[Any]:
    with results.load(events, tmp_path_factory.mktemp("nexmark")) as connection:
        yield connection


@pytest.fixture(scope="module")
def server(cluster_kind: str, events: list[Event], tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    """Its topics have all events."""
    directory = tmp_path_factory.mktemp("server")
    node = make_node(cluster_kind, directory / "data")
    node.start()
    running = Server(node.bootstrap, None, directory / "log")
    try:
        running.run(SOURCES)
        producer = confluent_kafka.Producer(
            {"bootstrap.servers": node.bootstrap, "enable.idempotence": True, "partitioner": "murmur2_random"}
        )
        for event in events:
            producer.produce(event.topic, event.value, event.key, timestamp=event.received_at)
        assert producer.flush(SECONDS) == 0
        yield running
    finally:
        running.stop()
        node.kill()


@pytest.mark.parametrize("number", QUERIES)
def test_a_query_equals_duckdb(number: int, server: Server, database: Any) -> None:
    name = f"Q{number}"
    statement = QUERIES[number].statement(name)
    query_id = server.run(statement)[0]["commandStatus"]["queryId"]
    query = server.run(f"EXPLAIN {query_id};")[0]["queryDescription"]
    lines = [line.split(": ")[1] for line in query["topology"].splitlines() if "Source: " in line]
    topics = {topic for line in lines for topic in line.split(", ")}
    sink = CommandLog(SOURCES + statement).catalog.find(name)

    def written() -> results.Written:
        return [(record.key, record.value) for record in run(read_all(server.bootstrap, name))]

    def is_complete() -> bool:
        _, missing = results.differences(QUERIES[number], sink, written(), database)
        return not missing

    run(wait_drained(server.bootstrap, query["consumerGroupId"], topics))
    # Rows that wait for a watermark follow the commit of their input.
    with suppress(TimeoutError):
        wait_until(is_complete, seconds=SECONDS, what="all rows", pause=0.5)
    server.run(f"TERMINATE {query_id};")
    results.check(QUERIES[number], sink, written(), database)
