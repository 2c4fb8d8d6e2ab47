"""The rules that a log's configuration sets for appended batches."""

from collections.abc import Sequence
from typing import Final

from msgspec import Struct

from ottla.broker.replicas.partition_protocols import Marker
from ottla.config.log import LogConfig
from ottla.model import Uuid
from ottla.records.batch import BatchHeader, Codec, TimestampType
from ottla.records.compression import DECOMPRESSED_BYTES_MAX, CompressionLevels
from ottla.records.control import end_transaction_batch
from ottla.records.origin import Origin
from ottla.records.validate import ProduceRules, RecordError, RecordsRejected
from ottla.storage.log import Log
from ottla.transactions.postponed import PostponedBatches
from ottla.wire.errors import ErrorCode, KafkaError

type Headers = Sequence[tuple[int, BatchHeader]]
"""The position and the header of each batch in a buffer."""
MARKER_BYTES: Final = 78
"""The size of the batch that ends a transaction."""
REQUEST_READS_MAX: Final = 4000
REQUEST_READ_BYTES_MAX: Final = 64 * 1024 * 1024


class IndexReads(Struct):
    """The lookups and records that one request has read through key indexes, and their bytes.

    A Produce request is one step of the event loop, and may have any number of batches. After the limit, those with
    conditions get a retriable error.
    """

    count: int = 0
    size: int = 0

    @property
    def is_over_limit(self) -> bool:
        return self.count > REQUEST_READS_MAX or self.size > REQUEST_READ_BYTES_MAX


class OffsetConflict(RecordsRejected):
    """A condition of a batch does not hold at the end of the log. That is final once the end is committed.

    ``equal_offset`` is that of a stored record which may be an earlier attempt of one in the batch.
    """

    def __init__(self, errors: Sequence[RecordError], equal_offset: int | None) -> None:
        super().__init__(ErrorCode.INVALID_RECORD, errors[0].message, errors)
        self.equal_offset = equal_offset


def produce_rules(config: LogConfig, origin: Origin, decompressed_bytes_max: int) -> ProduceRules:
    """Return the rules for batches from ``origin``."""
    codec = config.compression_type
    if config.key_index:
        # The index of every replica has this limit. With a larger batch it would never be ready.
        decompressed_bytes_max = min(decompressed_bytes_max, DECOMPRESSED_BYTES_MAX)
    message_bytes_max = config.max_message_bytes
    if origin is Origin.COORDINATOR:
        # A transaction whose marker is refused would never end, not even after its records were refused too.
        message_bytes_max = max(message_bytes_max, MARKER_BYTES)
    return ProduceRules(
        origin=origin,
        max_message_bytes=message_bytes_max,
        decompressed_record_bytes_max=config.max_decompressed_message_bytes,
        segment_bytes=config.segment_bytes,
        timestamp_type=(
            TimestampType.LOG_APPEND_TIME
            if config.message_timestamp_type == "LogAppendTime"
            else TimestampType.CREATE_TIME
        ),
        timestamp_before_max_ms=config.message_timestamp_before_max_ms,
        timestamp_after_max_ms=config.message_timestamp_after_max_ms,
        compacted=config.compact,
        codec=None if codec == "producer" else Codec.NONE if codec == "uncompressed" else Codec[codec.upper()],
        levels=CompressionLevels(
            gzip=config.compression_gzip_level, lz4=config.compression_lz4_level, zstd=config.compression_zstd_level
        ),
        decompressed_bytes_max=decompressed_bytes_max,
    )


def marker_batch(marker: Marker, now_ms: int) -> memoryview:
    """Return the batch that ends a transaction, in memory in which it can get its offset."""
    batch = end_transaction_batch(
        marker.end, producer_id=marker.producer_id, producer_epoch=marker.producer_epoch, timestamp=now_ms
    )
    return memoryview(bytearray(batch))


def require_key_index(log: Log) -> None:
    """Raise ``KafkaError(INVALID_CONFIG)`` unless the log has a key index."""
    if log.key_index is None or not log.config.key_index:
        topic = log.topic_partition.topic
        raise KafkaError(ErrorCode.INVALID_CONFIG, f"The topic {topic} has no key index: set ottla.key.index=true")


def check_order(postponed: PostponedBatches, log: Log, topic_id: Uuid, header: BatchHeader) -> None:
    """Raise ``KafkaError`` for a producer's batch that would overtake a refused one."""
    for topic in (topic_id, log.topic_partition.topic):
        postponed.check((topic, log.topic_partition.partition), header, log.producers)


def record_refusal(
    postponed: PostponedBatches, log: Log, header: BatchHeader, error: KafkaError, *, by_leader: bool
) -> None:
    """Record that a producer's batch was not appended, for ``check_order``."""
    # CORRUPT_MESSAGE is retriable only for some clients, and the header of such a batch may be wrong.
    if error.retriable and error.code is not ErrorCode.CORRUPT_MESSAGE:
        log.producers.record_postponement(header)
        postponed.record(log.topic_partition, header, by_leader=by_leader)
    elif log.key_index is not None and log.producers.get(header.producer_id) is None:
        postponed.record_rejected(log.topic_partition, header)
    else:
        postponed.forget(log.topic_partition, header)
