"""Run callbacks at the end of the present callback of the event loop, without waiting for the loop's next turn.

``call_soon`` costs a whole turn, with a poll of all sockets. Received bytes or a finished sync often lead to more work:
a flush begins, a fetch looks for new records, a response is sent. That work only has to wait until the present callback
has ended. There are four such steps on the way of a record from its producer to its consumer.
"""

import asyncio
from collections import deque
from collections.abc import Callable
from threading import local
from typing import Final

Callback = Callable[[], None]


class Turn:
    """The callbacks for one event loop. ``of_running_loop`` returns the loop's ``Turn``. Use it on that loop only."""

    __slots__ = ("_callbacks", "_last", "_loop", "_runs")

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._callbacks: deque[Callback] = deque()
        self._last: list[Callback] = []
        self._runs = False

    @property
    def loop(self) -> asyncio.AbstractEventLoop:
        return self._loop

    @property
    def runs(self) -> bool:
        """True if ``at_end`` would call its callback within the present callback of the loop."""
        return self._runs

    def run(self, callback: Callback) -> None:
        """Call ``callback``, and then all callbacks that it registered with ``at_end``.

        Meant for callbacks of the loop.
        """
        if self._runs:
            callback()
            return
        self._runs = True
        try:
            callback()
        finally:
            self._finish()

    def run_from_thread(self, callback: Callback) -> None:
        """Call ``run`` in the loop's next turn, from any thread.

        Raises ``RuntimeError`` if the loop has been closed.
        """
        self._loop.call_soon_threadsafe(self.run, callback)

    def at_end(self, callback: Callback) -> None:
        """Call ``callback`` at the end of the present ``run``, after the callbacks that were registered before it.

        Outside of ``run`` it is called in the loop's next turn. Errors go to the loop's exception handler.
        """
        if not self._runs and not self._callbacks:
            self._loop.call_soon(self._finish)
        self._callbacks.append(callback)

    def at_last(self, callback: Callback) -> None:
        """Like ``at_end``, but after all callbacks of ``at_end``, including those that they register."""
        if not self._runs and not self._last:
            self._loop.call_soon(self._finish)
        self._last.append(callback)

    def _finish(self) -> None:
        callbacks, last = self._callbacks, self._last
        self._runs = True
        try:
            while callbacks or last:
                if not callbacks:
                    callbacks.extend(last)
                    last.clear()
                callback = callbacks.popleft()
                try:
                    callback()
                except Exception as error:
                    self._loop.call_exception_handler(
                        {"message": f"at the end of a turn: {callback!r}", "exception": error}
                    )
        finally:
            self._runs = False


class _Current(local):
    turn: Turn | None = None


_current: Final = _Current()


def of_running_loop() -> Turn:
    """Return the ``Turn`` of the event loop that runs in this thread. Raises ``RuntimeError`` if none runs."""
    loop = asyncio.get_running_loop()
    turn = _current.turn
    if turn is None or turn.loop is not loop:
        turn = _current.turn = Turn(loop)
    return turn
