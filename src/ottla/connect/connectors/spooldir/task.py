"""Reads the files of a directory, each record exactly once.

The offset that is committed with a file's last records has an ``outcome``. Only then is the file moved or deleted, by
this task or by the next one after a crash. After that its offset is deleted, so that the name can be used again.
"""

import os
import time
from collections import deque
from collections.abc import Callable, Sequence
from pathlib import PurePath
from typing import Final

from ottla.connect.api import (
    BadRecordError,
    Header,
    SourceContext,
    SourceOffset,
    SourcePartition,
    SourceRecord,
    SourceTask,
)
from ottla.connect.connectors.spooldir import settings
from ottla.connect.connectors.spooldir.directory import SpoolDirectory, version_of
from ottla.connect.connectors.spooldir.parsers import Entry, Parser
from ottla.connect.connectors.spooldir.reading import Reading
from ottla.connect.connectors.spooldir.settings import CALLER
from ottla.connect.connectors.spooldir.structs import Content
from ottla.formats.csv.encodings import TextDecoder
from ottla.formats.types.model import DataType
from ottla.formats.types.temporal import epoch_milliseconds, timestamp_of
from ottla.runtime.logging import get_logger
from ottla.settings.definition import Values

log = get_logger(__name__)

_BATCH_CHARACTERS: Final = 1 << 20
_POLL_SECONDS: Final = 1.0
_STRING: Final = DataType("string")
_LONG: Final = DataType("int64")


class SpoolDirSource(SourceTask):
    """Reads one file after the other."""

    def __init__(self, config: Values, context: SourceContext, parser_of: Callable[[str], Parser]) -> None:
        self._config = config
        self._context = context
        self._parser_of = parser_of
        self._directory = SpoolDirectory(config, context)
        self._cleans_up = config[settings.CLEANUP_POLICY] != "NONE" and not context.dry_run
        self._offsets: dict[str, SourceOffset] = {
            name: offset
            for partition, offset in context.offsets()
            if (name := partition.get("fileName")) and context.owns(name)
        }
        self._recovered = False
        self._queue: deque[str] = deque()
        self._next_listing = 0.0
        self._unreadable: dict[str, str] = {}
        self._reading: Reading | None = None
        self._headers: tuple[Header, ...] = ()
        self._halted: BadRecordError | None = None

    def poll(self) -> list[SourceRecord]:
        if self._halted is not None:
            raise self._halted
        reading = self._reading = self._reading or self._open_next()
        if reading is None:
            return []
        records: list[SourceRecord] = []
        offset = reading.offset
        try:
            outcome = self._read(reading, records)
        except BadRecordError as error:
            # The records before the error are committed first.
            outcome, self._halted = (None, error) if self._config[settings.HALT_ON_ERROR] else ("failed", None)
            log.error("cannot read the file to its end", connector=self._context.name, reason=str(error))
        if outcome is not None:
            self._advance(
                reading.name, reading.position() | {"outcome": outcome, "version": version_of(reading.status)}
            )
            self._context.commit_transaction()
            self.close()
            if outcome == "failed":
                self._context.dropped("files that were not read to their end")
        elif reading.offset > offset:
            self._advance(reading.name, reading.position())
        return records

    def committed(self, offsets: Sequence[tuple[SourcePartition, SourceOffset]]) -> None:
        for partition, offset in offsets:
            if self._clean_up(partition["fileName"], offset):
                self._advance(partition["fileName"], None)

    def close(self) -> None:
        reading, self._reading = self._reading, None
        if reading is not None:
            reading.close()

    def _read(self, reading: Reading, records: list[SourceRecord]) -> str | None:
        """Add a batch to ``records``, and return the outcome if the file has ended. Raises ``BadRecordError``."""
        size, deadline = 0, time.monotonic() + _POLL_SECONDS
        while (
            len(records) < self._config[settings.BATCH_SIZE]
            and size < _BATCH_CHARACTERS
            and time.monotonic() < deadline
        ):
            try:
                entry = next(reading.entries, None)
            except ValueError as error:
                self._report(reading, error, None, {"last.line.read": reading.line})
                return "failed"
            if entry is None:
                return "finished"
            if entry.offset > reading.offset:
                if isinstance(entry.content, ValueError):
                    self._report(reading, entry.content, entry.text.encode(errors="replace"), {"line": entry.line})
                else:
                    records.append(self._record(reading, entry, entry.content))
                reading.offset = entry.offset
                size += len(entry.text)
        return None

    def _report(self, reading: Reading, error: ValueError, data: bytes | None, position: dict[str, int]) -> None:
        self._context.report(error, data, {"file": self._directory.path / reading.name, **position})

    def _record(self, reading: Reading, entry: Entry, content: Content) -> SourceRecord:
        timestamp_ms = None
        if self._config[settings.TIMESTAMP_MODE] == "FILE_TIME":
            timestamp_ms = reading.status.st_mtime_ns // 1_000_000
        elif self._config[settings.TIMESTAMP_MODE] == "FIELD":
            timestamp_ms = epoch_milliseconds(content.value[self._config[settings.TIMESTAMP_FIELD]])
        return SourceRecord(
            topic=self._config[settings.TOPIC],
            value=content.value,
            value_schema=content.value_schema,
            key=content.key,
            key_schema=content.key_schema,
            headers=self._headers and (*self._headers, Header("file.offset", entry.offset, _LONG)),
            timestamp_ms=timestamp_ms,
        )

    def _open_next(self) -> Reading | None:
        if not self._queue and time.monotonic() >= self._next_listing:
            self._next_listing = time.monotonic() + self._config[settings.EMPTY_POLL_WAIT_MS] / 1000
            if not os.access(self._directory.path, os.R_OK | os.X_OK) or not self._directory.path.is_dir():
                self._context.waiting(f"{self._directory.path} is not a readable directory", kind="stalled")
                return None
            self._list()
        reading = None
        while self._queue and reading is None:
            name = self._queue.popleft()
            try:
                reading = self._open(name)
                self._unreadable.pop(name, None)
            except FileNotFoundError:
                continue
            except PermissionError as error:
                self._unreadable[name] = f"cannot open {name!r}: {error}"
            self._context.waiting(next(iter(self._unreadable.values()), None))
        return reading

    def _list(self) -> None:
        if not self._recovered and self._cleans_up:
            for name, offset in list(self._offsets.items()):
                # If the file has changed, it is a new one: the task before may have moved the old one.
                if "outcome" in offset:
                    self._clean_up(name, offset)
                    self._advance(name, None)
        self._recovered = True
        self._queue.extend(
            file.name
            for file in self._directory.ready_files()
            if self._offsets.get(file.name, {}).get("version") != version_of(file.status)
        )
        self._unreadable = {name: reason for name, reason in self._unreadable.items() if name in self._queue}
        self._context.waiting(next(iter(self._unreadable.values()), None))

    def _open(self, name: str) -> Reading:
        if name != name.encode(errors="replace").decode():
            raise PermissionError("an offset can only have a name that is valid UTF-8")
        path = self._directory.path / name
        decoder, parser = TextDecoder(name, self._config[settings.FILE_CHARSET], CALLER), self._parser_of(name)
        reading = self._reading = Reading(name, self._context.directories.open(path, os.O_RDONLY), decoder, parser)
        stored = self._offsets.get(name)
        # A Java worker's offset has no checksum, and outlives its file.
        if stored is not None and ("checksum" in stored or self._directory.is_marked(name)):
            reading.resume(stored)
        if self._config[settings.METADATA_LOCATION] == "HEADERS":
            self._headers = _headers(path, name, reading.status)
        return reading

    def _clean_up(self, name: str, offset: SourceOffset) -> bool:
        """Return True if a committed offset is the last of its file, and the file is now gone."""
        if not self._cleans_up or "outcome" not in offset or offset != self._offsets.get(name):
            return False
        return self._directory.clean_up(name, offset["version"], failed=offset["outcome"] == "failed")

    def _advance(self, name: str, offset: SourceOffset | None) -> None:
        if offset is None:
            del self._offsets[name]
        else:
            self._offsets[name] = offset
        self._context.advance({"fileName": name}, offset)


def _headers(path: PurePath, name: str, status: os.stat_result) -> tuple[Header, ...]:
    return (
        Header("file.name", path.name, _STRING),
        Header("file.name.without.extension", path.stem, _STRING),
        Header("file.path", str(path), _STRING),
        Header("file.parent.dir.name", path.parent.name, _STRING),
        Header("file.relative.path", name, _STRING),
        Header("file.length", status.st_size, _LONG),
        Header("file.last.modified", timestamp_of(status.st_mtime_ns // 1_000_000), DataType("timestamp")),
    )
