"""Writer schemas: the type of a payload, and its decoding into values that have lost nothing.

The readers of ``formats.types`` serve programs, which want floats and ``datetime``. These differ where that rounds.
"""
# ruff: noqa: PLC0415 - each format's library is loaded when it is first used

import math
from base64 import b64decode
from collections.abc import Callable, Mapping, Sequence
from decimal import Decimal
from functools import partial
from typing import Any, Final

from msgspec import Struct
from msgspec.structs import replace

from ottla.analytics.decoding.columns import INFERRED, UNKNOWN
from ottla.analytics.decoding.evolution import ALIAS
from ottla.analytics.decoding.semantics import NANO_INSTANT, semantic_reader
from ottla.formats.detection.detector import parse_json
from ottla.formats.registry.readers import Message
from ottla.formats.registry_client import RegisteredSchema
from ottla.formats.types.connect_json import from_envelope_schema
from ottla.formats.types.conversion import Convert, expect, from_entries, unchanged, within
from ottla.formats.types.debezium import TIME
from ottla.formats.types.expansion import DEPTH_MAX, Expansion
from ottla.formats.types.json_values import json_reader, with_json_default
from ottla.formats.types.model import DataType
from ottla.formats.types.registered import schema_type
from ottla.formats.values.json_numbers import decode_json

_AVRO_NANOSECONDS: Final = {"timestamp-nanos": NANO_INSTANT, "local-timestamp-nanos": f"{TIME}NanoTimestamp"}


class Writer(Struct, frozen=True, eq=False, kw_only=True):
    """A schema that records were written with."""

    type: DataType
    format: str
    """The name of the format, for error messages."""
    parse: Convert
    """Parses a payload. It may raise any exception for malformed bytes."""
    conversions: tuple[Convert | None, ...] = ()
    """The steps from a parsed value other than null to that of a column."""
    record: str = ""
    """The full name of an Avro record or a Protobuf message."""
    former_records: tuple[str, ...] = ()
    schema_id: int = 0


SCHEMALESS: Final = Writer(type=UNKNOWN, format="JSON", parse=parse_json)


def registered_writer(
    schema: RegisteredSchema, message: Message | str, versions: Callable[[], Sequence[RegisteredSchema]]
) -> Writer:
    """Return the writer of a schema, and of a Protobuf message by position or full name. Raises ``ValueError``.

    ``versions`` is that of ``named_records``.
    """
    if schema.type == "AVRO":
        writer = _avro_writer(schema, versions)
    elif schema.type == "PROTOBUF":
        writer = _protobuf_writer(schema, message)
    else:
        data_type = schema_type(schema.type, schema.text, schema.references)
        # A number is a double only in the schemas of Connect, which say so.
        writer = _json_writer(data_type if '"connect.type"' in schema.text else _rewrite(data_type, _exact_number))
    return replace(writer, schema_id=schema.id)


def envelope_writer(schema: bytes) -> Writer:
    """Return the writer for the ``schema`` of Connect's JSON envelope. Raises ``ValueError``."""
    document = decode_json(schema)
    return SCHEMALESS if document is None else _json_writer(from_envelope_schema(document))


def _avro_writer(schema: RegisteredSchema, versions: Callable[[], Sequence[RegisteredSchema]]) -> Writer:
    from ottla.formats.avro import named_records
    from ottla.formats.avro_schema import all_types, is_bare_bytes, parse_avro
    from ottla.formats.types.avro import from_avro
    from ottla.formats.values.avro_decoding import avro_decoder
    from ottla.formats.values.avro_expansion import with_bounded_expansion
    from ottla.formats.values.avro_layout import fastavro_schema

    root = parse_avro(schema.text, list(schema.references.values()), check_names=False)
    aliases = {}
    for part in all_types(root):
        logical = str(part.properties.get("logicalType"))
        if part.kind == "long" and logical in _AVRO_NANOSECONDS:
            part.properties = {"connect.name": _AVRO_NANOSECONDS[logical]}
        elif logical == "uuid":
            part.properties = {}
        for field in part.fields:
            aliases[str(part.properties.get("connect.name", part.name)), field.name] = field.aliases
    data_type = _with_aliases(from_avro(root, Expansion(DEPTH_MAX), connect=True), aliases)
    parse = avro_decoder(fastavro_schema(root), whole=True, named=named_records(schema, root, versions), clamp=True)
    return Writer(
        type=data_type,
        format="Avro",
        parse=unchanged if is_bare_bytes(root) else with_bounded_expansion(root, parse),
        conversions=(_avro_reader(data_type), semantic_reader(data_type)),
        record=root.name,
        former_records=root.aliases,
    )


def _avro_reader(part: DataType) -> Convert | None:
    return from_entries(part, _avro_reader) if part.kind == "map" else within(part, _avro_reader)


def _protobuf_writer(schema: RegisteredSchema, message: Message | str) -> Writer:
    from ottla.analytics.decoding.protobuf import Messages
    from ottla.formats.proto.codec import MessageCodec
    from ottla.formats.proto.descriptor_reader import proto_names
    from ottla.formats.proto.indexes import message_at
    from ottla.formats.types.protobuf import from_protobuf

    names = proto_names(schema.text, schema.references)
    name = message if isinstance(message, str) else message_at(names.file, message)
    codec = MessageCodec(names, name, json=True)  # With ``json=True`` the codec keeps nanoseconds.
    numbers = {(layout.name, slot.name): [str(slot.number)] for layout in codec.layouts for slot in layout.slots}
    data_type = _with_aliases(from_protobuf(names, name, Expansion(DEPTH_MAX), connect=True), numbers)
    if any(field.startswith("[") for _, field in numbers):  # Extensions are in the values, but not in the type.
        data_type = _rewrite(data_type, lambda part: replace(part, open=part.kind == "struct"))
    messages = Messages(codec.layouts)
    return Writer(
        type=_rewrite(data_type, messages.with_defaults),
        format="Protobuf",
        parse=partial(codec.decode, whole=True),
        conversions=(messages.reader(data_type), semantic_reader(data_type)),
        record=name,
    )


def _json_writer(data_type: DataType) -> Writer:
    conversions = (_json_reader(data_type), semantic_reader(data_type))
    return Writer(type=data_type, format="JSON", parse=parse_json, conversions=conversions)


def _json_reader(part: DataType) -> Convert | None:
    match part.kind:
        case "float32" | "float64":
            return _json_float
        case "bytes":
            return lambda text: b64decode(expect(text, str), validate=True)
        case "decimal" if part.name != INFERRED:
            return _json_decimal_reader(part)
        case "date" | "time" | "timestamp" if not part.textual:
            read = json_reader(part)
            return lambda value: read(value) if type(value) is int else value
        case "map":
            return from_entries(part, _json_reader)
        case "struct" if defaults := {
            field.name: field.type.default.value for field in part.fields if field.type.default
        }:
            read_fields = within(part, _json_reader) or unchanged
            return lambda value: defaults | read_fields(expect(value, dict))
    return within(part, _json_reader)


def _json_float(value: Any) -> Any:
    """Return a number as a float. Any other value is left for its column to reject."""
    if type(value) in (int, Decimal) and math.isfinite(number := float(Decimal(value))):
        return number
    return float(value) if value in ("NaN", "Infinity", "-Infinity") else value


def _json_decimal_reader(decimal: DataType) -> Convert:
    read = json_reader(decimal)

    def read_checked(value: Any) -> Any:
        # A lenient decoder skips the point of "19.99", and takes the rest for Base64.
        if type(value) is str and not b64decode(value, validate=True):
            raise ValueError("an empty string is not a decimal")
        return read(value)

    return read if decimal.textual else read_checked


def _exact_number(part: DataType) -> DataType:
    """Return a ``number`` of JSON Schema, which has any precision, as a type that follows from the values."""
    kinds = {branch.kind for branch in part.branches or [part]}
    if kinds not in ({"float64"}, {"float64", "int64"}):
        return part
    return with_json_default(DataType("decimal", name=INFERRED), part.default and part.default.value)


def _with_aliases(data_type: DataType, aliases: Mapping[tuple[str, str], Sequence[str]]) -> DataType:
    """Return a type whose fields have their aliases, which are given by the names of struct and field."""

    def annotate(part: DataType) -> DataType:
        fields = []
        for field in part.fields:
            parameters = tuple((ALIAS, alias) for alias in aliases.get((part.name or "", field.name), ()))
            fields.append(replace(field, type=replace(field.type, parameters=parameters)))
        return replace(part, fields=tuple(fields))

    return _rewrite(data_type, annotate)


def _rewrite(data_type: DataType, change: Callable[[DataType], DataType]) -> DataType:
    """Apply ``change`` to the fields and items within a type, and then to the type."""
    fields = tuple(replace(field, type=_rewrite(field.type, change)) for field in data_type.fields)
    items = None if data_type.items is None else _rewrite(data_type.items, change)
    return change(replace(data_type, fields=fields, items=items))
