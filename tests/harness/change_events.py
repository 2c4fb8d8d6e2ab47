"""Tables and settings for change events without a database."""

from collections.abc import Mapping, Sequence

from ottla.connect.api import DataType, Setting, Type, Values
from ottla.connect.config.connector_config import ConnectorConfig
from ottla.connect.connectors.debezium.events import source_schema
from ottla.connect.connectors.debezium.filters import TableId
from ottla.connect.connectors.debezium.names import Names
from ottla.connect.connectors.debezium.options import capture_options
from ottla.connect.connectors.debezium.settings import COMMON
from ottla.connect.connectors.debezium.tables import Column, TableSchema, TableSchemas
from ottla.connect.connectors.debezium.value_types import STRING, ValueType
from ottla.connect.tasks.error_policy import ErrorPolicy
from ottla.connect.tasks.pipeline import Pipeline
from ottla.settings.definition import Definition

TOPIC = "shop.public.t"
TABLE_ID = TableId("public", "t")
SOURCE = {
    "version": "3",
    "connector": "test",
    "name": "shop",
    "ts_ms": 0,
    "db": "d",
    "schema": "public",
    "table": "t",
    **dict.fromkeys(("snapshot", "sequence", "ts_us", "ts_ns")),
}
UNWRAP = {"transforms": "unwrap", "transforms.unwrap.type": "io.debezium.transforms.ExtractNewRecordState"}
_ADDRESS = (Setting("database.hostname", Type.STRING, "", "db"), Setting("database.port", Type.INT, "", 1))


def capture_config(settings: Mapping[str, str] | None = None) -> Values:
    return Definition(*COMMON, *_ADDRESS).parse({"topic.prefix": "shop", **(settings or {})})


CONFIG = capture_config()
NAMES = Names.parse(CONFIG, has_schemas=True)


def table(key: Sequence[str] = ("id",), /, **types: DataType) -> TableSchema:
    """Return the schema of public.t with these columns."""
    columns = [
        Column(name=name, type=ValueType(data_type, zero=0 if data_type.kind != "string" else ""))
        for name, data_type in types.items()
    ]
    source = source_schema("test", schema=STRING, table=STRING)
    return TableSchema(TableSchemas(capture_options(CONFIG).columns, NAMES, source), TABLE_ID, columns, list(key))


def pipeline(settings: Mapping[str, str] | None = None) -> Pipeline:
    converters = {"key.converter": "JsonConverter", "value.converter": "JsonConverter"}
    config = ConnectorConfig({"name": "c", "connector.class": "DatagenConnector", **converters, **(settings or {})})
    return Pipeline(config, ErrorPolicy(config, 0))
