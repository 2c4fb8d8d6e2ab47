"""Copy the partitions from the backup to their logs.

The first pass shows all batches to the planner, and writes those below the certain offsets (``backup/cut``). When the
plan is known, the second pass adds the few others and the markers.

A chunk has slices of many partitions, and reading it with one request is much quicker than a request for each slice. So
partitions are copied in groups, as large as the limits on open files and on memory allow.
"""

import heapq
from collections.abc import AsyncGenerator, Callable, Iterator, Mapping, Sequence
from contextlib import aclosing
from typing import Final

from msgspec import Struct

from ottla.backup.cut import Plan, Planner
from ottla.backup.journal import Journal
from ottla.backup.layout import PartitionState, Slice
from ottla.backup.restore.logs import LogWriter
from ottla.backup.restore.service_topics import ServiceTopics
from ottla.backup.store import BackupStore
from ottla.model import TopicPartition

OPEN_LOGS_MAX: Final = 1024
INDEX_BYTES_MAX: Final = 24 * 1024 * 1024
"""The memory for the indexes of the active segments in one group of partitions."""


class PartitionCopy(Struct, kw_only=True):
    """A partition of the backup. One without a ``writer`` is only shown to the planner."""

    partition: TopicPartition
    state: PartitionState
    size: int
    writer: LogWriter | None
    copied_offset: int
    """The log has all batches that start below this offset."""


class Copier(Struct, frozen=True, kw_only=True):
    store: BackupStore
    journal: Journal
    partitions: Sequence[PartitionCopy]
    open_logs_max: int
    on_progress: Callable[[int, int], None]
    """Gets the numbers of partitions and bytes that were copied since the last call."""

    async def copy_certain(self, planner: Planner, service_topics: ServiceTopics) -> None:
        for group in self._groups(self.partitions):
            await self._copy_certain(group, planner, service_topics)
            self.on_progress(sum(copy.writer is not None for copy in group), 0)

    async def copy_rest(self, plan: Plan) -> None:
        for group in self._groups([copy for copy in self.partitions if copy.writer is not None]):
            await self._copy_rest(group, plan)

    async def _copy_certain(
        self, group: Sequence[PartitionCopy], planner: Planner, service_topics: ServiceTopics
    ) -> None:
        copies = {copy.state.log_id: copy for copy in group}
        scans = {log_id: planner.scan(*copy.partition) for log_id, copy in copies.items()}
        ends = {log_id: copy.state.end_offset for log_id, copy in copies.items()}
        interrupted: set[int] = set()
        async with aclosing(self._read(copies, ends, lambda log_id: scans[log_id].is_done)) as slices:
            async for log_slice, batches in slices:
                copy = copies[log_slice.log_id]
                scan = scans[log_slice.log_id]
                scan.feed(batches)
                self.on_progress(0, log_slice.size)
                if copy.writer is None or log_slice.log_id in interrupted:
                    continue
                service_topics.feed(copy.partition.topic, batches)
                if copy.writer.copy(batches, below=scan.certain_offset):
                    copy.copied_offset = log_slice.end_offset
                else:
                    copy.copied_offset = scan.certain_offset
                    interrupted.add(log_slice.log_id)
        for copy in group:
            # A log is created with its first batch, which may begin below the start offset.
            if copy.writer is not None and copy.writer.is_open:
                copy.writer.close()

    async def _copy_rest(self, group: Sequence[PartitionCopy], plan: Plan) -> None:
        copies = {copy.state.log_id: copy for copy in group}
        writers = {log_id: copy.writer for log_id, copy in copies.items() if copy.writer is not None}
        ends = {log_id: plan.partitions[copy.partition].end_offset for log_id, copy in copies.items()}
        async with aclosing(self._read(copies, ends, lambda _: False)) as slices:
            async for log_slice, batches in slices:
                writers[log_slice.log_id].copy(batches, below=ends[log_slice.log_id])
        for log_id, writer in writers.items():
            planned = plan.partitions[copies[log_id].partition]
            writer.extend_to(planned.end_offset, planned.timestamp)
            writer.append_markers(planned.markers(writer.end_offset))
            writer.apply_erasures()
            writer.close()

    def _read(
        self, copies: Mapping[int, PartitionCopy], ends: Mapping[int, int], is_done: Callable[[int], bool]
    ) -> AsyncGenerator[tuple[Slice, memoryview]]:
        """Read what the logs lack below ``ends``, in the order of the chunks. All arguments are by log id."""

        def slices_of(log_id: int) -> Iterator[Slice]:
            for log_slice in self.journal.covering(log_id, copies[log_id].copied_offset, ends[log_id]):
                if is_done(log_id):
                    return
                yield log_slice

        # A merge keeps the order of each partition's slices, whatever their chunks are named.
        merged = heapq.merge(*map(slices_of, copies), key=lambda log_slice: (log_slice.chunk, log_slice.position))
        return self.store.read_slices(merged)

    def _groups(self, partitions: Sequence[PartitionCopy]) -> Iterator[list[PartitionCopy]]:
        group: list[PartitionCopy] = []
        index_bytes = 0
        for copy in partitions:
            needed = 0 if copy.writer is None else copy.writer.index_bytes(copy.size)
            if group and (len(group) == self.open_logs_max or index_bytes + needed > INDEX_BYTES_MAX):
                yield group
                group = []
                index_bytes = 0
            group.append(copy)
            index_bytes += needed
        if group:
            yield group
