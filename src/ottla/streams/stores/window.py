"""Window stores, like Kafka Streams' WindowStore: a value for each key and window start."""

from collections.abc import Callable, Iterable, Iterator
from typing import Any, Final

from ottla.formats.serdes import Serde
from ottla.streams.durations import TIMESTAMP_MAX
from ottla.streams.stores.segmented import Row, SegmentedSpec, SegmentedStore, check_time, segmented_settings
from ottla.streams.stores.sequences import resume_sequence
from ottla.streams.stores.store import Store
from ottla.streams.windows.keys import Windowed, time_windowed_serde

NO_SEQUENCE: Final = bytes(4)
"""The tail of entries in a store without duplicates."""
_SEQUENCE_MAX: Final = 2**31 - 1


class WindowStoreSpec(SegmentedSpec, frozen=True, kw_only=True):
    """``end_of`` returns the end of the window with a start. With ``duplicates``, a window keeps all its values."""

    end_of: Callable[[int], int]
    duplicates: bool = False


def window_store_spec(
    name: str,
    key: Serde,
    value: Serde,
    *,
    end_of: Callable[[int], int],
    retention_ms: int,
    time_ordered: bool = False,
    duplicates: bool = False,
    indexed: bool = True,
) -> WindowStoreSpec:
    """Describe a window store. ``time_ordered`` is faster if keys share their windows, and slower otherwise.

    A store that is not ``indexed`` is written twice as fast, but is slow to read in the order of time.
    """
    return WindowStoreSpec(
        name=name,
        key=time_windowed_serde(key, end_of, padding=NO_SEQUENCE),
        value=value,
        end_of=end_of,
        duplicates=duplicates,
        **segmented_settings(retention_ms, len(NO_SEQUENCE), time_ordered=time_ordered, indexed=indexed),
    )


class Tails:
    """Numbers the entries of a store with duplicates."""

    def __init__(self, entries: SegmentedStore, processor_metadata: dict[str, int]) -> None:
        self._processor_metadata = processor_metadata
        self._sequence_key = f"{entries.spec.name}:sequence"
        split = entries.spec.layout.split
        stored = (int.from_bytes(split(local_key)[2]) for local_key, _, _ in entries.store.scan())
        resume_sequence(processor_metadata, self._sequence_key, stored)

    def next(self) -> bytes:
        processor_metadata = self._processor_metadata
        sequence = processor_metadata[self._sequence_key] = processor_metadata.get(self._sequence_key, 0) + 1
        return (sequence & _SEQUENCE_MAX).to_bytes(len(NO_SEQUENCE))


class WindowStore[K, V]:
    """The windows that start within the retention period before the latest start. Ranges are inclusive.

    ``start_from`` and ``start_to`` limit the starts of the windows. Pass the task's processor metadata as ``marks`` to
    write the store, or to read it while it is written; without it, the object serves one query.
    """

    def __init__(self, store: Store, marks: dict[str, int] | None = None, now: Callable[[], int] = int) -> None:
        """``now`` returns the default timestamp of ``put``."""
        assert isinstance(store.spec, WindowStoreSpec)
        self._spec = store.spec
        self._store = store
        self._now = now
        self._entries = SegmentedStore(store, marks)
        self._serialize = self._entries.inner_key.serialize
        self._tails = Tails(self._entries, marks) if store.spec.duplicates and marks is not None else None

    def get(self, key: K, start: int) -> V | None:
        """Return the value of a key in the window with this start, or None. With duplicates, return the last."""
        if self._spec.duplicates:
            return next((value for _, value in self.fetch(key, start, start, reverse=True)), None)
        return self.find(Windowed(key, start, start))[0]

    def find(self, window: Windowed[K]) -> tuple[V | None, int]:
        """Return the value of a window and its timestamp; None and -1 if there is none."""
        data, timestamp = self._entries.read(self._serialize(window.key), window.start, NO_SEQUENCE)
        if data is None or window.start < self._entries.retained_from:
            return None, -1
        return self._store.decode(data), timestamp

    def put(self, key: K, start: int, value: V | None, timestamp: int | None = None) -> None:
        """Set the value of a key in a window; None deletes it. With duplicates, add the value; None does nothing."""
        check_time(start, "the start of a window")
        serialized, data, tail = self._serialize(key), self._store.encode(value), NO_SEQUENCE
        if self._spec.duplicates:
            self._tails = self._tails or Tails(self._entries, {})
            tail = self._tails.next()
            if data is None:
                return
        self._entries.write(serialized, start, tail, data, self._now() if timestamp is None else timestamp)
        self._entries.expire(self._entries.retained_from)

    def fetch(
        self, key: K, start_from: int = 0, start_to: int = TIMESTAMP_MAX, *, reverse: bool = False
    ) -> Iterator[tuple[Windowed[K], V]]:
        """Yield the windows of a key with their values, in the order of their starts."""
        first = max(start_from, self._entries.retained_from)
        return self._typed(self._entries.of_key(self._serialize(key), first, start_to, reverse=reverse))

    def fetch_range(
        self,
        key_from: K | None,
        key_to: K | None,
        start_from: int = 0,
        start_to: int = TIMESTAMP_MAX,
        *,
        reverse: bool = False,
    ) -> Iterator[tuple[Windowed[K], V]]:
        """Yield the windows of a range of serialized keys, those of each key in order. None leaves a side open."""
        low, high = (None if key is None else self._serialize(key) for key in (key_from, key_to))
        first = max(start_from, self._entries.retained_from)
        return self._typed(self._entries.of_keys(low, high, first, start_to, reverse=reverse))

    def fetch_all(
        self, start_from: int = 0, start_to: int = TIMESTAMP_MAX, *, reverse: bool = False
    ) -> Iterator[tuple[Windowed[K], V]]:
        """Yield the windows of all keys, in the order of their starts."""
        first = max(start_from, self._entries.retained_from)
        return self._typed(self._entries.by_time(first, start_to, reverse=reverse))

    def _typed(self, rows: Iterable[Row]) -> Iterator[tuple[Windowed[Any], Any]]:
        read_key, end_of, decode = self._entries.inner_key.deserialize, self._spec.end_of, self._store.decode
        return ((Windowed(read_key(key), start, end_of(start)), decode(data)) for key, start, _, data, _ in rows)
