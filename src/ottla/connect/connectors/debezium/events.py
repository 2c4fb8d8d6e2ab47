"""Builds the records of a poll: change events, tombstones, transaction boundaries, heartbeats and notifications."""

import time
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final
from uuid import UUID, uuid4
from zlib import crc32

from msgspec.structs import replace

from ottla.connect.api import DataType, Default, Field, Header, SourceContext, SourceRecord, Values, array_of, map_of
from ottla.connect.api.records import StoredKey
from ottla.connect.connectors.debezium.filters import TableId
from ottla.connect.connectors.debezium.incidents import Incidents
from ottla.connect.connectors.debezium.key_schemas import EarlierSchema, as_written, envelope_for
from ottla.connect.connectors.debezium.names import Names
from ottla.connect.connectors.debezium.options import capture_options
from ottla.connect.connectors.debezium.tables import Row, TableSchema
from ottla.connect.connectors.debezium.value_types import INT64, STRING, enum_type, named_struct, optional
from ottla.formats.types.placeholders import KEYLESS_HEADER
from ottla.runtime.logging import get_logger
from ottla.services.served_versions import DEBEZIUM

FORMAT_VERSION: Final = DEBEZIUM
"""The release of Debezium whose events these equal. It is the value of ``source.version``."""

PREFIX_HEADER: Final = "__debezium.context.connectorLogicalName"
RUN_HEADER: Final = "__debezium.context.runId"

_COMMON: Final = "io.debezium.connector.common."
_MARKERS: Final = (
    "true",
    "first",
    "first_in_data_collection",
    "last_in_data_collection",
    "last",
    "false",
    "incremental",
)
_HEARTBEAT_KEY: Final = named_struct(f"{_COMMON}ServerNameKey", serverName=STRING)
_HEARTBEAT: Final = named_struct(f"{_COMMON}Heartbeat", ts_ms=INT64)
_BOUNDARY_KEY: Final = named_struct(f"{_COMMON}TransactionMetadataKey", id=STRING)
_COLLECTION: Final = optional(named_struct("event.collection", data_collection=STRING, event_count=INT64))
_BOUNDARY: Final = named_struct(
    f"{_COMMON}TransactionMetadataValue",
    status=STRING,
    id=STRING,
    event_count=optional(INT64),
    data_collections=array_of(_COLLECTION, optional=True),
    ts_ms=INT64,
)
_NOTIFICATION_KEY: Final = named_struct(f"{_COMMON}NotificationKey", id=STRING)
_NOTIFICATION: Final = named_struct(
    f"{_COMMON}Notification",
    id=STRING,
    type=STRING,
    aggregate_type=STRING,
    additional_data=map_of(STRING, STRING, optional=True),
    timestamp=INT64,
)
_ORDER_PREFIX: Final = "transaction_data_collection_order_"
# The parts of a run's ID.
_CONNECTOR: Final = slice(0, 8)
_VERSION: Final = 14
_SERVER: Final = slice(28, 36)
_log = get_logger(__name__)


def source_schema(connector: str, **own_fields: DataType) -> DataType:
    """Return the schema of the `source` block: the fields of all connectors, then those of one."""
    fields = {
        "version": STRING,
        "connector": STRING,
        "name": STRING,
        "ts_ms": INT64,
        "snapshot": replace(enum_type(_MARKERS).schema, optional=True, default=Default("false")),
        "db": STRING,
        "sequence": optional(STRING),
        "ts_us": optional(INT64),
        "ts_ns": optional(INT64),
        **own_fields,
    }
    name = f"io.debezium.connector.{connector}.Source"
    return DataType("struct", name=name, version=1, fields=tuple(Field(*field) for field in fields.items()))


class Events:
    """Collects records until ``take``. Offsets are not part of them: the connector advances those for each poll."""

    def __init__(
        self, config: Values, context: SourceContext, names: Names, connector: str, *, database: str = ""
    ) -> None:
        """``database`` is that of the connection, if the names of topics do not have it."""
        self.records: list[SourceRecord] = []
        self.transaction_id: str | None = None
        """The connector sets it before each event of a transaction, if ``tracks_transactions``."""
        self.options = options = capture_options(config)
        self.names = names
        self.tracks_transactions = options.tracks_transactions
        self.incidents = Incidents()
        self.snapshotted: dict[TableId, tuple[TableSchema, Row]] = {}
        """The schema and the `source` block of each table that has rows of a snapshot among the records."""
        self.is_change_skipped = False
        """Whether the settings have left out the event of the latest create, update or delete."""
        self._run_id = _new_run_id(context.name, f"{options.server_address}/{database}")
        self.headers = _context_headers(names.prefix, connector, self._run_id) if options.has_context_headers else ()
        self.earlier_key_schemas: Callable[[TableSchema], Sequence[EarlierSchema]] = lambda _: ()
        """The task's loop sets it to ``KeySchemas.earlier``."""
        self.truncates_copies: Callable[[TableId], bool] = lambda _: False
        """The task's loop sets it to ``SnapshotQueue.truncates_copies``."""
        self._context = context
        self._skipped = options.skipped_operations
        self._next_heartbeat = 0.0
        self._counts: dict[str, int] = {}
        self._total = 0

    def take(self) -> list[SourceRecord]:
        records = self.records
        self.records = []
        self.snapshotted.clear()
        return records

    def read(self, table: TableSchema, rows: Sequence[tuple[Row | None, Row]], source: Row) -> None:
        """Add the events for the keys and rows of a snapshot."""
        if not rows:
            return
        self.snapshotted[table.id] = table, source
        envelope = _envelope(None, None, source, "r")
        headers = self.headers
        topic = table.topic
        key_schema = table.key_schema
        earlier = self.earlier_key_schemas(table)
        schema = table.envelope_schema
        records = [
            SourceRecord(
                topic=topic,
                key=key,
                key_schema=key_schema,
                value={**envelope, "after": row},
                value_schema=schema,
                headers=headers,
            )
            for key, row in rows
        ]
        self.records += [_with_earlier_key(record, table, earlier) for record in records] if earlier else records

    def read_marked(
        self, table: TableSchema, rows: Sequence[tuple[Row | None, Row]], source: Row, starts: str, ends: str
    ) -> None:
        """Like ``read``, with the `snapshot` markers of the first and the last row, which may be empty."""
        if len(rows) == 1 and starts and ends:
            # The only row has one marker: `last` comes before `first`, and that before those of the table.
            if starts == "first" and ends != "last":
                ends = ""
            else:
                starts = ""
        middle_start = 1 if starts else 0
        middle_end = len(rows) - 1 if ends else len(rows)
        self.read(table, rows[:middle_start], source | {"snapshot": starts})
        self.read(table, rows[middle_start:middle_end], source | {"snapshot": "true"})
        self.read(table, rows[middle_end:], source | {"snapshot": ends})

    def create(self, table: TableSchema, key: Row | None, after: Row, source: Row, *headers: Header) -> None:
        self._change(table, key, _envelope(None, after, source, "c"), headers)

    def update(self, table: TableSchema, key: Row | None, before: Row | None, after: Row, source: Row) -> None:
        if self.options.skips_unchanged_rows and before == after:
            self.is_change_skipped = True
        else:
            self._change(table, key, _envelope(before, after, source, "u"), ())

    def change_key(self, table: TableSchema, old: tuple[Row, Row], new: tuple[Row, Row], source: Row) -> None:
        """Add a delete and a create for an update that changes the key. ``old`` and ``new`` are a key and a row."""
        old_key, before = old
        new_key, after = new
        self.delete(table, old_key, before, source, Header("__debezium.newkey", new_key, table.key_schema))
        self.create(table, new_key, after, source, Header("__debezium.oldkey", old_key, table.key_schema))

    def delete(self, table: TableSchema, key: Row | None, before: Row, source: Row, *headers: Header) -> None:
        self._change(table, key, _envelope(before, None, source, "d"), headers)
        if self.options.emits_tombstones and "d" not in self._skipped:
            self.records.append(replace(self.records[-1], value=None, value_schema=None))

    def delete_stale(
        self, table: TableSchema, key: Row, before: Row, source: Row, stored_key: StoredKey | None
    ) -> None:
        """Add the delete of a key that is only in the topic. It belongs to no transaction."""
        event = self.example(table, "d", key, before, source)
        event = replace(event, value_schema=envelope_for(table, before), stored_key=stored_key)
        self.records.append(event)
        if self.options.emits_tombstones:
            self.records.append(replace(event, value=None, value_schema=None))

    def example(
        self, table: TableSchema, operation: str, key: Row | None, row: Row | None, source: Row
    ) -> SourceRecord:
        """Return an event without adding it."""
        if operation == "d":
            return self._record(table, key, _envelope(row, None, source, operation), ())
        return self._record(table, key, _envelope(None, row, source, operation), ())

    def truncate(self, table: TableSchema, source: Row) -> None:
        """Record a TRUNCATE. Unless its event is asked for, a backfill deletes the keys."""
        if self.truncate_keyless(table, source):
            return
        self.incidents.truncated[table.id] = None
        if self.options.truncate_mode == "event":
            self._change(table, None, _envelope(None, None, source, "t"), ())

    def truncate_keyless(self, table: TableSchema, source: Row) -> bool:
        """Add a truncate event and return True, if that is how the copies of a table without a key are emptied."""
        is_due = table.key_schema is None and self.truncates_copies(table.id)
        if is_due:
            self._change(table, None, _envelope(None, None, source, "t"), (Header(KEYLESS_HEADER, "true", STRING),))
        return is_due

    def reject(self, error: Exception, data: bytes, position: Mapping[str, object]) -> None:
        """Handle a row that cannot become an event. Raises ``BadRecordError`` unless a setting tolerates that.

        ``position`` should have the qualified `table`, which the status then names.
        """
        if self.options.bad_row_mode == "fail":
            self._context.report(error, data, position)
        else:
            self._context.dropped("skipped rows")
        if self.options.bad_row_mode == "warn":
            _log.warning("skipping a row", reason=str(error), **position)
        table = position.get("table")
        self.incidents.skipped.setdefault(None if table is None else str(table), str(error))

    def begin(self, transaction_id: str, commit_ms: int) -> None:
        self._counts = {}
        self._total = 0
        self._boundary("BEGIN", transaction_id, commit_ms, event_count=None, data_collections=None)

    def end(self, transaction_id: str, commit_ms: int) -> None:
        collections = [{"data_collection": name, "event_count": count} for name, count in self._counts.items()]
        self._boundary("END", transaction_id, commit_ms, event_count=self._total, data_collections=collections)
        self.transaction_id = None
        self._counts = {}
        self._total = 0

    def transaction_block(self, collection: str) -> Row | None:
        """Count an event, and return its `transaction` field."""
        if self.transaction_id is None:
            return None
        self._total += 1
        order = self._counts[collection] = self._counts.get(collection, 0) + 1
        return {"id": self.transaction_id, "total_order": self._total, "data_collection_order": order}

    def transaction_offset(self) -> dict[str, int]:
        """Return the counts of the open transaction, as fields of an offset."""
        return {_ORDER_PREFIX + name: count for name, count in self._counts.items()}

    def restore_transaction(self, offset: Mapping[str, Any]) -> None:
        counts = ((key, count) for key, count in offset.items() if key.startswith(_ORDER_PREFIX))
        self._counts = {key.removeprefix(_ORDER_PREFIX): int(count) for key, count in counts}
        self._total = sum(self._counts.values())

    def heartbeat(self) -> bool:
        """Add a heartbeat and return True if one is due."""
        if not self.options.heartbeat_seconds or time.monotonic() < self._next_heartbeat:
            return False
        self._next_heartbeat = time.monotonic() + self.options.heartbeat_seconds
        key = {"serverName": self.names.prefix}
        value = {"ts_ms": now_ms()}
        self.add(self.names.heartbeat_topic, key, _HEARTBEAT_KEY, value, _HEARTBEAT)
        return True

    def notify(self, subject: str, event: str, **details: str) -> None:
        """Log the progress of a snapshot, and add a notification if the `sink` channel is enabled."""
        _log.info(f"{subject}: {event}".lower(), connector=self._context.name, **details)
        if self.options.notification_topic:
            key = {"id": str(uuid4())}
            data = {"connector_name": self.names.prefix, **details}
            value = {**key, "type": event, "aggregate_type": subject, "additional_data": data, "timestamp": now_ms()}
            self.add(self.options.notification_topic, key, _NOTIFICATION_KEY, value, _NOTIFICATION)

    def add(self, topic: str, key: Row, key_schema: DataType, value: Row, schema: DataType) -> None:
        """Add a record that is not about a table."""
        self.records.append(SourceRecord(topic=topic, key=key, key_schema=key_schema, value=value, value_schema=schema))

    def is_foreign_run(self, run_id: str) -> bool:
        """Return True if a value of ``RUN_HEADER`` is from a connector with another name and another database.

        Either alone may change: a connector is created again under a new name, or follows a failover.
        """
        if len(run_id) != len(self._run_id) or run_id[_VERSION] != self._run_id[_VERSION]:
            return False  # It is Debezium's, or that of an earlier release.
        return run_id[_CONNECTOR] != self._run_id[_CONNECTOR] and run_id[_SERVER] != self._run_id[_SERVER]

    def _change(self, table: TableSchema, key: Row | None, envelope: Row, headers: tuple[Header, ...]) -> None:
        self.is_change_skipped = envelope["op"] in self._skipped
        if self.is_change_skipped:
            return
        if self.transaction_id is not None:
            envelope["transaction"] = self.transaction_block(str(table.id))
        record = self._record(table, key, envelope, headers)
        if earlier := self.earlier_key_schemas(table):
            record = _with_earlier_key(record, table, earlier)
        self.records.append(record)

    def _record(self, table: TableSchema, key: Row | None, envelope: Row, headers: tuple[Header, ...]) -> SourceRecord:
        return SourceRecord(
            topic=table.topic,
            key=key,
            key_schema=None if key is None else table.key_schema,
            value=envelope,
            value_schema=table.envelope_schema,
            headers=headers + self.headers,
        )

    def _boundary(self, status: str, transaction_id: str, commit_ms: int, **counts: Any) -> None:
        value = {"status": status, "id": transaction_id, **counts, "ts_ms": commit_ms}
        self.add(self.names.transaction_topic, {"id": transaction_id}, _BOUNDARY_KEY, value, _BOUNDARY)


def now_ms() -> int:
    return time.time_ns() // 1_000_000


def _with_earlier_key(record: SourceRecord, table: TableSchema, earlier: Sequence[EarlierSchema]) -> SourceRecord:
    key, key_schema = as_written(record.key, table, earlier)
    return replace(record, key=key, key_schema=key_schema)


def _new_run_id(connector_name: str, server_address: str) -> str:
    """Return a UUID of version 8, whose layout is free: checksums of the two names, around random digits.

    Nothing else in Debezium's events tells apart two servers that have the same `topic.prefix` and database name.
    """
    random = uuid4().hex
    middle = f"{random[8:12]}8{random[13:24]}"
    return str(UUID(f"{crc32(connector_name.encode()):08x}{middle}{crc32(server_address.encode()):08x}"))


def _context_headers(prefix: str, connector: str, run_id: str) -> tuple[Header, ...]:
    return (
        Header(PREFIX_HEADER, prefix, STRING),
        Header("__debezium.context.taskId", "0", STRING),
        Header("__debezium.context.connectorName", connector, STRING),
        Header(RUN_HEADER, run_id, STRING),
    )


def _envelope(before: Row | None, after: Row | None, source: Row, operation: str) -> Row:
    now_ns = time.time_ns()
    return {
        "before": before,
        "after": after,
        "source": source,
        "transaction": None,
        "op": operation,
        "ts_ms": now_ns // 1_000_000,
        "ts_us": now_ns // 1000,
        "ts_ns": now_ns,
    }
