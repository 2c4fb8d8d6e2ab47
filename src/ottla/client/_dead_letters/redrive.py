"""Sends the jobs of dead letters again, or discards them (docs/design/clients.md#dead-letters).

Before jobs are sent, the progress stores the end of their partition, and each job has the id of its dead letter. So
the run after a crash finds the jobs that were sent. A run takes only dead letters that existed when it began.
"""

from collections import Counter
from collections.abc import Iterable, Sequence
from contextlib import AsyncExitStack, aclosing, suppress
from typing import Final, TypedDict, Unpack, get_args

from msgspec import Struct
from msgspec.structs import replace

from ottla.client._cluster.cluster import Cluster
from ottla.client._consumer.decode import ConsumerRecord
from ottla.client._dead_letters.letters import DeadLetter, DeadLetterId, redriven_headers
from ottla.client._dead_letters.lock import ProgressLock, locked
from ottla.client._dead_letters.progress import LogEnd, Progress
from ottla.client._dead_letters.reader import Backlog, Reader, Waiting
from ottla.client._dead_letters.targets import RedriveTo, Target, Targets
from ottla.client._dead_letters.topics import copying_producer
from ottla.client._delays.retries import send_retry
from ottla.client._errors import AuthorizationError, InvalidRecordError, RecordTooLargeError, UnknownTopicError
from ottla.client._producer.batch import Receipt
from ottla.client._producer.producer import Producer
from ottla.model import TopicPartition
from ottla.model.delays import delay_topic
from ottla.wire.errors import ErrorCode, KafkaError

Ids = Iterable[str] | None

SKIPPED_MAX: Final = 1000
_REFUSALS: Final = (AuthorizationError, InvalidRecordError, RecordTooLargeError)
"""After any other error, the job may be in its topic."""


class _Options(TypedDict):
    topic: str | None
    before: Ids
    dry_run: bool


class RedriveResult(Struct, frozen=True, kw_only=True):
    """What a redrive or a discard has done; after a dry run, what it would do."""

    count: int
    """The dead letters that no longer wait."""
    sent: dict[str, int]
    """The number of jobs for each topic."""
    skipped: dict[str, str]
    """The ids of the first 1,000 dead letters that were left as they are, each with the reason."""
    skipped_count: int
    ends: list[str]
    """Pass them as ``before`` to leave out the dead letters that have arrived since this call."""


async def redrive(
    cluster: Cluster, group_id: str, ids: Ids, *, to: RedriveTo, **options: Unpack[_Options]
) -> RedriveResult:
    if to not in get_args(RedriveTo):
        raise ValueError(f"to={to!r}: valid values are {', '.join(get_args(RedriveTo))}")
    return await _process(cluster, group_id, ids, to, **options)


async def discard(cluster: Cluster, group_id: str, ids: Ids, **options: Unpack[_Options]) -> RedriveResult:
    return await _process(cluster, group_id, ids, None, **options)


async def _process(
    cluster: Cluster, group_id: str, ids: Ids, to: RedriveTo | None, *, topic: str | None, before: Ids, dry_run: bool
) -> RedriveResult:
    chosen = _parsed(ids)
    ends = _parsed(before)
    async with AsyncExitStack() as stack:
        reader = await stack.enter_async_context(Reader(cluster))
        backlogs = await reader.backlogs(group_id, topic)
        lock = None
        if not dry_run and any(backlog.progress.waiting(backlog.end) for backlog in backlogs):
            lock = await stack.enter_async_context(locked(cluster, group_id))
            # The previous holder has changed the progress, and its jobs may have failed again.
            ends = _ends(backlogs) if ends is None else ends
            backlogs = await reader.backlogs(group_id, topic)
        targets = None if to is None else await Targets.of(cluster, group_id, to)
        producer = None
        if targets is not None and lock is not None:
            producer = copying_producer(cluster)
            await producer.start()
            stack.push_async_callback(producer.close, flush=False)
        run = _Run(group_id, reader, chosen, lock=lock, targets=targets, producer=producer)
        for backlog in backlogs:
            await run.process(_limited(await reader.recovered(backlog), ends))
        return run.result(_ends(backlogs))


class _Run:
    """Without a lock it changes nothing. Without ``targets`` it discards."""

    def __init__(
        self,
        group_id: str,
        reader: Reader,
        chosen: set[DeadLetterId] | None,
        *,
        lock: ProgressLock | None,
        targets: Targets | None,
        producer: Producer | None,
    ) -> None:
        self._targets = targets
        self._producer = producer
        self._group_id = group_id
        self._reader = reader
        self._lock = lock
        self._chosen = None if chosen is None else set(map(str, chosen))
        """The ids that were not seen yet."""
        self._count = 0
        self._sent: Counter[str] = Counter()
        self._skipped: dict[str, str] = {}
        self._skipped_count = 0

    async def process(self, backlog: Backlog) -> None:
        progress = backlog.progress
        position = progress.offset
        async with aclosing(self._reader.pages(backlog, self._group_id)) as pages:
            async for page in pages:
                position = page[-1].offsets.stop
                if wanted := [waiting for waiting in page if self._take(waiting.letter)]:
                    progress = await self._process_page(backlog.partition, progress, wanted)
        # The rest belongs to other groups.
        await self._commit(backlog.partition, progress.with_done([range(position, backlog.end)]))

    def result(self, ends: Iterable[DeadLetterId]) -> RedriveResult:
        for letter_id in sorted(self._chosen or ()):
            self._skip(letter_id, "the group has no such dead letter, or it was redriven or discarded already")
        return RedriveResult(
            count=self._count,
            sent=dict(self._sent),
            skipped=self._skipped,
            skipped_count=self._skipped_count,
            ends=sorted(map(str, ends)),
        )

    def _take(self, letter: DeadLetter) -> bool:
        if self._chosen is None:
            return True
        is_chosen = letter.id in self._chosen
        self._chosen.discard(letter.id)
        return is_chosen

    async def _process_page(self, partition: TopicPartition, progress: Progress, page: list[Waiting]) -> Progress:
        by_target = {} if self._targets is None else await self._by_target(self._targets, page)
        taken = page if self._targets is None else [waiting for own in by_target.values() for waiting in own]
        if not progress.has_room_for(waiting.offsets for waiting in taken):
            raise KafkaError(
                ErrorCode.OFFSET_METADATA_TOO_LARGE,
                f"stopped after {self._count} dead letters: too many in {partition} wait between others that are "
                "done. Redrive or discard the older ones first, or all",
            )
        if self._targets is None:
            self._count += len(page)
            progress = progress.with_done(waiting.offsets for waiting in page)
        for target, own in by_target.items():
            if self._producer is not None:
                await self._commit(partition, replace(progress, sending=await self._log_ends(target)))
            sent = own if self._producer is None else await self._send(self._producer, target, own)
            progress = progress.with_done(waiting.offsets for waiting in sent)
            self._count += len(sent)
            self._sent += {target.partition.topic: len(sent)}
        await self._commit(partition, progress)
        return progress

    async def _by_target(self, targets: Targets, page: list[Waiting]) -> dict[Target, list[Waiting]]:
        by_target: dict[Target, list[Waiting]] = {}
        letters = await self._reader.with_jobs([waiting.letter for waiting in page])
        for letter, waiting in zip(letters, page, strict=True):
            target = await targets.target(letter)
            if isinstance(target, str):
                self._skip(letter.id, target)
            else:
                by_target.setdefault(target, []).append(Waiting(letter, waiting.offsets))
        return by_target

    async def _log_ends(self, target: Target) -> tuple[LogEnd, ...]:
        """Return the partitions that a job for this target passes, in that order."""
        partitions = [target.partition]
        if target.is_retry:
            partitions.insert(0, TopicPartition(delay_topic(target.partition.topic), 0))
        ends = []
        for partition in partitions:
            offset = 0
            # Without Describe, the send fails too, and tells what is needed.
            with suppress(UnknownTopicError, AuthorizationError):
                offset = (await self._reader.logs(partition.topic))[partition].stop
            ends.append(LogEnd(*partition, offset))
        return tuple(ends)

    async def _send(self, producer: Producer, target: Target, page: Sequence[Waiting]) -> list[Waiting]:
        """Return the dead letters whose jobs are written. Raises ``KafkaError`` if that is unknown for one."""
        receipts: list[tuple[Waiting, Receipt]] = []
        for waiting in page:
            try:
                receipts.append((waiting, await self._send_soon(producer, target, waiting.letter)))
            except _REFUSALS as error:
                self._skip(waiting.letter.id, f"the job was refused: {error.message}")
        sent = []
        for waiting, receipt in receipts:
            try:
                await receipt
            except _REFUSALS as error:
                self._skip(waiting.letter.id, f"the job was refused: {error.message}")
            else:
                sent.append(waiting)
        return sent

    async def _send_soon(self, producer: Producer, target: Target, letter: DeadLetter) -> Receipt:
        headers = redriven_headers(letter)
        if not target.is_retry:
            topic, number = target.partition
            return await producer.send_soon(topic, letter.value, key=letter.key, partition=number, headers=headers)
        assert letter.source is not None
        timestamp = letter.timestamp if letter.source_timestamp is None else letter.source_timestamp
        job = ConsumerRecord(*letter.source, letter.source_offset or 0, timestamp, letter.key, letter.value, headers)
        return await send_retry(producer, self._group_id, job, delay_ms=0)

    async def _commit(self, partition: TopicPartition, progress: Progress) -> None:
        if self._lock is not None:
            await self._lock.commit(partition, progress)

    def _skip(self, letter_id: str, reason: str) -> None:
        self._skipped_count += 1
        if len(self._skipped) < SKIPPED_MAX:
            self._skipped[letter_id] = reason


def _parsed(ids: Ids) -> set[DeadLetterId] | None:
    if isinstance(ids, str):
        raise TypeError(f"pass a list of ids, not the string {ids!r}")
    return None if ids is None else set(map(DeadLetterId.parse, ids))


def _ends(backlogs: Iterable[Backlog]) -> set[DeadLetterId]:
    return {DeadLetterId(*backlog.partition, backlog.end) for backlog in backlogs}


def _limited(backlog: Backlog, ends: set[DeadLetterId] | None) -> Backlog:
    if ends is None:
        return backlog
    end = max((end.offset for end in ends if end[:2] == backlog.partition), default=0)
    return backlog._replace(end=min(end, backlog.end))
