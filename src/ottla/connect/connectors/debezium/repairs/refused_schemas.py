"""Keeps a schema that the registry refuses from stopping the other tables.

All tables share one position in the log, so the others can only continue if the refused events are left out. That is
committed with a warning, which remains until a backfill. Where no backfill could make up for them, because the table
has no key or may not be read again, the events stay in the poll and fail the task.
"""

import time
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from msgspec import Struct

from ottla.connect.api import DataType, SourceRecord
from ottla.connect.api.output import SourceOutput
from ottla.connect.connectors.debezium.comparison.destination import Probe
from ottla.connect.connectors.debezium.events import Events
from ottla.connect.connectors.debezium.filters import TableId
from ottla.connect.connectors.debezium.incremental import UnreadableTableError
from ottla.connect.connectors.debezium.snapshot_queue import Backfill, SnapshotQueue

RETRY_SECONDS: Final = 10.0
_CAUSE: Final = "refused"


class _Verdict(Struct, frozen=True):
    key_schema: DataType | None
    value_schema: DataType | None
    refusal: str | None = None
    tables: tuple[TableId, ...] = ()
    """Those whose events are left out."""


class RefusedSchemas:
    """``probe`` returns None if a table does not exist, and raises ``UnreadableTableError``."""

    def __init__(
        self, output: SourceOutput, queue: SnapshotQueue, events: Events, probe: Callable[[TableId], Probe | None]
    ) -> None:
        self._output = output
        self._queue = queue
        self._events = events
        self._probe = probe
        self._verdicts: dict[tuple[str, str | None], _Verdict] = {}
        """By topic and operation, because transforms drop some operations and give others another schema."""
        self._next_retry = 0.0

    @property
    def tables(self) -> list[TableId]:
        """Those whose topics lack events."""
        return [table for table, warnings in self._queue.stale.items() if _CAUSE in warnings]

    def leave_out(self) -> None:
        """Remove the refused events from the poll. Call it before its offsets are committed."""
        if not (self._output.uses_registry and self._events.options.skips_refused_events):
            return
        kept = []
        passes = True
        for record in self._events.records:
            # A tombstone is left out with its delete. Sinks that unwrap ignore it, and it hides the key from backfills.
            passes = (passes or record.value is not None) and self._passes(record)
            if passes:
                kept.append(record)
        self._events.records[:] = kept

    def step(self) -> None:
        """Backfill the tables whose current schemas the registry accepts."""
        if time.monotonic() < self._next_retry:
            return
        self._next_retry = time.monotonic() + RETRY_SECONDS
        for table in self.tables:
            if table not in self._queue.pending:
                self._retry(table)
        self._verdicts = {place: verdict for place, verdict in self._verdicts.items() if verdict.refusal is None}

    def _passes(self, record: SourceRecord) -> bool:
        place = record.topic, record.value and record.value.get("op")
        verdict = self._verdicts.get(place)
        if not (verdict and verdict.value_schema is record.value_schema and verdict.key_schema is record.key_schema):
            verdict = self._verdicts[place] = self._judge(record)
        for table in verdict.tables:
            # The keys of the rows that a backfill could not emit would look stale.
            self._queue.cancel(table)
            self._queue.report_stale(table, _CAUSE, _warning(verdict.refusal))
        return not verdict.tables

    def _judge(self, record: SourceRecord) -> _Verdict:
        refusal = None if record.key is None else self._output.refusal(record)
        tables: tuple[TableId, ...] = ()
        if refusal is not None:
            tables = tuple(table for table in self._queue.known if self._events.names.topic(table) == record.topic)
        if any(map(self._queue.refusal, tables)):
            tables = ()
        return _Verdict(record.key_schema, record.value_schema, refusal, tables)

    def _retry(self, table: TableId) -> None:
        refusal = None
        with suppress(UnreadableTableError):  # The backfill reports that, with its remedy.
            if (probe := self._probe(table)) is None:
                return
            refusal = self._output.refusal(self._events.example(probe.schema, "r", *probe.example_row(), probe.source))
        if refusal is None:
            self._queue.begin(table, Backfill(reason="the registry has refused some of its events"))
        elif self._queue.stale[table][_CAUSE] != _warning(refusal):
            # After the key's subject, that of the value may need the remedy.
            del self._queue.stale[table][_CAUSE]
            self._queue.report_stale(table, _CAUSE, _warning(refusal))


def _warning(refusal: str | None) -> str:
    return f"its changes are left out until it can be backfilled, because {refusal}"
