"""The formats of the sink's objects.

Each record is encoded when it arrives, so a bad one is found before it is buffered. An object is assembled from blocks
of encoded records when it is rotated.
"""

import gzip
import re
from collections.abc import Callable, Iterable
from contextlib import nullcontext
from datetime import date, time
from decimal import Decimal
from functools import lru_cache, partial
from typing import IO, Any, Final, NamedTuple

from msgspec import Struct
from msgspec.structs import replace

from ottla.connect.api import DataType, PermanentError, Setting, Values, struct_of
from ottla.connect.connectors.objects.providers import Provider
from ottla.connect.connectors.objects.settings import (
    FORMAT_BYTEARRAY_EXTENSION,
    FORMAT_BYTEARRAY_SEPARATOR,
    format_of,
    given,
    separator_of,
)
from ottla.connect.connectors.objects.sink import settings
from ottla.connect.converters.json_converter import JsonCodec
from ottla.formats.types.connect_text import to_text
from ottla.formats.types.json_values import schemaless_json
from ottla.formats.types.registered import declare_avro
from ottla.formats.values.decimals import decimal_text
from ottla.formats.values.json_numbers import encode_decimals

_SCHEMAS_MAX: Final = 1000
_NEEDS_QUOTES: Final = re.compile(r'[",\r\n\ufeff]|^\s|\s$|^$')
_PARQUET_INFIXES: Final = {"none": "", "uncompressed": "", "gzip": ".gz", "brotli": ".br"}


class Block(NamedTuple):
    """Consecutive encoded records."""

    records: int
    data: bytes


class Encoder(Struct, frozen=True):
    """Writes objects of one format and schema."""

    encode: Callable[[Any], bytes]
    """Raises ``ValueError``."""
    assemble: Callable[[Iterable[Block], IO[bytes]], None]


class Format:
    """The format that one of the settings `format.class`, `keys.format.class` and `headers.format.class` names."""

    def __init__(self, config: Values, provider: Provider, setting: Setting[str]) -> None:
        self._config = config
        self._setting = setting
        self._name = format_of(config[setting])
        self._gzip_level: int | None = None
        if config[provider.compression] == "gzip":
            self._gzip_level = given(config, settings.S3_COMPRESSION_LEVEL, -1)
        self.encoder = lru_cache(_SCHEMAS_MAX)(self._compile)
        """Returns the encoder for a result of ``schema_of``. Raises ``ValueError`` or ``PermanentError``."""
        self.extension = self._extension()

    def schema_of(self, value: Any, schema: DataType | None) -> DataType | None:
        """Return the schema to write a value with. The columns of CSV need one even where the value has none."""
        if self._name == "CsvFormat" and isinstance(value, dict) and (schema is None or schema.kind != "struct"):
            return _columns(tuple(map(str, value)))
        return schema

    def _extension(self) -> str:
        if self._name == "AvroFormat":
            return ".avro"
        if self._name == "ParquetFormat":
            codec = self._config[settings.PARQUET_CODEC]
            return _PARQUET_INFIXES.get(codec, f".{codec}") + ".parquet"
        extensions = {"JsonFormat": ".json", "CsvFormat": ".csv", "StringFormat": ".txt"}
        plain: str = extensions.get(self._name, self._config[FORMAT_BYTEARRAY_EXTENSION])
        return plain if self._gzip_level is None else f"{plain}.gz"

    def _compile(self, schema: DataType | None) -> Encoder:
        config = self._config
        if schema is not None and schema.kind == "struct":
            schema = replace(schema, optional=False, default=None)  # Readers of tables expect records, not unions.
        match self._name:
            case "JsonFormat":
                codec = JsonCodec(schemas=False, decimals_as_numbers=config[settings.JSON_DECIMAL_FORMAT] == "NUMERIC")
                return self._stream(lambda value: (codec.to_bytes("", value, schema) or b"null") + b"\n")
            case "CsvFormat" if schema is not None and schema.kind == "struct":
                names = [field.name for field in schema.fields]
                return self._stream(lambda value: _csv_line(map(value.get, names)), _csv_line(names))
            case "CsvFormat":
                return self._stream(lambda value: _csv_line([value]), _csv_line(["value"]))
            case "ByteArrayFormat" | "StringFormat":
                return self._stream(partial(_raw, separator_of(config[FORMAT_BYTEARRAY_SEPARATOR])))
        if schema is None:
            # Not a bad record: the error policy would discard the whole topic.
            raise PermanentError(f"{self._setting} is {self._name}, which needs a converter that has schemas")
        if self._name == "AvroFormat":
            from ottla.connect.connectors.objects.avro_files import write_avro  # noqa: PLC0415 - slow

            declared = declare_avro(schema, connect=config[settings.CONNECT_META_DATA])
            return Encoder(declared.encode, partial(write_avro, declared.text, config[settings.AVRO_CODEC]))
        from ottla.connect.connectors.objects.parquet import ParquetRows  # noqa: PLC0415 - needs an extra

        rows = ParquetRows(schema, config[settings.PARQUET_CODEC])
        return Encoder(rows.encode, rows.write)

    def _stream(self, encode: Callable[[Any], bytes], header: bytes = b"") -> Encoder:
        level = self._gzip_level

        def assemble(blocks: Iterable[Block], file: IO[bytes]) -> None:
            with nullcontext(file) if level is None else gzip.GzipFile("", "wb", level, file, mtime=0) as output:
                output.write(header)
                for block in blocks:
                    output.write(block.data)

        return Encoder(encode, assemble)


@lru_cache(_SCHEMAS_MAX)
def _columns(names: tuple[str, ...]) -> DataType:
    return struct_of((name, DataType("any", optional=True)) for name in names)


def _raw(separator: bytes, value: Any) -> bytes:
    if isinstance(value, str):
        return value.encode() + separator
    if value is None or isinstance(value, bytes):
        return (value or b"") + separator
    raise ValueError(f"this format takes bytes or text, not {type(value).__name__}: use ByteArrayConverter")


def _csv_line(values: Iterable[Any]) -> bytes:
    """Return a line of RFC 4180. Null is an empty cell, and the empty string is quoted, as PostgreSQL has them."""
    return (",".join("" if value is None else _csv_cell(value) for value in values) + "\r\n").encode()


def _csv_cell(value: Any) -> str:
    match value:
        case date() | time():
            text = value.isoformat()
        case Decimal():
            text = decimal_text(value)
        case dict() | list():
            text = encode_decimals(schemaless_json(value)).decode()
        case float():
            text = repr(value)
        case _:
            text = to_text(value)
    return '"' + text.replace('"', '""') + '"' if _NEEDS_QUOTES.search(text) else text
