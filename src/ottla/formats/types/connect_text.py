"""Values to and from the text of Connect's ``Values`` class, which headers and casts to strings use.

The text is lossless where Java's is not: a timestamp before 1970 keeps its date, and text is only read as a number, a
time or a container if that is written as the same text again, so that ``007`` stays a string.
"""

import re
from base64 import b64encode
from datetime import date, datetime, time
from decimal import Decimal
from typing import Any, Final

from ottla.formats.java.numbers import double_text, shortest_float32
from ottla.formats.types.model import INTEGER_BITS, DataType, array_of, map_of
from ottla.formats.types.temporal import FROM_INTEGER, epoch_milliseconds, timestamp_of
from ottla.formats.values.iso_time import parse_iso_time
from ottla.formats.values.json_numbers import decode_json

_STRING: Final = DataType("string")
_TYPED: Final = re.compile(r"[-0-9\[{]|true$|false$")
_TEMPORAL: Final = re.compile(r"(\d{4}-\d\d-\d\d)?T?(\d\d:\d\d:\d\d\.\d{3}Z)?")
_TYPED_LENGTH_MAX: Final = 100_000


def to_text(value: Any, schema: DataType | None = None) -> str:
    """Return the text of a value. Containers look like JSON."""
    return value if isinstance(value, str) else _text(value, schema, embedded=False)


def from_text(text: str) -> tuple[Any, DataType | None]:
    """Return the value that a text denotes, with its schema if its elements have a common one."""
    if _TYPED.match(text) and len(text) <= _TYPED_LENGTH_MAX:
        try:
            value, schema = _parsed(text)
            if to_text(value, schema) == text:
                return value, schema
        except ValueError, RecursionError:
            pass
    return text, _STRING


def _text(value: Any, schema: DataType | None, *, embedded: bool = True) -> str:
    kind = "any" if schema is None else schema.kind
    if kind in FROM_INTEGER and type(value) is int:
        value = FROM_INTEGER[kind](value)
    match value:
        case None | bool():
            return "null" if value is None else str(value).lower()
        case float():
            return double_text(shortest_float32(value) if kind == "float32" else float(value))
        case str():
            return '"' + value.replace("\\", "\\\\").replace('"', '\\"') + '"'
        case bytes():
            return f'"{b64encode(value).decode()}"' if embedded else b64encode(value).decode()
        case date() | time():
            return _temporal_text(value)
        case dict() | list() | tuple():
            return _container_text(value, schema)
    return str(value)


def _temporal_text(value: date | time) -> str:
    if isinstance(value, time):
        return value.replace(tzinfo=None).isoformat("milliseconds") + "Z"
    if not isinstance(value, datetime):
        return value.isoformat()
    utc = timestamp_of(epoch_milliseconds(value)).replace(tzinfo=None)
    return utc.isoformat(timespec="milliseconds").removesuffix("T00:00:00.000") + "Z" * (utc.time() != time.min)


def _container_text(value: Any, schema: DataType | None) -> str:
    keys, items = (None, None) if schema is None else (schema.keys, schema.items)
    if schema is not None and schema.kind == "struct":
        entries = [(_text(field.name, None), _text(value.get(field.name), field.type)) for field in schema.fields]
    elif isinstance(value, dict) or keys is not None:
        pairs = value.items() if isinstance(value, dict) else value
        entries = [(_text(key, keys), _text(item, items)) for key, item in pairs]
    else:
        return "[" + ",".join(_text(item, items) for item in value) + "]"
    return "{" + ",".join(map(":".join, entries)) + "}"


def _parsed(text: str) -> tuple[Any, DataType | None]:
    if temporal := _TEMPORAL.fullmatch(text):
        if all(temporal.groups()):
            return datetime.fromisoformat(text), DataType("timestamp")
        if temporal[1]:
            return date.fromisoformat(text), DataType("date")
        return parse_iso_time(text.removesuffix("Z")), DataType("time")
    value = decode_json(text.encode())
    schema = _common_type([value])
    return Decimal(value) if schema is not None and schema.kind == "decimal" else value, schema


def _common_type(values: list[Any]) -> DataType | None:
    """Return the narrowest type of decoded JSON values, or None if they are of different kinds."""
    match values[0] if values and len(set(map(type, values))) == 1 else None:
        case bool():
            return DataType("boolean")
        case str():
            return _STRING
        case int():
            bits = max((value + (value < 0)).bit_length() for value in values)
            kind = next((kind for kind, size in INTEGER_BITS.items() if bits < size), None)
            return DataType(kind) if kind else DataType("decimal", scale=0)
        case float():
            return DataType("float32" if all(shortest_float32(value) == value for value in values) else "float64")
        case list():
            items = _common_type([item for value in values for item in value])
            return items and array_of(items)
        case dict():
            items = _common_type([item for value in values for item in value.values()])
            return items and map_of(_STRING, items)
    return None
