"""A MariaDB server of the test's own, on 127.0.0.1 with a directory that goes with it (Debian: `mariadb-server`)."""

from __future__ import annotations

import itertools
import os
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any

from harness.processes import end, free_port, spawn, wait_until

if TYPE_CHECKING:
    import pymysql

START_SECONDS = 60.0
USER, PASSWORD = "test", "test-password"
# Commits that are written but not flushed are quick, and still survive `kill`.
DEFAULTS = {
    "server-id": "1",
    "log-bin": "binlog",
    "binlog-format": "ROW",
    "binlog-row-image": "FULL",
    "character-set-server": "utf8mb4",
    "innodb-flush-log-at-trx-commit": "2",
}
SMALL = ("--innodb-buffer-pool-size=32M", "--innodb-log-file-size=16M", "--debug-no-sync")
ACCOUNT = f"""SET sql_log_bin = 0;
CREATE USER IF NOT EXISTS '{USER}'@'127.0.0.1' IDENTIFIED BY '{PASSWORD}';
GRANT ALL ON *.* TO '{USER}'@'127.0.0.1' WITH GRANT OPTION;
"""


def program() -> Path | None:
    """Return the server's program: `OTTLA_MARIADB`, or `mariadbd` on the path or in /usr/sbin."""
    found = shutil.which(os.environ.get("OTTLA_MARIADB", "mariadbd"), path=f"{os.environ['PATH']}:/usr/sbin")
    return Path(found) if found else None


class Mariadb:
    """A server with a row-based binary log. `USER` has all privileges."""

    def __init__(self, binary: Path, home: Path, settings: Mapping[str, str]) -> None:
        self.port = free_port()
        self.settings = {**DEFAULTS, **settings}
        """The server's options without their dashes. Changes take effect at the next start."""
        self.binary = binary
        self._home = home
        self._process: subprocess.Popen[bytes] | None = None
        self.database_numbers = itertools.count(1)
        self._options = ["--no-defaults", f"--datadir={home / 'data'}", f"--tmpdir={home}", "--skip-name-resolve"]
        self._options += ["--user=root"] if os.geteuid() == 0 else []
        (home / "account.sql").write_text(ACCOUNT)
        self._install()

    def _install(self) -> None:
        self._options += SMALL
        install = self.binary.parent.parent / "bin" / "mariadb-install-db"
        subprocess.run([install, *self._options, "--skip-test-db"], check=True, capture_output=True, cwd=self._home)

    def start(self) -> None:
        """Start the server and wait until it accepts connections."""
        home = self._home
        fixed = {"bind-address": "127.0.0.1", "port": self.port, "socket": home / "socket"}
        settings = {**fixed, "init-file": home / "account.sql", **self.settings}
        options = [f"--{name}={value}" for name, value in settings.items()]
        self._process = spawn([str(self.binary), *self._options, *options], stderr=home / "log")
        try:
            wait_until(self._is_ready, seconds=START_SECONDS, what=f"{self.binary.name} to serve", pause=0.05)
        except TimeoutError as error:
            error.add_note((home / "log").read_text()[-2000:])
            raise

    def stop(self) -> None:
        """Shut the server down in order."""
        self._end(signal.SIGTERM)

    def kill(self) -> None:
        """End the server at once, so that the next start is a crash recovery."""
        self._end(signal.SIGKILL)

    def restart(self) -> None:
        self.kill()
        self.start()

    def connect(self, database: str | None = None) -> pymysql.Connection[Any]:
        """Return a connection in autocommit mode, which takes several statements at once."""
        import pymysql

        return pymysql.connect(
            host="127.0.0.1",
            port=self.port,
            user=USER,
            password=PASSWORD,
            database=database,
            autocommit=True,
            ssl_disabled=True,
            client_flag=pymysql.constants.CLIENT.MULTI_STATEMENTS,
        )

    def create_database(self, options: str = "") -> str:
        """Create an empty database and return its name. `options` are those of CREATE DATABASE."""
        name = f"db{next(self.database_numbers)}"
        with self.connect() as connection:
            connection.query(f"CREATE DATABASE {name} {options}")
        return name

    def _is_ready(self) -> bool:
        import pymysql

        assert self._process is not None
        if self._process.poll() is not None:
            raise RuntimeError(f"MariaDB has exited: {(self._home / 'log').read_text()[-2000:]}")
        try:
            self.connect().close()
        except pymysql.OperationalError:
            return False
        return True

    def _end(self, number: int) -> None:
        if self._process is not None:
            end(self._process, number)
            self._process = None


@contextmanager
def mariadb_server(
    binary: Path, settings: Mapping[str, str] | None = None, kind: type[Mariadb] = Mariadb
) -> Iterator[Mariadb]:
    """Run a server with `settings` on top of `DEFAULTS`."""
    with tempfile.TemporaryDirectory(prefix="ottla-mariadb-") as home:
        server = kind(binary, Path(home), settings or {})
        try:
            server.start()
            yield server
        finally:
            server.kill()
