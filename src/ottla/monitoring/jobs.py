"""The status of a job, such as the task of a connector or a persistent query. ``kinds`` lists the kinds of jobs.

A service or an observer states facts, and ``job_rules`` judges them. The metrics for the alerts are made of the same
facts.
"""

import re
from collections.abc import Iterable
from math import inf
from typing import Final, Literal, Self

from msgspec import Struct

from ottla.model.internal_topics import is_selected_by
from ottla.runtime.metrics import Exposition

STALL_SECONDS: Final = 60.0
"""By default, a job is stalled if it has been unable to work for so long."""
UNKNOWN_SECONDS: Final = inf
"""The age of records whose timestamps a check cannot read. They are reported whatever its threshold is."""
SQL_PROTOCOL_TYPE: Final = "ksql"
"""Of the group in which SQL servers are members while they have persistent queries."""

JobState = Literal["running", "starting", "paused", "failed"]


class Stall(Struct, frozen=True):
    """Why a job that has work makes no progress, and for how long."""

    reason: str
    seconds: float

    def has_lasted(self, seconds: float) -> bool:
        return self.seconds > 0 and self.seconds >= seconds


class Drops(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The records that a job has left out of its result, since it was created or computed again."""

    by_reason: dict[str, int]
    age_seconds: float | None = None
    """The time since the last one. Ottla 0.4.0 requires it in a report."""
    last: str | None = None
    """The position of the last one, and why it was dropped."""
    first_ms: int | None = None
    last_ms: int | None = None
    """It changes only with a new loss."""
    is_time_estimated: bool = False
    end_offset: int = 0
    """For records that were deleted at an unknown time, the sum over the partitions of the offset after them."""

    @classmethod
    def at(
        cls,
        last_ms: int,
        now_ms: int,
        by_reason: dict[str, int],
        *,
        last: str | None = None,
        first_ms: int | None = None,
    ) -> Self:
        """Return drops of which the last one happened at ``last_ms``, by a clock that may be ahead."""
        age_seconds = max(0, now_ms - last_ms) / 1000
        return cls(by_reason=by_reason, age_seconds=age_seconds, last=last, first_ms=first_ms, last_ms=last_ms)

    @property
    def count(self) -> int:
        return sum(self.by_reason.values())

    @property
    def reasons(self) -> str:
        """Such as ``late: 1, rejected: 2``."""
        return ", ".join(f"{reason}: {count:,}" for reason, count in sorted(self.by_reason.items()))


class JobStatus(Struct, frozen=True, kw_only=True):
    """A job, or its part in one task or on one server. A job that is idle is ``running``."""

    name: str
    task: int | None = None
    instance: str = ""
    """The worker or server, as ``HOST:PORT``."""
    state: JobState
    failure: str | None = None
    is_revoked: bool = False
    """True if the failure is a pause for a permission that the job's author has lost."""
    stall: Stall | None = None
    """Only a job that is running or starting can have one."""
    slowest: Stall | None = None
    """The record on which it has worked for the longest time, if others need not wait for that."""
    warnings: tuple[str, ...] = ()
    """Why it works only in part, or why its result may be wrong."""
    drops: Drops | None = None

    def all_warnings(self, stall_seconds: float) -> tuple[str, ...]:
        """Return the warnings, and the slowest record if it has taken ``stall_seconds``."""
        if self.slowest is not None and self.slowest.has_lasted(stall_seconds):
            return (*self.warnings, self.slowest.reason)
        return self.warnings


class RunningSink(Struct, frozen=True, kw_only=True):
    """A sink that is neither paused nor stopped. Its group does not show that, because it has no members."""

    group: str
    topics: tuple[str, ...]
    pattern: str = ""
    """Its ``topics.regex``, if it names no topics."""

    def reads(self, topic: str) -> bool:
        try:
            return topic in self.topics or is_selected_by(self.pattern, topic)
        except re.error:  # Java's workers accept other patterns. Here the sink's tasks fail.
            return False


class ServiceReport(Struct, frozen=True, kw_only=True):
    """The jobs of all instances of one Connect or SQL cluster. Later releases may add fields with defaults."""

    cluster_id: str | None
    """That of the Kafka cluster."""
    group: str | None
    """The group of the instances, if the service tells it."""
    jobs: list[JobStatus]
    not_ready: str | None = None
    omitted: list[str] = []
    """Each part of the service that the report does not cover, and why."""
    quota_warnings: list[str] = []
    """Why one user's load can slow the service for others, each with its remedy."""
    sinks: list[RunningSink] | None = None
    """None if the service does not tell them."""
    successor_topics: dict[str, str] = {}
    """By each topic that a recomputation has replaced, the one that has its results now."""


def add_job_metrics(exposition: Exposition, prefix: str, jobs: Iterable[tuple[JobStatus, str]]) -> None:
    """Add the metrics on which the alerts are based. Each job comes with its labels."""
    failed = exposition.gauge(f"{prefix}_failed", "1 if it has failed, and has not recovered yet.")
    stalled = exposition.gauge(f"{prefix}_stalled_seconds", "How long it has had work without making progress.")
    warnings = exposition.gauge(f"{prefix}_warnings", "Reasons why it works only in part, or its result may be wrong.")
    dropped = exposition.gauge(f"{prefix}_lost_records", "Records that it has left out of its result.")
    drop_age = exposition.gauge(f"{prefix}_last_drop_age_seconds", "Time since it has last dropped a record.")
    drop_time = exposition.gauge(f"{prefix}_last_drop_timestamp_seconds", "When it has last dropped a record.")
    for job, named in jobs:
        failed.add(job.state == "failed", named)
        stalled.add(0 if job.stall is None else job.stall.seconds, named)
        warnings.add(len(job.warnings), named)
        if job.slowest is not None:
            slowest = exposition.gauge(f"{prefix}_slowest_seconds", "How long it has worked on its oldest record.")
            slowest.add(job.slowest.seconds, named)
        if job.drops is None:
            continue
        dropped.add(job.drops.count, named)
        if job.drops.age_seconds is not None:
            drop_age.add(job.drops.age_seconds, named)
        if job.drops.last_ms is not None:
            drop_time.add(job.drops.last_ms / 1000, named)
