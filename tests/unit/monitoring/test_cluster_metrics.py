"""The metrics of a cluster with an outage."""

from harness.processes import free_port
from harness.prometheus import Samples
from ottla.client import BrokerAddress, PartitionMetadata, TopicMetadata, TopicPartition
from ottla.client._probe.groups import GroupSnapshot
from ottla.client._probe.probe import ClusterSnapshot
from ottla.client._probe.timestamps import Position
from ottla.model import Uuid
from ottla.monitoring.cluster_metrics import add_cluster_metrics
from ottla.monitoring.platform import PlatformMetrics
from ottla.runtime.metrics import Exposition, merge
from ottla.services.metrics import Neighbours

PARTITIONS = [TopicPartition("t", number) for number in range(3)]


def state(number: int, leader: int, replicas: tuple[int, ...], isr: tuple[int, ...]) -> PartitionMetadata:
    return PartitionMetadata(partition=number, leader=leader, leader_epoch=0, replicas=replicas, isr=isr, offline=())


async def test_what_is_unknown_has_no_sample() -> None:
    """Broker 2 does not respond, and broker 3 is fenced."""
    states = {0: state(0, 1, (3, 1), (1,)), 1: state(1, 2, (2,), (2,)), 2: state(2, -1, (3,), ())}
    offsets = {PARTITIONS[0]: 4, PARTITIONS[1]: 5, TopicPartition("deleted", 0): 1}
    snapshot = ClusterSnapshot(
        brokers={node_id: BrokerAddress(node_id=node_id, host="kafka", port=9092) for node_id in (1, 2)},
        topics=(TopicMetadata(name="t", topic_id=Uuid.ZERO, internal=False, partitions=states),),
        unresponsive={2},
        end_offsets={PARTITIONS[0]: 10},
        groups={"g": GroupSnapshot(members=None, offsets=offsets)},
        timestamps={Position(PARTITIONS[0], 4): 7_500},
    )
    exposition = Exposition()
    await add_cluster_metrics(exposition, snapshot, now_ms=10_000)
    samples = Samples(exposition.text())
    expected = {
        "ottla_broker_up": [1, 0, 0],
        "kafka_topic_partition_leader": [1, 2, -1],
        "kafka_topic_partition_leader_is_preferred": [0, 1, 0],
        "kafka_topic_partition_under_replicated_partition": [1, 0, 1],
        "kafka_topic_partition_current_offset": [10],
        "kafka_consumergroup_members": [],
        "kafka_consumergroup_current_offset": [4, 5, -1],
        "kafka_consumergroup_lag": [6, -1],
        "kafka_consumergroup_lag_sum": [6],
        "kafka_consumergroup_group_lag_seconds": [2.5],
    }
    assert {name: samples.values(name) for name in expected} == expected


async def test_a_scrape_succeeds_while_everything_is_down() -> None:
    node_url = f"http://127.0.0.1:{free_port()}/metrics"
    metrics = PlatformMetrics({"bootstrap.servers": f"127.0.0.1:{free_port()}"}, Neighbours(node_urls=(node_url,)))
    samples = Samples(merge(await metrics.scrape_all()))
    metrics.close()
    assert (samples.values("ottla_cluster_up"), samples.values("ottla_node_up", url=node_url)) == ([0], [0])


async def test_a_share_group_has_its_own_metrics_and_none_for_unknown_values() -> None:
    """Partition 1 is empty, and the coordinator knows the backlog of partition 0 only."""
    group = GroupSnapshot(
        type="share",
        members=2,
        offsets={PARTITIONS[0]: 4},
        backlog=dict(zip(PARTITIONS, (3, None, None), strict=True)),
        in_flight={PARTITIONS[0]: 1},
    )
    snapshot = ClusterSnapshot(
        brokers={},
        topics=(),
        start_offsets=dict.fromkeys(PARTITIONS, 0),
        end_offsets=dict(zip(PARTITIONS, (10, 0, 5), strict=True)),
        groups={"g": group},
        timestamps={Position(PARTITIONS[0], 4): 7_500},
    )
    exposition = Exposition()
    await add_cluster_metrics(exposition, snapshot, now_ms=10_000)
    samples = Samples(exposition.text())
    expected = {
        "ottla_share_group_members": [2],
        "ottla_share_group_start_offset": [4],
        "ottla_share_group_backlog": [3, 0],
        "ottla_share_group_in_flight": [1],
        "kafka_consumergroup_members": [],
        "kafka_consumergroup_group_max_lag_seconds": [2.5],
    }
    assert {name: samples.values(name) for name in expected} == expected


async def test_dead_letters_that_wait_are_no_lag_but_those_of_an_ordinary_consumer_are() -> None:
    behind = GroupSnapshot(members=0, offsets={PARTITIONS[0]: 4})
    queue = GroupSnapshot(type="share", members=0, offsets={})
    snapshot = ClusterSnapshot(
        brokers={},
        topics=(),
        groups={"workers": queue, "workers.dead-letters": behind, "audit.dead-letters": behind},
        timestamps={Position(PARTITIONS[0], 4): 7_500},
    )
    exposition = Exposition()
    await add_cluster_metrics(exposition, snapshot, now_ms=10_000)
    samples = Samples(exposition.text())
    assert samples.values("kafka_consumergroup_group_max_lag_seconds", group="workers.dead-letters") == []
    assert samples.values("kafka_consumergroup_group_max_lag_seconds", group="audit.dead-letters") == [2.5]
