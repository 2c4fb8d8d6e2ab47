"""Apache Kafka's converters for single strings, numbers and byte arrays, and for headers."""

import codecs
import struct
from functools import lru_cache
from typing import Any, ClassVar, Final

from ottla.connect.api import Converter, DataType, Definition, Setting, Type, Values
from ottla.connect.converters.json_converter import JsonCodec
from ottla.connect.converters.key_losses import KeyLoss
from ottla.formats.framing import Headers
from ottla.formats.java.numbers import shortest_float32
from ottla.formats.types.connect_text import from_text, to_text
from ottla.formats.types.conversion import unchanged

OPTIONAL_STRING: Final = DataType("string", optional=True)
OPTIONAL_BYTES: Final = DataType("bytes", optional=True)
RAW_BYTES: Final = DataType("bytes", optional=True, name="ottla.RawBytes")
"""A header as it was in a topic. ``SimpleHeaderConverter`` writes it unchanged, and other bytes as base64."""
_MARKS: Final = (codecs.BOM_UTF16_BE, codecs.BOM_UTF16_LE, codecs.BOM_UTF32_BE)


def _codec(encoding: str) -> str:
    """Return Python's name for a character encoding. Raises ``ValueError``."""
    try:
        "a".encode(encoding.strip(), "replace")
    except LookupError:
        raise ValueError(f"{encoding!r} is not a known character encoding") from None
    return codecs.lookup(encoding.strip()).name


class StringConverter(Converter):
    """Text. Any other value is written as JSON, and bytes that are not valid text are read as U+FFFD."""

    settings = Definition(
        CONVERTER_ENCODING := Setting(
            "converter.encoding",
            Type.STRING,
            "The character encoding.",
            default="UTF-8",
            validator=_codec,
            aliases=("encoding",),
        )
    )

    def __init__(self, config: Values, *, is_key: bool) -> None:
        self._json = JsonCodec(schemas=False)
        self._codec = _codec(config[self.CONVERTER_ENCODING])
        # Without a byte order mark, Java's UTF-16 and UTF-32 are big-endian, and Python's have the machine's order.
        self._unmarked = f"{self._codec}-be" if self._codec in ("utf-16", "utf-32") else self._codec
        self._mark = codecs.BOM_UTF16_BE if self._codec == "utf-16" else b""

    def to_bytes(self, topic: str, value: Any, schema: DataType | None) -> bytes | None:
        if value is None:
            return None
        text = value if isinstance(value, str) else (self._json.to_bytes(topic, value, schema) or b"").decode()
        return self._mark + text.encode(self._unmarked, "replace") if text else b""

    def from_bytes(self, topic: str, data: bytes | None) -> tuple[Any, DataType | None]:
        if data is None:
            return None, OPTIONAL_STRING
        return data.decode(self._codec if data.startswith(_MARKS) else self._unmarked, "replace"), OPTIONAL_STRING

    def key_loss(self, topic: str, data: bytes, headers: Headers) -> KeyLoss | None:
        try:
            data.decode(self._codec if data.startswith(_MARKS) else self._unmarked)
        except UnicodeDecodeError:
            return "invalid text"
        return None


class SimpleHeaderConverter(Converter):
    """The default for headers: any value as text, from which numbers, times, arrays and maps are recognized."""

    def __init__(self, config: Values, *, is_key: bool) -> None:
        self._interned = lru_cache(maxsize=256)(unchanged)

    def to_bytes(self, topic: str, value: Any, schema: DataType | None) -> bytes | None:
        if isinstance(value, bytes) and schema == RAW_BYTES:
            return value
        return None if value is None else to_text(value, schema).encode(errors="replace")

    def from_bytes(self, topic: str, data: bytes | None) -> tuple[Any, DataType | None]:
        if data is None:
            return None, None
        try:
            value, schema = from_text(data.decode())
        except UnicodeDecodeError:
            value, schema = data, DataType("bytes")
        return value, self._interned(schema)


class ByteArrayConverter(Converter):
    """Bytes as they are."""

    def to_bytes(self, topic: str, value: Any, schema: DataType | None) -> bytes | None:
        if value is None or isinstance(value, bytes):
            return value
        raise ValueError(f"a record for {topic} is {type(value).__name__}, but ByteArrayConverter requires bytes")

    def from_bytes(self, topic: str, data: bytes | None) -> tuple[Any, DataType | None]:
        return data, OPTIONAL_BYTES


class _NumberConverter(Converter):
    layout: ClassVar[struct.Struct]
    schema: ClassVar[DataType]
    accepted: ClassVar[type] = int

    def to_bytes(self, topic: str, value: Any, schema: DataType | None) -> bytes | None:
        if value is None:
            return None
        if not isinstance(value, self.accepted) or isinstance(value, bool) != (self.accepted is bool):
            raise ValueError(f"expected {self.schema.kind}, but found {type(value).__name__}")
        try:
            return self.layout.pack(value)
        except struct.error, OverflowError:
            raise ValueError(f"the number is outside the range of {self.schema.kind}") from None

    def from_bytes(self, topic: str, data: bytes | None) -> tuple[Any, DataType | None]:
        if data is None:
            return None, self.schema
        if len(data) != self.layout.size or (self.accepted is bool and data[0] > 1):
            raise ValueError(f"these {len(data)} bytes are not a valid {self.schema.kind}")
        (value,) = self.layout.unpack(data)
        return shortest_float32(value) if self.schema.kind == "float32" else value, self.schema


class BooleanConverter(_NumberConverter):
    """One byte, 0 or 1."""

    layout, schema, accepted = struct.Struct("?"), DataType("boolean", optional=True), bool


class ShortConverter(_NumberConverter):
    """A big-endian integer of 16 bits."""

    layout, schema = struct.Struct(">h"), DataType("int16", optional=True)


class IntegerConverter(_NumberConverter):
    """A big-endian integer of 32 bits."""

    layout, schema = struct.Struct(">i"), DataType("int32", optional=True)


class LongConverter(_NumberConverter):
    """A big-endian integer of 64 bits."""

    layout, schema = struct.Struct(">q"), DataType("int64", optional=True)


class FloatConverter(_NumberConverter):
    """A big-endian floating-point number of 32 bits."""

    layout, schema, accepted = struct.Struct(">f"), DataType("float32", optional=True), float


class DoubleConverter(_NumberConverter):
    """A big-endian floating-point number of 64 bits."""

    layout, schema, accepted = struct.Struct(">d"), DataType("float64", optional=True), float
