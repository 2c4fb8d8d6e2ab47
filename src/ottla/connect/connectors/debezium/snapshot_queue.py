"""The tables that are still to be read, and how far each has been read.

Each table has a source partition of its own, so that progress is committed with its rows, and an offset stays small
however many tables there are. The offset remains after the snapshot: it tells a table that the connector has captured
all along from one that was added to the include list.
"""

from collections.abc import Iterable, Sequence
from typing import Any, Literal

import msgspec
from msgspec import Struct

from ottla.connect.api import SourceContext, SourceOffset, SourcePartition
from ottla.connect.connectors.debezium.filters import TableId
from ottla.runtime.logging import get_logger

Mode = Literal["blocking", "incremental"]

_log = get_logger(__name__)


class Request(Struct, frozen=True):
    """A snapshot of one table."""

    table: TableId
    mode: Mode
    condition: str | None = None
    """In SQL: selects the rows."""
    query: str | None = None
    """In SQL: replaces the whole query."""
    last_key: Sequence[str] | None = None
    """Of the last row that was read, in the database's notation."""
    end_key: Sequence[str] | None = None
    """The highest key when an incremental snapshot began. Later rows come from the log."""


class SnapshotQueue:
    """Changes are committed with the records of the current poll."""

    def __init__(self, context: SourceContext, server: str) -> None:
        self.pending: dict[TableId, Request] = {}
        self.known: set[TableId] = set()
        """The tables that are pending, or whose topics are complete."""
        self._context = context
        self._server = server
        self._identities: dict[TableId, str] = {}
        stored = (
            (TableId(partition["namespace"], partition["table"]), offset)
            for partition, offset in context.offsets()
            if partition.get("server") == server and partition.keys() == {"server", "namespace", "table"}
        )
        for table, offset in sorted(stored, key=lambda entry: entry[0]):
            self.known.add(table)
            if "identity" in offset:
                self._identities[table] = offset["identity"]
            if offset.get("snapshot") in ("blocking", "incremental"):
                keys = (msgspec.json.decode(offset.get(name, "null")) for name in ("last_key", "end_key"))
                self.pending[table] = Request(
                    table, offset["snapshot"], offset.get("condition"), offset.get("query"), *keys
                )

    def requests(self, mode: Mode) -> list[Request]:
        return [request for request in self.pending.values() if request.mode == mode]

    def put(self, request: Request) -> None:
        """Add a request, or record its progress."""
        self.pending[request.table] = request
        self.known.add(request.table)
        offset: dict[str, Any] = {"snapshot": request.mode, "condition": request.condition, "query": request.query}
        for name, key in (("last_key", request.last_key), ("end_key", request.end_key)):
            offset[name] = key and msgspec.json.encode(key).decode()
        self._store(request.table, offset)

    def backfill(self, table: TableId, reason: str) -> None:
        """Read a table again, because its topic may differ from it. ``reason`` says why, for the log."""
        _log.info("backfilling a table", connector=self._context.name, table=str(table), reason=reason)
        self.put(Request(table, "incremental"))

    def identity(self, table: TableId) -> str | None:
        """Return the text of the last ``set_identity``. Offsets of earlier releases have none."""
        return self._identities.get(table)

    def set_identity(self, table: TableId, identity: str) -> None:
        """Record which table of the database the topic is a copy of, in a short text that the connector compares."""
        self._identities[table] = identity
        if (request := self.pending.get(table)) is not None:
            self.put(request)
        elif table in self.known:
            self.complete(table)

    def complete(self, table: TableId) -> None:
        """Record that a table needs no snapshot."""
        self.pending.pop(table, None)
        self.known.add(table)
        self._store(table, {"snapshot": "completed"})

    def forget(self, tables: Iterable[TableId]) -> None:
        """Record that tables are not captured any more."""
        for table in list(tables):
            self.pending.pop(table, None)
            self.known.discard(table)
            self._identities.pop(table, None)
            self._context.advance(self._partition(table), None)

    def _store(self, table: TableId, progress: dict[str, Any]) -> None:
        offset = progress | {"identity": self._identities.get(table)}
        self._context.advance(self._partition(table), {name: value for name, value in offset.items() if value})

    def _partition(self, table: TableId) -> SourcePartition:
        return {"server": self._server, "namespace": table.namespace, "table": table.name}


def has_completed_snapshot(offset: SourceOffset) -> bool:
    """Return False for an offset that Debezium has written in the middle of its snapshot."""
    return not offset.get("snapshot") or bool(offset.get("snapshot_completed") or offset.get("last_snapshot_record"))
