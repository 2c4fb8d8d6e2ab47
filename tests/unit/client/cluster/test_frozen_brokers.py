"""A broker that keeps its connections open and answers nothing: clients leave it when the cluster has fenced it.

No request and no attempt to connect times out within a test, so a client that waits for a timeout fails it.
"""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any

import pytest

from harness.scripted import TOPIC, TOPIC_ID, ScriptedCluster
from ottla.client import Admin, Consumer, Producer, TopicPartition
from ottla.client._cluster import cluster as cluster_module
from ottla.client._cluster import failure_detector
from ottla.client._cluster.cluster import Cluster
from ottla.client._cluster.coordinator_lookup import CoordinatorKind, CoordinatorLink
from ottla.client._consumer.broker_fetcher import FETCH_CONNECTION
from ottla.net.peer import PeerLimits, PeerTimeout
from ottla.wire.apis import ApiKey
from ottla.wire.messages.create_topics_request import CreateTopicsRequest
from ottla.wire.messages.create_topics_response import CreateTopicsResponse
from ottla.wire.messages.init_producer_id_response import InitProducerIdResponse
from ottla.wire.messages.offset_commit_request import OffsetCommitRequest
from ottla.wire.messages.offset_commit_response import OffsetCommitResponse
from ottla.wire.messages.produce_response import PartitionProduceResponse, ProduceResponse, TopicProduceResponse

PARTITION = TopicPartition(TOPIC, 0)
TEST_SECONDS = 8
PATIENT = PeerLimits(connect_seconds=600, request_seconds=600)


@pytest.fixture(autouse=True)
def _short_silence(monkeypatch: pytest.MonkeyPatch) -> None:
    for module in (failure_detector, cluster_module):
        monkeypatch.setattr(module, "SILENCE_SECONDS", 0.03)


def run(main: Callable[[ScriptedCluster], Awaitable[None]]) -> None:
    async def limited() -> None:
        async with asyncio.timeout(TEST_SECONDS), ScriptedCluster(nodes=3) as brokers:
            brokers.answer_seconds = 0
            brokers.handlers[ApiKey.PRODUCE] = acknowledge
            brokers.handlers[ApiKey.INIT_PRODUCER_ID] = lambda *_: InitProducerIdResponse(producer_id=7)
            brokers.handlers[ApiKey.OFFSET_COMMIT] = lambda *_: OffsetCommitResponse()
            await main(brokers)

    asyncio.run(limited())


def acknowledge(_node: int, _request: Any) -> ProduceResponse:
    results = [PartitionProduceResponse(index=0, base_offset=0)]
    return ProduceResponse(responses=[TopicProduceResponse(topic_id=TOPIC_ID, partition_responses=results)])


def fence_first_broker(brokers: ScriptedCluster) -> None:
    brokers.brokers.remove(0)
    brokers.leader = brokers.coordinator = 1
    brokers.leader_epoch += 1


async def until(condition: Callable[[], object]) -> None:
    while not condition():
        await asyncio.sleep(0.005)


async def probed(brokers: ScriptedCluster, times: int) -> None:
    """Wait until the brokers that answer have had so many more metadata requests."""

    def count() -> int:
        return sum(len(brokers.asked(ApiKey.METADATA, node)) for node in range(3) if node not in brokers.frozen)

    wanted = count() + times
    await until(lambda: count() >= wanted)


def batches(brokers: ScriptedCluster, node: int) -> list[bytes]:
    requests = brokers.asked(ApiKey.PRODUCE, node)
    return [bytes(request.topic_data[0].partition_data[0].records) for request in requests]


def test_an_idempotent_producer_sends_the_same_batches_to_the_new_leader_in_order() -> None:
    async def main(brokers: ScriptedCluster) -> None:
        async with Producer(brokers.bootstrap, linger_ms=0) as producer:
            await producer.send(TOPIC, b"acknowledged")
            brokers.frozen.add(0)
            receipts = []
            for number in range(3):
                receipts.append(await producer.send_soon(TOPIC, b"%d" % number))
                await until(lambda: len(batches(brokers, 0)) == 1 + len(receipts))
            fence_first_broker(brokers)
            for receipt in receipts:
                await receipt
        assert batches(brokers, 1) == batches(brokers, 0)[1:]

    run(main)


def test_a_producer_without_acknowledgements_finds_the_new_leader() -> None:
    async def main(brokers: ScriptedCluster) -> None:
        brokers.handlers[ApiKey.PRODUCE] = lambda *_: None
        async with Producer(brokers.bootstrap, acks=0, linger_ms=0) as producer:
            await producer.send(TOPIC, b"x")
            brokers.frozen.add(0)
            fence_first_broker(brokers)
            while not batches(brokers, 1):
                await producer.send(TOPIC, b"x")
                await asyncio.sleep(0.005)

    run(main)


def test_a_consumer_fetches_from_the_new_leader() -> None:
    async def main(brokers: ScriptedCluster) -> None:
        brokers.versions[ApiKey.OFFSET_FOR_LEADER_EPOCH] = 0
        brokers.answer_seconds = 0.005
        brokers.append(b"before")
        async with Consumer(brokers.bootstrap, auto_offset_reset="earliest") as consumer:
            await consumer.assign([PARTITION])
            records = aiter(consumer)
            assert (await anext(records)).value == b"before"
            brokers.frozen.add(0)
            fence_first_broker(brokers)
            brokers.append(b"after")
            assert (await anext(records)).value == b"after"

    run(main)


@pytest.mark.parametrize(("min_bytes", "wait_ms"), [(1, 60_500), (2, 500)])
def test_a_broker_that_holds_an_extended_fetch_is_not_silent(
    min_bytes: int, wait_ms: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("ottla.runtime.futures.SLACK", 0)

    async def main(brokers: ScriptedCluster) -> None:
        brokers.handlers[ApiKey.FETCH] = lambda *_: asyncio.Event().wait()
        async with Consumer(brokers.bootstrap, fetch_min_bytes=min_bytes) as consumer:
            consumer._fetcher.extend_wait(60_000)
            await consumer.assign([PARTITION])
            await until(lambda: brokers.asked(ApiKey.FETCH, 0))
            peer = await consumer._cluster.peer(0, connection=FETCH_CONNECTION)
            assert (brokers.asked(ApiKey.FETCH, 0)[0].max_wait_ms, peer.silent_for(0)) == (wait_ms, wait_ms == 500)

    run(main)


def test_an_admin_client_asks_the_new_leader() -> None:
    async def main(brokers: ScriptedCluster) -> None:
        brokers.append(b"a", b"b")
        async with Admin(brokers.bootstrap) as admin:
            brokers.frozen.add(0)
            offsets = asyncio.create_task(admin.list_offsets({PARTITION: "latest"}))
            await until(lambda: brokers.asked(ApiKey.LIST_OFFSETS, 0))
            fence_first_broker(brokers)
            assert (await offsets)[PARTITION].offset == 2

    run(main)


@pytest.mark.parametrize("kind", [CoordinatorKind.GROUP, CoordinatorKind.TRANSACTION])
def test_a_request_follows_its_coordinator(kind: CoordinatorKind) -> None:
    async def main(brokers: ScriptedCluster) -> None:
        async with Cluster(brokers.bootstrap, limits=PATIENT) as cluster:
            brokers.frozen.add(0)
            link = CoordinatorLink(cluster, kind, "key")
            answer = asyncio.create_task(
                link.ask(ApiKey.OFFSET_COMMIT, OffsetCommitRequest(), lambda _: 0, seconds=600)
            )
            await until(lambda: brokers.asked(ApiKey.OFFSET_COMMIT, 0))
            fence_first_broker(brokers)
            await answer
            assert link.node_id == 1

    run(main)


def test_an_attempt_to_connect_ends_when_the_broker_is_fenced() -> None:
    async def main(brokers: ScriptedCluster) -> None:
        async with Cluster(f"127.0.0.1:{brokers.ports[1]}", limits=PATIENT) as cluster:
            brokers.frozen.add(0)
            fence_first_broker(brokers)
            with pytest.raises(PeerTimeout, match="does not answer, and the cluster no longer lists it"):
                await cluster.peer(0)
            assert sorted(cluster.brokers) == [1, 2]

    run(main)


@pytest.mark.parametrize("witness", [1, 2])
def test_a_second_frozen_broker_does_not_hide_the_fencing(witness: int) -> None:
    async def main(brokers: ScriptedCluster) -> None:
        async with Cluster(brokers.bootstrap, limits=PATIENT) as cluster:
            peer = await cluster.peer(0)
            brokers.frozen = {0, 1, 2} - {witness}
            fence_first_broker(brokers)
            with pytest.raises(PeerTimeout):
                await peer.request(ApiKey.OFFSET_COMMIT, OffsetCommitRequest())

    run(main)


@pytest.mark.parametrize("advertised", [True, False])
def test_a_slow_broker_keeps_its_request_and_a_change_is_sent_once(advertised: bool) -> None:
    """Without ``advertised`` the client uses a bootstrap address that the metadata never lists."""

    async def main(brokers: ScriptedCluster) -> None:
        async def create_slowly(_node: int, _request: Any) -> CreateTopicsResponse:
            await probed(brokers, times=3)
            return CreateTopicsResponse()

        brokers.handlers[ApiKey.CREATE_TOPICS] = create_slowly
        brokers.brokers = [0, 1, 2] if advertised else [1, 2]
        async with Cluster(brokers.bootstrap, limits=PATIENT) as cluster:
            # A silent broker keeps the probes going.
            brokers.frozen.add(2)
            silent = asyncio.create_task(cluster.peer(2))
            await cluster.ask_any(ApiKey.CREATE_TOPICS, CreateTopicsRequest())
            silent.cancel()
        assert len(brokers.asked(ApiKey.CREATE_TOPICS)) == 1

    run(main)


def test_metadata_comes_from_another_broker_before_the_frozen_one_is_fenced() -> None:
    async def main(brokers: ScriptedCluster) -> None:
        async with Cluster(brokers.bootstrap, limits=PATIENT) as cluster:
            brokers.frozen.add(0)
            assert (await cluster.topic(TOPIC)).topic_id == TOPIC_ID

    run(main)


def test_a_start_does_not_wait_for_a_frozen_bootstrap_address() -> None:
    async def main(brokers: ScriptedCluster) -> None:
        brokers.frozen.add(0)
        async with Cluster([f"127.0.0.1:{port}" for port in brokers.ports], limits=PATIENT) as cluster:
            assert cluster.cluster_id == "scripted"

    run(main)
