"""One task from its start to its stop. A run that fails is reported with its cause and the time, and restarted with
backoff. It stays failed after a ``PermanentError``, and if Kafka or the schema registry rejects its credentials,
permissions or schema.
"""

import asyncio
from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from time import time_ns
from typing import Any, Final, Literal, Protocol
from urllib.parse import quote

from msgspec.structs import replace

from ottla.connect.config.worker_settings import WorkerSettings
from ottla.connect.runtime.log_levels import LogLevels
from ottla.connect.runtime.sink_offset_keeper import SinkOffsetKeeper
from ottla.connect.runtime.status_store import TASK_CONFIG_BYTES_MAX, TaskHealth, is_too_large
from ottla.connect.runtime.stored_json import TaskId
from ottla.connect.tasks.messages import (
    ENTRY_POINT,
    Counts,
    CountsRequest,
    Failed,
    FenceRequest,
    LevelsRequest,
    OffsetsCopy,
    OffsetsRequest,
    Progress,
    Recapture,
    RecaptureCall,
    TakeoverRequest,
    TaskMessage,
    task_specification,
)
from ottla.masking.messages import without_secrets
from ottla.runtime.backoff import Backoff
from ottla.runtime.logging import get_logger
from ottla.runtime.supervisor import Supervisor
from ottla.services.pool.errors import JobUnavailableError
from ottla.services.pool.job import Job
from ottla.services.pool.pool import WorkerPool
from ottla.services.quotas.meter import Usage
from ottla.services.quotas.user_quota import UserQuota
from ottla.services.topic_machine import TopicRecord

log = get_logger(__name__)

State = Literal["UNASSIGNED", "RUNNING", "FAILED"]
RESTART_SECONDS: Final = 1.0
RESTART_SECONDS_MAX: Final = 60.0
STOP_SECONDS: Final = 5.0
"""How long a task may take to finish."""
CALL_SECONDS: Final = 2.0


class RunnerHost(Protocol):
    """What the runners of a worker share."""

    settings: WorkerSettings
    pool: WorkerPool
    log_levels: LogLevels
    sink_offsets: SinkOffsetKeeper

    async def fence_earlier_tasks(self, connector: str, task_count: int) -> None: ...

    async def settled_offsets(self, connector: str) -> list[dict[str, Any]]:
        """Return the offsets of a connector, once all transactions of its earlier runs have ended."""
        ...

    async def copy_offsets(self, records: Sequence[TopicRecord]) -> None: ...

    def earlier_drops(self, task: TaskId) -> TaskHealth: ...

    def quota_of(self, connector: str) -> UserQuota:
        """Return the quota of a connector's author, for one task."""
        ...

    def status_changed(self, runner: "Runner") -> None: ...

    def topics_used(self, task: TaskId, topics: Sequence[str]) -> None: ...


class Runner:
    """Runs a task in the worker pool until it is stopped."""

    def __init__(
        self, task: TaskId, task_count: int, config: Mapping[str, str], host: RunnerHost, team: str | None = None
    ) -> None:
        self.task = task
        self.config = dict(config)
        self.team = team
        self.state: State = "UNASSIGNED"
        self.trace: str | None = None
        self.health = replace(host.earlier_drops(task), stalled_since_ms=_now_ms())
        """A task that never opens is stalled from its start."""
        self.task_config: dict[str, str] = {}
        """The settings that the task has last derived from the connector's."""
        self.failures = 0
        self.holds_offsets = False
        """Whether a run of this sink task renews its offsets itself."""
        self._task_count = task_count
        self._host = host
        specification = task_specification(
            host.settings.of_team(team), task.connector, self.config, task.task, task_count
        )
        self._quota = host.quota_of(task.connector)
        specification = replace(specification, has_author=self._quota.user is not None)
        # A connector with one task is mostly idle. One with several has asked for several cores.
        self._job = Job(host.pool, f"task {task}", ENTRY_POINT, specification, light=task_count == 1)
        self._job.serve(TaskMessage | Usage, self._answer)
        self._backoff = Backoff(RESTART_SECONDS, RESTART_SECONDS_MAX)
        self._restart_seconds: float | None = None
        """The delay after the last failure; None if that failure is permanent."""
        self._failure_reported = False
        self._running_since = 0.0
        self._dropped_before: Counter[str] = Counter(self.health.dropped)
        """By the runs before the current one."""

    def start(self, supervisor: Supervisor) -> None:
        supervisor.spawn(self._job.keep_running(self._run_failed), f"task {self.task}")

    async def stop(self) -> None:
        """End the run, after the records that it has begun. One that does not end is killed with its process."""
        await self._job.stop(STOP_SECONDS)
        self._set_status("UNASSIGNED", None, self.health.only_drops())

    async def send_log_levels(self) -> None:
        """Pass changed log levels to the task's process. A task that is not running asks for them at its start."""
        with suppress(TimeoutError, JobUnavailableError):
            await self._job.call(self._host.log_levels.changes, type(None), seconds=CALL_SECONDS)

    async def send_recapture(self, request: Recapture) -> str | None:
        """Pass a repair to the task, and return the result of ``Run.recapture``. None if the task has not answered."""
        try:
            return await self._job.call(RecaptureCall(request), str | None, seconds=CALL_SECONDS)  # type: ignore[arg-type]
        except TimeoutError, JobUnavailableError:
            return None

    async def counts(self) -> Counts | None:
        """Return the counts of the current run, or None if there is none or it does not reply."""
        try:
            return await self._job.call(CountsRequest(), Counts, seconds=CALL_SECONDS)
        except TimeoutError, JobUnavailableError:
            return None

    async def _answer(self, message: TaskMessage | Usage) -> object:
        match message:
            case FenceRequest():
                await self._host.fence_earlier_tasks(self.task.connector, self._task_count)
            case OffsetsRequest():
                return await self._host.settled_offsets(self.task.connector)
            case OffsetsCopy():
                await self._host.copy_offsets(message.records)
            case TakeoverRequest():
                self.holds_offsets = True
                async with self._host.sink_offsets.lock(self.task.connector):
                    pass  # A renewal that has begun must not land after the run's first commit.
            case LevelsRequest():
                return self._host.log_levels.changes
            case Usage():
                return await self._quota.settle(message)
            case Progress():
                self._progress(message)
            case Failed():
                self._failure_reported = True
                self._fail(message)
        return None

    def _progress(self, progress: Progress) -> None:
        if self.state != "RUNNING":
            self._running_since = asyncio.get_running_loop().time()
        self._host.topics_used(self.task, progress.topics)
        if progress.has_committed:  # Its next failure has a new cause.
            self._backoff.reset()
        trace = self.trace
        if progress.waiting_for is None:
            trace = None
        elif trace is None or not trace.endswith(f" Waiting: {progress.waiting_for}"):
            trace = f"{datetime.now(UTC):%Y-%m-%dT%H:%M:%SZ} Waiting: {progress.waiting_for}"
            log.info("task is waiting", task=self.task, reason=progress.waiting_for)
        self._set_status("RUNNING", trace, self._health_after(progress))
        if progress.task_config not in (None, self.task_config):
            self.task_config = progress.task_config or {}
            if is_too_large(self.task_config):
                log.warning(
                    "task configuration is too large for the status topic, so other workers do not show it",
                    task=self.task,
                    bytes_max=TASK_CONFIG_BYTES_MAX,
                )
            self._host.status_changed(self)

    def _health_after(self, progress: Progress) -> TaskHealth:
        health, now_ms = self.health, _now_ms()
        if progress.has_committed:
            health = replace(health, failure=None, running_since_ms=0)
        elif self.state == "FAILED":
            health = replace(health, running_since_ms=now_ms)
        health = self._with_drops(health, progress.dropped)
        stalled_since_ms = None
        if progress.waiting_for is not None and progress.wait_kind == "stalled":
            stalled_since_ms = health.stalled_since_ms or now_ms
        warning = None if progress.wait_kind == "idle" else progress.waiting_for
        return replace(health, warning=warning, stalled_since_ms=stalled_since_ms)

    def _with_drops(self, health: TaskHealth, of_run: Mapping[str, int]) -> TaskHealth:
        dropped = dict((self._dropped_before + Counter(of_run)) | Counter(health.dropped))
        if dropped == health.dropped:
            return health
        now_ms = _now_ms()
        first_ms = health.first_dropped_ms or health.dropped_ms or now_ms
        return replace(health, dropped=dropped, first_dropped_ms=first_ms, dropped_ms=now_ms)

    def _run_failed(self, error: Exception) -> float | None:
        self.holds_offsets = False
        # A task reports its own failure, unless it has lost its process.
        if not self._failure_reported:
            self._fail(Failed(reason=without_secrets(str(error), self.config)))
        self._failure_reported = False
        return self._restart_seconds

    def _fail(self, failed: Failed) -> None:
        self.failures += 1
        if self.state == "RUNNING" and asyncio.get_running_loop().time() - self._running_since > RESTART_SECONDS_MAX:
            self._backoff.reset()
        self._restart_seconds = None if failed.permanent else self._backoff.next_seconds()
        now = datetime.now(UTC)
        if self._restart_seconds is None:
            path = f"/connectors/{quote(self.task.connector, safe='')}/restart"
            outlook = f"Fix the cause, then restart the connector: POST {path}"
        else:
            outlook = f"The task restarts at {now + timedelta(seconds=self._restart_seconds):%H:%M:%SZ}."
        health = self._with_drops(self.health, failed.dropped)
        self._dropped_before = Counter(health.dropped)
        health = replace(health, failure=failed.reason, warning=None, stalled_since_ms=None)
        self._set_status("FAILED", f"{now:%Y-%m-%dT%H:%M:%SZ} {failed.reason}\n{outlook}", health)
        log.error("task failed", task=self.task, reason=failed.stack or failed.reason, outlook=outlook)

    def _set_status(self, state: State, trace: str | None, health: TaskHealth) -> None:
        if (state, trace, health) != (self.state, self.trace, self.health) or state == "UNASSIGNED":
            self.state = state
            self.trace = trace
            self.health = health
            self._host.status_changed(self)


def _now_ms() -> int:
    return time_ns() // 1_000_000
