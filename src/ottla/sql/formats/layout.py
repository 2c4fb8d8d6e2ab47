"""The formats, and what a serde of keys or values is made from."""

from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final

from msgspec import Struct

from ottla.formats.framing import Part
from ottla.formats.types.model import DataType, struct_of
from ottla.sql.plan.relation import Column, Format, Relation

AVRO_NAMESPACE: Final = "io.confluent.ksql.avro_schemas"
Row = Sequence[Any]
Read = Callable[[bytes], Row | None]
Write = Callable[[Row], bytes | None]
OnFraction = Callable[[str], None]
"""Gets a message whenever a number loses its fraction in an integer column, or a key loses digits."""


class Traits(Struct, frozen=True, kw_only=True):
    """What a format can do."""

    wraps: bool = True
    """A single column may be the field of a record."""
    unwraps: bool = True
    """A single column may stand alone."""
    schema_type: str | None = None
    """Of a format whose schemas are in a registry."""


FORMATS: Final[Mapping[str, Traits]] = {
    "NONE": Traits(wraps=False, unwraps=False),
    "KAFKA": Traits(wraps=False),
    "DELIMITED": Traits(wraps=False),
    "JSON": Traits(),
    "JSON_SR": Traits(schema_type="JSON"),
    "AVRO": Traits(schema_type="AVRO"),
    "PROTOBUF": Traits(unwraps=False, schema_type="PROTOBUF"),
    "PROTOBUF_NOSR": Traits(unwraps=False),
}


class Layout(Struct, frozen=True):
    """The key columns or the value columns, with their format."""

    part: Part
    columns: tuple[Column, ...]
    format: Format
    on_fraction: OnFraction | None = None
    """Without it, such a number makes its record unreadable."""

    @property
    def is_unwrapped(self) -> bool:
        """True if there is one column, which is not the field of a record."""
        return len(self.columns) == 1 and unwraps_single(self.format, self.part)

    @property
    def type(self) -> DataType:
        """The type of what is serialized."""
        if self.is_unwrapped:
            return self.columns[0].type
        return struct_of((column.name, column.type) for column in self.columns)

    @property
    def option(self) -> str:
        """The format as a ``WITH`` clause has it, for messages."""
        return f"{self.part.upper()}_FORMAT='{self.format.name}'"


def unwraps_single(serialization: Format, part: Part) -> bool:
    """Return True if a single column stands alone. By default a key does, and a value does not."""
    traits = FORMATS[serialization.name]
    if traits.wraps != traits.unwraps:
        return traits.unwraps
    return part == "key" if serialization.wrap_single is None else not serialization.wrap_single


def uses_registry(serialization: Format) -> bool:
    return FORMATS[serialization.name].schema_type is not None


def registered_layouts(relation: Relation) -> list[Layout]:
    """Return the parts of a relation's records that have a registered schema."""
    return [layout for layout in layouts_of(relation) if uses_registry(layout.format)]


def layouts_of(relation: Relation) -> list[Layout]:
    """Return the parts of a relation's records that have columns."""
    layouts = (
        Layout("key", relation.key_columns, relation.key_format),
        Layout("value", relation.value_columns, relation.value_format),
    )
    return [layout for layout in layouts if layout.columns]
