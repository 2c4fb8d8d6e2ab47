"""Turns the Arrow expression that DuckDB passes to a dataset into a condition with bounds.

PyArrow does not show the parts of an expression. But it can tell whether a file with a guarantee, such as
``_offset < 100``, may have a matching row. A bisection over such guarantees finds the bounds.
"""

from bisect import bisect_left
from collections.abc import Callable
from typing import Final

import pyarrow as pa
import pyarrow.dataset as ds
from pyarrow.fs import LocalFileSystem

from ottla.analytics.database import RELEASE
from ottla.analytics.errors import AnalyticsError
from ottla.analytics.scans.metadata import OFFSET, PARTITION, TIMESTAMP
from ottla.analytics.scans.predicates import Bounds, Opaque

_MICROSECONDS: Final = pa.timestamp("us", tz="UTC")
MICROSECOND_POSITIONS: Final = pa.schema([PARTITION, OFFSET, TIMESTAMP.with_type(_MICROSECONDS)])
_INT64_MAX: Final = 2**63 - 1


def condition_of(expression: ds.Expression) -> Opaque:
    """Translate an expression on the columns of ``MICROSECOND_POSITIONS``."""

    def may_match(guarantee: ds.Expression) -> bool:
        files = ds.FileSystemDataset.from_paths(
            ["never opened"], MICROSECOND_POSITIONS, ds.IpcFileFormat(), LocalFileSystem(), partitions=[guarantee]
        )
        try:
            return bool(list(files.get_fragments(expression)))
        except pa.ArrowTypeError as error:
            if RELEASE >= (2, 0):
                raise
            # It passes an infinite time without a zone, and Arrow takes the type of a list from its first value.
            raise AnalyticsError(
                f"DuckDB 1.5 cannot look for {TIMESTAMP.name} among values that include 'infinity' or '-infinity'; "
                "leave these out, or install DuckDB 2"
            ) from error

    offset = ds.field(OFFSET.name)
    timestamp = ds.field(TIMESTAMP.name)
    start = _first(lambda value: may_match(offset <= value), _INT64_MAX)
    stop = _first(lambda value: not may_match(offset >= value), _INT64_MAX)
    since_ms = 0
    if not may_match(timestamp.is_null()):
        since_ms = _first(lambda ms: may_match(timestamp <= pa.scalar(ms * 1000, _MICROSECONDS)), _INT64_MAX // 1000)
    limits = Bounds(start=start, stop=stop, since_ms=since_ms)

    def bounds(partition: int) -> Bounds | None:
        return limits if may_match(ds.field(PARTITION.name) == pa.scalar(partition, PARTITION.type)) else None

    def matches(positions: pa.RecordBatch) -> pa.BooleanArray:
        rows = ds.dataset(positions.cast(MICROSECOND_POSITIONS))
        selected = rows.to_table(columns={"selected": expression}, use_threads=False).column(0)
        return selected.combine_chunks().fill_null(False)

    return Opaque(bounds=bounds, matches=matches)


def _first(holds: Callable[[int], bool], end: int) -> int:
    """Return the first number from 0 for which a monotonic predicate holds, or else ``end``."""
    if holds(0):
        return 0
    if not holds(end):
        return end
    return bisect_left(range(end), True, key=holds)
