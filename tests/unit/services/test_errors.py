"""The classification of exceptions, and the backoff."""

import errno
import gzip
import socket

import pytest

from ottla.client import DeserializationError, ErrorCode, KafkaError, SchemaUnavailableError
from ottla.client._errors import error_of
from ottla.formats.registry_client import RegistryClientError
from ottla.services.errors import ErrorClass, FatalError, classify, is_bad_record, is_rejection, is_retriable

BAD_RECORD, RETRIABLE, FATAL = ErrorClass.BAD_RECORD, ErrorClass.RETRIABLE, ErrorClass.FATAL
RECOGNIZED = [
    (RegistryClientError("connection refused"), RETRIABLE),
    (RegistryClientError("a gateway's page", 404, 404), RETRIABLE),
    (RegistryClientError("too many requests", 429, 429), RETRIABLE),
    (RegistryClientError("no leader", 500, 50003), RETRIABLE),
    (RegistryClientError("unknown id", 404, 40403), BAD_RECORD),
    (RegistryClientError("the serializer's schema is not registered", 404, 40403, fatal=True), FATAL),
    (RegistryClientError("unknown subject", 404, 40401), FATAL),
    (RegistryClientError("unauthorized", 401, 401), FATAL),
    (RegistryClientError("forbidden", 403, 40301), FATAL),
    (RegistryClientError("incompatible", 409, 409), FATAL),
    (RegistryClientError("invalid schema", 422, 42201), FATAL),
    (RegistryClientError("untrusted certificate", fatal=True), FATAL),
    (error_of(ErrorCode.NOT_ENOUGH_REPLICAS), RETRIABLE),
    (error_of(ErrorCode.PRODUCER_FENCED), RETRIABLE),
    (error_of(ErrorCode.REBALANCE_IN_PROGRESS), RETRIABLE),
    (error_of(ErrorCode.ILLEGAL_GENERATION), RETRIABLE),
    (error_of(ErrorCode.MESSAGE_TOO_LARGE), BAD_RECORD),
    (error_of(ErrorCode.TOPIC_AUTHORIZATION_FAILED), FATAL),
    (KafkaError(ErrorCode.GROUP_AUTHORIZATION_FAILED), FATAL),
    (error_of(ErrorCode.SASL_AUTHENTICATION_FAILED), FATAL),
    (error_of(ErrorCode.FENCED_INSTANCE_ID), FATAL),
    (error_of(ErrorCode.INVALID_REPLICATION_FACTOR), FATAL),
    (ConnectionResetError(), RETRIABLE),
    (TimeoutError(), RETRIABLE),
    (socket.gaierror(socket.EAI_AGAIN, "temporary failure"), RETRIABLE),
    (OSError(errno.ENOSPC, "no space left"), FATAL),
    (OSError(errno.EMFILE, "too many open files"), FATAL),
    (FatalError("damaged store"), FATAL),
    (MemoryError(), FATAL),
    (ImportError("no module named lmdb"), FATAL),
]


def caused(error: BaseException, cause: BaseException) -> BaseException:
    error.__cause__ = cause
    return error


@pytest.mark.parametrize(("error", "expected"), RECOGNIZED, ids=str)
def test_an_error_keeps_its_class_however_it_is_wrapped(error: BaseException, expected: ErrorClass) -> None:
    wrapped = [
        error,
        caused(ValueError("outer"), caused(RuntimeError("inner"), error)),
        caused(DeserializationError(ErrorCode.INVALID_RECORD), error),
        caused(SchemaUnavailableError(ErrorCode.NETWORK_EXCEPTION), error),
        BaseExceptionGroup("tasks", [error]),
    ]
    for outer in wrapped:
        assert classify(outer) is expected
        assert is_bad_record(outer) == (expected is BAD_RECORD)
        assert is_retriable(outer) == (expected is RETRIABLE)


@pytest.mark.parametrize(
    "error", [ValueError(), KeyError("a"), gzip.BadGzipFile(), FileNotFoundError(2, "x")], ids=repr
)
def test_an_unrecognized_error_is_the_fault_of_the_record_in_process_and_otherwise_fatal(error: Exception) -> None:
    assert is_bad_record(error)
    assert classify(error) is FATAL


@pytest.mark.parametrize(
    ("error", "expected"),
    [
        (RegistryClientError("incompatible", 409, 409), True),
        (caused(ValueError("outer"), error_of(ErrorCode.TOPIC_AUTHORIZATION_FAILED)), True),
        (RegistryClientError("a gateway's page", 404, 404), False),
        (error_of(ErrorCode.INVALID_REPLICATION_FACTOR), False),
        (OSError(errno.ENOSPC, "no space left"), False),
        (ValueError("a driver's own error"), False),
    ],
    ids=str,
)
def test_only_credentials_permissions_and_schemas_are_rejected(error: BaseException, expected: bool) -> None:
    assert is_rejection(error) is expected


def test_the_outermost_recognized_error_decides() -> None:
    assert classify(caused(FatalError("the store is gone"), TimeoutError())) is FATAL


def test_a_group_has_the_class_of_its_most_severe_member() -> None:
    assert not is_bad_record(ExceptionGroup("tasks", [ValueError(), ConnectionError()]))
    assert classify(ExceptionGroup("tasks", [ConnectionError(), FatalError()])) is FATAL


def test_a_cycle_of_causes_ends() -> None:
    first, second = ValueError(), ValueError()
    assert is_bad_record(caused(first, caused(second, first)))
