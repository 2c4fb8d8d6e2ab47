"""Share groups: queues that make no progress, and records that were given up or deleted.

Only Ottla's brokers tell for how long a queue has stalled, and what it has given up. With any broker, a check sees the
records that were deleted while the group was behind.
"""

import asyncio
from collections.abc import Mapping
from typing import Final

from ottla.client._internal import ClusterSnapshot, GroupSnapshot, Position, read_held_retries
from ottla.model import TopicPartition
from ottla.model.counts import count_text
from ottla.model.delays import Retry, is_retry_topic
from ottla.monitoring.jobs import UNKNOWN_SECONDS, Drops, JobStatus, Stall
from ottla.monitoring.observers.cluster import ObservedCluster
from ottla.monitoring.observers.deleted_offsets import REASON, Gaps, current_gaps, known_gaps, log_name
from ottla.wire.share_losses import NO_LOSSES, ShareLosses

KIND: Final = "share-group"
DESCRIBED_SECONDS: Final = 10.0
"""`group describe` mentions a shorter wait than the health check does."""
DESCRIBED_JOBS_MAX: Final = 10
UNCOUNTED_TRIES_MIN: Final = 5
"""A stored retry with this many failures that were no attempts keeps failing. Its age counts from its submission."""

Retries = Mapping[TopicPartition, Retry]
"""The header of the record with the oldest lock in each retry topic."""


async def observe(cluster: ObservedCluster) -> list[JobStatus]:
    """Return all share groups. One without members is paused, and its slowest job is the oldest that waits."""
    snapshot = cluster.snapshot
    groups = {name: group for name, group in snapshot.groups.items() if group.type == "share"}
    inactive = [name for name, group in groups.items() if group.members == 0]
    gaps = await known_gaps(cluster, KIND, groups, to_store=inactive)
    headers = await asyncio.gather(*(read_held_retries(cluster.admin, group) for group in groups.values()))
    retries = dict(zip(groups, headers, strict=True))
    unattended = {name: wait_without_members(snapshot, name, cluster.now_ms) for name in inactive}
    return [
        JobStatus(
            name=name,
            state="paused" if group.members == 0 else "running",
            stall=stall_of(group, retries[name], cluster.now_ms) if group.members else None,
            slowest=unattended.get(name) or next(iter(held_jobs(group, retries[name], cluster.now_ms)), None),
            warnings=tuple(sorted(set(group.dead_letter_errors.values()))),
            drops=drops_of(snapshot, name, gaps[name], cluster.now_ms),
        )
        for name, group in groups.items()
    ]


def describe_troubles(
    name: str, group: GroupSnapshot, log_starts: Mapping[TopicPartition, int], retries: Retries, now_ms: int
) -> list[str]:
    """Return what `group describe` says about a group's stall and its losses, even the acknowledged ones."""
    troubles = sorted(set(group.dead_letter_errors.values()))
    stall = stall_of(group, retries, now_ms)
    held = held_jobs(group, retries, now_ms)
    if stall is not None and stall.has_lasted(DESCRIBED_SECONDS):
        troubles.append(f"no progress for {stall.seconds:,.0f} s: {stall.reason}")
    troubles += [job.reason for job in held[:DESCRIBED_JOBS_MAX] if job.has_lasted(DESCRIBED_SECONDS)]
    snapshot = ClusterSnapshot(brokers={}, topics=(), start_offsets=dict(log_starts), groups={name: group})
    if (drops := drops_of(snapshot, name, current_gaps(snapshot, name), now_ms=0)) is not None:
        dropped = f"it has dropped {count_text(drops.count, 'record')} ({drops.reasons})"
        troubles.append(f"{dropped}: {drops.last}" if drops.last else dropped)
    return troubles


def stall_of(group: GroupSnapshot, retries: Retries, now_ms: int) -> Stall | None:
    """Return the stall of the longest blocked partition, or else that of the whole group and its slowest job."""
    waits = group.waits
    if blocked := [partition for partition, wait in waits.items() if wait.is_blocked]:
        partition = max(blocked, key=lambda partition: waits[partition].waited_ms)
        cause = group.dead_letter_errors.get(partition) or (
            f"{partition} has share.partition.max.record.locks records locked, and its members complete none"
        )
        return Stall(cause, waits[partition].waited_ms / 1000)
    # While a member is busy with a job of one partition, the records of its others wait without a lock.
    if any(wait.is_within_lock_duration for wait in waits.values()):
        return None
    waited_ms = _unexplained_wait_ms(group, retries, now_ms)
    if waited_ms is None:
        return None
    cause = next(iter(group.dead_letter_errors.values()), "its members complete no record, although records wait")
    if held := held_jobs(group, retries, now_ms):
        cause += f"; they hold {count_text(sum(group.in_flight.values()), 'record')}, and {held[0].reason}"
    # Members take turns between their partitions, so one of them may wait for long while the group works.
    return Stall(cause, min([waited_ms, *group.completion_ages_ms.values()]) / 1000)


def held_jobs(group: GroupSnapshot, retries: Retries, now_ms: int) -> list[Stall]:
    """Return the job with the oldest lock of each partition, the slowest first."""
    held = []
    for partition, wait in sorted(group.waits.items()):
        if not wait.held_ms:
            continue
        held_ms = wait.held_ms
        job = f"offset {wait.held_offset} of {partition}"
        state = f"has been locked for {held_ms // 1000:,} s, as a job that is long, hangs or keeps failing"
        if (retry := retries.get(partition)) is not None:
            job = f"offset {retry.offset} of {TopicPartition(retry.topic, retry.partition)}"
            if _keeps_failing(retry):
                # Each handover gives such a job a new lock, whose age would hide it again.
                held_ms = max(held_ms, now_ms - retry.timestamp)
                state = f"keeps failing, and is still retried after {retry.tries:,} tries"
        reason = f"{job} {state} ({_print_command(partition, wait.held_offset)} prints it)"
        held.append(Stall(reason, held_ms / 1000))
    return sorted(held, key=lambda stall: stall.seconds, reverse=True)


def given_up_text(losses: Mapping[TopicPartition, ShareLosses]) -> str | None:
    """Name the latest records that were given up without a dead letter, in the partition of the last one first."""
    named = [partition for partition, own in losses.items() if own.offsets]
    if not named:
        return None
    named.sort(key=lambda partition: losses[partition].given_up_ms, reverse=True)
    *_, last = losses[named[0]].offsets
    text = f"offset {last} of {named[0]} was given up ({_print_command(named[0], last)} prints it)"
    earlier = {partition: losses[partition].offsets for partition in named}
    earlier[named[0]] = earlier[named[0]][:-1]
    places = [f"{', '.join(map(str, offsets))} of {partition}" for partition, offsets in earlier.items() if offsets]
    return f"{text}, and before it {'; '.join(places)}" if places else text


def drops_of(snapshot: ClusterSnapshot, name: str, gaps: Gaps, now_ms: int) -> Drops | None:
    """Return what a group has lost. ``gaps`` are the deleted offsets that checks have seen."""
    group = snapshot.groups[name]
    deleted = end_offset = 0
    for partition in group.backlog:
        stored = group.losses.get(partition, NO_LOSSES)
        seen = gaps.get(log_name(snapshot, partition), []) if gaps else []
        # The broker counts a gap at the next fetch, and more exactly: it knows which of its records were complete.
        uncounted = [(max(first, stored.deleted_until), end) for first, end in seen if end > stored.deleted_until]
        deleted += stored.deleted + sum(end - first for first, end in uncounted)
        end_offset += uncounted[-1][1] if uncounted else stored.deleted_until
    losses = group.losses.values()
    counts = {
        "rejected": sum(own.rejected for own in losses),
        "delivery limit reached": sum(own.exhausted for own in losses),
        REASON: deleted,
    }
    by_reason = {reason: count for reason, count in counts.items() if count}
    if not by_reason:
        return None
    # The time of a deletion is not known, so it must not be taken for that of the last record that was given up.
    last_ms = max((own.given_up_ms for own in losses), default=0) or None
    age_seconds = None if last_ms is None or deleted else max(0, now_ms - last_ms) / 1000
    last = given_up_text(group.losses) or _deleted_text(group.losses)
    return Drops(by_reason=by_reason, age_seconds=age_seconds, last=last, last_ms=last_ms, end_offset=end_offset)


def wait_without_members(snapshot: ClusterSnapshot, name: str, now_ms: int) -> Stall | None:
    """Return the age of the oldest job. Brokers time only the waits of groups that have members."""
    group = snapshot.groups[name]
    # Without Read on a topic there are no timestamps, and its backlog must be reported all the same.
    unknown_ms = now_ms - 1000 * UNKNOWN_SECONDS
    jobs = []
    for partition, offset in group.offsets.items():
        # A stored retry may not be due.
        if not group.backlog.get(partition) or partition not in snapshot.end_offsets or is_retry_topic(partition.topic):
            continue
        timestamp = snapshot.timestamps.get(Position(partition, offset), unknown_ms)
        if timestamp is not None:  # Otherwise only transaction markers follow.
            jobs.append((timestamp, partition, max(offset, snapshot.start_offsets.get(partition, 0))))
    if not jobs:
        return None
    timestamp, partition, offset = min(jobs)
    reason = f"it has no members, although jobs wait from offset {offset} of {partition} on"
    return Stall(reason, max(0, now_ms - timestamp) / 1000)


def _unexplained_wait_ms(group: GroupSnapshot, retries: Retries, now_ms: int) -> int | None:
    """Return the longest wait that one long job does not explain, or None if the group has no other job."""
    waits_ms = []
    lock_ages_ms = []
    for partition, wait in group.waits.items():
        retry = retries.get(partition)
        if retry is not None and _keeps_failing(retry):
            # A handover has restarted the broker's clocks. Any other job in a retry topic has been tried too.
            age_ms = max(wait.held_ms, now_ms - retry.timestamp)
            has_others = (group.backlog.get(partition) or 0) > 1
            lock_ages_ms += [age_ms, age_ms] if has_others else [age_ms]
        elif wait.is_working:
            lock_ages_ms += [wait.held_ms, wait.second_held_ms]
        else:
            waits_ms.append(wait.waited_ms)
    # During an outage the workers may hold the whole backlog, so every lock but the oldest counts as a wait.
    waits_ms += sorted(filter(None, lock_ages_ms))[:-1]
    return max(waits_ms, default=None)


def _keeps_failing(retry: Retry) -> bool:
    return retry.tries - retry.attempts - retry.crashes >= UNCOUNTED_TRIES_MIN


def _deleted_text(losses: Mapping[TopicPartition, ShareLosses]) -> str | None:
    places = [f"{own.deleted_until} of {partition}" for partition, own in losses.items() if own.deleted]
    return f"the deleted records were before offset {', '.join(places)}" if places else None


def _print_command(partition: TopicPartition, offset: int) -> str:
    """Return a command that also prints the headers, in which a stored retry names its original."""
    return f"`ottla consume {partition.topic} -p {partition.partition} -o {offset}:{offset + 1} -f json`"
