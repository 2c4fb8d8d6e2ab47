"""Errors as Confluent's REST Proxy reports them: ``{"error_code": 40401, "message": "..."}``.

The first three digits of a code are the HTTP status. An error without a code of its own has the status as its code.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from enum import IntEnum
from typing import Final

from msgspec import Struct
from starlette.responses import Response

from ottla.client import AuthenticationError, AuthorizationError, ConflictError, ErrorCode, KafkaError
from ottla.formats.contracts.errors import UnsupportedRuleError
from ottla.formats.registry_client import RegistryClientError
from ottla.operations.errors import OperationError
from ottla.services.http import HttpError, json_response


class Code(IntEnum):
    """The values of ``error_code``."""

    BAD_KAFKA_REQUEST = 40002
    NOT_AUTHENTICATED = 40101
    NOT_AUTHORIZED = 40301
    TOPIC_NOT_FOUND = 40401
    PARTITION_NOT_FOUND = 40402
    CONSUMER_NOT_FOUND = 40403
    UNKNOWN_TOPIC = 40403
    CONSUMER_FORMAT_MISMATCH = 40601
    SCHEMA_REGISTRY_ERROR = 40801
    CONSUMER_ALREADY_SUBSCRIBED = 40901
    CONSUMER_ALREADY_EXISTS = 40902
    ILLEGAL_STATE = 40903
    KEY_SCHEMA_MISSING = 42201
    VALUE_SCHEMA_MISSING = 42202
    CONVERSION_FAILED = 42203
    INVALID_CONSUMER_CONFIG = 42204
    INVALID_SCHEMA = 42205
    KAFKA_ERROR = 50002
    RETRIABLE_KAFKA_ERROR = 50003
    # Confluent's proxy does not have the following.
    CONDITION_FAILED = 41201
    NOT_WRITTEN = 50302
    OUTCOME_UNKNOWN = 50401

    def error(self, message: str) -> HttpError:
        """Return the exception with this code and its status."""
        return HttpError(self // 100, message, self.value)


class ErrorBody(Struct, frozen=True):
    """The body of every response with a status of 400 or above."""

    error_code: int
    message: str


_NOT_FOUND: Final = (ErrorCode.GROUP_ID_NOT_FOUND, ErrorCode.RESOURCE_NOT_FOUND)
_TOO_LARGE: Final = (ErrorCode.MESSAGE_TOO_LARGE, ErrorCode.RECORD_LIST_TOO_LARGE)


def write_error(status: int, code: int | None, message: str) -> Response:
    return json_response(ErrorBody(code or status, message), status=status)


@contextmanager
def http_errors() -> Iterator[None]:
    """Turn the errors of the clients into ``HttpError``."""
    try:
        yield
    except KafkaError as error:
        raise kafka_error(error) from None
    except RegistryClientError as error:
        raise registry_error(error) from None
    except OperationError as error:
        raise HttpError(400, str(error) if error.fix is None else f"{error}; {error.fix}") from None


def kafka_error(error: KafkaError) -> HttpError:
    """Return the response to an error of Kafka's clients."""
    message = error.message or str(error)
    if isinstance(error, ConnectionError):
        return HttpError(503, f"the cluster is not reachable: {message}")
    if isinstance(error, AuthenticationError):
        return Code.NOT_AUTHENTICATED.error(message)
    if isinstance(error, AuthorizationError):
        return Code.NOT_AUTHORIZED.error(f"not authorized: {message}")
    if isinstance(error, ConflictError):
        return Code.CONDITION_FAILED.error(message)
    if error.code is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
        return Code.TOPIC_NOT_FOUND.error(message)
    if error.code in _NOT_FOUND:
        return HttpError(404, message)
    if error.code in _TOO_LARGE:
        return HttpError(413, message)
    if error.code is ErrorCode.UNKNOWN_SERVER_ERROR:
        return Code.KAFKA_ERROR.error(message)
    return (Code.RETRIABLE_KAFKA_ERROR if error.retriable else Code.BAD_KAFKA_REQUEST).error(message)


def registry_error(error: RegistryClientError) -> HttpError:
    """Return the response to an error of the schema registry's client."""
    if error.retriable:
        return HttpError(503, f"the schema registry is not available: {error}")
    if error.status in (401, 403):
        return Code.NOT_AUTHORIZED.error(str(error))
    if isinstance(error, UnsupportedRuleError) or error.status == 422:
        return Code.INVALID_SCHEMA.error(str(error))
    # Not with Confluent's status 408, after which HTTP clients send the same request again.
    return HttpError(422, str(error), Code.SCHEMA_REGISTRY_ERROR.value)
