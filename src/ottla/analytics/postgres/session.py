"""The simple and the extended query protocol (PostgreSQL's manual, "Message Flow").

After an error in an extended query, messages are discarded up to the next Sync. Rows are never sent in other columns
than the client was told.
"""

import sys
from collections.abc import Callable, Sequence
from itertools import chain, repeat
from typing import Final

from msgspec.structs import replace

from ottla.analytics.postgres import messages
from ottla.analytics.postgres.cancellation import Cancellation
from ottla.analytics.postgres.channel import Channel, Disconnected
from ottla.analytics.postgres.copying import CopyEncoder
from ottla.analytics.postgres.errors import FatalError, PostgresError, SqlState, for_client
from ottla.analytics.postgres.executor import Executor
from ottla.analytics.postgres.messages import Reader, binary_flags
from ottla.analytics.postgres.portals import Portal, Rows
from ottla.analytics.postgres.statements.commands import Control, Declare, Fetch, Set, Show
from ottla.analytics.postgres.statements.copy import Copy
from ottla.analytics.postgres.statements.tokens import split_statements
from ottla.analytics.postgres.transaction import Status
from ottla.analytics.postgres.values.arguments import decode_argument
from ottla.analytics.postgres.values.results import encode_column
from ottla.analytics.postgres.values.types import Field

_ALL_ROWS: Final = sys.maxsize
_ENCODED_ROWS_MAX: Final = 1024
_QUERY: Final = b"Q"
_SYNC: Final = b"S"
_TERMINATE: Final = b"X"


class Session:
    """Answers the messages of a client that has logged in."""

    def __init__(self, channel: Channel, executor: Executor, cancellation: Cancellation) -> None:
        self._channel = channel
        self._executor = executor
        self._namespace = executor.namespace
        self._cancellation = cancellation
        self._reported: dict[str, str] = {}
        self._is_discarding = False
        self.message_kind = b""
        """The type of the current or last message."""
        self._handlers: dict[bytes, Callable[[Reader], None]] = {
            _QUERY: self._query,
            b"P": self._parse,
            b"B": self._bind,
            b"D": self._describe,
            b"E": self._execute,
            b"C": self._close,
            b"H": lambda _: channel.flush(),
        }

    def run(self, message_bytes_max: int, failed: tuple[bytes, PostgresError] | None = None) -> None:
        """Return when the client ends the session. ``failed`` is the message in which its last process was ended."""
        if failed is None:
            self._ready()
        else:
            kind, error = failed
            self._fail(error)
            if kind == _QUERY:
                self._ready()
        while True:
            kind, body = self._channel.receive(message_bytes_max)
            if kind == _TERMINATE:
                return
            if kind == _SYNC:
                self._ready()
            elif kind not in self._handlers:
                raise FatalError(SqlState.PROTOCOL_VIOLATION, f"unsupported frontend message type {kind[0]}")
            elif not self._is_discarding:
                self._handle(kind, body)
                if kind == _QUERY:
                    self._ready()

    def _handle(self, kind: bytes, body: Reader) -> None:
        self.message_kind = kind
        try:
            with self._cancellation.running(self._executor.interrupt):
                self._handlers[kind](body)
        except Disconnected:
            raise
        except Exception as error:
            self._fail(error)

    def _fail(self, error: Exception) -> None:
        self._channel.send(messages.report("ERROR", for_client(error)))
        self._executor.transaction.fail()
        self._is_discarding = True

    def _ready(self) -> None:
        self._is_discarding = False
        if self._executor.transaction.status is Status.IDLE:
            self._executor.end_transaction(commit=True)
        self._report_variables()
        self._cancellation.next_statement(self._executor.variables.statement_timeout_ms)
        self._channel.send(messages.ready_for_query(self._executor.transaction.status.value))
        self._channel.flush()

    def _report_variables(self) -> None:
        for name, value in self._executor.variables.reported().items():
            if self._reported.get(name) != value:
                self._reported[name] = value
                self._channel.send(messages.parameter_status(name, value))

    def _query(self, body: Reader) -> None:
        text = body.string()
        body.end()
        for tokens in split_statements(text) or [[]]:
            self._namespace.close_portal("")
            portal = Portal(statement=self._executor.prepare(tokens))
            if portal.statement.parameter_types:
                raise PostgresError(SqlState.UNDEFINED_PARAMETER, "a simple query cannot have parameters")
            self._namespace.add_portal("", portal)
            if rows := self._executor.open(portal):
                self._channel.send(messages.row_description(rows.fields))
            self._run(portal, _ALL_ROWS)

    def _parse(self, body: Reader) -> None:
        name = body.string()
        tokens, *others = split_statements(body.string()) or [[]]
        oids = [body.int32() for _ in range(body.uint16())]
        body.end()
        if not name:
            self._namespace.close_statement(name)
        if others:
            raise PostgresError(SqlState.SYNTAX_ERROR, "cannot insert multiple commands into a prepared statement")
        statement = self._executor.prepare(tokens, oids)
        statement.size = body.size
        self._namespace.add_statement(name, statement)
        self._channel.send(messages.PARSE_COMPLETE)

    def _bind(self, body: Reader) -> None:
        name = body.string()
        statement = self._namespace.statement(body.string())
        codes = body.format_codes()
        values = [body.value() for _ in range(body.uint16())]
        portal = Portal(statement=statement, format_codes=body.format_codes(), size=body.size)
        body.end()
        self._executor.require_usable(statement.command)
        types = statement.parameter_types
        if len(values) != len(types):
            message = f"bind message supplies {len(values)} parameters, but the statement requires {len(types)}"
            raise PostgresError(SqlState.PROTOCOL_VIOLATION, message)
        for value, pg_type, binary in zip(values, types, binary_flags(codes, len(values)), strict=True):
            portal.arguments.append(decode_argument(value, pg_type, binary=binary))
        self._namespace.add_portal(name, portal)
        self._channel.send(messages.BIND_COMPLETE)

    def _describe(self, body: Reader) -> None:
        if _names_statement(body):
            statement = self._namespace.statement(body.string())
            statement.described = self._executor.describe(statement)
            self._channel.send(messages.parameter_description([pg_type.oid for pg_type in statement.parameter_types]))
            self._channel.send(messages.row_description(statement.described))
        else:
            portal = self._namespace.portal(body.string())
            rows = self._executor.open(portal)
            portal.statement.described = rows.fields if rows else []
            portal.is_described = True
            self._channel.send(messages.row_description(portal.statement.described, portal.format_codes))

    def _execute(self, body: Reader) -> None:
        portal = self._namespace.portal(body.string())
        limit = body.int32()
        self._run(portal, limit if limit > 0 else _ALL_ROWS)

    def _close(self, body: Reader) -> None:
        if _names_statement(body):
            self._namespace.close_statement(body.string())
        else:
            self._namespace.close_portal(body.string())
        self._channel.send(messages.CLOSE_COMPLETE)

    def _run(self, portal: Portal, limit: int) -> None:
        command = portal.statement.command
        rows = self._executor.open(portal)
        if isinstance(command, Control | Set | Declare):
            reply = messages.command_complete(self._executor.perform(command, portal))
        elif isinstance(command, Copy):
            reply = messages.command_complete(f"COPY {self._copy(command, portal)}")
        elif rows is None:
            reply = messages.EMPTY_QUERY
        elif isinstance(command, Fetch):
            if limit < (command.count or _ALL_ROWS):
                raise PostgresError(
                    SqlState.FEATURE_NOT_SUPPORTED, "FETCH cannot be combined with a smaller fetch size"
                )
            reply = messages.command_complete(f"FETCH {self._send_rows(portal, rows, command.count or _ALL_ROWS)}")
        elif (count := self._send_rows(portal, rows, limit)) == limit:
            reply = messages.PORTAL_SUSPENDED
        else:
            reply = messages.command_complete("SHOW" if isinstance(command, Show) else f"SELECT {count}")
        self._channel.send(reply)
        self._cancellation.next_statement(self._executor.variables.statement_timeout_ms)

    def _copy(self, command: Copy, portal: Portal) -> int:
        rows = self._executor.open_copy(command, portal)
        encoder = CopyEncoder(command.options, [field.name for field in rows.fields])
        self._channel.send(messages.copy_out_response(len(rows.fields), binary=encoder.is_binary))
        self._channel.send(messages.copy_data(encoder.start()))
        flags = [encoder.is_binary] * len(rows.fields)
        count = self._stream(rows, _ALL_ROWS, flags, lambda columns: messages.copy_data(encoder.rows(columns)))
        self._channel.send(messages.copy_data(encoder.end()) + messages.COPY_DONE)
        return count

    def _send_rows(self, portal: Portal, rows: Rows, limit: int) -> int:
        if not portal.is_described and portal.statement.described is not None:
            rows.fields = _as_described(portal.statement.described, rows.fields)
        return self._stream(rows, limit, binary_flags(portal.format_codes, len(rows.fields)), messages.data_rows)

    def _stream(
        self, rows: Rows, limit: int, flags: Sequence[bool], pack: Callable[[list[list[bytes | None]]], bytes]
    ) -> int:
        zone = self._executor.variables.zone
        count = 0
        try:
            while count < limit and (batch := rows.take(min(limit - count, _ENCODED_ROWS_MAX))) is not None:
                self._cancellation.check()
                columns = zip(batch.columns, rows.fields, flags, strict=True)
                encoded = [encode_column(array, field, zone, binary=binary) for array, field, binary in columns]
                self._channel.send(pack(encoded))
                count += len(batch)
        except Exception:
            # After ROLLBACK TO SAVEPOINT the cursor would otherwise continue behind the rows that were lost.
            rows.fail(PostgresError(SqlState.INVALID_CURSOR_STATE, "the cursor has failed"))
            raise
        for warning in rows.new_warnings():
            self._channel.send(messages.report("WARNING", PostgresError(SqlState.WARNING, warning)))
        return count


def _names_statement(body: Reader) -> bool:
    kind = body.take(1)
    if kind not in (b"S", b"P"):
        raise PostgresError(SqlState.PROTOCOL_VIOLATION, "expected a statement or a portal")
    return kind == b"S"


def _as_described(described: Sequence[Field], actual: list[Field]) -> list[Field]:
    """Return the columns with the types that the client expects. A numeric holds the doubles of a later run."""
    actual = [
        replace(new, type=old.type) if old and (old.type.name, new.type.name) == ("numeric", "float8") else new
        for new, old in zip(actual, chain(described, repeat(None)), strict=False)
    ]
    if len(described) != len(actual) or not all(map(_is_same_column, described, actual)):
        # asyncpg and pgJDBC recognize PostgreSQL's routine, and prepare the statement again.
        raise PostgresError(
            SqlState.FEATURE_NOT_SUPPORTED,
            "cached plan must not change result type",
            hint="The columns of a topic have changed, or depend on a parameter. Prepare the statement again.",
            routine="RevalidateCachedQuery",
        )
    return actual


def _is_same_column(described: Field, actual: Field) -> bool:
    # The generated name of an expression shows the precision of its decimal arguments.
    has_same_name = described.name == actual.name or "CAST($" in actual.name
    return has_same_name and (described.type == actual.type or actual.source.id == "null")
