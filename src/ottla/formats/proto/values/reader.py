"""Turns a message of the library into a Python value."""

from collections.abc import Callable, Mapping
from typing import Any

from ottla.formats.proto.schema import Enum
from ottla.formats.proto.special import Special
from ottla.formats.proto.values.layouts import Layout, Slot
from ottla.formats.proto.values.scalars import ZEROS, Convert


def value_reader(
    root: Layout, classes: Mapping[Layout, Any], special: Mapping[str, Special], *, unset_max: float
) -> Convert:
    """Return the function that reads messages of ``root``. It raises ``ProtoError`` and ``UnicodeDecodeError``.

    A message that has more than ``unset_max`` fields without presence is read without those that are not set.
    """
    messages = {layout: _Message(layout, special.get(layout.name), unset_max) for layout in classes}
    for layout, message in messages.items():
        descriptors = classes[layout].DESCRIPTOR.fields_by_number
        for slot in layout.slots:
            message.fields[descriptors[slot.number]] = slot.name, _field_converter(slot, messages)
    return messages[root].value


class _Message:
    def __init__(self, layout: Layout, special: Special | None, unset_max: float) -> None:
        self.fields: dict[Any, tuple[str, Convert | None]] = {}
        """By the library's descriptor: the name of a field, and the conversion of its value if it needs one."""
        self._wrap = None if special is None else special.wrap
        self._zeros = {slot.name: _zero(slot) for slot in layout.slots if not (slot.has_presence or slot.is_repeated)}
        self._containers: list[tuple[str, Callable[[], Any]]] = [
            (slot.name, dict if slot.is_map else list) for slot in layout.slots if slot.is_repeated
        ]
        if len(self._zeros) + len(self._containers) > unset_max:
            self._zeros, self._containers = {}, []

    def value(self, message: Any) -> Any:
        value, fields = self._zeros.copy(), self.fields
        for name, container in self._containers:
            value[name] = container()
        for descriptor, content in message.ListFields():
            name, convert = fields[descriptor]
            value[name] = content if convert is None else convert(content)
        return value if self._wrap is None else self._wrap(value)


def _zero(slot: Slot) -> Any:
    if isinstance(slot.type, Enum):
        return next((value.name for value in slot.type.values if value.number == 0), 0)
    assert isinstance(slot.type, str)
    return ZEROS[slot.type]


def _field_converter(slot: Slot, messages: Mapping[Layout, _Message]) -> Convert | None:
    if slot.is_map:
        assert isinstance(slot.type, Layout)
        key, value = (_converter(part, messages) or _unchanged for part in slot.type.slots)
        return lambda entries: {key(entry.f1): value(entry.f2) for entry in entries[:]}
    convert = _converter(slot, messages)
    if not slot.is_repeated:
        return convert
    # A slice of the library's container is a list, and is made much faster than by iterating.
    return (lambda items: items[:]) if convert is None else (lambda items: list(map(convert, items[:])))


def _converter(slot: Slot, messages: Mapping[Layout, _Message]) -> Convert | None:
    if isinstance(slot.type, Layout):
        return messages[slot.type].value
    if isinstance(slot.type, Enum):
        # Of aliases, the first name counts. A number without a name stays a number.
        names = {value.number: value.name for value in reversed(slot.type.values)}
        return lambda number: names.get(number, number)
    if slot.type == "string":
        return _text_or_bytes if slot.allows_invalid_utf8 else bytes.decode
    return None


def _text_or_bytes(data: bytes) -> str | bytes:
    try:
        return data.decode()
    except UnicodeDecodeError:
        return data


def _unchanged(value: Any) -> Any:
    return value
