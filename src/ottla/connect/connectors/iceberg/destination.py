"""A table as the destination of records: it is created and evolved for them, and they are converted to its rows."""

import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Any, Final

import msgspec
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
from pyiceberg.schema import Schema, index_name_by_id
from pyiceberg.table import Table
from pyiceberg.types import NestedField, StructType

from ottla.connect.connectors.changes.errors import RebuildNeededError, TableError
from ottla.connect.connectors.changes.unchanged import UNCHANGED
from ottla.connect.connectors.iceberg import ownership, schemas
from ottla.connect.connectors.iceberg.retyping import check_retypable, retype
from ottla.connect.connectors.iceberg.routing import Change, Operation, UnfitRecordError
from ottla.connect.connectors.iceberg.rows import MissingColumnError, keeping_text, row_converter
from ottla.connect.connectors.iceberg.settings import EVOLVE, TableOptions
from ottla.formats.types.conversion import Convert
from ottla.formats.types.debezium import CDC_STRUCT
from ottla.formats.types.model import DataType
from ottla.runtime.backoff import Backoff

Row = dict[str, Any]
REPLACE_REMEDY: Final = "rename or drop the table, and the sink builds a new one"
COMMIT_ATTEMPTS: Final = 10
_CONVERTERS_MAX: Final = 256
_DEFAULTS: Final = {"commit.manifest-merge.enabled": "true"}
"""Java's default. Without merging, each commit adds a manifest that every reader has to open."""
_OVERRIDES: Final = {"commit.retry.num-retries": "0", "write.format.default": "parquet"}
"""pyiceberg would repeat a commit on top of a concurrent one, without another look at the offsets."""


class RewindError(Exception):
    """The task has to restart, to read records again that it has buffered or dropped."""


class MissingTableError(Exception):
    """The table does not exist, and is not to be created."""


class KeylessError(ValueError):
    """A record has no key from which a table could get its ID."""


class Destination:
    """Its methods raise ``RewindError``, ``UnfitRecordError``, ``TableError`` if the table has to be held, or any other
    error if it cannot be written."""

    def __init__(
        self, catalog: Catalog, name: str, options: TableOptions, connector: str, is_merged: Callable[[str], bool]
    ) -> None:
        self.keys: list[NestedField] = []
        """The ID columns, once a row with an ID has been converted."""
        self._table: Table | None = None
        self._catalog = catalog
        self._name = name
        self._options = options
        self._connector = connector
        self._is_merged = is_merged
        self._checked: set[tuple[DataType | None, DataType | None]] = set()
        """The schemas of keys and rows that need no rebuild."""
        self._key_fields: set[str] | None = None
        """The fields that each record's key must have, if the ID columns came from a key."""
        self._converters: dict[tuple[DataType | None, bool], Convert] = {}

    @property
    def is_open(self) -> bool:
        return self._table is not None

    @property
    def table(self) -> Table:
        """The version to whose schema rows are converted."""
        assert self._table is not None
        return self._table

    @property
    def is_own(self) -> bool:
        """The sink may rebuild the table."""
        return ownership.may_rebuild(self._options) and ownership.is_own(self.table.schema())

    def open(self, change: Change) -> Table | None:
        """Load the table or create it. Return None if the change would only remove rows from a new table."""
        try:
            table = self._load()
        except NoSuchTableError, NoSuchNamespaceError:
            if not self._options.auto_create:
                raise MissingTableError(f"the table {self._name} does not exist") from None
            if change.value is None or change.operation is Operation.DELETE:
                return None
            self._create(change, change.value)
            table = self._load()
        self._table = table
        return table

    def close(self) -> None:
        """Forget the table, so that the next ``open`` finds what has been done to it."""
        self.keys = []
        self._table = None
        self._key_fields = None
        self._checked.clear()
        self._converters.clear()

    def row(self, change: Change, before_evolving: Callable[[], None]) -> Row | None:
        """Return the row of a change; for a delete only its ID, or None if an optional tombstone has none."""
        if change.is_optional and not self.keys and change.key is None:
            return None
        if change.key is None and change.is_captured and self.is_own:
            raise KeylessError("its records have no key anymore: give the source table a primary key")
        if self._options.replaces_rows and not self.keys:
            self._find_keys(change)
        if self._key_fields is not None and isinstance(change.key, dict) and change.key.keys() != self._key_fields:
            raise self._key_error(change, self._key_fields)
        row_schema = None if change.operation is Operation.DELETE else change.schema
        if self.keys and (change.key_schema, row_schema) not in self._checked:
            self._require_families(change.key_schema, row_schema)
        if change.value is None:
            return self._key_row(change)
        source = _struct_or_none(change.schema)
        if change.operation is Operation.DELETE:
            return self._convert(change.value, source, key_only=True)
        try:
            return self._whole_row(change.value, source, before_evolving, is_captured=change.is_captured)
        except UnfitRecordError:
            # That rewrites the table, so it waits for a value that needs it.
            if change.is_captured and source is not None and self._options.evolve:
                self._retype(source)
            raise

    def is_keyed_by_id(self, change: Change, row: Row) -> bool:
        """Return True if a tombstone with a change's key would delete its row."""
        if len(self.keys) == 1 and change.key == row[self.keys[0].name]:
            return True
        try:
            deleted = self._key_row(change)
        except UnfitRecordError:
            return False
        return deleted is not None and deleted.items() <= row.items()

    def reload(self) -> Table:
        """Return the current version of the table, if the buffered rows are valid for it."""
        old = self.table
        new = self._load()
        if (
            new.metadata.table_uuid != old.metadata.table_uuid
            or new.properties.get(ownership.GENERATION) != old.properties.get(ownership.GENERATION)
            or new.spec().spec_id != old.spec().spec_id
            or not index_name_by_id(old.schema()).items() <= index_name_by_id(new.schema()).items()
        ):
            raise RewindError(f"{self._name} was replaced or partitioned differently, or has lost a column")
        return new

    def _load(self) -> Table:
        return load_table(self._catalog, self._name, self._options)

    def _create(self, change: Change, value: Row) -> None:
        options = self._options
        key_names = self._key_names(change, list(value)) if options.replaces_rows and not options.id_columns else []
        id_columns = key_names or options.id_columns
        source = _struct_or_none(change.schema)
        if source is not None and is_rebuildable(change, options):
            source = ownership.with_families(source, change.key_schema.fields if change.key_schema else ())
        with _blaming_the_record():
            struct = source or schemas.infer(value)
            if struct is None or not struct.fields:
                raise ValueError(f"the value has no field from which to create {self._name}")
            schema = schemas.new_schema(struct, options, id_columns, inferred=source is None)
            with suppress(MissingColumnError):
                row_converter(schemas.Columns(schema, options), source)(value)
        for name in id_columns:
            schemas.find_column(schema, name, options)
        create_table(self._catalog, self._name, schema, options, key_names)

    def _key_error(self, change: Change, old: set[str]) -> Exception:
        reason = (
            f"the key of its records has changed from ({', '.join(sorted(old))}) to ({', '.join(sorted(change.key))})"
        )
        if self.is_own and change.key_schema is not None:
            return RebuildNeededError(self._name, reason)
        if change.key_schema is not None and ownership.may_rebuild(self._options) and change.is_captured:
            return TableError(self._name, f"{reason}: {REPLACE_REMEDY}")
        return ValueError(f"{reason}: set its id-columns, or drop it and snapshot the source table again")

    def _require_families(self, key: DataType | None, row: DataType | None) -> None:
        """Raise ``RebuildNeededError`` if the sink's own table is for other types."""
        if self.is_own and key is not None:
            columns = self._columns(self.table)
            reason = ownership.other_family(columns, key.fields, is_key=True)
            if reason is None and row is not None:
                reason = ownership.other_family(columns, row.fields, is_key=False)
            if reason is not None and not self._is_merged(self._name):
                raise RebuildNeededError(self._name, reason)
        if len(self._checked) >= _CONVERTERS_MAX:
            self._checked.clear()
        self._checked.add((key, row))

    def _find_keys(self, change: Change) -> None:
        """Choose the ID columns, from the settings, the table or else a record's key."""
        schema = self.table.schema()
        names: Sequence[str] = self._options.id_columns
        if not names and (created_from := self.table.properties.get(ownership.KEY_FIELDS)):
            self._key_fields = set(msgspec.json.decode(created_from, type=list[str]))
        if not names and schema.identifier_field_ids:
            keys = [schema.find_field(field_id) for field_id in schema.identifier_field_ids]
        else:
            names = names or self._key_names(change, [column.name for column in schema.fields])
            keys = [schemas.find_column(schema, name, self._options) for name in names]
        if not all(key in schema.fields and key.field_type.is_primitive for key in keys):
            raise ValueError("updates and deletes need ID columns of primitive types at the top level: set id-columns")
        self.keys = keys

    def _key_names(self, change: Change, columns: Sequence[str]) -> list[str]:
        """Return the fields of a record's key, as ID columns."""
        if not isinstance(change.key, dict) or not change.key:
            raise KeylessError(
                "updates and deletes need ID columns, and the record has no key with fields: set id-columns, or give "
                "the source table a primary key"
            )
        known = set(map(self._options.fold, columns))
        for name in change.key:
            if self._options.fold(name) not in known:
                raise ValueError(f"the field {name} of the record's key is not a column: set id-columns")
        return list(change.key)

    def _key_row(self, change: Change) -> Row | None:
        try:
            if isinstance(change.key, dict):
                return self._convert(change.key, _struct_or_none(change.key_schema), key_only=True)
            return self._convert({self.keys[0].name: change.key}, None, key_only=True)
        except UnfitRecordError as error:
            if change.is_optional:
                return None
            raise UnfitRecordError(
                f"a tombstone deletes the row with its key, but this key is not an ID ({error}): make the ID columns "
                "the key, or drop tombstones with a Filter transform"
            ) from None

    def _whole_row(
        self, value: Row, source: DataType | None, before_evolving: Callable[[], None], *, is_captured: bool
    ) -> Row:
        if source is None or (source, False) not in self._converters:
            if is_captured and not self._options.evolve:
                self._require_columns(value)
            if is_captured and source is not None:
                self._require_exact_types(source)
            if source is not None and self._options.evolve:
                self._evolve(value, source, before_evolving)
        while True:
            try:
                return self._convert(value, source, key_only=False, is_captured=is_captured)
            except MissingColumnError as error:
                if not self._evolve(value, None, before_evolving):
                    raise UnfitRecordError(f"no column can be added for the field {error}") from None

    def _convert(self, value: Row, source: DataType | None, *, key_only: bool, is_captured: bool = False) -> Row:
        convert = self._converters.get((source, key_only))
        convert = convert or self._compile(source, key_only=key_only, is_captured=is_captured)
        try:
            row: Row = convert(value)
            for key in self.keys:
                if row.get(key.name, UNCHANGED) is UNCHANGED:
                    raise ValueError(f"column {key.name}: an ID is required")
        except (ValueError, ValidationError, RecursionError) as error:
            raise UnfitRecordError(f"{error}{self._remedy(source)}") from None
        return row

    def _remedy(self, source: DataType | None) -> str:
        """Return the end of the message for a value that does not fit, if schema evolution would make it fit."""
        if self._options.evolve or source is None:
            return ""
        columns = self._columns(self.table)
        if self._changes(self.table, {}, source) or schemas.retyped_columns(columns, source):
            return f"; the record's schema differs from the table's: alter the table, or set {EVOLVE}=true"
        return ""

    def _require_columns(self, value: Row) -> None:
        """Raise unless the table can hold each column of a captured row. The transforms' own fields are optional."""
        columns = self._columns(self.table)
        existing = columns.by_name(columns.schema.as_struct())
        for name in value:
            is_metadata = name == CDC_STRUCT or name.startswith("__") or name in self._options.instructions
            if not is_metadata and self._options.fold(name) not in existing:
                raise UnfitRecordError(
                    f"the field {name} has no column: add one, set {EVOLVE}=true, or drop the field with a "
                    "ReplaceField transform"
                )

    def _require_exact_types(self, source: DataType) -> None:
        """Raise if a date column would cut off timestamps. Other columns reject each value that they cannot hold."""
        for name, wanted in schemas.retyped_columns(self._columns(self.table), source).items():
            if schemas.date_count(wanted) < schemas.date_count(self.table.schema().find_type(name)):
                raise UnfitRecordError(f"column {name} needs the type {wanted}{self._remedy(source)}")

    def _compile(self, source: DataType | None, *, key_only: bool, is_captured: bool) -> Convert:
        if len(self._converters) >= _CONVERTERS_MAX:
            self._converters.clear()
        convert = row_converter(self._columns(self.table), source, StructType(*self.keys) if key_only else None)
        if is_captured and source is not None:
            convert = keeping_text(self._columns(self.table), source, convert)
        self._converters[source, key_only] = convert
        return convert

    def _retype(self, source: DataType) -> None:
        if not schemas.retyped_columns(self._columns(self.table), source):
            return

        def attempt() -> None:
            latest = self.reload()
            columns = self._columns(latest)
            wanted = schemas.retyped_columns(columns, source)
            check_retypable(latest, wanted, self._options.branch)
            key = tuple(field for field in source.fields if field.name in (self._key_fields or ()))
            documented = ownership.with_families(source, key).fields if self.is_own else ()
            docs = {field.name: field.type.doc for field in documented}
            retype(latest, columns, wanted, docs, self._connector)

        retry_conflicts(attempt)
        raise RewindError(f"{self._name} was rewritten with wider columns; restarting to convert its records again")

    def _evolve(self, value: Row, source: DataType | None, before_evolving: Callable[[], None]) -> bool:
        """Change the schema for a record, but only if the record then fits. Return True if it needed a change."""
        if not self._changes(self.table, value, source):
            return False
        before_evolving()
        retry_conflicts(lambda: self._try_evolve(value, source))
        self._table = self.reload()
        self.keys = [self.table.schema().find_field(key.field_id) for key in self.keys]
        self._checked.clear()
        self._converters.clear()
        return True

    def _try_evolve(self, value: Row, source: DataType | None) -> None:
        latest = self.reload()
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
            if source is not None and self.is_own:
                struct = ownership.with_families(source)
            return schemas.changes(self._columns(table), struct, inferred=source is None) if struct else []

    def _columns(self, table: Table) -> schemas.Columns:
        return schemas.Columns(table.schema(), self._options, table.name_mapping())


def is_rebuildable(change: Change, options: TableOptions) -> bool:
    """Return True if the sink would create a table for this change as its own copy."""
    has_schemas = _struct_or_none(change.schema) is not None and _struct_or_none(change.key_schema) is not None
    return change.is_captured and has_schemas and ownership.may_rebuild(options)


def load_table(catalog: Catalog, name: str, options: TableOptions) -> Table:
    """Return a table with the properties that the sink writes with."""
    table = catalog.load_table(name)
    properties = {**_DEFAULTS, **table.properties, **options.write_properties, **_OVERRIDES}
    table.metadata = table.metadata.model_copy(update={"properties": properties})
    return table


def create_table(catalog: Catalog, name: str, schema: Schema, options: TableOptions, key_names: Sequence[str]) -> None:
    """Create a table unless it exists. ``key_names`` are the fields of the record key, if its ID came from that."""
    properties = dict(options.create_properties)
    if key_names:
        properties[ownership.KEY_FIELDS] = msgspec.json.encode(key_names).decode()
    spec = schemas.partition_spec(schema, options)
    namespace = tuple(name.split(".")[:-1])
    for depth in range(1, len(namespace) + 1):
        # The right to create tables in a namespace does not include any on its parents.
        with suppress(NamespaceAlreadyExistsError, ForbiddenError):
            if not catalog.namespace_exists(namespace[:depth]):
                catalog.create_namespace(namespace[:depth])
    with suppress(TableAlreadyExistsError):
        catalog.create_table(name, schema, partition_spec=spec, properties=properties)


@contextmanager
def _blaming_the_record() -> Iterator[None]:
    try:
        yield
    except (ValueError, ValidationError, RecursionError) as error:
        raise UnfitRecordError(str(error)) from None


def retry_conflicts(commit: Callable[[], None]) -> None:
    """Call a function again while another writer commits first."""
    backoff = Backoff(0.02, 2.0)
    for _ in range(COMMIT_ATTEMPTS - 1):
        with suppress(CommitFailedException):
            return commit()
        time.sleep(backoff.next_seconds())
    return commit()


def _struct_or_none(schema: DataType | None) -> DataType | None:
    return schema if schema is not None and schema.kind == "struct" else None
