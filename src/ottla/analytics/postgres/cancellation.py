"""Ends a session's running statement from another thread. An idle session is never interrupted."""

import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from ottla.analytics.postgres.channel import Disconnected
from ottla.analytics.postgres.errors import PostgresError, SqlState
from ottla.analytics.watchdog import GracePeriod


class Cancellation:
    """The time that is left for a statement, and the reason why it must end, if there is one.

    A statement can consist of several messages. The time between them does not count.
    """

    def __init__(self) -> None:
        self._lock = threading.RLock()
        self._interrupt: Callable[[], None] | None = None
        self._remaining_s = 0.0
        self._started = 0.0
        self._reason = ""
        self._grace: GracePeriod | None = None

    def next_statement(self, timeout_ms: int) -> None:
        with self._lock:
            self._remaining_s = timeout_ms / 1000
            self._started = time.monotonic()
            self._reason = ""

    @contextmanager
    def running(self, interrupt: Callable[[], None]) -> Iterator[None]:
        """Let other threads end the block with ``interrupt``. The resulting error is replaced by the reason."""
        self.check()
        with self._lock:
            self._interrupt = interrupt
            self._started = time.monotonic()
        try:
            yield
        except Disconnected:
            raise
        except Exception:
            self.check()
            raise
        finally:
            with self._lock:
                self._interrupt = None
                self._grace = None
                self._remaining_s -= time.monotonic() - self._started

    def check(self) -> None:
        """Raise ``PostgresError`` if the statement is cancelled. For loops outside DuckDB."""
        if self._reason:
            raise self._error()

    def cancel(self, reason: str) -> None:
        with self._lock:
            if self._interrupt is not None:
                self._reason = self._reason or reason
                self._grace = self._grace or GracePeriod()
                self._interrupt()

    def enforce(self) -> None:
        """Apply the timeout, and repeat an interrupt: DuckDB forgets one that arrives between two of its calls."""
        with self._lock:
            if self._reason or time.monotonic() - self._started > self._remaining_s:
                self.cancel("statement timeout")

    def ignored(self) -> PostgresError | None:
        """Return the error of a cancelled statement that still runs after its grace period."""
        with self._lock:
            return self._error() if self._grace is not None and self._grace.is_over() else None

    @contextmanager
    def frozen(self) -> Iterator[bool]:
        """Keep the session from beginning or ending a message. Yield True if it is within one."""
        with self._lock:
            yield self._interrupt is not None

    def _error(self) -> PostgresError:
        return PostgresError(SqlState.QUERY_CANCELED, f"canceling statement due to {self._reason}")
