"""Avro's object container files.

``fastavro`` has these too, but its writer takes no records that are already encoded, its reader decompresses a block of
any size, and both need another library for Zstandard.
"""

import bz2
import lzma
import os
import zlib
from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import partial
from mmap import mmap
from typing import IO, Any, Final

import cramjam
from fastavro import schemaless_reader, schemaless_writer

from ottla.formats.avro_schema import parse_avro
from ottla.formats.types.avro import avro_value_reader
from ottla.formats.types.model import DataType
from ottla.formats.types.registered import schema_type
from ottla.formats.values.avro_expansion import bounded_block_reader
from ottla.formats.values.avro_layout import fastavro_schema

BLOCK_BYTES_MAX: Final = 128 << 20
_MAGIC: Final = b"Obj\x01"
_MARKER_BYTES: Final = 16
_METADATA: Final = {"type": "map", "values": "bytes"}
_COMPRESSORS: Final[Mapping[str, Callable[[bytes], bytes]]] = {
    "null": bytes,
    "deflate": partial(zlib.compress, wbits=-zlib.MAX_WBITS),
    "snappy": lambda data: bytes(cramjam.snappy.compress_raw(data)) + zlib.crc32(data).to_bytes(4),
    "bzip2": bz2.compress,
    "xz": lzma.compress,
    "zstandard": lambda data: bytes(cramjam.zstd.compress(data)),
}
_DECOMPRESSORS: Final[Mapping[str, Callable[[], Any]]] = {
    "deflate": partial(zlib.decompressobj, -zlib.MAX_WBITS),
    "bzip2": bz2.BZ2Decompressor,
    "xz": lzma.LZMADecompressor,
}


def write_avro(schema: str, codec: str, blocks: Iterable[tuple[int, bytes]], file: IO[bytes]) -> None:
    """Write a file of blocks, each a number of records and their binary encoding."""
    marker = os.urandom(_MARKER_BYTES)
    file.write(_MAGIC)
    schemaless_writer(file, _METADATA, {"avro.schema": schema.encode(), "avro.codec": codec.encode()})
    file.write(marker)
    for records, data in blocks:
        schemaless_writer(file, "long", records)
        schemaless_writer(file, "bytes", _COMPRESSORS[codec](data))
        file.write(marker)


def read_avro(file: IO[bytes]) -> Iterator[tuple[Any, DataType, int]]:
    """Yield the values of a file, each with its schema and its size. Raises ``ValueError`` or what decoders raise."""
    if file.read(len(_MAGIC)) != _MAGIC:
        raise ValueError("it is not an Avro object container file")
    metadata: Any = schemaless_reader(file, _METADATA, None)
    text, codec = metadata["avro.schema"].decode(), metadata.get("avro.codec", b"null").decode()
    marker, schema = file.read(_MARKER_BYTES), schema_type("AVRO", text, {})
    declared = parse_avro(text, check_names=False)
    parsed, convert = fastavro_schema(declared), avro_value_reader(schema)
    read_block = bounded_block_reader(declared, lambda stream: schemaless_reader(stream, parsed, None))
    while file.read(1):
        file.seek(-1, os.SEEK_CUR)
        counts: list[Any] = [schemaless_reader(file, "long", None) for _ in range(2)]
        records, size = counts
        if not (0 <= size <= BLOCK_BYTES_MAX and 0 <= records <= BLOCK_BYTES_MAX):
            raise ValueError(f"a block has {records} records in {size} bytes; the limit is {BLOCK_BYTES_MAX} bytes")
        data = file.read(size)
        if file.read(_MARKER_BYTES) != marker:
            raise ValueError("a block does not end with the file's sync marker")
        for value, value_size in read_block(_decompressed(codec, data), records):
            yield convert(value), schema, value_size


def _decompressed(codec: str, data: bytes) -> bytes:
    if codec == "null":
        return data
    if codec == "snappy" and cramjam.snappy.decompress_raw_len(data[:-4]) <= BLOCK_BYTES_MAX:
        block = bytes(cramjam.snappy.decompress_raw(data[:-4]))
        if zlib.crc32(block).to_bytes(4) != data[-4:]:
            raise ValueError("a block has a wrong checksum")
        return block
    if codec == "zstandard":
        with mmap(-1, BLOCK_BYTES_MAX) as buffer:  # Only the pages that are written take memory.
            return buffer[: cramjam.zstd.decompress_into(data, buffer)]
    if codec in _DECOMPRESSORS:
        block = bytes(_DECOMPRESSORS[codec]().decompress(data, BLOCK_BYTES_MAX + 1))
        if len(block) <= BLOCK_BYTES_MAX:
            return block
    if codec in _COMPRESSORS:
        raise ValueError(f"a block has more than {BLOCK_BYTES_MAX} bytes")
    raise ValueError(f"the codec {codec[:20]!r} is not supported")
