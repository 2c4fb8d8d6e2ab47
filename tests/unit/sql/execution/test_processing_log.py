"""The processing log counts every error, and writes a limited number. Covers: sql/execution/processing_log."""

from __future__ import annotations

from harness.sql_engine import OfflineEngine
from ottla.sql.execution.processing_log import ENTRIES_PER_SECOND, ProcessingLog
from ottla.streams.failures import record_error


def test_entries_are_limited_in_each_second_and_counts_are_not() -> None:
    now = 0.0
    log = ProcessingLog("Q", OfflineEngine().cluster, lambda: now)
    for offset in range(3 * ENTRIES_PER_SECOND):
        log.record_skipped(record_error("s", 0, offset, ValueError("x" * 100_000)))
    now = 1.0
    log.expression_failed("division by zero")
    assert (log.losses.count, len(log._pending)) == (3 * ENTRIES_PER_SECOND, ENTRIES_PER_SECOND + 1)
    assert max(map(len, log._pending)) < 10_000
