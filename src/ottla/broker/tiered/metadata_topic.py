"""Read and write ``__remote_log_metadata``, in this process or at the broker that leads the partition.

The topic is read on demand, and only the partitions that this broker needs. After ``sync`` a catalog has every record
that was committed when the call began.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterator, Sequence
from typing import Any, Final

from msgspec import Struct, field

from ottla.broker.cluster.broker_channel import BrokerChannel
from ottla.broker.replicas.hosted_partitions import Partitions
from ottla.broker.replicas.isolation import Isolation
from ottla.broker.replicas.partition import Partition
from ottla.metadata.image import TopicImage
from ottla.model import TopicIdPartition, Uuid
from ottla.model.internal_topics import REMOTE_LOG_METADATA
from ottla.records.batch import iter_headers
from ottla.records.builder import build_batch
from ottla.records.reader import read_records
from ottla.records.validate import Origin
from ottla.replication.durability import ACKS_ALL
from ottla.runtime.clock import Clock
from ottla.runtime.logging import get_logger
from ottla.tiering.catalog import CLAIMS_PARTITION, RemoteCatalog, metadata_partition
from ottla.tiering.remote_log import RemoteLog
from ottla.wire import DecodeError
from ottla.wire.apis import ApiKey
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.fetch_request import FetchPartition, FetchRequest, FetchTopic
from ottla.wire.messages.list_offsets_request import ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic
from ottla.wire.messages.metadata_request import MetadataRequest
from ottla.wire.messages.produce_request import PartitionProduceData, ProduceRequest, TopicProduceData

log = get_logger(__name__)

READ_BYTES: Final = 64 * 1024
"""Applying this much takes a few milliseconds, after which other callbacks run."""
WRITE_TIMEOUT_MS: Final = 10_000
LATEST, EARLIEST = -1, -2


class _Replay(Struct, kw_only=True):
    catalog: RemoteCatalog = field(default_factory=RemoteCatalog)
    next_offset: int | None = None
    lock: asyncio.Lock = field(default_factory=asyncio.Lock)


class MetadataTopic:
    """The coroutines raise ``KafkaError`` and ``OSError``. A write that fails may still take effect."""

    def __init__(
        self,
        *,
        node_id: int,
        partitions: Partitions,
        brokers: BrokerChannel,
        create: Callable[[str], Awaitable[None]],
        clock: Clock,
    ) -> None:
        self._node_id = node_id
        self._partitions = partitions
        self._brokers = brokers
        self._create = create
        self._clock = clock
        self._replays: dict[tuple[Uuid, int], _Replay] = {}
        self._peer_epochs: dict[int, int] = {}
        """The registration with which each broker was found to be of this cluster."""
        self.segment_writes = 0
        """The number of calls of ``write`` that have succeeded."""

    @property
    def topic(self) -> TopicImage | None:
        return self._partitions.image.topics.get(REMOTE_LOG_METADATA)

    def get(self, partition: TopicIdPartition) -> RemoteLog:
        """Return the remote log of a partition as far as it has been read. It is valid until the next ``await``."""
        topic = self.topic
        if topic is None:
            return RemoteLog()
        return self.catalog(topic, metadata_partition(partition, len(topic.partitions))).get(partition)

    def catalog(self, topic: TopicImage, index: int) -> RemoteCatalog:
        return self._replay(topic, index).catalog

    async def locate(self, partition: TopicIdPartition) -> tuple[TopicImage, int]:
        """Return the metadata topic, and its partition for ``partition``. Create the topic if it does not exist."""
        if self.topic is None:
            await self._create(REMOTE_LOG_METADATA)
        topic = self.topic
        if topic is None:
            raise KafkaError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"{REMOTE_LOG_METADATA} is being created")
        return topic, metadata_partition(partition, len(topic.partitions))

    async def current(self, partition: TopicIdPartition) -> RemoteLog:
        """Return the remote log of a partition with all committed records. It is valid until the next ``await``."""
        topic, index = await self.locate(partition)
        return (await self.sync(topic, index)).get(partition)

    async def write(self, partition: TopicIdPartition, values: Sequence[bytes]) -> RemoteLog:
        """Commit records about a partition, and return its remote log after them."""
        topic, index = await self.locate(partition)
        await self._append(topic, index, values)
        self.segment_writes += 1
        return (await self.sync(topic, index)).get(partition)

    async def write_claims(self, topic: TopicImage, values: Sequence[bytes]) -> None:
        """Commit records about the ownership of the bucket, and apply them."""
        await self._append(topic, CLAIMS_PARTITION, values)
        await self.sync(topic, CLAIMS_PARTITION)

    async def _append(self, topic: TopicImage, index: int, values: Sequence[bytes]) -> None:
        now_ms = self._clock.now_ms()
        batch = build_batch((now_ms, None, value) for value in values)
        if (led := self.led(index)) is not None:
            records = memoryview(bytearray(batch))
            appended = led.append(records, origin=Origin.CLIENT, required_acks=ACKS_ALL, now_ms=now_ms)
            if (acknowledged := led.wait_acknowledged(appended.last_offset)) is not None:
                async with asyncio.timeout(WRITE_TIMEOUT_MS / 1000):
                    await acknowledged
        else:
            data = [PartitionProduceData(index=index, records=batch)]
            topics = [TopicProduceData(name=topic.name, topic_id=topic.topic_id, partition_data=data)]
            request = ProduceRequest(acks=ACKS_ALL, timeout_ms=WRITE_TIMEOUT_MS, topic_data=topics)
            _checked((await self._ask(index, ApiKey.PRODUCE, request)).responses[0].partition_responses[0], index)

    async def sync(self, topic: TopicImage, index: int) -> RemoteCatalog:
        """Apply the committed records of one partition of the metadata topic, and return its catalog."""
        replay = self._replay(topic, index)
        end = await self._offset(index, LATEST)
        async with replay.lock:
            if replay.next_offset is None:
                replay.next_offset = await self._offset(index, EARLIEST)
            while replay.next_offset < end:
                before = replay.next_offset
                for offset, value in _values(await self._read(topic, index, before)):
                    if offset >= replay.next_offset:
                        _apply(replay.catalog, value, index, offset)
                        replay.next_offset = offset + 1
                if replay.next_offset == before:
                    raise KafkaError(ErrorCode.OFFSET_NOT_AVAILABLE, f"{topic.name}-{index} has a new leader")
                await asyncio.sleep(0)
        return replay.catalog

    def led(self, index: int) -> Partition | None:
        """Return a partition of the metadata topic if this broker leads it."""
        try:
            partition = self._partitions.get(REMOTE_LOG_METADATA, index)
        except KafkaError:
            return None
        return partition if partition.is_leader else None

    def _replay(self, topic: TopicImage, index: int) -> _Replay:
        key = topic.topic_id, index
        if key not in self._replays:
            self._replays[key] = _Replay()
        return self._replays[key]

    async def _offset(self, index: int, timestamp: int) -> int:
        if (led := self.led(index)) is not None:
            if not led.require_leader().end_is_known:
                raise KafkaError(ErrorCode.OFFSET_NOT_AVAILABLE, f"{led.topic_partition} has a new leader")
            return led.high_watermark if timestamp == LATEST else led.log.log_start_offset
        wanted = ListOffsetsPartition(partition_index=index, timestamp=timestamp)
        request = ListOffsetsRequest(
            replica_id=-1, topics=[ListOffsetsTopic(name=REMOTE_LOG_METADATA, partitions=[wanted])]
        )
        response = await self._ask(index, ApiKey.LIST_OFFSETS, request)
        return int(_checked(response.topics[0].partitions[0], index).offset)

    async def _read(self, topic: TopicImage, index: int, offset: int) -> bytes:
        if (led := self.led(index)) is not None:
            region = led.read(offset, READ_BYTES, isolation=Isolation.HIGH_WATERMARK, at_least_one=True)
            return b"" if region is None else region.pread()
        wanted = FetchPartition(partition=index, fetch_offset=offset, partition_max_bytes=READ_BYTES)
        request = FetchRequest(topics=[FetchTopic(topic=topic.name, topic_id=topic.topic_id, partitions=[wanted])])
        response = _checked(await self._ask(index, ApiKey.FETCH, request), index)
        return bytes(_checked(response.responses[0].partitions[0], index).records or b"")

    async def _ask(self, index: int, api_key: ApiKey, request: Any) -> Any:
        image = self._partitions.image.partition(REMOTE_LOG_METADATA, index)
        if image is None or image.leader < 0:
            raise KafkaError(ErrorCode.LEADER_NOT_AVAILABLE, f"{REMOTE_LOG_METADATA}-{index} has no leader")
        await self._require_same_cluster(image.leader)
        return await self._brokers.request(image.leader, api_key, request)

    async def _require_same_cluster(self, peer_id: int) -> None:
        """Raise unless a broker knows this one at its address.

        A copy of a cluster has the addresses of the original's brokers until its own have registered. It must not take
        their records for its own, or add any.
        """
        brokers = self._partitions.image.brokers
        if peer_id not in brokers or self._peer_epochs.get(peer_id) == brokers[peer_id].epoch:
            return
        response = await self._brokers.request(peer_id, ApiKey.METADATA, MetadataRequest(topics=[]))
        known = {(broker.host, broker.port) for broker in response.brokers if broker.node_id == self._node_id}
        own = brokers.get(self._node_id)
        if own is None or known.isdisjoint((endpoint.host, endpoint.port) for endpoint in own.endpoints):
            raise KafkaError(ErrorCode.BROKER_NOT_AVAILABLE, f"broker {peer_id} does not know this broker's address")
        self._peer_epochs[peer_id] = brokers[peer_id].epoch


def _checked(result: Any, index: int) -> Any:
    if result.error_code:
        raise KafkaError(ErrorCode.of(result.error_code), f"the leader of {REMOTE_LOG_METADATA}-{index} refuses")
    return result


def _values(batches: bytes) -> Iterator[tuple[int, bytes]]:
    for position, header in iter_headers(batches, partial_tail=True):
        for record in read_records(batches[position : position + header.size]):
            yield record.offset, record.value or b""


def _apply(catalog: RemoteCatalog, value: bytes, index: int, offset: int) -> None:
    try:
        catalog.apply(value)
    except DecodeError as error:
        # A client has written it, and it must not stop tiered storage permanently.
        log.warning("record skipped", partition=f"{REMOTE_LOG_METADATA}-{index}", offset=offset, reason=error)
