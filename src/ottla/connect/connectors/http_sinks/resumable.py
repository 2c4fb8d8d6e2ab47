"""A ``put`` of several requests that continues where it failed, so that a retry repeats nothing that was written."""

from abc import abstractmethod
from collections import deque
from collections.abc import Iterable, Sequence

from ottla.connect.api import RetriableError, SinkContext, SinkRecord, SinkTask
from ottla.runtime.logging import get_logger
from ottla.wire.conditions import is_erasure

log = get_logger(__name__)


class ResumableTask[Work](SinkTask):
    """Turns records into a queue of work, and keeps the queue while the worker backs off."""

    def __init__(self, context: SinkContext) -> None:
        self.context = context
        self.pending: deque[Work] = deque()
        self.retries = 0
        """Of the current step."""
        self._reports: list[tuple[SinkRecord, Exception]] = []

    @abstractmethod
    def plan(self, records: Sequence[SinkRecord]) -> Iterable[Work]:
        """Return the work for these records, without contacting the server."""

    @abstractmethod
    def step(self) -> None:
        """Do some of the ``pending`` work and remove it. After a ``RetriableError`` it is called again."""

    def put(self, records: Sequence[SinkRecord]) -> None:
        if self.retries:
            # The worker has discarded the dead letters of the failed attempt.
            for record, error in self._reports:
                self.context.report(record, error)
        else:
            self._reports.clear()
            self.pending = deque(self.plan(records))
        while self.pending:
            try:
                self.step()
            except RetriableError:
                self.retries += 1
                raise
            self.retries = 0

    def report(self, record: SinkRecord, error: Exception) -> None:
        """Apply the error policy to a bad record."""
        self.context.report(record, error)
        self._reports.append((record, error))

    def drop(self, record: SinkRecord, error: Exception, reason: str) -> None:
        """Count a record that a setting skips. A refused erasure is reported, because the target keeps the key."""
        if record.original is not None and is_erasure(record.original.value, record.original.headers):
            self.report(record, error)
        else:
            self.context.dropped(reason)

    def log_skipped(self, record: SinkRecord, reason: str) -> None:
        topic, partition = record.topic_partition
        position = f"{topic}-{partition} at offset {record.offset}"
        log.warning("record skipped", connector=self.context.name, record=position, reason=reason)
