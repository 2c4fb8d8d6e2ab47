"""Writes one table for one commit interval.

Invariant: a commit requires the branch to be unchanged since its offsets were read, and none of its records to be
before those offsets. So no record is added twice, whether the other writer is a zombie or an earlier attempt.
"""

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Final

from pyiceberg.catalog import Catalog
from pyiceberg.exceptions import (
    CommitFailedException,
    ForbiddenError,
    NamespaceAlreadyExistsError,
    NoSuchNamespaceError,
    NoSuchTableError,
    TableAlreadyExistsError,
    ValidationError,
)
from pyiceberg.schema import index_name_by_id
from pyiceberg.table import Table
from pyiceberg.table.update.snapshot import ManageSnapshots
from pyiceberg.types import NestedField, StructType

from ottla.connect.connectors.iceberg import schemas
from ottla.connect.connectors.iceberg.buffers import Appends, Buffer, Replacements, Row
from ottla.connect.connectors.iceberg.offsets import MAIN, Offsets, encode, property_key, stored_offsets, summary_key
from ottla.connect.connectors.iceberg.routing import Operation, UnfitRecordError
from ottla.connect.connectors.iceberg.rows import MissingColumnError, row_converter
from ottla.connect.connectors.iceberg.settings import TableOptions
from ottla.formats.types.conversion import Convert
from ottla.formats.types.model import DataType
from ottla.runtime.backoff import Backoff

COMMIT_ATTEMPTS: Final = 10
_CONVERTERS_MAX: Final = 256
_OVERRIDES: Final = {"commit.retry.num-retries": "0", "write.format.default": "parquet"}
"""pyiceberg would repeat a commit on top of a concurrent one, without another look at the offsets."""


class RewindError(Exception):
    """The task has to restart, to read records again that it has buffered or dropped."""


class MissingTableError(Exception):
    """The table does not exist, and is not to be created."""


class TableWriter:
    """Its methods raise ``RewindError``, ``UnfitRecordError``, or any other error if the table cannot be written."""

    def __init__(self, catalog: Catalog, name: str, options: TableOptions, connector: str) -> None:
        self.starts: Offsets = {}
        """Of the first records that are not committed."""
        self._catalog, self._name, self._options, self._connector = catalog, name, options, connector
        self._ends: Offsets = {}
        self._stored: Offsets = {}
        self._table: Table | None = None
        self._keys: list[NestedField] = []
        self._buffer: Buffer = Appends()
        self._converters: dict[tuple[DataType | None, bool], Convert] = {}

    def write(self, partition: str, offset: int, value: Row, schema: DataType | None, operation: Operation) -> None:
        """Buffer a record, unless the table has it already."""
        if self._table is None:
            self._open(value, schema)
        if offset >= self._stored.get(partition, 0):
            row = self._row(value, schema, key_only=operation is Operation.DELETE)
            self._buffer.add(row, operation)
            self.starts.setdefault(partition, offset)
            self._ends[partition] = offset + 1

    def size_bytes(self) -> int:
        """Return about how much memory the buffered rows take."""
        return 0 if self._table is None else self._buffer.size_bytes(self._table)

    def spill(self) -> None:
        """Write data files, if that frees memory."""
        if self._table is not None:
            self._buffer.spill(self._table)

    def commit(self) -> None:
        """Commit the rows with their offsets. It can be repeated after a failure, even one with an unknown outcome."""
        if self.starts:
            self.spill()
            _retry_conflicts(self._try_commit)

    def _try_commit(self) -> None:
        assert self._table is not None
        latest, branch = self._reload(), self._options.branch
        stored = stored_offsets(latest.metadata, self._connector, branch)
        if all(stored.get(partition, 0) >= end for partition, end in self._ends.items()):
            return
        if any(stored.get(partition, 0) > start for partition, start in self.starts.items()):
            raise RewindError(f"another task has written some of the same records to {self._name}")
        if branch != MAIN and branch not in latest.refs():
            self._create_branch(latest, stored)
            raise CommitFailedException(f"the branch {branch} did not exist")
        offsets = encode(stored | self._ends)
        with latest.transaction() as transaction:
            update = transaction.update_snapshot({summary_key(self._connector): offsets}, branch)
            self._buffer.stage(self._table, latest, branch, update)
            transaction.set_properties({property_key(self._connector, branch): offsets})

    def _create_branch(self, table: Table, offsets: Offsets) -> None:
        with table.transaction() as transaction:
            if (head := table.current_snapshot()) is None:
                # pyiceberg cannot commit to a branch of a table without snapshots. The next attempt finds this one.
                transaction.update_snapshot().fast_append().commit()
            else:
                ManageSnapshots(transaction).create_branch(head.snapshot_id, self._options.branch).commit()
                transaction.set_properties({property_key(self._connector, self._options.branch): encode(offsets)})

    def _open(self, value: Row, schema: DataType | None) -> None:
        try:
            table = self._load()
        except (NoSuchTableError, NoSuchNamespaceError):
            if not self._options.auto_create:
                raise MissingTableError(f"the table {self._name} does not exist") from None
            self._create(value, schema)
            table = self._load()
        if self._options.replaces_rows:
            self._keys = self._key_columns(table)
            self._buffer = Replacements(self._keys)
        self._stored = stored_offsets(table.metadata, self._connector, self._options.branch)
        self._table = table

    def _load(self) -> Table:
        table = self._catalog.load_table(self._name)
        properties = {**table.properties, **self._options.write_properties, **_OVERRIDES}
        table.metadata = table.metadata.model_copy(update={"properties": properties})
        return table

    def _reload(self) -> Table:
        """Return the current version of the table, if the buffered rows are valid for it."""
        assert self._table is not None
        old, new = self._table, self._load()
        if (
            new.metadata.table_uuid != old.metadata.table_uuid
            or new.spec().spec_id != old.spec().spec_id
            or not index_name_by_id(old.schema()).items() <= index_name_by_id(new.schema()).items()
        ):
            raise RewindError(f"{self._name} was replaced or partitioned differently, or has lost a column")
        return new

    def _create(self, value: Row, source: DataType | None) -> None:
        options = self._options
        with _blaming_the_record():
            inferred = source is None or source.kind != "struct"
            struct = schemas.infer(value) if inferred else source
            if struct is None or not struct.fields:
                raise ValueError(f"the value has no field from which to create {self._name}")
            schema = schemas.new_schema(struct, options, inferred=inferred)
            with suppress(MissingColumnError):
                row_converter(schemas.Columns(schema, options), source)(value)
        for name in options.id_columns:
            schemas.find_column(schema, name, options)
        spec = schemas.partition_spec(schema, options)
        namespace = tuple(self._name.split(".")[:-1])
        for depth in range(1, len(namespace) + 1):
            # The right to create tables in a namespace does not include any on its parents.
            with suppress(NamespaceAlreadyExistsError, ForbiddenError):
                if not self._catalog.namespace_exists(namespace[:depth]):
                    self._catalog.create_namespace(namespace[:depth])
        with suppress(TableAlreadyExistsError):
            self._catalog.create_table(
                self._name, schema, partition_spec=spec, properties=dict(options.create_properties)
            )

    def _key_columns(self, table: Table) -> list[NestedField]:
        schema = table.schema()
        named = [schemas.find_column(schema, name, self._options) for name in self._options.id_columns]
        keys = named or [schema.find_field(field_id) for field_id in schema.identifier_field_ids]
        if not keys or not all(key in schema.fields and key.field_type.is_primitive for key in keys):
            raise ValueError("updates and deletes need ID columns of primitive types at the top level: set id-columns")
        return keys

    def _row(self, value: Row, source: DataType | None, *, key_only: bool) -> Row:
        if source is not None and source.kind != "struct":
            source = None
        if (convert := self._converters.get((source, key_only))) is None:
            if source is not None and self._options.evolve and not key_only:
                self._evolve(value, source)
            convert = self._compile(source, key_only=key_only)
        try:
            with _blaming_the_record():
                row: Row = convert(value)
                for key in self._keys:
                    if key.name not in row:
                        raise ValueError(f"column {key.name}: an ID is required")
                return row
        except MissingColumnError as error:
            if not self._evolve(value, None):
                raise UnfitRecordError(f"no column can be added for the field {error}") from None
            return self._row(value, source, key_only=key_only)

    def _compile(self, source: DataType | None, *, key_only: bool) -> Convert:
        assert self._table is not None
        if len(self._converters) >= _CONVERTERS_MAX:
            self._converters.clear()
        convert = row_converter(self._columns(self._table), source, StructType(*self._keys) if key_only else None)
        self._converters[source, key_only] = convert
        return convert

    def _evolve(self, value: Row, source: DataType | None) -> bool:
        """Change the schema for a record, but only if the record then fits. Return True if it needed a change."""
        assert self._table is not None
        if not self._changes(self._table, value, source):
            return False
        self.spill()
        _retry_conflicts(lambda: self._try_evolve(value, source))
        self._table = self._reload()
        self._keys = [self._table.schema().find_field(key.field_id) for key in self._keys]
        self._converters.clear()
        return True

    def _try_evolve(self, value: Row, source: DataType | None) -> None:
        latest = self._reload()
        with latest.transaction() as transaction, _blaming_the_record():
            with transaction.update_schema() as update:
                for change in self._changes(latest, value, source):
                    change(update)
            columns = schemas.Columns(transaction.table_metadata.schema(), self._options, latest.name_mapping())
            with suppress(MissingColumnError):
                row_converter(columns, source)(value)

    def _changes(self, table: Table, value: Row, source: DataType | None) -> list[schemas.Change]:
        with _blaming_the_record():
            struct = source or schemas.infer(value)
            return schemas.changes(self._columns(table), struct, inferred=source is None) if struct else []

    def _columns(self, table: Table) -> schemas.Columns:
        return schemas.Columns(table.schema(), self._options, table.name_mapping())


@contextmanager
def _blaming_the_record() -> Iterator[None]:
    try:
        yield
    except (ValueError, ValidationError, RecursionError) as error:
        raise UnfitRecordError(str(error)) from None


def _retry_conflicts(commit: Callable[[], None]) -> None:
    backoff = Backoff(0.02, 2.0)
    for _ in range(COMMIT_ATTEMPTS - 1):
        with suppress(CommitFailedException):
            return commit()
        time.sleep(backoff.next_seconds())
    return commit()
