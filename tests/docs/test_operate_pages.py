"""The examples for operators that need systemd, Docker or another cluster, as far as they can run without those."""

from __future__ import annotations

import re
import shlex
from configparser import ConfigParser
from contextlib import ExitStack
from pathlib import Path

from docs.test_pages import DOCS, blocks, execute
from harness import clusters
from harness.compose import Compose, instruction
from harness.processes import end, first_line, spawn
from ottla.client.sync import Admin, Consumer, Producer

OPERATE = DOCS / "operate"


def first_block(page: str, language: str) -> str:
    text = (OPERATE / page).read_text(encoding="utf-8")
    return next(block.content for block in blocks(text) if block.language == language)


def test_the_systemd_unit_starts_a_broker_that_stops_cleanly(tmp_path: Path) -> None:
    unit = ConfigParser()
    unit.read_string(first_block("systemd.md", "ini"))
    service = unit["Service"]
    program, *arguments = shlex.split(service["ExecStart"])
    assert program == "/opt/ottla/bin/ottla"
    assert arguments[arguments.index("--data") + 1] == f"/var/lib/{service['StateDirectory']}"

    (tmp_path / "etc" / "ottla").mkdir(parents=True)
    (tmp_path / "etc" / "ottla" / "server.properties").touch()
    local = [f"{tmp_path}{argument}" if argument.startswith("/") else argument for argument in arguments]
    process = spawn([*clusters.ottla_command(), *local, "--port", "0"], stderr=tmp_path / "log")
    try:
        assert first_line(process, seconds=30).startswith("ready bootstrap=")
    finally:
        # Another status would make systemd report the stop as a failure.
        assert end(process) == 0, (tmp_path / "log").read_text()


def test_docker_run_has_the_ports_and_the_volume_of_the_image() -> None:
    commands = first_block("containers.md", "sh")
    published = re.findall(r"-p 127\.0\.0\.1:(\d+):\1\b", commands)
    assert published == instruction(r"^EXPOSE (.*)").split()
    assert re.findall(r"-v \w+:(\S+)", commands) == [instruction(r"^VOLUME (.*)")]


def test_the_compose_file_starts_a_broker_with_its_topics(tmp_path: Path) -> None:
    file = tmp_path / "compose.yaml"
    file.write_text(first_block("containers.md", "yaml"), encoding="utf-8")
    compose = Compose(file, tmp_path)
    with ExitStack() as running:
        compose.start(running, "kafka").ready()
        assert compose.check_health("kafka").returncode == 0
        with Admin(compose.published(9092)) as admin:
            partitions = {topic.name: len(topic.partitions) for topic in admin.list_topics()}
    assert partitions == {"accounts": 1, "payments": 6}


def test_a_cluster_moves_to_ottla(cluster_kind: str, tmp_path: Path) -> None:
    with ExitStack() as running:
        source = clusters.make_node(cluster_kind, tmp_path / "source")
        source.start()
        running.callback(source.stop)
        with Producer(source.bootstrap) as producer:
            producer.send("payments", b"100")
        execute(OPERATE / "move-from-apache.md", tmp_path, {"bootstrap": source.bootstrap})

    commands = [block.content for block in blocks((OPERATE / "move-from-apache.md").read_text(encoding="utf-8"))]
    _, *arguments = shlex.split(next(command for command in commands if command.startswith("ottla start --data")))
    process = spawn([*clusters.ottla_command(), *arguments, "--port", "0"], stderr=tmp_path / "log", cwd=tmp_path)
    try:
        bootstrap = first_line(process, seconds=30).removeprefix("ready bootstrap=")
        with Consumer(bootstrap, topics=["payments"], group="ledger", auto_offset_reset="earliest") as consumer:
            record = next(iter(consumer))
        assert (record.offset, record.value) == (0, b"100")
    finally:
        end(process)
