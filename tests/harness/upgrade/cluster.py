"""Three nodes, each of which can run either release."""

from __future__ import annotations

import io
import os
import subprocess
import sys
import tarfile
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

import pytest

from harness.processes import descendants, end, first_line, free_port, is_running, spawn, wait_until
from ottla import __version__

REPOSITORY = Path(__file__).resolve().parents[3]
NODES = (1, 2, 3)
LISTENERS = ("broker", "controller", "registry", "connect", "sql", "console", "rest")
SECONDS = 120


@dataclass(frozen=True, kw_only=True)
class Release:
    python: Path
    """The interpreter of an environment in which the release is installed."""
    version: str
    services: tuple[str, ...]
    """Those that `ottla start` serves by default."""


CURRENT = Release(
    python=Path(sys.executable), version=__version__, services=("registry", "connect", "sql", "console", "rest")
)


def install_previous(directory: Path) -> Release:
    """Install 0.4.0 from the repository's history, on the oldest Python that it supports.

    uv downloads that Python if the machine lacks it. Skips the test in a checkout without the history.
    """
    done = subprocess.run(["git", "archive", "acebe217"], cwd=REPOSITORY, capture_output=True, check=False)
    if done.returncode != 0:
        pytest.skip(f"this checkout lacks the previous release: {done.stderr.decode().strip()}")
    with tarfile.open(fileobj=io.BytesIO(done.stdout)) as tar:
        tar.extractall(directory / "source", filter="data")
    python = directory / "venv" / "bin" / "python"
    uv = [sys.executable, "-m", "uv", "--quiet", "--no-cache", "--directory", str(directory)]
    subprocess.run([*uv, "venv", "--python", "3.11", "venv"], check=True)
    subprocess.run([*uv, "pip", "install", "--compile-bytecode", "--python", python, "./source[postgres]"], check=True)
    return Release(python=python, version="0.4.0.dev0", services=("registry", "connect", "sql", "console"))


class Cluster:
    """The nodes and the programs around them, with their data and logs in `home`, and default settings."""

    def __init__(self, home: Path, nodes: Sequence[int] = NODES) -> None:
        self.home = home
        self._ports = {node: {name: free_port() for name in LISTENERS} for node in nodes}
        self._processes: dict[str, subprocess.Popen[bytes]] = {}
        self.bootstrap = ",".join(f"127.0.0.1:{ports['broker']}" for ports in self._ports.values())
        self.registries = ",".join(self.url("registry", node) for node in nodes)

    def url(self, service: str, node: int = 1) -> str:
        return f"http://127.0.0.1:{self._ports[node][service]}"

    def start(self, release: Release, nodes: Sequence[int], services: Sequence[str]) -> None:
        """Start these nodes, and wait until they listen."""
        voters = ",".join(f"{node}@127.0.0.1:{ports['controller']}" for node, ports in self._ports.items())
        for node in nodes:
            ports = self._ports[node]
            options = ["--data", f"node-{node}", "--port", str(ports["broker"])]
            options += ["--services", ",".join(f"{name}:{ports[name]}" for name in services)]
            if len(self._ports) > 1:
                options += ["-c", f"node.id={node}", "-c", f"controller.quorum.voters={voters}"]
            self.launch(f"node-{node}", release, "-m", "ottla", "start", *options)
        for node in nodes:
            for _ in ("bootstrap", *services):
                line = first_line(self._processes[f"node-{node}"], seconds=SECONDS)
                assert line.startswith("ready "), self.log(f"node-{node}")

    def launch(self, name: str, release: Release, *arguments: str) -> None:
        """Run Python with these arguments until `stop`."""
        self._processes[name] = spawn(
            [str(release.python), *arguments],
            stderr=self.home / f"{name}.log",
            env=self._variables(release),
            cwd=self.home,
        )

    def assert_all_run(self) -> None:
        for name, process in self._processes.items():
            assert process.poll() is None, f"{name} has exited:\n{self.log(name)}"

    def stop(self, name: str, *, status: int = 0) -> None:
        """Stop a program with SIGTERM. It must exit with `status`, and leave no process behind."""
        self.assert_all_run()
        process = self._processes.pop(name)
        children = descendants(process.pid)
        assert end(process, patience=SECONDS) == status, self.log(name)
        wait_until(lambda: not any(map(is_running, children)), seconds=SECONDS, what=f"the end of {name}'s children")

    def close(self) -> None:
        for process in self._processes.values():
            process.kill()
            end(process)

    def log(self, name: str) -> str:
        return (self.home / f"{name}.log").read_text(errors="replace")[-5000:]

    def ottla(self, release: Release, *arguments: str, stdin: str = "") -> str:
        """Run a command that has to succeed, and return its output."""
        done = self._run(release, arguments, stdin)
        assert done.returncode == 0, f"{arguments}\n{done.stdout}{done.stderr}"
        return done.stdout

    def wait_for_success(self, release: Release, *arguments: str) -> str:
        """Repeat a command until it succeeds, and return its output."""
        deadline = time.monotonic() + SECONDS
        while (done := self._run(release, arguments)).returncode != 0:
            assert time.monotonic() < deadline, f"{arguments}\n{done.stdout}{done.stderr}"
            time.sleep(1)
        return done.stdout

    def _run(self, release: Release, arguments: Sequence[str], stdin: str = "") -> subprocess.CompletedProcess[str]:
        inherited = {name: value for name, value in os.environ.items() if name != "PYTHONDONTWRITEBYTECODE"}
        return subprocess.run(
            [release.python, "-m", "ottla", *arguments],
            cwd=self.home,
            env=inherited | self._variables(release),
            input=stdin,
            capture_output=True,
            text=True,
            timeout=SECONDS,
            check=False,
        )

    def _variables(self, release: Release) -> dict[str, str]:
        return {
            "PYTHONPATH": str(REPOSITORY / "src") if release is CURRENT else "",
            "KAFKA_BOOTSTRAP_SERVERS": self.bootstrap,
            "SCHEMA_REGISTRY_URL": self.registries,
            "KAFKA_CONNECT_URL": self.url("connect"),
            "OTTLA_SQL_SERVER": self.url("sql"),
            "XDG_CONFIG_HOME": str(self.home / "config"),
            "XDG_CACHE_HOME": str(self.home / "cache"),
        }
