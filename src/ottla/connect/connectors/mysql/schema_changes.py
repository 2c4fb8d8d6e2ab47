"""Schema change events, which go to the topic that is named ``topic.prefix``."""

from typing import Final

from ottla.connect.api import DataType, SourceRecord, array_of
from ottla.connect.connectors.debezium.events import Events, now_ms
from ottla.connect.connectors.debezium.filters import TableId
from ottla.connect.connectors.debezium.tables import Row
from ottla.connect.connectors.debezium.value_types import INT32, INT64, STRING, named_struct, optional
from ottla.connect.connectors.mysql.column_types import described_length
from ottla.connect.connectors.mysql.ddl.model import BINARIES, TEXTS, ColumnDefinition, TableDefinition
from ottla.connect.connectors.mysql.options import Options

_TEXT: Final = optional(STRING)
_NUMBER: Final = optional(INT32)
_FLAG: Final = optional(DataType("boolean"))
_COLUMN: Final = named_struct(
    "io.debezium.connector.schema.Column",
    name=STRING,
    jdbcType=INT32,
    nativeType=_NUMBER,
    typeName=STRING,
    typeExpression=_TEXT,
    charsetName=_TEXT,
    length=_NUMBER,
    scale=_NUMBER,
    position=INT32,
    optional=_FLAG,
    autoIncremented=_FLAG,
    generated=_FLAG,
    comment=_TEXT,
    defaultValueExpression=_TEXT,
    enumValues=array_of(STRING, optional=True),
)
_TABLE: Final = named_struct(
    "io.debezium.connector.schema.Table",
    defaultCharsetName=_TEXT,
    primaryKeyColumnNames=array_of(STRING, optional=True),
    columns=array_of(_COLUMN),
    comment=_TEXT,
)
_CHANGE: Final = named_struct("io.debezium.connector.schema.Change", type=STRING, id=STRING, table=optional(_TABLE))
_JDBC_TYPES: Final = {
    **dict.fromkeys(TEXTS, 12),
    **dict.fromkeys(BINARIES, 2004),
    **dict.fromkeys(("char", "enum", "set"), 1),
    **dict.fromkeys(("mediumint", "int", "year"), 4),
    "tinyint": -6,
    "smallint": 5,
    "bigint": -5,
    "float": 6,
    "double": 8,
    "decimal": 3,
    "bit": -7,
    "binary": -2,
    "varbinary": -3,
    "date": 91,
    "time": 92,
    "datetime": 93,
    "timestamp": 2014,
}
_JDBC_SYNONYMS: Final = {"BOOL": 16, "BOOLEAN": 16, "NUMERIC": 2, "REAL": 7, "JSON": 1111}
_JDBC_OTHER: Final = 1111


class SchemaChanges:
    def __init__(self, options: Options, events: Events, topic: str, source: DataType, connector: str) -> None:
        self._options = options
        self._events = events
        self._topic = topic
        package = f"io.debezium.connector.{connector}"
        self._key_schema = named_struct(f"{package}.SchemaChangeKey", databaseName=STRING)
        self._schema = named_struct(
            f"{package}.SchemaChangeValue",
            source=source,
            ts_ms=INT64,
            databaseName=_TEXT,
            schemaName=_TEXT,
            ddl=_TEXT,
            tableChanges=array_of(_CHANGE),
        )

    def of_database(self, database: str, ddl: str, source: Row, *changes: Row) -> None:
        if not self._options.emits_schema_changes:
            return
        key = {"databaseName": database}
        value = {"source": source | {"db": database}, "ts_ms": now_ms(), **key, "schemaName": None, "ddl": ddl}
        record = SourceRecord(
            topic=self._topic,
            partition=0,
            key=key,
            key_schema=self._key_schema,
            value=value | {"tableChanges": list(changes)},
            value_schema=self._schema,
            headers=self._events.headers,
        )
        self._events.records.append(record)

    def of_table(self, kind: str, table: TableId, definition: TableDefinition | None, ddl: str, source: Row) -> None:
        name = ".".join('"' + part.replace('"', '""') + '"' for part in table)
        change = {"type": kind, "id": name, "table": definition and self._table(definition)}
        self.of_database(table.namespace, ddl, source | {"table": table.name}, change)

    def _table(self, definition: TableDefinition) -> Row:
        return {
            "defaultCharsetName": definition.charset,
            "primaryKeyColumnNames": definition.key,
            "columns": [self._column(column, position) for position, column in enumerate(definition.columns, 1)],
            "comment": definition.comment if self._options.includes_comments else None,
        }

    def _column(self, column: ColumnDefinition, position: int) -> Row:
        return {
            "name": column.name,
            "jdbcType": _JDBC_SYNONYMS.get(column.declared_type) or _JDBC_TYPES.get(column.type, _JDBC_OTHER),
            "nativeType": None,
            "typeName": column.declared_type,
            "typeExpression": column.declared_type,
            "charsetName": None if column.declared_type == "JSON" else column.charset,
            "length": described_length(column),
            "scale": column.scale,
            "position": position,
            "optional": column.nullable,
            "autoIncremented": column.auto_increment,
            "generated": column.auto_increment,
            "comment": column.comment if self._options.includes_comments else None,
            "defaultValueExpression": column.default,
            "enumValues": ["'" + label.replace("'", "''") + "'" for label in column.labels] or None,
        }
