"""Writes and reads Parquet files. This module needs the ``arrow`` extra: import it late."""

import pickle
from collections.abc import Iterable, Iterator
from io import BytesIO
from typing import IO, Any, Final

import pyarrow as pa
import pyarrow.parquet as pq

from ottla.connect.api import DataType, struct_of
from ottla.formats.types.arrow import ArrowRows, from_arrow_fields
from ottla.formats.types.conversion import Convert, from_entries, nullable, within

_ROW_GROUP_BYTES: Final = 32 << 20
_READ_ROWS: Final = 500
_READ_BYTES: Final = 1 << 20
_WRAPPED: Final = b"ottla.wrapped"
"""In a file's metadata: its values are not rows themselves, but are in the column ``value``."""


class ParquetRows:
    """Encodes values of one type. Until their file is written they are pickled, in the task's own buffers only."""

    def __init__(self, schema: DataType, codec: str) -> None:
        self._is_wrapped = schema.kind != "struct"
        self._rows = ArrowRows(struct_of([("value", schema)]) if self._is_wrapped else schema)
        self._codec = "none" if codec == "uncompressed" else codec

    def encode(self, value: Any) -> bytes:
        return pickle.dumps(self._rows.row({"value": value} if self._is_wrapped else value))

    def write(self, blocks: Iterable[tuple[int, bytes]], file: IO[bytes]) -> None:
        schema = self._rows.schema.with_metadata({_WRAPPED: b"true"} if self._is_wrapped else {})
        with pq.ParquetWriter(file, schema, compression=self._codec) as writer:
            batches, size = [], 0
            for count, data in blocks:
                pickled = BytesIO(data)
                batches.append(self._rows.batch([pickle.load(pickled) for _ in range(count)]))  # noqa: S301
                if (size := size + batches[-1].nbytes) >= _ROW_GROUP_BYTES:
                    writer.write_table(pa.Table.from_batches(batches))
                    batches, size = [], 0
            if batches:
                writer.write_table(pa.Table.from_batches(batches))


def read_parquet(file: IO[bytes]) -> Iterator[tuple[Any, DataType, int]]:
    """Yield the values of a file, each with its schema and the mean size of the rows around it."""
    parquet = pq.ParquetFile(file, buffer_size=_READ_BYTES, pre_buffer=False)
    schema = from_arrow_fields(map(_with_strings, parquet.schema_arrow))
    convert = nullable(_value_reader(schema))
    is_wrapped = _WRAPPED in (parquet.schema_arrow.metadata or {})
    for batch in parquet.iter_batches(_READ_ROWS, use_threads=False):
        size = batch.nbytes // max(batch.num_rows, 1)
        for row in map(convert, batch.to_pylist()):
            yield (row["value"], schema.fields[0].type, size) if is_wrapped else (row, schema, size)


def _with_strings(field: pa.Field) -> pa.Field:
    """Return a field with strings in place of UUID and JSON, for which Connect has no types."""
    kind = field.type
    if isinstance(kind, pa.BaseExtensionType) and kind.extension_name in ("arrow.uuid", "arrow.json"):
        return field.with_type(pa.string())
    if pa.types.is_struct(kind):
        return field.with_type(pa.struct(map(_with_strings, kind)))
    if pa.types.is_map(kind):
        return field.with_type(pa.map_(_with_strings(kind.key_field), _with_strings(kind.item_field)))
    if pa.types.is_list(kind) or pa.types.is_large_list(kind) or pa.types.is_fixed_size_list(kind):
        return field.with_type(pa.list_(_with_strings(kind.value_field)))
    return field


def _value_reader(data_type: DataType) -> Convert | None:
    """Arrow gives a map as pairs, and a UUID as an object."""
    if data_type.kind == "map":
        return from_entries(data_type, _value_reader)
    return str if data_type.kind == "string" else within(data_type, _value_reader)
