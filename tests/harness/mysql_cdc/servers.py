"""MariaDB, MySQL 8.4 and MySQL 9 by name, and replicas of them.

`OTTLA_MYSQL` names a `mysqld` that replaces MariaDB wherever no server is named.
"""

import itertools
import os
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path
from typing import Any, Literal

import pytest

from harness.database_servers import programs_of
from harness.mariadb import PASSWORD, USER, Mariadb, mariadb_server, program
from harness.processes import wait_until

ServerName = Literal["mariadb", "mysql-8.4", "mysql-9"]
SERVER_NAMES: tuple[ServerName, ...] = ("mariadb", "mysql-8.4", "mysql-9")
MYSQL = os.environ.get("OTTLA_MYSQL")
_replica_ids = itertools.count(101)


class Mysql(Mariadb):
    def _install(self) -> None:
        self._options += [
            "--mysqlx=OFF",
            "--innodb-buffer-pool-size=32M",
            "--innodb-redo-log-capacity=16M",
            "--innodb-doublewrite=OFF",
            "--innodb-flush-method=nosync",
        ]
        self.settings = {"gtid-mode": "ON", "enforce-gtid-consistency": "ON", "sync-binlog": "0", **self.settings}
        command = [str(self.binary), *self._options, "--initialize-insecure"]
        subprocess.run(command, check=True, capture_output=True, cwd=self._home)

    def _is_ready(self) -> bool:
        return "ready for connections" in (self._home / "log").read_text() and super()._is_ready()


def binlog_server(
    settings: Mapping[str, str] | None = None, name: ServerName | None = None
) -> AbstractContextManager[Mariadb]:
    """Run a server, which is a ``Mysql`` unless it is MariaDB. Skip the test if it is not installed."""
    pytest.importorskip("pymysql", reason="the mysql extra is not installed")
    if name is None and MYSQL:
        return mariadb_server(Path(MYSQL), settings, Mysql)
    if name is not None and name != "mariadb":
        return mariadb_server(programs_of(name) / "mysqld", settings, Mysql)
    if (binary := program()) is None:
        pytest.skip("MariaDB is not installed")
    return mariadb_server(binary, settings)


def execute(server: Mariadb, *statements: str) -> list[tuple[Any, ...]]:
    """Run statements in a session of their own, and return the rows of the last one."""
    with server.connect() as connection, connection.cursor() as cursor:
        for statement in statements:
            cursor.execute(statement)
        return list(cursor.fetchall())


class Replica:
    """A server that follows another one by GTIDs, and writes what it applies to its own binlog."""

    def __init__(self, server: Mariadb, primary: Mariadb) -> None:
        self.server = server
        self._primary = primary
        self._is_mysql = isinstance(server, Mysql)

    def follow(self) -> None:
        """Start to replicate, from the first transaction that the replica lacks."""
        if self._is_mysql:
            change = (
                f"CHANGE REPLICATION SOURCE TO SOURCE_HOST = '127.0.0.1', SOURCE_PORT = {self._primary.port}, "
                f"SOURCE_USER = '{USER}', SOURCE_PASSWORD = '{PASSWORD}', "
                "SOURCE_AUTO_POSITION = 1, GET_SOURCE_PUBLIC_KEY = 1"
            )
        else:
            change = (
                f"CHANGE MASTER TO MASTER_HOST = '127.0.0.1', MASTER_PORT = {self._primary.port}, "
                f"MASTER_USER = '{USER}', MASTER_PASSWORD = '{PASSWORD}', MASTER_USE_GTID = slave_pos"
            )
        execute(self.server, change, "START REPLICA")

    def catch_up(self) -> None:
        """Wait until the replica has applied all that the primary has committed."""
        if self._is_mysql:
            [(gtids,)] = execute(self._primary, "SELECT @@global.gtid_executed")
            wait = f"SELECT WAIT_FOR_EXECUTED_GTID_SET('{gtids}', 1)"
        else:
            [(gtids,)] = execute(self._primary, "SELECT @@global.gtid_binlog_pos")
            wait = f"SELECT MASTER_GTID_WAIT('{gtids}', 1)"
        wait_until(lambda: execute(self.server, wait) == [(0,)], seconds=120, what=f"the replica to reach {gtids}")

    def cut_off(self) -> None:
        """Stop replicating. The replica lacks whatever the primary commits from now on."""
        execute(self.server, "STOP REPLICA")

    def promote(self) -> Mariadb:
        """Make the replica a primary, and return it. It does not catch up first."""
        execute(self.server, "STOP REPLICA", "RESET REPLICA ALL")
        self.server.database_numbers = self._primary.database_numbers
        return self.server


@contextmanager
def replica_of(primary: Mariadb, settings: Mapping[str, str] | None = None) -> Iterator[Replica]:
    """Run a replica that has caught up. The primary must still have its whole binlog."""
    log_updates = "log-replica-updates" if isinstance(primary, Mysql) else "log-slave-updates"
    own = {"server-id": str(next(_replica_ids)), "relay-log": "relay", log_updates: "ON"}
    with mariadb_server(primary.binary, {**primary.settings, **own, **(settings or {})}, type(primary)) as server:
        replica = Replica(server, primary)
        replica.follow()
        replica.catch_up()
        yield replica
