"""The settings of Confluent's Elasticsearch sink and of Aiven's OpenSearch sink, which began as a fork of it."""

from collections.abc import Iterable
from typing import Final, Literal

from msgspec.structs import replace

from ottla.connect.connectors.changes.unchanged import PLACEHOLDER
from ottla.connect.connectors.http_sinks.transport import Transport
from ottla.runtime.http_client import parse_endpoint
from ottla.settings.definition import Definition
from ottla.settings.setting import Setting, Type, group, ignored, rejected

IdStrategy = Literal["record.key", "topic.partition.offset", "none"]

ELASTICSEARCH_TRANSPORT, OPENSEARCH_TRANSPORT = (
    Transport(
        tls_prefix=prefix,
        proxy_prefix="proxy.",
        connect_timeout="connection.timeout.ms",
        read_timeout="read.timeout.ms",
    )
    for prefix in ("elastic.https.", "connection.")
)
_ON_ERROR: Final = ("ignore", "warn", "fail", "report")


def topic_map(pairs: Iterable[str]) -> dict[str, str]:
    """Parse a list of ``TOPIC:NAME``. Raises ``ValueError``."""
    names = {}
    for pair in pairs:
        topic, _, name = map(str.strip, pair.partition(":"))
        if not topic or not name or topic in names:
            raise ValueError(f"{pair!r} is not valid: expected TOPIC:NAME, once for each topic")
        names[topic] = name
    return names


def _check_urls(urls: Iterable[str]) -> None:
    if not [parse_endpoint(url) for url in urls]:
        raise ValueError("at least one URL is needed")


_CONNECTION: Final = group(
    "Connection",
    CONNECTION_URL := Setting(
        "connection.url",
        Type.LIST,
        "The URLs of the nodes. After a failure the next one is used.",
        default=(),
        required=True,
        validator=_check_urls,
        importance="HIGH",
    ),
    CONNECTION_USERNAME := Setting("connection.username", Type.STRING, "The user for basic authentication."),
    CONNECTION_PASSWORD := Setting("connection.password", Type.PASSWORD, "That user's password."),
    CONNECTION_COMPRESSION := Setting(
        "connection.compression", Type.BOOLEAN, "Whether to compress requests with gzip.", False
    ),
    BATCH_SIZE := Setting("batch.size", Type.INT, "The most records in a bulk request.", 2000, minimum=1),
    BULK_SIZE_BYTES := Setting(
        "bulk.size.bytes", Type.LONG, "The most bytes in one; -1 is no limit.", 5 << 20, minimum=-1
    ),
    MAX_RETRIES := Setting(
        "max.retries", Type.INT, "Retries of a request before the task fails and restarts.", 5, minimum=0
    ),
    RETRY_BACKOFF_MS := Setting(
        "retry.backoff.ms", Type.LONG, "The first backoff, which doubles with each retry.", 100, minimum=0
    ),
    *ignored(
        "max.in.flight.requests, max.buffered.records, linger.ms, flush.timeout.ms, flush.synchronously",
        "a task sends one request at a time and buffers nothing",
    ),
)
_DOCUMENTS: Final = group(
    "Documents",
    KEY_IGNORE := Setting(
        "key.ignore",
        Type.BOOLEAN,
        "Whether a document's id is `TOPIC+PARTITION+OFFSET` instead of the record's key.",
        default=False,
        importance="HIGH",
    ),
    TOPIC_KEY_IGNORE := Setting("topic.key.ignore", Type.LIST, "Topics for which `key.ignore` is true.", ()),
    SCHEMA_IGNORE := Setting("schema.ignore", Type.BOOLEAN, "Whether to leave mappings to the server.", False),
    TOPIC_SCHEMA_IGNORE := Setting("topic.schema.ignore", Type.LIST, "Topics for which `schema.ignore` is true.", ()),
    COMPACT_MAP_ENTRIES := Setting(
        "compact.map.entries",
        Type.BOOLEAN,
        "Whether a map with string keys is an object instead of an array of `key` and `value`.",
        default=True,
    ),
    WRITE_METHOD := Setting(
        "write.method",
        Type.STRING,
        "`insert` replaces a document; `upsert` merges the record's fields into it.",
        default="insert",
        choices=("insert", "upsert"),
        aliases=("index.write.method",),
    ),
    EXTERNAL_VERSION_HEADER := Setting(
        "external.version.header", Type.STRING, "A header with the version, instead of the offset.", ""
    ),
    TOPIC_INDEX_MAP := Setting("topic.index.map", Type.LIST, "Index names, as `TOPIC:INDEX`.", (), validator=topic_map),
    *ignored("type.name", "mapping types were removed in Elasticsearch 7"),
    *ignored("auto.create.indices.at.start", "an index is created with its first record"),
    PLACEHOLDER,
)


_ERRORS: Final = group(
    "Errors",
    BEHAVIOR_ON_NULL_VALUES := Setting(
        "behavior.on.null.values",
        Type.STRING,
        "What a tombstone does. With `fail` it is a bad record.",
        default="fail",
        choices=("ignore", "delete", "fail"),
    ),
    BEHAVIOR_ON_MALFORMED_DOCUMENTS := Setting(
        "behavior.on.malformed.documents",
        Type.STRING,
        "For a document that the server rejects. With `fail` or `report`, `errors.tolerance` decides.",
        default="fail",
        choices=_ON_ERROR,
    ),
    BEHAVIOR_ON_VERSION_CONFLICT := Setting(
        "behavior.on.version.conflict",
        Type.STRING,
        "For a document that already has this or a later version, as after a restart.",
        default="ignore",
        choices=_ON_ERROR,
    ),
    DROP_INVALID_MESSAGE := Setting(
        "drop.invalid.message", Type.BOOLEAN, "Whether to skip records that cannot be converted.", False
    ),
    *ignored("log.sensitive.data", "errors.log.include.messages decides whether records are logged"),
)


ELASTICSEARCH: Final = Definition(
    *_CONNECTION,
    *_DOCUMENTS,
    *_ERRORS,
    *group(
        "Ids and destinations",
        USE_AUTOGENERATED_IDS := Setting(
            "use.autogenerated.ids", Type.BOOLEAN, "Whether the server chooses the ids of inserts.", False
        ),
        DATA_STREAM_TYPE := Setting(
            "data.stream.type", Type.STRING, "Write to the data stream `TYPE-DATASET-NAMESPACE`.", "none"
        ),
        DATA_STREAM_DATASET := Setting("data.stream.dataset", Type.STRING, "The second part of that name.", ""),
        DATA_STREAM_NAMESPACE := Setting("data.stream.namespace", Type.STRING, "The third part.", "${topic}"),
        DATA_STREAM_TIMESTAMP_FIELDS := Setting(
            "data.stream.timestamp.field",
            Type.LIST,
            "The first of these fields that a record has becomes `@timestamp`. By default the record's timestamp does.",
            default=(),
        ),
        EXTERNAL_RESOURCE_USAGE := Setting(
            "external.resource.usage",
            Type.STRING,
            "The kind of existing resource to write to. Nothing is created then.",
            default="DISABLED",
            choices=("DISABLED", "INDEX", "DATASTREAM", "ALIAS_INDEX", "ALIAS_DATASTREAM"),
        ),
        TOPIC_TO_EXTERNAL_RESOURCE_MAPPING := Setting(
            "topic.to.external.resource.mapping", Type.LIST, "Those, as `TOPIC:NAME`.", (), validator=topic_map
        ),
        *ignored("max.external.resource.mappings", "there is no limit"),
    ),
    *ELASTICSEARCH_TRANSPORT.settings(),
    *group(
        "Network",
        *ignored("elastic.security.protocol", "the scheme of connection.url decides"),
        *rejected("kerberos.user.principal, kerberos.keytab.path", "use basic authentication or a client certificate"),
    ),
)
OPENSEARCH: Final = Definition(
    *_CONNECTION,
    *_DOCUMENTS,
    replace(_ERRORS[0], default="ignore"),
    *_ERRORS[1:],
    *group(
        "Ids and destinations",
        KEY_IGNORE_ID_STRATEGY := Setting[IdStrategy](
            "key.ignore.id.strategy",
            Type.STRING,
            "The id of a document with `key.ignore`. With `none` the server chooses it.",
            default="topic.partition.offset",
            choices=("none", "record.key", "topic.partition.offset"),
        ),
        DATA_STREAM_ENABLED := Setting("data.stream.enabled", Type.BOOLEAN, "Whether to write to data streams.", False),
        DATA_STREAM_PREFIX := Setting(
            "data.stream.prefix", Type.STRING, "Names them `PREFIX-TOPIC` instead of `TOPIC`.", ""
        ),
        DATA_STREAM_TIMESTAMP_FIELD := Setting(
            "data.stream.timestamp.field",
            Type.STRING,
            "Their timestamp field. A document that lacks it gets the record's timestamp.",
            default="@timestamp",
        ),
        DATA_STREAMS_EXISTING_INDEX_TEMPLATE_NAME := Setting(
            "data.streams.existing.index.template.name",
            Type.STRING,
            "Their index template, which is created if it is missing. By default each has its own.",
            default="",
        ),
    ),
    *OPENSEARCH_TRANSPORT.settings(),
    *group(
        "Network",
        *rejected(
            "aws.access_key_id, aws.secret_access_key, aws.region", "use basic authentication or a signing proxy"
        ),
    ),
)
