"""Combine state batches that may overlap.

Where they do, the higher delivery count wins, and then the higher state. Both only grow in the life of a record, so the
result does not depend on the order of the batches, and a write that is repeated or late cannot undo a newer one. For
example, the stored offsets 0-9 are available after one delivery, and 5-7 are added as acknowledged. The result is three
batches: 0-4 available, 5-7 acknowledged, and 8-9 available.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Sequence
from heapq import heappop, heappush
from itertools import pairwise
from operator import attrgetter
from typing import Final

from ottla.shares.state import StateBatch

_FIRST_OFFSET: Final = attrgetter("first_offset")
_LAST_OFFSET: Final = attrgetter("last_offset")


def combine(stored: tuple[StateBatch, ...], added: Sequence[StateBatch], start_offset: int) -> tuple[StateBatch, ...]:
    """Return the fewest sorted, disjoint batches that describe the offsets from ``start_offset`` on.

    ``stored`` has that form already, so only the batches that ``added`` overlaps or adjoins are examined.
    """
    added = [batch for batch in added if batch.last_offset >= max(start_offset, batch.first_offset)]
    if added and not stored:
        stored = tuple(_flatten(added))
    elif added:
        merged = list(stored)
        for batch in added:
            low = bisect_left(merged, batch.first_offset - 1, key=_LAST_OFFSET)
            high = bisect_right(merged, batch.last_offset + 1, key=_FIRST_OFFSET)
            merged[low:high] = _flatten([*merged[low:high], batch])
        stored = tuple(merged)
    stored = stored[bisect_left(stored, start_offset, key=_LAST_OFFSET) :]
    if stored and stored[0].first_offset < start_offset:
        return (stored[0]._replace(first_offset=start_offset), *stored[1:])
    return stored


def _flatten(batches: list[StateBatch]) -> Iterable[StateBatch]:
    """Return disjoint batches. It visits their boundaries in order, with a heap of the batches that have begun."""
    if len(batches) == 1:
        return batches
    boundaries = sorted({offset for batch in batches for offset in (batch.first_offset, batch.last_offset + 1)})
    upcoming = sorted(batches, reverse=True)
    begun: list[tuple[int, int, StateBatch]] = []
    flat: list[StateBatch] = []
    for first_offset, end_offset in pairwise(boundaries):
        while upcoming and upcoming[-1].first_offset == first_offset:
            batch = upcoming.pop()
            heappush(begun, (-batch.delivery_count, -batch.state, batch))
        while begun:
            _, _, winner = begun[0]
            if winner.last_offset >= first_offset:
                _extend(flat, StateBatch(first_offset, end_offset - 1, winner.state, winner.delivery_count))
                break
            heappop(begun)
    return flat


def _extend(flat: list[StateBatch], batch: StateBatch) -> None:
    if flat:
        last = flat[-1]
        adjoins = last.last_offset + 1 == batch.first_offset
        if adjoins and last.state == batch.state and last.delivery_count == batch.delivery_count:
            flat[-1] = last._replace(last_offset=batch.last_offset)
            return
    flat.append(batch)
