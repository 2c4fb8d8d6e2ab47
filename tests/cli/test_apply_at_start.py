"""`ottla start --apply`."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from harness.clusters import ottla_command
from harness.command import Ottla
from harness.processes import end, first_line, spawn
from ottla.client.sync import Admin, Producer

LAYOUT = """
[topics.orders]
partitions = 2
replicas = %d
config = { retention.ms = "%s", min.insync.replicas = 2 }

[[acls]]
user = "web"
allow = "produce"
resources = "topic:orders"
"""
SCHEMA = """
[schemas.orders-value]
schema = '"string"'
"""


@contextmanager
def running(home: Path, layout: str, *options: str) -> Iterator[subprocess.Popen[bytes]]:
    (home / "layout.toml").write_text(layout)
    command = [*ottla_command(), "start", "--port", "0", "--data", "data", "--apply", "layout.toml", *options]
    process = spawn(command, stderr=home / "log", cwd=home, env=Ottla("", home).environment)
    try:
        yield process
    finally:
        assert end(process, patience=60) == 0, (home / "log").read_text()


def test_a_restart_applies_the_file_again_but_accepts_no_loss(tmp_path: Path) -> None:
    for retention, outcome, days in (("2d", "ready", 2), ("3d", "ready", 3), ("1d", "failed", 3)):
        with running(tmp_path, LAYOUT % (3, retention)) as process:
            bootstrap = first_line(process, seconds=90).removeprefix("ready bootstrap=")
            with Admin(bootstrap) as admin, Producer(bootstrap) as producer:
                assert len(admin.describe_topics(["orders"])[0].partitions) == 2
                producer.send("orders", b"tea")
                assert first_line(process, seconds=90) == f"{outcome} apply=layout.toml"
                settings = {entry.name: entry.value for entry in admin.describe_config("orders")}
                assert settings["retention.ms"] == str(days * 86_400_000)
    log = (tmp_path / "log").read_text()
    assert "loss: Records older than 1 day" in log
    assert "the ACLs are not applied" in log


def test_a_secured_cluster_with_a_service(tmp_path: Path) -> None:
    pytest.importorskip("cryptography")
    options = ("--brokers", "2", "--secure", "--services", "registry")
    with running(tmp_path, LAYOUT % (2, "2d") + SCHEMA, *options) as process:
        lines = [first_line(process, seconds=120).partition("=")[0] for _ in range(3)]
        assert lines == ["ready bootstrap", "ready registry", "ready apply"], (tmp_path / "log").read_text()
        exported = Ottla("", tmp_path)("export").stdout.decode()
    assert "authentication failed" not in (tmp_path / "log").read_text()
    for part in ("replicas = 2", "[schemas.orders-value]", 'user = "web"'):
        assert part in exported


@pytest.mark.parametrize(
    ("layout", "message"), [("[topic.a]", "did you mean topics?"), (SCHEMA, "needs the service registry")]
)
def test_a_file_that_cannot_work_fails_the_start(tmp_path: Path, layout: str, message: str) -> None:
    (tmp_path / "layout.toml").write_text(layout)
    done = Ottla("", tmp_path)("start", "--port", "0", "--ephemeral", "--apply", "layout.toml", code=2, cwd=tmp_path)
    assert message in done.stderr.decode()
    assert done.stdout == b""
