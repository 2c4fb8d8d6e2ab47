"""Window and session stores against a dictionary, through commits and restores."""

import random
from collections.abc import Iterable
from typing import Any

import pytest

from ottla.formats.serdes import BYTES, STRING
from ottla.streams import StateError, Windowed
from ottla.streams.durations import TIMESTAMP_MAX
from ottla.streams.stores import ChangelogRecord, MemoryBackend, Store, StoreSpec
from ottla.streams.stores.session import SessionStore, session_store_spec
from ottla.streams.stores.window import WindowStore, window_store_spec

KEYS = (b"", b"\0", b"\0\0", b"\0\xff", b"a", b"a\0", b"a\0\x01", b"ab", b"\xff", b"z" * 2000)
RETENTION_MS = 3_000
Rows = list[tuple[Windowed[bytes], str]]


def window_spec(**options: Any) -> StoreSpec:
    return window_store_spec("s", BYTES, STRING, end_of=lambda start: start + 10, retention_ms=RETENTION_MS, **options)


def commit(store: Store, changelog: list[ChangelogRecord]) -> None:
    changelog += store.changes()
    store.commit(len(changelog))


def restored(spec: StoreSpec, changelog: list[ChangelogRecord]) -> Store:
    store = Store(spec, MemoryBackend())
    for start in range(0, len(changelog), 7):
        store.restore(changelog[start : start + 7], start + 7)
    return store


def by_key(rows: Iterable[tuple[Windowed[bytes], str]]) -> Rows:
    return sorted(rows, key=lambda row: row[0].key)


@pytest.mark.parametrize("origin", [0, TIMESTAMP_MAX - 20_000])
@pytest.mark.parametrize("kind", ["time ordered", "segmented", "sessions"])
def test_a_store_answers_like_a_dictionary_of_its_retained_entries(kind: str, origin: int) -> None:
    rng, sessions = random.Random(1), kind == "sessions"
    spec = window_spec(time_ordered=kind == "time ordered")
    if sessions:
        spec = session_store_spec("s", BYTES, STRING, retention_ms=RETENTION_MS)
    opened: Any = SessionStore if sessions else WindowStore
    changelog: list[ChangelogRecord] = []
    processor_metadata: dict[str, int] = {}
    store, newest = Store(spec, MemoryBackend()), -1
    model: dict[Windowed[bytes], str | None] = {}

    def time_of(window: Windowed[bytes]) -> int:
        return window.end if sessions else window.start

    for step in range(200):
        time = origin + max(0, 100 * step - 500 * rng.randrange(8))
        window = Windowed(rng.choice(KEYS), *((max(origin, time - step % 3), time) if sessions else (time, time + 10)))
        window = rng.choice([window, window, rng.choice([window, *list(model)[-9:]])])
        value = model[window] = rng.choice([None, str(step), str(step)])
        newest = max(newest, time_of(window))
        opened(store, processor_metadata).put(*([window] if sessions else [window.key, window.start]), value, step)
        if rng.random() < 0.3:
            commit(store, changelog)
            store = restored(spec, changelog) if rng.random() < 0.3 else store

        typed = opened(store, processor_metadata)
        first = origin + 100 * rng.randint(step - 40, step)
        last = first + rng.choice([0, 1_000, TIMESTAMP_MAX])
        low, high = rng.choice(KEYS), rng.choice(KEYS)
        retained = {known: text for known, text in model.items() if text and time_of(known) > newest - RETENTION_MS}
        rows = [(known, text) for known, text in retained.items() if first <= time_of(known) and known.start <= last]
        rows.sort(key=lambda row: (time_of(row[0]), row[0].start, row[0].key))
        assert typed.find(window)[0] == retained.get(window)
        assert list(typed.fetch_all(first, last)) == rows
        assert list(typed.fetch_all(first, last, reverse=True)) == rows[::-1]
        assert list(typed.fetch(low, first, last)) == [row for row in rows if row[0].key == low]
        assert list(typed.fetch(low, first, last, reverse=True)) == [row for row in rows[::-1] if row[0].key == low]
        in_range = by_key(row for row in rows if low <= row[0].key <= high)
        assert by_key(typed.fetch_range(low, high, first, last)) == in_range
        assert by_key(typed.fetch_range(None, None, first, last, reverse=True)) == by_key(rows[::-1])


@pytest.mark.parametrize("time_ordered", [True, False])
def test_expired_windows_leave_the_backend_without_tombstones(time_ordered: bool) -> None:
    store = Store(window_spec(time_ordered=time_ordered), MemoryBackend())
    windows: WindowStore[bytes, str] = WindowStore(store, {})
    changelog: list[ChangelogRecord] = []
    for start in range(0, 100_000, 1_000):
        windows.put(b"a", start, "x", start)
        commit(store, changelog)
    assert changelog == [(b"a" + start.to_bytes(8) + bytes(4), b"x", start) for start in range(0, 100_000, 1_000)]
    assert 3 <= len(list(store.backend.scan())) <= 12
    assert [window.start for window, _ in WindowStore[bytes, str](store).fetch(b"a")] == [97_000, 98_000, 99_000]


def test_duplicates_are_kept_in_order_also_after_a_restore() -> None:
    spec = window_spec(duplicates=True)
    processor_metadata: dict[str, int] = {}
    changelog: list[ChangelogRecord] = []
    for value in ("x", None, "y"):
        store = restored(spec, changelog)
        windows: WindowStore[bytes, str] = WindowStore(store, processor_metadata)
        windows.put(b"a", 5, value, 5)
        commit(store, changelog)
    assert [value for _, value in windows.fetch(b"a")] == ["x", "y"]
    assert windows.get(b"a", 5) == "y"
    assert [key[-4:] for key, _, _ in changelog] == [b"\0\0\0\1", b"\0\0\0\3"]

    windows = WindowStore(restored(spec, changelog), {})  # The offsets have lost their metadata.
    windows.put(b"a", 5, "z", 5)
    assert [value for _, value in windows.fetch(b"a")] == ["x", "y", "z"]


def test_only_a_session_that_may_be_in_the_changelog_gets_a_tombstone() -> None:
    store = Store(session_store_spec("s", STRING, STRING, retention_ms=100), MemoryBackend())
    sessions: SessionStore[str, str] = SessionStore(store, {})
    sessions.put(Windowed("a", 1, 1), "x", 1)
    sessions.put(Windowed("a", 1, 1), None, 2)
    assert (store.changes(), store.buffered_bytes) == ([], 0)

    sessions.put(Windowed("a", 1, 2), "y", 2)
    key = b"a" + (2).to_bytes(8) + (1).to_bytes(8)
    assert store.changes() == [(key, b"y", 2)]  # Written, but the commit is postponed.
    sessions.put(Windowed("a", 1, 2), None, 3)
    assert store.changes() == [(key, None, 3)]


def test_impossible_windows_are_rejected() -> None:
    windows: WindowStore[bytes, str] = WindowStore(Store(window_spec(), MemoryBackend()), {})
    with pytest.raises(ValueError, match="the start of a window must be"):
        windows.put(b"a", -1, "x", 0)
    assert windows.get(b"a", -1) is None
    store = Store(session_store_spec("s", BYTES, STRING, retention_ms=1), MemoryBackend())
    with pytest.raises(ValueError, match="cannot end at 1, before its start at 2"):
        SessionStore[bytes, str](store, {}).put(Windowed(b"a", 2, 1), "x", 0)
    with pytest.raises(StateError, match="has no window"):
        store.restore([(b"plain", b"x", 0)], 1)
