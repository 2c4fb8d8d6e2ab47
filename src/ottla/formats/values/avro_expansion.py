"""Bounds what the bytes of an Avro value expand to.

Nulls and empty records take no bytes, and the names of fields and symbols are only in the schema. So with some schemas
a few bytes decode into gigabytes. A payload is measured before it is decoded only if its schema and its length allow
that. A size is about that of the value as JSON or as objects: ``_VALUE_SIZE`` for each part, and the length of its
names.
"""

from collections.abc import Callable, Iterator
from functools import cache
from io import BytesIO
from math import inf
from typing import Any, Final, NamedTuple

from fastavro.io.binary_decoder import BinaryDecoder

from ottla.formats.avro_schema import AvroSchema, all_types

SIZE_ALLOWED: Final = 4 * 1024 * 1024
"""Of any value."""
SIZE_PER_BYTE: Final = 128
"""What each byte of its payload allows in addition."""
BLOCK_VALUE_SIZE_MAX: Final = 64 * 1024 * 1024
"""Of a value in a file. A block is decompressed, so its length says little about what was stored."""
_VALUE_SIZE: Final = 16
_BYTES_MIN: Final = {"null": 0, "float": 4, "double": 8}


class _Cost(NamedTuple):
    """Of a type without the contents of its unions, arrays and maps, which are costs of their own."""

    size: int
    bytes_min: int


class _Bound(NamedTuple):
    """No value of a schema is larger than ``size``, plus ``per_byte`` for each of its bytes."""

    size: float
    per_byte: float

    def of(self, length: int) -> float:
        return inf if self.per_byte == inf else self.size + self.per_byte * length


def with_bounded_expansion[T](schema: AvroSchema, decode: Callable[[bytes], T]) -> Callable[[bytes], T]:
    """Return ``decode``, or a function that first raises ``ValueError`` for a payload that expands too much."""
    safe_length = _safe_length(_bound(schema))
    if safe_length == inf:
        return decode
    own_size = cache(_own_size)

    def decode_bounded(payload: bytes) -> T:
        if len(payload) >= safe_length:
            _Meter(BytesIO(payload), _size_allowed(len(payload)), own_size).skip(schema)
        return decode(payload)

    return decode_bounded


def bounded_block_reader[T](
    schema: AvroSchema, read: Callable[[BytesIO], T]
) -> Callable[[bytes, int], Iterator[tuple[T, int]]]:
    """Return what yields a number of consecutive values, each with an upper bound of its size and its bytes.

    That raises ``ValueError`` before ``read`` gets a value that expands too much.
    """
    bound = _bound(schema)
    own_size = cache(_own_size)

    def read_block(block: bytes, count: int) -> Iterator[tuple[T, int]]:
        size_max = min(_size_allowed(len(block)), BLOCK_VALUE_SIZE_MAX)
        is_safe = bound.of(len(block)) <= size_max
        stream = BytesIO(block)
        for _ in range(count):
            start = stream.tell()
            if is_safe:
                value = read(stream)
                size = int(bound.of(stream.tell() - start))
            else:
                meter = _Meter(stream, size_max, own_size)
                meter.skip(schema)
                stream.seek(start)
                value = read(stream)
                size = meter.size
            yield value, size + stream.tell() - start

    return read_block


def _size_allowed(length: int) -> int:
    return SIZE_ALLOWED + SIZE_PER_BYTE * length


def _safe_length(bound: _Bound) -> float:
    """Return the length below which no payload needs to be measured."""
    if bound.size > SIZE_ALLOWED:
        return 0
    return inf if bound.per_byte <= 2 * SIZE_PER_BYTE else (SIZE_ALLOWED - bound.size) / bound.per_byte


def _bound(schema: AvroSchema) -> _Bound:
    @cache
    def cost_of(part: AvroSchema) -> _Cost:
        if part.kind not in ("record", "error"):
            return _Cost(_own_size(part), part.size if part.kind == "fixed" else _BYTES_MIN.get(part.kind, 1))
        costs = [cost_of(field.schema) for field in part.fields]
        return _Cost(_own_size(part) + sum(cost.size for cost in costs), sum(cost.bytes_min for cost in costs))

    def size_per_byte(part: AvroSchema, container: AvroSchema) -> float:
        size, bytes_min = cost_of(part)
        if container.kind != "array":
            bytes_min += 1  # The index of a branch, or the key of an entry.
        return size / bytes_min if bytes_min else inf

    try:
        size = cost_of(schema).size
        ratios = [
            size_per_byte(part, container)
            for container in all_types(schema)
            for part in (container.branches if container.items is None else [container.items])
        ]
    except RecursionError:  # A record that has itself as a field, or a very long chain of them.
        return _Bound(inf, inf)
    # The byte of an index counts for its branch, and again for the part that has the union.
    return _Bound(size, 2 * max(ratios, default=0))


def _own_size(schema: AvroSchema) -> int:
    """In JSON, the value of a union may stand behind the name of its type."""
    choices = schema.symbols or [branch.name for branch in schema.branches]
    return _VALUE_SIZE + sum(len(field.name) for field in schema.fields) + max(map(len, choices), default=0)


class _Meter:
    """Raises whatever malformed bytes lead to, as the decoders do."""

    def __init__(self, stream: BytesIO, size_max: int, own_size: Callable[[AvroSchema], int]) -> None:
        self.size = 0
        self._decoder: Any = BinaryDecoder(stream)  # type: ignore[no-untyped-call]
        self._own_size = own_size
        self._size_max = size_max

    def skip(self, schema: AvroSchema) -> None:
        self.size += self._own_size(schema)
        self._require_room(0)
        match schema.kind:
            case "record" | "error":
                for field in schema.fields:
                    self.skip(field.schema)
            case "union":
                self.skip(schema.branches[self._decoder.read_long()])
            case "array" | "map":
                self._skip_blocks(schema)
            case "int" | "long" | "enum":
                self._decoder.read_long()
            case "string" | "bytes":
                self._decoder.read_bytes()
            case kind:
                self._decoder.read_fixed(schema.size if kind == "fixed" else _BYTES_MIN.get(kind, 1))

    def _skip_blocks(self, schema: AvroSchema) -> None:
        while count := self._decoder.read_long():
            if count < 0:
                self._decoder.read_long()  # The size of the block in bytes.
            self._require_room(abs(count) * self._own_size(schema.inner))
            for _ in range(abs(count)):
                if schema.kind == "map":
                    self._decoder.read_bytes()
                self.skip(schema.inner)

    def _require_room(self, size: int) -> None:
        if self.size + size > self._size_max:
            raise ValueError(f"the value expands to more than {self._size_max} bytes")
