"""Tell the committed batches of a partition from the others, in two passes over it. Pure.

A transaction's outcome follows its records, and a backup has no index of aborted transactions. So the first pass finds
the offsets at which aborted transactions begin, and the second skips them. That takes eight bytes for each, whatever
its size.
"""

from array import array
from bisect import bisect_left
from collections.abc import Iterable, Iterator, Sequence

from ottla.records.batch import BatchHeader, iter_headers
from ottla.records.control import read_end_transaction


class AbortedStarts:
    """The first pass."""

    def __init__(self, start_offset: int) -> None:
        self._batches = _Batches(start_offset)
        self._open: dict[int, int] = {}
        """The first offset of each open transaction, by producer id."""
        self._aborted = array("q")

    def feed(self, batches: memoryview) -> None:
        for header, batch in self._batches.unseen(batches):
            if not header.is_transactional:
                continue
            if not header.is_control:
                self._open.setdefault(header.producer_id, header.base_offset)
            elif (end := read_end_transaction(batch)) is not None:
                start_offset = self._open.pop(header.producer_id, None)
                if start_offset is not None and not end.committed:
                    self._aborted.append(start_offset)

    def finish(self, aborted_by_cut: Iterable[int]) -> Sequence[int]:
        """Return the sorted offsets, with those of the transactions that are still open at the restored moment."""
        return array("q", sorted([*self._aborted, *aborted_by_cut]))


class CommittedBatches:
    """The second pass."""

    def __init__(self, offsets: range, aborted_starts: Sequence[int]) -> None:
        self._batches = _Batches(offsets.start)
        self._end_offset = offsets.stop
        self._aborted_starts = aborted_starts
        self._is_aborted: dict[int, bool] = {}
        """The outcome of each open transaction, by producer id."""

    def among(self, batches: memoryview) -> Iterator[tuple[BatchHeader, memoryview]]:
        """Yield the batches whose records a consumer with ``read_committed`` gets."""
        for header, batch in self._batches.unseen(batches):
            if header.base_offset >= self._end_offset:
                return
            if header.is_control:
                self._is_aborted.pop(header.producer_id, None)
            elif not header.is_transactional or not self._is_in_aborted(header):
                yield header, batch

    def _is_in_aborted(self, header: BatchHeader) -> bool:
        if header.producer_id not in self._is_aborted:
            index = bisect_left(self._aborted_starts, header.base_offset)
            self._is_aborted[header.producer_id] = header.base_offset in self._aborted_starts[index : index + 1]
        return self._is_aborted[header.producer_id]


class _Batches:
    """Skips the batches below the log start offset, and those that two slices share."""

    def __init__(self, start_offset: int) -> None:
        self._next_offset = start_offset

    def unseen(self, batches: memoryview) -> Iterator[tuple[BatchHeader, memoryview]]:
        for position, header in iter_headers(batches):
            if header.next_offset > self._next_offset:
                self._next_offset = header.next_offset
                yield header, batches[position : position + header.size]
