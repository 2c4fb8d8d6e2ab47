"""Which of a job's dropped records a user has acknowledged. No I/O.

The counts of a job only grow, until it is deleted or computed again. An acknowledgement is a copy of them. It covers no
later loss, not even a smaller one of a new job with the same name: that has a later time, or a higher offset.
"""

from collections import Counter
from collections.abc import Iterable, Mapping
from typing import Final

from msgspec.structs import replace

from ottla.monitoring.jobs import Drops, JobStatus
from ottla.operations.rows import JobName

type Acknowledgements = Mapping[JobName, Drops]

REPORT_DELAY_MS: Final = 15_000
"""Ottla 0.4.0 reports only the age of a loss, so its time varies with the delay of the report."""


def total_drops(jobs: Iterable[JobStatus]) -> dict[str, Drops]:
    """Return the drops of each job that has any, summed over its tasks or servers."""
    parts: dict[str, list[Drops]] = {}
    for job in jobs:
        if job.drops is not None and any(job.drops.by_reason.values()):
            parts.setdefault(job.name, []).append(job.drops)
    return {name: _sum(drops) for name, drops in parts.items()}


def unacknowledged(drops: Drops, acknowledged: Drops | None) -> Drops | None:
    """Return the drops that an acknowledgement does not cover, or None if it covers all."""
    if acknowledged is None:
        return drops
    is_later = (drops.last_ms or 0) > (acknowledged.last_ms or 0) or drops.end_offset > acknowledged.end_offset
    if not is_later and drops.count <= acknowledged.count:
        return None
    added = Counter(drops.by_reason) - Counter(acknowledged.by_reason)
    if drops.first_ms is None:
        is_same_job = Counter(drops.by_reason) >= Counter(acknowledged.by_reason)
    else:
        is_same_job = drops.first_ms <= (acknowledged.last_ms or 0)
    return replace(drops, by_reason=dict(added)) if added and is_same_job else drops


def acknowledgement_of(drops: Drops) -> Drops:
    """Return what to store. It has no text about a record, since its readers need no permission on the job."""
    last_ms = drops.last_ms
    if last_ms is not None and drops.is_time_estimated:
        last_ms += REPORT_DELAY_MS
    return Drops(by_reason=drops.by_reason, last_ms=last_ms, end_offset=drops.end_offset)


def with_time(job: JobStatus, now_ms: int) -> JobStatus:
    """Return a job of a report with the time of its last drop, which Ottla 0.4.0 leaves out."""
    drops = job.drops
    if drops is None or drops.last_ms is not None or drops.age_seconds is None:
        return job
    return replace(job, drops=replace(drops, last_ms=now_ms - int(drops.age_seconds * 1000), is_time_estimated=True))


def _sum(parts: list[Drops]) -> Drops:
    counts: Counter[str] = Counter()
    for part in parts:
        counts.update(part.by_reason)
    first_times = [part.first_ms for part in parts if part.first_ms is not None]
    return replace(
        max(parts, key=lambda part: part.last_ms or 0),
        by_reason=dict(+counts),
        first_ms=min(first_times, default=None),
        end_offset=sum(part.end_offset for part in parts),
    )
