"""Tells the client of a pull or push query that its result omits records, or has other faults."""

import time
from collections.abc import Callable
from math import inf
from typing import Final

from ottla.sql.execution.processing_log import Losses
from ottla.sql.plan.steps import Plan
from ottla.sql.rest.entities import Entity

INTERVAL_SECONDS: Final = 5.0
"""The shortest time between two reports of a running push query."""


class ResultWarnings:
    """Decides when a running query reports its warnings. Each report has all of them, and replaces the one before."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._reported = Losses()
        self._reported_at = -inf

    def due(self, losses: Losses, *, is_last: bool = False) -> list[Entity]:
        """Return the warnings, or none if they have not changed or the last report is recent."""
        now = self._clock()
        if losses == self._reported or (not is_last and now - self._reported_at < INTERVAL_SECONDS):
            return []
        self._reported = losses
        self._reported_at = now
        return warnings_of(losses)


def warnings_of(losses: Losses, subject: str = "the result is incomplete") -> list[Entity]:
    warnings: list[Entity] = [{"message": warning} for warning in losses.warnings]
    if losses.count:
        message = f"{subject}: {losses.summary()}"
        warnings.insert(0, {"message": message, "recordsSkipped": losses.count, "skippedByReason": losses.by_reason})
    return warnings


def inference_error(plan: Plan, losses: Losses) -> str | None:
    """Return the error that ends a query with inferred columns, if records have not fitted them."""
    count = losses.error_count
    if not count or not any(source.value_format.is_sampled for source in plan.sources):
        return None
    skipped = "1 record was skipped at" if count == 1 else f"{count} records were skipped, the last at"
    return (
        f"the result is incomplete: {skipped} {losses.last_error}. "
        "The columns were inferred from a sample; to choose them, use CREATE STREAM"
    )
