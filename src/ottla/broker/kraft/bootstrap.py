"""Open the metadata log of this node and make the driver of its part in the metadata quorum."""

from collections.abc import Sequence
from random import Random
from typing import TYPE_CHECKING

from msgspec import Struct

from ottla.broker.cluster.internal_topics import growing_topics
from ottla.broker.kraft.metadata_loader import MetadataLoader
from ottla.broker.kraft.metadata_log import MetadataLog, MetadataLogSettings
from ottla.broker.kraft.raft_driver import DriverSettings, QuorumNetwork, RaftDriver
from ottla.broker.logs.format import FormatError, NodeIdentity, check_metadata_log_remains, open_or_format
from ottla.broker.server.dispatch import ServeRoutes
from ottla.config.broker import BrokerConfig
from ottla.config.key import ConfigError
from ottla.config.quotas import service_user
from ottla.metadata.controller import ControllerSettings
from ottla.metadata.image import Endpoint
from ottla.metadata.record import MetadataRecord
from ottla.model import Uuid
from ottla.quorum.raft import RaftSettings
from ottla.quorum.voters import VoterEndpoint
from ottla.runtime.clock import Clock
from ottla.runtime.logging import get_logger
from ottla.storage.disk import Disk
from ottla.storage.file_names import CLUSTER_METADATA
from ottla.storage.log_store import LogStore

if TYPE_CHECKING:
    from ottla.broker.cluster.node_connections import NodeLogin

log = get_logger(__name__)

CREDENTIALS_KEY = "ottla.bootstrap.scram.credentials"
IDLE_INTERVAL_KEY = "metadata.max.idle.interval.ms"


class Incarnation(Struct, frozen=True, kw_only=True):
    """One run of a node. The id is new at every start, so that the controller can distinguish a restart from a
    pause."""

    incarnation_id: Uuid
    controller_endpoints: tuple[Endpoint, ...]
    controller_login: "NodeLogin | None" = None


class MetadataFiles(Struct, frozen=True):
    """The identity of a node, its locked directories, and its metadata log."""

    identity: NodeIdentity
    store: LogStore
    metadata_log: MetadataLog


async def open_metadata(
    config: BrokerConfig, incarnation: Incarnation, disk: Disk, rng: Random, now_ms: int, *, serve: ServeRoutes
) -> MetadataFiles:
    """Read or give the identity, lock the directories and open the metadata log. After an error no directory stays
    locked. Raises ``FormatError``, and as ``LogStore.open`` and ``MetadataLog.open``.

    A new node that joins a cluster waits until one of its controllers answers, and calls ``serve`` with the routes
    for its controller's listeners meanwhile. Apart from that this is blocking.

    A node that is only a controller uses no directory but that of the metadata log.
    """
    joined, founder = None, None
    if config.is_clustered:
        from ottla.broker.kraft.cluster_id_lookup import cluster_to_join, founder_of  # noqa: PLC0415 - a single node joins none

        joined = await cluster_to_join(
            config, incarnation.controller_endpoints, disk, serve, incarnation.controller_login
        )
        founder = None if joined else founder_of(config, incarnation.controller_endpoints)
    credentials = _bootstrap_credentials(config, rng)
    identity = open_or_format(
        config.metadata_log_dir,
        node_id=config.node_id,
        cluster_id=joined or config.cluster_id or None,
        voters=config.quorum.voters,
        founder=founder,
        credentials=credentials,
        disk=disk,
        rng=rng,
        now_ms=now_ms,
    )
    if credentials and (joined or not identity.fresh or not config.is_controller):
        log.warning("setting without effect", key=CREDENTIALS_KEY, reason="this node does not found a cluster now")
    log_dirs = config.log_dirs if config.is_broker else (config.metadata_log_dir,)
    if not identity.fresh and not _knows_other_controllers(config, incarnation):
        check_metadata_log_remains(disk, config.metadata_log_dir, log_dirs)
    store = LogStore.open(
        log_dirs,
        cluster_id=identity.cluster_id,
        node_id=config.node_id,
        disk=disk,
        rng=rng,
        metadata_directory=config.metadata_log_dir,
    )
    try:
        return MetadataFiles(identity, store, _open_metadata_log(config, store, disk, now_ms))
    except BaseException:
        store.close(clean=False)
        raise


def _bootstrap_credentials(config: BrokerConfig, rng: Random) -> list[MetadataRecord]:
    """Return the records of the SCRAM users that a new cluster begins with. Raises ``ConfigError``."""
    if CREDENTIALS_KEY not in config.properties:
        return []
    from ottla.metadata.security.scram_credentials import credential_record  # noqa: PLC0415 - only with SCRAM
    from ottla.security.sasl.new_credentials import parse_credentials  # noqa: PLC0415

    try:
        return list(map(credential_record, parse_credentials(config.properties[CREDENTIALS_KEY], rng.randbytes)))
    except ValueError as error:
        raise ConfigError(CREDENTIALS_KEY, f"{CREDENTIALS_KEY}: {error}") from None


def _knows_other_controllers(config: BrokerConfig, incarnation: Incarnation) -> bool:
    return config.has_other_voters or bool(contacts_of(config, incarnation.controller_endpoints))


def _open_metadata_log(config: BrokerConfig, store: LogStore, disk: Disk, now_ms: int) -> MetadataLog:
    """Open the metadata log, and let ``store`` checkpoint its recovery point. Blocking. Raises as
    ``MetadataLog.open``."""
    quorum, directory = config.quorum, store.metadata_directory
    assert directory is not None, "the store holds the lock of the metadata directory"
    metadata_log = MetadataLog.open(
        config.metadata_log_dir,
        disk=disk,
        settings=MetadataLogSettings(
            segment_bytes=quorum.log_segment_bytes,
            segment_ms=quorum.log_segment_ms,
            retention_bytes=quorum.retention_bytes,
            retention_ms=quorum.retention_ms,
        ),
        now_ms=now_ms,
        recovery_point=directory.recovery_points.get(CLUSTER_METADATA, 0),
        recovery_point_known=directory.recovery_points_known,
    )
    store.keep_recovery_point_of(metadata_log.log)
    return metadata_log


def make_raft_driver(
    config: BrokerConfig,
    identity: NodeIdentity,
    incarnation: Incarnation,
    parts: tuple[MetadataLog, MetadataLoader, Clock, Random],
) -> RaftDriver:
    """Return the driver. The voters are those in the log, or those that the configuration names. If it names neither
    voters nor other controllers, this node is the only voter. Raises ``FormatError``."""
    metadata_log, loader, clock, rng = parts
    quorum = config.quorum
    voters = tuple(voter.node_id for voter in quorum.voters)
    alone = (config.node_id,)
    if not voters and (not quorum.bootstrap_servers or metadata_log.stored_voters() == alone):
        voters = alone
    served = config.is_controller and bool(config.controller_listeners)
    endpoints = tuple(VoterEndpoint(one.name, one.host, one.port) for one in incarnation.controller_endpoints)
    network = (
        _make_network(config, identity, endpoints[0], incarnation.controller_login) if config.is_clustered else None
    )
    driver = RaftDriver(
        settings=DriverSettings(
            raft=RaftSettings(
                node_id=config.node_id,
                voters=voters,
                directory_id=identity.directory_id,
                endpoints=endpoints if served else (),
                contacts=tuple(contacts_of(config, incarnation.controller_endpoints)),
                auto_join=quorum.auto_join,
                fast_failover=quorum.fast_failover,
                election_timeout_ms=quorum.election_timeout_ms,
                fetch_timeout_ms=quorum.fetch_timeout_ms,
                election_backoff_max_ms=quorum.election_backoff_ms_max,
            ),
            controller=ControllerSettings(
                cluster_id=identity.cluster_id,
                node_id=config.node_id,
                incarnation_id=incarnation.incarnation_id,
                endpoints=incarnation.controller_endpoints,
                default_partitions=config.topics.num_partitions,
                default_replication_factor=config.topics.default_replication_factor,
                broker_session_timeout_ms=config.registration.session_timeout_ms,
                mutation_burst_seconds=config.quotas.mutation_burst_seconds,
                service_user=service_user(config),
                idle_record_interval_ms=idle_interval_ms(config),
                leader_rebalance_interval_ms=config.replication.leader_rebalance_interval_ms,
                growing_topics=growing_topics(config.groups, config.transactions, config.remote_storage),
                service_topics=config.topics.growing,
                static_config=config.properties,
                bootstrap=identity.bootstrap,
            ),
            snapshot_after_bytes=quorum.snapshot_after_bytes,
            snapshot_interval_ms=quorum.snapshot_interval_ms_max,
        ),
        metadata_log=metadata_log,
        loader=loader,
        clock=clock,
        rng=rng,
        network=network,
    )
    others = [voter for voter in driver.raft.voters.ids if voter != config.node_id]
    if network is None and others:
        names = ", ".join(map(str, others))
        raise FormatError(
            f"{config.metadata_log_dir}: belongs to a cluster with the other controllers {names}. "
            "Name their addresses in controller.quorum.bootstrap.servers"
        )
    return driver


async def make_voters_changeable(config: BrokerConfig, driver: RaftDriver) -> None:
    """Raise kraft.version to 1 if this node was the only configured voter, and the configuration now expects the voters
    in the log. Other voters would have to agree: then it is left to the operator."""
    raft = driver.raft
    if config.quorum.voters or not config.quorum.bootstrap_servers or raft.history.kraft_version > 0:
        return
    if raft.is_only_voter and raft.is_leader:
        from ottla.quorum.events import UpgradeRequested  # noqa: PLC0415 - once in the life of a cluster

        await driver.ask(lambda token: UpgradeRequested(token=token, level=1, validate_only=False)).future()


def contacts_of(config: BrokerConfig, own: Sequence[Endpoint]) -> dict[int, tuple[str, int]]:
    """Return the other addresses of controller.quorum.bootstrap.servers, under numbers that are no node ids."""
    addresses = {(endpoint.host, endpoint.port) for endpoint in own}
    numbered = enumerate(config.quorum.bootstrap_servers, 2)
    return {-number: address for number, address in numbered if address not in addresses}


def _make_network(
    config: BrokerConfig, identity: NodeIdentity, own: VoterEndpoint, login: "NodeLogin | None"
) -> QuorumNetwork:
    """Return the connections to the other nodes. A node on its own has none, and does not import them."""
    from ottla.broker.kraft.quorum_network import FETCH_WAIT_MS_MAX, NetworkSettings, VoterNetwork  # noqa: PLC0415

    return VoterNetwork(
        NetworkSettings(
            node_id=config.node_id,
            cluster_id=identity.cluster_id,
            directory_id=identity.directory_id,
            voters={
                **{voter.node_id: (voter.host, voter.port) for voter in config.quorum.voters},
                **contacts_of(config, ()),
            },
            own=(own.host, own.port),
            listener_name=config.controller_listener_names[0],
            # The answer of an idle leader must come well before the follower gives that leader up.
            fetch_wait_ms=min(FETCH_WAIT_MS_MAX, max(1, config.quorum.fetch_timeout_ms // 4)),
        ),
        login,
    )


def idle_interval_ms(config: BrokerConfig) -> int:
    """Return the interval at which an idle leader writes NoOp records, or 0 for never. A single voter writes them only
    if they are configured: no other node waits for them, and two flushes a second would keep a laptop's disk awake."""
    is_configured = IDLE_INTERVAL_KEY in config.properties
    several = config.has_other_voters or bool(config.quorum.bootstrap_servers)
    return config.quorum.idle_interval_ms_max if is_configured or several else 0
