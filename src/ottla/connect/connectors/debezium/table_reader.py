"""How `ottla connect verify` reads a source's database. It does not write, lock rows, or use a slot or the binlog."""

from collections.abc import Sequence
from typing import Any, Final, Protocol, runtime_checkable

from msgspec import Struct

from ottla.connect.api import SourceContext, SourceOffset, Values
from ottla.connect.connectors.databases.address import Address
from ottla.connect.connectors.debezium.comparison.shape import NotComparableError
from ottla.connect.connectors.debezium.events import Events
from ottla.connect.connectors.debezium.filters import TableId
from ottla.connect.connectors.debezium.tables import Row, TableSchema

Locator = Sequence[str]
"""The key of a row in the database's notation."""
LOCK_SECONDS: Final = 5
RANGE_BYTES_MAX: Final = 32 << 20
"""Rows beyond this size are dropped from a result, and read again as the next range."""
NO_KEY: Final = "it has no primary key, or message.key.columns lacks a column of it, so its events do not identify rows"


class KeyRange(Struct, frozen=True, kw_only=True):
    """Consecutive rows of a table, as a snapshot reads them."""

    schema: TableSchema
    rows: list[tuple[Row | None, Row]]
    """The key and the value of each."""
    size: int
    """Roughly, in bytes."""
    last_key: Locator | None
    """Where the next range begins. None after the last."""


class Unsettled(Struct, frozen=True, order=True):
    """A cause of differences that passes without a repair."""

    table: TableId
    reason: str


class TableReader(Protocol):
    """A connection with the connector's settings."""

    events: Events
    placeholder: str
    """What events have for a value that the log lacks. It is empty if the log has all."""

    def tables(self) -> list[TableId]:
        """Return the captured tables."""
        ...

    def read(self, table: TableId, after: Locator | None, limit: int) -> KeyRange:
        """Return the next rows, read in a transaction of their own. Raises ``NotComparableError``."""
        ...

    def source(self, table: TableId) -> Row:
        """Return a `source` block for events of a table."""
        ...

    def position(self) -> Any:
        """Return a position in the log that is not before any change that has been read."""
        ...

    def lag(self, offset: SourceOffset, position: Any) -> str | None:
        """Return how far the connector's offset is from a position, or None if it has passed it."""
        ...

    def unsettled(self, offset: SourceOffset) -> set[Unsettled]:
        """Return why topics are expected to differ for now, although the connector is at an offset."""
        ...

    def close(self) -> None: ...


@runtime_checkable
class CaptureConnector(Protocol):
    """A source whose topics are copies of tables."""

    def table_reader(self, config: Values, context: SourceContext) -> TableReader: ...

    def address(self, config: Values) -> Address:
        """Return how to connect as the connector does."""
        ...

    def publication(self, config: Values) -> str | None:
        """Return the name of PostgreSQL's publication, which can leave out rows and columns."""
        ...


class Scan(Protocol):
    """A snapshot's query for a table."""

    schema: TableSchema

    def decode(self, rows: Sequence[Sequence[Any]]) -> list[tuple[Row | None, Row]]: ...

    def key_of(self, values: Sequence[Any], /) -> list[str] | None: ...


def key_range(scan: Scan, values: Sequence[Sequence[Any]], *, size: int, limit: int) -> KeyRange:
    """Decode the result of a query with a limit. Raises ``NotComparableError``."""
    rows = scan.decode(values)
    if len(rows) < len(values):
        raise NotComparableError("it has rows that the connector skips, because it cannot convert a value")
    is_last = len(rows) < limit and size < RANGE_BYTES_MAX
    return KeyRange(schema=scan.schema, rows=rows, size=size, last_key=None if is_last else scan.key_of(values[-1]))
