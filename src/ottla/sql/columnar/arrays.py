"""Arrow arrays from Python values, and back. Integers, dates and timestamps are all ``int64``.

Arrays are made of buffers, and kernels get no Python value: pyarrow's own conversion imports pandas if it is installed.
"""

from array import array
from collections.abc import Mapping, Sequence
from functools import lru_cache
from typing import Any, Final, cast

import pyarrow as pa
import pyarrow.compute as pc

from ottla.formats.types.model import Kind
from ottla.records.scan import slices
from ottla.sql.columnar import loops
from ottla.streams.batch import Packed

TYPES: Final[Mapping[Kind, pa.DataType]] = {
    **dict.fromkeys(("int32", "int64", "timestamp", "date"), pa.int64()),
    "float64": pa.float64(),
    "string": pa.string(),
    "boolean": pa.bool_(),
}


class Joined:
    """Serialized keys or values in one buffer. ``sizes`` has -1 for null; ``ends`` has 0 and the end of each."""

    def __init__(self, items: Sequence[bytes | None]) -> None:
        if isinstance(items, Packed):
            self.data = b"".join(items.buffers())
            sizes = array("i", b"".join(chunk.sizes for chunk in items.chunks))
        else:
            self.data = b"".join(filter(None, items))
            sizes = loops.sizes_of(list(items))
        self.count = len(sizes)
        self.sizes = of_buffer(sizes, pa.int32())
        self.ends = loops.ends_of(sizes)

    def take(self, indexes: pa.Array | None) -> list[bytes | None]:
        """Return some items as objects, or all."""
        columns = [of_buffer(self.ends, pa.int32())[:-1], self.sizes]
        starts, sizes = (view(column if indexes is None else column.take(indexes)) for column in columns)
        return slices(self.data, _copy(starts), _copy(sizes))

    def as_text(self) -> pa.Array:
        """Return strings, with an empty one for null. Raises ``ValueError`` unless each is UTF-8."""
        buffers = [None, pa.py_buffer(self.ends), pa.py_buffer(self.data)]
        return pa.Array.from_buffers(pa.binary(), self.count, buffers).cast(pa.string())


def of_buffer(numbers: "array[Any]", data_type: pa.DataType) -> pa.Array:
    return pa.Array.from_buffers(data_type, len(numbers), [None, pa.py_buffer(numbers)])


def of_integers(numbers: "list[int] | array[int]") -> pa.Array:
    return of_buffer(numbers if isinstance(numbers, array) else loops.packed(numbers), pa.int64())


def of_values(values: list[Any], kind: Kind) -> pa.Array:
    """Return an array of values that are not None. Raises ``ValueError`` for a string with a lone surrogate."""
    if kind == "string":
        return Joined([text.encode() for text in values]).as_text()
    if kind == "float64":
        return of_buffer(array("d", map(float, values)), pa.float64())
    return of_integers(values).cast(TYPES[kind])


@lru_cache(maxsize=1024)
def integer(number: int) -> pa.Scalar:
    return of_integers([number])[0]


@lru_cache(maxsize=1024)
def text(value: str) -> pa.Scalar:
    return of_values([value], "string")[0]


def only_where(is_present: pa.Array, values: pa.Array) -> pa.Array:
    """Return values with NULL where a condition is false."""
    return pc.if_else(is_present, values, pa.nulls(1, values.type)[0]) if is_present.false_count else values


def in_range(values: pa.Array, kind: Kind) -> pa.Array:
    """Return values, or raise ``ValueError`` if one does not fit a type of 32 bits."""
    if kind in ("int32", "date"):
        values.cast(pa.int32())
    return values


def bounds(numbers: pa.Array) -> tuple[int, int]:
    """Return the lowest and the highest integer, or zeros if there is none."""
    extremes = pc.min_max(numbers)
    return extremes["min"].as_py() or 0, extremes["max"].as_py() or 0


def view(numbers: pa.Array) -> Sequence[int]:
    """Return the integers of an array that has some, and no NULL, without copying them."""
    width = numbers.type.byte_width
    data = memoryview(numbers.buffers()[1])[width * numbers.offset : width * (numbers.offset + len(numbers))]
    return data.cast("i" if width == 4 else "q")


def _copy(numbers: Sequence[int]) -> "array[int]":
    return array("i", cast("memoryview", numbers).tobytes())


def to_list(values: pa.Array) -> list[Any]:
    if values.type == pa.int64() and len(values) and not values.null_count:
        return cast("memoryview", view(values)).tolist()
    result: list[Any] = values.to_pylist()
    return result
