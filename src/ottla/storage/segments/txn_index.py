"""The transaction index ``.txnindex``: the aborted transactions that end in a segment. Without any there is no file.

Each entry has 34 bytes: the version (i16, always 0), and producer id, first offset, last offset and last stable offset
(i64 each). The entries are in the order of the abort markers.
"""

from bisect import bisect_left
from operator import attrgetter
from struct import Struct
from typing import Final, NamedTuple

from ottla.storage.disk import Disk

ENTRY: Final = Struct(">hqqqq")
VERSION: Final = 0


class AbortedTransaction(NamedTuple):
    """One aborted transaction. ``last_stable_offset`` is the value after its marker was written."""

    producer_id: int
    first_offset: int
    last_offset: int
    last_stable_offset: int


class TransactionIndex:
    """The aborted transactions of one segment. They are few, so all are kept in memory after the first use."""

    __slots__ = ("_disk", "_entries", "path")

    def __init__(self, disk: Disk, path: str) -> None:
        self._disk = disk
        self._entries: list[AbortedTransaction] | None = None
        self.path = path

    def entries(self) -> list[AbortedTransaction]:
        """Return all entries. Raises ``ValueError`` if the file has a wrong length or an unknown version."""
        if self._entries is None:
            self._entries = self._read() if self._disk.exists(self.path) else []
        return self._entries

    def append(self, aborted: AbortedTransaction) -> None:
        """Add an entry and write it to the file at once. Raises ``OSError``."""
        entries = self.entries()
        fd = self._disk.open(self.path, create=True)
        try:
            self._disk.write(fd, ENTRY.pack(VERSION, *aborted), len(entries) * ENTRY.size)
        finally:
            self._disk.close(fd)
        entries.append(aborted)

    def collect(self, start: int, upper: int) -> tuple[list[AbortedTransaction], bool]:
        """Return the transactions with records in ``[start, upper)``.

        The second value is True if later segments cannot have more of them.
        """
        matching = []
        entries = self.entries()
        for index in range(bisect_left(entries, start, key=attrgetter("last_offset")), len(entries)):
            aborted = entries[index]
            if aborted.first_offset < upper:
                matching.append(aborted)
            if aborted.last_stable_offset >= upper:
                return matching, True
        return matching, False

    def truncate_to(self, offset: int) -> None:
        """Remove the transactions whose marker is at ``offset`` or above."""
        kept = [aborted for aborted in self.entries() if aborted.last_offset < offset]
        if len(kept) == len(self.entries()):
            return
        fd = self._disk.open(self.path, create=True)
        try:
            self._disk.truncate(fd, len(kept) * ENTRY.size)
        finally:
            self._disk.close(fd)
        self._entries = kept

    def reset(self) -> None:
        """Remove all entries and the file."""
        self._disk.unlink_if_exists(self.path)
        self._entries = []

    def close(self) -> None:
        self._entries = None

    def _read(self) -> list[AbortedTransaction]:
        data = self._disk.read_file(self.path)
        if len(data) % ENTRY.size:
            raise ValueError(f"{self.path}: {len(data)} bytes are not whole entries of {ENTRY.size}")
        entries = []
        for version, *fields in ENTRY.iter_unpack(data):
            if version != VERSION:
                raise ValueError(f"{self.path}: unknown entry version {version}")
            entries.append(AbortedTransaction(*fields))
        return entries
