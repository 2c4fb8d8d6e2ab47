"""What a partition's committed records are like, which a restore must know before it writes the first. Pure."""

from bisect import bisect_left
from collections.abc import Iterable, Sequence

from ottla.records.reader import Record


class PartitionSurvey:
    """Takes the committed records of one partition in order.

    ``restored`` is how many of them an earlier run has written. ``positions`` are the offsets of groups in the source.
    """

    def __init__(self, restored: int, positions: Iterable[int]) -> None:
        self.records = 0
        self.size = 0
        self.oldest_timestamp = -1
        self.last_restored: Record | None = None
        self._restored = restored
        self._unreached = sorted(set(positions), reverse=True)
        self._records_before: dict[int, int] = {}

    def add(self, records: Sequence[Record], size: int) -> None:
        if self.records < self._restored <= self.records + len(records):
            self.last_restored = records[self._restored - self.records - 1]
        while self._unreached and self._unreached[-1] <= records[-1].offset:
            position = self._unreached.pop()
            index = bisect_left(records, position, key=lambda record: record.offset)
            self._records_before[position] = self.records + index
        timestamps = [self.oldest_timestamp, *(record.timestamp for record in records)]
        self.oldest_timestamp = min((timestamp for timestamp in timestamps if timestamp >= 0), default=-1)
        self.records += len(records)
        self.size += size

    def records_before(self, position: int) -> int:
        """Return how many committed records precede one of ``positions``."""
        return self._records_before.get(position, self.records)
