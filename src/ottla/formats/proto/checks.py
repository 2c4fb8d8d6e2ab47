"""Faults that protoc would find in a `.proto` file: names and numbers that are used twice, types that do not exist."""

from bisect import bisect_right
from collections.abc import Iterable
from itertools import accumulate
from typing import Any, Final

from ottla.formats.proto.names import Names
from ottla.formats.proto.schema import (
    NUMBER_MAX,
    SCALARS,
    Enum,
    Field,
    Message,
    ProtoError,
    ProtoFile,
    Range,
    Reserved,
    Word,
    is_true,
    option,
)

OWN_NUMBERS: Final = Range(19_000, 19_999)
"""Those that Protobuf keeps for itself."""
KEYS: Final = SCALARS - {"double", "float", "bytes"}


def check_proto(names: Names) -> None:
    """Raise ``ProtoError`` for the first fault in the file of ``names``."""
    file = names.file
    _check_unique([name for part in (file.messages, file.enums, file.services) for name in _names(part)], "the file")
    for enum in file.enums:
        _check_enum(enum, file)
    for message in file.inner:
        _check_message(message, file.package, names)
    for extend in file.extends:
        names.find(extend.type, file.package)
        for field in extend.fields:
            _check_type(field, file.package, names)
    for service in file.services:
        for rpc in service.rpcs:
            for kind in (rpc.request, rpc.response):
                names.find(kind, file.package)


def _names(declared: Iterable[Any]) -> list[str]:
    return [one.name for one in declared]


def _check_message(message: Message, scope: str, names: Names) -> None:
    file, name = names.file, message.name
    scope = f"{scope}.{name}" if scope else name
    fields = list(message.every_field)
    _check_unique(_names(message.inner) + _names(message.enums), f"message {name}")
    _check_unique(_names(fields) + _names(message.oneofs), f"message {name}")
    reserved = _Reservations(message.reserved)
    taken: dict[int, str] = {}
    for field in fields:
        place, number = f"message {name}, field {field.name!r}", field.number
        if not 0 < number <= NUMBER_MAX or _holds(OWN_NUMBERS, number):
            raise ProtoError(
                f"{place}: {number} is not a valid field number: use 1 to {NUMBER_MAX}, except 19000 to 19999"
            )
        if number in taken:
            raise ProtoError(f"{place}: {taken[number]!r} also has number {number}")
        taken[number] = field.name
        if reserved.covers(field):
            raise ProtoError(f"{place}: its name or number {number} is reserved")
        if file.is_proto3 and (
            field.label == "required" or option(field.options, "default") is not None or field.group
        ):
            raise ProtoError(f"{place}: proto3 has no required fields, no groups, and no defaults but zero and empty")
        _check_type(field, scope, names)
    for enum in message.enums:
        _check_enum(enum, file)
    for inner in message.inner:
        _check_message(inner, scope, names)
    for extend in message.extends:
        names.find(extend.type, scope)


class _Reservations:
    """The reserved names and numbers of a message. Ranges may overlap."""

    def __init__(self, reserved: Reserved) -> None:
        parts = [part for group in reserved for part in group]
        ranges = sorted((part.first, part.last) for part in parts if isinstance(part, Range))
        self._names = {part.text if isinstance(part, Word) else part for part in parts}
        self._firsts = [first for first, _ in ranges]
        self._highest_so_far = list(accumulate((last for _, last in ranges), max))

    def covers(self, field: Field) -> bool:
        index = bisect_right(self._firsts, field.number)
        return field.name in self._names or (index > 0 and field.number <= self._highest_so_far[index - 1])


def _check_type(field: Field, scope: str, names: Names) -> None:
    if field.is_map and (field.key_type not in KEYS or field.label):
        raise ProtoError(
            f"{scope}, field {field.name!r}: a map has no label, and its keys are strings, integers or bools"
        )
    if field.type not in SCALARS:
        names.find(field.type, scope)


def _check_enum(enum: Enum, file: ProtoFile) -> None:
    place = f"enum {enum.name}"
    if not enum.values:
        raise ProtoError(f"{place}: it needs a value")
    if file.is_proto3 and enum.values[0].number != 0:
        raise ProtoError(f"{place}: the first value, {enum.values[0].name}, must be 0 in proto3")
    _check_unique((one.name for one in enum.values), place)
    if not is_true(enum.options, "allow_alias"):
        taken: dict[int, str] = {}
        for one in enum.values:
            if one.number in taken:
                raise ProtoError(
                    f"{place}: {taken[one.number]} and {one.name} are both {one.number}: 'option allow_alias = true' "
                    "allows it"
                )
            taken[one.number] = one.name


def _check_unique(names: Iterable[str], place: str) -> None:
    seen: set[str] = set()
    for name in names:
        if name in seen:
            raise ProtoError(f"{place}: {name!r} is declared twice")
        seen.add(name)


def _holds(numbers: Range, number: int) -> bool:
    return numbers.first <= number <= numbers.last
