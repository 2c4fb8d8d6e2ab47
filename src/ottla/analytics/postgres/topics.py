"""Queries of topics, on a session's sandboxed connection."""

import re
from collections import Counter
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

from ottla.analytics.connection import Connection
from ottla.analytics.database import Column, literal
from ottla.analytics.postgres.dialect.functions import Macros
from ottla.analytics.postgres.dialect.names import with_column_names
from ottla.analytics.postgres.dialect.translation import translate
from ottla.analytics.postgres.errors import unsupported
from ottla.analytics.postgres.portals import Rows
from ottla.analytics.postgres.settings import DATABASE
from ottla.analytics.postgres.statements.tokens import substitute
from ottla.analytics.postgres.statements.trees import Parser, find, transform
from ottla.analytics.postgres.values.arguments import Argument
from ottla.analytics.postgres.values.types import Field, field_of
from ottla.analytics.postgres.variables import Variables
from ottla.analytics.result import Result

_EXPLAIN: Final = re.compile(r"(explain\s+(analyze\s+)?)?", re.IGNORECASE)
# DuckDB has these too, but they describe its own database, or return a constant.
_SERVER_FUNCTIONS: Final = re.compile(
    r"pg_(?!typeof$|sleep$)\w+|has_\w+_privilege|inet_\w+_(addr|port)|(col|obj|shobj)_description"
    r"|version|format_type|txid_current|current_(query|schemas|setting)"
)


class Topics:
    """Implements ``Backend``. The connection runs one query at a time, while a session can have many open portals."""

    def __init__(self, connection: Connection, variables: Variables, free_bytes: Callable[[], int]) -> None:
        self._connection = connection
        self._variables = variables
        self.free_bytes = free_bytes
        self._streaming: Rows | None = None
        self._zone = ""
        names = {"current_catalog": DATABASE, "current_database": DATABASE, "current_schema": "public"}
        names |= dict.fromkeys(
            ("current_role", "current_user", "session_user", "user"), variables.get("session_authorization")
        )
        for function, name in names.items():
            connection.database.execute(f'CREATE MACRO "{function}"() AS {literal(name)}')
        self._parser = Parser(connection.database)
        self._macros = Macros(lambda statement: connection.database.execute(statement).fetchall())

    def names(self) -> list[str]:
        return self._connection.topics()

    def columns(self, topic: str, *, latest: bool) -> list[Field]:
        return _fields(self._idle_connection().columns(topic, latest))

    def describe(self, text: str, arguments: Sequence[Argument] = ()) -> list[Field]:
        return _fields(self._idle_connection().describe(*self._translated(text, arguments)))

    def run(self, text: str, arguments: Sequence[Argument]) -> Rows:
        warnings: list[str] = []
        self._connection.warn = warnings.append
        result = self._idle_connection().sql(*self._translated(text, arguments))
        _fields(result.columns)  # Refuse an unsupported type before reading.
        batches = result.batches()  # This can widen the columns.
        new_warnings = _Warnings(result, warnings)
        self._streaming = Rows(_fields(result.columns), batches, new_warnings=new_warnings, close=result.close)
        return self._streaming

    def interrupt(self) -> None:
        self._connection.interrupt()

    def _translated(self, text: str, arguments: Sequence[Argument]) -> tuple[str, dict[str, object]]:
        """Return the query for DuckDB, and the values of the parameters that it uses. The connection must be idle."""
        text, values = _with_casts(text, arguments)
        prefix = _EXPLAIN.match(text)
        assert prefix is not None
        tree = self._parser.parse(text[prefix.end() :])
        assert tree is not None
        if tree.get("from_table", {}).get("show_type") == "SHOW_SPECIAL":
            return text, values  # DuckDB cannot turn SHOW TABLES back into text.
        tables = {id(table["function"]) for table in find(tree, "TABLE_FUNCTION")}
        for call in find(tree, "FUNCTION"):
            if id(call) not in tables and _SERVER_FUNCTIONS.fullmatch(name := call["function_name"].lower()):
                raise unsupported(f"{name}() outside a query of the catalog")
        tree = translate(transform(tree, partial(with_column_names, source=text)), self._parser, values)
        body = self._parser.text(tree)
        self._macros.create_for(body)
        used = {parameter["identifier"] for parameter in find(tree, "VALUE_PARAMETER")}
        return prefix[0] + body, {number: values[number] for number in used}

    def _idle_connection(self) -> Connection:
        if self._streaming is not None:
            reason = "the unread rows of this cursor were too large to keep during another query: use two connections"
            self._streaming.hold(self.free_bytes(), reason)
            self._streaming = None
        if (zone := self._variables.get("TimeZone")) != self._zone:
            self._connection.sql(f"SET TimeZone = {literal(zone)}").close()
            self._zone = zone
        self._connection.reads_doubles = self._variables.get("fractions") == "double"
        return self._connection


class _Warnings:
    """Reports each warning of a statement and each skipped record once, also if the result is fetched in parts."""

    def __init__(self, result: Result, warnings: Sequence[str]) -> None:
        self._result = result
        self._unreported = warnings
        self._reported: Counter[str] = Counter()

    def __call__(self) -> list[str]:
        new = Counter(self._result.skipped) - self._reported
        self._reported += new
        warnings, self._unreported = self._unreported, ()
        return [*warnings, *(f"bad records skipped in topic {topic}: {count}" for topic, count in new.items())]


def _with_casts(text: str, arguments: Sequence[Argument]) -> tuple[str, dict[str, object]]:
    """Return the query with a cast around each parameter, and the values of the parameters that it uses."""
    values: dict[str, object] = {}

    def use(number: int) -> str:
        values[str(number)] = arguments[number - 1].value
        return f"${number}"

    return substitute(text, arguments, use), values


def _fields(columns: Sequence[Column]) -> list[Field]:
    return [field_of(column.name, column.type) for column in columns]
