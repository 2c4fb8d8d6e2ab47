"""Membership in a classic group of any protocol type: how the instances of a service find each other.

Schema registries meet as ``sr``, Connect workers as ``connect``. For the broker and for this module the metadata of a
member and its assignment are bytes; ``GroupWorker`` knows what they mean. The leader of the group assigns.

For the platform's own services, which are other packages. Programs that use the client do not need it, and any version
may change it.
"""

import asyncio
from collections.abc import Mapping, Sequence
from typing import Any, Final, Protocol, Self

from msgspec import Struct

from ottla.client._cluster.cluster import Cluster
from ottla.client._cluster.retry import request_backoff
from ottla.client._config.translation import admin_options
from ottla.client._errors import error_of
from ottla.client._group.coordinator import GROUP_CONNECTION, GroupCoordinator
from ottla.runtime.logging import get_logger
from ottla.wire.apis import ApiKey
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.heartbeat_request import HeartbeatRequest
from ottla.wire.messages.heartbeat_response import HeartbeatResponse
from ottla.wire.messages.join_group_request import JoinGroupRequest, JoinGroupRequestProtocol
from ottla.wire.messages.join_group_response import JoinGroupResponse
from ottla.wire.messages.leave_group_request import LeaveGroupRequest, MemberIdentity
from ottla.wire.messages.sync_group_request import SyncGroupRequest, SyncGroupRequestAssignment
from ottla.wire.messages.sync_group_response import SyncGroupResponse

log = get_logger(__name__)

MEMBERS_VERSION: Final = 3
"""From here on LeaveGroup names members in a list."""
GRACE_SECONDS: Final = 5.0
"""How much longer than the rebalance timeout a join may take."""
LEAVE_SECONDS: Final = 2.0
"""How long to try to leave. A group whose coordinator is away gives the member up by itself."""
FATAL: Final = frozenset(
    {
        ErrorCode.GROUP_AUTHORIZATION_FAILED,
        ErrorCode.INCONSISTENT_GROUP_PROTOCOL,
        ErrorCode.GROUP_MAX_SIZE_REACHED,
        ErrorCode.INVALID_GROUP_ID,
        ErrorCode.INVALID_SESSION_TIMEOUT,
    }
)


class WorkerAssignment(Struct, frozen=True, kw_only=True):
    """What one member is told when a rebalance ends."""

    protocol: str
    generation: int
    member_id: str
    leader_id: str
    data: bytes


class GroupWorker(Protocol):
    """What a service does with its membership."""

    def protocols(self) -> Sequence[tuple[str, bytes]]:
        """Return the protocols this member speaks, best first, each with this member's metadata."""
        ...

    async def assign(self, protocol: str, members: Mapping[str, bytes]) -> Mapping[str, bytes]:
        """Return the assignment of each member, made of their metadata. Called on the leader."""
        ...

    async def revoked(self) -> None:
        """Stop what the last assignment gave: a rebalance begins, or the membership is lost."""
        ...

    async def assigned(self, assignment: WorkerAssignment) -> None:
        """Take over a new assignment."""
        ...


class WorkerGroup:
    """One member. ``run`` keeps it in the group until ``stop``."""

    def __init__(
        self,
        config: Mapping[str, Any] | Cluster,
        group_id: str,
        protocol_type: str,
        worker: GroupWorker,
        *,
        session_timeout_ms: int = 10_000,
        heartbeat_interval_ms: int = 3_000,
        rebalance_timeout_ms: int = 60_000,
    ) -> None:
        self._cluster = config if isinstance(config, Cluster) else _cluster_of(config, group_id)
        self._coordinator = GroupCoordinator(self._cluster, group_id, waits=True)
        self._group_id, self._type, self._worker = group_id, protocol_type, worker
        self._session_ms, self._rebalance_ms = session_timeout_ms, rebalance_timeout_ms
        self._heartbeat_seconds = heartbeat_interval_ms / 1000
        self._rebalance_seconds = rebalance_timeout_ms / 1000 + GRACE_SECONDS
        self._member_id, self._generation = "", -1
        self._due = asyncio.Event()
        self._stopping = False

    async def __aenter__(self) -> Self:
        await self._cluster.__aenter__()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.stop()

    @property
    def member_id(self) -> str:
        """What the group calls this member; empty before it has joined."""
        return self._member_id

    def rejoin(self) -> None:
        """Begin a rebalance: this member's metadata has changed, or what is to be assigned has."""
        self._due.set()

    async def run(self) -> None:
        """Join, and join again whenever a rebalance is due. Raises ``KafkaError`` where that cannot succeed.

        However it ends, cancelled too, the assignment is revoked first. The end of the ``async with`` leaves the group.
        """
        backoff = request_backoff(self._cluster.rng, initial=0.1)
        while not self._stopping:
            self._due.clear()
            try:
                assignment = await self._join()
                backoff.reset()
                await self._worker.assigned(assignment)
                await self._stay()
            except (ConnectionError, KafkaError) as error:
                if isinstance(error, KafkaError) and error.code in FATAL:
                    raise
                if not self._stopping:
                    log.info("joining again", group=self._group_id, reason=error)
                    await self._cluster.pause(backoff.next_seconds())
            finally:
                await self._worker.revoked()

    async def stop(self) -> None:
        """Leave the group and disconnect."""
        self._stopping = True
        self._due.set()
        try:
            if self._member_id:
                await self._leave()
        except (ConnectionError, KafkaError) as error:
            log.info("could not leave the group", group=self._group_id, reason=error)
        finally:
            self._cluster.close()

    async def _join(self) -> WorkerAssignment:
        while True:
            joined: JoinGroupResponse = await self._ask(
                ApiKey.JOIN_GROUP, self._join_request(), self._rebalance_seconds
            )
            code = ErrorCode.of(joined.error_code)
            if code is not ErrorCode.MEMBER_ID_REQUIRED:
                break
            self._member_id = joined.member_id
        self._check(code)
        self._member_id, self._generation = joined.member_id, joined.generation_id
        protocol = joined.protocol_name or ""
        assignments: Mapping[str, bytes] = {}
        if joined.leader == joined.member_id:
            members = {member.member_id: bytes(member.metadata) for member in joined.members}
            assignments = await self._worker.assign(protocol, members)
        synced: SyncGroupResponse = await self._ask(
            ApiKey.SYNC_GROUP,
            SyncGroupRequest(
                group_id=self._group_id,
                generation_id=self._generation,
                member_id=self._member_id,
                protocol_type=self._type,
                protocol_name=protocol,
                assignments=[
                    SyncGroupRequestAssignment(member_id=member, assignment=data)
                    for member, data in assignments.items()
                ],
            ),
            self._rebalance_seconds,
        )
        self._check(ErrorCode.of(synced.error_code))
        return WorkerAssignment(
            protocol=protocol,
            generation=self._generation,
            member_id=self._member_id,
            leader_id=joined.leader,
            data=bytes(synced.assignment),
        )

    def _join_request(self) -> JoinGroupRequest:
        return JoinGroupRequest(
            group_id=self._group_id,
            session_timeout_ms=self._session_ms,
            rebalance_timeout_ms=self._rebalance_ms,
            member_id=self._member_id,
            protocol_type=self._type,
            protocols=[
                JoinGroupRequestProtocol(name=name, metadata=metadata) for name, metadata in self._worker.protocols()
            ],
        )

    async def _stay(self) -> None:
        """Send heartbeats until a rebalance is due.

        Raises ``KafkaError`` if none was answered for as long as the session lasts: the group has given this member up.
        """
        loop = asyncio.get_running_loop()
        alive_at = loop.time()
        while not self._stopping:
            try:
                async with asyncio.timeout(self._heartbeat_seconds):
                    await self._due.wait()
                return
            except TimeoutError:
                pass
            sent_at = loop.time()
            answer: HeartbeatResponse = await self._ask(
                ApiKey.HEARTBEAT,
                HeartbeatRequest(group_id=self._group_id, generation_id=self._generation, member_id=self._member_id),
                max(0.0, alive_at + self._session_ms / 1000 - sent_at),
            )
            alive_at = sent_at
            code = ErrorCode.of(answer.error_code)
            if code is ErrorCode.REBALANCE_IN_PROGRESS:
                return
            self._check(code)

    async def _leave(self) -> None:
        member_id, self._member_id = self._member_id, ""
        await self._coordinator.ask(
            ApiKey.LEAVE_GROUP,
            lambda version: (
                LeaveGroupRequest(group_id=self._group_id, members=[MemberIdentity(member_id=member_id)])
                if version >= MEMBERS_VERSION
                else LeaveGroupRequest(group_id=self._group_id, member_id=member_id)
            ),
            code_of=_error_code,
            seconds=LEAVE_SECONDS,
        )

    async def _ask(self, api_key: ApiKey, request: Any, seconds: float) -> Any:
        return await self._coordinator.ask(
            api_key, lambda _: request, code_of=_error_code, seconds=seconds, connection=GROUP_CONNECTION
        )

    def _check(self, code: ErrorCode) -> None:
        if code is ErrorCode.NONE:
            return
        if code is ErrorCode.UNKNOWN_MEMBER_ID:
            self._member_id = ""
        self._generation = -1
        raise error_of(code, f"group {self._group_id!r}: {code.description}")


def _cluster_of(config: Mapping[str, Any], group_id: str) -> Cluster:
    options = admin_options(config)
    known = {name: options[name] for name in ("tls", "sasl") if name in options}
    return Cluster(options["bootstrap_servers"], client_id=options.get("client_id", group_id), **known)


def _error_code(response: Any) -> int:
    return int(response.error_code)
