"""Serve consumers from remote storage without making the fetch handler asynchronous.

The first pass of a fetch starts a read and gets no records. When the read ends, the partition's waiting fetches read
again and take its result. Taking a result starts the read of the offset that the consumer will ask for next.

At most ``remote.log.reader.max.pending.tasks`` reads are running or wait to be taken. Together their results are no
larger than the cache, unless single batches are.
"""

import asyncio
from contextlib import suppress
from typing import Final

from msgspec import Struct

from ottla.broker.replicas.isolation import Isolation
from ottla.broker.replicas.partition import Partition
from ottla.broker.tiered.downloads import DamagedObjectError, Downloads
from ottla.broker.tiered.parts import FAILURES, TieredParts, id_of, lineage_of, reason_of
from ottla.broker.tiered.segment_reader import RemoteBatches, SegmentReader
from ottla.model import TopicIdPartition
from ottla.runtime.logging import get_logger
from ottla.runtime.object_store import ObjectStoreError
from ottla.storage.errors import storage_error
from ottla.tiering.layout import CHUNK_BYTES
from ottla.tiering.remote_log import Piece
from ottla.wire.codec import Gathered, Region
from ottla.wire.errors import ErrorCode, KafkaError

log = get_logger(__name__)

READ_BYTES_MIN: Final = 256 * 1024
READ_AHEAD_BYTES: Final = 8 * CHUNK_BYTES
UNCLAIMED_SECONDS: Final = 5.0
"""A result that no fetch has taken for this long makes room for other reads."""

type _Key = tuple[Partition, int, int]
"""A partition, its leader epoch and an offset."""


class _Read(Struct, kw_only=True):
    is_awaited: bool
    outcome: RemoteBatches | KafkaError | None = None
    ended: float = 0.0


class RemoteFetches:
    """The remote reads of all partitions."""

    def __init__(self, parts: TieredParts, downloads: Downloads) -> None:
        self._parts = parts
        self._downloads = downloads
        self._reads: dict[_Key, _Read] = {}
        self._opening: set[Piece] = set()

    def read(
        self, partition: Partition, offset: int, max_bytes: int, at_least_one: bool
    ) -> tuple[Region, list[tuple[int, int]]]:
        """Implements ``ReadRemote``. Raises ``KafkaError``: CORRUPT_MESSAGE, or the retriable KAFKA_STORAGE_ERROR."""
        key, reads_max = (partition, partition.leader_epoch, offset), self._parts.config().reads_max
        read = self._reads.get(key)
        if read is None:
            if len(self._reads) >= reads_max:
                self.drop_unclaimed()
            if len(self._reads) < reads_max:
                self._begin(key, max_bytes, is_awaited=True)
            return b"", []
        read.is_awaited = True
        if isinstance(read.outcome, KafkaError):
            del self._reads[key]
            raise read.outcome
        batches = read.outcome
        if batches is None or (batches.first_size > max_bytes and not at_least_one):
            return b"", []
        del self._reads[key]
        if len(batches.records) > (size := max(max_bytes, batches.first_size)):
            batches = RemoteBatches.of(batches.records.prefix(size), batches.aborted)
        if batches.rest is not None and not any(other is partition and at < offset for other, _, at in self._reads):
            # No consumer follows this one. A replay that fills the cache is slower, and displaces useful entries.
            batches.rest.evict_previous(len(batches.records))
        following = partition, partition.leader_epoch, batches.next_offset
        has_room = len(self._reads) < reads_max // 2
        if has_room and following[2] < partition.log.local_start_offset and following not in self._reads:
            self._begin(following, max_bytes, is_awaited=False, reader=batches.rest)
        return batches.records, batches.aborted

    def drop_unclaimed(self) -> None:
        """Drop the results of consumers that have gone away."""
        limit = self._parts.clock.monotonic() - UNCLAIMED_SECONDS
        self._reads = {key: read for key, read in self._reads.items() if read.outcome is None or read.ended > limit}

    def _begin(self, key: _Key, max_bytes: int, *, is_awaited: bool, reader: SegmentReader | None = None) -> None:
        config = self._parts.config()
        size = max(READ_BYTES_MIN, min(max_bytes, config.cache_bytes // config.reads_max))
        read = self._reads[key] = _Read(is_awaited=is_awaited)
        self._parts.supervisor.spawn(self._run(read, key[0], key[2], size, reader), name="remote read")

    async def _run(
        self, read: _Read, partition: Partition, offset: int, max_bytes: int, reader: SegmentReader | None
    ) -> None:
        try:
            read.outcome = await self._batches(partition, offset, max_bytes, reader)
        except FAILURES as error:
            if offset >= partition.log.log_start_offset:
                log.error("remote read failed", partition=partition.topic_partition, offset=offset, reason=error)
                # Clients retry at once.
                await asyncio.sleep(self._parts.config().backoff_ms / 1000)
            read.outcome = client_error(error)
        read.ended = self._parts.clock.monotonic()
        if read.is_awaited:
            partition.data_waiters.notify_changed()

    async def _batches(
        self, partition: Partition, offset: int, max_bytes: int, reader: SegmentReader | None
    ) -> RemoteBatches:
        # A piece has no batch only if the topic was compacted before it was tiered.
        while offset < partition.log.local_start_offset:
            if reader is None:
                piece = await piece_at(self._parts, partition, offset)
                reader = await SegmentReader.open(self._downloads, id_of(partition), piece)
            # All reads share half of the cache, so that a chunk is not evicted before its use.
            share = self._parts.config().cache_bytes // (2 * len(self._reads)) - CHUNK_BYTES
            batches, beyond = await reader.read(max_bytes, max(0, min(READ_AHEAD_BYTES, share)))
            if beyond:
                self._read_ahead(partition, reader.piece.end, beyond)
            if batches is not None:
                # Records keep their two chunks in memory, which so many reads cannot afford.
                return batches if share > 0 else batches._replace(records=Gathered.of(bytes(batches.records)))
            offset, reader = reader.piece.end, None
        region = partition.read(offset, max_bytes, isolation=Isolation.LAST_STABLE, at_least_one=True)
        if region is None:
            raise storage_error(f"{partition.topic_partition} has no committed record from offset {offset} on")
        return RemoteBatches.of(Gathered.of(region.pread()), partition.aborted_transactions(offset, region))

    def _read_ahead(self, partition: Partition, offset: int, size: int) -> None:
        """Begin to download the first ``size`` bytes of the segment with ``offset``."""
        if offset >= partition.log.local_start_offset:
            return
        piece = self._parts.metadata.get(id_of(partition)).piece_from(offset, lineage_of(partition.log))
        if piece is not None and piece not in self._opening:
            self._opening.add(piece)
            self._parts.supervisor.spawn(self._open(id_of(partition), piece, size), name="read-ahead")

    async def _open(self, partition: TopicIdPartition, piece: Piece, size: int) -> None:
        with suppress(ObjectStoreError):  # The read that needs the segment reports it.
            reader = await SegmentReader.open(self._downloads, partition, piece)
            self._downloads.read_ahead(reader.keys, reader.manifest, 0, size)
        self._opening.discard(piece)


async def piece_at(parts: TieredParts, partition: Partition, offset: int) -> Piece:
    """Return the remote piece that begins at ``offset``. Raises ``KafkaError`` and ``OSError``."""
    piece = parts.metadata.get(id_of(partition)).piece_from(offset, lineage_of(partition.log))
    if piece is None or piece.start != offset:
        piece = (await parts.metadata.current(id_of(partition))).piece_from(offset, lineage_of(partition.log))
    if piece is None or piece.start != offset:
        raise storage_error(f"no remote segment of {partition.topic_partition} has offset {offset}")
    return piece


def client_error(error: Exception) -> KafkaError:
    """Return the error for a client whose request needed remote storage."""
    is_corrupt = isinstance(error, DamagedObjectError) or getattr(error, "code", None) is ErrorCode.CORRUPT_MESSAGE
    return KafkaError(ErrorCode.CORRUPT_MESSAGE if is_corrupt else ErrorCode.KAFKA_STORAGE_ERROR, reason_of(error))
