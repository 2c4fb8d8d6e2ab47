"""Start and stop the tasks of a node. If a task ends with an unexpected error, the whole node stops.

All tasks are started here, so none runs without being awaited. ``failure`` has the first error. The code that runs the
node waits for it and for the stop signal.
"""

import asyncio
from collections.abc import Coroutine
from typing import Any

from ottla.runtime.logging import get_logger

log = get_logger(__name__)


class Supervisor:
    """Owns a set of tasks on the running event loop."""

    def __init__(self, *, log_failure: bool = True) -> None:
        """``log_failure=False`` is for an owner that raises ``failure``, so that it is reported once."""
        self._log_failure = log_failure
        self._tasks: dict[asyncio.Task[Any], None] = {}
        """In the order of their start, so that a stop is the same in every run of a simulation."""
        self._stopping = False
        self.failure: asyncio.Future[BaseException] = asyncio.get_running_loop().create_future()

    def spawn(self, coroutine: Coroutine[Any, Any, Any], name: str) -> asyncio.Task[Any]:
        """Start a task. If it raises an exception, the node fails. Cancellation is not a failure."""
        task = asyncio.get_running_loop().create_task(coroutine, name=name)
        self._tasks[task] = None
        task.add_done_callback(self._finished)
        return task

    async def run_unless_failed(self, coroutine: Coroutine[Any, Any, None]) -> None:
        """Run ``coroutine`` to its end. If the node fails meanwhile, cancel it and raise that failure: it may be
        waiting for the task that has failed."""
        task = asyncio.get_running_loop().create_task(coroutine)
        self.failure.add_done_callback(lambda _: task.cancel())
        try:
            await task
        except asyncio.CancelledError:
            if not self.failure.done():
                raise
        if self.failure.done():
            raise self.failure.result()

    def fail(self, error: BaseException) -> None:
        """Report an error from outside a task, for example a broken invariant in a callback."""
        if not self.failure.done():
            if self._log_failure:
                log.error("node failed", error=repr(error), exc_info=error)
            self.failure.set_result(error)

    async def stop(self) -> None:
        """Cancel all running tasks and wait until they have ended."""
        self._stopping = True
        current = asyncio.current_task()
        tasks = [task for task in self._tasks if task is not current]
        for task in tasks:
            task.cancel()
        if tasks:
            await asyncio.gather(*tasks, return_exceptions=True)

    def _finished(self, task: asyncio.Task[Any]) -> None:
        del self._tasks[task]
        if task.cancelled():
            return
        error = task.exception()
        if error is not None and not self._stopping:
            self.fail(error)
