"""When a query that qualifies begins to use columns. Until a task has a long backlog, pyarrow is not imported."""

import sys
from collections.abc import Callable
from contextlib import suppress
from functools import cache
from importlib import import_module
from importlib.util import find_spec
from typing import TYPE_CHECKING, Final, TypeVar

from ottla.runtime.logging import get_logger
from ottla.sql.columnar.rule import ColumnarPlan, columnar_plan
from ottla.sql.formats.schemas import Schemas
from ottla.sql.plan.commands import Query
from ottla.streams.batch import Batch, Columns, Input

if TYPE_CHECKING:
    from ottla.sql.columnar.grouping import StateRows
    from ottla.sql.columnar.path import ColumnarPath

log = get_logger(__name__)

T = TypeVar("T")

BACKLOG_RECORDS_MIN: Final = 10_000
"""A task has a backlog when it has taken so many records without catching up."""
IMPORT_RECORDS_MIN: Final = 100_000
"""How many records of backlogs a query takes before it imports pyarrow. They cost about as much as the import."""
BATCH_RECORDS_MIN: Final = 256
PART_RECORDS_MIN: Final = 32
"""Fewer records are decoded faster one by one, and fewer decoded ones are computed faster so."""
SKIPPED_BATCHES_MAX: Final = 16
"""After the n-th unusual batch in a row, n - 1 batches are not even tried, and at most so many."""
PYARROW_MIN: Final = 20


class Backlog:
    """The columnar path of one query, which its tasks in a process share. None means: take the general path."""

    def __init__(self, plan: ColumnarPlan, schemas: Schemas | None) -> None:
        self.plan = plan
        self._schemas = schemas
        self._path: ColumnarPath | None = None
        self._records_before_import = 0
        self._unusual_batches = 0
        self._skips_left = 0

    def read(self, records: Input, backlog_records: int) -> Columns | None:
        """Implement ``ReadColumns``."""
        if len(records.offsets) < BATCH_RECORDS_MIN or backlog_records < BACKLOG_RECORDS_MIN:
            return None
        if self._path is None:
            self._records_before_import += len(records.offsets)
            if self._records_before_import < IMPORT_RECORDS_MIN or missing_requirement() or not _can_import():
                return None
            from ottla.sql.columnar.path import ColumnarPath  # noqa: PLC0415

            self._path = ColumnarPath(self.plan, self._schemas or Schemas(None))
        if self._skips_left:
            self._skips_left -= 1
            return None
        try:
            return self._path.decode(records)
        except ValueError:
            self._count_unusual_batch()
            return None

    def state_rows(self, batch: Batch) -> "StateRows | None":
        """Return the rows of an aggregation as the states of groups with one row each."""
        return None if self._path is None else self._compute(self._path.state_rows, batch)

    def results(self, batch: Batch) -> Batch | None:
        """Return the records for the sink of a query without an aggregation."""
        return None if self._path is None else self._compute(self._path.results, batch)

    def _compute(self, function: Callable[[Batch], T], batch: Batch) -> T | None:
        if not batch.is_deferred or len(batch) < PART_RECORDS_MIN:
            return None
        try:
            result = function(batch)
        except ValueError:
            self._count_unusual_batch()
            return None
        self._unusual_batches = 0
        return result

    def _count_unusual_batch(self) -> None:
        self._skips_left = min(self._unusual_batches, SKIPPED_BATCHES_MAX)
        self._unusual_batches += 1


def path_text(query: Query, *, is_joined: bool) -> str:
    """Return the line of EXPLAIN that says which path a backlog takes."""
    plan = columnar_plan(query, is_joined=is_joined)
    reason = plan if isinstance(plan, str) else missing_requirement()
    return "Backlog: in columns" if reason is None else f"Backlog: row by row, because {reason}"


@cache
def missing_requirement() -> str | None:
    """Return what this installation lacks for the columnar path, or None."""
    from importlib.metadata import PackageNotFoundError, version  # noqa: PLC0415 - it is slow to import

    from ottla.formats.values import json_scan  # noqa: PLC0415

    if not json_scan.COMPILED or sys.byteorder != "little":
        return "this installation has no compiled scanner"
    with suppress(PackageNotFoundError):
        if find_spec("pyarrow") is not None and int(version("pyarrow").partition(".")[0]) >= PYARROW_MIN:
            return None
    return "the extra is missing: pip install 'ottla[analytics]'"


@cache
def _can_import() -> bool:
    """A broken installation of pyarrow must not stop a query that runs without it."""
    try:
        import_module("pyarrow.compute")
    except ImportError as error:
        log.warning("backlogs are processed row by row, because pyarrow cannot be imported", error=error)
        return False
    return True
