"""Runs the Java topologies: in TopologyTestDriver, or as a Kafka Streams application against a cluster."""

from __future__ import annotations

import contextlib
import functools
import subprocess
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import msgspec

import oracle
from harness.clusters import TOOL_FLAGS
from harness.processes import end, spawn
from harness.recordings import Recording, fingerprint
from harness.streams_oracle.steps import Record, Step

APPLICATION_ID = "app"
SOURCES = Path(__file__).parent / "java"

Parameter = str | int | bool | None


class OracleError(Exception):
    """Kafka Streams rejected a request or failed on it. The message has Java's exception and its causes."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Trace:
    """What Kafka Streams did: `produced[n]` has the records that `steps[n]` caused, in order within each topic."""

    scenario: str
    description: str
    steps: Sequence[Step]
    produced: Sequence[Sequence[Record]]

    def records(self, topic: str | None = None, *, steps: int | None = None) -> list[Record]:
        """Return the records of one topic or of all, as they were after the first `steps` steps or at the end."""
        return [record for caused in self.produced[:steps] for record in caused if topic in (None, record.topic)]


class _Response(msgspec.Struct):
    description: str = ""
    produced: list[list[Record]] = []
    error: str | None = None


class StreamsOracle:
    """Runs scenarios in TopologyTestDriver, or replays its recorded answers. `driver` is called only to ask Java."""

    def __init__(self, recording: Recording, driver: Callable[[], DriverServer]) -> None:
        self._recording = recording
        self._driver = driver

    def run(
        self,
        topology: str,
        steps: Sequence[Step],
        *,
        in_memory: bool = True,
        config: Mapping[str, str] | None = None,
        **parameters: Parameter,
    ) -> Trace:
        """Run a topology on fresh state. Raises `OracleError`.

        `config` has Kafka Streams settings. `in_memory` applies to key-value stores only, and only saves time.
        """
        settings = {
            "application.id": APPLICATION_ID,
            "bootstrap.servers": "127.0.0.1:0",  # Required, but the driver opens no connection.
            **(config or {}),
        }
        request = _request(topology, parameters, settings, topic_prefix="", in_memory=in_memory) | {"steps": steps}
        answer = self._recording.answer(_program(), request, lambda: self._driver().ask(request))
        response = msgspec.convert(answer, type=_Response)
        if response.error is not None:
            raise OracleError(response.error)
        arguments = ", ".join(f"{name}={value!r}" for name, value in parameters.items())
        return Trace(
            scenario=f"{topology}({arguments})",
            description=response.description,
            steps=steps,
            produced=response.produced,
        )


class DriverServer:
    """One JVM that runs scenarios in TopologyTestDriver. Its log and its RocksDB stores are in `directory`."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._log = directory / "driver.log"
        command = _command("DriverServer", directory)
        with self._log.open("ab") as log:
            self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log)

    def ask(self, request: dict[str, Any]) -> dict[str, Any]:
        """Return the response as JSON, in a form that is the same in every run."""
        config = {"state.dir": str(self._directory / "state"), **request["config"]}
        response = msgspec.json.decode(self._exchange(msgspec.json.encode(request | {"config": config})))
        if error := response.get("error"):
            # The frames of a stack trace depend on the JDK.
            return {"error": "\n".join(line for line in error.splitlines() if not line.startswith("\t"))}
        return response

    def close(self) -> None:
        """Stop the JVM. It also stops by itself when this process ends and closes the pipe."""
        self._process.kill()
        with contextlib.suppress(BrokenPipeError), self._process:
            pass

    def _exchange(self, request: bytes) -> bytes:
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        try:
            self._process.stdin.write(request + b"\n")
            self._process.stdin.flush()
            response = self._process.stdout.readline()
        except BrokenPipeError:
            response = b""
        except BaseException:
            self._process.kill()  # After a test's timeout, the next request would be given this one's response.
            raise
        if not response:
            raise OracleError(f"the JVM has exited: {self._log.read_text()[-2000:]}")
        return response


@contextlib.contextmanager
def java_application(
    topology: str,
    application_id: str,
    bootstrap: str,
    directory: Path,
    *,
    config: Mapping[str, str] | None = None,
    **parameters: Parameter,
) -> Iterator[subprocess.Popen[bytes]]:
    """Run a topology as a Kafka Streams application, exactly once and with RocksDB, until the block ends.

    Its input and output topics must exist; their names begin with `application_id` and a hyphen. Its state and
    `application.log` are in `directory`. At the end it commits and leaves its group.
    """
    settings = {
        "application.id": application_id,
        "bootstrap.servers": bootstrap,
        "state.dir": str(directory / "state"),
        "processing.guarantee": "exactly_once_v2",
        **(config or {}),
    }
    request = _request(topology, parameters, settings, topic_prefix=f"{application_id}-", in_memory=False)
    directory.mkdir(parents=True, exist_ok=True)
    command = [*_command("Application", directory), msgspec.json.encode(request).decode()]
    process = spawn(command, stderr=directory / "application.log")
    try:
        yield process
    finally:
        end(process)


def class_path() -> str:
    """Return the class path of the topologies, compiling them if they have changed. Raises `oracle.OracleMissing`."""
    return oracle.compiled(*SOURCES.glob("*.java"))


@functools.cache
def _program() -> str:
    return fingerprint(oracle.KAFKA_VERSION, SOURCES.glob("*.java"))


def _command(main_class: str, directory: Path) -> list[str]:
    # RocksDB unpacks its native library into the temporary directory, and a killed JVM leaves it there.
    return [oracle.require_java(), *TOOL_FLAGS, f"-Djava.io.tmpdir={directory}", "-cp", class_path(), main_class]


def _request(
    topology: str, parameters: Mapping[str, Parameter], config: Mapping[str, str], *, topic_prefix: str, in_memory: bool
) -> dict[str, object]:
    return {
        "topology": topology,
        "parameters": parameters,
        "config": config,
        "topic_prefix": topic_prefix,
        "in_memory": in_memory,
    }
