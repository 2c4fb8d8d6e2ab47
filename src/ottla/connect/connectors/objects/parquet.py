"""Writes and reads Parquet files. This module needs the ``arrow`` extra: import it late."""

import pickle
from collections.abc import Iterable, Iterator
from io import BytesIO
from typing import IO, Any, Final

import pyarrow as pa
import pyarrow.parquet as pq

from ottla.connect.api import DataType, struct_of
from ottla.formats.types.arrow import ArrowRows, from_arrow_fields
from ottla.formats.types.avro import avro_value_reader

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
    schema = from_arrow_fields(parquet.schema_arrow)
    convert = avro_value_reader(schema)  # As in Avro, only maps need a conversion: they are read as pairs.
    is_wrapped = _WRAPPED in (parquet.schema_arrow.metadata or {})
    for batch in parquet.iter_batches(_READ_ROWS, use_threads=False):
        size = batch.nbytes // max(batch.num_rows, 1)
        for row in map(convert, batch.to_pylist()):
            yield (row["value"], schema.fields[0].type, size) if is_wrapped else (row, schema, size)
