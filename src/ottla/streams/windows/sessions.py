"""Aggregation in session windows. A record merges the open sessions within the gap, and never a closed one."""

from collections.abc import Callable
from typing import Any

from ottla.streams.durations import TIMESTAMP_MAX
from ottla.streams.operators.aggregate import Aggregator
from ottla.streams.stores.segmented import Row, SegmentedStore, pack_time
from ottla.streams.windows.definitions import Session
from ottla.streams.windows.windower import Late, StoredWindow, Update, Windower


class SessionWindower(Windower):
    """Deletes the sessions that a record merges, and adds their union, as Kafka Streams does.

    ``merge`` combines two aggregates. It begins with the initial one, and takes the sessions in the order of time.
    """

    inclusive = True

    def __init__(
        self,
        windows: Session,
        aggregator: Aggregator,
        merge: Callable[[Any, Any], Any],
        entries: SegmentedStore,
        late: Late,
    ) -> None:
        self._gap = windows.gap_ms
        self._aggregator = aggregator
        self._merge = merge
        self._entries = entries
        self._late = late

    def add(self, key: bytes, value: Any, timestamp: int, close_time: int) -> list[Update]:
        entries = self._entries
        store = entries.store
        deletions = self._deletions_near(key, timestamp, close_time)
        if not deletions and timestamp < close_time:
            self._late(close_time - timestamp)
            return []
        start = timestamp
        end = timestamp
        aggregate = self._aggregator.initial()
        for session in deletions:
            assert session.previous is not None
            start = min(start, session.start)
            end = max(end, session.end)
            aggregate = self._merge(aggregate, store.decode(session.previous))
        aggregate = self._aggregator.add(aggregate, value)
        data = store.encode(aggregate)  # It may raise, so it precedes all writes.
        previous = None
        if deletions and start == end:
            # Kafka Streams updates a session of one instant in place. It deletes any other, even if its bounds stay.
            previous = deletions.pop().previous
        for session in deletions:
            entries.write(key, session.end, pack_time(session.start), None, timestamp)
        entries.write(key, end, pack_time(start), data, timestamp)
        return [*deletions, Update(start, end, aggregate, previous, end)]

    def open_from(self, close_time: int) -> int:
        return close_time  # A session is stored under its end.

    def window_of(self, row: Row) -> StoredWindow:
        _, end, packed_start, _, _ = row
        return StoredWindow(int.from_bytes(packed_start), end, end)

    def _deletions_near(self, key: bytes, timestamp: int, close_time: int) -> list[Update]:
        """Return a deletion for each open session of a key that is within the gap of a timestamp, oldest first."""
        deletions = []
        earliest_end = max(timestamp - self._gap, close_time)
        for _, end, packed_start, data, _ in self._entries.of_key(key, earliest_end, TIMESTAMP_MAX):
            start = int.from_bytes(packed_start)
            if start > timestamp + self._gap:
                break  # Sessions do not overlap, so all others start later still.
            deletions.append(Update(start, end, None, data, end))
        return deletions
