"""Runs DuckDB for the main thread, which stays free to handle Ctrl-C and to give up on a statement."""

import threading
from collections.abc import Callable
from concurrent.futures import Future, wait
from contextlib import AbstractContextManager, nullcontext
from typing import Any

import duckdb

from ottla.analytics.errors import AnalyticsError
from ottla.analytics.scans.execution import CANCEL_CHECK_SECONDS
from ottla.analytics.watchdog import GracePeriod, MemoryCeiling


class StatementThread:
    """A thread cannot be killed. One that ignores its interrupt is abandoned, and runs until DuckDB returns."""

    def __init__(self, interrupt: Callable[[], None]) -> None:
        self.ceiling: MemoryCeiling | None = None
        """Set by `ottla query`, which ends its process if a statement is abandoned or has exceeded the ceiling."""
        self.may_abandon = True
        """False in a process whose watchdog ends it instead. The session could not go on beside such a statement."""
        self.has_overrun = False
        self._interrupt = interrupt
        self._grace: GracePeriod | None = None
        self._abandoned: Future[Any] | None = None

    @property
    def is_abandoned(self) -> bool:
        """Whether a statement is still running although ``run`` has raised."""
        return self._abandoned is not None and not self._abandoned.done()

    def run[T](self, action: Callable[[], T]) -> T:
        """Run an action in a new thread, and wait for it."""
        if self.is_abandoned:
            raise AnalyticsError("an interrupted statement is still running in DuckDB: open another connection")
        future: Future[T] = Future()
        self._grace = None

        def work() -> None:
            if future.set_running_or_notify_cancel():
                try:
                    future.set_result(action())
                except BaseException as error:
                    future.set_exception(error)

        try:
            try:
                threading.Thread(target=work, name="analytics statement", daemon=True).start()
                overrun = self._wait(future)
            except BaseException:
                future.cancel()
                # Also if the action has just ended: its rows are lost, so its result must not continue.
                self.interrupt()
                self._wait(future)
                raise
        finally:
            if not future.done():
                self._abandoned = future
        if overrun is not None:
            self.has_overrun = True
            self.interrupt()
            raise duckdb.OutOfMemoryException(overrun)
        if not future.done():
            raise duckdb.InterruptException("the statement was interrupted, but DuckDB is still running it")
        return future.result()

    def interrupt(self) -> None:
        """Interrupt the statement, and begin its grace period. Any thread may call this."""
        self._grace = self._grace or GracePeriod()
        self._interrupt()

    def outside_limit(self) -> AbstractContextManager[None]:
        """Exempt the memory that a block takes from the ceiling."""
        return nullcontext() if self.ceiling is None else self.ceiling.suspended()

    def _wait[T](self, future: Future[T]) -> str | None:
        """Wait for the end of the action or of its grace period. Return a message if the memory is exceeded first."""
        while True:
            # With a timeout, because a signal may be delivered to another thread.
            wait([future], CANCEL_CHECK_SECONDS)
            if self.ceiling is not None and (overrun := self.ceiling.overrun()):
                return overrun
            grace = self._grace
            if future.done() or (self.may_abandon and grace is not None and grace.is_over()):
                return None
            if grace is not None:
                # DuckDB forgets an interrupt that arrives between two of its calls.
                self._interrupt()
