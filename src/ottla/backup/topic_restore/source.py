"""Read topics from a backup as a consumer with ``read_committed`` would have read them at the restored moment."""

import heapq
from collections.abc import AsyncGenerator, Collection, Mapping, Sequence
from contextlib import aclosing
from itertools import takewhile
from typing import NamedTuple

from msgspec import Struct

from ottla.backup.cut import Plan, Planner, Target
from ottla.backup.journal import Journal
from ottla.backup.layout import Slice, TopicState
from ottla.backup.restore.selection import COORDINATOR_TOPICS
from ottla.backup.restore.service_topics import Role, ServiceTopics
from ottla.backup.store import BackupStore
from ottla.backup.topic_restore.transactions import AbortedStarts, CommittedBatches
from ottla.keys.erasure import Erasures, read_erasure
from ottla.model import TopicPartition
from ottla.records.batch import Codec, iter_headers
from ottla.records.reader import Record, read_records


class Batch(NamedTuple):
    """The committed records of one batch, and its size in the backup."""

    records: list[Record]
    codec: Codec
    size: int


class Source(Struct, frozen=True, kw_only=True):
    """Some topics of a backup, and the schemas, cut at one moment."""

    store: BackupStore
    journal: Journal
    topics: Mapping[str, TopicState]
    plan: Plan
    aborted_starts: Mapping[TopicPartition, Sequence[int]]
    erasures: Mapping[TopicPartition, Erasures]
    schemas_topic: str | None

    async def batches(self, partition: TopicPartition) -> AsyncGenerator[Batch]:
        """Yield the committed records of a partition in order, without erased ones. Use it with ``aclosing``.

        The tombstone of an erasure is left out too: it would keep the key in the new topic forever.
        """
        state = self.topics[partition.topic].partitions[partition.partition]
        offsets = range(state.start_offset, self.plan.partitions[partition].end_offset)
        committed = CommittedBatches(offsets, self.aborted_starts[partition])
        erasures = self.erasures[partition]
        next_offset = offsets.start
        covering = self.journal.covering(state.log_id, offsets.start, offsets.stop)
        async with aclosing(self.store.read_slices(covering)) as slices:
            async for _, batches in slices:
                for header, batch in committed.among(batches):
                    # The log may start within a batch.
                    records = [record for record in read_records(batch) if record.offset >= next_offset]
                    if erasures:
                        records = [
                            record
                            for record in records
                            if not erasures.covers(record.key, record.offset, tombstones_below=offsets.stop)
                        ]
                    if records:
                        yield Batch(records, header.codec, header.size)
                    next_offset = header.next_offset


async def cut_source(store: BackupStore, journal: Journal, target: Target, names: Collection[str]) -> Source:
    """Scan all partitions of ``target``, which has the topics ``names``. Raises ``BackupError`` and ``CutError``."""
    planner = Planner(target)
    services = ServiceTopics([topic for topic in target.topics if topic.name not in (*names, *COORDINATOR_TOPICS)])
    scans = {
        state.log_id: planner.scan(topic.name, index)
        for topic in target.topics
        for index, state in enumerate(topic.partitions)
    }
    aborted = {
        log_id: AbortedStarts(scan.state.start_offset)
        for log_id, scan in scans.items()
        if scan.partition.topic not in COORDINATOR_TOPICS
    }

    erasures = {log_id: Erasures() for log_id in aborted}

    def is_needed(log_slice: Slice) -> bool:
        return not scans[log_slice.log_id].is_done

    logs = (journal.covering(log_id, scan.state.start_offset, scan.state.end_offset) for log_id, scan in scans.items())
    # In the order of the chunks, one request reads the slices of many partitions.
    merged = heapq.merge(*(takewhile(is_needed, log) for log in logs), key=lambda found: (found.chunk, found.position))
    async with aclosing(store.read_slices(merged)) as slices:
        async for log_slice, batches in slices:
            scan = scans[log_slice.log_id]
            scan.feed(batches)
            services.feed(scan.partition.topic, batches)
            if log_slice.log_id in aborted:
                aborted[log_slice.log_id].feed(batches)
                found = (read_erasure(header, batches[position:]) for position, header in iter_headers(batches))
                erasures[log_slice.log_id].add(filter(None, found))
    plan = planner.finish()
    aborted_starts = {}
    for log_id, starts in aborted.items():
        scan = scans[log_id]
        planned = plan.partitions[scan.partition]
        erasures[log_id].truncate(planned.end_offset)
        producer_ids = {marker.producer_id for marker in planned.new_markers if not marker.committed}
        parts = [part for part in scan.parts_open_at(planned.end_offset) if part.producer_id in producer_ids]
        aborted_starts[scan.partition] = starts.finish(part.start_offset for part in parts)
    registries = services.named(Role.SCHEMAS)
    return Source(
        store=store,
        journal=journal,
        topics={topic.name: topic for topic in target.topics},
        plan=plan,
        aborted_starts=aborted_starts,
        erasures={scans[log_id].partition: found for log_id, found in erasures.items()},
        schemas_topic=Role.SCHEMAS.value if Role.SCHEMAS.value in registries else min(registries, default=None),
    )
