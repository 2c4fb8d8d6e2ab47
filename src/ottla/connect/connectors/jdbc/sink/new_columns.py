"""The definitions of new columns: their types, NOT NULL, and the defaults that existing rows get."""

from collections.abc import Sequence
from decimal import Decimal
from functools import cached_property
from typing import Any, Final

from ottla.connect.api import DataType, Field
from ottla.connect.connectors.changes.rows import Change, Layout
from ottla.connect.connectors.databases.model import Database
from ottla.connect.connectors.jdbc.sink.column_types import column_type, inferred_type, new_column
from ottla.connect.connectors.jdbc.sink.encoding.encoders import ENCODING_ERRORS, Encoders
from ottla.connect.connectors.jdbc.sink.options import Options

_MYSQL_NAME_LENGTH: Final = 64
_STAND_INS: Final = ("{}", "00000000-0000-0000-0000-000000000000")
_EPOCH_PREFIXES: Final = ("1970-01-01", "00:00:00", "P0Y0M0DT0H0M0S")


class NewColumns:
    """Defines the columns that one database lacks."""

    def __init__(self, database: Database, options: Options) -> None:
        self._database = database
        self._options = options
        self._encoders = Encoders(database.dialect, options.zone)

    def definition(self, layout: Layout, index: int, changes: Sequence[Change], *, is_added: bool) -> str | None:
        """Return the definition of a field's column, given all writes to its table in a batch.

        A field without a schema has none until it first has a value.
        """
        field, dialect = layout.fields[index], self._database.dialect
        is_key = index < layout.key_size
        values = [change.values[index] for change in changes if change.layout is layout]
        if field.type.kind == "any":
            sample = next((value for value in values if value is not None), None)
            if sample is None or not _is_portable_name(field.name):
                return None
            return self._collated(inferred_type(field.type, sample, dialect, is_key=is_key))
        declaration = column_type(field.type, dialect, is_key=is_key, postgis_schema=self._options.postgis_schema)
        definition = self._collated(declaration)
        layouts = {change.layout for change in changes}
        # Existing rows have no value for a new column, nor have the rows of other layouts.
        if not (is_added or len(layouts) > 1 or field.type.optional):
            definition += " NOT NULL"
        if layout.is_captured and not _is_default_of_old_rows(field, layouts, values, is_added=is_added):
            return definition
        return definition + self._default(field.type, declaration)

    def _default(self, field: DataType, declaration: str) -> str:
        if field.default is None or field.default.value is None:
            return ""
        encode = self._encoders.of(field, new_column("", declaration))
        try:
            value = field.default.value if encode is None else encode(field.default.value)
            literal = self._database.literal(value)
        except ENCODING_ERRORS:
            return ""  # No row can have this value either.
        # MySQL takes the default of a large object only as an expression.
        is_expression = self._database.dialect == "mysql" and declaration.startswith(("LONG", "JSON"))
        return f" DEFAULT ({literal})" if is_expression else f" DEFAULT {literal}"

    def _collated(self, declaration: str) -> str:
        is_mysql_key = self._database.dialect == "mysql" and declaration.startswith("VARCHAR")
        return f"{declaration} COLLATE {self._exact_collation}" if is_mysql_key else declaration

    @cached_property
    def _exact_collation(self) -> str:
        """Most of MySQL's collations ignore case, and utf8mb4_bin still ignores trailing spaces."""
        found = self._database.execute("SHOW COLLATION WHERE collation IN ('utf8mb4_0900_bin', 'utf8mb4_nopad_bin')")
        return str(found[0][0]) if found else "utf8mb4_bin"


def _is_default_of_old_rows(field: Field, layouts: set[Layout], values: list[Any], *, is_added: bool) -> bool:
    """Return True if the source's rows from before a column was added probably have the default in its schema."""
    if field.type.default is None:
        return False
    # A nullable column may have got its default after it was added, and then the old rows have NULL.
    versions = {other.type.default for layout in layouts for other in layout.fields if other.name == field.name}
    is_lacking = any(field.name not in (other.name for other in layout.fields) for layout in layouts)
    if len(versions) > 1 or (field.type.optional and not (is_added or is_lacking)):
        return False
    # For a sequence or an expression, Debezium gives the zero of the type. Only a row that has it shows it to be real.
    default = field.type.default.value
    return default in values or not _is_zero(default)


def _is_zero(value: Any) -> bool:
    if isinstance(value, bytes):
        return not any(value)
    if isinstance(value, int | float | Decimal):
        return not value
    text = str(value)
    return text in _STAND_INS or text.startswith(_EPOCH_PREFIXES) or not text.strip("0.")


def _is_portable_name(name: str) -> bool:
    """Return True if every database accepts a column of this name."""
    return (
        0 < len(name) <= _MYSQL_NAME_LENGTH and name.isprintable() and name == name.rstrip() and max(name) <= "\uffff"
    )
