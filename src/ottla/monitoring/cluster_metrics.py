"""A snapshot of a cluster as metrics, with the names, labels and values of kafka_exporter.

The lag in seconds has the names and labels of kafka-lag-exporter.
"""

from collections.abc import Mapping
from typing import Final

from ottla.client._internal import ClusterSnapshot, Position, progress_group
from ottla.model import TopicPartition
from ottla.model.delays import is_delay_topic
from ottla.model.internal_topics import BACKUPS
from ottla.runtime.metrics import Exposition, labels, partition_labels
from ottla.runtime.slicing import time_sliced

UNCOMMITTED: Final = -1
BACKUP_TIMES: Final = TopicPartition(BACKUPS, 0)
"""The timestamp of its last record is the moment of the newest restore point."""


async def add_cluster_metrics(exposition: Exposition, snapshot: ClusterSnapshot, now_ms: int) -> None:
    """Add brokers, partitions and groups. A value that the snapshot lacks has no sample."""
    _add_brokers(exposition, snapshot)
    await _add_partitions(exposition, snapshot)
    if (backup_ms := snapshot.last_timestamps.get(BACKUP_TIMES)) is not None:
        age = exposition.gauge("ottla_backup_age_seconds", "Time since the newest restore point of a backup.")
        age.add(max(0, now_ms - backup_ms) / 1000)
    members = exposition.gauge("kafka_consumergroup_members", "Members of a group.")
    partition_counts = {topic.name: len(topic.partitions) for topic in snapshot.topics}
    progress_groups = {progress_group(name) for name, group in snapshot.groups.items() if group.type == "share"}
    async for name, group in time_sliced(sorted(snapshot.groups.items())):
        # Delayed records and dead letters are meant to wait, and have their own alerts.
        if not is_delay_topic(name) and name not in progress_groups:
            _add_lag_seconds(exposition, snapshot, name, group.offsets, now_ms)
        if group.type == "share":
            _add_share_group(exposition, snapshot, name)
            continue
        if group.members is not None:
            members.add(group.members, labels(consumergroup=name))
        for topic in sorted({partition.topic for partition in group.offsets} & partition_counts.keys()):
            partitions = [TopicPartition(topic, number) for number in range(partition_counts[topic])]
            _add_progress(exposition, snapshot, name, partitions)


def _add_brokers(exposition: Exposition, snapshot: ClusterSnapshot) -> None:
    exposition.gauge("kafka_brokers", "Brokers that the cluster lists.").add(len(snapshot.brokers))
    info = exposition.gauge("kafka_broker_info", "Always 1; the labels have the id and the address of a broker.")
    for node_id, broker in sorted(snapshot.brokers.items()):
        info.add(1, labels(id=node_id, address=f"{broker.host}:{broker.port}"))
    # A fenced broker is no longer listed, but it keeps its replicas.
    assigned = {node for topic in snapshot.topics for state in topic.partitions.values() for node in state.replicas}
    up = exposition.gauge("ottla_broker_up", "0 if a broker that is listed or has replicas does not respond.")
    for node_id in sorted(assigned | snapshot.brokers.keys()):
        up.add(node_id in snapshot.brokers and node_id not in snapshot.unresponsive, labels(id=node_id))


async def _add_partitions(exposition: Exposition, snapshot: ClusterSnapshot) -> None:
    gauge = exposition.gauge
    counts = gauge("kafka_topic_partitions", "Partitions of a topic.")
    ends = gauge("kafka_topic_partition_current_offset", "High watermark of a partition.")
    starts = gauge("kafka_topic_partition_oldest_offset", "First offset of a partition.")
    leaders = gauge("kafka_topic_partition_leader", "Leader of a partition; -1 if it has none.")
    preferred = gauge("kafka_topic_partition_leader_is_preferred", "1 if the leader is the preferred replica.")
    replicas = gauge("kafka_topic_partition_replicas", "Replicas of a partition.")
    in_sync = gauge("kafka_topic_partition_in_sync_replica", "In-sync replicas of a partition.")
    under_replicated = gauge("kafka_topic_partition_under_replicated_partition", "1 if a replica is not in sync.")
    async for topic in time_sliced(snapshot.topics):
        counts.add(len(topic.partitions), labels(topic=topic.name))
        for number, state in topic.partitions.items():
            named, partition = partition_labels(topic.name, number), TopicPartition(topic.name, number)
            leaders.add(state.leader, named)
            preferred.add(state.replicas[:1] == (state.leader,), named)
            replicas.add(len(state.replicas), named)
            in_sync.add(len(state.isr), named)
            under_replicated.add(len(state.isr) < len(state.replicas), named)
            if partition in snapshot.end_offsets:
                ends.add(snapshot.end_offsets[partition], named)
            if partition in snapshot.start_offsets:
                starts.add(snapshot.start_offsets[partition], named)


def _add_progress(
    exposition: Exposition, snapshot: ClusterSnapshot, group: str, partitions: list[TopicPartition]
) -> None:
    """Add the offsets and the lag of a group in all ``partitions`` of one topic."""
    gauge, committed = exposition.gauge, snapshot.groups[group].offsets
    offsets = gauge("kafka_consumergroup_current_offset", "Committed offset of a group; -1 if it has none.")
    lags = gauge("kafka_consumergroup_lag", "Offsets after the committed one; -1 if there is no committed offset.")
    of_topic = labels(consumergroup=group, topic=partitions[0].topic)
    offset_sum = lag_sum = 0
    for partition in partitions:
        named, offset = f'{of_topic},partition="{partition.partition}"', committed.get(partition, UNCOMMITTED)
        offsets.add(offset, named)
        if offset == UNCOMMITTED:
            lags.add(UNCOMMITTED, named)
            continue
        offset_sum += offset
        if partition in snapshot.end_offsets:
            lags.add(lag := max(0, snapshot.end_offsets[partition] - offset), named)
            lag_sum += lag
    gauge("kafka_consumergroup_current_offset_sum", "Sum of a group's offsets in a topic.").add(offset_sum, of_topic)
    gauge("kafka_consumergroup_lag_sum", "Sum of a group's lag in a topic.").add(lag_sum, of_topic)


def _add_share_group(exposition: Exposition, snapshot: ClusterSnapshot, name: str) -> None:
    gauge = exposition.gauge
    group = snapshot.groups[name]
    of_group = labels(group=name)
    if group.members is not None:
        gauge("ottla_share_group_members", "Members of a share group.").add(group.members, of_group)
    for metric, values in (
        (gauge("ottla_share_group_start_offset", "First offset that a share group has not finished."), group.offsets),
        (gauge("ottla_share_group_backlog", "Offsets that a share group has not finished."), snapshot.lags(name)),
        (gauge("ottla_share_group_in_flight", "Records that members of a share group hold."), group.in_flight),
    ):
        for partition, value in values.items():
            if value is not None:
                metric.add(value, f"{of_group},{partition_labels(*partition)}")


def _add_lag_seconds(
    exposition: Exposition, snapshot: ClusterSnapshot, group: str, offsets: Mapping[TopicPartition, int], now_ms: int
) -> None:
    lags = exposition.gauge("kafka_consumergroup_group_lag_seconds", "Age of the next record that a group will read.")
    of_group, known = labels(group=group), []
    for partition, offset in offsets.items():
        position = Position(partition, offset)
        if position in snapshot.timestamps or offset >= snapshot.end_offsets.get(partition, offset + 1):
            timestamp = snapshot.timestamps.get(position)
            known.append(0 if timestamp is None else max(0, now_ms - timestamp) / 1000)
            lags.add(known[-1], f"{of_group},{partition_labels(*partition)}")
    if known:
        largest = exposition.gauge("kafka_consumergroup_group_max_lag_seconds", "Largest lag of a group in seconds.")
        largest.add(max(known), of_group)
