"""Debezium's change events as the rows of a table."""

import re
from collections.abc import Collection, Sequence
from typing import Any, Final

import pyarrow as pa

from ottla.analytics.decoding.arrays import Reject
from ottla.analytics.decoding.columns import value_columns
from ottla.formats.types.expansion import ANY
from ottla.formats.types.model import DataType
from ottla.formats.types.placeholders import (
    DEFAULT_PLACEHOLDER,
    DELETED_MARKER,
    OPERATION_MARKER,
    is_marked_deleted,
    placeholder_forms,
)

DELETE: Final = "d"
TRUNCATE: Final = "t"
_UPSERTS: Final = ("c", "r", "u")
_BINLOG_NUMBER: Final = re.compile(r"\.([0-9]{1,10})$")
_BINLOG_POSITION_BITS: Final = 36
_PLACEHOLDERS: Final = placeholder_forms(DEFAULT_PLACEHOLDER.encode(), ANY)


def row_type(value_type: DataType) -> DataType | None:
    """Return the type of ``after`` if values are in Debezium's envelope, else None."""
    source = value_type.field("source")
    after = value_type.field("after")
    if after is None or source is None or value_type.field("op") is None:
        return None
    return after.type if source.type.kind in ("struct", "map", "any") else None


def is_unwrapped(value_type: DataType) -> bool:
    """Return True if values are rows whose operation ``ExtractNewRecordState`` has marked."""
    return row_type(value_type) is None and any(map(value_type.field, (DELETED_MARKER, OPERATION_MARKER)))


def rewrapped(row: Any) -> dict[str, Any] | None:
    """Return the event for an unwrapped row, or a tombstone for a deleted one."""
    return {"op": "u", "after": row} if type(row) is dict and not is_marked_deleted(row) else None


def operations(events: Sequence[Any], reject: Reject) -> list[str]:
    """Return the ``op`` of each event. A tombstone is a delete."""
    codes = [event.get("op") if type(event) is dict else DELETE for event in events]
    for index, code in enumerate(codes):
        if code not in (*_UPSERTS, DELETE, TRUNCATE):
            reject(index, f"field op: the operation {code!r} does not change a row")
        elif code in _UPSERTS and events[index].get("after") is None:
            reject(index, f"field after: the operation {code!r} has no row")
    return list(map(str, codes))


def log_position(event: Any) -> int | None:
    """Return PostgreSQL's LSN of an event, or one number for MySQL's binlog file and position; else None."""
    match event:
        case {"source": {"lsn": int(lsn)}}:
            position = int(lsn)
        case {"source": {"file": str(file), "pos": int(within_file)}} if number := _BINLOG_NUMBER.search(file):
            position = (int(number[1]) << _BINLOG_POSITION_BITS) + within_file
        case _:
            return None
    return position if 0 < position < 2**63 else None


def emission_time(event: Any) -> int | None:
    """Return the microseconds at which the connector emitted an event. Unlike ``source.ts_ms``, all have one clock."""
    match event:
        case {"ts_us": int(microseconds)} if 0 < microseconds < 2**63:
            return int(microseconds)
        case {"ts_ms": int(milliseconds)} if 0 < milliseconds * 1000 < 2**63:
            return milliseconds * 1000
    return None


def placeholder_fields(row: DataType) -> dict[str, str]:
    """Return the names of the fields that can hold the placeholder, by the names of their columns."""
    return {
        name: field.name
        for name, field in zip(value_columns(row), row.fields, strict=False)
        if field.type.is_container or field.type.kind in ("string", "bytes", "any", "null")
    }


def unavailable(events: Sequence[Any], row: DataType, selected: Collection[str]) -> dict[str, pa.Array]:
    """Return which events have the placeholder, for each selected column in which any has it."""
    rows = [event.get("after") if type(event) is dict else None for event in events]
    masks = {}
    for column, field in placeholder_fields(row).items():
        if column in selected:
            mask = [type(after) is dict and after.get(field) in _PLACEHOLDERS for after in rows]
            if any(mask):
                masks[column] = pa.array(mask, pa.bool_())
    return masks
