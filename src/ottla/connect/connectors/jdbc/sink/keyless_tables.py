"""Copies of tables without a key (``keyless.table.handling.mode=copy``).

Such a table is a multiset: an event adds a row, or removes one that equals its `before`. Applying one twice would be
wrong, so each transaction also stores the topic's offset in the target. The source begins every snapshot with a
truncate event. Whenever a copy cannot follow, it is therefore enough to skip events until the next one, and to store
the cause for the status. Because that event empties the whole copy, a copy has only one source table.

Nothing tells a user's row from the others. So the sink counts those that it has written, and keeps the content of a
copy that has more in another table before it empties it.
"""
# ruff: noqa: S608 - names are quoted, and values are the driver's literals

from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from itertools import count, groupby
from operator import attrgetter
from typing import Final, NamedTuple

from msgspec.structs import replace

from ottla.connect.api import SinkContext, SinkRecord, TopicPartition
from ottla.connect.connectors.changes.errors import TableError
from ottla.connect.connectors.changes.events import is_envelope, is_keyless_tombstone, is_keyless_truncate
from ottla.connect.connectors.changes.families import comment_for, differ, family_of
from ottla.connect.connectors.changes.rows import Change, Layout
from ottla.connect.connectors.databases.model import Database, Table, find_column
from ottla.connect.connectors.jdbc.sink.alterations import alteration, apply_alteration, postgres_comment
from ottla.connect.connectors.jdbc.sink.changes import ChangeReader
from ottla.connect.connectors.jdbc.sink.column_types import column_type
from ottla.connect.connectors.jdbc.sink.destinations import has_rows
from ottla.connect.connectors.jdbc.sink.errors import about_table
from ottla.connect.connectors.jdbc.sink.evolution import is_own, source_family
from ottla.connect.connectors.jdbc.sink.keyless_rows import create_index, delete_rows, drop_index
from ottla.connect.connectors.jdbc.sink.options import Options
from ottla.connect.connectors.jdbc.sink.rebuilding.requests import digest
from ottla.connect.connectors.jdbc.sink.session import Session
from ottla.connect.connectors.jdbc.sink.transactions import Transactions
from ottla.connect.connectors.jdbc.sink.waiting.store import WaitingStore

OFFSETS_TABLE: Final = "_ottla_offsets"
_OFFSETS_COLUMNS: Final = (
    "id CHAR(12) PRIMARY KEY, table_name TEXT, "
    "topic VARCHAR(249), origin TEXT, topic_id VARCHAR(40), next_offset BIGINT, has_table SMALLINT, problem TEXT, "
    "row_count BIGINT, kept_table TEXT"
)


class _Position(NamedTuple):
    """How far a table is in its topic."""

    topic: str
    origin: str
    """The source's table. A transform can send the events of several to one topic."""
    topic_id: str = ""
    """Empty while events are skipped until the next truncate event."""
    offset: int = 0
    has_table: bool = False
    """False until the first row, for which the table is created."""
    problem: str = ""
    """Why the table differs from its source."""
    row_count: int = 0
    """The rows that the sink has written, and not deleted."""
    kept_table: str = ""
    """The last one that has got the table's content, with the rows of another writer."""


class KeylessTables:
    """Those of one task. ``store`` is only needed to make a session treat rejected rows as it does for other copies."""

    def __init__(self, options: Options, context: SinkContext, store: WaitingStore) -> None:
        self._options = replace(options, mode="insert", key_mode="none", key_fields=(), truncates=True)
        self._context = context
        self._store = store
        self._reader = ChangeReader(self._options)
        self._topic_ids: dict[str, str] = {}
        self._problems: dict[str, str] = {}
        self._kept: dict[str, str] = {}
        self._topics: set[str] = set()
        self._keyless_topics: set[str] = set()
        """Those that have had an event without a key."""
        self._is_loaded = True

    @property
    def needs_database(self) -> bool:
        """Return True if ``refresh`` is due."""
        return bool(self._problems or self._kept) or not self._is_loaded

    @property
    def lines(self) -> list[str]:
        """The lines for the task's status."""
        kept = [
            f"the copy {table} had rows that the sink has not written, so its content from before a snapshot is kept "
            f"in {name}: take what you need, and drop that table"
            for table, name in sorted(self._kept.items())
        ]
        return kept + [
            f"the copy {table} of a table without a key differs from it, because {cause}: run `ottla connect resync`"
            for table, cause in sorted(self._problems.items())
        ]

    def assigned(self, partitions: Collection[TopicPartition]) -> None:
        """Take note of the task's topics, which may have been created again."""
        for partition in partitions:
            self._topics.add(partition.topic)
            self._topic_ids.pop(partition.topic, None)
        self._is_loaded = not self._options.copies_keyless

    def refresh(self, database: Database) -> None:
        """Read the stored problems. That of a table ends when it is rebuilt with a key."""
        query = f"SELECT table_name, topic, problem, kept_table FROM {OFFSETS_TABLE}"
        rows = database.execute(query) if database.columns(OFFSETS_TABLE) else ()
        session = Session(database, self._options, self._store)
        own = [(name, problem, kept) for name, topic, problem, kept in rows if topic in self._topics]
        self._problems = {name: problem for name, problem, _ in own if problem and not _has_key(session, name)}
        self._kept = {name: kept for name, _, kept in own if kept and session.destinations.find(kept) is not None}
        self._keyless_topics.update(topic for _, topic, _, _ in rows)
        self._is_loaded = True

    def without_repeated_deletes(self, database: Database, records: Sequence[SinkRecord]) -> Sequence[SinkRecord]:
        """Leave out the tombstones that follow delete events without a key. A source that unwraps sends them alone."""
        if not (keyless := [record for record in records if record.key is None]):
            return records
        if not self._is_loaded:
            self.refresh(database)
        self._keyless_topics.update(record.topic_partition.topic for record in keyless if is_keyless_event(record))
        return [
            record
            for record in records
            if not (is_keyless_tombstone(record) and record.topic_partition.topic in self._keyless_topics)
        ]

    def write(self, database: Database, records: Sequence[SinkRecord]) -> list[SinkRecord]:
        """Apply the keyless events of one partition. Return those whose table has a key. Raises ``TableError``."""
        session = Session(database, self._options, self._store)
        others = []
        for name, events in self._by_table(records):
            with about_table(database, name):
                if _has_key(session, name):
                    others += events
                    continue
                if self._context.partition_counts.get(events[0].topic_partition.topic, 1) > 1:
                    reason = "it has no key, so its events are in order only in a topic with one partition"
                    raise TableError(name, reason)
                # Each run of one schema is a transaction, so that a column can change its type in between.
                for _, run in groupby(events, attrgetter("value_schema")):
                    self._write_run(session, name, list(run))
        return others

    def of_keyed_tables(self, database: Database, records: Sequence[SinkRecord]) -> list[SinkRecord]:
        """Return what ``write`` does, for a held partition. Its hold already reports a table that cannot be read."""
        session = Session(database, self._options, self._store)
        others = []
        for name, events in self._by_table(records):
            with suppress(TableError), about_table(database, name):
                if _has_key(session, name):
                    others += events
        return others

    def prepare_rebuild(self, session: Session, name: str) -> None:
        """Before a table gets a key, keep a user's rows, and drop the index for deletes. Raises ``TableError``."""
        if self._options.copies_keyless and (table := session.destinations.find(name)) is not None:
            with about_table(session.database, name):
                drop_index(session.database, table)
                if not _has_key(session, name) and (stored := self._position(session.database, name)) is not None:
                    self._store_position(session.database, name, _keep_foreign_rows(session, table, stored))

    def _by_table(self, records: Sequence[SinkRecord]) -> Iterator[tuple[str, list[SinkRecord]]]:
        """Yield the events of each source table, with the name of its copy."""
        by_origin: dict[tuple[str, str], list[SinkRecord]] = {}
        for record in records:
            by_origin.setdefault((record.topic, _origin_of(record)), []).append(record)
        for events in by_origin.values():
            yield self._read(events[0], "after" if events[0].value["after"] else "before").table, events

    def _write_run(self, session: Session, name: str, records: list[SinkRecord]) -> None:
        database = session.database
        table = session.destinations.find(name)
        start = _Position(records[0].topic_partition.topic, _origin_of(records[0]))
        topic_id = self._topic_id(start.topic)
        end = records[-1].offset + 1
        stored = self._own_position(database, name, table, start)
        if stored is not None and records[0].offset < stored.offset and self._is_beyond_log(stored, records[0]):
            stored = stored._replace(topic_id="", problem="its topic has lost events that it has applied")
        if stored is not None and stored.topic_id == topic_id:
            records = [record for record in records if record.offset >= stored.offset]
        if not records:
            return
        if stored is not None:
            start = start._replace(row_count=stored.row_count, kept_table=stored.kept_table)
        # Any stored position lets the next snapshot empty the table.
        if table is not None and stored is None and not is_own(table) and has_rows(database, table):
            raise TableError(name, "it has no key, and rows that the sink has not written: empty or rename it")
        if truncates := [index for index, record in enumerate(records) if record.value["op"] == "t"]:
            stored = self._empty(session, name, table, start)
            records = records[truncates[-1] + 1 :]
        elif stored is None or stored.topic_id != topic_id or (stored.has_table and table is None):
            problem = (stored and stored.problem) or "it lacks the beginning of its snapshot"
            self._store_position(database, name, start._replace(problem=problem))
            return
        added = [self._read(record, "after") for record in records if record.value["after"] is not None]
        removed = [self._read(record, "before") for record in records if record.value["before"] is not None]
        if table is not None and (added or removed) and not self._retype(database, table, (added or removed)[0].layout):
            problem = "a column has another type, and no snapshot has followed"
            self._store_position(database, name, stored._replace(topic_id="", offset=0, problem=problem))
            return
        position = stored._replace(topic_id=topic_id, offset=end, has_table=table is not None or bool(added))
        try:
            self._apply(database, name, added, removed, position)
        except TableError as error:
            # A column may need a type that the index cannot have.
            if error.is_busy or (table := session.destinations.find(name)) is None or not drop_index(database, table):
                raise
            self._apply(database, name, added, removed, position, may_index=False)

    def _is_beyond_log(self, stored: _Position, record: SinkRecord) -> bool:
        """Return True if a record's partition ends before a position, so that its offsets are being used again."""
        extent = self._context.input.extent(stored.topic)
        if extent is None or extent.topic_id != stored.topic_id:
            return False
        return extent.ends.get(record.topic_partition.partition, 0) < stored.offset

    def _own_position(self, database: Database, name: str, table: Table | None, start: _Position) -> _Position | None:
        """Return the stored position, unless it is another source table's. Raises ``TableError`` if that has rows."""
        stored = self._position(database, name)
        if stored is None or (stored.topic, stored.origin) == (start.topic, start.origin):
            return stored
        if table is not None and has_rows(database, table):
            raise TableError(
                name,
                f"it has no key, so it can copy only one table, and has the rows of {stored.origin} "
                f"from {stored.topic}: write {start.origin} to another table, or empty or rename this one",
            )
        return None

    def _apply(
        self,
        database: Database,
        name: str,
        added: list[Change],
        removed: list[Change],
        position: _Position,
        *,
        may_index: bool = True,
    ) -> None:
        def finish(_: Database) -> None:
            # The inserts go first. In a multiset that gives the same result, and each delete finds its row.
            problem = position.problem
            deleted = delete_rows(session, removed) if removed and position.has_table else 0
            if deleted < len(removed):
                problem = problem or "a row that the source has deleted was not found"
            row_count = position.row_count + len(added) - deleted
            self._store_position(database, name, position._replace(problem=problem, row_count=row_count))

        session = Session(database, self._options, self._store, before_commit=finish)
        table = session.prepare(removed if position.has_table else []).get(name)
        if table is not None and may_index:
            with suppress(TableError), about_table(database, name):  # The deletes work without it.
                create_index(database, table, removed[0])
        if added:
            session.write(added, self._context.report)
        else:
            with Transactions(database, finish).transaction():
                pass

    def _read(self, record: SinkRecord, side: str) -> Change:
        """Return the insert of an event's old or new row, or its truncate."""
        value = record.value
        if value["op"] != "t":
            record = replace(record, value={**value, "op": "c", "after": value[side]})
        change = self._reader.read(record)
        assert change is not None
        return change

    def _empty(self, session: Session, name: str, table: Table | None, start: _Position) -> _Position:
        """The position goes first, so that after a crash the truncate event is applied again."""
        database = session.database
        if table is not None:
            start = _keep_foreign_rows(session, table, start)
        self._store_position(database, name, start)
        if table is not None:
            drop_index(database, table)
            database.execute(f"DELETE FROM {table.sql}")
        return start._replace(row_count=0)

    def _retype(self, database: Database, table: Table, layout: Layout) -> bool:
        """Give the columns of an empty table the source's types. Return False if a table with rows needs that."""
        for field in layout.fields:
            column = find_column(table.columns, field.name)
            if (
                column is None
                or (previous := source_family(column)) is None
                or not differ(previous, family_of(field.type))
            ):
                continue
            if has_rows(database, table):
                return False
            drop_index(database, table)
            new_type = column_type(field.type, database.dialect, is_key=False)
            comment = comment_for(field.type)
            statements = alteration(database, table, column, new_type, comment)
            if database.dialect == "postgres":  # Not all types have a cast to each other.
                alter = f"ALTER COLUMN {database.quote(column.name)}"
                statements = [
                    f"ALTER TABLE {table.sql} {alter} DROP DEFAULT, {alter} TYPE {new_type} USING NULL",
                    postgres_comment(database, table.sql, column.name, comment),
                ]
            apply_alteration(database, statements)
        return True

    def _topic_id(self, topic: str) -> str:
        if topic not in self._topic_ids:
            self._topic_ids[topic] = self._context.input.topic_id(topic) or ""
        return self._topic_ids[topic]

    def _position(self, database: Database, name: str) -> _Position | None:
        if not database.columns(OFFSETS_TABLE):
            charset = " CHARACTER SET utf8mb4" if database.dialect == "mysql" else ""
            database.execute(f"CREATE TABLE IF NOT EXISTS {OFFSETS_TABLE} ({_OFFSETS_COLUMNS}){charset}")
        columns = "topic, origin, topic_id, next_offset, has_table, problem, row_count, kept_table"
        rows = database.execute(f"SELECT {columns} FROM {OFFSETS_TABLE} WHERE id = '{digest(name)}'")
        return _Position(*rows[0]) if rows else None

    def _store_position(self, database: Database, name: str, position: _Position) -> None:
        values = (int(value) if isinstance(value, bool) else value for value in (digest(name), name, *position))
        database.execute(f"DELETE FROM {OFFSETS_TABLE} WHERE id = '{digest(name)}'")
        database.execute(f"INSERT INTO {OFFSETS_TABLE} VALUES ({', '.join(map(database.literal, values))})")
        if position.problem:
            self._problems[name] = position.problem
        if position.kept_table:
            self._kept[name] = position.kept_table


def is_keyless_event(record: SinkRecord) -> bool:
    """Return True for an event of a table without a key. No truncate event has a key, so a header tells for those."""
    value = record.value
    if record.key is not None or not isinstance(value, dict) or "after" not in value:
        return False
    return is_envelope(value, record.value_schema) and (value["op"] != "t" or is_keyless_truncate(record))


def _origin_of(record: SinkRecord) -> str:
    source = record.value.get("source")
    parts = [source.get(part) for part in ("db", "schema", "table")] if isinstance(source, dict) else []
    return ".".join(str(part) for part in parts if part) or record.topic_partition.topic


def _keep_foreign_rows(session: Session, table: Table, position: _Position) -> _Position:
    """Copy a table that has more rows than the sink has written, and return the position that names that copy."""
    database = session.database
    ((row_count,),) = database.execute(f"SELECT count(*) FROM {table.sql}")
    if row_count <= position.row_count:
        return position
    *schema, _ = session.destinations.parts(table.name)
    candidates = ([*schema, f"_ottla_kept_{digest(table.name)}_{number}"] for number in count(1))
    kept = next(parts for parts in candidates if not database.columns(*parts))
    database.execute(f"CREATE TABLE {database.quote(*kept)} AS SELECT * FROM {table.sql}")
    return position._replace(row_count=row_count, kept_table=".".join(kept))


def _has_key(session: Session, name: str) -> bool:
    parts = session.destinations.parts(name)
    return bool(session.database.columns(*parts) and session.database.constraints(*parts).unique_keys)
