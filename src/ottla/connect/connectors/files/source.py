"""Lines of a file as records, from where the last run ended. A line without its newline is waited for.

A file that was replaced or truncated, as log rotation does it, is read from its beginning. To recognize that after a
restart too, an offset has a fingerprint beside Kafka Connect's ``position``: a checksum of the file's first bytes and
of those before the position. Inode numbers would not do: they are reused, and change when a volume is copied.
"""

import os
import stat
from pathlib import Path
from typing import ClassVar, Final
from zlib import crc32

from ottla.connect.api import Remote, SourceConnector, SourceContext, SourceRecord, SourceTask
from ottla.formats.types.model import DataType
from ottla.runtime.logging import get_logger
from ottla.settings.definition import Definition, Values
from ottla.settings.setting import Setting, Type, group

log = get_logger(__name__)

SETTINGS: Final = Definition(
    *group(
        "File",
        FILE := Setting("file", Type.STRING, "The file to read.", required=True, importance="HIGH"),
        TOPIC := Setting("topic", Type.STRING, "The topic to write to.", required=True, importance="HIGH"),
        BATCH_SIZE := Setting(
            "batch.size", Type.LONG, "The maximum number of lines in a batch.", 2000, minimum=1, importance="LOW"
        ),
    )
)
BATCH_BYTES: Final = 1 << 20
FINGERPRINT_BYTES: Final = 512
"""How many bytes a fingerprint covers at each end. Stored offsets depend on it."""
STRING: Final = DataType("string")


class FileSourceConnector(SourceConnector):
    """Apache Kafka's FileStreamSourceConnector."""

    settings: ClassVar[Definition] = SETTINGS

    def confine(self, config: Values) -> list[Remote]:
        del config
        return []

    def files(self, config: Values) -> list[tuple[str, str]]:
        return [("file", config[FILE])] if FILE in config else []

    def task_count(self, config: Values) -> int:
        del config
        return 1

    def open(self, config: Values, context: SourceContext) -> "FileSource":
        return FileSource(config, context)


class FileSource(SourceTask):
    """Follows one file."""

    def __init__(self, config: Values, context: SourceContext) -> None:
        self._name = config[FILE]
        self._topic = config[TOPIC]
        self._records_max = config[BATCH_SIZE]
        self._context = context
        context.directories.resolve(self._name)
        offset = context.offset({"filename": self._name}) or {"position": 0}
        self._position = int(offset["position"])
        self._fingerprint = str(offset.get("fingerprint", ""))
        self._file: int | None = None
        self._warned = False
        """True after the warning that there is no file."""

    def poll(self) -> list[SourceRecord]:
        file = self._opened()
        if file is None:
            return []
        # Looked at first: all that was written to this file before its successor got data is read below.
        replaced = self._is_replaced(file)
        start = max(0, self._position - FINGERPRINT_BYTES)
        window = os.pread(file, self._position - start + BATCH_BYTES, start)
        head = os.pread(file, FINGERPRINT_BYTES, 0)
        if not self._continues(head, window[: self._position - start]):
            log.warning("the file was replaced or truncated; reading it from its beginning", file=self._name)
            self._position, self._fingerprint = 0, ""
            return self.poll()
        *lines, rest = window[self._position - start :].split(b"\n")
        if lines:
            return [self._advance(line, head, window, start) for line in lines[: self._records_max]]
        if len(rest) == BATCH_BYTES:
            raise ValueError(f"{self._name}: the line at byte {self._position} is longer than {BATCH_BYTES} bytes")
        if not replaced:
            return []
        self.close()
        self._position, self._fingerprint = 0, ""
        # The last line of the old file will not get its newline any more.
        return [self._record(rest)] if rest else self.poll()

    def close(self) -> None:
        file, self._file = self._file, None
        if file is not None:
            os.close(file)

    def _opened(self) -> int | None:
        """Return the descriptor of the file that is being read, None if there is no file yet."""
        if self._file is not None:
            return self._file
        try:
            file = self._context.directories.open(self._name, os.O_RDONLY)
        except FileNotFoundError:
            if not self._warned:
                log.warning("source file does not exist; waiting for it", file=Path(self._name).absolute())
            self._warned = True
            self._context.waiting(f"{self._name} does not exist")
            return None
        if not stat.S_ISREG(os.fstat(file).st_mode):
            os.close(file)
            raise ValueError(f"{self._name} is not a regular file")
        self._file, self._warned = file, False
        self._context.waiting(None)
        return file

    def _is_replaced(self, file: int) -> bool:
        """Return True if another file with data has the name. While it is empty, the writer may still use this one."""
        try:
            successor = os.stat(self._name)
        except FileNotFoundError:
            return False
        return successor.st_size > 0 and not os.path.samestat(successor, os.fstat(file))

    def _continues(self, head: bytes, tail: bytes) -> bool:
        """Return True if the file's first bytes, and those before the position, are the ones that were read."""
        if self._position == 0:
            return True
        if len(tail) < min(self._position, FINGERPRINT_BYTES):
            return False
        if self._fingerprint.startswith(f"{self._position}:"):
            return self._fingerprint == _fingerprint(self._position, head[: len(tail)], tail)
        # An offset of Kafka Connect or of an earlier release, or one whose position was altered over the REST API.
        return tail.endswith((b"\n", b"\r"))

    def _advance(self, line: bytes, head: bytes, window: bytes, start: int) -> SourceRecord:
        """Move past a line and return its record. ``window`` has the bytes of the file from ``start`` on."""
        self._position += len(line) + 1
        end = self._position - start
        tail = window[max(0, end - FINGERPRINT_BYTES) : end]
        self._fingerprint = _fingerprint(self._position, head[: len(tail)], tail)
        return self._record(line)

    def _record(self, line: bytes) -> SourceRecord:
        return SourceRecord(
            topic=self._topic,
            value=line.removesuffix(b"\r").decode("utf-8", "replace"),
            value_schema=STRING,
            source_partition={"filename": self._name},
            source_offset={"position": self._position, "fingerprint": self._fingerprint},
        )


def _fingerprint(position: int, head: bytes, tail: bytes) -> str:
    return f"{position}:{crc32(head):08x}{crc32(tail):08x}"
