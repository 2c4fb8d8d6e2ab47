"""Binds and starts statements, with exact decimals for the fractions without a schema unless they would be rounded.

See docs/design/sql.md#fractions.
"""

from collections.abc import Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext, suppress

import duckdb

from ottla.analytics.database import Column, words_of
from ottla.analytics.engines.interface import Engine, Form, Output, Signature
from ottla.analytics.errors import AnalyticsError
from ottla.analytics.rewriting.rounding import Cast, decimal_casts, may_round, with_literals
from ottla.analytics.statement import Statement
from ottla.analytics.user_tables import (
    UserTable,
    UserTables,
    changed_table,
    created_query,
    inserted_columns,
    is_copy_from,
)


class Precision:
    """Stands between a session and its engine."""

    def __init__(self, engine: Engine, tables: UserTables) -> None:
        self._engine = engine
        self._tables = tables

    def bind(self, statement: Statement) -> Signature:
        """Bind a query. It reads doubles from now on if decimals would be rounded."""
        signature = self._bind(statement)
        if statement.has_fractions:
            return self._bind(statement) if self._avoid_rounding(statement) else signature
        if not signature.why_unknown:
            statement.checked_widenings = _widenings(statement)
        return signature

    def submit(self, statement: Statement, form: Form, batch_rows: int, run: ExitStack) -> Output:
        """Start a statement. ``run`` must be closed after the output."""
        if statement.may_have_fractions:
            self._avoid_rounding(statement)
        if statement.reads_doubles and (table := _written_table(statement)):
            self._convert(table, statement, self._casts(statement))
        run.enter_context(self._presented(statement))
        return self._engine.submit(statement.sql, statement.parameters, form, batch_rows)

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
        widenings = _widenings(statement)
        if statement.reads_doubles or statement.checked_widenings == widenings:
            return False
        casts = self._casts(statement)
        if (table := _written_table(statement)) and self._convert(table, statement, casts):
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

    def _convert(self, table: UserTable, statement: Statement, casts: dict[Cast, bool] | None) -> bool:
        """Give doubles to the columns that may be too narrow for what a statement writes. Return True if any may.

        Without a plan that is not known, so all columns that it can write get them, until ``UserTables.restore``.
        """
        if casts is None:
            targets = {fraction.exact for fraction in table.fractions.values()}
        else:
            targets = {cast.target for cast in _rounding(casts)}
        names_columns = statement.words.isdisjoint(("insert", "copy"))
        try:
            self._tables.convert(table, targets, statement.words if names_columns else inserted_columns(statement.text))
        except AnalyticsError:
            # A mistake also leaves a statement without a plan, and its own error says more.
            with suppress(duckdb.ParserException, duckdb.NotImplementedException):
                self._engine.submit(f"EXPLAIN {statement.sql}", statement.parameters, "rows").close()
            raise
        statement.use(self._tables.named([table.name.lower() for table in statement.user_tables]))
        return bool(targets)

    def _casts(self, statement: Statement) -> dict[Cast, bool] | None:
        if is_copy_from(statement.text):
            return None  # The reader of the file rounds, without a cast in the plan.
        with self._presented(statement):
            plan = self._engine.plan(with_literals(statement.sql, statement.parameters))
        return None if plan is None else decimal_casts(plan)


def _written_table(statement: Statement) -> UserTable | None:
    """Return the table with inferred decimals to which a statement writes values."""
    tables = [table for table in statement.user_tables if table.fractions]
    if not tables or statement.words.isdisjoint(("insert", "update", "merge", "copy")):
        return None
    if words_of(statement.text)[0] == "explain" and statement.words.isdisjoint(("analyze", "analyse")):
        return None
    return next((table for table in tables if table.name.lower() == changed_table(statement.text)), None)


def _widenings(statement: Statement) -> int:
    return sum(table.widenings for table in statement.tables.values())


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
