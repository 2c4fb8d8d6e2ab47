"""The serdes of a relation's keys and values.

Their objects are sequences of the columns' values. Either function returns None where a format has no bytes, or its
bytes no row: for a key without columns, a single NULL that is not wrapped, and JSON's ``null``. A record that cannot
be read raises an error for which ``services.errors.is_bad_record`` is true.
"""

import struct
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from itertools import starmap
from typing import Any, Final

from msgspec.structs import replace

from ottla.formats import serdes as java
from ottla.formats.avro_schema import AvroError, parse_avro
from ottla.formats.detection.keys import WindowKind, split_window
from ottla.formats.framing import Part
from ottla.formats.serdes import Serde
from ottla.formats.types.model import Kind
from ottla.sql.errors import SqlError
from ottla.sql.formats.coercion import FAILURES
from ottla.sql.formats.delimited import delimited_reader, delimited_writer
from ottla.sql.formats.envelopes import avro_envelope_readers, json_envelope_reader, key_without_schema
from ottla.sql.formats.json_rows import ObjectReader, json_bulk_writer, json_reader, json_writer
from ottla.sql.formats.layout import Layout, OnFraction, Row, registered_layouts
from ottla.sql.formats.registered import (
    RowReaders,
    registered_readers,
    registered_writer,
    unregistered_protobuf,
    writer_schema,
)
from ottla.sql.formats.schemas import SchemaCopy, Schemas, WriterSchema
from ottla.sql.plan.relation import WINDOWEND, WINDOWSTART, Column, Format, Relation
from ottla.streams.batch import BulkSerde, CompositeKeySerde, Headers, HeaderSerde

WINDOW_COLUMNS: Final[Mapping[WindowKind, tuple[str, ...]]] = {
    "time": (WINDOWSTART,),
    "session": (WINDOWSTART, WINDOWEND),
}
"""The key columns of a sampled window. The key does not tell where a time window ends."""
_KAFKA: Final[Mapping[Kind, Serde]] = {
    "boolean": java.BOOLEAN,
    "int32": java.INTEGER,
    "int64": java.LONG,
    "float64": java.DOUBLE,
    "string": java.STRING,
    "bytes": java.BYTES,
    "timestamp": java.LONG,
}
_NUMBER_FORMATS: Final[Mapping[Kind, str]] = {"int32": ">i", "int64": ">q", "float64": ">d", "timestamp": ">q"}


def key_serde(
    columns: Sequence[Column],
    serialization: Format,
    topic: str,
    schemas: Schemas | None,
    *,
    on_fraction: OnFraction | None = None,
) -> Serde:
    """Return the serde of keys, without their window. Raises ``SqlError`` for columns that the format cannot hold."""
    for column in columns:
        if any(part.kind == "map" for part in column.type.walk()):
            raise SqlError(f"key column {column.name} contains a MAP: equal maps may be serialized differently")
    if not columns:
        return Serde("none", _nothing, _nothing)
    if serialization.sampled_window is not None:
        inner_columns = columns[: -len(WINDOW_COLUMNS[serialization.sampled_window])]
        inner = key_serde(inner_columns, replace(serialization, sampled_window=None), topic, schemas)
        return _with_window_columns(inner, serialization.sampled_window)
    serde = _serde(Layout("key", tuple(columns), serialization, on_fraction), topic, schemas, range(len(columns)))
    if serialization.envelope != "DEBEZIUM":
        return serde
    return CompositeKeySerde(
        serde.name,
        serde.serialize,
        serde.deserialize,
        deserialize_record=serde.deserialize_record if isinstance(serde, HeaderSerde) else None,
        partition_key=key_without_schema(Layout("key", tuple(columns), serialization)),
    )


def value_serde(
    columns: Sequence[Column],
    serialization: Format,
    topic: str,
    schemas: Schemas | None,
    needed: Sequence[int] | None = None,
    *,
    on_fraction: OnFraction | None = None,
) -> Serde:
    """Return the serde of values, which reads only the ``needed`` columns, in that order. Raises ``SqlError`` for
    columns that the format cannot hold."""
    if not columns:
        return Serde("none", _nothing, lambda _: ())
    layout = Layout("value", tuple(columns), serialization, on_fraction)
    return _serde(layout, topic, schemas, range(len(columns)) if needed is None else needed)


def has_binary_number_key(relation: Relation) -> bool:
    """Return True if any bytes of the right size are a valid key of the relation."""
    kinds = [column.type.kind for column in relation.key_columns]
    return relation.key_format.name == "KAFKA" and len(kinds) == 1 and kinds[0] in _NUMBER_FORMATS


def writer_schemas(relation: Relation) -> list[WriterSchema | SchemaCopy]:
    """Return what ``Schemas.fetch`` has to register before a relation is written."""
    return [
        writer_schema(layout, relation.topic) for layout in registered_layouts(relation) if not layout.format.envelope
    ]


def check_writer_schemas(relation: Relation) -> None:
    """Raise ``SqlError`` for names that Avro does not allow. They do not keep a relation from being read."""
    for schema in writer_schemas(relation):
        if isinstance(schema, WriterSchema) and schema.kind == "AVRO":
            try:
                parse_avro(schema.text)
            except AvroError as error:
                raise SqlError(f"AVRO cannot hold the columns of {relation.name}: {error}") from None


def _refuse(_: object) -> bytes:
    raise AssertionError("a format with an envelope or a sampled window is read-only")


def _nothing(_: object) -> Any:
    return None


def _with_window_columns(inner: Serde, window: WindowKind) -> Serde:
    read_record = inner.deserialize_record if isinstance(inner, HeaderSerde) else None

    def read(data: bytes, read_key: Callable[[bytes], Any] = inner.deserialize) -> Row | None:
        windowed = split_window(data, window)
        if windowed is None:
            raise ValueError(f"the key does not end in a {window} window, unlike the sampled keys")
        key = read_key(windowed.key)
        return None if key is None else (*key, *windowed.times_ms)

    if read_record is None:
        return Serde(inner.name, _refuse, read)

    def read_with_headers(part: Part, data: bytes, headers: Headers) -> Row | None:
        return read(data, lambda key: read_record(part, key, headers))

    return HeaderSerde(inner.name, _refuse, read, deserialize_record=read_with_headers)


def _serde(layout: Layout, topic: str, schemas: Schemas | None, needed: Sequence[int]) -> Serde:
    columns = [layout.columns[index] for index in needed]
    schemas = schemas or Schemas(None)
    if layout.format.envelope is not None:
        if layout.format.name == "JSON":
            return Serde("json", _refuse, json_envelope_reader(layout, columns))
        return _registered(layout, _refuse, avro_envelope_readers(layout, topic, schemas, columns))
    match layout.format.name:
        case "NONE":
            raise SqlError(f"{layout.option} cannot hold any column, but there is {layout.columns[0].name}")
        case "KAFKA":
            return _kafka(layout, len(needed))
        case "DELIMITED":
            write, read = delimited_writer(layout), delimited_reader(layout, needed)
        case "JSON":
            _check_map_keys(layout, strings_only=False)
            if layout.part == "value" and not layout.is_unwrapped:
                return _json_objects(layout, columns)
            write, read = json_writer(layout), json_reader(layout, columns)
        case "PROTOBUF_NOSR":
            _check_map_keys(layout, strings_only=False)
            write, read = unregistered_protobuf(layout, columns)
        case name:
            _check_map_keys(layout, strings_only=name != "PROTOBUF")
            write = registered_writer(layout, topic, schemas)
            return _registered(layout, write, registered_readers(layout, topic, schemas, columns))
    return Serde(layout.format.name.lower(), write, read)  # type: ignore[arg-type]


def _registered(layout: Layout, write: Callable[[Any], Any], readers: RowReaders) -> Serde:
    return HeaderSerde(layout.format.name.lower(), write, readers.read, deserialize_record=readers.read_record)


def _json_objects(layout: Layout, needed: Sequence[Column]) -> Serde:
    write: Callable[[Any], Any] = json_writer(layout)
    reader = ObjectReader(needed, layout.on_fraction, is_sampled=layout.format.is_sampled)
    write_all = json_bulk_writer(layout, write)
    return BulkSerde("json", write, reader.read, serialize_all=write_all, deserialize_all=reader.read_all)


def _kafka(layout: Layout, copies: int) -> Serde:
    hint = f"set {layout.part.upper()}_FORMAT to another format, such as 'JSON'"
    if len(layout.columns) > 1:
        raise SqlError(f"{layout.option} requires exactly one {layout.part} column: {hint}")
    (column,) = layout.columns
    if column.type.kind not in _KAFKA:
        raise SqlError(f"{layout.option} cannot hold {column.name}, which is of type {column.type}: {hint}")
    serde = _KAFKA[column.type.kind]
    serialize, deserialize = serde.serialize, serde.deserialize

    def read(data: bytes) -> tuple[Any, ...]:
        try:
            return (deserialize(data),) * copies
        except FAILURES as error:
            remedy = f": read a number that is written as text with {layout.part.upper()}_FORMAT='JSON'"
            reason = str(error).replace(java.NUMBER_AS_TEXT_HINT, remedy)
            raise ValueError(f"column {column.name}: {reason}") from None

    def write(row: Sequence[Any]) -> Any:
        return None if row[0] is None else serialize(row[0])

    if copies != 1:
        return Serde("kafka", write, read)
    if column.type.kind in _NUMBER_FORMATS:
        read_all = partial(_unpack_all, struct.Struct(_NUMBER_FORMATS[column.type.kind]))
    else:
        read_all = partial(_single_columns, bytes.decode if serde is java.STRING else deserialize)

    def write_all(rows: list[Row]) -> list[bytes]:
        return list(starmap(serialize, rows))  # Each of these serializers raises an exception for NULL.

    return BulkSerde("kafka", write, read, serialize_all=write_all, deserialize_all=read_all)


def _unpack_all(number: struct.Struct, items: list[bytes]) -> list[Row]:
    return list(map(number.unpack, items))


def _single_columns(deserialize: Callable[[bytes], Any], items: list[bytes]) -> list[Row]:
    return list(zip(map(deserialize, items)))


def _check_map_keys(layout: Layout, *, strings_only: bool) -> None:
    for column in layout.columns:
        for part in column.type.walk():
            if part.kind == "map" and (part.key.kind != "string" if strings_only else part.key.is_container):
                rule = "must be STRING" if strings_only else "cannot be containers"
                raise SqlError(f"{layout.option} cannot hold {part} of column {column.name}: map keys {rule}")
