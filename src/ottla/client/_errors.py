"""The exceptions of the clients: ``KafkaError`` and below it the classes that a program would catch.

Each error has Kafka's error code and tells what to do: ``retriable`` (the same call may succeed later), ``abortable``
(abort the transaction, then continue) or ``fatal`` (this client cannot continue). Errors that arise in the client, such
as a full buffer or a deadline, have no code in Kafka and use the most similar one.
"""

from typing import Final

from msgspec import Struct

from ottla.settings.errors import ConfigError
from ottla.wire.errors import ErrorCode, KafkaError

__all__ = [
    "AuthenticationError",
    "AuthorizationError",
    "BatchRejectedError",
    "BufferExhaustedError",
    "ClientClosedError",
    "ClusterUnreachable",
    "ConfigError",
    "ConflictError",
    "ErrorCode",
    "FencedError",
    "IncompleteHistoryError",
    "InvalidRecordError",
    "KafkaError",
    "KafkaTimeoutError",
    "OutcomeUnknownError",
    "RecordTooLargeError",
    "RejectedRecord",
    "RetriableError",
    "TopicRecreatedError",
    "TransactionAbortedError",
    "UnknownTopicError",
    "UnsupportedError",
    "error_of",
    "raise_for",
]


class RetriableError(KafkaError):
    """The same call may succeed later. The client has tried again until its deadline."""


class UnknownTopicError(RetriableError):
    """The topic or partition does not exist, or does not exist yet."""


class KafkaTimeoutError(RetriableError, TimeoutError):
    """A deadline passed. The operation may have taken effect."""


class BufferExhaustedError(KafkaTimeoutError):
    """There was no room in the producer's buffer within ``max_block_ms``: records arrive faster than the cluster takes
    them.
    """


class ClusterUnreachable(KafkaError, ConnectionError):
    """No address of the cluster answers. ``broken`` is True if a connection was made and then lost."""

    def __init__(self, message: str, *, broken: bool = False) -> None:
        super().__init__(ErrorCode.NETWORK_EXCEPTION, message)
        # The attributes that ``OSError`` has with a text only. ``pickle`` calls the class with ``args``.
        self.args, self.errno, self.strerror = (message,), None, None
        self.broken = broken

    def __str__(self) -> str:
        return self.message or ""


class AuthenticationError(KafkaError):
    """The broker rejects the client's credentials."""


class AuthorizationError(KafkaError):
    """The broker has authenticated the client, and the client's user lacks the permission."""


class FencedError(KafkaError):
    """Another client has replaced this one: it uses the same transactional id or group instance id, or a newer member
    epoch.
    """


class TransactionAbortedError(KafkaError):
    """The record's transaction was aborted before the record was sent."""


class RecordTooLargeError(KafkaError):
    """A record, or a batch of records, is larger than the client or the topic allows."""


class RejectedRecord(Struct, frozen=True, kw_only=True):
    """A serialized record because of which the broker rejected a batch."""

    key: bytes | None
    value: bytes | None
    reason: str


class InvalidRecordError(KafkaError):
    """The broker rejects the record: it fails schema validation, has no key on a compacted topic, or its timestamp is
    out of bounds.
    """

    rejected: tuple[RejectedRecord, ...] = ()
    """The records of the batch that the broker has named."""


class BatchRejectedError(InvalidRecordError):
    """The broker rejects the record's batch because of other records. This record may be sent again."""


class ConflictError(InvalidRecordError):
    """A conditional append was not written: the key's latest record is at offset ``actual`` (-1: there is none), and
    that is not ``expected``, or is in another producer's open transaction. ``key`` is serialized. For a user
    without Read on the topic, ``actual`` is always -1.
    """

    def __init__(
        self, code: ErrorCode, message: str | None = None, *, key: bytes = b"", expected: int = -1, actual: int = -1
    ) -> None:
        super().__init__(code, message)
        self.key = key
        self.expected = expected
        self.actual = actual


class DuplicateEventError(InvalidRecordError):
    """An append was not written, because it has some of the event ids of an earlier append. Either it is not that
    append, or one of its keys has been erased since.
    """


class OutcomeUnknownError(KafkaError):
    """A conditional append may have been written, or may still be. ``__cause__`` is the error that ended the retries.

    It is not retriable: a repetition would get a conflict with the first attempt, if that was written.
    """

    retriable = False


class IncompleteHistoryError(KafkaError):
    """The records that can be read may not be the whole history of the key, or have no single order."""


class TopicRecreatedError(KafkaError):
    """The topic was deleted and created again, so offsets from before refer to other records."""

    retriable = False


class UnsupportedError(KafkaError):
    """The broker is too old, too new, or not configured for this operation."""


class ClientClosedError(KafkaError):
    """The client was closed before the operation was complete."""


_CLASSES: Final[dict[ErrorCode, type[KafkaError]]] = {
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION: UnknownTopicError,
    ErrorCode.UNKNOWN_TOPIC_ID: UnknownTopicError,
    ErrorCode.REQUEST_TIMED_OUT: KafkaTimeoutError,
    ErrorCode.MESSAGE_TOO_LARGE: RecordTooLargeError,
    ErrorCode.RECORD_LIST_TOO_LARGE: RecordTooLargeError,
    ErrorCode.INVALID_RECORD: InvalidRecordError,
    ErrorCode.INVALID_TIMESTAMP: InvalidRecordError,
    ErrorCode.TOPIC_AUTHORIZATION_FAILED: AuthorizationError,
    ErrorCode.GROUP_AUTHORIZATION_FAILED: AuthorizationError,
    ErrorCode.CLUSTER_AUTHORIZATION_FAILED: AuthorizationError,
    ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED: AuthorizationError,
    ErrorCode.DELEGATION_TOKEN_AUTHORIZATION_FAILED: AuthorizationError,
    ErrorCode.SASL_AUTHENTICATION_FAILED: AuthenticationError,
    ErrorCode.UNSUPPORTED_SASL_MECHANISM: AuthenticationError,
    ErrorCode.ILLEGAL_SASL_STATE: AuthenticationError,
    ErrorCode.PRODUCER_FENCED: FencedError,
    ErrorCode.INVALID_PRODUCER_EPOCH: FencedError,
    ErrorCode.TRANSACTION_COORDINATOR_FENCED: FencedError,
    ErrorCode.FENCED_INSTANCE_ID: FencedError,
    ErrorCode.FENCED_MEMBER_EPOCH: FencedError,
    ErrorCode.UNSUPPORTED_VERSION: UnsupportedError,
    ErrorCode.UNSUPPORTED_FOR_MESSAGE_FORMAT: UnsupportedError,
    ErrorCode.UNSUPPORTED_COMPRESSION_TYPE: UnsupportedError,
}


def error_of(code: int, message: str | None = None) -> KafkaError:
    """Return the exception for an error code, as an instance of the matching class."""
    known = ErrorCode.of(code)
    if known != code:
        message = f"{message or known.description} (error code {code}, newer than this version of Ottla)"
    kind = _CLASSES.get(known) or (RetriableError if known.retriable else KafkaError)
    return kind(known, message)


def raise_for(code: int, message: str | None, subject: str) -> None:
    """Raise the exception for ``code`` unless it is zero."""
    if code != ErrorCode.NONE:
        raise error_of(code, message or f"{subject}: {ErrorCode.of(code).description}")
