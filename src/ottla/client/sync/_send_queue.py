"""Passes records from the caller's threads to the producer's event loop.

Invariant: the future of every record that was put in is resolved, also if the producer is closed meanwhile. When the
interpreter ends, unfinished records have a few more seconds; a warning tells how many records are left then.
"""

import atexit
import logging
import os
import threading
from collections import deque
from collections.abc import Callable, Coroutine
from concurrent.futures import Future
from contextlib import suppress
from functools import partial
from time import monotonic
from typing import Any, Final

from ottla.client._errors import ClientClosedError
from ottla.client._producer.batch import Receipt, RecordMetadata
from ottla.client.sync._portal import Portal
from ottla.wire.errors import ErrorCode

HANDED_OVER_MAX: Final = 20_000
"""The number of records by which a thread may be ahead of the loop."""
TAKEN_AT_ONCE: Final = 1_000
EXIT_SECONDS: Final = 5.0
"""How long all producers together may delay the end of the interpreter."""

logger: Final = logging.getLogger("ottla.client")

_Entry = tuple[tuple[Any, ...], dict[str, Any], Future[RecordMetadata]]


class SendQueue:
    """Passes records from many threads to the loop. One wake-up serves all records that have gathered."""

    def __init__(self, portal: Portal, send: Callable[..., Coroutine[Any, Any, Receipt]]) -> None:
        self._portal = portal
        self._send = send
        self._flush: Callable[[], Coroutine[Any, Any, None]] | None = None
        self._queue: deque[_Entry] = deque()
        self._changed = threading.Condition()
        self._draining = False
        self._process = os.getpid()
        self._unresolved = 0
        """The number of records without a result, whether queued here or sent."""

    @property
    def forked(self) -> bool:
        """True in a child process that was forked after the producer was made: the thread of the loop does not exist
        there.
        """
        return self._process != os.getpid()

    def flush_at_exit(self, flush: Callable[[], Coroutine[Any, Any, None]]) -> None:
        """Call ``flush`` in the loop if the interpreter ends before all records have a result."""
        self._flush = flush

    def put(self, args: tuple[Any, ...], options: dict[str, Any]) -> Future[RecordMetadata]:
        """Queue a record. Waits while the loop is far behind."""
        self._portal.check_caller()
        future: Future[RecordMetadata] = Future()
        with self._changed:
            while len(self._queue) >= HANDED_OVER_MAX:
                self._changed.wait()
            self._queue.append((args, options, future))
            if not self._unresolved:
                _UNFINISHED.add(self)
            self._unresolved += 1
            start = not self._draining
            self._draining = True
        if start:
            try:
                self._portal.start_soon(self._drain)
            except RuntimeError:
                self.drop_queued()
                raise
        return future

    def wait_empty(self) -> None:
        """Wait until the loop has taken all records."""
        self._portal.check_caller()
        with self._changed:
            self._changed.wait_for(self._is_empty)

    def finish(self, deadline: float) -> int:
        """Send as many records as possible until ``deadline``. Return the number of records without a result."""
        with self._changed:
            self._changed.wait_for(self._is_empty, max(0.0, deadline - monotonic()))
        with suppress(RuntimeError):
            self._portal.start_soon(self._flush_quietly)
        with self._changed:
            self._changed.wait_for(lambda: not self._unresolved, max(0.0, deadline - monotonic()))
            return self._unresolved

    def drop_queued(self) -> None:
        """Fail the records that the loop has not taken, because it ends or has ended."""
        with self._changed:
            dropped, self._queue = self._queue, deque()
            self._draining = False
            self._changed.notify_all()
        for _, _, future in dropped:
            self._resolve(future, _closed_error())

    def _is_empty(self) -> bool:
        return not self._queue and not self._draining

    async def _flush_quietly(self) -> None:
        if self._flush is not None:
            with suppress(Exception):
                await self._flush()

    async def _drain(self) -> None:
        taken: deque[_Entry] = deque()
        try:
            while taken := self._take():
                while taken:
                    args, options, future = taken[0]
                    try:
                        receipt = await self._send(*args, **options)
                    except Exception as error:
                        self._resolve(future, error)
                    else:
                        receipt.add_done_callback(partial(self._settle, future))
                    taken.popleft()
        finally:
            # The loop has ended while records were under way to it.
            for _, _, future in taken:
                self._resolve(future, _closed_error())
            if taken:
                self.drop_queued()

    def _take(self) -> deque[_Entry]:
        """Return the next records; an empty result ends the draining."""
        with self._changed:
            taken = deque(self._queue.popleft() for _ in range(min(len(self._queue), TAKEN_AT_ONCE)))
            self._draining = bool(taken)
            self._changed.notify_all()
            return taken

    def _settle(self, future: Future[RecordMetadata], receipt: Receipt) -> None:
        error = receipt.exception()
        self._resolve(future, receipt.result() if error is None else error)

    def _resolve(self, future: Future[RecordMetadata], fate: RecordMetadata | Exception) -> None:
        """Set the result of a record, unless its future was cancelled."""
        if future.set_running_or_notify_cancel():
            if isinstance(fate, Exception):
                future.set_exception(fate)
            else:
                future.set_result(fate)
        with self._changed:
            self._unresolved -= 1
            if not self._unresolved:
                _UNFINISHED.discard(self)
                self._changed.notify_all()


def _closed_error() -> ClientClosedError:
    return ClientClosedError(ErrorCode.REQUEST_TIMED_OUT, "the producer was closed before it took the record")


_UNFINISHED: Final[set[SendQueue]] = set()
"""The instances with records that have no result yet."""


@atexit.register
def finish_all() -> None:
    """Send the remaining records of producers that were not closed, and warn about records that are left."""
    deadline = monotonic() + EXIT_SECONDS
    left = sum(hand_over.finish(deadline) for hand_over in list(_UNFINISHED))
    if left:
        logger.warning(
            "%d records were not acknowledged when the program ended: close the producer, or use it in a `with` block",
            left,
        )


# A child process has no thread that could send them, and the parent process sends them anyway.
os.register_at_fork(after_in_child=_UNFINISHED.clear)
