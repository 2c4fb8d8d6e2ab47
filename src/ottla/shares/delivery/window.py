"""The unfinished records of a share partition, as ranges of offsets. No operation visits single records.

Complete offsets are the gaps between the ranges. So they need no memory, however many follow a locked record.

Invariant: the ranges are sorted and disjoint, none is empty or complete, and all are below ``end``.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Iterator
from operator import attrgetter
from typing import Final, Self

from msgspec import Struct
from msgspec.structs import replace

from ottla.shares.state import DeliveryState, ShareState, StateBatch

# Reading a member from its enum costs as much as a call.
AVAILABLE: Final = DeliveryState.AVAILABLE
ACQUIRED: Final = DeliveryState.ACQUIRED
ACKNOWLEDGED: Final = DeliveryState.ACKNOWLEDGED
ARCHIVING: Final = DeliveryState.ARCHIVING
ARCHIVED: Final = DeliveryState.ARCHIVED
COMPLETE: Final = frozenset((ACKNOWLEDGED, ARCHIVED))

COMPLETE_DELIVERY_COUNT: Final = 2**15 - 1
"""The stored delivery count of every complete offset.

A coordinator keeps the higher of two counts, and joins only equal neighbours. So this count replaces whatever it has,
and all complete offsets between two unfinished ones become one batch, also in Apache Kafka.
"""

_first: Final = attrgetter("first")
_end: Final = attrgetter("end")


class Range(Struct, gc=False):
    """The offsets ``[first, end)``, which have one state."""

    first: int
    end: int
    state: DeliveryState = AVAILABLE
    delivery_count: int = 0
    first_delivery_size: int = 0
    """The size of the range in which these offsets were first delivered. Later attempts halve it (``selection``)."""
    member_id: str = ""
    acquired_ms: int = 0
    is_renewed: bool = False
    lock_deadline_ms: int = 0
    """Like the three fields before it, it has a meaning only while the range is acquired."""
    is_rejected: bool = False
    returns: int = 0
    """How often closing members have returned the range since ``first_return_ms``, at no cost in deliveries."""
    first_return_ms: int = 0

    @property
    def stored_count(self) -> int:
        """The delivery count from which another leader continues. A lock that it loses does not count."""
        return self.delivery_count - 1 if self.state is ACQUIRED else self.delivery_count

    def stored(self) -> StateBatch:
        """Return the state for another leader, which has no locks and no pending dead letters."""
        return StateBatch(self.first, self.end - 1, AVAILABLE, self.stored_count)


def stored_complete(first: int, end: int) -> StateBatch:
    """Return the stored state of the complete offsets ``[first, end)``, whether they were accepted or given up."""
    return StateBatch(first, end - 1, ARCHIVED, COMPLETE_DELIVERY_COUNT)


class Window:
    """No offset from ``end`` on has been delivered. Only ``change`` may set the state and delivery count of a range."""

    __slots__ = ("counts", "end", "ranges", "stored_deliveries")

    def __init__(self, start: int) -> None:
        self.end = start
        self.ranges: list[Range] = []
        self.counts = dict.fromkeys((AVAILABLE, ACQUIRED, ARCHIVING), 0)
        """The number of offsets in each state."""
        self.stored_deliveries = 0
        """The sum of their ``stored_count``."""

    @classmethod
    def of(cls, state: ShareState) -> Self:
        """Return the window of a stored state."""
        window = cls(state.start_offset)
        for batch in state.batches:
            if batch.state in COMPLETE:
                window.remove(batch.first_offset, batch.last_offset + 1)
                continue
            for part in window.isolate(batch.first_offset, batch.last_offset + 1):
                window.change(part, AVAILABLE if batch.state is ACQUIRED else batch.state, batch.delivery_count)
                part.first_delivery_size = part.end - part.first
        return window

    @property
    def start(self) -> int:
        """The first offset that is not complete."""
        return self.ranges[0].first if self.ranges else self.end

    @property
    def complete_count(self) -> int:
        """The number of complete offsets behind ``start``."""
        return self.end - self.start - sum(self.counts.values())

    def having(self, state: DeliveryState) -> Iterator[Range]:
        """Return the ranges in a state, in order."""
        return (part for part in self.ranges if part.state is state) if self.counts[state] else iter(())

    def overlapping(self, first: int, end: int) -> list[Range]:
        """Return the ranges that have an offset in ``[first, end)``."""
        ranges = self.ranges
        return ranges[bisect_right(ranges, first, key=_end) : bisect_left(ranges, end, key=_first)]

    def isolate(self, first: int, end: int) -> list[Range]:
        """Return ranges that cover exactly the unfinished offsets of ``[first, end)``. The window may grow."""
        return self.ranges[self._span(first, end)]

    def change(self, part: Range, state: DeliveryState, delivery_count: int) -> None:
        self._count(part, -1)
        part.state = state
        part.delivery_count = delivery_count
        self._count(part, 1)

    def remove(self, first: int, end: int) -> list[Range]:
        """Make the offsets ``[first, end)`` complete. Return those that were not."""
        span = self._span(first, end)
        removed = self.ranges[span]
        del self.ranges[span]
        for part in removed:
            self._count(part, -1)
        return removed

    def stored(self) -> Iterator[StateBatch]:
        """Yield the whole state, from ``start`` on."""
        offset = self.start
        for part in self.ranges:
            if offset < part.first:
                yield stored_complete(offset, part.first)
            if part.stored_count:
                yield part.stored()
            offset = part.end
        if offset < self.end:
            yield stored_complete(offset, self.end)

    def _count(self, part: Range, sign: int) -> None:
        size = sign * (part.end - part.first)
        self.counts[part.state] += size
        self.stored_deliveries += size * part.stored_count

    def _span(self, first: int, end: int) -> slice:
        if end > self.end:
            self.ranges.append(Range(self.end, end))
            self.counts[AVAILABLE] += end - self.end
            self.end = end
        return slice(self._split_at(first), self._split_at(end))

    def _split_at(self, offset: int) -> int:
        """Make ``offset`` a boundary. Return the number of ranges below it."""
        ranges = self.ranges
        index = bisect_right(ranges, offset, key=_end)
        if index == len(ranges) or ranges[index].first >= offset:
            return index
        ranges.insert(index + 1, replace(ranges[index], first=offset))
        ranges[index].end = offset
        return index + 1
