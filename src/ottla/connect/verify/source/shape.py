"""What a connector's transforms make of a table's rows, found by passing sample events through them.

The same row is sent as a snapshot read, an insert and an update, at different times and positions. A field that differs
between the results describes the event and not the row, as `__op` or `__lsn` do, and is not compared. If the topic or
the key differs, the topic is not a copy of the table.
"""

from collections.abc import Iterator, Sequence
from typing import Any, Final

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from ottla.connect.api import SinkRecord, SourceRecord
from ottla.connect.config.connector_config import ConnectorConfig
from ottla.connect.connectors.changes.events import is_envelope, read_event
from ottla.connect.connectors.debezium.tables import Row, TableSchema
from ottla.connect.verify.control import CannotTell
from ottla.connect.verify.source.codec import Codec, canonical_keys
from ottla.connect.verify.source.database import SourceDatabase
from ottla.formats.values.json_numbers import decode_json, encode_json

_TABLE_FIELDS: Final = ("version", "connector", "name", "db", "schema", "table")
"""Those of the `source` block that all events of a table share."""
_LATER: Final = 10**12
_MARKER: Final = "__deleted"


class Envelope(Struct, gc=False):
    """The fields of a change event that a copy depends on."""

    op: str
    after: msgspec.Raw = msgspec.Raw(b"null")
    ts_ns: int | None = None


decode_envelope: Final = msgspec.json.Decoder(Envelope | None).decode


class Shape(Struct, frozen=True, kw_only=True):
    """The form of a table's records."""

    topic: str
    is_envelope: bool
    volatile: frozenset[str] = frozenset()
    """The fields of an unwrapped row that are not compared."""
    has_deletes: bool = True
    """False if no record tells of a deleted row."""

    def row_of(self, document: bytes | msgspec.Raw | None) -> bytes | None:
        """Return the row in the JSON of a value, or None for a delete. Raises ``ValueError``."""
        if document is None:
            return None
        if self.is_envelope:
            envelope = decode_envelope(document)
            return None if envelope is None or envelope.op == "d" else bytes(envelope.after)
        text = bytes(document)
        if not self.volatile and text.startswith(b"{") and b'"__' not in text:
            return text
        event = read_event(SinkRecord(topic=self.topic, value=decode_json(text)), envelopes=False)
        if event is None or event.operation == "delete":
            return None
        row = event.row if isinstance(event.row, dict) else {"value": event.row}
        return encode_json({name: value for name, value in row.items() if name not in self.volatile})


class Converted(Struct, frozen=True, gc=False):
    """A record as a consumer would read it, in JSON."""

    topic: str
    key: bytes
    value: bytes | None


class Conversion:
    """Makes records of rows, as the connector does."""

    def __init__(self, config: ConnectorConfig, database: SourceDatabase) -> None:
        self.keys = Codec(config, "key")
        self.values = Codec(config, "value")
        self._transforms = config.transforms
        self._database = database

    def exactly(self, schema: TableSchema, rows: Sequence[tuple[Row | None, Row]]) -> Iterator[Converted | None]:
        """Yield the record of each row after the transforms and converters, or None if a transform drops it."""
        events = self._database.events
        events.read(schema, rows, self._database.source(schema.id))
        return map(self._convert, events.take())

    def quick_keys(self, schema: TableSchema, rows: Sequence[tuple[Row | None, Row]]) -> list[bytes]:
        """Return the keys as if transforms and converters did not change them."""
        assert schema.key_schema is not None
        encode_key = self.keys.encoder(schema.key_schema)
        return canonical_keys([encode_key(key) for key, _ in rows])

    def quickly(self, schema: TableSchema, rows: Sequence[tuple[Row | None, Row]]) -> tuple[list[bytes], list[bytes]]:
        """Return the keys and the rows as if transforms and converters changed neither."""
        encode_row = self.values.encoder(schema.row_schema)
        return self.quick_keys(schema, rows), [encode_row(row) for _, row in rows]

    def probe(self, schema: TableSchema, samples: Sequence[tuple[Row | None, Row]]) -> tuple[Shape, bool]:
        """Return a table's shape, and whether ``quickly`` agrees with ``exactly`` for it. Raises ``CannotTell``."""
        samples = samples or [schema.decode([None] * len(schema.columns), partial=True)]
        for sample, read in zip(samples, self.exactly(schema, samples), strict=True):
            if read is not None:
                shape = self._shape(schema, sample, read)
                return shape, self.quickly(schema, [sample]) == ([read.key], [shape.row_of(read.value)])
        raise CannotTell("the transforms drop its rows")

    def _shape(self, schema: TableSchema, sample: tuple[Row | None, Row], read: Converted) -> Shape:
        key, row = sample
        events = self._database.events
        source = self._database.source(schema.id)
        events.create(schema, key, row, source)
        events.update(schema, key, None, row, source)
        changes = [self._convert(_at_another_time(record, row)) for record in events.take()]
        if len(changes) < 2 or None in changes:
            raise CannotTell("skipped.operations or a transform drops its inserts or updates")
        records = [read, *filter(None, changes)]
        if len({(record.topic, record.key) for record in records}) > 1 or read.key == b"null":
            raise CannotTell("after the transforms, the events of one row do not have one topic and one key")
        values = [decode_json(record.value or b"null") for record in records]
        if all(isinstance(value, dict) and is_envelope(value, None) for value in values):
            shape = Shape(topic=read.topic, is_envelope=True)
            if len({shape.row_of(record.value) for record in records}) > 1 or values[0].get("after") is None:
                raise CannotTell("a transform makes the row in its events depend on more than the table")
        else:
            shape = Shape(topic=read.topic, is_envelope=False, volatile=_volatile_fields(values))
        events.delete(schema, key, row, source)
        deletes = [record for record in map(self._convert, events.take()) if record is not None]
        last = deletes[-1] if deletes else read
        is_delete = (last.topic, last.key) == (read.topic, read.key) and shape.row_of(last.value) is None
        return replace(shape, has_deletes=is_delete)

    def _convert(self, record: SourceRecord) -> Converted | None:
        try:
            for stage in self._transforms:
                record = stage.apply(record)
                if record is None:
                    return None
            key = self.keys.as_read(record.topic, record.key, record.key_schema)
            value = self.values.as_read(record.topic, record.value, record.value_schema)
        except (ValueError, TypeError) as error:
            raise CannotTell(f"a row does not pass the transforms and converters: {error}") from error
        return Converted(record.topic, canonical_keys([key])[0], value)


def _at_another_time(record: SourceRecord, before: Row) -> SourceRecord:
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
        changed["before"] = before
    return replace(record, value=changed, timestamp_ms=_LATER)


def _volatile_fields(values: Sequence[Any]) -> frozenset[str]:
    """Return the fields that differ between the records of one row. Raises ``CannotTell`` if they may hold the row."""
    first, *others = [value if isinstance(value, dict) else {"value": value} for value in values]
    volatile = {name for other in others for name in first | other if first.get(name) != other.get(name)}
    if volatile >= first.keys() or values[0] is None or any(isinstance(first.get(name), dict) for name in volatile):
        raise CannotTell("after the transforms and the converter, a value is neither a change event nor a row")
    return frozenset(volatile | (first.keys() & {_MARKER}))
