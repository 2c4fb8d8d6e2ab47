"""Prepares and runs the statements of one session, independently of the messages that carry them."""

from collections.abc import Sequence
from contextlib import suppress
from datetime import datetime
from typing import assert_never

import duckdb
import pyarrow as pa
from duckdb.sqltypes import VARCHAR

from ottla.analytics.connection import Connection
from ottla.analytics.postgres.cancellation import Cancellation
from ottla.analytics.postgres.catalog.database import Catalog
from ottla.analytics.postgres.catalog.definitions import is_catalog_query
from ottla.analytics.postgres.dialect.spelling import respell, with_quoted_names
from ottla.analytics.postgres.errors import PostgresError, SqlState
from ottla.analytics.postgres.portals import Backend, Namespace, Portal, Prepared, Rows, Select
from ottla.analytics.postgres.statements.commands import Command, Control, Declare, Fetch, Set, Show, parse_command
from ottla.analytics.postgres.statements.copy import Copy
from ottla.analytics.postgres.statements.parameters import parameter_types
from ottla.analytics.postgres.statements.queries import Query, parse_query
from ottla.analytics.postgres.statements.tokens import Token, text_of, without_database
from ottla.analytics.postgres.topics import Topics
from ottla.analytics.postgres.transaction import Status, Transaction
from ottla.analytics.postgres.values.arguments import Argument, example_argument
from ottla.analytics.postgres.values.types import Field, field_of
from ottla.analytics.postgres.variables import Assignments, Variables, canonical_name


class Executor:
    """The state of a session. Only ``interrupt`` may be called from another thread."""

    def __init__(
        self, connection: Connection, variables: Variables, cancellation: Cancellation, process_id: int
    ) -> None:
        self._connection = connection
        self.variables = variables
        self.transaction = Transaction(variables)
        self.namespace = Namespace()
        self._topics = Topics(
            connection,
            variables,
            free_bytes=self.namespace.free_bytes,
            transaction_start=self._transaction_start,
            ask_catalog=self._ask_catalog,
        )
        self._catalog = Catalog(self._topics, variables, cancellation, process_id)
        self._last_described: dict[str, list[Field]] = {}
        self.backends: list[Backend] = [self._topics, self._catalog]

    def prepare(self, tokens: list[Token], oids: Sequence[int] = ()) -> Prepared:
        if not tokens:
            return Prepared()
        size = len(text_of(tokens))
        command = parse_command(tokens)
        self.require_usable(command)
        if isinstance(command, Declare):
            tokens = tokens[command.query_start :]
        elif isinstance(command, Copy):
            tokens = command.query
        elif command is not None:
            return Prepared(command=command, size=size)
        query = self._parse(respell(without_database(tokens)))
        backend: Backend = self._catalog if is_catalog_query(query.tree) else self._topics
        text = f"{query.prefix} {query.body}".lstrip()
        with self._connection._trials():  # noqa: SLF001 - not for users
            types = parameter_types(query, oids, self._catalog.parser, backend.describe)
        return Prepared(command=command, select=Select(text, backend), parameter_types=types, size=size)

    def require_usable(self, command: Command | None) -> None:
        """Refuse everything but the end of a transaction that has failed."""
        ends_it = isinstance(command, Control) and command.action in ("COMMIT", "ROLLBACK")
        if self.transaction.status is Status.FAILED and not ends_it:
            message = "current transaction is aborted, commands ignored until end of transaction block"
            raise PostgresError(SqlState.IN_FAILED_SQL_TRANSACTION, message)

    def describe(self, statement: Prepared) -> list[Field]:
        """Return the columns of a statement whose arguments are not known yet."""
        select = statement.select
        if statement.command is not None or select is None:
            rows = self.open(Portal(statement=statement))
            return rows.fields if rows else []
        types = statement.parameter_types
        try:
            # NULL is the second choice, because DuckDB folds some expressions with it into an untyped NULL.
            fields = select.backend.describe(select.text, [example_argument(pg_type) for pg_type in types])
        except duckdb.Error:
            if not types:
                raise
            fields = select.backend.describe(select.text, [Argument(None, pg_type.duckdb_name) for pg_type in types])
        self._last_described = {select.text: fields}
        return fields

    def open(self, portal: Portal) -> Rows | None:
        """Start the portal's query unless it has started. Return None for a statement without rows."""
        command = portal.statement.command
        select = portal.statement.select
        self.require_usable(command)
        if isinstance(command, Fetch):
            cursor = self.namespace.portal(command.name)
            if cursor.statement.select is None or cursor.statement.command is not None:
                raise PostgresError(SqlState.INVALID_CURSOR_NAME, f'portal "{command.name}" is not a query')
            return self.open(cursor)
        if portal.rows is None and isinstance(command, Show):
            portal.rows = self._show(command.name)
        elif portal.rows is None and command is None and select is not None:
            portal.rows = select.backend.run(select.text, portal.arguments)
        return portal.rows

    def open_copy(self, command: Copy, portal: Portal) -> Rows:
        """Start the query of a COPY.

        Binary data does not name its types, so a client describes the query first, perhaps on another connection. If
        reading then changes a type, the client would take the bits of a double for an integer.
        """
        select = portal.statement.select
        assert select is not None
        if portal.rows is not None:
            raise PostgresError(SqlState.INVALID_CURSOR_STATE, "the portal of a COPY can run only once")
        if command.options.format != "binary":
            portal.rows = select.backend.run(select.text, portal.arguments)
            return portal.rows
        described = self._last_described.pop(select.text, None) or select.backend.describe(
            select.text, portal.arguments
        )
        portal.rows = select.backend.run(select.text, portal.arguments)
        if [field.type for field in described] != [field.type for field in portal.rows.fields]:
            columns = ", ".join(f"{field.name} {field.type.sql_name}" for field in portal.rows.fields)
            message = f"the columns of the query changed while the topic was read, to ({columns})"
            hint = "Name the columns in the query, and cast them to these types."
            raise PostgresError(SqlState.SERIALIZATION_FAILURE, message, hint=hint)
        return portal.rows

    def perform(self, command: Control | Set | Declare, portal: Portal) -> str:
        """Run a command without rows, and return its tag."""
        match command:
            case Set(name, value, local):
                if local:
                    self.transaction.require_block("SET LOCAL")
                self.variables.set(name, value, local=local)
                return "SET"
            case Declare(name):
                self.transaction.require_block("DECLARE CURSOR")
                query = Prepared(select=portal.statement.select, size=portal.statement.size)
                cursor = Portal(statement=query, arguments=portal.arguments, size=portal.size)
                self.namespace.add_portal(name, cursor)
                self.open(cursor)
                return "DECLARE CURSOR"
            case Control("COMMIT" | "ROLLBACK" as action, None):
                commit = action == "COMMIT" and self.transaction.status is not Status.FAILED
                self.end_transaction(commit=commit)
                return "COMMIT" if commit else "ROLLBACK"
            case Control():
                self._control(command)
                return "DEALLOCATE ALL" if command == Control("DEALLOCATE") else command.action
            case _:
                assert_never(command)

    def end_transaction(self, *, commit: bool) -> None:
        self.namespace.close_portals()
        self.transaction.end(commit=commit)

    def interrupt(self) -> None:
        self._topics.interrupt()
        self._catalog.interrupt()

    def close(self) -> None:
        self.namespace.close_portals()
        self._catalog.close()

    def _transaction_start(self) -> datetime:
        return self.transaction.start()

    def _ask_catalog(self, text: str, arguments: Sequence[Argument]) -> Rows:
        return self._catalog.run(text, arguments)

    def _parse(self, tokens: list[Token]) -> Query:
        """Parse with DuckDB's keywords, and failing that with only those of PostgreSQL."""
        try:
            return parse_query(tokens, self._catalog.parser)
        except duckdb.ParserException:
            with suppress(duckdb.ParserException):
                return parse_query(with_quoted_names(tokens), self._catalog.parser)
            raise

    def _control(self, command: Control) -> None:
        """UNLISTEN and SET TRANSACTION need no action: they ask for the only state that there is."""
        match command:
            case Control("BEGIN"):
                self.transaction.begin()
            case Control("SAVEPOINT", str(name)):
                self.transaction.save(name)
            case Control("RELEASE", str(name)):
                self.transaction.release(name)
            case Control("ROLLBACK", str(name)):
                self.transaction.roll_back_to(name)
            case Control("RESET", str(name)):
                self.variables.set(name, None)
            case Control("DEALLOCATE", str(name)):
                self.namespace.statement(name)
                self.namespace.close_statement(name)
            case Control("CLOSE CURSOR", str(name)):
                self.namespace.portal(name)
                self.namespace.close_portal(name)
            case Control(action, None):
                self._discard_all(action)

    def _discard_all(self, action: str) -> None:
        if action in ("RESET", "DISCARD ALL"):
            self.variables.assignments = Assignments()
        if action in ("DEALLOCATE", "DISCARD ALL"):
            self.namespace.close_statements()
        if action in ("CLOSE CURSOR", "DISCARD ALL"):
            self.namespace.close_portals()

    def _show(self, name: str) -> Rows:
        if name == "all":
            values = self.variables.all()
            columns = {"name": list(values), "setting": list(values.values())}
        else:
            columns = {canonical_name(name): [self.variables.get(name)]}
        return Rows([field_of(column, VARCHAR) for column in columns], [pa.record_batch(columns)])
