"""How far a table of PostgreSQL can be read without missing a row that commits late.

Rows get their numbers before they are committed, so a row with a lower number may appear after one with a higher. A
transaction locks the table before it takes a number. So rows are read up to the highest number that was there at some
moment, as soon as all transactions that were writing to the table then have ended. The same goes for a time.
"""

from collections.abc import Callable
from typing import Final

from ottla.connect.connectors.databases.model import Database

_WRITERS: Final = """
SELECT virtualtransaction FROM pg_locks WHERE mode = 'RowExclusiveLock' AND granted AND (database, relation) IN (
  SELECT database, relation FROM pg_locks JOIN pg_class ON oid = relation
  WHERE pid = pg_backend_pid() AND relkind IN ('r', 'p') AND relnamespace <> 'pg_catalog'::regnamespace)
"""


def open_writers(database: Database, relation: str) -> frozenset[str]:
    """Return the transactions that have written, or may write, to the tables behind a relation.

    Planning a query locks all of them: partitions, children, and the tables of views and subqueries.
    """
    database.execute("BEGIN")
    try:
        database.execute(f"EXPLAIN SELECT FROM {relation}")
        return frozenset(transaction for (transaction,) in database.execute(_WRITERS))
    finally:
        database.execute("ROLLBACK")


class Frontier:
    """The position up to which no more rows can appear."""

    def __init__(self) -> None:
        self.writers: frozenset[str] = frozenset()
        """Open transactions that may still add rows up to ``_next``."""
        self._safe: int | None = None
        self._next: int | None = None

    def advance(self, after: int, highest: Callable[[], int | None], writers: Callable[[], frozenset[str]]) -> int:
        """Return the position up to which rows can be read, or ``after``. ``highest`` is called before ``writers``."""
        if self._safe is not None and after < self._safe:
            return self._safe
        if self._next is None:
            self._next = highest()
            if self._next is None:
                return after
            self.writers = writers()
        else:
            self.writers &= writers()
        if self.writers:
            return after
        self._safe, self._next = self._next, None
        return self._safe

    def exhausted(self) -> None:
        """Note that all rows up to the safe position are read. The row at that position may have been deleted."""
        self._safe = None
