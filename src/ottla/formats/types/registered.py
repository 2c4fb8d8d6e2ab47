"""Types and the schemas of a registry: Avro, JSON Schema and Protobuf, each loaded when it is first used."""
# ruff: noqa: PLC0415

import json
from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from msgspec.structs import replace

from ottla.formats.deserializer import reader_of
from ottla.formats.registry_client import RegisteredSchema
from ottla.formats.serializer import Declared
from ottla.formats.types.conversion import Convert
from ottla.formats.types.expansion import DEPTH_MAX, Expansion
from ottla.formats.types.json_values import JsonStyle, json_reader, json_writer
from ottla.formats.types.model import DataType
from ottla.formats.values.json_numbers import ExactFloat, encode_decimals

if TYPE_CHECKING:
    from ottla.formats.types.protobuf import Nullables


def declare_avro(data_type: DataType, **options: Any) -> Declared:
    """Return the writer schema of a type; ``options`` are those of ``to_avro``. Raises ``ValueError``."""
    from ottla.formats.avro import declared_avro
    from ottla.formats.types.avro import avro_value_writer, to_avro
    from ottla.formats.types.avro_encoding import fast_encoder

    declared = declared_avro(
        encode_decimals(to_avro(data_type, **options)).decode(), {}, avro_value_writer(data_type), any_year=True
    )
    return replace(declared, encode=fast_encoder(data_type, declared.encode))


def declare_json(data_type: DataType, *, decimals_as_numbers: bool) -> Declared:
    """Return the writer schema of a type. Raises ``ValueError``."""
    from ottla.formats.types.json_schema import to_json_schema

    style = JsonStyle(decimals_as_numbers=decimals_as_numbers)
    text, write = encode_decimals(to_json_schema(data_type, style)).decode(), json_writer(data_type, style)
    return Declared(
        kind="JSON", text=text, record=data_type.name or "", encode=lambda value: encode_decimals(write(value))
    )


def declare_protobuf(data_type: DataType, *, nullables: "Nullables" = "zero") -> Declared:
    """Return the writer schema of a type. Raises ``ValueError``."""
    from ottla.formats.proto.printer import print_proto
    from ottla.formats.protobuf import declared_proto
    from ottla.formats.types.protobuf import protobuf_value_writer, to_protobuf

    declared = declared_proto(print_proto(to_protobuf(data_type, nullables=nullables)), {}, None)
    write = protobuf_value_writer(data_type)
    return replace(declared, encode=lambda value: declared.encode(write(value)))


def declare_registered(
    data_type: DataType, registered: RegisteredSchema, *, decimals_as_numbers: bool = False
) -> Declared:
    """Return the writer of a type's values with a schema that was made elsewhere. Fields are matched by name.

    Raises ``ValueError``, as the writer does for a value that does not fit.
    """
    text, references = registered.text, registered.references
    if registered.type == "AVRO":
        from ottla.formats.avro import declared_avro
        from ottla.formats.types.avro import avro_value_writer

        return declared_avro(text, references, avro_value_writer(data_type), any_year=True)
    if registered.type == "JSON":
        from ottla.formats.json_values import declared_json

        declared = declared_json(text, references, decimals_as_numbers=True)
        write = json_writer(data_type, JsonStyle(decimals_as_numbers=decimals_as_numbers))
    else:
        from ottla.formats.protobuf import declared_proto
        from ottla.formats.types.protobuf import protobuf_value_writer

        declared = declared_proto(text, references, None)
        write = protobuf_value_writer(schema_type(registered.type, text, references))
    return replace(declared, encode=lambda value: declared.encode(write(value)))


def schema_type(
    kind: str,
    text: str,
    references: Mapping[str, str],
    message: str | tuple[int, ...] = (0,),
    *,
    connect: bool = True,
    depth: int = DEPTH_MAX,
) -> DataType:
    """Return the type of a schema's values. Raises ``ValueError``.

    ``message`` is the full name or the indexes of a Protobuf message. ``connect`` applies the annotations and
    conventions of Confluent's converters. Types within more than ``depth`` containers are ``any``.
    """
    expansion = Expansion(depth)
    try:
        if kind == "AVRO":
            return _avro_type(text, references, expansion, connect=connect)
        if kind == "PROTOBUF":
            return _protobuf_type(text, references, message, expansion, connect=connect)
        return _json_type(text, references, expansion, connect=connect)
    except RecursionError:
        raise ValueError("the schema and its references are nested too deeply") from None


def typed_reader(
    schema: RegisteredSchema,
    message: tuple[int, ...],
    *,
    name_records: bool = False,
    versions: Callable[[], Sequence[RegisteredSchema]] = tuple,
) -> Callable[[bytes], tuple[Any, DataType]]:
    """Return the function that decodes a payload into a value of its schema's type, and returns both.

    ``name_records`` and ``versions`` are those of ``avro_reader``.
    """
    data_type = schema_type(schema.type, schema.text, schema.references, message)
    if schema.type == "AVRO":
        from ottla.formats.avro import avro_reader

        decode = avro_reader(schema, name_records=name_records, versions=versions)
    else:
        decode = reader_of(schema, message)
    convert = _value_reader(schema.type, data_type)
    return lambda payload: (convert(decode(payload)), data_type)


def _value_reader(kind: str, data_type: DataType) -> Convert:
    if kind == "AVRO":
        from ottla.formats.types.avro import avro_value_reader

        return avro_value_reader(data_type)
    if kind == "PROTOBUF":
        from ottla.formats.types.protobuf import protobuf_value_reader

        return protobuf_value_reader(data_type)
    return json_reader(data_type)


def _avro_type(text: str, references: Mapping[str, str], expansion: Expansion, *, connect: bool) -> DataType:
    from ottla.formats.avro_schema import parse_avro
    from ottla.formats.types.avro import from_avro

    return from_avro(parse_avro(text, list(references.values()), check_names=False), expansion, connect=connect)


def _json_type(text: str, references: Mapping[str, str], expansion: Expansion, *, connect: bool) -> DataType:
    from ottla.formats.json_schema import JsonResolver, parse_json_schema
    from ottla.formats.types.json_schema import from_json_schema

    def load(document: str) -> Any:
        parse_json_schema(document, check=False)
        # Again, because the default of a decimal may have more digits than a float.
        return json.loads(document.removeprefix("\ufeff"), parse_float=ExactFloat)

    schema = load(text)
    resolver = JsonResolver(schema, {name: load(other) for name, other in references.items()})
    return from_json_schema(schema, resolver, expansion, connect=connect)


def _protobuf_type(
    text: str, references: Mapping[str, str], message: str | tuple[int, ...], expansion: Expansion, *, connect: bool
) -> DataType:
    from ottla.formats.proto.descriptor_reader import proto_names
    from ottla.formats.proto.indexes import message_at
    from ottla.formats.types.protobuf import from_protobuf

    names = proto_names(text, references)
    name = message if isinstance(message, str) else message_at(names.file, message)
    return from_protobuf(names, name, expansion, connect=connect)
