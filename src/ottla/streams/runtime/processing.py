"""Where the application's functions run: on the worker's event loop, or on a thread of their own.

On their own thread they may block for as long as ``max.poll.interval.ms`` allows, while the event loop sends heartbeats
and fetches. The worker awaits each call, so a task is never used by both threads at once.
"""

import asyncio
from collections.abc import Awaitable, Callable
from concurrent.futures import Future
from queue import SimpleQueue
from typing import Any, NoReturn, Protocol

from ottla.streams.errors import TopologyError


class Processing(Protocol):
    """Runs the calls of a worker's tasks, one at a time."""

    is_concurrent: bool = False
    """Whether the event loop keeps running during a call."""
    is_busy: bool = False
    """Whether a call is in progress on another thread."""

    async def call[T](self, function: Callable[[], T]) -> T: ...

    def wait(self, function: Callable[[], Awaitable[Any]]) -> Any:
        """Run an asynchronous function from within a call, and return its result."""
        ...


class Inline(Processing):
    """Calls functions on the event loop. For tasks that never block, such as those of SQL queries."""

    async def call[T](self, function: Callable[[], T]) -> T:
        return function()

    def wait(self, function: Callable[[], Awaitable[Any]]) -> NoReturn:
        raise TopologyError("asynchronous functions need a processing thread: use App.run or App.running")


class ProcessingThread(Processing):
    """Calls functions on the thread that runs ``serve``.

    Asynchronous functions run on ``loop``, which defaults to the worker's.
    """

    is_concurrent = True

    def __init__(self, loop: asyncio.AbstractEventLoop | None = None) -> None:
        self._loop = loop
        self._calls: SimpleQueue[tuple[Callable[[], Any], Future[Any]] | None] = SimpleQueue()
        self._interrupted = False

    async def call[T](self, function: Callable[[], T]) -> T:
        if self._interrupted:
            raise asyncio.CancelledError
        self._loop = self._loop or asyncio.get_running_loop()
        result: Future[T] = Future()
        self._calls.put((function, result))
        return await asyncio.wrap_future(result)

    def wait(self, function: Callable[[], Awaitable[Any]]) -> Any:
        async def call() -> Any:
            return await function()

        assert self._loop is not None
        return asyncio.run_coroutine_threadsafe(call(), self._loop).result()

    def serve(self) -> None:
        """Run calls until ``close``. After ``KeyboardInterrupt`` or ``SystemExit``, the worker must be cancelled."""
        try:
            while (call := self._calls.get()) is not None:
                function, result = call
                if result.set_running_or_notify_cancel():
                    try:
                        result.set_result(self._run(function))
                    except Exception as error:
                        result.set_exception(error)
        except BaseException:
            self._interrupted = True
            raise

    def close(self) -> None:
        self._calls.put(None)

    def _run[T](self, function: Callable[[], T]) -> T:
        self.is_busy = True
        try:
            return function()
        finally:
            self.is_busy = False
