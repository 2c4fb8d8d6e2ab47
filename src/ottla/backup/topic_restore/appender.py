"""Append records to a partition at known offsets.

A ``Producer`` has several batches in flight, and continues after one has failed. That would leave a gap, which no
later run could fill. Here each batch is acknowledged before the next is sent. It is idempotent, so it can be repeated.
"""

from collections.abc import Iterable
from functools import partial
from typing import Final, NamedTuple

from ottla.backup.errors import BackupError
from ottla.backup.topic_restore.retries import leader_of, retried
from ottla.client._internal import Cluster
from ottla.model import TopicPartition
from ottla.records.batch import Codec
from ottla.records.builder import BatchBuilder, record_size_max
from ottla.records.reader import Record
from ottla.replication.durability import ACKS_ALL
from ottla.wire.apis import ApiKey
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.init_producer_id_request import InitProducerIdRequest
from ottla.wire.messages.produce_request import PartitionProduceData, ProduceRequest, TopicProduceData

BATCH_BYTES_MAX: Final = 512 * 1024
"""Half of the lowest ``segment.bytes``."""
PRODUCE_VERSION: Final = 12
"""The last version that names topics."""
TIMEOUT_MS: Final = 20_000
_SEQUENCES: Final = 2**31


class ProducerId(NamedTuple):
    id: int
    epoch: int


async def new_producer_id(cluster: Cluster, topic: str) -> ProducerId:
    async def ask() -> ProducerId:
        request = InitProducerIdRequest(transactional_id=None, transaction_timeout_ms=TIMEOUT_MS)
        response = await cluster.ask_any(ApiKey.INIT_PRODUCER_ID, request)
        if response.error_code:
            raise KafkaError(ErrorCode.of(response.error_code), f"cannot obtain a producer id to write {topic}")
        return ProducerId(response.producer_id, response.producer_epoch)

    return await retried(cluster, topic, ask)


def other_producer_error(partition: TopicPartition) -> BackupError:
    fix = f"stop it and delete {partition.topic}, or restore to a name that no program uses, with --as."
    return BackupError(f"another producer is writing to {partition}", fix)


class Appender:
    """Appends to a partition that ends at ``end_offset``. Methods raise ``BackupError`` and ``KafkaError``."""

    def __init__(
        self, cluster: Cluster, producer: ProducerId, partition: TopicPartition, *, end_offset: int, batch_bytes: int
    ) -> None:
        self._cluster = cluster
        self._producer = producer
        self._partition = partition
        self._end_offset = end_offset
        self._batch_bytes = min(batch_bytes, BATCH_BYTES_MAX)
        self._sequence = 0
        self._builder = BatchBuilder()

    async def append(self, records: Iterable[Record], codec: Codec) -> None:
        """Add records, and send the batches that become full. A larger record gets a batch of its own."""
        for _, timestamp, key, value, headers in records:
            if self._builder.estimated_size + record_size_max(key, value, headers) > self._batch_bytes:
                await self.flush()
            if not self._builder.count:
                self._builder = self._new_builder(codec)
            self._builder.append(timestamp, key, value, headers)

    async def flush(self) -> None:
        count = self._builder.count
        if not count:
            return
        send = partial(self._send, self._builder.build())
        if await retried(self._cluster, self._partition.topic, send) != self._end_offset:
            raise other_producer_error(self._partition)
        self._end_offset += count
        self._sequence = (self._sequence + count) % _SEQUENCES
        self._builder = BatchBuilder()

    def _new_builder(self, codec: Codec) -> BatchBuilder:
        producer = self._producer
        return BatchBuilder(
            codec=codec, producer_id=producer.id, producer_epoch=producer.epoch, base_sequence=self._sequence
        )

    async def _send(self, batch: bytes) -> int:
        """Return the offset that the batch has got."""
        peer = await leader_of(self._cluster, self._partition)
        data = PartitionProduceData(index=self._partition.partition, records=batch)
        topic = TopicProduceData(name=self._partition.topic, partition_data=[data])
        request = ProduceRequest(acks=ACKS_ALL, timeout_ms=TIMEOUT_MS, topic_data=[topic])
        response = await peer.request(ApiKey.PRODUCE, request, min(peer.version_of(ApiKey.PRODUCE), PRODUCE_VERSION))
        result = response.responses[0].partition_responses[0]
        if result.error_code:
            code = ErrorCode.of(result.error_code)
            raise KafkaError(code, f"{self._partition}: {result.error_message or code.description}")
        return int(result.base_offset)
