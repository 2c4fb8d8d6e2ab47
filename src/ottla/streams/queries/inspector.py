"""Reads the state of a worker for queries and probes, without its lock.

A task's state counts as current only within the group's session timeout after the last acknowledged heartbeat. After
that another instance may own the task, which a paused or partitioned process would not know.
"""

import asyncio
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager
from typing import Any, Final

from msgspec import Struct
from msgspec.structs import asdict

from ottla.client import Consumer, KafkaError, TopicPartition
from ottla.streams.errors import StoreUnavailableError
from ottla.streams.queries.local_store import LocalStore, likely_partition
from ottla.streams.queries.reading import PartitionSnapshot
from ottla.streams.queries.router import ONLY_LOCAL, Host, Hosts
from ottla.streams.queries.status import Restoration, TaskStatus
from ottla.streams.runtime.assignor import TaskAssignor, TaskId
from ottla.streams.runtime.global_stores import GlobalStore
from ottla.streams.runtime.health import Health, split_keys_warning
from ottla.streams.runtime.restorer import Restorer
from ottla.streams.runtime.settings import Settings
from ottla.streams.runtime.standbys import Standbys
from ottla.streams.runtime.tasks import AssignedTasks
from ottla.streams.runtime.watermarks.observer import stall_warning
from ottla.streams.stores import Store
from ottla.streams.timestamps import replacement_warning
from ottla.streams.topology import SubTopology, Topology

END_OFFSETS_SECONDS: Final = 1.0
"""How long a status waits for the end offsets of the inputs, before it uses those of the last fetches."""


class Inspector(Struct, kw_only=True):
    """The ``Partitions`` of a worker. Any thread may use it, except for ``task_statuses``."""

    topology: Topology
    parts: list[SubTopology]
    settings: Settings
    consumer: Consumer
    assignor: TaskAssignor
    tasks: AssignedTasks
    standbys: Standbys
    global_stores: Mapping[str, GlobalStore]
    restorer: Restorer
    health: Health
    is_rewinding: Callable[[], bool]

    def continue_with(self, successor: "Inspector") -> None:
        """Inspect the same worker after its topology has changed. Routers and services keep this object."""
        for name, value in asdict(successor).items():
            setattr(self, name, value)

    def hosts(self, store: str) -> list[Hosts]:
        if store in self.global_stores:
            return [ONLY_LOCAL]
        assignment, part = self.assignor.assignment, self._part_of(store)
        if not (count := self._partition_count(part)):
            raise StoreUnavailableError("this instance has no assignment from its group yet")
        members = [
            (Host(member.application_server, is_local=member_id == assignment.member_id), member)
            for member_id, member in assignment.members.items()
        ]
        members.sort(key=lambda pair: not pair[0].is_local)
        return [
            Hosts(
                active=next((host for host, member in members if (part.number, partition) in member.active), None),
                standbys=tuple(host for host, member in members if (part.number, partition) in member.standby),
            )
            for partition in range(count)
        ]

    def partition_of(self, store: str, key: bytes) -> int | None:
        if store in self.global_stores:
            return 0
        part = self._part_of(store)
        spec = next(spec for spec in part.stores if spec.name == store)
        return likely_partition(spec, key, part.topics[0], self._partition_count(part), self._partitioner())

    def local_store(self, store: str) -> LocalStore | None:
        """Return where a store is, if all its partitions are current here and in a state directory."""
        part = self._part_of(store)
        intakes = [self.tasks.running.get((part.number, partition)) for partition in range(self._partition_count(part))]
        directories = [intake and intake.task.stores[store].backend.directory for intake in intakes]
        if not directories or None in directories or self.is_rewinding():
            return None
        return LocalStore(
            directories=list(map(str, directories)),
            topic=part.topics[0],
            partitioner=self._partitioner(),
            current_until=time.monotonic() - self.consumer.seconds_since_heartbeat() + self._session_seconds(),
        )

    def snapshot(self, store: str, partition: int, *, stale: bool) -> AbstractContextManager[PartitionSnapshot]:
        table = self.global_stores.get(store)
        return self._task_snapshot(store, partition, stale=stale) if table is None else _global_snapshot(table)

    def outage(self) -> str | None:
        """Return why the worker makes no progress, or None."""
        if (cause := self.health.retry_cause) is not None:
            return f"retrying after an error: {cause}"
        if (seconds := self.health.commit_seconds) > self._session_seconds():
            return f"a commit has waited for the cluster for {seconds:.0f} s"
        return self._session_fault()

    def replaced_timestamps(self) -> int:
        """Return how many timestamps from the future the running tasks have replaced."""
        checks = [intake.task.future for intake in list(self.tasks.running.values())]
        return sum(check.replaced for check in checks if check is not None)

    def warnings(self) -> list[str]:
        """Return why results may be wrong although no record was dropped."""
        split_inputs = self.health.split_inputs
        warnings = [split_keys_warning(self.topology.name, split_inputs)] if split_inputs else []
        warnings += self.health.key_schemas.warnings()
        warnings += self.tasks.ordering.warnings()
        warnings += list(self.health.upstream_warnings.values())
        warnings += filter(None, [self.health.hold_warning])
        warnings += map(stall_warning, self.health.stalled_by)
        if replaced := self.replaced_timestamps():
            warnings.append(replacement_warning(replaced))
        return warnings

    async def task_statuses(self) -> list[TaskStatus]:
        """Return the active tasks and then the standby tasks. Call it on the worker's event loop."""
        ends = await self._end_offsets() if self.tasks.stores else {}
        active = [self._active(task_id, ends) for task_id in sorted(self.tasks.stores)]
        return active + [
            TaskStatus(id=_name(task_id), state="standby", restoration=self._restoration(task_id, stores))
            for task_id, stores in sorted(self.standbys.stores.items())
        ]

    @contextmanager
    def _task_snapshot(self, store: str, partition: int, *, stale: bool) -> Iterator[PartitionSnapshot]:
        task_id = self._part_of(store).number, partition
        intake = self.tasks.running.get(task_id)
        stores = self.tasks.stores.get(task_id) or self.standbys.stores.get(task_id)
        if stores is None:
            raise StoreUnavailableError("its task is moving in a rebalance")
        with stores[store].backend.snapshot() as contents:
            # The checks follow the snapshot: a task that has run before and after it has a current one.
            if intake is not None and self.tasks.running.get(task_id) is intake:
                reason = "its owner is recovering from an error" if self.is_rewinding() else self._session_fault()
            else:
                reason = "it is being restored" if task_id in self.tasks.stores else "its task is moving in a rebalance"
            if reason is not None and not (stale and stores[store].backend in self.restorer.complete):
                raise StoreUnavailableError(reason)
            processor_metadata = {} if intake is None else intake.task.processor_metadata
            yield PartitionSnapshot(
                partition=partition, contents=contents, processor_metadata=processor_metadata, stale=reason is not None
            )

    def _active(self, task_id: TaskId, ends: Mapping[TopicPartition, int]) -> TaskStatus:
        intake, lags = self.tasks.running.get(task_id), {}
        for partition in self.tasks.inputs([task_id]):
            position, unfetched = self.consumer.position(partition), self.consumer.lag(partition)
            if position >= 0 and partition in ends:
                unfetched = max(0, ends[partition] - position)
            queued = 0 if intake is None else intake.task.queued(partition.topic)
            lags[partition.topic] = None if unfetched < 0 else unfetched + queued
        if intake is None:
            restoration = self._restoration(task_id, self.tasks.stores[task_id])
            return TaskStatus(id=_name(task_id), state="restoring", lag=lags, restoration=restoration)
        task, holder = intake.task, intake.held_back_by
        return TaskStatus(
            id=_name(task_id),
            state="running",
            lag=lags,
            processed=task.processed,
            decoded_in_columns=task.decoded_in_columns,
            dropped=dict(task.dropped),
            watermark=task.watermark.time,
            held_back_by=None if holder is None else f"{holder.topic}-{holder.partition}",
            waits_for=intake.waits_for,
            is_too_fast=intake.is_too_fast,
        )

    def _restoration(self, task_id: TaskId, stores: Mapping[str, Store]) -> dict[str, Restoration]:
        restoration = {}
        for name, store in stores.items():
            changelog = TopicPartition(self.topology.changelog(name), task_id[1])
            if self.restorer.follows(changelog):
                offset, lag = store.backend.offset, self.restorer.lag(changelog)
                restoration[name] = Restoration(offset=offset, end_offset=None if lag is None else offset + lag)
        return restoration

    async def _end_offsets(self) -> Mapping[TopicPartition, int]:
        """Look the offsets up, because a paused input is not fetched."""
        try:
            async with asyncio.timeout(END_OFFSETS_SECONDS):
                return await self.consumer.end_offsets(self.tasks.inputs(self.tasks.stores))
        except OSError, KafkaError:
            return {}

    def _session_fault(self) -> str | None:
        if self.consumer.seconds_since_heartbeat() < self._session_seconds():
            return None
        return "the group coordinator has acknowledged no heartbeat within the session timeout"

    def _session_seconds(self) -> float:
        timeout_ms: float = self.settings.consumer["session_timeout_ms"]
        return timeout_ms / 1000

    def _partitioner(self) -> Any:
        return self.settings.producer.get("partitioner", "default")

    def _part_of(self, store: str) -> SubTopology:
        return next(part for part in self.parts if any(spec.name == store for spec in part.stores))

    def _partition_count(self, part: SubTopology) -> int:
        return max(self.assignor.assignment.partitions.get(topic, 0) for topic in part.topics)


@contextmanager
def _global_snapshot(table: GlobalStore) -> Iterator[PartitionSnapshot]:
    if not table.is_loaded:
        raise StoreUnavailableError("the global table is being loaded")
    with table.store.backend.snapshot() as contents:
        yield PartitionSnapshot(partition=0, contents=contents)


def _name(task_id: TaskId) -> str:
    return f"{task_id[0]}_{task_id[1]}"
