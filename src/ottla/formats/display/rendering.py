"""Renders keys and values: as JSON or text if they are UTF-8, else in their detected format or in hexadecimal.

JSON is passed on as text, so a browser never rounds its numbers.
"""

import re
from datetime import UTC, datetime, timedelta
from typing import Final, Literal

import msgspec
from msgspec import Struct

from ottla.formats.detection.detector import Name, Sampled, possible_formats
from ottla.formats.detection.keys import PRIMITIVES, WindowedKey, split_window
from ottla.formats.framing import Headers, Part, schema_header, unframe

TEXT_MAX: Final = 64 * 1024
"""The characters of a preview."""
NO_TEXT: Final = re.compile(r"[\x00-\x08\x0b\x0c\x0e-\x1a\x1c-\x1f\x7f-\x9f]")
"""Control characters that indicate binary data. Escape is allowed, because logs use it for colours."""
NO_TEXT_WITHIN: Final = 1000
"""The characters that are examined for them."""
BINARY_WORD: Final = re.compile(r"[0-9a-f:.@TZ/+-]+|[schema]+|[true]+|[false]+|[-inf]+", re.IGNORECASE)
"""Matches every piece of a word that ``show_binary`` adds to the text within the data."""
_CHARACTERS_PER_BYTE: Final = 3
"""Two hexadecimal digits and a space."""
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_TEXTS: Final = ("envelope", "json", "text")

Form = Literal["json", "text", "bytes", "number", "schema", "base64", "float", "windowed", "undecodable"]


class Rendered(Struct, frozen=True):
    """A key or a value. ``size`` is that of the bytes, ``cut`` says whether the text is only the beginning."""

    text: str
    form: Form
    size: int
    cut: bool = False


def show(data: bytes, characters_max: int = TEXT_MAX, part: Part = "value", headers: Headers = ()) -> Rendered:
    """Render a key, a value or a header in the form that its bytes suggest."""
    text = as_text(data)
    if text is None:
        return show_binary(data, characters_max, part, headers)
    return show_text(text, "json" if text[:1] in ("{", "[") and _is_json(data) else "text", len(data), characters_max)


def show_text(text: str, form: Form, size: int, characters_max: int) -> Rendered:
    """Return the truncated text of ``size`` bytes of a record."""
    return Rendered(text[:characters_max], form, size, len(text) > characters_max)


def as_text(data: bytes) -> str | None:
    """Decode UTF-8 text. Return None for binary data."""
    try:
        text = data.decode()
    except UnicodeDecodeError:
        return None
    beginning = text[:NO_TEXT_WITHIN]
    # A search calls this for every record, and the first test is several times faster.
    return text if beginning.isprintable() or not NO_TEXT.search(beginning) else None


def show_binary(data: bytes, characters_max: int, part: Part = "value", headers: Headers = ()) -> Rendered:
    """Render data that is not printable text: as a primitive, as a windowed key, or in hexadecimal."""
    if headers and schema_header(part, headers) is not None:
        return show_hexadecimal(data, characters_max)
    for name, window in possible_formats(part, [Sampled(data)]):
        if window is not None and (windowed := split_window(data, window)) is not None:
            key = show(windowed.key, characters_max) if name in _TEXTS else show_as(name, windowed.key, characters_max)
            return show_windowed(key.text, windowed, len(data), characters_max)
        if name not in _TEXTS:
            return show_as(name, data, characters_max)
    return show_hexadecimal(data, characters_max)


def show_windowed(key: str, windowed: WindowedKey, size: int, characters_max: int) -> Rendered:
    """Render the text of a key with the start of its window, or with the start and the end of its session."""
    times = (_EPOCH + timedelta(milliseconds=time_ms) for time_ms in windowed.times_ms)
    interval = "/".join(time.isoformat(timespec="milliseconds").replace("+00:00", "Z") for time in times)
    return show_text(f"{key} @ {interval}", "windowed", size, characters_max)


def show_as(name: Name, data: bytes, characters_max: int) -> Rendered:
    """Render data in a detected binary format."""
    match name:
        case "boolean":
            return Rendered("true" if PRIMITIVES[name].deserialize(data) else "false", "number", len(data))
        case "int32" | "int64":
            return Rendered(str(PRIMITIVES[name].deserialize(data)), "number", len(data))
        case "float64":
            return Rendered(repr(PRIMITIVES[name].deserialize(data)), "float", len(data))
        case "unknown schema":
            schema_id, payload = unframe(data)
            digits = show_hexadecimal(payload, characters_max)
            return Rendered(f"schema {schema_id}: {digits.text}", "schema", len(data), digits.cut)
    return show_hexadecimal(data, characters_max)


def show_hexadecimal(data: bytes, characters_max: int) -> Rendered:
    """Render each byte as two digits."""
    bytes_max = characters_max // _CHARACTERS_PER_BYTE
    return Rendered(data[:bytes_max].hex(" "), "bytes", len(data), len(data) > bytes_max)


def _is_json(data: bytes) -> bool:
    try:
        msgspec.json.decode(data, type=msgspec.Raw)
    except msgspec.DecodeError, RecursionError:
        return False
    return True
