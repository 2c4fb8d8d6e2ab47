"""Turns the messages of the replication stream into events, and moves the position past each."""

import time
from collections import deque
from collections.abc import Callable, Collection, Sequence
from typing import Final

from ottla.connect.api import PermanentError
from ottla.connect.connectors.debezium.events import now_ms
from ottla.connect.connectors.debezium.filters import NameFilter, TableId
from ottla.connect.connectors.debezium.incremental import IncrementalSnapshot
from ottla.connect.connectors.debezium.settings import BINARY_HANDLING_MODE, SIGNAL_ENABLED_CHANNELS
from ottla.connect.connectors.debezium.signals import Signals
from ottla.connect.connectors.debezium.snapshot_queue import SnapshotQueue
from ottla.connect.connectors.debezium.tables import TRANSACTION_BLOCK, ConversionError, Row
from ottla.connect.connectors.debezium.value_types import INT64, STRING, binary_type, named_struct, optional
from ottla.connect.connectors.postgres import pgoutput
from ottla.connect.connectors.postgres.database import SOURCE, Database, visibility_in
from ottla.connect.connectors.postgres.pgoutput import FIRST_TUPLE, KIND, parse_tuple, unpack_change, unpack_lsn
from ottla.connect.connectors.postgres.position import Position, format_lsn
from ottla.connect.connectors.postgres.relations import StreamedTable, Tuple
from ottla.connect.connectors.postgres.settings import MESSAGE_PREFIX_LISTS
from ottla.connect.connectors.postgres.slot import Slot
from ottla.connect.connectors.postgres.tracking.topics import Topics

_PACKAGE: Final = "io.debezium.connector.postgresql."
_MESSAGE_KEY: Final = named_struct(f"{_PACKAGE}MessageKey", prefix=optional(STRING))
_NO_TABLE: Final = TableId("", "")
_CREATED_KEYS_MAX: Final = 100_000


class Stream:
    """Holds at most one batch of messages, whatever the size of a transaction."""

    def __init__(
        self,
        database: Database,
        slot: Slot,
        position: Position,
        *,
        queue: SnapshotQueue,
        snapshot: IncrementalSnapshot,
        signals: Signals,
        topics: Topics,
    ) -> None:
        self.in_transaction = False
        self.has_effects = False
        """Whether something other than a record depends on the position being committed. The task resets it."""
        self._database = database
        self._events = database.events
        self._slot = slot
        self._position = position
        self._queue = queue
        self._snapshot = snapshot
        self._signals = signals
        self._topics = topics
        config = database.config
        self._batch_size = database.events.options.batch_size
        self._reads_signals = "source" in config[SIGNAL_ENABLED_CHANNELS]
        self._prefixes = NameFilter.parse(config, MESSAGE_PREFIX_LISTS)
        self._binary = binary_type(config[BINARY_HANDLING_MODE])
        content = named_struct(f"{_PACKAGE}Message", prefix=optional(STRING), content=optional(self._binary.schema))
        fields = {"op": STRING, "ts_ms": optional(INT64), "source": SOURCE, "transaction": TRANSACTION_BLOCK}
        self._message_schema = named_struct(f"{_PACKAGE}MessageValue", 1, None, **fields, message=content)
        self._received: deque[bytes] = deque()
        self._tables: dict[int, StreamedTable] = {}
        self._described: list[pgoutput.Relation] = []
        """The Relation messages since the last change."""
        self._signal_tables: set[int] = set()
        self._transaction_source: Row = {}
        self._created_keys: set[int] | None = set()
        """The hashes of the deferrable keys that the transaction has created, or None if those are not known."""
        self._handlers: dict[int, Callable[[bytes], None]] = {
            **dict.fromkeys((pgoutput.INSERT, pgoutput.UPDATE, pgoutput.DELETE), self._row),
            pgoutput.BEGIN: self._begin,
            pgoutput.COMMIT: self._commit,
            pgoutput.ORIGIN: self._origin,
            pgoutput.RELATION: self._relation,
            pgoutput.TYPE: lambda _: None,
            pgoutput.TRUNCATE: self._truncate,
            pgoutput.MESSAGE: self._message,
        }

    def read(self, seconds: float) -> bool:
        """Process what has arrived, or arrives within ``seconds``. Return False if there was nothing.

        While a snapshot is pending, it returns at the end of each transaction.
        """
        received = self._received
        handlers = self._handlers
        pending = self._queue.pending
        if not received:
            received.extend(self._slot.receive(max(self._batch_size - len(self._events.records), 1), seconds))
        if not received:
            return False
        while received:
            data = received.popleft()
            if data[0] == pgoutput.KEEPALIVE:
                self._keepalive(data)
            else:
                handlers.get(data[KIND], _unknown)(data)
                if pending and not self.in_transaction:
                    break
        return True

    def _keepalive(self, data: bytes) -> None:
        if not self.in_transaction:
            self._position.complete = max(self._position.complete, unpack_lsn(data)[0])
        if data[-1]:
            self._slot.send_status()
            self.has_effects = True  # A server that is shutting down waits until this position is confirmed.

    def _begin(self, data: bytes) -> None:
        final_lsn, micros, xid = pgoutput.parse_begin(data)
        (lsn,) = unpack_lsn(data)
        self.in_transaction = True
        self._database.streamed.append(xid)
        self._transaction_source = self._database.source(_NO_TABLE, micros, txId=xid)
        is_new = self._position.begin(xid, lsn, final_lsn, micros)
        self._created_keys = set() if is_new else None
        if is_new and self._events.tracks_transactions:
            self._events.begin(f"{xid}:{lsn}", micros // 1000)

    def _commit(self, data: bytes) -> None:
        position = self._position
        position.commit(pgoutput.parse_commit(data))
        self.in_transaction = False
        if self._events.tracks_transactions:
            self._events.end(f"{position.xid}:{position.complete}", position.commit_micros // 1000)

    def _origin(self, data: bytes) -> None:
        self._transaction_source["origin"], self._transaction_source["origin_lsn"] = pgoutput.parse_origin(data)

    def _relation(self, data: bytes) -> None:
        self._described.append(pgoutput.parse_relation(data))

    def _take_relations(self, changed: Sequence[int]) -> None:
        """Process the Relation messages before a change to the tables with these OIDs.

        If a change is published via its root, the server describes the root and then the partition.
        """
        table = None
        for relation in self._described:
            if relation.oid in changed:
                table = relation.id
                self._describe(relation)
            elif table is not None:
                self._topics.record_name(relation.oid, table)
                self._topics.record_partition(table, relation.oid)
        self._described.clear()

    def _describe(self, relation: pgoutput.Relation) -> None:
        self._topics.record_name(relation.oid, relation.id)
        if self._reads_signals and str(relation.id) in self._database.signal_tables:
            self._signal_tables.add(relation.oid)
        if relation.id not in self._database.filter:
            self._tables.pop(relation.oid, None)
            return
        self._tables[relation.oid] = StreamedTable(self._database, self._topics, relation)

    def _row(self, data: bytes) -> None:
        lsn, oid = unpack_change(data)
        if self._described:
            self._take_relations((oid,))
        if not self._position.change(lsn):
            return
        kind = data[KIND]
        if oid in self._signal_tables and kind == pgoutput.INSERT:
            self._signal(data)
        if (table := self._tables.get(oid)) is None:
            return
        if table.schema.key_schema is None and self._is_in_snapshot(table.relation.id):
            return
        source = self._source(table.relation.id, lsn)
        try:
            if kind == pgoutput.INSERT:
                self._insert(table, data, source)
            elif kind == pgoutput.UPDATE:
                self._update(table, data, source)
            else:
                self._delete(table, data, source)
        except ConversionError as error:
            self.has_effects = True
            self._events.reject(error, error.row, {"table": str(table.relation.id), "lsn": format_lsn(lsn)})

    def _insert(self, table: StreamedTable, data: bytes, source: Row) -> None:
        values, unchanged, _ = parse_tuple(data, FIRST_TUPLE)
        if table.enum_columns:
            table.record_labels(values)
        if unchanged:  # It is an update that has brought the row into the publication's row filter.
            key, row, _ = table.decode_toasted(values, unchanged, is_moved=True)
        else:
            key, row = table.decode(values)
        self._events.create(table.schema, key, row, source)
        if table.has_deferrable_key:
            self._record_created_key(table, key)
        self._changed(table, key)

    def _delete(self, table: StreamedTable, data: bytes, source: Row) -> None:
        values, _, _ = parse_tuple(data, FIRST_TUPLE)
        if table.has_table_key and table.lacks_key(values):
            # An event would need an invented key, and would delete another row.
            self._topics.record_loss(table.relation.id, "a delete lacked the key, which is not in the replica identity")
            self.has_effects = True
            return
        key, row = _old_row(table, data, values)
        self._events.delete(table.schema, key, row, source)
        if table.has_deferrable_key:
            self._check_deleted_key(table, key)
        self._changed(table, key)

    def _update(self, table: StreamedTable, data: bytes, source: Row) -> None:
        old_key = before = None
        values, unchanged, end = parse_tuple(data, FIRST_TUPLE)
        if data[FIRST_TUPLE] != pgoutput.NEW_TUPLE:
            old_values = values
            old_key, before = _old_row(table, data, old_values)
            values, unchanged, _ = parse_tuple(data, end)
            for index in unchanged:
                values[index] = old_values[index]
            unchanged = [index for index in unchanged if values[index] is None]
            has_same_key = all(values[index] == old_values[index] for index in table.schema.key_indexes)
            if has_same_key or not table.logs_key or table.lacks_key(old_values):
                old_key = None
        if table.enum_columns:
            table.record_labels(values)
        absent: Collection[str] = ()
        if unchanged:
            key, after, absent = table.decode_toasted(values, unchanged, is_moved=old_key is not None)
        else:
            key, after = table.decode(values)
        if old_key is not None and before is not None and key is not None:
            self._events.change_key(table.schema, (old_key, before), (key, after), source)
            if table.has_deferrable_key:
                self._check_deleted_key(table, old_key)
                self._record_created_key(table, key)
            self._changed(table, old_key)
        else:
            self._events.update(table.schema, key, before, after, source)
        self._changed(table, key, after, absent)

    def _is_in_snapshot(self, table: TableId) -> bool:
        """Without a key, a change that a snapshot's rows reflect cannot be applied a second time.

        Return True if that is known to be the case. Where it is only possible, the status says so.
        """
        commit_lsn = self._position.final_lsn or 0
        read_lsn, _, snapshot = (self._queue.read_end(table) or "").partition(" ")
        if snapshot and visibility_in(snapshot)(self._position.xid or 0):
            return True
        if not snapshot or commit_lsn >= int(read_lsn):
            self._queue.check_keyless_change(table, lambda _: commit_lsn < int(read_lsn))
        return False

    def _record_created_key(self, table: StreamedTable, key: Row | None) -> None:
        if self._created_keys is not None:
            self._created_keys.add(hash((table.relation.oid, repr(key))))
            if len(self._created_keys) > _CREATED_KEYS_MAX:
                self._created_keys = None

    def _check_deleted_key(self, table: StreamedTable, key: Row | None) -> None:
        """In `SET id = id + 1`, a row takes the key 2 before another gives it up, whose delete then removes both."""
        if self._created_keys is None or hash((table.relation.oid, repr(key))) in self._created_keys:
            self._topics.record_loss(table.relation.id, "two rows may have had the same deferrable key")

    def _changed(
        self, table: StreamedTable, key: Row | None, row: Row | None = None, absent: Collection[str] = ()
    ) -> None:
        if self._snapshot.table == table.relation.id:
            self._snapshot.changed(table.schema, key, row, absent)

    def _truncate(self, data: bytes) -> None:
        (lsn,) = unpack_lsn(data)
        oids = pgoutput.parse_truncate(data)
        self._take_relations(oids)
        if not self._position.change(lsn):
            return
        for table in filter(None, map(self._tables.get, oids)):
            self._topics.truncations[table.relation.id] = self._position.xid
            if (
                self._queue.truncates_copies(table.relation.id)
                and table.schema.key_schema is None
                and self._is_in_snapshot(table.relation.id)
            ):
                continue
            self._events.truncate(table.schema, self._source(table.relation.id, lsn))
            if self._snapshot.table == table.relation.id:
                self._snapshot.truncated()

    def _message(self, data: bytes) -> None:
        message = pgoutput.parse_message(data)
        (lsn,) = unpack_lsn(data)
        if not message.is_transactional:
            self._position.complete = self._position.last_commit = lsn
            sequence = f'["{lsn}","{lsn}"]'
            source = self._database.source(_NO_TABLE, time.time_ns() // 1000, lsn=lsn, sequence=sequence)
        elif self._position.change(lsn):
            source = self._source(_NO_TABLE, lsn)
        else:
            return
        if message.prefix in self._prefixes:
            topic = f"{self._database.names.prefix}.message"
            key = {"prefix": message.prefix}
            content = key | {"content": (self._binary.convert or bytes)(message.content)}
            block = self._events.transaction_block(topic)
            value = {"op": "m", "ts_ms": now_ms(), "source": source, "transaction": block, "message": content}
            self._events.add(topic, key, _MESSAGE_KEY, value, self._message_schema)

    def _signal(self, data: bytes) -> None:
        values, _, _ = parse_tuple(data, FIRST_TUPLE)
        signal = dict(zip(("id", "type", "data"), values, strict=False))  # By position, as in Debezium.
        self._signals.handle(signal.get("type") or "", signal.get("data"))
        self.has_effects = True

    def _source(self, table: TableId, lsn: int) -> Row:
        source = self._transaction_source.copy()
        previous = self._position.last_commit
        source["schema"], source["table"] = table
        source["lsn"] = lsn
        source["sequence"] = f'[null,"{lsn}"]' if previous is None else f'["{previous}","{lsn}"]'
        if self._events.tracks_transactions:
            self._events.transaction_id = f"{self._position.xid}:{lsn}"
        return source


def _old_row(table: StreamedTable, data: bytes, values: Tuple) -> tuple[Row | None, Row]:
    is_complete = data[FIRST_TUPLE] == pgoutput.OLD_TUPLE
    return table.decode(values) if is_complete else table.schema.decode(values, partial=True)


def _unknown(data: bytes) -> None:
    raise PermanentError(f"pgoutput has sent a message of the unknown type {chr(data[KIND])!r}")
