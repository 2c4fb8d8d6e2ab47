"""What a verification needs of a source's database. Nothing here writes, locks rows, or uses a slot or the binlog."""

from collections.abc import Callable, Sequence
from typing import Any, Final, Protocol

from msgspec import Struct

from ottla.connect.api import SourceOffset
from ottla.connect.connectors.debezium.events import Events
from ottla.connect.connectors.debezium.filters import TableId
from ottla.connect.connectors.debezium.tables import Row, TableSchema
from ottla.connect.verify.control import CannotTell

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
    locator: Callable[[int], Locator]
    """Returns the key of the row with an index."""
    size: int
    """Roughly, in bytes."""
    is_last: bool


class Unsettled(Struct, frozen=True, order=True):
    """A cause of differences that passes without a repair."""

    table: TableId
    reason: str


class SourceDatabase(Protocol):
    """A connection with the connector's settings."""

    events: Events

    def tables(self) -> list[TableId]:
        """Return the captured tables."""
        ...

    def read(self, table: TableId, after: Locator | None, limit: int) -> KeyRange:
        """Return the next rows, read in a transaction of their own. Raises ``CannotTell``."""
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

    def condition(self, table: TableId, rows: Sequence[Locator]) -> str:
        """Return the SQL that selects some rows."""
        ...

    def close(self) -> None: ...


class Scan(Protocol):
    """A snapshot's query for a table."""

    schema: TableSchema

    def decode(self, rows: Sequence[Sequence[Any]]) -> list[tuple[Row | None, Row]]: ...

    def key_of(self, values: Sequence[Any], /) -> list[str] | None: ...


def key_range(scan: Scan, values: Sequence[Sequence[Any]], *, size: int, limit: int) -> KeyRange:
    """Decode the result of a query with a limit. Raises ``CannotTell``."""
    rows = scan.decode(values)
    if len(rows) < len(values):
        raise CannotTell("it has rows that the connector skips, because it cannot convert a value")
    return KeyRange(
        schema=scan.schema,
        rows=rows,
        locator=lambda index: scan.key_of(values[index]) or (),
        size=size,
        is_last=len(rows) < limit and size < RANGE_BYTES_MAX,
    )
