"""The two databases of a comparison, read through their drivers."""

from collections.abc import Callable, Collection, Generator, Iterator, Sequence
from contextlib import contextmanager
from typing import Any, Final, Protocol

from ottla.connect.connectors.databases.model import Column, Database, Dialect
from ottla.connect.verify.control import CannotTell
from ottla.connect.verify.copy.queries import Selection, checksums_query, rows_query
from ottla.services.errors import describe

Rows = Generator[Sequence[Sequence[Any]]]
"""Batches of rows, each of which is its bucket and then its values."""

_FETCH_ROWS: Final = 500
_SESSIONS: Final = {
    # Rows that a policy hides must be an error. A query that waits behind DDL would keep its snapshot.
    "postgres": (
        "SET default_transaction_read_only = on; SET row_security = off",
        "SET statement_timeout = 0; SET lock_timeout = '5s'",
        "SET jit = off",  # Compiling the long expressions of a checksum takes longer than it saves.
    ),
    "mysql": (
        "SET SESSION TRANSACTION READ ONLY",
        "SET lock_wait_timeout = 5, sql_select_limit = 18446744073709551615, sql_big_selects = 1, sql_mode = ''",
    ),
    "sqlite": (),
}


class Side(Protocol):
    """Its methods raise ``CannotTell`` for a fault of one table."""

    dialect: Dialect

    def columns(self, table: Sequence[str]) -> Sequence[Column]:
        """Return none if the table does not exist."""
        ...

    def checksums(self, selection: Selection) -> dict[int, tuple[int, int]]:
        """Return for each bucket the number of its rows, and the sum of their hashes."""
        ...

    def rows(self, selection: Selection, buckets: Collection[int] | None) -> Rows: ...

    def name_of(self, table: Sequence[str]) -> str:
        """Return a table as ``Selection`` has it."""
        ...


class DatabaseSide:
    """Implements ``Side``."""

    def __init__(self, connect: Callable[[], Database]) -> None:
        self._connect = connect
        self._connection: Database | None = self._open()
        self._outage: str | None = None
        """Why connecting again has failed. Each further table would wait as long for the same answer."""
        self.dialect = self._connection.dialect

    def close(self) -> None:
        if self._connection is not None:
            self._connection.close()
            self._connection = None

    def columns(self, table: Sequence[str]) -> Sequence[Column]:
        with self._about_table():
            return self._database.columns(*table)

    def key(self, table: Sequence[str], columns: Sequence[Column]) -> Sequence[str]:
        """Return the first unique key among some columns that cannot be null, or no columns."""
        required = {column.name for column in columns if not column.nullable}
        with self._about_table():
            return next((key for key in self._database.constraints(*table).unique_keys if required.issuperset(key)), ())

    def name_of(self, table: Sequence[str]) -> str:
        name = self._database.quote(*table)
        if self.dialect != "postgres":
            return name
        # A table that inherits from this one has its own copy. The rows of a partitioned table are in its partitions.
        query = f"SELECT 1 FROM pg_class WHERE oid = to_regclass({self._database.literal(name)}) AND relkind = 'r'"  # noqa: S608
        with self._about_table():
            return f"ONLY {name}" if self._database.execute(query) else name

    def checksums(self, selection: Selection) -> dict[int, tuple[int, int]]:
        with self._about_table():
            rows = self._database.execute(checksums_query(selection))
        if any(bucket is None for bucket, _, _ in rows):
            raise CannotTell("a key is too large for a checksum")
        return {bucket: (count, int(total)) for bucket, count, total in rows}

    def rows(self, selection: Selection, buckets: Collection[int] | None) -> Rows:
        with self._about_table():
            yield from self._database.stream(rows_query(selection, buckets), _FETCH_ROWS)

    @property
    def _database(self) -> Database:
        if self._connection is None and self._outage is None:
            try:
                self._connection = self._open()
            except Exception as error:  # Each driver has errors of its own.
                self._outage = describe(error).partition("\n")[0]
        if self._connection is None:
            raise CannotTell(f"the database is unavailable: {self._outage}")
        return self._connection

    def _open(self) -> Database:
        database = self._connect()
        try:
            for statement in _SESSIONS[database.dialect]:
                database.execute(statement)
            if database.dialect == "mysql":
                limits = "SHOW VARIABLES WHERE variable_name IN ('max_execution_time', 'max_statement_time')"
                for limit, _ in database.execute(limits):  # MySQL's, or MariaDB's.
                    database.execute(f"SET {limit} = 0")
        except BaseException:
            database.close()
            raise
        return database

    @contextmanager
    def _about_table(self) -> Iterator[None]:
        """The next table gets a new connection: this one may be lost, or in the middle of a result."""
        database = self._database
        try:
            yield
        except BaseException as error:
            self.close()
            if isinstance(error, Exception) and database.fault(error) is not None:
                raise CannotTell(f"it cannot be read: {error}".partition("\n")[0]) from error
            raise
