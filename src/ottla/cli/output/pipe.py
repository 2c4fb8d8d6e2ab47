"""The reader at the other end of stdout: whether it still exists, and whether it has taken what was written."""

import io
import os
import select
import stat
import sys
from typing import Final

PAUSE_SECONDS_MIN: Final = 0.0005
PAUSE_SECONDS_MAX: Final = 0.05


def stdout_is_pipe() -> bool:
    return stat.S_ISFIFO(_stdout_mode())


def stdout_is_file() -> bool:
    return stat.S_ISREG(_stdout_mode())


def _stdout_mode() -> int:
    try:
        return os.fstat(sys.stdout.fileno()).st_mode
    except io.UnsupportedOperation:
        return 0


def check_reader() -> None:
    """Raise ``BrokenPipeError`` if stdout is a pipe without a reader, for example after ``| head`` has ended."""
    if _is_reader_gone():
        raise BrokenPipeError


async def hand_over(data: bytes) -> None:
    """Write to the pipe on stdout, and wait until its reader has taken all bytes. Raises ``BrokenPipeError``.

    Only Linux tells the writer how much is unread. Elsewhere this returns when the bytes are in the pipe.
    """
    for start in range(0, len(data), select.PIPE_BUF):
        # An empty pipe takes this many bytes whole, without blocking the event loop.
        os.write(sys.stdout.fileno(), data[start : start + select.PIPE_BUF])
        await _wait_until_read()


async def _wait_until_read() -> None:
    import asyncio

    pause = PAUSE_SECONDS_MIN
    while _unread_bytes() and not _is_reader_gone():
        await asyncio.sleep(pause)
        pause = min(2 * pause, PAUSE_SECONDS_MAX)
    if _is_reader_gone() and _unread_bytes():
        raise BrokenPipeError


def _unread_bytes() -> int:
    import fcntl
    import termios

    return int.from_bytes(fcntl.ioctl(sys.stdout.fileno(), termios.FIONREAD, bytes(4)), sys.byteorder)


def _is_reader_gone() -> bool:
    try:
        number = sys.stdout.fileno()
    except io.UnsupportedOperation:
        return False
    watched = select.poll()
    # ``poll`` reports errors even without requested events.
    watched.register(number, 0)
    return any(event & select.POLLERR for _, event in watched.poll(0))
