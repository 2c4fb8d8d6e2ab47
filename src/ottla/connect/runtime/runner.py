"""One connector from its start to its stop. A run that fails is reported with its cause and the time, and restarted
with backoff. If Kafka or the schema registry rejects its credentials, permissions or schema, it stays failed.
"""

import asyncio
import traceback
from collections.abc import Callable, Mapping
from datetime import UTC, datetime, timedelta
from typing import Final, Literal
from urllib.parse import quote

from ottla.connect.config.secrets import without_secrets
from ottla.connect.connectors import connector_of
from ottla.connect.data import ConfigError
from ottla.connect.runtime.sink_task import run_sink
from ottla.connect.runtime.source_task import run_source
from ottla.connect.runtime.task_context import Run, WorkerParts
from ottla.connect.runtime.task_thread import CALL_SECONDS, TaskThread
from ottla.runtime.futures import wait_for
from ottla.runtime.logging import get_logger
from ottla.runtime.supervisor import Supervisor
from ottla.services.errors import Backoff, is_rejection

log = get_logger(__name__)

State = Literal["UNASSIGNED", "RUNNING", "FAILED"]
RESTART_SECONDS: Final = 1.0
RESTART_SECONDS_MAX: Final = 60.0
STOP_SECONDS: Final = 5.0
"""How long a connector may take to finish."""
CANCEL_SECONDS: Final = 1.0
CANCELS_MAX: Final = 3
DEFECTS: Final = (AssertionError, AttributeError, NameError, TypeError, LookupError)
"""What a program raises that is wrong itself: the log shows where."""


class Runner:
    """Runs a connector until it is stopped."""

    def __init__(
        self,
        name: str,
        config: Mapping[str, str],
        worker: WorkerParts,
        told: Callable[["Runner"], None],
        *,
        call_seconds: float = CALL_SECONDS,
    ) -> None:
        """``told`` is called whenever ``state`` or ``trace`` has changed."""
        self.name = name
        self.config = dict(config)
        self.state: State = "UNASSIGNED"
        self.trace: str | None = None
        self._worker = worker
        self._told = told
        self._call_seconds = call_seconds
        self._stopping = asyncio.Event()
        self._backoff = Backoff(RESTART_SECONDS, RESTART_SECONDS_MAX)
        self._restart_seconds: float | None = None
        """The delay after the last failure; None if that failure is permanent."""
        self._failure_reported = False
        self._running_since = 0.0
        self._task: asyncio.Task[None] | None = None

    def start(self, supervisor: Supervisor) -> None:
        self._task = supervisor.spawn(self._keep_running(), f"connector {self.name}")

    async def stop(self) -> None:
        """End the run, after the records that it has begun. One that does not end is left behind."""
        self._stopping.set()
        task = self._task
        if task is None:
            return
        await asyncio.wait((task,), timeout=STOP_SECONDS)
        for _ in range(CANCELS_MAX):
            if task.done():
                break
            # Each one ends what is waited for at the time; clients wait again while they close.
            task.cancel()
            await asyncio.wait((task,), timeout=CANCEL_SECONDS)
        else:
            log.warning("connector did not stop", connector=self.name)
        self._tell("UNASSIGNED", None)

    async def _keep_running(self) -> None:
        while not self._stopping.is_set():
            self._failure_reported = False
            try:
                await self._run()
            except Exception as error:
                # A run reports its own failure; this covers those around it, while its clients start for example.
                if not self._failure_reported:
                    self._fail(error)
                if self._restart_seconds is None:
                    return
                await wait_for(self._stopping, self._restart_seconds)

    async def _run(self) -> None:
        connector = connector_of(self.config)
        thread = TaskThread(f"connector {self.name}", call_seconds=self._call_seconds)
        run = Run(
            name=self.name,
            config=self.config,
            connector=connector,
            worker=self._worker,
            thread=thread,
            stopping=self._stopping,
            running=self._run_began,
            failed=self._fail,
        )
        try:
            await (run_source(run) if connector.kind == "source" else run_sink(run))
        finally:
            thread.end()

    def _run_began(self) -> None:
        self._running_since = asyncio.get_running_loop().time()
        self._tell("RUNNING", None)

    def _fail(self, error: Exception) -> None:
        if self.state == "RUNNING" and asyncio.get_running_loop().time() - self._running_since > RESTART_SECONDS_MAX:
            self._backoff.reset()
        self._failure_reported = True
        self._restart_seconds = None if is_rejection(error) else self._backoff.next_seconds()
        now = datetime.now(UTC)
        kind = "" if isinstance(error, ConfigError) else f"{type(error).__name__}: "
        reason = without_secrets(f"{kind}{error}", self.config)
        if self._restart_seconds is None:
            outlook = f"Fix the cause, then restart the connector: POST /connectors/{quote(self.name, safe='')}/restart"
        else:
            outlook = f"The connector restarts at {now + timedelta(seconds=self._restart_seconds):%H:%M:%SZ}."
        self._tell("FAILED", f"{now:%Y-%m-%dT%H:%M:%SZ} {reason}\n{outlook}")
        if isinstance(error, DEFECTS):
            reason = without_secrets("".join(traceback.format_exception(error)), self.config)
        log.error("connector failed", connector=self.name, reason=reason, outlook=outlook)

    def _tell(self, state: State, trace: str | None) -> None:
        self.state, self.trace = state, trace
        self._told(self)
