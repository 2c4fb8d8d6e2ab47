"""Tables and columns in the same terms for all databases, and the interface of a connection."""

from collections.abc import Generator, Sequence
from typing import Any, Literal, Protocol

from msgspec import Struct

Dialect = Literal["postgres", "mysql", "sqlite"]
Family = Literal[
    "boolean", "integer", "float", "decimal", "text", "json", "binary", "bit", "date", "time", "timestamp", "instant",
    "interval", "geometry", "other",
]  # fmt: skip
"""Column types that take and give the same values. A ``timestamp`` has no time zone; an ``instant`` has one."""
Fault = Literal["row", "table", "outage"]
"""What an error is about: the data of a row, the definition of a table or its permissions, or the server."""
Row = tuple[Any, ...]


class TableName(Struct, frozen=True):
    """The parts of a table's name, as JDBC drivers report them: the database, the schema if any, and the table."""

    parts: tuple[str, ...]
    kind: str = "TABLE"
    """JDBC's table type."""

    @property
    def short(self) -> str:
        return self.parts[-1]

    @property
    def full(self) -> str:
        return ".".join(self.parts)

    @property
    def spellings(self) -> list[str]:
        """The full name, and the name with fewer and fewer qualifiers."""
        return [".".join(self.parts[start:]) for start in range(len(self.parts))]


class Column(Struct, frozen=True, kw_only=True, cache_hash=True):
    """A column of a table or of a query's result."""

    name: str
    type: str
    """The database's name of the type, without a length; of a domain its base type, of an array its element type."""
    family: Family
    declaration: str = ""
    """The whole type, with its length and other modifiers."""
    is_array: bool = False
    precision: int | None = None
    scale: int | None = None
    length: int | None = None
    """The most characters of a string or bytes of a binary value; None if there is no limit."""
    fraction_digits: int | None = None
    """Of the seconds in a time or a timestamp; None if it has microseconds."""
    is_loose: bool = False
    """Different values can be equal, as 'a' and 'A' are in a case-insensitive collation."""
    nullable: bool = True
    has_required_domain: bool = False
    """Its type is a domain with NOT NULL, whatever ``nullable`` says."""
    has_default: bool = False
    generated: bool = False
    """The database computes it, and rejects a value for it."""
    auto_increment: bool = False
    identity_always: bool = False
    """It can be inserted but not updated."""
    readable: bool = True
    comment: str = ""

    @property
    def takes_null(self) -> bool:
        return self.nullable and not self.has_required_domain

    @property
    def is_required(self) -> bool:
        """Return True if an INSERT needs a value for it."""
        return not (self.takes_null or self.has_default or self.generated or self.auto_increment)


class ForeignKey(Struct, frozen=True, kw_only=True):
    """A foreign key that the database enforces. Tables have the names that ``Constraints.table`` has."""

    name: str
    child: tuple[str, ...]
    columns: tuple[str, ...]
    parent: tuple[str, ...]
    referenced: tuple[str, ...]
    cascades: bool
    """Deleting a parent deletes or changes its children."""


class Constraints(Struct, frozen=True, kw_only=True, cache_hash=True):
    """The constraints that relate a table's rows to other rows."""

    table: tuple[str, ...]
    """The parts of the table's name, the same however the table was named."""
    unique_keys: tuple[tuple[str, ...], ...] = ()
    """The columns of the primary key, and then of each unique index without expressions or a condition."""
    foreign_keys: tuple[ForeignKey, ...] = ()
    """Those from this table, and those to it."""

    @property
    def parents(self) -> list[ForeignKey]:
        return [key for key in self.foreign_keys if key.child == self.table]

    @property
    def children(self) -> list[ForeignKey]:
        return [key for key in self.foreign_keys if key.parent == self.table]


class Table(Struct, frozen=True, cache_hash=True):
    """A destination table."""

    name: str
    """As the connector's settings give it."""
    sql: str
    columns: tuple[Column, ...]
    constraints: Constraints


class Database(Protocol):
    """A connection in autocommit mode, for one thread."""

    dialect: Dialect
    name: str
    """The current database; empty if there is none."""

    def execute(self, statement: str) -> Sequence[Row]:
        """Run a statement without parameters, and return its rows if it has any."""
        ...

    def stream(self, query: str, size: int) -> Generator[Sequence[Row]]:
        """Yield a result of any length in parts of ``size`` rows. Nothing else may be run until the iterator ends."""
        ...

    def quote(self, *parts: str) -> str:
        """Return a possibly qualified name as SQL."""
        ...

    def literal(self, value: Any) -> str:
        """Return a number, a string or bytes as SQL."""
        ...

    def tables(self) -> list[TableName]:
        """Return the tables and views, except for those of the system."""
        ...

    def columns(self, *parts: str) -> tuple[Column, ...]:
        """Return the columns of the table with this possibly qualified name; none if there is no such table."""
        ...

    def constraints(self, *parts: str) -> Constraints:
        """Return the constraints of an existing table."""
        ...

    def result_columns(self, query: str) -> tuple[Column, ...]:
        """Return the columns of a query's result."""
        ...

    def fault(self, error: Exception) -> Fault | None:
        """Return what an error of the driver is about; None for any other exception."""
        ...

    def is_conflict(self, error: Exception) -> bool:
        """Return True if an error is the violation of a foreign key or of a unique index."""
        ...

    def rejected_column(self, error: Exception, columns: Sequence[Column]) -> Column | None:
        """Return the column whose type cannot hold a value, if an error is about that and names it."""
        ...

    def close(self) -> None: ...


def double_quoted(*parts: str) -> str:
    """Return a name in standard SQL's quotes."""
    return ".".join('"' + part.replace('"', '""') + '"' for part in parts)


def find_column(columns: Sequence[Column], name: str) -> Column | None:
    """Return the column with this name, or else the only one whose name differs from it in case alone."""
    exact = [column for column in columns if column.name == name]
    similar = exact or [column for column in columns if column.name.lower() == name.lower()]
    return similar[0] if len(similar) == 1 else None
