"""The connector class. It imports without the driver."""

from collections.abc import Iterator
from typing import TYPE_CHECKING

from ottla.connect.api import (
    ConfigError,
    Driver,
    Finding,
    Remote,
    SourceConnector,
    SourceContext,
    SourceRecord,
    SourceTask,
    Values,
)
from ottla.connect.connectors.databases.address import Address as DatabaseAddress
from ottla.connect.connectors.debezium.filters import TableFilter
from ottla.connect.connectors.debezium.options import is_keyed_change
from ottla.connect.connectors.debezium.settings import DATABASE_HOSTNAME, DATABASE_PORT, check_common
from ottla.connect.connectors.own_credentials import own_credential_error
from ottla.connect.connectors.postgres.settings import (
    DATABASE_PASSWORD,
    DATABASE_USER,
    FILES,
    MESSAGE_PREFIX_LISTS,
    PUBLICATION_NAME,
    SCHEMA_LISTS,
    SETTINGS,
    Address,
    reselected_columns,
)

if TYPE_CHECKING:
    from ottla.connect.connectors.debezium.table_reader import TableReader


class PostgresConnector(SourceConnector):
    """Captures the rows of PostgreSQL tables and their changes, in Debezium's format."""

    settings = SETTINGS

    def check(self, config: Values) -> Iterator[ConfigError]:
        yield from Driver("psycopg", "ottla[postgres]").errors()
        yield from check_common(config, SCHEMA_LISTS, MESSAGE_PREFIX_LISTS)
        try:
            reselected_columns(config)
        except ConfigError as error:
            yield error

    def confine(self, config: Values) -> Iterator[Remote | ConfigError]:
        yield Remote("database.hostname", config[DATABASE_HOSTNAME], config[DATABASE_PORT])
        for setting in (DATABASE_USER, DATABASE_PASSWORD):
            if not config[setting]:
                yield own_credential_error(setting.name)

    def files(self, config: Values) -> list[tuple[str, str]]:
        return [(setting.name, path) for setting in FILES if (path := config[setting])]

    def task_count(self, config: Values) -> int:
        del config
        return 1

    def is_keyed_change(self, config: Values, record: SourceRecord) -> bool:
        """Return True if a record's topic can be compacted."""
        return is_keyed_change(config, record)

    def open(self, config: Values, context: SourceContext) -> SourceTask:
        from ottla.connect.connectors.postgres.task import PostgresTask  # noqa: PLC0415 - it imports the driver

        return PostgresTask(config, context)

    def table_reader(self, config: Values, context: SourceContext) -> "TableReader":
        """Implements ``CaptureConnector``."""
        from ottla.connect.connectors.postgres import table_reader  # noqa: PLC0415 - it imports the driver

        return table_reader.PostgresTableReader(config, context)

    def address(self, config: Values) -> DatabaseAddress:
        own = Address.parse(config)
        given = {"host": own.host, "port": own.port, "user": own.user, "password": own.password, "dbname": own.database}
        given |= {"sslmode": own.ssl_mode, "sslpassword": own.ssl_password, **own.ssl_files}
        return DatabaseAddress("postgres", {name: str(value) for name, value in given.items() if value})

    def publication(self, config: Values) -> str | None:
        return config[PUBLICATION_NAME]

    def preflight(self, config: Values, context: SourceContext) -> Iterator[Finding]:
        from ottla.connect.connectors.postgres.replication import preflight  # noqa: PLC0415 - it imports the driver

        return preflight.preflight(config, context)

    def table_filter(self, config: Values) -> int:
        """Return the fingerprint of the filters, as the offsets have it."""
        return TableFilter.parse(config, SCHEMA_LISTS).fingerprint

    def tables(self, config: Values, context: SourceContext) -> list[tuple[str, str]]:
        """Return the tables that the filters select."""
        from ottla.connect.connectors.postgres.replication import preflight  # noqa: PLC0415 - it imports the driver

        return list(preflight.captured_tables(config, context))
