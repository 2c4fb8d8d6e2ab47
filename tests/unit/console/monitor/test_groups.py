"""The rows of the group list."""

from ottla.client import PartitionMetadata, TopicMetadata, TopicPartition
from ottla.client._probe.groups import GroupSnapshot
from ottla.client._probe.probe import ClusterSnapshot
from ottla.console.monitor.groups import summarize_groups
from ottla.model import Uuid


def test_offline_and_deleted_partitions_and_a_failing_coordinator_hide_no_other_lag() -> None:
    partitions = {
        number: PartitionMetadata(partition=number, leader=leader, leader_epoch=0, replicas=(1,), isr=(1,), offline=())
        for number, leader in enumerate((1, -1))
    }
    online, offline, deleted = TopicPartition("half", 0), TopicPartition("half", 1), TopicPartition("deleted", 0)
    snapshot = ClusterSnapshot(
        brokers={},
        topics=(TopicMetadata(name="half", topic_id=Uuid(bytes(16)), internal=False, partitions=partitions),),
        end_offsets={online: 7},
        groups={
            "readers": GroupSnapshot(members=2, offsets=dict.fromkeys((online, offline, deleted), 4)),
            "failing": GroupSnapshot(members=None, offsets={}, has_error=True),
            "workers": GroupSnapshot(members=1, offsets={}, protocol_type="connect"),
        },
    )
    rows = summarize_groups(snapshot, {("readers", online): 2.5}).values()
    assert [(row.name, row.members, row.lag, row.unknown, row.rate) for row in rows] == [
        ("failing", 0, None, 0, 0),
        ("readers", 2, 3, 1, 2.5),
    ]
