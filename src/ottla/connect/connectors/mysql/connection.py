"""A session. Its time zone is UTC, and values arrive as the server's text."""

import re
from collections.abc import Iterator
from contextlib import suppress
from typing import Any, Final, Self

import pymysql
from pymysql.cursors import SSCursor

from ottla.connect.api import PermanentError
from ottla.connect.connectors.databases.mysql import tls_arguments
from ottla.connect.connectors.mysql.options import ConnectionOptions

BATCH_BYTES_MAX: Final = 8 << 20
WAIT_SECONDS: Final = 0.1
NO_SUCH_TABLE: Final = (1049, 1146)
ACCESS_DENIED: Final = (1044, 1045, 1142, 1143, 1227)
_SESSION: Final = (
    "SET time_zone = '+00:00', sql_mode = '', sql_quote_show_create = 1",
    "SET net_write_timeout = 86400, wait_timeout = 2147483",  # The client may be busy with Kafka, or idle.
    "SET sql_select_limit = 18446744073709551615",  # A global limit would silently shorten a snapshot.
    "SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ",
)
_SESSION_WHERE_KNOWN: Final = {
    # A server's limits for its applications would end a snapshot.
    "max_execution_time": 0,
    "max_statement_time": 0,
    "idle_transaction_timeout": 0,
    "idle_readonly_transaction_timeout": 0,
    "sql_big_selects": 1,
    # The binlog has a generated primary key even if the catalog hides it.
    "show_gipk_in_create_table_and_information_schema": 1,
}
_CLIENT_ERRORS: Final = range(2000, 3000)


def identifier(*parts: str) -> str:
    return ".".join("`" + part.replace("`", "``") + "`" for part in parts)


def literal(text: str) -> str:
    return f"_utf8mb4 X'{text.encode().hex()}'"


class RefusedError(Exception):
    """The server has refused a statement, and the connection is intact."""

    def __init__(self, code: int, message: str) -> None:
        super().__init__(message)
        self.code = code


class Connection:
    def __init__(self, options: ConnectionOptions) -> None:
        self.received_bytes = 0
        try:
            tls = tls_arguments(options.ssl_mode, ca=options.truststore, certificate=options.keystore)
        except OSError as error:
            raise PermanentError(f"database.ssl.truststore and .keystore must be PEM files: {error}") from None
        self.driver = pymysql.connect(
            host=options.host,
            port=options.port,
            user=options.user,
            password=options.password.encode(),
            charset="utf8mb4",
            use_unicode=False,
            conv={},
            autocommit=True,
            connect_timeout=options.timeout_seconds,
            **tls,
        )
        try:
            for statement in (*options.initial_statements, *_SESSION):
                self.query(statement)
            [(version,)] = self.query("SELECT version()")
            known = self.variables(*_SESSION_WHERE_KNOWN)
            self.query("SET " + ", ".join(f"{name} = {_SESSION_WHERE_KNOWN[name]}" for name in known))
        except BaseException:
            self.close()
            raise
        self.is_mariadb = "mariadb" in version.lower()
        self.version = tuple(map(int, re.findall(r"\d+", version)[:2]))

    def query(self, sql: str) -> list[tuple[Any, ...]]:
        """Return rows of strings. Raises ``RefusedError``."""
        rows = self.rows(sql)
        return [tuple(None if cell is None else cell.decode(errors="replace") for cell in row) for row in rows]

    def rows(self, sql: str) -> Iterator[tuple[Any, ...]]:
        """Yield rows of bytes as they arrive. Raises ``RefusedError``. Abandoning them closes the connection."""
        cursor: Any = self.driver.cursor(SSCursor)
        try:
            cursor.execute(sql)
            for row in iter(cursor.fetchone, None):
                self.received_bytes += sum(map(len, filter(None, row)))
                yield row
        except pymysql.MySQLError as error:
            if not self.driver.open or error.args[0] in _CLIENT_ERRORS:
                raise
            raise RefusedError(*error.args[:2]) from None
        except GeneratorExit:
            self.close()
            raise
        finally:
            if cursor._result is not None:  # noqa: SLF001 - otherwise PyMySQL would read the rest of the result
                cursor._result.unbuffered_active = False  # noqa: SLF001

    def column_names(self, sql: str) -> list[str]:
        """Return the names in the result of a query. Raises ``RefusedError``."""
        self.query(f"SELECT * FROM {sql} LIMIT 0")  # noqa: S608
        driver: Any = self.driver
        return [field.name for field in driver._result.fields]  # noqa: SLF001

    def variables(self, *names: str) -> dict[str, str]:
        """Return those of some global variables that the server has."""
        return dict(self.query(f"SHOW GLOBAL VARIABLES WHERE variable_name IN ({', '.join(map(repr, names))})"))

    def close(self) -> None:
        with suppress(pymysql.MySQLError):
            self.driver.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
