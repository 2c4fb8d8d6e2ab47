"""The source archive and its wheel, installed by pip outside the checkout. `tools/soak package` runs this module.

It compiles and downloads for minutes, so its name keeps it out of every other run.
"""

from __future__ import annotations

import os
import re
import subprocess
import sys
import zipfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from urllib.parse import urljoin
from urllib.request import urlopen

import pytest

from harness.processes import end, first_line, spawn
from harness.started import NAMES
from ottla import __version__

pytestmark = pytest.mark.timeout(1800)

REPOSITORY = Path(__file__).resolve().parents[2]
ORDERS = '{"customer": "ann", "cents": 410}\n{"customer": "ben", "cents": 250}\n'
DEMO_NAMES = ("bootstrap", "registry", "connect", "sql", "console", "database")


class Installation:
    """A new virtual environment. Its commands find no other programs, and so no compiler."""

    def __init__(self, directory: Path, package: Path) -> None:
        self.directory = directory
        self._programs = directory / "venv" / "bin"
        self._variables = {"PATH": str(self._programs), "PYTHONPATH": ""}
        run(sys.executable, "-m", "venv", directory / "venv", cwd=directory)
        # The cache may have wheels of dependencies that a compiler has built.
        self.run("pip", "install", "--no-cache-dir", package)

    def run(self, program: str, *arguments: str | Path, stdin: str = "") -> str:
        return run(self._programs / program, *arguments, cwd=self.directory, variables=self._variables, stdin=stdin)

    def file_of(self, module: str) -> Path:
        return Path(self.run("python", "-c", f"import {module} as module; print(module.__file__)").strip())

    @contextmanager
    def serving(self, *arguments: str, names: tuple[str, ...]) -> Iterator[dict[str, str]]:
        """Run a command of `ottla` on free ports, and give the values of its `ready` lines."""
        log = self.directory / "log"
        command = [str(self._programs / "ottla"), *arguments, "--port", "0"]
        process = spawn(command, stderr=log, env=self._variables, cwd=self.directory)
        try:
            lines = [first_line(process, seconds=180) for _ in names]
            assert all(line.startswith("ready ") for line in lines), log.read_text()
            yield dict(line.removeprefix("ready ").split("=", 1) for line in lines)
        finally:
            status = end(process, patience=60)
        assert status == 0, log.read_text()


@pytest.fixture(scope="module")
def archive(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("archive")
    run(sys.executable, "-m", "uv", "build", "--sdist", "--out-dir", directory, cwd=REPOSITORY)
    return directory / f"ottla-{__version__}.tar.gz"


@pytest.fixture(scope="module")
def wheel(archive: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The wheel that pip builds when it installs the archive with a compiler."""
    directory = tmp_path_factory.mktemp("wheel")
    run(sys.executable, "-m", "venv", "venv", cwd=directory)
    run(directory / "venv" / "bin" / "pip", "wheel", "--no-cache-dir", "--no-deps", archive, cwd=directory)
    (built,) = directory.glob("*.whl")
    return built


def test_the_wheel_has_the_files_of_the_package_and_no_others(wheel: Path) -> None:
    tracked = run("git", "ls-files", "ottla", cwd=REPOSITORY / "src").splitlines()
    with zipfile.ZipFile(wheel) as content:
        packed = {name for name in content.namelist() if not re.search(r"\.dist-info/|\.so$", name)}
    assert packed == set(tracked)


def test_the_wheel_runs_the_quick_start_with_compiled_modules(wheel: Path, tmp_path: Path) -> None:
    installation = Installation(tmp_path, wheel)
    assert installation.file_of("ottla.records.scan").suffix == ".so"
    check_quick_start(installation)


def test_the_archive_runs_the_quick_start_without_a_compiler(archive: Path, tmp_path: Path) -> None:
    installation = Installation(tmp_path, archive)
    assert installation.file_of("ottla.records.scan").suffix == ".py"
    check_quick_start(installation)


def check_quick_start(installation: Installation) -> None:
    assert installation.file_of("ottla").is_relative_to(installation.directory)
    assert __version__ in installation.run("ottla", "--version")

    with installation.serving("start", "--services", "all", names=NAMES) as addresses:
        broker = ("-b", addresses["bootstrap"])
        installation.run("ottla", "topic", "create", "orders", *broker)
        installation.run("ottla", "produce", "orders", *broker, stdin=ORDERS)
        assert installation.run("ottla", "consume", "orders", "-n", "2", *broker) == ORDERS
        check_console(addresses["console"])

    # The demo names its database when rows have passed through the registry, SQL and two connectors.
    with installation.serving("demo", names=DEMO_NAMES) as addresses:
        assert Path(addresses["database"]).exists()


def check_console(url: str) -> None:
    static = REPOSITORY / "src" / "ottla" / "console" / "static"
    assert 'src="static/app.js"' in download(url).decode()
    for file in static.iterdir():
        if file.name != "index.html":
            assert download(urljoin(url, f"/static/{file.name}")) == file.read_bytes(), file.name


def download(url: str) -> bytes:
    with urlopen(url, timeout=60) as response:
        return response.read()


def run(*command: str | Path, cwd: Path, variables: dict[str, str] | None = None, stdin: str = "") -> str:
    environment = os.environ | (variables or {})
    done = subprocess.run(command, cwd=cwd, env=environment, input=stdin, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout
