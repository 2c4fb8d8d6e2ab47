"""Finds the objects that a task has yet to read, and says where their records go. A scan has bounded memory."""

import re
from collections.abc import Iterator, Mapping
from heapq import nsmallest
from itertools import groupby, islice
from typing import Any, Final, NamedTuple

from msgspec import Struct

from ottla.connect.api import SourceContext, SourceOffset, SourcePartition, Values
from ottla.connect.connectors.objects import settings
from ottla.connect.connectors.objects.settings import STATE_DIRECTORY, format_of
from ottla.connect.connectors.objects.source.settings import (
    FILE_DISCOVERY_STARTING_TIMESTAMP,
    MODE,
    TOPIC_REGEX_LIST,
    topic_patterns,
)
from ottla.runtime.buckets.bucket import Bucket, StoredObject

SCAN_OBJECTS_MAX: Final = 10_000
_EXTENSIONS: Final = {
    ".avro": "AvroFormat",
    ".parquet": "ParquetFormat",
    ".json": "JsonFormat",
    ".csv": "CsvFormat",
    ".txt": "StringFormat",
}


class Work(Struct, frozen=True, kw_only=True):
    """The objects that make up some records."""

    files: Mapping[str, tuple[StoredObject, str]]
    """The object and the format for `value`, `keys` and `headers`. Not all of these need to exist."""
    topics: tuple[str, ...]
    partition: int | None = None
    source_partition: SourcePartition
    identity: SourceOffset
    """The fields of a source offset that name these objects."""


class _BackupFile(NamedTuple):
    """The parts of a name that the sink has given, in the order of reading."""

    offset: int
    directory: str
    topic: str
    partition: int
    role: str
    extension: str
    stored: StoredObject


class Listing:
    """Scans the bucket. A source offset is a work's ``identity``, the ``items`` that were read, and ``done``."""

    def __init__(self, config: Values, context: SourceContext, bucket: Bucket) -> None:
        self._config, self._context, self._bucket = config, context, bucket
        self._directory: str = config[settings.TOPICS_DIR].strip("/ ")
        self._format = format_of(config[settings.FORMAT_CLASS])
        self._patterns = topic_patterns(config[TOPIC_REGEX_LIST])
        self._offsets = {_key(partition): offset for partition, offset in context.offsets()}
        directory, file = re.escape(config[settings.DIRECTORY_DELIM]), re.escape(config[settings.FILE_DELIM])
        self._backup_name = re.compile(
            rf"(.*{directory})([\w.-]+){file}(\d{{1,9}}){file}(\d+)(?:\.(keys|headers))?(\.[^/]+)", re.ASCII
        )

    @property
    def has_offsets(self) -> bool:
        """True if the connector has read anything."""
        return bool(self._offsets)

    def scan(self) -> list[Work]:
        """Return the next unfinished work, in the order in which to read it."""
        if self._config[MODE] == "GENERIC":
            return nsmallest(SCAN_OBJECTS_MAX, self._generic(), key=lambda work: work.source_partition["object"])
        return list(self._backups())

    def items_read(self, work: Work) -> int:
        """Return how many items of a work have been read."""
        offset = self._offsets.get(_key(work.source_partition), {})
        return int(offset["items"]) if work.identity.items() <= offset.items() else 0

    def advance(self, work: Work, items: int, *, done: bool) -> None:
        offset = self._offsets[_key(work.source_partition)] = {**work.identity, "items": items, "done": done}
        self._context.advance(work.source_partition, offset)

    def _objects(self) -> Iterator[StoredObject]:
        journals, since_ms = f"/{STATE_DIRECTORY}/", self._config[FILE_DISCOVERY_STARTING_TIMESTAMP]
        directory = self._directory if self._config[settings.DIRECTORY_DELIM] == "/" else ""
        for stored in self._bucket.list(directory):
            is_wanted = stored.size and stored.modified_ms >= since_ms and stored.name.startswith(self._directory)
            if is_wanted and journals not in f"/{stored.name}":
                yield stored

    def _generic(self) -> Iterator[Work]:
        for stored in self._objects():
            partition, identity = {"object": stored.name}, {"etag": stored.etag}
            offset = self._offsets.get(_key(partition), {})
            if not self._context.owns(stored.name) or (offset.get("done") and offset.get("etag") == stored.etag):
                continue
            if topics := dict.fromkeys(topic for topic, pattern in self._patterns if pattern.fullmatch(stored.name)):
                files = {"value": (stored, self._format)}
                yield Work(files=files, topics=tuple(topics), source_partition=partition, identity=identity)

    def _backups(self) -> Iterator[Work]:
        # A listing is no snapshot: it may have an object but miss an earlier one, if both were uploaded meanwhile. The
        # sink uploads in order, so a second listing is complete up to the last object of the first.
        ends: dict[tuple[str, int], int] = {}
        for file in self._backup_files():
            if file.role == "value" or self._has_tombstones(file):
                ends[file.topic, file.partition] = max(file.offset, ends.get((file.topic, file.partition), 0))
        if not ends:
            return
        complete = (file for file in self._backup_files() if file.offset <= ends.get((file.topic, file.partition), -1))
        first = nsmallest(SCAN_OBJECTS_MAX, complete, key=lambda file: file[:-1])
        groups = [list(files) for _, files in groupby(first, key=lambda file: file[:4])]
        for files in islice(groups, len(groups) - (len(first) == SCAN_OBJECTS_MAX)):  # The last one may be cut.
            formats = {file.role: (file.stored, self._format_of(file)) for file in files}
            if "value" in formats or any(map(self._has_tombstones, files)):
                offset, directory, topic, partition = files[0][:4]
                yield Work(
                    files=formats,
                    topics=(topic,),
                    partition=partition,
                    source_partition={"topic": topic, "partition": partition},
                    identity={"offset": offset, "directory": directory},
                )

    def _backup_files(self) -> Iterator[_BackupFile]:
        """Yield the unfinished files of this task's partitions."""
        for stored in self._objects():
            if match := self._backup_name.fullmatch(stored.name):
                directory, topic, partition, first, role, extension = match.groups()
                file = _BackupFile(int(first), directory, topic, int(partition), role or "value", extension, stored)
                offset = self._offsets.get(_key({"topic": topic, "partition": file.partition}))
                is_new = not offset or (*file[:2], False) >= (offset["offset"], offset["directory"], offset["done"])
                if is_new and self._context.owns(topic, file.partition):
                    yield file

    def _has_tombstones(self, file: _BackupFile) -> bool:
        """Any other keys without values are those of an upload in progress."""
        delimiter = self._config[settings.DIRECTORY_DELIM]
        return file.role == "keys" and file.directory.endswith(
            f"{delimiter}{self._config[settings.TOMBSTONE_ENCODED_PARTITION]}{delimiter}"
        )

    def _format_of(self, file: _BackupFile) -> str:
        if file.role == "value":
            return self._format
        return _EXTENSIONS.get("." + file.extension.removesuffix(".gz").rpartition(".")[2], "ByteArrayFormat")


def _key(partition: SourcePartition) -> tuple[tuple[str, Any], ...]:
    return tuple(sorted(partition.items()))
