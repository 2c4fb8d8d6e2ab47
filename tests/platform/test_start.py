"""`ottla start` with all services: one command, and the whole platform answers."""

from __future__ import annotations

import os
import signal
import socket
import subprocess
from contextlib import closing
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import urlopen

import pytest

from harness.clusters import ottla_command
from harness.processes import wait_until
from harness.started import NAMES, ask, started
from ottla.client.sync import Admin
from ottla.streams.stores.disk import DirectoryBackend


def children(process: subprocess.Popen[bytes]) -> list[int]:
    """The processes that a process has started."""
    found = Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text()
    return [int(one) for one in found.split()]


def test_every_service_answers_and_starts_with_its_first_client(tmp_path: Path) -> None:
    with started(tmp_path, "--services", "all", "--log-level", "info") as (process, addresses):
        assert tuple(addresses) == NAMES
        assert children(process) == []
        assert ask(f"{addresses['registry']}/subjects") == []
        assert ask(f"{addresses['connect']}/connectors") == []
        assert ask(f"{addresses['sql']}/info")["KsqlServerInfo"]["serverStatus"] == "RUNNING"
        assert ask(f"{addresses['console']}/api/cluster")["brokers"] == 1
        (child,) = children(process)
        os.kill(child, signal.SIGKILL)
        assert ask(f"{addresses['registry']}/subjects") == []
        (child,) = children(process)
    wait_until(lambda: not Path(f"/proc/{child}").exists(), seconds=10, what="the services' process to end")
    assert "service started" in (tmp_path / "log").read_text()


def test_queries_are_resumed_without_a_client(tmp_path: Path) -> None:
    create = "CREATE STREAM s (id INT KEY, v INT) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON', PARTITIONS=1);"
    with started(tmp_path, "--services", "sql", lines=2) as (_, addresses):
        ask(f"{addresses['sql']}/ksql", {"ksql": create})
    with started(tmp_path, "--services", "sql", lines=2) as (process, addresses):
        wait_until(lambda: bool(children(process)), seconds=10, what="the services' process to start")
        assert ask(f"{addresses['sql']}/ksql", {"ksql": "SHOW STREAMS;"})[0]["streams"][0]["name"] == "S"


def test_a_service_that_cannot_resume_is_retried_while_the_others_serve(tmp_path: Path) -> None:
    extension = tmp_path / "functions.py"
    log = tmp_path / "log"
    options = ("--services", "registry,sql", "-c", f"ksql.extension.dir={tmp_path}", "--log-level", "info")
    create = "CREATE STREAM s (id INT KEY, v INT) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON', PARTITIONS=1);"
    with started(tmp_path, *options, lines=3) as (_, addresses):
        ask(f"{addresses['sql']}/ksql", {"ksql": f"{create} CREATE STREAM copied AS SELECT * FROM s;"})
        ask(f"{addresses['sql']}/ksql", {"ksql": "INSERT INTO s (id, v) VALUES (1, 1);"})
        with Admin(addresses["bootstrap"]) as admin:
            wait_until(
                lambda: any(admin.group_offsets(group.group_id) for group in admin.list_groups()),
                seconds=60,
                what="the query's first commit",
            )
    extension.write_text("import not_installed\n")
    log.unlink()
    with started(tmp_path, *options, lines=3) as (_, addresses):
        wait_until(lambda: "not_installed" in log.read_text(), seconds=60, what="the first attempt")
        assert ask(f"{addresses['registry']}/subjects") == []
        with pytest.raises(HTTPError) as refused:
            urlopen(f"{addresses['sql']}/info", timeout=60)
        with refused.value as answer:
            assert (answer.status, b"not_installed" in answer.read()) == (503, True)
        check = [*ottla_command(), "cluster", "health", "-b", addresses["bootstrap"], "--sql-url", addresses["sql"]]
        health = subprocess.run(check, capture_output=True, text=True, check=False)
        assert (health.returncode, "not_installed" in health.stdout) == (1, True), health.stdout
        extension.unlink()
        wait_until(lambda: "service started service=sql" in log.read_text(), seconds=60, what="a later attempt")
    assert "the services process exited" not in log.read_text()


def test_sql_state_is_kept_in_the_data_directory_until_its_table_is_dropped(tmp_path: Path) -> None:
    (tmp_path / "twice.py").write_text(
        "from ottla.sql.udf import udf\n@udf\ndef twice(number: int) -> int:\n    return 2 * number\n"
    )
    options = ("--services", "sql", "-c", f"ksql.extension.dir={tmp_path}", "-c", "group.initial.rebalance.delay.ms=0")
    create = """CREATE STREAM s (id INT KEY, v BIGINT) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON', PARTITIONS=1);
        INSERT INTO s VALUES (1, 21);
        CREATE TABLE t AS SELECT id, SUM(TWICE(v)) AS total FROM s GROUP BY id;"""
    state = tmp_path / "data" / "__cluster_metadata-0" / "sql-state"
    with started(tmp_path, *options, lines=2) as (_, addresses):
        ask(f"{addresses['sql']}/ksql", {"ksql": create, "streamsProperties": {"auto.offset.reset": "earliest"}})
        assert ask(f"{addresses['sql']}/query", {"ksql": "SELECT * FROM t;"})[1]["row"]["columns"] == [1, 42]
    (store,) = state.glob("*/0/*/0")
    with closing(DirectoryBackend(store, durable=True)) as backend:
        assert backend.offset > 0, "a restart reads the changelog from here on"
    with started(tmp_path, *options, lines=2) as (_, addresses):
        assert ask(f"{addresses['sql']}/query", {"ksql": "SELECT * FROM t;"})[1]["row"]["columns"] == [1, 42]
        ask(f"{addresses['sql']}/ksql", {"ksql": "DROP TABLE t;"})
        assert list(state.iterdir()) == []


def test_without_the_usual_port_there_are_no_services(tmp_path: Path) -> None:
    with started(tmp_path, lines=1) as (process, addresses):
        assert tuple(addresses) == ("bootstrap",)
        assert children(process) == []
    assert "services are off on ports other than 9092 unless --services is given" in (tmp_path / "log").read_text()


def test_services_that_were_turned_off_need_no_note(tmp_path: Path) -> None:
    with started(tmp_path, "--services", "none", lines=1):
        pass
    assert (tmp_path / "log").read_text() == ""


def test_an_unknown_service_is_refused(tmp_path: Path) -> None:
    command = [*ottla_command(), "start", "--port", "0", "--data", str(tmp_path / "data"), "--services", "registri"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=30, check=False)
    assert done.returncode == 2
    assert "unknown service 'registri'; choose from registry, connect, sql, console" in done.stderr


def test_a_port_that_is_taken_costs_one_service_only(tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        with started(tmp_path, "--services", f"registry:{port},sql", lines=2) as (_, addresses):
            assert tuple(addresses) == ("bootstrap", "sql")
    assert (
        f"registry is disabled: cannot listen on port {port}: the port is in use by another process"
        in (tmp_path / "log").read_text()
    )
    assert "fix: start with `--services registry:0,sql:0`" in (tmp_path / "log").read_text()


def test_a_live_view_that_is_open_does_not_hold_up_the_end(tmp_path: Path) -> None:
    with started(tmp_path, "--services", "console", lines=2) as (process, addresses):
        with Admin(addresses["bootstrap"]) as admin:
            admin.create_topic("watched")
        with urlopen(f"{addresses['console']}/api/topics/watched/records", timeout=30) as stream:
            assert stream.readline().startswith(b"data: ")
            process.send_signal(signal.SIGINT)
            assert process.wait(8) == 0
    assert (tmp_path / "log").read_text() == ""


def test_a_taken_port_of_the_broker_is_the_only_complaint(tmp_path: Path) -> None:
    """Whoever starts a second broker by mistake finds the services' ports taken, too."""
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = str(taken.getsockname()[1])
        options = ["--port", port, "--data", str(tmp_path / "data"), "--services", f"registry:{port}"]
        done = subprocess.run(
            [*ottla_command(), "start", *options], capture_output=True, text=True, timeout=30, check=False
        )
    assert done.returncode == 1
    assert done.stderr.startswith(f"error: 127.0.0.1:{port} is in use by another process\n")
    assert "services are off unless --services is given" in done.stderr


def test_a_taken_port_of_the_controller_is_not_blamed_on_the_broker(tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        address = f"127.0.0.1:{taken.getsockname()[1]}"
        options = ["--port", "0", "--data", str(tmp_path), "-c", f"controller.quorum.voters=1@{address}"]
        done = subprocess.run(
            [*ottla_command(), "start", *options], capture_output=True, text=True, timeout=30, check=False
        )
    assert done.returncode == 1
    assert f"error: cannot listen on CONTROLLER://{address}: " in done.stderr


def test_a_service_alone_names_the_port_that_is_taken() -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = str(taken.getsockname()[1])
        command = [*ottla_command(), "console", "start", "-b", f"127.0.0.1:{port}", "--port", port]
        done = subprocess.run(command, capture_output=True, text=True, timeout=30, check=False)
    assert done.returncode == 1
    assert (
        f"error: console cannot listen on 127.0.0.1, port {port}: the port is in use by another process\n"
        in done.stderr
    )
