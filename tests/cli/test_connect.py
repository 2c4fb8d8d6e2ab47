"""`ottla connect`: managing connectors over a worker's REST API, and running one in the foreground."""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path

import pytest

from harness.clusters import Cluster, ottla_command
from harness.command import Ottla
from harness.connect_workers import connect_cluster
from harness.processes import end, free_port, spawn, wait_until

pytestmark = pytest.mark.timeout(240)


def source(tmp_path: Path, topic: str) -> dict[str, str]:
    (tmp_path / "in.txt").write_text("one\ntwo\nthree\n")
    file = str(tmp_path / "in.txt")
    return {"connector.class": "FileStreamSource", "file": file, "topic": topic, "value.converter": "StringConverter"}


def test_the_life_of_a_connector(ottla: Ottla, cluster: Cluster, tmp_path: Path, unique: Callable[[str], str]) -> None:
    topic, file = ottla.topic(), tmp_path / "connector.json"
    config = source(tmp_path, topic) | {"tasks.max": 1, "confluent.license": "none"}
    file.write_text(json.dumps({"name": "in/1", "config": config}), encoding="utf-16")
    with connect_cluster(cluster.bootstrap, tmp_path, unique("connect"), {}) as start:
        ottla.environment["KAFKA_CONNECT_URL"] = start().url
        assert b"warning: confluent.license has no effect" in ottla("connect", "create", str(file)).stderr
        assert b"already exists" in ottla("connect", "create", str(file), code=1).stderr
        assert ottla("consume", topic, "-n", "3").stdout == b"one\ntwo\nthree\n"
        assert ottla("connect", "list").stdout.split()[5:] == [
            b"in/1",
            b"source",
            b"FileStreamSource",
            b"RUNNING",
            b"1/1",
        ]

        wait_until(lambda: bool(ottla.json("connect", "offsets", "in/1")), seconds=60, what="the offset")
        offsets = [{"partition": {"filename": config["file"]}, "offset": {"position": 8}}]
        assert (
            ottla.json("connect", "offsets", "in/1", "--set", "-", "-y", stdin=json.dumps(offsets).encode()) == offsets
        )
        assert ottla("consume", topic, "-n", "4").stdout.split()[3] == b"three"

        ottla("connect", "pause", "in/1")
        assert ottla.json("connect", "offsets", "in/1", "--reset", "-y") == []
        assert ottla.json("connect", "status", "in/1")["state"] == "PAUSED"
        ottla("connect", "create", str(file), "--update", "-c", f"file={tmp_path}")
        ottla("connect", "resume", "in/1")
        ottla("connect", "restart", "in/1", "--failed")
        wait_until(
            lambda: (
                (done := ottla.run("connect", "status", "in/1")).returncode == 1
                and b"not a regular" in done.stdout
                and b"`ottla explain" in done.stderr
            ),
            seconds=60,
            what="the failure",
        )
        ottla("connect", "delete", "in/1", "-y")
        assert b"Connector in/1 not found" in ottla("connect", "status", "in/1", code=1).stderr


def test_a_dry_run_prints_records_and_a_run_resumes(ottla: Ottla, tmp_path: Path, unique: Callable[[str], str]) -> None:
    topic, file = ottla.topic(), tmp_path / "source.properties"
    file.write_text("".join(f"{key}={value}\r\n" for key, value in source(tmp_path, topic).items()))
    printed = ottla("connect", "run", str(file), "--dry-run", "--limit", "2").stdout.splitlines()
    assert list(map(json.loads, printed)) == [{"topic": topic, "key": None, "value": line} for line in ("one", "two")]

    command = [*ottla_command(), "connect", "run", str(file), "-c", f"name={unique('in')}", "-b", ottla.bootstrap]
    for count in (3, 4):
        process = spawn(command, stderr=tmp_path / "log")
        try:
            assert (
                ottla("consume", topic, "-n", str(count)).stdout.split() == [b"one", b"two", b"three", b"four"][:count]
            )
        finally:
            assert end(process) == 0
        with (tmp_path / "in.txt").open("a") as lines:
            lines.write("four\n")

    sink = {"connector.class": "FileStreamSink", "topics": topic, "file": "out", "value.converter": "StringConverter"}
    printed = ottla(
        "connect", "run", "-", "--dry-run", stdin=json.dumps(sink).encode(), cwd=tmp_path
    ).stdout.splitlines()
    assert [json.loads(line)["value"] for line in printed] == ["one", "two", "three", "four"]
    assert not (tmp_path / "out").exists()


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ('{"name": "a",}', b"is not valid JSON: Illegal trailing comma before end of object: line 1"),
        ("name=a", b"it has no connector.class"),
        ("connector.class=FileStreamSource\nfile=f\ntopik=t", b"topik: unknown setting; did you mean topic?"),
    ],
)
def test_a_bad_file_gets_its_cause(ottla: Ottla, text: str, message: bytes) -> None:
    assert message in ottla("connect", "run", "-", "--dry-run", stdin=text.encode(), code=1).stderr


def test_without_a_worker_the_exit_code_is_3(ottla: Ottla) -> None:
    assert b"ottla connect start" in ottla("connect", "list", "--url", f"127.0.0.1:{free_port()}", code=3).stderr
