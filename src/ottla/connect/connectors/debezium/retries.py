"""The tables whose snapshots or backfills have failed, and when each may be tried again."""

import time

from ottla.connect.connectors.debezium.filters import TableId
from ottla.runtime.backoff import Backoff


class Retries:
    def __init__(self) -> None:
        self.reasons: dict[TableId, str] = {}
        """Why the last attempt has failed."""
        self._backoffs: dict[TableId, Backoff] = {}
        self._due_at: dict[TableId, float] = {}

    def record_failure(self, table: TableId, reason: str) -> None:
        backoff = self._backoffs.setdefault(table, Backoff(0.02, 10))
        self._due_at[table] = time.monotonic() + backoff.next_seconds()
        self.reasons[table] = reason

    def record_success(self, table: TableId) -> None:
        for state in (self.reasons, self._backoffs, self._due_at):
            state.pop(table, None)

    def due_at(self, table: TableId) -> float:
        return self._due_at.get(table, 0.0)

    def is_due(self, table: TableId) -> bool:
        return self.due_at(table) <= time.monotonic()
