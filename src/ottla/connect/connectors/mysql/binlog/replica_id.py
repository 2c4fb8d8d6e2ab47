"""The ID under which a task reads the binlog.

The server disconnects a replica when another one arrives with its ID. So a task announces its ID with a named lock, and
takes a random one if a connector or a replica already has the configured one.
"""

import random
from contextlib import suppress
from typing import Final

from ottla.connect.connectors.mysql.connection import Connection, RefusedError

_RANDOM_IDS: Final = range(1 << 24, 1 << 31)
_HANDOVER_SECONDS: Final = 2
"""The server may need a moment to end the session of the task's predecessor."""


class ReplicaId:
    """Holds its claim for as long as the connection is open."""

    def __init__(self, connection: Connection, configured: int | None) -> None:
        self._connection = connection
        self._configured = configured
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
        if self._configured is None:
            return True
        connection = self._connection
        with suppress(RefusedError):  # MariaDB shows its replicas only to an administrator.
            has_new_name = not connection.is_mariadb and connection.version >= (8, 1)
            replicas = connection.query("SHOW REPLICAS" if has_new_name else "SHOW SLAVE HOSTS")
            if any(int(server_id) == self._configured for server_id, *_ in replicas):
                return False
        with suppress(RefusedError):  # Galera has no named locks.
            return connection.query(f"SELECT get_lock('ottla.server_id.{self._configured}', {seconds})") == [("1",)]
        return True
