"""Values as lines of a file, each exactly once.

Before each write the worker commits which file it is and how long. After a kill the next task gets the same records in
the same order, and compares them with what stands behind that length. What other programs append stays. The file is
locked: while a task has it no other one may.
"""

import fcntl
import os
from collections.abc import Sequence
from hashlib import sha256
from pathlib import Path
from typing import Any, ClassVar, Final

from ottla.connect.api import Remote, SinkConnector, SinkContext, SinkRecord, SinkTask
from ottla.connect.api.connector import ErasureUse
from ottla.connect.config.allowed_directories import UNRESTRICTED, AllowedDirectories
from ottla.formats.types.json_values import schemaless_json
from ottla.formats.values.json_numbers import encode_json
from ottla.settings.definition import Definition, Values
from ottla.settings.setting import Setting, Type, group

SETTINGS: Final = Definition(
    *group("File", FILE := Setting("file", Type.STRING, "The file to append to.", required=True, importance="HIGH"))
)


class FileSinkConnector(SinkConnector):
    """Apache Kafka's FileStreamSinkConnector."""

    settings: ClassVar[Definition] = SETTINGS

    def confine(self, config: Values) -> list[Remote]:
        del config
        return []

    def files(self, config: Values) -> list[tuple[str, str]]:
        return [("file", config[FILE])] if FILE in config else []

    def task_count(self, config: Values) -> int:
        del config
        return 1

    def erasure_use(self, config: Values, topic: str) -> ErasureUse:
        del config, topic
        return "none"

    def open(self, config: Values, context: SinkContext) -> "FileSink":
        return FileSink(Path(config[FILE]), context.directories)


class FileSink(SinkTask):
    """Appends to one file."""

    def __init__(self, path: Path, allowed: AllowedDirectories = UNRESTRICTED) -> None:
        # The path itself may be longer than what can be committed.
        self._name = sha256(os.fsencode(path.absolute())).hexdigest()[:16]
        resolved = allowed.resolve(path)
        if resolved.exists() and not resolved.is_file():
            raise ValueError(f"{path} is not a regular file")
        self._file = allowed.open(path, os.O_RDWR | os.O_APPEND | os.O_CREAT)
        try:
            fcntl.flock(self._file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            os.close(self._file)
            raise ValueError(f"{path} is in use: another connector or worker writes to it") from None

    def checkpoint(self) -> str:
        return f"{self._name} {self._length()}"

    def put(self, records: Sequence[SinkRecord]) -> None:
        self._append([_line(record) for record in records])

    def recover(self, checkpoint: str, records: Sequence[SinkRecord]) -> None:
        name, _, number = checkpoint.partition(" ")
        lines, length = [_line(record) for record in records], int(number)
        if name == self._name and length < self._length():
            lines = self._missing(lines, length)
        self._append(lines)

    def close(self) -> None:
        os.close(self._file)

    def _missing(self, lines: list[bytes], length: int) -> list[bytes]:
        """Return the lines that are not behind ``length``. One that was not finished is cut."""
        # With an end of line in front, so that a line is found at its beginning only.
        tail = b"\n" + os.pread(self._file, self._length() - length, length)
        at = 0
        for number, line in enumerate(lines):
            found = tail.find(b"\n" + line, at)
            if found < 0:
                if line.startswith(tail[at + 1 :]):
                    os.ftruncate(self._file, length + at)
                return lines[number:]
            at = found + len(line)
        return []

    def _append(self, lines: list[bytes]) -> None:
        length = self._length()
        if length and lines and os.pread(self._file, 1, length - 1) != b"\n":
            lines = [b"\n", *lines]
        left = memoryview(b"".join(lines))
        while left:
            left = left[os.write(self._file, left) :]
        os.fsync(self._file)

    def _length(self) -> int:
        return os.fstat(self._file).st_size


def _line(record: SinkRecord) -> bytes:
    value: Any = record.value
    if isinstance(value, str):
        value = value.encode()
    return (value if isinstance(value, bytes) else encode_json(schemaless_json(value))) + b"\n"
