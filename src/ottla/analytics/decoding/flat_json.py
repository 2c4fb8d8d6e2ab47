"""The fastest path for JSON: ``json_scan`` finds the values of flat objects, and Arrow converts their text."""

import sys
from collections.abc import Collection, Mapping
from typing import Final

import msgspec
import pyarrow as pa
import pyarrow.compute as pc

from ottla.analytics.decoding import json_scan
from ottla.analytics.decoding.columns import to_arrow, value_columns
from ottla.analytics.decoding.vectorized import from_text
from ottla.formats.types.model import DataType, Kind

_CHECKED: Final[Mapping[Kind, bytes]] = {"string": b"s", "int64": b"i", "boolean": b"b"}
"""The kinds of ``json_scan`` for the columns that every value of that kind fits."""
_KINDS: Final[Mapping[Kind, bytes]] = {**_CHECKED, "decimal": b"n", "date": b"s", "timestamp": b"s"}


def can_scan(struct: DataType) -> bool:
    """Return True if ``read_flat`` reads a struct, and is faster than a parser."""
    is_flat = all(column.kind in _KINDS and column.unit != "ns" for column in struct.children)
    return is_flat and json_scan.COMPILED and sys.byteorder == "little"


def read_flat(values: pa.Array, struct: DataType, selected: Collection[str]) -> dict[str, pa.Array]:
    """Return at least the selected columns of a binary array that is not a slice.

    Raises ``ValueError`` if any record is unusual or bad.
    """
    count = len(values)
    if pc.min(pc.binary_length(values)).as_py() == 0:
        raise ValueError("the scanner would take an empty value for a tombstone")
    _, ends, data = values.cast(pa.string()).buffers()  # The cast checks UTF-8.
    names = [msgspec.json.encode(field.name) for field in struct.fields]
    kinds = b"".join(_KINDS[column.kind] for column in struct.children)
    scanned = json_scan.scan_objects(data.to_pybytes(), ends[: 4 * (count + 1)].to_pybytes(), names, kinds)
    if scanned is None:
        raise ValueError("a record needs a parser")
    cuts, indexes = map(pa.py_buffer, scanned)
    piece_count = len(cuts) // 4 - 1
    first_is_null = pa.py_buffer(b"\xfe" + b"\xff" * (piece_count // 8))
    pieces = pa.Array.from_buffers(pa.string(), piece_count, [first_is_null, cuts, data])
    arrays = {}
    for number, (name, column) in enumerate(value_columns(struct).items()):
        if name in selected or column.kind not in _CHECKED:
            texts = pieces.take(pa.Array.from_buffers(pa.int32(), count, [None, indexes], offset=number * count))
            arrays[name] = texts.cast(to_arrow(column)) if column.kind in _CHECKED else from_text(texts, column)
    return arrays
