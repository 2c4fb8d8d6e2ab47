"""A connection with fixed output formats, and the calls into libpq that psycopg does not wrap.

Long commands are generators that yield while they wait, so that the task stays responsive.
"""

import re
import selectors
from collections.abc import Generator, Iterable, Iterator
from contextlib import contextmanager, suppress
from typing import Any, Final

import psycopg
from psycopg import pq
from psycopg.abc import Buffer
from psycopg.adapt import Loader
from psycopg.pq.abc import PGresult

from ottla.connect.api import SourceContext, Values
from ottla.connect.connectors.own_credentials import confined_keywords
from ottla.connect.connectors.postgres.literals import decode_text
from ottla.connect.connectors.postgres.settings import Address, SetupError

WAIT_SECONDS: Final = 0.1
BATCH_BYTES_MAX: Final = 8 * 1024 * 1024
TABLE_ERRORS: Final = (psycopg.ProgrammingError, psycopg.DataError, psycopg.NotSupportedError, psycopg.InternalError)
"""The fault of one table or its query, not of the connection."""

# Values are parsed from text, so no setting of the server, the database or the role may change their notation.
_SESSION: Final = {
    "DateStyle": "ISO, YMD",
    "TimeZone": "UTC",
    "IntervalStyle": "iso_8601",
    "bytea_output": "hex",
    "extra_float_digits": "3",
    "lc_monetary": "C",
    "standard_conforming_strings": "on",
    # The stream has every row. A query that row-level security would filter must fail instead.
    "row_security": "off",
    "statement_timeout": "0",
    "lock_timeout": "0",
    "idle_in_transaction_session_timeout": "0",
    "idle_session_timeout": "0",
    "transaction_timeout": "0",
}


def identifier(*parts: str) -> str:
    """Quote a name, which may be qualified."""
    return ".".join('"' + part.replace('"', '""') + '"' for part in parts)


def literal(text: str) -> str:
    return "'" + text.replace("'", "''") + "'"


def row_of(parts: Iterable[str]) -> str:
    return f"({', '.join(parts)})"


def text_array(texts: Iterable[str]) -> str:
    return f"ARRAY[{', '.join(map(literal, texts))}]::text[]"


class Connection:
    """In autocommit mode. Its methods raise ``psycopg.Error``, and the constructor also ``SetupError``."""

    def __init__(self, config: Values, context: SourceContext, *, replication: bool = False) -> None:
        address = Address.parse(config)
        files = {name: context.directories.resolve(path) for name, path in address.ssl_files.items()}
        options: dict[str, Any] = {
            "host": address.host,
            "port": address.port,
            "user": address.user,
            "password": address.password,
            "dbname": address.database,
            "sslmode": address.ssl_mode,
            "sslpassword": address.ssl_password,
            **files,
            "replication": "database" if replication else None,
            "application_name": f"ottla {context.name}",
            "client_encoding": "UTF8",
            "connect_timeout": 10,
            "keepalives": int(address.keeps_alive),
            "keepalives_idle": 30,
            "keepalives_interval": 10,
            "tcp_user_timeout": 60_000,
        }
        if context.is_confined:
            options = confined_keywords(options)
        try:
            self._connection = psycopg.connect(**options, autocommit=True, prepare_threshold=None)
        except psycopg.OperationalError as error:
            # A failure to connect has no error code.
            if "CONNECT privilege" not in str(error):
                raise
            grant = f"GRANT CONNECT ON DATABASE {identifier(address.database)} TO {identifier(address.user)}"
            raise SetupError(f"the role {address.user} lacks CONNECT on the database: {grant}") from error
        self.libpq = self._connection.pgconn
        self.version = self.libpq.server_version // 10_000
        self.is_sql_ascii = self.libpq.parameter_status(b"server_encoding") == b"SQL_ASCII"
        """Whether text may be any bytes."""
        self.received_bytes = 0
        """By ``copy_data``."""
        self._selector = selectors.DefaultSelector()
        try:
            self._selector.register(self.libpq.socket, selectors.EVENT_READ)
            self.money_digits: int = self.value("SELECT scale(0::money::numeric)")
            """The decimal places of `money` in the server's own locale."""
            self._configure("" if replication else address.initial_statements)
        except BaseException:
            self.close()
            raise

    def query(self, sql: str) -> list[tuple[Any, ...]]:
        """Run statements, and return the rows of the first."""
        cursor = self._connection.execute(sql.encode())
        return cursor.fetchall() if cursor.description is not None else []

    def value(self, sql: str) -> Any:
        """Return the first column of the first row, or None."""
        return next((row[0] for row in self.query(sql)), None)

    def query_text(self, sql: str) -> tuple[list[str], list[list[str | None]]]:
        """Run one statement. Return the names of the columns, and the rows as text."""
        result = _checked(self.libpq.exec_params(sql.encode(), []))
        names = [(result.fname(column) or b"").decode() for column in range(result.nfields)]
        return names, _rows(result)

    @contextmanager
    def transaction(self) -> Iterator[None]:
        """Run a block in a read-only transaction with one snapshot."""
        self.query("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY")
        try:
            yield
        finally:
            # A command is still active if the task is closed while it waits.
            if self.libpq.transaction_status in (pq.TransactionStatus.INTRANS, pq.TransactionStatus.INERROR):
                self.query("ROLLBACK")

    def run(self, command: str, *, extended: bool = True) -> Generator[bool, None, list[list[str | None]]]:
        """Run a command and return its rows as text. After a COPY, ``copy_data`` has them.

        The ``extended`` protocol refuses several statements, which a user's filter could otherwise smuggle in.
        """
        if extended:
            self.libpq.send_query_params(command.encode(), [])
        else:
            self.libpq.send_query(command.encode())
        while self.libpq.flush() or self.libpq.is_busy():
            if not self.wait(WAIT_SECONDS):
                yield False
            self.libpq.consume_input()
        return self._results()

    def copy_data(self, count: int) -> tuple[list[bytes], bool]:
        """Return up to ``count`` messages that have arrived, and whether the COPY has ended."""
        messages: list[bytes] = []
        total = 0
        get = self.libpq.get_copy_data
        while len(messages) < count and total < BATCH_BYTES_MAX:
            size, data = get(1)
            if size == 0:
                self.libpq.consume_input()
                size, data = get(1)
            if size == 0:
                break
            if size < 0:
                self._results()
                return messages, True
            messages.append(bytes(data))
            total += size
            self.received_bytes += size
        return messages, False

    def wait(self, seconds: float) -> bool:
        """Wait for input. Return True if there is some."""
        return bool(self._selector.select(seconds))

    def cancel(self) -> None:
        """Ask the server to end the current command. Any thread may call it."""
        with suppress(psycopg.Error):
            self._connection.cancel_safe(timeout=2)

    def close(self) -> None:
        self._selector.close()
        if self.libpq.transaction_status == pq.TransactionStatus.ACTIVE:
            self.cancel()  # The server would not notice the disconnect while it waits for a lock.
        self._connection.close()

    def _configure(self, statements: str) -> None:
        for statement in re.findall(r"(?:;;|[^;])+", statements):
            self.query(statement.replace(";;", ";"))
        wanted = ", ".join(row_of(map(literal, setting)) for setting in _SESSION.items())
        self.query(
            f"SELECT set_config(name, wanted, false) FROM (VALUES {wanted}) AS session (name, wanted) "
            "WHERE current_setting(name, true) IS NOT NULL"
        )
        if self.is_sql_ascii:
            # The server converts nothing then, but would end a COPY or the stream at the first byte that is not UTF-8.
            self.query("SET client_encoding = 'SQL_ASCII'")
            for name in ("text", "varchar", "name", "bpchar", '"char"', 0):
                self._connection.adapters.register_loader(name, _Utf8Loader)

    def _results(self) -> list[list[str | None]]:
        results: list[PGresult] = []
        while (result := self.libpq.get_result()) is not None:
            if result.status in (pq.ExecStatus.COPY_OUT, pq.ExecStatus.COPY_BOTH):
                return []
            results.append(result)
            if result.status == pq.ExecStatus.COPY_IN:
                raise psycopg.OperationalError("the server has ended the replication stream")
        return [row for result in results for row in _rows(_checked(result))]


class _Utf8Loader(Loader):
    """Under SQL_ASCII, psycopg would return bytes."""

    def load(self, data: Buffer) -> str:
        return bytes(data).decode(errors="replace")


def _checked(result: PGresult) -> PGresult:
    if result.status == pq.ExecStatus.FATAL_ERROR:
        raise psycopg.errors.error_from_result(result)
    return result


def _rows(result: PGresult) -> list[list[str | None]]:
    def text(row: int, column: int) -> str | None:
        return None if (value := result.get_value(row, column)) is None else decode_text(value)

    return [[text(row, column) for column in range(result.nfields)] for row in range(result.ntuples)]
