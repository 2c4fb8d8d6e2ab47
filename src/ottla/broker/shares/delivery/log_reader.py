"""Read the batch headers of a partition for a share group, from the local log or from remote storage.

Local records are not read: the response gets a region of the segment file. A fetch acquires much less than one remote
read returns, so the last remote read is kept until the group has passed it.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterator
from itertools import islice
from operator import attrgetter
from typing import Final, NamedTuple

from ottla.broker.logs.missing_bucket import RemoteReadRefusals
from ottla.broker.replicas.fetch import ReadRemote
from ottla.broker.replicas.isolation import LAST_STABLE, Isolation
from ottla.broker.replicas.partition import Partition
from ottla.keys.atomic_appends import AtomicAppends
from ottla.records.batch import BatchHeader, iter_headers
from ottla.shares.delivery.batches import AbortedTransactions, BatchCursor
from ottla.storage.segments.file_region import FileRegion
from ottla.storage.segments.segment import Segment
from ottla.wire.codec import Gathered

REMOTE_READ_BYTES: Final = 1024 * 1024
ABORTED_LOOKAHEAD_OFFSETS: Final = 100_000
"""The transaction indexes are searched for this many offsets at a time."""

type Records = FileRegion | memoryview


class Batches(NamedTuple):
    cursor: BatchCursor
    between: Callable[[int, int], Records]
    """Returns the bytes between two positions of the cursor."""


class _Download(NamedTuple):
    offsets: range
    content: memoryview
    headers: list[tuple[int, BatchHeader]]
    aborted: AbortedTransactions


class LogReader:
    """Reads one partition during one leader epoch. The methods raise ``KafkaError``, and a cursor also ``OSError``."""

    def __init__(self, partition: Partition, remote: ReadRemote | None) -> None:
        self._partition = partition
        self._remote = remote
        self._refusals = RemoteReadRefusals()
        self._download: _Download | None = None
        self._aborted = AbortedTransactions()
        self._aborted_known = range(0)
        self._atomic_appends = AtomicAppends()
        self.has_met_atomic_append = False

    def read(
        self,
        offset: int,
        max_bytes: int,
        isolation: Isolation,
        *,
        at_least_one: bool,
        stops_at_atomic_append: bool = False,
    ) -> Batches | None:
        """Return the batches from ``offset`` on, or None. The end of a download wakes the partition's fetches.

        With ``stops_at_atomic_append``, the cursor ends before an event store's transaction.
        """
        log = self._partition.log
        if offset < log.local_start_offset:
            return self._read_remote(offset, max_bytes, isolation, at_least_one)
        self._download = None
        region = self._partition.read(offset, max_bytes, isolation=isolation, at_least_one=at_least_one)
        if region is None:
            return None
        segment = log.segments[bisect_left(log.segments, region.base_offset, key=attrgetter("base_offset"))]
        is_aborted = self._is_aborted if isolation is LAST_STABLE else None
        headers = segment.headers(region.position)
        if stops_at_atomic_append and log.config.key_index:
            headers = self._until_atomic_append(segment, headers)
        return Batches(
            BatchCursor(headers, region.position + len(region), is_aborted),
            lambda start, end: FileRegion(segment.handle, start, end - start, segment.base_offset),
        )

    def visible_bytes(self, offset: int, enough: int, isolation: Isolation) -> int:
        """Return the size of the batches from ``offset`` on, or ``enough`` if waiting would not make a read larger."""
        if offset < min(self._partition.log.active_segment.base_offset, self._partition.upper_bound(isolation)):
            return enough
        region = self._partition.read(offset, enough, isolation=isolation, at_least_one=True)
        return 0 if region is None else len(region)

    def _until_atomic_append(
        self, segment: Segment, headers: Iterator[tuple[int, BatchHeader]]
    ) -> Iterator[tuple[int, BatchHeader]]:
        appends = self._atomic_appends
        for position, header in headers:
            if appends.may_be_one(header) and appends.are_in(segment.read(position, header.size)):
                self.has_met_atomic_append = True
                return
            yield position, header

    def _is_aborted(self, header: BatchHeader) -> bool:
        offset = header.base_offset
        if offset not in self._aborted_known:
            end = min(offset + ABORTED_LOOKAHEAD_OFFSETS, self._partition.last_stable_offset)
            self._aborted = AbortedTransactions(
                (aborted.producer_id, aborted.first_offset, aborted.last_offset)
                for aborted in self._partition.log.aborted_transactions(offset, end)
            )
            self._aborted_known = range(offset, end)
        return self._aborted.include(header)

    def _read_remote(self, offset: int, max_bytes: int, isolation: Isolation, at_least_one: bool) -> Batches | None:
        if self._download is None or offset not in self._download.offsets:
            self._download = self._take_download(offset)
        if self._download is None:
            return None
        _, content, headers, aborted = self._download
        index = bisect_right(headers, offset, key=lambda entry: entry[1].next_offset)
        position, first = headers[index]
        size = max(max_bytes, first.size) if at_least_one else max_bytes
        is_aborted = aborted.include if isolation is LAST_STABLE else None
        cursor = BatchCursor(islice(headers, index, None), position + size, is_aborted)
        return Batches(cursor, lambda start, end: content[start:end])

    def _take_download(self, offset: int) -> _Download | None:
        if self._remote is None:
            raise self._refusals.refuse(self._partition.topic_partition.topic)
        records, beginnings = self._remote(self._partition, offset, REMOTE_READ_BYTES, True)
        if not isinstance(records, Gathered):
            return None
        content = memoryview(bytes(records))
        positioned = list(iter_headers(content))
        headers = [header for _, header in positioned]
        aborted = AbortedTransactions.ending_in(headers, beginnings)
        return _Download(range(offset, headers[-1].next_offset), content, positioned, aborted)
