"""Which instance of the registry writes: all meet in a group, whose leader chooses the *primary*.

An instance that finds the group empty writes at once, without waiting until it has joined. That two instances believe
so for a moment loses nothing: the machine notices an id or version that was given twice, see ``Subjects.holds``.
"""

import asyncio
from collections.abc import Mapping, Sequence
from typing import Final

from ottla.client import Admin, ErrorCode, KafkaError
from ottla.client.worker_group import WorkerAssignment, WorkerGroup
from ottla.registry.cluster.group_protocol import (
    DUPLICATE_URLS,
    PROTOCOL,
    PROTOCOL_TYPE,
    Identity,
    choose,
    read_assignment,
    read_identity,
    write_message,
)
from ottla.registry.instance_settings import InstanceSettings
from ottla.runtime.futures import wait_for
from ottla.runtime.logging import get_logger
from ottla.runtime.supervisor import Supervisor

log = get_logger(__name__)

JOIN_AGAIN_SECONDS: Final = 10.0
HEARTBEAT_MS: Final = 1_000
"""An instance hears of a new one with its next heartbeat, and until then the new one does not know the primary."""
LOOPBACK: Final = frozenset(("127.0.0.1", "::1", "localhost"))
REFUSED: Final = frozenset((ErrorCode.GROUP_AUTHORIZATION_FAILED, ErrorCode.INCONSISTENT_GROUP_PROTOCOL))
"""With these the group stays closed to this instance, which then writes by itself."""


class Election:
    """The membership of one instance."""

    def __init__(self, settings: InstanceSettings) -> None:
        assert settings.identity is not None
        self._settings = settings
        self._identity = settings.identity
        self._primary: Identity | None = None
        self._changed = asyncio.Event()
        self._supervisor = Supervisor()
        self._group: WorkerGroup | None = None

    def start(self) -> None:
        self._supervisor.spawn(self._be_member(), "registry group")

    async def stop(self) -> None:
        """Leave the group, so that another instance can write at once."""
        await self._supervisor.stop()

    @property
    def is_primary(self) -> bool:
        return self._primary is self._identity

    async def primary(self, deadline: float) -> Identity | None:
        """Return the instance that writes; None if there is none until ``deadline`` on the loop's clock."""
        loop = asyncio.get_running_loop()
        while self._primary is None and (left := deadline - loop.time()) > 0:
            self._changed.clear()
            await wait_for(self._changed, left)
        return self._primary

    # The group

    def protocols(self) -> Sequence[tuple[str, bytes]]:
        return ((PROTOCOL, write_message(self._identity)),)

    async def assign(self, protocol: str, members: Mapping[str, bytes]) -> Mapping[str, bytes]:
        """Choose the primary. Called on the leader of the group."""
        del protocol
        assignment = choose({name: read_identity(data) for name, data in members.items()})
        if assignment.error == DUPLICATE_URLS:
            log.error(
                "instances have the same address", fix="set host.name to an address that the other instances can reach"
            )
        return dict.fromkeys(members, write_message(assignment))

    async def revoked(self) -> None:
        """Write no longer: the group may choose another."""
        self._set(None)

    async def assigned(self, assignment: WorkerAssignment) -> None:
        """Take over what the group has chosen."""
        given = read_assignment(assignment.data)
        self._set(self._identity if given.primary == assignment.member_id else given.identity)

    def _set(self, primary: Identity | None) -> None:
        self._primary = primary
        self._changed.set()

    async def _be_member(self) -> None:
        config = {**self._settings.clients, "client.id": _client_id(self._identity.host, self._identity.port)}
        while True:
            try:
                if await self.remove_gone() and self._identity.eligible:
                    self._set(self._identity)
                async with WorkerGroup(
                    config, self._settings.group_id, PROTOCOL_TYPE, self, heartbeat_interval_ms=HEARTBEAT_MS
                ) as self._group:
                    await self._group.run()
            except (ConnectionError, KafkaError, ValueError) as error:
                log.error("instance has not joined the election group", group=self._settings.group_id, reason=error)
                if isinstance(error, KafkaError) and error.code in REFUSED:
                    self._set(self._identity)
            await asyncio.sleep(JOIN_AGAIN_SECONDS)

    async def remove_gone(self) -> bool:
        """Remove members that were killed, as far as that is sure: the others would wait 10 seconds for each.

        Return True if no other member is left.
        """
        async with Admin.from_config(self._settings.clients) as admin:
            group = (await admin.describe_groups([self._settings.group_id]))[self._settings.group_id]
            if isinstance(group, KafkaError):
                return group.code is ErrorCode.GROUP_ID_NOT_FOUND
            own = "" if self._group is None else self._group.member_id
            others = [member for member in group.members if member.member_id != own]
            gone = [member.member_id for member in others if await self._is_gone(member.client_id)]
            if gone:
                await admin.remove_members(self._settings.group_id, member_ids=gone, reason="the instance was killed")
                if self._group is not None:
                    self._group.rejoin()
            return len(gone) == len(others)

    async def _is_gone(self, client_id: str) -> bool:
        """Return True if a member had this instance's address, or one of this machine that nothing listens at."""
        host, port = self._identity.host, client_id.rpartition(":")[2]
        if not port.isdecimal() or client_id != _client_id(host, int(port)):
            return False
        if int(port) == self._identity.port:
            return True
        if host not in LOOPBACK:
            return False
        try:
            _, writer = await asyncio.open_connection(host, int(port))
        except ConnectionRefusedError:
            return True
        except OSError:
            return False
        writer.close()
        return False


def _client_id(host: str, port: int) -> str:
    return f"registry-{host}:{port}"
