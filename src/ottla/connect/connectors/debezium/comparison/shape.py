"""What a connector's transforms and converters make of a table's rows, found by passing sample events through them.

The same row is sent as a snapshot read, an insert and an update, at different times and positions. A field that differs
between the results describes the event and not the row, as `__op` or `__lsn` do, and is not compared. If the topic or
the key differs, the topic is not a copy of the table.
"""

from collections.abc import Hashable, Sequence
from typing import Any, Final

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from ottla.connect.api import SinkRecord, SourceRecord
from ottla.connect.api.output import SourceOutput
from ottla.connect.connectors.changes.events import is_envelope, read_event
from ottla.connect.connectors.debezium.comparison.keys import canonical_keys
from ottla.connect.connectors.debezium.events import Events
from ottla.connect.connectors.debezium.tables import Row, TableSchema
from ottla.formats.values.json_numbers import decode_json, encode_json

Rows = Sequence[tuple[Row | None, Row]]
"""The key and the value of each row."""

_TABLE_FIELDS: Final = ("version", "connector", "name", "db", "schema", "table")
"""Those of the `source` block that all events of a table share."""
_LATER: Final = 10**12
_MARKER: Final = "__deleted"


class NotComparableError(Exception):
    """A table cannot be compared with its topic. The message says why."""


class _Envelope(Struct, gc=False):
    """The fields of a change event that a copy depends on."""

    op: str
    after: msgspec.Raw = msgspec.Raw(b"null")
    ts_ns: int | None = None


_decode_envelope: Final = msgspec.json.Decoder(_Envelope | None).decode


class Shape(Struct, frozen=True, kw_only=True):
    """The form of a table's records."""

    topic: str
    is_envelope: bool
    volatile: frozenset[str] = frozenset()
    """The fields of an unwrapped row that are not compared."""
    has_deletes: bool = True
    """False if no record tells of a deleted row."""

    def event_of(self, value: bytes | None) -> tuple[bool, bytes | None, int | None]:
        """Return whether the JSON of a value is a truncate event, its row, and its time in nanoseconds if it has one.

        The row is None for a delete. Raises ``ValueError``.
        """
        if value is None:
            return False, None, None
        if not self.is_envelope:
            return False, self._unwrapped_row(value), None
        if (envelope := _decode_envelope(value)) is None:
            return False, None, None
        row = bytes(envelope.after)
        return envelope.op == "t", None if envelope.op == "d" or row == b"null" else row, envelope.ts_ns

    def _unwrapped_row(self, value: bytes) -> bytes | None:
        if not self.volatile and value.startswith(b"{") and b'"__' not in value:
            return value
        event = read_event(SinkRecord(topic=self.topic, value=decode_json(value)), envelopes=False)
        if event is None or event.operation == "delete":
            return None
        row = event.row if isinstance(event.row, dict) else {"value": event.row}
        return encode_json({name: value for name, value in row.items() if name not in self.volatile})


class Converted(Struct, frozen=True, gc=False):
    """A record as a consumer would read it, in JSON."""

    topic: str
    key: bytes
    value: bytes | None
    schema: Hashable
    """That of the value."""


class Conversion:
    """Makes records of rows, as the connector does, without emitting them."""

    def __init__(self, output: SourceOutput, events: Events) -> None:
        self.output = output
        self.keys = output.json_view("key")
        self.values = output.json_view("value")
        self._events = events

    def snapshot_record(self, table: TableSchema, row: tuple[Row | None, Row], source: Row) -> Converted | None:
        """Return None if a transform drops the row. Raises ``NotComparableError``."""
        return self._convert(self._events.example(table, "r", *row, source))

    def untransformed(self, table: TableSchema, rows: Rows) -> tuple[Sequence[bytes], list[bytes]]:
        """Return the keys and the rows as if transforms and converters changed neither. That is much quicker."""
        assert table.key_schema is not None
        encode_key = self.keys.encoder(table.key_schema)
        encode_row = self.values.encoder(table.row_schema)
        try:
            return canonical_keys([encode_key(key) for key, _ in rows]), [encode_row(row) for _, row in rows]
        except ValueError, TypeError:
            return [], []

    def shape(self, table: TableSchema, samples: Rows, source: Row) -> Shape:
        """Return the shape of the first sample that the transforms keep. Raises ``NotComparableError``."""
        for sample in samples or [table.blank()]:
            if (read := self.snapshot_record(table, sample, source)) is not None:
                shape = self._shape(table, sample, source, read)
                return replace(shape, has_deletes=self._has_deletes(table, sample, source, shape, read.key))
        raise NotComparableError("the transforms drop its rows")

    def _shape(self, table: TableSchema, sample: tuple[Row | None, Row], source: Row, read: Converted) -> Shape:
        events = self._events
        operations = [operation for operation in "cu" if operation not in events.options.skipped_operations]
        examples = (events.example(table, operation, *sample, source) for operation in operations)
        records = [read, *filter(None, (self._convert(_at_another_time(example)) for example in examples))]
        if len(records) < len("rcu"):
            raise NotComparableError("skipped.operations or a transform drops its inserts or updates")
        if len({(record.topic, record.key) for record in records}) > 1 or read.key == b"null":
            raise NotComparableError("after the transforms, the events of one row do not have one topic and one key")
        values = [decode_json(record.value or b"null") for record in records]
        if not all(isinstance(value, dict) and is_envelope(value, None) for value in values):
            return Shape(topic=read.topic, is_envelope=False, volatile=_volatile_fields(values))
        if values[0].get("after") is None or any(value.get("after") != values[0]["after"] for value in values):
            raise NotComparableError("a transform makes the row in its events depend on more than the table")
        return Shape(topic=read.topic, is_envelope=True)

    def _has_deletes(
        self, table: TableSchema, sample: tuple[Row | None, Row], source: Row, shape: Shape, key: bytes
    ) -> bool:
        options = self._events.options
        delete = self._events.example(table, "d", *sample, source)
        last = self._convert(replace(delete, value=None, value_schema=None)) if options.emits_tombstones else None
        last = last or self._convert(delete)
        if last is None or "d" in options.skipped_operations:
            return False
        _, row, _ = shape.event_of(last.value)
        return (last.topic, last.key, row) == (shape.topic, key, None)

    def _convert(self, event: SourceRecord) -> Converted | None:
        try:
            if (record := self.output.transform(event)) is None:
                return None
            key, _ = self.keys.written(record.topic, record.key, record.key_schema)
            value, schema = self.values.written(record.topic, record.value, record.value_schema)
        except ValueError as error:
            raise NotComparableError(f"a row does not pass the transforms and converters: {error}") from error
        return Converted(record.topic, canonical_keys([key or b"null"])[0], value, schema)


def _at_another_time(record: SourceRecord) -> SourceRecord:
    """Return a change event in which everything but the table and the row differs from a snapshot's event."""
    assert record.value_schema is not None
    event = record.value
    source = dict(event["source"])
    for field in next(field.type.fields for field in record.value_schema.fields if field.name == "source"):
        if field.name not in _TABLE_FIELDS:
            source[field.name] = "false" if field.type.kind == "string" else (source[field.name] or 0) // 2 + 1
    times = {name: event[name] + _LATER for name in ("ts_ms", "ts_us", "ts_ns")}
    transaction = {"id": "1", "total_order": 1, "data_collection_order": 1}
    changed = event | times | {"source": source, "transaction": transaction}
    if event["op"] == "u":
        changed["before"] = event["after"]
    return replace(record, value=changed, timestamp_ms=_LATER)


def _volatile_fields(values: Sequence[Any]) -> frozenset[str]:
    """Return the fields that differ between the records of one row. Raises if they may hold the row."""
    first, *others = [value if isinstance(value, dict) else {"value": value} for value in values]
    volatile = {name for other in others for name in first | other if first.get(name) != other.get(name)}
    if volatile >= first.keys() or values[0] is None or any(isinstance(first.get(name), dict) for name in volatile):
        raise NotComparableError("after the transforms and the converter, a value is neither a change event nor a row")
    return frozenset(volatile | (first.keys() & {_MARKER}))
