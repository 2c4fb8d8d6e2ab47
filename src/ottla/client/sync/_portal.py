"""Runs the event loop of a blocking client in a thread of its own.

The caller's thread only waits. So a blocking client may be used from any thread, from several at once, and beside
another event loop: in a notebook, with trio or with gevent. Callbacks of the client (serializers, deserializers,
partitioners, interceptors) run in the client's thread and must not call the client. There are two exceptions:
``on_consume`` runs in the thread that takes a record from an iterator or a batch, and a rebalance listener in the
thread that asks for records.

A thread does not survive ``os.fork()``: a client that was started before the fork belongs to the parent process.
"""

import asyncio
import os
import threading
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Coroutine, Generator, Iterator
from concurrent.futures import Future
from contextlib import AbstractAsyncContextManager, contextmanager
from typing import Any

from ottla.runtime.loop import new_event_loop


class Portal:
    """A running event loop that other threads can call. It starts when it is first used."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._loop: asyncio.AbstractEventLoop | None = None
        self._thread: threading.Thread | None = None
        self._lock = threading.Lock()
        self._closed = False
        self._process = -1

    def run[T](
        self,
        coroutine: Coroutine[Any, Any, T],
        *,
        wait: Callable[[Future[T]], T] = Future.result,
        interrupted: Callable[[], None] | None = None,
    ) -> T:
        """Run a coroutine in the loop and wait for it. An interrupted wait cancels the coroutine.

        ``wait`` replaces the usual way to wait for the future. ``interrupted`` is called in the loop after an
        interrupted wait, to deal with a result that has reached no caller.
        """
        try:
            loop = self._running()
            future = asyncio.run_coroutine_threadsafe(coroutine, loop)
        except BaseException:
            coroutine.close()
            raise
        try:
            return wait(future)
        except BaseException:
            given = future.done() and not future.cancelled() and future.exception() is not None
            future.cancel()
            if interrupted is not None and not given:
                loop.call_soon_threadsafe(interrupted)
            raise

    def call[**P, T](self, function: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
        """Call a plain function in the loop's thread."""

        async def called() -> T:
            return function(*args, **kwargs)

        return self.run(called())

    def start_soon(self, function: Callable[[], Coroutine[Any, Any, None]]) -> None:
        """Start a coroutine without waiting for it. The coroutine must not raise."""
        loop = self._running()
        asyncio.run_coroutine_threadsafe(function(), loop)

    async def wait_for[T](self, coroutine: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine in the loop, and await it in another loop. Cancellation reaches the coroutine."""
        return await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(coroutine, self._running()))

    def iterate[T](self, items: AsyncIterator[T]) -> Generator[T]:
        """Return an asynchronous iterator as a plain one."""

        async def following() -> T:
            return await anext(items)

        try:
            while True:
                try:
                    item = self.run(following())
                except StopAsyncIteration:
                    return
                yield item
        finally:
            # The end of the loop has closed all its generators.
            if isinstance(items, AsyncGenerator) and not self._closed:
                self.run(_close(items))

    @contextmanager
    def context[T](self, manager: AbstractAsyncContextManager[T]) -> Iterator[T]:
        """Return an asynchronous context manager as a plain one."""
        value = self.run(_enter(manager))
        try:
            yield value
        except BaseException as error:
            if not self.run(_leave(manager, error)):
                raise
        else:
            self.run(_leave(manager, None))

    def check_caller(self) -> None:
        """Raise ``RuntimeError`` in the loop's own thread, which would wait for itself, and after a fork."""
        if self._forked():
            raise RuntimeError(f"this {self._name} belongs to another process: create one after the fork")
        if threading.current_thread() is self._thread:
            raise RuntimeError("a blocking client cannot be called from what it calls back")

    def finish(
        self, coroutine: Coroutine[Any, Any, None], *, wait: Callable[[Future[None]], None] = Future.result
    ) -> None:
        """Run the client's last coroutine, then ``close``, once. After a fork this is left to the parent process."""
        if self._closed or self._forked():
            coroutine.close()
            return
        try:
            self.run(coroutine, wait=wait)
        finally:
            self.close()

    def close(self) -> None:
        """End the loop and its thread."""
        with self._lock:
            loop, thread = self._loop, self._thread
            self._loop = self._thread = None
            self._closed = True
        if loop is not None and thread is not None:
            loop.call_soon_threadsafe(loop.stop)
            thread.join()

    def _forked(self) -> bool:
        return self._loop is not None and self._process != os.getpid()

    def _running(self) -> asyncio.AbstractEventLoop:
        self.check_caller()
        with self._lock:
            if self._closed:
                raise RuntimeError("the client is closed")
            if self._loop is None:
                self._process = os.getpid()
                self._loop = new_event_loop()
                self._thread = threading.Thread(target=_serve, args=(self._loop,), name=self._name, daemon=True)
                self._thread.start()
            return self._loop


def given(arguments: dict[str, Any]) -> dict[str, Any]:
    """Return the arguments with which an ``__init__`` was called, from its ``locals()``, to pass them on."""
    return {name: value for name, value in arguments.items() if name != "self"}


async def _enter[T](manager: AbstractAsyncContextManager[T]) -> T:
    return await manager.__aenter__()


async def _leave(manager: AbstractAsyncContextManager[Any], error: BaseException | None) -> bool | None:
    if error is None:
        return await manager.__aexit__(None, None, None)
    try:
        return await manager.__aexit__(type(error), error, error.__traceback__)
    except BaseException as raised:
        if raised is error:
            return False
        raise


async def _close(items: AsyncGenerator[Any, Any]) -> None:
    await items.aclose()


def _serve(loop: asyncio.AbstractEventLoop) -> None:
    asyncio.set_event_loop(loop)
    try:
        loop.run_forever()
        tasks = asyncio.all_tasks(loop)
        for task in tasks:
            task.cancel()
        loop.run_until_complete(asyncio.gather(*tasks, return_exceptions=True))
        loop.run_until_complete(loop.shutdown_asyncgens())
    finally:
        loop.close()
