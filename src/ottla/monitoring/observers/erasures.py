"""The unfinished erasures of each topic, as one job. It is stalled once a deadline has passed."""

from ottla.client import ErasureStatus
from ottla.monitoring.jobs import JobStatus, Stall
from ottla.monitoring.observers.cluster import ObservedCluster


async def observe(cluster: ObservedCluster) -> list[JobStatus]:
    """Return nothing for Apache Kafka, which has no erasures."""
    brokers = cluster.snapshot.brokers.keys() - cluster.snapshot.unresponsive
    latest: dict[str, ErasureStatus] = {}
    for status in await cluster.admin.describe_erasures(brokers=brokers):
        known = latest.get(status.topic)
        if status.deadline_ms is not None and (known is None or status.overdue_ms > known.overdue_ms):
            latest[status.topic] = status
    return [JobStatus(name=topic, state="running", stall=_stall(status)) for topic, status in latest.items()]


def _stall(status: ErasureStatus) -> Stall | None:
    if not status.overdue_ms:
        return None
    reason = f"its deadline has passed in partition {status.partition} on broker {status.broker}: {status.reason}"
    return Stall(reason, status.overdue_ms / 1000)
