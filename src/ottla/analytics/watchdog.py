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
from collections.abc import Callable
from pathlib import Path
from typing import Final, NoReturn

CHECK_SECONDS: Final = 0.02
GRACE_SECONDS: Final = 1.0
"""How long a statement may take to react to an interrupt."""
BLOCKED_CPU_SECONDS: Final = 10.0
"""How much processor time a child may use while its watchdog cannot get the GIL."""

_MIB: Final = 1 << 20
_OVERHEAD_BYTES: Final = 512 * _MIB
"""For the interpreter, its libraries, fetched records and the rows on their way out."""


def process_bytes_max(memory_limit_bytes: int) -> int:
    """Return the resident memory that a process may have whose DuckDB has this limit.

    DuckDB's allocator keeps freed memory for a while, so a statement within the limit can occupy more.
    """
    return memory_limit_bytes * 3 // 2 + _OVERHEAD_BYTES


def memory_overrun(memory_limit_bytes: int) -> str | None:
    """Return the message for the user if this process has more memory than ``process_bytes_max``."""
    allowed = process_bytes_max(memory_limit_bytes)
    if resident_bytes() <= allowed:
        return None
    return (
        f"the statement was ended because its process used more than {allowed // _MIB} MiB, "
        f"with a memory limit of {memory_limit_bytes // _MIB} MiB"
    )


def resident_bytes() -> int:
    """Return the memory of this process. Without ``/proc``, return its peak."""
    try:
        return int(Path("/proc/self/statm").read_bytes().split()[1]) * resource.getpagesize()
    except OSError:
        unit = 1 if sys.platform == "darwin" else 1024
        return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * unit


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
                # The kernel ends the process when this timer expires. Unlike real time, it is not affected by load.
                signal.setitimer(signal.ITIMER_PROF, BLOCKED_CPU_SECONDS)
                check()
                time.sleep(CHECK_SECONDS)
        finally:
            self.exit()
