"""The streams applications of a cluster, from their groups, their committed offsets and their status topics.

An application is recognized by the metadata of its offsets, or by its status topic. Persistent queries are left to
their servers. Deleted input that an application has not counted yet is a loss of its consumer group.
"""

import asyncio
from collections.abc import Mapping
from typing import Final

import msgspec
from msgspec.structs import replace

from ottla.client import AuthorizationError, KafkaError
from ottla.client._internal import ClusterSnapshot, Position
from ottla.model import TopicPartition
from ottla.model.counts import count_text
from ottla.monitoring.discovery import QUERY_GROUP
from ottla.monitoring.jobs import STALL_SECONDS, UNKNOWN_SECONDS, Drops, JobStatus, Stall
from ottla.monitoring.observers.cluster import ObservedCluster
from ottla.operations.applications.loss_counts import committed_losses, is_committed_by_task
from ottla.operations.applications.reports import FAILURE_KEY, Failure, InstanceReport, status_topic

READS_MAX: Final = 8
"""How many status topics are read at once. Each read has connections of its own."""
READING_SHARE: Final = 0.8
"""The part of the observer's time after which applications are reported without their status topics."""


async def observe(cluster: ObservedCluster) -> list[JobStatus]:
    """Return one job for each application. A status topic that cannot be read affects only its own."""
    topics = {topic.name for topic in cluster.snapshot.topics}
    names = [
        name
        for name, group in sorted(cluster.snapshot.groups.items())
        if not QUERY_GROUP.fullmatch(name)
        and (status_topic(name) in topics or any(map(is_committed_by_task, group.metadata.values())))
    ]
    reads = asyncio.Semaphore(READS_MAX)

    async def observe_one(name: str) -> JobStatus:
        if status_topic(name) not in topics:
            return status_of(name, cluster.snapshot, None, [], cluster.now_ms)
        try:
            async with asyncio.timeout(cluster.seconds * READING_SHARE), reads:
                return await _with_reports(cluster, name)
        except AuthorizationError:
            reason = f"the user may not read the topic {status_topic(name)}"
        except (KafkaError, OSError) as error:
            reason = f"the topic {status_topic(name)} cannot be read: {str(error) or 'its leader does not respond'}"
        job = status_of(name, cluster.snapshot, None, [], cluster.now_ms)
        return replace(job, warnings=(*job.warnings, f"its failures and stalls are not checked: {reason}"))

    return await asyncio.gather(*map(observe_one, names))


def status_of(
    name: str, snapshot: ClusterSnapshot, failure: Failure | None, reports: list[InstanceReport], now_ms: int
) -> JobStatus:
    """Return the status of an application. ``reports`` are those of the members of its group."""
    group = snapshot.groups[name]
    drops = None
    if (counts := committed_losses(group.metadata)) is not None:
        drops = Drops.at(counts.last_ms, now_ms, counts.by_reason, last=str(counts.last), first_ms=counts.first_ms)
    warnings = tuple(dict.fromkeys(warning for report in reports for warning in report.warnings))
    job = JobStatus(name=name, state="running", warnings=warnings, drops=drops)
    if failure is not None:
        return replace(job, state="failed", failure=failure.message)
    if group.members == 0:
        stall = _unattended_backlog(snapshot, group.offsets, now_ms)
        return replace(job, state="paused" if stall is None else "running", stall=stall)
    stalls = [Stall(report.stall, (now_ms - report.stalled_since_ms) / 1000) for report in reports if report.stall]
    return replace(job, stall=max(stalls, key=lambda stall: stall.seconds, default=None))


async def _with_reports(cluster: ObservedCluster, name: str) -> JobStatus:
    records = await cluster.latest_values(status_topic(name))
    reports = []
    if records.keys() - {FAILURE_KEY} and cluster.snapshot.groups[name].members:
        group = (await cluster.admin.describe_groups([name]))[name]
        members = () if isinstance(group, KafkaError) else group.members
        found = (_decode(records.get(member.member_id.encode()), InstanceReport) for member in members)
        reports = [report for report in found if report is not None]
    return status_of(name, cluster.snapshot, _decode(records.get(FAILURE_KEY), Failure), reports, cluster.now_ms)


def _unattended_backlog(snapshot: ClusterSnapshot, offsets: Mapping[TopicPartition, int], now_ms: int) -> Stall | None:
    """Return a stall if records wait for an application without instances. It is as old as the oldest of them."""
    inputs = {partition.topic for partition in offsets}
    backlog = 0
    ages_seconds = []
    unread_seconds = STALL_SECONDS  # Timestamps are looked up only at committed offsets.
    for partition, end in snapshot.end_offsets.items():
        if partition.topic not in inputs:
            continue
        # A partition that was empty until the application stopped has no committed offset.
        offset = offsets.get(partition, 0)
        waiting = end - max(offset, snapshot.start_offsets.get(partition, 0))
        position = Position(partition, offset)
        if waiting <= 0 or snapshot.timestamps.get(position, 0) is None:  # Only transaction markers follow.
            continue
        backlog += waiting
        if (timestamp := snapshot.timestamps.get(position)) is not None:
            ages_seconds.append((now_ms - timestamp) / 1000)
        elif partition in offsets:
            unread_seconds = UNKNOWN_SECONDS
    if not backlog:
        return None
    reason = f"no instance is running, and its inputs have a backlog of {count_text(backlog, 'offset')}"
    return Stall(reason, max(ages_seconds, default=unread_seconds))


def _decode[T](value: bytes | None, kind: type[T]) -> T | None:
    try:
        return msgspec.json.decode(value or b"", type=kind)
    except msgspec.DecodeError, UnicodeDecodeError:
        return None
