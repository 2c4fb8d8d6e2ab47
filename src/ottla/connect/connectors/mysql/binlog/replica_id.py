"""The ID under which a task reads the binlog.

The server disconnects a replica when another one arrives with its ID. So a task announces its ID with a named lock, and
takes a random one if a connector or a replica already has the configured one.
"""

import random
from contextlib import suppress
from typing import Final
from zlib import crc32

from ottla.connect.connectors.mysql.connection import Connection, RefusedError

_RANDOM_IDS: Final = range(1 << 24, 1 << 31)
_HANDOVER_SECONDS: Final = 2
"""The server may need a moment to end the session of the task's predecessor."""


class ReplicaId:
    """Holds its claim for as long as the connection is open."""

    def __init__(self, connection: Connection, configured: int | None, connector: str) -> None:
        self._connection = connection
        self._configured = configured
        self._connector = connector
        self._is_taken = not self._claim(_HANDOVER_SECONDS)
        self.number = random.choice(_RANDOM_IDS) if configured is None or self._is_taken else configured

    def problems(self) -> list[str]:
        """Return the conflict for the task's status, while it lasts."""
        self._is_taken = self._is_taken and not self._claim(0)
        if not self._is_taken:
            return []
        conflict = f"another connector or replica has database.server.id={self._configured}"
        return [f"{conflict}, so this one uses {self.number}: give each its own"]

    def _claim(self, seconds: int) -> bool:
        connection = self._connection
        number = self._configured
        if number is None:
            return True
        if _is_id_of_replica(connection, number):
            return False
        with suppress(RefusedError):  # Galera has no named locks.
            if connection.query(f"SELECT get_lock('{_lock(number)}', {seconds})") != [("1",)]:
                return False
            connection.query(f"SELECT get_lock('{_lock(number, self._connector)}', 0)")
        return True


def other_user(connection: Connection, number: int, connector: str | None) -> str | None:
    """Return what has an ID already, without claiming it. The claim of a ``connector`` of this name does not count."""
    if int(connection.variables("server_id")["server_id"]) == number:
        return "the server itself"
    if _is_id_of_replica(connection, number):
        return "a replica"
    with suppress(RefusedError):
        holder = _session_with(connection, _lock(number))
        own = None if connector is None else _session_with(connection, _lock(number, connector))
        if holder not in (None, own):
            return "another connector"
    return None


def _is_id_of_replica(connection: Connection, number: int) -> bool:
    has_new_name = not connection.is_mariadb and connection.version >= (8, 1)
    try:
        replicas = connection.query("SHOW REPLICAS" if has_new_name else "SHOW SLAVE HOSTS")
    except RefusedError:  # MariaDB shows its replicas only to an administrator.
        return False
    return any(int(server_id) == number for server_id, *_ in replicas)


def _session_with(connection: Connection, lock: str) -> str | None:
    [(session,)] = connection.query(f"SELECT is_used_lock('{lock}')")
    return None if session is None else str(session)


def _lock(number: int, connector: str | None = None) -> str:
    """Return the name of the lock that claims an ID, or of the one that tells which connector has claimed it."""
    name = f"ottla.server_id.{number}"
    return name if connector is None else f"{name}.{crc32(connector.encode()):x}"
