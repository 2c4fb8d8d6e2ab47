"""Finds the dead letters that wait: those of a group that it has neither redriven nor discarded.

Nothing here changes the cluster.
"""

import asyncio
import heapq
from bisect import bisect_right
from collections.abc import AsyncGenerator, Iterable, Sequence
from contextlib import AsyncExitStack, aclosing, suppress
from itertools import islice
from operator import attrgetter
from typing import Final, NamedTuple, Self

from msgspec import Struct
from msgspec.structs import replace

from ottla.client._admin.groups import group_offsets
from ottla.client._admin.routing import only
from ottla.client._admin.topics import list_offsets
from ottla.client._cluster.cluster import Cluster, topic_error
from ottla.client._consumer.consumer import Consumer
from ottla.client._dead_letters.letters import (
    DeadLetter,
    DeadLetterId,
    Record,
    group_of,
    letter_of,
    redriven_from,
    with_source_record,
)
from ottla.client._dead_letters.progress import Progress, merged
from ottla.client._dead_letters.topics import progress_group, topics_of
from ottla.client._errors import AuthorizationError, UnknownTopicError, error_of
from ottla.model import TopicPartition
from ottla.wire.errors import ErrorCode, KafkaError

PAGE_LETTERS_MAX: Final = 200
PAGE_BYTES_MAX: Final = 16 * 1024 * 1024
GAP_MAX: Final = 1000
"""So many unwanted records are read, rather than to begin another read behind them."""
COUNTED_RECORDS_MAX: Final = 10_000
COUNTED_BYTES_MAX: Final = 16 * 1024 * 1024
"""Health checks count often, so they read only so much of a partition."""


class DeadLetterCount(Struct, frozen=True, kw_only=True):
    """The dead letters of a share group that wait in one topic."""

    topic: str
    waiting: int
    is_exact: bool = True
    """False if ``waiting`` is an upper bound: the user may not read the topic or see what was redriven, or a partition
    has more than 10,000 records or 16 MiB to look at, which may belong to other groups."""
    first_timestamp: int | None = None
    last_timestamp: int | None = None
    """When the first and the last were written, if all were read."""
    end_offset: int = 0
    """The sum of the partitions' end offsets."""


class Backlog(NamedTuple):
    """A partition of a dead-letter topic, as it was when a read began."""

    partition: TopicPartition
    progress: Progress
    end: int


class Waiting(NamedTuple):
    """``offsets`` ends with the dead letter's own, and begins after the group's previous one that waits.

    So the dead letters of other groups are done together with it, and leave no gaps in the progress.
    """

    letter: DeadLetter
    offsets: range


class Reader:
    """Reads dead letters, and the topics that their jobs come from. Use it with ``async with``."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._stack = AsyncExitStack()
        self._consumers: dict[bool, Consumer[bytes, bytes]] = {}

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._stack.aclose()

    async def backlogs(self, group_id: str | None, topic: str | None) -> list[Backlog]:
        """Return the partitions of ``topic``, or else of the group's dead-letter topics. Raises ``KafkaError``."""
        if topic is not None:
            logs = await self.logs(topic, read_committed=True)
        elif group_id is not None and (names := await topics_of(self._cluster, group_id)):
            logs = {}
            for name in names:
                with suppress(UnknownTopicError):
                    logs |= await self.logs(name, read_committed=True)
        else:
            message = f"group {group_id!r} has no dead-letter topic, or this user may not see which"
            raise error_of(ErrorCode.RESOURCE_NOT_FOUND, message)
        if group_id is None or not logs:
            return [Backlog(partition, Progress(offset=log.start), log.stop) for partition, log in logs.items()]
        return await self._with_progress(group_id, logs)

    async def recovered(self, backlog: Backlog) -> Backlog:
        """Return a backlog without the dead letters whose jobs an interrupted redrive has sent."""
        sent = []
        for topic, number, offset in backlog.progress.sending:
            partition = TopicPartition(topic, number)
            with suppress(UnknownTopicError):
                log = (await self.logs(topic)).get(partition, range(0))
                async for record in self._records(partition, [range(max(offset, log.start), log.stop)]):
                    with suppress(ValueError):
                        origin = DeadLetterId.parse(redriven_from(record) or "")
                        if origin[:2] == backlog.partition and origin.offset < backlog.end:
                            sent.append(range(origin.offset, origin.offset + 1))
        return backlog._replace(progress=replace(backlog.progress.with_done(sent), sending=()))

    async def pages(self, backlog: Backlog, group_id: str | None) -> AsyncGenerator[list[Waiting]]:
        """Yield the waiting dead letters of a group, or of all writers, in the order of their offsets."""
        page: list[Waiting] = []
        size = 0
        position = backlog.progress.offset
        async with aclosing(self._unfinished(backlog)) as records:
            async for record in records:
                if group_id is not None and group_of(record) != group_id:
                    continue
                page.append(Waiting(letter_of(record), range(position, record.offset + 1)))
                position = record.offset + 1
                size += _size(record)
                if len(page) == PAGE_LETTERS_MAX or size > PAGE_BYTES_MAX:
                    yield page
                    page = []
                    size = 0
        if page:
            yield page

    async def with_jobs(self, letters: Sequence[DeadLetter]) -> list[DeadLetter]:
        """Return the dead letters; those without a copy with the record at their source offset, if it can be read."""
        wanted: dict[TopicPartition, list[DeadLetter]] = {}
        for letter in letters:
            if letter.missing is not None and letter.source is not None:
                wanted.setdefault(letter.source, []).append(letter)
        completed: dict[str, DeadLetter] = {}
        for source, own in wanted.items():
            try:
                records = await self._source_records(source, [letter.source_offset or 0 for letter in own])
            except AuthorizationError:
                denial = f"and this user needs Read on Topic:{source.topic}"
                completed |= {letter.id: replace(letter, missing=f"{letter.missing}, {denial}") for letter in own}
                continue
            for letter in own:
                completed[letter.id] = with_source_record(letter, records.get(letter.source_offset or 0))
        return [completed.get(letter.id, letter) for letter in letters]

    async def count(self, group_id: str, topic: str) -> DeadLetterCount:
        """Count the waiting dead letters of a group in one topic. Raises ``KafkaError``."""
        try:
            backlogs = await self.backlogs(group_id, topic)
            knows_progress = True
        except AuthorizationError:
            backlogs = await self.backlogs(None, topic)
            knows_progress = False
        timestamps: list[int] = []
        unread = 0
        for backlog in backlogs:
            position = await self._sample(backlog, group_id, timestamps)
            unread += sum(map(len, backlog.progress.with_done([range(position)]).waiting(backlog.end)))
        count = DeadLetterCount(
            topic=topic,
            waiting=len(timestamps) + unread,
            is_exact=knows_progress and not unread,
            end_offset=sum(backlog.end for backlog in backlogs),
        )
        if unread or not timestamps:
            return count
        return replace(count, first_timestamp=min(timestamps), last_timestamp=max(timestamps))

    async def logs(self, topic: str, *, read_committed: bool = False) -> dict[TopicPartition, range]:
        """Return the offsets that each partition of a topic has. Raises ``KafkaError``."""
        cluster = self._cluster
        code = (await cluster.refresh([topic])).get(topic)
        if code is not None and code is not ErrorCode.LEADER_NOT_AVAILABLE:
            raise topic_error(topic, code)
        partitions = [TopicPartition(topic, number) for number in sorted((await cluster.topic(topic)).partitions)]
        starts = await list_offsets(cluster, dict.fromkeys(partitions, "earliest"), read_committed=False)
        ends = await list_offsets(cluster, dict.fromkeys(partitions, "latest"), read_committed=read_committed)
        return {own: range(only(starts, own).offset, only(ends, own).offset) for own in partitions}

    async def _with_progress(self, group_id: str, logs: dict[TopicPartition, range]) -> list[Backlog]:
        name = progress_group(group_id)
        try:
            committed = await group_offsets(self._cluster, name, logs, require_stable=False)
        except AuthorizationError as error:
            raise error_of(error.code, f"this user needs Describe on Group:{name}") from None
        stored = {partition: only(committed, partition) for partition in committed}
        # A redrive may have finished since the ends were read.
        for topic in {partition.topic for partition, own in stored.items() if own.offset > logs[partition].stop}:
            logs = logs | await self.logs(topic, read_committed=True)
        return [
            Backlog(partition, Progress.of(stored.get(partition), log), log.stop) for partition, log in logs.items()
        ]

    async def _sample(self, backlog: Backlog, group_id: str, timestamps: list[int]) -> int:
        """Add the timestamps of a group's dead letters. Return the offset up to which the partition was read."""
        count = 0
        size = 0
        try:
            async with aclosing(self._unfinished(backlog)) as records:
                async for record in records:
                    count += 1
                    size += _size(record)
                    if count > COUNTED_RECORDS_MAX or size > COUNTED_BYTES_MAX:
                        return record.offset
                    if group_of(record) == group_id:
                        timestamps.append(record.timestamp)
        except AuthorizationError:
            return backlog.progress.offset
        return backlog.end

    def _unfinished(self, backlog: Backlog) -> AsyncGenerator[Record]:
        return self._records(backlog.partition, backlog.progress.waiting(backlog.end), is_dead_letter=True)

    async def _source_records(self, source: TopicPartition, offsets: Iterable[int]) -> dict[int, Record]:
        try:
            log = (await self.logs(source.topic)).get(source, range(0))
        except KafkaError as error:
            if error.code not in (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.INVALID_TOPIC_EXCEPTION):
                raise
            return {}
        ranges = merged(range(offset, offset + 1) for offset in offsets if offset in log)
        return {record.offset: record async for record in self._records(source, ranges)}

    async def _records(
        self, partition: TopicPartition, ranges: Sequence[range], *, is_dead_letter: bool = False
    ) -> AsyncGenerator[Record]:
        """Yield the records in ascending ranges. Jobs are read while a read of dead letters is open."""
        starts = [offsets.start for offsets in ranges]
        for covering in merged(ranges, GAP_MAX):
            consumer = await self._consumer(is_dead_letter=is_dead_letter)
            async with aclosing(consumer.read_ranges({partition: covering}, skip_deleted=True)) as batches:
                async for batch in batches:
                    for record in batch:
                        if record.offset in ranges[bisect_right(starts, record.offset) - 1]:
                            yield record

    async def _consumer(self, *, is_dead_letter: bool) -> Consumer[bytes, bytes]:
        if is_dead_letter not in self._consumers:
            # Streams applications write dead letters in transactions. Share groups get uncommitted jobs by default.
            consumer: Consumer[bytes, bytes] = Consumer(
                **self._cluster.client_options,
                isolation_level="read_committed" if is_dead_letter else "read_uncommitted",
                prefetch_bytes=4 * 1024 * 1024,
            )
            self._consumers[is_dead_letter] = await self._stack.enter_async_context(consumer)
        return self._consumers[is_dead_letter]


async def list_letters(
    cluster: Cluster, group_id: str | None, topic: str | None, limit: int | None
) -> list[DeadLetter]:
    """Return the first ``limit`` waiting dead letters of all partitions, ordered by time."""
    if group_id is None and topic is None:
        raise ValueError("pass a group, a topic, or both")
    if limit is not None and limit < 1:
        raise ValueError(f"limit must be at least 1, not {limit}")
    letters: list[DeadLetter] = []
    async with Reader(cluster) as reader:
        for backlog in await reader.backlogs(group_id, topic):
            try:
                readable = await reader.recovered(backlog)
            except AuthorizationError:
                readable = backlog
            own: list[DeadLetter] = []
            async with aclosing(reader.pages(readable, group_id)) as pages:
                async for page in pages:
                    own += (waiting.letter for waiting in page)
                    if limit is not None and len(own) >= limit:
                        break
            letters = list(islice(heapq.merge(letters, own, key=attrgetter("timestamp")), limit))
        return await reader.with_jobs(letters)


async def count_letters(cluster: Cluster, group_ids: Iterable[str]) -> dict[str, list[DeadLetterCount] | KafkaError]:
    wanted = list(dict.fromkeys(group_ids))
    found = await asyncio.gather(*(topics_of(cluster, name) for name in wanted), return_exceptions=True)
    counts: dict[str, list[DeadLetterCount] | KafkaError] = {}
    async with Reader(cluster) as reader:
        for group_id, names in zip(wanted, found, strict=True):
            own = []
            try:
                if isinstance(names, BaseException):
                    raise names
                for name in names:
                    with suppress(UnknownTopicError):
                        own.append(await reader.count(group_id, name))
                counts[group_id] = own
            except KafkaError as error:
                counts[group_id] = error
    return counts


def _size(record: Record) -> int:
    return len(record.key or b"") + len(record.value or b"") + sum(len(value or b"") for _, value in record.headers)
