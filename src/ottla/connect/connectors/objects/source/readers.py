"""Decodes objects as streams of items, with bounded memory. The same object always gives the same items."""

import gzip
import os
from collections.abc import Callable, Iterator
from io import BufferedReader, RawIOBase
from itertools import count
from typing import IO, Any, Final, NamedTuple, cast

from ottla.connect.api import DataType, Values
from ottla.connect.connectors.objects.settings import FORMAT_BYTEARRAY_SEPARATOR, separator_of
from ottla.connect.connectors.objects.source.csv_rows import CsvRows
from ottla.connect.connectors.objects.source.settings import FORMAT_JSON_SCHEMA_ENABLE
from ottla.connect.converters.json_converter import JsonCodec
from ottla.runtime.buckets.bucket import Bucket, StoredObject
from ottla.runtime.object_store import ObjectStoreError
from ottla.services.errors import describe

RECORD_BYTES_MAX: Final = 16 << 20
_REQUEST_BYTES: Final = 4 << 20
_CHUNK_BYTES: Final = 256 << 10
_BYTES: Final = DataType("bytes")
_STRING: Final = DataType("string")
_BYTE_ORDER_MARK: Final = b"\xef\xbb\xbf"
_JSON_PADDING: Final = b" \t\r\x1e"
"""With the record separator of RFC 7464."""

Line = tuple[int, bytes]


class Item(NamedTuple):
    """A value, or the reason why a part of an object has none."""

    line: int
    """From 1. In Avro and Parquet, it counts records."""
    value: Any = None
    schema: DataType | None = None
    error: Exception | None = None
    data: bytes | None = None
    is_rest: bool = False
    """Whether it stands for all remaining parts of the object."""
    size: int = 0
    """Roughly the memory that it takes."""


def read_items(bucket: Bucket, stored: StoredObject, form: str, config: Values) -> Iterator[Item]:
    """Yield an object's items in a format. If the rest is unreadable, the last item says why.

    Raises ``ObjectStoreError``.
    """
    line = 0
    try:
        with BufferedReader(_ObjectFile(bucket, stored), min(stored.size + 1, _REQUEST_BYTES)) as file:
            for item in _items(file, form, config, is_compressed=stored.name.endswith(".gz")):
                line = item.line
                yield item
    except ObjectStoreError, MemoryError:
        raise
    except Exception as error:  # Decoders raise anything for damaged input.
        yield Item(
            line + 1, error=ValueError(f"the rest of the object cannot be read: {describe(error)}"), is_rest=True
        )


def _items(file: IO[bytes], form: str, config: Values, *, is_compressed: bool) -> Iterator[Item]:
    if form == "AvroFormat":
        from ottla.connect.connectors.objects.avro_files import read_avro  # noqa: PLC0415 - slow

        return _numbered(read_avro(file))
    if form == "ParquetFormat":
        from ottla.connect.connectors.objects.parquet import read_parquet  # noqa: PLC0415 - needs an extra

        return _numbered(read_parquet(file))
    if is_compressed:
        file = cast(IO[bytes], gzip.GzipFile(fileobj=file))
    if form == "CsvFormat":
        rows = CsvRows(config)
        records = rows.records(_text_lines(file), RECORD_BYTES_MAX)
        return _decoded(records, rows.decode)
    if form == "JsonFormat":
        codec = JsonCodec(schemas=config[FORMAT_JSON_SCHEMA_ENABLE])
        lines = ((number, line) for number, line in _text_lines(file) if line.strip(_JSON_PADDING))
        return _decoded(lines, lambda line: codec.from_bytes("the line", line.strip(_JSON_PADDING)))
    records = _split(file, separator_of(config[FORMAT_BYTEARRAY_SEPARATOR]))
    return _decoded(records, lambda data: (data, _BYTES) if form == "ByteArrayFormat" else (data.decode(), _STRING))


def _numbered(values: Iterator[tuple[Any, DataType | None, int]]) -> Iterator[Item]:
    return (Item(number, value, schema, size=size) for number, (value, schema, size) in enumerate(values, 1))


def _decoded(records: Iterator[Line], decode: Callable[[bytes], tuple[Any, DataType | None]]) -> Iterator[Item]:
    for line, data in records:
        try:
            if len(data) > RECORD_BYTES_MAX:
                raise ValueError(f"the record is longer than {RECORD_BYTES_MAX} bytes")
            yield Item(line, *decode(data), data=data, size=len(data))
        except (ValueError, TypeError, RecursionError) as error:
            yield Item(line, error=error, data=data, size=len(data))


def _text_lines(file: IO[bytes]) -> Iterator[Line]:
    return ((number, line.removeprefix(_BYTE_ORDER_MARK * (number == 1))) for number, line in _split(file, b"\n"))


def _split(file: IO[bytes], separator: bytes) -> Iterator[Line]:
    """Yield the parts between separators. A part that is too long loses its middle, and stays too long."""
    numbers, pending = count(1), bytearray()
    while chunk := file.read(_CHUNK_BYTES):
        searched = max(0, len(pending) - len(separator))
        pending += chunk
        if separator and pending.find(separator, searched) >= 0:
            *parts, pending = pending.split(separator)
            yield from ((next(numbers), bytes(part)) for part in parts)
        del pending[RECORD_BYTES_MAX + 1 : max(0, len(pending) - len(separator))]
    if pending:
        yield next(numbers), bytes(pending)


class _ObjectFile(RawIOBase):
    """One version of an object as a file. Each read is a request, so no connection waits between polls."""

    def __init__(self, bucket: Bucket, stored: StoredObject) -> None:
        self._bucket, self._stored, self._position = bucket, stored, 0

    def readable(self) -> bool:
        return True

    def seekable(self) -> bool:
        return True

    def seek(self, offset: int, whence: int = os.SEEK_SET) -> int:
        self._position = offset + {os.SEEK_SET: 0, os.SEEK_CUR: self._position, os.SEEK_END: self._stored.size}[whence]
        return self._position

    def readinto(self, buffer: Any) -> int:
        end = min(self._position + len(buffer), self._stored.size)
        data = self._bucket.read(self._stored, self._position, end) if self._position < end else b""
        buffer[: len(data)] = data
        self._position += len(data)
        return len(data)
