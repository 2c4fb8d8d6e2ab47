"""XA transactions. Their rows are logged at XA PREPARE, but no snapshot sees them before XA COMMIT, which has no rows.

A chunk would overwrite the events of a prepared transaction with older rows, and a sweep would delete its inserts. So
a snapshot waits for the transactions that are older than it, and leaves out the keys of the later ones, whose events
are after its mark. Thus it ends even if some transaction is always prepared.
"""

import struct
from typing import Any, Final

import msgspec
from msgspec import Struct

from ottla.connect.api import SourceOffset
from ottla.connect.connectors.debezium.filters import TableId
from ottla.connect.connectors.debezium.incremental import UnreadableTableError
from ottla.connect.connectors.debezium.snapshot_queue import Backfill, SnapshotQueue
from ottla.connect.connectors.debezium.tables import Row

KEYS_MAX: Final = 10_000
"""Of one table in one transaction. A snapshot waits for a larger one."""
_PREPARE: Final = struct.Struct("<?III")


class Writes(Struct):
    """What a transaction has changed in one table."""

    keys: set[str] | None = None
    """None if they are not known, or their events may be older than the table's snapshot."""
    backfill: Backfill | None = None
    """The one that was under way."""

    def add(self, key: Row | None) -> None:
        if self.keys is not None:
            self.keys.add(repr(key))
            if len(self.keys) > KEYS_MAX:
                self.keys = None


class PreparedTransactions:
    """Those that the stream has seen prepared and not ended. Their tables are part of its offset."""

    def __init__(self, queue: SnapshotQueue) -> None:
        self._queue = queue
        self._transactions: dict[str, dict[TableId, Writes]] = {}

    def begin_writes(self, table: TableId) -> Writes:
        """Call it before a transaction's first row of a table."""
        backfill = self._queue.backfills.get(table)
        is_being_read = table in self._queue.pending and (backfill is None or not backfill.needs_mark)
        return Writes(set(), backfill) if is_being_read else Writes()

    def add(self, xid: str, writes: dict[TableId, Writes]) -> None:
        self._transactions[xid] = writes

    def end(self, xid: str) -> list[TableId] | None:
        """Return the tables of a transaction, or None if it was prepared before the stream began."""
        writes = self._transactions.pop(xid, None)
        return None if writes is None else list(writes)

    def has_changed(self, table: TableId) -> bool:
        return any(table in writes for writes in self._transactions.values())

    def superseded_keys(self, table: TableId) -> set[str]:
        """Return the `repr` of each key that a chunk must leave out. Raises ``UnreadableTableError`` to wait."""
        keys: set[str] = set()
        for xid, by_table in self._transactions.items():
            if (writes := by_table.get(table)) is None:
                continue
            if writes.keys is None or writes.backfill is not self._queue.backfills.get(table):
                raise UnreadableTableError(f"the XA transaction {xid} is prepared: commit it or roll it back")
            keys |= writes.keys
        return keys

    def offset(self) -> dict[str, Any]:
        """Return the transactions as fields of an offset."""
        if not self._transactions:
            return {}
        tables = {xid: list(writes) for xid, writes in self._transactions.items()}
        return {"prepared": msgspec.json.encode(tables).decode()}

    def restore(self, offset: SourceOffset) -> None:
        stored = msgspec.json.decode(offset.get("prepared", "{}"), type=dict[str, list[TableId]])
        self._transactions = {xid: {table: Writes() for table in tables} for xid, tables in stored.items()}

    def clear(self) -> None:
        self._transactions.clear()


def prepared_xid(body: bytes) -> str | None:
    """Return the ID in an XA_PREPARE event as ``ended_xid`` has it, or None for XA COMMIT with ONE PHASE."""
    is_one_phase, format_id, global_length, branch_length = _PREPARE.unpack_from(body)
    data = body[_PREPARE.size :]
    global_id = data[:global_length]
    branch = data[global_length : global_length + branch_length]
    return None if is_one_phase else f"X'{global_id.hex()}',X'{branch.hex()}',{format_id}"


def ended_xid(sql: bytes) -> str:
    """Return the ID in XA COMMIT or XA ROLLBACK, which the server writes in one notation."""
    return sql.split()[2].decode().lower().replace("x'", "X'")
