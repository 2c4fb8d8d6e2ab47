"""The header of a record batch (magic 2): read it, check it and write fields in place. The records are not decoded.

A batch is stored and served as it was received, except two fields that the broker writes: the base offset and the
partition leader epoch. The checksum does not cover them. It covers all bytes from the attributes to the end. Layout,
big-endian::

     0 base_offset i64             21 attributes i16            43 producer_id i64
     8 batch_length i32            23 last_offset_delta i32     51 producer_epoch i16
    12 partition_leader_epoch i32  27 base_timestamp i64        53 base_sequence i32
    16 magic i8                    35 max_timestamp i64         57 record_count i32
    17 crc u32 (CRC-32C)                                        61 records

``batch_length`` counts from byte 12. Attributes: bits 0-2 codec, 3 timestamp type, 4 transactional, 5 control,
6 delete horizon (then the base timestamp is the time from which compaction may remove the batch's tombstones).
Kafka uses no others, and ignores them. Ottla sets bit 14 in a batch that lacks records only because of erasures.
"""

import struct
from collections import deque
from collections.abc import Iterator, Sequence
from enum import IntEnum
from itertools import accumulate
from struct import Struct
from typing import Final, NamedTuple

from ottla.records.crc import crc32c
from ottla.records.errors import CorruptRecord
from ottla.wire.errors import ErrorCode, KafkaError

__all__ = [
    "BATCH_OVERHEAD",
    "LENGTH_OVERHEAD",
    "MAGIC",
    "NO_PRODUCER_EPOCH",
    "NO_PRODUCER_ID",
    "NO_SEQUENCE",
    "NO_TIMESTAMP",
    "BatchHeader",
    "Codec",
    "CorruptRecord",
    "TimestampType",
    "checksum",
    "iter_headers",
    "last_header",
    "magic_at",
    "next_sequence",
    "read_header",
    "rewrite_batch",
    "stamp",
    "stamp_timestamp",
    "verify_crc",
    "whole_batches",
]

BATCH_OVERHEAD: Final = 61
LENGTH_OVERHEAD: Final = 12
"""Bytes at the beginning of a batch that ``batch_length`` does not count."""
MAGIC: Final = 2
LENGTH_POSITION: Final = 8
MAGIC_POSITION: Final = 16
CRC_POSITION: Final = 17
ATTRIBUTES_POSITION: Final = 21
MAX_TIMESTAMP_POSITION: Final = 35

NO_PRODUCER_ID: Final = -1
NO_PRODUCER_EPOCH: Final = -1
NO_SEQUENCE: Final = -1
NO_TIMESTAMP: Final = -1
SEQUENCE_MAX: Final = 2**31 - 1

CODEC_MASK: Final = 0x07
LOG_APPEND_TIME_FLAG: Final = 0x08
TRANSACTIONAL_FLAG: Final = 0x10
CONTROL_FLAG: Final = 0x20
DELETE_HORIZON_FLAG: Final = 0x40
ERASED_FLAG: Final = 0x4000

HEADER: Final = Struct(">qiibIhiqqqhii")
_unpack_header = HEADER.unpack_from
_unpack_length = Struct(">i4xb").unpack_from
_pack_i64 = Struct(">q").pack_into
_pack_i32 = Struct(">i").pack_into
_pack_u32 = Struct(">I").pack_into
_pack_i16 = Struct(">h").pack_into
_new_tuple = tuple.__new__


class Codec(IntEnum):
    """The compression codecs, with their numbers in the batch attributes."""

    NONE = 0
    GZIP = 1
    SNAPPY = 2
    LZ4 = 3
    ZSTD = 4


_CODECS: Final = tuple(Codec)


class TimestampType(IntEnum):
    """The origin of the timestamps: the producer, or the broker at the time of the append."""

    CREATE_TIME = 0
    LOG_APPEND_TIME = 1


class BatchHeader(NamedTuple):
    """The 61 bytes before the records, as they were read. None of the values has been checked."""

    base_offset: int
    batch_length: int
    partition_leader_epoch: int
    magic: int
    crc: int
    attributes: int
    last_offset_delta: int
    base_timestamp: int
    max_timestamp: int
    producer_id: int
    producer_epoch: int
    base_sequence: int
    record_count: int

    @property
    def last_offset(self) -> int:
        return self.base_offset + self.last_offset_delta

    @property
    def next_offset(self) -> int:
        return self.base_offset + self.last_offset_delta + 1

    @property
    def size(self) -> int:
        """Size of the whole batch in bytes."""
        return self.batch_length + LENGTH_OVERHEAD

    @property
    def codec(self) -> Codec:
        """The codec of the records. Raises ``KafkaError(UNSUPPORTED_COMPRESSION_TYPE)`` for an unknown number."""
        try:
            return _CODECS[self.attributes & CODEC_MASK]
        except IndexError:
            number = self.attributes & CODEC_MASK
            raise KafkaError(ErrorCode.UNSUPPORTED_COMPRESSION_TYPE, f"Unknown compression type id: {number}") from None

    @property
    def timestamp_type(self) -> TimestampType:
        return TimestampType.LOG_APPEND_TIME if self.attributes & LOG_APPEND_TIME_FLAG else TimestampType.CREATE_TIME

    @property
    def is_transactional(self) -> bool:
        return self.attributes & TRANSACTIONAL_FLAG != 0

    @property
    def is_control(self) -> bool:
        return self.attributes & CONTROL_FLAG != 0

    @property
    def was_compacted(self) -> bool:
        """True if the batch lacks records, and not only erased ones."""
        return self.record_count <= self.last_offset_delta and not self.attributes & ERASED_FLAG

    @property
    def last_sequence(self) -> int:
        if self.base_sequence == NO_SEQUENCE:
            return NO_SEQUENCE
        return next_sequence(self.base_sequence, self.last_offset_delta)

    @property
    def delete_horizon(self) -> int | None:
        """Time in milliseconds from which compaction may remove tombstones and markers, or None if it is not set."""
        return self.base_timestamp if self.attributes & DELETE_HORIZON_FLAG else None


Buffer = bytes | bytearray | memoryview


def read_header(buf: Buffer, position: int = 0) -> BatchHeader:
    """Read the header at ``position``. Raises ``CorruptRecord`` only if fewer than 61 bytes are left."""
    try:
        return _new_tuple(BatchHeader, _unpack_header(buf, position))
    except struct.error:
        raise CorruptRecord(
            f"{len(buf) - position} bytes at position {position} are fewer than a batch header of {BATCH_OVERHEAD}"
        ) from None


def magic_at(buf: Buffer, position: int = 0) -> int:
    """Return the format of the batch or message at ``position``, which must have 17 bytes or more."""
    return buf[position + MAGIC_POSITION]


def iter_headers(buf: Buffer, *, partial_tail: bool = False) -> Iterator[tuple[int, BatchHeader]]:
    """Yield ``(position, header)`` for each batch in ``buf``, which holds batches without gaps.

    If ``buf`` ends within a batch, raise ``CorruptRecord``. With ``partial_tail``, ignore that batch instead, because a
    fetch response may end anywhere. Length and magic are checked; for the checksum call ``verify_crc``.
    """
    position, end = 0, len(buf)
    while position < end:
        if partial_tail and end - position < BATCH_OVERHEAD:
            return
        header = read_header(buf, position)
        size = header.batch_length + LENGTH_OVERHEAD
        if size < BATCH_OVERHEAD:
            raise CorruptRecord(f"batch size {size} at position {position} is less than the overhead {BATCH_OVERHEAD}")
        if header.magic != MAGIC:
            raise CorruptRecord(f"magic {header.magic} at position {position} is not that of a record batch ({MAGIC})")
        if position + size > end:
            if partial_tail:
                return
            raise CorruptRecord(f"batch of {size} bytes at position {position} exceeds the {end - position} bytes left")
        yield position, header
        position += size


def last_header(buf: Buffer) -> BatchHeader | None:
    """Return the last header that ``iter_headers`` yields with ``partial_tail``, or None.

    Skips the headers before it.
    """
    position, last, end = 0, -1, len(buf) - BATCH_OVERHEAD
    while position <= end:
        length, magic = _unpack_length(buf, position + LENGTH_POSITION)
        if magic != MAGIC or length < BATCH_OVERHEAD - LENGTH_OVERHEAD:
            deque(iter_headers(buf, partial_tail=True), maxlen=0)  # Raises an error that names the problem.
        following = position + length + LENGTH_OVERHEAD
        if following > end + BATCH_OVERHEAD:
            break
        last, position = position, following
    return None if last < 0 else read_header(buf, last)


def whole_batches(buffers: Sequence[memoryview]) -> tuple[BatchHeader, BatchHeader, int]:
    """Return the first and the last header of the whole batches in consecutive buffers, and the size of these batches.

    Raises ``CorruptRecord``, also if there is no whole batch.
    """
    starts = [0, *accumulate(map(len, buffers))]

    def head(position: int) -> bytes:
        return b"".join(
            buffer[max(0, position - start) : max(0, position + BATCH_OVERHEAD - start)]
            for buffer, start in zip(buffers, starts, strict=False)
        )

    position, last, index = 0, -1, 0
    while position + BATCH_OVERHEAD <= starts[-1]:
        while starts[index + 1] <= position:
            index += 1
        if position + BATCH_OVERHEAD <= starts[index + 1]:
            length, magic = _unpack_length(buffers[index], position - starts[index] + LENGTH_POSITION)
        else:
            length, magic = _unpack_length(head(position), LENGTH_POSITION)
        if magic != MAGIC or length < BATCH_OVERHEAD - LENGTH_OVERHEAD:
            raise CorruptRecord(f"no batch begins at position {position}")
        if position + length + LENGTH_OVERHEAD > starts[-1]:
            break
        last, position = position, position + length + LENGTH_OVERHEAD
    if last < 0:
        raise CorruptRecord(f"{starts[-1]} bytes hold no whole batch")
    return read_header(head(0)), read_header(head(last)), position


def verify_crc(buf: Buffer, position: int, header: BatchHeader) -> None:
    """Raise ``CorruptRecord`` if the checksum is wrong. ``buf`` must have the whole batch."""
    computed = crc32c(
        memoryview(buf)[position + ATTRIBUTES_POSITION : position + header.batch_length + LENGTH_OVERHEAD]
    )
    if computed != header.crc:
        raise CorruptRecord(f"Record is corrupt (stored crc = {header.crc}, computed crc = {computed})")


def checksum(buf: Buffer) -> int:
    """Calculate the CRC-32C of ``buf``, which is one whole batch."""
    return crc32c(memoryview(buf)[ATTRIBUTES_POSITION:])


def stamp(buf: bytearray | memoryview, position: int, *, base_offset: int, leader_epoch: int) -> None:
    """Write base offset and leader epoch in place. The checksum does not cover them."""
    _pack_i64(buf, position, base_offset)
    _pack_i32(buf, position + 12, leader_epoch)


def stamp_header(
    buf: bytearray | memoryview, position: int, header: BatchHeader, base_offset: int, leader_epoch: int
) -> BatchHeader:
    """``stamp`` the batch that has ``header``, and return its new header."""
    stamp(buf, position, base_offset=base_offset, leader_epoch=leader_epoch)
    return _new_tuple(BatchHeader, (base_offset, header.batch_length, leader_epoch, *header[3:]))


def stamp_timestamp(
    buf: bytearray | memoryview, position: int, header: BatchHeader, kind: TimestampType, max_timestamp: int
) -> BatchHeader:
    """Write timestamp type, greatest timestamp and new checksum in place. Return the new header."""
    attributes = header.attributes & ~LOG_APPEND_TIME_FLAG
    if kind is TimestampType.LOG_APPEND_TIME:
        attributes |= LOG_APPEND_TIME_FLAG
    _pack_i16(buf, position + ATTRIBUTES_POSITION, attributes)
    _pack_i64(buf, position + MAX_TIMESTAMP_POSITION, max_timestamp)
    covered = memoryview(buf)[position + ATTRIBUTES_POSITION : position + header.batch_length + LENGTH_OVERHEAD]
    crc = crc32c(covered)
    _pack_u32(buf, position + CRC_POSITION, crc)
    return header._replace(attributes=attributes, max_timestamp=max_timestamp, crc=crc)


def rewrite_batch(header: BatchHeader, packed: bytes | bytearray | memoryview, codec: Codec) -> bytearray:
    """Build a batch of ``header`` and ``packed``, its records compressed with ``codec``. Length and checksum are new.

    The deltas inside the records are not changed, so offsets, sequences and timestamps stay the same.
    """
    out = bytearray(BATCH_OVERHEAD + len(packed))
    out[BATCH_OVERHEAD:] = packed
    new_header = header._replace(
        batch_length=len(out) - LENGTH_OVERHEAD, attributes=header.attributes & ~CODEC_MASK | codec, crc=0
    )
    HEADER.pack_into(out, 0, *new_header)
    HEADER.pack_into(out, 0, *new_header._replace(crc=checksum(out)))
    return out


def next_sequence(sequence: int, increment: int = 1) -> int:
    """Return the sequence number ``increment`` records later. After 2^31-1 comes 0."""
    return (sequence + increment) & SEQUENCE_MAX
