"""Consumers read from followers in their own rack (KIP-392), and DeleteRecords waits for followers."""

import asyncio
from contextlib import asynccontextmanager

import pytest
from msgspec.structs import replace

from harness.replicas import FETCHES, TOPIC, TOPIC_ID, eventually, replicated
from ottla.broker.cluster.node_connections import NodeConnections
from ottla.broker.handlers.delete_records import DeleteRecordsHandler
from ottla.records.origin import Origin
from ottla.wire.apis import ApiKey
from ottla.wire.errors import ErrorCode
from ottla.wire.messages.delete_records_request import (
    DeleteRecordsPartition,
    DeleteRecordsRequest,
    DeleteRecordsTopic,
)
from ottla.wire.messages.fetch_request import FetchPartition, FetchRequest, FetchTopic

# So long a wait that a test fails if a follower learns something only at the end of it.
PATIENT = replace(FETCHES, fetch_wait_ms_max=8000)
IN_RACK = replace(PATIENT, reads_in_rack=True)


def append(broker, batch):
    return broker.partition.append(batch, origin=Origin.CLIENT, required_acks=-1, now_ms=broker.clock.now_ms())


@asynccontextmanager
async def consumer(rack):
    """A function that fetches from a broker as a consumer does."""
    connections = NodeConnections("consumer")

    async def fetch(broker, offset=0, epoch=-1, wait_ms=0):
        part = FetchPartition(partition=0, current_leader_epoch=epoch, fetch_offset=offset, partition_max_bytes=1 << 20)
        request = FetchRequest(
            max_wait_ms=wait_ms,
            min_bytes=1,
            max_bytes=1 << 20,
            rack_id=rack,
            topics=[FetchTopic(topic_id=TOPIC_ID, partitions=[part])],
        )
        address = "127.0.0.1", broker.listener.port
        response = await connections.request(address, ApiKey.FETCH, request, seconds=10)
        return response.responses[0].partitions[0]

    try:
        yield fetch
    finally:
        connections.close()


async def test_a_consumer_is_sent_to_the_follower_in_its_rack(tmp_path, make_batch):
    async with replicated(tmp_path, brokers=3, config=IN_RACK) as replicas, consumer("rack-3") as fetch:
        replicas.decide(leader=1)
        append(replicas[1], make_batch(b"a"))
        await replicas.settled(seconds=4)
        answer = await fetch(replicas[1])
        assert (answer.error_code, answer.preferred_read_replica, len(answer.records or b"")) == (0, 3, 0)
        answer = await fetch(replicas[3])
        assert (answer.error_code, answer.preferred_read_replica, answer.high_watermark) == (0, -1, 1)
        assert bytes(answer.records) == replicas[1].stored
        waiting = asyncio.create_task(fetch(replicas[3], offset=1, wait_ms=8000))
        append(replicas[1], make_batch(b"b"))
        async with asyncio.timeout(4):
            assert (await waiting).records, "the follower learns the high watermark at once"


async def test_the_leader_serves_consumers_that_no_follower_is_nearer_to(tmp_path, make_batch):
    async with replicated(tmp_path, brokers=3, config=IN_RACK) as replicas:
        replicas.decide(leader=1, isr=(1, 2))
        append(replicas[1], make_batch(b"a"))
        await replicas.settled(1, 2)
        for rack in ("rack-1", "rack-3", "elsewhere", ""):
            async with consumer(rack) as fetch:
                answer = await fetch(replicas[1])
                assert (answer.preferred_read_replica, bool(answer.records)) == (-1, True), rack


async def test_a_follower_refuses_what_it_does_not_have(tmp_path, make_batch):
    async with replicated(tmp_path) as replicas, consumer("") as fetch:
        replicas.decide(leader=1)
        append(replicas[1], make_batch(b"a"))
        await replicas.settled()
        assert (await fetch(replicas[1])).preferred_read_replica == -1
        assert (await fetch(replicas[2], offset=2)).error_code == ErrorCode.OFFSET_OUT_OF_RANGE
        assert (await fetch(replicas[2], epoch=5)).error_code == ErrorCode.UNKNOWN_LEADER_EPOCH


def deletion(offset, timeout_ms=5000):
    partition = DeleteRecordsPartition(partition_index=0, offset=offset)
    return DeleteRecordsRequest(topics=[DeleteRecordsTopic(name=TOPIC, partitions=[partition])], timeout_ms=timeout_ms)


async def delete(broker, request):
    async def checkpoint():
        pass

    handler = DeleteRecordsHandler(partitions=broker.partitions, checkpoint=checkpoint)
    return (await handler.handle(None, request)).topics[0].partitions[0]


async def test_records_are_deleted_when_all_live_replicas_have_done_it(tmp_path, make_batch):
    async with replicated(tmp_path, brokers=3, config=PATIENT) as replicas:
        replicas.decide(leader=1)
        for _ in range(4):
            append(replicas[1], make_batch(b"a"))
        await eventually(lambda: replicas[1].partition.high_watermark == 4)
        async with asyncio.timeout(4):
            result = await delete(replicas[1], deletion(3))
        assert (result.error_code, result.low_watermark) == (0, 3)
        assert [replicas[number].partition.log.log_start_offset for number in (1, 2, 3)] == [3, 3, 3]


@pytest.mark.parametrize("event", ["nothing", "fenced", "new leader"])
async def test_a_follower_that_is_gone_holds_up_a_deletion(tmp_path, make_batch, event):
    async with replicated(tmp_path, config=FETCHES) as replicas:
        replicas.decide(leader=1)
        append(replicas[1], make_batch(b"a"))
        await replicas.settled()
        await replicas[2].fetchers.stop()
        deleting = asyncio.create_task(delete(replicas[1], deletion(1, 300 if event == "nothing" else 8000)))
        await asyncio.sleep(0.05)
        assert not deleting.done()
        if event == "fenced":
            await replicas.lose(2)
            replicas[1].partition.check_followers(replicas[1].clock.now_ms())
        elif event == "new leader":
            replicas.decide(leader=2, told=(1,))
        async with asyncio.timeout(4):
            result = await deleting
        expected = {"nothing": ErrorCode.REQUEST_TIMED_OUT, "fenced": 0, "new leader": ErrorCode.NOT_LEADER_OR_FOLLOWER}
        assert result.error_code == expected[event]
