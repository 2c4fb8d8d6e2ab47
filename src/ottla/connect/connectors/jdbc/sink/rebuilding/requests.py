"""The requests for rebuilds and their results, which the tasks of a connector share through a table in the target.

The table is created for the first request. A connector with one task keeps it in memory instead.
"""
# ruff: noqa: S608 - the name is quoted, and values are the driver's literals

from collections.abc import Iterable
from hashlib import sha256

import msgspec
from msgspec import Struct

from ottla.connect.api import TopicPartition
from ottla.connect.connectors.databases.model import Database


class Request(Struct, frozen=True, kw_only=True, tag=True):
    """No task writes to the table until it has been rebuilt."""

    table: str
    reason: str
    topics: tuple[str, ...]
    """Those in which the requesting task has seen the table's records."""
    is_forced: bool = False
    """The user has given up the rows that the topics do not have."""

    @property
    def identity(self) -> str:
        return digest(self.table, self.is_forced)


class Applied(Struct, frozen=True, kw_only=True, tag=True):
    """A rebuilt table has a partition's records before ``end``. The partition's task removes this once it is there."""

    table: str
    topic: str
    number: int
    end: int
    is_complete: bool
    """The partition has no other records before ``end``, so its task need not read them."""

    @property
    def partition(self) -> TopicPartition:
        return TopicPartition(self.topic, self.number)

    @property
    def identity(self) -> str:
        return digest(self.table, self.topic, self.number)


Entry = Request | Applied


class RequestTable:
    """The entries of one connector. All methods raise the driver's errors."""

    def __init__(self, database: Database, connector: str) -> None:
        self._database = database
        self._name = f"_ottla_rebuilds_{digest(connector)}"
        self._sql = database.quote(self._name)

    def entries(self) -> list[Entry]:
        if not self._database.columns(self._name):
            return []
        # In MySQL, only a locking read sees what was committed after the transaction's first read.
        lock = " LOCK IN SHARE MODE" if self._database.dialect == "mysql" else ""
        rows = self._database.execute(f"SELECT entry FROM {self._sql} ORDER BY id{lock}")
        return [msgspec.json.decode(bytes.fromhex(entry), type=Entry) for (entry,) in rows]

    def add(self, request: Request) -> None:
        """Store a request, unless the table has one of its kind."""
        try:
            self._database.execute(f"CREATE TABLE IF NOT EXISTS {self._sql} (id CHAR(12) PRIMARY KEY, entry TEXT)")
            self._insert(request)
        except Exception as error:
            if not self._database.is_conflict(error):
                raise

    def complete(self, requests: Iterable[Request], results: Iterable[Applied]) -> None:
        """Replace requests by their results. The requests go last, so an interruption only repeats the rebuild."""
        for applied in results:
            self._database.execute(f"DELETE FROM {self._sql} WHERE id = '{applied.identity}'")
            self._insert(applied)
        for request in requests:
            self._database.execute(f"DELETE FROM {self._sql} WHERE id = '{request.identity}'")

    def remove(self, applied: Applied) -> None:
        """Remove a result, unless a later one has replaced it."""
        self._database.execute(
            f"DELETE FROM {self._sql} WHERE id = '{applied.identity}' AND entry = '{_text(applied)}'"
        )

    def _insert(self, entry: Entry) -> None:
        self._database.execute(f"INSERT INTO {self._sql} VALUES ('{entry.identity}', '{_text(entry)}')")


def digest(*parts: object) -> str:
    """Return a short name for some values that every database accepts."""
    return sha256(repr(parts).encode()).hexdigest()[:12]


def _text(entry: Entry) -> str:
    """Return an entry in hexadecimal, which no character set or collation changes."""
    return msgspec.json.encode(entry).hex()
