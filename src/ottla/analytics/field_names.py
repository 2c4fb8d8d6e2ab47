"""The fields that have another name in SQL than in their records, and the way back to their own names.

SQL ignores case, has no empty name, and a table has ``_offset`` and the like: ``id, ID`` are the columns ``id, ID_1``.
"""

from collections.abc import Iterable, Mapping, Sequence
from itertools import count
from typing import Final, Self

import pyarrow as pa
from msgspec import Struct

from ottla.formats.types.model import DataType

RESERVED: Final = ("_key", "_partition", "_offset", "_timestamp", "_headers")
"""The columns that every table has."""


def sql_names(names: Sequence[str], reserved: Iterable[str] = ()) -> list[str]:
    """Return names that differ in more than case, which SQL ignores: ``id, ID_1`` for ``id, ID``."""
    original = {name.lower() for name in names}
    taken = {"", *reserved}
    unique = []
    for name in names:
        chosen = name
        # Arrow's C interface ends a name at a zero byte.
        if name.lower() in taken or "\0" in name:
            for number in count(1):
                chosen = f"{name}_{number}".replace("\0", "")
                if chosen.lower() not in taken and chosen.lower() not in original:
                    break
        taken.add(chosen.lower())
        unique.append(chosen)
    return unique


class FieldNames(Struct, frozen=True, kw_only=True):
    """The names that fields have in records, by those that they have in SQL."""

    columns: Mapping[str, str] = {}
    """All columns of values."""
    structs: Mapping[tuple[str, ...], tuple[str, ...]] = {}
    """All fields of those structs in which any has another name."""

    @classmethod
    def of_topic(cls, key: DataType, rows: Sequence[DataType]) -> Self:
        columns: dict[str, str] = {}
        for row in rows:
            names = [field.name for field in row.fields]
            columns.update(zip(sql_names(names, RESERVED), names, strict=True))
        structs = {}
        for column in (key, *(child for row in rows for child in row.children)):
            for part in column.walk():
                own = tuple(field.name for field in part.fields)
                if (in_sql := tuple(sql_names(own))) != own:
                    structs[in_sql] = own
        return cls(columns=columns, structs=structs)

    @classmethod
    def of_all(cls, tables: Iterable["FieldNames"]) -> Self:
        """Return the names for several tables. A column that stands for different fields keeps its name in SQL."""
        columns: dict[str, str] = {}
        structs: dict[tuple[str, ...], tuple[str, ...]] = {}
        for table in tables:
            for in_sql, own in table.columns.items():
                columns[in_sql] = own if columns.get(in_sql, own) == own else in_sql
            structs.update(table.structs)
        return cls(columns=columns, structs=structs)

    def hidden(self) -> set[tuple[str, str]]:
        """Return the own name and the name in SQL of each field whose own name SQL takes for another's."""
        pairs = {(own, in_sql) for in_sql, own in self.columns.items() if own not in RESERVED}
        for in_sql, own in self.structs.items():
            pairs.update(zip(own, in_sql, strict=True))
        return {(own, in_sql) for own, in_sql in pairs if own != in_sql}

    def of_columns(self, names: Sequence[str]) -> list[str]:
        """Return the names of a result's columns in a copy.

        A field gets its own name before the table's column does: ``_offset_1, _offset`` are ``_offset, __offset``.
        """
        restored = list(names)
        for index, name in enumerate(names):
            own = self.columns.get(name, name)
            if own in RESERVED and own != name and own in restored:
                spare = own
                while spare in restored:
                    spare = f"_{spare}"
                restored[restored.index(own)] = spare
            if own not in restored:
                restored[index] = own
        return restored

    def of_type(self, arrow: pa.DataType) -> pa.DataType:
        """Return a type with the own names of its fields, for ``Array.view``."""
        if pa.types.is_struct(arrow):
            names = tuple(field.name for field in arrow)
            fields = zip(arrow, self.structs.get(names, names), strict=True)
            return pa.struct(field.with_name(name).with_type(self.of_type(field.type)) for field, name in fields)
        if pa.types.is_map(arrow):
            return pa.map_(arrow.key_field, arrow.item_field.with_type(self.of_type(arrow.item_type)))
        if pa.types.is_list(arrow):
            return pa.list_(arrow.value_field.with_type(self.of_type(arrow.value_type)))
        return arrow

    def within(self, values: pa.Array) -> pa.Array:
        """Return an array with the own names of the fields of its structs."""
        return values.view(self.of_type(values.type)) if self.structs else values
