"""Protobuf messages as a consumer's generated code reads them. Importing this module imports the library."""

from collections.abc import Sequence
from typing import Any

from msgspec.structs import replace

from ottla.analytics.decoding.semantics import column_type
from ottla.analytics.decoding.times import with_nanoseconds
from ottla.formats.proto.options import scalar_of
from ottla.formats.proto.schema import Enum
from ottla.formats.proto.values.layouts import Layout, Slot
from ottla.formats.proto.values.scalars import ZEROS
from ottla.formats.types.conversion import Convert, from_entries, unchanged, within
from ottla.formats.types.model import DataType, Default
from ottla.formats.types.protobuf import protobuf_value_reader


class Messages:
    """The messages of one schema. Methods raise ``ValueError`` for an invalid default."""

    def __init__(self, layouts: Sequence[Layout]) -> None:
        self._slots = {layout.name: layout.slots for layout in layouts}

    def with_defaults(self, part: DataType) -> DataType:
        """Return a struct whose fields have the values for records of the versions that lack them."""
        slots = {slot.name: slot for slot in self._slots_of(part)}
        if not slots:
            return part
        fields = (replace(field, type=_with_default(field.type, slots[field.name])) for field in part.fields)
        return replace(part, fields=tuple(fields))

    def reader(self, part: DataType) -> Convert | None:
        """Return the conversion of what ``MessageCodec`` has read to the values of a type."""
        match part.kind:
            case "enum":
                return str  # A number that the enum does not declare is a value, too.
            case "string" if column_type(part).kind != "string":
                return lambda text: text or None  # Connect writes a null ZonedTimestamp as empty text.
            case "time":
                read = protobuf_value_reader(part)
                return lambda message: with_nanoseconds(read(message), message["nanos"])
            case "map":
                return from_entries(part, self.reader)
            case "struct" if defaults := self._declared_defaults(part):
                read_fields = within(part, self.reader) or unchanged
                return lambda message: defaults | read_fields(message)
            case "array" | "struct":
                return within(part, self.reader)
        read = protobuf_value_reader(part)
        return None if read is unchanged else read

    def _declared_defaults(self, struct: DataType) -> dict[str, Any]:
        return {slot.name: value for slot in self._slots_of(struct) if (value := _declared_default(slot)) is not None}

    def _slots_of(self, part: DataType) -> Sequence[Slot]:
        return self._slots.get(part.name or "", ())


def _with_default(field: DataType, slot: Slot) -> DataType:
    value = _declared_default(slot)
    if value is None and field.default is None:
        value = _zero(field, slot)
    return field if value is None else replace(field, default=Default(value))


def _declared_default(slot: Slot) -> Any:
    """Return the option ``default``, except in a ``oneof``, where it would hide which field is set."""
    if slot.default is None or slot.oneof or isinstance(slot.type, Layout):
        return None
    value = scalar_of(slot.default, slot.type)
    return value.decode() if slot.type == "string" else value


def _zero(field: DataType, slot: Slot) -> Any:
    """Return the value of an unset field that does not track presence."""
    if slot.is_repeated:
        return {} if field.kind == "map" else []
    if slot.has_presence or isinstance(slot.type, Layout):
        return None
    if isinstance(slot.type, Enum):
        return slot.type.values[0].name
    # A semantic type, such as Debezium's date, has no zero.
    return None if field.name else ZEROS[slot.type]
