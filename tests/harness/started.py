"""`ottla start` with its services, as a process of its own."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from urllib.error import HTTPError
from urllib.request import Request, urlopen

from harness.clusters import ottla_command
from harness.processes import end, first_line, spawn

NAMES = ("bootstrap", "registry", "connect", "sql", "console", "rest")


@contextmanager
def started(
    directory: Path, *options: str, lines: int = len(NAMES), cwd: Path | None = None, open_files: int | None = None
) -> Iterator[tuple[Any, dict[str, str]]]:
    """Run `ottla start`, and give the addresses that it prints. `open_files` is its soft limit of those."""
    command = [*ottla_command(), "start", "--port", "0", "--data", str(directory / "data"), *options]
    if open_files is not None:
        command = ["sh", "-c", f'ulimit -Sn {open_files} && exec "$@"', "sh", *command]
    process = spawn(command, stderr=directory / "log", cwd=cwd)
    try:
        printed = [first_line(process, seconds=30).removeprefix("ready ") for _ in range(lines)]
        yield process, dict(line.split("=", 1) for line in printed)
    finally:
        assert end(process) == 0, (directory / "log").read_text()


def ask(url: str, body: Any = None, *, method: str | None = None) -> Any:
    data = None if body is None else json.dumps(body).encode()
    with urlopen(Request(url, data, {"Content-Type": "application/json"}, method=method), timeout=60) as answer:
        return json.load(answer)


@contextmanager
def maybe_not_ready() -> Iterator[None]:
    """Suppress a failed request of a poll. Python warns of an error's answer that nobody has closed."""
    try:
        yield
    except HTTPError as error:
        error.close()
    except OSError:
        pass
