"""The last record of each key of a topic, in a temporary SQLite database, so that memory is bounded."""

import sqlite3
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import count
from typing import Any, Final, NamedTuple

from ottla.connect.connectors.debezium.comparison.rules import Version

_CACHE_KIB: Final = 16 * 1024
_PARAMETERS_MAX: Final = 999
"""The limit of SQLite before 3.32."""
_COLUMNS: Final = "rowid, key, partition, offset, time_ns, row, is_confirmed, form"
_SCHEMA: Final = (
    "CREATE TABLE {versions} (folded, form, key, partition, offset, time_ns, row, is_confirmed, UNIQUE (folded, form))",
    "CREATE TABLE {pending} (key UNIQUE, entry)",
)
_numbers = count()


class Change(NamedTuple):
    """A record of the topic."""

    folded: str
    """The result of ``folded_keys``. The index is ordered by it, so that it also finds the keys that resemble one."""
    form: int
    """The hash of the partition and the key's bytes, which is what compaction goes by."""
    key: bytes
    partition: int
    offset: int
    time_ns: int
    row: bytes | None


def temporary_database() -> sqlite3.Connection:
    """Return a database for any number of indexes. Its file has no name, so not even a kill leaves it behind."""
    database = sqlite3.connect("", isolation_level=None, check_same_thread=False)
    database.executescript(f"PRAGMA journal_mode = OFF; PRAGMA cache_size = -{_CACHE_KIB}; BEGIN")
    return database


def describe_index_error(error: sqlite3.Error) -> str:
    return f"the temporary file of the comparison cannot be written ({error}): free space in SQLITE_TMPDIR or TMPDIR"


class TopicIndex:
    """It also holds one *pending* entry of the caller's for each key that differs."""

    def __init__(self, database: sqlite3.Connection) -> None:
        number = next(_numbers)
        self._database = database
        self._tables = {"versions": f"versions{number}", "pending": f"pending{number}"}
        for statement in _SCHEMA:
            self._execute(statement)

    def put(self, changes: Iterable[Change], *, is_confirmed: bool = False) -> None:
        sql = f"INSERT OR REPLACE INTO {{versions}} VALUES (?, ?, ?, ?, ?, ?, ?, {int(is_confirmed)})"  # noqa: S608
        self._database.executemany(sql.format_map(self._tables), changes)

    def row(self, change: Change) -> bytes | None:
        """Return the row that a change would replace."""
        found = self._execute("SELECT row FROM {versions} WHERE folded = ? AND form = ?", change[:2]).fetchone()
        return None if found is None else found[0]

    def versions(self, folded: Iterable[str]) -> dict[bytes, list[Version]]:
        """Return the versions of all keys that have one of these folded texts."""
        found: dict[bytes, list[Version]] = {}
        sql = f"SELECT {_COLUMNS} FROM {{versions}} WHERE folded IN"  # noqa: S608
        for version in map(Version._make, self._among(sql, list(dict.fromkeys(folded)))):
            found.setdefault(version.key, []).append(version)
        return found

    def confirm(self, versions: Iterable[Version]) -> None:
        ids = [version.id for version in versions if not version.is_confirmed]
        self._among("UPDATE {versions} SET is_confirmed = 1 WHERE rowid IN", ids)

    def stale_ranges(self) -> dict[int, range]:
        """Return the offsets of each partition within which are the rows that nothing has confirmed."""
        sql = "SELECT partition, min(offset), max(offset) FROM {versions} WHERE NOT is_confirmed AND row NOTNULL"
        return {partition: range(first, last + 1) for partition, first, last in self._execute(f"{sql} GROUP BY 1")}

    def stale_keys(self, since_ns: int) -> Iterator[bytes]:
        """Yield the keys that have a row since a time, and that nothing has confirmed."""
        sql = "SELECT DISTINCT key FROM {versions} WHERE NOT is_confirmed AND row NOTNULL AND time_ns >= ?"
        return (key for (key,) in self._execute(sql, (since_ns,)))

    def put_pending(self, entries: Mapping[bytes, bytes]) -> None:
        sql = "INSERT OR REPLACE INTO {pending} VALUES (?, ?)"
        self._database.executemany(sql.format_map(self._tables), entries.items())

    def take_pending(self, keys: Sequence[bytes]) -> dict[bytes, bytes]:
        """Remove the entries of some keys, and return them."""
        entries = dict(self._among("SELECT key, entry FROM {pending} WHERE key IN", keys))
        self._among("DELETE FROM {pending} WHERE key IN", list(entries))
        return entries

    def pending(self, limit: int = -1) -> Iterator[tuple[bytes, bytes]]:
        """Yield keys with their entries, the oldest first."""
        return self._execute("SELECT key, entry FROM {pending} ORDER BY rowid LIMIT ?", (limit,))

    @property
    def has_pending(self) -> bool:
        return bool(list(self.pending(1)))

    def drop(self) -> None:
        """Free its space for other indexes of the database."""
        for table in self._tables.values():
            self._database.execute(f"DELETE FROM {table}")  # noqa: S608

    def _among(self, sql: str, values: Sequence[object]) -> list[Any]:
        """Run a statement that ends with IN, and return its rows."""
        rows = []
        for start in range(0, len(values), _PARAMETERS_MAX):
            some = values[start : start + _PARAMETERS_MAX]
            rows += self._execute(f"{sql} ({','.join('?' * len(some))})", some).fetchall()
        return rows

    def _execute(self, sql: str, parameters: Sequence[object] = ()) -> sqlite3.Cursor:
        return self._database.execute(sql.format_map(self._tables), parameters)
