"""One SQL statement, and the topics that it has opened."""

from typing import Final

from ottla.analytics.database import Parameters, words_of
from ottla.analytics.engines.interface import Handle
from ottla.analytics.scans.cluster import Cluster
from ottla.analytics.scans.execution import Execution
from ottla.analytics.scans.table import Table

REPEATS_MAX: Final = 5
"""How often compaction can restart a statement before it has a result."""


class Statement:
    """A statement can run several times. Each run has its own ``execution``, and all read the same extents."""

    def __init__(self, cluster: Cluster, text: str, parameters: Parameters = None) -> None:
        self.text = text
        self.parameters = parameters
        self.tables: dict[str, Table] = {}
        self.execution = Execution(cluster)
        self.stored_rows: Handle | None = None
        """The result of a statement that must run only once, because it is not a plain query."""
        self._is_interrupted = False

    def restart(self, repeats: int = 0) -> None:
        """Begin another run, after ``repeats`` that compaction has ended."""
        if self.stored_rows is None:
            self.execution = Execution(self.execution.cluster)
        self.execution.is_cancelled = self._is_interrupted
        self.execution.check_cancelled()
        self.execution.is_repeatable = repeats < REPEATS_MAX
        for table in self.tables.values():
            table.restart()

    def interrupt(self) -> None:
        """Cancel the current run and all later ones."""
        self._is_interrupted = True
        self.execution.is_cancelled = True

    def key_error(self) -> Exception | None:
        """Return why keys that the statement names cannot be decoded. Their column then has the wrong type."""
        errors = (table.decoder.key_error for table in self.tables.values())
        return next(filter(None, errors), None) if "_key" in words_of(self.text) else None

    def verify(self) -> None:
        """Raise ``TopicChangedError`` if the scans of the finished run saw different records."""
        for table in self.tables.values():
            table.verify_scans_agree(self.execution)
