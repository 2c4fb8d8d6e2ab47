"""Each backup of the cluster, as a job. `ottla backup create` stores its status with each restore point.

A process that was killed or hangs reports nothing, so a backup is stalled when its next restore point is overdue.
"""

from typing import Final

from ottla.model.backup_status import BackupStatus, decode_statuses
from ottla.model.internal_topics import BACKUPS
from ottla.monitoring.jobs import Drops, JobStatus, Stall
from ottla.monitoring.observers.cluster import ObservedCluster

HOUR_MS: Final = 3_600_000
SCHEDULE_MS_MIN: Final = 24 * HOUR_MS
"""Single runs are expected daily, or as rarely as the last two."""
SCHEDULE_SLACK_MS: Final = 2 * HOUR_MS
MISSED: Final = "deleted before they were backed up"


async def observe(cluster: ObservedCluster) -> list[JobStatus]:
    statuses = decode_statuses(await cluster.latest_values(BACKUPS))
    return [job_status(url, status, cluster.now_ms) for url, status in statuses.items()]


def job_status(url: str, status: BackupStatus, now_ms: int) -> JobStatus:
    age_ms = now_ms - status.moment_ms
    stall = None
    warnings: tuple[str, ...] = ()
    if status.interval_ms is None:
        # Only a warning: nothing says that single runs have a schedule.
        schedule_ms = max(status.moment_ms - (status.previous_ms or status.moment_ms), SCHEDULE_MS_MIN)
        if age_ms > schedule_ms + SCHEDULE_SLACK_MS:
            warning = (
                f"its newest restore point is {age_ms // HOUR_MS} hours old. Run `ottla backup create`, or "
                "`ottla backup forget` if it is no longer needed"
            )
            warnings = (warning,)
    elif age_ms > status.interval_ms:
        reason = "its next restore point is overdue: `ottla backup create --follow` has stopped or fallen behind"
        stall = Stall(reason, (age_ms - status.interval_ms) / 1000)
    if status.offline is not None:
        warnings += (f"its newest restore point lacks the recent records of offline partitions: {status.offline}",)
    drops = None
    if (missed := status.missed) is not None:
        drops = Drops.at(missed.last_ms, now_ms, {MISSED: missed.count}, last=missed.last, first_ms=missed.first_ms)
    if status.failure is not None:
        return JobStatus(name=url, state="failed", failure=status.failure, drops=drops)
    return JobStatus(name=url, state="running", stall=stall, warnings=warnings, drops=drops)
