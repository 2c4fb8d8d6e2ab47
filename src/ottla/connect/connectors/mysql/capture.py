"""What snapshots and the stream share: the connection for queries, the captured tables and their schemas."""

from collections.abc import Callable
from typing import Any

from ottla.connect.api import SourceContext, Values
from ottla.connect.connectors.debezium.events import FORMAT_VERSION, Events, source_schema
from ottla.connect.connectors.debezium.filters import TableFilter, TableId
from ottla.connect.connectors.debezium.names import Names
from ottla.connect.connectors.debezium.snapshot_queue import SnapshotQueue
from ottla.connect.connectors.debezium.tables import Row, TableSchema, TableSchemas
from ottla.connect.connectors.debezium.value_types import INT32, INT64, STRING, optional
from ottla.connect.connectors.mysql.binlog.dump import Dump
from ottla.connect.connectors.mysql.binlog.gtids import Gtids
from ottla.connect.connectors.mysql.binlog.labels import LabelsInRows, ambiguous_labels
from ottla.connect.connectors.mysql.binlog.rows import logged_parser
from ottla.connect.connectors.mysql.charsets import Charsets
from ottla.connect.connectors.mysql.column_types import ColumnTypes
from ottla.connect.connectors.mysql.connection import Connection
from ottla.connect.connectors.mysql.ddl.model import ColumnDefinition, TableDefinition
from ottla.connect.connectors.mysql.history import History
from ottla.connect.connectors.mysql.options import Options
from ottla.connect.connectors.mysql.position import Coordinates, ReadEnd
from ottla.connect.connectors.mysql.schema_changes import SchemaChanges
from ottla.connect.connectors.mysql.server import SYSTEM_DATABASES, Server, SetupError
from ottla.connect.connectors.mysql.settings import DATABASE_LISTS
from ottla.connect.connectors.mysql.unlogged.suspects import SuspectTables
from ottla.connect.connectors.mysql.unlogged.xa import PreparedTransactions


class Capture:
    """``connector`` is `mysql` or `mariadb`. It only appears in events: either one reads both kinds of server."""

    def __init__(self, config: Values, context: SourceContext, connection: Connection, connector: str) -> None:
        self.options = options = Options.parse(config)
        self.context = context
        self.connection = connection
        self._connector = connector
        self.server = Server(connection)
        self.charsets = Charsets(connection)
        self.names = names = Names.parse(config, has_schemas=False)
        self.events = Events(config, context, names, connector)
        self.filter = TableFilter.parse(config, DATABASE_LISTS)
        self.queue = SnapshotQueue(context, names.prefix, copies_keyless=self.events.options.copies_keyless)
        self.history = History(context, names.prefix, self.server)
        self.suspects = SuspectTables(self.queue)
        self.prepared = PreparedTransactions(self.queue)
        own_fields = {"table": optional(STRING), "server_id": INT64, "gtid": optional(STRING), "file": STRING}
        own_fields |= {"pos": INT64, "row": INT32, "thread": optional(INT64), "query": optional(STRING)}
        source = source_schema(connector, **own_fields)
        self.schema_changes = SchemaChanges(options, self.events, names.prefix, source, connector)
        self._databases = self.filter.namespaces
        self.included_databases = self._databases.included
        self.included_tables = self.filter.tables.included
        self._schemas = TableSchemas(self.events.options.columns, names, source, self.events.incidents)
        self._types = ColumnTypes(options)

    def is_captured(self, table: TableId) -> bool:
        return table.namespace not in SYSTEM_DATABASES and table in self.filter

    def is_needed(self, table: TableId) -> bool:
        return self.is_captured(table) or str(table) in self.options.signal_tables

    def tracks_database(self, database: str) -> bool:
        return database not in SYSTEM_DATABASES and database in self._databases

    def is_tracked(self, table: TableId) -> bool:
        """Return True if the history has a table. One that is not captured may be renamed to one that is."""
        return (self.options.tracks_all_tables and self.tracks_database(table.namespace)) or self.is_needed(table)

    def captured(self) -> list[TableId]:
        return list(filter(self.is_captured, self.server.tables()))

    def captured_with_hidden(self) -> list[TableId]:
        """Also return the tables that the catalog leaves out because the account has lost its privileges on them."""
        listed = self.captured()
        unlisted = sorted(self.queue.known.difference(listed))
        # The history lacks a table whose DROP was streamed. The server is asked in case that was not logged.
        return listed + [table for table in unlisted if table in self.history and self.server.may_have(table)]

    def tracked(self) -> list[TableId]:
        return list(filter(self.is_tracked, self.server.tables()))

    def adopt(self, table: TableId) -> None:
        """Start to capture a table that has turned up without a statement that creates it."""
        if self.options.snapshot_mode != "no_data" and self.filter.is_snapshotted(table):
            self.queue.backfill(table, "it was hidden from the account, or created without being logged")
        elif table not in self.queue.known:
            self.queue.complete(table)

    def is_in_snapshot(self, table: TableId, change: Coordinates) -> bool:
        """Return True if the copies of a table without a key have a change already, in the rows of a later snapshot."""
        if (stored := self.queue.read_end(table)) is None:
            return False
        end = ReadEnd.decode(stored)
        return end.exact is not None and end.server == self.server.identity and change.order < end.exact.order

    def snapshot_schema(self, table: TableId, definition: TableDefinition) -> TableSchema:
        definition = self.history.with_stored_booleans(table, definition)
        columns = [self._types.column(table, column, None) for column in definition.columns]
        return TableSchema(self._schemas, table, columns, definition.key)

    def stream_schema(self, table: TableId, definition: TableDefinition) -> TableSchema:
        """Return a schema whose decoder takes the values of a ``RowReader``."""
        columns = [self._types.column(table, column, self._parser(table, column)) for column in definition.columns]
        return TableSchema(self._schemas, table, columns, definition.key)

    def connect(self) -> Connection:
        """Open another connection. Positions, locks and snapshots only fit together on one server."""
        connection = Connection(self.options.connection)
        try:
            if (identity := Server(connection).identity) != self.server.identity:
                raise SetupError(
                    f"database.hostname has led to two servers, {self.server.identity} and {identity}: unless a "
                    "failover is the cause, use the address of one server instead of a load balancer"
                )
        except BaseException:
            connection.close()
            raise
        return connection

    def dump(self, server_id: int, start: Coordinates | Gtids) -> Dump:
        return Dump(self.connect(), server_id, start, self.options.silence_seconds_max)

    def source(self, micros: int, coordinates: Coordinates, **fields: object) -> Row:
        """Return a `source` block."""
        return {
            "version": FORMAT_VERSION,
            "connector": self._connector,
            "name": self.names.prefix,
            "ts_ms": micros // 1000,
            "snapshot": None,
            "db": "",
            "sequence": None,
            "ts_us": micros,
            "ts_ns": micros * 1000,
            "table": None,
            "server_id": 0,
            "gtid": None,
            "file": coordinates.file,
            "pos": coordinates.pos,
            "row": 0,
            "thread": None,
            "query": None,
            **fields,
        }

    def _parser(self, table: TableId, column: ColumnDefinition) -> Callable[[Any], Any] | None:
        labels = LabelsInRows(self.connection, table, column) if ambiguous_labels(column) else column.labels
        return logged_parser(column, self.charsets, labels)
