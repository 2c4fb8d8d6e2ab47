"""Transactions on a sink's connection, and attempts to write within them that can be undone."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager

from ottla.connect.api import SinkRecord
from ottla.connect.connectors.databases.model import Database
from ottla.connect.connectors.jdbc.sink.batches import Batch
from ottla.connect.connectors.jdbc.sink.errors import about_table
from ottla.connect.connectors.jdbc.sink.writers import MissingRowError, writer_for

Reject = Callable[[SinkRecord, Exception], None]


class Transactions:
    """Writes batches through one connection."""

    def __init__(self, database: Database, before_commit: Callable[[Database], None] | None = None) -> None:
        """``before_commit`` can raise an error to roll a transaction back."""
        self.database = database
        self._before_commit = before_commit
        self.writer = writer_for(database)

    @contextmanager
    def transaction(self) -> Iterator[None]:
        self.writer.begin()
        try:
            yield
            if self._before_commit is not None:
                self._before_commit(self.database)
        except Exception as error:
            if self.database.fault(error) != "outage":
                self.database.execute("ROLLBACK")
            raise
        self.database.execute("COMMIT")

    def attempt(
        self, batches: Iterable[Batch], *, deletes: Sequence[Batch] = (), writes: Sequence[Batch] = ()
    ) -> Exception | None:
        """Write batches in their order, and then ``deletes`` and ``writes`` together.

        Returns the error for which the database has rejected a row and undone the others. Raises ``TableError``.
        """
        database, rejection = self.database, None
        database.execute("SAVEPOINT attempt")
        try:
            for statement, values in batches:
                with about_table(database, statement.table.name, ("table",)):
                    self.writer.write(statement, values)
            if deletes or writes:
                self.writer.write_together(deletes, writes)
            self.writer.check_constraints()
        except Exception as error:
            if not isinstance(error, ValueError | OverflowError) and database.fault(error) != "row":
                raise
            database.execute("ROLLBACK TO SAVEPOINT attempt")
            rejection = error
        database.execute("RELEASE SAVEPOINT attempt")
        return rejection

    def is_conflict(self, error: Exception) -> bool:
        """Return True if a rejection is due to other rows, so that it can end when they change."""
        return isinstance(error, MissingRowError) or self.database.is_conflict(error)
