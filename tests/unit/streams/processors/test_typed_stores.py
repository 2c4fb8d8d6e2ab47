"""The stores of processors, against models."""

import random
from collections.abc import Callable
from itertools import count
from typing import Any

import pytest

from ottla.streams import (
    App,
    KeyValueStore,
    Processor,
    Record,
    StoreDefinition,
    TestDriver,
    TopologyError,
    Version,
    VersionedStore,
)
from ottla.streams.durations import TIMESTAMP_MAX

KEYS = [
    b"",
    b"\x00",
    b"\x00\x00",
    b"\x00\xff",
    b"a",
    b"a\x00",
    b"a\xff",
    b"ab",
    b"b",
    b"\xff",
    b"\xff\xff",
    b"k" * 5000,
]


class Remote:
    """Runs functions of a store inside a processor, each in a commit of its own."""

    def __init__(self, app: App, definition: StoreDefinition[Any]) -> None:
        self._calls: list[Callable[[Any], object]] = []
        self._results: list[Any] = []
        calls, results = self._calls, self._results

        class Run(Processor[bytes, bytes, bytes, bytes]):
            def process(self, record: Record[bytes, bytes]) -> None:
                results.append(calls.pop()(self.context.store(definition)))

        app.stream("in").process(Run, definition)
        self.driver = TestDriver(app)

    def __call__[S](self, function: Callable[[Any], S]) -> S:
        self._calls.append(function)
        self.driver.send("in", b"")
        result: S = self._results.pop()
        return result


def key_value() -> Remote:
    app = App("app", "")
    return Remote(app, app.key_value_store("state", key=bytes, value=list[int]))


def versioned(history_ms: int) -> Remote:
    app = App("app", "")
    return Remote(app, app.versioned_store("state", key=bytes, value=str, history=history_ms))


@pytest.mark.parametrize("seed", range(5))
def test_a_key_value_store_is_a_sorted_dict(seed: int) -> None:
    rng, run = random.Random(seed), key_value()
    model: dict[bytes, list[int]] = {}

    def step(store: KeyValueStore[bytes, list[int]]) -> None:
        for number in range(4):
            key, other, reverse = rng.choice(KEYS), rng.choice(KEYS), rng.random() < 0.5
            if rng.random() < 0.3:
                assert store.pop(key, None) == model.pop(key, None)
            else:
                store[key] = model[key] = [number]
            items = sorted(model.items(), reverse=reverse)
            assert list(store.range(key, other, reverse=reverse)) == [item for item in items if key <= item[0] <= other]
            assert list(store.range(end=other, reverse=reverse)) == [item for item in items if item[0] <= other]
            assert list(store.prefix(other, reverse=reverse)) == [item for item in items if item[0].startswith(other)]
            assert (dict(store), len(store), bool(store)) == (model, len(model), bool(model))

    for _ in range(20):
        run(step)
        if rng.random() < 0.3:
            run.driver.restart()
    run(KeyValueStore.clear)
    assert run.driver.store("state") == {}


def test_an_iteration_sees_the_writes_ahead_of_it() -> None:
    def iterate(store: KeyValueStore[bytes, list[int]]) -> list[tuple[bytes, list[int]]]:
        seen = []
        for item in store.range():
            seen.append(item)
            store.delete(b"b")
            store.put(b"c", [9])
        return seen

    run = key_value()
    run(lambda store: store.update({b"a": [1], b"b": [2], b"c": [3]}))
    assert run(iterate) == [(b"a", [1]), (b"c", [9])]


def test_only_a_write_changes_a_value() -> None:
    run = key_value()
    run(lambda store: (store.put(b"a", [1]), store[b"a"].append(2)))
    assert run.driver.store("state") == {b"a": [1]}
    with pytest.raises(KeyError):
        run(lambda store: store.__delitem__(b"missing"))
    with pytest.raises(ValueError, match="a key of the store 'state' cannot be None"):
        run(lambda store: store.get(None))
    with pytest.raises(TypeError, match="a key for the store 'state' cannot be serialized"):
        run(lambda store: store.get("text"))


def test_processors_of_different_topics_share_a_store() -> None:
    app = App("app", "")
    total = app.key_value_store("total", key=str, value=int)

    class Add(Processor[str, int, str, int]):
        def process(self, record: Record[str, int]) -> None:
            store = self.context.store(total)
            store[record.key] = store.get(record.key, 0) + record.value

    app.stream("left", key=str, value=int).process(Add, total)
    app.stream("right", key=str, value=int).process(Add, total)
    app.stream("unconnected", key=str, value=int).process(Add)
    driver = TestDriver(app)
    driver.send("left", 1, key="a")
    driver.send("right", 2, key="a")
    assert driver.store("total") == {"a": 3}
    with pytest.raises(TopologyError, match="the store 'total' is not connected"):
        driver.send("unconnected", 4, key="a")


@pytest.mark.parametrize("start", [0, TIMESTAMP_MAX - 400])
@pytest.mark.parametrize("seed", range(3))
def test_a_versioned_store_answers_as_if_it_kept_every_version(seed: int, start: int) -> None:
    rng, run = random.Random(seed), versioned(10)
    model: dict[bytes, dict[int, str | None]] = {key: {} for key in KEYS}
    now = start

    def expected(key: bytes, as_of: int) -> Version[str] | None:
        time = max((time for time in model[key] if time <= as_of), default=None)
        if time is None or (as_of < now - 10 and time != max(model[key])):
            return None
        return None if (value := model[key][time]) is None else Version(value, time)

    def step(store: VersionedStore[bytes, str]) -> None:
        nonlocal now
        for _ in range(3):
            key, value = rng.choice(KEYS), rng.choice([None, "", "\x00", "x"])
            time = min(max(start, now + rng.randint(-14, 6)), TIMESTAMP_MAX)
            assert store.put(key, value, time) == (time >= now - 10)
            if time >= now - 10:
                model[key][time], now = value, max(now, time)
        for key in KEYS:
            as_of = max(0, now - rng.randint(0, 14))
            assert (store.get(key), store.get(key, as_of)) == (expected(key, TIMESTAMP_MAX), expected(key, as_of))

    for _ in range(80):
        run(step)
        if rng.random() < 0.1:
            run.driver.restart()
    latest = {key: version.value for key in KEYS if (version := expected(key, TIMESTAMP_MAX))}
    assert run.driver.store("state") == latest


def test_expired_versions_and_deleted_keys_are_removed_locally() -> None:
    def churn(store: VersionedStore[bytes, str]) -> int:
        key = b"%d" % next(numbers)
        store.put(b"hot", "x")
        store.put(key, "x")
        store.delete(key)
        return sum(1 for _ in store._store.scan())

    run, numbers = versioned(5), count()
    assert max(run(churn) for _ in range(300)) < 40


def test_the_latest_version_is_the_last_record_of_its_key_in_the_changelog() -> None:
    run = versioned(10)
    run(lambda store: (store.put(b"a", "new", 9), store.put(b"a", "old", 3)))
    run(lambda store: store.put(b"a", "older", 2))
    logged = [(record.value, record.timestamp) for record in run.driver.read_records("app-state-changelog", value=str)]
    assert logged == [("old", 3), ("new", 9), ("older", 2), ("new", 9)]


def test_a_tombstone_that_expires_before_its_commit_is_still_logged() -> None:
    def delete_and_move_on(store: VersionedStore[bytes, str]) -> None:
        store.delete(b"a", 2)
        for timestamp in range(100, 110):
            store.put(b"b", "x", timestamp)

    run = versioned(10)
    run(lambda store: store.put(b"a", "x", 1))
    run(delete_and_move_on)
    run.driver.restart()
    assert run.driver.store("state") == {b"b": "x"}
