"""The sink's settings, by Confluent's names."""

from collections.abc import Iterator
from typing import Final

from ottla.connect.api import ConfigError, Definition, Setting, Type, Values
from ottla.connect.connectors.objects.providers import S3, Provider, class_among
from ottla.connect.connectors.objects.settings import SHARED, format_of
from ottla.formats.java.datetimes.zones import zone_of
from ottla.settings.setting import group, ignored

PARTITIONERS: Final = (
    "DefaultPartitioner",
    "FieldPartitioner",
    "TimeBasedPartitioner",
    "DailyPartitioner",
    "HourlyPartitioner",
)
_MIB: Final = 1 << 20
_EXTRACTORS: Final = ("Wallclock", "Record", "RecordField")


def _check_tags(pairs: tuple[str, ...]) -> None:
    if not all(":" in pair for pair in pairs):
        raise ValueError("expected a list of key:value")


_ROTATION: Final = group(
    "Rotation",
    FLUSH_SIZE := Setting(
        "flush.size", Type.INT, "Records of a partition per rotation.", required=True, minimum=1, importance="HIGH"
    ),
    ROTATE_INTERVAL_MS := Setting(
        "rotate.interval.ms", Type.LONG, "Rotate when `timestamp.extractor`'s time has advanced this far.", -1
    ),
    ROTATE_SCHEDULE_INTERVAL_MS := Setting(
        "rotate.schedule.interval.ms", Type.LONG, "Rotate at multiples of this after midnight in `timezone`.", -1
    ),
    ROTATE_FILE_ON_PARTITION_CHANGE := Setting(
        "rotate.file.on.partition.change",
        Type.BOOLEAN,
        "With `rotate.interval.ms` and a time-based partitioner, also rotate when the directory changes.",
        True,
    ),
    PARTITIONER_MAX_OPEN_FILES := Setting(
        "partitioner.max.open.files", Type.INT, "Rotate before a partition has more open files; -1 is 10,000.", -1
    ),
    BUFFER_BYTES_MAX := Setting(
        "ottla.buffer.bytes.max",
        Type.LONG,
        "When a task has buffered this much, mostly in temporary files, its largest partition is rotated.",
        2048 * _MIB,
        minimum=1,
    ),
    SCHEMA_COMPATIBILITY := Setting(
        "schema.compatibility",
        Type.STRING,
        "NONE rotates at each schema change. The others first try to project the record to the current schema.",
        "NONE",
        choices=("NONE", "BACKWARD", "FORWARD", "FULL"),
    ),
    RETRY_BACKOFF_MS := Setting(
        "retry.backoff.ms", Type.LONG, "The backoff during an outage; exponential by default.", minimum=0
    ),
    ENABLE_CONDITIONAL_WRITES := Setting(
        "enable.conditional.writes",
        Type.BOOLEAN,
        "Whether journals are written with `If-Match`, which fences a task that has been replaced.",
        True,
    ),
    *ignored("max.files.scan.limit", "the journal names the objects"),
    *ignored("max.write.duration.ms, shutdown.timeout.ms", "sinks have no consumer group session to keep alive"),
)
_NAMES: Final = group(
    "Object names",
    PARTITIONER_CLASS := Setting(
        "partitioner.class",
        Type.CLASS,
        f"Chooses a record's directory: {', '.join(PARTITIONERS)}.",
        PARTITIONERS[0],
        validator=class_among(*PARTITIONERS),
    ),
    PARTITION_FIELD_NAME := Setting(
        "partition.field.name", Type.LIST, "The fields of FieldPartitioner; `a.b` is a nested field.", ()
    ),
    PARTITION_DURATION_MS := Setting(
        "partition.duration.ms", Type.LONG, "The time that a directory of TimeBasedPartitioner covers.", -1
    ),
    PATH_FORMAT := Setting(
        "path.format", Type.STRING, "TimeBasedPartitioner's Joda-Time pattern, such as `'day'=YYYY-MM-dd`.", ""
    ),
    LOCALE := Setting("locale", Type.STRING, "It must be English if `path.format` has names of months or days.", ""),
    TIMEZONE := Setting(
        "timezone", Type.STRING, "Of directories and schedules.", "UTC", validator=lambda name: zone_of(name or "UTC")
    ),
    TIMESTAMP_EXTRACTOR := Setting(
        "timestamp.extractor", Type.STRING, "Where a record's time comes from.", "Wallclock", choices=_EXTRACTORS
    ),
    TIMESTAMP_FIELD := Setting(
        "timestamp.field", Type.STRING, "The field for RecordField; `a.b` is a nested field.", "timestamp"
    ),
    FILENAME_OFFSET_ZERO_PAD_WIDTH := Setting(
        "filename.offset.zero.pad.width", Type.INT, "The digits of the offset.", 10, minimum=0, maximum=100
    ),
    *ignored("schema.generator.class", "it is for Hive tables"),
    Setting("hive.integration", Type.BOOLEAN, "Whether to create Hive tables.", False, choices=("false",)),
)
_CONTENT: Final = group(
    "Content",
    BEHAVIOR_ON_NULL_VALUES := Setting(
        "behavior.on.null.values",
        Type.STRING,
        "For a tombstone, `fail` applies the error policy, and `write` stores its key.",
        "fail",
        choices=("fail", "ignore", "write"),
    ),
    REPORT_NULL_VALUES_TO_DLQ := Setting(
        "report.null.values.to.dlq", Type.BOOLEAN, "Whether ignored tombstones go to the dead letter queue.", True
    ),
    STORE_KAFKA_KEYS := Setting(
        "store.kafka.keys", Type.BOOLEAN, "Whether each object has another one with its keys.", False
    ),
    KEYS_FORMAT_CLASS := Setting(
        "keys.format.class", Type.CLASS, "The format of keys.", "AvroFormat", validator=format_of
    ),
    STORE_KAFKA_HEADERS := Setting(
        "store.kafka.headers", Type.BOOLEAN, "Whether each object has another one with its headers.", False
    ),
    HEADERS_FORMAT_CLASS := Setting(
        "headers.format.class", Type.CLASS, "The format of headers.", "AvroFormat", validator=format_of
    ),
    JSON_DECIMAL_FORMAT := Setting(
        "json.decimal.format", Type.STRING, "How JSON has decimals.", "BASE64", choices=("BASE64", "NUMERIC")
    ),
    AVRO_CODEC := Setting(
        "avro.codec",
        Type.STRING,
        "The compression of Avro's blocks.",
        "null",
        choices=("null", "deflate", "snappy", "bzip2", "xz", "zstandard"),
    ),
    PARQUET_CODEC := Setting(
        "parquet.codec",
        Type.STRING,
        "The compression of Parquet's pages.",
        "snappy",
        choices=("none", "uncompressed", "snappy", "gzip", "brotli", "lz4", "zstd"),
    ),
    CONNECT_META_DATA := Setting(
        "connect.meta.data", Type.BOOLEAN, "Whether Avro schemas have Connect's `connect.*` properties.", True
    ),
    *ignored("enhanced.avro.schema.support", "enums and namespaces are always kept"),
    *ignored("allow.optional.map.keys", "such maps are always accepted"),
)
_ONLY_S3: Final = (
    S3_COMPRESSION_LEVEL := Setting(
        "s3.compression.level", Type.INT, "The level of gzip; -1 is 6.", -1, minimum=-1, maximum=9
    ),
    S3_OBJECT_TAGGING := Setting(
        "s3.object.tagging", Type.BOOLEAN, "Whether to tag with startOffset, endOffset and recordCount.", False
    ),
    S3_OBJECT_TAGGING_KEY_VALUE_PAIRS := Setting(
        "s3.object.tagging.key.value.pairs", Type.LIST, "Further tags, as `key:value`.", (), validator=_check_tags
    ),
    *ignored("s3.object.behavior.on.tagging.error", "tags are part of the upload"),
    S3_SCHEMA_PARTITION_AFFIX_TYPE := Setting(
        "s3.schema.partition.affix.type",
        Type.STRING,
        "Adds the directory `schema_name=NAME` before or after the partitioner's.",
        "NONE",
        choices=("NONE", "PREFIX", "SUFFIX"),
    ),
)


def sink_settings(provider: Provider) -> Definition:
    uploads = group(
        "Uploads",
        provider.part_size,
        provider.compression,
        *(_ONLY_S3 if provider is S3 else ()),
    )
    return Definition(*provider.settings, *group("Objects", *SHARED), *uploads, *_ROTATION, *_NAMES, *_CONTENT)


def sink_errors(config: Values) -> Iterator[ConfigError]:
    """Yield the errors that involve several settings."""
    if config[BEHAVIOR_ON_NULL_VALUES] == "write" and not config[STORE_KAFKA_KEYS]:
        yield ConfigError("behavior.on.null.values", "writing tombstones needs store.kafka.keys=true")
    if format_of(config[HEADERS_FORMAT_CLASS]) in ("ByteArrayFormat", "StringFormat", "CsvFormat"):
        yield ConfigError("headers.format.class", "headers need AvroFormat, JsonFormat or ParquetFormat")
