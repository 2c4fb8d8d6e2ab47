"""The write that proceeds while a task prepares its next batch."""

import asyncio
from collections.abc import Awaitable
from typing import Self

from ottla.runtime.supervisor import Supervisor


class BackgroundWrite[T]:
    """At most one write at a time. Its error is raised by ``finish``, in the task's own loop."""

    def __init__(self) -> None:
        self.pending: asyncio.Task[T | Exception] | None = None
        self._supervisor = Supervisor()

    def start(self, write: Awaitable[T]) -> None:
        async def outcome() -> T | Exception:
            try:
                return await write
            except Exception as error:
                return error

        assert self.pending is None
        self.pending = self._supervisor.spawn(outcome(), "write")

    async def finish(self) -> T | None:
        """Return the result of the pending write, if there is one."""
        pending, self.pending = self.pending, None
        result = None if pending is None else await pending
        if isinstance(result, Exception):
            raise result
        return result

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        try:
            # A batch that fails does not invalidate the one before it.
            if isinstance(error, Exception) and self.pending is not None:
                await asyncio.wait([self.pending])
        finally:
            await self._supervisor.stop()
