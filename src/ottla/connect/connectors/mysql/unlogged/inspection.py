"""The periodic look at the server, for what the binlog does not tell."""

from collections.abc import Iterator

from ottla.connect.connectors.debezium.filters import TableId
from ottla.connect.connectors.mysql.capture import Capture
from ottla.connect.connectors.mysql.position import Coordinates
from ottla.connect.connectors.mysql.recovery import Recovery
from ottla.connect.connectors.mysql.unlogged import checks


class Inspection:
    def __init__(self, capture: Capture) -> None:
        self._capture = capture
        self._unknown_tables: list[TableId] = []
        """The captured tables that the catalog had and the history lacked, when the binlog ended at ``_listed_at``."""
        self._listed_at = Coordinates("", 0)

    def problems(self) -> list[str]:
        """Inspect the server, and return what belongs in the task's status."""
        capture = self._capture
        tables = capture.captured()
        if not self._unknown_tables:  # Otherwise a stream that always lags would never get to them.
            self._unknown_tables = [table for table in tables if table not in capture.history]
            self._listed_at = capture.server.end().coordinates
        unlogged = checks.unlogged_tables(capture, tables)
        capture.suspects.hold(dict.fromkeys(unlogged, "the server did not log its changes for a while"))
        findings = (*checks.wrong_settings(capture), *dict.fromkeys(unlogged.values()), *checks.hidden_tables(capture))
        return [checks.with_fix(finding) for finding in findings]

    def has_unknown_tables(self, cursor: Coordinates) -> bool:
        """Return True if ``adopt_unknown_tables`` is due: the stream has passed any statement that has created them."""
        return bool(self._unknown_tables) and cursor.order >= self._listed_at.order

    def adopt_unknown_tables(self, cursor: Coordinates) -> Iterator[bool]:
        """Capture the tables that a privilege has revealed, or that were created with ``sql_log_bin=0``."""
        capture = self._capture
        unknown = [table for table in self._unknown_tables if table not in capture.history]
        self._unknown_tables = []
        for table in unknown:
            capture.history.put(table, None)
            capture.adopt(table)
        if unknown:
            yield from Recovery(capture).complete_history(cursor)
