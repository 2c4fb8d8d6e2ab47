"""Scrapes of `/metrics`, and a Prometheus server for tests.

`prometheus` and `promtool` are in `OTTLA_PROMETHEUS`, in `prometheus/usr/bin` of the oracle cache, or on the PATH. To
unpack Debian's package without starting its service: `apt-get download prometheus && dpkg -x prometheus_*.deb
.oracle/prometheus`.
"""

import json
import os
import re
import shutil
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from urllib.parse import urlencode
from urllib.request import urlopen

import pytest

from harness.processes import end, free_port, spawn, wait_until
from harness.started import maybe_not_ready
from oracle import cache

SAMPLE = re.compile(r"(\w+)(?:\{(.*)\})? (\S+)")
LABEL = re.compile(r'(\w+)="((?:[^"\\]|\\.)*)"')


class Samples:
    """The samples of an exposition. Label values keep their escapes."""

    def __init__(self, text: str) -> None:
        self.text = text
        self.families = re.findall(r"^# TYPE (\w+)", text, re.MULTILINE)
        matches = [SAMPLE.fullmatch(line) for line in text.split("\n") if line and not line.startswith("#")]
        assert all(matches), text
        self._samples = [(found[1], dict(LABEL.findall(found[2] or "")), float(found[3])) for found in matches if found]

    def values(self, name: str, **labels: object) -> list[float]:
        """Return the values of the samples of a metric that have these labels."""
        wanted = {label: str(value) for label, value in labels.items()}.items()
        return [value for metric, has, value in self._samples if metric == name and wanted <= has.items()]


def scrape(url: str) -> Samples:
    with urlopen(url.removesuffix("/metrics") + "/metrics", timeout=60) as response:
        assert response.headers["Content-Type"] == "text/plain; version=0.0.4; charset=utf-8"
        return Samples(response.read().decode())


def program(name: str) -> str:
    """Return the path of `prometheus` or `promtool`. Skips the test if it is not installed."""
    directory = os.environ.get("OTTLA_PROMETHEUS") or cache() / "prometheus/usr/bin"
    return shutil.which(name, path=directory) or shutil.which(name) or pytest.skip(f"needs {name}: see {__file__}")


def promtool(*arguments: str | Path, stdin: str = "") -> subprocess.CompletedProcess[str]:
    command = [program("promtool"), *map(str, arguments)]
    return subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=60, check=False)


class Prometheus:
    def __init__(self, url: str) -> None:
        self._url = url

    def query(self, expression: str) -> list[dict[str, Any]]:
        """Return the series of an instant query, without those whose value is NaN."""
        with urlopen(f"{self._url}/api/v1/query?{urlencode({'query': expression})}", timeout=60) as response:
            return [series for series in json.load(response)["data"]["result"] if series["value"][1] != "NaN"]

    def is_ready(self) -> bool:
        with maybe_not_ready(), urlopen(f"{self._url}/-/ready", timeout=60):
            return True
        return False


@contextmanager
def prometheus(config: Path) -> Iterator[Prometheus]:
    """Run a server whose data and log are beside its configuration file."""
    address, log = f"127.0.0.1:{free_port()}", config.with_name("prometheus.log")
    options = [f"--config.file={config}", f"--storage.tsdb.path={config.with_name('tsdb')}"]
    process = spawn([program("prometheus"), *options, f"--web.listen-address={address}"], stderr=log)
    server = Prometheus(f"http://{address}")
    try:
        wait_until(lambda: process.poll() is not None or server.is_ready(), seconds=60, what="Prometheus", pause=0.1)
        assert process.poll() is None, log.read_text()[-2000:]
        yield server
    finally:
        end(process, signal.SIGKILL)
