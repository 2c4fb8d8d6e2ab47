"""The connector classes. They import without the driver."""

from collections.abc import Iterator
from typing import TYPE_CHECKING, ClassVar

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
from ottla.connect.connectors.databases.address import Address
from ottla.connect.connectors.debezium.filters import TableFilter
from ottla.connect.connectors.debezium.options import is_keyed_change
from ottla.connect.connectors.debezium.settings import DATABASE_HOSTNAME, DATABASE_PORT, check_common
from ottla.connect.connectors.mysql import settings
from ottla.connect.connectors.mysql.options import ConnectionOptions
from ottla.connect.connectors.mysql.settings import DATABASE_LISTS, FILES, SETTINGS

if TYPE_CHECKING:
    from ottla.connect.connectors.debezium.table_reader import TableReader


class MySqlConnector(SourceConnector):
    """Captures the rows of MySQL tables and their changes, in Debezium's format."""

    settings = SETTINGS
    name_in_events: ClassVar[str] = "mysql"

    def check(self, config: Values) -> Iterator[ConfigError]:
        yield from Driver("pymysql", "ottla[mysql]").errors()
        yield from check_common(config, DATABASE_LISTS)
        if config[settings.GTID_SOURCE_INCLUDES] and config[settings.GTID_SOURCE_EXCLUDES]:
            yield config.error(settings.GTID_SOURCE_EXCLUDES, "it cannot be combined with gtid.source.includes")

    def confine(self, config: Values) -> list[Remote]:
        return [Remote("database.hostname", config[DATABASE_HOSTNAME], config[DATABASE_PORT])]

    def files(self, config: Values) -> list[tuple[str, str]]:
        return [(setting.name, path) for setting in FILES if (path := config[setting])]

    def task_count(self, config: Values) -> int:
        del config
        return 1

    def is_keyed_change(self, config: Values, record: SourceRecord) -> bool:
        """Return True if a record's topic can be compacted."""
        return is_keyed_change(config, record)

    def open(self, config: Values, context: SourceContext) -> SourceTask:
        from ottla.connect.connectors.mysql.task import BinlogTask  # noqa: PLC0415 - it imports the driver

        return BinlogTask(config, context, self.name_in_events)

    def table_reader(self, config: Values, context: SourceContext) -> "TableReader":
        """Implements ``CaptureConnector``."""
        from ottla.connect.connectors.mysql import table_reader  # noqa: PLC0415 - it imports the driver

        return table_reader.MysqlTableReader(config, context, self.name_in_events)

    def address(self, config: Values) -> Address:
        own = ConnectionOptions.parse(config)
        given = {"host": own.host, "port": own.port, "user": own.user, "password": own.password}
        given |= {"ssl_mode": own.ssl_mode, "ssl_ca": own.truststore, "ssl_certificate": own.keystore}
        return Address("mysql", {name: str(value) for name, value in given.items() if value})

    def publication(self, config: Values) -> str | None:
        del config
        return None

    def preflight(self, config: Values, context: SourceContext) -> Iterator[Finding]:
        from ottla.connect.connectors.mysql.unlogged import preflight  # noqa: PLC0415 - it imports the driver

        return preflight.preflight(config, context, self.name_in_events)

    def table_filter(self, config: Values) -> int:
        """Return the fingerprint of the filters, as the offsets have it."""
        return TableFilter.parse(config, DATABASE_LISTS).fingerprint

    def tables(self, config: Values, context: SourceContext) -> list[tuple[str, str]]:
        """Return the tables that the filters select."""
        from ottla.connect.connectors.mysql.unlogged import preflight  # noqa: PLC0415 - it imports the driver

        return list(preflight.captured_tables(config, context, self.name_in_events))


class MariaDbConnector(MySqlConnector):
    """Captures the rows of MariaDB tables and their changes, in Debezium's format."""

    name_in_events = "mariadb"
