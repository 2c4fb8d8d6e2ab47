"""Copies of tables without a key (``keyless.table.handling.mode=copy``).

Such a table is a multiset: an event adds a row, or removes one that equals its `before`. Applying one twice would be
wrong, so each transaction also stores the topic's offset in the target. The source begins every snapshot with a
truncate event. Whenever a copy cannot follow, it is therefore enough to skip events until the next one.
"""
# ruff: noqa: S608 - names are quoted, and values are the driver's literals

from collections import Counter
from collections.abc import Collection, Sequence
from itertools import groupby
from operator import attrgetter
from typing import Any, Final, NamedTuple

from msgspec.structs import replace

from ottla.connect.api import SinkContext, SinkRecord, TopicPartition
from ottla.connect.connectors.changes.events import is_envelope
from ottla.connect.connectors.databases.model import Column, Database, find_column
from ottla.connect.connectors.databases.writes import Change, Layout, Table, TableError
from ottla.connect.connectors.jdbc.sink.alterations import alteration, apply_alteration, postgres_comment
from ottla.connect.connectors.jdbc.sink.changes import ChangeReader
from ottla.connect.connectors.jdbc.sink.column_types import column_type
from ottla.connect.connectors.jdbc.sink.encoding.fitting import MisfitError
from ottla.connect.connectors.jdbc.sink.errors import about_table
from ottla.connect.connectors.jdbc.sink.evolution import comment_for, differ, family_of, is_own, source_family
from ottla.connect.connectors.jdbc.sink.options import Options
from ottla.connect.connectors.jdbc.sink.rebuilding.requests import digest
from ottla.connect.connectors.jdbc.sink.session import Session
from ottla.connect.connectors.jdbc.sink.transactions import Transactions
from ottla.connect.connectors.jdbc.sink.waiting.store import WaitingStore

OFFSETS_TABLE: Final = "_ottla_offsets"
_WITHOUT_EQUALITY: Final = ("json", "xml")
"""PostgreSQL's types that keep their text, and cannot be compared otherwise."""


class _Position(NamedTuple):
    """How far a table is in its topic."""

    topic_id: str
    offset: int
    has_table: bool
    """False until the first row, for which the table is created."""


class KeylessTables:
    """Those of one task. ``store`` is only needed to make a session treat rejected rows as it does for other copies."""

    def __init__(self, options: Options, context: SinkContext, store: WaitingStore) -> None:
        self._options = replace(options, mode="insert", key_mode="none", key_fields=(), truncates=True)
        self._context = context
        self._store = store
        self._reader = ChangeReader(self._options)
        self._topic_ids: dict[str, str] = {}
        self._problems: dict[str, str] = {}

    @property
    def lines(self) -> list[str]:
        """The lines for the task's status."""
        return [
            f"the copy {table} of a table without a key differs from it, because {cause}: run `ottla connect resync`"
            for table, cause in sorted(self._problems.items())
        ]

    def release(self, partitions: Collection[TopicPartition]) -> None:
        """Forget the topics that may have been created again."""
        for partition in partitions:
            self._topic_ids.pop(partition.topic, None)

    def write(self, database: Database, records: Sequence[SinkRecord]) -> bool:
        """Apply the keyless events of one partition. Return False if their table has a key. Raises ``TableError``."""
        name = self._read(records[0], "after" if records[0].value["after"] else "before").table
        session = Session(database, self._options, self._store)
        with about_table(database, name):
            if database.columns(*(parts := session.destinations.parts(name))):
                keys = database.constraints(*parts).unique_keys
                if keys:
                    return False
            if self._context.partition_counts.get(records[0].topic_partition.topic, 1) > 1:
                raise TableError(name, "it has no key, so its events are in order only in a topic with one partition")
            # Each run of one schema is a transaction, so that a column can change its type in between.
            for _, run in groupby(records, attrgetter("value_schema")):
                self._write_run(session, name, list(run))
        return True

    def _write_run(self, session: Session, name: str, records: list[SinkRecord]) -> None:
        database = session.database
        topic_id = self._topic_id(records[0].topic_partition.topic)
        stored = self._position(database, name)
        end = records[-1].offset + 1
        if stored is not None and stored.topic_id == topic_id:
            records = [record for record in records if record.offset >= stored.offset]
        if not records:
            return
        truncates = [index for index, record in enumerate(records) if record.value["op"] == "t"]
        table = session.destinations.find(name)
        if truncates:
            self._empty(database, name, table, is_known=stored is not None)
            records = records[truncates[-1] + 1 :]
        elif stored is None or stored.topic_id != topic_id or (stored.has_table and table is None):
            self._problems.setdefault(name, "it lacks the beginning of its snapshot")
            return
        added = [self._read(record, "after") for record in records if record.value["after"] is not None]
        removed = [self._read(record, "before") for record in records if record.value["before"] is not None]
        if table is not None and (added or removed) and not self._retype(database, table, (added or removed)[0].layout):
            self._store_position(database, name, None)
            self._problems[name] = "a column has another type, and no snapshot has followed"
            return
        position = _Position(topic_id, end, has_table=table is not None or bool(added))
        self._apply(database, name, added, removed, position)

    def _apply(
        self, database: Database, name: str, added: list[Change], removed: list[Change], position: _Position
    ) -> None:
        def finish(_: Database) -> None:
            # The inserts go first. In a multiset that gives the same result, and each delete finds its row.
            if removed and not _delete(session, removed):
                self._problems.setdefault(name, "a row that the source has deleted was not found")
            self._store_position(database, name, position)

        session = Session(database, self._options, self._store, before_commit=finish)
        session.prepare(removed)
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

    def _empty(self, database: Database, name: str, table: Table | None, *, is_known: bool) -> None:
        """The position goes first, so that after a crash the truncate event is applied again."""
        if table is not None and not (is_known or is_own(table)) and _has_rows(database, table):
            raise TableError(name, "it has no key, and rows that the sink has not written: empty or rename it")
        self._store_position(database, name, _Position("", 0, has_table=False))
        if table is not None:
            database.execute(f"DELETE FROM {table.sql}")
        self._problems.pop(name, None)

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
            if _has_rows(database, table):
                return False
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
            extent = self._context.input.extent(topic)
            self._topic_ids[topic] = "" if extent is None else extent.topic_id
        return self._topic_ids[topic]

    def _position(self, database: Database, name: str) -> _Position | None:
        if not database.columns(OFFSETS_TABLE):
            columns = "id CHAR(12) PRIMARY KEY, topic_id VARCHAR(40), next_offset BIGINT, has_table SMALLINT"
            database.execute(f"CREATE TABLE IF NOT EXISTS {OFFSETS_TABLE} ({columns})")
        rows = database.execute(
            f"SELECT topic_id, next_offset, has_table FROM {OFFSETS_TABLE} WHERE id = '{digest(name)}'"
        )
        return next((_Position(topic_id, offset, bool(has_table)) for topic_id, offset, has_table in rows), None)

    def _store_position(self, database: Database, name: str, position: _Position | None) -> None:
        database.execute(f"DELETE FROM {OFFSETS_TABLE} WHERE id = '{digest(name)}'")
        if position is not None:
            values = f"'{digest(name)}', {database.literal(position.topic_id)}, {position.offset}"
            database.execute(f"INSERT INTO {OFFSETS_TABLE} VALUES ({values}, {int(position.has_table)})")


def is_keyless_event(record: SinkRecord) -> bool:
    value = record.value
    return (
        record.key is None and isinstance(value, dict) and "after" in value and is_envelope(value, record.value_schema)
    )


def _has_rows(database: Database, table: Table) -> bool:
    return bool(database.execute(f"SELECT 1 FROM {table.sql} LIMIT 1"))


def _delete(session: Session, changes: Sequence[Change]) -> bool:
    """Delete one equal row for each change. Return False if some were not found."""
    database = session.database
    table = session.destinations.find(changes[0].table)
    assert table is not None
    encoder = session.destinations.encoder(table, changes[0].layout, "insert")
    conditions: Counter[str] = Counter()
    is_complete = True
    for change in changes:
        try:
            row = encoder.encode(change)
        except (MisfitError, ValueError):  # The table cannot have such a row.
            is_complete = False
            continue
        pairs = zip(row.statement.columns, row.values, strict=True)
        conditions[" AND ".join(_equals(database, column, value) for column, value in pairs)] += 1
    for condition, count in conditions.items():
        if database.dialect == "mysql":
            database.execute(f"DELETE FROM {table.sql} WHERE {condition} LIMIT {count}")
            ((deleted,),) = database.execute("SELECT row_count()")
        else:
            place = "(tableoid, ctid)" if database.dialect == "postgres" else "rowid"
            found = f"SELECT {place.strip('()')} FROM {table.sql} WHERE {condition} LIMIT {count}"
            deleted = len(database.execute(f"DELETE FROM {table.sql} WHERE {place} IN ({found}) RETURNING 1"))
        is_complete &= deleted == count
    return is_complete


def _equals(database: Database, column: Column, value: Any) -> str:
    """Return a condition that is exact: a collation may ignore case, and 1 month equals 30 days."""
    name = database.quote(column.name)
    if value is None:
        return f"{name} IS NULL"
    if database.dialect == "postgres":
        # A literal without a type takes that of the column.
        literal = database.literal(value if isinstance(value, bytes) else str(value))
        if column.type in _WITHOUT_EQUALITY or column.family in ("interval", "geometry"):
            return f"{name}::text = (CASE WHEN false THEN {name} ELSE {literal} END)::text"
        return f"{name} = {literal}"
    literal = database.literal(value)
    if database.dialect == "mysql" and column.family == "json":
        return f"{name} = CAST({literal} AS JSON)"
    if database.dialect == "mysql" and column.family in ("text", "geometry"):
        return f"CAST({name} AS BINARY) = CAST({literal} AS BINARY)"
    return f"{name} = {literal}"
