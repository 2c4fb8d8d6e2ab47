"""Values to and from JSON, as Kafka Connect writes them.

Dates and times are integers, bytes are base64, decimals are their unscaled bytes or numbers, and floats that are not
finite are strings. A map is an object if its keys are strings. Any other is an array: of pairs in Apache's
JsonConverter, and of objects with ``key`` and ``value`` in JSON Schema.
"""

from base64 import b64decode
from datetime import date, datetime
from decimal import Decimal
from math import isfinite, isnan
from typing import Any, Final

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from ottla.formats.types.annotations import fixed_scale
from ottla.formats.types.conversion import Convert, expect, from_entries, nullable, to_entries, within
from ottla.formats.types.model import DataType, Default
from ottla.formats.types.temporal import FROM_INTEGER, TO_INTEGER, date_of, timestamp_of
from ottla.formats.values.decimals import (
    decimal_text,
    from_unscaled,
    from_unscaled_bytes,
    to_decimal,
    to_unscaled,
    unscaled_bytes,
)

_NOT_FINITE: Final = ("NaN", "Infinity", "-Infinity")


class JsonStyle(Struct, frozen=True, kw_only=True):
    """The choices of a writer. A reader takes all of them."""

    decimals_as_numbers: bool = False
    entries_as_pairs: bool = False


def json_writer(data_type: DataType, style: JsonStyle) -> Convert:
    """Return the function that makes a value ready for ``encode_decimals``. Both raise ``ValueError``."""

    def compile_part(part: DataType) -> Convert | None:
        match part.kind:
            case "decimal":
                return _decimal_writer(part, as_number=style.decimals_as_numbers)
            case "date" | "time" | "timestamp":
                return _iso_writer(part) if part.textual else TO_INTEGER[part.kind]
            case "float32" | "float64":
                return _write_float
            case "map" if not is_object(part):
                return to_entries(part, compile_part, as_pairs=style.entries_as_pairs)
        return within(part, compile_part)

    return nullable(compile_part(data_type))


def json_reader(data_type: DataType) -> Convert:
    """Return the function that makes a type's value of decoded JSON. That function raises ``ValueError``."""
    return nullable(_reader(data_type))


def with_json_default(data_type: DataType, default: Any) -> DataType:
    """Return a type with a default that is given in JSON, unless that is null or not a value of the type."""
    try:
        return data_type if default is None else replace(data_type, default=Default(json_reader(data_type)(default)))
    except ValueError, TypeError:
        return data_type


def schemaless_json(value: Any) -> Any:
    """Return a value whose type is not known ready for ``encode_json``, which would write NaN as null and the keys of
    any map as strings."""
    if isinstance(value, dict):
        if all(type(key) is str for key in value):
            return {key: schemaless_json(item) for key, item in value.items()}
        value = list(value.items())
    if isinstance(value, list | tuple):
        return [schemaless_json(item) for item in value]
    return _write_float(value) if isinstance(value, float) else value


def is_object(map_type: DataType) -> bool:
    """Return True if JSON has a map as an object."""
    return map_type.key.kind in ("string", "enum")


def _decimal_writer(decimal: DataType, *, as_number: bool) -> Convert:
    if decimal.textual:
        return lambda value: decimal_text(to_decimal(value))
    if as_number and decimal.scale is None:
        return to_decimal
    scale = fixed_scale(decimal)
    if as_number:
        return lambda value: from_unscaled(to_unscaled(value, scale), scale)
    return lambda value: unscaled_bytes(to_unscaled(value, scale))


def _iso_writer(temporal: DataType) -> Convert:
    from_integer = date_of if temporal.kind == "date" else timestamp_of
    return lambda value: msgspec.to_builtins(from_integer(value) if type(value) is int else expect(value, date))


def _write_float(value: float) -> float | str:
    if isfinite(value):
        return value
    return "NaN" if isnan(value) else "Infinity" if value > 0 else "-Infinity"


def _reader(data_type: DataType) -> Convert | None:
    match data_type.kind:
        case "decimal":
            return _decimal_reader(data_type)
        case "date" | "timestamp" if data_type.textual:
            parse = date.fromisoformat if data_type.kind == "date" else datetime.fromisoformat
            return lambda text: parse(expect(text, str))
        case "date" | "time" | "timestamp":
            return FROM_INTEGER[data_type.kind]
        case "float32" | "float64":
            return lambda value: float(value) if value in _NOT_FINITE else value
        case "bytes":
            return lambda text: b64decode(expect(text, str))
        case "map":
            return from_entries(data_type, _reader)
    return within(data_type, _reader)


def _decimal_reader(decimal: DataType) -> Convert:
    scale = decimal.scale
    if decimal.textual or scale is None:
        return to_decimal

    def read(value: Any) -> Decimal:
        return from_unscaled_bytes(b64decode(value), scale) if isinstance(value, str) else to_decimal(value)

    return read
