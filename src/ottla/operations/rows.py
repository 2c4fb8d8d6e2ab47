"""The results of operations. Commands print them as JSON, so they are as stable as those of ``cli.output.rows``."""

from msgspec import Struct


class PlacementRow(Struct, frozen=True, kw_only=True):
    topic: str
    partition: int
    leader: int
    replicas: list[int]
    isr: list[int]
    adding: list[int]
    removing: list[int]
    state: list[str]


class MoveRow(Struct, frozen=True, kw_only=True):
    topic: str
    partition: int
    before: list[int]
    replicas: list[int]
    bytes_to_copy: int
    reason: str = "requested"


class BrokerLoadRow(Struct, frozen=True, kw_only=True):
    broker: int
    state: str
    size: int
    capacity: int
    bytes_per_second: int
    replicas: int
    leaders: int


class BalancerMoveRow(Struct, frozen=True, kw_only=True):
    topic: str
    partition: int
    source: int
    target: int
    reason: str
    size: int
    copied: int
    state: str
    detail: str | None


class BalancerInfo(Struct, frozen=True, kw_only=True):
    state: str
    queued: int
    waiting_for: str | None
    problems: list[str]
    brokers: list[BrokerLoadRow]
    moves: list[BalancerMoveRow]


class ConfigEntry(Struct, frozen=True, kw_only=True):
    name: str
    value: str | None
    source: str
    default: bool
    read_only: bool
    sensitive: bool
    type: str
    documentation: str | None
    synonyms: list[str]


class GroupRow(Struct, frozen=True, kw_only=True):
    group: str
    type: str
    protocol_type: str
    state: str


class GroupMember(Struct, frozen=True, kw_only=True):
    """Only a member of a streams group has a process and tasks."""

    member_id: str
    instance_id: str | None
    client_id: str
    host: str
    epoch: int | None
    partitions: list[str]
    process_id: str | None = None
    active_tasks: list[str] = []
    standby_tasks: list[str] = []
    warmup_tasks: list[str] = []


class GroupPartition(Struct, frozen=True, kw_only=True):
    """In a share group, ``committed`` is the start offset, ``lag`` is the backlog, and no member owns the partition.
    ``in_flight`` is None for other groups, and if the leader does not report it."""

    topic: str
    partition: int
    committed: int | None
    start: int | None
    end: int | None
    lag: int | None
    member_id: str | None
    client_id: str | None
    host: str | None
    in_flight: int | None = None


class DeadLetterTopic(Struct, frozen=True, kw_only=True):
    """The dead letters of a share group that wait. Unless ``is_exact``, there are at most so many."""

    topic: str
    waiting: int
    is_exact: bool


class GroupDescription(Struct, frozen=True, kw_only=True):
    group: str
    type: str
    state: str
    assignor: str
    coordinator: int
    epoch: int | None
    lag: int
    members: list[GroupMember]
    partitions: list[GroupPartition]
    in_flight: int | None = None
    dead_letters: list[DeadLetterTopic] = []
    delayed: int | None = None
    """The jobs that were sent to a share group's topics with a delay, and are not delivered yet."""
    waiting_retries: int | None = None


class BrokerRow(Struct, frozen=True, kw_only=True):
    node_id: int
    host: str
    port: int
    rack: str | None
    controller: bool
    fenced: bool
    leaders: int
    replicas: int
    behind: int


class ClusterInfo(Struct, frozen=True, kw_only=True):
    cluster_id: str | None
    controller: int
    brokers: list[BrokerRow]
    topics: int
    partitions: int
    under_replicated: int
    offline: int


class QuorumReplica(Struct, frozen=True, kw_only=True):
    node_id: int
    role: str
    log_end_offset: int
    lag: int
    last_fetch_ms: int | None
    last_caught_up_ms: int | None
    directory_id: str


class Quorum(Struct, frozen=True, kw_only=True):
    leader: int
    leader_epoch: int
    high_watermark: int
    replicas: list[QuorumReplica]


class LogDirRow(Struct, frozen=True, kw_only=True):
    broker: int
    directory: str
    error: str | None
    topics: int
    partitions: int
    size: int
    total_bytes: int | None
    usable_bytes: int | None
    largest: list[str]


class FeatureRow(Struct, frozen=True, kw_only=True):
    feature: str
    finalized: int
    min_supported: int
    max_supported: int


class ApiRow(Struct, frozen=True, kw_only=True):
    api: str
    key: int
    min_version: int
    max_version: int
    used: int | None


class TransactionRow(Struct, frozen=True, kw_only=True):
    transactional_id: str
    producer_id: int
    state: str


class Transaction(Struct, frozen=True, kw_only=True):
    transactional_id: str
    producer_id: int
    producer_epoch: int
    state: str
    coordinator: int
    timeout_ms: int
    started_ms: int | None
    partitions: list[str]


class ProducerRow(Struct, frozen=True, kw_only=True):
    topic: str
    partition: int
    producer_id: int
    producer_epoch: int
    coordinator_epoch: int
    last_sequence: int
    last_ms: int
    open_since_offset: int | None


class SeekRow(Struct, frozen=True, kw_only=True):
    group: str
    topic: str
    partition: int
    before: int | None
    after: int | None
    change: int | None


class JobName(Struct, frozen=True, kw_only=True):
    """A connector, a query, a group, or another job that can lose records."""

    kind: str
    name: str


class HealthRow(Struct, frozen=True, kw_only=True):
    check: str
    healthy: bool
    severity: str
    finding: str
    fix: str | None
    loss: JobName | None = None
    """The job whose dropped records the finding is about, until they are acknowledged."""


class ClusterHealth(Struct, frozen=True, kw_only=True):
    healthy: bool
    checks: list[HealthRow]


class AcknowledgedLoss(Struct, frozen=True, kw_only=True):
    kind: str
    name: str
    records: int


class Acknowledged(Struct, frozen=True, kw_only=True):
    """``not_checked`` says which jobs could not be asked for their losses."""

    losses: list[AcknowledgedLoss]
    not_checked: list[str]


class TierRow(Struct, frozen=True, kw_only=True):
    """The offsets and bytes of a partition in the ``remote`` or ``local`` tier."""

    partition: int
    tier: str
    start_offset: int
    end_offset: int
    size: int
