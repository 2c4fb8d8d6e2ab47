"""Gives columns a wider type to which Iceberg cannot promote them, such as a decimal with a larger scale.

Each is replaced by a new column of the same name, and all data files are rewritten, in one commit. The old column's
field ID is gone afterwards, which makes every task that has rows for it read its records again.
"""

from collections.abc import Collection, Iterator, Mapping
from copy import copy
from typing import Any

import pyarrow as pa
from msgspec.structs import replace
from pyiceberg.schema import index_by_id
from pyiceberg.table import FileScanTask, Table, Transaction
from pyiceberg.table.refs import SnapshotRefType
from pyiceberg.types import IcebergType, StructType

from ottla.connect.connectors.iceberg.data_files import live_files, read_batches, write_rolling
from ottla.connect.connectors.iceberg.offsets import MAIN, encode, stored_offsets, summary_key
from ottla.connect.connectors.iceberg.rows import column_converter
from ottla.connect.connectors.iceberg.schemas import Columns, arrow_schema
from ottla.connect.connectors.iceberg.snapshots import FileChanges, add_snapshot


def check_retypable(table: Table, wanted: Mapping[str, IcebergType], branch: str) -> None:
    """Raise ``ValueError`` if replacing the columns would break a partition spec, a sort order or another branch."""
    used = {field.source_id for spec in table.specs().values() for field in spec.fields}
    used |= {field.source_id for field in table.sort_order().fields}
    branches = {name for name, ref in table.refs().items() if ref.snapshot_ref_type == SnapshotRefType.BRANCH}
    for name, column_type in wanted.items():
        parts = index_by_id(StructType(table.schema().find_field(name)))
        if not used.isdisjoint(parts) or branches | {branch} != {MAIN}:
            raise ValueError(
                f"column {name} needs the type {column_type}, but it partitions or sorts the table, or the table has "
                "branches: drop the table and snapshot the source table again"
            )


def retype(
    table: Table, columns: Columns, wanted: Mapping[str, IcebergType], docs: Mapping[str, str | None], connector: str
) -> None:
    """Replace top-level columns, and commit. Those that are not in ``docs`` keep their docs."""
    if not wanted:
        return
    offsets = encode(stored_offsets(table.metadata, connector, MAIN))
    with table.transaction() as transaction:
        _replace_columns(transaction, wanted, docs)
        retyped = copy(table)
        retyped.metadata = transaction.table_metadata
        new_columns = replace(columns, schema=retyped.schema())
        stored = live_files(table, MAIN)
        added = []
        for task in stored:
            added += write_rolling(retyped, _converted(table, task, new_columns, wanted))
        files = FileChanges(added=added, removed=[task.file for task in stored])
        add_snapshot(transaction, table, files, branch=MAIN, summary={summary_key(connector): offsets})


def _replace_columns(
    transaction: Transaction, wanted: Mapping[str, IcebergType], docs: Mapping[str, str | None]
) -> None:
    old = transaction.table_metadata.schema()
    with transaction.update_schema(allow_incompatible_changes=True) as update:
        for column in old.fields:
            if column.name in wanted:
                update.delete_column((column.name,))
                doc = docs.get(column.name, column.doc)
                update.add_column((column.name,), wanted[column.name], doc, required=column.required)
    # In the same update, the names would still refer to the deleted columns.
    with transaction.update_schema() as update:
        for column in reversed(old.fields):
            update.move_first((column.name,))


def _converted(table: Table, task: FileScanTask, new: Columns, names: Collection[str]) -> Iterator[Any]:
    schema = arrow_schema(new.schema)
    converters = {name: column_converter(new, new.schema.find_field(name)) for name in names}
    for batch in read_batches(table, task, table.schema()):
        arrays = []
        for field in schema:
            array = batch.column(field.name)
            if field.name in converters:
                array = pa.array(map(converters[field.name], array.to_pylist()), field.type)
            arrays.append(array)
        yield pa.RecordBatch.from_arrays(arrays, schema=schema)
