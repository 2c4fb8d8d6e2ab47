"""The backend on disk: one LMDB database for each store of each task.

A large write is split into several LMDB transactions, because LMDB keeps the dirty pages of one in memory. The offset
is in the last of them: after a crash in between, the changelog is read from the previous offset, which repeats the
write. Snapshots begin between writes only.

A store's memory map takes address space, of which a process has 128 TiB at most. So it starts small, and is replaced by
a larger one as the store grows. That ends the open snapshots, so it is done early, at a moment when there are none.
"""

import errno
import os
import struct
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from itertools import islice
from pathlib import Path
from threading import RLock
from typing import Final

import lmdb

from ottla.streams.errors import StateError, StoreUnavailableError
from ottla.streams.stores import key_tree
from ottla.streams.stores.backend import NO_CHANGE, Change, Changes, Entry, Snapshot
from ottla.streams.stores.key_tree import ROOT, SHORT_KEY_BYTES_MAX
from ottla.streams.stores.mapped_pages import ACCESS_BYTES, MAPPED_PAGES

MAP_BYTES_MIN: Final = 1 << 30
"""The file is only as large as its contents."""
TRANSACTION_KEYS_MAX: Final = 512
"""Each key may dirty a page of its own, and LMDB keeps that memory until the store is closed."""
TRANSACTION_KEYS_MIN: Final = 8
PROCESS_TRANSACTION_KEYS_MAX: Final = 16_384
"""The sum over all stores of the process: 64 MiB of pages."""
READERS_MAX: Final = 126
READ_KEYS_MAX: Final = 128
"""How many keys are read before their pages are charged to the budget."""

_SOURCE: Final = b"\x00source"
"""Identifies the changelog that the state was built from."""
_OFFSET: Final = b"\x00offset"
_TIME: Final = b"\x00time"
"""When the state was last complete, or empty: all tombstones that it lacks were in the changelog then."""
_V1_SOURCE: Final = b"\x00changelog"
"""The key of the source in the first format. Without it, a release that reads only that format rebuilds the store."""
_V1_LONG_KEY: Final = b"\x02"
_HEAD: Final = struct.Struct(">qI")
"""In front of each value: its timestamp, and in the first format the length of a long key that follows."""
_HEAD_BYTES: Final = _HEAD.size
_ERRORS: Final = (OSError, lmdb.Error, struct.error)
_DAMAGE: Final = (lmdb.CorruptedError, lmdb.InvalidError, lmdb.PageNotFoundError, lmdb.PanicError, struct.error)


class DirectoryBackend:
    """One store of one task. Threads may take turns with it; only ``snapshot`` may be called at any time.

    ``durable``: ``close`` flushes the files. All methods raise ``StateError``.
    """

    def __init__(self, directory: Path, *, durable: bool = True) -> None:
        self._directory = directory
        self._durable = durable
        self.directory = directory if durable else None
        self._complete_at = 0
        """The changelog's offset from which on the state is complete."""
        self._lock = RLock()
        """Held by writes, by ``close`` and by each read of a snapshot."""
        self._snapshots: set[_SharedReader] = set()
        try:
            directory.mkdir(parents=True, exist_ok=True)
            self._environment = lmdb.open(
                str(directory), map_size=_map_bytes_for(directory), metasync=False, sync=False, max_readers=READERS_MAX
            )
            self._reader = _Reader(self._environment, directory)
            """Serves all reads until the next write."""
        except _ERRORS as error:
            raise _failure(directory, "opened", error) from error
        self.offset = self._reader.offset
        MAPPED_PAGES.watch(self, directory / "data.mdb")
        if self._reader.transaction.get(_V1_SOURCE) is not None:
            self._migrate()

    def begin(self, changelog: str, start: int, end: int, delete_retention_ms: int) -> None:
        self._complete_at = end

        def discard_if_unusable(transaction: "lmdb.Transaction[bytes]") -> None:
            known = transaction.get(_SOURCE) == changelog.encode() and start <= self.offset <= end
            age_ms = 1000 * (time.time() - int(transaction.get(_TIME, b"0")))
            if not known or (self.offset < end and age_ms >= delete_retention_ms):
                transaction.drop(self._environment.open_db(txn=transaction), delete=False)
                transaction.put(_SOURCE, changelog.encode())
                transaction.put(_TIME, b"%d" % time.time())
                self._put_offset(transaction, start)

        with self._writing():
            self._transact(discard_if_unusable)

    def get(self, key: bytes) -> Change:
        return self._reader.get(key)

    def get_all(self, keys: Sequence[bytes]) -> Changes:
        return self._reader.get_all(keys)

    def scan(self, start: bytes = b"", end: bytes | None = None, *, reverse: bool = False) -> Iterator[Entry]:
        return self._reader.scan(start, end, reverse=reverse)

    def write(self, changes: Changes, offset: int, expired_below: bytes = b"", *, indivisible: bool = False) -> None:
        keys = sorted(key for key in changes if key >= expired_below) if expired_below else sorted(changes)
        keys_max = _transaction_keys_max()
        source = None

        def write_from(start: int, transaction: "lmdb.Transaction[bytes]") -> None:
            _apply(transaction, keys[start : start + keys_max], changes)
            if start + keys_max >= len(keys):
                self._put_offset(transaction, offset)
                if source is not None:
                    transaction.put(_SOURCE, source)

        with self._writing():
            self._grow_early()
            if indivisible and (expired_below or len(keys) > keys_max):
                source = self._transact(lambda transaction: transaction.pop(_SOURCE))
            while expired_below and self._transact(partial(_delete_below, expired_below, keys_max)):
                pass
            for start in range(0, len(keys) or 1, keys_max):
                self._transact(partial(write_from, start))

    @contextmanager
    def snapshot(self) -> Iterator[Snapshot]:
        with self._lock:
            try:
                snapshot = _SharedReader(_Reader(self._environment, self._directory), self._lock)
            except _ERRORS as error:
                raise _failure(self._directory, "read", error) from error
            self._snapshots.add(snapshot)
        try:
            yield snapshot
        finally:
            with self._lock:
                self._snapshots.discard(snapshot)
                snapshot.end()

    def close(self) -> None:
        with self._lock:
            MAPPED_PAGES.forget(self)
            try:
                if self._durable:
                    self._environment.sync(True)
            except _ERRORS as error:
                raise _failure(self._directory, "flushed", error) from error
            finally:
                self._environment.close()

    @contextmanager
    def _writing(self) -> Iterator[None]:
        with self._lock:
            try:
                self._reader.transaction.abort()  # It would keep LMDB from reusing pages.
                try:
                    yield
                finally:
                    self._reader = _Reader(self._environment, self._directory)
                    self.offset = self._reader.offset
            except _ERRORS as error:
                raise _failure(self._directory, "written", error) from error

    def _transact[T](self, change: Callable[["lmdb.Transaction[bytes]"], T]) -> T:
        """Call a function in a write transaction, and again in a larger map if its changes do not fit."""
        while True:
            try:
                with self._environment.begin(write=True) as transaction:
                    return change(transaction)
            except lmdb.MapFullError:
                self._grow()

    def _grow_early(self) -> None:
        if self._snapshots:
            return
        info = self._environment.info()
        if 2 * info["last_pgno"] * self._environment.stat()["psize"] > info["map_size"]:
            self._grow()

    def _grow(self) -> None:
        """Replace the map by one of twice the size. No transaction may point into the old one."""
        for snapshot in self._snapshots:
            snapshot.end()
        MAPPED_PAGES.forget(self)
        self._environment.set_mapsize(2 * self._environment.info()["map_size"])
        MAPPED_PAGES.watch(self, self._directory / "data.mdb")

    def _put_offset(self, transaction: "lmdb.Transaction[bytes]", offset: int) -> None:
        transaction.put(_OFFSET, b"%d" % offset)
        if offset >= self._complete_at:
            transaction.put(_TIME, b"%d" % time.time())

    def _migrate(self) -> None:
        """Move the long keys of the first format, which are stored under their digest, into the key tree."""
        with self._writing():
            while self._transact(_migrate_long_keys):
                pass
            self._transact(lambda transaction: transaction.put(_SOURCE, transaction.pop(_V1_SOURCE) or b""))


@contextmanager
def foreign_snapshot(directory: Path) -> Iterator[Snapshot]:
    """Read a store that another process has open. It may be in the middle of a write. Raises ``StateError``."""
    try:
        with lmdb.open(str(directory), map_size=_map_bytes_for(directory), readonly=True, create=False) as environment:
            yield _Reader(environment, directory)
    except _ERRORS as error:
        raise _failure(directory, "read", error) from error


class _Reader:
    """The contents of a store at one time, for one thread at a time."""

    def __init__(self, environment: lmdb.Environment, directory: Path) -> None:
        self.transaction = environment.begin()
        self.offset = int(self.transaction.get(_OFFSET, b"0"))
        self._directory = directory

    def get(self, key: bytes) -> Change:
        try:
            found = self.transaction.get(ROOT + key if len(key) <= SHORT_KEY_BYTES_MAX else key_tree.path(key)[-1])
            if found is None:
                MAPPED_PAGES.charge(ACCESS_BYTES)
                return NO_CHANGE
            MAPPED_PAGES.charge(ACCESS_BYTES + len(found))
            return found[_HEAD_BYTES:], _HEAD.unpack_from(found)[0]
        except _ERRORS as error:
            raise _failure(self._directory, "read", error) from error

    def get_all(self, keys: Sequence[bytes]) -> Changes:
        get = self.transaction.get
        read_head = _HEAD.unpack_from
        entries: Changes = {}
        try:
            for start in range(0, len(keys), READ_KEYS_MAX):
                part = keys[start : start + READ_KEYS_MAX]
                mapped_bytes = len(part) * ACCESS_BYTES
                for key in part:
                    found = get(ROOT + key if len(key) <= SHORT_KEY_BYTES_MAX else key_tree.path(key)[-1])
                    if found is not None:
                        mapped_bytes += len(found)
                        entries[key] = found[_HEAD_BYTES:], read_head(found)[0]
                MAPPED_PAGES.charge(mapped_bytes)
        except _ERRORS as error:
            raise _failure(self._directory, "read", error) from error
        return entries

    def scan(self, start: bytes = b"", end: bytes | None = None, *, reverse: bool = False) -> Iterator[Entry]:
        charge = MAPPED_PAGES.charge
        try:
            charge(ACCESS_BYTES)
            for key, found in key_tree.walk(self.transaction, end if reverse else start, reverse=reverse):
                if key < start if reverse else end is not None and key >= end:
                    return
                charge(16 * (len(key) + len(found)))  # Pages that are neighbours in key order need not be in the file.
                yield key, found[_HEAD_BYTES:], _HEAD.unpack_from(found)[0]
        except _ERRORS as error:
            raise _failure(self._directory, "read", error) from error


class _SharedReader:
    """A reader for another thread. The lock keeps the store from being closed in the middle of a read."""

    def __init__(self, reader: _Reader, lock: RLock) -> None:
        self.offset = reader.offset
        self._reader = reader
        self._lock = lock
        self._has_ended = False

    def get(self, key: bytes) -> Change:
        with self._lock:
            self._check_open()
            return self._reader.get(key)

    def scan(self, start: bytes = b"", end: bytes | None = None, *, reverse: bool = False) -> Iterator[Entry]:
        entries = self._reader.scan(start, end, reverse=reverse)
        while True:
            with self._lock:
                self._check_open()
                entry = next(entries, None)
            if entry is None:
                return
            yield entry

    def end(self) -> None:
        """End the transaction. The caller holds the lock."""
        if not self._has_ended:
            self._has_ended = True
            self._reader.transaction.abort()

    def _check_open(self) -> None:
        if self._has_ended:
            raise StoreUnavailableError("the store has outgrown its memory map during this query")


def _map_bytes_for(directory: Path) -> int:
    """Return the size of a map that leaves the store in a directory room to grow."""
    file = directory / "data.mdb"
    return max(MAP_BYTES_MIN, 4 * file.stat().st_size) if file.exists() else MAP_BYTES_MIN


def _transaction_keys_max() -> int:
    share = PROCESS_TRANSACTION_KEYS_MAX // max(1, MAPPED_PAGES.count)
    return min(TRANSACTION_KEYS_MAX, max(TRANSACTION_KEYS_MIN, share))


def _delete_below(end: bytes, keys_max: int, transaction: "lmdb.Transaction[bytes]") -> bool:
    """Delete the first keys below ``end``. Return True if there may be more."""
    count = key_tree.delete_first(transaction, end, keys_max)
    MAPPED_PAGES.charge(count * ACCESS_BYTES)
    return count == keys_max


def _apply(transaction: "lmdb.Transaction[bytes]", keys: list[bytes], changes: Changes) -> None:
    """Write the changes of some keys. They are sorted, so most are on the page of their predecessor."""
    pack, entries = _HEAD.pack, []
    for key in keys:
        value, timestamp = changes[key]
        if value is None:
            key_tree.delete(transaction, key)
        elif len(key) <= SHORT_KEY_BYTES_MAX:
            entries.append((ROOT + key, pack(timestamp, 0) + value))
        else:
            key_tree.put(transaction, key, pack(timestamp, 0) + value)
    transaction.cursor().putmulti(entries)
    MAPPED_PAGES.charge(len(keys) * ACCESS_BYTES)


def _migrate_long_keys(transaction: "lmdb.Transaction[bytes]") -> bool:
    """Move some long keys. Return False if there were none."""
    cursor = transaction.cursor()
    entries = islice(cursor, TRANSACTION_KEYS_MAX) if cursor.set_range(_V1_LONG_KEY) else ()
    changes: Changes = {}
    for entry, found in [(entry, found) for entry, found in entries if entry.startswith(_V1_LONG_KEY)]:
        timestamp, key_bytes = _HEAD.unpack_from(found)
        changes[found[_HEAD_BYTES : _HEAD_BYTES + key_bytes]] = found[_HEAD_BYTES + key_bytes :], timestamp
        transaction.delete(entry)
    _apply(transaction, sorted(changes), changes)
    return bool(changes)


def _failure(directory: Path, action: str, error: Exception) -> StateError:
    message = f"the state in {directory} cannot be {action}: {error}"
    if isinstance(error, _DAMAGE):
        message += ". Delete it: it is restored from the changelog"
    elif os.strerror(errno.EMFILE) in str(error):  # LMDB's errors have no errno.
        message += ". Each store of each task needs three files: raise the hard limit (ulimit -Hn)"
    elif os.strerror(errno.ENOMEM) in str(error):
        message += (
            ". Each store of each task needs two memory maps and at least 1 GiB of address space: raise "
            "vm.max_map_count or ulimit -v, or run more processes"
        )
    return StateError(message)
