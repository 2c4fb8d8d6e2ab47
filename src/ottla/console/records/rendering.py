"""Renders keys and values: as JSON or text if they are UTF-8, else in hexadecimal.

JSON is passed on as text, so a browser never rounds its numbers.
"""

import json
import re
import struct
from datetime import UTC, datetime
from typing import Final, Literal

import msgspec
from msgspec import Struct

from ottla.formats.framing import unframe

TEXT_MAX: Final = 64 * 1024
"""The characters of a preview."""
NO_TEXT: Final = re.compile(r"[\x00-\x08\x0b\x0c\x0e-\x1a\x1c-\x1f\x7f-\x9f]")
"""Control characters that indicate binary data. Escape is allowed, because logs use it for colours."""
SCHEMA_ID_MAX: Final = 2**24 - 1
"""Other binary data begins with a zero too, such as the records of ``__consumer_offsets``, and yields larger ids."""
WINDOW_STARTS_MS: Final = range(2**40, 2**42)
"""The years 2004 to 2109."""
_ESCAPES: Final = re.compile(r'(?:\\u[0-9a-fA-F]{4})+|\\["\\/bfnrt]')

Form = Literal["json", "text", "bytes", "number", "schema", "base64", "float", "windowed"]
Decoding = Literal["auto", "text", "hex", "integer", "float"]
"""Numbers are big-endian, as Kafka's serializers write them."""


class Rendered(Struct, frozen=True):
    """A key or a value. ``size`` is that of the bytes, ``cut`` says whether the text is only the beginning."""

    text: str
    form: Form
    size: int
    cut: bool = False


def show(data: bytes | None, characters_max: int = TEXT_MAX) -> Rendered | None:
    """Render a key, a value or a header. Return None for null."""
    if data is None:
        return None
    text = _text(data)
    if text is None:
        return _binary(data, characters_max // 3)
    return show_text(text, "json" if text[:1] in ("{", "[") and _is_json(data) else "text", len(data), characters_max)


def show_as(data: bytes, decoding: Decoding, characters_max: int) -> Rendered:
    """Render data in a chosen way. Data that does not have the size of a number is rendered in hexadecimal."""
    if decoding == "text":
        return show_text(data.decode(errors="backslashreplace"), "text", len(data), characters_max)
    if decoding == "integer" and len(data) in (1, 2, 4, 8):
        return Rendered(str(int.from_bytes(data, signed=True)), "number", len(data))
    if decoding == "float" and len(data) in (4, 8):
        (number,) = struct.unpack(">f" if len(data) == 4 else ">d", data)
        return Rendered(f"{number:.7g}" if len(data) == 4 else repr(number), "float", len(data))
    return _hexadecimal(data, characters_max // 3)


def without_escapes(text: str) -> str:
    """Replace the escape sequences of JSON strings by their characters."""
    return _ESCAPES.sub(lambda escapes: json.loads(f'"{escapes[0]}"'), text)


def show_text(text: str, form: Form, size: int, characters_max: int) -> Rendered:
    """Return the truncated text of ``size`` bytes of a record."""
    return Rendered(text[:characters_max], form, size, len(text) > characters_max)


def _text(data: bytes) -> str | None:
    """Decode UTF-8 text. Return None for binary data."""
    try:
        text = data.decode()
    except UnicodeDecodeError:
        return None
    return None if NO_TEXT.search(text, 0, 1000) else text


def _binary(data: bytes, bytes_max: int) -> Rendered:
    if len(data) == 8:
        return Rendered(str(int.from_bytes(data, signed=True)), "number", 8)
    if (start_ms := int.from_bytes(data[-8:])) in WINDOW_STARTS_MS and (key := _text(data[:-8])):
        # Kafka Streams and SQL append the start of a window to the key.
        start = datetime.fromtimestamp(start_ms / 1000, UTC).isoformat(timespec="milliseconds")
        return show_text(f"{key} @ {start.removesuffix('+00:00')}Z", "windowed", len(data), 3 * bytes_max)
    try:
        schema_id, payload = unframe(data)
    except ValueError:
        return _hexadecimal(data, bytes_max)
    if not 0 < schema_id <= SCHEMA_ID_MAX:
        return _hexadecimal(data, bytes_max)
    return Rendered(
        f"schema {schema_id}: {payload[:bytes_max].hex(' ')}", "schema", len(data), len(payload) > bytes_max
    )


def _hexadecimal(data: bytes, bytes_max: int) -> Rendered:
    return Rendered(data[:bytes_max].hex(" "), "bytes", len(data), len(data) > bytes_max)


def _is_json(data: bytes) -> bool:
    try:
        msgspec.json.decode(data, type=msgspec.Raw)
    except (msgspec.DecodeError, RecursionError):
        return False
    return True
