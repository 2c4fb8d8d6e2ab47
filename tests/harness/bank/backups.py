"""`ottla backup` as processes. One `create` runs in the background at all times, as a single run or with `--follow`."""

import json
import signal
import subprocess
from collections import Counter
from datetime import UTC, datetime, timedelta
from pathlib import Path
from random import Random
from typing import Any, Final

from harness.bank.diary import now_ms
from harness.clusters import ottla, ottla_command
from harness.processes import end, spawn
from harness.s3_server import ACCESS_KEY, BUCKET, SECRET_KEY
from ottla.cli.errors.messages import UNREACHABLE

HANG_SECONDS: Final = 180.0
_EPOCH: Final = datetime.fromtimestamp(0, UTC)


class Backups:
    def __init__(self, *, bootstrap: str, endpoint: str, prefix: str, log: Path, seed: int) -> None:
        self.counts: Counter[str] = Counter()
        self.covered_ms = 0
        """The start of the last single run that succeeded. The newest restore point cannot be older."""
        self._bootstrap = bootstrap
        self._location = [
            f"s3://{BUCKET}/{prefix}",
            f"--endpoint={endpoint}",
            f"--store-option=access.key.id={ACCESS_KEY}",
            f"--store-option=secret.access.key={SECRET_KEY}",
        ]
        self._log = log
        self._rng = Random(seed)
        self._process: subprocess.Popen[bytes] | None = None
        self._started_ms = 0
        self._log_bytes_at_start = 0
        self._has_met_outage = False

    def note_outage(self) -> None:
        """Note that a broker was killed during the present `create`."""
        self._has_met_outage = True

    def keep_running(self) -> None:
        """Start a `create` if none is running. None may fail once connected: brokers and bucket always come back."""
        if self._process is not None and self._process.poll() is None:
            return
        self._finish_single_run()
        self.start(follows=self._rng.random() < 0.4)

    def start(self, *, follows: bool) -> None:
        self.kill()
        command = [*ottla_command(), "backup", "create", *self._location, "-b", self._bootstrap]
        if follows:
            command += ["--follow", "--interval", self._rng.choice(("1s", "3s"))]
        self.counts["runs with --follow" if follows else "single runs"] += 1
        self._started_ms = now_ms()
        self._log_bytes_at_start = self._log.stat().st_size if self._log.exists() else 0
        self._has_met_outage = False
        # Its output is not read, so a pipe would fill up.
        self._process = spawn(["sh", "-c", 'exec "$@" >&2', "sh", *command], stderr=self._log)

    def create_once(self) -> None:
        """Replace the running `create` with a single run, and wait for its end."""
        self.start(follows=False)
        assert self._process is not None
        self._process.wait(HANG_SECONDS)
        self._finish_single_run()

    def kill(self) -> None:
        if self._process is not None:
            status = end(self._process, signal.SIGKILL)
            self._process = None
            assert status in (0, -signal.SIGKILL) or self._began_in_outage(status), self._log.read_text()[-3000:]

    def moments(self) -> list[int]:
        """Return the moments of the restore points, oldest first."""
        return sorted(point["moment_ms"] for point in json.loads(self._run("list", "-o", "json")))

    def prune(self, keep: int) -> None:
        self._run("prune", "--keep", str(keep), "--yes")
        self.counts["prunes"] += 1

    def verify(self) -> None:
        self._run("verify")

    def restore(self, data: Path, at_ms: int | None) -> Any:
        """Return what the command reports."""
        options = ["--data", str(data), "-o", "json"]
        if at_ms is not None:
            options += ["--at", (_EPOCH + timedelta(milliseconds=at_ms)).isoformat()]
        return json.loads(self._run("restore", *options))

    def _finish_single_run(self) -> None:
        if self._process is not None:
            status = end(self._process)
            self._process = None
            if self._began_in_outage(status):
                self.counts["runs that found no broker"] += 1
                return
            assert status == 0, self._log.read_text()[-3000:]
            self.covered_ms = self._started_ms

    def _began_in_outage(self, status: int) -> bool:
        """Return True if the last `create` failed as every command does that finds no broker at its start."""
        output = self._log.read_bytes()[self._log_bytes_at_start :]
        return self._has_met_outage and status == UNREACHABLE and output.startswith(b"error: the cluster is not")

    def _run(self, command: str, *options: str) -> bytes:
        done = ottla("backup", command, *self._location, *options, seconds=HANG_SECONDS)
        assert done.returncode == 0, f"backup {command} {' '.join(options)}: {done.stderr.decode()[-3000:]}"
        return done.stdout
