"""The commands of `Dockerfile` and `compose.yaml`, run as local processes.

Only addresses and the path of the properties file are replaced: every port of a container becomes a free port on
127.0.0.1, and the container's working directory a temporary one.
"""

from __future__ import annotations

import json
import re
import shlex
import subprocess
from collections import defaultdict
from contextlib import ExitStack
from pathlib import Path

import pytest

from harness.clusters import ottla_command
from harness.processes import end, first_line, free_port, spawn
from harness.started import ask
from ottla.client.sync import Admin, Consumer, Producer

yaml = pytest.importorskip("yaml")

REPOSITORY = Path(__file__).resolve().parents[2]
SERVICES = ("registry", "connect", "sql", "console")


class Compose:
    """The compose file, with a free local port for each port of each container."""

    def __init__(self) -> None:
        model = yaml.safe_load((REPOSITORY / "compose.yaml").read_text())
        self.services = model["services"]
        self._configs = model["configs"]
        self._ports: dict[tuple[str, str], int] = defaultdict(free_port)
        mappings = ((name, ports.split(":")) for name, service in self.services.items() for ports in service["ports"])
        self._published = {outer: (name, inner) for name, (_, outer, inner) in mappings}

    def arguments(self, name: str, home: Path) -> list[str]:
        """Write the service's properties file into `home`, and return its arguments."""
        service = self.services[name]
        [mount] = service["configs"]
        (home / "cluster.properties").write_text(self.localize(self._configs[mount["source"]]["content"], name))
        return shlex.split(self.localize(service["command"], name).replace(mount["target"], "cluster.properties"))

    def localize(self, text: str, name: str = "") -> str:
        """Replace the addresses in a text of the service `name`, or of the host."""

        def local(address: re.Match[str]) -> str:
            host, port = address.groups()
            target = self._published[port] if host == "127.0.0.1" else (name if host == "0.0.0.0" else host, port)
            return f"127.0.0.1:{self._ports[target]}"

        return re.sub(r"(0\.0\.0\.0|127\.0\.0\.1|ottla-\d):(\d+)", local, text)


def make_home(path: Path) -> Path:
    """Create the working directory as the image has it."""
    (path / "connect").mkdir(parents=True)
    return path


def start(stack: ExitStack, arguments: list[str], home: Path) -> subprocess.Popen[bytes]:
    process = spawn([*ottla_command(), *arguments], stderr=home / "log", cwd=home)
    stack.callback(end, process)
    return process


def ready(process: subprocess.Popen[bytes], name: str, home: Path) -> str:
    """Return the address in the next line of a starting node."""
    line = first_line(process, seconds=60)
    assert line.startswith(f"ready {name}="), (home / "log").read_text()
    return line.partition("=")[2]


def test_the_image_starts_a_broker_that_passes_its_health_check(tmp_path: Path) -> None:
    health_check, command = map(json.loads, re.findall(r"\bCMD (.*)", (REPOSITORY / "Dockerfile").read_text()))
    arguments = [word.replace("0.0.0.0", "127.0.0.1") for word in command]
    with ExitStack() as stack:
        node = start(stack, [*arguments, "--port", "0", "--services", "all"], make_home(tmp_path))
        bootstrap = ready(node, "bootstrap", tmp_path)
        subprocess.run([*ottla_command(), *health_check[1:], "-b", bootstrap], check=True, capture_output=True)
        assert end(node) == 0


def test_the_compose_file_forms_a_cluster_that_survives_the_loss_of_a_node(tmp_path: Path) -> None:
    compose = Compose()
    homes = {name: make_home(tmp_path / name) for name in compose.services}
    published = compose.localize("127.0.0.1:9092,127.0.0.1:9192,127.0.0.1:9292")
    with ExitStack() as stack:
        nodes = {name: start(stack, compose.arguments(name, home), home) for name, home in homes.items()}
        for name, node in nodes.items():
            ready(node, "bootstrap", homes[name])
        urls = {service: ready(nodes["ottla-1"], service, homes["ottla-1"]) for service in SERVICES}
        assert ask(f"{urls['registry']}/subjects/orders-value/versions", {"schema": '"string"'})["id"] == 1

        with Admin(published) as admin:
            advertised = {f"{broker.host}:{broker.port}" for broker in admin.describe_cluster().brokers}
            assert advertised == set(published.split(","))
            assert admin.create_topic("orders").replication_factor == 3
        with Producer(published) as producer:
            producer.send("orders", b"before")
            assert end(nodes["ottla-1"]) == 0
            producer.send("orders", b"after")
        with Consumer(published, topics=["orders"], auto_offset_reset="earliest") as consumer:
            records = iter(consumer)
            assert [next(records).value, next(records).value] == [b"before", b"after"]

        # `docker compose down` signals all containers at once.
        for node in nodes.values():
            node.terminate()
        assert [node.wait(60) for node in nodes.values()] == [0, 0, 0]
