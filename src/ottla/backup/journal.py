"""The restore points and the slices of a backup, as its entries list them.

A long ``--follow`` leaves millions of slices and thousands of points. They are kept in a temporary SQLite database,
which has a bounded cache and no name in the file system.
"""

import sqlite3
import zlib
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple, overload

from msgspec import msgpack
from msgspec.structs import replace

from ottla.backup.errors import DamageError
from ottla.backup.layout import Entry, PartitionState, Point, Slice

_SCHEMA: Final = """
    PRAGMA journal_mode = OFF;
    CREATE TABLE points (entry INTEGER PRIMARY KEY, point BLOB);
    CREATE TABLE slices (
        log_id, end_offset, start_offset, chunk, position, size, crc32c, compacted_below, entry,
        PRIMARY KEY (log_id, end_offset)
    ) WITHOUT ROWID;
"""
_COLUMNS: Final = ("log_id", "end_offset", "start_offset", "chunk", "position", "size", "crc32c", "compacted_below")
_SELECT: Final = f"SELECT {', '.join(_COLUMNS)} FROM slices"  # noqa: S608 - constants


class EntrySummary(NamedTuple):
    number: int
    moment_ms: int | None
    """None if the entry has no restore point."""
    size: int
    """The bytes of its slices."""


class Journal:
    """The entries of a backup. ``BackupStore.read_journal`` fills it, and it can be used until the store is closed."""

    def __init__(self, url: str, newest: Entry) -> None:
        self.url = url
        self.newest = newest
        self.cluster_id = newest.cluster_id
        self.entries: list[EntrySummary] = []
        """Oldest first. Those before ``base`` stand only for their restore points."""
        self.base = newest.number
        """The number of the oldest entry whose slices count."""
        self.damaged_entries: dict[int, DamageError] = {}
        """The error of each damaged entry, by number. Empty unless the journal was read with ``skip_damaged``."""
        self.is_closed = False
        self._joined_logs = 0
        self._database = sqlite3.connect("", check_same_thread=False)
        self._database.executescript(_SCHEMA)

    @property
    def points(self) -> Sequence[Point]:
        """The restore points, oldest first. Each access to an item decodes it."""
        return _Points(self, [entry.number for entry in self.entries if entry.moment_ms is not None])

    @property
    def moments(self) -> list[int]:
        """The ``moment_ms`` of each of ``points``."""
        return [entry.moment_ms for entry in self.entries if entry.moment_ms is not None]

    def point(self, entry_number: int) -> Point:
        """Return the restore point of an entry that has one."""
        (data,) = self._database.execute("SELECT point FROM points WHERE entry = ?", (entry_number,)).fetchone()
        return msgpack.decode(zlib.decompress(data), type=Point)

    def slices(self, log_id: int, start_offset: int, end_offset: int) -> list[Slice]:
        """Return the slices that have offsets of the range, in order. Raises ``DamageError`` if they leave a gap.

        The first and the last one may extend beyond the range.
        """
        return list(self.covering(log_id, start_offset, end_offset))

    def covering(self, log_id: int, start_offset: int, end_offset: int) -> Iterator[Slice]:
        """Yield what ``slices`` returns, and raise when the gap is reached."""
        covered = start_offset
        resumes = end_offset
        for log_slice in self.slices_from(log_id, start_offset):
            if covered >= end_offset:
                break
            if log_slice.start_offset > covered:
                resumes = min(log_slice.start_offset, end_offset)
                break
            yield log_slice
            covered = log_slice.end_offset
        if covered < end_offset:
            gap = f"{self.url} is incomplete: it lacks offsets {covered} to {resumes - 1} of log {log_id}"
            cause = f"; {self.damaged_entries[min(self.damaged_entries)]}" if self.damaged_entries else ""
            raise DamageError(gap + cause)

    def slices_from(self, log_id: int, start_offset: int) -> Iterator[Slice]:
        """Yield all slices of a log that end above an offset, in order."""
        return self._select("WHERE log_id = ? AND end_offset > ? ORDER BY end_offset", log_id, start_offset)

    def slices_by_chunk(self) -> Iterator[Slice]:
        """Yield all slices, in the order in which they are stored."""
        return self._select("ORDER BY chunk, position")

    def slices_by_log(self, last_entry: int) -> Iterator[Slice]:
        """Yield the slices of the entries up to ``last_entry``, by log and offset."""
        return self._select("WHERE entry <= ? ORDER BY log_id, end_offset", last_entry)

    def chunks_after(self, entry_number: int) -> set[str]:
        """Return the chunks to which the entries after this one refer."""
        rows = self._database.execute("SELECT DISTINCT chunk FROM slices WHERE entry > ?", (entry_number,))
        return {chunk for (chunk,) in rows}

    def add_slices(self, entry_number: int, slices: Iterable[Slice]) -> None:
        rows = ((*(getattr(log_slice, name) for name in _COLUMNS), entry_number) for log_slice in slices)
        self._database.executemany("INSERT OR REPLACE INTO slices VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?)", rows)

    def join(self, earlier: PartitionState, later: PartitionState) -> int:
        """Return the id of a log with the slices of one copy of a partition, and then those of a later copy.

        It has no records where the later copy begins after the earlier one has ended. It is not stored in the backup.
        """
        self._joined_logs += 1
        log_id = -self._joined_logs
        slices = self.slices(earlier.log_id, earlier.start_offset, earlier.end_offset)
        seam = slices[-1].end_offset if slices else earlier.end_offset
        if seam < later.start_offset:
            end = later.start_offset
            slices.append(
                Slice(log_id=log_id, start_offset=seam, end_offset=end, chunk="", position=0, size=0, crc32c=0)
            )
        slices += self.slices(later.log_id, max(seam, later.start_offset), later.end_offset)
        self.add_slices(self.newest.number, (replace(log_slice, log_id=log_id) for log_slice in slices))
        return log_id

    def add_older_entry(self, entry: Entry, size: int) -> None:
        """Add an entry before all others. Its slices are added separately, and have ``size`` bytes."""
        moment_ms = None
        if entry.point is not None:
            moment_ms = entry.point.moment_ms
            data = zlib.compress(msgpack.encode(entry.point), 1)
            self._database.execute("INSERT INTO points VALUES (?, ?)", (entry.number, data))
        self.entries.insert(0, EntrySummary(entry.number, moment_ms, size))

    def close(self) -> None:
        self.is_closed = True
        self._database.close()

    def _select(self, clauses: str, *parameters: int) -> Iterator[Slice]:
        for row in self._database.execute(f"{_SELECT} {clauses}", parameters):
            yield Slice(**dict(zip(_COLUMNS, row, strict=True)))


class _Points(Sequence[Point]):
    def __init__(self, journal: Journal, entry_numbers: Sequence[int]) -> None:
        self._journal = journal
        self._entry_numbers = entry_numbers

    def __len__(self) -> int:
        return len(self._entry_numbers)

    @overload
    def __getitem__(self, index: int) -> Point: ...

    @overload
    def __getitem__(self, index: slice) -> Sequence[Point]: ...

    def __getitem__(self, index: int | slice) -> Point | Sequence[Point]:
        if isinstance(index, slice):
            return _Points(self._journal, self._entry_numbers[index])
        return self._journal.point(self._entry_numbers[index])
