"""Reads ranges of offsets to their end (``Consumer.read_ranges``).

A range has ended when the position has passed it, not when its last record was seen: the last offsets may hold
transaction markers or aborted records, or may have been compacted away. Nothing is fetched after the answer that
crosses the end, and that answer is cut there. ``auto_offset_reset`` does not apply, because it would skip or repeat
records silently.
"""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Collection, Iterable, Mapping
from contextlib import asynccontextmanager, suppress
from math import inf
from typing import Final

from ottla.client._cluster.cluster import Cluster
from ottla.client._consumer.decode import Fetched, RecordBatch
from ottla.client._consumer.delivered_records import DeliveredRecords
from ottla.client._consumer.fetcher import Fetcher
from ottla.client._consumer.offset_lookup import EARLIEST, LATEST, list_offsets
from ottla.client._consumer.positions import Reading
from ottla.client._errors import ClientClosedError, KafkaTimeoutError, TopicRecreatedError, UnknownTopicError, error_of
from ottla.model import TopicPartition, Uuid
from ottla.wire.errors import ErrorCode, KafkaError

Ranges = Mapping[TopicPartition, range]

CHECK_SECONDS: Final = 0.25
"""How often a read that waits checks whether its topics still exist."""
TIMER_SECONDS: Final = 0.002
"""The resolution of the event loop's timers."""
NAMED_PARTITIONS_MAX: Final = 3


class RangeRead:
    """One read of ranges, from ``begin`` to ``close``."""

    def __init__(
        self, fetcher: Fetcher, *, stall_seconds: float, seconds: float | None = None, skip_deleted: bool = False
    ) -> None:
        self._fetcher = fetcher
        self._cluster = fetcher.cluster
        self._loop = asyncio.get_running_loop()
        self._seconds = seconds
        self._deadline = inf if seconds is None else self._loop.time() + seconds
        self._stall_seconds = stall_seconds
        self._skip_deleted = skip_deleted
        self._stops: dict[TopicPartition, int] = {}
        self._topic_ids: dict[str, Uuid] = {}

    async def begin(
        self,
        wanted: Ranges | Iterable[TopicPartition] | Collection[str],
        assign: Callable[[Mapping[TopicPartition, int]], Awaitable[None]],
    ) -> None:
        """Fix the ends, and assign the starts. ``wanted`` has ranges, or whole partitions, or names of topics."""
        items: list[TopicPartition | str] = [*wanted]
        names = {item if isinstance(item, str) else item.topic for item in items}
        async with self._limited(f"the offsets of {', '.join(sorted(names))} could not be looked up"):
            await self._describe(names)
            if isinstance(wanted, Mapping):
                ranges = _checked(wanted)
            else:
                partitions = self._cluster.partitions(item for item in items if isinstance(item, str))
                partitions += [item for item in items if not isinstance(item, str)]
                _require_partitions(self._cluster, partitions)
                ranges = await self._extents(partitions)
        _require_partitions(self._cluster, ranges)
        self._stops = {partition: offsets.stop for partition, offsets in ranges.items()}
        await assign({partition: offsets.start for partition, offsets in ranges.items()})
        self._fetcher.limit(self._stops)

    async def batches(self, delivered: DeliveredRecords) -> AsyncGenerator[RecordBatch]:
        """Yield the batches of the ranges. A batch is decompressed when it is its turn."""
        while (piece := await self._next_piece()) is not None:
            delivered.begin(*piece)
            while (batch := await self._next_batch(delivered)) is not None:
                yield batch
                self._require_current()

    async def next_fetched(self) -> Fetched | None:
        """Return the next fetched bytes, for a caller that opens the batches in another thread; ``None`` at the end."""
        piece = await self._next_piece()
        if piece is None:
            return None
        reading, fetched = piece
        reading.position = fetched.next_offset
        return fetched

    def close(self) -> None:
        """Leave the partitions at their positions, from which an ordinary read continues."""
        fetcher = self._fetcher
        if fetcher.stops is not self._stops:
            return
        for reading in fetcher.readings.all():
            fetcher.readings.put(reading.renewed())
        fetcher.suspend()

    async def _next_batch(self, delivered: DeliveredRecords) -> RecordBatch | None:
        try:
            return await delivered.next_of_piece(min(self._stall_seconds, self._deadline - self._loop.time()))
        except TimeoutError:
            raise self._timeout("the schema registry has not answered") from None

    async def _describe(self, names: Collection[str]) -> None:
        # The consumer may know an earlier topic of the same name, or fewer partitions than there are now.
        if known := [name for name in names if self._cluster.known_topic(name) is not None]:
            with suppress(ConnectionError):
                await self._cluster.refresh(known)
        for name in sorted(names):
            self._topic_ids[name] = (await self._cluster.topic(name, seconds=self._stall_seconds)).topic_id

    async def _extents(self, partitions: Collection[TopicPartition]) -> dict[TopicPartition, range]:
        """Return the offsets that can be read now."""
        starts = await list_offsets(self._cluster, dict.fromkeys(partitions, EARLIEST), seconds=self._stall_seconds)
        ends = await list_offsets(
            self._cluster,
            dict.fromkeys(partitions, LATEST),
            read_committed=self._fetcher.settings.read_committed,
            seconds=self._stall_seconds,
        )
        return {partition: range(starts[partition], ends[partition]) for partition in partitions}

    async def _next_piece(self) -> tuple[Reading, Fetched] | None:
        """Return the next data within the ranges; ``None`` if every partition is at its end or paused."""
        # Other tasks, and the fetches, must not wait for a whole stock to be processed.
        await asyncio.sleep(0)
        stalled_at = self._loop.time() + self._stall_seconds
        while True:
            self._require_current()
            try:
                piece = self._fetcher.at_hand()
                if piece is None and self._unfinished():
                    piece = await self._wait(stalled_at)
                elif piece is None:
                    return None
            except KafkaError as error:
                if error.code is not ErrorCode.OFFSET_OUT_OF_RANGE:
                    raise
                async with self._limited("the offsets that still exist could not be looked up"):
                    await self._pass_deleted(error)
                continue
            if piece is not None:
                reading, fetched = piece
                self._require_same_topic(reading.partition.topic)
                return reading, fetched.before(self._stops[reading.partition])

    async def _wait(self, stalled_at: float) -> tuple[Reading, Fetched] | None:
        left = min(stalled_at, self._deadline) - self._loop.time()
        if left <= 0:
            raise self._timeout(self._what_is_missing())
        piece = await self._fetcher.arrival(min(left, CHECK_SECONDS))
        if piece is None:
            for name in {reading.partition.topic for reading in self._unfinished()}:
                await self._require_topic(name)
        return piece

    def _unfinished(self) -> list[Reading]:
        return [
            reading
            for reading in self._fetcher.readings.all()
            if not reading.paused and reading.position < self._stops[reading.partition]
        ]

    async def _pass_deleted(self, error: KafkaError) -> None:
        """Move the partitions whose next records were deleted to their first offset, or raise."""
        readings = self._unfinished()
        extents = await self._extents([reading.partition for reading in readings])
        for reading in readings:
            self._require_same_topic(reading.partition.topic)
        deleted = [reading for reading in readings if reading.fetched < extents[reading.partition].start]
        if not deleted:
            beyond = [reading for reading in readings if reading.fetched > extents[reading.partition].stop]
            if not beyond:
                raise error
            partition = beyond[0].partition
            message = f"{partition} has no offset {beyond[0].fetched}: it ends at {extents[partition].stop}"
            raise error_of(error.code, message) from None
        for reading in deleted:
            partition = reading.partition
            start = min(extents[partition].start, self._stops[partition])
            if not self._skip_deleted:
                message = f"offsets {reading.fetched} to {start - 1} of {partition} were deleted before they were read"
                raise error_of(error.code, message) from None
            self._fetcher.skipped_offsets[partition.topic] += start - reading.position
            self._fetcher.readings.put(Reading(partition, start))
        self._fetcher.changed()

    async def _require_topic(self, name: str) -> None:
        """Raise if the topic was deleted. The fetcher would wait for it to come back."""
        if self._cluster.known_topic(name) is None:
            try:
                await self._cluster.topic(name, seconds=CHECK_SECONDS)
            except UnknownTopicError as error:
                raise UnknownTopicError(error.code, f"topic {name!r} was deleted while it was read") from None
            except ConnectionError, KafkaError:
                return  # The fetcher reports or retries it.
        self._require_same_topic(name)

    def _require_same_topic(self, name: str) -> None:
        ids = {self._topic_ids[name], self._fetcher.topic_id_of(name)}
        if len(ids - {Uuid.ZERO}) > 1:
            message = f"topic {name!r} was deleted and created again while it was read"
            raise TopicRecreatedError(ErrorCode.INCONSISTENT_TOPIC_ID, message)

    def _require_current(self) -> None:
        if self._fetcher.stopping:
            raise ClientClosedError(ErrorCode.REQUEST_TIMED_OUT, "the consumer was closed while it read ranges")
        if self._fetcher.stops is not self._stops:
            raise RuntimeError("this read has ended: assign() or another read_ranges() has replaced its partitions")
        if self._loop.time() > self._deadline and self._unfinished():
            raise self._timeout(self._what_is_missing())

    def _what_is_missing(self) -> str:
        readings = self._unfinished()
        parts = [
            f"{reading.partition} was read up to offset {reading.position} of {self._stops[reading.partition]}"
            + _obstacle(reading)
            for reading in readings[:NAMED_PARTITIONS_MAX]
        ]
        if len(readings) > len(parts):
            parts.append(f"{len(readings) - len(parts)} more partitions are unfinished")
        return "; ".join(parts)

    def _timeout(self, what: str) -> KafkaTimeoutError:
        if self._loop.time() + TIMER_SECONDS >= self._deadline:
            reason = f"the read did not end within {self._seconds:g} s"
        else:
            reason = f"the read made no progress for {self._stall_seconds:g} s"
        return KafkaTimeoutError(ErrorCode.REQUEST_TIMED_OUT, f"{reason}: {what}")

    @asynccontextmanager
    async def _limited(self, what: str) -> AsyncIterator[None]:
        """End a look-up at the deadline, or when it counts as a stall."""
        limit = asyncio.timeout(min(self._stall_seconds, self._deadline - self._loop.time()))
        try:
            async with limit:
                yield
        except TimeoutError:
            if not limit.expired():
                raise
            raise self._timeout(what) from None


def _checked(ranges: Ranges) -> Ranges:
    for partition, offsets in ranges.items():
        if not isinstance(offsets, range):
            raise TypeError(f"the offsets of {partition} must be a range, such as range(0, 100), not {offsets!r}")
        if offsets.start < 0 or offsets.step != 1:
            raise ValueError(f"the offsets of {partition} must be consecutive and not negative, not {offsets!r}")
    return ranges


def _require_partitions(cluster: Cluster, partitions: Iterable[TopicPartition]) -> None:
    for partition in partitions:
        topic = cluster.known_topic(partition.topic)
        if topic is not None and partition.partition not in topic.partitions:
            message = f"topic {partition.topic!r} has no partition {partition.partition}"
            raise UnknownTopicError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, message)


def _obstacle(reading: Reading) -> str:
    """Return why a partition does not advance, as far as the last answer tells."""
    if reading.stale or reading.end_offset < 0:
        return ", and its leader has not answered"
    if reading.position < reading.end_offset:
        return ""
    if reading.end_offset < reading.high_watermark:
        return ", where a transaction is still open"
    return ", where the partition ends"
