"""An index file: sorted entries of a fixed size, in Apache Kafka's format.

The index of the active segment *grows*. Its file is extended to ``segment.index.bytes`` with a hole, and cut to its
entries when the segment is sealed, as in Kafka. The entries are kept in memory and written to the file many at a time.
A crash may lose them, because recovery rebuilds the index of each segment that it checks.

The index of a sealed segment is mapped into memory on first use. The file is written with ``pwrite``, not through a
mapping: on a full disk that raises an error, while writing to a mapping would kill the process (SIGBUS).
"""

import mmap
from struct import Struct
from typing import Final

from ottla.storage.disk import Disk

UNWRITTEN_BYTES_MAX: Final = 4096


class IndexFile:
    """The entries of one index, in memory and in the file."""

    __slots__ = ("_disk", "_written", "bytes_max", "data", "entry", "growing", "path", "size")

    def __init__(self, disk: Disk, path: str, entry: Struct) -> None:
        self._disk = disk
        self._written = 0
        self.path = path
        self.entry = entry
        self.data: bytearray | mmap.mmap | bytes | None = None
        self.size = 0
        """Bytes of entries."""
        self.growing = False
        self.bytes_max = 0

    def load(self) -> bytearray | mmap.mmap | bytes:
        """Return the entries; the file is mapped on first use. Raises ``FileNotFoundError``."""
        if self.data is None:
            self.data = self._disk.map(self.path)
            self.size = len(self.data) - len(self.data) % self.entry.size
        return self.data

    @property
    def count(self) -> int:
        if self.data is None:
            self.load()
        return self.size // self.entry.size

    def grow(self, bytes_max: int) -> None:
        """Let entries be appended. The file is extended to ``bytes_max``, rounded down to whole entries."""
        if not isinstance(self.data, bytearray):
            existing = self.load() if self.data is not None or self._disk.exists(self.path) else b""
            entries = bytearray(existing[: self.size])
            self._drop()
            self.data = entries
            self.size = self._written = len(entries)
        bytes_max = max(bytes_max - bytes_max % self.entry.size, self.size)
        if not self.growing or bytes_max != self.bytes_max:
            self.growing = True
            self.bytes_max = bytes_max
            self._resize_file(bytes_max)

    def reset(self, bytes_max: int) -> None:
        """Remove all entries, and let new ones be appended."""
        self._drop()
        self.data = bytearray()
        self.size = self._written = 0
        self.bytes_max = bytes_max - bytes_max % self.entry.size
        self.growing = True
        self._resize_file(0, self.bytes_max)

    def append(self, *fields: int) -> None:
        data = self.data
        assert isinstance(data, bytearray)
        data += self.entry.pack(*fields)
        self.size = len(data)
        if self.size - self._written >= UNWRITTEN_BYTES_MAX:
            self.write_out()

    def write_out(self) -> None:
        """Write new entries to the file. They stay in memory if this raises ``OSError``."""
        if not self.growing or self._written == self.size:
            return
        assert isinstance(self.data, bytearray)
        fd = self._disk.open(self.path, create=True)
        try:
            self._disk.write(fd, bytes(self.data[self._written :]), self._written)
        finally:
            self._disk.close(fd)
        self._written = self.size

    def trim(self) -> None:
        """Write all entries and cut the file to them. No entry can be appended after that."""
        if not self.growing:
            return
        self.write_out()
        self._resize_file(self.size)
        self.growing = False
        self._drop()

    def truncate_to(self, count: int) -> None:
        """Keep the first ``count`` entries. Only for an index that grows."""
        assert isinstance(self.data, bytearray)
        del self.data[count * self.entry.size :]
        if self._written > len(self.data):
            # Remove the entries from the file too. After a crash the file is not trimmed, and they would be read again.
            self._resize_file(len(self.data), self.bytes_max)
            self._written = len(self.data)
        self.size = len(self.data)

    def renamed(self, path: str) -> None:
        self.path = path

    def close(self) -> None:
        """Unmap the file. The next use maps it again."""
        self._drop()

    def _drop(self) -> None:
        if isinstance(self.data, mmap.mmap):
            self.data.close()
        self.data = None

    def _resize_file(self, *sizes: int) -> None:
        """Set the file to these sizes, one after the other.

        A file that is cut and then extended has zeros at its end.
        """
        fd = self._disk.open(self.path, create=True)
        try:
            for size in sizes:
                self._disk.truncate(fd, size)
        finally:
            self._disk.close(fd)
