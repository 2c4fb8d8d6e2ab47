"""State on disk: long keys, snapshots, earlier formats, temporary files and the memory budget.

Covers: streams/stores/disk, streams/stores/key_tree, streams/stores/mapped_pages, streams/directories.
"""

import os
import signal
import struct
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from hashlib import blake2b
from pathlib import Path
from random import Random
from unittest.mock import Mock

import lmdb
import pytest
from msgspec import Struct

from ottla.formats.serdes import serde_of
from ottla.runtime.limits import raise_open_files_limit
from ottla.streams import StateError, StoreUnavailableError
from ottla.streams.directories import TemporaryState
from ottla.streams.stores import NO_CHANGE, Backend, Changes, MemoryBackend, Store, StoreSpec, disk, mapped_pages
from ottla.streams.stores.disk import DirectoryBackend
from ottla.streams.stores.mapped_pages import BUDGET_BYTES

DAY_MS = 24 * 3_600_000


@pytest.fixture(params=["memory", "directory"])
def backend(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Backend]:
    with closing(MemoryBackend() if request.param == "memory" else DirectoryBackend(tmp_path, durable=False)) as opened:
        yield opened


def database_keys(directory: Path) -> list[bytes]:
    with lmdb.open(str(directory)) as environment, environment.begin() as transaction:
        return [bytes(key) for key, _ in transaction.cursor()]


@pytest.mark.parametrize("seed", range(4))
def test_keys_of_any_length_are_scanned_and_expired_in_order(
    seed: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(disk, "TRANSACTION_KEYS_MAX", 3)
    rng, model = Random(seed), MemoryBackend()

    def key() -> bytes:
        """Return a key that ends, or differs from others, near the end of a chunk."""
        stem = rng.choice([b"\0", b"a", b"\xff"]) * rng.choice([0, 499, 499, 967, 1_435])
        return stem + bytes(rng.choices(b"\0\1a\xff", k=rng.randrange(4)))

    with closing(DirectoryBackend(tmp_path, durable=False)) as backend:
        for offset in range(150):
            changes: Changes = {key(): (rng.choice([None, b"", b"%d" % offset]), offset) for _ in range(8)}
            expired_below = key() if offset % 25 == 24 else b""
            for target in (backend, model):
                target.write(changes, offset, expired_below)
            for reverse in (False, True):
                start, end = rng.choice([b"", key()]), rng.choice([None, key()])
                assert list(backend.scan(start, end, reverse=reverse)) == list(model.scan(start, end, reverse=reverse))
                assert (backend.get(start), backend.offset) == (model.get(start), offset)
        backend.write({key: NO_CHANGE for key, _, _ in model.scan()}, 150)
    assert database_keys(tmp_path) == [b"\0offset", b"\0time"], "no link is left behind"


def test_a_key_may_be_as_large_as_a_record(backend: Backend) -> None:
    keys = [bytes(600_000) + end for end in (b"", b"a", b"b")]
    backend.write(dict.fromkeys(keys, (b"v", 1)), 1)
    assert [key for key, _, _ in backend.scan(keys[1])] == keys[1:]


def test_the_format_of_the_first_releases_is_migrated(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(disk, "TRANSACTION_KEYS_MAX", 4)
    long_keys = [b"k" * 501 + b"%d" % number for number in range(10)]
    with lmdb.open(str(tmp_path)) as environment, environment.begin(write=True) as transaction:
        transaction.put(b"\0changelog", b"topic")
        transaction.put(b"\0offset", b"12")
        transaction.put(b"\1z", struct.pack(">qI", 7, 0) + b"v")
        for key in long_keys:
            transaction.put(b"\2" + blake2b(key).digest(), struct.pack(">qI", 7, len(key)) + key + b"v")
    for _ in range(2):
        with closing(DirectoryBackend(tmp_path)) as backend:
            backend.begin("topic", 0, 12, DAY_MS)
            assert (backend.offset, list(backend.scan())) == (12, [(key, b"v", 7) for key in [*long_keys, b"z"]])
    assert b"\0changelog" not in database_keys(tmp_path), "after a downgrade the store is rebuilt"


class Prefixed(Struct, frozen=True):
    prefix: bytes

    def to_local(self, key: bytes, value: bytes | None, timestamp: int) -> tuple[bytes, bytes | None]:
        return self.prefix + key, value

    def to_changelog(self, key: bytes, value: bytes | None, timestamp: int) -> tuple[bytes, bytes | None]:
        return key.removeprefix(self.prefix), value


@pytest.mark.parametrize(("layout", "offset"), [(Prefixed(b"1"), 1), (Prefixed(b"2"), 0), (None, 0)])
def test_state_is_kept_only_for_the_same_layout(backend: Backend, layout: Prefixed | None, offset: int) -> None:
    def begin(layout: Prefixed | None) -> Store:
        store = Store(StoreSpec(name="store", key=serde_of(bytes), value=serde_of(bytes), layout=layout), backend)
        store.begin("topic", 0, 1, DAY_MS)
        return store

    begin(Prefixed(b"1")).restore([(b"key", b"value", 1)], 1)
    assert (len(list(begin(layout).scan())), backend.offset) == (offset, offset)


@pytest.mark.parametrize(("indivisible", "offset"), [(False, 10), (True, 0)])
def test_a_write_that_fails_halfway_is_repeated_from_the_changelog(
    indivisible: bool, offset: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def write(count: int, offset: int) -> None:
        backend.write({b"%05d" % number: (bytes(100), 1) for number in range(count)}, offset, indivisible=indivisible)

    def cannot_grow(_: DirectoryBackend) -> None:
        raise OSError("no space left")

    monkeypatch.setattr(disk, "MAP_BYTES_MIN", 1 << 20)
    monkeypatch.setattr(DirectoryBackend, "_grow", cannot_grow)
    with closing(DirectoryBackend(tmp_path)) as backend:
        backend.begin("topic", 0, 0, DAY_MS)
        write(1_000, 10)
        backend.begin("topic", 0, 10, DAY_MS)
        assert backend.offset == 10
        with pytest.raises(StateError, match="cannot be written"):
            write(20_000, 20)
    monkeypatch.undo()
    with closing(DirectoryBackend(tmp_path)) as backend:
        backend.begin("topic", 0, 20, DAY_MS)
        assert backend.offset == offset


def test_a_store_outgrows_its_memory_map(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def write(start: int, end: int) -> None:
        backend.write({b"%05d" % number: (bytes(1_000), 1) for number in range(start, end)}, end)

    monkeypatch.setattr(disk, "MAP_BYTES_MIN", 1 << 20)
    with closing(DirectoryBackend(tmp_path)) as backend:
        for start in range(0, 3_000, 100):
            write(start, start + 50)
            with backend.snapshot() as snapshot:
                write(start + 50, start + 100)
                assert sum(1 for _ in snapshot.scan()) == start + 50, "the map grows while no snapshot is open"
        with backend.snapshot() as snapshot:
            entries = snapshot.scan()
            next(entries)
            write(3_000, 20_000)
            for read in (lambda: snapshot.get(b"00000"), lambda: next(entries)):
                with pytest.raises(StoreUnavailableError, match="outgrown its memory map"):
                    read()
    with closing(DirectoryBackend(tmp_path)) as backend:
        assert (backend.offset, sum(1 for _ in backend.scan())) == (20_000, 20_000)


@pytest.mark.slow
def test_a_process_can_have_thousands_of_stores() -> None:
    if raise_open_files_limit() < 8_000:
        pytest.skip("each store needs three files")
    with ExitStack() as stack:
        for partition in range(2_200):
            backend = stack.enter_context(closing(TemporaryState().open("counts", partition)))
            assert isinstance(backend, DirectoryBackend)
        backend.write({b"%d" % number: (b"", 1) for number in range(100)}, 1)
        assert sum(1 for _ in backend.scan()) == 100


def test_a_snapshot_does_not_see_later_writes(backend: Backend) -> None:
    backend.write({b"a": (b"1", 1), b"b": (b"2", 2)}, 2)
    with backend.snapshot() as snapshot:
        entries = snapshot.scan()
        assert next(entries) == (b"a", b"1", 1)
        backend.write({b"a": (b"3", 3), b"b": NO_CHANGE, b"c": (b"4", 4)}, 5)
        assert (snapshot.offset, snapshot.get(b"a"), list(entries)) == (2, (b"1", 1), [(b"b", b"2", 2)])
    assert [key for key, _, _ in backend.scan()] == [b"a", b"c"]


def test_another_thread_sees_only_whole_writes(backend: Backend, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(disk, "TRANSACTION_KEYS_MAX", 2)

    def read() -> None:
        for _ in range(200):
            with backend.snapshot() as snapshot:
                assert {timestamp for _, _, timestamp in snapshot.scan()} <= {snapshot.offset}

    with ThreadPoolExecutor(1) as thread:
        reading = thread.submit(read)
        while not reading.done():
            offset = backend.offset + 1
            backend.write({b"%d" % number: (b"", offset) for number in range(20)}, offset)
        reading.result()


def test_a_snapshot_of_a_closed_store_raises(tmp_path: Path) -> None:
    backend = DirectoryBackend(tmp_path)
    backend.write({b"a": (b"1", 1), b"b": (b"2", 2)}, 2)
    with backend.snapshot() as snapshot:
        entries = snapshot.scan()
        next(entries)
        backend.close()
        for read in (lambda: snapshot.get(b"a"), lambda: next(entries), backend.snapshot().__enter__):
            with pytest.raises(StateError, match="cannot be read"):
                read()


KILLED = """
import os, signal
from ottla.streams.directories import TemporaryState

backend = TemporaryState().open("counts", 0)
backend.write({b"a": (b"1", 1)}, 1)
print(type(backend).__name__, backend.get(b"a"), flush=True)
os.kill(os.getpid(), signal.SIGKILL)
"""


def test_temporary_state_leaves_no_file_after_sigkill(tmp_path: Path) -> None:
    environment = {**os.environ, "TMPDIR": str(tmp_path)}
    done = subprocess.run([sys.executable, "-c", KILLED], env=environment, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stdout) == (-signal.SIGKILL, "DirectoryBackend (b'1', 1)\n")
    assert list(tmp_path.iterdir()) == []


def test_without_a_temporary_directory_state_is_in_memory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "missing"))
    assert isinstance(TemporaryState().open("counts", 0), MemoryBackend)


GROWTH = """
import sys
from pathlib import Path
from ottla.streams.directories import TemporaryState
from ottla.streams.stores.mapped_pages import MAPPED_PAGES

def status_bytes(name):
    return 1024 * int(Path("/proc/self/status").read_text().split(name + ":")[1].split()[0])

def key(number):
    return b"%016x" % (number * 0x9E3779B97F4A7C15 % 2**64)

count, value_bytes, MAPPED_PAGES.budget_bytes = map(int, sys.argv[1:])
backend, value, step = TemporaryState().open("counts", 0), bytes(value_bytes), min(count // 10, 50_000)
before = status_bytes("VmRSS")
for start in range(0, count, step):
    backend.write({key(number): (value, 1) for number in range(start, start + step)}, start + step)
assert all(backend.get(key(number))[0] == value for number in range(0, count, 5))
assert all(backend.get(key(count + number))[0] is None for number in range(0, count, 5))
assert sum(1 for _ in backend.scan()) == count
print(status_bytes("VmHWM") - before)
"""


@pytest.mark.skipif(sys.platform != "linux", reason="the budget needs /proc")
@pytest.mark.parametrize(
    ("keys", "value_bytes", "budget_bytes", "other_bytes"),
    [
        pytest.param(60_000, 1_000, 8 << 20, 24 << 20, marks=pytest.mark.slow),
        pytest.param(10_000_000, 8, BUDGET_BYTES, 48 << 20, marks=[pytest.mark.soak, pytest.mark.timeout(900)]),
    ],
)
def test_resident_memory_stays_within_the_budget(
    keys: int, value_bytes: int, budget_bytes: int, other_bytes: int
) -> None:
    command = [sys.executable, "-c", GROWTH, str(keys), str(value_bytes), str(budget_bytes)]
    growth = int(subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout)
    assert growth < budget_bytes + other_bytes


@pytest.mark.skipif(sys.platform != "linux", reason="the budget needs /proc")
def test_pages_within_the_budget_are_unmapped_at_a_low_rate(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    clock = Mock(return_value=0.0)
    monkeypatch.setattr(mapped_pages, "time", Mock(monotonic=clock))
    monkeypatch.setattr(disk, "MAPPED_PAGES", mapped_pages.MappedPages())

    def mapped_megabytes_after(seconds: float) -> float:
        clock.return_value += seconds
        backend.get_all([b"absent"] * 256)
        of_store = Path("/proc/self/smaps").read_text().partition(str(tmp_path / "data.mdb"))[2]
        return int(of_store.partition("Rss:")[2].split()[0]) / 1024

    entries: Changes = {b"%d" % number: (b"v" * 100_000, number) for number in range(160)}
    with closing(DirectoryBackend(tmp_path, durable=False)) as backend:
        backend.write(entries, 1)
        for _ in range(2):
            assert backend.get_all(list(entries)) == entries
            assert mapped_megabytes_after(1) > 12
            assert mapped_megabytes_after(60) < 6
