"""What snapshots and the stream share: the connection for queries, the captured tables and their schemas."""

import time
from collections import deque
from collections.abc import Callable, Collection, Sequence
from typing import Final

from msgspec.structs import replace

from ottla.connect.api import SourceContext, Values
from ottla.connect.connectors.debezium.events import FORMAT_VERSION, Events, source_schema
from ottla.connect.connectors.debezium.filters import TableFilter, TableId
from ottla.connect.connectors.debezium.names import Names
from ottla.connect.connectors.debezium.settings import SIGNAL_DATA_COLLECTION, snapshot_mode
from ottla.connect.connectors.debezium.tables import Column, Row, TableSchema, TableSchemas
from ottla.connect.connectors.debezium.value_types import INT64, STRING, optional
from ottla.connect.connectors.postgres.catalog import Attribute, Catalog, PublishedColumns
from ottla.connect.connectors.postgres.column_types import ColumnTypes
from ottla.connect.connectors.postgres.connection import Connection
from ottla.connect.connectors.postgres.settings import DEFAULT_PUBLICATION, SCHEMA_LISTS, Options

SOURCE: Final = source_schema(
    "postgresql",
    schema=STRING,
    table=STRING,
    txId=optional(INT64),
    lsn=optional(INT64),
    xmin=optional(INT64),
    origin=optional(STRING),
    origin_lsn=optional(INT64),
)
_RECENT_TRANSACTIONS: Final = 4096


class Database:
    def __init__(self, config: Values, context: SourceContext) -> None:
        self.config = config
        self.options = Options.parse(config)
        self.names = Names.parse(config, has_schemas=True)
        self.events = Events(config, context, self.names, "postgresql", database=self.options.database)
        self.filter = TableFilter.parse(config, SCHEMA_LISTS)
        self.signal_tables = {name.replace('"', "") for name in config[SIGNAL_DATA_COLLECTION]}
        self.publication_names: tuple[str, ...] = (self.options.publication or DEFAULT_PUBLICATION,)
        """The publications that are streamed. The task sets them before it plans snapshots."""
        self.topic_key: Callable[[TableId], Sequence[str]] = lambda _: ()
        """Returns the columns of the keys in a table's topic. The task's plan sets it."""
        self.streamed: deque[int] = deque(maxlen=_RECENT_TRANSACTIONS)
        """The IDs of the latest transactions in the stream."""
        self._schemas = TableSchemas(self.events.options.columns, self.names, SOURCE, self.events.incidents)
        self.connection = Connection(config, context)
        self.catalog = Catalog(self.connection)
        self._types = ColumnTypes(
            config, self.options, self.connection.money_digits, is_sql_ascii=self.connection.is_sql_ascii
        )

    def captured(self) -> list[TableId]:
        return [table for table in self.catalog.tables() if table in self.filter]

    def schema(self, table: TableId, attributes: Sequence[Attribute], key: Sequence[str]) -> TableSchema:
        columns = [self.column(attribute) for attribute in attributes]
        key = key or self.former_key(table, [column.name for column in columns if column is not None])
        return TableSchema(self._schemas, table, columns, key)

    def former_key(self, table: TableId, columns: Collection[str]) -> list[str]:
        """Return the event key for a table without a key: that of its topic, if it still has those columns.

        A restore adds the primary key after the rows. Events without a key would stop the sinks permanently.
        """
        key = self.topic_key(table)
        return list(key) if set(key).issubset(columns) else []

    def column(self, attribute: Attribute) -> Column | None:
        """Return None if the type is unknown, and such columns are left out."""
        return self._types.column(attribute, self.catalog.type(attribute.type_oid))

    def includes(self, table: TableId, column: str) -> bool:
        """Return True if the include and exclude lists select a column."""
        return self._schemas.includes(table, column)

    def key_names(self, table: TableId, columns: Sequence[str], key: Sequence[str]) -> list[str]:
        """Return the columns of the event key, given those of the table's key."""
        return self._schemas.key_names(table, columns, key)

    def published_columns(self) -> PublishedColumns:
        published = self.catalog.published_columns(self.publication_names)
        if snapshot_mode(self.config) == "initial_only":  # No stream follows in which they would go stale.
            return replace(published, generated_kinds=("s", "v"))
        return published

    def source(self, table: TableId, micros: int, **fields: object) -> Row:
        """Return a `source` block."""
        return {
            "version": FORMAT_VERSION,
            "connector": "postgresql",
            "name": self.names.prefix,
            "ts_ms": micros // 1000,
            "snapshot": None,
            "db": self.options.database,
            "sequence": None,
            "ts_us": micros,
            "ts_ns": micros * 1000,
            "schema": table.namespace,
            "table": table.name,
            "txId": None,
            "lsn": None,
            "xmin": None,
            "origin": None,
            "origin_lsn": None,
            **fields,
        }

    def wait_for_streamed_changes(self, seconds: float = 30.0) -> None:
        """Wait until queries see the transaction that is being streamed. Raises ``TimeoutError``."""
        deadline = time.monotonic() + seconds
        while not self.sees_streamed_changes():
            if time.monotonic() > deadline:
                raise TimeoutError("a committed transaction is still not visible: is a synchronous standby down?")
            time.sleep(0.005)

    def sees_streamed_changes(self) -> bool:
        """Return True if the snapshot of the current transaction includes every transaction that has been streamed.

        A commit is in the WAL before other sessions see it, for as long as a synchronous standby takes to answer.
        """
        is_visible = all(
            map(visibility_in(self.connection.value("SELECT txid_current_snapshot()::text")), self.streamed)
        )
        if is_visible:
            self.streamed.clear()
        return is_visible


def visibility_in(snapshot: str) -> Callable[[int], bool]:
    """Return whether a `txid_snapshot` sees the committed transaction with an ID from the WAL."""
    _, upper, running = snapshot.split(":")
    hidden = {int(xid) & 0xFFFF_FFFF for xid in running.split(",") if xid}
    # The IDs in the WAL have 32 bits and wrap around.
    return lambda xid: xid not in hidden and (xid - int(upper)) & 0xFFFF_FFFF >= 1 << 31
