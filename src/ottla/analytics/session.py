"""Runs statements in DuckDB, one at a time: restarts, errors, interruption and shutdown.

DuckDB waits for its threads when it ends a query, and they may be waiting for a broker. So the execution is always
cancelled first. For the same reason DuckDB never runs in the main thread, which has to be free to handle Ctrl-C.
"""

import atexit
import os
import threading
from collections.abc import Callable
from contextlib import ExitStack, suppress
from shutil import rmtree
from tempfile import mkdtemp

import duckdb
from msgspec.structs import replace

from ottla.analytics import advice, headers
from ottla.analytics.catalog import Catalog, OutdatedViewError
from ottla.analytics.database import open_database
from ottla.analytics.decoding import WiderColumnsError
from ottla.analytics.engines import engine_for
from ottla.analytics.engines.interface import BATCH_ROWS, Form, Output, Signature
from ottla.analytics.errors import AnalyticsError, BadRecordError, CompactedError, LateColumnsError
from ottla.analytics.precision import Precision
from ottla.analytics.rewriting.fractions import without_conversions
from ottla.analytics.scans.cluster import Cluster
from ottla.analytics.scans.execution import CANCEL_CHECK_SECONDS
from ottla.analytics.scans.late_topics import LateTopics
from ottla.analytics.settings import ClientSettings, TableSettings
from ottla.analytics.statement import Statement
from ottla.analytics.statement_thread import StatementThread
from ottla.analytics.user_tables import UserTables


class Session:
    """The database and the clients of a connection. ``interrupt`` and ``close`` may be called from any thread."""

    def __init__(
        self, clients: ClientSettings, tables: TableSettings, *, memory_limit: str, threads: int, sandboxed: bool
    ) -> None:
        with ExitStack() as resources:
            self._directory = directory = mkdtemp(prefix="ottla-query-")
            resources.callback(rmtree, directory, ignore_errors=True)
            self.database = open_database(
                memory_limit=memory_limit, threads=threads, spill_directory=directory, sandboxed=sandboxed
            )
            resources.callback(self.database.close)
            self.database.execute(headers.CREATE_MACRO)
            self.cluster = Cluster(clients)
            resources.callback(self.cluster.close)
            self._resources = resources.pop_all()
        self.engine = engine_for(self.database)
        self.catalog = Catalog(self.engine, tables, Statement(self.cluster, ""))
        self.user_tables = UserTables(self.database)
        self.precision = Precision(self.engine, self.user_tables)
        self.outputs = ExitStack()
        """DuckDB's open results of the current run."""
        self.run_number = 0
        """Changes whenever a run ends."""
        self.has_unread_rows = False
        """Whether another run would cut off a result."""
        self.late_topics: LateTopics = set()
        self.thread = StatementThread(self._interrupt)
        self._lock = threading.Lock()
        self._is_closed = False
        self._process = os.getpid()
        # DuckDB's threads must not call into Python while the interpreter shuts down.
        atexit.register(self.close)

    def run[T](self, statement: Statement, action: Callable[[], T], *, keep_open: bool = False) -> T:
        """End the current run, and begin one with ``action``. Repeat it if the statement's tables have to change."""

        def attempts() -> T:
            repeats = 0
            while True:
                self._end_run()
                self.catalog.statement = statement
                statement.restart(repeats)
                try:
                    self.catalog.adapt_views()
                    value = action()
                except Exception as error:
                    cause = self._fail(error)
                    repeats += isinstance(cause, CompactedError)
                    if self._can_repeat(cause):
                        continue
                    raise self._explained(cause) from cause.__cause__
                statement.execution.is_repeatable = False
                if not keep_open:
                    self._end_run()
                return value

        return self._exclusively(attempts)

    def resume[T](self, run_number: int, action: Callable[[], T]) -> T:
        """Continue a run that was kept open. It cannot be repeated, because the caller has some of its rows."""

        def check_open() -> None:
            if run_number != self.run_number:
                raise AnalyticsError("the rest of this result is gone: it was closed, or another statement has run")

        def step() -> T:
            check_open()
            try:
                self.catalog.statement.execution.check_cancelled()
                return action()
            except Exception as error:
                cause = self._fail(error)
                if isinstance(cause, WiderColumnsError):
                    self.late_topics.add(cause.topic)
                raise self._explained(cause) from cause.__cause__

        # The statement that holds the lock may be the caller, if the result was registered as a table.
        check_open()
        return self._exclusively(step)

    def bind(self, statement: Statement) -> Signature:
        """Bind a statement, from an action of ``run``."""
        signature = self.precision.bind(statement)
        return replace(signature, columns=statement.as_written(signature.columns))

    def submit(self, statement: Statement, form: Form, batch_rows: int = BATCH_ROWS) -> Output:
        """Start a statement in DuckDB, from an action of ``run``. Its output is open until the run ends."""
        if statement.stored_rows is None:
            output = self.precision.submit(statement, form, batch_rows, self.outputs)
        else:
            output = self.engine.submit(f"FROM {statement.stored_rows.name}", None, form, batch_rows)
        self.outputs.callback(output.close)
        output.columns = statement.as_written(output.columns)
        return output

    def is_idle(self) -> bool:
        """Return True if a run would neither wait for a statement nor end one."""
        return not (self._is_closed or self._lock.locked() or self.has_unread_rows)

    def finish(self, statement: Statement) -> None:
        """End the run of a statement, if it is the current one."""
        if self.thread.is_abandoned:
            return  # The run was interrupted, so it ends as soon as DuckDB returns.
        with self._lock:
            if self.catalog.statement is statement:
                self._end_run()

    def interrupt(self) -> None:
        self.thread.interrupt()

    def close(self) -> None:
        if self._process != os.getpid():
            return
        self._is_closed = True
        if self.thread.is_abandoned:
            atexit.unregister(self.close)
            rmtree(self._directory, ignore_errors=True)
            threading.Thread(target=self._close, name="analytics close", daemon=True).start()
        else:
            self._close()

    def _interrupt(self) -> None:
        self.catalog.statement.interrupt()
        with suppress(duckdb.ConnectionException):
            self.database.interrupt()

    def _close(self) -> None:
        while not self._lock.acquire(timeout=CANCEL_CHECK_SECONDS):
            self.interrupt()
        try:
            with self._resources:
                self._end_run()
                self.catalog.close()
        finally:
            self._lock.release()
            atexit.unregister(self.close)

    def _end_run(self) -> None:
        execution = self.catalog.statement.execution
        execution.is_cancelled = True
        self.run_number += 1
        self.has_unread_rows = False
        with execution.cleanup:
            self.outputs.close()
        self.user_tables.restore()

    def _fail(self, error: Exception) -> Exception:
        """End the run after an error, and return its original cause."""
        statement = self.catalog.statement
        cause = statement.execution.failure or error
        self._end_run()
        if isinstance(cause, WiderColumnsError):
            table = statement.tables[cause.topic]
            table.decoder = cause.decoder
            table.widest = None
            table.widenings += 1
        return cause

    def _can_repeat(self, error: Exception) -> bool:
        if isinstance(error, duckdb.CatalogException):
            return self.catalog.declare_missing(error)
        if isinstance(error, CompactedError):
            return self.catalog.statement.execution.is_repeatable
        if isinstance(error, duckdb.OutOfRangeException | duckdb.ConversionException):
            try:
                return self.catalog.widen_types(error)
            finally:
                self._end_run()
        if isinstance(error, duckdb.BinderException):
            try:
                return self.catalog.resolve(error)
            finally:
                self._end_run()
        return isinstance(error, WiderColumnsError | OutdatedViewError)

    def _explained(self, error: Exception) -> Exception:
        if isinstance(error, WiderColumnsError):
            reason = f"{error.reason}; rows with the earlier columns were already returned"
            late = LateColumnsError(error.topic, error.partition, error.offset, reason)
            late.add_note(advice.RUN_AGAIN)
            return late
        if isinstance(error, BadRecordError):
            error.add_note(advice.SKIPPING)
        if isinstance(error, duckdb.OutOfMemoryException):
            error.add_note(advice.MORE_MEMORY)
        if isinstance(error, duckdb.BinderException) and (key_error := self.catalog.statement.key_error()):
            return key_error
        if isinstance(error, duckdb.Error):
            message = without_conversions(str(error))
            return self.catalog.explain(error if message == str(error) else type(error)(message))
        return error

    def _exclusively[T](self, action: Callable[[], T]) -> T:
        self.cluster.portal.check_caller()

        def locked() -> T:
            with self._lock:
                if self._is_closed:
                    raise AnalyticsError("the connection is closed")
                return action()

        if threading.current_thread() is threading.main_thread():
            return self.thread.run(locked)
        return locked()
