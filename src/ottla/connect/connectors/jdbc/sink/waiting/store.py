"""The changes that wait, in a temporary SQLite file, so that their number does not affect the task's memory.

The file is gone when the task ends. Nothing is lost with it, because no offset is committed past a waiting change.
"""

import pickle
import sqlite3
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import Any, Final

from msgspec import Struct

from ottla.connect.api import SinkRecord, TopicPartition
from ottla.connect.connectors.databases.model import Table
from ottla.connect.connectors.jdbc.sink.batches import Row, Statement
from ottla.connect.connectors.jdbc.sink.waiting.identity import identity_of

_SCHEMA: Final = """
CREATE TABLE changes (
    identity TEXT NOT NULL UNIQUE, table_name TEXT, since REAL, is_due INTEGER, awaited TEXT, reason TEXT, rows BLOB
);
CREATE INDEX due ON changes (is_due) WHERE is_due;
CREATE INDEX waiters ON changes (awaited) WHERE awaited IS NOT NULL;
CREATE INDEX tables ON changes (table_name);
CREATE TABLE offsets (
    identity TEXT, topic TEXT, number INTEGER, first INTEGER, PRIMARY KEY (identity, topic, number)
) WITHOUT ROWID;
CREATE INDEX positions ON offsets (topic, number, first);
CREATE TABLE counts (table_name TEXT PRIMARY KEY, count INTEGER);
CREATE TRIGGER added AFTER INSERT ON changes BEGIN
    INSERT INTO counts VALUES (new.table_name, 1) ON CONFLICT (table_name) DO UPDATE SET count = count + 1;
END;
CREATE TRIGGER removed AFTER DELETE ON changes BEGIN
    UPDATE counts SET count = count - 1 WHERE table_name = old.table_name;
    DELETE FROM offsets WHERE identity = old.identity;
END;
"""
_PUT: Final = """
INSERT INTO changes VALUES (?, ?, ?, 1, NULL, NULL, ?)
ON CONFLICT (identity) DO UPDATE SET since = excluded.since, is_due = 1, rows = excluded.rows
"""


class Pending(Struct, frozen=True, gc=False):
    """The net change of one row."""

    identity: str
    delete: Row | None
    write: Row | None
    """It follows the delete if there is one."""
    since: float
    """When its last record arrived, on the monotonic clock."""
    size_bytes: int = 0

    @property
    def row(self) -> Row:
        last = self.write or self.delete
        assert last is not None
        return last

    @property
    def table(self) -> Table:
        return self.row.statement.table


class WaitingStore:
    """The waiting changes of a task by identity. A change is due when its obstacles have to be looked up again."""

    def __init__(self) -> None:
        self._connection = sqlite3.connect("", isolation_level=None, check_same_thread=False)
        self._connection.executescript(_SCHEMA)
        self._statements: list[Statement] = []
        self._numbers: dict[Statement, int] = {}
        self._recheck_position = 0

    def close(self) -> None:
        self._connection.close()

    @contextmanager
    def transaction(self) -> Iterator[None]:
        self._connection.execute("BEGIN")
        try:
            yield
        except BaseException:
            self._connection.rollback()
            raise
        self._connection.execute("COMMIT")

    def add(self, row: Row, now: float) -> None:
        """Add a row's change after any that its key has."""
        identity = identity_of(row)
        delete: Row | None = row
        write = None
        if row.statement.action != "delete":
            earlier = self.get(identity)
            delete = None if earlier is None else earlier.delete
            write = row if earlier is None or earlier.write is None else row.after(earlier.write)
        rows = pickle.dumps((self._packed(delete), self._packed(write)))
        self._connection.execute(_PUT, (identity, row.statement.table.name, now, rows))
        position = (identity, *row.record.topic_partition, row.record.offset)
        self._connection.execute("INSERT OR IGNORE INTO offsets VALUES (?, ?, ?, ?)", position)

    def has(self, identity: str) -> bool:
        return bool(self._connection.execute("SELECT 1 FROM changes WHERE identity = ?", (identity,)).fetchall())

    def get(self, identity: str) -> Pending | None:
        return next(self._select("identity = ?", identity), None)

    def due(self) -> Iterator[Pending]:
        return self._select("is_due")

    def waiters(self, identity: str) -> Iterator[Pending]:
        return self._select("awaited = ?", identity)

    def block(self, identity: str, awaited: str | None, reason: str) -> None:
        """Note why a change cannot be applied, and the row whose next change makes it due."""
        update = "UPDATE changes SET is_due = 0, awaited = ?, reason = ? WHERE identity = ?"
        self._connection.execute(update, (awaited, reason, identity))

    def link(self, identities: list[str]) -> None:
        """Make blocked changes wait for each other in a ring, so that a change of any one brings back all of them."""
        ring = zip(identities, identities[1:] + identities[:1], strict=True)
        self._connection.executemany("UPDATE changes SET awaited = ? WHERE identity = ?", ring)

    def make_due(self, identities: Iterable[str]) -> None:
        self._connection.executemany("UPDATE changes SET is_due = 1 WHERE identity = ?", zip(identities))

    def wake(self, identities: Iterable[str]) -> None:
        """Make the changes due that wait for these rows."""
        self._connection.executemany("UPDATE changes SET is_due = 1 WHERE awaited = ?", zip(identities))

    def remove(self, identities: list[str]) -> None:
        self._connection.executemany("DELETE FROM changes WHERE identity = ?", zip(identities))
        self.wake(identities)

    def remove_table(self, name: str) -> None:
        self._connection.execute("DELETE FROM changes WHERE table_name = ?", (name,))

    def release(self, partition: TopicPartition) -> None:
        """Stop holding a partition's offset, because its topic was created again."""
        self._connection.execute("DELETE FROM offsets WHERE (topic, number) = (?, ?)", partition)

    def recheck(self, count: int) -> None:
        """Make the next ``count`` changes due, and start over after the last."""
        query = "SELECT rowid FROM changes WHERE rowid > ? ORDER BY rowid LIMIT ?"
        numbers = self._connection.execute(query, (self._recheck_position, count)).fetchall()
        self._connection.executemany("UPDATE changes SET is_due = 1 WHERE rowid = ?", numbers)
        self._recheck_position = numbers[-1][0] if len(numbers) == count else 0

    def counts(self) -> dict[str, int]:
        """Return the number of waiting changes of each table that has any."""
        return dict(self._connection.execute("SELECT * FROM counts WHERE count ORDER BY table_name"))

    def first_reason(self, table: str) -> str | None:
        query = "SELECT reason FROM changes WHERE table_name = ? ORDER BY rowid LIMIT 1"
        reason: str | None = self._connection.execute(query, (table,)).fetchone()[0]
        return reason

    def first_offset(self, partition: TopicPartition) -> int | None:
        query = "SELECT min(first) FROM offsets WHERE topic = ? AND number = ?"
        offset: int | None = self._connection.execute(query, partition).fetchone()[0]
        return offset

    def first_offsets(self, table: str) -> dict[TopicPartition, int]:
        """Return for each partition the offset of a table's first waiting change."""
        query = (
            "SELECT topic, number, min(first) FROM offsets JOIN changes USING (identity) "
            "WHERE table_name = ? GROUP BY topic, number"
        )
        return {
            TopicPartition(topic, number): first for topic, number, first in self._connection.execute(query, (table,))
        }

    def key_names(self, table: Table) -> list[str] | None:
        """Return the columns by which the changes of a table are identified, if it has had any."""
        for statement in reversed(self._statements):
            if statement.table.constraints.table == table.constraints.table:
                return [column.name for column in statement.keys]
        return None

    def _select(self, condition: str, *arguments: str) -> Iterator[Pending]:
        query = f"SELECT identity, since, rows FROM changes WHERE {condition}"  # noqa: S608
        for identity, since, rows in self._connection.execute(query, arguments):
            delete, write = pickle.loads(rows)  # noqa: S301 - only this object has written it
            yield Pending(identity, self._unpacked(delete), self._unpacked(write), since, len(rows))

    def _packed(self, row: Row | None) -> object:
        if row is None:
            return None
        if row.statement not in self._numbers:
            self._numbers[row.statement] = len(self._statements)
            self._statements.append(row.statement)
        # This much of the record is needed for a dead letter.
        record = row.record
        return self._numbers[row.statement], row.values, record.topic, record.partition, record.offset, record.original

    def _unpacked(self, packed: Any) -> Row | None:
        if packed is None:
            return None
        number, values, topic, partition, offset, original = packed
        record = SinkRecord(topic=topic, value=None, partition=partition, offset=offset, original=original)
        return Row(record, self._statements[number], values)
