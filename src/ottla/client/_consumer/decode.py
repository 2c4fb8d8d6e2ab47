"""Turns fetched bytes into batches: checked, in order, and without the records of aborted transactions.

A batch first has columns, which hold the positions of its fields (``ottla.records.scan``). Records are made from them
when they are used. A batch with a single record gets columns only when those are used.
"""

from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import cache, partial
from struct import Struct as Packer
from typing import TYPE_CHECKING, Any, Final, Literal, Protocol, overload, runtime_checkable

from msgspec import Struct

from ottla.client._errors import RetriableError
from ottla.client._serde import Deserialize
from ottla.model import TopicPartition
from ottla.records.batch import (
    BATCH_OVERHEAD,
    CODEC_MASK,
    CONTROL_FLAG,
    LENGTH_OVERHEAD,
    LOG_APPEND_TIME_FLAG,
    MAGIC,
    TRANSACTIONAL_FLAG,
    BatchHeader,
    iter_headers,
    last_header,
    read_header,
    verify_crc,
)
from ottla.records.errors import CorruptRecord
from ottla.records.reader import Header, read_body, read_header_fields, records_of
from ottla.records.scan import COMPILED, Fields, FieldsOfOne, gather, make_records, scan, scan_one, slices
from ottla.wire.conditions import EXPECTED_OFFSET_HEADER, rename_unchecked
from ottla.wire.errors import ErrorCode, KafkaError

if TYPE_CHECKING:
    import pyarrow

DECOMPRESSED_BYTES_MAX: Final = 256 * 1024 * 1024
"""The largest size of a decompressed batch; a larger one is an error."""

_CONTROL_KEY: Final = Packer(">hh")
_ABORT: Final = 0
_HIDEABLE: Final = CONTROL_FLAG | TRANSACTIONAL_FLAG


# With these defaults, a function for ``ConsumerRecord`` takes the records of every consumer.
class ConsumerRecord[RecordKeyT = Any, RecordValueT = Any](Struct, frozen=True, gc=False):
    """A record as it was read. ``timestamp`` is in milliseconds; headers are in the order in which they were sent.

    The key and the value are bytes, or what the consumer's deserializers have made of them; null is ``None``.
    """

    topic: str
    partition: int
    offset: int
    timestamp: int
    key: RecordKeyT | None
    value: RecordValueT | None
    headers: tuple[Header, ...] = ()
    timestamp_type: int = 0
    """0: the time of the producer, 1: the time at which the broker appended the record."""
    leader_epoch: int = -1


class DeserializationError(KafkaError):
    """A deserializer raised an exception for the key or the value of a record; ``__cause__`` is that exception.

    The consumer hands out the records before this one first. It stays at this record, and raises the error again, until
    the program seeks past it: ``consumer.seek({TopicPartition(error.topic, error.partition): error.offset + 1})``.
    A share consumer releases the record instead, and continues.
    """

    def __init__(
        self, code: ErrorCode, message: str | None = None, *, topic: str = "", partition: int = -1, offset: int = -1
    ) -> None:
        super().__init__(code, message)
        self.topic = topic
        self.partition = partition
        self.offset = offset


class SchemaUnavailableError(RetriableError):
    """A deserializer could not ask the schema registry. The record itself may be good, so do not skip it: the next call
    tries again. ``__cause__`` is the deserializer's exception."""

    fetch: Callable[[], None] | None = None
    """If the registry has not been asked yet: asks it, which may block."""

    def __init__(
        self, code: ErrorCode, message: str | None = None, *, topic: str = "", partition: int = -1, offset: int = -1
    ) -> None:
        super().__init__(code, message)
        self.topic = topic
        self.partition = partition
        self.offset = offset


@runtime_checkable
class HeaderDeserializer(Protocol):
    """A deserializer that looks at the headers of the record, too, as those for registered schemas do."""

    def for_part(self, part: Literal["key", "value"], topic: str) -> Callable[[bytes, Sequence[Header]], Any]:
        """Return the function for the keys or the values of a topic's records.

        It must not block, because it runs in the event loop. Instead it may raise an exception with the attribute
        ``fetch``: a function that blocks. That is called in a thread, and then the record is read again.
        """
        ...


def record_maker(
    key: Deserialize | None, value: Deserialize | None, *, can_seek: bool = True
) -> Callable[..., ConsumerRecord]:
    """Return the function that makes a record from its fields. That function raises ``DeserializationError`` and
    ``SchemaUnavailableError``."""
    if key is None and value is None:
        return ConsumerRecord
    key_of, value_of = _with_headers(key, "key"), _with_headers(value, "value")

    def make(topic: str, partition: int, offset: int, timestamp: int, *rest: Any) -> ConsumerRecord:
        raw_key, raw_value, *more = rest
        part = "key"
        try:
            if key is not None and raw_key is not None:
                raw_key = key(raw_key) if key_of is None else key_of(topic)(raw_key, more[0] if more else ())
            part = "value"
            if value is not None and raw_value is not None:
                raw_value = (
                    value(raw_value) if value_of is None else value_of(topic)(raw_value, more[0] if more else ())
                )
        except Exception as error:
            where: Any = {"topic": topic, "partition": partition, "offset": offset}
            fetch = getattr(error, "fetch", None)
            if fetch is not None or getattr(error, "retriable", False) or getattr(error, "fatal", False):
                message = f"the {part} of {topic}-{partition} at offset {offset} cannot be read yet: {error}"
                unavailable = SchemaUnavailableError(ErrorCode.NETWORK_EXCEPTION, message, **where)
                unavailable.fetch = fetch
                raise unavailable from error
            message = f"cannot deserialize the {part} of {topic}-{partition} at offset {offset}: {error!r}"
            if can_seek:
                message += f"; to skip the record, seek to offset {offset + 1}"
            raise DeserializationError(ErrorCode.INVALID_RECORD, message, **where) from error
        return ConsumerRecord(topic, partition, offset, timestamp, raw_key, raw_value, *more)

    return make


def _with_headers(given: Any, part: Literal["key", "value"]) -> Callable[[str], Callable[..., Any]] | None:
    """Return the function that makes a topic's deserializer, or None for a function of the bytes alone."""
    return cache(partial(given.for_part, part)) if isinstance(given, HeaderDeserializer) else None


class BytesColumn(Sequence[bytes | None]):
    """The keys or the values of a batch. They are copied out of the batch only when they are used.

    ``starts`` and ``sizes`` are positions in ``data``; a size of -1 means null.
    """

    __slots__ = ("data", "sizes", "starts")

    def __init__(self, data: bytes | memoryview, starts: "array[int]", sizes: "array[int]") -> None:
        self.data = data
        self.starts = starts
        self.sizes = sizes

    def __len__(self) -> int:
        return len(self.sizes)

    @overload
    def __getitem__(self, index: int) -> bytes | None: ...
    @overload
    def __getitem__(self, index: slice) -> "BytesColumn": ...
    def __getitem__(self, index: int | slice) -> "bytes | BytesColumn | None":
        if isinstance(index, slice):
            return BytesColumn(self.data, self.starts[index], self.sizes[index])
        start, size = self.starts[index], self.sizes[index]
        return None if size < 0 else bytes(self.data[start : start + size])

    def __iter__(self) -> Iterator[bytes | None]:
        return iter(self.to_list())

    def to_list(self) -> list[bytes | None]:
        """Return all fields as objects."""
        return slices(bytes(self.data), self.starts, self.sizes)

    def joined(self) -> "tuple[bytearray, array[int]]":
        """Return all fields joined without gaps, and the position where each ends. The positions begin with 0, so there
        is one more than there are fields.
        """
        joined, ends, _ = gather(self.data, self.starts, self.sizes)
        return joined, ends

    def to_arrow(self) -> "pyarrow.BinaryArray":
        """Return the column as an Arrow array of binary. Needs the extra ``arrow``."""
        pa = _pyarrow()
        joined, ends, nulls = gather(self.data, self.starts, self.sizes)
        valid = pa.py_buffer(_bitmap(self.sizes)) if nulls else None
        buffers = [valid, pa.py_buffer(ends), pa.py_buffer(joined)]
        return pa.Array.from_buffers(pa.binary(), len(self.sizes), buffers, null_count=nulls)


class RecordBatch(Sequence[ConsumerRecord]):
    """Adjacent records of one partition: a sequence of records, and the same data as columns.

    ``offsets`` and ``timestamps`` are arrays of 64-bit numbers, ``keys`` and ``values`` are columns of bytes. Columns
    refer to the broker's answer and keep it in memory; records are independent objects.
    """

    __slots__ = (
        "_body",
        "_columns",
        "_given",
        "_header",
        "_headers",
        "_make",
        "_one",
        "_records",
        "next_offset",
        "partition",
        "topic",
    )

    def __init__(
        self,
        place: tuple[str, int],
        header: BatchHeader,
        body: bytes | memoryview,
        fields: Fields | None,
        make: Callable[..., Any],
        *,
        one: FieldsOfOne | None = None,
        records: "Callable[[], list[ConsumerRecord]] | None" = None,
    ) -> None:
        """Use ``one`` instead of ``fields`` for a body with a single record. ``records`` returns the records if they
        are not to be made from the fields.
        """
        self.topic, self.partition = place
        self._header = header
        self._body = body
        self._columns = fields
        self._one = one
        self._make = make
        self._records: list[ConsumerRecord] | None = None
        self._headers: list[tuple[Header, ...]] | None = None
        self._given = records
        self.next_offset = header.base_offset + header.last_offset_delta + 1
        """The offset after the batch. Compacted batches and those of transactions may skip offsets."""

    @property
    def _fields(self) -> Fields:
        if self._columns is None:
            self._columns = scan(self._header, self._body)
        return self._columns

    @property
    def offsets(self) -> "array[int]":
        return self._fields[0]

    @property
    def timestamps(self) -> "array[int]":
        """The timestamps in milliseconds."""
        return self._fields[1]

    @property
    def keys(self) -> BytesColumn:
        return BytesColumn(self._body, self._fields[2], self._fields[3])

    @property
    def values(self) -> BytesColumn:
        return BytesColumn(self._body, self._fields[4], self._fields[5])

    @property
    def headers(self) -> list[tuple[Header, ...]]:
        """The headers of each record."""
        where = self._fields[6]
        if not where:
            return [()] * len(self.offsets)
        if self._headers is None:
            body = self._body = bytes(self._body)
            self._headers = _header_column(body, where, len(self.offsets))
        return list(self._headers)

    @property
    def leader_epoch(self) -> int:
        return self._header.partition_leader_epoch

    @property
    def records(self) -> list[ConsumerRecord]:
        """The records as objects. They are made when this is first used."""
        records = self._records
        if records is None:
            self._records = records = self._made() if self._given is None else self._given()
        return records

    def _made(self) -> list[ConsumerRecord]:
        header, one = self._header, self._one
        kind = 1 if header.attributes & LOG_APPEND_TIME_FLAG else 0
        body = self._body = bytes(self._body)
        if one is None:
            names = (self.topic, self.partition, kind, header.partition_leader_epoch, _read_headers)
            return make_records(self._make, names, body, self._fields)
        offset, timestamp, key_start, key_size, value_start, value_size, headers_start = one
        key = body[key_start : key_start + key_size] if key_size >= 0 else None
        value = body[value_start : value_start + value_size] if value_size >= 0 else None
        headers = _read_headers(body, (headers_start, len(body))) if headers_start >= 0 else ()
        partition, epoch = (self.topic, self.partition), header.partition_leader_epoch
        return [self._make(*partition, offset, timestamp, key, value, headers, kind, epoch)]

    def tail(self, first: int) -> "RecordBatch":
        """Return the batch without its first ``first`` records."""
        made = None if self._records is None else self._records[first:]
        return self._with(_from(self._fields, first), self.next_offset, None if made is None else lambda: made)

    def before(self, offset: int) -> "RecordBatch":
        """Return the batch without the records from ``offset`` on."""
        return self._with(_first(self._fields, bisect_left(self.offsets, offset)), offset, None)

    def _split(self, bytes_max: int) -> "Iterator[RecordBatch]":
        if len(self._body) <= bytes_max or self._one is not None or self._given is not None:
            yield self
            return
        offsets, _, key_starts, *_ = self._fields
        first = 0
        while first < len(offsets):
            stop = max(first + 1, bisect_right(key_starts, key_starts[first] + bytes_max) - 1)
            body, fields = _copied(self._body, self._fields, first, stop)
            part = RecordBatch((self.topic, self.partition), self._header, body, fields, self._make)
            part.next_offset = offsets[stop] if stop < len(offsets) else self.next_offset
            yield part
            first = stop

    def through(self, change: Callable[[ConsumerRecord], ConsumerRecord]) -> "RecordBatch":
        """Return a batch whose records are passed through ``change`` when they are first used."""
        return self._with(self._columns, self.next_offset, lambda: list(map(change, self.records)), one=self._one)

    def _with(
        self,
        fields: Fields | None,
        next_offset: int,
        records: "Callable[[], list[ConsumerRecord]] | None",
        *,
        one: FieldsOfOne | None = None,
    ) -> "RecordBatch":
        partition = self.topic, self.partition
        batch = RecordBatch(partition, self._header, self._body, fields, self._make, one=one, records=records)
        batch.next_offset = next_offset
        return batch

    def __len__(self) -> int:
        return 1 if self._one is not None else len(self._fields[0])

    @overload
    def __getitem__(self, index: int) -> ConsumerRecord: ...
    @overload
    def __getitem__(self, index: slice) -> list[ConsumerRecord]: ...
    def __getitem__(self, index: int | slice) -> ConsumerRecord | list[ConsumerRecord]:
        return self.records[index]

    def __iter__(self) -> Iterator[ConsumerRecord]:
        return iter(self.records)

    def __repr__(self) -> str:
        return f"<RecordBatch {self.topic}-{self.partition}, {len(self)} records before offset {self.next_offset}>"

    def to_arrow(self) -> "pyarrow.RecordBatch":
        """Return the Arrow columns topic, partition, offset, timestamp, key, value and headers. Needs the extra
        ``arrow``.
        """
        pa = _pyarrow()
        count = len(self)
        columns = {
            "topic": pa.DictionaryArray.from_arrays(pa.array([0] * count, pa.int32()), pa.array([self.topic])),
            "partition": pa.array([self.partition] * count, pa.int32()),
            "offset": _numbers(self.offsets, pa.int64()),
            "timestamp": _numbers(self.timestamps, pa.timestamp("ms", tz="UTC")),
            "key": self.keys.to_arrow(),
            "value": self.values.to_arrow(),
        }
        pairs = pa.list_(pa.struct([("name", pa.string()), ("value", pa.binary())]))
        columns["headers"] = pa.array(
            [[{"name": name, "value": value} for name, value in headers] for headers in self.headers], pairs
        )
        return pa.RecordBatch.from_arrays(list(columns.values()), names=list(columns))


class Fetched(Struct, frozen=True):
    """The data of one partition in one answer: whole batches, from ``offset`` to before ``next_offset``."""

    partition: TopicPartition
    data: memoryview
    offset: int
    next_offset: int = -1
    aborted: tuple[tuple[int, int], ...] = ()
    """Producer id and first offset of each aborted transaction, for readers of committed records."""
    only: BatchHeader | None = None
    """The header of the only batch, if it is known that there is only one."""
    is_cut: bool = False
    """True if the last batch may have records from ``next_offset`` on, which are not to be read."""

    def before(self, offset: int) -> "Fetched":
        """Return the data without the records from ``offset`` on."""
        if self.next_offset <= offset:
            return self
        headers = iter_headers(self.data, partial_tail=True)
        size = next((position for position, header in headers if header.base_offset >= offset), len(self.data))
        return Fetched(self.partition, self.data[:size], self.offset, offset, self.aborted, is_cut=True)


def only_header(data: memoryview) -> BatchHeader | None:
    """Return the header if ``data`` is exactly one whole batch, else ``None``."""
    size = len(data)
    if size < BATCH_OVERHEAD:
        return None
    header = read_header(data)
    return header if header.magic == MAGIC and header.batch_length + LENGTH_OVERHEAD == size else None


def next_offset_after(data: memoryview, offset: int) -> tuple[int, int]:
    """Return the next offset to fetch after ``data`` (``offset`` itself if it holds no whole batch), and the last
    leader epoch.
    """
    last = last_header(data)
    if last is None or last.next_offset <= offset:
        return offset, -1
    return last.next_offset, last.partition_leader_epoch


def whole_batches(data: memoryview, offset: int) -> tuple[memoryview, int, int]:
    """Return the whole batches that were fetched from ``offset`` on, the next offset to fetch, and the last leader
    epoch.

    Messages of older formats are converted. Batches before a damaged one are returned without it. Raises
    ``CorruptRecord`` if the first batch is damaged.
    """
    try:
        following, epoch = next_offset_after(data, offset)
    except CorruptRecord:
        from ottla.records.legacy import to_record_batches  # noqa: PLC0415 - few logs are that old

        data = memoryview(to_record_batches(data))
        following, epoch = next_offset_after(data, offset)
    if following == offset:
        raise CorruptRecord("the response contains no complete batch")
    return data, following, epoch


def iter_batches(
    fetched: Fetched, *, check_crcs: bool = True, make: Callable[..., Any] = ConsumerRecord
) -> Iterator[RecordBatch]:
    """Yield the batches that have records for the reader, from ``fetched.offset`` on. Raises ``CorruptRecord``."""
    aborted = AbortedTransactions(fetched.aborted)
    for position, header in iter_headers(fetched.data, partial_tail=True):
        batch = open_batch(fetched, header, position=position, aborted=aborted, check_crcs=check_crcs, make=make)
        if fetched.is_cut and batch is not None and batch.next_offset > fetched.next_offset:
            batch = batch.before(fetched.next_offset) or None
        if batch is not None:
            yield batch


def split_batch(batch: RecordBatch, bytes_max: int) -> Iterator[RecordBatch]:
    """Yield the records in batches of at most ``bytes_max``, or of one record. They do not keep the whole in memory.

    A batch that is small on the wire can have up to ``DECOMPRESSED_BYTES_MAX``, and decoding makes several copies.
    """
    return batch._split(bytes_max)  # noqa: SLF001 - not for users


def open_batch(
    fetched: Fetched,
    header: BatchHeader,
    *,
    position: int = 0,
    aborted: "AbortedTransactions | None" = None,
    check_crcs: bool,
    make: Callable[..., Any],
) -> RecordBatch | None:
    """Return the batch at ``position``, or ``None`` if it has no records for the reader. Pass in ``aborted`` if it has
    followed the batches before this one. Raises ``CorruptRecord``.
    """
    data, offset = fetched.data, fetched.offset
    if header.base_offset + header.last_offset_delta < offset:
        return None
    if check_crcs:
        verify_crc(data, position, header)
    if header.attributes & _HIDEABLE:
        aborted = aborted or AbortedTransactions(fetched.aborted)
        if aborted.hides(data, position, header):
            return None
    if header.attributes & CODEC_MASK or not COMPILED:
        body: bytes | memoryview = read_body(data, header, position=position, limit=DECOMPRESSED_BYTES_MAX)
    else:
        body = data[position + BATCH_OVERHEAD : position + header.batch_length + LENGTH_OVERHEAD]
    if header.record_count == 1:
        one = scan_one(header, body)
        return RecordBatch(fetched.partition, header, body, None, make, one=one) if one[0] >= offset else None
    fields = scan(header, body)
    if header.base_offset < offset:
        fields = _from(fields, bisect_left(fields[0], offset))
    return RecordBatch(fetched.partition, header, body, fields, make) if fields[0] else None


class AbortedTransactions:
    """Follows the log in offset order and tells which batches the reader must not see: markers, and those of aborted
    transactions.

    An aborted transaction begins at the offset that the broker names for its producer, and ends at its marker.
    """

    __slots__ = ("_aborting", "_pending")

    def __init__(self, aborted: Iterable[tuple[int, int]]) -> None:
        self._pending = sorted(aborted, key=lambda entry: entry[1], reverse=True)
        self._aborting: set[int] = set()

    def hides(self, data: memoryview, position: int, header: BatchHeader) -> bool:
        """Return True if the reader must not see the batch at ``position``. Call this for batches of transactions and
        for markers, in the order of the log; all other batches are visible.
        """
        while self._pending and self._pending[-1][1] <= header.last_offset:
            self._aborting.add(self._pending.pop()[0])
        if header.is_control:
            if header.producer_id in self._aborting and _is_abort(data, position, header):
                self._aborting.discard(header.producer_id)
            return True
        return header.is_transactional and header.producer_id in self._aborting


def _is_abort(data: memoryview, position: int, header: BatchHeader) -> bool:
    body = read_body(data, header, position=position, limit=DECOMPRESSED_BYTES_MAX)
    return any(
        record.key is not None
        and len(record.key) >= _CONTROL_KEY.size
        and _CONTROL_KEY.unpack_from(record.key)[1] == _ABORT
        for record in records_of(header, body)
    )


def _read_headers(body: bytes, where: tuple[int, int]) -> tuple[Header, ...]:
    headers = read_header_fields(body, where)
    for name, _ in headers:
        if name == EXPECTED_OFFSET_HEADER:
            return rename_unchecked(headers)
    return headers


def _header_column(body: bytes, where: Mapping[int, tuple[int, int]], count: int) -> list[tuple[Header, ...]]:
    """Return the headers of records. ``where`` has the start and the end of those that have any, by index."""
    column: list[tuple[Header, ...]] = [()] * count
    previous = b""
    headers: tuple[Header, ...] = ()
    for index, (start, end) in where.items():
        # Neighbouring records often have the same headers, which are parsed once.
        if (encoded := body[start:end]) != previous:
            previous = encoded
            headers = _read_headers(body, (start, end))
        column[index] = headers
    return column


def _from(fields: Fields, first: int) -> Fields:
    """Return the fields without the first ``first`` records."""
    offsets, times, key_starts, key_sizes, value_starts, value_sizes, headers = fields
    return (
        offsets[first:],
        times[first:],
        key_starts[first:],
        key_sizes[first:],
        value_starts[first:],
        value_sizes[first:],
        {index - first: where for index, where in headers.items() if index >= first},
    )


def _first(fields: Fields, count: int) -> Fields:
    """Return the fields of the first ``count`` records."""
    offsets, times, key_starts, key_sizes, value_starts, value_sizes, headers = fields
    return (
        offsets[:count],
        times[:count],
        key_starts[:count],
        key_sizes[:count],
        value_starts[:count],
        value_sizes[:count],
        {index: where for index, where in headers.items() if index < count},
    )


def _copied(body: bytes | memoryview, fields: Fields, first: int, stop: int) -> tuple[bytes, Fields]:
    """Return a body of their own for the records from ``first`` to before ``stop``, and their fields in it."""
    offsets, times, key_starts, key_sizes, value_starts, value_sizes, headers = fields
    start = key_starts[first]
    last = stop - 1
    end = headers[last][1] if last in headers else value_starts[last] + max(value_sizes[last], 0)
    return bytes(body[start:end]), (
        offsets[first:stop],
        times[first:stop],
        array(key_starts.typecode, [position - start for position in key_starts[first:stop]]),
        key_sizes[first:stop],
        array(value_starts.typecode, [position - start for position in value_starts[first:stop]]),
        value_sizes[first:stop],
        {
            index - first: (headers[index][0] - start, headers[index][1] - start)
            for index in range(first, stop)
            if index in headers
        },
    )


def _bitmap(sizes: "array[int]") -> bytes:
    """Return Arrow's validity bits, the lowest bit first."""
    bits = bytearray((len(sizes) + 7) // 8)
    for index, size in enumerate(sizes):
        if size >= 0:
            bits[index >> 3] |= 1 << (index & 7)
    return bytes(bits)


def _numbers(values: "array[int]", kind: Any) -> Any:
    pa = _pyarrow()
    return pa.Array.from_buffers(kind, len(values), [None, pa.py_buffer(values)])


def _pyarrow() -> Any:
    try:
        import pyarrow  # noqa: PLC0415 - an extra, and slow to load
    except ImportError as error:
        raise ImportError("Arrow needs the extra: pip install 'ottla[arrow]'") from error
    return pyarrow
