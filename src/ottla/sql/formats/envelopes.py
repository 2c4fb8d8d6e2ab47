"""Rows within an envelope: the ``payload`` of Connect's JsonConverter, and the ``after`` of Debezium's change events.

A record that carries a schema, or the id of one, is read by that schema. So a column gets the meaning of a semantic
type such as ``io.debezium.time.MicroTimestamp``, whether it was declared or inferred. Functions raise ``ValueError``.
"""

from base64 import b64decode
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import lru_cache
from typing import Any, Final

from msgspec import DecodeError, Raw
from msgspec.json import Decoder

from ottla.formats.contracts.enforcement import with_read_rules
from ottla.formats.framing import FRAME_BYTES, Part, may_have_prefix
from ottla.formats.registry.readers import Message
from ottla.formats.registry_client import RegisteredSchema
from ottla.formats.types.connect_json import from_envelope_schema
from ottla.formats.types.conversion import Convert, each_item, nullable, unchanged
from ottla.formats.types.model import DataType
from ottla.formats.values.decimals import from_unscaled_bytes
from ottla.formats.values.iso_time import parse_utc_time
from ottla.sql import types
from ottla.sql.errors import first_duplicate
from ottla.sql.formats.coercion import Microseconds, row_coercer
from ottla.sql.formats.foreign_schemas import rewritten, sql_type
from ottla.sql.formats.internal import INTERNAL
from ottla.sql.formats.json_rows import decode_value, tidied
from ottla.sql.formats.layout import Layout, Read, Row
from ottla.sql.formats.registered import RowReaders, schema_format
from ottla.sql.formats.samples import json_type, json_values
from ottla.sql.formats.schemas import Schemas
from ottla.sql.plan.relation import Column

SCHEMAS_MAX: Final = 100
"""How many schemas a reader keeps the conversions of."""
_ENVELOPE: Final = {"schema", "payload"}
_UPSERTS: Final = ("c", "u", "r")
_decode_fields: Final = Decoder(dict[str, Raw] | None).decode


def _microseconds(value: Any) -> Any:
    return Microseconds(value) if type(value) is int else value


def _nanoseconds(value: Any) -> Any:
    return Microseconds(value // 1_000) if type(value) is int else value


def _decimal(unscaled: Any, scale: int) -> Any:
    """JSON has the bytes in base64, or a number. Avro's own decimals are decoded already."""
    data = b64decode(unscaled, validate=True) if isinstance(unscaled, str) else unscaled
    return from_unscaled_bytes(data, scale) if isinstance(data, bytes) else data


_SEMANTIC_TYPES: Final[Mapping[str | None, tuple[DataType, Convert]]] = {
    "io.debezium.time.Date": (types.DATE, unchanged),
    "io.debezium.time.Time": (types.TIME, unchanged),
    "io.debezium.time.MicroTime": (types.TIME, _microseconds),
    "io.debezium.time.NanoTime": (types.TIME, _nanoseconds),
    "io.debezium.time.ZonedTime": (types.TIME, parse_utc_time),
    "io.debezium.time.Timestamp": (types.TIMESTAMP, unchanged),
    "io.debezium.time.MicroTimestamp": (types.TIMESTAMP, _microseconds),
    "io.debezium.time.NanoTimestamp": (types.TIMESTAMP, _nanoseconds),
    "io.debezium.time.ZonedTimestamp": (types.TIMESTAMP, unchanged),
    "io.debezium.data.VariableScaleDecimal": (types.DOUBLE, lambda n: _decimal(n["value"], n["scale"])),
}


def json_envelope_reader(layout: Layout, needed: Sequence[Column]) -> Read:
    """Return the function that reads the ``needed`` columns. It returns None for the event of a deletion."""
    return _row_reader(layout, needed, _json_decoder(_has_events(layout), is_sampled=layout.format.is_sampled))


def avro_envelope_readers(layout: Layout, topic: str, schemas: Schemas, needed: Sequence[Column]) -> RowReaders:
    """As ``json_envelope_reader``, by each record's registered schema."""

    def compile_reader(schema: RegisteredSchema, message: Message) -> Read:
        decode = schema_format("AVRO").decoder(schema, message)
        assert decode is not None
        unpack = _unpacker(_avro_type(schema), _has_events(layout))
        return _row_reader(layout, needed, lambda payload: unpack(decode(payload)))

    return schemas.readers(topic, layout.part, "AVRO", with_read_rules(compile_reader))


def key_without_schema(layout: Layout) -> Callable[[bytes], bytes]:
    """Return the function that gives a key the same bytes before and after a change of its schema.

    State is partitioned by these bytes, so they are a storage format, and depend on no registry. A key that has no
    schema or cannot be read stays as it is.
    """
    if layout.format.name == "AVRO":
        return lambda key: key[FRAME_BYTES:] if may_have_prefix(key) else key
    read = json_envelope_reader(layout, layout.columns)

    def without_schema(key: bytes) -> bytes:
        with suppress(Exception):  # The task that reads the record reports it.
            if has_envelope(_decode_fields(key)):
                return INTERNAL.serialize(read(key))
        return key

    return without_schema


def has_envelope(value: Any) -> bool:
    return isinstance(value, dict) and value.keys() == _ENVELOPE


def payload_type(envelopes: Sequence[Any]) -> DataType:
    """Return the SQL type of the payloads: by the latest schema, or else by their values."""
    if envelopes[-1]["schema"] is None:
        return json_type(envelope["payload"] for envelope in envelopes)
    return _sql_type(from_envelope_schema(envelopes[-1]["schema"]))


def registered_row_type(schema: RegisteredSchema, part: Part) -> DataType:
    """Return the struct of the key or the row of change events in Avro."""
    return _row_type(_sql_type(_avro_type(schema)), part)


def sampled_row_type(serialized: Sequence[bytes], part: Part) -> DataType:
    """Return the struct of the key or the row of change events in JSON."""
    records = [value for value in json_values(serialized) if isinstance(value, dict)]
    if not records:
        raise ValueError(f"it has no {part} that is a JSON object")
    if has_envelope(records[-1]):
        return _row_type(payload_type(list(filter(has_envelope, records))), part)
    return _row_type(json_type(records), part)


def _has_events(layout: Layout) -> bool:
    return layout.format.envelope == "DEBEZIUM" and layout.part == "value"


def _row_reader(layout: Layout, needed: Sequence[Column], decode: Convert) -> Read:
    coerce = row_coercer(needed, layout.on_fraction)

    def read(data: bytes) -> Row | None:
        record = decode(data)
        return None if record is None else coerce(record)

    return read


def _row_type(record: DataType, part: Part) -> DataType:
    if part == "value":
        after = record.field("AFTER")
        if after is None or record.field("OP") is None:
            raise ValueError("its values are not change events, which have the fields op and after")
        record = after.type
    if not record.fields:
        raise ValueError(f"its {'keys' if part == 'key' else 'rows'} have no fields")
    return record


def _sql_type(declared: DataType) -> DataType:
    semantic = rewritten(declared, lambda part: _SEMANTIC_TYPES.get(part.name, (part,))[0])
    data_type = sql_type(semantic, keep_case=False) or types.STRING
    for struct in data_type.walk():
        if (duplicate := first_duplicate(field.name for field in struct.fields)) is not None:
            raise ValueError(f"two fields are named {duplicate} in upper case")
    return data_type


def _avro_type(schema: RegisteredSchema) -> DataType:
    from ottla.formats.types.registered import schema_type  # noqa: PLC0415 - it imports the libraries of the formats

    return schema_type(schema.type, schema.text, schema.references)


def _json_decoder(is_event: bool, *, is_sampled: bool) -> Convert:
    @lru_cache(SCHEMAS_MAX)
    def unpacker(schema: bytes) -> Convert:
        return _unpacker(from_envelope_schema(decode_value(schema)), is_event)

    def decode(data: bytes) -> Any:
        try:
            fields = _decode_fields(data)
        except DecodeError:
            if not is_sampled:
                raise
            data = tidied(data)
            fields = _decode_fields(data)
        schema, payload = (fields["schema"], fields["payload"]) if has_envelope(fields) and fields else (b"null", data)
        return unpacker(bytes(schema))(decode_value(payload))

    return decode


def _unpacker(declared: DataType, is_event: bool) -> Convert:
    """Return the function that takes a decoded record, and returns its row or None."""
    if not is_event:
        return nullable(_conversion(declared))
    after = declared.field("after")
    convert = _conversion(after.type) if after else unchanged

    def row_of(event: Any) -> Any:
        operation = event.get("op") if isinstance(event, dict) else None
        if event is None or operation == "d":
            return None
        if operation == "t":
            raise ValueError("the source table was truncated, but this table keeps its rows")
        if operation not in _UPSERTS or event.get("after") is None:
            raise ValueError("it is not a change event: op must be c, u, r or d, and the first three need after")
        return convert(event["after"])

    return row_of


def _conversion(declared: DataType) -> Convert:
    """Return the function that gives the values of semantic types the forms that ``coercion`` understands."""
    if declared.name in _SEMANTIC_TYPES:
        return _SEMANTIC_TYPES[declared.name][1]
    if declared.kind == "decimal":
        return lambda value: _decimal(value, declared.scale or 0)
    if declared.kind == "array" and (item := _conversion(declared.item)) is not unchanged:
        return each_item(nullable(item))
    fields = {field.name: convert for field in declared.fields if (convert := _conversion(field.type)) is not unchanged}
    return _record_conversion(fields) if fields else unchanged


def _record_conversion(fields: Mapping[str, Convert]) -> Callable[[Any], Any]:
    def convert_record(record: Any) -> Any:
        if not isinstance(record, dict):
            return record
        return record | {
            name: convert(record[name]) for name, convert in fields.items() if record.get(name) is not None
        }

    return convert_record
