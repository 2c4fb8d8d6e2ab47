"""The configurations of a copy's connectors: where Debezium's default loses something, they differ from it. Pure."""

import re
from collections.abc import Mapping, Sequence
from typing import Final
from zlib import crc32

from ottla.connect.copies.urls import DatabaseUrl, IcebergUrl

Config = dict[str, str]
Table = tuple[str, str]
"""A schema, or MySQL's database, and a table."""

RECORD_BYTES_MAX: Final = 96 << 20
"""Just below the largest request that brokers accept by default."""
ADDRESS_SETTINGS: Final = (
    *("connector.class", "database.hostname", "database.port", "database.dbname", "database.include.list"),
    *("connection.url", "iceberg.catalog.uri"),
)
"""They tell one copy from another."""
NAMING_SETTINGS: Final = (
    *("topic.naming.strategy", "collection.name.format", "transforms.cdc.cdc.target.pattern"),
    *("topic.prefix", "topics.regex", "slot.name", "publication.name"),
)
"""They are chosen at the first start, and must not change afterwards."""

_FROM_ARGUMENTS: Final = ("database.", "connect.timeout.ms", "connection.", "iceberg.catalog.", "table.include.list")
"""The prefixes of the settings that come from the URLs and from `--table`."""
_INSERTS: Final = "_inserts"
"""The source has a second publication, with this suffix."""
_SLOT_LENGTH_MAX: Final = 63 - len(_INSERTS)
_CONVERTERS: Final = {
    f"{part}.converter{name}": value
    for part in ("key", "value")
    for name, value in (("", "org.apache.kafka.connect.json.JsonConverter"), (".schemas.enable", "true"))
}
_KEYLESS: Final = {"keyless.table.handling.mode": "copy"}
_SOURCE: Final = {
    **_CONVERTERS,
    "added.column.handling.mode": "sample",
    # After a failover or a lost slot, a copy follows its source, also where that has lost commits.
    "snapshot.mode": "when_needed",
    # Compaction removes a tombstone in the end, which a sink would miss. The delete event itself stays.
    "tombstones.on.delete": "false",
    "producer.override.compression.type": "lz4",
    "producer.override.max.request.size": str(RECORD_BYTES_MAX),
    "producer.override.buffer.memory": str(RECORD_BYTES_MAX),
    "topic.creation.default.max.message.bytes": str(RECORD_BYTES_MAX),
    "topic.creation.default.partitions": "1",
    "topic.naming.strategy": "EscapingTopicNamingStrategy",
}
_POSTGRES: Final = {
    "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
    "interval.handling.mode": "string",
    "include.unknown.datatypes": "true",
    "unknown.handling.mode": "string",
    # After compaction, no earlier event would have the value that a placeholder stands for.
    "post.processors": "reselector",
    "post.processors.reselector.type": "io.debezium.processors.reselect.ReselectColumnsPostProcessor",
    "status.update.interval.ms": "1000",
}
_INTO_POSTGRES: Final = {
    "timetz.handling.mode": "offset",
    "numeric.handling.mode": "literal",
    "array.handling.mode": "literal",
    "char.handling.mode": "literal",
    "json.handling.mode": "literal",
}
_INTO_OTHERS: Final = {"timetz.handling.mode": "string", "char.handling.mode": "trimmed"}
_MYSQL: Final = {
    "connector.class": "io.debezium.connector.mysql.MySqlConnector",
    "bigint.unsigned.handling.mode": "precise",
    "include.schema.changes": "false",
}
_SOURCE_OPTIONS: Final = {
    "host": "database.hostname",
    "dbname": "database.dbname",
    "ssl_mode": "database.ssl.mode",
    "ssl_ca": "database.ssl.truststore",
    "connect_timeout_ms": "connect.timeout.ms",
    **{name: f"database.{name}" for name in ("port", "user", "password")},
    **{name: f"database.{name}" for name in ("sslmode", "sslrootcert", "sslcert", "sslkey", "sslpassword")},
}
"""The setting for each option of an ``Address``."""
_JDBC_SINK: Final = {
    "connector.class": "io.debezium.connector.jdbc.JdbcSinkConnector",
    "insert.mode": "upsert",
    "primary.key.mode": "record_key",
    "delete.enabled": "true",
    "schema.evolution": "basic",
    "quote.identifiers": "true",
    **_KEYLESS,
}
_ICEBERG_SINK: Final = {
    "connector.class": "org.apache.iceberg.connect.IcebergSinkConnector",
    "transforms": "cdc",
    "transforms.cdc.type": "org.apache.iceberg.connect.transforms.DebeziumTransform",
    "iceberg.tables.dynamic-enabled": "true",
    "iceberg.tables.route-field": "_cdc.target",
    "iceberg.tables.cdc-field": "_cdc.op",
    "iceberg.tables.auto-create-enabled": "true",
    "iceberg.tables.evolve-schema-enabled": "true",
    "iceberg.control.commit.interval-ms": "10000",
}


def default_name(source: DatabaseUrl, target: DatabaseUrl | IcebergUrl) -> str:
    return re.sub(r"[^A-Za-z0-9_-]", "_", f"{source.name}-to-{target.name}")


def source_name(copy: str) -> str:
    return f"{copy}-source"


def sink_name(copy: str) -> str:
    return f"{copy}-sink"


def slot_name(copy: str) -> str:
    """Return the name of the slot and the publication. It has a hash unless it tells the copy's name by itself."""
    slot = f"ottla_{re.sub(r'[^a-z0-9]', '_', copy.lower())}"
    if re.fullmatch(r"[a-z0-9-]+", copy) and len(slot) <= _SLOT_LENGTH_MAX and not slot.endswith(_INSERTS):
        return slot
    suffix = f"__{crc32(copy.encode()):08x}"
    return slot[: _SLOT_LENGTH_MAX - len(suffix)] + suffix


def source_config(copy: str, source: DatabaseUrl, target: DatabaseUrl | IcebergUrl, patterns: Sequence[str]) -> Config:
    """Return the source for the tables that match a pattern, or for all. Raises ``ValueError``."""
    options = dict(source.address.options)
    config = {"name": source_name(copy), "topic.prefix": copy}
    if source.address.dialect == "mysql":
        config |= _MYSQL | {"database.include.list": _escaped(options.pop("database"))}
    else:
        slot = slot_name(copy)
        config |= _POSTGRES | {"slot.name": slot, "publication.name": slot}
    if unsupported := options.keys() - _SOURCE_OPTIONS.keys():
        raise ValueError(f"a source's URL takes only the parameters for TLS, not {min(unsupported)}")
    config |= {_SOURCE_OPTIONS[name]: value for name, value in options.items()}
    if patterns:
        config["table.include.list"] = ",".join(map(table_regex, patterns))
    if source.address.dialect == "postgres":
        has_same_types = isinstance(target, DatabaseUrl) and target.address.dialect == "postgres"
        config |= _INTO_POSTGRES if has_same_types else _INTO_OTHERS
    return config | _SOURCE | (_KEYLESS if isinstance(target, DatabaseUrl) else {})


def sink_config(copy: str, target: DatabaseUrl | IcebergUrl) -> Config:
    config = {"name": sink_name(copy), "topics.regex": f"{_escaped(copy)}[.].+[.].+", **_CONVERTERS}
    if isinstance(target, IcebergUrl):
        return config | _ICEBERG_SINK | target.settings
    credentials = {f"connection.{name}": value for name, value in target.credentials.items()}
    return config | _JDBC_SINK | {"connection.url": target.jdbc, **credentials}


def updated(planned: Config, stored: Config, *, replaces: bool) -> Config:
    """Return a connector's settings for another run of the command. What its arguments do not mention stays."""
    if replaces:
        return planned | {name: stored[name] for name in NAMING_SETTINGS if name in stored}
    return planned | stored | {name: value for name, value in planned.items() if name.startswith(_FROM_ARGUMENTS)}


def table_naming(source: DatabaseUrl, target: DatabaseUrl | IcebergUrl, tables: Sequence[Table]) -> Config:
    """Return the sink's setting for the names of its tables.

    A target without schemas gets the schema in each name, unless all tables are in one.
    """
    has_one_schema = len({schema for schema, _ in tables}) <= 1
    if isinstance(target, IcebergUrl):
        name = "{table}" if has_one_schema else "{db}_{table}"
        pattern = "{db}.{table}" if target.namespace is None else f"{target.namespace}.{name}"
        return {"transforms.cdc.cdc.target.pattern": pattern}
    if source.address.dialect == target.address.dialect == "postgres":
        return {"collection.name.format": "${source.schema}.${source.table}"}
    return {"collection.name.format": "${source.table}" if has_one_schema else "${source.schema}_${source.table}"}


def names_schemas(sink: Mapping[str, str]) -> bool:
    """Return True if a sink keeps apart the tables of different schemas."""
    naming = "".join(sink.get(name, "") for name in NAMING_SETTINGS)
    return "${source.schema}" in naming or "{db}" in naming


def only_schema(schema: str) -> Config:
    """Return the setting that keeps a later table of another schema from sharing a copy with one of this schema."""
    return {"schema.include.list": _escaped(schema)}


def table_regex(pattern: str) -> str:
    """Translate `TABLE` or `SCHEMA.TABLE`, with the wildcards `*` and `?`."""
    regex = "".join({"*": ".*", "?": "."}.get(character) or _escaped(character) for character in pattern)
    return regex if "." in pattern else rf"[^.]+\.{regex}"


def _escaped(text: str) -> str:
    """Unlike ``re.escape``, this also escapes the comma that separates patterns."""
    return re.sub(r"[^\w\s-]", lambda special: rf"\{special[0]}" if special[0].isascii() else special[0], text)
