"""Find batches by offset and records by timestamp in one remote segment."""

from bisect import bisect_right
from collections.abc import AsyncIterator
from struct import Struct
from typing import NamedTuple, Self

from ottla.broker.tiered.downloads import DamagedObjectError, Downloads
from ottla.model import TopicIdPartition
from ottla.records.batch import BATCH_OVERHEAD, MAGIC, BatchHeader, iter_headers, read_header, stamp, whole_batches
from ottla.records.reader import read_records
from ottla.storage.segments import offset_index, time_index, txn_index
from ottla.storage.segments.lookup import TimestampOffset
from ottla.tiering.layout import Indexes, Manifest, SegmentKeys, segment_keys
from ottla.tiering.remote_log import Piece
from ottla.wire.codec import Gathered


class RemoteBatches(NamedTuple):
    """Whole batches, with producer id and first offset of their aborted transactions."""

    records: Gathered
    aborted: list[tuple[int, int]]
    first_size: int
    next_offset: int
    rest: "SegmentReader | None" = None
    """Reads on from ``next_offset``, if the segment has it."""

    @classmethod
    def of(cls, records: Gathered, aborted: list[tuple[int, int]]) -> Self:
        """Return the batches of ``records`` without an incomplete last one. Raises ``CorruptRecord``."""
        first, last, size = whole_batches(records.buffers)
        return cls(records.prefix(size), aborted, first.size, last.next_offset)


class SegmentReader(NamedTuple):
    """Reads the offsets of ``piece``. The coroutines raise ``ObjectStoreError`` and ``CorruptRecord``."""

    downloads: Downloads
    piece: Piece
    keys: SegmentKeys
    manifest: Manifest
    indexes: Indexes
    position: int | None = None
    """Of the first batch of the piece, if it is known."""

    @classmethod
    async def open(cls, downloads: Downloads, partition: TopicIdPartition, piece: Piece) -> Self:
        keys = segment_keys(partition, piece.segment)
        manifest = await downloads.manifest(keys)
        return cls(downloads, piece, keys, manifest, await downloads.indexes(keys, manifest))

    async def read(self, max_bytes: int, ahead_bytes: int) -> tuple[RemoteBatches | None, int]:
        """Return ``max_bytes`` from the first batch of the piece on, but at least that batch; None if it has none.

        The next ``ahead_bytes`` are downloaded in the background. The second result is how many of them lie beyond the
        end of the segment.
        """
        async for position, first in self._headers(self.piece.start):
            end = position + max(max_bytes, first.size)
            self.downloads.read_ahead(self.keys, self.manifest, position, end + ahead_bytes)
            records = self._of_piece(await self.downloads.read(self.keys, self.manifest, position, end))
            batches = RemoteBatches.of(records, [])
            aborted = [
                (producer_id, first_offset)
                for _, producer_id, first_offset, last_offset, _ in txn_index.ENTRY.iter_unpack(
                    self.indexes.transactions
                )
                if last_offset >= self.piece.start and first_offset < batches.next_offset
            ]
            rest = self._from(batches.next_offset, position + len(batches.records))
            beyond = min(ahead_bytes, max(0, end + ahead_bytes - self.manifest.size))
            return batches._replace(aborted=aborted, rest=rest), beyond
        return None, 0

    def _from(self, offset: int, position: int) -> Self | None:
        if offset >= self.piece.end:
            return None
        return self._replace(piece=self.piece._replace(start=offset), position=position)

    def evict_previous(self, size: int) -> None:
        """Remove the downloads that end within the ``size`` bytes before ``position`` from the cache."""
        assert self.position is not None
        self.downloads.evict(self.keys, self.manifest, self.position - size, self.position)

    async def first_from(self, timestamp: int) -> TimestampOffset | None:
        """Return the first record of the piece whose timestamp is at least ``timestamp``, or None."""
        segment, start, _ = self.piece
        entry = _floor(self.indexes.timestamps, time_index.ENTRY, timestamp)
        async for position, header in self._headers(max(start, segment.start_offset + (entry[1] if entry else 0))):
            if header.max_timestamp < timestamp:
                continue
            epoch = segment.last_epoch if segment.restored else header.partition_leader_epoch
            batch = await self.downloads.read(self.keys, self.manifest, position, position + header.size)
            for record in read_records(bytes(batch)):
                if record.timestamp >= timestamp and record.offset >= start:
                    return TimestampOffset(record.timestamp, record.offset, epoch)
        return None

    async def _headers(self, offset: int) -> AsyncIterator[tuple[int, BatchHeader]]:
        """Yield position and header of the piece's batches, from the one that ends at ``offset`` or later."""
        position = await self._indexed(offset) if self.position is None else self.position
        while position < self.manifest.size:
            header = await self._header(position)
            if header is None:
                raise DamagedObjectError(f"{self.keys.log} is corrupt: no batch begins at position {position}")
            if header.base_offset >= self.piece.end:
                return
            if header.last_offset >= offset:
                yield position, header
            position += header.size

    async def _indexed(self, offset: int) -> int:
        """Return the position of a batch that begins at ``offset`` or before."""
        base = self.piece.segment.start_offset
        relative, position = _floor(self.indexes.offsets, offset_index.ENTRY, offset - base) or (0, 0)
        header = await self._header(position) if position else None
        # An index can be wrong before its upload: local indexes have no checksum.
        return position if header is not None and header.last_offset == base + relative else 0

    async def _header(self, position: int) -> BatchHeader | None:
        if not 0 <= position <= self.manifest.size - BATCH_OVERHEAD:
            return None
        header = read_header(
            bytes(await self.downloads.read(self.keys, self.manifest, position, position + BATCH_OVERHEAD))
        )
        return (
            header if header.magic == MAGIC and BATCH_OVERHEAD <= header.size <= self.manifest.size - position else None
        )

    def _of_piece(self, records: Gathered) -> Gathered:
        """Cut the batches of another lineage off, and replace the leader epochs of another cluster."""
        segment, _, end = self.piece
        if not segment.restored and end == segment.next_offset:
            return records
        batches, size = bytearray().join(records.buffers), 0
        for position, header in iter_headers(batches, partial_tail=True):
            if header.base_offset >= end:
                break
            if segment.restored:
                stamp(batches, position, base_offset=header.base_offset, leader_epoch=segment.last_epoch)
            size = position + header.size
        return Gathered.of(batches).prefix(size)


def _floor(index: bytes, entry: Struct, key: int) -> tuple[int, ...] | None:
    """Return the last entry of an index whose first field is at most ``key``."""
    slot = bisect_right(range(0, len(index), entry.size), key, key=lambda at: entry.unpack_from(index, at)[0])
    return entry.unpack_from(index, (slot - 1) * entry.size) if slot else None
