"""Tasks in this process, with the worker's reaction to their errors: repeat the call, restart, or stay failed."""

import traceback
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Any

from harness.histories.outcome import CounterexampleError
from harness.histories.topics import Topics
from ottla.connect.api import PermanentError, RetriableError
from ottla.connect.tasks.job import DEFECTS
from ottla.connect.testing import SourceTester
from ottla.services.errors import causes, describe, is_rejection


def is_permanent(error: Exception) -> bool:
    return is_rejection(error) or any(isinstance(cause, PermanentError) for cause in causes(error))


def reject_defect(error: Exception, place: str) -> None:
    """Raise for an exception that names no cause, even if a restart would get past it."""
    if isinstance(error, DEFECTS):
        stack = "".join(traceback.format_exception(error, limit=-4))
        raise CounterexampleError(f"{place} raised {type(error).__name__}", stack) from error


class Source:
    """A source connector with one task."""

    def __init__(self, config: Mapping[str, str], topics: Topics) -> None:
        self.topics = topics
        self.is_started = False
        self.error: Exception | None = None
        """Why the last poll failed, if it did."""
        self.config = config
        self._tester: SourceTester | None = None
        self._is_open = False

    @property
    def has_failed(self) -> bool:
        """True if only an operator would restart the task."""
        return self.error is not None and is_permanent(self.error)

    @property
    def status(self) -> str:
        if self.error is not None:
            return describe(self.error)
        return (self._tester and self._tester.waiting) or ""

    @property
    def table_offsets(self) -> dict[str, Mapping[str, Any]]:
        """The committed progress of each table's snapshot."""
        offsets = self._tester.offsets if self._tester else []
        return {
            partition["table"]: offset for partition, offset in offsets if "table" in partition and "snapshot" in offset
        }

    @property
    def pending(self) -> list[str]:
        return [table for table, offset in self.table_offsets.items() if offset["snapshot"] != "completed"]

    def poll(self) -> int:
        """Poll and commit. Return the number of records."""
        if not self.is_started or self.has_failed:
            return 0
        with self._supervised():
            tester = self._opened()
            tester.poll()
            return len(tester.produced)
        return 0

    def kill(self) -> None:
        """End the task after a poll whose transaction is not committed."""
        if self._is_open:
            with self._supervised():
                self._opened().poll(commit=False)
        self.close()

    def reconfigure(self, changes: Mapping[str, str]) -> None:
        """Change settings, which restarts even a task that has failed."""
        self.config = {**self.config, **changes}
        self.close()
        with self._supervised():
            self._opened()

    def snapshot(self, namespace: str, table: str) -> None:
        """Request what an execute-snapshot signal does. The histories have no channel for signals."""
        self.poll()
        with self._supervised():
            task: Any = self._opened().task
            task.recapture(namespace, table, only_differences=False)
        self.poll()

    def stop(self) -> None:
        self.is_started = False
        self.close()

    def close(self) -> None:
        self._is_open = False
        if self._tester is not None:
            self._tester.close()

    def _opened(self) -> SourceTester:
        if self._tester is None:
            self._tester = SourceTester(self.config, topics=self.topics)
        elif not self._is_open:
            self._tester.restart(dict(self.config.items() - self._tester.config.text.items()))
        self._is_open = True
        return self._tester

    @contextmanager
    def _supervised(self) -> Iterator[None]:
        self.error = None
        try:
            yield
        except Exception as error:
            self.error = error
            reject_defect(error, "the source")
            if not isinstance(error, RetriableError):
                self.close()
