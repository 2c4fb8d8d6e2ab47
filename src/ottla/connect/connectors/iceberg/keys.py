"""Finds the rows that have given IDs, and reads only files that may hold one.

A file is ruled out by the bounds and the bucket in its manifest entry, or else by the hashes of its IDs. Those are kept
once the file's ID columns have been read in vain, which for IDs in random order happens to every file.
"""

from bisect import bisect_left
from collections.abc import Collection, Iterable, Iterator, Sequence
from functools import cached_property
from typing import Any, Final

import pyarrow as pa
import pyarrow.compute as pc
from pyiceberg import types
from pyiceberg.conversions import from_bytes
from pyiceberg.manifest import DataFile
from pyiceberg.partitioning import PartitionField
from pyiceberg.schema import Schema
from pyiceberg.table import FileScanTask, Table
from pyiceberg.transforms import BucketTransform
from pyiceberg.types import NestedField

from ottla.connect.connectors.iceberg.data_files import read_batches
from ottla.connect.connectors.iceberg.schemas import arrow_schema

HASH_BYTES_MAX: Final = 64 * 1024 * 1024
"""For all tables of a task together, at 8 bytes a row."""
_WITHOUT_BOUNDS: Final = (types.FloatType, types.DoubleType, types.UUIDType)
"""Bounds leave out NaN, and writers disagree on the order of UUIDs."""

Key = tuple[Any, ...]
"""The values of a row's ID columns, in the form of ``comparable``."""


def comparable(column: Any) -> Any:
    """Return an ID column with the values that manifests use, such as days for a date. Floats become text, so that
    NaN equals itself."""
    arrow_type = column.type
    if pa.types.is_floating(arrow_type):
        return column.cast(pa.float64()).cast(pa.string())
    if pa.types.is_temporal(arrow_type):
        return column.cast(pa.int32() if arrow_type.bit_width == 32 else pa.int64())
    return column.cast(getattr(arrow_type, "storage_type", arrow_type))


def keys_of(batch: Any, columns: Sequence[NestedField]) -> list[Key]:
    """Return the ID of each row of a record batch."""
    return list(zip(*(comparable(batch.column(column.name)).to_pylist() for column in columns), strict=True))


class KeyHashes:
    """The hashes of the IDs in data files, which never change. When it is full it takes no more files: every commit
    goes through all of them, so an eviction would only remove one that is needed next."""

    def __init__(self) -> None:
        self._tables: dict[object, dict[str, Any]] = {}
        self._bytes = 0

    def get(self, table: object, path: str) -> Any:
        return self._tables.get(table, {}).get(path)

    def has_room(self, rows: int) -> bool:
        return self._bytes + 8 * rows <= HASH_BYTES_MAX

    def add(self, table: object, path: str, hashes: Any) -> None:
        self._tables.setdefault(table, {})[path] = hashes
        self._bytes += 8 * len(hashes)

    def retain(self, table: object, paths: Collection[str]) -> None:
        """Forget a table's other files."""
        files = self._tables.get(table, {})
        for path in [path for path in files if path not in paths]:
            self._bytes -= 8 * len(files.pop(path))


class KeySearch:
    """A search for some IDs in one version of a table."""

    def __init__(self, table: Table, columns: Sequence[NestedField], keys: Collection[Key], hashes: KeyHashes) -> None:
        self._table = table
        self._columns = columns
        self._keys = keys
        self._hashes = hashes
        self._projection = Schema(*columns)
        self._identity = (table.name(), tuple(column.field_id for column in columns))
        self._values = [sorted({key[index] for key in keys}) for index in range(len(columns))]
        self._buckets: dict[PartitionField, set[int | None]] = {}

    def matches(self, tasks: Sequence[FileScanTask]) -> Iterator[tuple[FileScanTask, Any]]:
        """Yield those of the table's files that hold an ID, each with a boolean array that is true for these rows."""
        self._hashes.retain(self._identity, {task.file.file_path for task in tasks})
        for task in tasks:
            if not (self._is_within_bounds(task.file) and self._is_in_a_bucket(task.file)):
                continue
            known = self._hashes.get(self._identity, task.file.file_path)
            if known is not None and not self._shares_a_hash(known):
                continue
            found = self._search(task, remember=known is None and self._hashes.has_room(task.file.record_count))
            if found is not None:
                yield task, found

    def _is_within_bounds(self, file: DataFile) -> bool:
        for column, values in zip(self._columns, self._values, strict=True):
            lower = (file.lower_bounds or {}).get(column.field_id)
            upper = (file.upper_bounds or {}).get(column.field_id)
            key_type = column.field_type
            assert isinstance(key_type, types.PrimitiveType)
            if lower is None or upper is None or isinstance(key_type, _WITHOUT_BOUNDS):
                continue
            first = bisect_left(values, from_bytes(key_type, lower))
            if first == len(values) or values[first] > from_bytes(key_type, upper):
                return False
        return True

    def _is_in_a_bucket(self, file: DataFile) -> bool:
        """Return False if the file's partition has no ID. Other transforms keep the order, so the bounds cover them."""
        for position, field in enumerate(self._table.specs()[file.spec_id].fields):
            for column, values in zip(self._columns, self._values, strict=True):
                if field.source_id == column.field_id and isinstance(field.transform, BucketTransform):
                    if field not in self._buckets:
                        self._buckets[field] = set(map(field.transform.transform(column.field_type), values))
                    if file.partition[position] not in self._buckets[field]:
                        return False
        return True

    def _shares_a_hash(self, hashes: Any) -> bool:
        # Arrow builds a hash table of the second argument for each call.
        smaller, larger = sorted((hashes, self._own_hashes), key=len)
        return bool(pc.any(pc.is_in(larger, smaller)).as_py())

    def _search(self, task: FileScanTask, *, remember: bool) -> Any:
        """Read the ID columns of a file. Return which rows match, or None if none does."""
        masks = []
        unmatched = []
        for batch in read_batches(self._table, task, self._projection):
            masks.append(self._mask(batch))
            remember = remember and not masks[-1].true_count
            if remember:
                unmatched.append(_hashes_of(keys_of(batch, self._columns)))
        if any(mask.true_count for mask in masks):
            return pa.concat_arrays(masks)
        if remember and unmatched:
            self._hashes.add(self._identity, task.file.file_path, pa.concat_arrays(unmatched))
        return None

    def _mask(self, batch: Any) -> Any:
        mask = None
        for column, values in zip(batch.columns, self._value_arrays, strict=True):
            found = pc.is_in(comparable(column), values)
            mask = found if mask is None else pc.and_(mask, found)
        if len(self._columns) == 1:
            return mask
        # Each value of these rows is in some ID, but not necessarily all in the same one.
        exact = [key in self._keys for key in keys_of(batch.filter(mask), self._columns)]
        return pc.replace_with_mask(mask, mask, pa.array(exact, pa.bool_()))

    @cached_property
    def _own_hashes(self) -> Any:
        return _hashes_of(self._keys)

    @cached_property
    def _value_arrays(self) -> list[Any]:
        arrow_types = [comparable(pa.nulls(0, field.type)).type for field in arrow_schema(self._projection)]
        return [pa.array(values, arrow_type) for values, arrow_type in zip(self._values, arrow_types, strict=True)]


def _hashes_of(keys: Iterable[Key]) -> Any:
    return pa.array(list(map(hash, keys)), pa.int64())
