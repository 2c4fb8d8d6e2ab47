"""What the exception of a failed job tells by itself. No I/O."""

from collections.abc import Iterator
from typing import NamedTuple, Self

from ottla.client._dead_letters.content import message_of
from ottla.client._share.records import RejectRecord


class TypeMismatch(RejectRecord):
    """A job does not fit the handler's type. It is rejected only if other jobs do, because the type may be wrong."""


class NotAJob(Exception):
    """A record is not meant for the handler. It is accepted, and tells nothing about other jobs."""


class DependencyError(Exception):
    """A job could not be tried, because something else is unavailable. That spends no attempt, whatever others do."""


class Failure(NamedTuple):
    """An exception, for the comparison with a job's other exceptions."""

    name: str = ""
    """Of its class."""
    message_hash: int | None = None
    """None if an outage may raise the very same exception."""

    @classmethod
    def of(cls, error: BaseException) -> Self:
        message_hash = None if may_be_from_dependency(error) else hash(message_of(error))
        return cls(type(error).__qualname__, message_hash)


def may_be_from_dependency(error: BaseException) -> bool:
    """Return False if the exception and its causes are built-in ones that report no I/O, such as ``KeyError``."""
    return any(isinstance(cause, OSError) or type(cause).__module__ != "builtins" for cause in _chain(error))


def involves_io(error: BaseException) -> bool:
    """Return True if the exception or one of its causes is certainly an error of I/O."""
    # An OSError without a number may be a format's own, such as gzip's.
    return any(
        isinstance(cause, ConnectionError | TimeoutError) or (isinstance(cause, OSError) and cause.errno)
        for cause in _chain(error)
    )


def _chain(error: BaseException) -> Iterator[BaseException]:
    """Yield the exception, its causes, and the members of groups among them."""
    seen: set[int] = set()
    pending: list[BaseException | None] = [error]
    while pending:
        cause = pending.pop()
        if cause is None or id(cause) in seen:
            continue
        seen.add(id(cause))
        yield cause
        pending.append(cause.__cause__ or cause.__context__)
        if isinstance(cause, BaseExceptionGroup):
            pending += cause.exceptions
