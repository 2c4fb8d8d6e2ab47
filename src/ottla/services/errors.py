"""The one place that classifies exceptions, for streams, SQL, Connect and the tools.

Invariant: only ``ErrorClass.BAD_RECORD`` may be skipped or dead-lettered. An outage, a missing ACL or a damaged store
fails every record alike, so skipping would lose them all.

An exception is classified by the outermost recognized exception of its ``__cause__`` chain, so wrapping it with
``raise ... from`` does not change its class. ``__context__`` is not followed: it may be unrelated.

For one exception, Ottla's own types decide first, then the user's rules, then those for libraries and the system.
"""

import errno
import socket
from collections.abc import Callable, Iterator
from typing import Any, Final, Literal

from msgspec import Struct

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
from ottla.services.error_class import ErrorClass as ErrorClass  # noqa: PLC0414 - callers import it from here
from ottla.services.library_errors import class_of_library_error

ONLY_VISIBLE_TOPICS: Final = "only topics that the user may describe can match"
"""For the message about a pattern without a topic: brokers leave the others out of their lists without an error."""

_NETWORK_ERRNOS: Final = frozenset({errno.EHOSTDOWN, errno.EHOSTUNREACH, errno.ENETDOWN, errno.ENETUNREACH})
_SYSTEM_ERRNOS: Final = frozenset(
    {errno.EACCES, errno.EDQUOT, errno.EIO, errno.EMFILE, errno.ENFILE, errno.ENOMEM, errno.ENOSPC, errno.EROFS}
)
_CLIENT_ERRORS: Final = (TimeoutError, BrokenPipeError, ConnectionRefusedError, ConnectionResetError)
"""The built-in exceptions with which Ottla's clients report an outage of the cluster."""


class FatalError(Exception):
    """Base class of errors that are never a record's fault and that no retry fixes, such as a damaged state store."""


class _UserRule(Struct, frozen=True, kw_only=True):
    kind: type[Exception]
    error_class: ErrorClass
    when: Callable[[Any], object] | None


_USER_RULES: Final[list[_UserRule]] = []
"""Newest first. They belong to the process: what an exception means does not depend on the code that catches it."""


def register_error[E: Exception](
    kind: type[E],
    error_class: Literal["retriable", "fatal", "bad_record"],
    *,
    when: Callable[[E], object] | None = None,
) -> None:
    """Classify an exception type and its subclasses, in all applications of this process.

    ``when`` limits the rule to the exceptions for which it is true. A rule outranks earlier ones, and the built-in
    rules for libraries. Raises ``TypeError`` and ``ValueError``.
    """
    if not _is_exception_class(kind):
        raise TypeError(f"register_error takes an exception class, not {kind!r}")
    if error_class not in ("retriable", "fatal", "bad_record"):
        raise ValueError(f"the class of an error must be 'retriable', 'fatal' or 'bad_record', not {error_class!r}")
    if when is not None and not callable(when):
        raise TypeError(f"when= takes a function of the exception, not {when!r}")
    if kind.__module__.partition(".")[0] == "ottla" or any(issubclass(own, kind) for own in _CLIENT_ERRORS):
        raise ValueError(
            f"{kind.__name__} cannot be classified, because Ottla raises it too: catch it in your function, "
            "and raise an exception of your own"
        )
    _USER_RULES.insert(0, _UserRule(kind=kind, error_class=ErrorClass[error_class.upper()], when=when))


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


def _is_exception_class(kind: object) -> bool:
    return isinstance(kind, type) and issubclass(kind, Exception)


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
    if (error_class := _class_by_user(error) or class_of_library_error(error)) is not None:
        return error_class
    return _class_of_os_error(error) if isinstance(error, OSError) else None


def _class_by_user(error: BaseException) -> ErrorClass | None:
    for rule in _USER_RULES:
        try:
            if isinstance(error, rule.kind) and (rule.when is None or rule.when(error)):
                return rule.error_class
        except Exception as failure:
            # It is not known whose fault the error is, so the record must not be skipped.
            note = f"the when= of register_error({rule.kind.__name__}) has raised {describe(failure)}"
            if note not in getattr(error, "__notes__", ()):
                error.add_note(note)
            return ErrorClass.FATAL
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
