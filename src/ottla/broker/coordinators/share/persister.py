"""Run commands at the share coordinator of their key, on this broker or another one.

The commands of one key run one at a time, in the order of the calls. Retriable errors are retried until a deadline.
A command that has failed with such an error, or whose caller was cancelled, may still take effect.
"""

import asyncio
from collections import deque
from functools import partial
from typing import Final

from msgspec import Struct

from ottla.broker.cluster.broker_channel import BrokerChannel
from ottla.broker.coordinators.share.coordinator import ShareCoordinator
from ottla.broker.coordinators.share.remote import RemoteCoordinators
from ottla.model.backoff import backoff_delay
from ottla.net.deferred import Deferred
from ottla.runtime.supervisor import Supervisor
from ottla.shares.coordinator.commands import Delete, Initialize, Read, ReadSummary, StateCommand
from ottla.shares.state import SharePartitionKey, ShareState, StateSummary, StateUpdate
from ottla.wire.errors import ErrorCode, KafkaError

CALLS_PER_KEY_MAX: Final = 10_000
RETRY_SECONDS_MIN: Final = 0.01
RETRY_SECONDS_MAX: Final = 0.25
_RETRIABLE: Final = frozenset(
    (ErrorCode.COORDINATOR_NOT_AVAILABLE, ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, ErrorCode.NOT_COORDINATOR)
)


class _Call(Struct, kw_only=True):
    key: SharePartitionKey
    command: StateCommand
    answer: Deferred[object]
    deadline: float
    """On the clock of the event loop."""
    failures: int = 0


class Persister:
    """Each method returns when the state is committed, and raises ``KafkaError``."""

    def __init__(
        self, *, coordinator: ShareCoordinator, brokers: BrokerChannel, supervisor: Supervisor, seconds_max: float
    ) -> None:
        """``seconds_max``: the time after a call in which it is retried."""
        self._coordinator = coordinator
        self._remote = RemoteCoordinators(brokers, supervisor)
        self._supervisor = supervisor
        self._seconds_max = seconds_max
        self._loop = asyncio.get_running_loop()
        self._calls: dict[SharePartitionKey, deque[_Call]] = {}
        """The first call of each key is running."""

    async def initialize(self, key: SharePartitionKey, *, state_epoch: int, start_offset: int) -> None:
        """Create or reset the state. With a start offset of -1, the partition leader chooses it."""
        await self._begin(key, Initialize(state_epoch=state_epoch, start_offset=start_offset)).future()

    async def read(self, key: SharePartitionKey, *, leader_epoch: int) -> ShareState:
        """Return the state, and fence earlier leaders. Raises INVALID_REQUEST if it is not initialized."""
        state = await self._begin(key, Read(leader_epoch=leader_epoch)).future()
        assert isinstance(state, ShareState)
        return state

    async def write(self, key: SharePartitionKey, update: StateUpdate) -> None:
        """Add an update to the state. Raises INVALID_REQUEST if it is not initialized."""
        await self._begin(key, update).future()

    def begin_write(self, key: SharePartitionKey, update: StateUpdate) -> Deferred[None]:
        """Do the same as ``write`` without a task. The result may be set before this returns."""
        return self._begin(key, update).map(lambda _: None)

    async def read_summary(self, key: SharePartitionKey) -> StateSummary:
        """Return the summary. Its start offset is -1 if the state is not initialized."""
        summary = await self._begin(key, ReadSummary()).future()
        assert isinstance(summary, StateSummary)
        return summary

    async def delete(self, key: SharePartitionKey) -> None:
        """Delete the state, if there is any. That of a deleted topic is deleted with the topic."""
        try:
            await self._begin(key, Delete()).future()
        except KafkaError:
            if self._coordinator.partition_exists(key):
                raise

    def _begin(self, key: SharePartitionKey, command: StateCommand) -> Deferred[object]:
        call = _Call(key=key, command=command, answer=Deferred(), deadline=self._loop.time() + self._seconds_max)
        calls = self._calls.setdefault(key, deque())
        if len(calls) >= CALLS_PER_KEY_MAX:
            call.answer.fail(KafkaError(ErrorCode.COORDINATOR_NOT_AVAILABLE, "too many commands are waiting"))
            return call.answer
        calls.append(call)
        if len(calls) == 1:
            self._start(call)
        return call.answer

    def _start(self, call: _Call) -> None:
        """Make the first attempt. With a local coordinator it needs no task, which saves turns of the event loop."""
        if self._is_local(call.key):
            answer = self._coordinator.begin(call.key, call.command)
            answer.then(partial(self._finish, call), partial(self._spawn, call))
        else:
            self._spawn(call)

    def _is_local(self, key: SharePartitionKey) -> bool:
        try:
            return self._coordinator.broker_of(key) == self._coordinator.node_id
        except KafkaError:
            return False

    def _spawn(self, call: _Call, error: Exception | None = None) -> None:
        self._supervisor.spawn(self._run(call, error), name="share state command")

    async def _run(self, call: _Call, error: Exception | None) -> None:
        """Attempt a call until it has an outcome. ``error`` is that of the previous attempt, if there was one."""
        outcome = error or await self._attempt(call)
        while self._is_retriable(call.key, outcome) and self._loop.time() < call.deadline:
            await asyncio.sleep(backoff_delay(call.failures, initial=RETRY_SECONDS_MIN, longest=RETRY_SECONDS_MAX))
            call.failures += 1
            outcome = await self._attempt(call)
        self._finish(call, outcome)

    async def _attempt(self, call: _Call) -> object:
        """Return the response or the error."""
        if self._loop.time() >= call.deadline:
            return KafkaError(ErrorCode.COORDINATOR_NOT_AVAILABLE, "the share coordinator did not answer in time")
        coordinator = self._coordinator
        try:
            if coordinator.is_missing:
                await coordinator.create_and_wait()
            node_id = coordinator.broker_of(call.key)
            if node_id == coordinator.node_id:
                return await coordinator.begin(call.key, call.command).future()
            return await self._remote.ask(node_id, call.key, call.command)
        except KafkaError as error:
            return error

    def _is_retriable(self, key: SharePartitionKey, outcome: object) -> bool:
        if not isinstance(outcome, KafkaError):
            return False
        if outcome.code is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            # The metadata of one of the two brokers is behind.
            return self._coordinator.partition_exists(key)
        return outcome.code in _RETRIABLE

    def _finish(self, call: _Call, outcome: object) -> None:
        calls = self._calls[call.key]
        calls.popleft()
        if calls:
            self._spawn(calls[0])
        else:
            del self._calls[call.key]
        if isinstance(outcome, Exception):
            call.answer.fail(outcome)
        else:
            call.answer.set(outcome)
