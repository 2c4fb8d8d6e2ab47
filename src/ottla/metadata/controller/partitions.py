"""New partitions: the choice of their brokers, their first record, and CreatePartitions."""

from collections.abc import Sequence

from msgspec import Struct
from msgspec.structs import replace

from ottla.config.log import LogConfig
from ottla.metadata.controller.placement import place_replicas
from ottla.metadata.controller.state import (
    RECORDS_PER_OPERATION_MAX,
    Charge,
    ControllerState,
    MetadataDecision,
    Problem,
)
from ottla.metadata.image import BrokerRegistration, PartitionImage, TopicImage
from ottla.metadata.record import MetadataRecord
from ottla.metadata.snapshot import partition_record
from ottla.model import Decision
from ottla.wire.errors import ErrorCode, KafkaError


class MorePartitions(Struct, frozen=True, kw_only=True):
    """``count`` is the wanted total; ``assignments`` are the brokers of each new partition, if the request has them."""

    name: str
    count: int
    assignments: tuple[tuple[int, ...], ...] | None = None


def decide_create_partitions(
    state: ControllerState, topics: Sequence[MorePartitions], charge: Charge | None, *, validate_only: bool
) -> MetadataDecision:
    """Answer with ``list[tuple[str, Problem | None]]`` in the order of the request. Names must be distinct."""
    _check_total(state, topics)
    records: list[MetadataRecord] = []
    outcomes: list[tuple[str, Problem | None]] = []
    for topic in topics:
        try:
            added = _add_partitions(state, topic)
            if charge is not None:
                charge(len(added))
            records.extend(added)
            outcomes.append((topic.name, None))
        except KafkaError as error:
            outcomes.append((topic.name, Problem.of(error)))
    return Decision(records=() if validate_only else tuple(records), response=outcomes)


def place_partitions(state: ControllerState, *, partitions: int, replication_factor: int) -> list[PartitionImage]:
    """Return new partitions on brokers that ``place_replicas`` chooses. Raises InvalidReplicationFactor."""
    brokers = _candidates(state, replication_factor)
    placed = place_replicas(brokers, partitions=partitions, replication_factor=replication_factor, rng=state.rng)
    created: list[PartitionImage] = []
    for replicas in placed:
        partition = new_partition(state, replicas)
        if partition is None:
            raise KafkaError(
                ErrorCode.INVALID_REPLICATION_FACTOR, "All brokers are currently fenced or in controlled shutdown."
            )
        created.append(partition)
    return created


def _candidates(state: ControllerState, replication_factor: int) -> list[BrokerRegistration]:
    """Return the brokers for new replicas. Full ones are left out, or else used like fenced ones: last, and not to
    lead. If all are full, a topic can still be created, because the services need theirs to stop a job."""
    brokers = state.image.assignable_brokers()
    with_room = [broker for broker in brokers if not state.is_full(broker)]
    running = sum(not broker.fenced for broker in with_room)
    if not running:
        return brokers
    if running >= replication_factor:
        return with_room
    return [replace(broker, fenced=True) if state.is_full(broker) else broker for broker in brokers]


def new_partition(state: ControllerState, replicas: Sequence[int]) -> PartitionImage | None:
    """Return a new partition. Its ISR has the replicas on active brokers; ``None`` if there is no such replica."""
    isr = tuple(replica for replica in replicas if state.is_active(replica))
    if not isr:
        return None
    return PartitionImage(
        replicas=tuple(replicas),
        isr=isr,
        leader=isr[0],
        leader_epoch=0,
        partition_epoch=0,
        directories=tuple(state.image.brokers[replica].default_dir for replica in replicas),
    )


def validate_assignment(state: ControllerState, broker_ids: Sequence[int], replication_factor: int | None) -> None:
    """Raise InvalidReplicaAssignment for an empty list, duplicates, unknown brokers or another number of replicas."""
    if not broker_ids:
        raise _invalid("The manual partition assignment includes an empty replica list.")
    previous: int | None = None
    for broker_id in sorted(broker_ids):
        if broker_id not in state.image.brokers:
            raise _invalid(
                f"The manual partition assignment includes broker {broker_id}, but no such broker is registered."
            )
        if broker_id == previous:
            raise _invalid(f"The manual partition assignment includes the broker {broker_id} more than once.")
        previous = broker_id
    if replication_factor is not None and len(broker_ids) != replication_factor:
        raise _invalid(
            f"The manual partition assignment includes a partition with {len(broker_ids)} replica(s), but this is not "
            f"consistent with previous partitions, which have {replication_factor} replica(s)."
        )


def _check_total(state: ControllerState, topics: Sequence[MorePartitions]) -> None:
    added = 0
    for topic in topics:
        existing = state.image.topics.get(topic.name)
        if existing is not None:
            added += max(topic.count - len(existing.partitions), 0)
    if added > RECORDS_PER_OPERATION_MAX:
        raise KafkaError(ErrorCode.POLICY_VIOLATION, "Excessively large number of additional partitions per request.")


def _add_partitions(state: ControllerState, topic: MorePartitions) -> list[MetadataRecord]:
    existing = state.image.topics.get(topic.name)
    if existing is None:
        raise KafkaError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
    start = len(existing.partitions)
    _check_count(topic, start)
    config, _ = LogConfig.in_force(state.image.topic_config(topic.name), {})
    if config.key_index:
        raise KafkaError(
            ErrorCode.INVALID_PARTITIONS,
            f"Partitions cannot be added to {topic.name}, which has ottla.key.index=true: keys would move to "
            "partitions without their history.",
        )
    partitions = _chosen(state, topic, existing) if topic.assignments is not None else _placed(state, topic, existing)
    version = state.image.versions.partition
    return [
        partition_record(existing.topic_id, start + index, partition, version)
        for index, partition in enumerate(partitions)
    ]


def _check_count(topic: MorePartitions, start: int) -> None:
    if topic.count == start:
        raise KafkaError(ErrorCode.INVALID_PARTITIONS, f"Topic already has {start} partition(s).")
    if topic.count < start:
        raise KafkaError(
            ErrorCode.INVALID_PARTITIONS,
            f"The topic {topic.name} currently has {start} partition(s); {topic.count} would not be an increase.",
        )
    additional = topic.count - start
    if topic.assignments is not None and len(topic.assignments) != additional:
        raise _invalid(
            f"Attempted to add {additional} additional partition(s), but only {len(topic.assignments)} assignment(s) "
            "were specified."
        )


def _chosen(state: ControllerState, topic: MorePartitions, existing: TopicImage) -> list[PartitionImage]:
    start = len(existing.partitions)
    created: list[PartitionImage] = []
    for index, broker_ids in enumerate(topic.assignments or ()):
        validate_assignment(state, broker_ids, len(existing.partitions[0].replicas))
        partition = new_partition(state, broker_ids)
        if partition is None:
            raise _invalid(
                f"All brokers specified in the manual partition assignment for partition {start + index} are fenced "
                "or in controlled shutdown."
            )
        created.append(partition)
    return created


def _placed(state: ControllerState, topic: MorePartitions, existing: TopicImage) -> list[PartitionImage]:
    additional = topic.count - len(existing.partitions)
    return place_partitions(state, partitions=additional, replication_factor=len(existing.partitions[0].replicas))


def _invalid(message: str) -> KafkaError:
    return KafkaError(ErrorCode.INVALID_REPLICA_ASSIGNMENT, message)
