"""The state that the scans of one run of a statement share, across DuckDB's threads."""

import threading
from collections import Counter, defaultdict
from collections.abc import Coroutine, Iterator
from concurrent.futures import Future, wait
from contextlib import ExitStack, contextmanager
from typing import Any, Final, NamedTuple

import duckdb

from ottla.analytics.errors import BadRecordError
from ottla.analytics.scans.cluster import Cluster

CANCEL_CHECK_SECONDS: Final = 0.05
_BITMAP_OFFSETS: Final = 4096


class Progress(NamedTuple):
    """Offsets that a statement has read and plans to read. ``expected`` grows with each scan that starts."""

    read: int
    expected: int


class Execution:
    """One run of a statement: its cancellation, first error, progress and skipped records."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.progress = Progress(read=0, expected=0)
        self.failure: Exception | None = None
        """The first error of a scan. DuckDB passes on only its text."""
        self.cleanup = ExitStack()
        """Closes the consumers of scans that DuckDB has not read to the end."""
        self.is_cancelled = False
        self.is_repeatable = False
        """Whether ``CompactedError`` starts another run: this one has not returned rows, or had an effect."""
        self._skipped: defaultdict[tuple[str, int, int], int] = defaultdict(int)
        """Bitmaps of offsets by topic, partition and block, so that a record counts once in any number of scans."""
        self._lock = threading.Lock()

    def request[T](self, coroutine: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine in the clients' event loop. Raises ``duckdb.InterruptException`` after a cancellation."""
        return self.cluster.portal.run(coroutine, wait=self._wait)

    @contextmanager
    def recording_failure(self) -> Iterator[None]:
        """Keep the first exception that is about to pass through DuckDB."""
        try:
            yield
        except Exception as error:
            with self._lock:
                self.failure = self.failure or error
            raise

    def record_progress(self, *, read: int = 0, expected: int = 0) -> None:
        with self._lock:
            self.progress = Progress(read=self.progress.read + read, expected=self.progress.expected + expected)

    def record_skipped(self, error: BadRecordError) -> None:
        block, bit = divmod(error.offset, _BITMAP_OFFSETS)
        with self._lock:
            self._skipped[error.topic, error.partition, block] |= 1 << bit

    def skipped(self) -> Counter[str]:
        """Return the number of skipped records by topic."""
        counts: Counter[str] = Counter()
        with self._lock:
            for (topic, _, _), bitmap in self._skipped.items():
                counts[topic] += bitmap.bit_count()
        return counts

    def check_cancelled(self) -> None:
        if self.is_cancelled:
            raise duckdb.InterruptException("the statement was interrupted")

    def _wait[T](self, future: Future[T]) -> T:
        while True:
            done, _ = wait([future], CANCEL_CHECK_SECONDS)
            self.check_cancelled()
            if done:
                return future.result()
