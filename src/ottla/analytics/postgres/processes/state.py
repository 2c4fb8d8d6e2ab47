"""What the gateway and the processes of its sessions send each other, as pickles on a private socket pair."""

import io
import pickle
import sys
from collections.abc import Mapping, Sequence
from functools import partial
from types import FunctionType
from typing import Any, Final

import duckdb
from duckdb.sqltypes import DuckDBPyType
from msgspec import Struct

from ottla.analytics.connection import connect
from ottla.analytics.postgres.channel import Buffers
from ottla.analytics.postgres.errors import SqlState
from ottla.analytics.postgres.portals import Backend, Prepared
from ottla.analytics.postgres.transaction import Transaction
from ottla.analytics.postgres.variables import Variables
from ottla.analytics.scans.late_topics import SharedLateTopics

CANCEL: Final = "cancel"
"""To the child. It answers with the same when the request has taken effect."""
ENDED: Final = "ended"
"""From the child: the session is over."""


class Setup(Struct, frozen=True, kw_only=True):
    """What is the same for all sessions of a gateway."""

    connect: bytes
    late_topics: SharedLateTopics
    query_bytes_max: int
    message_bytes_max: int
    send_timeout_ms: int


class Interruption(Struct, frozen=True, kw_only=True):
    """The message in which a process was ended, and the rest of its session. Cursors end with the process."""

    message_kind: bytes
    sql_state: SqlState
    reason: str
    transaction: Transaction
    statements: bytes


class SessionState(Struct, frozen=True, kw_only=True):
    """A session that a process begins or continues."""

    process_id: int
    key: bytes
    variables: Variables
    buffers: Buffers
    interruption: Interruption | None = None


def pickled_connect(function: object) -> bytes | None:
    """Return None unless the function is ``connect`` with arguments that mean the same in another process."""
    if (function.func if isinstance(function, partial) else function) is not connect:
        return None
    file = io.BytesIO()
    try:
        _DataPickler(file).dump(function)
    except pickle.PicklingError, TypeError, AttributeError:
        return None
    return file.getvalue()


class _DataPickler(pickle.Pickler):
    """Refuses the program's own functions and classes, which can depend on the state of its process."""

    def reducer_override(self, value: object) -> Any:
        if isinstance(value, type | FunctionType):
            package, _, _ = value.__module__.partition(".")
            if package not in ("ottla", "msgspec") and package not in sys.stdlib_module_names:
                raise pickle.PicklingError(value.__qualname__)
        return NotImplemented


def dump_statements(statements: Mapping[str, Prepared], backends: Sequence[Backend]) -> bytes:
    """Return prepared statements with a backend as its index, and a type of DuckDB as its name."""

    class Pickler(pickle.Pickler):
        def persistent_id(self, value: object) -> int | str | None:
            if isinstance(value, DuckDBPyType):
                return str(value)
            return next((index for index, backend in enumerate(backends) if backend is value), None)

    file = io.BytesIO()
    Pickler(file).dump(statements)
    return file.getvalue()


def load_statements(
    data: bytes, backends: Sequence[Backend], database: duckdb.DuckDBPyConnection
) -> dict[str, Prepared]:
    class Unpickler(pickle.Unpickler):
        def persistent_load(self, name: int | str) -> object:
            return backends[name] if isinstance(name, int) else database.sqltype(name)

    statements: dict[str, Prepared] = Unpickler(io.BytesIO(data)).load()
    return statements
