"""The processes of a release, in a working directory."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any
from urllib.request import Request, urlopen

import ottla

PROGRAMS = Path(__file__).parent / "programs"
TIMEOUT_SECONDS = 60

# Nothing may expire, however old the archive is when a test opens it. Few partitions make the start quick. A killed
# broker leaves its index files at their full size.
SERVER_PROPERTIES = """\
log.retention.ms=-1
log.cleaner.delete.retention.ms=3153600000000
offsets.retention.minutes=2147483647
offsets.topic.num.partitions=3
transaction.state.log.num.partitions=3
log.index.size.max.bytes=4096
"""


class Release:
    """Runs the release whose source is in `source`. With `is_killed`, its processes end with SIGKILL."""

    def __init__(self, source: Path, directory: Path, *, is_killed: bool) -> None:
        self.directory = directory
        self.is_killed = is_killed
        self.addresses: dict[str, str] = {}
        self._environment = os.environ | {"PYTHONPATH": str(source)}
        self._running: list[subprocess.Popen[str]] = []
        for imported in (ottla.__file__, self._run("-c", "import ottla; print(ottla.__file__)")):
            if not imported.startswith(str(source)):
                raise RuntimeError(f"the release is shadowed by {imported}")
        self.configure(SERVER_PROPERTIES)

    @property
    def bootstrap(self) -> str:
        return self.addresses["bootstrap"]

    def configure(self, properties: str) -> None:
        """Add lines to `server.properties`, which the tests use too."""
        with (self.directory / "server.properties").open("a") as file:
            file.write(properties)

    @contextmanager
    def process(self, *arguments: str) -> Iterator[subprocess.Popen[str]]:
        """Run Python with these arguments until the block ends, then stop it with SIGTERM unless it was killed."""
        command = [sys.executable, *arguments]
        with subprocess.Popen(
            command, cwd=self.directory, env=self._environment, stdout=subprocess.PIPE, text=True
        ) as process:
            self._running.append(process)
            try:
                yield process
            finally:
                self._running.remove(process)
                process.terminate()
        if process.returncode != 0 and not (self.is_killed and process.returncode == -signal.SIGKILL):
            raise subprocess.CalledProcessError(process.returncode, command)

    @contextmanager
    def started(self, *services: str, options: tuple[str, ...] = ()) -> Iterator[None]:
        """Run the broker and these services."""
        options += ("--port", "0", "--data", "data", "--config", "server.properties")
        with self.process("-m", "ottla", "start", "--services", ",".join(services) or "none", *options) as process:
            assert process.stdout is not None
            for _ in ("bootstrap", *services):
                name, address = process.stdout.readline().removeprefix("ready ").strip().split("=")
                self.addresses[name] = address
            if "registry" in services:
                self._environment["SCHEMA_REGISTRY_URL"] = self.addresses["registry"]
            yield

    def kill_if_due(self) -> None:
        """For the ending `killed`, kill all processes and their descendants at one instant."""
        if not self.is_killed:
            return
        # All are frozen first, so that none can react to the death of another.
        frozen = [pid for process in self._running for pid in _freeze(process.pid)]
        for pid in frozen:
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        for process in self._running:
            process.wait()

    def command(self, *arguments: str, stdin: str = "") -> str:
        """Run a command of `ottla` against the broker, and return its output."""
        return self._run("-m", "ottla", *arguments, "-b", self.bootstrap, stdin=stdin)

    def offline_command(self, *arguments: str) -> str:
        """Run a command of `ottla` that connects to no broker, and return its output."""
        return self._run("-m", "ottla", *arguments)

    def open_transaction(self, transactional_id: str, *topics: str) -> None:
        """Write a record to each partition of the topics, in a transaction that stays open."""
        self._run(str(PROGRAMS / "open_transaction.py"), self.bootstrap, transactional_id, *topics)

    def request(self, service: str, method: str, path: str, body: Any = None) -> Any:
        """Send a request to a service, and return the JSON of its response."""
        data = None if body is None else json.dumps(body).encode()
        request = Request(self.addresses[service] + path, data, {"Content-Type": "application/json"}, method=method)
        with urlopen(request, timeout=TIMEOUT_SECONDS) as response:
            return json.loads(response.read() or "null")

    def note(self, name: str, content: Any) -> None:
        """Save a JSON file for the tests in the archive."""
        (self.directory / name).write_text(json.dumps(content, indent=1))

    def _run(self, *arguments: str, stdin: str = "") -> str:
        command = [sys.executable, *arguments]
        return subprocess.check_output(
            command, cwd=self.directory, env=self._environment, input=stdin, text=True, timeout=TIMEOUT_SECONDS
        )


def wait_until(condition: Callable[[], object], what: str) -> None:
    """Wait until `condition` returns something true. Raises `TimeoutError`."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"{what}: not after {TIMEOUT_SECONDS} s")
        time.sleep(0.1)


def _freeze(pid: int) -> list[int]:
    """Send SIGSTOP to a process and its descendants, and return their ids (Linux)."""
    os.kill(pid, signal.SIGSTOP)
    frozen = [pid]
    for children in Path(f"/proc/{pid}/task").glob("*/children"):
        for child in children.read_text().split():
            frozen += _freeze(int(child))
    return frozen
