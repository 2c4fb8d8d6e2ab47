"""Looks at a few rows of a table, where the catalogs cannot tell whether DDL has changed any."""

from typing import Final

import psycopg

from ottla.connect.connectors.postgres.connection import TABLE_ERRORS, Connection
from ottla.connect.connectors.postgres.tracking.fingerprint import InspectedTable

_SAMPLE_ROWS: Final = 1000
_XID_RANGE: Final = 1 << 32


class TableLockedError(Exception):
    """DDL is in progress. The question has to be asked again later."""


class SampledRows:
    """Implements ``fingerprint.Rows``. If a table cannot be read, the answer is the one that causes a backfill.

    ``horizon`` is that of the last inspection that saw the old storage. ``truncation`` is the transaction of the last
    TRUNCATE in the stream.
    """

    def __init__(self, connection: Connection, table: InspectedTable, horizon: int, truncation: int | None) -> None:
        self._connection = connection
        self._table = table
        self._horizon = horizon
        self._truncation = truncation

    def is_empty(self, oid: int) -> bool:
        return self._sample(oid) == []

    def is_rewritten(self, oid: int) -> bool:
        """VACUUM FULL, CLUSTER and SET TABLESPACE keep the `xmin` of rows, whereas ALTER TABLE gives all a new one.

        So one row from before the horizon proves that neither that nor TRUNCATE has happened.
        """
        if self._table.storage_writers[oid] == self._truncation:
            return False
        writers = self._sample(oid) or []
        # A row has only the lower 32 bits of its transaction's ID.
        since_horizon = self._connection.value("SELECT txid_snapshot_xmax(txid_current_snapshot())") - self._horizon
        return all((writer - self._horizon) % _XID_RANGE < since_horizon for writer in writers)

    def _sample(self, oid: int) -> list[int] | None:
        """Return the transactions that wrote some rows, or None if they cannot be read."""
        connection = self._connection
        try:
            with connection.transaction():
                connection.query("SET LOCAL lock_timeout = '20ms'")
                name = connection.value(f"SELECT {oid}::oid::regclass::text")
                only = "ONLY" if self._table.fingerprint.parts[oid].storage else ""
                rows = connection.query(f"SELECT xmin::text::bigint FROM {only} {name} LIMIT {_SAMPLE_ROWS}")
        except psycopg.errors.LockNotAvailable as error:
            raise TableLockedError from error
        except TABLE_ERRORS:
            return None
        return [writer for (writer,) in rows]
