"""From Arrow columns to the values of DataRow messages, a column at a time. None is NULL throughout."""

import json
import struct
from collections.abc import Callable, Iterable
from datetime import tzinfo
from functools import partial
from itertools import islice
from typing import Any, Final
from uuid import UUID

import pyarrow as pa
from duckdb.sqltypes import DuckDBPyType

from ottla.analytics.postgres.errors import PostgresError, SqlState
from ottla.analytics.postgres.values import numbers, times
from ottla.analytics.postgres.values.arrays import array_text, pack_array
from ottla.analytics.postgres.values.types import LISTS, Field, PgType, children, type_of

_TEXT: Final[dict[str, Callable[[Any], str]]] = {
    "bool": lambda value: "t" if value else "f",
    "bytea": lambda value: "\\x" + value.hex(),
    "float4": partial(numbers.float_text, exponent_from=1e6),
    "float8": numbers.float_text,
    "numeric": numbers.numeric_text,
    "date": times.date_text,
    "time": times.time_text,
    "timestamp": times.timestamp_text,
    "interval": times.interval_text,
}
# For the other types, the binary format is the text.
_BINARY: Final[dict[str, Callable[[Any], bytes]]] = {
    "bool": struct.Struct("!?").pack,
    "bytea": bytes,
    "int2": struct.Struct("!h").pack,
    "int4": struct.Struct("!i").pack,
    "int8": struct.Struct("!q").pack,
    "oid": struct.Struct("!I").pack,
    "float4": struct.Struct("!f").pack,
    "float8": struct.Struct("!d").pack,
    "numeric": numbers.pack_numeric,
    "uuid": lambda value: UUID(str(value)).bytes,
    "date": times.pack_date,
    "time": struct.Struct("!q").pack,
    "timestamp": times.pack_timestamp,
    "timestamptz": times.pack_timestamp,
    "interval": times.pack_interval,
}
_MICROSECONDS: Final = {"timestamp_s": 10**6, "timestamp_ms": 10**3}
_json_string: Final = json.JSONEncoder(ensure_ascii=False).encode


def encode_column(array: pa.Array, field: Field, zone: tzinfo, *, binary: bool) -> list[bytes | None]:
    if binary:
        return _binaries(array, field.source, field.type, zone)
    texts = _texts(array, field.source, zone)
    if "\0" in "".join(filter(None, texts)):
        # psql would show the value only up to that character.
        message = f'column "{field.name}" has a NUL character, which PostgreSQL\'s text format cannot hold'
        raise PostgresError(SqlState.CHARACTER_NOT_IN_REPERTOIRE, message, hint="Select it with encode() or to_json().")
    return _each(str.encode, texts)


def _binaries(array: pa.Array, source: DuckDBPyType, target: PgType, zone: tzinfo) -> list[bytes | None]:
    if target.element:
        elements = _binaries(array.flatten(), children(source)[0], target.element, zone)
        return _each(partial(pack_array, element_oid=target.element.oid), _regrouped(array, elements))
    if target.name in _BINARY:
        return _each(_BINARY[target.name], _scalars(array, source))
    return _each(str.encode, _texts(array, source, zone))


def _texts(array: pa.Array, source: DuckDBPyType, zone: tzinfo) -> list[str | None]:
    target = type_of(source)
    if target.element:
        return _each(array_text, _regrouped(array, _texts(array.flatten(), children(source)[0], zone)))
    if target.name == "json":
        return _documents(array, source, zone)
    if target.name == "float4":
        # The shortest digits of the 32-bit value: 0.1, not 0.10000000149011612.
        array = array.cast(pa.string()).cast(pa.float64())
    return _each(_formatter(source, zone), _scalars(array, source))


def _formatter(source: DuckDBPyType, zone: tzinfo) -> Callable[[Any], str]:
    match source.id:
        case "timestamp with time zone":
            return partial(times.timestamp_text, zone=zone)
        case "timestamptz_ns":
            return partial(times.timestamp_text, zone=zone, digits=9)
        case "timestamp_ns":
            return partial(times.timestamp_text, digits=9)
        case "time_ns":
            return partial(times.time_text, digits=9)
    return _TEXT.get(type_of(source).name, str)


def _documents(array: pa.Array, source: DuckDBPyType, zone: tzinfo) -> list[str | None]:
    """Return JSON texts. Numbers keep all their digits; a value that JSON lacks is a string of its text format."""
    if source.id in LISTS:
        elements = [text or "null" for text in _documents(array.flatten(), children(source)[0], zone)]
        return _each(lambda items: f"[{','.join(items)}]", _regrouped(array, elements))
    if source.id == "map":
        return _map_documents(array, source, zone)
    if source.id in ("struct", "tuple"):
        return _struct_documents(array, source, zone)
    target = type_of(source)
    if target.name == "json":
        return _scalars(array, source)
    if target.name == "bool":
        return _each(lambda value: "true" if value else "false", array.to_pylist())
    texts = _texts(array, source, zone)
    if target.category == "N":
        return _each(lambda text: text if text[-1].isdigit() else _json_string(text), texts)
    return _each(_json_string, texts)


def _map_documents(array: pa.Array, source: DuckDBPyType, zone: tzinfo) -> list[str | None]:
    key_type, value_type = children(source)
    entries = array.cast(pa.list_(pa.struct([array.type.key_field, array.type.item_field])))
    keys, values = entries.flatten().flatten()
    members = map(_member, _texts(keys, key_type, zone), _documents(values, value_type, zone))
    return _each(_object, _regrouped(entries, members))


def _struct_documents(array: pa.Array, source: DuckDBPyType, zone: tzinfo) -> list[str | None]:
    columns = [
        [_member(field.name, text) for text in _documents(values, child, zone)]
        for field, values, child in zip(array.type, array.flatten(), children(source), strict=True)
    ]
    rows = zip(array.is_valid().to_pylist(), *columns, strict=True)
    return [_object(members) if valid else None for valid, *members in rows]


def _member(name: str | None, document: str | None) -> str:
    return f"{_json_string(name)}:{document or 'null'}"


def _object(members: Iterable[str]) -> str:
    return "{" + ",".join(members) + "}"


def _scalars(array: pa.Array, source: DuckDBPyType) -> list[Any]:
    if pa.types.is_date32(array.type):
        array = array.view(pa.int32())
    elif pa.types.is_timestamp(array.type) or pa.types.is_time64(array.type):
        array = array.view(pa.int64())
    values: list[Any] = array.to_pylist()
    # DuckDB lets Arrow's nanoseconds overflow. That shows in their last digits, since it has only microseconds.
    if source.id == "interval" and any(value.nanoseconds % 1000 for value in filter(None, values)):
        message = "the hours of an interval exceed 292 years"
        raise PostgresError(SqlState.NUMERIC_VALUE_OUT_OF_RANGE, message, hint="Cast the value to VARCHAR.")
    if factor := _MICROSECONDS.get(source.id):
        return _each(lambda count: count * factor, values)
    return values


def _regrouped[T](lists: pa.Array, elements: Iterable[T]) -> list[list[T] | None]:
    """Divide the converted elements of ``lists.flatten()`` among the rows again."""
    remaining = iter(elements)
    return _each(lambda length: list(islice(remaining, length)), lists.value_lengths().to_pylist())


def _each[T](convert: Callable[[Any], T], values: Iterable[Any]) -> list[T | None]:
    return [None if value is None else convert(value) for value in values]
