"""Which pairs of connectors make a plain copy, and where that has each table."""

from collections.abc import Iterator
from contextlib import closing, contextmanager
from typing import Final

from ottla.connect.config.connector_config import ConnectorConfig
from ottla.connect.connectors.databases.drivers import connect
from ottla.connect.connectors.databases.model import Database
from ottla.connect.connectors.debezium.filters import NameFilter, TableId
from ottla.connect.connectors.debezium.settings import snapshot_mode
from ottla.connect.connectors.debezium.table_reader import CaptureConnector
from ottla.connect.connectors.table_sinks import CatalogSink, CopySink, DatabaseSink
from ottla.connect.copies.tables import names_of
from ottla.connect.verify.copy.sides import DatabaseSide, Side
from ottla.connect.verify.copy.table import Pair

_SELECTIVE_SOURCE_SETTINGS: Final = (
    *("transforms", "message.key.columns", "database.initial.statements"),
    *("column.truncate.to.*", "column.mask.with.*", "column.mask.hash.*"),
    *("snapshot.include.collection.list", "snapshot.select.statement.overrides"),
)
_SELECTIVE_MEMBERS: Final = """
SELECT 1 FROM pg_publication p JOIN pg_publication_rel member ON prpubid = p.oid
WHERE pubname = {publication} AND coalesce(to_jsonb(member) ->> 'prqual', to_jsonb(member) ->> 'prattrs') IS NOT NULL
"""


def is_plain_copy(source: ConnectorConfig, sink: ConnectorConfig) -> bool:
    """Return True if the settings ask for the source's rows as they are. Otherwise only the topics can tell."""
    values = source.values
    has_all_rows = (
        not any(values[name] for name in _SELECTIVE_SOURCE_SETTINGS)
        and snapshot_mode(values) not in ("no_data", "initial_only")
        and set(values["skipped.operations"]).isdisjoint("cud")
        and values["binary.handling.mode"] == "bytes"
    )
    # Without a schema, a date is a number to the sink.
    has_schemas = sink.text.get("value.converter.schemas.enable", "true").strip().lower() != "false"
    is_plain_sink = isinstance(sink.connector, CopySink) and sink.connector.is_plain_copy(sink.values, sink.text)
    return has_all_rows and has_schemas and is_plain_sink and not _has_selective_publication(source)


@contextmanager
def source_side(source: ConnectorConfig) -> Iterator[DatabaseSide]:
    """Connect as the connector does."""
    with _connected(source, _capture(source)) as database:
        yield DatabaseSide(database)


@contextmanager
def copy_side(sink: ConnectorConfig) -> Iterator[Side]:
    """Connect as the connector does."""
    if isinstance(sink.connector, DatabaseSink):
        with _connected(sink, sink.connector) as database:
            yield DatabaseSide(database)
        return
    from ottla.connect.verify.copy.iceberg import IcebergSide  # noqa: PLC0415 - needs the extra

    assert isinstance(sink.connector, CatalogSink)
    with sink.connector.catalog(sink.values, sink.restrictions.directories) as catalog:
        yield IcebergSide(catalog)


def pair_of(source: ConnectorConfig, sink: ConnectorConfig, table: TableId) -> Pair:
    """Return where a plain copy has a table."""
    names = names_of(source.values)
    included = NameFilter.parse(source.values, "column")
    topic = names.topic(table)
    block = {"name": names.prefix, "db": table.namespace, "table": table.name}
    address = _capture(source).address(source.values)
    if address.dialect == "postgres":
        block |= {"db": address.options["dbname"], "schema": table.namespace}
    assert isinstance(sink.connector, CopySink)
    copy = sink.connector.copied_table(sink.values, sink.text, topic, block)
    return Pair(
        name=copy.name,
        topic=topic,
        source=table,
        copy=copy.parts,
        field_of=lambda column: names.field(column) if f"{table}.{column}" in included else None,
        column_of=copy.column_of,
    )


def _has_selective_publication(source: ConnectorConfig) -> bool:
    """Return True if the publication has a row filter or a column list, as it can from PostgreSQL 15."""
    publication = _capture(source).publication(source.values)
    if publication is None:
        return False
    with _connected(source, _capture(source)) as database:
        name = database.literal(publication)
        return bool(database.execute(_SELECTIVE_MEMBERS.format(publication=name)))


def _connected(config: ConnectorConfig, connector: CaptureConnector | DatabaseSink) -> closing[Database]:
    address = connector.address(config.values)
    return closing(connect(address, config.restrictions.directories, is_confined=config.is_confined))


def _capture(source: ConnectorConfig) -> CaptureConnector:
    assert isinstance(source.connector, CaptureConnector)
    return source.connector
