"""The event loop: uvloop where it is installed, asyncio's own everywhere else."""

import asyncio
from collections.abc import Coroutine
from typing import Any


def new_event_loop() -> asyncio.AbstractEventLoop:
    """Create an event loop that supports ``add_reader``, which the network code needs for its sockets."""
    try:
        import uvloop  # noqa: PLC0415  (optional, and not worth its import where it is not used)
    except ImportError:
        return asyncio.SelectorEventLoop()
    return uvloop.new_event_loop()


def run[T](main: Coroutine[Any, Any, T]) -> T:
    """Run ``main`` on a new event loop and return its result."""
    with asyncio.Runner(loop_factory=new_event_loop) as runner:
        return runner.run(main)
