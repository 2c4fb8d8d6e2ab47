"""A consumer that outlives the request that has started it."""

import asyncio
from collections.abc import Awaitable, Callable

from ottla.client import Consumer
from ottla.runtime.supervisor import Supervisor


class BackgroundConsumer:
    """Starts and closes a consumer in one task, as its task group requires. Cancelling a request disturbs neither."""

    def __init__(self, consumer: Consumer[bytes, bytes], prepare: Callable[[], Awaitable[None]]) -> None:
        """``prepare`` is the last step of the start."""
        self.consumer = consumer
        self.is_open = False
        self._error: Exception | None = None
        self._start_ended = asyncio.Event()
        self._closing = asyncio.Event()
        self._task = Supervisor().spawn(self._run(prepare), "consumer of an instance")

    @property
    def is_closing(self) -> bool:
        """True after ``close``, and after a failure."""
        return self._closing.is_set()

    async def wait_started(self) -> None:
        """Raises the error of the start."""
        await self._start_ended.wait()
        if self._error is not None:
            raise self._error

    async def close(self) -> None:
        self.is_open = False
        self._closing.set()
        await asyncio.wait([self._task])

    async def _run(self, prepare: Callable[[], Awaitable[None]]) -> None:
        try:
            async with self.consumer:
                await prepare()
                self.is_open = not self.is_closing
                self._start_ended.set()
                await self._closing.wait()
        except Exception as error:
            if self._start_ended.is_set():
                raise
            self._error = error
        finally:
            self.is_open = False
            self._closing.set()
            self._start_ended.set()
