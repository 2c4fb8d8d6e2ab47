"""All calls into the file system. Tests replace ``Disk``, to make calls fail or to record what was durable at a time.

Paths are ``str``. Positions and sizes are in bytes. All methods raise ``OSError`` and no other error. Several threads
may call them at the same time.
"""

import errno
import fcntl
import mmap
import os
import shutil
import sys
from collections.abc import Callable, Iterable
from functools import partial
from threading import Lock
from typing import Final, NamedTuple, Protocol

from ottla.model.disk_reserve import AUTOMATIC, disk_levels
from ottla.runtime.boot import boot_id
from ottla.runtime.fsync import sync_directory, sync_fully
from ottla.storage.errors import NO_SPACE
from ottla.storage.flush.aio_fsync import KernelSync

type Bytes = bytes | bytearray | memoryview

RELEASES_MAX: Final = 3
"""For one call. Another program may take the released space first, and no release helps if inodes are lacking."""

_locked: Final[dict[int, os.stat_result]] = {}
"""The files that this process has locked, by descriptor. Some descriptors may have been closed since."""
_locking: Final = Lock()


class FileEntry(NamedTuple):
    """One name in a directory."""

    name: str
    is_directory: bool
    size: int


class HeldSpace(Protocol):
    """Space that is held for calls that find the disk full."""

    def release(self, device: int, size: int, /) -> bool:
        """Free ``size`` bytes or more on a file system. Return False if none were freed."""
        ...


class Disk:
    """The real file system. A call that finds it full is repeated with space from ``reserves``."""

    reserves: tuple[HeldSpace, ...] = ()
    reserve_bytes = AUTOMATIC
    """``ottla.disk.reserve.bytes``."""

    def boot_id(self) -> str:
        return boot_id()

    def identity(self, path: str) -> str:
        """Return a text that a copy of this file does not have, also if it takes the file's place."""
        found = os.stat(path)
        return f"{found.st_ino}:{found.st_ctime_ns}"

    # Files -----------------------------------------------------------------------------------------------------------

    def open(self, path: str, *, create: bool = False, writable: bool = True) -> int:
        flags = (os.O_RDWR if writable else os.O_RDONLY) | os.O_CLOEXEC
        if not create:
            return os.open(path, flags)
        return self._add_name(path, partial(os.open, path, flags | os.O_CREAT, 0o644))

    def close(self, fd: int) -> None:
        os.close(fd)

    def write(self, fd: int, data: Bytes, position: int) -> None:
        """Write all of ``data``, with several system calls if needed. After an error any part may be in the file."""
        size = data.nbytes if isinstance(data, memoryview) else len(data)
        try:
            written = os.pwrite(fd, data, position)
            if written < size:
                _write_all(fd, memoryview(data).cast("B")[written:], position + written)
        except OSError as error:
            self._repeat_with_space(error, fd, size, partial(_write_all, fd, memoryview(data).cast("B"), position))

    def _repeat_with_space[T](self, error: OSError, place: int | str, size: int, call: Callable[[], T]) -> T:
        """Repeat a call that has failed with ``error`` at a descriptor or path, if a reserve has space for it."""
        for _ in range(RELEASES_MAX):
            if error.errno not in NO_SPACE:
                break
            if not any(reserve.release(self.device(place), size) for reserve in self.reserves):
                break
            try:
                return call()
            except OSError as again:
                error = again
        try:
            raise error
        finally:
            del error  # Its traceback refers to this frame, and a broker rarely collects reference cycles.

    def allocate(self, path: str, size: int) -> None:
        """Create or resize a file that only occupies ``size`` bytes of the disk."""
        fd = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o644)
        try:
            present = os.fstat(fd).st_size
            if size <= present:
                os.ftruncate(fd, size)
            elif hasattr(os, "posix_fallocate"):
                os.posix_fallocate(fd, present, size - present)
            else:
                _write_all(fd, memoryview(bytes(size - present)), present)
        finally:
            os.close(fd)

    def read(self, fd: int, size: int, position: int) -> bytes:
        """Read ``size`` bytes. Return fewer only at the end of the file."""
        data = os.pread(fd, size, position)
        if len(data) == size or not data:
            return data
        parts = [data]
        got = len(data)
        while got < size:
            data = os.pread(fd, size - got, position + got)
            if not data:
                break
            parts.append(data)
            got += len(data)
        return b"".join(parts)

    def truncate(self, fd: int, size: int) -> None:
        """Cut the file to ``size``, or extend it with a hole."""
        os.ftruncate(fd, size)

    def size(self, fd: int) -> int:
        return os.fstat(fd).st_size

    def path_size(self, path: str) -> int:
        return os.stat(path).st_size

    def device(self, place: int | str) -> int:
        """Return the number of the file system of a descriptor or path."""
        return os.stat(place).st_dev

    def modified_ms(self, path: str) -> int:
        return os.stat(path).st_mtime_ns // 1_000_000

    def set_modified_ms(self, path: str, modified_ms: int) -> None:
        os.utime(path, ns=(modified_ms * 1_000_000, modified_ms * 1_000_000))

    def sync_data(self, fd: int) -> None:
        """Make the file's content and size durable: they survive a power cut. Other metadata may be lost."""
        if hasattr(os, "fdatasync"):
            os.fdatasync(fd)
        else:
            sync_fully(fd)

    def sync(self, fd: int) -> None:
        sync_fully(fd)

    def kernel_sync(self) -> KernelSync | None:
        """Return a queue that does the work of ``sync_data`` without a thread, or None if the system has none.

        A subclass that replaces ``sync_data`` must return None.
        """
        return KernelSync.open()

    def map(self, path: str) -> mmap.mmap | bytes:
        """Map the file into memory for reading."""
        fd = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
        try:
            size = os.fstat(fd).st_size
            return mmap.mmap(fd, size, prot=mmap.PROT_READ) if size else b""
        finally:
            os.close(fd)

    # Names -----------------------------------------------------------------------------------------------------------

    def rename(self, source: str, target: str) -> None:
        """Rename atomically; an existing ``target`` is replaced. The new name is durable after ``sync_directory``."""
        self._add_name(target, partial(os.rename, source, target))

    def _add_name[T](self, path: str, call: Callable[[], T]) -> T:
        try:
            return call()
        except OSError as error:
            return self._repeat_with_space(error, os.path.dirname(path), 0, call)

    def unlink(self, path: str) -> None:
        os.unlink(path)

    def make_directory(self, path: str) -> None:
        self._add_name(path, partial(os.mkdir, path))

    def make_directories(self, path: str) -> list[str]:
        """Create a directory and its parents, if they do not exist. Return the directories that have a new name.

        The new names are durable after ``sync_new_names``.
        """
        if self.is_directory(path):
            return []
        parent = os.path.dirname(path)
        changed = self.make_directories(parent) if parent and parent != path else []
        self.make_directory(path)
        return [*changed, parent]

    def remove_directory(self, path: str) -> None:
        """Remove an empty directory."""
        os.rmdir(path)

    def remove_tree(self, path: str) -> None:
        """Remove a directory and its content."""
        for entry in self.entries(path):
            below = os.path.join(path, entry.name)
            if entry.is_directory:
                self.remove_tree(below)
            else:
                self.unlink(below)
        self.remove_directory(path)

    def sync_directory(self, path: str) -> None:
        sync_directory(path)

    def sync_new_names(self, directories: Iterable[str]) -> None:
        """Sync directories. One of another user may allow new names but no reading: it is left out."""
        for path in directories:
            try:
                self.sync_directory(path or ".")
            except PermissionError:
                continue

    def entries(self, path: str) -> list[FileEntry]:
        """List a directory, sorted by name. A file that another thread or process removes meanwhile may be left out."""
        listed = []
        with os.scandir(path) as directory:
            for entry in directory:
                try:
                    listed.append(FileEntry(entry.name, entry.is_dir(follow_symlinks=True), entry.stat().st_size))
                except FileNotFoundError:
                    if entry.is_symlink():
                        raise
        listed.sort()
        return listed

    def exists(self, path: str) -> bool:
        return os.path.exists(path)

    def is_directory(self, path: str) -> bool:
        return os.path.isdir(path)

    def lock(self, path: str) -> int:
        """Lock a file for this process and return its descriptor. Raises ``BlockingIOError`` if it is locked already.

        This is a record lock, the kind that Java uses, so Ottla and Apache Kafka exclude each other. The system grants
        a record lock twice to the same process, so ``_locked`` is checked first. ``flock`` would refuse the second
        lock, but on macOS, NFS and SMB it conflicts with record locks, even with those of the same process.
        """
        with _locking:
            if _has_locked(path):
                raise BlockingIOError(errno.EAGAIN, "locked by this process", path)
            fd = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o644)
            try:
                fcntl.lockf(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except OSError as error:
                os.close(fd)
                if error.errno in {errno.EACCES, errno.EAGAIN}:
                    raise BlockingIOError(errno.EAGAIN, "locked by another process", path) from error
                error.filename = path
                raise
            _locked[fd] = os.fstat(fd)
        return fd

    def usage(self, path: str) -> tuple[int, int]:
        """Return ``(total, usable)`` bytes of the file system that holds ``path``."""
        usage = shutil.disk_usage(path)
        return usage.total, usage.free

    # Made of the methods above ---------------------------------------------------------------------------------------

    def spare_bytes(self, path: str) -> int:
        """Return the bytes that work which can wait may take: those above the floor of the reserve."""
        total, usable = self.usage(path)
        # Some network file systems report no size at all.
        return usable - disk_levels(total, self.reserve_bytes).floor if total else sys.maxsize

    def read_file(self, path: str) -> bytes:
        fd = self.open(path, writable=False)
        try:
            return self.read(fd, self.size(fd), 0)
        finally:
            self.close(fd)

    def sync_path(self, path: str) -> None:
        """Sync a file or directory by its path. Do nothing if it does not exist."""
        try:
            if self.is_directory(path):
                self.sync_directory(path)
                return
            fd = self.open(path, writable=False)
        except FileNotFoundError, NotADirectoryError:
            return
        try:
            self.sync(fd)
        finally:
            self.close(fd)

    def replace_file(self, path: str, data: bytes, *, durable: bool) -> None:
        """Replace the content of ``path`` through ``path.tmp``. A crash leaves the old or the new content.

        If ``durable`` is false, the caller must sync the file and its directory. A power cut before that may leave an
        empty file.
        """
        temporary = path + ".tmp"
        fd = self.open(temporary, create=True)
        try:
            self.truncate(fd, 0)
            self.write(fd, data, 0)
            if durable:
                self.sync(fd)
        finally:
            self.close(fd)
        self.rename(temporary, path)
        if durable:
            self.sync_directory(os.path.dirname(path))

    def unlink_if_exists(self, path: str) -> bool:
        try:
            self.unlink(path)
        except FileNotFoundError:
            return False
        return True


class UnsyncedDisk(Disk):
    """A disk that syncs nothing: for files that are temporary, or that are all synced together afterwards."""

    def sync_data(self, fd: int) -> None: ...

    def sync(self, fd: int) -> None: ...

    def sync_directory(self, path: str) -> None: ...

    def kernel_sync(self) -> None: ...


def _write_all(fd: int, data: memoryview, position: int) -> None:
    while data:
        written = os.pwrite(fd, data, position)
        if written <= 0:
            raise OSError(errno.EIO, "write made no progress")
        data = data[written:]
        position += written


def _has_locked(path: str) -> bool:
    """Return True if this process has locked ``path``.

    This does not open the file, because closing any descriptor of it would release the lock.
    """
    try:
        wanted = os.stat(path)
    except FileNotFoundError:
        return False
    return any(os.path.samestat(file, wanted) and _is_open(fd, file) for fd, file in _locked.items())


def _is_open(fd: int, file: os.stat_result) -> bool:
    try:
        return os.path.samestat(os.fstat(fd), file)
    except OSError:
        return False
