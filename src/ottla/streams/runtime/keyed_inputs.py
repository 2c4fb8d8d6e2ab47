"""Decides which inputs a worker repartitions, and notices when that has to change (``streams/partitioning``).

The repartition topics record the decision: an instance that finds one repartitions too, and a reset deletes them.
"""

import asyncio
import time
from bisect import bisect_left
from collections.abc import AsyncGenerator, Collection, Mapping, Sequence
from contextlib import AsyncExitStack, aclosing, suppress
from math import inf
from typing import Final

from msgspec import Struct

from ottla.client import Admin, AuthorizationError, Consumer, KafkaError, OffsetAndMetadata, RecordBatch, TopicPartition
from ottla.runtime.backoff import Backoff
from ottla.runtime.logging import get_logger
from ottla.services.errors import is_retriable
from ottla.streams.event_time.ordering import Ordering
from ottla.streams.partitioning import handover
from ottla.streams.partitioning.inputs import KeyedPart, keyed_parts
from ottla.streams.partitioning.placement import KeySample, Placement
from ottla.streams.runtime import checkpoints
from ottla.streams.runtime.health import Health, split_keys_warning
from ottla.streams.runtime.restorer import extents_of, is_out_of_range
from ottla.streams.runtime.settings import Settings
from ottla.streams.topology import Topology, input_repartition

log = get_logger(__name__)

BACKLOG_RECORDS_MAX: Final = 1_000_000
"""How many keys of a backlog are checked before any is processed. Later, tasks may be far apart in event time."""
HISTORY_RECORDS_MAX: Final = 200_000
"""How many of the records that an earlier release has processed are checked."""
HISTORY_KEYS_MIN: Final = 32
"""If some of those records are deleted, fewer keys than this may be in place by chance."""
LOOKUP_SECONDS: Final = 0.1
"""How often the partitions of the inputs of windows and joins are counted while records arrive."""
LOOKUP_SECONDS_MAX: Final = 1.0
READ_SECONDS: Final = 5.0
"""How long a check waits for more records. A partition may be offline, or end in an open transaction."""

Keys = Sequence[bytes | None]


class _DirectPart(Struct, kw_only=True):
    """A sub-topology that reads its inputs without repartitioning them."""

    count: int
    placements: dict[str, Placement]
    """Of the inputs whose keys have state."""
    sample: KeySample | None = None
    """Set if an earlier release has built the state with another partitioner: it must stay where its keys arrive."""


class KeyedInputs:
    """The inputs of one worker whose keys have state."""

    def __init__(self, topology: Topology, settings: Settings, health: Health) -> None:
        self.is_outdated = False
        """Whether the worker must stop before its next record, and ``choose`` again."""
        self._name = topology.name
        self._settings = settings
        self._health = health
        self._partitioner = settings.producer.get("partitioner", "default")
        self._parts = keyed_parts(topology)
        if not isinstance(self._partitioner, str):
            # Only the application's own function knows where it puts the keys that these inputs meet.
            self._parts = [part for part in self._parts if not part.repartitions]
        parts = topology.split()
        ordering = Ordering(parts)
        self._timed = ordering.windowed_topics.union(*map(ordering.joined_inputs, parts))
        self._direct: dict[str, _DirectPart] = {}
        """By input topic."""
        self._misplaced: set[str] = set()
        """The topics in which the worker has fetched a misplaced key."""
        self._is_reassigned = False
        self._counted_at = -inf
        self._admin: Admin | None = None
        self._clients = AsyncExitStack()

    async def choose(self, admin: Admin) -> dict[str, Placement]:
        """Return the inputs to repartition. Raises ``KafkaError``; for a worker that has run, only lasting errors."""
        has_run = self.is_outdated
        backoff = Backoff()
        while True:
            try:
                return await self._choose(admin)
            except (OSError, KafkaError) as error:
                if not has_run or not is_retriable(error):
                    raise
                log.warning("the partitioning of the inputs is checked again", app=self._name, error=error)
                self._health.record(error)
            await asyncio.sleep(backoff.next_seconds())

    async def _choose(self, admin: Admin) -> dict[str, Placement]:
        self.is_outdated = False
        self._direct = {}
        if not self._parts:
            return {}
        existing = {topic.name: len(topic.partitions) for topic in await admin.list_topics(internal=True)}
        chosen: dict[str, Placement] = {}
        for part in self._parts:
            if not existing.keys() >= part.sources.keys():
                continue  # The worker reports that next.
            count = part.partition_count(existing)
            for topic in part.keyed_topics if count > 1 else ():
                self._health.key_schemas.watch(part.sources[topic])
            placements = {topic: Placement(source, count, self._partitioner) for topic, source in part.sources.items()}
            direct = _DirectPart(count=count, placements={topic: placements[topic] for topic in part.keyed_topics})
            if await self._must_repartition(admin, part, direct, existing):
                log.info("repartitioning inputs by key", app=self._name, topics=sorted(placements))
                chosen |= placements
            else:
                self._direct |= dict.fromkeys(placements, direct)
        return chosen

    def observe(self, topic: str, partition: int, keys: Keys) -> None:
        """Check the keys of fetched records, before any of them is processed."""
        direct = self._direct.get(topic)
        if direct is None or direct.count == 1 or (placement := direct.placements.get(topic)) is None:
            return
        if direct.sample is not None:
            if direct.sample.is_split(partition, placement.distinct_keys(keys)):
                self._warn(direct)
        elif placement.has_misplaced(partition, keys):
            self._misplaced.add(topic)
            self.is_outdated = True

    def on_task_started(self, processor_metadata: Mapping[str, int]) -> None:
        self._health.key_schemas.restore(processor_metadata)

    def metadata_for(self, topics: Collection[str]) -> dict[str, int]:
        """Return the entries that a task with these inputs adds to its processor metadata."""
        for topic in topics:
            direct = self._direct.get(topic)
            if direct is not None and direct.sample is None and direct.count > 1 and topic in direct.placements:
                return {handover.PLACEMENT: handover.IN_PLACE}
        return {} if self._health.split_inputs.isdisjoint(topics) else {handover.SPLIT_KEYS: 1}

    def on_assigned(self, counts: Mapping[str, int]) -> None:
        self._is_reassigned = True
        self._observe_counts(counts)

    async def before_tasks_start(self) -> None:
        """After a rebalance, find out if another instance has begun to repartition. Raises ``KafkaError``."""
        while self._is_reassigned and self._direct:
            self._is_reassigned = False
            try:
                async with Admin(**self._settings.admin) as admin:
                    topics = await admin.find_topics(input_repartition(self._name, topic) for topic in self._direct)
            except AuthorizationError:
                return  # Then it cannot have created them either.
            except BaseException:
                self._is_reassigned = True
                raise
            self.is_outdated |= bool(topics)

    async def before_processing(self, batches: Sequence[RecordBatch]) -> None:
        """Count the partitions now and then: the records of a new one would be late after those of the others."""
        if not batches or self._timed.isdisjoint(self._direct) or time.monotonic() - self._counted_at < LOOKUP_SECONDS:
            return
        with suppress(OSError, KafkaError):  # The next rebalance tells too.
            async with asyncio.timeout(LOOKUP_SECONDS_MAX):
                self._admin = self._admin or await self._clients.enter_async_context(Admin(**self._settings.admin))
                topics = await self._admin.find_topics(self._direct)
            self._observe_counts({name: len(topic.partitions) for name, topic in topics.items()})
        self._counted_at = time.monotonic()

    async def close(self) -> None:
        self._admin = None
        await self._clients.aclose()

    def _observe_counts(self, counts: Mapping[str, int]) -> None:
        for topic, direct in self._direct.items():
            self.is_outdated |= counts.get(topic, 0) > direct.count

    async def _must_repartition(
        self, admin: Admin, part: KeyedPart, direct: _DirectPart, existing: Mapping[str, int]
    ) -> bool:
        count = part.partition_count(existing)
        if any(topic in existing for topic in part.targets):
            return True
        counts_differ = any(existing[topic] != count for topic in part.sources)
        if count == 1 or not self._misplaced.isdisjoint(part.sources):
            return counts_differ or count > 1
        if not part.keyed_topics:
            return counts_differ
        changelogs = _partitions_of(part.changelogs, existing)
        has_state = bool(changelogs) and any((await extents_of(admin, changelogs))[1].values())
        inputs = _partitions_of(part.keyed_topics, existing)
        offsets = await admin.group_offsets(self._name, inputs)
        committed = {place: found for place, found in offsets.items() if isinstance(found, OffsetAndMetadata)}
        entries = checkpoints.decode_processor_metadata(found.metadata for found in committed.values())
        if handover.is_repartitioned(entries):
            return True
        starts, ends = await extents_of(admin, inputs)
        positions = starts | {place: min(found.offset, ends[place]) for place, found in committed.items()}
        if has_state and handover.PLACEMENT not in entries and committed:
            history = {place: range(starts[place], positions[place]) for place in committed}
            if not any(history.values()):  # The offsets were moved back, or those records are deleted.
                history = {place: range(starts[place], ends[place]) for place in committed}
            sample = KeySample()
            is_moved = not any(found.metadata for found in committed.values())  # By a tool that keeps no metadata.
            if is_moved:
                await self._check_state(admin, part, direct, sample, existing)
            if not is_moved or direct.sample is not None or len(sample) < HISTORY_KEYS_MIN:
                await self._check_history(part, direct, history, sample, is_split=handover.SPLIT_KEYS in entries)
            if direct.sample is not None:
                return False
        backlog = {place: range(max(starts[place], positions[place]), ends[place]) for place in inputs}
        return counts_differ or await self._has_misplaced(direct, backlog)

    async def _has_misplaced(self, direct: _DirectPart, backlog: Mapping[TopicPartition, range]) -> bool:
        async with aclosing(_read_keys(self._settings, backlog, BACKLOG_RECORDS_MAX)) as batches:
            async for place, keys in batches:
                if direct.placements[place.topic].has_misplaced(place.partition, keys):
                    return True
        return False

    async def _check_state(
        self, admin: Admin, part: KeyedPart, direct: _DirectPart, sample: KeySample, existing: Mapping[str, int]
    ) -> None:
        """Add the keys of the state to a sample. Give the part that sample, unless they are in place."""
        changelogs = _partitions_of(part.keyed_stores, existing)
        starts, ends = await extents_of(admin, changelogs) if changelogs else ({}, {})
        ranges = {place: range(starts[place], ends[place]) for place in changelogs}
        async with aclosing(_read_keys(self._settings, ranges, HISTORY_RECORDS_MAX)) as batches:
            async for place, changelog_keys in batches:
                store = part.keyed_stores[place.topic]
                placement = direct.placements[store.source.topics[0]]
                keys = store.input_keys(changelog_keys)
                if placement.has_misplaced(place.partition, keys):
                    direct.sample = sample
                if sample.is_split(place.partition, placement.distinct_keys(keys)):
                    self._warn(direct)

    async def _check_history(
        self,
        part: KeyedPart,
        direct: _DirectPart,
        history: Mapping[TopicPartition, range],
        sample: KeySample,
        *,
        is_split: bool,
    ) -> None:
        """Give the part a sample, unless the records that have built its state were in place."""
        has_misplaced = False
        async with aclosing(_read_keys(self._settings, history, HISTORY_RECORDS_MAX)) as batches:
            async for place, keys in batches:
                placement = direct.placements[place.topic]
                distinct = placement.distinct_keys(keys)
                has_misplaced |= placement.has_misplaced(place.partition, keys)
                is_split |= sample.is_split(place.partition, distinct)
        keys_min = HISTORY_KEYS_MIN if any(offsets.start for offsets in history.values()) else 1
        if is_split or has_misplaced or len(sample) < keys_min:
            direct.sample = sample
        if is_split or (has_misplaced and part.repartitions):
            self._warn(direct)

    def _warn(self, direct: _DirectPart) -> None:
        if self._health.split_inputs.isdisjoint(direct.placements):
            self._health.split_inputs = self._health.split_inputs.union(direct.placements)
            log.warning(split_keys_warning(self._name, direct.placements))


def _partitions_of(topics: Collection[str], existing: Mapping[str, int]) -> list[TopicPartition]:
    return [TopicPartition(topic, number) for topic in topics for number in range(existing.get(topic, 0))]


async def _read_keys(
    settings: Settings, ranges: Mapping[TopicPartition, range], records_max: int
) -> AsyncGenerator[tuple[TopicPartition, Keys]]:
    """Yield the keys at some offsets. If these are too many, yield the first and the last of each partition."""
    ranges = {place: offsets for place, offsets in ranges.items() if offsets}
    if not ranges:
        return
    half = max(1, records_max // len(ranges) // 2)
    first = {place: offsets[:half] for place, offsets in ranges.items()}
    last = {place: offsets[half:][-half:] for place, offsets in ranges.items() if len(offsets) > half}
    for wanted in filter(None, (first, last)):
        reader: Consumer = Consumer(**settings.global_consumer)
        try:
            async with reader:
                await reader.assign({place: offsets.start for place, offsets in wanted.items()})
                deadline = time.monotonic() + READ_SECONDS
                while _pause_finished(reader, wanted) and time.monotonic() < deadline:
                    for batch in await reader.poll(0.05):
                        deadline = time.monotonic() + READ_SECONDS
                        place = TopicPartition(batch.topic, batch.partition)
                        end = bisect_left(batch.offsets, wanted[place].stop)
                        yield place, batch.keys.to_list()[:end]
        except KafkaError as error:
            if not is_out_of_range(error):  # Retention may delete the records meanwhile.
                raise


def _pause_finished(reader: Consumer, wanted: Mapping[TopicPartition, range]) -> bool:
    """Pause the partitions that were read to their ends. Return True if others are left."""
    finished = [
        place for place, offsets in wanted.items() if reader.position(place) >= offsets.stop or reader.lag(place) == 0
    ]
    if finished:
        reader.pause(*finished)
    return len(finished) < len(wanted)
