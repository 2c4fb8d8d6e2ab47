"""Shared by all unit tests: clocks that the load of the machine does not advance; see `harness.clocks`."""

from __future__ import annotations

import asyncio
import threading

import pytest

from harness.clocks import IdleTimeLoop, running_loop
from ottla.runtime.clock import SystemClock

_MONOTONIC = SystemClock.monotonic
_NOW_MS = SystemClock.now_ms


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "fast_clock: the loop's clock jumps towards the next timer; see harness.clocks")


@pytest.fixture(autouse=True)
def _idle_time(request: pytest.FixtureRequest):
    """Let `asyncio.run` use an `IdleTimeLoop`, and let the `SystemClock` of a node follow that loop."""
    ordinary = asyncio.events.new_event_loop
    test_thread = threading.current_thread()
    fast = request.node.get_closest_marker("fast_clock") is not None

    def new_event_loop() -> asyncio.AbstractEventLoop:
        # Loops in other threads belong to the product.
        return IdleTimeLoop(fast=fast) if threading.current_thread() is test_thread else ordinary()

    def monotonic(clock: SystemClock) -> float:
        loop = running_loop()
        return _MONOTONIC(clock) if loop is None else loop.time()

    def now_ms(clock: SystemClock) -> int:
        loop = running_loop()
        return _NOW_MS(clock) if loop is None else loop.now_ms()

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(asyncio.events, "new_event_loop", new_event_loop)
        # Otherwise sessions would expire by the time of the machine, and heartbeats be sent by that of the loop.
        patch.setattr(SystemClock, "monotonic", monotonic)
        patch.setattr(SystemClock, "now_ms", now_ms)
        yield
