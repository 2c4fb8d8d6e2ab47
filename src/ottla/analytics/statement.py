"""One SQL statement, and the topics that it has opened."""

from ottla.analytics.database import Parameters
from ottla.analytics.engines.interface import Handle
from ottla.analytics.scans.cluster import Cluster
from ottla.analytics.scans.execution import Execution
from ottla.analytics.scans.table import Table


class Statement:
    """A statement can run several times. Each run has its own ``execution``, and all read the same offsets."""

    def __init__(self, cluster: Cluster, text: str, parameters: Parameters = None) -> None:
        self.text = text
        self.parameters = parameters
        self.tables: dict[str, Table] = {}
        self.execution = Execution(cluster)
        self.stored_rows: Handle | None = None
        """The result of a statement that must run only once, because it is not a plain query."""
        self._is_interrupted = False

    def restart(self) -> None:
        """Begin another run."""
        if self.stored_rows is None:
            self.execution = Execution(self.execution.cluster)
        self.execution.is_cancelled = self._is_interrupted
        self.execution.check_cancelled()
        for table in self.tables.values():
            table.readers.clear()

    def interrupt(self) -> None:
        """Cancel the current run and all later ones."""
        self._is_interrupted = True
        self.execution.is_cancelled = True

    def verify(self) -> None:
        """Raise ``TopicChangedError`` if the scans of the finished run saw different records."""
        for table in self.tables.values():
            table.verify_scans_agree(self.execution)
