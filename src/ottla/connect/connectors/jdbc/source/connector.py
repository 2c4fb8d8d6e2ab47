"""The JDBC source connector: the rules between its settings, and opening a task."""

import os
from collections.abc import Iterator
from typing import ClassVar, Final

from ottla.connect.api import ConfigError, Definition, Remote, SourceConnector, SourceContext, Values
from ottla.connect.api.connector_settings import MAX_TASKS
from ottla.connect.connectors.databases.drivers import connect
from ottla.connect.connectors.databases.model import Database
from ottla.connect.connectors.jdbc.connection import (
    URL,
    address_of,
    connection_errors,
    connection_files,
    connection_needs,
)
from ottla.connect.connectors.jdbc.source import settings
from ottla.connect.connectors.jdbc.source.fields import FieldMapping
from ottla.connect.connectors.jdbc.source.settings import SETTINGS
from ottla.connect.connectors.jdbc.source.task import JdbcSourceTask

_TABLE_LISTS: Final = (
    settings.TABLE_WHITELIST,
    settings.TABLE_BLACKLIST,
    settings.TABLE_INCLUDE_LIST,
    settings.TABLE_EXCLUDE_LIST,
)
_ISOLATION: Final = {"postgres": "SET SESSION CHARACTERISTICS AS TRANSACTION", "mysql": "SET SESSION TRANSACTION"}
"""SQLite's transactions are always serializable."""


class JdbcSourceConnector(SourceConnector):
    """Confluent's and Aiven's JdbcSourceConnector."""

    settings: ClassVar[Definition] = SETTINGS

    def check(self, config: Values) -> list[ConfigError]:
        errors = connection_errors(config)
        if config[settings.TABLE_WHITELIST] and config[settings.TABLE_BLACKLIST]:
            errors.append(ConfigError("table.blacklist", "tables can be included or excluded by name, but not both"))
        if config[settings.QUERY].strip():
            errors += [
                ConfigError(setting.name, "it cannot be combined with query")
                for setting in _TABLE_LISTS
                if config[setting]
            ]
            if not config[settings.TOPIC_PREFIX]:
                errors.append(ConfigError("topic.prefix", "a query needs it as the name of its topic"))
        has_timestamps = config[settings.TIMESTAMP_COLUMN_NAME] or config[settings.TIMESTAMP_COLUMNS_MAPPING]
        if "timestamp" in (config[settings.MODE] or "") and not has_timestamps:
            errors.append(ConfigError("timestamp.column.name", f"mode={config[settings.MODE]} needs it"))
        return errors

    def confine(self, config: Values) -> Iterator[Remote | ConfigError]:
        return connection_needs(config)

    def files(self, config: Values) -> list[tuple[str, str]]:
        return connection_files(config)

    def task_count(self, config: Values) -> int:
        count: int = 1 if config[settings.QUERY].strip() else config[MAX_TASKS]
        return count

    def open(self, config: Values, context: SourceContext) -> JdbcSourceTask:
        address = address_of(config)
        if address.dialect == "sqlite" and not (path := context.directories.resolve(address.options["path"])).is_file():
            raise ConfigError(URL.name, f"file {os.path.abspath(path)} does not exist")
        database = connect(address, context.directories, is_confined=context.is_confined)
        try:
            _prepare(database, config)
            return JdbcSourceTask(database, FieldMapping(config, address), config, context)
        except BaseException:
            database.close()
            raise


def _prepare(database: Database, config: Values) -> None:
    level = config[settings.TRANSACTION_ISOLATION_MODE]
    if level != "DEFAULT" and database.dialect in _ISOLATION:
        database.execute(f"{_ISOLATION[database.dialect]} ISOLATION LEVEL {level.replace('_', ' ')}")
    needs_primary = database.dialect == "postgres" and config[settings.MODE] == "incrementing"
    if needs_primary and database.execute("SELECT pg_is_in_recovery()")[0][0]:
        raise ConfigError(
            URL.name, "this server is a standby, which does not report open write transactions: use the primary"
        )
