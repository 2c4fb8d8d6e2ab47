"""One-node clusters as child processes: Ottla and Apache Kafka with the same interface.

A suite that passes with Apache Kafka too demands nothing that Kafka does not do.
"""

from __future__ import annotations

import base64
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Protocol

import oracle
from harness.processes import Usage, end, first_line, free_port, spawn, usage, wait_until
from harness.raw import ProtocolFailure, RawConnection

START_SECONDS = 90.0
LOG_FLAG = "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"
# The flags of Apache Kafka's start script.
BENCH_SERVER_FLAGS = (
    "-Xmx1G",
    "-Xms1G",
    "-XX:+UseG1GC",
    "-XX:MaxGCPauseMillis=20",
    "-XX:InitiatingHeapOccupancyPercent=35",
    "-XX:+ExplicitGCInvokesConcurrent",
    LOG_FLAG,
)
# A test's broker runs for seconds. The optimising compiler would only take CPU time from other tests.
SERVER_FLAGS = ("-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", LOG_FLAG)
# Flags for a fast start, because a tool runs for a second or two only.
TOOL_FLAGS = ("-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xshare:auto", LOG_FLAG)


class Cluster(Protocol):
    """A node that can be started, stopped and killed again and again on the same data and the same port."""

    kind: str
    data: Path
    port: int

    @property
    def bootstrap(self) -> str: ...
    def start(self) -> None: ...
    def stop(self) -> int: ...
    def kill(self) -> None: ...
    def pause(self) -> None: ...
    def resume(self) -> None: ...
    def usage(self) -> Usage: ...
    def log_text(self) -> str: ...


class _Node:
    kind = ""

    def __init__(self, data: Path, *, config: Mapping[str, str] | None = None, port: int | None = None) -> None:
        self.data = data
        self.config = dict(config or {})
        self.port = port or free_port()
        self.talk = data.with_name(data.name + ".stderr")
        self.process: subprocess.Popen[bytes] | None = None
        self.env: dict[str, str] = {}

    @property
    def bootstrap(self) -> str:
        """The address for clients."""
        return f"127.0.0.1:{self.port}"

    @property
    def pid(self) -> int:
        """The broker's process id."""
        assert self.process is not None
        return self.process.pid

    def connect(self, **options: float) -> RawConnection:
        """A raw connection to the node."""
        return RawConnection("127.0.0.1", self.port, **options)  # type: ignore[arg-type]  # options are keyword floats

    def stop(self) -> int:
        """Stop with SIGTERM, as an operator does, and return the exit status."""
        assert self.process is not None
        return end(self.process, patience=40.0)

    def kill(self) -> None:
        """Kill the process with SIGKILL."""
        if self.process is not None:
            end(self.process, signal.SIGKILL)

    def pause(self) -> None:
        """Stop the process with SIGSTOP. Its connections stay open."""
        os.kill(self.pid, signal.SIGSTOP)

    def resume(self) -> None:
        """Continue the process with SIGCONT."""
        os.kill(self.pid, signal.SIGCONT)

    def running(self) -> bool:
        """Return True if the process is running."""
        return self.process is not None and self.process.poll() is None

    def usage(self) -> Usage:
        """Return the CPU time and the memory of the process so far."""
        return usage(self.pid)

    def log_text(self) -> str:
        """Return the output of the process on stderr."""
        return self.talk.read_text(errors="replace") if self.talk.exists() else ""

    def _died(self, line: str) -> RuntimeError:
        end_of_log = self.log_text()[-3000:]
        self.kill()
        return RuntimeError(f"{self.kind} did not start (first line {line!r}); its log ends with:\n{end_of_log}")


class OttlaNode(_Node):
    """`ottla start` as a child process."""

    kind = "ottla"

    def __init__(
        self,
        data: Path,
        *,
        config: Mapping[str, str] | None = None,
        port: int | None = None,
        launcher: Sequence[str] | None = None,
    ) -> None:
        super().__init__(data, config=config, port=port)
        self.launcher = list(launcher or ottla_command())
        self.options: list[str] = []

    def start(self) -> None:
        """Start and wait for the ready line."""
        # `--port` would change the advertised address too, which may be that of a proxy.
        listeners = {"listeners": f"PLAINTEXT://127.0.0.1:{self.port}"}
        command = [*self.launcher, "start", *self.options]
        if "log.dirs" not in self.config:
            command += ["--data", str(self.data)]
        for key, value in (listeners | self.config).items():
            command += ["-c", f"{key}={value}"]
        self.process = spawn(command, stderr=self.talk, env=self.env)
        line = first_line(self.process, seconds=START_SECONDS)
        if not line.startswith(("ready bootstrap=", "ready controller=")):
            raise self._died(line)


class ApacheNode(_Node):
    """Apache Kafka in KRaft mode as a child process. It also starts on a directory that is formatted already."""

    kind = "apache"

    def __init__(
        self,
        data: Path,
        *,
        config: Mapping[str, str] | None = None,
        port: int | None = None,
        flags: Sequence[str] = SERVER_FLAGS,
        jars: Path | None = None,
    ) -> None:
        """`jars` run the broker instead of the oracle's, on a directory that is formatted already."""
        super().__init__(data, config=config, port=port)
        self.flags = flags
        self.jars = jars
        self.controller_port = free_port()
        # Kafka's tools would read an id that begins with a dash as an option.
        self.cluster_id = base64.urlsafe_b64encode(b"cluster%09d" % self.controller_port).decode().rstrip("=")
        self.properties = data.with_name(data.name + ".properties")

    def format(self, *format_options: str) -> None:
        """Write the configuration file, and format the directory if necessary."""
        self.data.mkdir(parents=True, exist_ok=True)
        meta = self.data / "meta.properties"
        self.properties.write_text(self._server_properties(read_properties(meta)))
        if not meta.exists():
            # With `=`, because an id can begin with a dash and would look like an option.
            arguments = ["format", f"--cluster-id={self.cluster_id}", "-c", str(self.properties), *format_options]
            done = java("kafka.tools.StorageTool", *arguments)
            if done.returncode != 0:
                raise RuntimeError(f"format failed: {done.stdout}{done.stderr}")

    def start(self, *format_options: str) -> None:
        """Format the directory if necessary, start, and wait until requests are answered."""
        self.format(*format_options)
        command = [
            oracle.require_java(),
            *self.flags,
            "-cp",
            class_path(self.jars),
            "kafka.Kafka",
            str(self.properties),
        ]
        self.process = spawn(command, stderr=self.talk, env=self.env)
        try:
            wait_until(self._serving, seconds=START_SECONDS, what="Apache Kafka to serve", pause=0.1)
        except (TimeoutError, RuntimeError) as failure:
            raise self._died(str(failure)) from failure

    def _serving(self) -> bool:
        if not self.running():
            raise RuntimeError("the process ended")
        try:
            with self.connect(timeout=2.0) as connection:
                return bool(connection.api_versions())
        except OSError, ProtocolFailure:
            return False

    def _server_properties(self, meta: Mapping[str, str]) -> str:
        node = meta.get("node.id", "1")
        values = {
            "process.roles": "broker,controller",
            "node.id": node,
            "controller.quorum.voters": f"{node}@127.0.0.1:{self.controller_port}",
            "listeners": f"PLAINTEXT://127.0.0.1:{self.port},CONTROLLER://127.0.0.1:{self.controller_port}",
            "advertised.listeners": f"PLAINTEXT://127.0.0.1:{self.port}",
            "controller.listener.names": "CONTROLLER",
            "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
            "log.dirs": str(self.data),
            "offsets.topic.replication.factor": "1",
            "offsets.topic.num.partitions": "3",
            "transaction.state.log.replication.factor": "1",
            "transaction.state.log.min.isr": "1",
            "transaction.state.log.num.partitions": "3",
            "share.coordinator.state.topic.replication.factor": "1",
            "share.coordinator.state.topic.min.isr": "1",
            "group.initial.rebalance.delay.ms": "0",
            "offsets.retention.check.interval.ms": "600000",
            **self.config,
        }
        return "".join(f"{key}={value}\n" for key, value in values.items() if value)


def make_node(kind: str, data: Path, **options: object) -> OttlaNode | ApacheNode:
    """Return a node of the kind `ottla` or `apache`, not started."""
    node = {"ottla": OttlaNode, "apache": ApacheNode}[kind]
    return node(data, **options)  # type: ignore[arg-type]  # the options both kinds share


def make_bench_node(kind: str, data: Path, **options: object) -> OttlaNode | ApacheNode:
    """Return a node to be measured: Apache Kafka gets the flags of its start script."""
    return make_node(kind, data, **options, **({"flags": BENCH_SERVER_FLAGS} if kind == "apache" else {}))


def ottla_command() -> list[str]:
    """Return the `ottla` command in the environment of the running interpreter."""
    script = Path(sys.executable).with_name("ottla")
    found = str(script) if script.exists() else shutil.which("ottla")
    return [found] if found else [sys.executable, "-m", "ottla"]


def class_path(jars: Path | None = None) -> str:
    """Return the class path with all jars of Apache Kafka, or with those in `jars`."""
    return f"{jars or oracle.libraries()}{os.sep}*"


def java_command(main_class: str, *arguments: str, flags: Sequence[str] = ()) -> list[str]:
    """Return the command that runs one of Apache Kafka's programs."""
    return [oracle.require_java(), *TOOL_FLAGS, *flags, "-cp", class_path(), main_class, *arguments]


def java(
    main_class: str, *arguments: str, text: str | None = None, seconds: float = 90.0
) -> subprocess.CompletedProcess[str]:
    """Run one of Apache Kafka's programs and wait for its end."""
    with _class_data_sharing(main_class) as flags:
        command = java_command(main_class, *arguments, flags=flags)
        return subprocess.run(command, input=text, capture_output=True, text=True, timeout=seconds, check=False)


@contextmanager
def _class_data_sharing(main_class: str) -> Iterator[Sequence[str]]:
    """Yield the JVM flags that use a tool's archive of loaded classes, or create it. It halves the time of a start."""
    archive = oracle.class_archives(oracle.libraries()) / f"{main_class}.jsa"
    if not main_class.startswith(("kafka.", "org.apache.kafka.")):
        yield ()
    elif archive.exists():
        yield f"-XX:SharedArchiveFile={archive}", "-Xlog:disable"
    else:
        archive.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=archive.parent) as scratch:
            created = Path(scratch) / archive.name
            yield f"-XX:ArchiveClassesAtExit={created}", "-Xlog:disable"
            if created.exists():
                created.replace(archive)


def ottla(*arguments: str, data: bytes = b"", seconds: float = 60.0) -> subprocess.CompletedProcess[bytes]:
    """Run one `ottla` command and wait for its end."""
    return subprocess.run([*ottla_command(), *arguments], input=data, capture_output=True, timeout=seconds, check=False)


def read_properties(path: Path) -> dict[str, str]:
    """Read a Java properties file in the form that Kafka writes; return an empty dict if it does not exist."""
    if not path.exists():
        return {}
    pairs = (line.split("=", 1) for line in path.read_text().splitlines() if "=" in line and not line.startswith("#"))
    return {key.strip(): value.strip() for key, value in pairs}
