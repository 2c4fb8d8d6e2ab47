"""The replicas of all partitions: where they are, how large they are, and which of them are moving."""

from collections.abc import Mapping, Sequence

from msgspec import Struct

from ottla.client import Admin, ConfigResource, ErrorCode, KafkaError, Reassignment, TopicMetadata
from ottla.model import TopicPartition
from ottla.operations.reassignment_plan import Placement
from ottla.operations.rows import PlacementRow

OFFLINE, FEW, BEHIND, MOVING, OTHER_LEADER = "offline", "under-min-isr", "under-replicated", "moving", "not-preferred"
STATES = (OFFLINE, FEW, BEHIND, MOVING, OTHER_LEADER)


class ClusterSnapshot(Struct, frozen=True, kw_only=True):
    """The partitions of a cluster, the racks of the brokers that are alive, and the moves in progress.

    A partition that moves has the replicas that it will have. Those ``offline`` have no leader to copy from.
    """

    partitions: Mapping[TopicPartition, Placement]
    racks: Mapping[int, str | None]
    moves: Mapping[TopicPartition, Reassignment]
    offline: frozenset[TopicPartition]


async def picture(admin: Admin) -> ClusterSnapshot:
    """Return the partitions with their sizes."""
    topics = await admin.list_topics(internal=True)
    cluster = await admin.describe_cluster(fenced=True)
    sizes = await replica_sizes(admin)
    moves = await moves_in_progress(admin)
    leaving = {partition: move.removing for partition, move in moves.items()}
    return ClusterSnapshot(
        partitions={
            partition: Placement(
                replicas=tuple(replica for replica in metadata.replicas if replica not in leaving.get(partition, ())),
                isr=metadata.isr,
                size=max((sizes.get((partition, replica), 0) for replica in metadata.replicas), default=0),
            )
            for topic in topics
            for metadata in topic.partitions.values()
            for partition in (TopicPartition(topic.name, metadata.partition),)
        },
        racks={broker.node_id: broker.rack for broker in cluster.brokers if not broker.fenced},
        moves=moves,
        offline=frozenset(
            TopicPartition(topic.name, partition.partition)
            for topic in topics
            for partition in topic.partitions.values()
            if partition.leader < 0
        ),
    )


async def moves_in_progress(admin: Admin) -> dict[TopicPartition, Reassignment]:
    """Return the moves in progress; none if the brokers are too old to have any."""
    try:
        return await admin.list_reassignments()
    except KafkaError as error:
        if error.code is ErrorCode.UNSUPPORTED_VERSION:
            return {}
        raise


async def replica_sizes(
    admin: Admin, partitions: Sequence[TopicPartition] | None = None
) -> dict[tuple[TopicPartition, int], int]:
    """Return the size of each replica in bytes. Brokers that do not answer are left out."""
    return {
        (partition, broker): replica.size
        for broker, directories in (await admin.describe_log_dirs(places=partitions)).items()
        if not isinstance(directories, KafkaError)
        for directory in directories
        for partition, replica in directory.replicas.items()
        if not replica.future
    }


async def place_rows(admin: Admin, topics: Sequence[TopicMetadata]) -> list[PlacementRow]:
    """Return all partitions of the topics, each with its states."""
    moves = await moves_in_progress(admin)
    wanted = await min_isr(admin, [topic.name for topic in topics])
    rows = []
    for topic in topics:
        for metadata in sorted(topic.partitions.values(), key=lambda partition: partition.partition):
            move = moves.get(TopicPartition(topic.name, metadata.partition))
            found = {
                OFFLINE: metadata.leader < 0,
                FEW: len(metadata.isr) < min(wanted.get(topic.name, 1), len(metadata.replicas)),
                BEHIND: len(metadata.isr) < len(metadata.replicas) and move is None,
                MOVING: move is not None,
                OTHER_LEADER: 0 <= metadata.leader != metadata.replicas[0],
            }
            row = PlacementRow(
                topic=topic.name,
                partition=metadata.partition,
                leader=metadata.leader,
                replicas=list(metadata.replicas),
                isr=[replica for replica in metadata.replicas if replica in metadata.isr],
                adding=list(move.adding) if move else [],
                removing=list(move.removing) if move else [],
                state=[state for state in STATES if found[state]] or ["ok"],
            )
            rows.append(row)
    return rows


async def min_isr(admin: Admin, topics: Sequence[str]) -> dict[str, int]:
    """Return min.insync.replicas of each topic."""
    resources = [ConfigResource("topic", name) for name in topics]
    configs = await admin.describe_configs(resources, names=["min.insync.replicas"]) if resources else {}
    return {
        resource.name: max((int(entry.value) for entry in entries if entry.value is not None), default=1)
        for resource, entries in configs.items()
        if not isinstance(entries, KafkaError)
    }
