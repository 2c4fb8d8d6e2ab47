"""Errors as PostgreSQL's clients expect them: with a SQLSTATE, by which drivers choose their exception."""

import logging
import re
from enum import StrEnum
from typing import Final

import duckdb

from ottla.analytics.advice import for_command_line
from ottla.analytics.errors import AnalyticsError, LateColumnsError, TopicChangedError
from ottla.client import AuthorizationError, KafkaError
from ottla.formats.registry.rest import RegistryClientError

_log: Final = logging.getLogger(__name__)
_TRANSLATED_LINE: Final = re.compile(r"\s*\nLINE \d+: [^\n]*(_operand_|_postgres_|invoke\().*", re.DOTALL)
"""DuckDB's excerpt of a query, if it shows the translation instead of what the client has sent."""
_FAILURE: Final = re.compile(r"Could not convert string '<failure>(.*)</failure>' to BOOL", re.DOTALL)
"""The message of ``_fail`` in ``dialect/definitions/casts.sql``."""


class SqlState(StrEnum):
    """The codes and condition names of PostgreSQL's manual, appendix A."""

    WARNING = "01000"
    PROTOCOL_VIOLATION = "08P01"
    FEATURE_NOT_SUPPORTED = "0A000"
    DATA_EXCEPTION = "22000"
    NUMERIC_VALUE_OUT_OF_RANGE = "22003"
    DIVISION_BY_ZERO = "22012"
    INVALID_ARGUMENT_FOR_LOGARITHM = "2201E"
    INVALID_ARGUMENT_FOR_POWER_FUNCTION = "2201F"
    CHARACTER_NOT_IN_REPERTOIRE = "22021"
    INVALID_PARAMETER_VALUE = "22023"
    INVALID_TEXT_REPRESENTATION = "22P02"
    INVALID_BINARY_REPRESENTATION = "22P03"
    INVALID_CURSOR_STATE = "24000"
    READ_ONLY_SQL_TRANSACTION = "25006"
    NO_ACTIVE_SQL_TRANSACTION = "25P01"
    IN_FAILED_SQL_TRANSACTION = "25P02"
    INVALID_SQL_STATEMENT_NAME = "26000"
    INVALID_PASSWORD = "28P01"  # noqa: S105 - a code
    INVALID_CURSOR_NAME = "34000"
    INVALID_SAVEPOINT_SPECIFICATION = "3B001"
    INVALID_CATALOG_NAME = "3D000"
    SERIALIZATION_FAILURE = "40001"
    SYNTAX_ERROR_OR_ACCESS_RULE_VIOLATION = "42000"
    INSUFFICIENT_PRIVILEGE = "42501"
    SYNTAX_ERROR = "42601"
    UNDEFINED_COLUMN = "42703"
    UNDEFINED_OBJECT = "42704"
    UNDEFINED_FUNCTION = "42883"
    UNDEFINED_TABLE = "42P01"
    UNDEFINED_PARAMETER = "42P02"
    DUPLICATE_CURSOR = "42P03"
    DUPLICATE_PREPARED_STATEMENT = "42P05"
    OUT_OF_MEMORY = "53200"
    TOO_MANY_CONNECTIONS = "53300"
    PROGRAM_LIMIT_EXCEEDED = "54000"
    QUERY_CANCELED = "57014"
    SYSTEM_ERROR = "58000"
    INTERNAL_ERROR = "XX000"


class PostgresError(Exception):
    """An error or a warning for the client. The session continues."""

    def __init__(self, state: SqlState, message: str, *, hint: str = "", routine: str = "") -> None:
        super().__init__(message)
        self.state = state
        self.hint = hint
        self.routine = routine


class FatalError(PostgresError):
    """An error that ends the connection."""


def unsupported(feature: str, hint: str = "") -> PostgresError:
    return PostgresError(SqlState.FEATURE_NOT_SUPPORTED, f"{feature} is not supported", hint=hint)


TOPIC_ERRORS: Final = (AnalyticsError, KafkaError, RegistryClientError, duckdb.Error, PostgresError)
"""The failures that can concern a single topic."""

# The first row whose class and text match applies.
_STATES: Final[tuple[tuple[type[Exception], str, SqlState], ...]] = (
    (duckdb.ParserException, "", SqlState.SYNTAX_ERROR),
    (duckdb.CatalogException, "Table with name", SqlState.UNDEFINED_TABLE),
    (duckdb.CatalogException, "no topic of that name", SqlState.UNDEFINED_TABLE),
    (duckdb.InvalidInputException, 'regclass "', SqlState.UNDEFINED_TABLE),
    (duckdb.CatalogException, "Function with name", SqlState.UNDEFINED_FUNCTION),
    (duckdb.CatalogException, "", SqlState.UNDEFINED_OBJECT),
    (duckdb.BinderException, "Referenced column", SqlState.UNDEFINED_COLUMN),
    (duckdb.BinderException, "does not have a column", SqlState.UNDEFINED_COLUMN),
    (duckdb.BinderException, "No function matches", SqlState.UNDEFINED_FUNCTION),
    (duckdb.BinderException, "", SqlState.SYNTAX_ERROR_OR_ACCESS_RULE_VIOLATION),
    (duckdb.ConversionException, "", SqlState.INVALID_TEXT_REPRESENTATION),
    (duckdb.OutOfRangeException, "", SqlState.NUMERIC_VALUE_OUT_OF_RANGE),
    (duckdb.OutOfMemoryException, "", SqlState.OUT_OF_MEMORY),
    (duckdb.PermissionException, "", SqlState.INSUFFICIENT_PRIVILEGE),
    (duckdb.NotImplementedException, "", SqlState.FEATURE_NOT_SUPPORTED),
    (duckdb.InternalError, "", SqlState.INTERNAL_ERROR),
    (duckdb.Error, "Division by zero", SqlState.DIVISION_BY_ZERO),
    (duckdb.Error, "value out of range: ", SqlState.NUMERIC_VALUE_OUT_OF_RANGE),
    (duckdb.Error, "input is out of range", SqlState.NUMERIC_VALUE_OUT_OF_RANGE),
    (duckdb.Error, "cannot take logarithm", SqlState.INVALID_ARGUMENT_FOR_LOGARITHM),
    (duckdb.Error, "cannot take square root", SqlState.INVALID_ARGUMENT_FOR_POWER_FUNCTION),
    (duckdb.Error, " raised to a ", SqlState.INVALID_ARGUMENT_FOR_POWER_FUNCTION),
    (duckdb.Error, "", SqlState.DATA_EXCEPTION),
    (AuthorizationError, "", SqlState.INSUFFICIENT_PRIVILEGE),
    (KafkaError, "", SqlState.SYSTEM_ERROR),
    (RegistryClientError, "", SqlState.SYSTEM_ERROR),
    (OSError, "", SqlState.SYSTEM_ERROR),
    (TopicChangedError, "", SqlState.SERIALIZATION_FAILURE),
    (AnalyticsError, "", SqlState.DATA_EXCEPTION),
    (UnicodeError, "", SqlState.CHARACTER_NOT_IN_REPERTOIRE),
    (RecursionError, "", SqlState.PROGRAM_LIMIT_EXCEEDED),
    (MemoryError, "", SqlState.OUT_OF_MEMORY),
)


def for_client(error: Exception) -> PostgresError:
    """Return any failure of a statement with its SQLSTATE."""
    if isinstance(error, PostgresError):
        return error
    if isinstance(error, duckdb.ConversionException) and (failure := _FAILURE.search(str(error))):
        error = duckdb.InvalidInputException(failure[1])
    message = for_command_line(str(error))
    if isinstance(error, LateColumnsError):
        hint = "Run the statement again: it then finds all columns first."
        return PostgresError(SqlState.SERIALIZATION_FAILURE, message, hint=hint)
    if "Division by zero" in message and not isinstance(error, duckdb.ConversionException):
        # DuckDB would quote the translation, and advise a setting that is locked.
        message = "Division by zero"
    message = _TRANSLATED_LINE.sub("", message)
    for kind, text, state in _STATES:
        if isinstance(error, kind) and text in message:
            return PostgresError(state, message)
    _log.error("a statement failed unexpectedly", exc_info=error)
    return PostgresError(SqlState.INTERNAL_ERROR, f"{type(error).__name__}: {message}")
