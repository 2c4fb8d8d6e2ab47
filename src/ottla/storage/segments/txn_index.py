"""The transaction index ``.txnindex``: the aborted transactions that end in a segment. Without any there is no file.

Each entry has 34 bytes: the version (i16, always 0), and producer id, first offset, last offset and last stable offset
(i64 each). The entries are in the order of the abort markers.
"""

from bisect import bisect_left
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
    """The aborted transactions of one segment. After the first use they are kept in memory, as in the file."""

    __slots__ = ("_data", "_disk", "path")

    def __init__(self, disk: Disk, path: str) -> None:
        self._disk = disk
        self._data: bytearray | None = None
        self.path = path

    def entries(self) -> list[AbortedTransaction]:
        """Return all entries. Raises ``ValueError`` if the file has a wrong length or an unknown version."""
        return [AbortedTransaction(*fields) for _, *fields in ENTRY.iter_unpack(self._load())]

    def append(self, aborted: AbortedTransaction) -> None:
        """Add an entry and write it to the file at once. Raises ``OSError``."""
        data = self._load()
        entry = ENTRY.pack(VERSION, *aborted)
        fd = self._disk.open(self.path, create=True)
        try:
            self._disk.write(fd, entry, len(data))
        finally:
            self._disk.close(fd)
        data += entry

    def collect(self, start: int, upper: int) -> tuple[list[AbortedTransaction], bool]:
        """Return the transactions with records in ``[start, upper)``.

        The second value is True if later segments cannot have more of them.
        """
        matching = []
        data = self._load()
        for position in range(self._position_of(start), len(data), ENTRY.size):
            aborted = _entry_at(data, position)
            if aborted.first_offset < upper:
                matching.append(aborted)
            if aborted.last_stable_offset >= upper:
                return matching, True
        return matching, False

    def truncate_to(self, offset: int) -> None:
        """Remove the transactions whose marker is at ``offset`` or above."""
        data = self._load()
        size = self._position_of(offset)
        if size == len(data):
            return
        fd = self._disk.open(self.path, create=True)
        try:
            self._disk.truncate(fd, size)
        finally:
            self._disk.close(fd)
        del data[size:]

    def reset(self) -> None:
        """Remove all entries and the file."""
        self._disk.unlink_if_exists(self.path)
        self._data = bytearray()

    def close(self) -> None:
        self._data = None

    def _position_of(self, offset: int) -> int:
        """Return the position of the first entry whose marker is at ``offset`` or above."""
        data = self._load()
        positions = range(0, len(data), ENTRY.size)
        return bisect_left(positions, offset, key=lambda position: _entry_at(data, position).last_offset) * ENTRY.size

    def _load(self) -> bytearray:
        if self._data is None:
            self._data = self._read() if self._disk.exists(self.path) else bytearray()
        return self._data

    def _read(self) -> bytearray:
        data = self._disk.read_file(self.path)
        if len(data) % ENTRY.size:
            raise ValueError(f"{self.path}: {len(data)} bytes are not whole entries of {ENTRY.size}")
        for version, *_ in ENTRY.iter_unpack(data):
            if version != VERSION:
                raise ValueError(f"{self.path}: unknown entry version {version}")
        return bytearray(data)


def _entry_at(data: bytearray, position: int) -> AbortedTransaction:
    return AbortedTransaction._make(ENTRY.unpack_from(data, position)[1:])
