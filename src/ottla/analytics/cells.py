"""The values of a result as JSON has them, which is also how tables, CSV and YAML show them.

No value passes through a Python type that is narrower than DuckDB's: ``datetime`` has no nanoseconds, no infinity and
no year 10000.
"""

from base64 import b64encode
from collections.abc import Callable
from contextlib import suppress
from functools import cache
from itertools import islice
from typing import Any, Final

import duckdb
import msgspec
import pyarrow as pa
from duckdb.sqltypes import DuckDBPyType

from ottla.analytics.errors import AnalyticsError
from ottla.formats.detection.detector import JSON_ERRORS, parse_json
from ottla.formats.types.json_values import schemaless_json
from ottla.formats.values.decimals import abbreviated
from ottla.formats.values.json_numbers import encode_decimals

_TEXT: Final = "cell::VARCHAR"
_ISO_8601: Final = r"""
    (cell::VARCHAR)
    .regexp_replace('(\d) (\d)', '\1T\2')
    .regexp_replace('\+00$', 'Z')
    .regexp_replace('([+-]\d\d)$', '\1:00')
"""
"""``2026-01-31 12:00:00+01`` becomes ``2026-01-31T12:00:00+01:00``."""


class UnprintableError(AnalyticsError):
    """A value has no form in JSON."""

    FIX: Final = "cast the column, as in ::VARCHAR."


def cells_of(array: pa.Array, sql_type: DuckDBPyType) -> list[Any]:
    """Return the values of a column, ready for ``msgspec.json.encode``."""
    types = pa.types
    arrow = array.type
    if isinstance(arrow, pa.BaseExtensionType) or sql_type.id == "variant":
        raise UnprintableError(f"the type {sql_type} cannot be printed")
    if str(sql_type) == "JSON":
        return _each(array, _json)
    if types.is_nested(arrow):
        return _nested(array, sql_type)
    if types.is_decimal(arrow):
        return _each(array, lambda number: msgspec.Raw(f"{number:f}"))
    if types.is_float32(arrow):
        # As a double, 0.1 would print as 0.10000000149011612.
        return _each(array.cast(pa.string()), lambda text: schemaless_json(float(text)))
    if types.is_floating(arrow):
        return _each(array, schemaless_json)
    if types.is_temporal(arrow):
        return _temporal(array)
    if types.is_binary(arrow) or types.is_large_binary(arrow):
        return _each(array, lambda data: b64encode(data).decode())
    return list(array.to_pylist())


def text_of(cell: Any) -> str:
    """Return a string as it is, and any other cell as JSON."""
    return cell if isinstance(cell, str) else msgspec.json.encode(cell).decode()


def _each(array: pa.Array, convert: Callable[[Any], Any]) -> list[Any]:
    return [None if value is None else convert(value) for value in array.to_pylist()]


def _json(text: str) -> msgspec.Raw:
    with suppress(msgspec.DecodeError, RecursionError):
        return msgspec.Raw(msgspec.json.format(text, indent=-1))
    try:
        return msgspec.Raw(encode_decimals(schemaless_json(parse_json(text.encode()))))  # NaN becomes a string.
    except JSON_ERRORS:
        # DuckDB also accepts trailing commas.
        raise UnprintableError(f"{abbreviated(text)!r} is not standard JSON, or is nested too deeply") from None


def _nested(array: pa.Array, sql_type: DuckDBPyType) -> list[Any]:
    parts = [part for _, part in sql_type.children if isinstance(part, DuckDBPyType)]
    if pa.types.is_struct(array.type):
        return _structs(array, parts)
    if pa.types.is_map(array.type):
        return _maps(array, *parts)
    if pa.types.is_union(array.type):
        # DuckDB's first part is the tag.
        members = [cells_of(array.field(index), part) for index, part in enumerate(parts[1:])]
        return [members[value.type_code][row] for row, value in enumerate(array)]
    return _grouped(array, cells_of(array.flatten(), parts[0]), list)


def _structs(array: pa.Array, field_types: list[DuckDBPyType]) -> list[Any]:
    names = [field.name for field in array.type]
    fields = [cells_of(*field) for field in zip(array.flatten(), field_types, strict=True)]
    return [
        dict(zip(names, values, strict=True)) if is_valid else None
        for is_valid, *values in zip(array.is_valid().to_pylist(), *fields, strict=True)
    ]


def _maps(array: pa.Array, key_type: DuckDBPyType, item_type: DuckDBPyType) -> list[Any]:
    entries = array.cast(pa.list_(array.type.field(0)))
    keys, items = entries.flatten().flatten()
    pairs = zip(map(text_of, cells_of(keys, key_type)), cells_of(items, item_type), strict=True)
    return _grouped(entries, list(pairs), dict)


def _grouped(lists: pa.Array, items: list[Any], collect: Callable[[Any], Any]) -> list[Any]:
    """Distribute the items of all lists over their rows again."""
    remaining = iter(items)
    return _each(lists.value_lengths(), lambda length: collect(islice(remaining, length)))


def _temporal(array: pa.Array) -> list[Any]:
    database = _formatter(getattr(array.type, "tz", None) or "UTC")
    expression = _ISO_8601 if pa.types.is_timestamp(array.type) else _TEXT
    texts = database.from_arrow(pa.table({"cell": array})).project(expression)
    return [text for (text,) in texts.fetchall()]


@cache
def _formatter(time_zone: str) -> duckdb.DuckDBPyConnection:
    """Return a database that only formats values, because that of the statement is busy."""
    database = duckdb.connect(config={"threads": 1})
    database.execute("SET TimeZone = ?", [time_zone])
    return database
