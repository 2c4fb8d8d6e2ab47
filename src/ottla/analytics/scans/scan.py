"""One pass over a topic: fetches the planned offsets, and yields the requested columns of the matching records."""

import threading
import time
from collections.abc import Callable, Collection, Iterator, Sequence
from functools import cache
from typing import Final

import pyarrow as pa
import pyarrow.compute as pc

from ottla.analytics.decoding import Decoded, WiderColumnsError
from ottla.analytics.decoding.columns import KEY
from ottla.analytics.errors import BadRecordError, CompactedError, IncompleteHistoryError
from ottla.analytics.scans import latest
from ottla.analytics.scans.execution import Execution
from ottla.analytics.scans.extent import Gaps
from ottla.analytics.scans.metadata import (
    HEADERS,
    OFFSET,
    PARTITION,
    TIMESTAMP,
    headers_of,
    positions_of,
    without_erasures,
)
from ottla.analytics.scans.planning import Plan, overwritten_partitions, plan_scan
from ottla.analytics.scans.predicates import And, Between, Condition, matches
from ottla.analytics.scans.reader import Reader
from ottla.analytics.scans.table import Table
from ottla.analytics.settings import TableSettings
from ottla.client import RecordBatch

QUICK_WIDENINGS_MAX: Final = 2
"""After this many restarts of a statement for wider columns, a scan looks at all its records before the next."""
CLEANING_SECONDS_MAX: Final = 3600
"""``delete.retention.ms`` counts from the start of a cleaning, which may remove the tombstone's record much later."""

OnBad = Callable[[BadRecordError], None]


class Scan:
    """Reads the rows of a table, or with ``changes`` the input of its ``latest`` view."""

    def __init__(
        self,
        execution: Execution,
        table: Table,
        settings: TableSettings,
        *,
        schema: pa.Schema,
        conditions: Sequence[Condition],
        changes: bool,
        words: frozenset[str],
    ) -> None:
        self._execution = execution
        self._table = table
        self._decoder = table.decoder
        self._settings = settings
        self._schema = schema
        self._changes = changes
        self._history_ms = None if settings.partial_history else settings.as_of_ms
        self._words = words
        if settings.as_of_ms is not None:
            conditions = [*conditions, Between(column=TIMESTAMP.name, stop=settings.as_of_ms + 1)]
        self._condition = And(terms=conditions) if conditions else None

    def batches(self) -> Iterator[pa.RecordBatch]:
        began = time.monotonic()
        finished = threading.Event()
        self._table.scans.append(finished)
        extent = self._table.extent
        readers: list[Reader] = []
        while (part := extent.part(len(readers))) is not None:
            # Only the first part begins at the log start offsets.
            history_ms = None if readers else self._history_ms
            plan = self._execution.request(plan_scan(self._execution.cluster, part, self._condition, history_ms))
            reader = Reader(self._execution, part, plan.ranges)
            readers.append(reader)
            yield from self._read(plan, reader)
            extent.cover(self._execution, _gaps(plan, reader))
        compacted = {partition for reader in readers for partition in reader.compacted}
        if compacted and self._history_ms is not None:
            # Later records may have arrived since the plan, or have outlived ``min.compaction.lag.ms``.
            snapshot = self._table.snapshot
            overwritten = overwritten_partitions(self._execution.cluster, snapshot, compacted, self._history_ms)
            self._check_history(self._execution.request(overwritten))
        if compacted and self._changes:
            self._check_tombstones(readers, compacted, time.monotonic() - began)
        has_checked_keys = KEY in self._schema.names or self._decoder.schema.field(KEY).type == pa.string()
        if self._condition is None and self._table.widest is None and has_checked_keys:
            self._table.record_all_seen()
        finished.set()

    def _read(self, plan: Plan, reader: Reader) -> Iterator[pa.RecordBatch]:
        self._table.readers.append(reader)
        chunks = reader.chunks()
        try:
            for chunk in chunks:
                self._check_history(plan.gapless & reader.compacted)
                rows = self._widened_rows(chunk)
                if rows is not None:
                    yield rows
        except WiderColumnsError as error:
            if self._table.widenings >= QUICK_WIDENINGS_MAX:
                for chunk in chunks:
                    error.decoder = error.decoder.widened(chunk)
            raise
        self._check_history(plan.gapless & reader.compacted)

    def _check_history(self, overwritten: Collection[int]) -> None:
        if overwritten:
            reason = f"compaction may have replaced records of partition {min(overwritten)} with later ones"
            raise IncompleteHistoryError(self._table.snapshot.topic, reason)

    def _check_tombstones(self, readers: Sequence[Reader], compacted: set[int], seconds: float) -> None:
        """Raise if the scan may have read a record, and missed its tombstone, which has expired meanwhile.

        The cleaner removes a record before its tombstone, so none is missed if all records that were read still exist.
        """
        topic = self._table.snapshot.topic
        cleaning = self._execution.request(self._execution.cluster.cleaning(topic))
        if seconds + CLEANING_SECONDS_MAX < cleaning.delete_retention_ms / 1000:
            return
        for reader in readers:
            for partition in compacted & reader.coverage.keys():
                coverage = reader.coverage[partition]
                if not self._table.still_has(self._execution, partition, coverage.offsets, coverage.checksum):
                    reason = "it was compacted, and tombstones may have expired unread (delete.retention.ms)"
                    raise CompactedError(topic, reason)

    def _widened_rows(self, chunk: Sequence[RecordBatch]) -> pa.RecordBatch | None:
        """Continue with wider columns if the statement does not use those that change."""
        try:
            return self._rows(chunk)
        except WiderColumnsError as error:
            if self._changes or not error.decoder.can_replace(self._decoder, self._schema.names, self._words):
                raise
            self._decoder = self._table.widest = error.decoder
        return self._rows(chunk)

    def _rows(self, chunk: Sequence[RecordBatch]) -> pa.RecordBatch | None:
        # In a ``latest`` view, the tombstone of an erasure deletes the row, like any other.
        selected = None if self._changes else without_erasures(chunk)
        if self._condition is None and selected is None and self._decoded_names() == self._schema.names:
            decoded = self._decode(chunk, self._schema.names, self._on_bad)
            return pa.RecordBatch.from_pydict(decoded.columns, self._schema)
        metadata = positions_of(chunk)
        if self._condition is not None:
            matching = matches(self._condition, metadata)
            selected = matching if selected is None else pc.and_(selected, matching)
        if selected is not None and not selected.true_count:
            return None
        on_bad = self._bad_record_handler(metadata if selected is None else metadata.filter(selected))
        decoded = self._decode(chunk, self._decoded_names(), on_bad)
        if HEADERS.name in self._schema.names:
            metadata = metadata.append_column(HEADERS, headers_of(chunk))
        if decoded.kept is not None:
            metadata = metadata.filter(decoded.kept)
            selected = None if selected is None else selected.filter(decoded.kept)
        columns = dict(zip(metadata.schema.names, metadata.columns, strict=True)) | decoded.columns
        if self._changes:
            columns |= latest.change_columns(self._decoder, decoded)
            for partition, offset in _places(metadata.filter(latest.keyless(decoded))):
                on_bad(BadRecordError(self._table.snapshot.topic, partition, offset, latest.NO_KEY))
        rows = pa.RecordBatch.from_arrays([columns[name] for name in self._schema.names], schema=self._schema)
        return rows if selected is None else rows.filter(selected)

    def _decode(self, chunk: Sequence[RecordBatch], names: Sequence[str], on_bad: OnBad) -> Decoded:
        # Skipping drops the same rows whichever columns a statement selects.
        counts_any_json = not self._settings.skip_bad_records
        return self._decoder.decode(chunk, names, on_bad, latest=self._changes, counts_any_json=counts_any_json)

    def _decoded_names(self) -> list[str]:
        schema = self._decoder.latest_schema if self._changes else self._decoder.schema
        names = [name for name in self._schema.names if name in schema.names]
        # Skipping drops the same rows whichever columns a statement selects.
        if self._settings.skip_bad_records and self._decoder.key_error is None and KEY not in names:
            names.append(KEY)
        return names

    def _bad_record_handler(self, selected: pa.RecordBatch) -> OnBad:
        """Return a handler that ignores the records outside the conditions, as if they had not been fetched."""
        places = cache(lambda: set(_places(selected)))

        def on_bad(error: BadRecordError) -> None:
            if (error.partition, error.offset) in places():
                self._on_bad(error)

        return on_bad

    def _on_bad(self, error: BadRecordError) -> None:
        if not self._settings.skip_bad_records:
            raise error
        self._execution.record_skipped(error)


def _gaps(plan: Plan, reader: Reader) -> list[Gaps]:
    gaps = [Gaps(partition, offsets, None) for partition, offsets in plan.passed_over.items()]
    for partition in reader.compacted:
        coverage = reader.coverage[partition]
        gaps.append(Gaps(partition, coverage.offsets, coverage.checksum))
    return gaps


def _places(metadata: pa.RecordBatch) -> Iterator[tuple[int, int]]:
    return zip(metadata[PARTITION.name].to_pylist(), metadata[OFFSET.name].to_pylist(), strict=True)
