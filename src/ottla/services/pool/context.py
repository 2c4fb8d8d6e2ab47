"""A job as its entry point sees it, in the worker process."""

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from typing import Any

from msgspec import msgpack

from ottla.services.pool.channel import Channel, Handler, Hung, Start, typed_handler


class JobContext:
    """The argument of an entry point: ``async def run(context: JobContext) -> None``."""

    def __init__(self, start: Start, channel: Channel) -> None:
        self.stopping = asyncio.Event()
        """Set when the job has to commit its work and return."""
        self.is_hung = False
        self._start = start
        self._channel = channel
        self._handler: Handler
        self._serving = asyncio.Event()
        self._cancellable: asyncio.Task[Any] | None = None

    def specification[T](self, kind: type[T]) -> T:
        """Return the specification that the owner has given to the job."""
        return msgpack.decode(self._start.specification, type=kind)

    def serve(self, request_type: Any, handle: Callable[[Any], Awaitable[object]]) -> None:
        """Answer the owner's calls with ``handle``, concurrently. Calls that arrive before this wait for it."""
        self._handler = typed_handler(request_type, handle)
        self._serving.set()

    async def call[T](self, request: object, reply_type: type[T]) -> T:
        """Return the reply of the owner's handler. Raises ``RemoteError`` if the handler raises."""
        reply = await self._channel.call(self._start.run_id, msgpack.encode(request))
        return msgpack.decode(reply, type=reply_type)

    async def emit(self, event: object) -> None:
        """Push an event to the owner, and wait until its handler has returned: a slow owner slows the job down."""
        await self.call(event, type(None))

    @contextmanager
    def cancel_on_stop(self) -> Iterator[None]:
        """Mark a block that has nothing to commit: a stop cancels it at once."""
        if self.stopping.is_set():
            raise asyncio.CancelledError
        self._cancellable = asyncio.current_task()
        try:
            yield
        finally:
            self._cancellable = None

    def report_hang(self, reason: str) -> None:
        """Have the pool end this process, because a thread of the job does not return. Other jobs commit first."""
        self.is_hung = True
        self._channel.send(Hung(self._start.run_id, reason))

    def request_stop(self) -> None:
        """Ask the job to return. For the worker."""
        self.stopping.set()
        if self._cancellable is not None:
            self._cancellable.cancel()

    async def answer(self, request: bytes) -> bytes:
        """Return the reply to a call of the owner. For the worker."""
        await self._serving.wait()
        return await self._handler(request)
