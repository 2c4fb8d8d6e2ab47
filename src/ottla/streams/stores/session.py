"""Session stores, like Kafka Streams' SessionStore: a value for each key and session."""

from collections.abc import Callable, Iterable, Iterator
from typing import Any

from ottla.formats.serdes import Serde
from ottla.streams.durations import TIMESTAMP_MAX
from ottla.streams.stores.segmented import (
    Row,
    SegmentedSpec,
    SegmentedStore,
    check_time,
    pack_time,
    segmented_settings,
)
from ottla.streams.stores.store import Store
from ottla.streams.windows.keys import Windowed, session_windowed_serde


class SessionStoreSpec(SegmentedSpec, frozen=True, kw_only=True):
    """The time of an entry is the end of its session, and its tail is the start."""


def session_store_spec(name: str, key: Serde, value: Serde, *, retention_ms: int) -> SessionStoreSpec:
    settings = segmented_settings(retention_ms, len(pack_time(0)), time_ordered=False)
    return SessionStoreSpec(name=name, key=session_windowed_serde(key), value=value, **settings)


class SessionStore[K, V]:
    """The sessions that end within the retention period before the latest end. Ranges are inclusive.

    ``end_from`` and ``start_to`` select the sessions that overlap a range of time. Pass the task's processor metadata
    as ``marks`` to write the store, or to read it while it is written; without it, the object serves one query.
    """

    def __init__(self, store: Store, marks: dict[str, int] | None = None, now: Callable[[], int] = int) -> None:
        """``now`` returns the default timestamp of ``put``."""
        assert isinstance(store.spec, SessionStoreSpec)
        self._store = store
        self._now = now
        self._entries = SegmentedStore(store, marks)
        self._serialize = self._entries.inner_key.serialize

    def get(self, session: Windowed[K]) -> V | None:
        """Return the value of a session, or None."""
        return self.find(session)[0]

    def find(self, session: Windowed[K]) -> tuple[V | None, int]:
        """Return the value of a session and its timestamp, which is its end; None and -1 if there is none."""
        if not 0 <= session.start <= session.end <= TIMESTAMP_MAX or session.end < self._entries.retained_from:
            return None, -1
        data, _ = self._entries.read(self._serialize(session.key), session.end, pack_time(session.start))
        return (None, -1) if data is None else (self._store.decode(data), session.end)

    def put(self, session: Windowed[K], value: V | None, timestamp: int | None = None) -> None:
        """Set the value of a session; None deletes it."""
        check_time(session.start, "the start of a session")
        check_time(session.end, "the end of a session")
        if session.end < session.start:
            raise ValueError(f"a session cannot end at {session.end}, before its start at {session.start}")
        key, data = self._serialize(session.key), self._store.encode(value)
        self._entries.write(
            key, session.end, pack_time(session.start), data, self._now() if timestamp is None else timestamp
        )
        self._entries.expire(self._entries.retained_from)

    def fetch(
        self, key: K, end_from: int = 0, start_to: int = TIMESTAMP_MAX, *, reverse: bool = False
    ) -> Iterator[tuple[Windowed[K], V]]:
        """Yield the sessions of a key with their values, in the order of their ends."""
        first = max(end_from, self._entries.retained_from)
        return self._typed(self._entries.of_key(self._serialize(key), first, TIMESTAMP_MAX, reverse=reverse), start_to)

    def fetch_range(
        self,
        key_from: K | None,
        key_to: K | None,
        end_from: int = 0,
        start_to: int = TIMESTAMP_MAX,
        *,
        reverse: bool = False,
    ) -> Iterator[tuple[Windowed[K], V]]:
        """Yield the sessions of a range of serialized keys, those of each key in order. None leaves a side open."""
        low, high = (None if key is None else self._serialize(key) for key in (key_from, key_to))
        first = max(end_from, self._entries.retained_from)
        return self._typed(self._entries.of_keys(low, high, first, TIMESTAMP_MAX, reverse=reverse), start_to)

    def fetch_all(
        self, end_from: int = 0, start_to: int = TIMESTAMP_MAX, *, reverse: bool = False
    ) -> Iterator[tuple[Windowed[K], V]]:
        """Yield the sessions of all keys, in the order of their ends."""
        first = max(end_from, self._entries.retained_from)
        return self._typed(self._entries.by_time(first, TIMESTAMP_MAX, reverse=reverse), start_to)

    def _typed(self, rows: Iterable[Row], start_to: int) -> Iterator[tuple[Windowed[Any], Any]]:
        for key, end, tail, data, _ in rows:
            if (start := int.from_bytes(tail)) <= start_to:
                yield Windowed(self._entries.inner_key.deserialize(key), start, end), self._store.decode(data)
