"""Runs an application: as the main program of its process, or beside an asyncio program.

Either way its worker has an event loop on a thread of its own, and its functions run on another thread: the caller's
for ``run``, a second one for ``running``.
"""

import asyncio
import signal
import threading
import time
from collections.abc import AsyncIterator, Callable, Iterator
from concurrent.futures import Future
from contextlib import AbstractAsyncContextManager, asynccontextmanager, contextmanager, nullcontext, suppress
from copy import copy
from typing import TYPE_CHECKING, Final

from ottla.runtime import garbage_collector, loop
from ottla.runtime.logging import get_logger
from ottla.streams.health.reporter import Reporter
from ottla.streams.patterns import PatternFollower
from ottla.streams.queries.router import Router
from ottla.streams.queries.status import Status, TaskStatus
from ottla.streams.queries.views import Stores
from ottla.streams.runtime.limits.stopping import SIGNALS, exit_deadline
from ottla.streams.runtime.processing import ProcessingThread
from ottla.streams.worker import Worker

if TYPE_CHECKING:
    from ottla.streams.app import App
    from ottla.streams.queries.listener import Listener

log = get_logger(__name__)

SAME_SIGNAL_SECONDS: Final = 0.2
"""Signals within this time count as one: ``timeout`` and some supervisors signal a process and then its group."""
INTERRUPT_SECONDS: Final = 5.0
"""How long an interrupted application may take to abort its transaction and leave its group."""
_READY_POLL_SECONDS: Final = 0.02


class Instance:
    """One running process of an application. Its methods may be called from any thread."""

    def __init__(self, app: "App", processing: ProcessingThread) -> None:
        """Raises ``ConfigError`` for a setting that the application cannot obey."""
        self._listener: Listener | None = None
        if app.http is None:
            self._worker = Worker(app, processing)
        else:
            self._listener, self._worker = _listening_worker(app, app.http, processing)
        self.url = None if self._listener is None else self._listener.url
        """The address of the HTTP API on this machine, if the application has ``http``."""
        peers = None if self._listener is None else self._listener.peers
        self.router = Router(app.topology, self._worker.inspector, peers)
        self.store = Stores(self.router)
        """Returns a store for interactive queries, by its table, its definition or its name."""
        self._processing = processing
        self._runnable: Worker | PatternFollower = self._worker
        if app.topology.has_patterns():
            self._runnable = PatternFollower(self._worker.program, self._replace_worker)
        self._reporter = Reporter(app.name, lambda: self._worker)
        self._ended: Future[None] = Future()
        self._ended.set_running_or_notify_cancel()  # So that no waiter can cancel it.
        self._main: Future[asyncio.Task[None]] = Future()
        self._thread = threading.Thread(target=self._run, name=f"{app.name}-worker", daemon=True)
        app.instance = self

    @property
    def is_alive(self) -> bool:
        """True until the application has stopped or failed. It stays alive while it retries during an outage."""
        return not self._ended.done()

    @property
    def is_ready(self) -> bool:
        """True if this process is a member of its group, its tasks have their state, and it is not retrying."""
        return self.not_ready is None

    @property
    def not_ready(self) -> str | None:
        """The reason why this process is not ready, or None."""
        if not self.is_alive:
            return "the application is not running"
        if not self._worker.has_joined:
            is_loaded = all(table.is_loaded for table in self._worker.inspector.global_stores.values())
            return "waiting to join the group" if is_loaded else "loading global tables"
        return self._worker.inspector.outage() or (None if self._worker.is_restored else "restoring state")

    async def status(self) -> Status:
        """Return the tasks of this process with their progress, and its last retriable error."""
        tasks = await self._task_statuses()
        inspector = self._worker.inspector
        return Status(
            not_ready=self.not_ready, last_error=inspector.health.last_error, tasks=tasks, warnings=inspector.warnings()
        )

    def stop(self) -> None:
        """Ask the application to commit and stop."""
        self._call_soon(self._runnable.stop)

    async def ready(self) -> None:
        """Wait until ``is_ready``. Raises the error that has ended the application."""
        while not self.is_ready:
            if self._ended.done():
                self._ended.result()
                raise RuntimeError("the application has stopped")
            await asyncio.sleep(_READY_POLL_SECONDS)

    async def wait(self) -> None:
        """Wait until the application has stopped. Raises the error that has ended it."""
        await asyncio.wrap_future(self._ended)

    async def _task_statuses(self) -> list[TaskStatus]:
        """Ask the worker's event loop, which may end before it answers."""
        reading = self._worker.inspector.task_statuses()
        try:
            answer = asyncio.run_coroutine_threadsafe(reading, self._main.result().get_loop())
        except RuntimeError:  # The loop is closed.
            reading.close()
            return []
        waiting = asyncio.wrap_future(answer)
        while self.is_alive and not waiting.done():
            await asyncio.wait([waiting], timeout=_READY_POLL_SECONDS)
        return waiting.result() if waiting.done() and not waiting.cancelled() else []

    def _replace_worker(self) -> Worker:
        """Return a new worker for the topics that match now, which also answers the queries."""
        self._worker = Worker(self._worker.program, self._processing)
        self.router.partitions = self._worker.inspector
        return self._worker

    def _serving(self) -> AbstractAsyncContextManager[None]:
        return nullcontext() if self._listener is None else self._listener.serving(self)

    def _start(self) -> None:
        self._thread.start()
        self._main.result()

    def _process(self) -> None:
        """Run the application's functions on this thread, until the worker has ended."""
        try:
            self._processing.serve()
        except BaseException:
            self._call_soon(self._main.result().cancel)
            self._thread.join(INTERRUPT_SECONDS)
            raise

    def _run(self) -> None:
        async def main() -> None:
            task = asyncio.current_task()
            assert task is not None
            self._main.set_result(task)
            async with self._serving():
                await self._reporter.report_during(self._runnable.run)

        try:
            loop.run(main())
        except asyncio.CancelledError:
            self._ended.set_exception(RuntimeError("a function of the application has raised SystemExit or the like"))
        except Exception as error:
            self._ended.set_exception(error)
        else:
            self._ended.set_result(None)
        finally:
            self._processing.close()

    def _call_soon(self, function: Callable[[], object]) -> None:
        with suppress(RuntimeError):  # The loop is closed: the application has ended.
            self._main.result().get_loop().call_soon_threadsafe(function)


def run(app: "App", on_start: Callable[[Instance], None] = lambda _: None) -> None:
    """Run an application until SIGTERM or SIGINT. A second signal, or a deadline, interrupts a function."""
    processing = ProcessingThread()
    instance = Instance(app, processing)
    instance._start()
    garbage_collector.relax()  # Batches are many young objects without cycles.
    instance._call_soon(garbage_collector.collect_regularly)
    with exit_deadline(instance.stop, lambda: processing.is_busy) as stop, stopping_on_signals(stop):
        on_start(instance)
        instance._process()
    instance._ended.result()


@asynccontextmanager
async def running(app: "App") -> AsyncIterator[Instance]:
    """Run an application during a block. An error that has ended it is logged at once, and raised at the end."""

    def log_failure(ended: Future[None]) -> None:
        if (error := ended.exception()) is not None:
            log.error("the application has failed", app=app.name, exc_info=error)

    instance = Instance(app, ProcessingThread(asyncio.get_running_loop()))
    instance._ended.add_done_callback(log_failure)
    instance._start()
    threading.Thread(target=instance._process, name=f"{app.name}-processing", daemon=True).start()
    try:
        yield instance
    finally:
        instance.stop()
        await instance.wait()


def _listening_worker(app: "App", address: str | int, processing: ProcessingThread) -> tuple["Listener", Worker]:
    """Listen first: the worker advertises the port."""
    from ottla.streams.queries.listener import Listener  # noqa: PLC0415 - uvicorn is slow to import

    listener, advertising = Listener(app.name, address, app.config), copy(app)
    advertising.config = listener.config
    try:
        return listener, Worker(advertising, processing)
    except BaseException:
        listener.close()
        raise


@contextmanager
def stopping_on_signals(stop: Callable[[], None]) -> Iterator[None]:
    """Call ``stop`` at the first SIGTERM or SIGINT during a block, and raise ``KeyboardInterrupt`` at the second."""
    first_at: list[float] = []

    def handle(*_: object) -> None:
        if not first_at:
            first_at.append(time.monotonic())
            stop()
        elif time.monotonic() - first_at[0] > SAME_SIGNAL_SECONDS:
            raise KeyboardInterrupt

    numbers = SIGNALS if threading.current_thread() is threading.main_thread() else ()
    previous = {number: signal.signal(number, handle) for number in numbers}
    try:
        yield
    finally:
        for number, handler in previous.items():
            signal.signal(number, handler)
