"""Which pairs of connectors make a plain copy, and where that has each table."""

from collections.abc import Iterator
from contextlib import closing, contextmanager
from functools import partial
from typing import Final

from ottla.connect.api import Setting
from ottla.connect.api.connector_settings import TRANSFORM_ALIASES
from ottla.connect.config.connector_config import ConnectorConfig
from ottla.connect.connectors.databases.drivers import connect
from ottla.connect.connectors.databases.model import Database
from ottla.connect.connectors.debezium.filters import (
    COLUMN_LISTS,
    SNAPSHOT_INCLUDE_COLLECTION_LIST,
    NameFilter,
    TableId,
)
from ottla.connect.connectors.debezium.masking import MASKS
from ottla.connect.connectors.debezium.settings import (
    BINARY_HANDLING_MODE,
    DATABASE_INITIAL_STATEMENTS,
    MESSAGE_KEY_COLUMNS,
    SKIPPED_OPERATIONS,
    SNAPSHOT_SELECT_STATEMENT_OVERRIDES,
    snapshot_mode,
)
from ottla.connect.connectors.debezium.table_reader import CaptureConnector
from ottla.connect.connectors.table_sinks import CatalogSink, CopySink, DatabaseSink
from ottla.connect.copies.tables import names_of
from ottla.connect.verify.copy.sides import DatabaseSide, Side
from ottla.connect.verify.copy.table import Pair

_SELECTIVE_SOURCE_SETTINGS: Final[tuple[Setting[object], ...]] = (
    TRANSFORM_ALIASES,
    MESSAGE_KEY_COLUMNS,
    DATABASE_INITIAL_STATEMENTS,
    *MASKS,
    SNAPSHOT_INCLUDE_COLLECTION_LIST,
    SNAPSHOT_SELECT_STATEMENT_OVERRIDES,
)
_SELECTIVE_MEMBERS: Final = """
SELECT 1 FROM pg_publication p JOIN pg_publication_rel member ON prpubid = p.oid
WHERE pubname = {publication} AND coalesce(to_jsonb(member) ->> 'prqual', to_jsonb(member) ->> 'prattrs') IS NOT NULL
"""


def indirect_reason(source: ConnectorConfig, sink: ConnectorConfig) -> str | None:
    """Return why only the topics can tell what a sink's tables should have, or None for a plain copy."""
    if source.errors:
        return "the source's configuration is not valid"
    if (setting := _selective_setting(source)) is not None:
        return f"the source changes or leaves out rows with {setting}"
    # Without a schema, a date is a number to the sink.
    if sink.text.get("value.converter.schemas.enable", "true").strip().lower() == "false":
        return "the records have no schemas"
    if not (isinstance(sink.connector, CopySink) and sink.connector.is_plain_copy(sink.values, sink.text)):
        return "the sink's settings do not ask for all rows as they are"
    return "the source's publication leaves out rows or columns" if _has_selective_publication(source) else None


@contextmanager
def source_side(source: ConnectorConfig) -> Iterator[DatabaseSide]:
    """Connect as the connector does."""
    with closing(DatabaseSide(partial(_connect, source, _capture(source)))) as side:
        yield side


@contextmanager
def copy_side(sink: ConnectorConfig) -> Iterator[Side]:
    """Connect as the connector does."""
    if isinstance(sink.connector, DatabaseSink):
        with closing(DatabaseSide(partial(_connect, sink, sink.connector))) as side:
            yield side
        return
    from ottla.connect.verify.copy.iceberg import IcebergSide  # noqa: PLC0415 - needs the extra

    assert isinstance(sink.connector, CatalogSink)
    with sink.connector.catalog(sink.values, sink.restrictions.directories) as catalog:
        yield IcebergSide(catalog)


def pair_of(source: ConnectorConfig, sink: ConnectorConfig, table: TableId) -> Pair:
    """Return where a plain copy has a table."""
    names = names_of(source.values)
    included = NameFilter.parse(source.values, COLUMN_LISTS)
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


def _selective_setting(source: ConnectorConfig) -> str | None:
    values = source.values
    is_selective = {setting.name: bool(values[setting]) for setting in _SELECTIVE_SOURCE_SETTINGS} | {
        "snapshot.mode": snapshot_mode(values) in ("no_data", "initial_only"),
        "skipped.operations": not set(values[SKIPPED_OPERATIONS]).isdisjoint("cud"),
        "binary.handling.mode": values[BINARY_HANDLING_MODE] != "bytes",
    }
    return next((name for name in is_selective if is_selective[name]), None)


def _has_selective_publication(source: ConnectorConfig) -> bool:
    """Return True if the publication has a row filter or a column list, as it can from PostgreSQL 15."""
    publication = _capture(source).publication(source.values)
    if publication is None:
        return False
    with closing(_connect(source, _capture(source))) as database:
        name = database.literal(publication)
        return bool(database.execute(_SELECTIVE_MEMBERS.format(publication=name)))


def _connect(config: ConnectorConfig, connector: CaptureConnector | DatabaseSink) -> Database:
    address = connector.address(config.values)
    return connect(address, config.restrictions.directories, is_confined=config.is_confined)


def _capture(source: ConnectorConfig) -> CaptureConnector:
    assert isinstance(source.connector, CaptureConnector)
    return source.connector
