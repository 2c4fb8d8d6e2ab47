"""The status of every task, for health checks and metrics. The status topic tells it for the other workers."""

import time
from collections.abc import Container
from typing import Final

from msgspec.structs import replace

from ottla.connect.api.connector_settings import TOPICS, TOPICS_REGEX
from ottla.connect.config.connector_config import kind_of
from ottla.connect.rest.herder import Herder
from ottla.connect.runtime.status_store import TaskHealth
from ottla.connect.runtime.stored_json import TaskId
from ottla.connect.tasks.offsets import sink_group
from ottla.monitoring.acknowledgements import total_drops
from ottla.monitoring.jobs import Drops, JobStatus, RunningSink, Stall
from ottla.settings.values import parse_list

SETTLED_MS: Final = 30_000
"""A task that restarts with backoff is running at times. It has recovered when it commits, or has run for so long."""


class TaskHealthView:
    """The tasks of all workers, as one worker knows them."""

    def __init__(self, connect: Herder) -> None:
        self._connect = connect
        self._unassigned_since: dict[TaskId, int] = {}
        """When this worker first noticed that a task is not running."""

    def jobs(self) -> list[JobStatus]:
        configs, now_ms = self._connect.configs, time.time_ns() // 1_000_000
        tasks = [task for name in configs.connectors for task in configs.tasks(name)]
        jobs = [self._job(task, now_ms) for task in tasks]
        starting = {task for task, job in zip(tasks, jobs, strict=True) if job.state == "starting"}
        self._unassigned_since = {task: ms for task, ms in self._unassigned_since.items() if task in starting}
        return self._with_former_drops(jobs, now_ms)

    def sinks(self, visible: Container[str]) -> list[RunningSink]:
        configs = self._connect.configs
        return [
            RunningSink(
                group=config.get("consumer.override.group.id") or sink_group(name, {}),
                topics=tuple(parse_list(config.get(TOPICS.name, ""))),
                pattern=config.get(TOPICS_REGEX.name, "").strip(),
            )
            for name, config in configs.connectors.items()
            if name in visible and configs.target(name) == "STARTED" and kind_of(config) == "sink"
        ]

    def _with_former_drops(self, jobs: list[JobStatus], now_ms: int) -> list[JobStatus]:
        """Add to the first task of each connector what the tasks that it no longer has have dropped."""
        former = [
            JobStatus(name=task.connector, state="paused", drops=_drops(self._connect.earlier_drops(task), now_ms))
            for task in self._connect.former_tasks()
        ]
        if not former:
            return jobs
        totals = total_drops([*former, *(job for job in jobs if job.task == 0)])
        return [replace(job, drops=totals.get(job.name)) if job.task == 0 else job for job in jobs]

    def _job(self, task: TaskId, now_ms: int) -> JobStatus:
        configs, status = self._connect.configs, self._connect.status_of(task)
        health = status.health or TaskHealth()
        drops = _drops(health, now_ms)
        job = JobStatus(name=task.connector, task=task.task, instance=status.worker_id, state="running", drops=drops)
        # The worker stops a connector whose author has lost a permission. No user has asked for that pause.
        if (revocation := configs.revoked.get(task.connector)) is not None:
            return replace(job, state="failed", failure=revocation, is_revoked=True)
        if configs.target(task.connector) != "STARTED":
            return replace(job, state="paused")
        is_unsettled = health.failure is not None and now_ms - health.running_since_ms < SETTLED_MS
        if status.state == "FAILED" or (status.state == "RUNNING" and is_unsettled):
            return replace(job, state="failed", failure=health.failure or status.trace)
        if status.state != "RUNNING":
            since_ms = health.stalled_since_ms or self._unassigned_since.setdefault(task, now_ms)
            return replace(
                job, state="starting", stall=Stall("its task has not started", _seconds_since(since_ms, now_ms))
            )
        if (outdated := self._connect.provided_topics.warning(task.connector)) is not None:
            job = replace(job, warnings=(outdated,))
        if health.warning is None:
            return job
        stall = None
        if health.stalled_since_ms is not None:
            stall = Stall(health.warning, _seconds_since(health.stalled_since_ms, now_ms))
        return replace(job, warnings=(health.warning, *job.warnings), stall=stall)


def _drops(health: TaskHealth, now_ms: int) -> Drops | None:
    if not health.dropped:
        return None
    return Drops.at(health.dropped_ms, now_ms, health.dropped, first_ms=health.first_dropped_ms)


def _seconds_since(then_ms: int, now_ms: int) -> float:
    # The clock of another worker may be ahead.
    return max(0, now_ms - then_ms) / 1000
