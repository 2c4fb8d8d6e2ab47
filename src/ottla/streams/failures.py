"""Describes a record that cannot be processed: in a ``RecordError``, and in the record for a dead-letter topic."""

import traceback
from pathlib import Path
from typing import Any, Final

import msgspec

from ottla.operations.applications.loss_counts import FAILED, REASONS, UNREADABLE
from ottla.streams.batch import Batch, Headers, Input, Output
from ottla.streams.errors import RecordError
from ottla.streams.queues import DeserializationError

HEADER_PREFIX: Final = "__streams.errors."
"""The prefix of the headers that Kafka Streams gives a dead letter (KIP-1034)."""
HEADER_BYTES_MAX: Final = 8192

_PACKAGE: Final = str(Path(__file__).parent.parent)


class Dropped(msgspec.Struct, frozen=True, kw_only=True):
    """Records that an operator has left out of its result, although no function has failed for them."""

    reason: str
    """"late", "null key" or "future timestamp"."""
    count: int
    topic: str
    partition: int
    offset: int
    """The offset of the first record. It is -1, and ``topic`` is empty, if no single input record accounts for them."""

    def __str__(self) -> str:
        position = (
            f"{self.topic}-{self.partition}, offset {self.offset}" if self.topic else f"partition {self.partition}"
        )
        others = f" (and {self.count - 1} more)" if self.count > 1 else ""
        return f"{position}{others}: {REASONS[self.reason]}"


def record_error(topic: str, partition: int, offset: int, cause: Exception) -> RecordError:
    """Return the error that names a record's position, its exception, and the user's line that has raised it."""
    error = RecordError(topic, partition, offset, describe_failure(cause))
    error.__cause__ = cause
    return error


def reason_of(error: RecordError) -> str:
    """Return the reason under which a skipped record is counted."""
    return UNREADABLE if isinstance(error.__cause__, DeserializationError) else FAILED


def describe_failure(cause: Exception) -> str:
    """Return an exception as text, with the user's line that has raised it."""
    reason = str(cause) if isinstance(cause, DeserializationError) else f"{type(cause).__name__}: {cause}"
    frames = [frame for frame in traceback.extract_tb(cause.__traceback__) if not frame.filename.startswith(_PACKAGE)]
    if frames:
        # The deepest frame in the file of the function that was called; deeper ones belong to libraries.
        frame = next(frame for frame in reversed(frames) if frame.filename == frames[0].filename)
        reason += f" (in {frame.name}, {frame.filename}:{frame.lineno})"
    return reason


def dead_letter(topic: str, error: RecordError, records: Input | Batch, index: int) -> Output:
    """Return the input record that has failed, unchanged but for headers that say why.

    A deserialized record, which no single input record accounts for, is written as JSON instead.
    """
    key, value = records.keys[index], records.values[index]
    if isinstance(records, Batch):
        key, value = _as_json(key), _as_json(value)
    timestamp = records.timestamps[index]
    headers: Headers = records.headers[index] if records.headers else ()
    cause = error.__cause__
    details = {
        "exception": type(cause).__qualname__,
        "message": str(cause),
        "stacktrace": "".join(traceback.format_exception(cause)),
        "topic": error.topic,
        "partition": str(error.partition),
        "offset": str(error.offset),
    }
    headers += tuple((HEADER_PREFIX + name, _header_value(text)) for name, text in details.items())
    return Output(topic, [key], [value], [max(timestamp, 0)], [headers])


def _header_value(text: str) -> bytes:
    """Return a text in UTF-8. A message may quote a large record, which must still fit into its topic."""
    return text.encode(errors="replace")[:HEADER_BYTES_MAX].decode(errors="ignore").encode()


def _as_json(value: Any) -> bytes | None:
    try:
        return value if value is None or isinstance(value, bytes) else msgspec.json.encode(value, enc_hook=repr)
    except TypeError, ValueError, RecursionError:
        return repr(value).encode(errors="replace")
