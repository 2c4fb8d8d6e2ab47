"""Encodes keys and values without changing them.

Formats lose things without an error: Protobuf reads a null list as an empty one, and a registered schema may have
milliseconds, a ``float`` or a default. In place of a rule for each case, every value with a schema is decoded again and
compared with its source.
"""

import struct
from array import array
from collections.abc import Callable, Mapping
from datetime import datetime
from decimal import Decimal
from functools import cache, partial
from math import isfinite
from typing import Any, Final, Literal
from uuid import UUID

from msgspec import Struct
from msgspec.structs import replace

from ottla.analytics.decoding.columns import KEY_FIELD, TIME_FIELDS
from ottla.analytics.writing.destination import Notation, notation_of
from ottla.formats.contracts.versions import writer_version
from ottla.formats.detection.detector import Detected, Name
from ottla.formats.detection.keys import PRIMITIVES, WindowedKey, join_window
from ottla.formats.framing import Part
from ottla.formats.registry_client import RegisteredSchema, RegistryClient
from ottla.formats.serializer import Declared, Encode, framed_writer
from ottla.formats.types.arrow import arrow_writer
from ottla.formats.types.conversion import Convert, nullable, to_entries, unchanged, within
from ottla.formats.types.json_values import is_object
from ottla.formats.types.model import INTEGER_BITS, DataType, Field
from ottla.formats.types.registered import (
    declare_avro,
    declare_json,
    declare_protobuf,
    declare_registered,
    schema_type,
    typed_reader,
)
from ottla.formats.types.temporal import epoch_milliseconds
from ottla.formats.values.decimals import abbreviated
from ottla.formats.values.json_numbers import encode_decimals, with_bare_nan

Format = Literal["json", "avro", "protobuf", "json-schema"]
KeyFormat = Literal["text", "int32", "int64"]
FORMAT_OF_SCHEMA: Final[Mapping[str, Format]] = {"AVRO": "avro", "PROTOBUF": "protobuf", "JSON": "json-schema"}
_FIRST_MESSAGE: Final = (0,)


class Encoder(Struct, frozen=True, kw_only=True):
    """Makes the bytes of keys or of values in two steps, which raise ``ValueError`` or ``TypeError``."""

    payload: Encode
    framer: Callable[[], Encode | None] = lambda: None
    """Returns the function that checks a payload against the schema's rules and adds the id; None without a schema.
    The first call registers a new schema, so rows that fail before it leave none behind."""
    is_schemaless: bool = False
    """True for text and JSON without a schema."""


def schemaless_encoder(data_type: DataType, part: Part, notation: Notation) -> Encoder:
    """Return the encoder without a schema, for a topic that has ``notation``. Raises ``ValueError``."""
    if data_type.kind == "bytes":
        return Encoder(payload=bytes)
    # pandas turns integers into floats beside a missing value.
    if part == "key" and any(inner.kind in ("float32", "float64") for inner in data_type.walk()):
        raise ValueError("the key has a floating-point number, and 1.0 is another key than 1; cast it")
    encode = _to_text(data_type)
    advice = "give the URL of their registry, or " if notation is Notation.SCHEMA_ID else ""

    def checked(value: Any) -> bytes:
        payload = encode(value)
        if notation_of(part, payload) is not notation:
            raise ValueError(
                f"the topic's {part}s {notation}, unlike this one; {advice}write the exact bytes from a BLOB column "
                f"_{part}"
            )
        return payload

    return Encoder(payload=encode if notation is Notation.PLAIN else checked, is_schemaless=True)


def binary_encoder(data_type: DataType, detected: Detected) -> Encoder | None:
    """Return the encoder for primitives or windowed keys. Return None for other formats and other types."""
    if detected.window is None:
        encode = _to_primitive(data_type, detected.name)
        return None if encode is None else Encoder(payload=encode)
    times = TIME_FIELDS[detected.window]
    if [field.name for field in data_type.fields] != [KEY_FIELD, *times]:
        return None
    key_type, *time_types = data_type.children
    encode_key = _to_windowed_key(key_type, detected.name)
    if encode_key is None or any(time.kind != "timestamp" or time.local for time in time_types):
        return None

    def encode_windowed(value: Mapping[str, Any]) -> bytes:
        if None in value.values():
            raise ValueError("a field of a windowed key cannot be NULL")
        if any(value[name].microsecond % 1000 for name in times):
            raise ValueError("the times of a window are whole milliseconds")
        times_ms = [epoch_milliseconds(value[name]) for name in times]
        return join_window(WindowedKey(encode_key(value[KEY_FIELD]), *times_ms))

    return Encoder(payload=encode_windowed)


def new_schema_encoder(data_type: DataType, form: Format, registry: RegistryClient, subject: str) -> Encoder:
    """Return the encoder with a schema that is derived from a type. Raises ``ValueError``."""
    declared = _declare(data_type, form)
    schema = RegisteredSchema(0, declared.kind, declared.text)

    @cache
    def framer() -> Encode:
        version = writer_version(
            registry,
            subject,
            schema,
            register=lambda: registry.register(subject, schema.text, schema.type),
            look_up=lambda: registry.find(subject, schema.text, schema.type).id,
        )
        return _framer(declared, version)

    return Encoder(payload=_verified(declared, schema, form), framer=framer)


def registered_encoder(data_type: DataType, schema: RegisteredSchema, subject: str) -> Encoder:
    """Return the encoder with a subject's schema. Raises ``ValueError``."""
    target = schema_type(schema.type, schema.text, schema.references)
    for field in data_type.fields:
        if target.kind == "struct" and target.field(field.name) is None:
            raise ValueError(
                f"the schema of {subject} has no field {field.name!r}; leave the column out, or register a new version"
            )
    declared = declare_registered(target, schema, decimals_as_numbers=True)
    payload = _verified(declared, schema, f"the schema of {subject}")
    return Encoder(payload=payload, framer=cache(partial(_framer, declared, schema)))


def _framer(declared: Declared, schema: RegisteredSchema) -> Encode:
    return framed_writer(replace(declared, encode=bytes), schema)


def _declare(data_type: DataType, form: Format) -> Declared:
    for field in (field for part in data_type.walk() for field in part.fields):
        if form != "json-schema" and not (field.name.isascii() and field.name.isidentifier()):
            raise ValueError(f"{field.name!r} is not a valid name in {form}; rename it with AS")
        if form == "avro" and any(part.kind == "any" for part in field.type.walk()):
            raise ValueError(f"field {field.name}: Avro has no type for JSON; cast it")
    if form == "avro":
        return declare_avro(data_type)
    if form == "protobuf":
        return declare_protobuf(data_type, nullables="optional")
    if any(part.local for part in data_type.walk()):
        raise ValueError("JSON Schema has no timestamp without a time zone; add one, or use avro")
    declared = declare_json(_with_iso_dates(data_type), decimals_as_numbers=True)
    require_finite = nullable(_to_json(data_type, _finite))

    def encode(value: Any) -> bytes:
        # NaN would become a string, which the schema's "number" does not allow.
        require_finite(value)
        return declared.encode(value)

    return replace(declared, encode=encode)


def _with_iso_dates(data_type: DataType) -> DataType:
    """Return the type with dates and timestamps as text. As numbers they would have only milliseconds."""
    return replace(
        data_type,
        textual=data_type.kind in ("date", "timestamp"),
        keys=data_type.keys and _with_iso_dates(data_type.keys),
        items=data_type.items and _with_iso_dates(data_type.items),
        fields=tuple(Field(field.name, _with_iso_dates(field.type)) for field in data_type.fields),
    )


def _verified(declared: Declared, schema: RegisteredSchema, label: str) -> Encode:
    data_type = schema_type(schema.type, schema.text, schema.references)
    read = typed_reader(schema, _FIRST_MESSAGE)
    narrow = nullable(_narrowing(data_type)) if schema.type == "JSON" else unchanged

    def encode(value: Any) -> bytes:
        payload = declared.encode(value)
        decoded, _ = read(payload)
        if change := _change(value, narrow(decoded)):
            raise ValueError(f"{change} with {label}")
        return payload

    return encode


def _narrowing(data_type: DataType) -> Convert | None:
    """Return what a reader makes of JSON's numbers, whose declared width no validation checks."""
    if data_type.kind == "float32":
        return lambda number: array("f", [number])[0]
    if data_type.kind in (*INTEGER_BITS, "float64") or data_type.scale is not None:
        return arrow_writer(replace(data_type, name=None))
    return within(data_type, _narrowing)


def _change(source: Any, decoded: Any) -> str | None:
    """Describe the first difference. A field that only the schema has does not count as one."""
    if source == decoded or (source != source and decoded != decoded):  # noqa: PLR0124 - both are NaN
        return None
    if isinstance(source, dict) and isinstance(decoded, dict):
        changes = ((name, _change(item, decoded.get(name))) for name, item in source.items())
        return next((f"field {name}: {change}" for name, change in changes if change), None)
    if isinstance(source, list | tuple) and isinstance(decoded, list | tuple) and len(source) == len(decoded):
        return next(filter(None, map(_change, source, decoded)), None)
    if {type(source), type(decoded)} == {Decimal, float} and Decimal(str(source)) == Decimal(str(decoded)):
        return None  # SQL's 0.1 is a decimal, and fits a double.
    if isinstance(decoded, UUID) and source == str(decoded):
        return None
    if isinstance(source, datetime) and isinstance(decoded, datetime) and decoded.tzinfo and not source.tzinfo:
        return f"{source} has no time zone, but would be read back as UTC"
    return f"{_shown(source)} would be read back as {_shown(decoded)}"


def _shown(value: Any) -> str:
    if value is None:
        return "NULL"
    return repr(abbreviated(value)) if isinstance(value, str) else abbreviated(str(value))


def _to_primitive(data_type: DataType, name: Name) -> Encode | None:
    are_integers = data_type.kind in INTEGER_BITS and name in INTEGER_BITS
    if name not in PRIMITIVES or not (are_integers or data_type.kind == name):
        return None
    serialize = PRIMITIVES[name].serialize

    def encode(value: Any) -> bytes:
        try:
            return serialize(value)
        except struct.error:
            raise ValueError(f"{value} is outside the range of the topic's {name} numbers") from None

    return encode


def _to_windowed_key(data_type: DataType, name: Name) -> Encode | None:
    match name, data_type.kind:
        case "json", "string":
            return encode_decimals
        case "json" | "text", _:
            return _to_text(data_type)
        case "binary", "bytes":
            return bytes
    return _to_primitive(data_type, name)


def _to_text(data_type: DataType) -> Encode:
    """Text stays as it is, and the rest becomes JSON. Times are ISO 8601, and bytes base64."""
    if data_type.kind == "string":
        return str.encode
    if data_type.kind in ("date", "time", "timestamp"):
        return lambda value: encode_decimals(value).strip(b'"')
    convert = nullable(_to_json(data_type, with_bare_nan))
    return lambda value: encode_decimals(convert(value))


def _to_json(data_type: DataType, convert_float: Convert) -> Convert | None:
    if data_type.kind in ("float32", "float64"):
        return convert_float
    compile_part = partial(_to_json, convert_float=convert_float)
    if data_type.kind == "map" and not is_object(data_type):
        return to_entries(data_type, compile_part)
    return within(data_type, compile_part)


def _finite(number: float) -> float:
    if not isfinite(number):
        raise ValueError(f"JSON Schema has no {number}; use json, avro or protobuf")
    return number
