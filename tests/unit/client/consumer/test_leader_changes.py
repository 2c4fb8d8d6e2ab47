"""A consumer gets each record once while leaders change, and loses only what a new leader has truncated (KIP-320)."""

from __future__ import annotations

import asyncio
from random import Random
from typing import Any

import pytest

from harness import scripted
from harness.seeds import several
from ottla.client import Consumer, TopicPartition
from ottla.wire.apis import ApiKey
from ottla.wire.messages.fetch_response import FetchResponse
from ottla.wire.messages.list_offsets_response import (
    ListOffsetsPartitionResponse,
    ListOffsetsResponse,
    ListOffsetsTopicResponse,
)
from ottla.wire.messages.offset_for_leader_epoch_response import (
    EpochEndOffset,
    OffsetForLeaderEpochResponse,
    OffsetForLeaderTopicResult,
)

pytestmark = pytest.mark.fast_clock

PARTITION = TopicPartition(scripted.TOPIC, 0)


class Leaders:
    """A log with leader epochs, whose broker answers after random delays. Each value is ``EPOCH:OFFSET``."""

    def __init__(self, cluster: scripted.ScriptedCluster, rng: Random) -> None:
        self.values: list[bytes] = []
        self._epochs: list[int] = []
        self._cluster = cluster
        self._rng = rng
        cluster.handlers[ApiKey.FETCH] = self._fetch
        cluster.handlers[ApiKey.LIST_OFFSETS] = self._start
        cluster.handlers[ApiKey.OFFSET_FOR_LEADER_EPOCH] = self._end_of_epoch

    def append(self, count: int) -> None:
        for _ in range(count):
            self._append(self._cluster.leader_epoch)

    def elect(self, *, truncate_to: int | None = None) -> None:
        cluster = self._cluster
        kept = self._epochs[:truncate_to]
        cluster.leader_epoch += 1
        cluster.log = b""
        cluster.end = 0
        self.values.clear()
        self._epochs = []
        for epoch in kept:
            self._append(epoch)

    def _append(self, epoch: int) -> None:
        self.values.append(b"%d:%d" % (epoch, self._cluster.end))
        self._epochs.append(epoch)
        self._cluster.append(self.values[-1], epoch=epoch)

    async def _fetch(self, node: int, request: Any) -> FetchResponse:
        await asyncio.sleep(self._rng.choice((0.0, 0.05)))
        response = self._cluster.fetch(node, request)
        response.session_id = 0
        return response

    def _start(self, _node: int, _request: Any) -> ListOffsetsResponse:
        start = ListOffsetsPartitionResponse(partition_index=0, offset=0, leader_epoch=0)
        return ListOffsetsResponse(topics=[ListOffsetsTopicResponse(name=scripted.TOPIC, partitions=[start])])

    async def _end_of_epoch(self, _node: int, request: Any) -> OffsetForLeaderEpochResponse:
        asked = request.topics[0].partitions[0].leader_epoch
        end = EpochEndOffset(partition=0, leader_epoch=asked, end_offset=sum(epoch <= asked for epoch in self._epochs))
        await asyncio.sleep(self._rng.choice((0.0, 0.2)))
        return OffsetForLeaderEpochResponse(topics=[OffsetForLeaderTopicResult(topic=scripted.TOPIC, partitions=[end])])


def consumer_of(cluster: scripted.ScriptedCluster) -> Consumer:
    return Consumer(cluster.bootstrap, topics=[scripted.TOPIC], auto_offset_reset="earliest", metadata_max_age_ms=100)


async def read(consumer: Consumer, count: int) -> list[bytes | None]:
    """Return the next values; fewer than ``count`` if no more arrive."""
    values: list[bytes | None] = []
    while len(values) < count and (records := await consumer.get_many(count - len(values), 2.0)):
        values += [record.value for record in records]
    return values


@pytest.mark.parametrize("seed", several(8))
async def test_clean_elections_skip_and_repeat_nothing(seed: int) -> None:
    rng = Random(seed)
    async with scripted.ScriptedCluster() as cluster:
        leaders = Leaders(cluster, rng)
        leaders.append(3)
        leaders.elect()
        leaders.append(3)
        seen: list[bytes | None] = []
        async with consumer_of(cluster) as consumer:
            for _ in range(8):
                consumer.pause(PARTITION)
                if rng.random() < 0.5:
                    leaders.elect()
                leaders.append(rng.randint(1, 3))
                await asyncio.sleep(rng.choice((0.0, 0.15)))
                consumer.resume(PARTITION)
                await asyncio.sleep(rng.choice((0.0, 0.3)))
                seen += await read(consumer, 1)
            seen += await read(consumer, len(leaders.values) - len(seen))
        assert seen == leaders.values


@pytest.mark.parametrize("handed_out", range(1, 6))
async def test_truncation_keeps_the_unread_records_before_it(handed_out: int) -> None:
    async with scripted.ScriptedCluster() as cluster:
        leaders = Leaders(cluster, Random(0))
        leaders.append(5)
        async with consumer_of(cluster) as consumer:
            assert await read(consumer, handed_out) == leaders.values[:handed_out]
            leaders.elect(truncate_to=3)
            leaders.append(1)
            await asyncio.sleep(1.0)
            expected = leaders.values[min(handed_out, 3) :]
            assert await read(consumer, len(expected)) == expected


@pytest.mark.parametrize("named_leader", [0, -1])
async def test_a_failover_is_followed_if_another_call_learns_of_it_first(named_leader: int) -> None:
    async with scripted.ScriptedCluster(2) as cluster:
        cluster.leader = 1
        leaders = Leaders(cluster, Random(0))
        leaders.append(1)
        async with Consumer(cluster.bootstrap, topics=[scripted.TOPIC], auto_offset_reset="earliest") as consumer:
            assert await read(consumer, 1) == [b"0:0"]
            await cluster.close(1)
            await asyncio.sleep(3.0)  # The pauses between the attempts to connect are long by then.
            cluster.leader = named_leader
            leaders.elect()
            await consumer._cluster.refresh([scripted.TOPIC])  # As `end_offsets` does when it fails.
            await asyncio.sleep(2.0)
            cluster.leader = 0
            leaders.append(1)
            assert await read(consumer, 1) == [b"1:1"]
