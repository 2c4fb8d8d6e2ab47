"""The twins of Processors.java."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import partial
from typing import Any

from ottla.streams import (
    App,
    KeyValueStore,
    Processor,
    Record,
    SessionStore,
    StoreDefinition,
    VersionedStore,
    Windowed,
    WindowStore,
)

Text = Record[str, str]


class Update(Processor[str, str, str, str | None]):
    """Forwards each record that has a key, with the result of `update` as its value."""

    def __init__[S](self, store: StoreDefinition[S], update: Callable[[S, Text], str | None]) -> None:
        self.definition: StoreDefinition[Any] = store
        self.update: Callable[[Any, Text], str | None] = update

    def process(self, record: Record[Any, str]) -> None:
        if record.key is not None:
            self.context.forward(record.key, self.update(self.context.store(self.definition), record))


def key_value_store(app: App, stream_time_ms: int = 0, wall_clock_ms: int = 0) -> None:
    state = app.key_value_store("state", key=str, value=str)

    def swap(store: KeyValueStore[str, str], record: Text) -> str | None:
        previous = store.get(record.key)
        store.put(record.key, record.value)
        return previous

    class Punctuated(Update):
        def init(self) -> None:
            if stream_time_ms:
                self.context.schedule(stream_time_ms, partial(self.dump, "STREAM_TIME"))
            if wall_clock_ms:
                self.context.schedule(wall_clock_ms, partial(self.dump, "WALL_CLOCK_TIME"), clock="wall")

        def dump(self, key: str, _: int) -> None:
            self.context.forward(key, _listed(self.context.store(state).range()))

    _process(app, state, swap, Punctuated)


def window_store(app: App, size_ms: int, retention_ms: int, duplicates: bool = False) -> None:
    def update(store: WindowStore[str, str], record: Text) -> str:
        start = record.timestamp - record.timestamp % size_ms
        store.put(record.key, start, record.value)
        windows = store.fetch(record.key, max(0, start - 2 * size_ms), start + size_ms)
        return _listed((window.start, value) for window, value in windows)

    state = app.window_store("state", key=str, value=str, size=size_ms, retention=retention_ms, duplicates=duplicates)
    _process(app, state, update)


def session_store(app: App, gap_ms: int, retention_ms: int) -> None:
    def merge(store: SessionStore[str, str], record: Text) -> str:
        start = end = record.timestamp
        sessions = sorted(store.fetch(record.key, max(0, start - gap_ms), end + gap_ms), key=lambda row: row[0].start)
        for session, _ in sessions:
            start, end = min(start, session.start), max(end, session.end)
            store.put(session, None)
        if record.value is not None:
            store.put(Windowed(record.key, start, end), record.value)
        return _listed((f"{session.start}..{session.end}", value) for session, value in sessions)

    _process(app, app.session_store("state", key=str, value=str, retention=retention_ms), merge)


def versioned_store(app: App, history_ms: int, lookback_ms: int) -> None:
    def update(store: VersionedStore[str, str], record: Text) -> str:
        store.put(record.key, record.value)
        versions = store.get(record.key), store.get(record.key, max(0, record.timestamp - lookback_ms))
        return ",".join("null" if version is None else f"{version.value}@{version.timestamp}" for version in versions)

    _process(app, app.versioned_store("state", key=str, value=str, history=history_ms), update)


def _process[S](
    app: App, store: StoreDefinition[S], update: Callable[[S, Text], str | None], processor: type[Update] = Update
) -> None:
    app.stream("input", key=str, value=str).process(lambda: processor(store, update), store, value=str).to("output")


def _listed(pairs: Iterable[tuple[object, str]]) -> str:
    return ",".join(f"{key}={value}" for key, value in pairs)
