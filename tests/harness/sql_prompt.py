"""`ottla sql` and other commands on a pseudo-terminal."""

from __future__ import annotations

import os
import pty
import select
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path

from harness.clusters import ottla_command

# Ctrl-C reaches a process through its controlling terminal: the first one that a session leader opens.
CONTROLLED = "import os, sys; os.open(os.ttyname(0), os.O_RDWR); os.execv(sys.argv[1], sys.argv[1:])"


class Terminal:
    """The keyboard and the screen."""

    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor
        self._unread = b""

    def type(self, keys: str, *, until: str = "") -> None:
        """Send keys, and read the output up to a text."""
        os.write(self._descriptor, keys.encode())
        while until.encode() not in self._unread:
            assert select.select([self._descriptor], [], [], 30)[0], f"{until!r} is not in {self._unread!r}"
            self._unread += os.read(self._descriptor, 4096)
        self._unread = self._unread[self._unread.index(until.encode()) + len(until.encode()) :]


@contextmanager
def sql_prompt(url: str, cache: Path, term: str = "xterm") -> Iterator[Terminal]:
    """Yield a terminal at the first prompt. After the block, wait for the next prompt and exit."""
    environment = {**os.environ, "XDG_CACHE_HOME": str(cache), "TERM": term}
    with at_prompt(["sql", "--server", url], environment) as terminal:
        yield terminal


@contextmanager
def at_prompt(arguments: Sequence[str], environment: Mapping[str, str]) -> Iterator[Terminal]:
    """As `sql_prompt`, for any command whose prompt is its name."""
    controller, device = pty.openpty()
    process = subprocess.Popen(
        [sys.executable, "-c", CONTROLLED, *ottla_command(), *arguments],
        stdin=device,
        stdout=device,
        stderr=device,
        env={**environment, "PROMPT_TOOLKIT_NO_CPR": "1"},
        start_new_session=True,
    )
    os.close(device)
    try:
        terminal = Terminal(controller)
        terminal.type("", until=f"{arguments[0]}>")
        yield terminal
        terminal.type("", until=f"{arguments[0]}>")
        terminal.type("exit\n")
        assert process.wait(30) == 0
    finally:
        process.kill()
        process.wait()
        os.close(controller)
