"""FetchByKey (20300), version 0: the committed records of one key, from the key index. Only Ottla has this API.

Behaviour:
- Only the leader answers. A topic without ``ottla.key.index`` gets INVALID_CONFIG.
- OFFSET_NOT_AVAILABLE is the answer while the index is being built, and until a new leader's high watermark has caught
  up. So a history never lacks an acknowledged record.
- The request waits up to ``max_wait_ms`` for pending records of the key (``keys.history``), and then names the first in
  ``pending_offset``. It ignores those that were appended after its arrival, because a busy key always has one.
- An erased key begins with the erasure's tombstone. A read that continues from an earlier offset gets that tombstone
  even after its removal.
- A response is limited in size and in work. ``next_offset`` continues it.
"""

import asyncio
from collections.abc import Awaitable
from contextlib import suppress
from typing import Final

from msgspec import Struct, field

from ottla.broker.metrics.counters import BrokerCounters
from ottla.broker.replicas.append_rules import require_key_index
from ottla.broker.replicas.hosted_partitions import Partitions
from ottla.broker.replicas.indexed_log import IndexedLog
from ottla.broker.replicas.partition import Partition
from ottla.broker.server.request_context import RequestContext
from ottla.keys.history import PageReader, is_pending
from ottla.keys.keyed_log import Hit
from ottla.records.batch import BatchHeader
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.fetch_by_key_request import FetchByKeyRequest, KeyPartition
from ottla.wire.messages.fetch_by_key_response import FetchByKeyResponse, KeyPartitionData, KeyRecord, KeyRecordHeader

NO_OFFSET: Final = -1
WAIT_MS_MAX: Final = 30_000


class PartitionRead(Struct, frozen=True, kw_only=True):
    """The answer for one partition, and the batch that the request may wait for."""

    data: KeyPartitionData
    size: int = 0
    pending: tuple[Partition, BatchHeader] | None = None


class FetchByKeyHandler(Struct, frozen=True, kw_only=True):
    """``bytes_max`` is the broker's ``fetch.max.bytes``."""

    partitions: Partitions
    bytes_max: int
    counters: BrokerCounters = field(default_factory=BrokerCounters)

    def handle(
        self, _context: RequestContext, request: FetchByKeyRequest
    ) -> FetchByKeyResponse | Awaitable[FetchByKeyResponse]:
        arrival_ends: dict[Partition, int] = {}
        reads = self._read_all(request, arrival_ends)
        if request.max_wait_ms > 0 and any(read.pending for read in reads):
            return self._answer_later(request, arrival_ends, reads)
        return self._answer(request, reads)

    async def _answer_later(
        self, request: FetchByKeyRequest, arrival_ends: dict[Partition, int], reads: list[PartitionRead]
    ) -> FetchByKeyResponse:
        with suppress(TimeoutError):
            async with asyncio.timeout(min(request.max_wait_ms, WAIT_MS_MAX) / 1000):
                while pending := [read.pending for read in reads if read.pending]:
                    for partition, batch in pending:
                        await wait_decided(partition, batch)
                    reads = self._read_all(request, arrival_ends)
        return self._answer(request, reads)

    def _answer(self, request: FetchByKeyRequest, reads: list[PartitionRead]) -> FetchByKeyResponse:
        for read in reads:
            self.counters.record_fetch(request.topic, read.size, failed=read.data.error_code != 0, from_follower=False)
        return FetchByKeyResponse(partitions=[read.data for read in reads])

    def _read_all(self, request: FetchByKeyRequest, arrival_ends: dict[Partition, int]) -> list[PartitionRead]:
        """Read each partition. The first call notes their log end offsets in ``arrival_ends``."""
        reader = PageReader(request.key, min(request.max_bytes, self.bytes_max))
        reads = []
        for wanted in request.partitions:
            data = KeyPartitionData(partition_index=wanted.partition_index)
            try:
                partition = self.partitions.get(request.topic, wanted.partition_index)
                partition.check_leader_epoch(wanted.current_leader_epoch)
                arrival_end = arrival_ends.setdefault(partition, partition.log.log_end_offset)
                reads.append(read_page(partition, wanted, reader, data, arrival_end, latest_only=request.latest_only))
            except KafkaError as error:
                data.error_code = error.code
                data.error_message = error.message
                reads.append(PartitionRead(data=data))
        return reads


def read_page(
    partition: Partition,
    wanted: KeyPartition,
    reader: PageReader,
    data: KeyPartitionData,
    arrival_end: int,
    *,
    latest_only: bool,
) -> PartitionRead:
    """Fill in ``data``. Raises ``KafkaError``; with OFFSET_OUT_OF_RANGE, ``data`` has the log start offset."""
    log = readable_log(partition)
    config = partition.log.config
    data.topic_id = partition.topic_id
    data.partition_count = partition.partition_count()
    data.log_start_offset = log.start_offset
    data.high_watermark = partition.high_watermark
    data.compacts = config.compact or log.was_compacted(NO_OFFSET if latest_only else wanted.from_offset)
    data.expires = any(limit >= 0 for limit in config.retention)
    if wanted.from_offset < NO_OFFSET:
        raise KafkaError(ErrorCode.INVALID_REQUEST, f"from_offset is an offset or -1, not {wanted.from_offset}")
    read = reader.latest if latest_only else reader.history
    page = read(log, partition.high_watermark, None if wanted.from_offset == NO_OFFSET else wanted.from_offset)
    data.records = [key_record(hit) for hit in page.hits]
    if page.next_offset is not None:
        data.next_offset = page.next_offset
    if page.pending is None or page.pending.record.offset >= arrival_end:
        return PartitionRead(data=data, size=page.size)
    data.pending_offset = page.pending.record.offset
    partition.hurry_flush()
    return PartitionRead(data=data, size=page.size, pending=(partition, page.pending.batch))


def readable_log(partition: Partition) -> IndexedLog:
    """Return the log of a leader that knows all acknowledged records. Raises ``KafkaError``."""
    ledger = partition.require_serving()
    require_key_index(partition.log)
    if not ledger.end_is_known:
        raise KafkaError(ErrorCode.OFFSET_NOT_AVAILABLE, "The new leader's high watermark has not caught up yet")
    return IndexedLog(partition.log, ErrorCode.OFFSET_NOT_AVAILABLE, high_watermark=partition.high_watermark)


async def wait_decided(partition: Partition, batch: BatchHeader) -> None:
    """Wait until a batch is no longer pending, or until the partition has an error, which the next read reports."""
    with suppress(KafkaError):
        while is_pending(readable_log(partition), batch, partition.high_watermark):
            changed = asyncio.Event()
            partition.idle_watchers.add(changed.set)
            partition.hurry_flush()
            try:
                await changed.wait()
            finally:
                partition.idle_watchers.discard(changed.set)


def key_record(hit: Hit) -> KeyRecord:
    record = hit.record
    return KeyRecord(
        offset=record.offset,
        leader_epoch=hit.batch.partition_leader_epoch,
        timestamp=record.timestamp,
        timestamp_type=hit.batch.timestamp_type,
        value=record.value,
        headers=[
            KeyRecordHeader(key=name.encode("utf-8", "surrogateescape"), value=value) for name, value in record.headers
        ],
    )
