"""A long-running `ottla` command, which can be killed and started again as systemd would."""

import signal
import subprocess
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path

from harness.processes import end, spawn, wait_until

OTTLA = (sys.executable, "-m", "ottla")
START_SECONDS = 180.0


class Program:
    """Its output is appended to `NAME.log` in `home`."""

    def __init__(self, name: str, command: Sequence[str], home: Path, environment: Mapping[str, str]) -> None:
        self.name = name
        self.log = home / f"{name}.log"
        self.process: subprocess.Popen[bytes] | None = None
        """None unless the program is meant to run."""
        self._command = command
        self._environment = environment
        self._log_start = 0

    def start(self) -> None:
        # Nobody reads the pipe of `spawn`, which would fill up.
        merged = ["sh", "-c", 'exec "$@" >&2', "sh", *self._command]
        self._log_start = self.log.stat().st_size if self.log.exists() else 0
        self.process = spawn(merged, stderr=self.log, env=self._environment, cwd=self.log.parent)

    def wait_for_output(self, text: str) -> None:
        """Wait until the program has printed `text` since its last start."""

        def has_printed() -> bool:
            assert not self.has_exited(), self.describe_exit()
            return text.encode() in self.log.read_bytes()[self._log_start :]

        wait_until(has_printed, seconds=START_SECONDS, what=f"{text!r} from {self.name}", pause=0.1)

    def kill(self) -> None:
        process, self.process = self.process, None
        if process is not None:
            end(process, signal.SIGKILL)

    def has_exited(self) -> bool:
        """Return True if the program has ended by itself."""
        process = self.process
        return process is not None and process.poll() is not None

    def describe_exit(self) -> str:
        assert self.process is not None
        return f"{self.name} exited with status {self.process.returncode}:\n{self.log.read_text()[-2000:]}"
