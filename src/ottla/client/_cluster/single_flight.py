"""``SingleFlight``: callers join the work that is under way, whenever it began, such as the opening of a connection.

An answer that tells how things were at a certain time must not be shared like this: see ``shared_requests``.
"""

import asyncio
from collections.abc import Awaitable, Callable


class SingleFlight[T]:
    """The first caller does the ``work``; callers that come before its end wait for its result or its exception.

    If the caller that does the work is cancelled, one of the others begins it anew. A caller costs the same however
    many others wait. A call after the end of the work begins it anew, too.
    """

    def __init__(self, work: Callable[[], Awaitable[T]]) -> None:
        self._work = work
        self._waiting: set[asyncio.Future[tuple[T] | None]] = set()
        """One future for each caller that waits. It gets the result as a tuple of one element, or ``None`` if this
        caller is to do the work."""
        self.under_way = False

    async def result(self) -> T:
        """Return the result of ``work``. Raises the exceptions of ``work``."""
        if self.under_way:
            shared = await self._wait()
            if shared is not None:
                return shared[0]
        self.under_way = True
        try:
            result = await self._work()
        except Exception as error:
            failure = error
            self._settle(lambda caller: caller.set_exception(failure))
            raise
        except BaseException:
            self._pass_on()
            raise
        self._settle(lambda caller: caller.set_result((result,)))
        return result

    async def _wait(self) -> tuple[T] | None:
        caller: asyncio.Future[tuple[T] | None] = asyncio.get_running_loop().create_future()
        self._waiting.add(caller)
        try:
            return await caller
        except asyncio.CancelledError:
            # Calling ``exception`` also keeps asyncio from reporting an exception that this caller did not take.
            if caller.done() and not caller.cancelled() and caller.exception() is None and caller.result() is None:
                self._pass_on()
            raise
        finally:
            self._waiting.discard(caller)

    def _settle(self, settle: Callable[[asyncio.Future[tuple[T] | None]], None]) -> None:
        self.under_way = False
        callers, self._waiting = self._waiting, set()
        for caller in callers:
            if not caller.done():
                settle(caller)

    def _pass_on(self) -> None:
        """Let another caller do the work."""
        while self._waiting:
            caller = self._waiting.pop()
            if not caller.done():
                caller.set_result(None)
                return
        self.under_way = False
