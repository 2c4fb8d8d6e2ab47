"""Delay topics: records that are overdue because nothing moves them, and records that their target refuses."""

from contextlib import aclosing
from typing import Final

from ottla.client import AuthorizationError, Consumer, ConsumerRecord
from ottla.client._internal import ClusterSnapshot
from ottla.model import TopicPartition
from ottla.model.counts import count_text
from ottla.model.delays import (
    REFUSED_PARTITION,
    is_delay_topic,
    is_retry_topic,
    retry_topic,
    target_of,
    unwrap_delay,
    waiting_offsets,
)
from ottla.monitoring.jobs import STALL_SECONDS, JobStatus, Stall
from ottla.monitoring.loss_topic import connection_options
from ottla.monitoring.observers.cluster import ObservedCluster

SAMPLE_RECORDS: Final = 100
"""Of each level. Its first records are also about the first that are due."""
SAMPLE_BYTES: Final = 16 * 1024


async def observe(cluster: ObservedCluster) -> list[JobStatus]:
    """Return a job for each delay topic, with the name of its target."""
    snapshot = cluster.snapshot
    names = [topic.name for topic in snapshot.topics]
    waiting: dict[str, dict[TopicPartition, range]] = {}
    for name in filter(is_delay_topic, names):
        committed = snapshot.groups[name].offsets if name in snapshot.groups else {}
        waiting[name] = waiting_offsets(name, committed, snapshot.start_offsets, snapshot.end_offsets)
    jobs = []
    for name, levels in waiting.items():
        target = target_of(name, names)
        if not _has_movers(snapshot, name):
            levels.update(_unread_retries(snapshot, target))
        records = await _first_records(cluster, levels) if levels else []
        jobs.append(_status(cluster, name, target, levels, records))
    return jobs


def _status(
    cluster: ObservedCluster,
    name: str,
    target: str,
    levels: dict[TopicPartition, range],
    records: list[ConsumerRecord] | None,
) -> JobStatus:
    has_movers = _has_movers(cluster.snapshot, name)
    if refused := levels.get(TopicPartition(name, REFUSED_PARTITION)):
        errors = (unwrap_delay(record.headers)[0].error for record in records or ())
        reason = next(filter(None, errors), f"the reason is in the headers of {name}-{REFUSED_PARTITION}")
        failure = f"the topic refuses {count_text(len(refused), 'delayed record')}: {reason}"
        return JobStatus(name=target, state="failed", failure=failure)
    if records is None:
        warning = f"its due times are not checked: the user may not read the topic {name}"
        return JobStatus(name=target, state="running" if has_movers else "paused", warnings=(warning,))
    due_times = [unwrap_delay(record.headers)[0].due_at(record.timestamp) for record in records]
    seconds = (cluster.now_ms - min(due_times, default=cluster.now_ms)) / 1000
    if seconds <= 0:
        return JobStatus(name=target, state="running" if has_movers else "paused")
    if has_movers:
        obstacles = f"a partition that cannot be written, or an open transaction in {name}"
        cause = f"delayed records are overdue, although workers run; they also wait for {obstacles}"
        return JobStatus(name=target, state="running", stall=Stall(cause, seconds))
    if (group := _active_owner(cluster.snapshot, target)) is not None:
        cause = f"stored retries or redriven jobs are due, but no member of the share group {group} reads them"
        return JobStatus(name=target, state="running", stall=Stall(cause, seconds))
    cause = "delayed records are overdue, because no Ottla worker delivers them"
    if _is_consumed(cluster.snapshot, target):
        return JobStatus(name=target, state="running", stall=Stall(cause, seconds))
    # Like the backlog of a group without members, this may be intended.
    is_notable = seconds >= STALL_SECONDS and not is_retry_topic(target)
    warnings = (f"{cause}; `ottla topic deliver {target}` does",) if is_notable else ()
    return JobStatus(name=target, state="paused", warnings=warnings)


def _has_movers(snapshot: ClusterSnapshot, name: str) -> bool:
    """The movers of a group's retries are also the only readers of its retry topic."""
    return name in snapshot.groups and snapshot.groups[name].members != 0


def _active_owner(snapshot: ClusterSnapshot, topic: str) -> str | None:
    """Return the share group whose retry topic this is, if it has members. They need no offset in that topic."""
    if not is_retry_topic(topic):
        return None
    for name, group in snapshot.groups.items():
        queues = {partition.topic for partition in group.backlog}
        if group.members and any(retry_topic(name, queue) == topic for queue in queues):
            return name
    return None


def _unread_retries(snapshot: ClusterSnapshot, topic: str) -> dict[TopicPartition, range]:
    """Return the offsets that were moved to the retry topic of an active group, and that it has not finished."""
    name = _active_owner(snapshot, topic)
    partition = TopicPartition(topic, 0)
    if name is None or not snapshot.groups[name].backlog.get(partition):
        return {}
    start = max(snapshot.groups[name].offsets.get(partition, 0), snapshot.start_offsets.get(partition, 0))
    offsets = range(start, snapshot.end_offsets.get(partition, 0))
    return {partition: offsets} if offsets else {}


def _is_consumed(snapshot: ClusterSnapshot, topic: str) -> bool:
    active = (group for group in snapshot.groups.values() if group.members)
    return any(partition.topic == topic for group in active for partition in (*group.offsets, *group.backlog))


async def _first_records(cluster: ObservedCluster, levels: dict[TopicPartition, range]) -> list[ConsumerRecord] | None:
    """Return the first records of each level, or None if the user may not read them."""
    ranges = {level: offsets[:SAMPLE_RECORDS] for level, offsets in levels.items()}
    records: list[ConsumerRecord] = []
    consumer: Consumer[bytes, bytes] = Consumer(
        **connection_options(cluster.clients), max_partition_fetch_bytes=SAMPLE_BYTES, prefetch_bytes=SAMPLE_BYTES
    )
    try:
        async with consumer, aclosing(consumer.read_ranges(ranges, skip_deleted=True)) as batches:
            async for batch in batches:
                records += batch
                consumer.pause(TopicPartition(batch.topic, batch.partition))
    except AuthorizationError:
        return None
    return records
