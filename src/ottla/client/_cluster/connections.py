"""The client's connections: a main one for each broker's address, and named ones beside it.

Callers that need the same connection share one attempt to open it. If a broker cannot be reached at the address that
the cluster's metadata names, that is logged once, and once more when it can be reached again.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Collection
from contextlib import asynccontextmanager, suppress
from functools import partial
from typing import TYPE_CHECKING, Final

from msgspec import Struct

from ottla.client._cluster.metadata import Address, BrokerAddress
from ottla.client._cluster.outage_log import OutageLog
from ottla.client._cluster.single_flight import SingleFlight
from ottla.net.dial import Dialer
from ottla.net.peer import Peer, PeerLimits, PeerLost, PeerMisrouted
from ottla.wire.errors import KafkaError

if TYPE_CHECKING:
    from ssl import SSLContext

    from ottla.client._security.sasl import Credentials, Sasl, Tls

MAIN_CONNECTION_SECONDS: Final = 1.0
"""How long a named connection waits for the main one, to learn the broker's versions from it."""


class _Attempt(Struct):
    """An attempt to open a connection."""

    started_at: float
    wait: asyncio.Timeout
    abandoned: PeerLost | None = None
    """The reason, if the attempt was ended early."""


class Connections:
    """Opens connections, returns those that can take another request, and closes them."""

    def __init__(
        self,
        client_id: str,
        limits: PeerLimits,
        *,
        tls: "bool | Tls | SSLContext",
        sasl: "Sasl | None",
        node_of: Callable[[Address], int | None],
        identity_at: Callable[[Address], tuple[str, int] | None],
        misrouted: Callable[[], None],
        outages: OutageLog,
    ) -> None:
        """``node_of`` returns the broker at an address according to the cluster's metadata, ``identity_at`` the cluster
        id and the node id that it has to confirm. ``misrouted`` is called if it denies them.
        """
        self._client_id = client_id
        self._limits = limits
        self._tls, self._sasl = tls, sasl
        self._credentials: Credentials | None = None
        self._node_of = node_of
        self._identity_at, self._misrouted = identity_at, misrouted
        self._dialer = Dialer()
        self._peers: dict[tuple[str, int, str], Peer] = {}
        self._opening: dict[tuple[str, int, str], SingleFlight[Peer]] = {}
        self._attempts: dict[tuple[str, int, str], _Attempt] = {}
        self._outages = outages
        self._waits: set[asyncio.Timeout] = set()
        """Pauses and attempts to connect, which ``close`` ends."""
        self.closed = False
        self.first_connected: Callable[[], object] | None = None
        """Called once, after the first connection was made: for work that need not wait for metadata."""

    def close(self) -> None:
        """Close all connections, and open no others."""
        self.closed = True
        self.disconnect(self._peers.values())
        for wait in self._waits:
            _expire(wait)

    async def pause(self, seconds: float) -> None:
        """Wait for ``seconds``, or until ``close``."""
        with suppress(TimeoutError):
            async with self._until_closed():
                await asyncio.sleep(seconds)

    @property
    def peers(self) -> Collection[Peer]:
        """All connections, lost ones included."""
        return self._peers.values()

    def connected(self) -> dict[Address, Peer]:
        """Return the main connections: those without a name."""
        return {(host, port): peer for (host, port, name), peer in self._peers.items() if peer.connected and not name}

    def disconnect(self, peers: Collection[Peer]) -> None:
        """Close these connections."""
        chosen = set(peers)
        for key, peer in list(self._peers.items()):
            if peer in chosen:
                del self._peers[key]
                peer.close()

    def silent(self, seconds: float, *, ignoring: str) -> set[Address]:
        """Return the addresses that have owed a response, or the opening of a connection, for ``seconds``.

        Connections with the name ``ignoring`` do not count.
        """
        since = asyncio.get_running_loop().time() - seconds
        keys = [key for key, peer in self._peers.items() if peer.silent_for(seconds)]
        keys += [key for key, attempt in self._attempts.items() if attempt.started_at <= since]
        return {(host, port) for host, port, name in keys if name != ignoring}

    def abandon(self, address: Address, reason: PeerLost) -> None:
        """Close all connections to an address and end the attempts to open one. Their callers get ``reason``."""
        for key in [key for key in self._peers if key[:2] == address]:
            self._peers.pop(key).close(reason)
        for key, attempt in self._attempts.items():
            if key[:2] == address:
                attempt.abandoned = reason
                _expire(attempt.wait)

    def usable(self, address: Address, name: str = "") -> Peer | None:
        """Return the open connection with this name if it can take another request."""
        peer = self._peers.get((*address, name))
        if peer is None or not peer.connected:
            return None
        if not peer.fresh:
            # The authentication expires soon. Requests under way still get their answers; the next request uses a new
            # connection.
            del self._peers[*address, name]
            peer.close_when_idle()
            return None
        return peer

    async def get(self, address: Address, name: str = "") -> Peer:
        """Return the open connection with this name, or a new one. Raises ``PeerLost`` and ``KafkaError``."""
        peer = self.usable(address, name)
        if peer is not None:
            return peer
        opening = self._opening.get((*address, name))
        if opening is None:
            opening = self._opening[*address, name] = SingleFlight(partial(self._add, address, name))
        return await opening.result()

    async def reauthenticate(self, peer: Peer) -> None:
        """Log in again on a connection without pending requests."""
        authenticate = None if self._credentials is None else self._credentials.authenticate
        assert authenticate is not None, "only a login expires"
        valid_seconds = await authenticate(peer)
        peer.renew_at = asyncio.get_running_loop().time() + valid_seconds if valid_seconds > 0 else None

    async def _add(self, address: Address, name: str) -> Peer:
        try:
            peer = await self._attempt(address, name)
        except PeerLost as error:
            if not self.closed and (broker := self._broker_at(address)) is not None:
                self._outages.lost(broker, error)
            if isinstance(error, PeerMisrouted):
                self._misrouted()
            raise
        if self.closed:
            peer.close()
            raise PeerLost("the client is closed")
        self._peers[*address, name] = peer
        self._outages.back(self._broker_at(address))
        callback, self.first_connected = self.first_connected, None
        if callback is not None:
            callback()
        return peer

    async def _attempt(self, address: Address, name: str) -> Peer:
        """Open a connection, unless ``close`` or ``abandon`` comes first."""
        try:
            async with self._until_closed() as wait:
                attempt = self._attempts[*address, name] = _Attempt(asyncio.get_running_loop().time(), wait)
                return await self._open(address, await self._main_connection(address) if name else None)
        except TimeoutError:
            if self.closed:
                raise PeerLost("the client is closed") from None
            if attempt.abandoned is not None:
                raise attempt.abandoned from None
            raise
        finally:
            del self._attempts[*address, name]

    async def _main_connection(self, address: Address) -> Peer | None:
        """Return the main connection, if it is open or being opened: it knows the broker's versions."""
        opening = self._opening.get((*address, ""))
        if opening is not None and opening.under_way:
            # A slow broker may never answer: after this time the second connection is opened without waiting for the
            # first.
            with suppress(TimeoutError, ConnectionError, KafkaError):
                async with asyncio.timeout(MAIN_CONNECTION_SECONDS):
                    await opening.result()
        return self.usable(address)

    def _broker_at(self, address: Address) -> BrokerAddress | None:
        """Return the broker that advertises an address; None for a bootstrap address that none does."""
        node_id = self._node_of(address)
        return None if node_id is None else BrokerAddress(node_id=node_id, host=address[0], port=address[1])

    @asynccontextmanager
    async def _until_closed(self) -> AsyncIterator[asyncio.Timeout]:
        """End the block with ``TimeoutError`` when the client is closed."""
        async with asyncio.timeout(0 if self.closed else None) as wait:
            self._waits.add(wait)
            try:
                yield wait
            finally:
                self._waits.discard(wait)

    async def _open(self, address: Address, like: Peer | None = None) -> Peer:
        """Open a connection. ``like`` is another connection to the same broker, from which its versions are taken."""
        expected = self._identity_at(address)
        if self._tls is False and self._sasl is None:
            return await Peer.connect(
                *address,
                client_id=self._client_id,
                limits=self._limits,
                like=like,
                dialer=self._dialer,
                expected=expected,
            )
        if self._credentials is None:
            from ottla.client._security.sasl import Credentials  # noqa: PLC0415 - only for TLS or SASL

            self._credentials = Credentials(self._tls, self._sasl)
        return await Peer.connect(
            *address,
            client_id=self._client_id,
            limits=self._limits,
            like=like,
            dialer=self._dialer,
            expected=expected,
            tls=self._credentials.context,
            authenticate=self._credentials.authenticate,
        )


def _expire(wait: asyncio.Timeout) -> None:
    if not wait.expired():
        wait.reschedule(asyncio.get_running_loop().time())
