"""The output of commands as structs: the fields of `-o json`, `ndjson` and `yaml`, in this order. They are stable.

A field can be added at the end of a struct. No field is renamed or removed, and no type changes. Sizes are in bytes,
times in milliseconds since 1970; null means that there is no value.
"""

from typing import Any

from msgspec import Struct

from ottla.operations.rows import HealthRow, SeekRow, TierRow


class TopicRow(Struct, frozen=True, kw_only=True):
    name: str
    topic_id: str
    internal: bool
    partitions: int
    replication_factor: int
    under_replicated: int


class CreatedRow(Struct, frozen=True, kw_only=True):
    name: str
    topic_id: str
    partitions: int
    replication_factor: int


class PartitionRow(Struct, frozen=True, kw_only=True):
    partition: int
    leader: int
    leader_epoch: int
    replicas: list[int]
    isr: list[int]
    offline: list[int]
    start_offset: int | None
    end_offset: int | None


class ConfigRow(Struct, frozen=True, kw_only=True):
    name: str
    value: str | None
    default: bool


class TopicDescription(Struct, frozen=True, kw_only=True):
    name: str
    topic_id: str
    internal: bool
    partitions: list[PartitionRow]
    replication_factor: int
    under_replicated: int
    config: list[ConfigRow]
    tiers: list[TierRow] = []


class ElectionRow(Struct, frozen=True, kw_only=True):
    topic: str
    partition: int
    before: int
    leader: int


class TrimRow(Struct, frozen=True, kw_only=True):
    topic: str
    partition: int
    start_before: int
    start_offset: int
    records: int


class ErasureRow(Struct, frozen=True, kw_only=True):
    topic: str
    partition: int
    broker: int
    remaining: str
    deadline_ms: int | None
    overdue_ms: int
    reason: str


class KeyRow(Struct, frozen=True, kw_only=True):
    name: str
    type: str
    default: str | None
    kafka_default: str | None
    importance: str
    update_mode: str
    rule: str
    status: str
    documentation: str


class ResourceRow(Struct, frozen=True, kw_only=True):
    kind: str
    name: str


class QuotaRow(Struct, frozen=True, kw_only=True):
    """``entity`` has a name for each of its types (user, client-id, ip); null is the default."""

    entity: dict[str, str | None]
    key: str
    value: float


class OffsetRow(Struct, frozen=True, kw_only=True):
    topic: str
    partition: int
    start: int
    end: int
    offset: int | None


class ProfileRow(Struct, frozen=True, kw_only=True):
    name: str
    current: bool
    bootstrap: str | None
    file: str


class BatchRow(Struct, frozen=True, kw_only=True):
    position: int
    size: int
    base_offset: int
    last_offset: int
    records: int
    leader_epoch: int
    codec: str
    producer_id: int
    producer_epoch: int
    base_sequence: int
    transactional: bool
    control: bool
    timestamp_type: str
    max_timestamp_ms: int
    crc: int
    flaw: str | None


class StoredRecord(Struct, frozen=True, kw_only=True):
    position: int
    offset: int
    timestamp: int
    kind: str
    key: Any
    value: Any
    headers: list[Any]


class IndexRow(Struct, frozen=True, kw_only=True):
    offset: int
    position: int


class TimeIndexRow(Struct, frozen=True, kw_only=True):
    timestamp_ms: int
    offset: int


class AbortedRow(Struct, frozen=True, kw_only=True):
    producer_id: int
    first_offset: int
    last_offset: int
    last_stable_offset: int


class ProducerEntryRow(Struct, frozen=True, kw_only=True):
    producer_id: int
    producer_epoch: int
    last_sequence: int
    last_offset: int
    timestamp_ms: int
    coordinator_epoch: int
    transaction_first_offset: int | None


class EpochRow(Struct, frozen=True, kw_only=True):
    epoch: int
    start_offset: int


class CheckpointRow(Struct, frozen=True, kw_only=True):
    topic: str
    partition: int
    offset: int


class PropertyRow(Struct, frozen=True, kw_only=True):
    name: str
    value: Any


class SegmentRow(Struct, frozen=True, kw_only=True):
    directory: str
    base_offset: int
    last_offset: int | None
    batches: int
    records: int
    size: int
    max_timestamp_ms: int | None
    flaw: str | None


class ErrorRow(Struct, frozen=True, kw_only=True):
    name: str
    number: int
    meaning: str
    retriable: bool
    fix: str | None


class MessageRow(Struct, frozen=True, kw_only=True):
    """``number`` and ``retriable`` are there so that every row of a search has the keys of an ``ErrorRow``."""

    name: str
    service: str
    texts: tuple[str, ...]
    meaning: str
    fix: str
    number: None = None
    retriable: None = None


class BenchResult(Struct, frozen=True, kw_only=True):
    what: str
    topic: str
    records: int
    record_bytes: int
    seconds: float
    records_per_second: float
    bytes_per_second: float
    p50_ms: float | None
    p95_ms: float | None
    p99_ms: float | None
    max_ms: float | None


class SchemaRow(Struct, frozen=True, kw_only=True):
    subject: str
    version: int
    id: int
    type: str
    deleted: bool


class SchemaReference(Struct, frozen=True, kw_only=True):
    name: str
    subject: str
    version: int


class SchemaDescription(Struct, frozen=True, kw_only=True):
    subject: str | None
    version: int | None
    id: int
    type: str
    references: list[SchemaReference]
    schema: str
    deleted: bool


class SchemaCheck(Struct, frozen=True, kw_only=True):
    compatible: bool
    messages: list[str]


class SchemaSetting(Struct, frozen=True, kw_only=True):
    subject: str | None
    value: str
    inherited: bool


class ApplicationRow(Struct, frozen=True, kw_only=True):
    application: str
    library: str
    state: str
    instances: int
    lag: int
    inputs: list[str]


class InstanceRow(Struct, frozen=True, kw_only=True):
    instance: str
    host: str
    application_server: str | None
    active_tasks: list[str]
    standby_tasks: list[str]


class TaskInput(Struct, frozen=True, kw_only=True):
    topic: str
    partition: int
    committed: int | None
    end: int | None
    lag: int | None


class TaskRow(Struct, frozen=True, kw_only=True):
    task: str | None
    instance: str | None
    lag: int
    inputs: list[TaskInput]


class InternalTopicRow(Struct, frozen=True, kw_only=True):
    topic: str
    kind: str
    partitions: int
    size: int | None
    confirmed: bool


class ApplicationDescription(Struct, frozen=True, kw_only=True):
    application: str
    library: str
    state: str
    lag: int
    instances: list[InstanceRow]
    tasks: list[TaskRow]
    internal_topics: list[InternalTopicRow]


class ApplicationReset(Struct, frozen=True, kw_only=True):
    application: str
    offsets: list[SeekRow]
    deleted_topics: list[str]
    kept_topics: list[str]


class ConnectorTaskRow(Struct, frozen=True, kw_only=True):
    task: int
    state: str
    worker: str
    trace: str | None


class ConnectorRow(Struct, frozen=True, kw_only=True):
    connector: str
    type: str
    connector_class: str
    state: str
    tasks: list[ConnectorTaskRow]


class ConnectorOffsetRow(Struct, frozen=True, kw_only=True):
    partition: dict[str, Any]
    offset: dict[str, Any] | None


class NewNode(Struct, frozen=True, kw_only=True):
    """``properties`` is the text of ``file``, which ``commands`` read."""

    node_id: int
    replaces: int
    file: str
    properties: str
    hidden: list[str]
    commands: list[str]


class MigrationState(Struct, frozen=True, kw_only=True):
    """``next_step`` is add-node, remove-node, stop-node, blocked or done. ``node`` is the node that it concerns."""

    next_step: str
    node: int | None
    old_nodes: list[int]
    new_nodes: list[int]
    checks: list[HealthRow]
    new_node: NewNode | None


class ChangeRow(Struct, frozen=True, kw_only=True):
    """``action`` is create, update, recompute or delete. A change with ``losses`` needs `--allow-losses`."""

    action: str
    kind: str
    name: str
    details: list[str]
    losses: list[str]
    applied: bool


class PlanReport(Struct, frozen=True, kw_only=True):
    """The changes are in the order in which they are made. With ``problems``, none is."""

    changes: list[ChangeRow]
    problems: list[str]
    warnings: list[str]
    failures: list[str]
