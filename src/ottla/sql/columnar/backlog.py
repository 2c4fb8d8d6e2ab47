"""When a query that qualifies begins to use columns. Until a task has a long backlog, pyarrow is not imported."""

import sys
from collections.abc import Callable
from contextlib import suppress
from functools import cache
from importlib.util import find_spec
from typing import TYPE_CHECKING, Final

from ottla.runtime.garbage_collector import reuse_large_buffers
from ottla.runtime.logging import get_logger
from ottla.sql.columnar.rule import ColumnarPlan, columnar_plan
from ottla.sql.formats.schemas import Schemas
from ottla.sql.plan.commands import Query
from ottla.streams.batch import Batch, Columns, Input

if TYPE_CHECKING:
    from ottla.sql.columnar.grouping import StateRows
    from ottla.sql.columnar.path import ColumnarPath

log = get_logger(__name__)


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
_INSTALL: Final = "pip install 'ottla[analytics]'"


class Backlog:
    """The columnar path of one query, which its tasks in a process share. None means: take the general path."""

    def __init__(self, plan: ColumnarPlan, schemas: Schemas | None) -> None:
        self.plan = plan
        self._schemas = schemas
        self._path: ColumnarPath | None = None
        self._has_failed = False
        self._records_before_import = 0
        self._unusual_batches = 0
        self._skips_left = 0

    def read(self, records: Input, backlog_records: int) -> Columns | None:
        """Implement ``ReadColumns``."""
        if len(records.offsets) < BATCH_RECORDS_MIN or backlog_records < BACKLOG_RECORDS_MIN or self._has_failed:
            return None
        if self._path is None:
            self._records_before_import += len(records.offsets)
            if self._records_before_import < IMPORT_RECORDS_MIN or missing_requirement():
                return None
            try:
                from ottla.sql.columnar.path import ColumnarPath  # noqa: PLC0415

                self._path = ColumnarPath(self.plan, self._schemas or Schemas(None))
            except Exception as error:  # Beside the wrong numpy, pyarrow raises ValueError or AttributeError.
                self._give_up(error)
                return None
            reuse_large_buffers()
        if self._skips_left:
            self._skips_left -= 1
            return None
        return self._attempt(self._path.decode, records)

    def state_rows(self, batch: Batch, *, joins_columns: bool) -> "StateRows | None":
        """Return the rows of an aggregation as the states of groups with one row each.

        ``joins_columns``: earlier rows wait in columns, and would leave them for one record on the general path.
        """
        if self._path is None or (len(batch) < PART_RECORDS_MIN and not joins_columns):
            return None
        return self._compute(self._path.state_rows, batch)

    def results(self, batch: Batch) -> Batch | None:
        """Return the records for the sink of a query without an aggregation."""
        return None if self._path is None or len(batch) < PART_RECORDS_MIN else self._compute(self._path.results, batch)

    def _compute[T](self, function: Callable[[Batch], T], batch: Batch) -> T | None:
        if not batch.is_deferred:
            return None
        if (result := self._attempt(function, batch)) is not None:
            self._unusual_batches = 0
        return result

    def _attempt[R, T](self, function: Callable[[R], T], records: R) -> T | None:
        """Call a method of the path. It has no effects, so after any failure the general path can take the records."""
        try:
            return function(records)
        except ValueError:
            self._skips_left = min(self._unusual_batches, SKIPPED_BATCHES_MAX)
            self._unusual_batches += 1
        except Exception as error:
            self._give_up(error)
        return None

    def _give_up(self, error: Exception) -> None:
        """A broken or incompatible pyarrow must not stop a query that runs without it."""
        self._path, self._has_failed = None, True
        topic = self.plan.scan.relation.topic
        log.warning("the columnar path has failed, so backlogs are taken row by row", topic=topic, error=repr(error))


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
    if find_spec("pyarrow") is None:
        return f"the extra is missing: {_INSTALL}"
    # An interrupted upgrade leaves metadata without a version.
    with suppress(PackageNotFoundError, KeyError, ValueError):
        if int(str(version("pyarrow")).partition(".")[0]) >= PYARROW_MIN:
            return None
    return f"it needs pyarrow {PYARROW_MIN} or later: {_INSTALL}"
