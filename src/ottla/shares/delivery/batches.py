"""Walk over the headers of a log's batches, and tell those with records for a share group from the others."""

from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from operator import itemgetter
from typing import Self

from ottla.records.batch import CONTROL_FLAG, LENGTH_OVERHEAD, TRANSACTIONAL_FLAG, BatchHeader


class BatchCursor:
    """The current batch has the offsets ``[first, end)`` and the bytes ``[position, end_position)``."""

    __slots__ = ("_headers", "_is_aborted", "_position_max", "end", "end_position", "first", "has_records", "position")

    def __init__(
        self,
        headers: Iterator[tuple[int, BatchHeader]],
        position_max: int,
        is_aborted: Callable[[BatchHeader], bool] | None = None,
    ) -> None:
        """Batches that end after ``position_max`` are left out. Without ``is_aborted``, aborted records count too."""
        self._headers = headers
        self._position_max = position_max
        self._is_aborted = is_aborted
        self.first = self.end = self.position = self.end_position = -1
        self.has_records = False
        """False for a control batch, an aborted batch, and one that compaction has emptied."""

    def seek(self, offset: int) -> bool:
        """Move forward to the batch with ``offset``, or else to the next one. Return False if there is none."""
        if self.end > offset:
            return True
        for position, header in self._headers:
            end_position = position + header.batch_length + LENGTH_OVERHEAD
            if end_position > self._position_max:
                break
            end = header.base_offset + header.last_offset_delta + 1
            if end > offset:
                self.first = header.base_offset
                self.end = end
                self.position = position
                self.end_position = end_position
                self.has_records = header.record_count > 0 and not header.attributes & CONTROL_FLAG
                if self._is_aborted is not None and self.has_records and header.attributes & TRANSACTIONAL_FLAG:
                    self.has_records = not self._is_aborted(header)
                return True
        return False

    def run_to(self, target: int) -> tuple[int, int]:
        """Pass adjacent batches with records until one ends at ``target`` or later. Return the last one's end offset
        and end position."""
        while True:
            end, end_position = self.end, self.end_position
            if end >= target or not self.seek(end) or self.first != end or not self.has_records:
                return end, end_position


class AbortedTransactions:
    """The aborted transactions of a part of a log."""

    def __init__(self, transactions: Iterable[tuple[int, int, int]] = ()) -> None:
        """Each transaction is a producer id, a first offset and a last offset."""
        self._by_producer: dict[int, list[tuple[int, int]]] = {}
        for producer_id, first_offset, last_offset in sorted(transactions):
            self._by_producer.setdefault(producer_id, []).append((first_offset, last_offset))

    @classmethod
    def ending_in(cls, headers: Sequence[BatchHeader], beginnings: Iterable[tuple[int, int]]) -> Self:
        """Complete the list of a fetch, which has only producer ids and first offsets, from the fetched markers."""
        markers: defaultdict[int, list[int]] = defaultdict(list)
        for header in headers:
            if header.is_control:
                markers[header.producer_id].append(header.base_offset)
        transactions = []
        for producer_id, first_offset in beginnings:
            own = markers[producer_id]
            # A transaction without records in this partition begins with its marker.
            index = bisect_left(own, first_offset)
            last_offset = own[index] if index < len(own) else headers[-1].last_offset
            transactions.append((producer_id, first_offset, last_offset))
        return cls(transactions)

    def include(self, header: BatchHeader) -> bool:
        """Return True if a transactional batch belongs to one of the transactions."""
        own = self._by_producer.get(header.producer_id, [])
        index = bisect_right(own, header.base_offset, key=itemgetter(0))
        if index == 0:
            return False
        _, last_offset = own[index - 1]
        return header.base_offset <= last_offset
