"""A directory as a bucket. ``obstore`` has one too, but it neither syncs nor knows the allowed directories.

An object is written to a partial file, which is synced and renamed. Listings leave partial files out. The name of one
follows from its object's, so one that a kill has left is reused by the next put and removed by a delete.
"""

import asyncio
import fcntl
import os
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from stat import S_ISREG, S_IWGRP
from typing import BinaryIO, Final, Protocol
from zlib import crc32

from ottla.runtime.buckets.bucket import StoredObject, check_name, errors_at
from ottla.runtime.fsync import sync_directory, sync_fully
from ottla.runtime.object_store import ObjectChangedError, ObjectNotFoundError, ObjectStoreError

_THREADS: Final = 8
_COPY_BYTES: Final = 1024 * 1024
_SHARED_PARTIAL: Final = ".ottla-partial"
EXCLUSIVE_PARTIAL: Final = ".partial"


class AllowedPaths(Protocol):
    """Decides which files may be opened. Both methods raise ``PermissionError`` for any other."""

    def resolve(self, path: str | Path) -> Path: ...

    def open(self, path: str | Path, flags: int) -> int: ...


class _AllPaths:
    def __init__(self, permissions: Callable[[], int]) -> None:
        self._permissions = permissions

    def resolve(self, path: str | Path) -> Path:
        return Path(path)

    def open(self, path: str | Path, flags: int) -> int:
        return os.open(path, flags, self._permissions() & 0o666)


class DirectoryBucket:
    """Implements ``Bucket`` and ``AsyncBucket``, without tags and conditional replaces. No error is retriable."""

    def __init__(self, url: str, root: Path, *, is_shared: bool, allowed: AllowedPaths | None = None) -> None:
        """Other programs read and write in a directory that ``is_shared``: partial files are hidden from them, and
        empty subdirectories stay. In any other, a subdirectory is removed with its last object, and new files
        are private."""
        self.url = url.rstrip("/")
        self._root = root
        self._is_shared = is_shared
        self._partial_suffix = _SHARED_PARTIAL if is_shared else EXCLUSIVE_PARTIAL
        self._allowed = allowed or _AllPaths(self._permissions)
        # Not the loop's threads, because a network file system may hang. They start with the first asynchronous call.
        self._threads = ThreadPoolExecutor(_THREADS, thread_name_prefix="bucket")

    def list(self, directory: str) -> Iterator[StoredObject]:
        return filter(None, map(self.find, self._names(directory)))

    def find(self, name: str) -> StoredObject | None:
        with suppress(ObjectNotFoundError), self._errors(name):
            status = self._path(name).stat()
            if S_ISREG(status.st_mode):
                return StoredObject(name, status.st_size, _etag(status), modified_ms=status.st_mtime_ns // 1_000_000)
        return None

    def read(self, stored: StoredObject, start: int, end: int) -> bytes:
        return self._get(stored.name, (start, end), stored.etag)

    def put(self, name: str, chunks: Iterable[bytes], size: int, tags: Mapping[str, str]) -> None:
        del size, tags
        self._put(name, chunks)

    def replace(self, name: str, data: bytes, previous: StoredObject | None) -> StoredObject:
        del previous
        self._put(name, [data])
        return StoredObject(name, len(data), None)

    def delete(self, name: str) -> None:
        with self._errors(name):
            path = self._allowed.resolve(self._path(name))
            # In this order, because a cancelled upload may be renaming its file.
            self._partial_of(path).unlink(missing_ok=True)
            path.unlink(missing_ok=True)
        if not self._is_shared:
            with suppress(OSError):  # The directory is not empty.
                for directory in Path(name).parents[:-1]:
                    (self._root / directory).rmdir()

    async def list_async(self, directory: str) -> Sequence[str]:
        return await self._in_thread(lambda: sorted(self._names(directory)))

    async def get_async(self, name: str, span: tuple[int, int] | None = None) -> memoryview:
        return memoryview(await self._in_thread(self._get, name, span))

    async def put_async(self, name: str, data: bytes) -> None:
        await self._in_thread(self._put, name, [data])

    async def create_async(self, name: str, data: bytes) -> None:
        await self._in_thread(self._create, name, data)

    async def put_stream_async(self, name: str, chunks: AsyncIterator[bytes]) -> None:
        # No descriptor stays open between the steps, so a cancelled upload has nothing to close.
        path = await self._in_thread(self._begin, name)
        async for chunk in chunks:
            await self._in_thread(self._append, name, path, chunk)
        await self._in_thread(self._commit, name, path, [])

    async def copy_async(self, source: str, target: str) -> None:
        await self._in_thread(self._copy, source, target)

    async def delete_async(self, names: Sequence[str]) -> None:
        for name in names:
            await self._in_thread(self.delete, name)

    def close(self) -> None:
        self._threads.shutdown(wait=False, cancel_futures=True)

    def _names(self, directory: str) -> Iterator[str]:
        with self._errors(directory):
            top = self._path(directory) if directory else self._root
            for parent, _, files in os.walk(top, onerror=_raise_unless_missing):
                for file in files:
                    if not file.endswith(self._partial_suffix):
                        yield Path(parent, file).relative_to(self._root).as_posix()

    def _get(self, name: str, span: tuple[int, int] | None, etag: str | None = None) -> bytes:
        with self._errors(name), open(self._path(name), "rb", opener=self._allowed.open) as file:
            if etag is not None and etag != _etag(os.fstat(file.fileno())):
                raise ObjectChangedError("it has changed")
            if span is None:
                return file.read()
            start, end = span
            file.seek(start)
            return file.read(max(end - start, 0))

    def _copy(self, source: str, target: str) -> None:
        with self._errors(source):
            file = open(self._path(source), "rb", opener=self._allowed.open)  # noqa: SIM115 - closed below
        with file:
            self._put(target, iter(partial(file.read, _COPY_BYTES), b""))

    def _put(self, name: str, chunks: Iterable[bytes]) -> None:
        self._commit(name, self._begin(name), chunks)

    def _create(self, name: str, data: bytes) -> None:
        """Put an object unless it exists. Writers exclude each other by a lock on its partial file."""
        with self._errors(name):
            path = self._allowed.resolve(self._path(name))
            self._make_parents(path)
            partial_path = self._partial_of(path)
            with open(self._allowed.open(partial_path, os.O_WRONLY | os.O_CREAT), "wb") as file:
                fcntl.flock(file, fcntl.LOCK_EX)
                if path.exists():
                    partial_path.unlink(missing_ok=True)
                    raise ObjectChangedError("it exists already")
                file.truncate()
                file.write(data)
                file.flush()
                sync_fully(file.fileno())
                partial_path.replace(path)
            sync_directory(path.parent)

    def _begin(self, name: str) -> Path:
        """Create an object's empty partial file, and the directories above it. Return the object's path."""
        with self._errors(name):
            path = self._allowed.resolve(self._path(name))
            if path.name.endswith(self._partial_suffix):
                raise ObjectStoreError(f"names that end with {self._partial_suffix} are reserved for partial files")
            self._make_parents(path)
            os.close(self._allowed.open(self._partial_of(path), os.O_WRONLY | os.O_CREAT | os.O_TRUNC))
        return path

    def _append(self, name: str, path: Path, chunk: bytes) -> None:
        with self._errors(name), self._open_partial(path) as file:
            file.write(chunk)

    def _commit(self, name: str, path: Path, last_chunks: Iterable[bytes]) -> None:
        with self._errors(name):
            with self._open_partial(path) as file:
                file.writelines(last_chunks)
                file.flush()
                sync_fully(file.fileno())
            self._partial_of(path).replace(path)
            sync_directory(path.parent)

    def _open_partial(self, path: Path) -> BinaryIO:
        # Without O_CREAT: if the upload was cleaned up meanwhile, a new file would lack its first chunks.
        return open(self._allowed.open(self._partial_of(path), os.O_WRONLY | os.O_APPEND), "ab")

    def _make_parents(self, path: Path) -> None:
        if not path.parent.exists():
            _make_directory(self._root.parent, 0o777)
            _make_directory(path.parent, self._permissions())

    def _permissions(self) -> int:
        """Return the mode of a new directory, before the umask."""
        if self._is_shared:
            return 0o777
        with suppress(FileNotFoundError):
            # Brokers that run as different users share the directory through its group.
            if self._root.stat().st_mode & S_IWGRP:
                return 0o770
        return 0o700

    def _path(self, name: str) -> Path:
        check_name(name)
        return self._root / name

    def _partial_of(self, path: Path) -> Path:
        if self._is_shared:
            # The checksum leaves room for the suffix, however long the name is.
            return path.with_name(f".{crc32(os.fsencode(path.name)):08x}{self._partial_suffix}")
        return path.with_name(path.name + self._partial_suffix)

    @contextmanager
    def _errors(self, name: str) -> Iterator[None]:
        """Keep failures of the file system apart from those of decoders, which raise ``OSError`` too."""
        with errors_at(self.url, name):
            try:
                yield
            except OSError as error:
                kind = ObjectNotFoundError if isinstance(error, FileNotFoundError) else ObjectStoreError
                raise kind(error.strerror or str(error)) from None

    async def _in_thread[T](self, call: Callable[..., T], *arguments: object) -> T:
        return await asyncio.get_running_loop().run_in_executor(self._threads, call, *arguments)


def _raise_unless_missing(error: OSError) -> None:
    if not isinstance(error, FileNotFoundError):
        raise error


def _etag(status: os.stat_result) -> str:
    """Return the version of a file. The offsets of sources contain it, so its format must not change."""
    return f"{status.st_mtime_ns:x}-{status.st_size:x}"


def _make_directory(path: Path, mode: int) -> None:
    """Create a directory and those above it, durably."""
    if not path.exists():
        _make_directory(path.parent, mode)
        path.mkdir(mode, exist_ok=True)
        sync_directory(path.parent)
