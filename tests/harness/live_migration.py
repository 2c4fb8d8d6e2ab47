"""An operator who follows `ottla cluster migrate`: starts each node exactly as it is printed, and stops old ones."""

from __future__ import annotations

import json
import shlex
import subprocess
from collections.abc import Mapping
from contextlib import chdir, suppress
from pathlib import Path
from typing import Any

import oracle
from harness.clusters import LOG_FLAG, ApacheNode, OttlaNode, class_path, java, ottla_command, read_properties
from harness.processes import end, free_port, spawn, wait_until
from ottla.client import KafkaError
from ottla.client.sync import Admin

SMALL_JVM = ("-Xmx320m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", LOG_FLAG)
SECONDS = 180
SIGTERM_STATUS = 143


class Operator:
    """Owns the processes of one cluster. ``transcript`` has what the commands said."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.processes: dict[int, subprocess.Popen[bytes]] = {}
        self.addresses: dict[int, str] = {}
        self.transcript = ""
        self.login: Mapping[str, str] = {}
        """The operator's client settings."""
        self.secrets: Mapping[str, str] = {}
        """The settings that the operator copies from an old node's file, if the command asks for that."""

    @property
    def bootstrap(self) -> str:
        return ",".join(address for node_id, address in self.addresses.items() if self.is_running(node_id))

    def is_running(self, node_id: int) -> bool:
        return self.processes[node_id].poll() is None

    def adopt(self, node_id: int, node: ApacheNode | OttlaNode, *, is_broker: bool = True) -> None:
        assert node.process is not None
        self.processes[node_id] = node.process
        if is_broker:
            self.addresses[node_id] = node.bootstrap

    def close(self) -> None:
        for process in self.processes.values():
            process.kill()
            end(process)

    def migrate(self, target: str) -> None:
        """Run the command, and do what it says, until no old node is left."""
        while (state := self.step(target))["next_step"] != "done":
            if state["next_step"] == "add-node":
                self._start(state["new_node"])
            else:
                assert state["next_step"] == "stop-node", state
                # Without a controller, Apache Kafka would wait five minutes for its controlled shutdown.
                assert end(self.processes[state["node"]], patience=60.0) == SIGTERM_STATUS

    def step(self, target: str) -> dict[str, Any]:
        ports = [f"--port={free_port()}" for _ in range(2)]
        options = ["--to", target, *ports, "--save", "--no-wait", "--yes", "-o", "json", "-b", self.bootstrap]
        options += [f"-X{name}={value}" for name, value in self.login.items()]
        command = [*ottla_command(), "cluster", "migrate", *options]
        done = subprocess.run(command, capture_output=True, text=True, cwd=self.directory, timeout=SECONDS, check=False)
        self.transcript += done.stderr
        assert done.returncode == 0, done.stdout + self.transcript
        state: dict[str, Any] = json.loads(done.stdout)
        return state

    def _start(self, node: Mapping[str, Any]) -> None:
        node_id = node["node_id"]
        *preparations, (program, *arguments) = map(shlex.split, node["commands"])
        file = self.directory / node["file"]
        with file.open("a") as properties:
            properties.writelines(f"{name}={self.secrets[name]}\n" for name in node["hidden"])
        for script, *options in preparations:
            assert script == "kafka-storage.sh"
            with chdir(self.directory):
                done = java("kafka.tools.StorageTool", *options, seconds=SECONDS)
            assert done.returncode == 0, done.stdout + done.stderr
        if program == "ottla":
            command = [*ottla_command(), *arguments]
        else:
            assert program == "kafka-server-start.sh"
            command = [oracle.require_java(), *SMALL_JVM, "-cp", class_path(), "kafka.Kafka", *arguments]
        log = self.directory / f"node-{node_id}.stderr"
        others = self.bootstrap
        self.processes[node_id] = spawn(command, stderr=log, cwd=self.directory)
        settings = read_properties(file)
        if "broker" in settings["process.roles"]:
            self.addresses[node_id] = settings["advertised.listeners"].split(",")[0].partition("://")[2]

        def has_joined() -> bool:
            assert self.is_running(node_id), log.read_text()[-3000:]
            with suppress(KafkaError), Admin.from_config({"bootstrap.servers": others, **self.login}) as admin:
                quorum = admin.describe_quorum()
                nodes = admin.describe_cluster().brokers if node_id in self.addresses else quorum.voters
                return any(known.node_id == node_id for known in nodes)
            return False

        wait_until(has_joined, seconds=SECONDS, what=f"node {node_id} to join", pause=1.0)
