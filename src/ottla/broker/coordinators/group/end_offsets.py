"""Find the high watermarks and log start offsets of partitions at their leaders, for the lag of share groups."""

import asyncio
from collections.abc import Iterable, Sequence
from typing import Final

from msgspec import Struct

from ottla.broker.cluster.broker_channel import BrokerChannel
from ottla.broker.replicas.hosted_partitions import FLUSH_SECONDS, Partitions, flushes_of
from ottla.broker.replicas.isolation import Isolation
from ottla.model import TopicPartition
from ottla.wire.apis import ApiKey
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.list_offsets_request import ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic
from ottla.wire.messages.list_offsets_response import ListOffsetsResponse

LATEST: Final = -1
EARLIEST: Final = -2
_CONSUMER: Final = -1

type Ends = dict[TopicPartition, int | KafkaError]


class EndOffsets(Struct, frozen=True, kw_only=True):
    """Reads this broker's partitions, and sends ListOffsets to the other leaders."""

    node_id: int
    partitions: Partitions
    brokers: BrokerChannel

    async def look_up(self, wanted: Iterable[TopicPartition], end: int = LATEST) -> Ends:
        """Return the ``LATEST`` or ``EARLIEST`` offset of each partition, or the reason why it is unknown."""
        ends: Ends = dict.fromkeys(wanted, KafkaError(ErrorCode.LEADER_NOT_AVAILABLE))
        by_leader: dict[int, list[TopicPartition]] = {}
        for key in ends:
            topic = self.partitions.image.topics.get(key.topic)
            if topic is not None and key.partition < len(topic.partitions):
                by_leader.setdefault(topic.partitions[key.partition].leader, []).append(key)
        look_ups = (
            self._local(keys, end) if leader == self.node_id else self._remote(leader, keys, end)
            for leader, keys in by_leader.items()
        )
        for found in await asyncio.gather(*look_ups):
            ends.update(found)
        return ends

    async def _local(self, keys: Sequence[TopicPartition], end: int) -> Ends:
        await flushes_of(self.partitions.flushing(keys), FLUSH_SECONDS)
        ends: Ends = {}
        for key in keys:
            try:
                partition = self.partitions.get(*key)
                leadership = partition.require_serving()
                if end == EARLIEST:
                    ends[key] = partition.log.log_start_offset
                elif leadership.end_is_known:
                    ends[key] = partition.upper_bound(Isolation.HIGH_WATERMARK)
            except KafkaError as error:
                ends[key] = error
        return ends

    async def _remote(self, leader: int, keys: Sequence[TopicPartition], end: int) -> Ends:
        topics = {name: ListOffsetsTopic(name=name) for name, _ in keys}
        for name, index in keys:
            topics[name].partitions.append(ListOffsetsPartition(partition_index=index, timestamp=end))
        request = ListOffsetsRequest(replica_id=_CONSUMER, topics=list(topics.values()))
        try:
            response: ListOffsetsResponse = await self.brokers.request(leader, ApiKey.LIST_OFFSETS, request)
        except (ConnectionError, KafkaError) as error:
            return dict.fromkeys(keys, KafkaError(ErrorCode.LEADER_NOT_AVAILABLE, str(error)))
        ends: Ends = {}
        for topic in response.topics:
            for found in topic.partitions:
                key = TopicPartition(topic.name, found.partition_index)
                ends[key] = KafkaError(ErrorCode.of(found.error_code)) if found.error_code else found.offset
        return ends
