"""Watches a statement from another thread: draws its progress, and stops it when the reader of stdout has ended."""

import threading
from typing import Self

import duckdb

from ottla.analytics import Connection
from ottla.cli.output.pipe import check_reader
from ottla.cli.output.printing import PROGRESS_SECONDS, Progress, count_text


class Watch:
    """A context manager around one statement. If that ``prints`` its rows, it can raise ``BrokenPipeError``."""

    def __init__(self, connection: Connection, *, prints: bool) -> None:
        self._connection = connection
        self._prints = prints
        self._progress: Progress | None = _RecordCount("read")
        self._drawing = threading.Lock()
        self._ended = threading.Event()
        self._thread = threading.Thread(target=self._run, name="ottla query watch", daemon=True)

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        self._ended.set()
        self._thread.join()
        self.hide_progress()
        if isinstance(error, duckdb.InterruptException):
            check_reader()

    def hide_progress(self) -> None:
        """Remove the progress bar for the rest of the statement."""
        with self._drawing:
            if self._progress is not None:
                self._progress.end()
            self._progress = None

    def _run(self) -> None:
        while not self._ended.wait(PROGRESS_SECONDS):
            self._draw()
            if self._prints:
                try:
                    check_reader()
                except BrokenPipeError:
                    self._connection.interrupt()

    def _draw(self) -> None:
        read, expected = self._connection.progress()
        with self._drawing:
            if self._progress is not None and expected:
                self._progress.total = expected
                self._progress.add(read - self._progress.records, 0)


class _RecordCount(Progress):
    def text(self) -> str:
        return f"read {count_text(self.records, 'record')}"
