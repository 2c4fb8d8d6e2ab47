"""Services that cannot start: what their clients are told, and how often it is tried. Covers: services/server,
services/launcher."""

from __future__ import annotations

import asyncio
import json
import sys
from collections.abc import Mapping
from functools import partial
from itertools import pairwise
from pathlib import Path
from typing import Any
from urllib.error import HTTPError
from urllib.request import urlopen

import pytest

from ottla.cli.launch.services_process import open_socket, url_of, write_error
from ottla.services import launcher
from ottla.services.launcher import Launch, ServicesProcess, restart_seconds
from ottla.services.server import Service, ServiceServer, ServiceSocket


def ask(url: str) -> tuple[int, str, Any]:
    try:
        with urlopen(url, timeout=60) as response:
            return response.status, response.headers["Content-Type"], json.load(response)
    except HTTPError as error:
        with error:
            return error.status, error.headers["Content-Type"], json.load(error)


@pytest.mark.parametrize(
    ("name", "media_type", "field", "others"),
    [
        ("registry", "application/vnd.schemaregistry.v1+json", "message", {"error_code": 503}),
        ("connect", "application/json", "message", {"error_code": 503}),
        ("sql", "application/vnd.ksql.v1+json", "message", {"@type": "generic_error", "error_code": 50300}),
        ("console", "application/json", "error", {"code": 503}),
        ("rest", "application/json", "message", {"error_code": 503}),
    ],
)
def test_clients_of_each_api_can_read_why_it_does_not_start(
    name: str, media_type: str, field: str, others: dict[str, Any]
) -> None:
    def make() -> Service:
        raise ConnectionError("no cluster")

    async def run() -> tuple[int, str, Any]:
        listening = open_socket("127.0.0.1", 0)
        server = ServiceServer([ServiceSocket(name, listening, make, partial(write_error, name))])
        running = asyncio.create_task(server.run())
        try:
            return await asyncio.to_thread(ask, url_of(listening))
        finally:
            server.stop()
            await running

    answer = {field: f"the {name} service cannot start: no cluster", **others}
    assert asyncio.run(run()) == (503, media_type, answer)


def test_a_process_that_keeps_ending_starts_less_and_less_often() -> None:
    waits = [0.0]
    for _ in range(7):
        waits.append(restart_seconds(waits[-1], lived=2))
    assert waits[1:] == [1, 2, 4, 8, 16, 30, 30]
    assert restart_seconds(30, lived=40) == 1


def test_a_process_that_cannot_start_is_tried_again_with_longer_waits(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(launcher, "RESTART_SECONDS", 0.1)
    starts: list[float] = []
    enough = asyncio.Event()

    def command(_: Mapping[str, int]) -> Launch:
        starts.append(asyncio.get_running_loop().time())
        if len(starts) == 4:
            enough.set()
        # The first one is not even a program.
        return ["/nowhere/python"] if len(starts) == 1 else [sys.executable, "-S", "-c", "raise SystemExit(1)"], {}

    async def run() -> None:
        process = ServicesProcess({}, command)
        process.start(at_once=True)
        async with asyncio.timeout(60):
            await enough.wait()
        await process.stop()

    asyncio.run(run())
    gaps = [later - earlier for earlier, later in pairwise(starts)]
    assert gaps[0] >= 0.1
    assert gaps[1] >= 0.2
    assert gaps[2] >= 0.4


async def test_a_process_is_told_to_stop_by_more_than_the_end_of_its_input(tmp_path: Path) -> None:
    """That end does not come while a process that a test has forked holds the pipe open."""
    received = tmp_path / "received"
    program = "import sys; input(); file = open(sys.argv[1], 'w'); file.write(sys.stdin.read(1)); file.close()"
    process = ServicesProcess({}, lambda _: ([sys.executable, "-S", "-c", program, str(received)], {}))
    process.start(at_once=True)
    try:
        async with asyncio.timeout(60):
            while not received.exists():
                await asyncio.sleep(0.01)
    finally:
        await process.stop()
    assert received.read_text() == "\n"
