"""The parts of the harness that make tests independent of load, and of other programs on the machine."""

from __future__ import annotations

import asyncio
import hashlib
import inspect
import os
import socket
import subprocess
import sys
import threading
import time
from pathlib import Path

import pytest

from harness import clocks, default_ports, processes
from harness.tables import each_row
from harness.work import lines_at_most
from ottla.runtime.clock import SystemClock


async def test_a_stall_of_the_loop_does_not_advance_its_clock():
    watch = clocks.Stopwatch()
    clock = SystemClock()
    began = clock.monotonic()
    began_ms = clock.now_ms()
    async with asyncio.timeout(0.05):
        time.sleep(0.1)
        await asyncio.sleep(0.01)
    assert watch.idle_seconds == pytest.approx(0.01, abs=0.002)
    assert clock.monotonic() - watch.idle_seconds == pytest.approx(began, rel=0, abs=1e-6)  # tidy: not a real clock
    assert clock.now_ms() - began_ms == pytest.approx(10, abs=3)


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux tells the state of a thread")
async def test_a_timer_waits_for_a_thread_that_works(monkeypatch):
    monkeypatch.setattr(clocks, "BUSY_SECONDS_MAX", 100)
    async with asyncio.timeout(0.02):
        await asyncio.to_thread(hashlib.pbkdf2_hmac, "sha256", b"password", b"salt", 300_000)


async def test_a_timer_does_not_wait_for_a_thread_that_sleeps(monkeypatch):
    monkeypatch.setattr(clocks, "BUSY_SECONDS_MAX", 1000)
    release = threading.Event()
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(asyncio.to_thread(release.wait), 0.01)
    release.set()


async def test_a_task_that_never_waits_does_not_stop_timers():
    timer = asyncio.ensure_future(asyncio.sleep(0.01))
    while not timer.done():
        await asyncio.sleep(0)


@pytest.mark.skipif(sys.platform != "linux", reason="only on Linux the clock jumps")
@pytest.mark.fast_clock
async def test_a_fast_clock_jumps_to_each_timer_and_not_past_a_socket(monkeypatch):
    monkeypatch.setattr(clocks, "JUMP_SECONDS", 3600)
    loop = asyncio.get_running_loop()
    watch = clocks.Stopwatch()
    left, right = socket.socketpair()
    with left, right:
        right.setblocking(False)
        loop.call_later(1000, left.send, b"x")
        async with asyncio.timeout(1001):
            assert await loop.sock_recv(right, 1) == b"x"
    assert watch.idle_seconds == pytest.approx(1000, abs=0.01)


@pytest.mark.fast_clock
async def test_a_fast_clock_does_not_jump_while_a_new_thread_is_alive(monkeypatch):
    monkeypatch.setattr(clocks, "JUMP_SECONDS", 3600)
    async with asyncio.timeout(1000):
        await asyncio.to_thread(time.sleep, 0.05)


def test_each_row_of_a_table_runs_and_the_failed_rows_are_named():
    seen = []

    @each_row(("number", "square"), [(1, 1), (2, 5), (3, 9), (4, None)])
    def check(number, square, offset):
        seen.append(number + offset)
        if square is None:
            pytest.skip("no answer")
        assert number * number == square

    assert list(inspect.signature(check).parameters) == ["offset"]
    with pytest.raises(ExceptionGroup, match="2 of 4 rows failed") as raised:
        check(offset=10)
    assert seen == [11, 12, 13, 14]
    assert [failure.__notes__ for failure in raised.value.exceptions] == [
        ["in the row {'number': 2, 'square': 5}"],
        ["in the row {'number': 4, 'square': None}"],
    ]


def test_a_stopwatch_refuses_an_ordinary_loop():
    async def main():
        clocks.Stopwatch()

    with asyncio.Runner(loop_factory=asyncio.SelectorEventLoop) as runner, pytest.raises(TypeError, match="load"):
        runner.run(main())


def test_too_much_work_is_stopped_although_the_code_handles_all_errors():
    def count(limit):
        number = 0
        while number != limit:
            try:
                number += 1
            except Exception:
                continue

    with lines_at_most(1000):
        count(100)
    with pytest.raises(AssertionError, match="more than 1,000 lines"), lines_at_most(1000):
        count(-1)


def test_free_ports_are_reserved_and_can_be_used():
    first = processes.free_port(count=3)
    for port in range(first, first + 3):
        with pytest.raises(OSError, match="in use"):
            processes.reserve_port(port)
        socket.create_server(("127.0.0.1", port)).close()


def test_the_guarded_ports_are_the_defaults_of_the_product():
    from ottla.broker.server.listeners import CONTROLLER_PORT
    from ottla.cli.launch.services_process import SERVICES
    from ottla.cli.launch.start_settings import DEFAULT_PORT

    assert set(default_ports.PORTS) == {DEFAULT_PORT, CONTROLLER_PORT, *(service.port for service in SERVICES.values())}


CARELESS_TESTS = """
import asyncio, contextlib, socket
from harness import default_ports

default_ports.PORTS[{port}] = "the example"

def test_bind():
    socket.create_server(("127.0.0.1", {port}))

def test_handled_error():
    with contextlib.suppress(OSError):
        asyncio.run(asyncio.open_connection("127.0.0.1", {port}))

def test_other_port():
    socket.create_server(("127.0.0.1", 0)).close()
"""


def test_a_test_that_uses_a_default_port_fails_and_does_not_reach_it(tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as server:
        port = server.getsockname()[1]
        (tmp_path / "test_careless.py").write_text(CARELESS_TESTS.format(port=port))
        environment = os.environ | {
            "PYTHONPATH": str(Path(default_ports.__file__).parents[1]),
            "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1",
        }
        command = [sys.executable, "-m", "pytest", "-q", "-p", "harness.default_ports"]
        done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)
        server.setblocking(False)
        with pytest.raises(BlockingIOError):
            server.accept()
    assert "2 failed, 1 passed" in done.stdout
    assert f"bind of 127.0.0.1:{port}, the default port of the example" in done.stdout
    assert f"connect of 127.0.0.1:{port}, the default port of the example" in done.stdout
