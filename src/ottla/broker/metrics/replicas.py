"""The metrics of a broker's replicas, and of the traffic of their topics."""

from collections.abc import Iterable
from typing import Final

from msgspec.structs import astuple

from ottla.broker.metrics.counters import BrokerCounters, TopicTraffic
from ottla.broker.replicas.hosted_partitions import Partitions
from ottla.runtime.metrics import Exposition, labels, partition_labels
from ottla.runtime.slicing import time_sliced

TRAFFIC: Final = {
    "records_in": ("messagesin", "Records that producers have appended."),
    "bytes_in": ("bytesin", "Bytes that producers have appended."),
    "bytes_out": ("bytesout", "Bytes of records sent to consumers."),
    "replication_bytes_out": ("replicationbytesout", "Bytes of records sent to followers."),
    "produces": ("totalproducerequests", "Partitions in produce requests."),
    "failed_produces": ("failedproducerequests", "Partitions in produce requests whose records were rejected."),
    "fetches": ("totalfetchrequests", "Partitions in fetch responses."),
    "failed_fetches": ("failedfetchrequests", "Partitions in fetch responses with an error."),
}
"""The name and the description of the metric for each field of ``TopicTraffic``."""


async def add_replica_metrics(exposition: Exposition, partitions: Partitions) -> Iterable[str]:
    """Add the state of the replicas, and return their topics. Only the leader reports a partition's ISR."""
    gauge = exposition.gauge
    replicas = gauge("kafka_cluster_partition_replicascount", "Replicas of a partition.")
    in_sync = gauge("kafka_cluster_partition_insyncreplicascount", "In-sync replicas of a partition.")
    under_min = gauge("kafka_cluster_partition_underminisr", "1 if the ISR is smaller than min.insync.replicas.")
    at_min = gauge("kafka_cluster_partition_atminisr", "1 if the ISR is as large as min.insync.replicas.")
    unstable = gauge("kafka_cluster_partition_laststableoffsetlag", "Offsets that open transactions hold back.")
    topics: dict[str, None] = {}
    leaders = under_replicated = under_min_isr = reassigning = 0
    async for partition in partitions.in_turns():
        topics[partition.topic_partition.topic] = None
        state = partitions.image.partition(*partition.topic_partition)
        if state is None or not partition.is_leader:
            continue
        named, isr = partition_labels(*partition.topic_partition), len(state.isr)
        minimum = min(partition.log.config.min_insync_replicas, len(state.replicas))
        replicas.add(len(state.replicas), named)
        in_sync.add(isr, named)
        under_min.add(isr < minimum, named)
        at_min.add(isr == minimum, named)
        unstable.add(partition.high_watermark - partition.last_stable_offset, named)
        leaders += 1
        under_replicated += isr < len(state.replicas) - len(state.adding_replicas)
        under_min_isr += isr < minimum
        reassigning += bool(state.adding_replicas or state.removing_replicas)
    for name, value, description in (
        ("partitioncount", len(partitions), "Replicas on this broker."),
        ("leadercount", leaders, "Partitions that this broker leads."),
        ("underreplicatedpartitions", under_replicated, "Led partitions with a replica that is not in sync."),
        ("underminisrpartitioncount", under_min_isr, "Led partitions that reject writes with acks=all."),
        ("reassigningpartitions", reassigning, "Led partitions that are being reassigned."),
    ):
        gauge(f"kafka_server_replicamanager_{name}", description).add(value)
    return topics


async def add_traffic_metrics(exposition: Exposition, counters: BrokerCounters, topics: Iterable[str]) -> None:
    """Add the counters. Idle ``topics`` get zeros, without which ``rate`` would miss their first records."""
    counter = exposition.counter
    counter("kafka_server_replicamanager_isrshrinks_total", "Times that an ISR has shrunk.").add(counters.isr_shrinks)
    counter("kafka_server_replicamanager_isrexpands_total", "Times that an ISR has grown.").add(counters.isr_expands)
    elections = counter("kafka_controller_controllerstats_uncleanleaderelections_total", "Unclean elections won.")
    elections.add(counters.unclean_elections)
    conflicts = counter("ottla_append_conflicts_total", "Batches rejected because an expected offset did not match.")
    for topic, count in counters.conflicts.items():
        conflicts.add(count, labels(topic=topic))
    described = (TRAFFIC[field] for field in TopicTraffic.__struct_fields__)
    families = [counter(f"kafka_server_brokertopicmetrics_{name}_total", text) for name, text in described]
    async for topic, traffic in time_sliced((dict.fromkeys(topics, TopicTraffic()) | counters.topics).items()):
        named = labels(topic=topic)
        for family, value in zip(families, astuple(traffic), strict=True):
            family.add(value, named)
