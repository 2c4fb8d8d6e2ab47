"""The steps that each produced batch takes with its header alone: find it, check it quickly, give it its offsets.

``validate`` has the rules. ``produce_batch.pxd`` has the types with which this module is compiled.
"""

from collections.abc import Sequence
from struct import Struct
from typing import Final

from ottla.records.batch import (
    ATTRIBUTES_POSITION,
    BATCH_OVERHEAD,
    CODEC_MASK,
    CONTROL_FLAG,
    HEADER,
    LENGTH_OVERHEAD,
    LOG_APPEND_TIME_FLAG,
    MAGIC,
    NO_TIMESTAMP,
    BatchHeader,
    Codec,
    CorruptRecord,
    magic_at,
    read_header,
)
from ottla.records.crc import crc32c
from ottla.wire.errors import ErrorCode, KafkaError

LEGACY_OVERHEAD: Final = 14
"""The smallest message of any format. A smaller size means a corrupt message."""
MAGIC_END: Final = 17
ZSTD_PRODUCE_VERSION: Final = 7
_LAST_CODEC: Final = int(Codec.ZSTD)
_UNORDINARY: Final = LOG_APPEND_TIME_FLAG | CONTROL_FLAG
_unpack_header = HEADER.unpack_from
_pack_start = Struct(">qii").pack_into
_new_tuple = tuple.__new__


def read_produce_batch(records: bytes | bytearray | memoryview | None, api_version: int) -> BatchHeader:
    """Return the header of the one batch that a partition of a produce request may have.

    Raises ``KafkaError`` with these codes:

    - INVALID_RECORD: there is no batch, a second batch, or an old message format,
    - CORRUPT_MESSAGE: a length is impossible,
    - UNSUPPORTED_COMPRESSION_TYPE: zstd in a request before version 7.

    The batch ends at ``header.size``. A few more bytes, too few for another batch, are ignored as in Kafka.
    """
    if records is not None and len(records) >= BATCH_OVERHEAD and api_version >= ZSTD_PRODUCE_VERSION:
        header: BatchHeader = _new_tuple(BatchHeader, _unpack_header(records))
        if header.magic == MAGIC and header.batch_length + LENGTH_OVERHEAD == len(records):
            return header
    size = _next_batch_size(records, 0) if records is not None else None
    if size is None or records is None:
        raise _invalid(f"Produce requests with version {api_version} must have at least one record batch per partition")
    if magic_at(records) != MAGIC:
        raise _invalid(
            f"Produce requests with version {api_version} are only allowed to contain record batches with magic "
            f"version {MAGIC}"
        )
    if size < BATCH_OVERHEAD:
        raise CorruptRecord(f"Batch size {size} is less than the overhead of a record batch ({BATCH_OVERHEAD})")
    header = read_header(records)
    if api_version < ZSTD_PRODUCE_VERSION and header.attributes & CODEC_MASK == Codec.ZSTD:
        raise KafkaError(
            ErrorCode.UNSUPPORTED_COMPRESSION_TYPE,
            f"Produce requests with version {api_version} are not allowed to use ZStandard compression",
        )
    if len(records) > size and _next_batch_size(records, size) is not None:
        raise _invalid(
            f"Produce requests with version {api_version} are only allowed to contain exactly one record batch per "
            "partition"
        )
    return header


def is_ordinary(view: memoryview, headers: Sequence[tuple[int, BatchHeader]], size_max: int, latest_max: int) -> bool:
    """Return True if ``view`` is one writable batch of a client that follows all rules for its header and checksum.

    This is a fast form of the checks in ``validate``. If it returns False, they are done one by one to find the error.
    """
    if len(headers) != 1:
        return False
    position, header = headers[0]
    base_offset, length, _, magic, crc, attributes, last_delta, _, latest, producer_id, _, sequence, count = header[:]
    size = len(view)
    return (
        position == 0
        and base_offset == 0
        and magic == MAGIC
        and length + LENGTH_OVERHEAD == size <= size_max
        and attributes & _UNORDINARY == 0
        and attributes & CODEC_MASK <= _LAST_CODEC
        and count == last_delta + 1 > 0
        and (producer_id < 0 or sequence >= 0)
        and NO_TIMESTAMP < latest <= latest_max
        and not view.readonly
        and crc32c(view[ATTRIBUTES_POSITION:]) == crc
    )


def stamp_batch(view: memoryview, position: int, header: BatchHeader, base_offset: int, epoch: int) -> BatchHeader:
    """Write the base offset and the leader epoch in place, as ``batch.stamp`` does. Return the new header."""
    _pack_start(view, position, base_offset, header.batch_length, epoch)
    return _new_tuple(BatchHeader, (base_offset, header.batch_length, epoch, *header[3:]))


def _next_batch_size(records: bytes | bytearray | memoryview, position: int) -> int | None:
    """Return the size of the batch or message at ``position``, or None if it is incomplete."""
    left = len(records) - position
    if left < LENGTH_OVERHEAD:
        return None
    length = int.from_bytes(records[position + 8 : position + LENGTH_OVERHEAD], "big", signed=True)
    if length < LEGACY_OVERHEAD:
        raise CorruptRecord(f"Record size {length} is less than the minimum record overhead ({LEGACY_OVERHEAD})")
    if left < MAGIC_END:
        return None
    magic = magic_at(records, position)
    if magic > MAGIC:
        raise CorruptRecord(f"Invalid magic found in record: {magic - 256 if magic > 127 else magic}")
    return length + LENGTH_OVERHEAD if length + LENGTH_OVERHEAD <= left else None


def _invalid(message: str) -> KafkaError:
    return KafkaError(ErrorCode.INVALID_RECORD, message)
