"""A PostgreSQL server of the test's own, on 127.0.0.1 with a directory that goes with it."""

from __future__ import annotations

import itertools
import os
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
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
    """A server with logical replication. The user is `test` without a password, the first database `postgres`.

    A failover that loses commits:

        with primary.standby() as standby:
            ...  # Start a connector with `slot.failover=true`.
            standby.synchronize_slot("debezium")
            standby.cut_off()
            ...  # These commits reach only the primary.
            primary.kill()
            standby.promote()
    """

    def __init__(
        self, binaries: Path, home: Path, settings: Mapping[str, str], *, primary: Postgres | None = None
    ) -> None:
        self.port = free_port()
        self.settings = {**DEFAULTS, **settings}
        """Changes take effect at the next start."""
        self._binaries = binaries
        self._home = home
        self._primary = primary
        self._physical_slot = f"standby_{self.port}"
        self._process: subprocess.Popen[bytes] | None = None
        self._databases = itertools.count(1)
        self._user: Sequence[str] = ()
        if os.geteuid() == 0:
            shutil.chown(home, ORDINARY_USER)
            # It becomes the program, which gets the signals.
            self._user = ("setpriv", f"--reuid={ORDINARY_USER}", "--regid=nogroup", "--clear-groups")
        if primary is None:
            self._initialize()
        else:
            self._databases = primary._databases
            # Slots are synchronized only through a physical slot, and over a connection that names a database.
            address = f"host=127.0.0.1 port={primary.port} user=test dbname=postgres"
            slot = f"--slot={self._physical_slot}"
            self._check("pg_basebackup", "-d", address, "-D", "data", "-R", "-C", slot, "-c", "fast", "--no-sync")

    @property
    def version(self) -> int:
        """The major version."""
        return int((self._home / "data" / "PG_VERSION").read_text())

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

    def stop(self) -> None:
        """Shut down with a checkpoint. That waits until the clients of logical slots have confirmed all WAL."""
        if self._process is not None:
            end(self._process, signal.SIGINT)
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

    def value(self, sql: str, database: str = "postgres") -> Any:
        """Run SQL on a connection of its own. Return the first column of the first row, or None."""
        with self.connect(database) as connection:
            cursor = connection.execute(sql.encode())
            row = cursor.fetchone() if cursor.description else None
            return None if row is None else row[0]

    @contextmanager
    def standby(self) -> Iterator[Postgres]:
        """Run an asynchronous physical standby of this server, on a port of its own."""
        with tempfile.TemporaryDirectory(prefix="ottla-postgres-") as home:
            standby = Postgres(self._binaries, Path(home), self.settings | {"hot_standby_feedback": "on"}, primary=self)
            try:
                standby.start()
                yield standby
            finally:
                standby.kill()
                if self._process is not None:
                    self._drop_physical_slot(standby._physical_slot)

    def catch_up(self) -> None:
        """Wait until this standby has replayed what its primary has committed."""
        assert self._primary is not None
        lsn = self._primary.value("SELECT pg_current_wal_flush_lsn()::text")
        replayed = f"SELECT pg_last_wal_replay_lsn() >= '{lsn}'"
        wait_until(lambda: self.value(replayed), seconds=START_SECONDS, what="the standby to catch up")

    def synchronize_slot(self, name: str, meanwhile: Callable[[], object] = lambda: None) -> None:
        """Copy a failover slot to this standby (PostgreSQL 17), at the position that it has now.

        The first copy lasts only once the primary's slot has passed the standby's oldest WAL and transaction. So the
        slot's client must go on confirming positions: `meanwhile` is called to let it.
        """
        import psycopg

        primary = self._primary
        assert primary is not None
        # A copy that is not ready is a temporary slot, which belongs to this session.
        with self.connect() as connection:

            def is_copied() -> bool:
                primary.value("SELECT pg_log_standby_snapshot()")
                meanwhile()
                self.catch_up()
                # It fails if the slot has moved past the standby in the meantime.
                with suppress(psycopg.errors.ObjectNotInPrerequisiteState):
                    connection.execute("SELECT pg_sync_replication_slots()")
                ready = "SELECT FROM pg_replication_slots WHERE slot_name = %s AND synced AND NOT temporary"
                return connection.execute(ready, [name]).rowcount == 1

            wait_until(is_copied, seconds=START_SECONDS, what=f"the standby to have the slot {name}")

    def cut_off(self) -> None:
        """Let this standby catch up, and then receive nothing more."""
        self.catch_up()
        self.value("ALTER SYSTEM SET primary_conninfo = ''")
        self.value("SELECT pg_reload_conf()")
        is_cut_off = "SELECT current_setting('primary_conninfo') = '' AND NOT EXISTS (SELECT FROM pg_stat_wal_receiver)"
        wait_until(lambda: self.value(is_cut_off), seconds=START_SECONDS, what="the standby to disconnect")

    def promote(self) -> None:
        """Make this standby a primary, on a new timeline. To take over an address, set `port` and `restart`."""
        assert self.value(f"SELECT pg_promote(true, {START_SECONDS:.0f})")
        self._primary = None

    @contextmanager
    def backup(self) -> Iterator[Callable[[], None]]:
        """Copy the data directory during a restart. The function restarts the server with that copy, once."""
        data = self._home / "data"
        copy = self._home / "backup"

        def restore() -> None:
            self.kill()
            shutil.rmtree(data)
            copy.rename(data)
            self.start()

        self.stop()
        subprocess.run(["cp", "-a", data, copy], check=True)
        self.start()
        try:
            yield restore
        finally:
            shutil.rmtree(copy, ignore_errors=True)

    def upgrade(self) -> None:
        """Restart as a new cluster of the same version, which `pg_upgrade` fills."""
        self.stop()
        (self._home / "data").rename(self._home / "old")
        self._initialize()
        options = " ".join(f"-c {name}={value}" for name, value in self.settings.items())
        places = ("-b", str(self._binaries), "-d", "old", "-D", "data", "-p", str(self.port), "-P", str(self.port))
        self._check("pg_upgrade", *places, "-U", "test", "-o", options, "-O", options, "--no-sync")
        self.start()

    def _initialize(self) -> None:
        self._check("initdb", "-U", "test", "-A", "trust", "-E", "UTF8", "--locale=C", "--no-sync", "data")

    def _drop_physical_slot(self, name: str) -> None:
        slot = f"FROM pg_replication_slots WHERE slot_name = '{name}'"
        wait_until(lambda: not self.value(f"SELECT active {slot}"), seconds=START_SECONDS, what="the standby to leave")
        self.value(f"SELECT pg_drop_replication_slot(slot_name) {slot}")

    def _check(self, program: str, *arguments: str) -> None:
        result = self._run(program, *arguments)
        assert result.returncode == 0, (result.stdout + result.stderr).decode()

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
