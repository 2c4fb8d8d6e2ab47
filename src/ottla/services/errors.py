"""The one place that classifies exceptions, for streams, SQL, Connect and the tools.

Invariant: only ``ErrorClass.BAD_RECORD`` may be skipped or dead-lettered. An outage, a missing ACL or a damaged store
fails every record alike, so skipping would lose them all.

An exception is classified by the outermost recognized exception of its ``__cause__`` chain, so wrapping it with
``raise ... from`` does not change its class. ``__context__`` is not followed: it may be unrelated.
"""

import errno
import socket
from collections.abc import Iterator
from enum import IntEnum
from typing import Final

from ottla.client import (
    AuthenticationError,
    AuthorizationError,
    DeserializationError,
    ErrorCode,
    FencedError,
    InvalidRecordError,
    KafkaError,
    RecordTooLargeError,
    SchemaUnavailableError,
)
from ottla.client._internal import is_retriable as is_retriable_request
from ottla.formats.registry_client import RegistryClientError

_NETWORK_ERRNOS: Final = frozenset({errno.EHOSTDOWN, errno.EHOSTUNREACH, errno.ENETDOWN, errno.ENETUNREACH})
_SYSTEM_ERRNOS: Final = frozenset(
    {errno.EACCES, errno.EDQUOT, errno.EIO, errno.EMFILE, errno.ENFILE, errno.ENOMEM, errno.ENOSPC, errno.EROFS}
)


class ErrorClass(IntEnum):
    """What to do about an exception, in ascending order of severity."""

    BAD_RECORD = 1
    """The record itself is bad and will fail again. The user's error policy decides: stop, skip or dead-letter."""
    RETRIABLE = 2
    """The same work may succeed later: back off, then resume from the last commit."""
    FATAL = 3
    """Nothing changes until an operator acts: stop, and report the cause."""


class FatalError(Exception):
    """Base class of errors that are never a record's fault and that no retry fixes, such as a damaged state store."""


def classify(error: BaseException, default: ErrorClass = ErrorClass.FATAL) -> ErrorClass:
    """Return the class of an exception, or ``default`` if nothing in its cause chain is recognized.

    An exception group has the most severe class of its members.
    """
    for cause in causes(error):
        if isinstance(cause, BaseExceptionGroup):
            return max(classify(member, default) for member in cause.exceptions)
        if (error_class := _class_of(cause)) is not None:
            return error_class
    return default


def is_bad_record(error: BaseException) -> bool:
    """Return True if an exception that was raised while one record was converted or processed is that record's fault.

    Unrecognized exceptions are: parsers and users' functions raise anything.
    """
    return classify(error, ErrorClass.BAD_RECORD) is ErrorClass.BAD_RECORD


def is_retriable(error: BaseException) -> bool:
    """Return True if the work that raised an exception may succeed when it resumes from its last commit."""
    return classify(error) is ErrorClass.RETRIABLE


def is_rejection(error: BaseException) -> bool:
    """Return True if Kafka or the schema registry has rejected the client's credentials, permissions or schema.

    These are the fatal errors that stop even work which is restarted after any other failure, as a connector is.
    """
    return classify(error) is ErrorClass.FATAL and any(
        isinstance(cause, RegistryClientError) or (isinstance(cause, KafkaError) and _is_denied(cause))
        for cause in causes(error)
    )


def causes(error: BaseException) -> Iterator[BaseException]:
    """Yield an exception and its causes, outermost first. An exception group continues with its first member."""
    seen: set[int] = set()
    cause: BaseException | None = error
    while cause is not None and id(cause) not in seen:
        seen.add(id(cause))
        yield cause
        cause = cause.exceptions[0] if isinstance(cause, BaseExceptionGroup) else cause.__cause__


def describe(error: BaseException) -> str:
    """Return the type and the message of an exception, for a status or a log line."""
    return f"{type(error).__name__}: {error}" if str(error) else type(error).__name__


def _class_of(error: BaseException) -> ErrorClass | None:
    """Return the class of one exception without regard to its cause, or None if it is not recognized."""
    if isinstance(error, FatalError | MemoryError | ImportError):
        return ErrorClass.FATAL
    if isinstance(error, RegistryClientError):
        if error.fatal:
            return ErrorClass.FATAL
        return ErrorClass.RETRIABLE if error.retriable else ErrorClass.BAD_RECORD
    if isinstance(error, KafkaError):
        return _class_of_kafka_error(error)
    if isinstance(error, OSError):
        return _class_of_os_error(error)
    # A user's own exception can ask for a retry with the attribute that Kafka's errors have.
    return ErrorClass.RETRIABLE if getattr(error, "retriable", False) is True else None


def _class_of_kafka_error(error: KafkaError) -> ErrorClass:
    # The consumer wraps whatever a deserializer raises in one of these two.
    if isinstance(error, DeserializationError | SchemaUnavailableError):
        default = ErrorClass.RETRIABLE if error.retriable else ErrorClass.BAD_RECORD
        return default if error.__cause__ is None else classify(error.__cause__, default)
    if isinstance(error, RecordTooLargeError | InvalidRecordError):
        return ErrorClass.BAD_RECORD
    # Checked before ``abortable``: the next transaction would lack the same ACL.
    if _is_denied(error):
        return ErrorClass.FATAL
    # A producer is also fenced when its transaction times out; a new one resumes from the last commit.
    if error.abortable or isinstance(error, FencedError):
        return ErrorClass.RETRIABLE
    if is_retriable_request(error) or error.code is ErrorCode.REBALANCE_IN_PROGRESS:
        return ErrorClass.RETRIABLE
    return ErrorClass.FATAL


def _is_denied(error: KafkaError) -> bool:
    """Return True for wrong credentials, a missing ACL, and a ``group.instance.id`` that another process has taken."""
    return (
        isinstance(error, AuthenticationError | AuthorizationError)
        or error.code.name.endswith("_AUTHORIZATION_FAILED")
        or error.code is ErrorCode.FENCED_INSTANCE_ID
    )


def _class_of_os_error(error: OSError) -> ErrorClass | None:
    if isinstance(error, ConnectionError | TimeoutError | socket.gaierror) or error.errno in _NETWORK_ERRNOS:
        return ErrorClass.RETRIABLE
    # Others can depend on the record: ``gzip.BadGzipFile``, or a missing file that the record names.
    return ErrorClass.FATAL if error.errno in _SYSTEM_ERRNOS else None
