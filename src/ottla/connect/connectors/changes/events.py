"""Sink records as changes to rows, in each of the forms in which change events reach a sink.

| form | delete | other operations |
|---|---|---|
| Debezium's envelope | `op` is `d` | `op` is `c`, `r`, `u` or `t` |
| an unwrapped row with markers | `__deleted` is `true`, or `__op` is `d` | `__op`, if the row has it |
| a plain row | a tombstone | an upsert |

A null in a row is SQL's NULL. Nothing here replaces it by the default of its field.
"""

from collections.abc import Iterable, Mapping
from typing import Any, Final, Literal

from msgspec import Struct

from ottla.connect.api import DataType, SinkRecord
from ottla.formats.types.placeholders import DELETED_MARKER, KEYLESS_HEADER, OPERATION_MARKER, is_marked_deleted

Operation = Literal["create", "read", "update", "upsert", "delete", "truncate"]
"""`read` is a row of a snapshot, and `upsert` a row without an operation. Records can be delivered again, so a copy of
a table treats `create`, `read` and `update` as upserts too."""

_OPERATIONS: Final[Mapping[str, Operation]] = {
    "c": "create",
    "r": "read",
    "u": "update",
    "d": "delete",
    "t": "truncate",
}


class ChangeEvent(Struct, frozen=True, gc=False):
    """What a record does to the row with the record's key."""

    operation: Operation
    row: Any = None
    """The new row, including markers. For a delete, the old row as far as it is known. None for a tombstone.

    A record that is not a change event can have any value here.
    """
    schema: DataType | None = None
    source: Any = None
    """The `source` of an envelope."""


_TOMBSTONE: Final = ChangeEvent("delete")


def read_event(record: SinkRecord, *, envelopes: bool = True, markers: bool = True) -> ChangeEvent | None:
    """Return a record's change, or None for one of Debezium's schema change events.

    Without ``envelopes`` or ``markers``, a record of that form is a plain row, as in a log of events or a table with
    soft deletes. Raises ``ValueError`` for an envelope whose operation does not change a row.
    """
    value = record.value
    schema = record.value_schema
    if value is None:
        return _TOMBSTONE
    if not isinstance(value, dict):
        return ChangeEvent("upsert", value, schema)
    if envelopes:
        if is_envelope(value, schema):
            return _unwrap(value, schema)
        if schema is not None and (schema.name or "").endswith("SchemaChangeValue"):
            return None
    if markers and (DELETED_MARKER in value or OPERATION_MARKER in value):
        return ChangeEvent(_marked_operation(value), value, schema)
    return ChangeEvent("upsert", value, schema)


def are_plain_rows(values: Iterable[Any]) -> bool:
    """Return True if all values are rows without a field that could make them an envelope, or mark their operation."""
    return all(
        isinstance(value, dict) and "op" not in value and DELETED_MARKER not in value and OPERATION_MARKER not in value
        for value in values
    )


def is_captured(record: SinkRecord, event: ChangeEvent) -> bool:
    """Return True if a record is known to come from change data capture, so that its target is the copy of a table.

    An unwrapped row is known by its markers, or by the names that Debezium gives its schemas.
    """
    if event.source is not None or event.operation not in ("upsert", "delete"):
        return True
    if event.operation == "delete" and event.row is not None:
        return True
    key, row = record.key_schema, event.schema
    if key is not None and key.name is not None and key.name.endswith(".Key"):
        return True
    return row is not None and row.name is not None and row.name.endswith(".Value")


def is_change_event(record: SinkRecord) -> bool:
    """Return what ``is_captured`` does for a record in any form, also for one that is not valid."""
    try:
        event = read_event(record)
    except ValueError:
        return True  # Only an envelope has an invalid operation.
    return event is None or is_captured(record, event)


def is_envelope(value: Mapping[str, Any], schema: DataType | None) -> bool:
    """Return True if a value is a change event in Debezium's envelope."""
    if "op" not in value or "source" not in value:
        return False
    if schema is not None and (schema.name or "").endswith("Envelope"):
        return True
    return isinstance(value["source"], dict) and ("before" in value or "after" in value)


def _unwrap(envelope: Mapping[str, Any], schema: DataType | None) -> ChangeEvent:
    code = envelope["op"]
    operation = _OPERATIONS.get(code) if isinstance(code, str) else None
    if operation is None:
        raise ValueError(f"the operation {code!r} does not change a row")
    if operation == "truncate":
        return ChangeEvent(operation, source=envelope["source"])
    name = "before" if operation == "delete" else "after"
    field = None if schema is None else schema.field(name)
    return ChangeEvent(operation, envelope.get(name), None if field is None else field.type, envelope["source"])


def _marked_operation(row: Mapping[str, Any]) -> Operation:
    if is_marked_deleted(row):
        return "delete"
    code = row.get(OPERATION_MARKER)
    # The unwrap transform drops truncate events, so no row stands for one.
    if code in ("c", "r", "u"):
        return _OPERATIONS[code]
    return "upsert"


def is_keyless_tombstone(record: SinkRecord) -> bool:
    """Return True for the empty record that follows a delete event without a key, but not if a transform emptied it."""
    consumed = record.original or record
    return record.key is None and consumed.key is None and consumed.value is None


def is_keyless_truncate(record: SinkRecord) -> bool:
    """Return True for the event that empties the copies of a table without a key."""
    return any(header.name == KEYLESS_HEADER for header in record.headers)
