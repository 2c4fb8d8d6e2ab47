"""What a source reads: a table, a view, or the result of the configured query."""

from typing import Final

from msgspec import Struct

from ottla.connect.api import SourcePartition
from ottla.connect.connectors.databases.model import Column, Database, TableName

_PROTOCOL: Final = "1"
"""Confluent's version of the source partition."""
_ALIAS: Final = "result"


class Relation(Struct, frozen=True):
    """A table, or else a query."""

    table: TableName | None = None
    query: str = ""

    @property
    def label(self) -> str:
        """Its name in messages."""
        return "the query" if self.table is None else f"table {self.table.short}"

    @property
    def partitions(self) -> list[SourcePartition]:
        """The source partitions under which an offset may be stored, the current form first."""
        if self.table is None:
            return [{"query": "query"}]
        # Older drivers of Java leave the database out of the name; the oldest connectors had the table alone.
        current = [{"protocol": _PROTOCOL, "table": name} for name in self.table.spellings[:2]]
        return [*current, {"table": self.table.short}]

    def sql(self, database: Database) -> str:
        """Return it as an item of a FROM clause."""
        return f"({self.query}\n) AS {_ALIAS}" if self.table is None else database.quote(*self.table.parts[-2:])

    def column_sql(self, database: Database, column: Column) -> str:
        """Return a column's qualified name. SQLite would take the unqualified name of a dropped one for a string."""
        return database.quote(_ALIAS if self.table is None else self.table.short, column.name)

    def columns(self, database: Database) -> tuple[Column, ...]:
        """Return the columns as they are now. Raises ``LookupError`` if they cannot be the fields of a record."""
        if self.table is None:
            columns = database.result_columns(self.query)
            if len({column.name for column in columns}) < len(columns):
                raise LookupError("two of its columns have the same name: give one of them an alias")
            return columns
        columns = database.columns(*self.table.parts[-2:])
        if not columns:
            raise LookupError("it does not exist")
        # With no permitted column at all, the database's own error is the clearest.
        return tuple(column for column in columns if column.readable) or columns
