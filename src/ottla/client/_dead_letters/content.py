"""The records that a worker writes for a job that it gives up. No I/O.

They have the broker's headers (KIP-1191), and more under the same prefix: the job's timestamp, and the exception.
"""

import traceback
from types import TracebackType
from typing import Final, NamedTuple

from ottla.client._consumer.decode import ConsumerRecord, DeserializationError
from ottla.client._share.records import RejectRecord
from ottla.model import TopicPartition
from ottla.wire.conditions import is_erasure
from ottla.wire.dead_letters import COPY_OMITTED, HEADER_PREFIX, Header, context_headers, with_context

TIMESTAMP: Final = f"{HEADER_PREFIX}timestamp"
"""The job's own timestamp. A broker does not write this header."""
EXCEPTION_CLASS: Final = f"{HEADER_PREFIX}exception.class.name"
EXCEPTION_MESSAGE: Final = f"{HEADER_PREFIX}exception.message"
EXCEPTION_STACKTRACE: Final = f"{HEADER_PREFIX}exception.stacktrace"
MESSAGE_BYTES_MAX: Final = 2000
STACKTRACE_BYTES_MAX: Final = 8000
BRIEF_BYTES_MAX: Final = 200
_WORKER_MODULES: Final = ("ottla.client.", "concurrent.futures.", "asyncio.")
_CUT: Final = b"\n[...]\n"


class Content(NamedTuple):
    key: bytes | None
    value: bytes | None
    headers: list[Header]


def contents(
    group_id: str, job: ConsumerRecord[bytes, bytes], *, attempts: int, error: BaseException | None, has_copy: bool
) -> list[Content]:
    """Return the dead letter of a job, and then what to write instead if the topic refuses it.

    The traceback is given up before the copy, since the source topic's retention will delete the job.
    """
    error = cause_of(error)
    source = TopicPartition(job.topic, job.partition)
    is_rejected = isinstance(error, RejectRecord)
    context = [
        *context_headers(group_id, source, job.offset, delivery_count=attempts, is_rejected=is_rejected),
        (TIMESTAMP, str(job.timestamp).encode()),
    ]
    full = [*context, *_exception_headers(error, is_brief=False)]
    brief = [*context, *_exception_headers(error, is_brief=True)]
    if not has_copy:
        return [Content(None, None, full), Content(None, None, brief)]
    if is_erasure(job.value, job.headers):
        # A copy would keep the erased key for ever.
        omitted = (COPY_OMITTED, b"The record is the tombstone of an erasure.")
        return [Content(None, None, [*full, omitted]), Content(None, None, [*brief, omitted])]
    omitted = (COPY_OMITTED, b"The dead-letter topic has refused the record.")
    return [
        Content(job.key, job.value, with_context(job.headers, full)),
        Content(job.key, job.value, with_context(job.headers, brief)),
        Content(None, None, [*full, omitted]),
        Content(None, None, [*brief, omitted]),
    ]


def cause_of(error: BaseException | None) -> BaseException | None:
    """Return the exception of the user's own code."""
    if isinstance(error, DeserializationError) and error.__cause__ is not None:
        return error.__cause__
    return error


def class_name(error: BaseException) -> str:
    kind = type(error)
    if kind is RejectRecord or kind.__module__ in ("builtins", "__main__"):
        return kind.__qualname__
    return f"{kind.__module__}.{kind.__qualname__}"


def message_of(error: BaseException) -> str:
    try:
        return str(error)
    except Exception:
        return "<exception str() failed>"


def _exception_headers(error: BaseException | None, *, is_brief: bool) -> list[Header]:
    if error is None:
        return []
    headers: list[Header] = [
        (EXCEPTION_CLASS, _bounded(class_name(error), BRIEF_BYTES_MAX)),
        (EXCEPTION_MESSAGE, _bounded(message_of(error), BRIEF_BYTES_MAX if is_brief else MESSAGE_BYTES_MAX)),
    ]
    if not is_brief:
        # A message may quote the whole job, and must not displace the frames.
        formatted = traceback.format_exception(type(error), error, _from_handler(error.__traceback__))
        parts = [_bounded(part, MESSAGE_BYTES_MAX).decode() for part in formatted]
        headers.append((EXCEPTION_STACKTRACE, _bounded("".join(parts), STACKTRACE_BYTES_MAX)))
    return headers


def _from_handler(frames: TracebackType | None) -> TracebackType | None:
    """Leave out the frames of the worker that has called the handler."""
    while frames is not None and frames.tb_frame.f_globals.get("__name__", "").startswith(_WORKER_MODULES):
        frames = frames.tb_next
    return frames


def _bounded(text: str, bytes_max: int) -> bytes:
    """Return UTF-8 with the start and the end of a text: a traceback has the root cause first, the raise last."""
    encoded = text.encode(errors="backslashreplace")
    if len(encoded) <= bytes_max:
        return encoded
    half = (bytes_max - len(_CUT)) // 2
    return (encoded[:half] + _CUT + encoded[-half:]).decode(errors="ignore").encode()
