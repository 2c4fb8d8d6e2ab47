"""Records as columns: serialized on their way into and out of a task, deserialized between its operators."""

import gc
import sys
from array import array
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from itertools import chain, groupby, repeat
from math import ceil
from types import FunctionType, ModuleType
from typing import Any, Final, Protocol

from msgspec import Struct

from ottla.client import BytesColumn
from ottla.formats.framing import Part, has_schema_header, without_schema_headers
from ottla.formats.serdes import Serde
from ottla.records.columns import has_null, take, total_size

Headers = tuple[tuple[str, bytes | None], ...]

SAMPLED_RECORDS: Final = 4
SAMPLED_OBJECTS_MAX: Final = 1_000
"""How many records are measured to estimate a batch's memory, and how many objects of each at most."""


class Record[K, V](Struct, frozen=True):
    """One record with its metadata. ``timestamp`` is in milliseconds since the epoch.

    ``topic``, ``partition`` and ``offset`` are the position of the input record that it was derived from, if any.
    """

    key: K
    value: V
    timestamp: int
    headers: Headers = ()
    topic: str | None = None
    partition: int | None = None
    offset: int | None = None


class Batch(Struct, frozen=True):
    """Deserialized records as columns of equal length. Operators share columns, and never change one in place."""

    keys: list[Any]
    values: list[Any]
    timestamps: list[int]
    headers: list[Headers] | None = None
    """None if no record has any."""
    offsets: list[int] | None = None
    """The offsets of the input records that these come from.

    None for records that timers or closing windows produce.
    """
    old_values: list[Any] | None = None
    """In the changes of a table, the previous values. Only present if a downstream operator needs them."""

    def __len__(self) -> int:
        return len(self.keys)

    @property
    def is_deferred(self) -> bool:
        """True if its source has read it as ``Columns``."""
        values: object = self.values
        return isinstance(values, Deferred)

    def deserialized(self) -> "Batch":
        """Return the records with lists in place of ``Deferred`` columns and arrays."""
        if not self.is_deferred:
            return self
        offsets = self.offsets and list(self.offsets)
        return Batch(list(self.keys), list(self.values), list(self.timestamps), self.headers, offsets)

    def chosen(self, indexes: Sequence[int]) -> "Batch":
        """Return the records with these indexes, which may repeat."""
        return Batch(*[_chosen(column, indexes) for column in self._columns()])

    def without(self, indexes: Collection[int]) -> "Batch":
        """Return the records that do not have these indexes."""
        if not indexes:
            return self
        excluded = set(indexes)
        return self.chosen([index for index in range(len(self.keys)) if index not in excluded])

    def part(self, start: int, end: int) -> "Batch":
        """Return the records from index ``start`` up to ``end``."""
        if end - start == len(self.keys):
            return self
        part = slice(start, end)  # Spelled out: interleaved inputs are cut into parts of one or two records.
        return Batch(
            self.keys[part],
            self.values[part],
            self.timestamps[part],
            self.headers and self.headers[part],
            self.offsets and self.offsets[part],
            self.old_values and self.old_values[part],
        )

    def memory_bytes_per_record(self) -> int:
        """Return about how much memory a key and a value take. JSON takes several times its serialized size."""
        sample = range(0, len(self.keys), ceil(len(self.keys) / SAMPLED_RECORDS))
        return sum(_memory_bytes([self.keys[index], self.values[index]]) for index in sample) // len(sample)

    def singles(self) -> Iterator["Batch"]:
        """Yield each record as a batch of its own."""
        return (self.part(index, index + 1) for index in range(len(self.keys)))

    def with_keys(self, keys: list[Any]) -> "Batch":
        return Batch(keys, self.values, self.timestamps, self.headers, self.offsets, self.old_values)

    def with_values(self, values: list[Any], old_values: list[Any] | None = None) -> "Batch":
        return Batch(self.keys, values, self.timestamps, self.headers, self.offsets, old_values)

    def with_timestamps(self, timestamps: list[int]) -> "Batch":
        return Batch(self.keys, self.values, timestamps, self.headers, self.offsets, self.old_values)

    def records(self, topic: str, partition: int) -> list[Record[Any, Any]]:
        """Return the records as objects. ``topic`` and ``partition`` are those that ``offsets`` refer to."""
        columns = self.keys, self.values, self.timestamps, self.headers or repeat(())
        if self.offsets is None:
            return list(map(Record, *columns))
        return list(map(Record, *columns, repeat(topic), repeat(partition), self.offsets))

    def _columns(self) -> tuple[Any, ...]:
        return self.keys, self.values, self.timestamps, self.headers, self.offsets, self.old_values


class Input(Struct, frozen=True):
    """Serialized records of one partition. ``next_offset`` is the position after them.

    While a source reads ``Columns``, its keys and values may be ``Packed``, and its timestamps and offsets arrays.
    """

    topic: str
    keys: list[bytes | None]
    values: list[bytes | None]
    timestamps: list[int]
    offsets: list[int]
    next_offset: int
    headers: list[Headers] | None = None

    def part(self, start: int, end: int) -> "Input":
        """Return the records from index ``start`` up to ``end``."""
        return Input(
            self.topic,
            self.keys[start:end],
            self.values[start:end],
            self.timestamps[start:end],
            self.offsets[start:end],
            self.offset_at(end),
            self.headers and self.headers[start:end],
        )

    def size_bytes(self) -> int:
        """Return the size of the keys and values."""
        return _size_bytes(self.keys) + _size_bytes(self.values)

    def unpacked(self) -> "Input":
        """Return the records with lists in place of ``Packed`` columns."""
        if type(self.values) is list:
            return self
        columns = list(self.keys), list(self.values), list(self.timestamps), list(self.offsets)
        return Input(self.topic, *columns, self.next_offset, self.headers)

    def offset_at(self, index: int) -> int:
        """Return the position of a consumer that has processed the records before ``index``."""
        return self.offsets[index] if index < len(self.offsets) else self.next_offset


class Packed(Sequence[bytes | None]):
    """Serialized keys or values without an object for each. No chunk is empty, or has gaps between its fields."""

    def __init__(self, chunks: list[BytesColumn]) -> None:
        self.chunks = chunks
        self._length = sum(map(len, chunks))

    @classmethod
    def of(cls, column: BytesColumn) -> "Packed":
        """Return a copy of some fields, which does not keep the broker's answer in memory."""
        data, ends = column.joined()
        return cls([BytesColumn(memoryview(data), ends[:-1], column.sizes)])

    def buffers(self) -> list[memoryview]:
        """Return the bytes of each chunk's fields."""
        return [
            memoryview(chunk.data)[chunk.starts[0] : chunk.starts[-1] + max(chunk.sizes[-1], 0)]
            for chunk in self.chunks
        ]

    def __len__(self) -> int:
        return self._length

    def __getitem__(self, index: Any) -> Any:
        wanted = range(self._length)[index]
        if isinstance(wanted, int):
            return self[wanted : wanted + 1].chunks[0][0]
        assert wanted.step == 1
        chunks = []
        first = 0
        for chunk in self.chunks:
            if (start := max(wanted.start - first, 0)) < (end := min(wanted.stop - first, len(chunk))):
                chunks.append(chunk[start:end])
            first += len(chunk)
        return Packed(chunks)

    def __iter__(self) -> Iterator[bytes | None]:
        return chain.from_iterable(self.chunks)


class Columns(Protocol):
    """Valid records in the columns of an engine, such as Arrow. Only the operator behind their source knows which."""

    def part(self, indexes: slice) -> "Columns": ...

    def event_times(self) -> list[int]:
        """Return what the source's ``timestamp`` extracts from each value."""
        ...


ReadColumns = Callable[[Input, int], Columns | None]
"""Takes records, and how many their task has read since it last caught up. Returns None unless all can be deserialized,
have a value, and have a valid event time."""


class Deferred(Sequence[Any]):
    """The keys or the values of a batch that has ``columns``. They are deserialized only if an operator uses them."""

    def __init__(self, serialized: list[bytes | None], serde: Serde, columns: Columns | None = None) -> None:
        self.serialized = serialized
        self.columns = columns
        self._serde = serde

    def __len__(self) -> int:
        return len(self.serialized)

    def __getitem__(self, index: Any) -> Any:
        if isinstance(index, slice):
            return Deferred(self.serialized[index], self._serde, self.columns and self.columns.part(index))
        data = self.serialized[index]
        return None if data is None else self._serde.deserialize(data)

    def __iter__(self) -> Iterator[Any]:
        return iter(deserialize_all(self._serde, list(self.serialized)))


class Serialized(list[bytes | None]):
    """The keys or the values of a batch, as the sink that gets them next would serialize them."""


class Output(Struct, frozen=True):
    """Serialized records for one topic."""

    topic: str
    keys: list[bytes | None]
    values: list[bytes | None]
    timestamps: list[int]
    headers: list[Headers] | None = None
    partition_keys: list[bytes | None] | None = None
    """What the partitioner hashes, if not ``keys``."""
    partitions: list[int] | None = None
    """The partition of each record, if the partitioner does not choose it."""

    def chosen(self, indexes: Sequence[int]) -> "Output":
        """Return the records with these indexes."""
        columns = self.keys, self.values, self.timestamps, self.headers, self.partition_keys, self.partitions
        return Output(self.topic, *[_chosen(column, indexes) for column in columns])


class HeaderSerde(Serde, frozen=True, kw_only=True):
    """A serde whose bytes may need a header of their record, which names their registered schema.

    What it serializes needs none, so stores, changelogs and repartition topics are read with ``deserialize``.
    """

    deserialize_record: Callable[[Part, bytes, Headers], Any] | None = None
    consumes_header: bool = False
    """Whether a source removes that header, so that it cannot reach an output that is written as ``bytes``."""


class CompositeKeySerde(HeaderSerde, frozen=True, kw_only=True):
    """The serde of a key of which only a part selects the partition, as the inner key of a windowed key does."""

    partition_key: Callable[[bytes], bytes]


class BulkSerde(Serde, frozen=True, kw_only=True):
    """A serde that converts a column without nulls faster than its items, and with the same results.

    If one of these functions raises any exception, each item is converted on its own.
    """

    serialize_all: Callable[[list[Any]], list[Any]]
    deserialize_all: Callable[[list[Any]], list[Any]]


def partition_keys(serde: Serde, keys: Iterable[bytes | None]) -> list[bytes | None] | None:
    """Return the parts of serialized keys that select their partitions, or None if the whole keys do."""
    if not isinstance(serde, CompositeKeySerde):
        return None
    partition_key = serde.partition_key
    return [None if key is None else partition_key(key) for key in keys]


def convert_present(convert_all: Callable[[list[Any]], list[Any]], column: list[Any]) -> list[Any]:
    """Apply a function of a ``BulkSerde`` to the items of a column that are not None."""
    if not has_null(column):
        return convert_all(column)
    results = iter(convert_all([item for item in column if item is not None]))
    return [None if item is None else next(results) for item in column]


def deserialize_all(serde: Serde, column: list[Any]) -> list[Any]:
    """Deserialize the items of a column that are not None. Raises the error of the first that fails."""
    if isinstance(serde, BulkSerde):
        with suppress(Exception):
            return convert_present(serde.deserialize_all, column)
    return [None if data is None else serde.deserialize(data) for data in column]


def drop_schema_headers(parts: Iterable[Part], column: list[Headers] | None) -> list[Headers] | None:
    """Return the headers of records without those that name the registered schemas of some parts."""
    if column is None:
        return None
    stale = [part for part in parts if has_schema_header(part, column)]
    if not stale:
        return column
    kept = [without_schema_headers(stale, headers) for headers in column]
    return kept if any(kept) else None


def concatenated(outputs: Iterable[Output]) -> list[Output]:
    """Return the same records in as few outputs as possible, in the same order within each topic."""
    by_topic = defaultdict(list)
    for output in outputs:
        if output.keys:
            by_topic[output.topic].append(output)
    return [
        _concatenate(list(run))
        for parts in by_topic.values()
        for _, run in groupby(parts, lambda part: (part.partition_keys is None, part.partitions is None))
    ]


def joined(parts: Sequence[Input]) -> Input:
    """Return consecutive inputs of one partition as one."""
    if len(parts) == 1:
        return parts[0]
    join = _packed_column if all(type(part.values) is not list for part in parts) else _column
    keys, values, timestamps, offsets = (join(parts, name) for name in ("keys", "values", "timestamps", "offsets"))
    return Input(parts[0].topic, keys, values, timestamps, offsets, parts[-1].next_offset, _headers(parts))


def _memory_bytes(roots: list[Any]) -> int:
    """Return the size of objects and of those that they refer to, without classes, functions and modules."""
    seen: set[int] = set()
    size_bytes = 0
    while roots and len(seen) < SAMPLED_OBJECTS_MAX:
        item = roots.pop()
        if id(item) not in seen and not isinstance(item, type | FunctionType | ModuleType):
            seen.add(id(item))
            size_bytes += sys.getsizeof(item, 0)
            roots += gc.get_referents(item)[:SAMPLED_OBJECTS_MAX]
    return size_bytes


def _concatenate(parts: list[Output]) -> Output:
    if len(parts) == 1:
        return parts[0]
    keys, values, timestamps = (_column(parts, name) for name in ("keys", "values", "timestamps"))
    partition_keys, partitions = _column(parts, "partition_keys"), _column(parts, "partitions")
    return Output(parts[0].topic, keys, values, timestamps, _headers(parts), partition_keys, partitions)


def _column(parts: Sequence[Input | Output], name: str) -> Any:
    if getattr(parts[0], name) is None:
        return None
    column = []
    for part in parts:
        column += getattr(part, name)
    return column


def _packed_column(parts: Sequence[Input], name: str) -> Any:
    if name in ("timestamps", "offsets"):
        return array("q", b"".join(getattr(part, name) for part in parts))
    return Packed([chunk for part in parts for chunk in getattr(part, name).chunks])


def _size_bytes(column: Sequence[bytes | None]) -> int:
    return sum(map(len, column.buffers())) if type(column) is Packed else total_size(column)


def _headers(parts: Sequence[Input | Output]) -> list[Headers] | None:
    if not any(part.headers for part in parts):
        return None
    return [headers for part in parts for headers in part.headers or [()] * len(part.keys)]


def _chosen(column: list[Any] | None, indexes: Sequence[int]) -> Any:
    return None if column is None else take(column, indexes)
