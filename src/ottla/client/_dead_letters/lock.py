"""Lets one redrive at a time change the progress of a group.

Redrives join the consumer group that has the progress, and its leader assigns the lock to one of them. The coordinator
removes a crashed holder after its session timeout, and refuses the commits of one that was only paused.
"""

import asyncio
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from typing import Final

from ottla.client._admin.groups import alter_group_offsets
from ottla.client._cluster.cluster import Cluster
from ottla.client._cluster.retry import Retries
from ottla.client._dead_letters.progress import Progress
from ottla.client._dead_letters.topics import PROGRESS_RETENTION_MS, progress_group
from ottla.client._errors import AuthorizationError, error_of
from ottla.client.worker_group import WorkerAssignment, WorkerGroup
from ottla.model import TopicPartition
from ottla.runtime.supervisor import Supervisor
from ottla.wire.errors import ErrorCode, KafkaError

PROTOCOL: Final = "ottla-redrive"
SESSION_MS: Final = 10_000
WAIT_SECONDS: Final = 60.0
_HOLDER: Final = b"holder"
_REBALANCING: Final = (ErrorCode.REBALANCE_IN_PROGRESS, ErrorCode.ILLEGAL_GENERATION, ErrorCode.UNKNOWN_MEMBER_ID)


@asynccontextmanager
async def locked(cluster: Cluster, group_id: str) -> AsyncIterator["ProgressLock"]:
    """Hold the lock of a share group's progress. Raises ``KafkaError``; NON_EMPTY_GROUP if another redrive has it."""
    lock = ProgressLock(cluster, group_id)
    async with lock.membership:
        member = Supervisor().spawn(lock.take_part(), name="redrive lock")
        try:
            await lock.held()
            yield lock
        finally:
            member.cancel()
            await asyncio.wait([member])


class ProgressLock:
    """A ``GroupWorker``. The lock stays with the member that has it."""

    def __init__(self, cluster: Cluster, group_id: str) -> None:
        self._cluster = cluster
        self._share_group = group_id
        self._name = progress_group(group_id)
        self.membership = WorkerGroup(
            Cluster(**cluster.client_options),
            self._name,
            PROTOCOL,
            self,
            session_timeout_ms=SESSION_MS,
            heartbeat_interval_ms=500,
            rebalance_timeout_ms=SESSION_MS,
        )
        self._holder_id: str | None = None
        self._outcome: WorkerAssignment | Exception | None = None
        self._has_outcome = asyncio.Event()

    async def take_part(self) -> None:
        try:
            await self.membership.run()
        except AuthorizationError as error:
            self._settle(error_of(error.code, f"this user needs Read on Group:{self._name}"))
        except Exception as error:
            self._settle(error)

    async def held(self) -> WorkerAssignment:
        """Wait for the end of a rebalance. Raises ``KafkaError`` unless this member has had the lock all along."""
        try:
            async with asyncio.timeout(WAIT_SECONDS):
                while (outcome := self._outcome) is None:
                    await self._has_outcome.wait()
        except TimeoutError:
            raise error_of(ErrorCode.REQUEST_TIMED_OUT, f"could not join the group {self._name} in time") from None
        if isinstance(outcome, Exception):
            raise outcome
        return outcome

    async def commit(self, partition: TopicPartition, progress: Progress) -> None:
        """Store the progress in a partition. Raises ``KafkaError``."""
        tries = Retries(self._cluster, WAIT_SECONDS, initial=0.02)
        while True:
            held = await self.held()
            offsets = {partition: progress.to_commit()}
            member = (held.member_id, held.generation)
            results = await alter_group_offsets(self._cluster, self._name, offsets, PROGRESS_RETENTION_MS, member)
            error = results[partition]
            if error is None:
                return
            if error.code not in _REBALANCING or tries.over:
                raise error
            await tries.pause()

    def protocols(self) -> Sequence[tuple[str, bytes]]:
        return [(PROTOCOL, _HOLDER if self.membership.member_id == self._holder_id else b"")]

    async def assign(self, protocol: str, members: Mapping[str, bytes]) -> Mapping[str, bytes]:
        holder = max(members, key=lambda member: members[member] == _HOLDER)
        return {member: _HOLDER if member == holder else b"" for member in members}

    async def revoked(self) -> None:
        if not isinstance(self._outcome, Exception):
            self._outcome = None
            self._has_outcome.clear()

    async def assigned(self, assignment: WorkerAssignment) -> None:
        subject = f"dead letters of {self._share_group}"
        if self._holder_id not in (None, assignment.member_id):
            # Another redrive may have run since the coordinator removed this one.
            self._settle(KafkaError(ErrorCode.UNKNOWN_MEMBER_ID, f"lost the lock on the {subject}; start again"))
        elif assignment.data != _HOLDER:
            self._settle(KafkaError(ErrorCode.NON_EMPTY_GROUP, f"another client is redriving or discarding {subject}"))
        else:
            self._holder_id = assignment.member_id
            self._settle(assignment)

    def _settle(self, outcome: WorkerAssignment | Exception) -> None:
        if not isinstance(self._outcome, Exception):
            self._outcome = outcome
            self._has_outcome.set()
