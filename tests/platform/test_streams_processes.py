"""Several supervised instances from one command. Covers: streams/processes, `ottla streams run`."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import ProxyHandler, build_opener

import pytest

from harness.clusters import Cluster, ottla_command
from harness.processes import children, end, free_port, is_running, spawn, wait_until
from harness.streams import SECONDS, create, keys_of_partition, run
from ottla.client import KafkaError
from ottla.client.sync import Admin, Producer

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="finds the children in /proc")

PROGRAM = """
import os, pathlib, time
from ottla.streams import App, RecordError

def note(value):
    pathlib.Path(f"seen-{{value}}").touch()
    if value == "hang":
        time.sleep(600)
    return 1 // (value != "bad")

config = {{"group.instance.id": "node", "heartbeat.interval.ms": 100}}
app = App("{name}", "{bootstrap}", state_dir="state", commit_interval_ms=600_000, config=config, http={http})
app.stream("{name}-in", key=str, value=str).map(lambda value: note(value)).group_by_key().count(name="counts")
if __name__ == "__main__":
    import ottla.streams.processes
    ottla.streams.processes.STOP_SECONDS = float(os.environ["STOP_SECONDS"])
    try:
        app.run(processes=2)
    except RecordError as error:
        raise SystemExit(f"offset {{error.offset}} failed\\n{{error.__notes__[-1]}}")
"""


class Supervised:
    """An application of two processes, with two input partitions."""

    def __init__(self, name: str, admin: Admin, bootstrap: str, directory: Path) -> None:
        self.name, self.admin, self.bootstrap, self.directory = name, admin, bootstrap, directory
        self.port = free_port(count=2)
        self.started: list[subprocess.Popen[bytes]] = []
        (directory / "program.py").write_text(PROGRAM.format(name=name, bootstrap=bootstrap, http=self.port))
        run(create(bootstrap, {f"{name}-in": 2}))

    def start(self, *, by_command: bool = False, stop_seconds: float = 20) -> subprocess.Popen[bytes]:
        """Start it, and wait until each process has a partition."""
        command = [*ottla_command(), "streams", "run", "program:app", "--processes", "2"]
        process = spawn(
            command if by_command else [sys.executable, "program.py"],
            stderr=self.directory / "log",
            cwd=self.directory,
            env={"STOP_SECONDS": str(stop_seconds)},
        )
        self.started.append(process)
        wait_until(lambda: self.members() == {"node-0": 1, "node-1": 1}, seconds=SECONDS, what="two members")
        return process

    def members(self) -> dict[str | None, int]:
        group = self.admin.describe_groups([self.name])[self.name]
        members = () if isinstance(group, KafkaError) else group.members
        return {member.instance_id: len(member.assignment) for member in members}

    def process(self, *values: str) -> None:
        """Send one value to each partition, and wait until a function has got it."""
        with Producer(self.bootstrap) as producer:
            for partition, value in enumerate(values):
                producer.send(f"{self.name}-in", value.encode(), key=keys_of_partition(partition, 2)[0])
        paths = [self.directory / f"seen-{value}" for value in values]
        wait_until(lambda: all(path.exists() for path in paths), seconds=SECONDS, what=f"{values} processed")

    def answers(self, port: int, path: str) -> bool:
        try:
            build_opener(ProxyHandler({})).open(f"http://127.0.0.1:{port}{path}", timeout=SECONDS).close()
        except HTTPError as error:
            error.close()
            return False
        return True

    def committed(self) -> int:
        offsets = self.admin.group_offsets(self.name).values()
        return sum(committed.offset for committed in offsets if not isinstance(committed, KafkaError))

    @property
    def log(self) -> str:
        return (self.directory / "log").read_text()


@pytest.fixture
def app(cluster: Cluster, unique: Callable[[str], str], tmp_path: Path) -> Iterator[Supervised]:
    with Admin(cluster.bootstrap) as admin:
        supervised = Supervised(unique("processes"), admin, cluster.bootstrap, tmp_path)
        yield supervised
    for process in supervised.started:
        end(process)


def wait_ended(pids: list[int]) -> None:
    wait_until(lambda: not any(map(is_running, pids)), seconds=SECONDS, what="the end of the children")


def test_a_killed_child_is_restarted_and_sigterm_stops_all_with_a_commit(app: Supervised) -> None:
    supervisor = app.start()
    killed, survivor = children(supervisor.pid)
    os.kill(killed, signal.SIGKILL)
    wait_ended([killed])
    app.process("a", "b")
    pids = children(supervisor.pid)
    assert (len(pids), survivor in pids, app.committed()) == (2, True, 0)
    for port in (app.port, app.port + 1):
        wait_until(partial(app.answers, port, "/stores/counts/entries"), seconds=SECONDS, what="an answer to a query")
    assert end(supervisor) == 0, app.log
    assert (app.committed(), any(map(is_running, pids))) == (2, False)
    assert "process ended, restarting" in app.log
    assert {path.name for path in (app.directory / "state" / app.name).iterdir()} == {"0", "1"}


def test_ctrl_c_reaches_every_process_and_stops_the_command_with_a_commit(app: Supervised) -> None:
    supervisor = app.start(by_command=True)
    app.process("a", "b")
    for pid in (*children(supervisor.pid), supervisor.pid):
        os.kill(pid, signal.SIGINT)
    assert (supervisor.wait(SECONDS), app.committed()) == (0, 2), app.log


def test_the_error_of_one_child_is_raised_when_the_others_have_committed(app: Supervised) -> None:
    supervisor = app.start()
    pids = children(supervisor.pid)
    app.process("a", "b")
    app.process("bad")
    assert (supervisor.wait(SECONDS), app.committed(), any(map(is_running, pids))) == (1, 1, False)
    assert "offset 1 failed" in app.log
    assert "ZeroDivisionError" in app.log


def test_children_end_when_the_supervisor_is_killed_even_if_one_hangs(app: Supervised) -> None:
    supervisor = app.start(stop_seconds=3)
    pids = children(supervisor.pid)
    app.process("a", "hang")
    end(supervisor, signal.SIGKILL)
    wait_ended(pids)
    assert app.committed() == 1
