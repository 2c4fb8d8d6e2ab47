"""Prepared statements, portals and their unread rows, within one limit of memory for a session."""

from collections import deque
from collections.abc import Callable, Iterable, Sequence
from typing import Final, Protocol

import pyarrow as pa
from msgspec import Struct

from ottla.analytics.postgres.errors import PostgresError, SqlState, for_client
from ottla.analytics.postgres.settings import HELD_BYTES_MAX
from ottla.analytics.postgres.statements.commands import Command
from ottla.analytics.postgres.values.arguments import Argument
from ottla.analytics.postgres.values.types import Field, PgType

_ENTRY_BYTES: Final = 1024
"""An estimate for the objects of a statement or a portal, without its message."""


class Rows:
    """A result that is computed as it is taken. After an error it keeps raising, so it never seems complete."""

    def __init__(
        self,
        fields: list[Field],
        batches: Iterable[pa.RecordBatch],
        *,
        new_warnings: Callable[[], list[str]] = list,
        close: Callable[[], None] = lambda: None,
    ) -> None:
        self.fields = fields
        self.new_warnings = new_warnings
        self.held_bytes = 0
        self._batches = iter(batches)
        self._close = close
        self._ready: deque[pa.RecordBatch] = deque()
        self._error: PostgresError | None = None

    def take(self, count_max: int) -> pa.RecordBatch | None:
        """Return the next rows, or None at the end."""
        if self._error is not None:
            raise self._error
        batch = self._ready.popleft() if self._ready else next(self._batches, None)
        if batch is None:
            self.close()
            return None
        if len(batch) > count_max:
            self._ready.appendleft(batch.slice(count_max))
        return batch.slice(0, count_max)

    def hold(self, bytes_max: int, if_too_large: str) -> None:
        """Read the remaining rows into memory, to free the connection. A failure is raised by the next ``take``."""
        try:
            self.held_bytes = sum(batch.nbytes for batch in self._ready)
            while self.held_bytes <= bytes_max:
                batch = next(self._batches, None)
                if batch is None:
                    return
                self._ready.append(batch)
                self.held_bytes += batch.nbytes
        except Exception as error:
            self.fail(for_client(error))
        else:
            self.fail(PostgresError(SqlState.OUT_OF_MEMORY, if_too_large))

    def fail(self, error: PostgresError) -> None:
        self._error = error
        self.close()

    def close(self) -> None:
        self._close()
        self._batches = iter(())
        self._ready.clear()
        self.held_bytes = 0


class Backend(Protocol):
    """Answers queries: the topics or the catalog."""

    def describe(self, text: str, arguments: Sequence[Argument] = ()) -> list[Field]: ...

    def run(self, text: str, arguments: Sequence[Argument]) -> Rows: ...


class Select(Struct, frozen=True):
    """A checked query, and where it runs."""

    text: str
    backend: Backend


class Prepared(Struct, kw_only=True):
    """A parsed statement. DECLARE and COPY have a command and a query, and an empty statement has neither."""

    command: Command | None = None
    select: Select | None = None
    parameter_types: list[PgType] = []
    described: list[Field] | None = None
    """The columns that the client was last told, by which it decodes rows."""
    size: int = 0


class Portal(Struct, kw_only=True):
    """A statement with its arguments. A cursor is a portal too."""

    statement: Prepared
    arguments: list[Argument] = []
    format_codes: list[int] = []
    rows: Rows | None = None
    is_described: bool = False
    size: int = 0

    @property
    def held_bytes(self) -> int:
        return self.size + self.statement.size + (self.rows.held_bytes if self.rows else 0)

    def close(self) -> None:
        if self.rows is not None:
            self.rows.close()


class Namespace:
    """The statements and portals of a session. The empty name is replaced by its next use."""

    def __init__(self) -> None:
        self._statements: dict[str, Prepared] = {}
        self._portals: dict[str, Portal] = {}

    def free_bytes(self) -> int:
        sizes = [statement.size for statement in self._statements.values()]
        sizes += [portal.held_bytes for portal in self._portals.values()]
        return max(HELD_BYTES_MAX - sum(sizes) - _ENTRY_BYTES * len(sizes), 0)

    def statements(self) -> dict[str, Prepared]:
        return self._statements.copy()

    def statement(self, name: str) -> Prepared:
        if name not in self._statements:
            raise PostgresError(SqlState.INVALID_SQL_STATEMENT_NAME, f'prepared statement "{name}" does not exist')
        return self._statements[name]

    def portal(self, name: str) -> Portal:
        if name not in self._portals:
            raise PostgresError(SqlState.INVALID_CURSOR_NAME, f'cursor "{name}" does not exist')
        return self._portals[name]

    def add_statement(self, name: str, statement: Prepared) -> None:
        if name:
            if name in self._statements:
                raise PostgresError(
                    SqlState.DUPLICATE_PREPARED_STATEMENT, f'prepared statement "{name}" already exists'
                )
            self._require(statement.size)
        self._statements[name] = statement

    def add_portal(self, name: str, portal: Portal) -> None:
        if name:
            if name in self._portals:
                raise PostgresError(SqlState.DUPLICATE_CURSOR, f'cursor "{name}" already exists')
            self._require(portal.held_bytes)
        self.close_portal(name)
        self._portals[name] = portal

    def close_statement(self, name: str) -> None:
        self._statements.pop(name, None)

    def close_statements(self) -> None:
        self._statements.clear()

    def close_portal(self, name: str) -> None:
        if portal := self._portals.pop(name, None):
            portal.close()

    def close_portals(self) -> None:
        for name in list(self._portals):
            self.close_portal(name)

    def _require(self, size: int) -> None:
        if size > self.free_bytes():
            raise PostgresError(SqlState.OUT_OF_MEMORY, "the session has too many prepared statements and cursors")
