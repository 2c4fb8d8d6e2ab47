"""The connections and the metadata of one cluster, shared by all parts of a client.

Invariants: only an answer of the cluster replaces metadata; every loop that tries again has a deadline or ends with
``close``. If ``Recovery`` allows it, the client falls back to the bootstrap addresses when no known broker answers
(KIP-899), when none has answered for long, or when a broker demands it (KIP-1102, KIP-1242).
"""

import asyncio
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from random import Random
from types import TracebackType
from typing import TYPE_CHECKING, Any, Final, Literal, Self

from msgspec import Struct

from ottla.client._cluster.connections import Connections
from ottla.client._cluster.failure_detector import SILENCE_SECONDS, FailureDetector
from ottla.client._cluster.hedging import first_success
from ottla.client._cluster.metadata import (
    Address,
    BrokerAddress,
    Metadata,
    PartitionMetadata,
    TopicMetadata,
    topic_error,
)
from ottla.client._cluster.meter import CURRENT_METER
from ottla.client._cluster.outage_log import OutageLog, logger
from ottla.client._cluster.retry import Retries
from ottla.client._cluster.topic_lookup import TopicLookup, usable
from ottla.client._errors import ClusterUnreachable, ConfigError, error_of
from ottla.model import TopicPartition, Uuid
from ottla.net.peer import Peer, PeerLimits, PeerLost, PeerTimeout, PeerUnreachable
from ottla.wire.apis import ApiKey
from ottla.wire.codec import Message
from ottla.wire.errors import ErrorCode
from ottla.wire.messages.metadata_request import MetadataRequest, MetadataRequestTopic
from ottla.wire.messages.metadata_response import MetadataResponse

if TYPE_CHECKING:
    from ssl import SSLContext

    from ottla.client._security.sasl import Sasl, Tls
    from ottla.wire.messages.fetch_response import NodeEndpoint as FetchEndpoint
    from ottla.wire.messages.produce_response import NodeEndpoint

__all__ = [
    "BrokerAddress",
    "Cluster",
    "ClusterUnreachable",
    "PartitionMetadata",
    "Recovery",
    "RecoveryStrategy",
    "TopicMetadata",
    "is_broken_connection",
    "parse_bootstrap",
    "topic_error",
]

DEFAULT_PORT: Final = 9092
START_TRIES: Final = 5
REPEATABLE: Final = frozenset(
    {
        ApiKey.API_VERSIONS,
        ApiKey.DESCRIBE_ACLS,
        ApiKey.DESCRIBE_CLIENT_QUOTAS,
        ApiKey.DESCRIBE_CLUSTER,
        ApiKey.DESCRIBE_CONFIGS,
        ApiKey.DESCRIBE_QUORUM,
        ApiKey.DESCRIBE_USER_SCRAM_CREDENTIALS,
        ApiKey.FIND_COORDINATOR,
        ApiKey.LIST_CONFIG_RESOURCES,
        ApiKey.LIST_PARTITION_REASSIGNMENTS,
        ApiKey.METADATA,
    }
)
"""Requests that may be under way to several brokers at once: a second copy changes nothing."""

RecoveryStrategy = Literal["rebootstrap", "none"]


class Recovery(Struct, frozen=True, kw_only=True):
    """The reaction when no known broker answers. ``rebootstrap``: fall back to the bootstrap addresses.
    ``trigger_seconds``: after this time without metadata, do so even if connections to known brokers exist.
    """

    rebootstrap: bool = True
    trigger_seconds: float = 300.0

    @classmethod
    def of(cls, strategy: str, trigger_ms: float) -> Self:
        """Make it from the values of the client's options. Raises ``ConfigError``."""
        if strategy not in ("rebootstrap", "none"):
            raise ConfigError(f"metadata_recovery_strategy={strategy!r}: valid values are rebootstrap and none")
        return cls(rebootstrap=strategy == "rebootstrap", trigger_seconds=trigger_ms / 1000)


class FoundCoordinator(Struct, frozen=True, kw_only=True):
    """The answer to a FindCoordinator."""

    kind: int
    key: str
    node_id: int
    found_at: float
    """On the loop's clock."""


class Cluster:
    """Connections and metadata of one cluster."""

    def __init__(
        self,
        bootstrap_servers: str | Sequence[str],
        *,
        client_id: str = "ottla",
        limits: PeerLimits | None = None,
        recovery: Recovery | None = None,
        rng: Random | None = None,
        tls: "bool | Tls | SSLContext" = False,
        sasl: "Sasl | None" = None,
        topics: Iterable[str] = (),
        startup_seconds: float = 0.0,
    ) -> None:
        """``topics`` are part of the first metadata request; they need not exist. ``startup_seconds``: how long to try
        again at the start while no broker answers.
        """
        self._first_topics = tuple(topics)
        self.addresses = parse_bootstrap(bootstrap_servers)
        self._startup_seconds = startup_seconds
        self.limits = limits or PeerLimits()
        self._recovery = recovery or Recovery()
        self.client_options: Mapping[str, Any] = {
            "bootstrap_servers": bootstrap_servers,
            "client_id": client_id,
            "tls": tls,
            "sasl": sasl,
        }
        """The arguments for another client of this cluster, with the same login."""
        self.rng = rng or Random()
        self._metadata = Metadata()
        self.outages = OutageLog()
        self.meter = CURRENT_METER.get()
        self._connections = Connections(
            client_id,
            self.limits,
            tls=tls,
            sasl=sasl,
            node_of=self._metadata.node_of,
            identity_at=self._identity_at,
            misrouted=self.rebootstrap,
            outages=self.outages,
        )
        self._detector = FailureDetector(self._connections, self._metadata, self._apply)
        self._searches: dict[bool, TopicLookup] = {}
        """One search for topics that the cluster may create, one for others."""
        self.generation = 0
        """Changes whenever the known brokers or topics change."""
        self._bootstraps = 0
        """Number of fallbacks to the bootstrap addresses."""
        self._asking = 0
        """Number of metadata requests under way."""
        self._asked_in_vain = 0.0
        """How long metadata requests have been unanswered. Time without a request does not count."""
        self._asking_since = 0.0
        """Start of that unanswered time, on the loop's clock."""
        self.listeners: list[Callable[[], object]] = []
        """Called after the metadata of topics has changed."""
        self.last_coordinator: FoundCoordinator | None = None

    @classmethod
    def of_client(cls, arguments: Mapping[str, Any], *, topics: Iterable[str] = ()) -> Self:
        """Make the cluster of a client from the arguments that producer, consumer and admin have in common."""
        return cls(
            arguments["bootstrap_servers"],
            client_id=arguments["client_id"],
            limits=PeerLimits(
                request_seconds=arguments["request_timeout_ms"] / 1000,
                idle_seconds=arguments["connections_max_idle_ms"] / 1000,
            ),
            recovery=Recovery.of(
                arguments["metadata_recovery_strategy"], arguments["metadata_recovery_rebootstrap_trigger_ms"]
            ),
            tls=arguments["tls"],
            sasl=arguments["sasl"],
            topics=topics,
            startup_seconds=arguments["startup_timeout_ms"] / 1000,
        )

    async def __aenter__(self) -> Self:
        try:
            await self._start()
        except BaseException:
            self.close()
            raise
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self.close()

    @property
    def brokers(self) -> Mapping[int, BrokerAddress]:
        return self._metadata.brokers

    @property
    def cluster_id(self) -> str | None:
        return self._metadata.cluster_id

    @property
    def controller_id(self) -> int:
        return self._metadata.controller_id

    @property
    def topic_names(self) -> tuple[str, ...]:
        """The names of the known topics."""
        return tuple(self._metadata.topics)

    @property
    def closed(self) -> bool:
        return self._connections.closed

    @property
    def first_connected(self) -> Callable[[], object] | None:
        """Called once, after the first connection was made: for work that need not wait for metadata."""
        return self._connections.first_connected

    @first_connected.setter
    def first_connected(self, callback: Callable[[], object] | None) -> None:
        self._connections.first_connected = callback

    def close(self) -> None:
        """Close all connections, and end all pauses."""
        self._detector.stop()
        self._connections.close()
        for search in self._searches.values():
            search.wake()

    async def pause(self, seconds: float) -> None:
        """Wait for ``seconds``, or until ``close``."""
        await self._connections.pause(seconds)

    def known_topic(self, name: str) -> TopicMetadata | None:
        """Return the metadata of a topic without a request; ``None`` if it is not known."""
        return self._metadata.topics.get(name)

    def partitions(self, names: Iterable[str]) -> list[TopicPartition]:
        """Return the partitions of these topics, as far as the topics are known."""
        return self._metadata.partitions(names)

    def leader(self, partition: TopicPartition) -> int:
        """Return the broker that leads a partition; -1 if none is known."""
        known = self._metadata.partition(partition)
        return -1 if known is None else known.leader

    def leader_epoch(self, partition: TopicPartition) -> int:
        """Return the epoch of the partition's leader; -1 if it is not known."""
        known = self._metadata.partition(partition)
        return -1 if known is None else known.leader_epoch

    def racks(self, topics: Iterable[str]) -> dict[TopicPartition, frozenset[str]]:
        """Return the racks in which each partition of these topics has replicas, as far as they are known."""
        return self._metadata.racks(topics)

    def topic_by_id(self, topic_id: Uuid) -> TopicMetadata | None:
        """Return the topic with this id; ``None`` if it is not known."""
        return next((topic for topic in self._metadata.topics.values() if topic.topic_id == topic_id), None)

    def note_leader(self, partition: TopicPartition, leader: int, leader_epoch: int) -> None:
        """Note a partition's leader that an answer names (KIP-951), unless a newer one is known."""
        if self._metadata.note_leader(partition, leader, leader_epoch):
            self._changed()

    def note_brokers(self, endpoints: "Iterable[NodeEndpoint | FetchEndpoint]") -> None:
        """Note the addresses in an answer that names a new leader (KIP-951)."""
        if self._metadata.note_brokers(endpoints):
            self.generation += 1

    def rebootstrap(self) -> None:
        """Forget all brokers and connections, and begin again with the bootstrap addresses. Known topics are kept."""
        self._metadata.brokers = {}
        self.generation += 1
        self._bootstraps += 1
        self._connections.disconnect(self._connections.peers)

    async def refresh(
        self, topics: Iterable[str] | None, *, create: bool = False, seconds: float | None = None
    ) -> dict[str, ErrorCode]:
        """Refresh the metadata of all brokers and of ``topics`` (``None``: all). Return the error of each topic that
        has one.

        Raises ``ClusterUnreachable`` and ``KafkaError``.
        """
        wanted = None if topics is None else [MetadataRequestTopic(name=name) for name in topics]
        request = MetadataRequest(topics=wanted, allow_auto_topic_creation=create)
        bootstraps = self._bootstraps
        response = await self._ask_metadata(request, seconds)
        if response.error_code == ErrorCode.REBOOTSTRAP_REQUIRED and self._recovery.rebootstrap:
            # A broker demands a fallback to the bootstrap addresses. Another call may have fallen back already.
            if self._bootstraps == bootstraps:
                self.rebootstrap()
            response = await self._ask_metadata(request, seconds)
            if response.error_code == ErrorCode.REBOOTSTRAP_REQUIRED:
                raise ClusterUnreachable("the bootstrap brokers also request a rebootstrap")
        if response.error_code != ErrorCode.NONE:
            raise error_of(response.error_code, "cannot fetch cluster metadata")
        return self._apply(response, all_topics=wanted is None)

    async def topic(self, name: str, *, create: bool = False, seconds: float = 60.0) -> TopicMetadata:
        """Return a topic of which at least one partition has a leader; wait for a topic that is being created.

        Concurrent calls share their requests. Raises ``KafkaError`` (UNKNOWN_TOPIC_OR_PARTITION if the topic does not
        exist and may not be created) and ``ClusterUnreachable``, at the latest after ``seconds``.
        """
        known = self._metadata.topics.get(name)
        if known is not None and usable(known):
            return known
        search = self._searches.get(create)
        if search is None:
            search = self._searches[create] = TopicLookup(self, create=create)
        return await search.find(name, seconds)

    async def peer(self, node_id: int, *, connection: str = "") -> Peer:
        """Return a connection to a broker. Raises ``PeerLost`` if the broker is unknown or does not answer.

        A broker may serve the requests of a connection one after the other. Requests that must not wait behind others
        use a connection of their own, which has the name ``connection``.
        """
        broker = self._metadata.brokers.get(node_id)
        if broker is None:
            raise PeerLost(f"broker {node_id} is not known")
        return await self._connections.get((broker.host, broker.port), connection)

    def connected(self, node_id: int) -> Peer | None:
        """Return the main connection to a broker; ``None`` if there is none."""
        broker = self._metadata.brokers.get(node_id)
        return None if broker is None else self._connections.usable((broker.host, broker.port))

    def connected_peers(self) -> list[Peer]:
        """Return the open main connections, including those to bootstrap addresses."""
        return list(self._connections.connected().values())

    def is_connected_to_other_brokers(self) -> bool:
        """Return True if an open main connection leads to a broker that is not Ottla's."""
        return not all(peer.speaks(ApiKey.FETCH_BY_KEY) for peer in self.connected_peers())

    async def reauthenticate(self, peer: Peer) -> None:
        """Log in again on an idle connection that cannot be replaced, because the broker keeps state for it (KIP-368).

        Raises ``PeerLost`` and ``KafkaError``.
        """
        await self._connections.reauthenticate(peer)

    async def ask_any(
        self, api_key: ApiKey, request: Message | Callable[[int], Message], *, seconds: float | None = None
    ) -> Any:
        """Send a request to any broker: to connected brokers first, then to the other known ones, then, if ``Recovery``
        allows it, to the bootstrap addresses.

        If an address is silent, the next one is tried meanwhile: with the request if that is ``REPEATABLE``, otherwise
        only until a connection is open. ``request`` may be a function of the request's version. Raises
        ``ClusterUnreachable`` with the reason for every address.
        """
        failures: dict[Address, PeerLost] = {}

        async def ask(address: Address) -> Any:
            peer = await self._connections.get(address)
            version = peer.version_of(api_key)
            message = request(version) if callable(request) else request
            return await peer.request(api_key, message, version, seconds=seconds)

        reused = list(self._connections.connected()) if api_key in REPEATABLE else []
        for addresses in self._candidates():
            while not self.closed and (untried := [address for address in addresses if address not in failures]):
                if api_key not in REPEATABLE:
                    peer = await first_success(untried, self._connections.get, failures, delay_seconds=SILENCE_SECONDS)
                    untried = [] if peer is None else [peer.address]
                response = await first_success(untried, ask, failures, delay_seconds=SILENCE_SECONDS)
                if response is not None:
                    return response
        # The only live broker may have closed its open connection just as the request was sent.
        closed = [address for address in reused if address in failures and is_broken_connection(failures[address])]
        if closed and not self.closed:
            response = await first_success(closed, ask, failures, delay_seconds=SILENCE_SECONDS)
            if response is not None:
                return response
        broken = any(map(is_broken_connection, failures.values()))
        raise ClusterUnreachable("; ".join(map(str, failures.values())) or "the client is closed", broken=broken)

    async def _start(self) -> None:
        """Get the first metadata. If no broker listens, this fails at once, or after ``startup_seconds``; it always
        tries again after a connection that broke.
        """
        tries = Retries(self, self._startup_seconds, initial=0.05)
        count, warned = 0, False
        while True:
            count += 1
            try:
                await self.refresh(self._first_topics)
                return
            except ClusterUnreachable as error:
                over = tries.over
                if over and not (error.broken and count < START_TRIES):
                    raise
                if not over and not warned:
                    warned = True
                    logger.warning("%s. Trying again for up to %g s", error, self._startup_seconds)
            await tries.pause()

    async def _ask_metadata(self, request: MetadataRequest, seconds: float | None) -> MetadataResponse:
        """Return an answer of a known broker. If none has answered for ``trigger_seconds``, forget the known brokers
        and use the bootstrap addresses.
        """
        loop = asyncio.get_running_loop()
        brokers = self._metadata.brokers
        if not self._asking:
            self._asking_since = loop.time() - self._asked_in_vain
        patience = (
            self._asking_since + self._recovery.trigger_seconds if brokers and self._recovery.rebootstrap else None
        )
        self._asking += 1
        try:
            try:
                async with asyncio.timeout_at(patience):
                    response: MetadataResponse = await self.ask_any(ApiKey.METADATA, request, seconds=seconds)
            except TimeoutError:
                if self._metadata.brokers is brokers:
                    self.rebootstrap()
                self._asking_since = loop.time()
                response = await self.ask_any(ApiKey.METADATA, request, seconds=seconds)
            self._asking_since = loop.time()
            return response
        finally:
            self._asking -= 1
            self._asked_in_vain = loop.time() - self._asking_since

    def _apply(self, response: MetadataResponse, *, all_topics: bool = False) -> dict[str, ErrorCode]:
        errors = self._metadata.apply(response, all_topics=all_topics)
        self._detector.start()
        self._changed()
        return errors

    def _identity_at(self, address: Address) -> tuple[str, int] | None:
        """Return the cluster id and the node id that a broker at this address must have; None if any will do.

        A bootstrap address is not checked, because a rebootstrap would lead to it again.
        """
        if not self._recovery.rebootstrap or self.cluster_id is None or address in self.addresses:
            return None
        nodes = [broker.node_id for broker in self.brokers.values() if (broker.host, broker.port) == address]
        return (self.cluster_id, nodes[0]) if len(nodes) == 1 else None

    def _changed(self) -> None:
        self.generation += 1
        for listener in self.listeners:
            listener()

    def _candidates(self) -> Iterator[Sequence[Address]]:
        """Yield the known addresses, best first; then, if none of them has answered, the bootstrap addresses."""
        brokers = self._metadata.brokers
        peers = set(self._connections.peers)
        connected = self._connections.connected()
        others = [address for address in self._metadata.addresses() if address not in connected]
        self.rng.shuffle(others)
        slow = self._detector.silent() | {address for address, peer in connected.items() if peer.throttled}
        yield sorted(dict.fromkeys([*connected, *others]), key=lambda address: address in slow)
        if brokers and not self._recovery.rebootstrap:
            return
        waiting = any(peer.connected and peer.throttled for peer in peers)
        if brokers and self._metadata.brokers is brokers and not waiting:
            # No known broker answered. Close their connections: if no bootstrap address answers either, any broker that
            # comes back can be used.
            self._connections.disconnect(peers)
        yield tuple(dict.fromkeys(self.addresses))


def is_broken_connection(error: PeerLost) -> bool:
    """Return True if a connection was open and has ended, so that a new one may work."""
    return not isinstance(error, PeerUnreachable | PeerTimeout)


def parse_bootstrap(servers: str | Sequence[str]) -> tuple[tuple[str, int], ...]:
    """Parse addresses such as ``"a:9092,b"``; the port defaults to 9092. Raises ``ValueError``."""
    texts = servers.split(",") if isinstance(servers, str) else list(servers)
    if any("@" in text for text in texts):  # Before the others: a comma in a password splits it.
        raise ValueError("a bootstrap address cannot have USER:PASSWORD@: set sasl.username and sasl.password")
    addresses = tuple(_parse_address(text.strip()) for text in texts if text.strip())
    if not addresses:
        raise ValueError("no bootstrap address given")
    return addresses


def _parse_address(text: str) -> tuple[str, int]:
    address = text.rpartition("://")[2]
    host, colon, port = address.rpartition(":")
    if not colon or address.endswith("]"):
        host, port = address, str(DEFAULT_PORT)
    if not host or not port.isdigit() or not 0 < int(port) < 65536:
        shown = f"{text.partition('?')[0]}?..." if "?" in text else text  # A parameter may be a secret.
        raise ValueError(f"{shown!r} is not of the form HOST:PORT")
    return host.strip("[]"), int(port)
