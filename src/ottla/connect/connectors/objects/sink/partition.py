"""The writer of one partition: it encodes records, decides on rotations, and uploads in the order of offsets."""

import math
import time
from collections import deque
from collections.abc import Mapping
from functools import lru_cache
from typing import Any, Final

from msgspec import Struct
from msgspec.structs import replace

from ottla.connect.api import DataType, SinkRecord, TopicPartition, Values
from ottla.connect.connectors.objects.headers import HEADERS_SCHEMA, stored_headers
from ottla.connect.connectors.objects.providers import Provider
from ottla.connect.connectors.objects.settings import FORMAT_CLASS, given
from ottla.connect.connectors.objects.sink import settings
from ottla.connect.connectors.objects.sink.buffers import Buffer, Extent, OpenFile, OpenObject, Spool
from ottla.connect.connectors.objects.sink.encoders import Encoder, Format
from ottla.connect.connectors.objects.sink.journal import Entry, Journal, consumed_timestamp
from ottla.connect.connectors.objects.sink.partitioners import Partitioner
from ottla.connect.connectors.objects.sink.projection import projection
from ottla.runtime.buckets.bucket import Bucket

_OPEN_OBJECTS_MAX: Final = 10_000
_OPTIONAL_STRING: Final = DataType("string", optional=True)
_projection: Final = lru_cache(1000)(projection)


class Layout:
    """How all partitions of a task are written."""

    def __init__(self, config: Values, provider: Provider) -> None:
        self.config = config
        self.partitioner = Partitioner(config)
        self.values = Format(config, provider, FORMAT_CLASS)
        self.keys = Format(config, provider, settings.KEYS_FORMAT_CLASS) if config[settings.STORE_KAFKA_KEYS] else None
        self.headers = (
            Format(config, provider, settings.HEADERS_FORMAT_CLASS) if config[settings.STORE_KAFKA_HEADERS] else None
        )

    def tags(self, entry: Entry, records: int) -> dict[str, str]:
        if not given(self.config, settings.S3_OBJECT_TAGGING, False):
            return {}
        tags = {"startOffset": entry.ranges[0], "endOffset": entry.ranges[-1] - 1, "recordCount": records}
        pairs = self.config[settings.S3_OBJECT_TAGGING_KEY_VALUE_PAIRS]
        return {name: str(number) for name, number in tags.items()} | dict(pair.split(":", 1) for pair in pairs)


class Encoded(Struct, frozen=True):
    """A record that is known to be writable."""

    record: SinkRecord
    directory: str
    timestamp_ms: int
    files: list[tuple[str, Encoder]]
    """The extension and the encoder of each of its files."""
    data: list[bytes]


class _Upload(Struct, frozen=True):
    entry: Entry
    extents: Mapping[str, Extent]
    tags: Mapping[str, str]


class PartitionWriter:
    """Only ``upload`` sends requests. It may be repeated after an error, and may run in another thread."""

    def __init__(self, partition: TopicPartition, layout: Layout, journal: Journal) -> None:
        self.journal = journal
        self.buffer: Buffer | None = None
        self.uploads: deque[_Upload] = deque()
        self._partition, self._layout, self._config = partition, layout, layout.config
        self._unjournaled: list[Entry] = []
        self._value_schema: DataType | None = None
        self._null_key_schema: DataType | None = _OPTIONAL_STRING

    def encode(self, record: SinkRecord, now_ms: int) -> Encoded:
        """Encode a record without buffering it. Raises what the encoders raise for one that cannot be written."""
        layout, timestamp_ms = self._layout, now_ms
        if record.value is not None and (
            layout.partitioner.is_time_based or self._config[settings.ROTATE_INTERVAL_MS] > 0
        ):
            timestamp_ms = layout.partitioner.timestamp(record, now_ms)
        elif self._config[settings.TIMESTAMP_EXTRACTOR] != "Wallclock":
            timestamp_ms = self.buffer.timestamp_ms if self.buffer else record.timestamp_ms or now_ms
        encoded = Encoded(record, layout.partitioner.directory(record, timestamp_ms), timestamp_ms, [], [])

        def add(infix: str, form: Format, value: Any, schema: DataType | None) -> None:
            encoder = form.encoder(schema)
            encoded.data.append(encoder.encode(value))
            encoded.files.append((infix + form.extension, encoder))

        if layout.headers is not None:
            add(".headers", layout.headers, stored_headers(record.headers), HEADERS_SCHEMA)
        if layout.keys is not None:
            add(".keys", layout.keys, record.key, self._schema_of_key(layout.keys, record))
        if record.value is not None:
            value, schema = self._projected(record.value, layout.values.schema_of(record.value, record.value_schema))
            add("", layout.values, value, schema)
            self._value_schema = schema
        return encoded

    def append(self, encoded: Encoded, outbox: Spool, now_ms: int) -> None:
        if self.buffer is not None and self._needs_rotation(self.buffer, encoded, now_ms):
            self.rotate(outbox)
        record, directory = encoded.record, encoded.directory
        buffer = self.buffer = self.buffer or Buffer(record.offset, encoded.timestamp_ms, self._due_ms(now_ms))
        if directory not in buffer.objects:
            files = [OpenFile(extension, encoder, buffer.spool) for extension, encoder in encoded.files]
            buffer.objects[directory] = OpenObject(files, consumed_timestamp(record))
        buffer.append(directory, record.offset, encoded.data)
        if buffer.records >= self._config[settings.FLUSH_SIZE]:
            self.rotate(outbox)

    def rotate(self, outbox: Spool) -> None:
        """Assemble the open objects in ``outbox``, and queue them for their upload."""
        if self.buffer is None:
            return
        if self.buffer.size > self.buffer.unspilled_size:
            outbox.spill()
        for directory, open_object in self.buffer.objects.items():
            stem = self._layout.partitioner.stem(directory, self._partition, open_object.ranges[0])
            assembled = {stem + file.extension: file.assemble(outbox) for file in open_object.files}
            *companions, name = assembled
            entry = Entry(
                name=name,
                size=assembled[name][0].size,
                crc32=assembled[name][1],
                companions=tuple(companions),
                ranges=tuple(open_object.ranges),
                timestamp_ms=open_object.timestamp_ms,
            )
            extents = {name: extent for name, (extent, _) in assembled.items()}
            self._unjournaled.append(entry)
            self.uploads.append(_Upload(entry, extents, self._layout.tags(entry, open_object.records)))
        self.discard()

    def upload(self, bucket: Bucket, outbox: Spool, deadline: float) -> None:
        """Write the journal, then upload rotated objects until ``time.monotonic`` reaches the deadline."""
        self.journal.write(self._unjournaled)
        self._unjournaled = []
        while self.uploads and time.monotonic() < deadline:
            for name, extent in self.uploads[0].extents.items():
                bucket.put(name, outbox.chunks(extent), extent.size, self.uploads[0].tags)
            self.uploads.popleft()

    def discard(self) -> None:
        if self.buffer is not None:
            self.buffer.spool.close()
            self.buffer = None

    def _schema_of_key(self, form: Format, record: SinkRecord) -> DataType | None:
        """A null key is written like the keys before it, so that it causes no rotation, unless those are rows."""
        if record.key is None:
            return self._null_key_schema
        schema = form.schema_of(record.key, record.key_schema)
        if schema is None or schema.kind != "struct":
            self._null_key_schema = schema = schema and replace(schema, optional=True)
        return schema

    def _projected(self, value: Any, schema: DataType | None) -> tuple[Any, DataType | None]:
        current, compatibility = self._value_schema, self._config[settings.SCHEMA_COMPATIBILITY]
        if compatibility == "NONE" or schema is None or current is None or schema == current:
            return value, schema
        project = _projection(schema, current, drops_fields=compatibility == "FORWARD")
        return (value, schema) if project is None else (project(value), current)

    def _needs_rotation(self, buffer: Buffer, encoded: Encoded, now_ms: int) -> bool:
        config, open_object = self._config, buffer.objects.get(encoded.directory)
        interval_ms = config[settings.ROTATE_INTERVAL_MS]
        if now_ms >= buffer.due_ms or 0 < interval_ms <= encoded.timestamp_ms - buffer.timestamp_ms:
            return True
        if open_object is not None:
            return [(file.extension, file.encoder) for file in open_object.files] != encoded.files
        if (
            interval_ms > 0
            and self._layout.partitioner.is_time_based
            and config[settings.ROTATE_FILE_ON_PARTITION_CHANGE]
        ):
            return True
        open_max = config[settings.PARTITIONER_MAX_OPEN_FILES]
        return len(buffer.objects) >= (open_max if open_max > 0 else _OPEN_OBJECTS_MAX)

    def _due_ms(self, now_ms: int) -> float:
        config, due_ms = self._config, math.inf
        if config[settings.ROTATE_SCHEDULE_INTERVAL_MS] > 0:
            due_ms = self._layout.partitioner.next_rotation_ms(now_ms, config[settings.ROTATE_SCHEDULE_INTERVAL_MS])
        if config[settings.ROTATE_INTERVAL_MS] > 0 and config[settings.TIMESTAMP_EXTRACTOR] == "Wallclock":
            due_ms = min(due_ms, now_ms + config[settings.ROTATE_INTERVAL_MS])
        return due_ms
