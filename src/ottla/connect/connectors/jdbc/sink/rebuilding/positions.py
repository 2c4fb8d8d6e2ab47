"""The positions of the sink's copies in their topics, in a table of the target.

They only show that a topic has been replaced, so they are stored after the rows, and not at every flush.
"""
# ruff: noqa: S608 - values are the driver's literals

import time
from collections.abc import Collection, Mapping
from contextlib import suppress
from typing import Final

from ottla.connect.api import SinkContext, TopicPartition
from ottla.connect.connectors.changes.errors import TableError
from ottla.connect.connectors.changes.rebuilding.positions import Position, is_from_another_log, may_differ
from ottla.connect.connectors.changes.rebuilding.routes import Routes
from ottla.connect.connectors.databases.model import Database, Table
from ottla.connect.connectors.jdbc.sink.destinations import has_rows
from ottla.connect.connectors.jdbc.sink.errors import about_table
from ottla.connect.connectors.jdbc.sink.evolution import is_own, key_columns
from ottla.connect.connectors.jdbc.sink.rebuilding.requests import digest
from ottla.connect.connectors.jdbc.sink.session import Session
from ottla.runtime.logging import get_logger

log = get_logger(__name__)

TABLE: Final = "_ottla_positions"
_COLUMNS: Final = (
    "id CHAR(12) PRIMARY KEY, connector CHAR(12), table_name TEXT, "
    "topic VARCHAR(249), topic_id VARCHAR(40), partition_number INTEGER, next_offset BIGINT"
)
_STORE_SECONDS: Final = 10.0

_Place = tuple[str, TopicPartition]
"""A table, and a partition that fills it."""


class Positions:
    """Those of one task's partitions. Methods raise ``KafkaError`` and the driver's errors."""

    def __init__(self, context: SinkContext, routes: Routes, *, may_rebuild: bool) -> None:
        self._context = context
        self._may_rebuild = may_rebuild
        self._routes = routes
        self._connector = digest(context.name)
        """Another sink may copy the same topics to other tables, which this one cannot rebuild."""
        self._unchecked: set[str] = set()
        """The topics whose copies are not known to be from their present log."""
        self._replaced: dict[str, tuple[str, ...]] = {}
        self._differing: dict[str, tuple[str, ...]] = {}
        """The tables from another log that only their owners may repair. Their old positions stay until then."""
        self._next_check = 0.0
        self._topic_ids: dict[str, str] = {}
        self._stored: dict[_Place, int] = {}
        self._next_store = 0.0
        self._has_warned = False

    @property
    def lines(self) -> list[str]:
        """The lines for the task's status."""
        return [may_differ(f"table {table}", keep=f"delete its rows in {TABLE}") for table in self._differing]

    def assigned(self, partitions: Collection[TopicPartition]) -> None:
        """Take on partitions, also those whose topic was created again."""
        for partition in partitions:
            self._unchecked.add(partition.topic)
            self._topic_ids.pop(partition.topic, None)
        self._replaced, self._differing = {}, {}
        self._stored = {place: end for place, end in self._stored.items() if place[1] not in partitions}

    def needs_check(self, rebuilding: Collection[str]) -> bool:
        if self._replaced:
            return not self._replaced.keys() <= set(rebuilding)
        return bool(self._unchecked) and (not self._differing or time.monotonic() >= self._next_check)

    def check(self, session: Session) -> dict[str, tuple[str, ...]]:
        """Return the sink's own tables that were written from another log, each with those topics."""
        by_table: dict[str, list[Position]] = {}
        for name, position in self._load(session.database):
            if position.topic in self._unchecked:
                by_table.setdefault(name, []).append(position)
        replaced, differing = {}, {}
        for name, positions in by_table.items():
            table = _keyed_table(session, name)
            is_rebuildable = table is not None and self._may_rebuild and is_own(table)
            if not is_from_another_log(positions, self._context.input, is_rebuildable=is_rebuildable):
                continue
            topics = tuple(sorted({position.topic for position in positions}))
            if is_rebuildable:
                replaced[name] = topics
            elif table is not None and _may_have_rows(session.database, table):
                differing[name] = topics
            else:
                remove_positions(session.database, name)
        self._replaced, self._differing = replaced, differing
        self._unchecked = {topic for topics in (replaced | differing).values() for topic in topics}
        self._next_check = time.monotonic() + _STORE_SECONDS
        return replaced

    def forget(self, tables: Collection[str]) -> None:
        """Have the positions of tables stored again, because a rebuild removes them."""
        self._stored = {place: end for place, end in self._stored.items() if place[0] not in tables}

    def due(self, written: Mapping[TopicPartition, int], rebuilding: Collection[str]) -> dict[_Place, int]:
        """Return the positions to store now. The first one of a table does not wait."""
        is_time = time.monotonic() >= self._next_store
        due = {}
        for partition, end in written.items():
            for table in () if partition.topic in self._unchecked else self._routes.known_tables_of(partition.topic):
                stored = self._stored.get((table, partition))
                if table not in rebuilding and (stored is None or (is_time and stored != end)):
                    due[table, partition] = end
        return due

    def store(self, session: Session, ends: Mapping[_Place, int]) -> None:
        """Store positions. A table that refuses them stops no copy."""
        self._next_store = time.monotonic() + _STORE_SECONDS
        for (table, partition), end in ends.items():
            try:
                with about_table(session.database, TABLE):
                    if _keyed_table(session, table) is not None:
                        self._store(session.database, table, partition, end)
            except TableError as error:
                if not self._has_warned:
                    log.warning("the sink may not notice a restore of its topics", reason=str(error))
                self._has_warned = True
            self._stored[table, partition] = end

    def _store(self, database: Database, table: str, partition: TopicPartition, end: int) -> None:
        topic, number = partition
        if topic not in self._topic_ids:
            if (topic_id := self._context.input.topic_id(topic)) is None:
                return
            self._topic_ids[topic] = topic_id
        if not database.columns(TABLE):
            _create(database)
        identity = digest(self._connector, table, topic, number)
        row = (identity, self._connector, table, topic, self._topic_ids[topic], number, end)
        values = ", ".join(map(database.literal, row))
        conflict = "DUPLICATE KEY UPDATE" if database.dialect == "mysql" else "CONFLICT (id) DO UPDATE SET"
        database.execute(f"INSERT INTO {TABLE} VALUES ({values}) ON {conflict} next_offset = {end}")

    def _load(self, database: Database) -> list[tuple[str, Position]]:
        try:
            with about_table(database, TABLE):
                columns = "table_name, topic, topic_id, partition_number, next_offset"
                query = f"SELECT {columns} FROM {TABLE} WHERE connector = '{self._connector}'"
                rows = database.execute(query) if database.columns(TABLE) else ()
        except TableError:  # Another role owns the table, and ``store`` warns of that.
            return []
        return [(table, Position(*position)) for table, *position in rows]


def remove_positions(database: Database, table: str) -> None:
    """Remove those of a table that has been replaced. Raises the driver's errors of an outage."""
    with suppress(TableError), about_table(database, TABLE):
        if database.columns(TABLE):
            # A collation may take two names for the same.
            query = f"SELECT id, table_name FROM {TABLE} WHERE table_name = {database.literal(table)}"
            for identity in [identity for identity, name in database.execute(query) if name == table]:
                database.execute(f"DELETE FROM {TABLE} WHERE id = '{identity}'")


def _create(database: Database) -> None:
    charset = " CHARACTER SET utf8mb4" if database.dialect == "mysql" else ""
    try:
        database.execute(f"CREATE TABLE IF NOT EXISTS {TABLE} ({_COLUMNS}){charset}")
    except Exception as error:
        # Another task may have created it just now.
        if database.fault(error) not in ("table", "row") or not database.columns(TABLE):
            raise


def _keyed_table(session: Session, name: str) -> Table | None:
    """A copy without a key has its position in ``keyless_tables``."""
    table = session.destinations.find(name)
    return table if table is not None and key_columns(table) else None


def _may_have_rows(database: Database, table: Table) -> bool:
    """Return True also if the sink may not read the table."""
    with suppress(TableError), about_table(database, table.name):
        return has_rows(database, table)
    return True
