"""Build record batches, for producers, the coordinators and the controller."""

from collections.abc import Iterable, Mapping, Sequence
from itertools import groupby, repeat
from struct import Struct
from typing import Final

from ottla.records.batch import (
    BATCH_OVERHEAD,
    CONTROL_FLAG,
    DELETE_HORIZON_FLAG,
    LENGTH_OVERHEAD,
    LOG_APPEND_TIME_FLAG,
    MAGIC,
    NO_PRODUCER_EPOCH,
    NO_PRODUCER_ID,
    NO_SEQUENCE,
    NO_TIMESTAMP,
    TRANSACTIONAL_FLAG,
    Codec,
)
from ottla.records.columns import COMPILED, encode_records
from ottla.records.compression import compress
from ottla.records.crc import crc32c
from ottla.records.reader import Header, Record
from ottla.records.runs import encode_run
from ottla.records.varint import zigzag_varint

__all__ = ["NO_LEADER_EPOCH", "RECORD_OVERHEAD_MAX", "BatchBuilder", "batch_of_one", "build_batch", "record_size_max"]

NO_LEADER_EPOCH: Final = -1
RECORD_OVERHEAD_MAX: Final = 21
"""The most bytes that a record without headers takes in addition to key and value."""
RUN_RECORDS_MIN: Final = 7
"""Fewer records are cheaper to ``append`` one by one than to ``extend`` with."""

_PREFIX: Final = Struct(">qiibI")
_COVERED: Final = Struct(">hiqqqhii")
_varint = zigzag_varint


class BatchBuilder:
    """Collects records and builds one batch of them. ``append`` is called for each record, so it does little.

    Offsets count up from ``base_offset``, unless ``append`` gets an offset (compaction leaves gaps).
    ``log_append_time`` is the timestamp of all records, if it is set. ``delete_horizon`` replaces the base timestamp
    (KIP-534).
    """

    __slots__ = (
        "_attributes",
        "_base_timestamp",
        "_body",
        "_delta",
        "_head",
        "_headers",
        "_max_timestamp",
        "_packed_headers",
        "base_offset",
        "base_sequence",
        "codec",
        "count",
        "leader_epoch",
        "level",
        "log_append_time",
        "producer_epoch",
        "producer_id",
    )

    def __init__(
        self,
        *,
        base_offset: int = 0,
        codec: Codec = Codec.NONE,
        level: int | None = None,
        leader_epoch: int = NO_LEADER_EPOCH,
        producer_id: int = NO_PRODUCER_ID,
        producer_epoch: int = NO_PRODUCER_EPOCH,
        base_sequence: int = NO_SEQUENCE,
        transactional: bool = False,
        control: bool = False,
        log_append_time: int | None = None,
        delete_horizon: int | None = None,
    ) -> None:
        self.base_offset = base_offset
        self.codec = codec
        self.level = level
        self.leader_epoch = leader_epoch
        self.producer_id = producer_id
        self.producer_epoch = producer_epoch
        self.base_sequence = base_sequence
        self.log_append_time = log_append_time
        self.count = 0
        self._attributes = (
            codec
            | (TRANSACTIONAL_FLAG if transactional else 0)
            | (CONTROL_FLAG if control else 0)
            | (LOG_APPEND_TIME_FLAG if log_append_time is not None else 0)
            | (DELETE_HORIZON_FLAG if delete_horizon is not None else 0)
        )
        self._head: bytes | bytearray = b""
        """The records of ``fill`` or the first ``extend``. They are often the whole batch, and are not copied."""
        self._body = bytearray()
        self._headers: Iterable[Header] = ()
        self._packed_headers = b""
        self._delta = -1
        self._base_timestamp = delete_horizon
        self._max_timestamp = NO_TIMESTAMP

    @property
    def estimated_size(self) -> int:
        """Size of the batch if it were built now without compression."""
        return BATCH_OVERHEAD + len(self._head) + len(self._body)

    @property
    def next_offset(self) -> int:
        return self.base_offset + self._delta + 1

    @property
    def transactional(self) -> bool:
        return bool(self._attributes & TRANSACTIONAL_FLAG)

    @transactional.setter
    def transactional(self, value: bool) -> None:
        self._attributes = self._attributes & ~TRANSACTIONAL_FLAG | (TRANSACTIONAL_FLAG if value else 0)

    def append(
        self,
        timestamp: int,
        key: bytes | None,
        value: bytes | None,
        headers: Iterable[Header] = (),
        *,
        offset: int | None = None,
    ) -> None:
        """Add a record. ``timestamp`` is in milliseconds. ``offset`` must be above that of the previous record."""
        base_timestamp = self._base_timestamp
        if base_timestamp is None:
            self._base_timestamp = base_timestamp = timestamp
        if timestamp > self._max_timestamp:  # noqa: PLR1730 - a third of the time of max()
            self._max_timestamp = timestamp
        if offset is None:
            delta = self._delta + 1
        else:
            delta = offset - self.base_offset
            assert delta > self._delta, (delta, self._delta)
        self._delta = delta
        self.count += 1
        record = b"\0" + _varint[timestamp - base_timestamp] + _varint[delta]
        record += b"\x01" if key is None else _varint[len(key)] + key
        record += b"\x01" if value is None else _varint[len(value)] + value
        if not headers:
            record += b"\0"
        else:
            # Neighbouring records often share one tuple, which is encoded once.
            if headers is not self._headers or type(headers) is not tuple:
                self._packed_headers = pack_headers(headers)
                self._headers = headers
            record += self._packed_headers
        body = self._body
        body += _varint[len(record)]
        body += record

    def extend(
        self,
        timestamp: int,
        keys: Sequence[bytes | None] | None,
        values: Sequence[bytes | None],
        headers: Iterable[Header] = (),
    ) -> None:
        """Add records that share a timestamp and their headers. Without ``keys`` all keys are null.

        This takes much less time for each record than ``append``.
        """
        if not values:
            return
        if self._base_timestamp is None:
            self._base_timestamp = timestamp
        self._max_timestamp = max(self._max_timestamp, timestamp)
        run = encode_run(keys, values, self._delta + 1, timestamp - self._base_timestamp, pack_headers(headers))
        if self.count:
            self._body += run
        else:
            self._head = run
        self._delta += len(values)
        self.count += len(values)

    def fill(
        self,
        timestamps: Sequence[int],
        keys: Sequence[bytes | None] | None,
        values: Sequence[bytes | None],
        headers: Mapping[int, Sequence[Header]],
    ) -> None:
        """Add columns of records to a new builder without a delete horizon. ``headers`` are by record index."""
        assert self._base_timestamp is None
        if not values:
            return
        if not COMPILED:
            self._fill_by_runs(timestamps, keys, values, headers)
            return
        self._head = encode_records(timestamps, keys, values, _header_column(headers, len(values)))
        self._base_timestamp = timestamps[0]
        self._max_timestamp = max(max(timestamps), NO_TIMESTAMP)  # noqa: PLW3301 - unpacking would copy the column
        self.count = len(values)
        self._delta = self.count - 1

    def build(self) -> bytes:
        """Return the batch. More records can be added afterwards, for a larger batch."""
        body: bytes | bytearray = self._head + self._body if self._body else self._head
        if self.codec is not Codec.NONE:
            body = compress(self.codec, body, self.level)
        covered = _COVERED.pack(
            self._attributes,
            self._delta,
            NO_TIMESTAMP if self._base_timestamp is None else self._base_timestamp,
            self._max_timestamp if self.log_append_time is None else self.log_append_time,
            self.producer_id,
            self.producer_epoch,
            self.base_sequence,
            self.count,
        )
        prefix = _PREFIX.pack(
            self.base_offset,
            BATCH_OVERHEAD - LENGTH_OVERHEAD + len(body),
            self.leader_epoch,
            MAGIC,
            crc32c(body, crc32c(covered)),
        )
        return b"".join((prefix, covered, body))

    def _fill_by_runs(
        self,
        timestamps: Sequence[int],
        keys: Sequence[bytes | None] | None,
        values: Sequence[bytes | None],
        headers: Mapping[int, Sequence[Header]],
    ) -> None:
        """Do the same as ``fill``. This is faster than ``encode_records`` if that is not compiled."""
        if not headers and timestamps.count(timestamps[0]) == len(values) >= RUN_RECORDS_MIN:
            self.extend(timestamps[0], keys, values)
            return
        start = 0
        all_headers = map(headers.get, range(len(values)), repeat(())) if headers else repeat(())
        for (timestamp, shared), run in groupby(zip(timestamps, all_headers, strict=False)):
            end = start + len(list(run))
            if end - start >= RUN_RECORDS_MIN:
                self.extend(timestamp, None if keys is None else keys[start:end], values[start:end], shared)
            else:
                for index in range(start, end):
                    self.append(timestamp, None if keys is None else keys[index], values[index], shared)
            start = end


def build_batch(
    records: Iterable[Record | tuple[int, bytes | None, bytes | None]],
    *,
    base_offset: int = 0,
    codec: Codec = Codec.NONE,
    level: int | None = None,
    leader_epoch: int = NO_LEADER_EPOCH,
    producer_id: int = NO_PRODUCER_ID,
    producer_epoch: int = NO_PRODUCER_EPOCH,
    base_sequence: int = NO_SEQUENCE,
    transactional: bool = False,
) -> bytes:
    """Build a batch of ``records``, each a ``(timestamp, key, value)`` or a ``Record``, whose offset is ignored."""
    builder = BatchBuilder(
        base_offset=base_offset,
        codec=codec,
        level=level,
        leader_epoch=leader_epoch,
        producer_id=producer_id,
        producer_epoch=producer_epoch,
        base_sequence=base_sequence,
        transactional=transactional,
    )
    for record in records:
        if isinstance(record, Record):
            builder.append(record.timestamp, record.key, record.value, record.headers)
        else:
            builder.append(*record)
    return builder.build()


def batch_of_one(
    timestamp: int,
    key: bytes | None,
    value: bytes | None,
    headers: Iterable[Header] = (),
    *,
    producer_id: int = NO_PRODUCER_ID,
    producer_epoch: int = NO_PRODUCER_EPOCH,
    base_sequence: int = NO_SEQUENCE,
    transactional: bool = False,
) -> bytes:
    """Build a batch of a single record. Gives the same bytes as ``BatchBuilder`` in half the time."""
    begin = b"\0\0\0\x01" if key is None else b"\0\0\0" + _varint[len(key)] + key
    begin += b"\x01" if value is None else _varint[len(value)]
    value = value or b""
    end = pack_headers(headers) if headers else b"\0"
    size = _varint[len(begin) + len(value) + len(end)]
    attributes = TRANSACTIONAL_FLAG if transactional else 0
    latest = max(timestamp, NO_TIMESTAMP)
    fields = _COVERED.pack(attributes, 0, timestamp, latest, producer_id, producer_epoch, base_sequence, 1)
    covered = b"".join((fields, size, begin, value, end))
    length = _PREFIX.size - LENGTH_OVERHEAD + len(covered)
    return _PREFIX.pack(0, length, NO_LEADER_EPOCH, MAGIC, crc32c(covered)) + covered


def record_size_max(key: bytes | None, value: bytes | None, headers: Iterable[Header] = ()) -> int:
    """Return an upper limit for the size of a record in a batch."""
    size = RECORD_OVERHEAD_MAX + len(key or b"") + len(value or b"")
    return size + (len(pack_headers(headers)) if headers else 0)


def _header_column(headers: Mapping[int, Sequence[Header]], count: int) -> list[bytes] | None:
    """Return the encoded headers of each of ``count`` records, or None if none has any."""
    if not headers:
        return None
    previous: Sequence[Header] = ()
    packed = pack_headers(previous)
    column = [packed] * count
    for index, own in headers.items():
        # Neighbouring records often have the same headers, which are encoded once.
        if own != previous:
            previous = own
            packed = pack_headers(own)
        column[index] = packed
    return column


def pack_headers(headers: Iterable[Header]) -> bytes:
    """Return the end of a record: the number of its headers, and the headers."""
    parts: list[bytes] = []
    for key, value in headers:
        raw = key.encode("utf-8", "surrogateescape")
        parts.append(_varint[len(raw)] + raw + (b"\x01" if value is None else _varint[len(value)] + value))
    return _varint[len(parts)] + b"".join(parts)
