"""Reads and writes a table's data files in pieces, so that memory does not depend on the size of a file."""

from collections.abc import Iterable, Iterator
from typing import Any, Final

import pyarrow as pa
from pyarrow import parquet
from pyiceberg.expressions import AlwaysTrue
from pyiceberg.io.pyarrow import ArrowScan, _dataframe_to_data_files, _to_requested_schema, pyarrow_to_schema
from pyiceberg.manifest import DataFile, FileFormat
from pyiceberg.schema import Schema
from pyiceberg.table import FileScanTask, Table

from ottla.connect.connectors.iceberg.schemas import arrow_schema

FILE_BYTES_MAX: Final = 8 * 1024 * 1024
"""The uncompressed size at which ``write_rolling`` ends a file. It bounds the cost of replacing one row."""
_READ_BYTES: Final = 2 * 1024 * 1024
_READ_ROWS_MAX: Final = 16_384


def live_files(table: Table, branch: str) -> list[FileScanTask]:
    """Return the data files of a branch, each with its delete files."""
    head = table.snapshot_by_name(branch)
    return [] if head is None else list(table.scan(snapshot_id=head.snapshot_id).plan_files())


def write_rolling(table: Table, batches: Iterable[Any]) -> list[DataFile]:
    """Write record batches as data files of a bounded size."""
    files = []
    gathered: list[Any] = []
    size_bytes = 0
    for batch in filter(len, batches):
        if size_bytes >= FILE_BYTES_MAX:
            files += write_files(table, gathered)
            gathered = []
            size_bytes = 0
        gathered.append(batch)
        size_bytes += batch.nbytes
    return files + write_files(table, gathered) if gathered else files


def write_files(table: Table, batches: list[Any]) -> list[DataFile]:
    """Write at least one data file for each partition that has rows in the batches."""
    files = list(_dataframe_to_data_files(table.metadata, pa.Table.from_batches(batches), table.io))
    # Arrow's allocator would keep the buffers of each thread that has written a file.
    pa.default_memory_pool().release_unused()
    return files


def read_batches(table: Table, task: FileScanTask, projection: Schema) -> Iterator[Any]:
    """Yield the rows of a data file that are not deleted, in the same order for any projection."""
    if task.file.file_format == FileFormat.PARQUET and not task.delete_files:
        with table.io.new_input(task.file.file_path).open() as stream:
            file = parquet.ParquetFile(stream, buffer_size=64 * 1024, pre_buffer=False)
            stored = pyarrow_to_schema(file.schema_arrow, table.name_mapping(), downcast_ns_timestamp_to_us=True)
            # A file that was imported from Hive has its partition columns only in the manifest.
            partition_columns = {field.source_id for field in table.specs()[task.file.spec_id].fields}
            if partition_columns <= stored.field_ids:
                yield from _stream(file, stored, projection)
                return
    # pyiceberg's reader knows all other cases, but has the whole file in memory.
    for batch in ArrowScan(table.metadata, table.io, projection, AlwaysTrue()).to_record_batches([task]):
        yield _with_table_types(batch, projection)


def conform(batch: Any, written: Schema, wanted: Schema) -> Any:
    """Return a batch in another version of its table's schema. Columns are matched by their field IDs."""
    projected = _to_requested_schema(
        wanted, written, batch, downcast_ns_timestamp_to_us=True, allow_timestamp_tz_mismatch=True
    )
    return _with_table_types(projected, wanted)


def rows_per_batch(rows: int, size_bytes: int) -> int:
    """Return how many rows to handle at once, given the uncompressed size of some of them."""
    return max(1, min(_READ_ROWS_MAX, _READ_BYTES * rows // max(1, size_bytes)))


def _stream(file: Any, stored: Schema, projection: Schema) -> Iterator[Any]:
    wanted = {column.field_id for column in projection.fields}
    present = Schema(*(column for column in stored.fields if column.field_id in wanted))
    names = [column.name for column in present.fields]
    metadata = file.metadata
    size_bytes = sum(metadata.row_group(number).total_byte_size for number in range(metadata.num_row_groups))
    batch_size = rows_per_batch(metadata.num_rows, size_bytes)
    for batch in file.iter_batches(batch_size, columns=names, use_threads=False):
        yield conform(batch, present, projection)


def _with_table_types(batch: Any, schema: Schema) -> Any:
    """Return a batch with exactly the Arrow types of new rows. Files differ in the width of their offsets."""
    wanted = arrow_schema(schema)
    columns = [column.cast(field.type) for column, field in zip(batch.columns, wanted, strict=True)]
    return pa.RecordBatch.from_arrays(columns, schema=wanted)
