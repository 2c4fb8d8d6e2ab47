"""The configuration of a node, parsed and checked as a whole, with a frozen struct for each component.

Invariants: every value satisfies the rule of its key; a setting that Kafka enforces for safety is never silently
ignored.
"""

from collections.abc import Collection, Mapping
from typing import Any, Self

from msgspec import Struct

from ottla.config.authorization import AuthorizationConfig, check_node_is_super_user
from ottla.config.definitions import is_plugin_key, require_broker_key
from ottla.config.key import ConfigError, Value
from ottla.config.listeners import (
    Listener,
    MetricsAccess,
    parse_addresses,
    parse_listeners,
    parse_metrics_access,
    parse_metrics_listener,
    parse_protocol_map,
    parse_voters,
)
from ottla.config.log import LogConfig
from ottla.config.quotas import QuotaConfig
from ottla.config.remote_storage import RemoteStorageConfig, parse_remote_storage
from ottla.config.roles import NodeRoles, QuorumConfig
from ottla.config.security_checks import check_security

FIT_BROKERS = -1
"""The value of a replication factor or a minimum that depends on the number of brokers."""


class RequirementFailed(ConfigError):
    """A fault that the rule of a single key cannot find, for example two values that contradict each other."""


class NetworkConfig(Struct, frozen=True, kw_only=True):
    """Limits and buffers of connections, in bytes and milliseconds. With -1 the system chooses the size of a buffer."""

    request_bytes_max: int
    receive_buffer_bytes: int
    send_buffer_bytes: int
    backlog: int
    connections_max: int
    connections_per_second_max: int
    unauthenticated_connections_max: int
    connections_burst_ms: int
    """The time over which unused connections of the allowed rate accumulate. They may then arrive at once."""
    connections_per_ip_max: int
    connections_per_ip_overrides: Mapping[str, int]
    idle_ms_max: int
    queued_requests_max: int
    queued_bytes_max: int
    frame_timeout_ms: int
    request_timeout_ms: int
    setup_timeout_ms: int
    stop_timeout_ms: int


class RegistrationConfig(Struct, frozen=True, kw_only=True):
    """The registration of a broker and its heartbeats to the controller."""

    heartbeat_interval_ms: int
    session_timeout_ms: int
    initial_timeout_ms: int
    self_fencing: bool


class TopicsConfig(Struct, frozen=True, kw_only=True):
    """The creation and deletion of topics."""

    auto_create: bool
    delete_enable: bool
    num_partitions: int
    default_replication_factor: int
    growing: tuple[str, ...]
    """Name patterns of the topics that get more replicas when brokers join."""
    describe_partitions_max: int


class StorageConfig(Struct, frozen=True, kw_only=True):
    """The work on log directories; times in milliseconds."""

    flush: str
    """The value of ottla.flush: ``auto``, ``always`` or ``never``."""
    retention_check_interval_ms: int
    recovery_point_checkpoint_interval_ms: int
    start_offset_checkpoint_interval_ms: int
    high_watermark_checkpoint_interval_ms: int
    flush_scheduler_interval_ms: int
    recovery_threads: int
    producer_id_expiration_ms: int
    producer_id_expiration_check_interval_ms: int
    batch_decompression_bytes_max: int
    key_index_buffer_bytes: int
    reserve_bytes: int
    reserve_exempt_topics: tuple[str, ...]
    cordoned_log_dirs: tuple[str, ...]
    """Directories that get no new partitions (KIP-1066)."""
    moves_max: int
    """The largest number of replicas that are moved between log directories at a time."""
    move_bytes_per_second_max: int
    """The rate limit for moving replicas between log directories."""


class FetchConfig(Struct, frozen=True, kw_only=True):
    """Limits of fetch requests."""

    bytes_max: int
    sessions_max: int


class ReplicationConfig(Struct, frozen=True, kw_only=True):
    """Replication between brokers. ``fetch_...``: the fetches of a follower."""

    lag_time_ms_max: int
    fetch_bytes_min: int = 1
    fetch_wait_ms_max: int = 500
    fetch_partition_bytes_max: int = 1024 * 1024
    fetch_response_bytes_max: int = 10 * 1024 * 1024
    fetch_backoff_ms: int = 1000
    fetch_timeout_ms: int = 30_000
    """Longest wait for an answer, without the time for which the leader may wait for records."""
    leader_rebalance_interval_ms: int = 300_000
    """The interval at which leaders move back to preferred replicas; 0: never."""
    reads_in_rack: bool = False
    """True if a leader sends consumers to a follower in their rack (KIP-392)."""
    leader_bytes_per_second_max: int = 2**63 - 1
    follower_bytes_per_second_max: int = 2**63 - 1
    """The limits for throttled replicas that are not in sync, on both sides."""
    balancer_bytes_per_second_max: int = 2**63 - 1
    balancer_replicas: tuple[str, ...] = ()
    """The replicas that the continuous balancer moves to this broker, as TOPIC:PARTITION:SOURCE:REASON."""
    quota_samples: int = 11
    quota_sample_ms: int = 1000


class GroupsConfig(Struct, frozen=True, kw_only=True):
    """Classic groups, consumer groups and the offsets topic."""

    session_timeout_ms_min: int
    session_timeout_ms_max: int
    size_max: int
    initial_rebalance_delay_ms: int
    """-1 means 0 in a cluster of one broker, else 3000: see ``rebalance_delay_ms``."""
    append_linger_ms: int
    """-1: the broker adapts it to the load."""
    offset_metadata_bytes_max: int
    offsets_retention_minutes: int
    offsets_retention_check_interval_ms: int
    offsets_commit_timeout_ms: int
    offsets_load_buffer_bytes: int
    offsets_topic_partitions: int
    offsets_topic_replication_factor: int
    """-1: ``fit_brokers(3, brokers)``."""
    offsets_topic_segment_bytes: int
    offsets_topic_compression: int
    rebalance_protocols: tuple[str, ...]
    consumer_session_timeout_ms: int
    consumer_heartbeat_interval_ms: int
    consumer_assignment_interval_ms: int
    consumer_assignors: tuple[str, ...]
    consumer_size_max: int
    consumer_migration_policy: str
    consumer_regex_refresh_interval_ms: int
    properties: Mapping[str, str]
    """All settings of the broker, from which ``ottla.config.groups`` resolves those of share and streams groups."""

    def rebalance_delay_ms(self, brokers: int) -> int:
        """Return the time for which a new group waits for members in a cluster of ``brokers``."""
        if self.initial_rebalance_delay_ms >= 0:
            return self.initial_rebalance_delay_ms
        return 0 if brokers <= 1 else 3000


class TransactionsConfig(Struct, frozen=True, kw_only=True):
    """Limits of transactions, and the settings of the topic ``__transaction_state``."""

    timeout_ms_max: int
    verify_partitions: bool
    abort_interval_ms: int
    id_expiration_ms: int
    expiration_interval_ms: int
    add_retry_backoff_ms: int
    add_retry_ms_max: int
    state_log_partitions: int
    state_log_replication_factor: int
    """-1: ``fit_brokers(3, brokers)``."""
    state_log_min_isr: int
    """-1: ``fit_brokers(2, brokers)``."""
    state_log_segment_bytes: int
    state_log_load_buffer_bytes: int


class BrokerConfig(NodeRoles, frozen=True, kw_only=True):
    """All settings that a node needs at its start."""

    cluster_id: str
    """The id of a new cluster; empty: the node finds one (``broker.format``)."""
    rack: str | None
    advertised_listeners: tuple[Listener, ...]
    """The configured ones. If empty, the broker advertises its listeners with their actual ports."""
    log_dirs: tuple[str, ...]
    metadata_log_dir: str
    network: NetworkConfig
    registration: RegistrationConfig
    quotas: QuotaConfig
    topics: TopicsConfig
    storage: StorageConfig
    fetch: FetchConfig
    replication: ReplicationConfig
    groups: GroupsConfig
    transactions: TransactionsConfig
    remote_storage: RemoteStorageConfig | None = None
    """None without tiered storage."""
    authorization: AuthorizationConfig | None
    """None if there is no authorizer: every client may do everything."""
    log_defaults: LogConfig
    controlled_shutdown: bool
    metrics_listener: tuple[str, int] | None
    """Host and port of the Prometheus endpoint."""
    metrics_access: MetricsAccess

    @classmethod
    def parse(
        cls, properties: Mapping[str, str], origins: Mapping[str, str] | None = None, resolved: Collection[str] = ()
    ) -> Self:
        """Parse and check settings. ``origins`` has the source of each, for messages. Raises ``ConfigError``.

        The values of the ``resolved`` keys are literal, even if they resemble a reference to a config provider.
        """
        try:
            read = _Reader(properties)
            config = cls(**_components(read))
            _check(config, read, resolved)
        except ConfigError as error:
            error.hide_secrets(properties)
            if not error.origin:
                error.origin = (origins or {}).get(error.key, "")
            raise
        return config


def fit_brokers(configured: int, wanted: int, brokers: int) -> int:
    """Return the ``configured`` replication factor or minimum; for -1 ``wanted``, but at most ``brokers``."""
    return configured if configured != FIT_BROKERS else max(1, min(wanted, brokers))


class _Reader:
    """The settings, with every value checked. Keys that are not set have their default."""

    __slots__ = ("_values", "properties")

    def __init__(self, properties: Mapping[str, str]) -> None:
        self.properties = properties
        self._values: dict[str, Value] = {
            name: require_broker_key(name).parse(text) for name, text in properties.items() if not is_plugin_key(name)
        }

    def __getitem__(self, name: str) -> Any:
        if name not in self._values:
            key = require_broker_key(name)
            self._values[name] = key.parse(key.default)
        return self._values[name]

    def __contains__(self, name: str) -> bool:
        return name in self.properties


def _components(read: _Reader) -> dict[str, Any]:
    controller_names = tuple(name.upper() for name in read["controller.listener.names"])
    protocols = _protocols(read, controller_names)
    has_clients = "listeners" in read or "broker" in read["process.roles"]
    listeners = parse_listeners("listeners", read["listeners"] if has_clients else (), protocols)
    directories = read["log.dirs"] or read["log.dir"]
    return {
        "node_id": _node_id(read),
        "cluster_id": read["ottla.cluster.id"],
        "metrics_listener": parse_metrics_listener(read["ottla.metrics.listener"]),
        "metrics_access": parse_metrics_access(
            read["ottla.metrics.basic.auth.user.info"], tls=read["ottla.metrics.tls.enable"]
        ),
        "roles": read["process.roles"],
        "rack": read["broker.rack"],
        "listeners": listeners,
        "advertised_listeners": parse_listeners("advertised.listeners", read["advertised.listeners"] or (), protocols),
        "controller_listener_names": controller_names,
        "inter_broker_listener_name": _inter_broker_listener(read, listeners, controller_names),
        "security_protocols": {**dict.fromkeys(controller_names, "PLAINTEXT"), **protocols},
        "log_dirs": directories,
        "metadata_log_dir": read["metadata.log.dir"] or directories[0],
        "network": _network(read),
        "quorum": _quorum(read),
        "quotas": QuotaConfig.of(read.__getitem__),
        "registration": RegistrationConfig(
            heartbeat_interval_ms=read["broker.heartbeat.interval.ms"],
            session_timeout_ms=read["broker.session.timeout.ms"],
            initial_timeout_ms=read["initial.broker.registration.timeout.ms"],
            self_fencing=read["ottla.self.fencing.enable"],
        ),
        "topics": TopicsConfig(
            auto_create=read["auto.create.topics.enable"],
            delete_enable=read["delete.topic.enable"],
            num_partitions=read["num.partitions"],
            default_replication_factor=read["default.replication.factor"],
            growing=read["ottla.growing.topics"],
            describe_partitions_max=read["max.request.partition.size.limit"],
        ),
        "storage": _storage(read),
        "fetch": FetchConfig(
            bytes_max=read["fetch.max.bytes"], sessions_max=read["max.incremental.fetch.session.cache.slots"]
        ),
        "replication": _replication(read),
        "groups": _groups(read),
        "transactions": _transactions(read),
        "remote_storage": parse_remote_storage(read.__getitem__, read.properties),
        "authorization": AuthorizationConfig.parse(
            read["authorizer.class.name"], read["super.users"], allow_if_no_acl=read["allow.everyone.if.no.acl.found"]
        ),
        "log_defaults": LogConfig.resolve({}, read.properties),
        "controlled_shutdown": read["controlled.shutdown.enable"],
        "properties": {**read.properties, "broker.id": str(_node_id(read))},
    }


def _network(read: _Reader) -> NetworkConfig:
    return NetworkConfig(
        request_bytes_max=read["socket.request.max.bytes"],
        receive_buffer_bytes=read["socket.receive.buffer.bytes"],
        send_buffer_bytes=read["socket.send.buffer.bytes"],
        backlog=read["socket.listen.backlog.size"],
        connections_max=read["max.connections"],
        connections_per_second_max=read["max.connection.creation.rate"],
        unauthenticated_connections_max=read["ottla.max.unauthenticated.connections"],
        connections_burst_ms=max(1, read["quota.window.num"] - 1) * read["quota.window.size.seconds"] * 1000,
        connections_per_ip_max=read["max.connections.per.ip"],
        connections_per_ip_overrides=_per_ip_overrides(read["max.connections.per.ip.overrides"]),
        idle_ms_max=read["connections.max.idle.ms"],
        queued_requests_max=read["queued.max.requests"],
        queued_bytes_max=read["ottla.max.queued.bytes"],
        frame_timeout_ms=read["ottla.connection.frame.timeout.ms"],
        request_timeout_ms=read["request.timeout.ms"],
        setup_timeout_ms=read["socket.connection.setup.timeout.ms"],
        stop_timeout_ms=read["ottla.stop.timeout.ms"],
    )


def _quorum(read: _Reader) -> QuorumConfig:
    segment_bytes = read["internal.metadata.log.segment.bytes"]
    return QuorumConfig(
        voters=parse_voters(read["controller.quorum.voters"]),
        bootstrap_servers=parse_addresses(read["controller.quorum.bootstrap.servers"]),
        auto_join=read["controller.quorum.auto.join.enable"],
        fast_failover=read["ottla.fast.failover.enable"],
        election_timeout_ms=read["controller.quorum.election.timeout.ms"],
        election_backoff_ms_max=read["controller.quorum.election.backoff.max.ms"],
        fetch_timeout_ms=read["controller.quorum.fetch.timeout.ms"],
        append_linger_ms=read["controller.quorum.append.linger.ms"],
        batch_bytes_max=read["internal.metadata.max.batch.size.in.bytes"],
        log_segment_bytes=read["metadata.log.segment.bytes"] if segment_bytes is None else segment_bytes,
        log_segment_ms=read["metadata.log.segment.ms"],
        snapshot_after_bytes=read["metadata.log.max.record.bytes.between.snapshots"],
        snapshot_interval_ms_max=read["metadata.log.max.snapshot.interval.ms"],
        retention_bytes=read["metadata.max.retention.bytes"],
        retention_ms=read["metadata.max.retention.ms"],
        delete_delay_ms=read["internal.metadata.delete.delay.millis"],
        idle_interval_ms_max=read["metadata.max.idle.interval.ms"],
    )


def _replication(read: _Reader) -> ReplicationConfig:
    return ReplicationConfig(
        lag_time_ms_max=read["replica.lag.time.max.ms"],
        fetch_bytes_min=read["replica.fetch.min.bytes"],
        fetch_wait_ms_max=read["replica.fetch.wait.max.ms"],
        fetch_partition_bytes_max=read["replica.fetch.max.bytes"],
        fetch_response_bytes_max=read["replica.fetch.response.max.bytes"],
        fetch_backoff_ms=read["replica.fetch.backoff.ms"],
        fetch_timeout_ms=read["replica.socket.timeout.ms"],
        leader_rebalance_interval_ms=(
            read["leader.imbalance.check.interval.seconds"] * 1000 if read["auto.leader.rebalance.enable"] else 0
        ),
        reads_in_rack=(read["replica.selector.class"] or "").endswith(".RackAwareReplicaSelector"),
        leader_bytes_per_second_max=read["leader.replication.throttled.rate"],
        follower_bytes_per_second_max=read["follower.replication.throttled.rate"],
        balancer_bytes_per_second_max=read["confluent.balancer.throttle.bytes.per.second"],
        balancer_replicas=read["ottla.balancer.incoming.replicas"],
        quota_samples=read["replication.quota.window.num"],
        quota_sample_ms=read["replication.quota.window.size.seconds"] * 1000,
    )


def _storage(read: _Reader) -> StorageConfig:
    return StorageConfig(
        flush=read["ottla.flush"],
        retention_check_interval_ms=read["log.retention.check.interval.ms"],
        recovery_point_checkpoint_interval_ms=read["log.flush.offset.checkpoint.interval.ms"],
        start_offset_checkpoint_interval_ms=read["log.flush.start.offset.checkpoint.interval.ms"],
        high_watermark_checkpoint_interval_ms=read["replica.high.watermark.checkpoint.interval.ms"],
        flush_scheduler_interval_ms=read["log.flush.scheduler.interval.ms"],
        recovery_threads=read["num.recovery.threads.per.data.dir"],
        producer_id_expiration_ms=read["producer.id.expiration.ms"],
        producer_id_expiration_check_interval_ms=read["producer.id.expiration.check.interval.ms"],
        batch_decompression_bytes_max=read["ottla.batch.decompression.max.bytes"],
        key_index_buffer_bytes=read["ottla.key.index.buffer.bytes"],
        reserve_bytes=read["ottla.disk.reserve.bytes"],
        reserve_exempt_topics=read["ottla.disk.reserve.exempt.topics"],
        cordoned_log_dirs=_cordoned(read),
        moves_max=read["num.replica.alter.log.dirs.threads"] or len(read["log.dirs"] or read["log.dir"]),
        move_bytes_per_second_max=read["replica.alter.log.dirs.io.max.bytes.per.second"],
    )


def _cordoned(read: _Reader) -> tuple[str, ...]:
    directories: tuple[str, ...] = read["log.dirs"] or read["log.dir"]
    cordoned: tuple[str, ...] = read["cordoned.log.dirs"]
    if cordoned == ("*",):
        return directories
    strange = next((path for path in cordoned if path not in directories), None)
    if strange is not None:
        raise ConfigError(
            "cordoned.log.dirs",
            f"Invalid entry in cordoned.log.dirs: {strange}. All cordoned log dirs must be entries of log.dirs or "
            "log.dir.",
        )
    return cordoned


def _groups(read: _Reader) -> GroupsConfig:
    return GroupsConfig(
        session_timeout_ms_min=read["group.min.session.timeout.ms"],
        session_timeout_ms_max=read["group.max.session.timeout.ms"],
        size_max=read["group.max.size"],
        initial_rebalance_delay_ms=read["group.initial.rebalance.delay.ms"],
        append_linger_ms=read["group.coordinator.append.linger.ms"],
        offset_metadata_bytes_max=read["offset.metadata.max.bytes"],
        offsets_retention_minutes=read["offsets.retention.minutes"],
        offsets_retention_check_interval_ms=read["offsets.retention.check.interval.ms"],
        offsets_commit_timeout_ms=read["offsets.commit.timeout.ms"],
        offsets_load_buffer_bytes=read["offsets.load.buffer.size"],
        offsets_topic_partitions=read["offsets.topic.num.partitions"],
        offsets_topic_replication_factor=read["offsets.topic.replication.factor"],
        offsets_topic_segment_bytes=read["offsets.topic.segment.bytes"],
        offsets_topic_compression=read["offsets.topic.compression.codec"],
        rebalance_protocols=tuple(read["group.coordinator.rebalance.protocols"]),
        consumer_session_timeout_ms=read["group.consumer.session.timeout.ms"],
        consumer_heartbeat_interval_ms=read["group.consumer.heartbeat.interval.ms"],
        consumer_assignment_interval_ms=read["group.consumer.assignment.interval.ms"],
        consumer_assignors=tuple(read["group.consumer.assignors"]),
        consumer_size_max=read["group.consumer.max.size"],
        consumer_migration_policy=read["group.consumer.migration.policy"],
        consumer_regex_refresh_interval_ms=read["group.consumer.regex.refresh.interval.ms"],
        properties=read.properties,
    )


def _transactions(read: _Reader) -> TransactionsConfig:
    return TransactionsConfig(
        timeout_ms_max=read["transaction.max.timeout.ms"],
        verify_partitions=read["transaction.partition.verification.enable"],
        abort_interval_ms=read["transaction.abort.timed.out.transaction.cleanup.interval.ms"],
        id_expiration_ms=read["transactional.id.expiration.ms"],
        expiration_interval_ms=read["transaction.remove.expired.transaction.cleanup.interval.ms"],
        add_retry_backoff_ms=read["add.partitions.to.txn.retry.backoff.ms"],
        add_retry_ms_max=read["add.partitions.to.txn.retry.backoff.max.ms"],
        state_log_partitions=read["transaction.state.log.num.partitions"],
        state_log_replication_factor=read["transaction.state.log.replication.factor"],
        state_log_min_isr=read["transaction.state.log.min.isr"],
        state_log_segment_bytes=read["transaction.state.log.segment.bytes"],
        state_log_load_buffer_bytes=read["transaction.state.log.load.buffer.size"],
    )


def _node_id(read: _Reader) -> int:
    broker_id: int = read["broker.id"]
    if "node.id" in read and broker_id not in (-1, read["node.id"]):
        raise ConfigError("broker.id", "You must set `node.id` to the same value as `broker.id`.")
    node_id: int = read["node.id"] if "node.id" in read or broker_id < 0 else broker_id
    return node_id


def _protocols(read: _Reader, controller_names: tuple[str, ...]) -> dict[str, str]:
    """Return the protocol of each listener name. As in Kafka, controller names need no entry if the map is not set."""
    protocols = parse_protocol_map(read["listener.security.protocol.map"])
    if "listener.security.protocol.map" not in read:
        protocols = {**dict.fromkeys(controller_names, "PLAINTEXT"), **protocols}
    return protocols


def _inter_broker_listener(read: _Reader, listeners: tuple[Listener, ...], controller_names: tuple[str, ...]) -> str:
    named: str | None = read["inter.broker.listener.name"]
    protocol = read["security.inter.broker.protocol"]
    if "broker" not in read["process.roles"]:
        # A controller does not use this listener, and often has the settings of the brokers.
        return (named or "PLAINTEXT").upper()
    if protocol != "PLAINTEXT":
        if named is not None:
            raise ConfigError(
                "security.inter.broker.protocol",
                "Only one of inter.broker.listener.name and security.inter.broker.protocol should be set.",
            )
        named = protocol
    if named is None:
        fallback = next((one.name for one in listeners if one.name not in controller_names), None)
        plain = next((one.name for one in listeners if one.name == "PLAINTEXT"), fallback)
        if plain is None:
            raise ConfigError("listeners", "There must be at least one listener that is not a controller listener.")
        return plain
    if named.upper() not in {one.name for one in listeners} or named.upper() in controller_names:
        raise ConfigError(
            "inter.broker.listener.name",
            f"inter.broker.listener.name must be a listener name defined in listeners that serves brokers, not {named}",
        )
    return named.upper()


def _per_ip_overrides(text: str) -> dict[str, int]:
    overrides = {}
    for entry in filter(None, (part.strip() for part in text.split(","))):
        host, _, count = entry.rpartition(":")
        if not host or not count.isdigit():
            raise ConfigError(
                "max.connections.per.ip.overrides",
                f"max.connections.per.ip.overrides: {entry!r} is not of the form HOST:COUNT",
            )
        overrides[host] = int(count)
    return overrides


def _check(config: BrokerConfig, read: _Reader, resolved: Collection[str]) -> None:
    """Check the rules that concern several keys."""
    _check_roles(config)
    _check_advertised(config)
    _check_log(read)
    check_security(config, resolved)
    check_node_is_super_user(config, config.authorization)
    if config.network.connections_per_ip_max == 0 and not config.network.connections_per_ip_overrides:
        raise RequirementFailed(
            "max.connections.per.ip",
            "max.connections.per.ip can be set to zero only if max.connections.per.ip.overrides property is set.",
        )
    registration = config.registration
    if registration.heartbeat_interval_ms * 2 > registration.session_timeout_ms:
        raise ConfigError(
            "broker.heartbeat.interval.ms",
            "broker.heartbeat.interval.ms must be at most half of broker.session.timeout.ms",
        )
    groups = config.groups
    if groups.session_timeout_ms_min > groups.session_timeout_ms_max:
        raise ConfigError(
            "group.min.session.timeout.ms", "group.min.session.timeout.ms must not exceed group.max.session.timeout.ms"
        )


def _check_log(read: _Reader) -> None:
    for name in ("log.retention.ms", "log.retention.minutes", "log.retention.hours"):
        if read[name] == 0:
            raise RequirementFailed(name, f"{name} must be unlimited (-1) or, greater than or equal to 1")
    for name, lowest in (("log.roll.ms", 1), ("log.roll.jitter.ms", 0)):
        if read[name] is not None and read[name] < lowest:
            raise RequirementFailed(name, f"{name} must be greater than or equal to {lowest}")
    buffer, threads = read["log.cleaner.dedupe.buffer.size"], read["log.cleaner.threads"]
    if threads and buffer // threads <= 1 << 20:
        raise RequirementFailed(
            "log.cleaner.dedupe.buffer.size", "log.cleaner.dedupe.buffer.size must be at least 1MB per cleaner thread."
        )


def _check_roles(config: BrokerConfig) -> None:
    """Check the rules for the roles of a node, with Apache Kafka's messages."""
    key, ids = "controller.quorum.voters", [voter.node_id for voter in config.quorum.voters]
    required = f"included in the set of voters {key}={','.join(map(str, ids))}"
    if len(set(ids)) != len(ids):
        raise ConfigError(key, f"{key} lists a node twice")
    if config.is_controller and ids and config.node_id not in ids:
        raise ConfigError(
            key,
            f"If process.roles contains the 'controller' role, the node id {config.node_id} must be {required}",
        )
    if not config.is_controller and config.node_id in ids:
        raise ConfigError(
            key,
            f"If process.roles contains just the 'broker' role, the node id {config.node_id} must not be {required}",
        )
    if not config.is_controller and not ids and not config.quorum.bootstrap_servers:
        raise ConfigError(
            "process.roles",
            f"{key} or controller.quorum.bootstrap.servers must name the controllers if process.roles is just 'broker'",
        )
    names = [one.name for one in config.listeners]
    if not config.is_controller and set(names) & set(config.controller_listener_names):
        raise ConfigError(
            "listeners",
            "controller.listener.names must not contain a value appearing in the 'listeners' configuration when "
            "running KRaft with just the broker role",
        )
    if not config.is_broker and not set(names) <= set(config.controller_listener_names):
        raise ConfigError(
            "listeners",
            "The listeners config must only contain KRaft controller listeners from controller.listener.names when "
            "process.roles=controller",
        )
    if not config.is_broker and not config.controller_listeners:
        raise ConfigError(
            "listeners",
            "listeners must contain a controller listener, such as CONTROLLER://:9093, if process.roles=controller",
        )


def _check_advertised(config: BrokerConfig) -> None:
    names = {one.name for one in config.listeners}
    for one in config.advertised_listeners:
        if one.name not in names:
            raise ConfigError(
                "advertised.listeners", f"advertised.listeners: {one.name} is not the name of one of the listeners"
            )
        # As in Kafka, an empty host stands for this machine's name.
        if one.host in ("0.0.0.0", "::"):  # noqa: S104 - refused, not bound
            raise ConfigError(
                "advertised.listeners",
                f"advertised.listeners cannot use the nonroutable meta-address {one.host}. Use a routable IP address.",
            )
