"""Rows with schemas as the changes of a rebuild, and back, for a sink that writes whole rows by their record keys."""

from collections.abc import Iterable
from functools import lru_cache
from typing import Any

from msgspec.structs import replace

from ottla.connect.api import DataType, Field, SinkRecord
from ottla.connect.connectors.changes.evolution import common_type
from ottla.connect.connectors.changes.families import family_of, type_of
from ottla.connect.connectors.changes.rows import LAYOUTS_MAX, Action, Change, Layout


def key_of(schema: DataType | None) -> dict[str, str]:
    """Return the type of each field of a key. It is empty unless the key is a struct."""
    return {field.name: type_of(field.type, is_key=True) for field in (schema.fields if schema else ())}


def describe_key(key: dict[str, str]) -> str:
    return "(" + ", ".join(f"{name} {key_type}" for name, key_type in key.items()) + ")"


def change_of(record: SinkRecord, table: str, row: dict[str, Any] | None, schema: DataType | None) -> Change:
    """Return the change that writes a row, or without one deletes it. Raises ``ValueError``."""
    if not (isinstance(record.key, dict) and record.key_schema and record.key_schema.fields):
        raise ValueError("the record has no key with fields")
    if row is not None and schema is None:
        raise ValueError("the row has no schema")
    layout = _layout(record.key_schema, None if row is None else schema)
    values = {**(row or {}), **record.key}
    action: Action = "delete" if row is None else "upsert"
    return Change(record, table, action, layout, [values.get(field.name) for field in layout.fields])


def row_of(change: Change) -> dict[str, Any]:
    return {field.name: value for field, value in zip(change.layout.fields, change.values, strict=True)}


@lru_cache(LAYOUTS_MAX)
def struct_for(layout: Layout) -> DataType:
    return DataType("struct", fields=layout.fields)


def general_type(types: Iterable[DataType]) -> DataType:
    """Return the first type, widened for the others where they are of its family."""
    first, *others = types
    for other in others:
        first = _general(first, other)
    return first


@lru_cache(LAYOUTS_MAX)
def _layout(key: DataType, row: DataType | None) -> Layout:
    others = [field for field in (row.fields if row else ()) if key.field(field.name) is None]
    return Layout((*key.fields, *others), len(key.fields), is_captured=True)


def _general(newer: DataType, older: DataType) -> DataType:
    general = newer
    if newer.kind == older.kind == "struct" and family_of(newer) == family_of(older) == "json":
        fields = []
        for name in dict.fromkeys(field.name for field in (*newer.fields, *older.fields)):
            found = [field.type for struct in (newer, older) if (field := struct.field(name)) is not None]
            fields.append(Field(name, _general(*found) if len(found) > 1 else replace(found[0], optional=True)))
        general = replace(newer, fields=tuple(fields))
    elif family_of(newer) == family_of(older):
        general = common_type(newer, older) or newer
    return replace(general, optional=newer.optional or older.optional)
