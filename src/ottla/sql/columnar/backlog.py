"""When a query that qualifies begins to use columns. Until a task has a long backlog, pyarrow is not imported."""

import sys
from contextlib import suppress
from functools import cache
from importlib import import_module
from importlib.util import find_spec
from typing import TYPE_CHECKING, Final

from ottla.runtime.logging import get_logger
from ottla.sql.columnar.rule import ColumnarPlan, columnar_plan
from ottla.sql.formats.schemas import Schemas
from ottla.sql.plan.commands import Query
from ottla.streams.batch import Batch, Columns, Deferred, Input

if TYPE_CHECKING:
    from ottla.sql.columnar.grouping import StateRows
    from ottla.sql.columnar.path import ColumnarPath

log = get_logger(__name__)

BACKLOG_RECORDS_MIN: Final = 100_000
"""How many records a task takes without catching up before it imports pyarrow. They cost about as much."""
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
        self._unusual_batches = 0
        self._skips_left = 0

    def read(self, records: Input, backlog_records: int) -> Columns | None:
        """Implement ``ReadColumns``."""
        if len(records.offsets) < BATCH_RECORDS_MIN:
            return None
        if self._path is None:
            if backlog_records < BACKLOG_RECORDS_MIN or missing_requirement() is not None:
                return None
            self._path = _load(self.plan, self._schemas)
        if self._skips_left or self._path is None:
            self._skips_left = max(0, self._skips_left - 1)
            return None
        try:
            return self._path.decode(records)
        except ValueError:
            return self._give_up()

    def state_rows(self, batch: Batch) -> "StateRows | None":
        """Return the rows of an aggregation as the states of groups with one row each."""
        if self._path is None or not _has_columns(batch):
            return None
        try:
            rows = self._path.state_rows(batch)
        except ValueError:
            return self._give_up()
        self._unusual_batches = 0
        return rows

    def results(self, batch: Batch) -> Batch | None:
        """Return the records for the sink of a query without an aggregation."""
        if self._path is None or not _has_columns(batch):
            return None
        try:
            results = self._path.results(batch)
        except ValueError:
            return self._give_up()
        self._unusual_batches = 0
        return results

    def _give_up(self) -> None:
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


def _load(plan: ColumnarPlan, schemas: Schemas | None) -> "ColumnarPath | None":
    if not _can_import():
        return None
    from ottla.sql.columnar.path import ColumnarPath  # noqa: PLC0415

    return ColumnarPath(plan, schemas or Schemas(None))


@cache
def _can_import() -> bool:
    """A broken installation of pyarrow must not stop a query that runs without it."""
    try:
        import_module("pyarrow.compute")
    except ImportError as error:
        log.warning("backlogs are processed row by row, because pyarrow cannot be imported", error=error)
        return False
    return True


def _has_columns(batch: Batch) -> bool:
    values: object = batch.values
    return isinstance(values, Deferred) and len(values) >= PART_RECORDS_MIN
