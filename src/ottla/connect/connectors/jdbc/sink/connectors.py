"""The two JDBC sink connectors. They differ only in how their settings become ``Options``."""

import re
from abc import abstractmethod
from collections.abc import Iterator, Mapping
from typing import Any, ClassVar

from ottla.connect.api import (
    ConfigError,
    Definition,
    Finding,
    Remote,
    Setting,
    SinkConnector,
    SinkContext,
    TaskContext,
    Values,
)
from ottla.connect.api.connector import ErasureUse, KeyUse
from ottla.connect.api.connector_settings import ERRORS_TOLERANCE, TRANSFORM_ALIASES
from ottla.connect.connectors.changes.rows import Action
from ottla.connect.connectors.changes.unchanged import PLACEHOLDER
from ottla.connect.connectors.databases.address import Address
from ottla.connect.connectors.databases.model import Database
from ottla.connect.connectors.jdbc.connection import address_of, connection_errors, connection_files, connection_needs
from ottla.connect.connectors.jdbc.sink import settings
from ottla.connect.connectors.jdbc.sink.options import Options
from ottla.connect.connectors.jdbc.sink.preflight import existing_tables, preflight
from ottla.connect.connectors.jdbc.sink.settings import CONFLUENT, DEBEZIUM
from ottla.connect.connectors.jdbc.sink.task import JdbcSinkTask
from ottla.connect.connectors.jdbc.sink.verification import ReplayWriter, copied_table
from ottla.connect.connectors.table_sinks import CopiedTable
from ottla.formats.java.datetimes.zones import zone_of


class _JdbcSink(SinkConnector):
    """Implements ``DatabaseSink``."""

    @abstractmethod
    def options(self, config: Values) -> Options: ...

    def confine(self, config: Values) -> Iterator[Remote | ConfigError]:
        return connection_needs(config)

    def files(self, config: Values) -> list[tuple[str, str]]:
        return connection_files(config)

    def preflight(self, config: Values, context: TaskContext) -> Iterator[Finding]:
        return preflight(address_of(config), context, creates=self.options(config).creates)

    def open(self, config: Values, context: SinkContext) -> JdbcSinkTask:
        return JdbcSinkTask(address_of(config), self.options(config), context)

    def erasure_use(self, config: Values, topic: str) -> ErasureUse:
        options = self.options(config)
        return "deletes" if options.deletes and options.key_mode == "record_key" else "none"

    def address(self, config: Values) -> Address:
        return address_of(config)

    def insert_mode(self, config: Values) -> Action:
        return self.options(config).mode

    def writer(self, config: Values, database: Database, partition_counts: Mapping[str, int]) -> ReplayWriter:
        return ReplayWriter(self.options(config), database, partition_counts)


class JdbcSinkConnector(_JdbcSink):
    """Confluent's and Aiven's JdbcSinkConnector."""

    settings: ClassVar[Definition] = CONFLUENT

    def check(self, config: Values) -> list[ConfigError]:
        return connection_errors(config) + _key_errors(_confluent_options(config), "pk.mode")

    def options(self, config: Values) -> Options:
        return _confluent_options(config)

    def key_use(self, config: Values, topic: str) -> KeyUse:
        return "identity" if config[settings.PK_MODE] == "record_key" else "ignored"


class DebeziumJdbcSinkConnector(_JdbcSink):
    """Debezium's JdbcSinkConnector, which reads change events without a transform."""

    settings: ClassVar[Definition] = DEBEZIUM

    def check(self, config: Values) -> list[ConfigError]:
        errors = connection_errors(config) + _key_errors(_debezium_options(config), "primary.key.mode")
        if config[settings.FIELD_INCLUDE_LIST] and config[settings.FIELD_EXCLUDE_LIST]:
            errors.append(ConfigError("field.exclude.list", "fields can be included or excluded, but not both"))
        options = _debezium_options(config)
        if options.copies_keyless and not (options.rebuilds and options.deletes and options.key_mode == "record_key"):
            needed = "insert.mode=upsert, primary.key.mode=record_key, delete.enabled=true and schema.evolution=basic"
            errors.append(ConfigError("keyless.table.handling.mode", f"copy needs {needed}"))
        return errors

    def options(self, config: Values) -> Options:
        return _debezium_options(config)

    def tables(self, config: Values, context: TaskContext) -> list[tuple[str, str]]:
        return existing_tables(address_of(config), context)

    def key_use(self, config: Values, topic: str) -> KeyUse:
        return "identity" if config[settings.PRIMARY_KEY_MODE] == "record_key" else "ignored"

    def is_plain_copy(self, config: Values, text: Mapping[str, str]) -> bool:
        """Implements ``CopySink``."""
        return (
            config[settings.INSERT_MODE] == "upsert"
            and config[settings.PRIMARY_KEY_MODE] == "record_key"
            and config[settings.DELETE_ENABLED]
            and config[settings.USE_TIME_ZONE] in ("UTC", "Z")
            and not (
                config[TRANSFORM_ALIASES] or config[settings.FIELD_INCLUDE_LIST] or config[settings.FIELD_EXCLUDE_LIST]
            )
        )

    def copies_keyless(self, config: Values) -> bool:
        return self.options(config).copies_keyless

    def copied_table(
        self, config: Values, text: Mapping[str, str], topic: str, source: Mapping[str, str]
    ) -> CopiedTable:
        return copied_table(self.options(config), address_of(config).dialect, topic, source)


def _confluent_options(config: Values) -> Options:
    tables = {topic.strip(): table.strip() for topic, _, table in _split(config[settings.TOPICS_TO_TABLES_MAPPING])}
    included = frozenset(config[settings.FIELDS_WHITELIST])

    def table_format(topic: str) -> str:
        name: str = config[settings.TABLE_NAME_FORMAT].strip().replace("${topic}", topic)
        return tables.get(topic) or (
            re.sub("[^a-zA-Z0-9]", "_", name) if config[settings.TABLE_NAME_NORMALIZE] else name
        )

    return Options(
        **_shared_options(config),
        key_mode=config[settings.PK_MODE],
        key_fields=config[settings.PK_FIELDS],
        key_setting="pk.fields",
        table_format=table_format,
        includes=lambda _, field: not included or field in included,
        quotes=config[settings.QUOTE_SQL_IDENTIFIERS] == "always" and config[settings.SQL_QUOTE_IDENTIFIERS],
        creates=config[settings.AUTO_CREATE],
        evolves=config[settings.AUTO_EVOLVE],
        zone=zone_of(config[settings.DB_TIMEZONE]),
        replaces_nulls=config[settings.REPLACE_NULL_WITH_DEFAULT],
        timestamp_fields=config[settings.TIMESTAMP_FIELDS_LIST],
        timestamp_type="NanoTimestamp"
        if config[settings.TIMESTAMP_PRECISION_MODE] == "nanoseconds"
        else "MicroTimestamp",
        string_column=config[settings.STRING_OUTPUT_VALUE_COLUMN_NAME],
        max_retries=config[settings.MAX_RETRIES],
        backoff_ms=config[settings.RETRY_BACKOFF_MS],
    )


def _debezium_options(config: Values) -> Options:
    def listed(setting: Setting[tuple[str, ...]], topic: str) -> set[str]:
        return {field for scope, _, field in _split(config[setting]) if scope in ("", topic)}

    def includes(topic: str, field: str) -> bool:
        included = listed(settings.FIELD_INCLUDE_LIST, topic)
        return field in included if included else field not in listed(settings.FIELD_EXCLUDE_LIST, topic)

    evolves = config[settings.SCHEMA_EVOLUTION] == "basic"
    return Options(
        **_shared_options(config),
        key_mode=config[settings.PRIMARY_KEY_MODE],
        key_fields=config[settings.PRIMARY_KEY_FIELDS],
        key_setting="primary.key.fields",
        truncates=config[settings.TRUNCATE_ENABLED],
        copies_keyless=config[settings.KEYLESS_TABLE_HANDLING_MODE] == "copy",
        reads_envelopes=True,
        table_format=lambda topic: config[settings.COLLECTION_NAME_FORMAT].replace("${topic}", topic.replace(".", "_")),
        includes=includes,
        quotes=config[settings.QUOTE_IDENTIFIERS],
        creates=evolves,
        evolves=evolves,
        postgis_schema=config[settings.DIALECT_POSTGRES_POSTGIS_SCHEMA],
        zone=zone_of(config[settings.USE_TIME_ZONE]),
        max_retries=config[settings.FLUSH_MAX_RETRIES],
        backoff_ms=config[settings.FLUSH_RETRY_DELAY_MS],
    )


def _shared_options(config: Values) -> dict[str, Any]:
    return {
        "mode": "insert" if config[settings.INSERT_MODE] == "multi" else config[settings.INSERT_MODE],
        "deletes": config[settings.DELETE_ENABLED],
        "merges": config[settings.USE_REDUCTION_BUFFER],
        "is_tolerant": config[ERRORS_TOLERANCE] == "all",
        "placeholder": config[PLACEHOLDER],
    }


def _split(entries: tuple[str, ...]) -> list[tuple[str, str, str]]:
    return [entry.rpartition(":") for entry in entries]


def _key_errors(options: Options, mode_setting: str) -> list[ConfigError]:
    if options.mode != "insert" and options.key_mode == "none":
        return [ConfigError(mode_setting, f"insert.mode={options.mode} needs a primary key")]
    if options.key_mode == "kafka" and len(options.key_fields) not in (0, 3):
        return [ConfigError(options.key_setting, "name three columns: for the topic, the partition and the offset")]
    # A tombstone has no value, but Debezium's delete event has the old row.
    can_delete = ("record_key", "record_header", *(["record_value"] if options.reads_envelopes else []))
    if options.deletes and options.key_mode not in can_delete:
        return [ConfigError("delete.enabled", f"deletes need {mode_setting}=record_key")]
    return []
