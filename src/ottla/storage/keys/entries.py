"""The entries of the key index: one for each record that has a key. Layout, big-endian::

     0 hash of the key, 8 bytes    16 position of the batch in its segment u32     24 size of the record u32
     8 offset u64                  20 position in the decompressed records u32     28 checksum u32

So entries that are sorted as bytes are sorted by hash, and those of one hash by offset. The checksum covers the batch's
header and the record: a lookup can verify a record without reading the rest of its batch.
"""

from bisect import bisect_left
from struct import Struct
from typing import Final

from mmh3 import mmh3_x64_128_digest as hash_key

from ottla.records.batch import BATCH_OVERHEAD, BatchHeader
from ottla.records.crc import crc32c
from ottla.records.outline import record_ends
from ottla.records.scan import scan, slices

ENTRY: Final = Struct(">8sQIIII")
ENTRY_BYTES: Final = ENTRY.size
_BOUND: Final = Struct(">8sQ")
_OPAQUE: Final = Struct(f"{ENTRY_BYTES}s")


def entries_of(batch: memoryview, header: BatchHeader, body: bytes, position: int) -> list[bytes]:
    """Return the entries of a batch at ``position`` whose records are ``body``. Raises ``CorruptRecord``."""
    # The leader checks batches with the same parser, so it accepts none that cannot be indexed.
    fields = scan(header, body)
    offsets, _, key_starts, key_sizes, *_ = fields
    keys = slices(body, key_starts, key_sizes)
    ends = record_ends(fields)
    header_checksum = crc32c(batch[:BATCH_OVERHEAD])
    starts = [0, *ends]
    pack = ENTRY.pack
    return [
        pack(hash_key(key), offset, position, start, end - start, crc32c(body[start:end], header_checksum))
        for key, offset, start, end in zip(keys, offsets, starts, ends, strict=False)
        if key is not None
    ]


def bound(hashed: bytes, offset: int) -> bytes:
    """Return bytes that sort above a hash's entries below ``offset``, and below its other entries."""
    return _BOUND.pack(hashed, offset)


def position_of(entries: bytes, target: bytes) -> int:
    """Return the position of the first of these sorted, joined entries that is not below ``target``."""
    positions = range(0, len(entries), ENTRY_BYTES)
    return bisect_left(positions, target, key=lambda position: entries[position : position + ENTRY_BYTES]) * ENTRY_BYTES


def split(entries: bytes) -> list[bytes]:
    """Return joined entries one by one."""
    return [entry for (entry,) in _OPAQUE.iter_unpack(entries)]
