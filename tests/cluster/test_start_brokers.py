"""`ottla start --brokers N`: a whole cluster with one command, which ends with it."""

from __future__ import annotations

import os
import re
import shutil
import signal
import socket
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from harness.clusters import ottla_command
from harness.processes import child_commands, end, first_line, free_port, spawn, wait_until
from harness.several import read_all, wait_in_sync
from harness.started import ask
from ottla.client.sync import Admin, Producer

SHORT_SESSION = ("-c", "broker.session.timeout.ms=2000", "-c", "broker.heartbeat.interval.ms=400")


@contextmanager
def brokers(data: Path, *options: str, count: int = 3) -> Iterator[tuple[subprocess.Popen[bytes], str]]:
    """Run `ottla start` with free ports. Return the process and the addresses of its first line."""
    command = [*ottla_command(), "start", "--brokers", str(count), "--port", "0", "--data", str(data), *options]
    process = spawn(command, stderr=data.with_name("log"))
    try:
        line = first_line(process, seconds=30)
        assert line.startswith("ready bootstrap="), data.with_name("log").read_text()
        yield process, line.removeprefix("ready bootstrap=")
    finally:
        end(process)


def nodes_of(process: subprocess.Popen[bytes]) -> dict[int, int]:
    """Return the process of each node by its number."""
    commands = child_commands(process.pid)
    return {int(found[1]): child for child, text in commands.items() if (found := re.search(r"node\.id=(\d+)", text))}


def test_a_killed_node_starts_again_and_records_outlive_the_cluster(tmp_path: Path) -> None:
    data = tmp_path / "data"
    with brokers(data) as (process, bootstrap):
        assert len(bootstrap.split(",")) == 3
        with Admin(bootstrap) as admin:
            admin.create_topic("kept", partitions=1, replication_factor=3)
            with Producer(bootstrap) as producer:
                producer.send("kept", value=b"one")
            killed = nodes_of(process)[2]
            os.kill(killed, signal.SIGKILL)
            wait_until(lambda: nodes_of(process).get(2, killed) != killed, seconds=20, what="node 2 to start again")
            wait_in_sync(admin, "kept")
        assert end(process, signal.SIGINT) == 0
    assert {one.name for one in tmp_path.iterdir()} == {"data", "data-2", "data-3", "log"}
    with brokers(data) as (_, bootstrap):
        assert read_all(bootstrap, "kept", 1) == [b"one"]


def test_settings_reach_the_nodes_but_not_their_command_lines(tmp_path: Path) -> None:
    with brokers(tmp_path / "data", "-c", "message.max.bytes=1234567", count=2) as (process, bootstrap):
        with Admin(bootstrap) as admin:
            admin.create_topic("t", partitions=1)
            assert {entry.name: entry.value for entry in admin.describe_config("t")}["max.message.bytes"] == "1234567"
        assert ["1234567" in Path(f"/proc/{pid}/cmdline").read_text() for pid in nodes_of(process).values()] == [
            False
        ] * 2


@pytest.mark.parametrize("lost", ["data", "data-3"])
def test_a_directory_is_lost_while_the_cluster_is_stopped(tmp_path: Path, lost: str) -> None:
    data, values = tmp_path / "data", [b"0", b"1", b"2"]
    with brokers(data) as (_, bootstrap), Admin(bootstrap) as admin, Producer(bootstrap) as producer:
        admin.create_topic("kept", partitions=3)
        for partition, value in enumerate(values):
            producer.send("kept", value=value, partition=partition)
    shutil.rmtree(tmp_path / lost)
    with brokers(data, *SHORT_SESSION) as (_, bootstrap), Admin(bootstrap) as admin:
        wait_in_sync(admin, "kept")
        assert sorted(read_all(bootstrap, "kept", 3)) == values


def test_the_only_voter_does_not_start_anew_beside_its_second_broker(tmp_path: Path) -> None:
    data = tmp_path / "data"
    with brokers(data, count=2) as (_, bootstrap), Producer(bootstrap) as producer:
        producer.send("kept", value=b"one")
    shutil.rmtree(data)
    for options in ((), ("--brokers", "2")):
        done = start_fails(data, "--port", "0", *options)
        assert done.returncode == 2
        assert "has lost the metadata" in done.stderr
    shutil.copytree(tmp_path / "data-2" / "__cluster_metadata-0", data / "__cluster_metadata-0")
    with brokers(data, *SHORT_SESSION, count=2) as (_, bootstrap):
        assert read_all(bootstrap, "kept", 1) == [b"one"]


def test_a_single_broker_with_data_grows(tmp_path: Path) -> None:
    data = tmp_path / "data"
    with (
        brokers(data, "--services", "registry", count=1) as (process, bootstrap),
        Admin(bootstrap) as admin,
        Producer(bootstrap) as producer,
    ):
        admin.create_topic("kept", partitions=1)
        producer.send("kept", value=b"one")
        ask(f"{first_line(process, seconds=10).removeprefix('ready registry=')}/subjects")
    for count in (2, 3, 4):
        with brokers(data, count=count) as (_, bootstrap), Admin(bootstrap) as admin:
            assert len(admin.describe_cluster().brokers) == count
            assert len(admin.describe_quorum().voters) == (1 if count == 2 else 3)
            assert read_all(bootstrap, "kept", 1) == [b"one"]
            admin.create_topic(f"new-{count}", partitions=1, replication_factor=count)
            wait_in_sync(admin, f"new-{count}", count)
            wait_in_sync(admin, "_schemas", min(count, 3))
    for wrong in (1, 3):
        done = start_fails(data, "--brokers", str(wrong))
        assert done.returncode == 2
        assert "--brokers 4" in done.stderr
    for lost in (3, 4):
        shutil.rmtree(tmp_path / f"data-{lost}")
    done = start_fails(data, "--brokers", "2")
    assert done.returncode == 2, "one of three voters must not lead alone"
    assert "--brokers 3" in done.stderr


@pytest.mark.parametrize(
    ("others", "options", "reason"),
    [(["data-2"], (), "belongs to another cluster"), ([], ("-c", "node.id=7"), "belongs to node 7")],
)
def test_directories_of_other_brokers_stay_as_they_are(
    tmp_path: Path, others: list[str], options: tuple[str, ...], reason: str
) -> None:
    def files() -> dict[Path, bytes]:
        return {path: path.read_bytes() for path in tmp_path.rglob("*") if path.is_file()}

    for name in ("data", *others):
        with brokers(tmp_path / name, *options, count=1):
            pass
    before = files()
    done = start_fails(tmp_path / "data", "--brokers", "3", "--port", "0")
    assert files() == before
    assert done.returncode == 2
    assert reason in done.stderr


def test_a_backup_with_a_number_in_its_name_is_no_broker(tmp_path: Path) -> None:
    data = tmp_path / "data"
    with brokers(data, count=1):
        pass
    shutil.copytree(data, tmp_path / "data-20260101")
    with brokers(data) as (_, bootstrap):
        assert len(bootstrap.split(",")) == 3


def test_a_second_directory_of_a_broker_is_refused(tmp_path: Path) -> None:
    done = start_fails(tmp_path / "data", "--brokers", "3", "--port", "0", "-c", f"metadata.log.dir={tmp_path}/meta")
    assert done.returncode == 2
    assert "each broker one directory" in done.stderr


def test_services_stand_beside_the_cluster(tmp_path: Path) -> None:
    with brokers(tmp_path / "data", "--services", "registry") as (process, _):
        registry = first_line(process, seconds=10).removeprefix("ready registry=")
        assert ask(f"{registry}/subjects") == []


def start_fails(data: Path, *options: str) -> subprocess.CompletedProcess[str]:
    command = [*ottla_command(), "start", "--data", str(data), *options]
    return subprocess.run(command, capture_output=True, text=True, timeout=30, check=False)


def test_the_port_of_a_node_that_is_taken_is_named(tmp_path: Path) -> None:
    port = free_port(count=3)
    with socket.create_server(("127.0.0.1", port + 1)):
        done = start_fails(tmp_path / "data", "--brokers", "3", "--port", str(port))
    assert done.returncode == 1
    assert f"{port + 1}" in done.stderr
    assert "broker 2 failed to start" in done.stderr
