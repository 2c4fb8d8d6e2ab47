"""A terminated query leaves no group and no internal topic, whatever happens at the same time.
Covers: sql/query_cleanup, sql/execution/persistent_queries."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Iterable
from contextlib import asynccontextmanager
from types import SimpleNamespace
from typing import Any, Self
from unittest.mock import Mock

import pytest

from harness.sql_engine import OfflineEngine, Topics
from ottla.client import Admin, ErrorCode, KafkaError, NewTopic, OffsetAndMetadata, TopicPartition
from ottla.services import offset_retention
from ottla.sql import query_cleanup
from ottla.sql.execution.persistent_queries import PersistentQueries
from ottla.sql.metastore.resolution import Request
from ottla.sql.parser.statements import parse
from ottla.sql.query_cleanup import Cleanup

GROUP = "q_CSAS_A_1"
CHANGELOG = f"{GROUP}-store-changelog"
TERMINATE = "TERMINATE CSAS_A_1;"


class Kafka(Topics):
    """An ``Admin`` of a cluster with topics and groups. As in Kafka, a commit creates its group."""

    def __init__(self) -> None:
        super().__init__(NewTopic("s", 1, 1), NewTopic(CHANGELOG, 1, 1))
        self.groups = {GROUP}
        self.refusal: ErrorCode | None = None
        """The answer to the deletion of a group."""
        self.is_down = False
        self.listings = 0
        self.is_committing = asyncio.Event()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        return

    def leftovers(self) -> set[str]:
        return {name for name in (*self.groups, *self.topics) if name.startswith("q_")}

    async def list_topics(self, **_: Any) -> list[Any]:
        if self.is_down:
            raise ConnectionError("no broker answers")
        return await super().list_topics()

    async def list_groups(self) -> list[Any]:
        self.listings += 1
        return [SimpleNamespace(group_id=name) for name in self.groups]

    async def delete_groups(self, names: Iterable[str]) -> dict[str, KafkaError | None]:
        if self.refusal is not None:
            return dict.fromkeys(names, KafkaError(self.refusal, "refused"))
        results = {name: None if name in self.groups else KafkaError(ErrorCode.GROUP_ID_NOT_FOUND) for name in names}
        self.groups -= results.keys()
        return results

    async def describe_groups(self, names: list[str]) -> dict[str, Any]:
        return dict.fromkeys(names, SimpleNamespace(members=()))

    async def group_offsets(self, group: str, **_: Any) -> dict[TopicPartition, OffsetAndMetadata]:
        return {TopicPartition("s", 0): OffsetAndMetadata(1)} if group in self.groups else {}

    async def alter_group_offsets(self, group: str, *_: Any, **__: Any) -> dict[TopicPartition, None]:
        self.is_committing.set()
        await asyncio.sleep(0.02)
        self.groups.add(group)
        return {}

    async def describe_cluster(self) -> Any:
        raise KafkaError(ErrorCode.CLUSTER_AUTHORIZATION_FAILED)


@pytest.fixture
def kafka(monkeypatch: pytest.MonkeyPatch) -> Kafka:
    monkeypatch.setattr(query_cleanup, "BACKOFF_SECONDS", (0.002, 0.002))
    monkeypatch.setattr(query_cleanup, "WATCH_SECONDS", 0.05)
    return Kafka()


@pytest.fixture
def engine(kafka: Kafka) -> OfflineEngine:
    """An engine with the query CSAS_A_1."""
    engine = OfflineEngine()
    stream = "CREATE STREAM s (v INT) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON');"
    asyncio.run(engine.run(f"{stream} CREATE STREAM a AS SELECT * FROM s;"))
    return engine


@asynccontextmanager
async def running(engine: OfflineEngine, kafka: Any) -> AsyncIterator[None]:
    """Start the server's queries. They get no worker."""
    pool: Any = Mock(**{"choose.side_effect": OSError("no worker")})
    cleanup = Cleanup("q_", kafka, engine.catalog, engine.driver.catch_up)
    engine.queries = PersistentQueries("q_", engine.cluster, pool, {}, cleanup, quotas=engine.quotas)
    await engine.queries.reconcile(engine.catalog)
    try:
        yield
    finally:
        await engine.queries.stop()


async def run_on_another_server(engine: OfflineEngine, text: str) -> None:
    await engine.driver.submit(lambda: engine.metastore.decide(Request(parse(text)[0])))


async def until(condition: Callable[[], object]) -> None:
    async with asyncio.timeout(5):
        while not condition():
            await asyncio.sleep(0.001)


async def test_a_renewal_of_offsets_does_not_bring_the_group_back(
    engine: OfflineEngine, kafka: Kafka, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(offset_retention, "RENEW_SECONDS", 0.001)
    monkeypatch.setattr(query_cleanup, "BACKOFF_SECONDS", (60.0, 60.0))
    monkeypatch.setattr(Admin, "from_config", lambda _: kafka)
    async with running(engine, kafka):
        await kafka.is_committing.wait()
        await engine.run(TERMINATE)
        assert kafka.leftovers() == set()
        await asyncio.sleep(0.03)
        assert kafka.leftovers() == set()


@pytest.mark.parametrize("refusal", [ErrorCode.NON_EMPTY_GROUP, ErrorCode.COORDINATOR_NOT_AVAILABLE])
async def test_a_refused_deletion_is_retried_until_it_succeeds_and_logged_once(
    engine: OfflineEngine, kafka: Kafka, refusal: ErrorCode, caplog: pytest.LogCaptureFixture
) -> None:
    kafka.refusal = refusal
    async with running(engine, kafka):
        await engine.run(TERMINATE)
        await asyncio.sleep(2 * query_cleanup.WATCH_SECONDS)
        assert kafka.leftovers() == {GROUP}
        kafka.refusal = None
        await until(lambda: not kafka.leftovers())
    assert caplog.text.count("cleanup of a terminated query failed") == 1


async def test_an_outage_neither_fails_the_statement_nor_ends_the_cleanup(engine: OfflineEngine, kafka: Kafka) -> None:
    kafka.is_down = True
    async with running(engine, kafka):
        await engine.run(TERMINATE)
        await asyncio.sleep(2 * query_cleanup.WATCH_SECONDS)
        kafka.is_down = False
        await until(lambda: not kafka.leftovers())


async def test_what_a_late_request_creates_is_deleted_and_then_the_sweeps_end(
    engine: OfflineEngine, kafka: Kafka
) -> None:
    async with running(engine, kafka):
        await engine.run(TERMINATE)
        await until(lambda: kafka.listings >= 2)
        kafka.groups.add(GROUP)
        await kafka.create_topics([NewTopic(CHANGELOG, 1, 1)])
        await until(lambda: not kafka.leftovers())
        await asyncio.sleep(2 * query_cleanup.WATCH_SECONDS)
        listings = kafka.listings
        await asyncio.sleep(0.02)
        assert kafka.listings == listings


async def test_a_server_cleans_up_after_the_statement_of_another(engine: OfflineEngine, kafka: Kafka) -> None:
    async with running(engine, kafka):
        await run_on_another_server(engine, TERMINATE)
        await engine.queries.reconcile(engine.catalog)
        await until(lambda: not kafka.leftovers())


async def test_a_server_cleans_up_when_it_starts_and_keeps_what_belongs_to_others(
    engine: OfflineEngine, kafka: Kafka
) -> None:
    await run_on_another_server(engine, "CREATE STREAM `A_1-B` AS SELECT * FROM s;")
    await run_on_another_server(engine, TERMINATE)
    (similar,) = (f"q_{query.application}" for query in engine.catalog.queries.values())
    assert similar.startswith(f"{GROUP}-")
    groups = {similar, "q_CSAS_UNKNOWN_9"}
    topics = {f"{group}-store-changelog" for group in groups} | {f"{GROUP}-results"}
    kafka.groups |= groups
    await kafka.create_topics([NewTopic(name, 1, 1) for name in topics])
    async with running(engine, kafka):
        await until(lambda: GROUP not in kafka.groups)
    assert kafka.leftovers() == groups | topics
