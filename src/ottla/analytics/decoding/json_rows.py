"""The fast paths for JSON objects: msgspec checks names, integers, strings and booleans while it parses.

So no dictionary is made, and such a column costs nothing more unless it is selected. Each record is parsed by itself:
the parsers of Arrow and DuckDB take a batch as one text or coerce values. If any record is unusual, the general path
reads the batch; a property test holds the two equal.

Flat objects need no parser: ``json_scan`` finds their values, and Arrow converts the text.
"""

from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from decimal import Decimal
from functools import cache
from typing import Annotated, Any, Final, NoReturn

import msgspec
import pyarrow as pa
import pyarrow.compute as pc

from ottla.analytics.decoding.arrays import build_array
from ottla.analytics.decoding.columns import to_arrow, value_columns
from ottla.analytics.decoding.records import Records
from ottla.analytics.decoding.vectorized import from_text
from ottla.formats.detection.detector import JSON_ERRORS
from ottla.formats.types.conversion import Convert
from ottla.formats.types.model import DataType, Kind
from ottla.formats.values import json_scan
from ottla.records.columns import has_null

_CHECKED: Final[Mapping[Kind, Any]] = {
    "boolean": bool | None,
    "int64": Annotated[int, msgspec.Meta(ge=-(2**63), le=2**63 - 1)] | None,
    "string": str | None,
}
"""The columns that msgspec and ``json_scan`` check completely, with their types for msgspec."""
_SCANNED: Final[Mapping[Kind, bytes]] = {
    "string": b"s",
    "int64": b"i",
    "boolean": b"b",
    "decimal": b"n",
    "date": b"s",
    "timestamp": b"s",
}


class JsonRows:
    """Reads the JSON objects of one struct."""

    def __init__(self, struct: DataType) -> None:
        """Raises ``ValueError`` for a type that only the general path reads, as for field names with quotes."""
        if struct.kind != "struct" or (struct.field("schema") and struct.field("payload")):
            raise ValueError("the values are not plain objects")
        self._struct = struct
        self._columns = value_columns(struct)
        fields = {f"field_{index}": field for index, field in enumerate(struct.fields)}
        self._getters = dict(zip(self._columns, map(_column_getter, fields), strict=True))
        row = msgspec.defstruct(
            "Row",
            [(attribute, _CHECKED.get(field.type.kind, Any), None) for attribute, field in fields.items()],
            rename={attribute: field.name for attribute, field in fields.items()},
            forbid_unknown_fields=True,
            gc=False,
        )
        self._parse = msgspec.json.Decoder(row, float_hook=Decimal).decode

    def read(self, records: Records, selected: Collection[str]) -> dict[str, pa.Array] | None:
        """Return at least the selected columns of the values, or None unless all fit."""
        if records.count and _can_scan(self._struct):
            with suppress(ValueError):
                return read_flat(records.value_array(), self._struct, selected)
        chunks = {
            name: [pa.nulls(0, to_arrow(column))]
            for name, column in self._columns.items()
            if name in selected or column.kind not in _CHECKED
        }
        try:
            for block in records.value_blocks():
                self._append(block, chunks)
        except JSON_ERRORS:
            return None
        return {name: pa.concat_arrays(arrays) for name, arrays in chunks.items()}

    def _append(self, block: Sequence[Any], chunks: Mapping[str, list[pa.Array]]) -> None:
        if has_null(block):
            block = [b"{}" if data is None else data for data in block]
        rows = list(map(self._parse, block))
        for name, arrays in chunks.items():
            column = self._columns[name]
            values = self._getters[name](rows)
            if column.kind in _CHECKED:
                arrays.append(pa.array(values, arrays[0].type))
            else:
                arrays.append(build_array(values, column, _give_up))


def _can_scan(struct: DataType) -> bool:
    """Return True if ``read_flat`` reads a struct, and is faster than a parser."""
    is_flat = all(column.kind in _SCANNED and column.unit != "ns" for column in struct.children)
    return is_flat and json_scan.COMPILED


def read_flat(values: pa.Array, struct: DataType, selected: Collection[str]) -> dict[str, pa.Array]:
    """Return at least the selected columns of a binary array that is not a slice.

    Raises ``ValueError`` if any record is unusual or bad.
    """
    count = len(values)
    if pc.min(pc.binary_length(values)).as_py() == 0:
        raise ValueError("the scanner would take an empty value for a tombstone")
    _, ends, data = values.cast(pa.string()).buffers()  # The cast checks UTF-8.
    names = [msgspec.json.encode(field.name) for field in struct.fields]
    kinds = b"".join(_SCANNED[column.kind] for column in struct.children)
    scanned = json_scan.scan_objects(data.to_pybytes(), memoryview(ends[: 4 * (count + 1)]).cast("i"), names, kinds)
    if scanned is None:
        raise ValueError("a record needs a parser")
    cuts, indexes = map(pa.py_buffer, scanned)
    span_count = len(cuts) // 4 - 1
    first_is_null = pa.py_buffer(b"\xfe" + b"\xff" * (span_count // 8))
    spans = pa.Array.from_buffers(pa.string(), span_count, [first_is_null, cuts, data])
    arrays = {}
    for number, (name, column) in enumerate(value_columns(struct).items()):
        if name in selected or column.kind not in _CHECKED:
            texts = spans.take(pa.Array.from_buffers(pa.int32(), count, [None, indexes], offset=number * count))
            arrays[name] = texts.cast(to_arrow(column)) if column.kind in _CHECKED else from_text(texts, column)
    return arrays


@cache
def _column_getter(attribute: str) -> Convert:
    """Return the function that takes one generated attribute of all rows, twice as fast as ``attrgetter``."""
    getter: Convert = eval(f"lambda rows: [row.{attribute} for row in rows]")  # noqa: S307
    return getter


def _give_up(_index: int, reason: str) -> NoReturn:
    raise ValueError(reason)
