"""The replicas of all partitions: where they are, how large they are, and which of them are moving."""

import asyncio
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from ottla.balancing.cluster import Broker, Placement, broker_with
from ottla.client import Admin, ConfigResource, ErrorCode, KafkaError, LogDirDescription, Reassignment, TopicMetadata
from ottla.model import TopicPartition
from ottla.model.disk_reserve import AUTOMATIC
from ottla.operations.draining import draining_brokers
from ottla.operations.reassignment_plan import Layout
from ottla.operations.rows import PlacementRow
from ottla.wire.balancer import DirectoryLoad

Directories = Mapping[int, Sequence[LogDirDescription] | KafkaError]
Sizes = dict[tuple[TopicPartition, int], int]

IDLE_SECONDS: Final = 1.0
"""If no log grows in this time, the traffic is not measured any longer."""
TRAFFIC_SECONDS: Final = 5.0
ANSWER_SECONDS: Final = 5.0
"""How long a broker that hangs may delay the list of partitions."""
OFFLINE, FEW, BEHIND, MOVING, OTHER_LEADER = "offline", "under-min-isr", "under-replicated", "moving", "not-preferred"
STATES = (OFFLINE, FEW, BEHIND, MOVING, OTHER_LEADER)


class ClusterSnapshot(Struct, frozen=True, kw_only=True):
    """The partitions of a cluster, the racks of the brokers that are alive, and the moves in progress.

    A partition that moves has the replicas that it will have. Those ``offline`` have no leader to copy from.
    ``brokers`` says what each of the brokers in ``racks`` can take.
    """

    partitions: Mapping[TopicPartition, Placement]
    racks: Mapping[int, str | None]
    moves: Mapping[TopicPartition, Reassignment]
    offline: frozenset[TopicPartition]
    brokers: Mapping[int, Broker] = {}
    draining: frozenset[int] = frozenset()
    """The nodes that must get no replicas."""
    unlisted_topics: frozenset[str] = frozenset()
    """They have logs but no metadata: this user may not describe them, or they were just created or deleted."""

    def layout(self, chosen: Iterable[TopicPartition]) -> Layout:
        """Return the planner for changes of these partitions."""
        return Layout(self.partitions, self.racks, chosen, self.brokers)


async def picture(admin: Admin, *, traffic_seconds: float = 0) -> ClusterSnapshot:
    """Return the partitions with their sizes, and with their growth during ``traffic_seconds``."""
    directories, growth = await _measure(admin, traffic_seconds)
    topics = await admin.list_topics(internal=True)
    cluster = await admin.describe_cluster(fenced=True)
    moves = await moves_in_progress(admin)
    sizes = _sizes_in(directories)
    leaving = {partition: move.removing for partition, move in moves.items()}
    partitions = {
        partition: Placement(
            replicas=tuple(replica for replica in metadata.replicas if replica not in leaving.get(partition, ())),
            isr=metadata.isr,
            size=max((sizes.get((partition, replica), 0) for replica in metadata.replicas), default=0),
            bytes_per_second=growth.get((partition, metadata.leader), 0),
        )
        for topic in topics
        for metadata in topic.partitions.values()
        for partition in (TopicPartition(topic.name, metadata.partition),)
    }
    racks = {broker.node_id: broker.rack for broker in cluster.brokers if not broker.fenced}
    draining = await draining_brokers(admin)
    brokers = {
        node_id: _broker(directories.get(node_id), rack, assignable=node_id not in draining)
        for node_id, rack in racks.items()
    }
    for partition, move in moves.items():
        for node_id in brokers.keys() & move.adding if partition in partitions else ():
            missing = partitions[partition].size - sizes.get((partition, node_id), 0)
            brokers[node_id] = replace(brokers[node_id], room=brokers[node_id].room - missing)
    offline = frozenset(
        TopicPartition(topic.name, partition.partition)
        for topic in topics
        for partition in topic.partitions.values()
        if partition.leader < 0
    )
    unlisted = frozenset(partition.topic for partition, _ in sizes) - {topic.name for topic in topics}
    return ClusterSnapshot(
        partitions=partitions,
        racks=racks,
        moves=moves,
        offline=offline,
        brokers=brokers,
        draining=draining,
        unlisted_topics=unlisted,
    )


async def _measure(admin: Admin, seconds: float) -> tuple[Directories, Sizes]:
    """Return the log directories, and the bytes per second by which each replica has grown."""
    loop = asyncio.get_running_loop()
    began = loop.time()
    directories = await admin.describe_log_dirs()
    first = _sizes_in(directories)
    growth: Sizes = {}
    for until in sorted({min(IDLE_SECONDS, seconds), seconds}) if seconds else ():
        await asyncio.sleep(began + until - loop.time())
        elapsed = loop.time() - began
        directories = await admin.describe_log_dirs()
        grown = {replica: size - first.get(replica, size) for replica, size in _sizes_in(directories).items()}
        growth = {replica: round(size / elapsed) for replica, size in grown.items() if size > 0}
        if not growth:
            break
    return directories, growth


def _broker(
    directories: Sequence[LogDirDescription] | KafkaError | None, rack: str | None, *, assignable: bool
) -> Broker:
    if directories is None or isinstance(directories, KafkaError):
        # A user without Describe on the cluster still gets a plan, by counts. A broker that hangs gets no replica.
        is_silent = directories is None or directories.code is ErrorCode.NETWORK_EXCEPTION
        return Broker(rack=rack, assignable=assignable and not is_silent)
    online = [_load_of(directory) for directory in directories if directory.error is None]
    return broker_with(online, rack=rack, assignable=assignable)


def _load_of(directory: LogDirDescription) -> DirectoryLoad:
    sizes: dict[str, dict[int, int]] = {}
    for partition, replica in directory.replicas.items():
        sizes.setdefault(partition.topic, {})[partition.partition] = replica.size
    reserve_bytes = AUTOMATIC if directory.disk is None else directory.disk.reserve_bytes
    return DirectoryLoad(
        total_bytes=directory.total_bytes, usable_bytes=directory.usable_bytes, reserve_bytes=reserve_bytes, sizes=sizes
    )


async def moves_in_progress(admin: Admin) -> dict[TopicPartition, Reassignment]:
    """Return the moves in progress; none if the brokers are too old to have any."""
    try:
        return await admin.list_reassignments()
    except KafkaError as error:
        if error.code is ErrorCode.UNSUPPORTED_VERSION:
            return {}
        raise


async def replica_sizes(admin: Admin, partitions: Sequence[TopicPartition] | None = None) -> Sizes:
    """Return the size of each replica in bytes. Brokers that do not answer are left out."""
    return _sizes_in(await admin.describe_log_dirs(places=partitions))


def _sizes_in(described: Directories) -> Sizes:
    return {
        (partition, broker): replica.size
        for broker, directories in described.items()
        if not isinstance(directories, KafkaError)
        for directory in directories
        for partition, replica in directory.replicas.items()
        if not replica.future
    }


async def place_rows(admin: Admin, topics: Sequence[TopicMetadata]) -> list[PlacementRow]:
    """Return all partitions of the topics, each with its states."""
    moves = await moves_in_progress(admin)
    wanted = await min_isr(admin, [topic.name for topic in topics])
    unopened = await _offline_replicas(admin)
    rows = []
    for topic in topics:
        for metadata in sorted(topic.partitions.values(), key=lambda partition: partition.partition):
            key = TopicPartition(topic.name, metadata.partition)
            move = moves.get(key)
            found = {
                OFFLINE: metadata.leader < 0 or (key, metadata.leader) in unopened,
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


async def _offline_replicas(admin: Admin) -> set[tuple[TopicPartition, int]]:
    """Return the replicas whose brokers could not open their logs. The metadata does not show that."""
    described: Directories = {}
    with suppress(TimeoutError, KafkaError):
        async with asyncio.timeout(ANSWER_SECONDS):
            described = await admin.describe_log_dirs(places=())
    return {
        (partition, broker)
        for broker, directories in described.items()
        if not isinstance(directories, KafkaError)
        for directory in directories
        for partition in directory.offline_replicas
    }


async def min_isr(admin: Admin, topics: Sequence[str]) -> dict[str, int]:
    """Return min.insync.replicas of each topic."""
    resources = [ConfigResource("topic", name) for name in topics]
    configs = await admin.describe_configs(resources, names=["min.insync.replicas"]) if resources else {}
    return {
        resource.name: max((int(entry.value) for entry in entries if entry.value is not None), default=1)
        for resource, entries in configs.items()
        if not isinstance(entries, KafkaError)
    }
