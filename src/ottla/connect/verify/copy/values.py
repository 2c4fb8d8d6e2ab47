"""One text for each value, whichever database or driver has returned it. Pure.

The source's column decides what counts as equal: `'01234'` in a text column is not 1234, but 1.50 in a decimal one
is 1.5. A value that is not of the expected kind keeps its own text, and so differs.
"""

import re
import struct
from base64 import b64decode
from collections.abc import Callable, Mapping
from datetime import UTC, datetime
from decimal import Decimal
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from ottla.connect.connectors.databases.model import Column

Canonical = Callable[[Any], str]
"""Takes a value other than null."""

_TRUTHS: Final = {"t": "1", "true": "1", "True": "1", "f": "0", "false": "0", "False": "0"}
_UTC: Final = re.compile(r"(?:Z|\+00(?::00)?)(?= BC|$)")
_FRACTION_ZEROS: Final = re.compile(r"(\.\d*[1-9])0+\b|\.0+\b")
_SIGNED_YEAR: Final = re.compile(r"([+-]\d+|0000)(-.*)")
_CLOCK: Final = r"(?P<sign>[+-]?)(?P<hours>\d+):(?P<minutes>\d\d):(?P<seconds>[\d.]+)"
_INTERVAL: Final = re.compile(
    rf"(?:(?P<years>[+-]?\d+) years? ?)?(?:(?P<months>[+-]?\d+) mons? ?)?(?:(?P<days>[+-]?\d+) days? ?)?(?:{_CLOCK})?"
)
_ISO_INTERVAL: Final = re.compile(
    r"P(?:(?P<years>-?\d+)Y)?(?:(?P<months>-?\d+)M)?(?:(?P<days>-?\d+)D)?"
    r"(?:T(?:(?P<hours>-?\d+)H)?(?:(?P<minutes>-?\d+)M)?(?:(?P<seconds>-?[\d.]+)S)?)?"
)
_OFFSET: Final = re.compile(r"(.*?)(?:Z|([+-])(\d\d)(?::(\d\d))?(?::(\d\d))?)?")
_ARRAY_LITERAL: Final = re.compile(r"(?:[-\d\[\]:]+=)?(\{.*)", re.DOTALL)
_ARRAY_TOKEN: Final = re.compile(r'"((?:[^"\\]|\\.)*)"|([^{},]+)|([{}])', re.DOTALL)
_decode_json: Final = msgspec.json.Decoder(float_hook=Decimal).decode


def canonical_of(source: Column, *, is_json: bool = False) -> Canonical:
    """Return the function for a source column's values, and for those of its copy."""
    if source.type in ("vector", "halfvec") and source.family == "other":  # pgvector's text is that of an array.
        source = replace(source, type="float4", is_array=True)
    scalar = _json if is_json else _BY_TYPE.get(source.type) or _BY_FAMILY.get(source.family, _text)
    convert = scalar
    if source.is_array:
        convert = _documents if scalar is _json else _array(scalar)

    def canonical(value: Any) -> str:
        try:
            return convert(value)
        except ValueError, ArithmeticError, TypeError:
            return repr(value)

    return canonical


def _text(value: Any) -> str:
    return value.decode() if isinstance(value, bytes) else str(value)


def _padded(value: Any) -> str:
    return _text(value).rstrip(" ")


def _number(value: Any) -> str:
    text = str(value)
    if text.isdigit():
        return text
    if "e" in text.lower() and text not in _TRUTHS:
        text = f"{Decimal(text):f}"
    if "." in text:
        text = text.rstrip("0").removesuffix(".")
    return "0" if text == "-0" else _TRUTHS.get(text, text)


def _double(value: Any) -> str:
    return repr(float(value) + 0.0)  # MySQL does not keep the sign of zero.


def _single(value: Any) -> str:
    return _double(struct.unpack("f", struct.pack("f", float(value)))[0])


def _binary(value: Any) -> str:
    if isinstance(value, str):  # It is the element of an array, in PostgreSQL's notation or in JSON's.
        return value[2:] if value.startswith("\\x") else b64decode(value, validate=True).hex()
    return memoryview(value).hex()


def _bits(value: Any) -> str:
    """A query puts `b` before a string of bits, which would look like a decimal number."""
    if isinstance(value, bytes):
        return str(int.from_bytes(value, "little"))
    return str(int(value[1:], 2)) if str(value).startswith("b") else _number(value)


def _moment(value: Any) -> str:
    if isinstance(value, datetime) and value.tzinfo is not None:
        value = value.astimezone(UTC).replace(tzinfo=None)
    text = _UTC.sub("", str(value).replace("T", " "))
    if "." in text:
        text = _FRACTION_ZEROS.sub(r"\1", text)
    if signed := _SIGNED_YEAR.fullmatch(text):  # ISO 8601 has a year 0.
        year = int(signed[1])
        text = f"{year:04}{signed[2]}" if year > 0 else f"{1 - year:04}{signed[2]} BC"
    return text.replace(" 00:00:00", "") if "." not in text else text


def _duration(value: Any) -> str:
    """Months, days and microseconds. None of them has a fixed length in another."""
    if isinstance(value, int):
        return f"0 0 {value}"
    match = _ISO_INTERVAL.fullmatch(str(value)) or _INTERVAL.fullmatch(str(value))
    if match is None:
        return f"0 0 {int(value)}"
    parts = match.groupdict("0")
    seconds = int(parts["hours"]) * 3600 + int(parts["minutes"]) * 60 + Decimal(parts["seconds"])
    microseconds = int(seconds * 1_000_000) * (-1 if parts.get("sign") == "-" else 1)
    return f"{12 * int(parts['years']) + int(parts['months'])} {int(parts['days'])} {microseconds}"


def _zoned_time(value: Any) -> str:
    match = _OFFSET.fullmatch(str(value))
    if match is None:
        raise ValueError(value)
    clock, sign, hours, minutes, seconds = match.groups("0")
    offset = int(hours) * 3600 + int(minutes) * 60 + int(seconds)
    return f"{_duration(clock)} {-offset if sign == '-' else offset}"


def _json(value: Any) -> str:
    """As in `jsonb`, white space and the order of keys do not count."""
    return _json_text(_decode_json(value) if isinstance(value, str | bytes) else value)


def _json_text(value: Any) -> str:
    if isinstance(value, dict):
        return "{" + ",".join(f"{key!r}:{_json_text(value[key])}" for key in sorted(value)) + "}"
    if isinstance(value, list):
        return "[" + ",".join(map(_json_text, value)) + "]"
    return repr(value) if value is None or isinstance(value, str | bool) else _number(value)


def _documents(value: Any) -> str:
    """An array of JSON documents. A target without arrays has the text of each."""

    def document(element: Any) -> str:
        try:
            return _json(element)
        except ValueError:  # It is a JSON string, which has been decoded with the array.
            return repr(element)

    return ",".join(map(document, _elements(value)))


def _array(element: Canonical) -> Canonical:
    def nested(value: Any) -> str:
        if isinstance(value, list):
            return "[" + ",".join(map(nested, value)) + "]"
        return "null" if value is None else repr(element(value))

    return lambda value: nested(_elements(value))


def _elements(array: Any) -> Any:
    """Return the nested lists of an array. Queries have it in JSON, and events may have PostgreSQL's literal."""
    if not isinstance(array, str):
        return array
    if (literal := _ARRAY_LITERAL.fullmatch(array)) is None:
        return _decode_json(array)

    def as_json(token: re.Match[str]) -> str:
        quoted, bare, brace = token.groups()
        if brace:
            return "[" if brace == "{" else "]"
        text = bare or re.sub(r"(?s)\\(.)", r"\1", quoted)
        return "null" if bare == "NULL" else msgspec.json.encode(text).decode()

    return _decode_json(_ARRAY_TOKEN.sub(as_json, literal[1]))


_BY_FAMILY: Final[Mapping[str, Canonical]] = {
    **dict.fromkeys(("boolean", "integer", "decimal"), _number),
    **dict.fromkeys(("date", "timestamp", "instant"), _moment),
    **dict.fromkeys(("time", "interval"), _duration),
    "float": _double,
    "json": _json,
    "binary": _binary,
    "bit": _bits,
    "geometry": repr,
}
_BY_TYPE: Final[Mapping[str, Canonical]] = {
    **dict.fromkeys(("bpchar", "char"), _padded),
    **dict.fromkeys(("float4", "float"), _single),
    **dict.fromkeys(("money", "oid"), _number),
    "timetz": _zoned_time,
    "varbit": _text,
    "hstore": _json,
}
