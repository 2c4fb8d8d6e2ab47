"""A job as the service that owns it sees it: its runs, its calls and its stop."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any

from msgspec import msgpack

from ottla.runtime.futures import wait_for
from ottla.services.pool.channel import Handler, Stop, typed_handler
from ottla.services.pool.errors import JobHungError, JobUnavailableError, RemoteError
from ottla.services.pool.pool import WorkerPool
from ottla.services.pool.process import Run


class Job:
    """Work for a worker process. A run keeps nothing from the run before it, so it resumes from what was committed."""

    def __init__(
        self, pool: WorkerPool, name: str, entry_point: str, specification: object, *, light: bool = False
    ) -> None:
        """``entry_point`` names a coroutine function that takes a ``JobContext``, as ``package.module:function``.

        ``specification`` is any value that msgspec encodes. It travels through the channel and may hold passwords.
        A ``light`` job is not expected to need a core of its own.
        """
        self._pool = pool
        self._name = name
        self._light = light
        self._entry_point = entry_point
        self._specification = msgpack.encode(specification)
        self._handler: Handler | None = None
        self._run: Run | None = None
        self._has_hung = False
        self._stopping = asyncio.Event()

    def serve(self, request_type: Any, handle: Callable[[Any], Awaitable[object]]) -> None:
        """Pass the job's events and calls to ``handle``, for which the job waits. Call this before ``run``."""
        self._handler = typed_handler(request_type, handle)

    async def run(self) -> None:
        """Run the job once, unless it is stopped. Raises ``RemoteError``, ``WorkerLostError`` or ``OSError``."""
        if self._stopping.is_set():
            return
        process = self._pool.choose(quarantine=self._has_hung, light=self._light)
        self._run = run = process.start(self._name, self._entry_point, self._specification, self._handler)
        try:
            error = await asyncio.shield(run.ended)
        except asyncio.CancelledError:
            process.channel.send(Stop(run.id, 0.0))
            raise
        if error is not None:
            self._has_hung |= isinstance(error, JobHungError)
            raise error

    async def keep_running(self, on_failure: Callable[[Exception], float | None]) -> None:
        """Run the job until it returns or is stopped, and restart it when it fails or loses its worker.

        ``on_failure`` returns the backoff in seconds, or None if the failure is permanent.
        """
        while True:
            try:
                return await self.run()
            except (RemoteError, JobUnavailableError, OSError) as error:
                if self._stopping.is_set() or (seconds := on_failure(error)) is None:
                    return None
            await wait_for(self._stopping, seconds)

    async def call[T](self, request: object, reply_type: type[T], *, seconds: float) -> T:
        """Return the job's reply. Raises ``TimeoutError``, ``JobUnavailableError`` or ``RemoteError``."""
        run = self._run
        if run is None or run.ended.done():
            raise JobUnavailableError(f"{self._name} is not running")
        async with asyncio.timeout(seconds):
            reply = await run.process.channel.call(run.id, msgpack.encode(request))
        return msgpack.decode(reply, type=reply_type)

    async def stop(self, seconds: float) -> None:
        """Give the job ``seconds`` to commit and return, then cancel it, then end its worker. Wait for its end."""
        self._stopping.set()
        if (run := self._run) is not None:
            run.process.channel.send(Stop(run.id, seconds))
            await asyncio.wait([run.ended])
