"""The PROTOBUF and PROTOBUF_NOSR formats: a ``SchemaFormat``."""

from collections.abc import Mapping
from typing import Any, Final

from msgspec.structs import replace

from ottla.formats.proto.descriptor_reader import proto_names
from ottla.formats.proto.indexes import message_at
from ottla.formats.proto.names import Names
from ottla.formats.proto.schema import Message
from ottla.formats.protobuf import declared_proto, protobuf_reader
from ottla.formats.registry_client import RegisteredSchema
from ottla.formats.serializer import Declared
from ottla.formats.types.conversion import Convert, from_entries, nullable, to_entries, within
from ottla.formats.types.expansion import DEPTH_MAX, Expansion
from ottla.formats.types.model import DataType, Field
from ottla.formats.types.protobuf import Nullables, from_protobuf, protobuf_value_reader, protobuf_value_writer
from ottla.formats.types.registered import declare_protobuf
from ottla.sql.formats.foreign_schemas import ONEOF, ForeignSchema, rewritten
from ottla.sql.formats.layout import Layout

_NATIVE_MAP: Final = "<map>"
_ONLY_FIELD: Final = "value"
"""The column for a message that stands for one value, such as ``StringValue``: this format has no unwrapped columns."""
_NULLABLES: Final[Mapping[str | None, Nullables]] = {None: "zero", "OPTIONAL": "optional", "WRAPPER": "wrapper"}


def declare(layout: Layout) -> Declared:
    message = replace(layout.type, name=layout.format.schema_name)
    return declare_protobuf(message, nullables=_NULLABLES[layout.format.protobuf_nulls])


def decoder(schema: RegisteredSchema, message: tuple[int, ...]) -> Convert:
    """The members of a ``oneof`` are fields of their message, and of the struct that stands for it."""
    names = proto_names(schema.text, schema.references)
    data_type = _type_of(names, message_at(names.file, message))
    decode, convert = protobuf_reader(schema, message), protobuf_value_reader(data_type)
    if data_type.kind != "struct":
        return lambda payload: {_ONLY_FIELD: convert(decode(payload))}
    group = nullable(_oneof_reader(_with_oneofs(data_type, names)))
    return lambda payload: group(convert(decode(payload)))


def foreign(schema: RegisteredSchema, name: str | None) -> ForeignSchema:
    names = proto_names(schema.text, schema.references)
    declared = declared_proto(schema.text, schema.references, name)
    data_type = _type_of(names, declared.record)
    write, restore = protobuf_value_writer(data_type), nullable(_map_restorer(data_type))
    if data_type.kind != "struct":
        row_type = DataType("struct", fields=(Field(_ONLY_FIELD, data_type),))
        return ForeignSchema(row_type, replace(declared, encode=lambda row: declared.encode(write(row[_ONLY_FIELD]))))
    return ForeignSchema(
        _with_oneofs(data_type, names), replace(declared, encode=lambda value: declared.encode(restore(write(value))))
    )


def _type_of(names: Names, message: str) -> DataType:
    """Return the type of a message, in which the maps that are not lists of entries have a name."""

    def rewrite(part: DataType) -> DataType:
        declared = _message_of(part, names)
        if declared is None:
            return part
        native = {
            field.name for field in declared.every_field if field.is_map or names.map_entry(field, part.name or "")
        }
        fields = (
            replace(field, type=replace(field.type, name=_NATIVE_MAP)) if field.name in native else field
            for field in part.fields
        )
        return replace(part, fields=tuple(fields))

    return rewritten(from_protobuf(names, message, Expansion(DEPTH_MAX), connect=True), rewrite)


def _message_of(data_type: DataType, names: Names) -> Message | None:
    declared = names.get(f".{data_type.name}", "") if data_type.kind == "struct" else None
    return declared.type if declared is not None and isinstance(declared.type, Message) else None


def _map_restorer(data_type: DataType) -> Convert | None:
    """``protobuf_value_writer`` makes entries of every map, but a ``map<K, V>`` is written from a dictionary."""
    if data_type.kind == "map":
        return (from_entries if data_type.name == _NATIVE_MAP else to_entries)(data_type, _map_restorer)
    return within(data_type, _map_restorer)


def _with_oneofs(data_type: DataType, names: Names) -> DataType:
    """Return a type whose messages begin with a struct for each ``oneof``, named as by Confluent's converter."""

    def rewrite(part: DataType) -> DataType:
        declared = _message_of(part, names)
        if declared is None:
            return part
        fields = {field.name: field for field in part.fields}
        groups = []
        for index, oneof in enumerate(declared.oneofs):
            members = tuple(fields.pop(member.name) for member in oneof.fields)
            groups.append(Field(f"{oneof.name}_{index}", DataType("struct", True, name=ONEOF, fields=members)))
        return replace(part, fields=(*groups, *fields.values()))

    return rewritten(data_type, rewrite)


def _oneof_reader(data_type: DataType) -> Convert | None:
    groups = {
        field.name: [member.name for member in field.type.fields]
        for field in data_type.fields
        if field.type.name == ONEOF
    }
    convert = within(data_type, _oneof_reader)
    if not groups:
        return convert
    convert_parts = nullable(convert)

    def read(message: dict[str, Any]) -> Any:
        chosen = {
            group: {name: message[name] for name in members if message[name] is not None} or None
            for group, members in groups.items()
        }
        return convert_parts(chosen | message)

    return read
