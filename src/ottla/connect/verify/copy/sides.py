"""The two databases of a comparison, read through their drivers."""

from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Any, Final, Protocol

from ottla.connect.connectors.databases.model import Column, Database, Dialect
from ottla.connect.verify.control import CannotTell
from ottla.connect.verify.copy.queries import Selection, checksums_query, rows_query

Rows = Iterator[Sequence[Sequence[Any]]]
"""Batches of rows, each of which is its bucket and then its values."""

_FETCH_ROWS: Final = 500
_SESSIONS: Final = {
    # Rows that a policy hides must be an error. A query that waits behind DDL would keep its snapshot.
    "postgres": (
        "SET default_transaction_read_only = on; SET row_security = off",
        "SET statement_timeout = 0; SET lock_timeout = '5s'",
    ),
    "mysql": (
        "SET SESSION TRANSACTION READ ONLY",
        "SET lock_wait_timeout = 5, sql_select_limit = 18446744073709551615, sql_big_selects = 1, sql_mode = ''",
    ),
    "sqlite": (),
}
_LOCK_TIMEOUTS: Final = ("55P03", 1205)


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

    def __init__(self, database: Database) -> None:
        self.dialect = database.dialect
        self._database = database
        for statement in _SESSIONS[database.dialect]:
            database.execute(statement)
        if database.dialect == "mysql":
            for limit in ("max_execution_time", "max_statement_time"):  # MySQL's, and MariaDB's.
                with suppress(CannotTell), self._about_table():
                    database.execute(f"SET {limit} = 0")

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
        return f"ONLY {name}" if self._database.execute(query) else name

    def checksums(self, selection: Selection) -> dict[int, tuple[int, int]]:
        with self._about_table():
            rows = self._database.execute(checksums_query(selection))
        if any(count != hashed for _, count, hashed, _ in rows):
            raise CannotTell("a row is too large for a checksum")
        return {bucket: (count, int(total)) for bucket, count, _, total in rows}

    def rows(self, selection: Selection, buckets: Collection[int] | None) -> Rows:
        with self._about_table():
            yield from self._database.stream(rows_query(selection, buckets), _FETCH_ROWS)

    @contextmanager
    def _about_table(self) -> Iterator[None]:
        try:
            yield
        except Exception as error:
            code = getattr(error, "sqlstate", None) or next(iter(error.args), None)
            if self._database.fault(error) not in ("table", "row") and code not in _LOCK_TIMEOUTS:
                raise
            raise CannotTell(f"it cannot be read: {error}".partition("\n")[0]) from error
