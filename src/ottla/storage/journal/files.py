"""The two files of a journal. Each is a sequence of frames, one for each sync. Numbers are big-endian.

    frame: size of the entries (4 bytes), their CRC-32C (4), entries
    entry: token of the segment (8), position in it (8), size of the data (4), data

A file ends at the first frame that is empty or fails its checksum. It is overwritten from its beginning when it is used
again, because a sync that changes neither the size nor the blocks of a file is faster (``flush/preallocation``).
"""

import os
import struct
from collections.abc import Iterator, Sequence
from typing import Final

from msgspec import Struct

from ottla.records.crc import crc32c
from ottla.storage.disk import Disk
from ottla.storage.file_names import JOURNAL_FILES
from ottla.storage.journal.link import TOKEN_BYTES
from ottla.storage.segments.file_region import FileHandle

FRAME_HEADER: Final = struct.Struct(">II")
ENTRY_HEADER: Final = struct.Struct(f">{TOKEN_BYTES}sQI")
FRAME_BYTES_MAX: Final = 8 * 1024 * 1024
PADDING_BYTES: Final = 256 * 1024
"""A file that has to grow is padded with this many zeros, so that the next small frames fit."""


class Entry(Struct, frozen=True, gc=False):
    """The segment that is linked to ``token`` has ``data`` at ``position``."""

    token: bytes
    position: int
    data: bytes


class JournalFile:
    """One file that is being written. All methods raise ``OSError``, and none syncs."""

    def __init__(self, disk: Disk, path: str, bytes_max: int) -> None:
        self.handle = FileHandle(disk, path, disk.open(path, create=True))
        self.position = 0
        """Where the next frame begins."""
        self.size = 0
        self._disk = disk
        self._bytes_max = bytes_max

    @property
    def room(self) -> int:
        """The most bytes that the entries of the next frame may have, with their headers."""
        return min(self._bytes_max - self.position, FRAME_BYTES_MAX) - FRAME_HEADER.size

    @property
    def is_half_full(self) -> bool:
        return self.position >= self._bytes_max // 2

    def append(self, entries: Sequence[Entry]) -> None:
        """Write one frame. After an error, the next frame takes its place."""
        frame = _encode(entries)
        end = self.position + len(frame)
        if end > self.size:
            frame += bytes(min(PADDING_BYTES, self._bytes_max - end))
            self.size = self.position + len(frame)
        self._disk.write(self.handle.fd, frame, self.position)
        self.position = end

    def rewind(self) -> None:
        """Begin again, when no entry is needed any more. The part that was not used since the last call is cut off.

        So the file shrinks with the load, and keeps no copy of records that were deleted long ago.
        """
        used = self.position
        self.position = 0
        if used < self.size:
            self._disk.truncate(self.handle.fd, used)
            self.size = used


def journal_paths(log_directory: str) -> list[str]:
    """Return the paths of both files. They need not exist."""
    return [os.path.join(log_directory, name) for name in JOURNAL_FILES]


def read_entries(disk: Disk, path: str) -> Iterator[Entry]:
    """Yield the entries of all whole frames of a file. Raises ``OSError``."""
    handle = FileHandle(disk, path, disk.open(path, writable=False))
    position = 0
    while True:
        header = disk.read(handle.fd, FRAME_HEADER.size, position)
        if len(header) < FRAME_HEADER.size:
            return
        size, checksum = FRAME_HEADER.unpack(header)
        if not 0 < size <= FRAME_BYTES_MAX:
            return
        body = disk.read(handle.fd, size, position + FRAME_HEADER.size)
        if len(body) < size or crc32c(body) != checksum:
            return
        yield from _decode(body)
        position += FRAME_HEADER.size + size


def _encode(entries: Sequence[Entry]) -> bytes:
    parts = []
    for entry in entries:
        parts.append(ENTRY_HEADER.pack(entry.token, entry.position, len(entry.data)))
        parts.append(entry.data)
    body = b"".join(parts)
    return FRAME_HEADER.pack(len(body), crc32c(body)) + body


def _decode(body: bytes) -> Iterator[Entry]:
    # Old record data follows the last frame of a reused file, and may pass for a frame. It has no valid token, but its
    # sizes can be anything.
    start = 0
    while start + ENTRY_HEADER.size <= len(body):
        token, position, size = ENTRY_HEADER.unpack_from(body, start)
        start += ENTRY_HEADER.size
        yield Entry(token, position, body[start : start + size])
        start += size
