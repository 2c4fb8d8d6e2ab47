"""`ottla consume` at SIGTERM."""

import sys
from pathlib import Path

import pytest

from harness import clusters, names
from harness.command import Ottla
from harness.processes import end, first_line, spawn
from ottla.client import GroupDescription
from ottla.client.sync import Admin

BLOCKED = """
import asyncio, os
from ottla.cli import termination
async def write():
    print("writing", flush=True)
    _, pipe = os.pipe()
    while True:
        os.write(pipe, bytes(100_000))
termination.STOP_SECONDS = 1
asyncio.run(termination.run_until_terminated(write()))
"""


def test_a_consumer_leaves_its_group(ottla: Ottla, tmp_path: Path) -> None:
    topic, group = ottla.topic(), names.unique("group")
    ottla("produce", topic, stdin=b"tea\n")
    command = [*clusters.ottla_command(), "consume", topic, "-g", group, "-o", "start"]
    process = spawn(command, stderr=tmp_path / "log", env=ottla.environment)
    try:
        assert first_line(process, seconds=60) == "tea"
    finally:
        status = end(process)
    with Admin(ottla.bootstrap) as admin:
        described = admin.describe_groups([group])[group]
    assert isinstance(described, GroupDescription)
    assert (status, len(described.members)) == (143, 0)


@pytest.mark.soak
def test_a_full_pipe_does_not_keep_the_process_alive(tmp_path: Path) -> None:
    process = spawn([sys.executable, "-c", BLOCKED], stderr=tmp_path / "log")
    assert first_line(process, seconds=60) == "writing"
    assert end(process) == 143
