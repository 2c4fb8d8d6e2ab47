"""A PostgreSQL server of the test's own, on 127.0.0.1 with a directory that goes with it."""

from __future__ import annotations

import itertools
import os
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any

from harness.processes import end, free_port, spawn, wait_until

if TYPE_CHECKING:
    import psycopg

START_SECONDS = 60.0
ORDINARY_USER = "nobody"
"""The server refuses to run as root."""
# Without fsync, commits are quick and still survive `kill`. An asynchronous commit would delay logical replication.
DEFAULTS = {
    "fsync": "off",
    "full_page_writes": "off",
    "wal_level": "logical",
    "max_wal_senders": "40",
    "max_replication_slots": "40",
}


def programs() -> Path | None:
    """Return the directory of the server's programs: `OTTLA_POSTGRES`, the path, or where Debian keeps them."""
    found = shutil.which("initdb", path=os.environ.get("OTTLA_POSTGRES"))
    places = [Path(found).resolve().parent] if found else []
    places += sorted(Path("/usr/lib/postgresql").glob("*/bin"), reverse=True)
    return next((place for place in places if (place / "postgres").exists()), None)


class Postgres:
    """A server with logical replication. The user is `test` without a password, the first database `postgres`."""

    def __init__(self, binaries: Path, home: Path, settings: Mapping[str, str]) -> None:
        self.port = free_port()
        self.settings = {**DEFAULTS, **settings}
        """Changes take effect at the next start."""
        self._binaries, self._home = binaries, home
        self._process: subprocess.Popen[bytes] | None = None
        self._databases = itertools.count(1)
        self._user: Sequence[str] = ()
        if os.geteuid() == 0:
            shutil.chown(home, ORDINARY_USER)
            # It becomes the program, which gets the signals.
            self._user = ("setpriv", f"--reuid={ORDINARY_USER}", "--regid=nogroup", "--clear-groups")
        self._run(
            "initdb", "-U", "test", "-A", "trust", "-E", "UTF8", "--locale=C", "--no-sync", "data"
        ).check_returncode()

    def start(self) -> None:
        """Start the server and wait until it accepts connections."""
        settings = {"unix_socket_directories": self._home, "listen_addresses": "127.0.0.1", "port": self.port}
        options = [f"-c{name}={value}" for name, value in (settings | self.settings).items()]
        command = [*self._user, str(self._binaries / "postgres"), "-D", str(self._home / "data"), *options]
        self._process = spawn(command, stderr=self._home / "log")
        wait_until(
            lambda: self._run("pg_isready", "-h", "127.0.0.1", "-p", str(self.port)).returncode == 0,
            seconds=START_SECONDS,
            what="PostgreSQL to serve",
        )

    def kill(self) -> None:
        """End all of the server's processes without a checkpoint, so that the next start is a crash recovery."""
        if self._process is not None:
            end(self._process, signal.SIGQUIT)
            self._process = None

    def restart(self) -> None:
        self.kill()
        self.start()

    def connect(self, database: str = "postgres") -> psycopg.Connection[tuple[Any, ...]]:
        """Return a connection in autocommit mode."""
        import psycopg

        address: dict[str, Any] = {"host": "127.0.0.1", "port": self.port, "user": "test", "dbname": database}
        return psycopg.connect(**address, autocommit=True, client_encoding="UTF8")

    def create_database(self, options: str = "") -> str:
        """Create an empty database and return its name. `options` are those of CREATE DATABASE."""
        name = f"db{next(self._databases)}"
        with self.connect() as connection:
            connection.execute(f"CREATE DATABASE {name} TEMPLATE template0 {options}".encode())
        return name

    def _run(self, program: str, *arguments: str) -> subprocess.CompletedProcess[bytes]:
        command = [*self._user, str(self._binaries / program), *arguments]
        return subprocess.run(command, check=False, capture_output=True, cwd=self._home)


@contextmanager
def postgres_server(binaries: Path, settings: Mapping[str, str] | None = None) -> Iterator[Postgres]:
    """Run a server with `settings` on top of `DEFAULTS`."""
    # Not below pytest's own directory: that is closed to other users.
    with tempfile.TemporaryDirectory(prefix="ottla-postgres-") as home:
        server = Postgres(binaries, Path(home), settings or {})
        try:
            server.start()
            yield server
        finally:
            server.kill()


@contextmanager
def running_postgres(binaries: Path) -> Iterator[int]:
    """Run a server and return its port."""
    with postgres_server(binaries) as server:
        yield server.port
