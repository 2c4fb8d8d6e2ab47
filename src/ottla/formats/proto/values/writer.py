"""Turns a Python value into the keyword arguments of the library's message class."""

import math
from collections.abc import Mapping, Sequence
from typing import Any

from ottla.formats.proto.schema import Enum, ProtoError
from ottla.formats.proto.special import Special
from ottla.formats.proto.values.layouts import Layout, Slot
from ottla.formats.proto.values.message_classes import attribute
from ottla.formats.proto.values.scalars import ZEROS, Convert, enum_converter, scalar_converter


class ValueWriter:
    """Prepares the values of ``layouts[0]``. With ``json`` they come from JSON.

    Without ``check_ranges`` an ``int`` goes to the library as it is. That is faster, but if it is out of range, the
    library's error does not name the field.
    """

    def __init__(
        self, layouts: Sequence[Layout], special: Mapping[str, Special], *, json: bool, check_ranges: bool
    ) -> None:
        self._json = json
        self._check_ranges = check_ranges
        self._messages = {layout: _Message(layout, special.get(layout.name)) for layout in layouts}
        for layout, message in self._messages.items():
            for slot in layout.slots:
                message.fields[slot.name] = self._field(slot)
            if json:
                message.fields |= {slot.json_name: message.fields[slot.name] for slot in layout.slots}
        self.arguments = self._messages[layouts[0]].arguments

    def _field(self, slot: Slot) -> "_Field":
        if slot.is_map:
            assert isinstance(slot.type, Layout)
            return slot.name, attribute(slot), None, _map(*map(self._converter, slot.type.slots)), False
        if slot.is_repeated:
            return slot.name, attribute(slot), None, _list(self._converter(slot), self._native(slot)), False
        return slot.name, attribute(slot), self._native(slot), self._converter(slot), slot.has_presence

    def _native(self, slot: Slot) -> type | None:
        """Return the Python type whose values the library takes unconverted."""
        if isinstance(slot.type, Layout) or slot.type == "string":
            return None
        native = int if isinstance(slot.type, Enum) else type(ZEROS[slot.type])
        return None if native is int and self._check_ranges else native

    def _converter(self, slot: Slot) -> Convert:
        if isinstance(slot.type, Layout):
            return self._messages[slot.type].arguments
        if isinstance(slot.type, Enum):
            return enum_converter(slot.type)
        convert = scalar_converter(slot.type, json=self._json)
        if slot.type == "string" and slot.allows_invalid_utf8:
            return lambda value: value if isinstance(value, bytes) else convert(value)
        return convert


_Field = tuple[str, str, type | None, Convert, bool]
"""Name, attribute, the type that needs no conversion, the conversion of any other, and whether zero is written. It is a
plain tuple because it is unpacked for every field of every value."""


class _Message:
    def __init__(self, layout: Layout, special: Special | None) -> None:
        self.fields: dict[str, _Field] = {}
        self._name = layout.name
        self._unwrap = None if special is None else special.unwrap
        self._required = [slot for slot in layout.slots if slot.is_required]
        self._members = {attribute(slot): slot for slot in layout.slots if slot.oneof}

    def arguments(self, value: Any) -> dict[str, Any]:
        """Return the arguments for a value. Raises ``ProtoError``, which begins with the path of the field."""
        if self._unwrap is not None:
            value = self._unwrap(value)
        if type(value) is not dict and not isinstance(value, Mapping):
            raise ProtoError(f"{value!r} is not a valid {self._name}: expected a dictionary")
        fields, arguments = self.fields, {}
        for key, given in value.items():
            try:
                name, target, native, convert, writes_zero = fields[key]
            except KeyError:
                raise ProtoError(f"{self._name} has no field {str(key)!r}") from None
            if given is None:
                continue
            try:
                converted = given if type(given) is native else convert(given)
            except (ValueError, TypeError) as error:
                raise ProtoError(f"{name}: {error}") from None
            if converted or writes_zero or (type(converted) is float and math.copysign(1, converted) < 0):
                arguments[target] = converted
        for slot in self._required:
            if attribute(slot) not in arguments:
                raise ProtoError(f"{self._name} needs field {slot.name!r}")
        if self._members and len(arguments) > 1:
            self._choose_members(arguments)
        return arguments

    def _choose_members(self, arguments: dict[str, Any]) -> None:
        """Leave one member of each oneof. Others may be given as zero, as the defaults of a dataclass are."""
        chosen: dict[str, str] = {}
        for target in sorted(arguments.keys() & self._members.keys(), key=lambda name: self._members[name].number):
            slot = self._members[target]
            rival = chosen.setdefault(slot.oneof, target)
            if rival == target:
                continue
            if _is_zero(arguments[rival]):
                chosen[slot.oneof] = target
                del arguments[rival]
            elif not _is_zero(arguments.pop(target)):
                both = f"{self._members[rival].name!r} and {slot.name!r}"
                raise ProtoError(f"{both} are both set, but oneof {slot.oneof!r} of {self._name} holds one field")


def _is_zero(argument: Any) -> bool:
    return not argument and not isinstance(argument, dict)


def _list(convert: Convert, native: type | None) -> Convert:
    natives = {native}

    def convert_list(values: Any) -> list[Any]:
        if type(values) is not list:
            if isinstance(values, str | bytes | Mapping):
                raise ProtoError(f"{values!r} is not a list")
            values = list(values)
        if native is not None and natives.issuperset(map(type, values)):
            return values  # type: ignore[no-any-return]
        return list(map(convert, values))

    return convert_list


def _map(convert_key: Convert, convert_value: Convert) -> Convert:
    def convert_map(values: Any) -> list[dict[str, Any]]:
        if type(values) is not dict and not isinstance(values, Mapping):
            raise ProtoError(f"{values!r} is not a dictionary")
        return [{"f1": convert_key(key), "f2": convert_value(value)} for key, value in values.items()]

    return convert_map
