"""Carry out the changes of share state that a group's shard decides (``groups.share.state_changes``)."""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping
from typing import Final, NamedTuple

from ottla.broker.coordinators.group.coordinator import GroupCommand, GroupCoordinator
from ottla.broker.coordinators.share.persister import Persister
from ottla.groups.share.assignor import partitions_of
from ottla.groups.share.commands import PartitionId, StateChange
from ottla.model import Uuid
from ottla.runtime.logging import get_logger
from ottla.runtime.supervisor import Supervisor
from ottla.shares.state import SharePartitionKey, StateSummary
from ottla.wire.errors import ErrorCode, KafkaError

log = get_logger(__name__)


CONCURRENT_PARTITIONS_MAX: Final = 1_000
TURN_SECONDS_MAX: Final = 10.0
"""How long a request waits for the group's earlier changes before it fails with a retriable error."""


class ChangeResult(NamedTuple):
    change: StateChange
    errors: Mapping[Uuid, KafkaError]
    """By topic id."""


class ShareGroupState:
    """Connects the group coordinator with the share coordinators. It runs one change of a group at a time.

    The coroutines raise ``KafkaError`` if the group's shard refuses the change.
    """

    def __init__(self, *, coordinator: GroupCoordinator, persister: Persister, supervisor: Supervisor) -> None:
        self._coordinator = coordinator
        self._persister = persister
        self._supervisor = supervisor
        self._running: dict[str, asyncio.Task[ChangeResult | KafkaError]] = {}

    def initialize_soon(self, group_id: str) -> None:
        """Initialize the group's subscribed partitions in the background. After a failure, a heartbeat asks again."""
        if group_id not in self._running:
            self._start(group_id, lambda shard, now_ms, _: shard.share.state.begin_initialization(group_id, now_ms))

    async def reset(self, group_id: str, start_offsets: Mapping[PartitionId, int]) -> ChangeResult:
        """Set the start offsets of these partitions, and discard the state of their records."""
        return await self._change(
            group_id, lambda shard, now_ms, _: shard.share.state.begin_reset(group_id, start_offsets, now_ms)
        )

    async def delete(self, group_id: str, topic_ids: Collection[Uuid] | None = None) -> ChangeResult:
        """Delete the state of these topics, or of all."""
        return await self._change(
            group_id, lambda shard, now_ms, _: shard.share.state.begin_deletion(group_id, topic_ids, now_ms)
        )

    async def summaries(
        self, group_id: str, partitions: Iterable[PartitionId]
    ) -> dict[PartitionId, StateSummary | KafkaError]:
        """Read the state summary of each partition."""
        return await _for_each(
            partitions, lambda partition: self._persister.read_summary(SharePartitionKey(group_id, *partition))
        )

    async def _change(self, group_id: str, begin: GroupCommand) -> ChangeResult:
        try:
            async with asyncio.timeout(TURN_SECONDS_MAX):
                while group_id in self._running:
                    await asyncio.wait([self._running[group_id]])
        except TimeoutError:
            reason = f"Another change of the state of share group {group_id} is in progress."
            raise KafkaError(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, reason) from None
        # The change continues if the client disconnects.
        result = await asyncio.shield(self._start(group_id, begin))
        if isinstance(result, KafkaError):
            raise result
        return result

    def _start(self, group_id: str, begin: GroupCommand) -> "asyncio.Task[ChangeResult | KafkaError]":
        self._running[group_id] = self._supervisor.spawn(self._run(group_id, begin), name=f"share state of {group_id}")
        return self._running[group_id]

    async def _run(self, group_id: str, begin: GroupCommand) -> ChangeResult | KafkaError:
        try:
            return await self._carry_out(await self._coordinator.ask(group_id, begin))
        except KafkaError as error:
            self._coordinator.begin(group_id, lambda shard, now_ms, _: shard.share.state.abandon(group_id, now_ms))
            return error
        finally:
            del self._running[group_id]

    async def _carry_out(self, change: StateChange) -> ChangeResult:
        def send(partition: PartitionId) -> Awaitable[None]:
            key = SharePartitionKey(change.group_id, *partition)
            if partition.topic_id in change.deleted:
                return self._persister.delete(key)
            start_offset = change.start_offsets[partition]
            return self._persister.initialize(key, state_epoch=change.state_epoch, start_offset=start_offset)

        results = await _for_each([*change.start_offsets, *partitions_of(change.deleted)], send)
        failures = {partition: error for partition, error in results.items() if error is not None}
        errors = {partition.topic_id: error for partition, error in failures.items()}
        for topic_id, error in errors.items():
            log.warning("share state not changed", group=change.group_id, topic_id=str(topic_id), error=str(error))
        stored_epoch = await self._fencing_epoch(change.group_id, failures)
        await self._coordinator.ask(
            change.group_id,
            lambda shard, now_ms, _: shard.share.state.finish(change, errors, now_ms, stored_epoch=stored_epoch),
        )
        return ChangeResult(change, errors)

    async def _fencing_epoch(self, group_id: str, failures: Mapping[PartitionId, KafkaError]) -> int:
        """Return the highest state epoch that fenced a change, or 0. A deleted group can leave such state behind."""
        fenced = [partition for partition, error in failures.items() if error.code is ErrorCode.FENCED_STATE_EPOCH]
        summaries = await self.summaries(group_id, fenced)
        return max((found.state_epoch for found in summaries.values() if isinstance(found, StateSummary)), default=0)


async def _for_each[ResultT](
    partitions: Iterable[PartitionId], call: Callable[[PartitionId], Awaitable[ResultT]]
) -> dict[PartitionId, ResultT | KafkaError]:
    """Call ``call`` for the partitions concurrently, so that the persister can batch them."""

    async def attempt(partition: PartitionId) -> ResultT | KafkaError:
        try:
            return await call(partition)
        except KafkaError as error:
            return error

    results: dict[PartitionId, ResultT | KafkaError] = {}
    distinct = list(dict.fromkeys(partitions))
    for first in range(0, len(distinct), CONCURRENT_PARTITIONS_MAX):
        batch = distinct[first : first + CONCURRENT_PARTITIONS_MAX]
        results.update(zip(batch, await asyncio.gather(*map(attempt, batch)), strict=True))
    return results
