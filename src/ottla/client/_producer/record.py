"""A record as the program passes it in: its forms, its checks, and the sizes of many records."""

from collections.abc import Mapping, Sequence
from itertools import accumulate
from operator import add
from typing import Any, NamedTuple, Protocol

from msgspec import Struct

from ottla.client._producer.accumulator import RecordMetadata
from ottla.client._producer.batch import Delivery
from ottla.client._producer.record_fields import header_fault
from ottla.records.builder import record_size_max
from ottla.records.columns import is_binary, running_sizes, take
from ottla.records.reader import Header

Headers = Sequence[Header] | Mapping[str, bytes | None]


class ProducerRecord(Struct, frozen=True):
    """A record to send. Only ``topic`` is required."""

    topic: str
    value: Any = None
    key: Any = None
    partition: int | None = None
    headers: Headers = ()
    timestamp_ms: int | None = None


class SerializedRecord(Struct, frozen=True, kw_only=True):
    """A record of a conditional append."""

    key: bytes
    value: bytes | None
    headers: tuple[Header, ...]


class ProducerInterceptor(Protocol):
    """Sees each record before it is sent, and its result afterwards. The methods must not raise."""

    def on_send(self, record: ProducerRecord) -> ProducerRecord:
        """Return the record to send instead, usually the same with an additional header."""
        ...

    def on_acknowledgement(
        self, record: ProducerRecord, metadata: RecordMetadata | None, error: Exception | None
    ) -> None: ...


def as_bytes(content: Any, what: str) -> bytes:
    if isinstance(content, bytes | bytearray | memoryview):
        return bytes(content)
    raise TypeError(
        f"a record's {what} must be bytes or None, not {type(content).__name__}: encode it, or give the producer a "
        f"{what}_serializer"
    )


def checked(column: Sequence[Any], what: str) -> Sequence[bytes | None]:
    if is_binary(column):
        return column
    return [None if element is None else as_bytes(element, what) for element in column]


def header_pairs(headers: Headers) -> tuple[Header, ...]:
    if type(headers) is tuple:  # The test for a mapping is slow.
        return headers
    return tuple(headers.items() if isinstance(headers, Mapping) else headers)


def as_record(topic: str, record: Any, partition: int | None) -> ProducerRecord:
    key, value = record if isinstance(record, tuple) else (None, record)
    return ProducerRecord(topic, value, key, partition)


class ColumnMetadata(NamedTuple):
    """What records that are sent as columns have besides their keys and values."""

    timestamps: Sequence[int]
    headers: Sequence[Header]
    """Of all records."""
    own_headers: Sequence[Sequence[Header]] | None
    """Of each record, if they differ."""
    delivery: Delivery

    def chosen(self, indexes: Sequence[int]) -> "ColumnMetadata":
        timestamps, headers, own, delivery = self
        own = None if own is None else take(own, indexes)
        return ColumnMetadata(take(timestamps, indexes), headers, own, delivery)


def with_header_sizes(ends: Sequence[int], own_headers: Sequence[Sequence[Header]]) -> list[int]:
    """Return the result of ``ends_of`` for records that also have these headers."""
    # Neighbouring records often share one object, which is measured once.
    distinct = dict(zip(map(id, own_headers), own_headers, strict=True))
    bare = _overhead(())
    sizes = {identity: _overhead(headers) - bare for identity, headers in distinct.items()}
    return list(map(add, ends, accumulate(map(sizes.__getitem__, map(id, own_headers)))))


def _overhead(headers: Sequence[Header]) -> int:
    try:
        return record_size_max(None, None, headers)
    except AttributeError, TypeError, ValueError:
        raise header_fault(headers) from None


def ends_of(
    keys: Sequence[bytes | None] | None, values: Sequence[bytes | None], headers: Sequence[Header]
) -> Sequence[int]:
    """Return the running total of the records' sizes: ``ends[n]`` is an upper bound for the first n + 1 records."""
    return running_sizes(keys, values, _overhead(headers))
