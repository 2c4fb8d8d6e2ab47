"""Transaction blocks. Nothing is written, so they only scope variables and portals, and remember an error."""

from datetime import UTC, datetime
from enum import Enum
from typing import Final, NamedTuple

from ottla.analytics.postgres.errors import PostgresError, SqlState
from ottla.analytics.postgres.variables import Assignments, Variables

_SAVEPOINTS_MAX: Final = 10_000
_NAME_LENGTH_MAX: Final = 255


class Status(Enum):
    """The indicator of ReadyForQuery."""

    IDLE = b"I"
    OPEN = b"T"
    FAILED = b"E"


class _Savepoint(NamedTuple):
    name: str
    assignments: Assignments


class Transaction:
    """The current transaction of a session. Outside a block, that is everything up to the next ReadyForQuery."""

    def __init__(self, variables: Variables) -> None:
        self.status = Status.IDLE
        self._variables = variables
        self._committed = variables.assignments
        self._savepoints: list[_Savepoint] = []
        self._start: datetime | None = None

    def start(self) -> datetime:
        """Return the time of its BEGIN or of its first query."""
        self._start = self._start or datetime.now(UTC)
        return self._start

    def begin(self) -> None:
        self.start()
        self.status = Status.OPEN

    def end(self, *, commit: bool) -> None:
        if commit:
            kept = self._variables.assignments.session
            self._committed = Assignments(kept, kept)
        self._variables.assignments = self._committed
        self._savepoints.clear()
        self._start = None
        self.status = Status.IDLE

    def fail(self) -> None:
        if self.status is Status.IDLE:
            self.end(commit=False)
        else:
            self.status = Status.FAILED

    def require_block(self, command: str) -> None:
        if self.status is Status.IDLE:
            raise PostgresError(SqlState.NO_ACTIVE_SQL_TRANSACTION, f"{command} can only be used in transaction blocks")

    def save(self, name: str) -> None:
        self.require_block("SAVEPOINT")
        if len(self._savepoints) >= _SAVEPOINTS_MAX or len(name) > _NAME_LENGTH_MAX:
            raise PostgresError(SqlState.PROGRAM_LIMIT_EXCEEDED, "too many savepoints, or too long a name")
        self._savepoints.append(_Savepoint(name, self._variables.assignments))

    def release(self, name: str) -> None:
        del self._savepoints[self._index(name) :]

    def roll_back_to(self, name: str) -> None:
        del self._savepoints[self._index(name) + 1 :]
        self._variables.assignments = self._savepoints[-1].assignments
        self.status = Status.OPEN

    def _index(self, name: str) -> int:
        for index in reversed(range(len(self._savepoints))):
            if self._savepoints[index].name == name:
                return index
        raise PostgresError(SqlState.INVALID_SAVEPOINT_SPECIFICATION, f'savepoint "{name}" does not exist')
