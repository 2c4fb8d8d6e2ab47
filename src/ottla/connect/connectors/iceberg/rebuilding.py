"""An Iceberg table as the target of a rebuild. One commit replaces its schema, its data files and its offsets.

The table keeps its snapshots, properties and partition spec, and a column keeps its field ID if it keeps its type.
"""

from collections.abc import Callable, Collection, Generator, Iterable, Iterator, Mapping, Sequence
from contextlib import closing, suppress
from copy import copy
from functools import lru_cache
from itertools import count
from typing import Any, Final
from uuid import uuid4

import msgspec
import pyarrow as pa
from pyiceberg.exceptions import NoSuchNamespaceError, NoSuchTableError, ValidationError
from pyiceberg.manifest import DataFile
from pyiceberg.schema import Schema, assign_fresh_schema_ids, index_by_id
from pyiceberg.table import Table, Transaction
from pyiceberg.table.refs import SnapshotRefType
from pyiceberg.table.update import AddSchemaUpdate, AssertCurrentSchemaId, SetCurrentSchemaUpdate
from pyiceberg.types import NestedField, StructType

from ottla.connect.api import DataType, Field, SinkRecord, TopicPartition
from ottla.connect.connectors.changes.errors import STALE_ROW_REMEDY, TableError, describe_record
from ottla.connect.connectors.changes.rebuilding.latest_rows import LatestRows
from ottla.connect.connectors.changes.rebuilding.rebuild import Steps
from ottla.connect.connectors.changes.rebuilding.records import change_of, general_type, row_of, struct_for
from ottla.connect.connectors.changes.rows import LAYOUTS_MAX, Change, Layout
from ottla.connect.connectors.changes.times import fields_outside_a_day, with_times_as_text
from ottla.connect.connectors.changes.unchanged import Placeholders
from ottla.connect.connectors.iceberg import ownership, schemas
from ottla.connect.connectors.iceberg.data_files import FILE_BYTES_MAX, live_files, read_batches, write_files
from ottla.connect.connectors.iceberg.destination import REPLACE_REMEDY, Row, create_table, load_table, retry_conflicts
from ottla.connect.connectors.iceberg.incomplete import IncompleteRows
from ottla.connect.connectors.iceberg.keys import keys_of
from ottla.connect.connectors.iceberg.offsets import (
    MAIN,
    Offsets,
    encode,
    first_offsets_key,
    property_key,
    stored_offsets,
    summary_key,
)
from ottla.connect.connectors.iceberg.routing import Operation, Router, UnfitRecordError, UnusableNameError
from ottla.connect.connectors.iceberg.rows import row_converter
from ottla.connect.connectors.iceberg.settings import TableOptions
from ottla.connect.connectors.iceberg.snapshots import FileChanges, add_snapshot
from ottla.connect.connectors.iceberg.table_writer import TaskResources
from ottla.formats.types.conversion import Convert
from ottla.formats.types.debezium import CDC_STRUCT

_RENAME: Final = "or rename the table, and the sink builds a new one"
_ANY: Final = DataType("any")
_KEY_AND_ROW: Final = Layout((Field("key", _ANY), Field("row", _ANY)), 1)


class RowReader:
    """Turns records into the changes of a rebuild."""

    def __init__(self, router: Router, partition_counts: Mapping[str, int]) -> None:
        self._router = router
        self._partition_counts = partition_counts

    def read(self, records: Sequence[SinkRecord]) -> tuple[list[Change], int]:
        """Return the changes of the valid records, and the number of the others."""
        changes = []
        invalid_count = 0
        for record in records:
            try:
                changes += self._changes(record)
            except ValueError, UnusableNameError:
                invalid_count += 1
        return changes, invalid_count

    def _changes(self, record: SinkRecord) -> list[Change]:
        topic = record.topic_partition.topic
        if (routed := self._router.route(record, marks_unchanged=False)) is None:
            return []
        change, tables = routed
        if change.operation is Operation.TRUNCATE:
            has_order = self._partition_counts.get(topic, 1) == 1
            return [Change(record, table, "truncate", Layout((), 0), ()) for table in tables if has_order]
        row = None if change.operation is Operation.DELETE else change.value
        return [change_of(record, table, row, change.schema) for table in tables]


class TableTarget:
    """Implements ``ContestedTarget``. Its methods also raise the errors of the catalog and of the storage."""

    def __init__(
        self,
        name: str,
        options: TableOptions,
        task: TaskResources,
        stored_names: Callable[[Collection[TopicPartition]], Mapping[TopicPartition, str]],
    ) -> None:
        self._name = name
        self._options = options
        self._task = task
        self._stored_names = stored_names
        self._old = self._find()
        self._old_key: list[NestedField] = []
        self._old_key_converter = lru_cache(LAYOUTS_MAX)(self._compile_old_key)
        self._base: Table | None = None
        """The version for which the new schema was made."""
        self._schema = Schema()
        self._key_names: list[str] = []
        self._times_as_text: set[str] = set()
        """The columns in which an earlier load has found a time outside a day."""
        self._files: list[DataFile] = []
        """Those that no commit can refer to."""

    def is_superseded(self) -> bool:
        latest = self._find()
        if latest is None or ownership.GENERATION not in latest.properties:
            return False
        old = None if self._old is None else self._old.properties.get(ownership.GENERATION)
        return latest.properties[ownership.GENERATION] != old

    def exists(self) -> bool:
        table = self._find()
        return table is not None and table.current_snapshot() is not None

    def obstacle(self) -> str | None:
        table = self._find()
        if table is None:
            return None
        columns = table.schema().fields
        lost = [f"the column {column.name}" for column in columns if ownership.source_family(column) is None]
        for name, ref in table.refs().items():
            if name != MAIN and ref.snapshot_ref_type == SnapshotRefType.BRANCH:
                lost.append(f"columns of the branch {name}")
        return f"replacing it would drop {', '.join(lost)}: remove that, {_RENAME}" if lost else None

    def old_keys(self) -> Generator[Iterable[str]]:
        table = self._find()
        if table is None:
            return
        self._old_key = [schemas.find_column(table.schema(), name, self._options) for name in _key_fields(table)]
        for task in live_files(table, MAIN):
            for batch in read_batches(table, task, Schema(*self._old_key)):
                yield map(repr, keys_of(batch, self._old_key))

    def old_keys_of(self, changes: Sequence[Change]) -> Iterable[str]:
        keys = []
        for change in changes:
            with suppress(ValueError):  # Then the old table cannot have the key.
                key = self._old_key_converter(change.layout)(row_of(change))
                if len(key) == len(self._old_key):
                    keys.append(key)
        return _identities(keys, self._old_key)

    def load(self, samples: Sequence[Change], batches: Iterable[Sequence[Change]]) -> Steps:
        self.close()
        if not samples:
            self._base = load_table(self._task.catalog, self._name, self._options)
            self._schema = _continuing(self._base, self._base.schema())
            self._key_names = _key_fields(self._base)
            return
        table = self._with_new_schema(samples)
        keys = [schemas.find_column(self._schema, name, self._options) for name in self._key_names]
        columns = schemas.Columns(self._schema, self._options)
        converters = {}
        for sample in samples:
            part = StructType(*keys) if sample.action == "delete" else None
            converters[sample.layout] = row_converter(columns, struct_for(sample.layout), part)
        converted = ([(change, self._row(change, converters[change.layout])) for change in batch] for batch in batches)
        # Keys of different types or columns can be the same in the new table.
        has_one_key = len({sample.layout.fields[: sample.layout.key_size] for sample in samples}) == 1
        if has_one_key and not any(sample.layout.is_outdated or sample.action == "delete" for sample in samples):
            row_batches: Iterator[list[Row]] = ([row for _, row in batch] for batch in converted)
        else:
            row_batches = _last_of_each_key(converted, keys)
        gathered: list[Any] = []
        for rows in row_batches:
            if rows:
                gathered.append(pa.RecordBatch.from_pylist(rows, schemas.arrow_schema(self._schema)))
            if sum(batch.nbytes for batch in gathered) >= FILE_BYTES_MAX:
                self._files += write_files(table, gathered)
                gathered = []
            yield False
        if gathered:
            self._files += write_files(table, gathered)

    def swap(self, ends: Mapping[TopicPartition, int]) -> None:
        offsets = {name: ends[partition] for partition, name in self._stored_names(ends).items()}
        # After a commit with an unknown outcome, the table may refer to them.
        files = self._files
        self._files = []
        retry_conflicts(lambda: self._try_swap(files, offsets))

    def close(self) -> None:
        while self._files and self._base is not None:
            with suppress(OSError):
                self._base.io.delete(self._files.pop().file_path)

    def _find(self) -> Table | None:
        try:
            return load_table(self._task.catalog, self._name, self._options)
        except NoSuchTableError, NoSuchNamespaceError:
            return None

    def _compile_old_key(self, layout: Layout) -> Convert:
        key = schemas.Columns(Schema(*self._old_key), self._options)
        return row_converter(key, struct_for(layout), StructType(*self._old_key))

    def _with_new_schema(self, samples: Sequence[Change]) -> Table:
        """Return the table as it will be, without a commit."""
        newest = samples[0].layout
        key = newest.fields[: newest.key_size]
        self._key_names = [field.name for field in key]
        row = general_type(struct_for(sample.layout) for sample in samples if sample.action != "delete")
        row = with_times_as_text(ownership.with_families(row, key), self._times_as_text)
        try:
            wanted = schemas.new_schema(row, self._options, self._key_names, inferred=False)
            if self._find() is None:
                create_table(self._task.catalog, self._name, wanted, self._options, self._key_names)
            self._base = load_table(self._task.catalog, self._name, self._options)
            self._schema = _continuing(self._base, wanted)
        except (ValueError, ValidationError) as error:
            raise TableError(self._name, error) from None
        table = copy(self._base)
        table.metadata = self._begin(self._base).table_metadata
        return table

    def _begin(self, table: Table) -> Transaction:
        updates = (AddSchemaUpdate(schema=self._schema), SetCurrentSchemaUpdate.model_validate({"schema-id": -1}))
        requirements = (AssertCurrentSchemaId.model_validate({"current-schema-id": table.schema().schema_id}),)
        return table.transaction()._apply(updates, requirements)  # noqa: SLF001 - UpdateSchema cannot replace a key

    def _row(self, change: Change, convert: Convert) -> Row:
        value = row_of(change)
        if change.layout.is_outdated and isinstance(cdc := value.get(CDC_STRUCT), dict) and "key" in cdc:
            value[CDC_STRUCT] = cdc | {"key": {name: value[name] for name in self._key_names}}
        try:
            row: Row = convert(value)
            if lacking := [name for name in self._key_names if value[name] is None]:
                raise UnfitRecordError(f"column {lacking[0]}: an ID is required")
        except ValueError as error:
            if names := set(fields_outside_a_day(struct_for(change.layout), value)) - self._times_as_text:
                self._times_as_text |= names
                raise TableError(self._name, f"starting again with text in the column {min(names)}") from None
            problem = f"{describe_record(change.record)} does not fit the new table: {error}: {STALE_ROW_REMEDY}"
            raise TableError(self._name, problem) from None
        return row

    def _try_swap(self, files: list[DataFile], offsets: Offsets) -> None:
        assert self._base is not None
        connector = self._task.connector
        latest = load_table(self._task.catalog, self._name, self._options)
        stored = stored_offsets(latest.metadata, connector, MAIN)
        # The offsets from before the rebuild may be of another log.
        earlier = {} if self._old is None else stored_offsets(self._old.metadata, connector, MAIN)
        is_ahead = any(end > offsets.get(name, 0) and end != earlier.get(name) for name, end in stored.items())
        if is_ahead or _structure(latest) != _structure(self._base):
            self._files = files
            raise ConcurrentChangeError("another writer has changed the table meanwhile; starting again")
        text = encode(offsets)
        replaced = FileChanges(added=files, removed=[task.file for task in live_files(latest, MAIN)])
        with self._begin(latest) as transaction:
            add_snapshot(transaction, latest, replaced, branch=MAIN, summary={summary_key(connector): text})
            properties = {
                property_key(connector, MAIN): text,
                first_offsets_key(connector, MAIN): encode({}),
                IncompleteRows({}, connector, MAIN).property_key: "{}",
                ownership.KEY_FIELDS: msgspec.json.encode(self._key_names).decode(),
                ownership.GENERATION: str(uuid4()),
            }
            transaction.set_properties(properties)


class ConcurrentChangeError(Exception):
    """The new version of a table is not valid anymore."""


def _key_fields(table: Table) -> list[str]:
    return msgspec.json.decode(table.properties.get(ownership.KEY_FIELDS, "[]"), type=list[str])


def _structure(table: Table) -> object:
    metadata = table.metadata
    generation = table.properties.get(ownership.GENERATION)
    return metadata.table_uuid, metadata.current_schema_id, metadata.default_spec_id, generation


def _continuing(table: Table, wanted: Schema) -> Schema:
    """Return a schema with the field IDs of a table's next one. Raises ``ValueError``."""
    ids = count(table.metadata.last_column_id + 1)
    fresh = assign_fresh_schema_ids(wanted, lambda: next(ids))
    columns = schemas.with_earlier_ids(fresh.as_struct(), table.schema().as_struct()).fields
    key_names = fresh.identifier_field_names()
    key_ids = [column.field_id for column in columns if column.name in key_names]
    used = {field.source_id for spec in table.specs().values() for field in spec.fields}
    used |= {field.source_id for field in table.sort_order().fields}
    if lost := used - index_by_id(StructType(*columns)).keys():
        raise ValueError(
            f"the column {table.schema().find_column_name(min(lost))} partitions or sorts it, and cannot keep its "
            f"type: {REPLACE_REMEDY}"
        )
    schema_id = max(schema.schema_id for schema in table.metadata.schemas) + 1
    return Schema(*columns, schema_id=schema_id, identifier_field_ids=key_ids)


def _last_of_each_key(batches: Iterable[list[tuple[Change, Row]]], keys: list[NestedField]) -> Iterator[list[Row]]:
    """Yield an empty batch for each one that is read, and then the rows that remain."""
    with closing(LatestRows(Placeholders(""))) as latest:
        for batch in batches:
            for (change, row), key in zip(batch, _identities([row for _, row in batch], keys), strict=True):
                latest.add(Change(change.record, change.table, change.action, _KEY_AND_ROW, (key, row)))
            yield []
        for remaining in latest.batches([form for form in latest.samples if not form.is_delete], is_ordered=False):
            yield [row for _, row in (each.values for each in remaining)]


def _identities(rows: list[Row], keys: list[NestedField]) -> Iterable[str]:
    return map(repr, keys_of(pa.RecordBatch.from_pylist(rows, schemas.arrow_schema(Schema(*keys))), keys))
