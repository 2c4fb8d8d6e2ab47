"""How the copy of a table follows a change of the source's key or column types. The rules are pure.

The sink keeps in the comment of each column that it creates for change events which family of types the source's column
has. That shows a later change even where one column type serves several families, and it shows whose table it is.

| change | the sink's own table | any other table |
|---|---|---|
| a wider type of the same family | altered when a value needs it (`fitting`) | the same |
| a family that holds all values, as text does for numbers | altered | altered unless a user has chosen the type |
| that family, if the topic began with it | rebuilt | the same as above |
| any other family | rebuilt | it waits for its owner, unless the column is text |
| other key columns, or a key of another family | rebuilt | it waits for its owner |
| a key in another notation, such as another scale | rebuilt | as for a wider type |

Users and releases up to 0.4 leave no comments. A user may want a column of another family than its field has, so there
only the topic's first record shows that the source has changed.
"""

from collections.abc import Callable, Sequence
from typing import Final

from msgspec import Struct

from ottla.connect.api import DataType, Field
from ottla.connect.connectors.changes.errors import SNAPSHOT_REMEDY
from ottla.connect.connectors.changes.families import differ, family_of, type_in, type_of
from ottla.connect.connectors.changes.rows import Layout
from ottla.connect.connectors.databases.model import Column, Dialect, Table, find_column
from ottla.connect.connectors.jdbc.sink.column_types import column_type, new_column

_LOSSLESS: Final = frozenset(
    {
        *((family, "text") for family in ("number", "uuid", "json", "jsontext")),
        ("json", "jsontext"),
        ("date", "timestamp"),
    }
)
_NUMBERS: Final = frozenset({"integer", "decimal", "float"})
_TEMPORAL: Final = frozenset({"date", "time", "timestamp", "instant"})
_UUID_LENGTH: Final = 36


class Retype(Struct, frozen=True, kw_only=True):
    """A column gets the type of a field, which holds all of its values."""

    column: Column
    field: Field
    reason: str


class Rebuild(Struct, frozen=True):
    """The table has to be rebuilt."""

    reason: str


class Wait(Struct, frozen=True):
    """The table's owner has to change it. The reason has the remedy."""

    reason: str


def source_family(column: Column) -> str | None:
    """Return the family for which the sink has created a column, or None if the column is someone else's."""
    return type_in(column.comment, is_key=False)


def key_columns(table: Table) -> list[Column]:
    """Return the columns of a table's primary key."""
    names = table.constraints.unique_keys[0] if table.constraints.unique_keys else ()
    return [column for name in names if (column := find_column(table.columns, name)) is not None]


def is_own(table: Table) -> bool:
    """Return True if the sink has created a table for change events. Releases up to 0.4 left no sign of that."""
    return all(source_family(column) is not None for column in key_columns(table) or table.columns)


def decide(
    table: Table, layout: Layout, matches: Sequence[Column | None], *, is_merged: bool
) -> Retype | Rebuild | None:
    """Return what a table needs before it takes change events. ``matches`` has the column of each field, if any.

    A table ``is_merged`` if several topics fill it. Their types may differ permanently, so none decides.
    """
    may_rebuild = is_own(table)
    if may_rebuild and layout.key_size and not _has_key(table, matches[: layout.key_size]):
        old = ", ".join(column.name for column in key_columns(table))
        new = ", ".join(field.name for field in layout.fields[: layout.key_size])
        return Rebuild(f"its key is ({old}), and a record has the key ({new})")
    retype = None
    for index, (field, column) in enumerate(zip(layout.fields, matches, strict=True)):
        is_key = index < layout.key_size
        previous = None if column is None else type_in(column.comment, is_key=is_key)
        family = type_of(field.type, is_key=is_key)
        if column is None or previous is None or not differ(previous, family):
            continue
        reason = f"the column {column.name} is for the type {previous}, and a record has {family}"
        # The source deletes the key 1 when it becomes '1', which must not remove the new row.
        if (previous, family) in _LOSSLESS and not is_key:
            retype = retype or Retype(column=column, field=field, reason=reason)
        elif may_rebuild and not is_merged:
            return Rebuild(reason)
    return retype


def confirm_retype(retype: Retype, first: Layout | None) -> Retype | Rebuild:
    """Return a rebuild if the topic's first row has the new family, because the record may then be an old one.

    Partitions have no order. Only a rebuild finds out which type is the newest.
    """
    earlier = {field.name: family_of(field.type) for field in (first.fields if first else ())}
    return Rebuild(retype.reason) if earlier.get(retype.field.name) == family_of(retype.field.type) else retype


def decide_foreign(
    table: Table,
    layout: Layout,
    matches: Sequence[Column | None],
    dialect: Dialect,
    first_layout: Callable[[], Layout | None],
) -> Retype | Wait | None:
    """Return what else a table needs that the sink may not rebuild.

    ``first_layout`` reads that of the topic's first row. It returns None if the records of the table's rows are gone.
    """
    for index, (field, column) in enumerate(zip(layout.fields, matches, strict=True)):
        is_key = index < layout.key_size
        if column is None or _suits(column, field.type, dialect, is_key=is_key):
            continue
        family = family_of(field.type)
        previous = source_family(column) or _first_family(table, column, field, first_layout())
        if previous is None or not differ(previous, family):
            continue
        reason = f"the column {column.name} is for the type {previous}, and a record has {family}"
        if (previous, family) in _LOSSLESS and not is_key and may_leave_family(table, column):
            return Retype(column=column, field=field, reason=reason)
        remedy = "rename the table, and the sink builds a new one from the topic"
        if not is_key:
            remedy += f"; or give the column the type {column_type(field.type, dialect, is_key=False)}"
            remedy += f" and {SNAPSHOT_REMEDY}"
        return Wait(f"{reason}: {remedy}")
    return None


def fallback_type(column: Column, dialect: Dialect, *, is_key: bool) -> str | None:
    """Return a type that holds a column's values and one that the database has rejected, if there is such a type."""
    if column.is_array or column.family in ("text", "binary", "bit", "geometry"):
        return None
    if is_key:
        # The database's text for any other key may differ from that of later records.
        return column_type(DataType("string"), dialect, is_key=True) if column.family == "integer" else None
    if dialect == "postgres" and column.type in ("jsonb", "time"):
        # Only JSON holds \u0000, and only INTERVAL holds MySQL's times of up to 838 hours.
        return "JSON" if column.type == "jsonb" else "INTERVAL"
    if dialect == "mysql" and column.type == "float":
        return "DOUBLE"  # The text of a FLOAT has only six digits.
    return column_type(DataType("string"), dialect, is_key=False)


def may_leave_family(table: Table, column: Column) -> bool:
    """Return True if the sink may give a column a type of another family, because no user has chosen its type.

    A table of a release up to 0.4 has no comments. It is known by having nothing that the sink would not create.
    """
    if source_family(column) is not None:
        return True
    if any(source_family(other) is not None for other in key_columns(table)):
        return False
    constraints = table.constraints
    if (
        constraints.foreign_keys
        or len(constraints.unique_keys) > 1
        or (column.family == "other" and column.type != "uuid")
    ):
        return False
    others = [other for other in table.columns if other not in key_columns(table)]
    return not any(
        other.generated or other.auto_increment or other.length not in (None, _UUID_LENGTH) for other in others
    )


def _suits(column: Column, field: DataType, dialect: Dialect, *, is_key: bool) -> bool:
    """Return True if a column has about the type that the sink would give it, or is text, which holds any value."""
    if field.kind == "any" or (column.family == "text" and not is_key):
        return True
    created = new_column(column.name, column_type(field, dialect, is_key=is_key))
    families = {column.family, created.family}
    return column.type == created.type or len(families) == 1 or families <= _NUMBERS


def _first_family(table: Table, column: Column, field: Field, first: Layout | None) -> str | None:
    """Return the family that a field had at first, if anything shows it."""
    earlier = [] if first is None else [other for other in first.fields if other.name == field.name]
    if earlier:
        return family_of(earlier[0].type)
    # No value check would notice a number that is taken for milliseconds.
    is_misread = column.family in _TEMPORAL and family_of(field.type) == "number"
    return column.type if is_misread and may_leave_family(table, column) else None


def _has_key(table: Table, key: Sequence[Column | None]) -> bool:
    names = {None if column is None else column.name for column in key}
    return any(names == set(unique_key) for unique_key in table.constraints.unique_keys)
