"""Opens the transaction of a snapshot at a known position, with the least wait for the application.

MariaDB reports the position of a snapshot. MySQL does not, so writes are locked out while the transaction starts. If
that would be harmful, the stream begins a little earlier instead: it then repeats some changes, and each key still
ends with its current row.
"""

import time
from contextlib import ExitStack, suppress
from typing import Final

from ottla.connect.connectors.debezium.filters import TableId
from ottla.connect.connectors.mysql.capture import Capture
from ottla.connect.connectors.mysql.connection import ACCESS_DENIED, Connection, RefusedError, identifier
from ottla.connect.connectors.mysql.position import Position
from ottla.connect.connectors.mysql.server import SetupError
from ottla.runtime.logging import get_logger

_LOCK_WAIT_SECONDS: Final = 1
"""Writes queue up behind a request for a lock, so each attempt is as short as the server allows."""
_SAMPLE_SECONDS: Final = 0.02
_log = get_logger(__name__)


def begin_first_snapshot(capture: Capture, locks: ExitStack) -> Position:
    """Start the transaction, and return where the stream begins. Locks that must outlast this go to ``locks``."""
    mode = capture.options.locking
    if mode == "none" or (mode == "minimal" and capture.connection.is_mariadb):
        return capture.server.begin_snapshot()
    with ExitStack() as short_locks:
        owner = locks if mode == "extended" else short_locks
        connection = owner.enter_context(capture.connect())
        connection.query(f"SET lock_wait_timeout = {_LOCK_WAIT_SECONDS}")
        if _lock_server(connection, capture.options.lock_timeout_seconds):
            return capture.server.begin_snapshot()
        if mode == "minimal" and (position := _begin_early(capture)) is not None:
            return position
        _lock_tables(capture, connection)
        return capture.server.begin_snapshot()


def begin_later_snapshot(capture: Capture) -> tuple[Position, list[TableId]]:
    """Start the transaction. Return its position, and the tables without a key for which that is exact."""
    tables = [
        request.table
        for request in capture.queue.requests("blocking")
        if request.is_whole_table and _replaces_copies(capture, request.table)
    ]
    if not tables or capture.connection.is_mariadb:
        return capture.server.begin_snapshot(), tables
    if capture.options.locking == "none":
        return capture.server.begin_snapshot(), []
    with capture.connect() as connection:
        connection.query(f"SET lock_wait_timeout = {_LOCK_WAIT_SECONDS}")
        try:
            connection.query(_read_locks(tables))
        except RefusedError:
            if not _lock_server(connection, capture.options.lock_timeout_seconds):
                tables = []
        return capture.server.begin_snapshot(), tables


def _replaces_copies(capture: Capture, table: TableId) -> bool:
    if capture.queue.truncates_copies(table):
        with suppress(RefusedError, ValueError):  # The snapshot reports it.
            return capture.snapshot_schema(table, capture.server.describe(table)[1]).key_schema is None
    return False


def _read_locks(tables: list[TableId]) -> str:
    return "LOCK TABLES " + ", ".join(f"{identifier(*table)} READ" for table in tables)


def _lock_server(connection: Connection, seconds: float) -> bool:
    """Take the global read lock, unless a long statement is running or the account may not.

    The lock flushes all tables. Until the statements that use a table have ended, every other one that needs it would
    wait, even after this session has given up.
    """
    deadline = time.monotonic() + seconds
    while _await_running_statements(connection, deadline):
        try:
            connection.query("FLUSH TABLES WITH READ LOCK")
        except RefusedError as error:
            if error.code in ACCESS_DENIED or time.monotonic() >= deadline:
                return False
            time.sleep(_LOCK_WAIT_SECONDS)
        else:
            return True
    return False


def _await_running_statements(connection: Connection, deadline: float) -> bool:
    """Wait until each table that is in use has been seen unused. Return False at the deadline."""
    busy = _tables_in_use(connection)
    while busy and time.monotonic() < deadline:
        time.sleep(_SAMPLE_SECONDS)
        busy &= _tables_in_use(connection)
    return not busy


def _tables_in_use(connection: Connection) -> set[tuple[str, str]]:
    return {(database, table) for database, table, *_ in connection.query("SHOW OPEN TABLES WHERE in_use > 0")}


def _begin_early(capture: Capture) -> Position | None:
    """Start the transaction without a lock, if that is safe."""
    server = capture.server
    for table in capture.captured():
        with suppress(RefusedError, ValueError):
            _, definition = server.describe(table)
            if not definition.key:  # A repeated change would be another row.
                return None
    position = server.end()
    if not server.has_gtids:
        # A transaction is logged before it is visible. A new file is only begun when all logged ones are visible.
        try:
            capture.connection.query("FLUSH BINARY LOGS")
        except RefusedError:
            return None
    server.begin_snapshot()
    _log.info("the snapshot takes no lock, so the stream may repeat changes", connector=capture.context.name)
    return position


def _lock_tables(capture: Capture, connection: Connection) -> None:
    try:
        if tables := capture.captured():
            connection.query(_read_locks(tables))
    except RefusedError as error:
        raise SetupError(
            f"the snapshot cannot lock the tables ({error}): it needs RELOAD or LOCK TABLES and a moment without "
            "long statements, or snapshot.locking.mode=none"
        ) from None
