"""Reads a backup to find the state at a moment between two restore points, before anything is written.

1. Join the copies of each partition that was copied again, so that its records of both points are one log.
2. Survey the records between the points, and choose the topics and partitions (``cut/topics``).
3. Plan the jobs that go back to the earlier point (``cut/jobs``).
4. Plan the cut, to learn what its timestamps and transactions leave open.

Only the coordinators' topics and the partitions with transactions are read from their start.
"""

import heapq
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import aclosing
from functools import partial
from typing import NamedTuple

from msgspec.structs import replace

from ottla.backup.create.batches import Comparison, compare, describe
from ottla.backup.cut import Planner, Target
from ottla.backup.cut.errors import UndecidedError
from ottla.backup.cut.fallback import with_fallback
from ottla.backup.cut.jobs import Jobs, Rollback
from ottla.backup.cut.survey import PartitionSurvey, Survey
from ottla.backup.cut.target import at_point, between, partitions_of
from ottla.backup.cut.topics import LOSSES, topics_at_moment
from ottla.backup.journal import Journal
from ottla.backup.layout import PartitionState, Point
from ottla.backup.store import BackupStore
from ottla.model import TopicPartition
from ottla.model.internal_topics import INTERNAL_TOPICS, SHARE_GROUP_STATE
from ottla.records.batch import BatchHeader, iter_headers


class _Read(NamedTuple):
    log_id: int
    offsets: range
    feed: Callable[[memoryview], None]


class MomentReader:
    def __init__(self, store: BackupStore, journal: Journal) -> None:
        self._store = store
        self._journal = journal

    async def resolve(self, target: Target, all_topics: Point) -> Target:
        """Return the target with the topics of the moment, and all its deviations. Raises ``CutError``.

        ``all_topics`` is the later point, also with the topics that are not restored: they may be a job's input.
        """
        assert target.interval is not None
        earlier = target.interval.earlier
        seams: dict[TopicPartition, int] = {}
        if earlier is not None:
            earlier, later = await self._join(earlier, target.interval.later, seams)
            target = between(earlier, later, target.moment_ms)
        survey = await self._survey(target, all_topics)
        jobs = Jobs(survey, {topic.name for topic in (*target.topics, *target.point.topics)})
        target = topics_at_moment(target, survey, jobs, seams)
        lost_topics = {topic for cause in LOSSES for topic in target.deviations.get(cause, ())}
        undecided: set[int] = set()
        while True:
            rollback = jobs.rollback(lost_topics, survey.compacted_coordinators(), undecided)
            settled = with_fallback(target, survey, rollback, await self._plan_earlier(earlier, rollback))
            try:
                return await self._preview(settled, survey)
            except UndecidedError as error:
                if earlier is None or undecided.issuperset(error.producer_ids):
                    raise
                undecided.update(error.producer_ids)

    async def _join(self, earlier: Point, later: Point, seams: dict[TopicPartition, int]) -> tuple[Point, Point]:
        """Return the points with one log id for each partition that has not diverged, and fill ``seams``."""
        later_topics = {topic.name: topic for topic in later.topics}
        joined: dict[int, int] = {}
        for topic in earlier.topics:
            successor = later_topics.get(topic.name)
            if successor is None or successor.topic_id != topic.topic_id or topic.name == SHARE_GROUP_STATE:
                continue
            for index, (before, after) in enumerate(zip(topic.partitions, successor.partitions, strict=False)):
                if before.log_id != after.log_id and await self._continues(before, after):
                    joined[before.log_id] = joined[after.log_id] = self._journal.join(before, after)
                    seams[TopicPartition(topic.name, index)] = before.end_offset
        return _with_log_ids(earlier, joined), _with_log_ids(later, joined)

    async def _continues(self, before: PartitionState, after: PartitionState) -> bool:
        """Return True unless the later copy has another batch where the earlier one ends."""
        if after.cut_offset < before.end_offset:
            return False
        if max(before.start_offset, after.start_offset) >= before.end_offset:
            return True
        last = await self._batch_at(before.log_id, before.end_offset - 1)
        other = await self._batch_at(after.log_id, before.end_offset - 1)
        if last is None or other is None:
            return True
        # Either copy may be from a replica whose cleaner had rewritten the batch.
        return {compare(describe(last), other), compare(describe(other), last)} != {Comparison.DIVERGED}

    async def _batch_at(self, log_id: int, offset: int) -> BatchHeader | None:
        for log_slice in self._journal.covering(log_id, offset, offset + 1):
            for _, header in iter_headers(await self._store.read_slice(log_slice)):
                if header.base_offset <= offset < header.next_offset:
                    return header
        return None

    async def _survey(self, target: Target, all_topics: Point) -> Survey:
        survey = Survey(target)

        def reads(surveys: Mapping[TopicPartition, PartitionSurvey]) -> Iterator[_Read]:
            for partition, found in surveys.items():
                state = survey.states[partition]
                yield _Read(state.log_id, range(found.start_offset, state.end_offset), found.feed)

        await self._read(reads(survey.coordinators))
        states = partitions_of(all_topics.topics) | survey.states
        inputs = []
        for partition, pending in survey.pending_inputs().items():
            if (state := states.get(partition)) is not None:
                stop = min(pending.stop, target.ceilings.get(partition, state.cut_offset))
                offsets = range(max(pending.start, state.start_offset), stop)
                inputs.append(_Read(state.log_id, offsets, partial(survey.pending.feed, partition, offsets)))
        await self._read(inputs)
        await self._read(reads(survey.partitions))
        return survey

    async def _plan_earlier(self, earlier: Point | None, rollback: Rollback) -> Planner | None:
        """Return a planner that has read the jobs' topics at the earlier point."""
        if earlier is None or not (rollback.topics or rollback.groups):
            return None
        planner = Planner(at_point(earlier))
        needed = rollback.topics | (INTERNAL_TOPICS - {SHARE_GROUP_STATE})
        await self._read(
            _Read(state.log_id, range(state.start_offset, state.end_offset), planner.scan(*partition).feed)
            for partition, state in partitions_of(earlier.topics).items()
            if partition.topic in needed
        )
        return planner

    async def _preview(self, target: Target, survey: Survey) -> Target:
        planner = Planner(target)
        reads = []
        for partition, state in partitions_of(target.topics).items():
            scan = planner.scan(*partition)
            found = survey.partitions.get(partition)
            if partition in target.fallback.partitions or partition.topic == SHARE_GROUP_STATE:
                continue
            if partition.topic in INTERNAL_TOPICS or (found is not None and found.transactions):
                offsets = range(state.start_offset, state.end_offset)
            else:
                offsets = range(target.floors[partition], target.ceilings[partition])
            reads.append(_Read(state.log_id, offsets, scan.feed))
        await self._read(reads)
        return replace(target, deviations=planner.finish().deviations)

    async def _read(self, reads: Iterable[_Read]) -> None:
        """Feed each reader its batches. Chunks are read in their order, as in ``copying``."""
        wanted = {read.log_id: read for read in reads if read.offsets}
        slices = [
            self._journal.covering(log_id, read.offsets.start, read.offsets.stop) for log_id, read in wanted.items()
        ]
        merged = heapq.merge(*slices, key=lambda log_slice: (log_slice.chunk, log_slice.position))
        async with aclosing(self._store.read_slices(merged)) as found:
            async for log_slice, batches in found:
                wanted[log_slice.log_id].feed(batches)


def _with_log_ids(point: Point, new_ids: Mapping[int, int]) -> Point:
    topics = []
    for topic in point.topics:
        states = (replace(state, log_id=new_ids.get(state.log_id, state.log_id)) for state in topic.partitions)
        topics.append(replace(topic, partitions=tuple(states)))
    return replace(point, topics=tuple(topics))
