"""Holds a process to the limits that DuckDB does not enforce. See docs/design/sql.md#time-and-memory-limits.

DuckDB neither looks at an interrupt nor counts its memory within one call of a function such as ``generate_series``.
Only the end of the process stops such a statement. DuckDB releases the GIL, so a thread can decide on that.
"""

import os
import resource
import select
import shutil
import signal
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final, NoReturn

CHECK_SECONDS: Final = 0.02
GRACE_CPU_SECONDS: Final = 1.0
"""How much processor time a statement may use after an interrupt. Unlike real time, it does not depend on the load."""
GRACE_SECONDS: Final = 10.0
"""How long it may wait instead."""
BLOCKED_CPU_SECONDS: Final = 10.0
"""How much processor time a child may use while its watchdog cannot get the GIL."""

_MIB: Final = 1 << 20
_OVERHEAD_BYTES: Final = 384 * _MIB
"""For fetched records, the rows on their way out, and libraries that are imported late."""


class MemoryCeiling:
    """How much the resident memory of this process may grow from now on, if its DuckDB has a certain limit."""

    def __init__(self, memory_limit_bytes: int) -> None:
        self.limit_bytes = memory_limit_bytes
        self._start_bytes = resident_bytes()
        self._is_suspended = False

    @contextmanager
    def suspended(self) -> Iterator[None]:
        """Do not count the memory that a block takes, during it or afterwards."""
        before = resident_bytes()
        self._is_suspended = True
        try:
            yield
        finally:
            self._start_bytes += max(0, resident_bytes() - before)
            self._is_suspended = False

    def overrun(self) -> str | None:
        """Return the message for the user if the process has grown by more."""
        # DuckDB's allocator keeps freed memory for a while, so a statement within the limit can occupy more.
        growth_bytes_max = self.limit_bytes * 3 // 2 + _OVERHEAD_BYTES
        if self._is_suspended or resident_bytes() - self._start_bytes <= growth_bytes_max:
            return None
        return (
            f"the statement was ended because it used more than {growth_bytes_max // _MIB} MiB, "
            f"with a memory limit of {self.limit_bytes // _MIB} MiB"
        )


def resident_bytes() -> int:
    """Return the memory of this process. Without ``/proc``, return its peak."""
    try:
        return int(Path("/proc/self/statm").read_bytes().split()[1]) * resource.getpagesize()
    except OSError:
        unit = 1 if sys.platform == "darwin" else 1024
        return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * unit


class GracePeriod:
    """The time that a statement has to react to an interrupt, from now."""

    def __init__(self) -> None:
        self._cpu_deadline = time.process_time() + GRACE_CPU_SECONDS
        self._deadline = time.monotonic() + GRACE_SECONDS

    def is_over(self) -> bool:
        return time.process_time() > self._cpu_deadline or time.monotonic() > self._deadline


class Watchdog:
    """The watchdog of a child process that runs statements. The process ends with its parent.

    The parent keeps the child's standard input open, and has created ``directory`` for its temporary files. Whichever
    of the two outlives the other removes it.
    """

    def __init__(self, directory: str) -> None:
        self._directory = directory
        tempfile.tempdir = directory

    def start(self, check: Callable[[], None]) -> None:
        """Call ``check`` from a thread, every ``CHECK_SECONDS``."""
        threading.Thread(target=self._watch, args=(check,), name="ottla watchdog", daemon=True).start()

    def exit(self) -> NoReturn:
        """End the process without waiting for DuckDB's threads."""
        shutil.rmtree(self._directory, ignore_errors=True)
        os._exit(0)

    def _watch(self, check: Callable[[], None]) -> None:
        parent = select.poll()
        parent.register(sys.stdin, select.POLLHUP)
        try:
            while not parent.poll(0):
                # The kernel ends the process when this timer expires.
                signal.setitimer(signal.ITIMER_PROF, BLOCKED_CPU_SECONDS)
                check()
                time.sleep(CHECK_SECONDS)
        finally:
            self.exit()
