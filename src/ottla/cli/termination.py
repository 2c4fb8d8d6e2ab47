"""SIGTERM for commands that run until they are stopped, and have clients to close.

Without a handler, a process ends without leaving its group, and the first process of a container ignores the signal.
"""

import asyncio
import os
import signal
import threading
from collections.abc import Awaitable
from typing import Final

TERMINATED: Final = 128 + signal.SIGTERM
"""The exit status that a shell reports for a process which the signal has killed."""
STOP_SECONDS: Final = 8
"""Less than the 10 seconds after which Docker kills a container."""


async def run_until_terminated(work: Awaitable[None]) -> bool:
    """Return True if SIGTERM has cancelled the work. The process exits if that takes over ``STOP_SECONDS``."""
    if threading.current_thread() is not threading.main_thread():
        await work
        return False
    loop = asyncio.get_running_loop()
    task = asyncio.current_task()
    assert task is not None
    is_terminated = False

    def on_signal(*_: object) -> None:
        nonlocal is_terminated
        if is_terminated:  # Tools like `timeout` send it twice.
            return
        is_terminated = True
        signal.signal(signal.SIGALRM, lambda *_: os._exit(TERMINATED))
        signal.alarm(STOP_SECONDS)
        loop.call_soon_threadsafe(task.cancel)

    # A handler of the event loop would not run while a write to a full pipe blocks.
    previous = signal.signal(signal.SIGTERM, on_signal)
    try:
        await work
    except asyncio.CancelledError:
        if not is_terminated:
            raise
    finally:
        if not is_terminated:
            signal.signal(signal.SIGTERM, previous)
    return is_terminated
