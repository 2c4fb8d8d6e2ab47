"""Which tables the sink has created as copies, and when one has to be rebuilt. The rules are pure.

As in a database, the doc of each column that the sink creates for a copy names the family of the source's type.
"""

from functools import lru_cache
from typing import Final

from msgspec.structs import replace
from pyiceberg.schema import Schema
from pyiceberg.types import ListType, NestedField, StringType

from ottla.connect.connectors.changes.families import comment_for, differ, type_in, type_of
from ottla.connect.connectors.changes.rows import LAYOUTS_MAX
from ottla.connect.connectors.iceberg.schemas import Columns
from ottla.connect.connectors.iceberg.settings import TableOptions
from ottla.formats.types.model import DataType, Field

KEY_FIELDS: Final = "ottla.connect.key-fields"
"""The table property with the fields of the record key from which a table got its identifier fields."""
ID_IS_NOT_KEY: Final = "ottla.connect.id-is-not-key"
"""The table property which says that a row's ID has differed from its record's key, so no erasure finds its rows."""
GENERATION: Final = "ottla.connect.generation"
"""The table property that each rebuild changes."""
_WITHOUT_REBUILD: Final = frozenset({("uuid", "text"), ("text", "uuid"), ("date", "timestamp")})
"""The column is the same for both, or ``retyping`` converts it."""


def may_rebuild(options: TableOptions) -> bool:
    """Return True if the settings leave a table's key and columns to the sink. Branches share their schema."""
    is_managed = options.replaces_rows and options.auto_create and options.evolve
    return is_managed and not options.id_columns and options.branch == "main"


def source_family(column: NestedField, *, is_key: bool = False) -> str | None:
    """Return the family for which the sink has created a column, or None if the column is someone else's."""
    return type_in((column.doc or "").rpartition("\n")[2], is_key=is_key)


def is_own(schema: Schema) -> bool:
    """Return True if the sink has created a table as a copy. Releases up to 0.4 left no sign of that."""
    return any(source_family(column) is not None for column in schema.fields)


def times_as_text(schema: Schema) -> set[str]:
    """Return the columns that the sink has created as text, for times outside a day."""
    names = set()
    for column in schema.fields:
        held = column.field_type.element_type if isinstance(column.field_type, ListType) else column.field_type
        if source_family(column) in ("time", "time[]") and isinstance(held, StringType):
            names.add(column.name)
    return names


@lru_cache(LAYOUTS_MAX)
def with_families(row: DataType, key: tuple[Field, ...] = ()) -> DataType:
    """Return a row's type with the docs for its columns."""
    of_key = {field.name: comment_for(field.type, is_key=True) for field in key}
    fields = []
    for field in row.fields:
        doc = "\n".join(filter(None, (field.type.doc, of_key.get(field.name) or comment_for(field.type))))
        fields.append(replace(field, type=replace(field.type, doc=doc)))
    return replace(row, fields=tuple(fields))


def other_family(columns: Columns, fields: tuple[Field, ...], *, is_key: bool) -> str | None:
    """Return why a table has to be rebuilt for the types of some fields, if it has."""
    existing = columns.by_name(columns.schema.as_struct())
    for field in fields:
        column = existing.get(columns.options.fold(field.name))
        previous = None if column is None else source_family(column, is_key=is_key)
        family = type_of(field.type, is_key=is_key)
        if previous is None or not differ(previous, family):
            continue
        # The source deletes a key when its type changes, which must not remove the new row.
        if is_key or (previous, family) not in _WITHOUT_REBUILD:
            return f"the column {field.name} is for the type {previous}, and a record has {family}"
    return None
