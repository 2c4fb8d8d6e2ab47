"""The thread of one connector's task, which may block. A call that does not return is given up, so that the task can
report it; only the end of the worker process then stops the thread.
"""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from queue import SimpleQueue
from threading import Thread
from typing import Any, Final

from ottla.runtime.logging import get_logger

log = get_logger(__name__)

CLOSE_SECONDS: Final = 5.0


class TaskHangs(Exception):
    """A call of a task did not return in time."""


class TaskThread:
    """Carries out calls one after another."""

    def __init__(self, name: str, *, call_seconds: float) -> None:
        self._loop = asyncio.get_running_loop()
        self._calls: SimpleQueue[tuple[Callable[[], Any], asyncio.Future[Any]] | None] = SimpleQueue()
        self._call_seconds = call_seconds
        self._busy_since: float | None = None
        self.hangs = False
        """Whether a call was given up before it had returned."""
        # A daemon: the process may end while a call hangs.
        Thread(target=self._run, name=name, daemon=True).start()

    @property
    def busy_seconds(self) -> float:
        """How long the current call has taken so far."""
        return 0.0 if self._busy_since is None else self._loop.time() - self._busy_since

    async def call[T](self, function: Callable[[], T]) -> T:
        """Return what a function returns. Raises ``TaskHangs`` if it takes too long."""
        return await self._call(function, self._call_seconds)

    async def close(self, function: Callable[[], None]) -> None:
        """Carry out the last call and end the thread. It is not waited for behind a call that hangs."""
        try:
            await self._call(function, 0.0 if self.hangs else CLOSE_SECONDS)
        except Exception as error:
            log.info("a connector did not close", reason=error)
        finally:
            self.end()

    def end(self) -> None:
        """End the thread when the calls before have returned."""
        self._calls.put(None)

    async def _call[T](self, function: Callable[[], T], seconds: float) -> T:
        done: asyncio.Future[T] = self._loop.create_future()
        self._calls.put((function, done))
        self._busy_since = self._loop.time()
        try:
            async with asyncio.timeout(seconds):
                return await done
        except TimeoutError:
            if not done.cancelled():
                raise
            raise TaskHangs(f"the connector has not responded for {seconds:g} s") from None
        finally:
            self._busy_since = None
            self.hangs = self.hangs or done.cancelled()

    def _run(self) -> None:
        while (call := self._calls.get()) is not None:
            function, done = call
            result, error = None, None
            try:
                result = function()
            except BaseException as raised:
                error = raised
            with suppress(RuntimeError):
                # The loop may be closed by now.
                self._loop.call_soon_threadsafe(_settle, done, result, error)


def _settle(done: "asyncio.Future[Any]", result: Any, error: BaseException | None) -> None:
    if done.done():
        return
    if error is None:
        done.set_result(result)
    else:
        done.set_exception(error)
