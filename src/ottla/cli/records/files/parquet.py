"""The rows of a Parquet file as JSON objects, in the notation of `ottla query --to-topic`. Needs ``analytics``."""

from collections.abc import Iterator
from typing import IO, Final

import pyarrow as pa
from pyarrow.parquet import ParquetFile

from ottla.analytics.field_names import RESERVED, FieldNames
from ottla.analytics.writing.destination import Notation, has_bare_nan
from ottla.analytics.writing.encoders import schemaless_encoder
from ottla.analytics.writing.tables import SourceColumn, with_textual_times
from ottla.cli.options import Failure
from ottla.cli.output.printing import say
from ottla.formats.types.model import struct_of

_ROWS_AT_ONCE: Final = 1024
_READ_BYTES: Final = 1 << 20
_FIX_FILE: Final = "copy or export the file again."
_FIX_VALUE: Final = "`ottla query \"SELECT ... FROM 'FILE'\" --to-topic TOPIC` can convert or omit the column."


def parquet_values(file: IO[bytes], name: str) -> Iterator[list[bytes]]:
    """Yield the JSON of the rows, in batches. Raises ``Failure``."""
    try:
        parquet = ParquetFile(file, buffer_size=_READ_BYTES, pre_buffer=False, page_checksum_verification=True)
        _refuse_intervals(parquet, name)
        batches = parquet.iter_batches(_ROWS_AT_ONCE, use_threads=False)
        _check_names(parquet.schema_arrow.names, name)
        rows = with_textual_times(pa.RecordBatchReader.from_batches(parquet.schema_arrow, batches))
        encoder = _RowEncoder(rows.schema, name)
        for batch in rows:
            if len(batch):
                yield encoder.encode(batch)
    except (pa.ArrowException, OSError) as error:
        raise Failure(f"{name} is a truncated or damaged Parquet file: {str(error).strip()}", _FIX_FILE) from None
    except ValueError as error:
        raise Failure(f"{name}, {error}", _FIX_VALUE) from None


def _refuse_intervals(parquet: ParquetFile, name: str) -> None:
    """Arrow reads them as mere bytes."""
    for column in parquet.schema:
        if column.converted_type == "INTERVAL":
            raise Failure(f"{name}, column {column.path!r}: Parquet's INTERVAL is not supported", _FIX_VALUE)


def _check_names(columns: list[str], name: str) -> None:
    if repeated := [column for column in columns if columns.count(column) > 1]:
        raise Failure(f"{name} has more than one column {repeated[0]!r}", _FIX_VALUE)
    if parts := [column for column in columns if column in (*RESERVED, "_value")]:
        sent = "is sent as a field" if len(parts) == 1 else "are sent as fields"
        say(
            f"note: {name}: {', '.join(parts)} {sent}; `ottla query \"FROM 'FILE'\" --to-topic` "
            "restores the keys, values, timestamps and headers of exported records"
        )


class _RowEncoder:
    """Raises ``ValueError`` with the column's name, and ``Failure`` with the row's number."""

    def __init__(self, schema: pa.Schema, name: str) -> None:
        self._name = name
        self._rows_before = 0
        self._has_warned = False
        self._columns = [_column(field) for field in schema]
        row_type = struct_of([(column.name, column.type) for column in self._columns])
        self._to_json = schemaless_encoder(row_type, "value", Notation.PLAIN).payload

    def encode(self, batch: pa.RecordBatch) -> list[bytes]:
        names = batch.schema.names
        batch = pa.record_batch([_uuids_as_text(array) for array in batch.columns], names=names)
        cells = [column.values(batch, is_json=True) for column in self._columns]
        values = []
        for number, row in enumerate(zip(*cells, strict=True), self._rows_before + 1):
            try:
                values.append(self._to_json(dict(zip(names, row, strict=True))))
            except (ValueError, TypeError) as error:
                raise Failure(f"{self._name}, row {number}: {error}", _FIX_VALUE) from None
            if not self._has_warned and has_bare_nan(values[-1]):
                self._has_warned = True
                say(
                    f"warning: {self._name}, row {number} has NaN or Infinity, which strict parsers of JSON refuse; "
                    f"{_FIX_VALUE}"
                )
        self._rows_before += len(values)
        return values


def _column(field: pa.Field) -> SourceColumn:
    sql_type = "JSON" if isinstance(field.type, pa.JsonType) else None
    is_text = isinstance(field.type, pa.JsonType | pa.UuidType)
    return SourceColumn(field.with_type(pa.string()) if is_text else field, sql_type, FieldNames())


def _uuids_as_text(array: pa.Array) -> pa.Array:
    if not isinstance(array.type, pa.UuidType):
        return array
    return pa.array([None if uuid is None else str(uuid) for uuid in array.to_pylist()], pa.string())
