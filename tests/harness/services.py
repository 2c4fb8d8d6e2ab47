"""Services above the broker as real processes: `ottla NAME start` for the cluster under test."""

from __future__ import annotations

import json
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from urllib.error import HTTPError
from urllib.request import Request, urlopen

from harness.clusters import ottla_command
from harness.processes import end, first_line, spawn


class Service:
    """One service, which can be killed and started again."""

    def __init__(self, name: str, bootstrap: str, home: Path, *options: str, port: int = 0) -> None:
        """``home`` takes what the service logs."""
        self._options = options
        self._name = name
        self._port = port
        self._bootstrap = bootstrap
        self.log = home / f"{name}.log"
        self.process: subprocess.Popen[bytes]
        self.url = ""
        self.start()

    def start(self) -> None:
        command = [*ottla_command(), self._name, "start", "-b", self._bootstrap, "--port", str(self._port)]
        command += self._options
        self.process = spawn(command, stderr=self.log)
        line = first_line(self.process, seconds=60)
        assert line.startswith((f"ready {self._name}=http://", f"ready {self._name}=https://")), (
            line,
            self.log.read_text(),
        )
        self.url = line.partition("=")[2]

    def kill(self) -> None:
        end(self.process, signal.SIGKILL)

    def ask(self, path: str, body: Any = None, *, method: str | None = None) -> tuple[int, Any]:
        """Send a request. Return the status and the answer, read as JSON where it is that."""
        data = None if body is None else json.dumps(body).encode()
        request = Request(self.url + path, data, {"Content-Type": "application/json"}, method=method)
        try:
            with urlopen(request, timeout=60) as response:
                return response.status, _read(response.read())
        except HTTPError as error:
            with error:
                return error.code, _read(error.read())


@contextmanager
def serving(name: str, bootstrap: str, home: Path, *options: str) -> Iterator[Service]:
    """Run a service for the length of a block; it has to end cleanly."""
    service = Service(name, bootstrap, home, *options)
    try:
        yield service
    except BaseException:
        service.kill()
        raise
    assert end(service.process) == 0


def _read(data: bytes) -> Any:
    try:
        return json.loads(data)
    except ValueError:
        return data.decode()
