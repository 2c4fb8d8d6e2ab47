"""The errors of a database that keep one table from being written, and no other."""

from collections.abc import Iterator
from contextlib import contextmanager

from ottla.connect.connectors.changes.errors import TableError
from ottla.connect.connectors.databases.model import Database


class TableBusyError(Exception):
    """A table cannot be altered now, because a transaction of another client uses it."""


@contextmanager
def about_table(database: Database, table: str, faults: tuple[str, ...] = ("table", "row")) -> Iterator[None]:
    """Raise the driver's errors of these kinds, and ``TableBusyError``, as ``TableError``."""
    try:
        yield
    except TableBusyError as error:
        raise TableError(table, error, is_busy=True) from error
    except Exception as error:
        if database.fault(error) in faults:
            raise TableError(table, error) from error
        raise
