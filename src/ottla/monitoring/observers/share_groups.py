"""Share groups: queues that make no progress, and records that were given up or deleted.

Only Ottla's brokers tell for how long a queue has stalled, and what it has given up. With any broker, a check sees the
records that were deleted while the group was behind.
"""

from typing import Final

from ottla.client._internal import ClusterSnapshot, GroupSnapshot
from ottla.monitoring.jobs import Drops, JobStatus, Stall
from ottla.monitoring.observers.cluster import ObservedCluster
from ottla.monitoring.observers.deleted_offsets import REASON, Gaps, known_gaps, log_name
from ottla.wire.share_losses import NO_LOSSES

KIND: Final = "share-group"


async def observe(cluster: ObservedCluster) -> list[JobStatus]:
    """Return all share groups. One without members is paused."""
    snapshot = cluster.snapshot
    groups = {name: group for name, group in snapshot.groups.items() if group.type == "share"}
    inactive = [name for name, group in groups.items() if group.members == 0]
    gaps = await known_gaps(cluster, KIND, groups, to_store=inactive)
    return [
        JobStatus(
            name=name,
            state="paused" if group.members == 0 else "running",
            stall=stall_of(group) if group.members else None,
            warnings=tuple(sorted(set(group.dead_letter_errors.values()))),
            drops=drops_of(snapshot, name, gaps[name], cluster.now_ms),
        )
        for name, group in groups.items()
    ]


def stall_of(group: GroupSnapshot) -> Stall | None:
    """Return the stall of the longest blocked partition, or else that of the whole group."""
    if not group.waits:
        return None
    blocked = {partition: wait for partition, wait in group.waits.items() if wait.is_blocked}
    if not blocked:
        # Members take turns between their partitions, so one of them may wait for long while the group works.
        seconds = min(wait.waited_ms for wait in group.waits.values()) / 1000
        cause = next(iter(group.dead_letter_errors.values()), "its members complete no record, although records wait")
        return Stall(cause, seconds)
    partition = max(blocked, key=lambda partition: blocked[partition].waited_ms)
    cause = group.dead_letter_errors.get(partition) or (
        f"offset {group.offsets.get(partition)} of {partition} is not complete, and no record more than "
        "share.partition.max.record.locks after it is delivered"
    )
    return Stall(cause, blocked[partition].waited_ms / 1000)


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
    return Drops(by_reason=by_reason, age_seconds=age_seconds, last_ms=last_ms, end_offset=end_offset)
