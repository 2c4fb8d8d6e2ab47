"""Queries of topics, on a session's sandboxed connection."""

import re
from collections import Counter
from collections.abc import Callable, Sequence
from datetime import datetime
from typing import Final

import duckdb
import pyarrow as pa
from duckdb.sqltypes import VARCHAR

from ottla.analytics.connection import Connection
from ottla.analytics.database import Column, literal
from ottla.analytics.field_names import FieldNames
from ottla.analytics.postgres.dialect.clock import Clock
from ottla.analytics.postgres.dialect.functions import PLACES, Macros, calls
from ottla.analytics.postgres.errors import PostgresError
from ottla.analytics.postgres.portals import Rows
from ottla.analytics.postgres.settings import DATABASE
from ottla.analytics.postgres.statements.trees import Parser
from ottla.analytics.postgres.translator import Translator
from ottla.analytics.postgres.values.arguments import Argument
from ottla.analytics.postgres.values.types import Field, field_of
from ottla.analytics.postgres.variables import Variables
from ottla.analytics.result import Result

_BEYOND_NUMERIC: Final = "<failure>the result is beyond the range of numeric"
"""The error of ``_numeric_result`` in ``dialect/definitions/numbers.sql``."""


class Topics:
    """Implements ``Backend``. The connection runs one query at a time, while a session can have many open portals."""

    def __init__(
        self,
        connection: Connection,
        variables: Variables,
        *,
        free_bytes: Callable[[], int],
        transaction_start: Callable[[], datetime],
        ask_catalog: Callable[[str, Sequence[Argument]], Rows],
    ) -> None:
        self._connection = connection
        self._variables = variables
        self.free_bytes = free_bytes
        self.transaction_start = transaction_start
        self._streaming: Rows | None = None
        self._zone = ""
        names = {"current_catalog": DATABASE, "current_database": DATABASE, "current_schema": "public"}
        names |= dict.fromkeys(
            ("current_role", "current_user", "session_user", "user"), variables.get("session_authorization")
        )
        for function, name in names.items():
            self._execute(f'CREATE MACRO "{function}"() AS {literal(name)}')
        self._translator = Translator(Parser(connection.database), ask_catalog, self._describe_part)
        self._macros = Macros(self._execute)
        self._clock = Clock(self._execute)

    def names(self) -> list[str]:
        return self._connection.topics()

    def columns(self, topic: str, *, latest: bool) -> list[Field]:
        return _fields(self._idle_connection().columns(topic, latest))

    def describe(self, text: str, arguments: Sequence[Argument] = ()) -> list[Field]:
        return _fields(self._columns_of(text, arguments))

    def run(self, text: str, arguments: Sequence[Argument]) -> Rows:
        """A query whose first rows overflow a decimal runs again, with fewer places for quotients and means.

        If no decimal holds a result of ``exp`` or the like, their product, or what it computes from a literal such as
        ``1e30``, it runs again with doubles for them.
        """
        self._idle_connection()
        query, values = self._translator.translate(text, arguments)
        self._clock.set(self.transaction_start())
        warnings: list[str] = []
        self._connection.warn = warnings.append
        places, *fewer = PLACES
        keeps_doubles = False
        while True:
            self._macros.use_numbers(places, keeps_doubles=keeps_doubles)
            try:
                return self._start(query, values, warnings)
            except (duckdb.ConversionException, duckdb.OutOfRangeException) as error:
                is_literal_too_large = "DECIMAL" in str(error) and calls(query, "_large_literal")
                if (_BEYOND_NUMERIC in str(error) or is_literal_too_large) and not keeps_doubles:
                    keeps_doubles = True
                elif fewer and _needs_fewer_places(error, places) and self._macros.has_setting(query, "places"):
                    places = fewer.pop(0)
                elif not keeps_doubles and _is_overflow(error) and self._macros.has_setting(query, "inexact"):
                    places, *fewer = PLACES
                    keeps_doubles = True
                else:
                    raise

    def interrupt(self) -> None:
        self._connection.interrupt()

    def _describe_part(self, text: str, arguments: Sequence[Argument]) -> list[Field]:
        """A table in a query can have a type that no result can, such as ``BIT``. That counts as text."""
        fields = []
        for column in self._columns_of(text, arguments):
            try:
                fields.append(field_of(column.name, column.type))
            except PostgresError:
                fields.append(field_of(column.name, VARCHAR))
        return fields

    def _columns_of(self, text: str, arguments: Sequence[Argument]) -> Sequence[Column]:
        connection = self._idle_connection()
        query, values = self._translator.translate(text, arguments)
        self._macros.use_numbers()
        self._macros.create_for(query)
        return connection.describe(query, values)

    def _start(self, query: str, values: dict[str, object], warnings: list[str]) -> Rows:
        """Start again whenever binding or reading shows that the macros lack the names of fields."""
        while True:
            self._macros.create_for(query)
            result = self._connection.sql(query, values)
            _fields(result.columns)  # Refuse an unsupported type before reading.
            if not self._macros.use_field_names(result.field_names):
                batches = result.batches(complete=False)  # This can widen the columns.
                if not self._macros.use_field_names(names := result.field_names):
                    break
            result.close()
        named = (_with_own_names(batch, names) for batch in batches) if names.structs else batches
        new_warnings = _Warnings(result, warnings)
        self._streaming = Rows(_fields(result.columns), named, new_warnings=new_warnings, close=result.close)
        return self._streaming

    def _execute(self, statement: str) -> None:
        self._connection.database.execute(statement).fetchall()

    def _idle_connection(self) -> Connection:
        if self._streaming is not None:
            reason = "the unread rows of this cursor were too large to keep during another query: use two connections"
            self._streaming.hold(self.free_bytes(), reason)
            self._streaming = None
        if (zone := self._variables.get("TimeZone")) != self._zone:
            self._connection.sql(f"SET TimeZone = {literal(zone)}").close()
            self._zone = zone
        self._connection.reads_doubles = self._variables.get("fractions") == "double"
        self._connection.may_read_hugeints = False  # In PostgreSQL, the overflow of a bigint is an error.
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
        warnings, self._unreported = dict.fromkeys(self._unreported), ()
        return [*warnings, *(f"bad records skipped in topic {topic}: {count}" for topic, count in new.items())]


def _is_overflow(error: duckdb.Error) -> bool:
    return "DECIMAL(38" in str(error) or "HUGEINT addition" in str(error)


def _needs_fewer_places(error: duckdb.Error, places: int) -> bool:
    """Return True if the error is about a sum, or a decimal with as many digits before the point as a quotient."""
    types = re.findall(r"DECIMAL\((\d+), ?(\d+)\)", str(error))
    is_sum = "DECIMAL(38)" in str(error) or "HUGEINT addition" in str(error)
    return is_sum or any(int(precision) - int(scale) == 38 - places for precision, scale in types)


def _with_own_names(batch: pa.RecordBatch, names: FieldNames) -> pa.RecordBatch:
    return pa.record_batch([names.within(column) for column in batch.columns], names=batch.schema.names)


def _fields(columns: Sequence[Column]) -> list[Field]:
    return [field_of(column.name, column.type) for column in columns]
