"""Binds and starts statements, with exact decimals for the fractions without a schema unless they would be rounded.

See docs/design/sql.md#fractions.
"""

from collections.abc import Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext, suppress

import duckdb

from ottla.analytics.database import Column
from ottla.analytics.engines.interface import Engine, Form, Output, Signature
from ottla.analytics.rewriting.rounding import Cast, decimal_casts, may_round, with_literals
from ottla.analytics.statement import Statement
from ottla.analytics.user_tables import UserTables, changed_table, created_query


class Precision:
    """Stands between a session and its engine."""

    def __init__(self, engine: Engine, tables: UserTables) -> None:
        self._engine = engine
        self._tables = tables

    def bind(self, statement: Statement) -> Signature:
        """Bind a query. It reads doubles from now on if decimals would be rounded."""
        signature = self._bind(statement)
        if statement.has_fractions and self._avoid_rounding(statement):
            return self._bind(statement)
        return signature

    def submit(self, statement: Statement, form: Form, run: ExitStack) -> Output:
        """Start a statement. ``run`` must be closed after the output."""
        if statement.may_have_fractions:
            self._avoid_rounding(statement)
        run.enter_context(self._presented(statement))
        return self._engine.submit(statement.sql, statement.parameters, form)

    def columns_with_doubles(self, statement: Statement, query: str) -> list[Column] | None:
        """Return the columns that a query of the statement has with doubles in its tables, if they can be known."""
        with suppress(duckdb.BinderException, duckdb.ParserException), _reading_doubles(statement):
            with self._presented(statement, query):
                signature = self._engine.bind(query, statement.parameters)
            return None if signature.why_unknown else signature.columns
        return None

    def columns_of_new_table(self, statement: Statement) -> list[Column] | None:
        """Return ``columns_with_doubles`` for ``CREATE TABLE ... AS``, empty if unknown. Otherwise return None."""
        query = created_query(statement.sql) if statement.may_have_fractions else None
        return None if query is None else self.columns_with_doubles(statement, query) or []

    def _bind(self, statement: Statement) -> Signature:
        with self._presented(statement):
            return self._engine.bind(statement.sql, statement.parameters)

    def _presented(self, statement: Statement, text: str | None = None) -> AbstractContextManager[None]:
        """Give the user's tables doubles if the topics have them, but not the one that the text changes."""
        if not statement.reads_doubles or not statement.user_tables:
            return nullcontext()
        changed = changed_table(text or statement.text)
        return self._tables.with_doubles([table for table in statement.user_tables if table.name.lower() != changed])

    def _avoid_rounding(self, statement: Statement) -> bool:
        """Check a statement, once for each state of its columns. Return True if it now reads doubles."""
        widenings = sum(table.widenings for table in statement.tables.values())
        if statement.reads_doubles or statement.checked_widenings == widenings:
            return False
        casts = self._casts(statement)
        if casts is not None and self._convert_changed_table(statement, _rounding(casts)):
            casts = self._casts(statement)
        if casts is None:
            statement.reads_doubles = may_round(with_literals(statement.text, statement.parameters))
        elif statement.has_fractions and (rounding := _rounding(casts)):
            with _reading_doubles(statement):
                # What is still cast was written by the user, or concerns declared decimals.
                remaining = self._casts(statement)
            statement.reads_doubles = remaining is not None and not rounding <= remaining.keys()
        statement.checked_widenings = widenings
        return statement.reads_doubles

    def _convert_changed_table(self, statement: Statement, rounding: set[Cast]) -> bool:
        """Give doubles to the columns of a user's table that are too narrow for what a statement writes."""
        if not rounding or statement.words.isdisjoint(("insert", "update", "merge")):
            return False
        only = None if "insert" in statement.words else statement.words
        changed = [table for table in statement.user_tables if table.name.lower() == changed_table(statement.text)]
        for table in changed:
            self._tables.convert(table, {cast.target for cast in rounding}, only)
        return bool(changed)

    def _casts(self, statement: Statement) -> dict[Cast, bool] | None:
        with self._presented(statement):
            plan = self._engine.plan(with_literals(statement.sql, statement.parameters))
        return None if plan is None else decimal_casts(plan)


def _rounding(casts: dict[Cast, bool]) -> set[Cast]:
    return {cast for cast, rounds in casts.items() if rounds}


@contextmanager
def _reading_doubles(statement: Statement) -> Iterator[None]:
    before = statement.reads_doubles
    statement.reads_doubles = True
    try:
        yield
    finally:
        statement.reads_doubles = before
