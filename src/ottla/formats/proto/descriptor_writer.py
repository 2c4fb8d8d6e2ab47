"""Writes `.proto` files as `FileDescriptorProto`: the form in which compiled programs hold and send them.

The bytes are written with the codec for values, by the declarations in `google/protobuf/descriptor.proto`.
"""

from collections.abc import Iterable, Sequence
from typing import Any

from ottla.formats.proto.names import Names
from ottla.formats.proto.options import Options, options_for, scalar_of
from ottla.formats.proto.schema import (
    ENUM_MAX,
    NUMBER_MAX,
    SCALARS,
    Enum,
    Extend,
    Field,
    Files,
    Message,
    Option,
    ProtoError,
    ProtoFile,
    Range,
    Reserved,
    Service,
    Word,
    is_true,
    map_entry_name,
    option,
    qualified,
)
from ottla.formats.proto.tokens import escape_bytes


def write_descriptor(file: ProtoFile, name: str, files: Files | None = None) -> bytes:
    """Return a file as the bytes of a `FileDescriptorProto`. Raises ``ProtoError`` for a type that does not exist, and
    for an option with a value of the wrong type.

    Imports that are not among ``files`` are left out, and so are the options that they declare.
    """
    names = Names(file, files)
    options = options_for(names)
    return options.codec.encode(_Writing(names, options).file(name))


class _Writing:
    """Makes the message of one file."""

    def __init__(self, names: Names, options: Options) -> None:
        self._names = names
        self._options = options

    def file(self, name: str) -> dict[str, Any]:
        file, scope = self._names.file, self._names.file.package
        imports = [path for path in dict.fromkeys((*file.imports, *file.public_imports)) if path in self._names.files]
        dependencies = [path for path in imports if path not in file.option_imports]
        public = set(file.public_imports)
        found = {
            "name": name,
            "package": file.package or None,
            "dependency": dependencies,
            "public_dependency": [index for index, path in enumerate(dependencies) if path in public],
            "weak_dependency": [index for index, path in enumerate(dependencies) if path in file.weak_imports],
            "option_dependency": [path for path in imports if path in file.option_imports],
            "message_type": [self._message(message, scope) for message in file.inner],
            "enum_type": [self._enum(enum, scope) for enum in file.enums],
            "service": [self._service(service, scope) for service in file.services],
            "extension": self._extensions(file.extends, scope),
            "options": self._set("File", file.options, scope),
        }
        if file.is_edition:
            return found | {"syntax": "editions", "edition": f"EDITION_{file.syntax}"}
        return found | ({"syntax": "proto3"} if file.is_proto3 else {})

    def _set(self, kind: str, options: Sequence[Option], scope: str) -> dict[str, Any] | None:
        return self._options.message(kind, options, scope) or None

    def _message(self, message: Message, outer: str) -> dict[str, Any]:
        scope = qualified(outer, message.name)
        fields = [self._field(field, scope) for field in message.fields]
        oneofs = [{"name": oneof.name, "options": self._set("Oneof", oneof.options, scope)} for oneof in message.oneofs]
        for index, oneof in enumerate(message.oneofs):
            fields += [self._field(field, scope) | {"oneof_index": index} for field in oneof.fields]
        taken = {field.name for field in message.every_field} | {oneof.name for oneof in message.oneofs}
        for described in fields:
            if described["proto3_optional"]:
                described["oneof_index"] = len(oneofs)
                oneofs.append({"name": _synthetic_oneof(described["name"], taken)})
        ranges = []
        for statement in message.extensions:
            options = self._set("ExtensionRange", statement.options, scope)
            ranges += [_exclusive(numbers, message) | {"options": options} for numbers in statement.ranges]
        return {
            "name": message.name,
            "field": fields,
            # The entries of maps come last: messages keep the positions that they have in the text.
            "nested_type": [
                *(self._message(nested, scope) for nested in message.inner),
                *(self._entry(field, scope) for field in message.fields if field.is_map),
            ],
            "enum_type": [self._enum(enum, scope) for enum in message.enums],
            "extension_range": ranges,
            "extension": self._extensions(message.extends, scope),
            "oneof_decl": oneofs,
            "reserved_range": [_exclusive(numbers, message) for numbers in _reserved_ranges(message.reserved)],
            "reserved_name": _reserved_names(message.reserved),
            "options": self._set("Message", message.options, outer),
            "visibility": _visibility(message),
        }

    def _entry(self, field: Field, scope: str) -> dict[str, Any]:
        features = tuple(setting for setting in field.options if setting.name.partition(".")[0] == "features")
        key = Field(name="key", number=1, type=field.key_type, options=features)
        value = Field(name="value", number=2, type=field.type, options=features)
        fields = [self._field(key, scope), self._field(value, scope)]
        return {"name": map_entry_name(field.name), "field": fields, "options": {"map_entry": True}}

    def _field(self, field: Field, scope: str) -> dict[str, Any]:
        described: dict[str, Any] = {
            "name": field.name,
            "number": field.number,
            "label": f"LABEL_{(field.label or 'optional').upper()}",
            "json_name": option(field.options, "json_name"),
            "default_value": _default(field, scope),
            "options": self._set("Field", field.options, scope),
            "proto3_optional": (self._names.file.is_proto3 and field.label == "optional") or None,
        }
        if field.is_map:
            entry = f".{scope}.{map_entry_name(field.name)}"
            return described | {"label": "LABEL_REPEATED", "type": "TYPE_MESSAGE", "type_name": entry}
        if field.type in SCALARS:
            return described | {"type": f"TYPE_{field.type.upper()}"}
        declared = self._names.find(field.type, scope)
        kind = "ENUM" if isinstance(declared.type, Enum) else "MESSAGE" if field.group is None else "GROUP"
        return described | {"type": f"TYPE_{kind}", "type_name": f".{declared.name}"}

    def _extensions(self, extends: Iterable[Extend], scope: str) -> list[dict[str, Any]]:
        return [
            self._field(field, scope) | {"extendee": f".{self._names.find(extend.type, scope).name}"}
            for extend in extends
            for field in extend.fields
        ]

    def _enum(self, enum: Enum, scope: str) -> dict[str, Any]:
        return {
            "name": enum.name,
            "value": [
                {"name": value.name, "number": value.number, "options": self._set("EnumValue", value.options, scope)}
                for value in enum.values
            ],
            "reserved_range": [
                {"start": numbers.first, "end": numbers.last} for numbers in _reserved_ranges(enum.reserved)
            ],
            "reserved_name": _reserved_names(enum.reserved),
            "options": self._set("Enum", enum.options, scope),
            "visibility": _visibility(enum),
        }

    def _service(self, service: Service, scope: str) -> dict[str, Any]:
        methods = [
            {
                "name": one.name,
                "input_type": f".{self._names.find(one.request, scope).name}",
                "output_type": f".{self._names.find(one.response, scope).name}",
                "client_streaming": one.request_stream or None,
                "server_streaming": one.response_stream or None,
                "options": self._set("Method", one.options, scope),
            }
            for one in service.rpcs
        ]
        return {"name": service.name, "method": methods, "options": self._set("Service", service.options, scope)}


def _default(field: Field, scope: str) -> str | bytes | None:
    """Return the default of a field as a descriptor spells it: numbers in decimal, bytes with escapes."""
    default = option(field.options, "default")
    if default is None or field.type not in SCALARS:
        return default.text if isinstance(default, Word) else default
    try:
        value = scalar_of(default, field.type)
    except ProtoError as error:
        raise ProtoError(f"the default of {qualified(scope, field.name)}: {error}") from None
    if isinstance(value, bytes):
        return escape_bytes(default) if field.type == "bytes" else value
    return str(value).lower().removesuffix(".0")


def _synthetic_oneof(field: str, taken: set[str]) -> str:
    """Return the name of the oneof that protoc makes for an optional field of proto3, and add it to ``taken``."""
    name = field if field.startswith("_") else f"_{field}"
    while name in taken:
        name = f"X{name}"
    taken.add(name)
    return name


def _exclusive(numbers: Range, message: Message) -> dict[str, Any]:
    """Return a range of field numbers, whose end a descriptor excludes. In a message set, ``max`` is higher."""
    if numbers.last == NUMBER_MAX and is_true(message.options, "message_set_wire_format"):
        return {"start": numbers.first, "end": ENUM_MAX}
    return {"start": numbers.first, "end": numbers.last + 1}


def _reserved_ranges(reserved: Reserved) -> list[Range]:
    return [part for group in reserved for part in group if isinstance(part, Range)]


def _reserved_names(reserved: Reserved) -> list[str]:
    names = (part for group in reserved for part in group if not isinstance(part, Range))
    return [name.text if isinstance(name, Word) else name for name in names]


def _visibility(declared: Message | Enum) -> str | None:
    return f"VISIBILITY_{declared.visibility.upper()}" if declared.visibility else None
