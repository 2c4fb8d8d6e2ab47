"""The machine's time, for a broker that shares its process with a test that freezes or shifts Python's clocks.

freezegun replaces the attributes of the module ``time``, including ``monotonic``. time-machine changes the C functions
behind them, so a reference that was saved earlier does not help either. Both leave the C library alone.
"""

import ctypes
import time
from typing import Final

# ``PyDLL`` keeps the interpreter lock, which the broker's thread would otherwise have to win back after each reading.
_clock_gettime: Final = ctypes.PyDLL(None).clock_gettime
_Timespec: Final = ctypes.c_long * 2


class RealClock:
    """A ``Clock`` that no patch of the module ``time`` affects."""

    __slots__ = ()

    def now_ms(self) -> int:
        return _nanoseconds(time.CLOCK_REALTIME) // 1_000_000

    def monotonic(self) -> float:
        return _nanoseconds(time.CLOCK_MONOTONIC) / 1e9


def _nanoseconds(clock_id: int) -> int:
    reading = _Timespec()
    _clock_gettime(clock_id, reading)
    return int(reading[0] * 1_000_000_000 + reading[1])
