"""Membership in a group that assigns nothing, so that ``discovery.instances`` finds a server's address."""

import asyncio
from collections.abc import Mapping, Sequence
from typing import Any, Final

from ottla.client import ErrorCode, KafkaError
from ottla.client.worker_group import WorkerAssignment, WorkerGroup
from ottla.runtime.logging import get_logger

log = get_logger(__name__)

JOIN_AGAIN_SECONDS: Final = 60.0
REFUSED_SECONDS: Final = 900.0
"""Each refused attempt is an event in the audit log."""


async def announce(clients: Mapping[str, Any], group_id: str, protocol_type: str, address: str) -> None:
    """Be a member of the group until cancelled."""
    config = {**clients, "client.id": f"{protocol_type}-{address}"}
    while True:
        is_refused = False
        try:
            async with WorkerGroup(config, group_id, protocol_type, _Member()) as group:
                await group.run()
        except (KafkaError, OSError) as error:
            log.warning("health checks cannot find this server", group=group_id, reason=error)
            is_refused = isinstance(error, KafkaError) and error.code is ErrorCode.GROUP_AUTHORIZATION_FAILED
        await asyncio.sleep(REFUSED_SECONDS if is_refused else JOIN_AGAIN_SECONDS)


class _Member:
    def protocols(self) -> Sequence[tuple[str, bytes]]:
        return (("default", b""),)

    async def assign(self, protocol: str, members: Mapping[str, bytes]) -> Mapping[str, bytes]:
        del protocol
        return dict.fromkeys(members, b"")

    async def revoked(self) -> None:
        pass

    async def assigned(self, assignment: WorkerAssignment) -> None:
        pass
