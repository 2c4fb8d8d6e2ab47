"""The columns that every topic has, beside those of its keys and values."""

from array import array
from collections.abc import Sequence
from typing import Final

import pyarrow as pa
import pyarrow.compute as pc

from ottla.client import RecordBatch
from ottla.wire.conditions import is_erasure

PARTITION: Final = pa.field("_partition", pa.int32())
OFFSET: Final = pa.field("_offset", pa.int64())
TIMESTAMP: Final = pa.field("_timestamp", pa.timestamp("ms", tz="UTC"))
HEADERS: Final = pa.field("_headers", pa.list_(pa.struct([("name", pa.string()), ("value", pa.binary())])))

POSITIONS: Final = pa.schema([PARTITION, OFFSET, TIMESTAMP])
"""The columns by which a scan filters."""
METADATA: Final = POSITIONS.append(HEADERS)

NO_TIMESTAMP: Final = -1


def positions_of(batches: Sequence[RecordBatch]) -> pa.RecordBatch:
    """Return the columns of ``POSITIONS``."""
    partitions = array("i")
    offsets = array("q")
    timestamps = array("q")
    for batch in batches:
        partitions += array("i", [batch.partition]) * len(batch)
        offsets += batch.offsets
        timestamps += batch.timestamps
    times = _numbers(timestamps, pa.int64())
    if pc.min(times).as_py() <= NO_TIMESTAMP:
        times = pc.if_else(pc.equal(times, NO_TIMESTAMP), None, times)
    columns = [_numbers(partitions, PARTITION.type), _numbers(offsets, OFFSET.type), times.view(TIMESTAMP.type)]
    return pa.RecordBatch.from_arrays(columns, schema=POSITIONS)


def headers_of(batches: Sequence[RecordBatch]) -> pa.Array:
    return pa.array([headers for batch in batches for headers in batch.headers], HEADERS.type)


def without_erasures(batches: Sequence[RecordBatch]) -> pa.BooleanArray | None:
    """Return for each record whether it is something else than the tombstone of an erasure; None if all are."""
    erasures = [_erasures_in(batch) for batch in batches]
    if not any(erasures):
        return None
    places = zip(batches, erasures, strict=True)
    return pa.array([index not in erased for batch, erased in places for index in range(len(batch))], pa.bool_())


def _erasures_in(batch: RecordBatch) -> set[int]:
    sizes = batch.values.sizes
    # Searching bytes makes no object for each record. Only a null has the size -1.
    if b"\xff" * sizes.itemsize not in sizes.tobytes():
        return set()
    rows = enumerate(zip(sizes, batch.headers, strict=True))
    return {index for index, (size, headers) in rows if size < 0 and headers and is_erasure(None, headers)}


def _numbers(values: "array[int]", kind: pa.DataType) -> pa.Array:
    return pa.Array.from_buffers(kind, len(values), [None, pa.py_buffer(values)])
