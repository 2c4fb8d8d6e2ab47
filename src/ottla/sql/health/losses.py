"""What is missing from the result of a query: its own stored losses, and those of the queries that feed it."""

import asyncio
from collections.abc import Callable, Collection, Iterable, Mapping
from typing import Final

from msgspec.structs import replace

from ottla.model.counts import count_text
from ottla.monitoring.acknowledgements import unacknowledged
from ottla.monitoring.jobs import Drops
from ottla.operations.applications.loss_counts import (
    DELETED,
    ERASED,
    FAILED_EXPRESSION,
    NOT_RECORDS,
    LossCounts,
    deletion_warning,
    erasure_warning,
)
from ottla.sql.execution.processing_log import NULL_KEY_IN_SQL, Losses
from ottla.sql.metastore.lineage import Lineage
from ottla.sql.plan.commands import Query
from ottla.sql.plan.steps import Plan
from ottla.sql.stored_losses import StoredLosses
from ottla.streams.task import wall_clock_ms

HIDDEN_SOURCE: Final = "the result is computed from a stream or table that is incomplete"


class Incompleteness:
    """The unacknowledged losses of some queries and of all that feed them, as of one lookup."""

    def __init__(
        self, queries: Collection[Query], counts: Mapping[str, LossCounts], with_split_keys: Collection[str]
    ) -> None:
        """``queries`` are all of the catalog. The other arguments name them by their ids."""
        self._with_split_keys = with_split_keys
        self._lineage = Lineage(queries)
        self._counts = counts

    @classmethod
    async def look_up(
        cls, stored: StoredLosses, queries: Collection[Query], wanted: Iterable[Query]
    ) -> "Incompleteness":
        """Read the losses of the ``wanted`` queries, and of those that feed them."""
        lineage = Lineage(queries)
        needed = {query.id: query for own in wanted for query in (own, *lineage.upstream_of(own.plan))}
        found = await asyncio.gather(*(_unacknowledged(stored, query) for query in needed.values()))
        counts = {name: own for name, own in zip(needed, found, strict=True) if own}
        return cls(list(queries), counts, {name for name, query in needed.items() if stored.has_split_keys(query)})

    def of_query(self, query: Query, local: Losses, may_show: Callable[[Query], bool]) -> Losses:
        """Return what a user is told about a query. ``local`` is what it has reported on this server since its start.

        Unless ``may_show`` a query, nothing quotes its sources.
        """
        is_detailed = may_show(query)
        warnings = (*(local.warnings if is_detailed else ()), *self.of_sources(query.plan, may_show))
        if (counts := self._counts.get(query.id)) is None:
            return Losses(warnings=warnings)
        skipped = {reason: count for reason, count in counts.by_reason.items() if reason not in NOT_RECORDS}
        last = last_text(counts, local) if is_detailed and skipped else None
        return Losses(by_reason=skipped, last=last, warnings=(*_warnings(counts, is_detailed=is_detailed), *warnings))

    def of_sources(self, plan: Plan, may_show: Callable[[Query], bool]) -> tuple[str, ...]:
        """Return a warning for each incomplete stream or table from which a plan's result is computed."""
        warnings = []
        for query in self._lineage.upstream_of(plan):
            if (cause := self._cause(query)) is None:
                continue
            if query.sink is None or not may_show(query):
                warnings.append(HIDDEN_SOURCE)
                continue
            warnings.append(f"the result is computed from {query.sink.name}, which is incomplete: {cause}")
        return tuple(dict.fromkeys(warnings))

    def _cause(self, query: Query) -> str | None:
        if query.id in self._with_split_keys:
            return f"query {query.id} keeps equal keys in different partitions, and needs RECOMPUTE"
        if (counts := self._counts.get(query.id)) is None:
            return None
        if counts.by_reason.keys() == {ERASED}:
            return f"query {query.id} could not apply an erasure, and needs RECOMPUTE"
        reasons = ", ".join(f"{reason}: {count}" for reason, count in sorted(counts.by_reason.items()))
        return f"query {query.id} has lost records ({reasons})"


def drops_of(counts: LossCounts, last: str | None = None) -> Drops:
    """Return losses as health checks take them."""
    return Drops.at(counts.last_ms, wall_clock_ms(), counts.by_reason, last=last, first_ms=counts.first_ms)


def last_text(counts: LossCounts, local: Losses) -> str:
    """Return the position and the reason of the last loss. Only the process that has met it has the error's text."""
    if local.last is not None and local.last.startswith(f"{counts.last.position}:"):
        return local.last
    return f"{counts.last}{NULL_KEY_IN_SQL if counts.last.reason == 'null key' else ''}"


async def _unacknowledged(stored: StoredLosses, query: Query) -> LossCounts | None:
    if (counts := await stored.counts(query)) is None:
        return None
    left = unacknowledged(drops_of(counts), await stored.acknowledged(query))
    return None if left is None else replace(counts, by_reason=left.by_reason)


def _warnings(counts: LossCounts, *, is_detailed: bool) -> list[str]:
    warnings = []
    if deleted := counts.by_reason.get(DELETED):
        warnings.append(deletion_warning(deleted, counts.deleted_from if is_detailed else ()))
    if erased := counts.by_reason.get(ERASED):
        warnings.append(
            f"{erasure_warning(erased)}: when `ottla topic erasures --wait` has returned, RECOMPUTE it, and then "
            "TERMINATE this query and delete its topic"
        )
    if failures := counts.by_reason.get(FAILED_EXPRESSION):
        warnings.append(
            f"expressions have failed {count_text(failures, 'time')}, so rows have NULL or were filtered out; "
            "the processing log has the causes"
        )
    return warnings
