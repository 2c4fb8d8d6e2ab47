"""An event loop whose clock does not depend on the load of the machine. `asyncio.run` uses it in all unit tests.

The clock runs only while the process has nothing to do: no callback is ready, no socket has data, and all other
threads sleep. So timers fire in the same order on a busy machine as on an idle one, a timeout of 50 ms cannot expire
because a thread had to wait for a core, and after `asyncio.sleep` the work that was under way is done.

The clock does not wait for other processes. The clocks of the module `time` are ahead of it.

In a test with the marker `fast_clock`, the clock does not wait for timers either: each idle millisecond counts as
`JUMP_SECONDS`, unless a thread that was started after the loop is alive. The marker is for tests in which the loop is
at both ends of every socket, such as those with a `ScriptedCluster`. They must not wait for a child process or for a
fixture's thread, or compare the clock with those of the module `time`.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import selectors
import sys
import threading
from collections.abc import Coroutine
from time import monotonic, time_ns
from typing import Any

TURN_SECONDS = 0.000_05
"""The most that a turn with work adds to the clock. Without it, a task that never waits would stop all timers."""
BUSY_SECONDS_MAX = 2.0
"""How long a timer waits for other threads. A thread may be busy until the timer has fired."""
JUMP_SECONDS = 0.05
"""The longest jump of a fast clock. A packet that the kernel delivers late must not let a long timeout expire."""
_POLL_SECONDS = 0.001

_Events = list[tuple[selectors.SelectorKey, int]]


def run[T](main: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine on an `IdleTimeLoop`. For tests outside `tests/unit`."""
    with asyncio.Runner(loop_factory=IdleTimeLoop) as runner:
        return runner.run(main)


def running_loop() -> IdleTimeLoop | None:
    """Return the running loop if it is an `IdleTimeLoop`."""
    loop = asyncio._get_running_loop()
    return loop if isinstance(loop, IdleTimeLoop) else None


class IdleTimeLoop(asyncio.SelectorEventLoop):
    """An event loop whose `time` counts the seconds in which the process was idle."""

    def __init__(self, *, fast: bool = False) -> None:
        # Other systems deliver the packets of local sockets in the background.
        self._clock = _IdleTimeSelector(fast=fast and sys.platform == "linux")
        self._epoch = time_ns() / 1e9 - self._clock.now
        super().__init__(self._clock)

    def time(self) -> float:
        return self._clock.now

    def now_ms(self) -> int:
        """Return the wall-clock time at which the loop was created, plus the time that it has counted since."""
        return int((self._epoch + self._clock.now) * 1000)


class Stopwatch:
    """Measures how long the running `IdleTimeLoop` waits. Unlike wall-clock time, that may have an upper bound."""

    def __init__(self) -> None:
        loop = running_loop()
        if loop is None:
            raise TypeError("the clock of this loop depends on the load of the machine: use harness.clocks.run")
        self._loop = loop
        self._began = loop.time()

    @property
    def idle_seconds(self) -> float:
        return self._loop.time() - self._began


class _IdleTimeSelector(selectors.DefaultSelector):
    def __init__(self, *, fast: bool) -> None:
        super().__init__()
        self._fast = fast
        self._earlier_threads = set(threading.enumerate())
        self.now = monotonic()
        self._advanced_at = self.now

    def select(self, timeout: float | None = None) -> _Events:
        events = super().select(0)
        if not events and timeout and self._fast and self._earlier_threads.issuperset(threading.enumerate()):
            return self._jump(min(timeout, JUMP_SECONDS))
        if not events and timeout != 0:
            events = self._wait_for_threads()
        self._advance(TURN_SECONDS)
        if not events and timeout != 0:
            events = super().select(timeout)
            self._advance(float("inf") if timeout is None else timeout)
        return events

    def _jump(self, seconds: float) -> _Events:
        """Advance the clock by `seconds`, unless an event arrives within a millisecond."""
        events = super().select(_POLL_SECONDS)
        self._advance(TURN_SECONDS)
        if not events:
            self.now += seconds
        return events

    def _wait_for_threads(self) -> _Events:
        """Wait until there is an event or all other threads sleep."""
        deadline = monotonic() + BUSY_SECONDS_MAX
        while _another_thread_is_busy() and monotonic() < deadline:
            if events := super().select(_POLL_SECONDS):
                return events
        # A thread may have reported its result just before it went to sleep.
        return super().select(0)

    def _advance(self, seconds_max: float) -> None:
        real = monotonic()
        self.now += min(real - self._advanced_at, seconds_max)
        self._advanced_at = real


def _another_thread_is_busy() -> bool:
    """Return True if a thread runs, or waits for a core or for the disk. Only Linux tells."""
    own = str(threading.get_native_id())
    try:
        threads = os.listdir("/proc/self/task")
    except OSError:
        return False
    return any(_state(thread) in (b"R", b"D") for thread in threads if thread != own)


def _state(thread: str) -> bytes:
    # The thread may have ended.
    with contextlib.suppress(OSError), open(f"/proc/self/task/{thread}/stat", "rb", buffering=0) as stat:
        return stat.read().rpartition(b") ")[2][:1]
    return b""
