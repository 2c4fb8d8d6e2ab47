"""A `.proto` file as it is declared: the result of the parser, and what the printer writes.

Types are named as in the text; ``names`` finds what they stand for.
"""

import re
from collections.abc import Iterator, Mapping
from typing import Any, Final

from msgspec import Struct

NUMBERS: Final = ("double", "float", "int32", "int64", "uint32", "uint64", "sint32", "sint64")
SCALARS: Final = frozenset((*NUMBERS, "fixed32", "fixed64", "sfixed32", "sfixed64", "bool", "string", "bytes"))
NUMBER_MAX: Final = 536_870_911
"""The highest number of a field."""
ENUM_MAX: Final = 2**31 - 1
_OPTION_PART: Final = re.compile(r"\(([^)]*)\)|([^.()]+)")


class ProtoError(ValueError):
    """A text that is no Protobuf schema, or a value that does not fit one."""


class Word(Struct, frozen=True):
    """A value of an option that is no string: a number, ``true``, ``false``, ``inf`` or the name of an enum's value."""

    text: str


class Option(Struct, frozen=True):
    """``name`` is written as in the text: ``deprecated``, ``(package.option)``, ``(package.option).field``."""

    name: str
    value: Any
    """A ``str``, a ``Word``, a list of values, or a mapping of names to values."""


class Range(Struct, frozen=True):
    """Numbers from ``first`` to ``last``, both included."""

    first: int
    last: int


Reserved = tuple[tuple[Range | str | Word, ...], ...]
"""Ranges and names, in one group for each statement. A name is quoted, or in an edition an identifier (``Word``)."""


class ExtensionRanges(Struct, frozen=True):
    """An ``extensions`` statement: the numbers that other files may give to fields of a message."""

    ranges: tuple[Range, ...]
    options: tuple[Option, ...] = ()


class Field(Struct, frozen=True, kw_only=True):
    """A field of a message. Of a map, ``type`` is that of its values."""

    name: str
    number: int
    type: str
    label: str = ""
    """``optional``, ``required``, ``repeated``, or nothing if the text has none."""
    key_type: str = ""
    options: tuple[Option, ...] = ()
    group: "Message | None" = None
    """The message that a group declares together with its field."""

    @property
    def is_map(self) -> bool:
        return bool(self.key_type)


class OneOf(Struct, frozen=True, kw_only=True):
    """Fields of which one at most is set."""

    name: str
    fields: tuple[Field, ...]
    options: tuple[Option, ...] = ()


class EnumValue(Struct, frozen=True, kw_only=True):
    """A constant of an enum."""

    name: str
    number: int
    options: tuple[Option, ...] = ()


class Enum(Struct, frozen=True, kw_only=True):
    """An enum."""

    name: str
    values: tuple[EnumValue, ...]
    options: tuple[Option, ...] = ()
    reserved: Reserved = ()
    visibility: str = ""
    """``export``, ``local``, or nothing if the text has neither."""


class Extend(Struct, frozen=True, kw_only=True):
    """Fields that are added to a message of another file."""

    type: str
    fields: tuple[Field, ...]


class Message(Struct, frozen=True, kw_only=True):
    """A message. ``fields`` are those outside of all ``oneofs``."""

    name: str
    fields: tuple[Field, ...] = ()
    oneofs: tuple[OneOf, ...] = ()
    messages: tuple["Message", ...] = ()
    enums: tuple[Enum, ...] = ()
    extends: tuple[Extend, ...] = ()
    options: tuple[Option, ...] = ()
    reserved: Reserved = ()
    extensions: tuple[ExtensionRanges, ...] = ()
    visibility: str = ""
    """``export``, ``local``, or nothing if the text has neither."""

    @property
    def every_field(self) -> Iterator[Field]:
        """The fields, then those of each oneof."""
        yield from self.fields
        for oneof in self.oneofs:
            yield from oneof.fields

    @property
    def inner(self) -> Iterator["Message"]:
        """The messages that are declared within this one, those of groups included."""
        yield from self.messages
        yield from (field.group for field in self.every_field if field.group is not None)
        yield from _groups(self.extends)

    @property
    def is_map_entry(self) -> bool:
        """True for the message of a map's entries, which descriptors declare."""
        return is_true(self.options, "map_entry")


class Rpc(Struct, frozen=True, kw_only=True):
    """A method of a service."""

    name: str
    request: str
    response: str
    request_stream: bool = False
    response_stream: bool = False
    options: tuple[Option, ...] = ()


class Service(Struct, frozen=True, kw_only=True):
    """A service, which the registry only keeps."""

    name: str
    rpcs: tuple[Rpc, ...] = ()
    options: tuple[Option, ...] = ()


class ProtoFile(Struct, frozen=True, kw_only=True):
    """One `.proto` file."""

    syntax: str = ""
    """``proto2``, ``proto3``, an edition such as ``2023``, or nothing if the text names none: that is ``proto2``."""
    package: str = ""
    imports: tuple[str, ...] = ()
    """All but the public ones."""
    public_imports: tuple[str, ...] = ()
    weak_imports: frozenset[str] = frozenset()
    """Those of ``imports`` that are ``import weak``."""
    option_imports: frozenset[str] = frozenset()
    """Those of ``imports`` that are ``import option``."""
    options: tuple[Option, ...] = ()
    messages: tuple[Message, ...] = ()
    enums: tuple[Enum, ...] = ()
    extends: tuple[Extend, ...] = ()
    services: tuple[Service, ...] = ()

    @property
    def inner(self) -> Iterator[Message]:
        """The top-level messages, those of groups included."""
        yield from self.messages
        yield from _groups(self.extends)

    @property
    def is_proto3(self) -> bool:
        return self.syntax == "proto3"

    @property
    def is_edition(self) -> bool:
        return self.syntax[:1].isdigit()


def option(options: tuple[Option, ...], name: str) -> Any:
    """Return the value of an option, or None."""
    return next((one.value for one in options if one.name == name), None)


def is_true(options: tuple[Option, ...], name: str) -> bool:
    """Return True if an option is set to ``true``."""
    return bool(option(options, name) == Word("true"))


def option_path(name: str) -> list[str]:
    """Return the parts of an option's name as a message literal spells them: ``(a.b).c`` is ``[a.b]`` and ``c``."""
    return [f"[{extension}]" if extension else field for extension, field in _OPTION_PART.findall(name)]


def json_name(name: str) -> str:
    """Return the default name of a field in JSON: ``unit_price`` is ``unitPrice``."""
    first, *others = name.split("_")
    return first + "".join(part[:1].upper() + part[1:] for part in others)


def map_entry_name(field: str) -> str:
    """Return the name of the message for the entries of a map, as protoc makes it."""
    return json_name(f"_{field}") + "Entry"


def qualified(scope: str, name: str) -> str:
    """Return the full name of something that is declared in a package or a message."""
    return f"{scope}.{name}" if scope else name


def _groups(extends: tuple[Extend, ...]) -> Iterator[Message]:
    return (field.group for extend in extends for field in extend.fields if field.group is not None)


Files = Mapping[str, ProtoFile]
"""Files by the name under which others import them."""
