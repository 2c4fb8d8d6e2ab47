"""Entries on disk, partitioned by the hash of their keys, so that one partition at a time fits into memory.

A topic is not ordered by key, and a table's order depends on its collations. Hashing needs neither order.
"""

import sqlite3
from collections.abc import Hashable, Iterable, Iterator, Sequence
from typing import Any, Final

import msgspec
from msgspec import Struct

Entry = tuple[bytes, bytes | None, Any]
"""A key, its row or None, and a value of the writer's choice."""

BUCKETS: Final = 256
BUFFER_BYTES: Final = 16 << 20
PART_BYTES: Final = 8 << 20
"""On disk. Its entries take several times as much memory."""
_ENTRY_OVERHEAD_BYTES: Final = 200
_encode: Final = msgspec.msgpack.Encoder().encode
_decode: Final = msgspec.msgpack.Decoder(list[Entry]).decode


class Part(Struct, frozen=True):
    """A bucket, or one of several shares of a bucket that is too large."""

    bucket: int
    share: int
    shares: int


class Spill:
    """Named sequences of entries. The entries of a key keep their order."""

    def __init__(self) -> None:
        # For this name SQLite creates a file that it unlinks at once, so not even a kill leaves it behind.
        self._database = sqlite3.connect("", isolation_level=None)
        self._database.executescript(
            "PRAGMA journal_mode = OFF; CREATE TABLE segments (sequence INTEGER, bucket INTEGER, entries BLOB); "
            "CREATE INDEX places ON segments (sequence, bucket)"
        )
        self._numbers: dict[Hashable, int] = {}

    def append(self, name: Hashable, batches: Iterable[tuple[Sequence[Entry], int]]) -> None:
        """Add batches to a sequence. Each comes with the size of its rows in bytes."""
        number = self._number(name)
        buckets: list[list[Entry]] = [[] for _ in range(BUCKETS)]
        appends = [bucket.append for bucket in buckets]
        buffered_bytes = 0
        for entries, size in batches:
            for entry in entries:
                appends[hash(entry[0]) % BUCKETS](entry)
            buffered_bytes += size + _ENTRY_OVERHEAD_BYTES * len(entries)
            if buffered_bytes >= BUFFER_BYTES:
                self._flush(number, buckets)
                buffered_bytes = 0
        self._flush(number, buckets)

    def parts(self, names: Iterable[Hashable]) -> Iterator[Part]:
        """Yield parts that together have all entries of some sequences."""
        sizes = [0] * BUCKETS
        for name in names:
            sql = "SELECT bucket, sum(length(entries)) FROM segments WHERE sequence = ? GROUP BY bucket"
            for bucket, size in self._database.execute(sql, (self._number(name),)):
                sizes[bucket] += size
        for bucket, size in enumerate(sizes):
            shares = -(-size // PART_BYTES)
            for share in range(shares):
                yield Part(bucket, share, shares)

    def read(self, name: Hashable, part: Part) -> Iterator[list[Entry]]:
        """Yield the entries that a sequence has in a part."""
        sql = "SELECT entries FROM segments WHERE sequence = ? AND bucket = ? ORDER BY rowid"
        for (data,) in self._database.execute(sql, (self._number(name), part.bucket)):
            entries = _decode(data)
            if part.shares > 1:
                entries = [entry for entry in entries if hash(entry[0]) // BUCKETS % part.shares == part.share]
            yield entries

    def clear(self, name: Hashable) -> None:
        self._database.execute("DELETE FROM segments WHERE sequence = ?", (self._number(name),))

    def close(self) -> None:
        self._database.close()

    def _number(self, name: Hashable) -> int:
        return self._numbers.setdefault(name, len(self._numbers))

    def _flush(self, number: int, buckets: list[list[Entry]]) -> None:
        segments = ((number, index, _encode(bucket)) for index, bucket in enumerate(buckets) if bucket)
        self._database.execute("BEGIN")
        self._database.executemany("INSERT INTO segments VALUES (?, ?, ?)", segments)
        self._database.execute("COMMIT")
        for bucket in buckets:
            bucket.clear()
