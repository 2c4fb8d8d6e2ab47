"""Whether a worker runs, waits or is retrying after an error. The worker writes it, and any thread may read it."""

import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import Final

from ottla.runtime.logging import get_logger
from ottla.services.errors import describe
from ottla.streams.partitioning.key_schemas import KeySchemas
from ottla.streams.queries.status import RetriableError
from ottla.streams.task import wall_clock_ms

log = get_logger(__name__)


def split_keys_problem(topics: Iterable[str]) -> str:
    return (
        f"equal keys of {', '.join(sorted(topics))} are in different partitions, and the state of an earlier release "
        "keeps them apart, so results are wrong"
    )


def split_keys_warning(application: str, topics: Iterable[str]) -> str:
    return f"{split_keys_problem(topics)}. Stop all instances, and run `ottla streams reset {application}`"


class Health:
    """``is_retrying`` lasts from an error until all tasks have committed progress again, so that it does not flap."""

    def __init__(self) -> None:
        self.last_error: RetriableError | None = None
        self.is_retrying = False
        self.is_running = False
        """True from the start of the consumer until the worker stops or fails."""
        self.lookup_failure: str | None = None
        """Why the offsets of upstream tasks cannot be looked up, so that watermarks stand still."""
        self.split_inputs: frozenset[str] = frozenset()
        """The inputs that have equal keys in different partitions, and cannot be repartitioned any more."""
        self.key_schemas: Final = KeySchemas()
        self.step_began: float | None = None
        """When the tasks were called, on the monotonic clock, as long as they have not returned."""
        self.upstream_warnings: dict[str, str] = {}
        """By subject, why the tasks do not wait for an application before them, or do not sort what it writes."""
        self.hold_warning: str | None = None
        """The delayed records that results wait for. These results are late, but not wrong."""
        self.stalled_by: tuple[str, ...] = ()
        """The groups of the other applications that tasks wait for, and that make no progress."""
        self._commit_began: float | None = None

    @property
    def retry_cause(self) -> str | None:
        """The error from which the worker has not recovered yet, or None."""
        if self.is_retrying and self.last_error is not None:
            return self.last_error.message
        return self.lookup_failure

    @property
    def commit_seconds(self) -> float:
        """How long the current commit has waited for the cluster. The clients retry for minutes before they raise."""
        began = self._commit_began
        return 0.0 if began is None else time.monotonic() - began

    def record(self, error: Exception) -> None:
        self.last_error = RetriableError(message=describe(error), timestamp=wall_clock_ms())

    def warn_of_upstream(self, subject: str, message: str, app: str) -> None:
        """Put a warning into the status, and log the first one about its subject."""
        if subject not in self.upstream_warnings:
            log.warning(message, app=app)
        self.upstream_warnings[subject] = message

    def warn_of_hold(self, message: str | None, app: str) -> None:
        """Put the warning into the status, or remove it, and log when the wait begins."""
        if message is not None and self.hold_warning is None:
            log.warning(message, app=app)
        self.hold_warning = message

    @contextmanager
    def committing(self) -> Iterator[None]:
        self._commit_began = time.monotonic()
        try:
            yield
        finally:
            self._commit_began = None
