"""The share groups whose dead letters wait. They are counted in their topics: a broker does not see a worker's."""

from collections.abc import Sequence
from typing import Final

from ottla.client import AuthorizationError, DeadLetterCount, KafkaError
from ottla.client._internal import GroupSnapshot
from ottla.monitoring.jobs import Drops, JobStatus
from ottla.monitoring.observers.cluster import ObservedCluster

KIND: Final = "dead-letters"
REASON: Final = "dead letters"


async def observe(cluster: ObservedCluster) -> list[JobStatus]:
    """Return only the groups that have any."""
    groups = {name: group for name, group in cluster.snapshot.groups.items() if group.type == "share"}
    jobs = []
    for name, counts in (await cluster.admin.count_dead_letters(groups)).items():
        if isinstance(counts, KafkaError) and not isinstance(counts, AuthorizationError):
            raise counts
        if isinstance(counts, KafkaError) or not counts:
            drops = _counted_by_broker(groups[name])
        else:
            drops = drops_of(counts, cluster.now_ms)
        if drops is not None:
            jobs.append(JobStatus(name=name, state="running", drops=drops))
    return jobs


def drops_of(counts: Sequence[DeadLetterCount], now_ms: int) -> Drops | None:
    """Return the waiting dead letters. Their number can fall, so a new one shows by its time or its offset."""
    waiting = [count for count in counts if count.waiting]
    if not waiting:
        return None
    total = sum(count.waiting for count in waiting)
    where = f"see {', '.join(count.topic for count in waiting)}"
    if not all(count.is_exact for count in waiting):
        end_offset = sum(count.end_offset for count in counts)
        return Drops(by_reason={REASON: total}, last=f"at most so many wait; {where}", end_offset=end_offset)
    first_ms = min(count.first_timestamp or 0 for count in waiting)
    last_ms = max(count.last_timestamp or 0 for count in waiting)
    return Drops.at(last_ms, now_ms, {REASON: total}, last=where, first_ms=first_ms)


def _counted_by_broker(group: GroupSnapshot) -> Drops | None:
    """Return all that the broker has ever written, for a dead-letter topic that this user cannot find."""
    total = sum(losses.dead_letters for losses in group.losses.values())
    return Drops(by_reason={REASON: total}) if total else None
