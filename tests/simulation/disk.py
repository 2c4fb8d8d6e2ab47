"""A file system in memory that forgets, when the power is cut, what was not synced.

What a power cut may leave is decided by the rules of ``ottla.testing.crash_images``. The end of a process loses
nothing: its writes stay in the memory of the system, and are still not synced.
"""

from __future__ import annotations

import errno
import os
from dataclasses import dataclass, field
from random import Random
from typing import TYPE_CHECKING, Any

from ottla.storage.disk import Bytes, Disk, FileEntry
from ottla.storage.flush.aio_fsync import Synced
from ottla.testing.crash_images import Change, Content, choose_keep, rename, surviving_names, survivors

if TYPE_CHECKING:
    from collections.abc import Sequence

    from simulation.world import Process, World

ROOT = 0
SYNC_SECONDS = 0.001
DISK_BYTES = 1 << 40


@dataclass(slots=True, eq=False)
class File:
    """A file as running processes see it, the part of it that is durable, and the changes between the two."""

    seen: Content = field(default_factory=Content)
    durable: Content = field(default_factory=Content)
    pending: list[tuple[int, Change]] = field(default_factory=list)
    modified_ms: int = 0


@dataclass(slots=True, eq=False)
class Directory:
    """The same for a directory. A name stands for the number of a file or directory."""

    seen: dict[str, int] = field(default_factory=dict)
    durable: dict[str, int] = field(default_factory=dict)
    pending: list[tuple[int, Change]] = field(default_factory=list)


class Storage:
    """The disk of one machine. It outlives the processes."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.nodes: dict[int, File | Directory] = {ROOT: Directory()}
        self.locks: dict[int, SimulatedDisk] = {}
        self.sync_seconds = SYNC_SECONDS
        self.boots = 1
        self.full = False
        """True if there is no room for new files and longer ones."""
        self.usable_bytes = DISK_BYTES // 2
        """What the disk reports unless it is full. Writes do not change it."""
        self.changes = 0
        """The number of changes so far. A sync covers those before its beginning."""

    def add(self, node: int, change: Change) -> None:
        """Note a change that is not durable yet."""
        self.changes += 1
        self.nodes[node].pending.append((self.changes, change))

    def settle(self, node: int, began: int) -> None:
        """Make the changes durable that were there when a sync began."""
        found = self.nodes.get(node)
        if found is None:
            return
        kept = []
        for at, change in found.pending:
            if at > began:
                kept.append((at, change))
            elif isinstance(found, File):
                found.durable.apply(change)
            else:
                rename(found.durable, change)
        found.pending = kept

    def cut_power(self, rng: Random) -> None:
        """Keep what was durable, and of the later changes what the rules and the dice allow."""
        self.boots += 1
        keep = choose_keep(rng)
        before, self.nodes = self.nodes, {}
        self.locks.clear()
        self._survive(ROOT, before, rng, keep)

    def _survive(self, node: int, before: dict[int, File | Directory], rng: Random, keep: float) -> None:
        found = before[node]
        if isinstance(found, File):
            content = survivors(found.durable, found.pending, rng, keep)
            self.nodes[node] = File(content, content.copy(), modified_ms=found.modified_ms)
            return
        names = surviving_names(found.durable, found.pending, rng, keep)
        self.nodes[node] = Directory(names, dict(names))
        for child in names.values():
            self._survive(child, before, rng, keep)


class SimulatedDisk(Disk):
    """The file system as one process sees it. After the end of the process every call fails."""

    def __init__(self, storage: Storage, process: Process, *, kernel_syncs: bool) -> None:
        """``kernel_syncs``: the kernel syncs files without a thread of the process."""
        self.storage = storage
        self.process = process
        self._kernel_syncs = kernel_syncs
        self._files: dict[int, int] = {}

    def boot_id(self) -> str:
        return str(self.storage.boots)

    def identity(self, path: str) -> str:
        return str(self._require(path))

    def end(self) -> None:
        """Take the files and locks from the process."""
        self._files.clear()
        self.storage.locks = {node: disk for node, disk in self.storage.locks.items() if disk is not self}

    # -- paths ---------------------------------------------------------------------------------------------------------

    def _find(self, path: str) -> int | None:
        if not self.process.alive:
            raise OSError(errno.EIO, "the process has ended", path)
        node: int | None = ROOT
        for name in path.split("/"):
            if name:
                directory = self.storage.nodes[node] if node is not None else None
                if not isinstance(directory, Directory):
                    return None
                node = directory.seen.get(name)
        return node

    def _require(self, path: str) -> int:
        node = self._find(path)
        if node is None:
            raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), path)
        return node

    def _directory(self, path: str) -> tuple[int, Directory]:
        node = self._require(path)
        found = self.storage.nodes[node]
        if not isinstance(found, Directory):
            raise NotADirectoryError(errno.ENOTDIR, os.strerror(errno.ENOTDIR), path)
        return node, found

    def _change_names(self, path: str, *names: tuple[str, int | None]) -> None:
        node, directory = self._directory(path)
        change = Change("names", node, names=names)
        rename(directory.seen, change)
        self.storage.add(node, change)

    def _create(self, path: str, new: File | Directory) -> int:
        parent, name = os.path.split(path)
        self._directory(parent)
        self._require_room(path)
        node = self.storage.world.new_descriptor()
        self.storage.nodes[node] = new
        self._change_names(parent, (name, node))
        return node

    # -- files ---------------------------------------------------------------------------------------------------------

    def open(self, path: str, *, create: bool = False, writable: bool = True) -> int:
        node = self._find(path)
        if node is None:
            if not create:
                raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), path)
            node = self._create(path, File(modified_ms=self.storage.world.wall_ms()))
        elif not isinstance(self.storage.nodes[node], File):
            raise IsADirectoryError(errno.EISDIR, os.strerror(errno.EISDIR), path)
        descriptor = self.storage.world.new_descriptor()
        self._files[descriptor] = node
        return descriptor

    def _file(self, fd: int) -> File:
        node = self._files.get(fd)
        if node is None:
            raise OSError(errno.EBADF, os.strerror(errno.EBADF))
        found = self.storage.nodes[node]
        assert isinstance(found, File)
        return found

    def close(self, fd: int) -> None:
        node = self._files.pop(fd, None)
        if node is not None and self.storage.locks.get(node) is self:
            del self.storage.locks[node]

    def _require_room(self, path: str | None = None) -> None:
        if self.storage.full:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC), path)

    def write(self, fd: int, data: Bytes, position: int) -> None:
        if position + len(memoryview(data).cast("B")) > self._file(fd).seen.size:
            self._require_room()
        self._apply(fd, Change("write", self._files.get(fd, -1), position, bytes(data)))

    def truncate(self, fd: int, size: int) -> None:
        self._apply(fd, Change("truncate", self._files.get(fd, -1), size))

    def _apply(self, fd: int, change: Change) -> None:
        file = self._file(fd)
        file.seen.apply(change)
        file.modified_ms = self.storage.world.wall_ms()
        self.storage.add(change.node, change)

    def read(self, fd: int, size: int, position: int) -> bytes:
        content = self._file(fd).seen
        size = max(0, min(size, content.size - position))
        data = bytes(content.data[position : position + size])
        return data + bytes(size - len(data))

    def size(self, fd: int) -> int:
        return self._file(fd).seen.size

    def modified_ms(self, path: str) -> int:
        found = self.storage.nodes[self._require(path)]
        return found.modified_ms if isinstance(found, File) else 0

    def set_modified_ms(self, path: str, modified_ms: int) -> None:
        found = self.storage.nodes[self._require(path)]
        if isinstance(found, File):
            found.modified_ms = modified_ms

    def sync_data(self, fd: int) -> None:
        self._file(fd)
        self.storage.settle(self._files[fd], self.storage.changes)

    def sync(self, fd: int) -> None:
        self.sync_data(fd)

    def kernel_sync(self) -> Any:
        return SimulatedKernelSync(self) if self._kernel_syncs else None

    def node_of(self, fd: int) -> int:
        """Return the number of an open file."""
        return self._files[fd]

    def map(self, path: str) -> bytes:  # type: ignore[override]  # there is nothing to map
        return self.read_file(path)

    # -- names ---------------------------------------------------------------------------------------------------------

    def rename(self, source: str, target: str) -> None:
        node = self._require(source)
        parent, name = os.path.split(source)
        assert parent == os.path.dirname(target), "names move within a directory"
        self._change_names(parent, (name, None), (os.path.basename(target), node))

    def unlink(self, path: str) -> None:
        self._require(path)
        self._change_names(os.path.dirname(path), (os.path.basename(path), None))

    def make_directory(self, path: str) -> None:
        if self._find(path) is not None:
            raise FileExistsError(errno.EEXIST, os.strerror(errno.EEXIST), path)
        self._create(path, Directory())

    def remove_directory(self, path: str) -> None:
        _, directory = self._directory(path)
        if directory.seen:
            raise OSError(errno.ENOTEMPTY, os.strerror(errno.ENOTEMPTY), path)
        self._change_names(os.path.dirname(path), (os.path.basename(path), None))

    def sync_directory(self, path: str) -> None:
        self.storage.settle(self._directory(path)[0], self.storage.changes)

    def entries(self, path: str) -> list[FileEntry]:
        _, directory = self._directory(path)
        found = []
        for name, node in sorted(directory.seen.items()):
            child = self.storage.nodes[node]
            is_file = isinstance(child, File)
            found.append(FileEntry(name, not is_file, child.seen.size if isinstance(child, File) else 0))
        return found

    def exists(self, path: str) -> bool:
        return self._find(path) is not None

    def is_directory(self, path: str) -> bool:
        node = self._find(path)
        return node is not None and isinstance(self.storage.nodes[node], Directory)

    def lock(self, path: str) -> int:
        fd = self.open(path, create=True)
        node = self._files[fd]
        if node in self.storage.locks:
            self._files.pop(fd)
            raise BlockingIOError(errno.EAGAIN, "locked by another process", path)
        self.storage.locks[node] = self
        return fd

    def usage(self, path: str) -> tuple[int, int]:
        return DISK_BYTES, 0 if self.storage.full else self.storage.usable_bytes

    def path_size(self, path: str) -> int:
        return self.storage.nodes[self._require(path)].seen.size  # type: ignore[union-attr]  # a file

    def allocate(self, path: str, size: int) -> None:
        """Refuse the reserve file, so that a full disk fails every write."""
        raise OSError(errno.EOPNOTSUPP, os.strerror(errno.EOPNOTSUPP), path)


class SimulatedKernelSync:
    """A queue of syncs in the kernel, as ``ottla.storage.flush.aio_fsync`` has it."""

    def __init__(self, disk: SimulatedDisk) -> None:
        self._disk = disk
        self._process = disk.process
        self._descriptor = disk.storage.world.new_descriptor()
        self._process.descriptors[self._descriptor] = self
        self._running: dict[int, tuple[int, int]] = {}
        self._ended: list[Synced] = []
        self._closed = False

    def fileno(self) -> int:
        return self._descriptor

    def readable(self) -> bool:
        return bool(self._ended)

    def writable(self) -> bool:
        return False

    def submit(self, syncs: Sequence[tuple[int, int]]) -> int:
        if self._closed:
            return 0
        storage = self._disk.storage
        for token, descriptor in syncs:
            self._running[token] = self._disk.node_of(descriptor), storage.changes
            storage.world.after(storage.sync_seconds * (0.5 + storage.world.rng.random()), self._end, token)
        return len(syncs)

    def _end(self, token: int) -> None:
        if not self._process.alive or token not in self._running:
            return
        self._disk.storage.settle(*self._running.pop(token))
        self._ended.append(Synced(token, 0))
        self._process.loop.selector.touch(self._descriptor)

    def reap(self) -> list[Synced]:
        ended, self._ended = self._ended, []
        return [] if self._closed else ended

    def close(self) -> list[Synced]:
        """End the queue. The syncs in progress end at once."""
        for token in list(self._running):
            self._end(token)
        ended, self._ended, self._closed = self._ended, [], True
        return ended

    def close_descriptor(self) -> None:
        self._process.descriptors.pop(self._descriptor, None)
