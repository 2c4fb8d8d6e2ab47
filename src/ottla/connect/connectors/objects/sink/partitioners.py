"""The names of objects: ``topics.dir/TOPIC/DIRECTORY/TOPIC+PARTITION+OFFSET``, as Confluent's connectors have them.

Text from records is percent-encoded where it could change the path. Hive, Spark and Athena decode that.
"""

import re
from collections.abc import Callable
from datetime import date, datetime, timedelta
from functools import lru_cache
from typing import Any, Final

from ottla.connect.api import ConfigError, SinkRecord, TopicPartition, Values
from ottla.connect.connectors.objects.settings import (
    DIRECTORY_DELIM,
    FILE_DELIM,
    TOMBSTONE_ENCODED_PARTITION,
    TOPICS_DIR,
    check_path,
    given,
)
from ottla.connect.connectors.objects.sink import settings
from ottla.connect.connectors.objects.sink.joda import joda_formatter
from ottla.formats.java.datetimes.zones import zone_of
from ottla.formats.types.connect_text import to_text
from ottla.formats.types.debezium import logical_type
from ottla.formats.types.model import DataType
from ottla.formats.types.temporal import EPOCH, epoch_milliseconds, timestamp_of

_HOUR_MS: Final = 3_600_000
_DAY_MS: Final = 24 * _HOUR_MS
_DAY_PATTERN: Final = "'year'=YYYY/'month'=MM/'day'=dd"
_FIXED: Final = {
    "DailyPartitioner": (_DAY_PATTERN, _DAY_MS),
    "HourlyPartitioner": (f"{_DAY_PATTERN}/'hour'=HH", _HOUR_MS),
}
_SEGMENT_BYTES_MAX: Final = 255
_DIRECTORY_BYTES_MAX: Final = 700
"""It leaves room for the file's name within the 1,024 bytes of a key."""


def escaped(text: str) -> str:
    """Return text as one segment of a path."""
    if text in (".", ".."):
        return text.replace(".", "%2E")
    return re.sub(r"[^ -~]|[%/\\]", _escaped_character, text)


def _escaped_character(match: re.Match[str]) -> str:
    if not match[0].isascii() and match[0].isprintable():
        return match[0]
    return "".join(f"%{byte:02X}" for byte in match[0].encode(errors="surrogatepass"))


class Partitioner:
    """Chooses directories and names. Its methods raise ``ValueError`` for a record that lacks what they need."""

    def __init__(self, config: Values) -> None:
        """Raises ``ConfigError``."""
        self._config = config
        self._zone = zone_of(config[settings.TIMEZONE] or "UTC")
        self._delimiter = config[DIRECTORY_DELIM]
        self._kind: str = config[settings.PARTITIONER_CLASS].rpartition(".")[2]
        self._affix = given(config, settings.S3_SCHEMA_PARTITION_AFFIX_TYPE, "NONE")
        self._joined = lru_cache(1024)(self._join)
        self.is_time_based = self._kind not in ("DefaultPartitioner", "FieldPartitioner")
        if self._kind == "FieldPartitioner" and not config[settings.PARTITION_FIELD_NAME]:
            raise ConfigError("partition.field.name", "FieldPartitioner needs at least one field")
        if self.is_time_based:
            pattern, self._duration_ms = self._time_settings()
            self._format_time = lru_cache(1024)(self._time_formatter(pattern))

    def timestamp(self, record: SinkRecord, now_ms: int) -> int:
        """Return the time of a record in milliseconds, as `timestamp.extractor` defines it."""
        extractor = self._config[settings.TIMESTAMP_EXTRACTOR]
        if extractor == "Wallclock":
            return now_ms
        if extractor == "RecordField":
            return self._field_time(record)
        if record.timestamp_ms is None:
            raise ValueError("the record has no timestamp")
        return record.timestamp_ms

    def directory(self, record: SinkRecord, timestamp_ms: int) -> str:
        """Return the whole directory of a record's object."""
        if record.value is None:
            return self._joined(record.topic, self._config[TOMBSTONE_ENCODED_PARTITION])
        if self.is_time_based:
            local_ms = timestamp_ms + 1000 * self._zone.offset_at(timestamp_ms)
            parts = [self._format_time(local_ms - local_ms % self._duration_ms)]
        elif self._kind == "FieldPartitioner":
            parts = [_field_directory(record, name) for name in self._config[settings.PARTITION_FIELD_NAME]]
        else:
            parts = [f"partition={record.partition}"]
        if self._affix != "NONE":
            name = escaped((record.value_schema and record.value_schema.name) or "null")
            parts.insert(0 if self._affix == "PREFIX" else len(parts), f"schema_name={name}")
        return self._joined(record.topic, *parts)

    def stem(self, directory: str, partition: TopicPartition, offset: int) -> str:
        """Return a name without its extension. It has the consumed topic, so routed topics cannot collide."""
        digits = str(offset).zfill(self._config[settings.FILENAME_OFFSET_ZERO_PAD_WIDTH])
        return directory + self._delimiter + str(self._config[FILE_DELIM]).join((*map(str, partition), digits))

    def next_rotation_ms(self, now_ms: int, interval_ms: int) -> int:
        """Return the next multiple of an interval after local midnight. The schedule starts over each day."""
        since_midnight = (now_ms + 1000 * self._zone.offset_at(now_ms)) % _DAY_MS
        due = (since_midnight // interval_ms + 1) * interval_ms
        return now_ms - since_midnight + (min(due, _DAY_MS) if interval_ms < _DAY_MS else due)

    def _join(self, topic: str, *parts: str) -> str:
        path = self._delimiter.join(filter(None, (self._config[TOPICS_DIR].strip("/ "), escaped(topic), *parts)))
        check_path(path)
        encoded = path.encode()
        if len(encoded) > _DIRECTORY_BYTES_MAX or max(map(len, encoded.split(b"/"))) > _SEGMENT_BYTES_MAX:
            raise ValueError(f"the directory {path[:100]}... is too long for the name of an object")
        return path

    def _time_settings(self) -> tuple[str, int]:
        if self._kind in _FIXED:
            pattern, duration_ms = _FIXED[self._kind]
            return pattern.replace("/", self._delimiter), duration_ms
        if self._config[settings.PARTITION_DURATION_MS] <= 0:
            raise ConfigError("partition.duration.ms", "TimeBasedPartitioner needs a positive duration")
        return self._config[settings.PATH_FORMAT], self._config[settings.PARTITION_DURATION_MS]

    def _time_formatter(self, pattern: str) -> Callable[[int], str]:
        def format_local(local_ms: int) -> str:
            return format_time(timestamp_of(local_ms).replace(tzinfo=self._zone.rules)).strip("/")

        try:
            format_time = joda_formatter(pattern, self._config[settings.LOCALE])
            if not format_local(0):
                raise ValueError("TimeBasedPartitioner needs a pattern")
            check_path(format_local(0))
        except ValueError as error:
            raise ConfigError("path.format", str(error)) from None
        return format_local

    def _field_time(self, record: SinkRecord) -> int:
        name = self._config[settings.TIMESTAMP_FIELD]
        value, schema = _field(record, name)
        if value is not None and schema is not None and (logical := logical_type(schema)):
            value = logical[1](value)
        if isinstance(value, str):
            value = datetime.fromisoformat(value)
        match value:
            case datetime():
                return epoch_milliseconds(value)
            case date():
                return self._zone.instant_of((value - EPOCH.date()) // timedelta(milliseconds=1))
            case int() | float() if not isinstance(value, bool):
                return epoch_milliseconds(timestamp_of(int(value)))
        raise ValueError(f"the field {name} is {to_text(value)[:100]}, which is not a time")


def _field(record: SinkRecord, path: str) -> tuple[Any, DataType | None]:
    value, schema = record.value, record.value_schema
    for name in [path] if isinstance(value, dict) and path in value else path.split("."):
        if not isinstance(value, dict) or name not in value:
            raise ValueError(f"the value has no field {path}")
        value, field = value[name], None if schema is None else schema.field(name)
        schema = None if field is None else field.type
    return value, schema


def _field_directory(record: SinkRecord, name: str) -> str:
    value, schema = _field(record, name)
    if isinstance(value, dict | list):
        raise ValueError(f"the field {name} is a container, which cannot name a directory")
    return f"{escaped(name)}={escaped(to_text(value, schema))}"
