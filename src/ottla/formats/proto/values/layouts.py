"""The layout of messages: their fields with types, features and extensions resolved.

A layout has everything that decides the bytes and the Python value of a message, and no longer depends on the syntax or
edition of its file.
"""

from collections.abc import Iterator
from typing import Any, Final

from msgspec import Struct

from ottla.formats.proto.features import Features, features_by_origin
from ottla.formats.proto.names import Declared, Extension, Names
from ottla.formats.proto.schema import SCALARS, Enum, Field, Message, ProtoError, is_true, json_name, option

_UNPACKABLE: Final = ("string", "bytes")


class Slot(Struct, frozen=True, kw_only=True):
    """A field of a layout."""

    name: str
    """The key in a value: the field's name, or the full name of an extension in brackets."""
    json_name: str
    number: int
    type: "str | Enum | Layout"
    """A scalar type by name, an enum, or a message; of a map, the message of its entries."""
    oneof: str = ""
    is_map: bool = False
    is_repeated: bool = False
    is_packed: bool = False
    is_delimited: bool = False
    is_required: bool = False
    has_presence: bool = True
    allows_invalid_utf8: bool = False
    default: Any = None
    """The option ``default``, as it is written."""


class Layout(Struct, eq=False):
    """A message. Its slots are in the order of their numbers, and may lead back to it."""

    name: str
    slots: list[Slot] = []


def layouts_of(names: Names, name: str, *, lenient: bool = False) -> list[Layout]:
    """Return the layout of the message with a full name, then those of all messages that its values can contain.
    Raises ``ProtoError``.

    With ``lenient``, all strings allow invalid UTF-8, and fields whose type is not defined are left out.
    """
    return _Resolver(names, lenient=lenient).resolve(names.find(f".{name}", ""))


class _Resolver:
    def __init__(self, names: Names, *, lenient: bool) -> None:
        self._lenient = lenient
        self._names = names
        self._layouts: list[Layout] = []
        self._by_name: dict[str, Layout] = {}
        self._unresolved: list[tuple[Layout, Message, Features]] = []
        self._features = features_by_origin(names)

    def resolve(self, root: Declared) -> list[Layout]:
        self._layout(root)
        while self._unresolved:
            layout, message, features = self._unresolved.pop()
            layout.slots = sorted(self._slots(message, layout.name, features), key=lambda slot: slot.number)
        return self._layouts

    def _layout(self, declared: Declared) -> Layout:
        if declared.name not in self._by_name:
            if not isinstance(declared.type, Message):
                raise ProtoError(f"{declared.name} is not a message")
            if is_true(declared.type.options, "message_set_wire_format"):
                raise ProtoError(f"{declared.name} has message_set_wire_format, whose values are not supported")
            layout = self._by_name[declared.name] = Layout(declared.name)
            self._layouts.append(layout)
            self._unresolved.append((layout, declared.type, self._features[declared.origin]))
        return self._by_name[declared.name]

    def _slots(self, message: Message, scope: str, features: Features) -> Iterator[Slot]:
        for oneof, fields in (("", message.fields), *((oneof.name, oneof.fields) for oneof in message.oneofs)):
            yield from (
                self._slot(field, scope, features, oneof=oneof) for field in fields if self._keeps(field, scope)
            )
        # Unrelated imports may use one number twice; the file that is imported last keeps it.
        extensions = {extension.field.number: extension for extension in self._names.extensions_of(scope)}
        taken = {field.number for field in message.every_field}
        for number, extension in extensions.items():
            if number not in taken and self._keeps(extension.field, extension.scope):
                yield self._slot(extension.field, extension.scope, self._features[extension.origin], added=extension)

    def _keeps(self, field: Field, scope: str) -> bool:
        return not self._lenient or field.type in SCALARS or self._names.get(field.type, scope) is not None

    def _slot(
        self, field: Field, scope: str, features: Features, *, oneof: str = "", added: Extension | None = None
    ) -> Slot:
        name = field.name if added is None else f"[{added.name}]"
        in_json = str(option(field.options, "json_name") or json_name(name))
        entry = self._map_entry(field, scope, features)
        if entry is not None:
            return Slot(name=name, json_name=in_json, number=field.number, type=entry, is_map=True, is_repeated=True)
        kind = self._type(field.type, scope)
        is_message, is_repeated = isinstance(kind, Layout), field.label == "repeated"
        return Slot(
            name=name,
            json_name=in_json,
            number=field.number,
            type=kind,
            oneof=oneof,
            is_repeated=is_repeated,
            is_packed=is_repeated and not is_message and kind not in _UNPACKABLE and features.is_packed(field),
            is_delimited=is_message and features.is_delimited(field),
            is_required=not is_repeated and features.is_required(field),
            has_presence=is_message or bool(oneof) or added is not None or features.has_presence(field),
            allows_invalid_utf8=self._lenient or features.allows_invalid_utf8(field),
            default=option(field.options, "default"),
        )

    def _map_entry(self, field: Field, scope: str, features: Features) -> Layout | None:
        """Return the layout of a map's entries, or None if the field is not a map."""
        declared = self._names.map_entry(field, scope)
        if declared is None and not field.is_map:
            return None
        types = (field.key_type, field.type) if declared is None else tuple(part.type for part in declared.fields)
        unchecked = self._lenient or features.allows_invalid_utf8(field)
        slots = [
            Slot(name=name, json_name=name, number=number, type=self._type(kind, scope), allows_invalid_utf8=unchecked)
            for number, name, kind in zip((1, 2), ("key", "value"), types, strict=True)
        ]
        self._layouts.append(Layout(f"an entry of {scope}.{field.name}", slots))
        return self._layouts[-1]

    def _type(self, name: str, scope: str) -> str | Enum | Layout:
        if name in SCALARS:
            return name
        declared = self._names.find(name, scope)
        return declared.type if isinstance(declared.type, Enum) else self._layout(declared)
