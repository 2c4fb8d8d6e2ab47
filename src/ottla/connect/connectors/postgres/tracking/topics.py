"""The stored fingerprint of each topic, and what the stream and the snapshots add to it."""

from collections import OrderedDict, defaultdict
from collections.abc import Callable, Collection, Hashable

from ottla.connect.connectors.debezium.filters import TableId
from ottla.connect.connectors.debezium.snapshot_queue import SnapshotQueue
from ottla.connect.connectors.debezium.tables import TableSchema
from ottla.connect.connectors.postgres.tracking.fingerprint import Fingerprint, InspectedTable

_NO_TABLE = Fingerprint(oid=0)
_COMPLETE_ROWS_MAX = 10_000


class Topics:
    """A fingerprint is committed with the events that changed it, so a restart forgets nothing."""

    def __init__(self, queue: SnapshotQueue, may_snapshot: Callable[[TableId], bool]) -> None:
        self.fingerprints: dict[TableId, Fingerprint] = {}
        self.has_news = False
        """Whether a fingerprint has changed in a way that calls for an inspection. The plan resets it."""
        self.inspected: dict[TableId, InspectedTable] = {}
        """The tables of an inspection that the stream has not reached yet."""
        self.outdated: set[TableId] = set()
        """The tables whose events contradict ``inspected``, and which may have changed again after it."""
        self.awaited: set[TableId] = set()
        """The tables whose snapshots wait until the stream has caught up with the catalogs."""
        self.truncations: dict[TableId, int | None] = {}
        """The transaction of each table's latest TRUNCATE in the stream."""
        self._queue = queue
        self._may_snapshot = may_snapshot
        self._by_oid: dict[int, set[TableId]] = defaultdict(set)
        self._event_keys: dict[int, tuple[str, ...]] = {}
        """The key of each table's latest events, by OID."""
        self._complete_rows: OrderedDict[Hashable, None] = OrderedDict()
        """A set, the least recently used first."""
        for table in queue.known:
            if (identity := queue.identity(table)) is not None:
                self._remember(table, Fingerprint.decode(identity))

    def store(self, table: TableId, fingerprint: Fingerprint) -> None:
        self._remember(table, fingerprint)
        self._queue.set_identity(table, fingerprint.encode())
        if table not in self._queue.known:
            self._queue.complete(table)

    def forget(self, table: TableId) -> None:
        self._queue.forget([table])
        self.awaited.discard(table)
        self._unindex(table)
        self.fingerprints.pop(table, None)

    def may_lack_row(self, table: TableId, row: Hashable) -> bool:
        """Return True if the topic may have no earlier event with all values of a row that is updated."""
        fingerprint = self.fingerprints.get(table, _NO_TABLE)
        if table in self._queue.pending or fingerprint.suspicion:
            return True
        if row in self._complete_rows:
            self._complete_rows.move_to_end(row)
            return False
        # A name that only the stream has shown may be the new name of a table with rows.
        return fingerprint.is_new or not self._may_snapshot(table)

    def record_complete_row(self, row: Hashable) -> None:
        """Record that an event has all values of a row, which is as good as a snapshot of it."""
        self._complete_rows[row] = None
        if len(self._complete_rows) > _COMPLETE_ROWS_MAX:
            self._complete_rows.popitem(last=False)

    def key(self, table: TableId) -> tuple[str, ...]:
        """Return the columns of the keys in a table's topic."""
        return self.fingerprints.get(table, _NO_TABLE).key

    def last_key(self, oid: int, columns: Collection[str]) -> list[str]:
        """Return the key among these columns that the events of a table have had, under any name."""
        keys = [self._event_keys[oid]] if oid in self._event_keys else []
        keys += map(self.key, sorted(self._by_oid.get(oid, ())))
        return next((list(key) for key in keys if set(key).issubset(columns)), [])

    def record_events(self, oid: int, schema: TableSchema) -> None:
        """Record that a topic gets events of this schema from the table with this OID."""
        layout = tuple(column.name for column in schema.used.values())
        key = tuple(schema.used[index].name for index in schema.key_indexes)
        self._event_keys[oid] = key
        if schema.id not in self._queue.known:
            self.store(schema.id, Fingerprint(oid=oid, key=key, is_new=True))
            self.has_news = True
        self._record(schema.id, lambda fingerprint: fingerprint.with_events(oid, layout, key))

    def record_name(self, oid: int, name: TableId) -> None:
        """Record the name under which a table's changes are streamed. The topics of its other names miss them."""
        for table in self._by_oid.get(oid, set()) - {name}:
            stored = self.fingerprints[table]
            if stored.membership or stored.is_new:
                self._record(table, lambda fingerprint: fingerprint.with_suspicion(f"it was streamed as {name}"))

    def record_full_identity(self, table: TableId) -> None:
        self._record(table, lambda fingerprint: fingerprint.with_full_identity())

    def record_partition(self, table: TableId, oid: int) -> None:
        self._record(table, lambda fingerprint: fingerprint.with_partition(oid))

    def record_label(self, table: TableId, type_oid: int, label: str) -> None:
        self._record(table, lambda fingerprint: fingerprint.with_label(type_oid, label))

    def record_loss(self, table: TableId, reason: str) -> None:
        """Record that the topic has missed something, so that the next inspection has it backfilled."""
        stored = self.fingerprints.get(table, _NO_TABLE)
        if not stored.suspicion:
            self.store(table, stored.with_suspicion(reason))
            self.has_news = True

    def record_absence(self, table: TableId) -> None:
        """Record that no table has this name. The topic keeps its rows, until another table gets the name."""
        self.record_loss(table, "it was dropped or renamed")
        self.awaited.discard(table)
        if table in self._queue.backfills:
            self._queue.end_backfill(table)
        if table in self._queue.pending:
            self._queue.complete(table)

    def _record(self, table: TableId, add: Callable[[Fingerprint], Fingerprint]) -> None:
        inspected = self.inspected.get(table)
        if inspected is None or add(inspected.fingerprint) is not inspected.fingerprint:
            self.outdated.add(table)
        stored = self.fingerprints.get(table)
        if stored is not None and (changed := add(stored)) is not stored:
            self.store(table, changed)
            self.has_news = True

    def _remember(self, table: TableId, fingerprint: Fingerprint) -> None:
        self._unindex(table)
        self.fingerprints[table] = fingerprint
        self._by_oid[fingerprint.oid].add(table)

    def _unindex(self, table: TableId) -> None:
        if (stored := self.fingerprints.get(table)) is not None:
            self._by_oid[stored.oid].discard(table)
