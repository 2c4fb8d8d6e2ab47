"""A run: an immutable file with the sorted entries of a range of offsets, named ``<start>.<end>.keys``.

The file has the size and checksum of its header, the header (MessagePack), and blocks of entries. Each block ends with
a checksum that also depends on the header and on the block's number. Runs are never synced: every read verifies its
block, and a run that a power cut has damaged is rebuilt. A run keeps neither entries in memory nor its file open.
"""

import os
import struct
from collections.abc import Iterator
from typing import Final, Literal, Self

from msgspec import UNSET, DecodeError, Struct, UnsetType, msgpack

from ottla.keys.erasure import HASH_BYTES
from ottla.keys.erasure_request import Erasure
from ottla.records.crc import crc32c
from ottla.storage.disk import Disk
from ottla.storage.errors import SHORTAGES
from ottla.storage.file_names import KEY_INDEX_SUFFIX, segment_file
from ottla.storage.keys.entries import ENTRY_BYTES, position_of, split
from ottla.storage.keys.source import Anchor
from ottla.storage.segments.file_region import FileHandle

BLOCK_ENTRIES: Final = 128
CHECKSUM_BYTES: Final = 4
_PREFIX: Final = struct.Struct(">II")


class RunHeader(Struct, frozen=True, kw_only=True):
    """A run has ``count`` entries, for the batches whose last offset is in ``[start, end)``."""

    version: Literal[1] = 1
    start: int
    end: int
    count: int
    contiguous_from: int
    """From this offset on, every offset of the range has a record. It is 0 unless compaction has removed some."""
    anchors: tuple[Anchor, ...]
    erasures: tuple[Erasure, ...] | UnsetType = UNSET
    """Left out if there are none, so that the header is that of Ottla 0.4.0."""

    def file_name(self) -> str:
        return segment_file(self.start, f".{self.end}{KEY_INDEX_SUFFIX}")


class DamagedRun(Exception):
    """A run's file is missing, unreadable or not as it was written."""

    def __init__(self, path: str, reason: str) -> None:
        super().__init__(f"{path}: {reason}")
        self.path = path


class Run:
    """Reads one file. Methods raise ``DamagedRun``, and ``OSError`` if descriptors or memory are short."""

    __slots__ = ("_disk", "_first_block_position", "_header_checksum", "count", "end", "header", "path", "start")

    def __init__(self, disk: Disk, path: str, header: RunHeader) -> None:
        self.path = path
        self.header = header
        self.start = header.start
        self.end = header.end
        self.count = header.count
        self._disk = disk
        encoded = msgpack.encode(header)
        self._header_checksum = crc32c(encoded)
        self._first_block_position = _PREFIX.size + len(encoded)

    @classmethod
    def open(cls, disk: Disk, path: str, size: int) -> Self:
        """Read the header of a file of ``size`` bytes."""
        file = _open(disk, path)
        header_size, checksum = _PREFIX.unpack(_read(file, _PREFIX.size, 0))
        encoded = _read(file, min(header_size, size), _PREFIX.size)
        if crc32c(encoded) != checksum:
            raise DamagedRun(path, "the header has a wrong checksum")
        try:
            run = cls(disk, path, msgpack.decode(encoded, type=RunHeader))
        except DecodeError as error:
            raise DamagedRun(path, f"unknown header: {error}") from error
        if size != run.size or not os.path.basename(path).startswith(run.header.file_name()):
            raise DamagedRun(path, "the header does not match the size or the name")
        return run

    @property
    def contiguous_from(self) -> int:
        return self.header.contiguous_from

    @property
    def erasures(self) -> tuple[Erasure, ...]:
        return self.header.erasures or ()

    @property
    def block_count(self) -> int:
        return (self.count + BLOCK_ENTRIES - 1) // BLOCK_ENTRIES

    @property
    def size(self) -> int:
        return self._first_block_position + self.count * ENTRY_BYTES + self.block_count * CHECKSUM_BYTES

    def between(self, low: bytes, high: bytes, *, reverse: bool) -> Iterator[bytes]:
        """Yield the entries between two bounds of one key. Blocks are read as they are needed."""
        if not self.count:
            return
        file = _open(self._disk, self.path)
        number, block = self._search(file, high if reverse else low)
        while True:
            if low[:HASH_BYTES] in block:
                entries = split(block[position_of(block, low) : position_of(block, high)])
                yield from reversed(entries) if reverse else entries
            if reverse and number > 0 and block[:ENTRY_BYTES] > low:
                number -= 1
            elif not reverse and number + 1 < self.block_count and block[-ENTRY_BYTES:] < high:
                number += 1
            else:
                return
            block = self._read_block(file, number)

    def _search(self, file: FileHandle, target: bytes) -> tuple[int, bytes]:
        """Return the number and entries of the block in which ``target`` would be, or at whose edge.

        Hashes are spread evenly, so interpolation finds it with few reads. Keys with many records can mislead that: a
        read that does not halve the distance to the target is followed by a bisection.
        """
        first = 0
        last = self.block_count - 1
        lowest_hash = 0
        highest_hash = 1 << 8 * HASH_BYTES
        target_hash = _hash_of(target)
        distance = 2 * highest_hash
        converges = True
        while True:
            if converges:
                number = first + (last - first + 1) * (target_hash - lowest_hash) // (highest_hash - lowest_hash + 1)
            else:
                number = (first + last) // 2
            block = self._read_block(file, number)
            if number > first and target < block[:ENTRY_BYTES]:
                last = number - 1
                highest_hash = _hash_of(block)
            elif number < last and target > block[-ENTRY_BYTES:]:
                first = number + 1
                lowest_hash = _hash_of(block[-ENTRY_BYTES:])
            else:
                return number, block
            remaining = min(target_hash - lowest_hash, highest_hash - target_hash)
            converges = 2 * remaining < distance
            distance = remaining

    def read(self, first: int, count: int) -> bytes:
        """Return joined entries from number ``first`` on: at least ``count``, unless the run ends before."""
        last = min(first + count, self.count) - 1
        file = _open(self._disk, self.path)
        blocks = [self._read_block(file, number) for number in range(first // BLOCK_ENTRIES, last // BLOCK_ENTRIES + 1)]
        return b"".join(blocks)[first % BLOCK_ENTRIES * ENTRY_BYTES :]

    def _read_block(self, file: FileHandle, number: int) -> bytes:
        size = min(BLOCK_ENTRIES, self.count - number * BLOCK_ENTRIES) * ENTRY_BYTES
        data = _read(file, size + CHECKSUM_BYTES, self.block_position(number))
        block = data[:size]
        if data[size:] != self.block_checksum(number, block):
            raise DamagedRun(self.path, f"block {number} has a wrong checksum")
        return block

    def block_position(self, number: int) -> int:
        return self._first_block_position + number * (BLOCK_ENTRIES * ENTRY_BYTES + CHECKSUM_BYTES)

    def block_checksum(self, number: int, block: bytes) -> bytes:
        return crc32c(block, self._header_checksum ^ number).to_bytes(CHECKSUM_BYTES)


class RunWriter:
    """Writes a run under a temporary name. Methods raise ``OSError``; then remove ``temporary_path``."""

    def __init__(self, disk: Disk, path: str, header: RunHeader) -> None:
        self.run = Run(disk, path, header)
        self.temporary_path = path + ".tmp"
        self._disk = disk
        self._blocks_written = 0
        self._unwritten = b""

    def write(self, entries: list[bytes]) -> None:
        """Append sorted entries."""
        data = self._unwritten + b"".join(entries)
        whole = len(data) - len(data) % (BLOCK_ENTRIES * ENTRY_BYTES)
        self._write_blocks(data[:whole])
        self._unwritten = data[whole:]

    def finish(self) -> Run:
        """Write the last block and the header, and give the file its name."""
        assert self._blocks_written * BLOCK_ENTRIES + len(self._unwritten) // ENTRY_BYTES == self.run.count
        self._write_blocks(self._unwritten)
        header = msgpack.encode(self.run.header)
        self._write(_PREFIX.pack(len(header), crc32c(header)) + header, 0)
        self._disk.rename(self.temporary_path, self.run.path)
        return self.run

    def _write_blocks(self, data: bytes) -> None:
        position = self.run.block_position(self._blocks_written)
        block_bytes = BLOCK_ENTRIES * ENTRY_BYTES
        pieces: list[bytes] = []
        for start in range(0, len(data), block_bytes):
            block = data[start : start + block_bytes]
            pieces += (block, self.run.block_checksum(self._blocks_written, block))
            self._blocks_written += 1
        if pieces:
            self._write(b"".join(pieces), position)

    def _write(self, data: bytes, position: int) -> None:
        fd = self._disk.open(self.temporary_path, create=True)
        try:
            self._disk.write(fd, data, position)
        finally:
            self._disk.close(fd)


def _hash_of(entry: bytes) -> int:
    return int.from_bytes(entry[:HASH_BYTES])


def _open(disk: Disk, path: str) -> FileHandle:
    try:
        return FileHandle(disk, path, disk.open(path, writable=False))
    except OSError as error:
        if error.errno in SHORTAGES:
            raise
        raise DamagedRun(path, error.strerror or str(error)) from error


def _read(file: FileHandle, size: int, position: int) -> bytes:
    try:
        data = file.disk.read(file.fd, size, position)
    except OSError as error:
        raise DamagedRun(file.path, str(error)) from error
    if len(data) < size:
        raise DamagedRun(file.path, "the file is too short")
    return data
