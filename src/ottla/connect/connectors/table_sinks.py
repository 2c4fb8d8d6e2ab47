"""How `ottla connect verify` reaches the sinks that write tables. That for sources is ``debezium/table_reader``."""

from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager
from typing import TYPE_CHECKING, Protocol, runtime_checkable

from msgspec import Struct

from ottla.connect.api import SinkRecord, Values
from ottla.connect.config.allowed_directories import AllowedDirectories
from ottla.connect.connectors.changes.rows import Action, Change
from ottla.connect.connectors.databases.address import Address
from ottla.connect.connectors.databases.model import Database, Table

if TYPE_CHECKING:
    from pyiceberg.catalog import Catalog


class CopiedTable(Struct, frozen=True, kw_only=True):
    """Where a sink has the copy of a table."""

    name: str
    """As the sink's settings give it."""
    parts: Sequence[str]
    """Of the name, as the database stores them."""
    column_of: Callable[[str], str] = str
    """Returns the name of a field's column."""


@runtime_checkable
class CopySink(Protocol):
    """A sink that can keep copies of captured tables. ``text`` is its unparsed configuration."""

    def is_plain_copy(self, config: Values, text: Mapping[str, str]) -> bool:
        """Return True if the settings ask for the rows as they are."""
        ...

    def copies_keyless(self, config: Values) -> bool:
        """Return True if it also copies tables without a key."""
        ...

    def copied_table(
        self, config: Values, text: Mapping[str, str], topic: str, source: Mapping[str, str]
    ) -> CopiedTable:
        """Return where a plain copy has the table whose events have this `source` block."""
        ...


class TableWriter(Protocol):
    """Writes as the sink's task does, but creates and alters no table."""

    needs_keys: bool
    """The sink skips records without a key."""
    deletes: bool
    placeholder: str
    """What events have for a value that has not changed."""

    def read(self, record: SinkRecord) -> Change | None:
        """Return a record's change, or None if it asks for none. Raises ``ValueError`` for a bad record."""
        ...

    def table(self, name: str) -> Table:
        """Raises ``TableError``."""
        ...

    def write(self, changes: Sequence[Change], reject: Callable[[SinkRecord, Exception], None]) -> None:
        """Raises ``TableError`` and the driver's errors."""
        ...


@runtime_checkable
class DatabaseSink(Protocol):
    """A sink that writes with SQL."""

    def address(self, config: Values) -> Address: ...

    def insert_mode(self, config: Values) -> Action: ...

    def writer(self, config: Values, database: Database, partition_counts: Mapping[str, int]) -> TableWriter: ...


@runtime_checkable
class CatalogSink(Protocol):
    """A sink that writes to the tables of an Iceberg catalog."""

    def catalog(self, config: Values, directories: AllowedDirectories) -> "AbstractContextManager[Catalog]": ...
