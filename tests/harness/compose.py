"""The services of a compose file as local processes, each with the entry point and the variables of the image.

Only addresses and paths are replaced: every port of a container becomes a free port on 127.0.0.1, and its working
directory, temporary directory and data directory are below a directory of the test.
"""

from __future__ import annotations

import json
import os
import re
import subprocess
from collections import defaultdict
from collections.abc import Mapping
from contextlib import ExitStack
from pathlib import Path

import pytest

from harness.clusters import ottla_command
from harness.processes import end, first_line, free_port, spawn

REPOSITORY = Path(__file__).resolve().parents[2]
SERVICES = ("registry", "connect", "sql", "console")
_ADDRESS = re.compile(r"(?<=[/@= ])([a-z0-9.-]*):(\d{4,5})\b")


def instruction(pattern: str) -> str:
    """Return the group of `pattern` in the Dockerfile."""
    found = re.search(pattern, (REPOSITORY / "Dockerfile").read_text(), re.MULTILINE)
    assert found is not None, pattern
    return found[1]


class Container:
    """A directory in place of the image's file system."""

    def __init__(self, home: Path) -> None:
        self.home = home
        for name in ("connect", "tmp", "bin"):
            (home / name).mkdir(parents=True)
        for tool in instruction(r"for tool in (.*); do").split():
            for name in (tool, f"{tool}.sh"):
                (home / "bin" / name).symlink_to(REPOSITORY / "container" / "kafka-tool")
        name, value = instruction(r"^ENV (OTTLA_.*)").split("=")
        path = os.pathsep.join((str(Path(ottla_command()[0]).parent), str(home / "bin"), os.environ["PATH"]))
        self.variables = {name: value, "PATH": path, "TMPDIR": str(home / "tmp")}
        self.process: subprocess.Popen[bytes]

    def start(self, stack: ExitStack, variables: Mapping[str, str], *options: str) -> None:
        self.start_with(stack, variables, [*json.loads(instruction(r"^CMD (.*)")), *options])

    def start_with(self, stack: ExitStack, variables: Mapping[str, str], arguments: list[str]) -> None:
        """Start the entry point with `arguments` in place of the image's command."""
        command = self._with_entry_point(arguments)
        self.process = spawn(command, stderr=self.home / "log", env={**self.variables, **variables}, cwd=self.home)
        stack.callback(end, self.process)

    def ready(self, name: str = "bootstrap") -> str:
        """Return the address in the next line of the node."""
        line = first_line(self.process, seconds=90)
        assert line.startswith(f"ready {name}="), self.log
        return line.partition("=")[2]

    @property
    def log(self) -> str:
        return (self.home / "log").read_text()

    def run(self, *command: str) -> subprocess.CompletedProcess[str]:
        variables = os.environ | self.variables
        return subprocess.run(command, env=variables, cwd=self.home, capture_output=True, text=True, check=False)

    def shell(self, line: str) -> subprocess.CompletedProcess[str]:
        return self.run(*self._with_entry_point(["sh", "-c", line.replace("/opt/kafka/bin", str(self.home / "bin"))]))

    def is_healthy(self) -> bool:
        return self.run(*json.loads(instruction(r"^HEALTHCHECK .* CMD (.*)"))).returncode == 0

    def _with_entry_point(self, command: list[str]) -> list[str]:
        [entry_point] = json.loads(instruction(r"^ENTRYPOINT (.*)"))
        return [entry_point.replace("/opt/ottla", str(REPOSITORY)), *command]


class Compose:
    """A compose file, with a free local port for each port of each container."""

    def __init__(self, file: Path, directory: Path) -> None:
        self.services = pytest.importorskip("yaml").safe_load(file.read_text())["services"]
        self.containers = {name: Container(directory / name) for name in self.services}
        self._ports: dict[tuple[str, str], int] = defaultdict(free_port)
        self._published: dict[str, tuple[str, str]] = {}
        for name, service in self.services.items():
            for mapping in service.get("ports", ()):
                *_, outer, inner = mapping.split(":")
                self._published[outer] = (name, inner)

    def start(self, stack: ExitStack, name: str, **more: str) -> Container:
        given = self.services[name]["environment"]
        variables = {key: self.localize(str(value), name) for key, value in given.items()}
        container = self.containers[name]
        if "KAFKA_LOG_DIRS" in variables:
            variables["KAFKA_LOG_DIRS"] = f"{container.home}{variables['KAFKA_LOG_DIRS']}"
        if variables.get("OTTLA_SERVICES") == "all":
            variables["OTTLA_SERVICES"] = ",".join(f"{service}:0" for service in SERVICES)
            variables["KAFKA_OTTLA_SERVICES_HOST"] = "127.0.0.1"
        container.start(stack, variables | more)
        return container

    def published(self, *ports: int) -> str:
        """Return the addresses that stand for these ports of the host."""
        return ",".join(f"127.0.0.1:{self._ports[self._published[str(port)]]}" for port in ports)

    def check_health(self, name: str) -> subprocess.CompletedProcess[str]:
        """Run the file's own health check of a service. There, localhost is the container."""
        line = self.services[name]["healthcheck"]["test"].replace("localhost", name)
        return self.containers[name].shell(self.localize(line, name))

    def localize(self, text: str, name: str) -> str:
        """Replace the addresses in a text of the service `name`."""

        def local(address: re.Match[str]) -> str:
            host, port = address.groups()
            if host in ("localhost", "127.0.0.1"):
                return self.published(int(port))
            container = name if host in ("", "0.0.0.0") else host
            return f"127.0.0.1:{self._ports[container, port]}"

        return _ADDRESS.sub(local, text)
