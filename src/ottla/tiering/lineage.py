"""Remote segments, and how much of one belongs to a log.

After an unclean leader election the bucket can have different records for one offset. Leader epochs tell them apart:
two logs that have the same epoch at an offset are equal up to that offset (KIP-101). So the part of a segment that
belongs to a log is always a prefix.
"""

from bisect import bisect_left
from collections.abc import Sequence
from typing import NamedTuple

from msgspec import Struct

from ottla.model import Uuid

type Epochs = tuple[tuple[int, int], ...]
"""Leader epochs with their start offsets, both ascending."""


class RemoteSegment(Struct, frozen=True, kw_only=True, gc=False):
    """One upload of a segment with the offsets ``[start_offset, next_offset)``.

    ``restored``: copied from another cluster, whose leader epochs are still in the batches.
    """

    segment_id: Uuid
    start_offset: int
    next_offset: int
    size: int
    max_timestamp: int
    epochs: Epochs
    restored: bool = False

    @property
    def last_epoch(self) -> int:
        return self.epochs[-1][0] if self.epochs else -1


class Lineage(NamedTuple):
    """The leader epochs of a log that ends at ``end_offset``."""

    epochs: Sequence[tuple[int, int]]
    end_offset: int

    def agreed_end(self, segment: RemoteSegment) -> int:
        """Return the offset up to which ``segment`` has this log's records; its start offset if it has none."""
        epochs, segment_end = self.epochs, segment.next_offset
        for epoch, segment_start in reversed(segment.epochs):
            slot = bisect_left(epochs, (epoch,))
            if slot < len(epochs) and epochs[slot][0] == epoch:
                end = min(segment_end, epochs[slot + 1][1] if slot + 1 < len(epochs) else self.end_offset)
                if max(segment_start, epochs[slot][1]) < end:
                    return end
            segment_end = segment_start
        return segment.start_offset

    def between(self, start: int, end: int) -> Epochs:
        """Return the epochs that have offsets in ``[start, end)``. None of them begins below ``start``."""
        ends = [*(first for _, first in self.epochs[1:]), self.end_offset]
        return tuple(
            (epoch, max(first, start))
            for (epoch, first), epoch_end in zip(self.epochs, ends, strict=False)
            if max(first, start) < min(epoch_end, end)
        )
