"""Pre-aggregates counts in memory during a backlog, if nothing can see the intermediate counts.

That is the case if all changes of the table are coalesced, and no other operator reads its store. The aggregation then
gets one record for each key and commit, whose value is the number to add: the keys a, b, a, a become (a, 3) and (b, 1).
"""

from collections import Counter
from collections.abc import Callable, Mapping
from itertools import islice
from typing import Final

from ottla.formats.serdes import Serde
from ottla.streams.batch import Batch
from ottla.streams.operators.coalesce import Coalesce
from ottla.streams.operators.context import Context, Forward, Operator
from ottla.streams.stores import Store
from ottla.streams.topology import Node, Topology, walk

KEY_OVERHEAD_BYTES: Final = 400
"""What Python needs for a held count besides its key. It is charged to the write buffer of the store."""

SameWindows = Callable[[int, Mapping[str, int]], range]
"""Returns the timestamps that belong to the same windows as this one; none if by this processor metadata one is closed.

Idle input, or records from before a restart, can have closed the windows of the newest record.
"""


class PartialCount(Operator):
    """Forwards records whose values are how many input records they stand for."""

    def __init__(
        self, key: Serde, store: Store, same_windows: SameWindows | None, context: Context, forward: Forward
    ) -> None:
        self._store = store
        self._held_bytes = 0
        self._key = key
        self._same_windows = same_windows
        self._context = context
        self._forward = forward
        self._last_records = Coalesce(key, context, self._forward_counts)
        self._counts: Counter[bytes] = Counter()
        self._timestamps: dict[bytes, int] = {}
        """The highest timestamp of each key."""
        self._highest = -1

    def process(self, batch: Batch) -> None:
        batch, keys = self._context.keyed(self._key, batch)
        if not keys:
            return
        batch = batch.with_values([1] * len(keys))
        ordered, previous = sorted(batch.timestamps), self._highest
        self._highest = max(previous, ordered[-1])
        if self._same_windows is not None:
            # Records of the same open windows can neither be late nor close each other's windows.
            newest = self._same_windows(self._highest, self._context.processor_metadata)
            if previous not in newest or ordered[0] not in newest:
                self.flush()
                self._forward(batch)
                return
        known = len(self._counts)
        self._counts.update(keys)
        new_keys = list(islice(reversed(self._counts), len(self._counts) - known))
        self._charge(len(new_keys) * KEY_OVERHEAD_BYTES + 2 * sum(map(len, new_keys)))
        if ordered[0] >= previous and ordered == batch.timestamps:
            self._timestamps.update(zip(keys, ordered, strict=True))
        else:
            for key, timestamp in zip(keys, batch.timestamps, strict=True):
                self._timestamps[key] = max(timestamp, self._timestamps.get(key, timestamp))
        self._last_records.hold(batch, keys)

    def advance_wall_clock(self, now_ms: int, *, caught_up: bool) -> None:
        if caught_up:  # Before the aggregation closes idle windows.
            self.flush()

    def caught_up(self) -> None:
        self.flush()

    def flush(self) -> None:
        self._last_records.flush()

    def _charge(self, size_bytes: int) -> None:
        self._held_bytes += size_bytes
        self._store.buffered_bytes += size_bytes

    def _forward_counts(self, last_records: Batch) -> None:
        # The counts, the timestamps and the last records all have their keys in the order of first arrival.
        counts, timestamps = list(self._counts.values()), list(self._timestamps.values())
        self._counts, self._timestamps = Counter(), {}
        self._charge(-self._held_bytes)
        self._forward(last_records.with_values(counts).with_timestamps(timestamps))


class _Ones(Operator):
    """Gives each record that has a value the value 1."""

    def __init__(self, forward: Forward) -> None:
        self._forward = forward

    def process(self, batch: Batch) -> None:
        self._forward(batch.with_values([None if value is None else 1 for value in batch.values]))


def add_increments(topology: Topology, records: Node, key: Serde, same_windows: SameWindows | None = None) -> Node:
    """Return a node whose values are the numbers to add to the counts. Its only child must be their aggregation."""

    def build(context: Context, forward: Forward) -> Operator:
        (aggregation,) = node.children
        store = aggregation.writes[0]
        is_read = any(read is store for other in walk(topology.sources) for read in other.reads)
        if is_read or not _is_coalesced(aggregation):
            return _Ones(forward)
        return PartialCount(key, context.stores[store.name], same_windows, context, forward)

    node = records.then("count", build)
    node.has_windows = same_windows is not None
    node.value_use = "read"
    return node


def _is_coalesced(node: Node) -> bool:
    """Return True if no descendant depends on each single change of a node."""
    return all(child.merges_changes or (child.build is None and _is_coalesced(child)) for child in node.children)
