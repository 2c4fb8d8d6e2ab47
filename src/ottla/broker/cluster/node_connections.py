"""Connections from this node to other nodes of the cluster: one to each address, opened when it is first needed.

A broker serves the requests of one connection one after the other. So requests that wait at the other node (a fetch)
and requests that must not wait (a vote) need different ``NodeConnections``.
"""

import asyncio
from typing import Any

from ottla.net.dial import Dialer
from ottla.net.peer import Peer, PeerLimits
from ottla.wire.apis import ApiKey
from ottla.wire.codec import Message

Address = tuple[str, int]


class NodeConnections:
    """Use it on one event loop, and call ``close`` at the end."""

    def __init__(self, client_id: str, limits: PeerLimits | None = None) -> None:
        self._client_id = client_id
        self._limits = limits or PeerLimits(connect_seconds=2.0)
        self._dialer = Dialer()
        self._peers: dict[Address, Peer] = {}
        self._opening: dict[Address, asyncio.Lock] = {}

    async def peer(self, address: Address) -> Peer:
        """Return the open connection to ``address``. Raises ``PeerLost``."""
        async with self._opening.setdefault(address, asyncio.Lock()):
            peer = self._peers.get(address)
            if peer is None or not peer.connected:
                peer = self._peers[address] = await Peer.connect(
                    *address, client_id=self._client_id, limits=self._limits, dialer=self._dialer
                )
            return peer

    async def request(
        self, address: Address, api_key: ApiKey, message: Message, version: int | None = None, *, seconds: float
    ) -> Any:
        """Send one request and return the response. Raises ``PeerLost`` and ``KafkaError(UNSUPPORTED_VERSION)``."""
        return await (await self.peer(address)).request(api_key, message, version, seconds=seconds)

    def disconnect(self, address: Address) -> None:
        """Close the connection to ``address``, if there is one. Requests in progress fail with ``PeerLost``."""
        peer = self._peers.pop(address, None)
        if peer is not None:
            peer.close()

    def close(self) -> None:
        """Close all connections. Requests in progress fail with ``PeerLost``."""
        for peer in self._peers.values():
            peer.close()
        self._peers.clear()
