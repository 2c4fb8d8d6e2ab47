"""The consumer's requests to its group's coordinator: in the versions that the consumer supports, and on a connection
of their own if they may wait for long.
"""

import math
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final

from ottla.client._cluster.cluster import Cluster
from ottla.client._cluster.coordinator_lookup import CoordinatorKind, CoordinatorLink
from ottla.net.peer import Peer
from ottla.wire.apis import ApiKey
from ottla.wire.codec import Message
from ottla.wire.errors import ErrorCode, KafkaError

GROUP_CONNECTION: Final = "group"
"""The name of the connection for classic memberships. A classic join waits at the broker for the other members, and the
requests behind it on the same connection would wait too. A heartbeat of the newer protocol does not wait: it uses the
main connection, behind commits and offset requests, as in Java's client.
"""
NOTHING: Final[frozenset[ErrorCode]] = frozenset()


class GroupCoordinator:
    """The coordinator of one group."""

    def __init__(self, cluster: Cluster, group_id: str, *, waits: bool = False) -> None:
        """``waits``: True if requests of the membership need a connection of their own."""
        self._link = CoordinatorLink(cluster, CoordinatorKind.GROUP, group_id)
        self._connection = GROUP_CONNECTION if waits else ""
        self.group_id = group_id

    async def reach(self) -> None:
        """Find the coordinator and connect, while the caller waits for something else. Errors are left to the first
        request.
        """
        with suppress(ConnectionError, KafkaError):
            await self._link.peer(self._connection)

    async def ask(
        self,
        api_key: ApiKey,
        request: Callable[[int], Message],
        *,
        code_of: Callable[[Any], int],
        seconds: float,
        version_max: int | None = None,
        connection: str = "",
        again: frozenset[ErrorCode] = NOTHING,
        lost_seconds: float = math.inf,
        sent: Callable[[], None] | None = None,
    ) -> Any:
        """Send a request until it is answered. ``request`` makes it anew for each try, in the version of the
        connection.

        The request is repeated while the coordinator moves or loads, and after the errors in ``again``. ``sent`` is
        called each time the request was sent, provided that the next request will follow it on the same connection.
        Raises ``KafkaTimeoutError`` after ``seconds``.
        """

        def made(peer: Peer) -> tuple[Message, int]:
            version = peer.version_of(api_key)
            version = min(version, version_max or version)
            return request(version), version

        return await self._link.ask(
            api_key,
            made,
            code_of,
            seconds=seconds,
            again=again,
            connection=connection,
            answer_seconds=seconds,
            lost_seconds=lost_seconds,
            sent=sent,
        )
