"""Detects brokers that keep their connections open but are no longer in the cluster.

A frozen process, or a machine without power, closes no socket. While a broker is silent, the detector asks another one
for the live brokers. Once the silent broker is missing there, the controller has fenced it and moved its leaderships.
Its connections are closed then, and every part of the client recovers as it does from any lost connection.

Invariant: silence alone closes nothing. A broker that the cluster lists has the full request timeout.
See docs/design/replication.md#frozen-brokers.
"""

import asyncio
from collections.abc import Callable
from typing import Final

from ottla.client._cluster.connections import Connections
from ottla.client._cluster.metadata import Address, Metadata
from ottla.net.peer import PeerTimeout
from ottla.runtime.supervisor import Supervisor
from ottla.wire.apis import ApiKey
from ottla.wire.errors import KafkaError
from ottla.wire.messages.metadata_request import MetadataRequest
from ottla.wire.messages.metadata_response import MetadataResponse

SILENCE_SECONDS: Final = 1.0
"""A broker counts as silent when it owes an answer for this long. This is also the interval of the checks."""
PROBE_CONNECTION: Final = "probe"
"""The connection for probes. On the main one they could queue behind a write that waits for the silent follower."""


class FailureDetector:
    """Watches the connections of one cluster. It sends nothing while all brokers answer promptly."""

    def __init__(
        self, connections: Connections, metadata: Metadata, on_metadata: Callable[[MetadataResponse], object]
    ) -> None:
        """``on_metadata`` receives the answer that lacks a silent broker, before its connections are closed."""
        self._connections = connections
        self._metadata = metadata
        self._on_metadata = on_metadata
        self._supervisor: Supervisor | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._probes: dict[Address, asyncio.Task[None]] = {}
        """The probes under way, by the broker that was asked."""
        self._failed_at: dict[Address, float] = {}
        """When a probe of each broker last failed, on the loop's clock."""

    def start(self) -> None:
        """Begin the checks, unless they have begun or there is no second broker to ask."""
        if self._supervisor is None and len(self._metadata.brokers) > 1 and not self._connections.closed:
            self._supervisor = Supervisor()
            self._check()

    def stop(self) -> None:
        """End the checks and the probes under way."""
        if self._timer is not None:
            self._timer.cancel()
        for probe in self._probes.values():
            probe.cancel()

    def silent(self) -> set[Address]:
        """Return the addresses that have owed an answer for ``SILENCE_SECONDS``, not counting probes."""
        return self._connections.silent(SILENCE_SECONDS, ignoring=PROBE_CONNECTION)

    def _check(self) -> None:
        """Send one probe if a broker is silent. A probe without an answer does not delay the next broker's."""
        assert self._supervisor is not None, "start() comes first"
        self._timer = asyncio.get_running_loop().call_later(SILENCE_SECONDS, self._check)
        suspects = self._suspects()
        witnesses = [address for address in self._metadata.addresses() if address not in self._probes]
        if suspects and witnesses:
            witness = min(witnesses, key=lambda address: (self._failed_at.get(address, 0.0), address in suspects))
            self._probes[witness] = self._supervisor.spawn(self._probe(witness), "broker probe")

    def _suspects(self) -> set[Address]:
        """Return the silent brokers. A bootstrap address that no broker advertises is missing from every answer."""
        return self.silent() & self._metadata.ever_advertised

    async def _probe(self, witness: Address) -> None:
        try:
            response = await self._live_brokers(witness)
        finally:
            del self._probes[witness]
        if response is None:
            self._failed_at[witness] = asyncio.get_running_loop().time()
            return
        fenced = self._suspects() - {(broker.host, broker.port) for broker in response.brokers}
        if fenced:
            self._on_metadata(response)
        for host, port in sorted(fenced):
            reason = PeerTimeout(f"{host}:{port} does not answer, and the cluster no longer lists it as a live broker")
            self._connections.abandon((host, port), reason)

    async def _live_brokers(self, witness: Address) -> MetadataResponse | None:
        """Return a broker's list of live brokers; None if it gives none, or belongs to another cluster."""
        try:
            peer = await self._connections.get(witness, PROBE_CONNECTION)
            response: MetadataResponse = await peer.request(ApiKey.METADATA, MetadataRequest(topics=[]))
        except ConnectionError, KafkaError:
            return None
        if response.error_code or not response.brokers or response.cluster_id != self._metadata.cluster_id:
            return None
        return response
