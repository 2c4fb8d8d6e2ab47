"""A store holds what was put, commits each key once, and forgets what is rolled back. Covers: streams/stores,
streams/directories."""

from __future__ import annotations

import mmap
import os
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path
from random import Random
from typing import Any

import lmdb
import pytest

from harness.patches import patch_in_thread
from ottla.formats.serdes import serde_of
from ottla.streams import App, RecordError, StateError, directories
from ottla.streams.directories import StateDirectory
from ottla.streams.stores import Backend, MemoryBackend, Store, disk
from ottla.streams.stores.disk import DirectoryBackend
from ottla.streams.stores.store import ENTRY_OVERHEAD_BYTES
from ottla.streams.task import Input, Task
from ottla.streams.topology import StoreSpec

KINDS = ["memory", "directory"]
DAY_MS = 24 * 3_600_000


@pytest.fixture(params=KINDS)
def make(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Callable[[], Backend]]:
    """Open the backend, again with what it had."""
    memory = MemoryBackend()
    opened: list[Backend] = []

    def open_again() -> Backend:
        if request.param == "memory":
            return memory
        while opened:
            opened.pop().close()
        opened.append(DirectoryBackend(tmp_path / "store"))
        return opened[0]

    yield open_again
    while opened:
        opened.pop().close()


def spec(value: Any = int) -> StoreSpec:
    return StoreSpec(name="counts", key=serde_of(str), value=serde_of(value))


def test_what_is_committed_is_there_when_the_store_is_opened_again(make: Callable[[], Backend]) -> None:
    store = Store(spec(), make())
    store.put("a", 1, 10)
    store.put("b", 2, 20)
    store.commit(5)
    store.put("a", None, 30)
    store.commit(7)
    store.put("c", 3, 40)
    backend = make()
    assert backend.offset == 7
    store = Store(spec(), backend)
    assert dict(store.items()) == {"b": 2}
    assert store.find("b") == (2, 20)
    assert store.find("a") == (None, -1)


def test_each_key_is_committed_once_with_its_last_value_and_time() -> None:
    store = Store(spec(), MemoryBackend())
    for number in range(5):
        store.put("a", number, number * 10)
    assert store.changes() == [(b"a", b"\0\0\0\0\0\0\0\4", 40)]
    store.commit(1)
    assert store.changes() == []


def test_a_rollback_leaves_no_trace() -> None:
    store = Store(spec(), MemoryBackend())
    store.put("committed", 1, 1)
    store.commit(1)
    for key in ("committed", "new"):
        store.put(key, 2, 2)
    store.expire(b"d")
    store.rollback()
    assert (store.changes(), store.buffered_bytes, dict(store.items())) == ([], 0, {"committed": 1})


def test_the_buffer_counts_each_key_once_and_reads_not_at_all() -> None:
    store = Store(spec(str), MemoryBackend())
    for size in (1_000, 10, 100):
        store.put("key", "x" * size, 1)
    assert store.get("absent") is None
    assert store.buffered_bytes == ENTRY_OVERHEAD_BYTES + len("key") + 100


def test_scans_merge_the_buffer_with_the_backend(make: Callable[[], Backend]) -> None:
    rng = Random(7)
    store, model = Store(spec(), make()), dict[bytes, bytes]()

    def key() -> bytes:
        return bytes(rng.choices(b"\0ab\xff", k=rng.randrange(4)))

    for step in range(600):
        written, value = key(), rng.choice([None, b"", b"%d" % step])
        store.write(written, value, 1)
        model.pop(written, None)
        model |= {} if value is None else {written: value}
        if step % 100 == 99:
            store.expire(limit := key())
            model = {kept: value for kept, value in model.items() if kept >= limit}
        if step % 100 == 99 or rng.random() < 0.1:
            store.commit(step)
        start, end, reverse = key(), rng.choice([None, key()]), rng.random() < 0.5
        expected = [row for row in sorted(model.items()) if start <= row[0] and (end is None or row[0] < end)]
        assert [entry[:2] for entry in store.scan(start, end, reverse=reverse)] == expected[:: -1 if reverse else 1]


def test_reads_and_writes_in_bulk_equal_single_ones(make: Callable[[], Backend]) -> None:
    rng = Random(7)
    bulk, single = Store(spec(), make()), Store(spec(), MemoryBackend())
    keys = [rng.randbytes(rng.choice((1, 4, 500, 501))) for _ in range(3 * disk.READ_KEYS_MAX)]
    for step in range(40):
        written = rng.sample(keys, rng.choice((2, 100)))
        changes = {key: (rng.choice([None, b"", b"%d" % step]), step) for key in written}
        bulk.write_all(changes)
        for key, change in changes.items():
            single.write(key, *change)
        assert (bulk.changes(), bulk.buffered_bytes) == (single.changes(), single.buffered_bytes)
        assert list(bulk.scan()) == list(single.scan())
        assert bulk.read_all(keys) == {key: (value, timestamp) for key, value, timestamp in single.scan()}
        if rng.random() < 0.2:
            bulk.commit(step)
            single.commit(step)


def test_a_value_that_is_changed_in_place_changes_nothing_stored() -> None:
    store = Store(spec(list), MemoryBackend())
    mine = [1]
    store.put("a", mine, 1)
    mine.append(2)
    store.get("a").append(3)
    assert store.get("a") == [1]
    store.commit(1)
    store.get("a").append(4)
    assert dict(store.items()) == {"a": [1]}


def test_committed_and_buffered_keys_are_all_there(make: Callable[[], Backend]) -> None:
    store = Store(spec(), make())
    for number in range(100):
        store.put(str(number), number, number)
        if number % 30 == 0:
            store.commit(number)
    assert dict(store.items()) == {str(number): number for number in range(100)}
    assert [store.get(str(number)) for number in range(100)] == list(range(100))


def test_keys_and_values_may_have_any_length(make: Callable[[], Backend]) -> None:
    keys = [b"", b"\0", *(bytes([65 + size % 26]) * size for size in (499, 500, 501, 511, 512, 5_000))]
    make().write({key: (b"v" + key, 7) for key in keys}, 1)
    backend = make()
    assert {key: value for key, value, _ in backend.scan()} == {key: b"v" + key for key in keys}
    assert [backend.get(key) for key in keys] == [(b"v" + key, 7) for key in keys]
    backend.write(dict.fromkeys(keys, (None, 8)), 2)
    assert [entry[:2] for entry in backend.scan()] == []


def test_state_is_kept_for_the_changelog_that_it_is_a_part_of(make: Callable[[], Backend]) -> None:
    def filled() -> Backend:
        backend = make()
        backend.begin("topic one", 0, 0, DAY_MS)
        backend.write({b"a": (b"1", 1)}, 10)
        return make()

    backend = filled()
    backend.begin("topic one", 0, 30, DAY_MS)
    assert (backend.offset, backend.get(b"a")) == (10, (b"1", 1))
    for changelog, start, end in (("topic two", 0, 30), ("topic one", 0, 9), ("topic one", 11, 30)):
        backend = filled()
        backend.begin(changelog, start, end, DAY_MS)
        assert (backend.offset, backend.get(b"a")) == (start, (None, -1))


@pytest.mark.parametrize("retention_ms", [60_000, DAY_MS, 7 * DAY_MS])
def test_state_that_is_older_than_deletions_are_remembered_is_rebuilt(
    retention_ms: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    now = 1_000_000.0
    patch_in_thread(monkeypatch, disk.time, "time", lambda: now)
    backend = DirectoryBackend(tmp_path)
    backend.begin("topic", 0, 0, retention_ms)
    backend.write({b"a": (b"1", 1)}, 10)
    now += retention_ms / 1000 - 1
    backend.begin("topic", 0, 20, retention_ms)
    assert backend.offset == 10
    backend.write({}, 11)  # A restoration that is interrupted does not make the state younger.
    now += 2
    backend.begin("topic", 0, 11, retention_ms)
    assert backend.offset == 11, "nothing was written since"
    backend.begin("topic", 0, 20, retention_ms)
    assert (backend.offset, backend.get(b"a")) == (0, (None, -1))
    backend.close()


def test_a_damaged_store_is_not_blamed_on_the_record_that_reads_it(tmp_path: Path) -> None:
    backend = DirectoryBackend(tmp_path)
    backend.write({b"%d" % number: (bytes(8), 1) for number in range(1_000)}, 10)
    backend.close()
    data = tmp_path / "data.mdb"
    content, size = data.read_bytes(), mmap.PAGESIZE
    pages = [content[at : at + size] for at in range(0, len(content), size)]
    data.write_bytes(b"".join(bytes(size) if b"\x01777" in page else page for page in pages))

    app = App("shop", "127.0.0.1:1")
    app.stream("in", key=str).group_by_key().count(name="counts")
    (part,) = app.topology.split()
    skipped: list[RecordError] = []
    with closing(DirectoryBackend(tmp_path)) as damaged:
        task = Task(part, 0, {"counts": Store(part.stores[0], damaged)}, failed=skipped.append)
        task.add(Input("in", [b"777"], [b"value"], [1], [0], 1))
        with pytest.raises(StateError, match=r"cannot be read: .*Delete it"):
            task.process()
        with pytest.raises(StateError, match="cannot be "):
            damaged.write({b"777": (b"1", 1)}, 11)
    assert skipped == []


def test_a_store_that_is_full_says_so_and_keeps_what_it_had(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def cannot_grow(_: DirectoryBackend) -> None:
        raise lmdb.MapFullError("MDB_MAP_FULL")

    monkeypatch.setattr(disk, "MAP_BYTES_MIN", 1 << 17)
    monkeypatch.setattr(DirectoryBackend, "_grow", cannot_grow)
    backend = DirectoryBackend(tmp_path)
    backend.write({b"a": (b"1", 1)}, 10)
    with pytest.raises(StateError, match="cannot be written: "):
        backend.write({b"a": (b"2", 2), b"b": (bytes(1 << 18), 2)}, 20)
    backend.close()
    backend = DirectoryBackend(tmp_path)
    assert (backend.offset, [entry[:2] for entry in backend.scan()]) == (10, [(b"a", b"1")])
    backend.close()


def test_each_process_has_a_directory_of_its_own_and_finds_it_again(tmp_path: Path) -> None:
    first, second = StateDirectory(tmp_path), StateDirectory(tmp_path)
    assert first.instance != second.instance
    name = first.instance
    first.close()
    first = StateDirectory(tmp_path)
    assert first.instance == name
    first.close()
    second.close()


def test_a_directory_reports_the_offsets_of_its_intact_stores(tmp_path: Path) -> None:
    with closing(StateDirectory(tmp_path)) as directory:
        for partition in (3, 12):
            with closing(directory.open("counts", partition)) as backend:
                backend.write({}, 100 + partition)
        (tmp_path / "0" / "counts" / "3" / "data.mdb").write_text("something else" * 1000)
        assert (directory.offsets("counts"), directory.offsets("other")) == ({12: 112}, {})


def test_state_survives_a_killed_process_but_not_a_stop_of_the_machine(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def reopen() -> list[tuple[bytes, bytes]]:
        directory = StateDirectory(tmp_path)
        backend = directory.open("counts", 0)
        found = [entry[:2] for entry in backend.scan()]
        backend.write({b"a": (b"1", 1)}, 10)
        backend.close()
        os.close(directory._lock)  # as the end of the process does
        return found

    assert reopen() == []
    assert reopen() == [(b"a", b"1")]
    monkeypatch.setattr(directories, "boot_id", lambda: "another start")
    assert reopen() == []


def test_the_marker_of_open_stores_and_the_stores_of_a_killed_process_are_synced(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    synced: dict[int, int] = {}

    def note_size(fd: int) -> None:
        status = os.fstat(fd)
        synced[status.st_ino] = status.st_size

    monkeypatch.setattr("ottla.runtime.fsync.sync_fully", note_size)
    monkeypatch.setattr(directories, "boot_id", lambda: "this start")
    directory = StateDirectory(tmp_path)
    assert synced[(tmp_path / "0" / "lock").stat().st_ino] == len("this start")
    assert (tmp_path / "0").stat().st_ino in synced
    directory.open("counts", 0).close()
    os.close(directory._lock)  # as the end of the process does
    StateDirectory(tmp_path).close()
    assert (tmp_path / "0" / "counts" / "0" / "data.mdb").stat().st_ino in synced


MANY_STORES = """
import resource, sys
from pathlib import Path
from ottla.streams.directories import StateDirectory

resource.setrlimit(resource.RLIMIT_NOFILE, (32, 128))
directory, stores = StateDirectory(Path(sys.argv[1])), []
try:
    while True:
        stores.append(directory.open("counts", len(stores)))
except Exception as error:
    print(len(stores), error)
"""


def test_stores_use_the_hard_limit_of_open_files_and_name_it(tmp_path: Path) -> None:
    done = subprocess.run([sys.executable, "-c", MANY_STORES, tmp_path], capture_output=True, text=True, check=True)
    opened, message = done.stdout.split(maxsplit=1)
    assert int(opened) > 32
    assert "ulimit -Hn" in message
    assert "Delete" not in message


def test_a_state_directory_that_cannot_be_used_is_named(tmp_path: Path) -> None:
    (tmp_path / "file").write_text("")
    with pytest.raises(StateError, match="file"):
        StateDirectory(tmp_path / "file")
    (tmp_path / "store").mkdir()
    (tmp_path / "store" / "data.mdb").write_text("something else" * 1000)
    with pytest.raises(StateError, match="Delete it"):
        DirectoryBackend(tmp_path / "store")
