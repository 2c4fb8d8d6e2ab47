"""Reads a topic page by page, in either direction, optionally with a filter.

A page ends after a time budget and returns the offsets that remain, so the server keeps no state between pages: the
client shows progress by requesting the next page, and cancels by not requesting it. Invariant: successive pages have
every matching record exactly once, and those of one partition in the order of their offsets.
"""

import heapq
import time
from collections import deque
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Collection, Mapping
from contextlib import aclosing
from itertools import islice
from typing import Final, Literal

from msgspec import Struct

from ottla.client import Consumer, KafkaTimeoutError, TopicPartition
from ottla.console.records.decoder import RecordDecoder
from ottla.formats.display.key_lookup import KeyLookup
from ottla.formats.display.records import Record
from ottla.services.http import HttpError

Order = Literal["oldest", "newest"]
Ranges = dict[int, range]
"""Offsets by partition number."""
Source = Callable[[Ranges], AsyncGenerator[list[Record]]]
"""Yields the records of the ranges in non-empty batches. The ranges shrink accordingly, and the caller may delete
the partition of the last batch from them."""

PAGE_SECONDS: Final = 0.5
PAGE_BYTES: Final = 8 * 1024 * 1024
"""A page ends with the record that exceeds this size."""
HELD_BYTES_MAX: Final = 32 * 1024 * 1024
"""Of the candidates for a page. Further ones are fetched again if they are chosen."""
STALL_SECONDS: Final = 30.0
SEEK_DISTANCE: Final = 5_000
"""Fewer unwanted records than this are read rather than skipped with a new fetch."""
CONSUMER_OPTIONS: Final = {"fetch_max_wait_ms": 20, "prefetch_bytes": 4 * 1024 * 1024}


class Page(Struct, frozen=True):
    """Records, and the offsets that are left for the following pages."""

    records: list[Record]
    remaining: Ranges


class _Candidate(Struct, frozen=True):
    partition: int
    offset: int
    timestamp: int
    size: int
    record: Record | None


class PageReader:
    """Reads pages of one topic."""

    def __init__(
        self,
        source: Source,
        decoder: RecordDecoder,
        matches: Callable[[Record], bool] | None = None,
    ) -> None:
        self._source = source
        self._decoder = decoder
        self._matches = matches
        self._held_bytes = 0

    async def page(self, ranges: Ranges, order: Order, limit: int) -> Page:
        """Return up to ``limit`` matching records from one end of the ranges, merged by timestamp."""
        self._held_bytes = 0
        remaining = dict(ranges)
        scan = self._scan_forward if order == "oldest" else self._scan_backward
        found = await scan(remaining, limit)
        merged = heapq.merge(*found.values(), key=lambda candidate: candidate.timestamp, reverse=order == "newest")
        chosen, size = [], 0
        for candidate in islice(merged, limit):
            chosen.append(candidate)
            if (size := size + candidate.size) > PAGE_BYTES:
                break
        taken = {(candidate.partition, candidate.offset) for candidate in chosen}
        for partition, candidates in found.items():
            left = next(
                (candidate.offset for candidate in candidates if (partition, candidate.offset) not in taken), None
            )
            if left is not None:
                whole = ranges[partition]
                remaining[partition] = range(left, whole.stop) if order == "oldest" else range(whole.start, left + 1)
        missing = [(candidate.partition, candidate.offset) for candidate in chosen if candidate.record is None]
        fetched = {(record.partition, record.offset): record async for record in self.records_at(missing)}
        records = [candidate.record or fetched.get((candidate.partition, candidate.offset)) for candidate in chosen]
        return Page([record for record in records if record is not None], remaining)

    async def records_at(self, positions: Collection[tuple[int, int]]) -> AsyncIterator[Record]:
        """Yield the records with these partitions and offsets, unless they were deleted."""
        wanted, ordered = set(positions), deque(sorted(positions))
        while ordered:
            ranges: Ranges = {}
            later: deque[tuple[int, int]] = deque()
            for partition, offset in ordered:
                near = ranges.get(partition, range(offset, offset))
                if offset - near.stop < SEEK_DISTANCE:
                    ranges[partition] = range(near.start, offset + 1)
                else:
                    later.append((partition, offset))
            async for records in self._read(ranges):
                for record in records:
                    if (record.partition, record.offset) in wanted:
                        yield record
            ordered = later

    async def _scan_forward(self, remaining: Ranges, limit: int) -> Mapping[int, list[_Candidate]]:
        """Find the first ``limit`` matches of each partition, and shorten ``remaining`` by what was examined."""
        found: dict[int, list[_Candidate]] = {partition: [] for partition in remaining}
        unread, deadline = dict(remaining), None
        async with aclosing(self._read(unread)) as batches:
            async for records in batches:
                deadline = deadline or time.monotonic() + PAGE_SECONDS
                partition = records[0].partition
                found[partition] += islice(
                    map(self._candidate, filter(self._matches, records)), limit - len(found[partition])
                )
                if len(found[partition]) == limit:
                    remaining[partition] = range(found[partition][-1].offset + 1, remaining[partition].stop)
                    del unread[partition]
                if self._matches is not None and time.monotonic() > deadline:
                    break
        remaining |= unread
        return found

    async def _scan_backward(self, remaining: Ranges, limit: int) -> Mapping[int, list[_Candidate]]:
        """Find the last ``limit`` matches of each partition. Kafka reads only forwards, so read growing windows."""
        found: dict[int, list[_Candidate]] = {partition: [] for partition in remaining}
        width, deadline = limit, time.monotonic() + PAGE_SECONDS
        while windows := {
            partition: offsets[-width:]
            for partition, offsets in remaining.items()
            if offsets and len(found[partition]) < limit
        }:
            last = {partition: deque[_Candidate](maxlen=limit - len(found[partition])) for partition in windows}
            async for records in self._read(dict(windows)):
                last[records[0].partition].extend(map(self._candidate, filter(self._matches, records)))
            for partition, candidates in last.items():
                found[partition] += reversed(candidates)
                stop = candidates[0].offset if len(found[partition]) == limit else windows[partition].start
                remaining[partition] = range(remaining[partition].start, stop)
            if self._matches is not None and time.monotonic() > deadline:
                break
            width *= 4
        return found

    async def _read(self, unread: Ranges) -> AsyncGenerator[list[Record]]:
        async with aclosing(self._source(unread)) as batches:
            async for records in batches:
                await self._decoder.prepare(records)
                yield records

    def _candidate(self, record: Record) -> _Candidate:
        size = len(record.key or b"") + len(record.value or b"") + sum(len(data or b"") for _, data in record.headers)
        self._held_bytes += size
        held = record if self._held_bytes <= HELD_BYTES_MAX else None
        return _Candidate(record.partition, record.offset, record.timestamp, size, held)


async def consumed(consumer: Consumer[bytes, bytes], topic: str, unread: Ranges) -> AsyncGenerator[list[Record]]:
    """Yield all records as a ``Source``, from a started consumer that has ``CONSUMER_OPTIONS``."""
    ranges = {TopicPartition(topic, number): offsets for number, offsets in unread.items() if offsets}
    try:
        async with aclosing(consumer.read_ranges(ranges, stall_seconds=STALL_SECONDS, skip_deleted=True)) as batches:
            async for batch in batches:
                unread[batch.partition] = range(batch.next_offset, unread[batch.partition].stop)
                yield list(batch)
                if batch.partition not in unread:
                    consumer.pause(TopicPartition(topic, batch.partition))
    except KafkaTimeoutError as error:
        raise HttpError(504, error.message or str(error)) from None
    unread.update({number: range(offsets.stop, offsets.stop) for number, offsets in unread.items()})


async def looked_up(lookup: KeyLookup, unread: Ranges) -> AsyncGenerator[list[Record]]:
    """Yield the records of one key as a ``Source``, from the key index."""
    for partition, offsets in list(unread.items()):
        async with aclosing(lookup.records(partition, offsets)) as batches:
            async for records in batches:
                unread[partition] = range(records[-1].offset + 1, offsets.stop)
                yield records
                if partition not in unread:
                    break
            else:
                unread[partition] = range(offsets.stop, offsets.stop)
