"""Recognizes the exceptions of common HTTP and database libraries, which users' functions call.

No library is imported. An exception is identified by the top-level package and the name of its class, or of the nearest
base class that has a rule. Only errors that no record causes get a class: a 404 or a violated constraint has none.
"""

from collections.abc import Callable, Mapping
from http import HTTPStatus
from typing import Any, Final

from ottla.services.error_class import ErrorClass

Rule = ErrorClass | Callable[[Any], ErrorClass | None]
"""The class of an exception, or a function that finds it in the exception's details."""

RETRIABLE: Final = ErrorClass.RETRIABLE
FATAL: Final = ErrorClass.FATAL

_HTTP_STATUSES: Final[Mapping[int, ErrorClass]] = {
    HTTPStatus.UNAUTHORIZED: FATAL,
    HTTPStatus.FORBIDDEN: FATAL,
    HTTPStatus.PROXY_AUTHENTICATION_REQUIRED: FATAL,
    HTTPStatus.REQUEST_TIMEOUT: RETRIABLE,
    HTTPStatus.TOO_EARLY: RETRIABLE,
    HTTPStatus.TOO_MANY_REQUESTS: RETRIABLE,
    HTTPStatus.NOT_IMPLEMENTED: FATAL,
    HTTPStatus.HTTP_VERSION_NOT_SUPPORTED: FATAL,
}
_GRPC_CODES: Final = {
    "ABORTED": RETRIABLE,
    "DEADLINE_EXCEEDED": RETRIABLE,
    "INTERNAL": RETRIABLE,
    "RESOURCE_EXHAUSTED": RETRIABLE,
    "UNAVAILABLE": RETRIABLE,
    "PERMISSION_DENIED": FATAL,
    "UNAUTHENTICATED": FATAL,
    "UNIMPLEMENTED": FATAL,
}
_SQL_STATES: Final = {
    "08": RETRIABLE,  # connection_exception
    "25006": RETRIABLE,  # read_only_sql_transaction: a former primary after a failover
    "25P02": FATAL,  # in_failed_sql_transaction: all records fail until the function rolls back
    "25P03": RETRIABLE,  # idle_in_transaction_session_timeout
    "28": FATAL,  # invalid_authorization_specification
    "3D": FATAL,  # invalid_catalog_name
    "40": RETRIABLE,  # transaction_rollback: deadlocks and serialization failures
    "42501": FATAL,  # insufficient_privilege
    "42703": FATAL,  # undefined_column
    "42P01": FATAL,  # undefined_table
    "53": RETRIABLE,  # insufficient_resources
    "55P03": RETRIABLE,  # lock_not_available
    "57": RETRIABLE,  # operator_intervention: shutdowns and statement timeouts
    "58": RETRIABLE,  # system_error
}
"""PostgreSQL's error codes, or their first two characters."""
_MYSQL_ERRORS: Final = {
    0: RETRIABLE,  # PyMySQL's error for a closed connection
    1040: RETRIABLE,  # ER_CON_COUNT_ERROR
    1044: FATAL,  # ER_DBACCESS_DENIED_ERROR
    1045: FATAL,  # ER_ACCESS_DENIED_ERROR
    1049: FATAL,  # ER_BAD_DB_ERROR
    1053: RETRIABLE,  # ER_SERVER_SHUTDOWN
    1054: FATAL,  # ER_BAD_FIELD_ERROR
    1114: RETRIABLE,  # ER_RECORD_FILE_FULL
    1142: FATAL,  # ER_TABLEACCESS_DENIED_ERROR
    1143: FATAL,  # ER_COLUMNACCESS_DENIED_ERROR
    1146: FATAL,  # ER_NO_SUCH_TABLE
    1203: RETRIABLE,  # ER_TOO_MANY_USER_CONNECTIONS
    1205: RETRIABLE,  # ER_LOCK_WAIT_TIMEOUT
    1213: RETRIABLE,  # ER_LOCK_DEADLOCK
    1290: RETRIABLE,  # ER_OPTION_PREVENTS_STATEMENT: read_only after a failover
    1317: RETRIABLE,  # ER_QUERY_INTERRUPTED
    1836: RETRIABLE,  # ER_READ_ONLY_MODE
    1927: RETRIABLE,  # MariaDB's ER_CONNECTION_KILLED
    1969: RETRIABLE,  # MariaDB's ER_STATEMENT_TIMEOUT
    2002: RETRIABLE,  # CR_CONNECTION_ERROR
    2003: RETRIABLE,  # CR_CONN_HOST_ERROR
    2005: RETRIABLE,  # CR_UNKNOWN_HOST
    2006: RETRIABLE,  # CR_SERVER_GONE_ERROR
    2013: RETRIABLE,  # CR_SERVER_LOST
    2055: RETRIABLE,  # CR_SERVER_LOST_EXTENDED
    3024: RETRIABLE,  # ER_QUERY_TIMEOUT
    4031: RETRIABLE,  # ER_CLIENT_INTERACTION_TIMEOUT
}
_SQLITE_ERRORS: Final = {
    "BUSY": RETRIABLE,
    "LOCKED": RETRIABLE,
    "CANTOPEN": FATAL,
    "CORRUPT": FATAL,
    "FULL": FATAL,
    "IOERR": FATAL,
    "NOTADB": FATAL,
    "READONLY": FATAL,
}


def class_of_library_error(error: BaseException) -> ErrorClass | None:
    """Return the class of a library's exception without regard to its cause, or None if it has none."""
    for kind in type(error).__mro__:
        package = kind.__module__.partition(".")[0]
        rule = _RULES.get(package, {}).get(kind.__name__)
        if rule is not None:
            return rule if isinstance(rule, ErrorClass) else rule(error)
    return None


def _of_http_status(status: object) -> ErrorClass | None:
    if not isinstance(status, int):
        return None
    return _HTTP_STATUSES.get(status, RETRIABLE if status >= HTTPStatus.INTERNAL_SERVER_ERROR else None)


def _status_at(*path: str) -> Rule:
    """Return the rule for exceptions that have an HTTP status at a path of attributes."""

    def rule(error: object) -> ErrorClass | None:
        found = error
        for name in path:
            found = getattr(found, name, None)
        return _of_http_status(found)

    return rule


def _of_url_error(error: Any) -> ErrorClass | None:
    """The reason is the error of the connection, or a text about a malformed URL."""
    if not isinstance(error.reason, OSError) or isinstance(error.reason, FileNotFoundError):
        return None
    return class_of_library_error(error.reason) or RETRIABLE


def _of_aws_error(error: Any) -> ErrorClass | None:
    """AWS reports most throttling, and expired credentials, with the status 400."""
    code = str(error.response.get("Error", {}).get("Code"))
    if "Throttl" in code or code in ("ProvisionedThroughputExceededException", "RequestLimitExceeded"):
        return RETRIABLE
    if code.startswith(("AccessDenied", "ExpiredToken", "UnrecognizedClient")):
        return FATAL
    return _of_http_status(error.response.get("ResponseMetadata", {}).get("HTTPStatusCode"))


def _of_grpc_error(error: Any) -> ErrorClass | None:
    code = error.code() if callable(getattr(error, "code", None)) else None
    return _GRPC_CODES.get(getattr(code, "name", ""))


def _of_sql_state(error: Any) -> ErrorClass | None:
    state = getattr(error, "sqlstate", None) or getattr(error, "pgcode", None) or ""
    return _SQL_STATES.get(state) or _SQL_STATES.get(state[:2])


def _of_psycopg_connection(error: Any) -> ErrorClass | None:
    """Without an error code the server has not answered."""
    has_state = getattr(error, "sqlstate", None) or getattr(error, "pgcode", None)
    return _of_sql_state(error) if has_state else RETRIABLE


def _of_closed_connection(error: Any) -> ErrorClass | None:
    """The same exception type also reports arguments that do not fit a query."""
    return RETRIABLE if "closed" in str(error) else None


def _of_mysql_error(error: Any) -> ErrorClass | None:
    number = error.args[0] if error.args else None
    return _MYSQL_ERRORS.get(number) if isinstance(number, int) else None


def _of_sqlite_error(error: Any) -> ErrorClass | None:
    name = getattr(error, "sqlite_errorname", "")  # Such as SQLITE_IOERR_WRITE.
    return _SQLITE_ERRORS.get(name.removeprefix("SQLITE_").partition("_")[0])


def _of_sqlalchemy_error(error: Any) -> ErrorClass | None:
    """Otherwise the driver's exception decides, which is the cause."""
    return RETRIABLE if error.connection_invalidated else None


def _retriable(*names: str) -> dict[str, Rule]:
    return dict.fromkeys(names, RETRIABLE)


_HTTPX: Final = {
    **_retriable("NetworkError", "ProxyError", "RemoteProtocolError", "TimeoutException"),
    "HTTPStatusError": _status_at("response", "status_code"),
}
_MODEL_APIS: Final[Mapping[str, Rule]] = {"APIConnectionError": RETRIABLE, "APIStatusError": _status_at("status_code")}
_PSYCOPG: Final[Mapping[str, Rule]] = {
    "Error": _of_sql_state,
    "InterfaceError": _of_closed_connection,
    "OperationalError": _of_psycopg_connection,
}
_MYSQL: Final[Mapping[str, Rule]] = {"Error": _of_mysql_error}
_REDIS: Final = {
    **_retriable("ClusterDownError", "ConnectionError", "ReadOnlyError", "TimeoutError", "TryAgainError"),
    "AuthenticationError": FATAL,
    "NoPermissionError": FATAL,
}
_RULES: Final[Mapping[str, Mapping[str, Rule]]] = {
    "aiohttp": {
        **_retriable("ClientConnectionError", "ClientPayloadError"),
        "ClientResponseError": _status_at("status"),
    },
    "anthropic": _MODEL_APIS,
    "asyncmy": _MYSQL,
    "asyncpg": {"InterfaceError": _of_closed_connection, "PostgresError": _of_sql_state},
    "botocore": {
        **_retriable("ConnectionError", "HTTPClientError", "IncompleteReadError"),
        "ClientError": _of_aws_error,
        "NoCredentialsError": FATAL,
    },
    "elastic_transport": _retriable("ConnectionError", "ConnectionTimeout"),
    "elasticsearch": {"ApiError": _status_at("status_code")},
    "google": {"GoogleAPICallError": _status_at("code"), "RetryError": RETRIABLE},
    "grpc": {"RpcError": _of_grpc_error},
    "http": _retriable("BadStatusLine", "IncompleteRead"),
    "httpcore": _HTTPX,
    "httpx": _HTTPX,
    "httpx2": _HTTPX,
    "mysql": _MYSQL,
    "MySQLdb": _MYSQL,
    "openai": _MODEL_APIS,
    "opensearchpy": {"ConnectionError": RETRIABLE, "TransportError": _status_at("status_code")},
    "psycopg": _PSYCOPG,
    "psycopg2": _PSYCOPG,
    "pymongo": _retriable("ConnectionFailure", "ExecutionTimeout"),
    "pymysql": _MYSQL,
    "redis": _REDIS,
    "requests": {
        **_retriable("ChunkedEncodingError", "ConnectionError", "RetryError", "Timeout"),
        "HTTPError": _status_at("response", "status_code"),
    },
    "sqlalchemy": {
        **_retriable("DisconnectionError", "TimeoutError"),
        "DBAPIError": _of_sqlalchemy_error,
        "PendingRollbackError": FATAL,
    },
    "sqlite3": {"Error": _of_sqlite_error},
    "ssl": {**_retriable("SSLEOFError", "SSLSyscallError", "SSLZeroReturnError"), "SSLCertVerificationError": FATAL},
    "urllib": {"HTTPError": _status_at("code"), "URLError": _of_url_error},
    "urllib3": _retriable("EmptyPoolError", "MaxRetryError", "ProtocolError", "ProxyError", "SSLError", "TimeoutError"),
    "valkey": _REDIS,
}
"""By package and class name."""
