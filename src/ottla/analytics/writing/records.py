"""Turns rows into records: which column goes where, and with which schema.

``_key``, ``_timestamp`` and ``_headers`` go where a query has read them from. ``_partition`` and ``_offset`` are a
place in another topic, and are never part of the value.
"""

import time
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from datetime import datetime
from types import NoneType
from typing import Any, Final, TypedDict, get_args

import pyarrow as pa
from msgspec import Struct
from msgspec.structs import replace

from ottla.analytics.field_names import FieldNames
from ottla.analytics.writing.destination import Destination, Notation, has_bare_nan
from ottla.analytics.writing.encoders import (
    FORMAT_OF_SCHEMA,
    Encoder,
    Format,
    KeyFormat,
    binary_encoder,
    new_schema_encoder,
    registered_encoder,
    schemaless_encoder,
)
from ottla.analytics.writing.tables import SourceColumn
from ottla.formats.detection.detector import Detected
from ottla.formats.framing import Part, without_schema_headers
from ottla.formats.registry_client import RegisteredSchema, RegistryClient, RegistryClientError, topic_subject
from ottla.formats.types.conversion import Convert, expect, nullable
from ottla.formats.types.model import INTEGER_BITS, DataType, struct_of
from ottla.formats.types.temporal import EPOCH, epoch_milliseconds

_WITHOUT_NAN: Final = "select if(isfinite(x), x, NULL), or use avro or protobuf"
_METADATA: Final = ("_key", "_timestamp", "_headers", "_partition", "_offset")
_SUBJECT_NOT_FOUND: Final = 40401

Headers = Sequence[tuple[str, bytes | None]]


class WriteOptions(TypedDict, total=False):
    """How rows are written to a topic."""

    format: Format | None
    """The format of the records. By default it is that of the topic's registered schema, else ``json``."""
    key: str | Sequence[str] | None
    """The columns of the key, which also stay in the value. By default ``_key``, if the table has it."""
    key_format: KeyFormat | None
    """How a key without a schema is written: ``int32`` is SQL's ``INT``, and ``int64`` its ``BIGINT``. By default as
    the topic's keys are, else as the query has read ``_key``, else as text."""
    tombstones: bool | None
    """Whether a row with only NULLs beside its key deletes that key. Such a row with a ``_key`` needs this choice."""
    keep_partitions: bool
    """Send each row to its ``_partition``, and not to the partition of its key."""
    transaction: bool
    """Whether all rows are written in one transaction. With False, a failure leaves the earlier rows in the topic."""


class Target(Struct, frozen=True, kw_only=True):
    """A topic and its ``WriteOptions``, with their defaults."""

    topic: str
    format: Format | None = None
    key: str | Sequence[str] | None = None
    tombstones: bool | None = None
    keep_partitions: bool = False
    transaction: bool = True
    key_format: KeyFormat | None = None


class Record(Struct, frozen=True, gc=False):
    key: bytes | None
    value: bytes | None
    timestamp_ms: int
    headers: Headers
    partition: int | None


class RecordEncoder:
    """Encodes the batches of one table in order. Raises ``ValueError`` and ``RegistryClientError``."""

    def __init__(
        self,
        columns: Sequence[SourceColumn],
        target: Target,
        registry: RegistryClient | None,
        destination: Destination,
        field_names: FieldNames,
        *,
        source_has_nan: Callable[[], bool] = lambda: False,
    ) -> None:
        """``source_has_nan`` is called at the first NaN for an empty topic, which may be a copy of one that has it."""
        self._columns = {column.name: column for column in columns}
        _check_names(columns)
        _check_metadata(self._columns, target)
        self._key = _key_part(self._columns, target.key, field_names)
        self._value = _value_part(columns, field_names)
        self._target = target
        self._non_key_fields = self._value.fields_without(self._key.names)
        if target.tombstones and not (self._key.names and self._non_key_fields):
            raise ValueError("tombstones need a key, and another column that is NULL in the rows to delete")
        if target.key_format is not None and not self._key.names:
            raise ValueError("a key format needs a key")
        self._key_encoder, self._value_encoder, self.key_warning = _encoders(
            self._key.type, self._value.type, target, registry, destination
        )
        may_have_nan = any(part.kind in ("float32", "float64", "any") for part in self._value.type.walk())
        self._checks_nan = may_have_nan and self._value_encoder.is_schemaless and not destination.has_nan
        self._is_empty = "value" not in destination.notations
        self._source_has_nan = source_has_nan
        self.nan_warning: str | None = None
        self._rows_before = 0

    @property
    def partitions_by_key(self) -> bool:
        return bool(self._key.names) and not self._target.keep_partitions

    def encode(self, batch: pa.RecordBatch) -> list[Record]:
        is_json = self._value_encoder.is_schemaless
        cells = {name: column.values(batch, is_json=is_json) for name, column in self._columns.items()}
        nulls = [None] * len(batch)
        keys = self._each(nullable(self._key_encoder.payload), self._key.values(cells) or nulls, "key")
        values = self._each(self._value_payload, self._value.values(cells), "value")
        timestamps = self._each(_timestamp_ms, cells.get("_timestamp", nulls), "_timestamp")
        headers = self._each(_headers, cells.get("_headers", nulls), "_headers")
        partitions = (
            self._each(_partition, cells["_partition"], "_partition") if self._target.keep_partitions else nulls
        )
        keys = self._framed(self._key_encoder, keys, "key")
        values = self._framed(self._value_encoder, values, "value")
        self._rows_before += len(batch)
        return list(map(Record, keys, values, timestamps, headers, partitions))

    def register(self) -> None:
        """Register the schemas, if no row has done so."""
        self._key_encoder.framer()
        self._value_encoder.framer()

    def _framed(self, encoder: Encoder, payloads: list[bytes | None], part: Part) -> list[bytes | None]:
        frame = encoder.framer()
        return payloads if frame is None else self._each(nullable(frame), payloads, part)

    def _value_payload(self, value: Any) -> bytes | None:
        if value is None:
            if self._target.tombstones is False:
                raise ValueError("_value is NULL, which can only be written as a tombstone")
            return None
        if self._value.column is None and all(value[name] is None for name in self._non_key_fields):
            if self._target.tombstones:
                return None
            # A query reads both a tombstone and a value of nulls as such a row.
            if self._target.tombstones is None and self._key.column == "_key":
                raise ValueError(
                    "all columns are NULL; say whether such rows delete their key with tombstones=True or "
                    "tombstones=False"
                )
        payload = self._value_encoder.payload(value)
        if self._checks_nan and has_bare_nan(payload):
            if not (self._is_empty and self._source_has_nan()):
                raise ValueError(f"standard JSON has no NaN or Infinity; {_WITHOUT_NAN}")
            self._checks_nan = False
            self.nan_warning = (
                f"like its source, {self._target.topic} now has NaN or Infinity, which strict parsers of JSON refuse; "
                f"{_WITHOUT_NAN}"
            )
        return payload

    def _each(self, convert: Convert, values: Sequence[Any], part: str) -> list[Any]:
        converted = []
        for row, value in enumerate(values, self._rows_before + 1):
            try:
                converted.append(convert(value))
            except (ValueError, TypeError, OverflowError) as error:
                raise ValueError(f"{part} of row {row}: {error}") from None
        return converted


class _Part(Struct, frozen=True, kw_only=True):
    """The key or the value: one column as it is, or a struct of columns."""

    type: DataType
    column: str | None = None
    columns: Sequence[str] = ()
    """The column of each field."""

    @classmethod
    def of_column(cls, column: SourceColumn, name: str) -> "_Part":
        struct_name = name if column.type.kind == "struct" else None
        return cls(type=replace(column.type, optional=False, name=struct_name), column=column.name)

    @classmethod
    def of_fields(cls, columns: Sequence[SourceColumn], name: str, field_names: FieldNames) -> "_Part":
        names = [column.name for column in columns]
        fields = zip(field_names.of_columns(names), (column.type for column in columns), strict=True)
        return cls(type=struct_of(fields, name=name), columns=names)

    @property
    def names(self) -> list[str]:
        return list(self.columns) if self.column is None else [self.column]

    def fields_without(self, columns: Sequence[str]) -> list[str]:
        """Return the names of the fields, or of the only column, except for those of some columns."""
        fields = [field.name for field in self.type.fields] if self.column is None else [self.column]
        return [field for field, column in zip(fields, self.names, strict=True) if column not in columns]

    def values(self, cells: Mapping[str, list[Any]]) -> list[Any]:
        if self.column is not None:
            return cells[self.column]
        names = [field.name for field in self.type.fields]
        rows = zip(*(cells[column] for column in self.columns), strict=True)
        return [dict(zip(names, row, strict=True)) for row in rows]


def _check_names(columns: Sequence[SourceColumn]) -> None:
    for name, count in Counter(column.name for column in columns).items():
        if count > 1:
            raise ValueError(f"there are {count} columns named {name!r}; rename them")
    for column in columns:
        if any(len({field.name for field in part.fields}) < len(part.fields) for part in column.type.walk()):
            raise ValueError(f"column {column.name!r}: the fields of a struct need different names")


def _check_metadata(columns: Mapping[str, SourceColumn], target: Target) -> None:
    if target.keep_partitions and ("_partition" not in columns or columns["_partition"].type.kind not in INTEGER_BITS):
        raise ValueError("keeping the partitions needs a column _partition of integers")
    timestamp = columns.get("_timestamp")
    if timestamp is not None and (timestamp.type.kind != "timestamp" or timestamp.type.local):
        raise ValueError("the column _timestamp must be a timestamp with a time zone")


def _key_part(columns: Mapping[str, SourceColumn], key: str | Sequence[str] | None, field_names: FieldNames) -> _Part:
    if key is None:
        key = ["_key"] if "_key" in columns else []
    names = [key] if isinstance(key, str) else list(dict.fromkeys(key))
    for name in names:
        if name not in columns:
            raise ValueError(f"there is no column {name!r} for the key; the columns are {', '.join(columns)}")
    if not names:
        return _Part(type=DataType("bytes"))
    if len(names) == 1:
        return _Part.of_column(columns[names[0]], "Key")
    return _Part.of_fields([columns[name] for name in names], "Key", field_names)


def _value_part(columns: Sequence[SourceColumn], field_names: FieldNames) -> _Part:
    fields = [column for column in columns if column.name not in _METADATA]
    if not fields:
        raise ValueError("there is no column for the value; for tombstones, add NULL AS _value")
    if [field.name for field in fields] == ["_value"]:
        return _Part.of_column(fields[0], "Value")
    return _Part.of_fields(fields, "Value", field_names)


def _encoders(
    key: DataType, value: DataType, target: Target, registry: RegistryClient | None, destination: Destination
) -> tuple[Encoder, Encoder, str | None]:
    """Return the encoders of keys and values, and a warning. A topic keeps the schemas that its readers know."""
    form = target.format or "json"
    if form not in get_args(Format):
        raise ValueError(f"the format {form!r} is not one of {', '.join(get_args(Format))}")
    schemas = {} if registry is None else _registered_schemas(registry, target)
    if "value" in schemas and target.format not in (None, known := FORMAT_OF_SCHEMA[schemas["value"].type]):
        raise ValueError(f"the schema of {topic_subject(target.topic, 'value')} is {known}, not {form}")

    def encoder(part: Part, data_type: DataType, *, wants_schema: bool) -> Encoder:
        subject = topic_subject(target.topic, part)
        if part in schemas:
            return registered_encoder(data_type, schemas[part], subject)
        # A key keeps its bytes whatever the format of the value: they decide its partition, and what it replaces.
        keeps_format = part in destination.formats and (part == "key" or not wants_schema)
        if keeps_format and (binary := binary_encoder(data_type, destination.formats[part])):
            return binary
        if not wants_schema:
            return schemaless_encoder(data_type, part, destination.notations.get(part, Notation.PLAIN))
        if registry is None:
            raise ValueError(f"{form} needs a schema registry")
        if destination.notations.get(part) not in (None, Notation.SCHEMA_ID):
            raise ValueError(f"its {part}s have no schema ids; to add {form} to them, register {subject} first")
        try:
            return new_schema_encoder(data_type, form, registry, subject)
        except ValueError as error:
            raise ValueError(f"{part}: {error}") from None

    is_new = form != "json" and "value" not in schemas
    value_encoder = encoder("value", value, wants_schema=is_new)
    warning = None if "key" in schemas else _key_warning(key, target, destination, gets_schema=is_new)
    if target.key_format is not None:
        if "key" in schemas:
            raise ValueError(
                f"its keys have the schema of {topic_subject(target.topic, 'key')}; leave out the key format"
            )
        return _chosen_key_encoder(key, target.key_format), value_encoder, warning
    return encoder("key", key, wants_schema=is_new and key.kind not in ("string", "bytes")), value_encoder, warning


def _chosen_key_encoder(key: DataType, form: KeyFormat) -> Encoder:
    if form not in get_args(KeyFormat):
        raise ValueError(f"the key format {form!r} is not one of {', '.join(get_args(KeyFormat))}")
    if form == "text":
        return schemaless_encoder(key, "key", Notation.PLAIN)
    encoder = binary_encoder(key, Detected(form))
    if encoder is None:
        raise ValueError(f"the key format {form} needs a key of one integer column")
    return encoder


def _key_warning(key: DataType, target: Target, destination: Destination, *, gets_schema: bool) -> str | None:
    """Nothing in an empty topic says how its readers decode a number, and the text 1234 is also a valid ``INT``."""
    known = destination.formats.get("key")
    if "key" in destination.notations:
        is_plain = target.key_format == "text" and destination.notations["key"] is Notation.PLAIN
        if target.key_format is None or is_plain or known == Detected(target.key_format):
            return None
        return (
            f"the earlier keys of {target.topic} do not appear to be {target.key_format}, so these do not replace them"
        )
    if target.key_format is not None or key.kind not in INTEGER_BITS or gets_schema:
        return None
    if known is not None and binary_encoder(key, known) is not None:
        return None
    return (
        f"the integer keys of {target.topic} were written as text; for SQL's INT or BIGINT in the key format KAFKA, "
        'use key_format="int32" or key_format="int64"'
    )


def _registered_schemas(registry: RegistryClient, target: Target) -> dict[Part, RegisteredSchema]:
    try:
        found = {part: _latest(registry, topic_subject(target.topic, part)) for part in get_args(Part)}
    except RegistryClientError as error:
        # The command assumes a registry beside a local broker, which may have none.
        if target.format == "json" and not error.status:
            return {}
        if target.format is None:
            error.add_note('to write without a schema, pass format="json"')
        raise
    return {part: schema for part, schema in found.items() if schema is not None}


def _latest(registry: RegistryClient, subject: str) -> RegisteredSchema | None:
    try:
        return registry.latest(subject)
    except RegistryClientError as error:
        if error.code != _SUBJECT_NOT_FOUND:
            raise
        return None


def _partition(number: int | None) -> int:
    if number is None or number < 0:
        raise ValueError("a partition cannot be NULL or negative")
    return number


def _timestamp_ms(moment: datetime | None) -> int:
    if moment is None:
        return time.time_ns() // 1_000_000
    if moment.microsecond % 1000 or moment < EPOCH:
        raise ValueError(f"a record's timestamp is whole milliseconds since 1970, which {moment} is not")
    return epoch_milliseconds(moment)


def _headers(cell: Any) -> Headers:
    """Return the headers of a map, or of a list of structs with a name and a value."""
    if cell is None:
        return ()
    pairs = cell.items() if isinstance(cell, dict) else [expect(item, dict).values() for item in expect(cell, list)]
    headers = [
        (expect(name, str), value.encode() if isinstance(value, str) else expect(value, bytes, NoneType))
        for name, value in pairs
    ]
    # These name the schemas of the record that the row was read from.
    return without_schema_headers(("key", "value"), headers)
