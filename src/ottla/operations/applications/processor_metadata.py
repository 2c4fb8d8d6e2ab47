"""Encodes a task's *processor metadata*: named integers that are committed in the metadata of its input offsets.

The term and the format are those of Kafka Streams, so that either library can continue the other's work:

    0x02 | partition time | count | (length | key | value) ...

It holds what operators need for a restart besides their stores. For example, ``{"stream-time": 70, "sales": 60}`` says
that the task has reached the time 70, and that the aggregation in the store ``sales`` has emitted its windows up to 60.
Kafka Streams keeps the close time of an ``onWindowClose`` aggregation under the same key, and ignores any bytes that
follow. A value never decreases, so the highest among a task's inputs is the current one. A new key needs a scope in
``seek_metadata``.

Entries that would not fit into an offset's metadata are compressed as a whole. Only Ottla reads that form:

    0x7a | zlib stream
"""

import struct
import zlib
from collections.abc import Mapping
from typing import Final

STREAM_TIME: Final = "stream-time"
"""The key of the partition time."""
SHAPE_PREFIX: Final = "~"
"""Begins the keys that describe the topology (``streams/runtime/compatibility/shapes``)."""
CHECKPOINT: Final = struct.Struct(">I16sqq?")
"""Any number of these follow the entries (``streams/runtime/checkpoints``): the CRC-32 of a changelog's name, which may
have 249 characters, and the fields of its checkpoint."""
SUBTOPOLOGY: Final = struct.Struct(">H")
"""The number of the task's sub-topology ends the metadata."""
METADATA_BYTES_MAX: Final = 4096
"""Kafka's default of ``offset.metadata.max.bytes``."""
PAYLOAD_BYTES_MAX: Final = METADATA_BYTES_MAX // 4 * 3 - SUBTOPOLOGY.size
"""What Base64 leaves of that for the entries and the checkpoints."""

_VERSION: Final = 2
_COMPRESSED: Final = b"\x7a"
_UNKNOWN_TIME: Final = -1
_HEAD: Final = struct.Struct(">bq")
_SIZE: Final = struct.Struct(">I")
_VALUE: Final = struct.Struct(">q")
_VALUE_MAX: Final = 2**63 - 1


def pack_processor_metadata(processor_metadata: Mapping[str, int], *, checkpoints: int = 0) -> bytes:
    """Return the entries, compressed if they would leave no room for this many checkpoints."""
    named = {name.encode(): value for name, value in processor_metadata.items() if name != STREAM_TIME}
    parts = [_HEAD.pack(_VERSION, processor_metadata.get(STREAM_TIME, _UNKNOWN_TIME)), _SIZE.pack(len(named))]
    for name, value in named.items():
        parts += _SIZE.pack(len(name)), name, _VALUE.pack(max(-_VALUE_MAX, min(value, _VALUE_MAX)))
    packed = b"".join(parts)
    if len(packed) + checkpoints * CHECKPOINT.size <= PAYLOAD_BYTES_MAX:
        return packed
    return min(packed, _COMPRESSED + zlib.compress(packed), key=len)


def unpack_processor_metadata(data: bytes) -> tuple[dict[str, int], bytes]:
    """Return the processor metadata, and the bytes after it. Raises ``ValueError`` and ``struct.error``."""
    if data.startswith(_COMPRESSED):
        data = _decompressed(data[len(_COMPRESSED) :])
    version, time = _HEAD.unpack_from(data)
    if version != _VERSION:
        raise ValueError(f"unknown metadata version {version}")
    processor_metadata = {} if time == _UNKNOWN_TIME else {STREAM_TIME: time}
    if len(data) == _HEAD.size:
        return processor_metadata, b""
    position = _HEAD.size + _SIZE.size
    for _ in range(_SIZE.unpack_from(data, _HEAD.size)[0]):
        start = position + _SIZE.size
        end = start + _SIZE.unpack_from(data, position)[0]
        (processor_metadata[data[start:end].decode()],) = _VALUE.unpack_from(data, end)
        position = end + _VALUE.size
    return processor_metadata, data[position:]


def _decompressed(data: bytes) -> bytes:
    """Return the content of a zlib stream, followed by the bytes after it."""
    decompressor = zlib.decompressobj()
    try:
        packed = decompressor.decompress(data)
    except zlib.error as error:
        raise ValueError(f"damaged metadata: {error}") from None
    if not decompressor.eof:
        raise ValueError("truncated metadata")
    return packed + decompressor.unused_data
