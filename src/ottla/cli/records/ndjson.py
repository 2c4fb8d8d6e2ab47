"""Records as JSON, one per line: `consume -f json` prints them, and `produce -f json` reads the same bytes.

``{"topic":..,"partition":..,"offset":..,"timestamp":..,"key":..,"value":..,"headers":[["name","value"],..]}``

Bytes are a JSON string if they are UTF-8, else ``{"base64":".."}``; null is null. `produce` requires ``value`` only;
all other fields are optional. It also reads the output of `kcat -J`. Any other object is refused, so that a file with
other JSON does not become a topic of empty records.
"""

from base64 import b64decode, b64encode
from binascii import Error as Base64Error
from collections.abc import Iterable, Sequence
from itertools import islice
from typing import TYPE_CHECKING, Any, Final, NamedTuple

import msgspec

if TYPE_CHECKING:
    from ottla.client import ConsumerRecord

FIELDS_SHOWN: Final = 5

Header = tuple[str, bytes | None]


class JsonText(bytes):
    """A JSON text. In the format `json` it is the value that it stands for, and no string."""


class Base64(msgspec.Struct, frozen=True):
    """Bytes that are not UTF-8."""

    base64: str


Text = str | Base64 | None


class NotARecord(ValueError):
    """The JSON is not a record in the format of `consume -f json`."""


class _Line(msgspec.Struct, kw_only=True, forbid_unknown_fields=True):
    topic: str | None = None
    partition: int | None = None
    offset: int | None = None
    timestamp: int | None = None
    key: Text = None
    value: Text
    headers: list[tuple[str | Base64, Text]] = []


class _KcatLine(msgspec.Struct, kw_only=True):
    """A line of `kcat -J`. Its headers are a list in which names and values alternate."""

    partition: int | None = None
    ts: int | None = None
    key: str | None = None
    payload: str | None
    headers: list[str | None] = []


class InputRecord(NamedTuple):
    """A record read from a line."""

    partition: int | None
    timestamp: int | None
    key: bytes | None
    value: bytes | None
    headers: tuple[Header, ...]


class Origin(msgspec.Struct, frozen=True):
    """Where the record of a line was read."""

    topic: str | None = None
    partition: int | None = None
    offset: int | None = None


_encoder = msgspec.json.Encoder()
_decoder = msgspec.json.Decoder(_Line)
_WHOLE_LINES = "each line must be a complete object, as `jq -c` prints them"


def encode_line(record: "ConsumerRecord") -> bytes:
    """Encode a record as a line, without the line end."""
    return _encoder.encode(
        {
            "topic": record.topic,
            "partition": record.partition,
            "offset": record.offset,
            "timestamp": record.timestamp,
            "key": _content(record.key),
            "value": _content(record.value),
            "headers": [(_name_to_text(name), to_text(value)) for name, value in record.headers],
        }
    )


def encode_bytes(data: bytes | None) -> bytes:
    """Encode bytes as in a line."""
    return _encoder.encode(_content(data))


def decode_line(line: bytes) -> InputRecord:
    """Decode a line to a record. Raises ``ValueError`` with the fault, or its subclass ``NotARecord``."""
    try:
        try:
            read = _decoder.decode(line)
        except msgspec.ValidationError as error:
            return _decode_foreign(msgspec.json.decode(line), error)
        return InputRecord(
            read.partition, read.timestamp, _to_bytes(read.key), _to_bytes(read.value), _headers(read.headers)
        )
    except msgspec.DecodeError as error:
        hints = {"truncated": _WHOLE_LINES, "UTF-8": "`iconv -f LATIN1 -t UTF-8` converts Latin-1"}
        hint = next((f"; {text}" for word, text in hints.items() if word in str(error)), "")
        raise ValueError(f"{error}{hint}") from None
    except Base64Error as error:
        raise ValueError(f"not valid base64: {error}") from None


def decode_origin(line: bytes) -> Origin:
    """Return the origin of a line that ``decode_line`` accepts."""
    try:
        return msgspec.json.decode(line, type=Origin)
    except msgspec.ValidationError:
        return Origin()


def to_text(data: bytes | None) -> Text:
    """Convert bytes to their JSON value: text, or base64 for bytes that are not UTF-8."""
    if data is None:
        return None
    try:
        return data.decode()
    except UnicodeDecodeError:
        return Base64(b64encode(data).decode())


def _content(data: bytes | None) -> Text | msgspec.Raw:
    return msgspec.Raw(data) if isinstance(data, JsonText) else to_text(data)


def _decode_foreign(document: Any, error: msgspec.ValidationError) -> InputRecord:
    """Decode a line of kcat. Raises ``NotARecord`` for any other line."""
    if not isinstance(document, dict):
        raise NotARecord(f"not a JSON object; {_WHOLE_LINES}")
    if "payload" in document and "value" not in document:
        try:
            read = msgspec.convert(document, _KcatLine)
        except msgspec.ValidationError as wrong:
            raise NotARecord(f"not the output of `kcat -J`: {wrong}") from None
        names, values = read.headers[::2], read.headers[1::2]
        headers = tuple((name or "", _to_bytes(value)) for name, value in zip(names, values, strict=False))
        return InputRecord(read.partition, read.ts, _to_bytes(read.key), _to_bytes(read.payload), headers)
    unknown = [name for name in document if name not in _Line.__struct_fields__]
    if "value" not in document:
        raise NotARecord(f"a record needs the field `value`; this object has {_named(document)}")
    if unknown:
        raise NotARecord(f"unknown record field {_named(unknown)}")
    raise NotARecord(f'{error}; a key or value is a string, null or {{"base64": ...}}')


def _named(fields: Iterable[str]) -> str:
    return ", ".join(f"`{name}`" for name in islice(fields, FIELDS_SHOWN)) or "none"


def _name_to_text(name: str) -> str | Base64:
    # A name that is not UTF-8 contains its bytes as surrogates, which JSON cannot encode.
    return name if name.isascii() else to_text(name.encode("utf-8", "surrogateescape")) or ""


def _to_bytes(text: Text) -> bytes | None:
    match text:
        case None:
            return None
        case str():
            return text.encode()
        case Base64():
            return b64decode(text.base64, validate=True)


def _headers(pairs: Sequence[tuple[str | Base64, Text]]) -> tuple[Header, ...]:
    return tuple(
        ((_to_bytes(name) or b"").decode("utf-8", "surrogateescape"), _to_bytes(value)) for name, value in pairs
    )
