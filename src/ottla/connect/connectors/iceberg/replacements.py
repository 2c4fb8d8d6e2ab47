"""Upserts and deletes by ID. A commit rewrites the files that hold replaced rows, and no others (copy-on-write).

Rows are kept in Arrow batches, in which a row has a position, and only their IDs are Python objects. So an unchanged
TOAST value is never copied: the row refers to the position that has the value, or to the stored row.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

import pyarrow as pa
import pyarrow.compute as pc
from pyiceberg.schema import Schema
from pyiceberg.table import FileScanTask, Table
from pyiceberg.types import NestedField

from ottla.connect.connectors.changes.unchanged import UNCHANGED
from ottla.connect.connectors.iceberg.buffers import batch_bytes
from ottla.connect.connectors.iceberg.data_files import conform, live_files, read_batches, rows_per_batch, write_rolling
from ottla.connect.connectors.iceberg.destination import Destination, Row
from ottla.connect.connectors.iceberg.incomplete import IncompleteRows
from ottla.connect.connectors.iceberg.keys import Key, KeyHashes, KeySearch, keys_of
from ottla.connect.connectors.iceberg.routing import Operation
from ottla.connect.connectors.iceberg.schemas import arrow_schema
from ottla.connect.connectors.iceberg.snapshots import FileChanges

_KEY_BYTES: Final = 300
_ORIGINS_BYTES: Final = 300
"""Estimates of the memory for an ID beyond its text, also during a commit, and for a row's ``_Origins``."""
_STORED: Final = -1
_LOST: Final = -2

_Origins = dict[str, int]
"""Where each unchanged column of a row has its value: at a position, in the ``_STORED`` row, or ``_LOST``."""


class MissingValueError(ValueError):
    """A required column is unchanged in a row that the table does not have."""

    def __init__(self, column: str) -> None:
        super().__init__(
            f"a change leaves the required column {column} unchanged, but the table does not have its row: "
            "make the column optional or set iceberg.tables.evolve-schema-enabled=true, and snapshot the source table"
        )
        self.column = column


class Replacements:
    """The last change of each ID."""

    def __init__(self, destination: Destination, hashes: KeyHashes) -> None:
        self._destination = destination
        self._schema = Schema()
        """The version of the table's schema that the batches have."""
        self._hashes = hashes
        self._is_truncated = False
        self._unsealed: list[tuple[Row, Operation]] = []
        self._batches: list[Any] = []
        self._row_count = 0
        self._positions: dict[Key, int | None] = {}
        """None for a deleted row."""
        self._origins: dict[Key, _Origins] = {}
        self._bytes = 0

    def add(self, row: Row, operation: Operation) -> None:
        if operation is Operation.TRUNCATE:
            self._is_truncated = True
            self._unsealed.clear()
            self._positions.clear()
            self._origins.clear()
        else:
            self._unsealed.append((row, operation))

    def size_bytes(self) -> int:
        self._seal()
        # A commit joins the batches, and has them twice for that moment.
        return 2 * self._bytes + _KEY_BYTES * len(self._positions) + _ORIGINS_BYTES * len(self._origins)

    def spill(self) -> None:
        """Write nothing: a later record may replace any row."""
        self._seal()

    def stage(self, latest: Table, branch: str, incomplete: IncompleteRows) -> FileChanges:
        self._seal()
        self._remove_repaired(incomplete)
        schema = latest.schema()
        key_columns = [schema.find_field(key.field_id) for key in self._destination.keys]
        rows = _BufferedRows(self._combined(schema), key_columns, self._positions, self._origins, incomplete)
        stored = live_files(latest, branch)
        added = []
        removed = []
        if self._is_truncated:
            removed = [task.file for task in stored]
        elif stored and self._positions:
            for task, is_replaced in KeySearch(latest, key_columns, self._positions, self._hashes).matches(stored):
                removed.append(task.file)
                added += write_rolling(latest, _rewritten(latest, task, is_replaced, rows))
        added += write_rolling(latest, rows.remaining())
        return FileChanges(added=added, removed=removed)

    def _remove_repaired(self, incomplete: IncompleteRows) -> None:
        """Remove the rows that are deleted, or that no longer take a column's value from the table."""
        if self._is_truncated:
            incomplete.clear()
        for column in incomplete.columns:
            incomplete.remove(column, (key for key in self._positions if self._origin(key, column) != _STORED))

    def _seal(self) -> None:
        """Move the rows that were added into a batch."""
        if not self._unsealed:
            return
        schema = self._destination.table.schema()
        key_columns = self._destination.keys
        key_batch = pa.RecordBatch.from_pylist([row for row, _ in self._unsealed], arrow_schema(Schema(*key_columns)))
        written = [
            _without_unchanged(row) if operation is Operation.PATCH else row
            for row, operation in self._unsealed
            if operation is not Operation.DELETE
        ]
        batch = pa.RecordBatch.from_pylist(written, arrow_schema(schema))
        self._conform(schema)
        for key, (row, operation) in zip(keys_of(key_batch, key_columns), self._unsealed, strict=True):
            if operation is Operation.PATCH:
                self._origins[key] = {name: self._origin(key, name) for name in row if row[name] is UNCHANGED}
            else:
                self._origins.pop(key, None)
            if operation is Operation.DELETE:
                self._positions[key] = None
            else:
                self._positions[key] = self._row_count
                self._row_count += 1
        self._batches.append(batch)
        self._bytes += batch_bytes(batch) + key_batch.nbytes
        self._unsealed = []

    def _origin(self, key: Key, column: str) -> int:
        """Return where the current value of a row's column is."""
        if key not in self._positions:
            return _LOST if self._is_truncated else _STORED
        position = self._positions[key]
        if position is None:
            return _LOST
        return self._origins.get(key, {}).get(column, position)

    def _conform(self, schema: Schema) -> None:
        if schema.fields != self._schema.fields:
            self._batches = [conform(batch, self._schema, schema) for batch in self._batches]
            self._schema = schema

    def _combined(self, schema: Schema) -> Any:
        """Return all rows as one batch, in a schema that another task may have evolved since."""
        if not self._row_count:
            return pa.RecordBatch.from_pylist([], arrow_schema(schema))
        self._batches = pa.Table.from_batches(self._batches).combine_chunks().to_batches()
        (batch,) = self._batches
        return batch if schema.fields == self._schema.fields else conform(batch, self._schema, schema)


class _BufferedRows:
    """Yields the last version of each row, once."""

    def __init__(
        self,
        batch: Any,
        key_columns: Sequence[NestedField],
        positions: Mapping[Key, int | None],
        origins: Mapping[Key, _Origins],
        incomplete: IncompleteRows,
    ) -> None:
        self._incomplete = incomplete
        self._batch = batch
        self._key_columns = key_columns
        self._positions = positions
        self._origins = origins
        self._unwritten = {key for key, position in positions.items() if position is not None}

    def replacing(self, stored: Any) -> Iterator[Any]:
        """Yield the rows that replace a batch of stored ones. They stay in that file, so no small one is added."""
        keys = []
        indices = []
        for index, key in enumerate(keys_of(stored, self._key_columns)):
            if key in self._unwritten:
                self._unwritten.remove(key)
                keys.append(key)
                indices.append(index)
        if keys:
            yield self._take(keys, stored.take(indices))

    def remaining(self) -> Iterator[Any]:
        """Yield the new rows in the order of their IDs, which gives their files narrow bounds."""
        keys = sorted(self._unwritten)
        batch_size = rows_per_batch(len(self._batch), self._batch.nbytes)
        for start in range(0, len(keys), batch_size):
            yield self._take(keys[start : start + batch_size], None)

    def _take(self, keys: Sequence[Key], stored: Any) -> Any:
        """Return a batch of rows. ``stored`` has the rows that they replace in the same order, if there are any."""
        rows = self._batch.take(pa.array([self._positions[key] for key in keys], pa.int64()))
        unchanged = {name for key in keys for name in self._origins.get(key, ())}
        columns = [
            self._filled(field, keys, stored) if field.name in unchanged else rows.column(field.name)
            for field in rows.schema
        ]
        return pa.RecordBatch.from_arrays(columns, schema=rows.schema)

    def _filled(self, field: Any, keys: Sequence[Key], stored: Any) -> Any:
        origins = [self._origins.get(key, {}).get(field.name, self._positions[key]) for key in keys]
        for key, origin in zip(keys, origins, strict=True):
            if origin == _LOST or (stored is None and origin == _STORED):
                if not field.nullable:
                    raise MissingValueError(field.name)
                self._incomplete.add(field.name, key)
        positions = [None if origin in (_STORED, _LOST) else origin for origin in origins]
        buffered = self._batch.column(field.name).take(pa.array(positions, pa.int64()))
        if stored is None:
            return buffered
        choices = [len(keys) + index if origin == _STORED else index for index, origin in enumerate(origins)]
        return pa.concat_arrays([buffered, stored.column(field.name)]).take(choices)


def _rewritten(table: Table, task: FileScanTask, is_replaced: Any, rows: _BufferedRows) -> Iterator[Any]:
    """Yield the rows of a data file, with the new version of each replaced one and without the deleted ones."""
    start = 0
    for batch in read_batches(table, task, table.schema()):
        mask = is_replaced.slice(start, len(batch))
        start += len(batch)
        yield batch.filter(pc.invert(mask))
        yield from rows.replacing(batch.filter(mask))


def _without_unchanged(row: Row) -> Row:
    return {name: value for name, value in row.items() if value is not UNCHANGED}
