"""Commits the work of a worker's tasks. Changes of state, results and input offsets are committed together:

1. tasks process records: results go to the producer, changes stay in the stores' caches;
2. each changed key is written once to the changelog; without exactly-once, after the results are acknowledged;
3. the input offsets are committed with checkpoints of the changelogs: with exactly-once in the transaction that holds
   results and changes, otherwise when all of those are acknowledged;
4. the changes are written to the local state, with the changelog's end offset.

A crash between two steps costs reading the difference from the changelog, never the whole state.
"""

import asyncio
from collections.abc import Collection, Iterable, Mapping
from typing import Final
from weakref import WeakKeyDictionary

from msgspec.structs import replace

from ottla.client import Admin, Consumer, ErrorCode, KafkaError, OffsetAndMetadata, TopicPartition
from ottla.runtime.logging import get_logger
from ottla.runtime.supervisor import Supervisor
from ottla.streams.event_time.reorder import cursor_origin
from ottla.streams.event_time.replay_guard import ReplayGuard
from ottla.streams.runtime import checkpoints
from ottla.streams.runtime.checkpoints import ChangelogLostError, Checkpoint
from ottla.streams.runtime.compatibility.shapes import shape_metadata
from ottla.streams.runtime.intake import Intake
from ottla.streams.runtime.limits.emission_progress import progress_record_for
from ottla.streams.runtime.settings import Program, Settings
from ottla.streams.runtime.writer import Writer
from ottla.streams.stores import ChangelogRecord, Store
from ottla.streams.task import Task, wall_clock_ms

log = get_logger(__name__)

GROUP_MOVED: Final = frozenset(
    {
        ErrorCode.REBALANCE_IN_PROGRESS,
        ErrorCode.ILLEGAL_GENERATION,
        ErrorCode.UNKNOWN_MEMBER_ID,
        ErrorCode.STALE_MEMBER_EPOCH,
        ErrorCode.FENCED_MEMBER_EPOCH,
    }
)
"""The partitions may belong to another process by now."""
STALL_SECONDS: Final = 1.0
"""How often to check that the changelogs exist, while a write to them is not acknowledged."""


class Committer:
    """The commits of one worker. ``restored`` has the extent of each changelog when its store was last restored."""

    def __init__(
        self,
        app: Program,
        settings: Settings,
        writer: Writer,
        consumer: Consumer,
        restored: Mapping[TopicPartition, Checkpoint],
    ) -> None:
        self.purgeable: dict[TopicPartition, int] = {}
        """The committed offsets of repartition topics."""
        self._app = app
        self._settings = settings
        self._writer = writer
        self._consumer = consumer
        self._restored = restored
        self._repartitions = app.topology.repartition_topics()
        self._shapes = {part.number: shape_metadata(part) for part in app.topology.split()}
        self._replay_guard = ReplayGuard(settings.topic_config)
        self._committed: dict[TopicPartition, int] = {}
        self._implied_offset = 0 if settings.consumer["auto_offset_reset"] == "earliest" else None
        """The offset that needs no commit, because a task without one starts there."""
        self._committed_metadata: WeakKeyDictionary[Task, dict[str, int]] = WeakKeyDictionary()
        """The processor metadata of each task's last commit."""

    def forget(self, inputs: Iterable[TopicPartition]) -> None:
        """Commit these inputs next time even if they have not moved, so that their checkpoints are current."""
        for place in inputs:
            self._committed.pop(place, None)

    async def commit(self, intakes: Collection[Intake]) -> None:
        """Commit all records that these tasks have processed, or none.

        Raises ``ChangelogLostError``, and ``KafkaError``: then it is not known whether the commit took place.
        """
        stores = {place: store for intake in intakes for place, store in self._stores(intake.task).items()}
        changes = {place: found for place, store in stores.items() if (found := store.changes())}
        positions = {intake: due for intake in intakes if (due := self._due(intake, changes))}
        if not self._writer.open and not positions and not any(store.buffered_bytes for store in stores.values()):
            return
        ends = {place: store.backend.offset for place, store in stores.items()}
        guards = self._guards(changes, stores)
        self._add_progress_records([intake.task for intake in positions], changes)
        for place, end in (await self._write_changes(changes, guards, stores)).items():
            count = len(changes[place]) + (1 if place in guards else 0)
            if (first := end - count) < ends[place]:
                reason = f"it ends at offset {first}, but was written up to offset {ends[place]}"
                await self._record_loss(place, intakes)
                raise ChangelogLostError(self._app.name, place, reason)
            ends[place] = end
        offsets: dict[TopicPartition, OffsetAndMetadata] = {}
        for intake, moved in positions.items():
            task = intake.task
            extents = self._checkpoints(task, ends)
            for place, offset in moved.items():
                processor_metadata = self._processor_metadata(task, place.topic, offset)
                metadata = checkpoints.encode(extents, processor_metadata, task.topology.number)
                offsets[place] = OffsetAndMetadata(offset, metadata)
        try:
            await self._writer.commit(offsets, self._consumer)
        except KafkaError as error:
            if self._app.exactly_once or error.code not in GROUP_MOVED:
                raise
            # The tasks that are still ours when the group has settled are committed then.
            log.info("commit postponed", app=self._app.name, error=error)
            return
        for place, store in stores.items():
            store.commit(ends[place])
        for intake in intakes:
            intake.task.positions.clear()
            intake.task.loss_ledger.uncommitted -= {place.topic for place in positions.get(intake, ())}
            self._committed_metadata[intake.task] = dict(intake.task.processor_metadata)
        for place, committed in offsets.items():
            self._committed[place] = committed.offset
            if place.topic in self._repartitions:
                self.purgeable[place] = committed.offset

    def _processor_metadata(self, task: Task, topic: str, offset: int) -> dict[str, int]:
        processor_metadata = task.metadata_for(topic, offset) | self._shapes[task.topology.number]
        if topic in self._repartitions:  # Earlier releases read its cursor too, and know no origin.
            return processor_metadata
        return processor_metadata | cursor_origin(topic, offset, processor_metadata)

    def _guards(
        self, changes: Mapping[TopicPartition, list[ChangelogRecord]], stores: Mapping[TopicPartition, Store]
    ) -> dict[TopicPartition, ChangelogRecord]:
        now_ms = wall_clock_ms()
        return {
            place: record
            for place, found in changes.items()
            if (record := self._replay_guard.record_for(place, stores[place].spec, found, now_ms)) is not None
        }

    def _add_progress_records(
        self, tasks: Iterable[Task], changes: dict[TopicPartition, list[ChangelogRecord]]
    ) -> None:
        now_ms = wall_clock_ms()
        for task in tasks:
            committed = self._committed_metadata.get(task, task.restored_metadata)
            for place, store in self._stores(task).items():
                if (
                    record := progress_record_for(
                        store.spec, committed, task.processor_metadata, changes.get(place, ()), now_ms
                    )
                ) is not None:
                    changes.setdefault(place, []).append(record)

    async def _write_changes(
        self,
        changes: Mapping[TopicPartition, list[ChangelogRecord]],
        guards: Mapping[TopicPartition, ChangelogRecord],
        stores: Mapping[TopicPartition, Store],
    ) -> dict[TopicPartition, int]:
        """Write to changelogs, and return their end offsets. Raises ``ChangelogLostError`` if one was deleted: the
        producer would wait for it until its delivery timeout."""
        if not changes:
            return {}
        deleted: set[TopicPartition] = set()
        headers = {changelog: stores[changelog].spec.changelog_headers for changelog in changes}

        async def watch() -> None:
            suspects: set[TopicPartition] = set()
            while not deleted:
                await asyncio.sleep(STALL_SECONDS)
                missing = await self._missing(changes)
                deleted.update(missing & suspects)  # Missing twice: one broker's metadata may be behind.
                suspects = missing
            deadline.reschedule(0.0)

        supervisor = Supervisor()
        try:
            async with asyncio.timeout(None) as deadline:
                supervisor.spawn(watch(), "watch changelogs")
                for changelog, record in guards.items():
                    await self._writer.write_tombstone(changelog, record)
                return await self._writer.write_changes(changes, headers)
        except TimeoutError:
            if deleted:
                raise ChangelogLostError(self._app.name, min(deleted), checkpoints.DELETED) from None
            raise
        finally:
            await supervisor.stop()

    async def _missing(self, changelogs: Collection[TopicPartition]) -> set[TopicPartition]:
        """Return the changelogs whose topics the cluster does not have; none if it does not tell promptly."""
        try:
            async with asyncio.timeout(STALL_SECONDS), Admin(**self._settings.admin) as admin:
                topics = await admin.find_topics(place.topic for place in changelogs)
        except OSError, KafkaError:
            return set()
        topic_ids: set[bytes] = {topic.topic_id for topic in topics.values()}
        return {place for place in changelogs if self._restored[place].topic_id not in topic_ids}

    def _due(self, intake: Intake, changed: Collection[TopicPartition]) -> dict[TopicPartition, int]:
        """Return the offsets to commit: those that have moved, even back, or all if only their metadata has changed."""
        task, positions = intake.task, intake.positions()
        implied = self._implied_offset
        moved = {place: offset for place, offset in positions.items() if offset != self._committed.get(place, implied)}
        # A task may process later records of an ordered input while the first waits. That moves only the cursor.
        reordered = task.ordering.inputs & task.positions.keys()
        moved |= {place: offset for place, offset in positions.items() if place.topic in reordered}
        if positions:
            task.loss_ledger.place(min(positions).topic)
        moved |= {place: offset for place, offset in positions.items() if place.topic in task.loss_ledger.uncommitted}
        has_changed = task.processor_metadata != self._committed_metadata.get(task, {}) or any(
            place in changed for place in self._stores(task)
        )
        return positions if has_changed and not moved else moved

    def _stores(self, task: Task) -> dict[TopicPartition, Store]:
        """Return the stores of a task by their changelogs."""
        changelog = self._app.topology.changelog
        return {TopicPartition(changelog(name), task.partition): store for name, store in task.stores.items()}

    def _checkpoints(self, task: Task, ends: Mapping[TopicPartition, int]) -> dict[str, Checkpoint]:
        return {place.topic: replace(self._restored[place], end_offset=ends[place]) for place in self._stores(task)}

    async def _record_loss(self, changelog: TopicPartition, intakes: Iterable[Intake]) -> None:
        """Abort, and commit the last committed offsets of a task again with a checkpoint that is marked as lost."""
        intake = next(intake for intake in intakes if changelog in self._stores(intake.task))
        ends = {place: store.backend.offset for place, store in self._stores(intake.task).items()}
        with_loss = self._checkpoints(intake.task, ends)
        with_loss[changelog.topic] = replace(with_loss[changelog.topic], lost=True)
        try:
            await self._writer.abort()
            found = await self._consumer.committed(intake.inputs)
            committed = {place: known for place, known in found.items() if known is not None}
            processor_metadata = checkpoints.decode_task_metadata(
                {place.topic: known.metadata for place, known in committed.items()}
            )
            metadata = checkpoints.encode(with_loss, processor_metadata, intake.task.topology.number)
            await self._consumer.commit(
                {place: replace(known, metadata=metadata) for place, known in committed.items()}
            )
        except (ConnectionError, KafkaError) as error:
            log.error("the loss is not recorded: the next start may not detect it", changelog=changelog, error=error)
