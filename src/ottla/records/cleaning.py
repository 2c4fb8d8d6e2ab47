"""The rules of compaction: which records of a batch are kept, and how their batch is written.

Follows Apache Kafka's log cleaner (KIP-98 for producers and transactions, KIP-534 for delete horizons). The first pass
over the dirty part of a log fills an ``OffsetMap`` with the last offset of every key. The second pass reads the whole
cleanable part and calls a ``BatchCleaner`` for each batch. Kept records keep their offset, timestamp and order. A batch
keeps its first and last offset, sequence and epochs, so producers and coordinators still find the same state.

- A record is removed if the map has a later offset for its key, or if its transaction was aborted.
- A tombstone is kept for ``delete.retention.ms`` after the first pass that read it, and so is a marker whose
  transaction has no records left. That pass writes the end of this time into the batch as its base timestamp
  (attribute bit 6). Unlike in Apache Kafka, both are kept beyond that time while a replica is out of sync: without
  them it would keep the deleted keys and aborted records that it has.
- Two batches are kept even if they have no records left, because they show how far sequences and offsets have come:
  the last batch of each producer that the log still knows, and the last batch of the cleanable part.

A batch that keeps all its records is not changed.
"""

from collections.abc import Iterable, Iterator
from typing import Protocol

from msgspec import Struct

from ottla.records.batch import (
    BATCH_OVERHEAD,
    CODEC_MASK,
    CONTROL_FLAG,
    DELETE_HORIZON_FLAG,
    ERASED_FLAG,
    HEADER,
    LENGTH_OVERHEAD,
    LOG_APPEND_TIME_FLAG,
    NO_TIMESTAMP,
    TRANSACTIONAL_FLAG,
    BatchHeader,
    Codec,
    checksum,
)
from ottla.records.compression import compress
from ottla.records.control import ControlType, control_type
from ottla.records.last_record import LastRecord
from ottla.records.offset_map import OffsetMap
from ottla.records.outline import outline
from ottla.records.reader import read_body, read_records
from ottla.records.varint import read_varint, zigzag_varint

__all__ = ["AbortedRange", "BatchCleaner", "CleanedTransactions", "CleaningRules", "empty_batch", "with_records"]


class AbortedRange(Protocol):
    """An aborted transaction from the transaction index. ``last_offset`` is the offset of its marker."""

    @property
    def producer_id(self) -> int: ...

    @property
    def first_offset(self) -> int: ...

    @property
    def last_offset(self) -> int: ...


class CleaningRules(Struct, frozen=True, kw_only=True):
    """The settings for one cleaning of a log. ``upper_offset`` is the end of its cleanable part."""

    now_ms: int
    delete_retention_ms: int
    upper_offset: int
    decompressed_bytes_max: int
    last_records: dict[int, LastRecord]
    """The last record of each producer that the log still knows, by producer id."""
    under_replicated: bool = False
    """True if a replica is out of sync. Then no tombstone and no marker expires."""


# Transactions --------------------------------------------------------------------------------------------------------


class CleanedTransactions:
    """Finds out whether the transaction of a batch was aborted. Call it for the batches in the order of the log.

    Of ``aborted``, only the transactions whose marker is at ``start`` or above are used, because the others have ended.
    """

    __slots__ = ("_aborted", "_coming", "_committed", "_ongoing", "retained")

    def __init__(self, aborted: Iterable[AbortedRange], start: int) -> None:
        relevant = [transaction for transaction in aborted if transaction.last_offset >= start]
        self._aborted: Iterator[AbortedRange] = iter(sorted(relevant, key=lambda transaction: transaction.first_offset))
        self._coming = next(self._aborted, None)
        self._ongoing: dict[int, tuple[AbortedRange, list[int]]] = {}
        self._committed: dict[int, None] = {}
        self.retained: list[AbortedRange] = []
        """Aborted transactions that must stay in the transaction index. The caller takes them from this list."""

    def is_aborted(self, header: BatchHeader) -> bool:
        """Return True if the data batch belongs to an aborted transaction."""
        self._advance(header.last_offset)
        if not header.attributes & TRANSACTIONAL_FLAG:
            return False
        ongoing = self._ongoing.get(header.producer_id)
        if ongoing is not None:
            ongoing[1].append(header.last_offset)
            del ongoing[1][:-1]
            return True
        self._committed[header.producer_id] = None
        return False

    def is_spent(self, header: BatchHeader, key: bytes | None) -> bool:
        """Return True if a control batch ends a transaction that has no records left. ``key`` is that of its record."""
        self._advance(header.last_offset)
        if key is None:
            return True
        match control_type(key):
            case ControlType.ABORT:
                ongoing = self._ongoing.pop(header.producer_id, None)
                if ongoing is not None and ongoing[1]:
                    self.retained.append(ongoing[0])
                    return False
                return True
            case ControlType.COMMIT:
                if header.producer_id in self._committed:
                    del self._committed[header.producer_id]
                    return False
                return True
            case _:
                return False

    def _advance(self, offset: int) -> None:
        """Add the aborted transactions that begin up to ``offset`` to the ongoing ones."""
        while self._coming is not None and self._coming.first_offset <= offset:
            self._ongoing.setdefault(self._coming.producer_id, (self._coming, []))
            self._coming = next(self._aborted, None)


# The second pass -----------------------------------------------------------------------------------------------------


class BatchCleaner:
    """Cleans one batch after the other, in the order of the log."""

    __slots__ = ("_known", "_rules", "_transactions", "records_kept", "records_read")

    def __init__(self, rules: CleaningRules, known: OffsetMap, transactions: CleanedTransactions) -> None:
        self._rules = rules
        self._known = known
        self._transactions = transactions
        self.records_read = 0
        self.records_kept = 0

    def clean(self, header: BatchHeader, batch: memoryview) -> memoryview | bytearray | None:
        """Return the cleaned batch: ``batch`` itself, or one with fewer records or a delete horizon, or None.

        Raises ``CorruptRecord`` if the batch cannot be read, and its subclass ``DecompressedTooLarge``.
        """
        if header.attributes & CONTROL_FLAG:
            return self._clean_control(header, batch)
        if self._transactions.is_aborted(header):
            self.records_read += max(header.record_count, 0)
            return self._emptied(header)
        body = read_body(batch, header, limit=self._rules.decompressed_bytes_max)
        records = outline(header, body)
        self.records_read += len(records.keys)
        if not records.keys:
            return self._emptied(header)
        kept = self._known.survivors(records.offsets, records.keys)
        horizon = header.delete_horizon
        tombstones = set(records.tombstones) if records.tombstones else None
        if tombstones and self._has_expired(horizon):
            latest = self._known.latest_offset
            kept = [index for index in kept if index not in tombstones or records.offsets[index] > latest]
        self.records_kept += len(kept)
        if not kept:
            return self._emptied(header)
        if tombstones and horizon is None and not tombstones.isdisjoint(kept):
            return _with_horizon(header, body, spans_of(kept, records.ends), self._horizon)
        if len(kept) == len(records.keys):
            return batch
        return with_records(header, body, kept, records.ends)

    @property
    def _horizon(self) -> int:
        return self._rules.now_ms + self._rules.delete_retention_ms

    def _has_expired(self, horizon: int | None) -> bool:
        return horizon is not None and horizon <= self._rules.now_ms and not self._rules.under_replicated

    def _clean_control(self, header: BatchHeader, batch: memoryview) -> memoryview | bytearray | None:
        record = next(read_records(batch), None)
        self.records_read += record is not None
        spent = self._transactions.is_spent(header, None if record is None else record.key)
        horizon = header.delete_horizon
        if record is None or (spent and self._has_expired(horizon)):
            return self._emptied(header)
        self.records_kept += 1
        body = bytes(batch[BATCH_OVERHEAD:])
        if horizon is None and (spent or record.value is None):
            return _with_horizon(header, body, [(0, len(body))], self._horizon)
        return batch

    def _emptied(self, header: BatchHeader) -> bytearray | None:
        if header.next_offset == self._rules.upper_offset or self._is_last_of_producer(header):
            return empty_batch(header)
        return None

    def _is_last_of_producer(self, header: BatchHeader) -> bool:
        last = self._rules.last_records.get(header.producer_id) if header.producer_id >= 0 else None
        if last is None:
            return False
        if last.last_data_offset >= 0:
            return header.last_offset == last.last_data_offset
        return header.is_control and header.producer_epoch == last.producer_epoch


def spans_of(kept: list[int], ends: list[int]) -> list[tuple[int, int]]:
    """Return the byte ranges of the kept records in the body. Neighbouring records share one range."""
    spans: list[tuple[int, int]] = []
    start = end = -1
    for index in kept:
        begin = ends[index - 1] if index else 0
        if begin != end:
            if start >= 0:
                spans.append((start, end))
            start = begin
        end = ends[index]
    spans.append((start, end))
    return spans


def empty_batch(header: BatchHeader, flags: int = 0) -> bytearray:
    """Return the batch without records. It keeps the offsets, sequence and epochs."""
    kind = header.attributes & (LOG_APPEND_TIME_FLAG | TRANSACTIONAL_FLAG | CONTROL_FLAG)
    return _seal(header._replace(attributes=kind | flags, base_timestamp=NO_TIMESTAMP, record_count=0), b"")


def with_records(header: BatchHeader, body: bytes, kept: list[int], ends: list[int], *, flags: int = 0) -> bytearray:
    """Return the batch with the kept records unchanged, and with their greatest timestamp.

    It has ``ERASED_FLAG`` only if ``flags`` has.
    """
    if not kept:
        return empty_batch(header, flags)
    spans = spans_of(kept, ends)
    max_timestamp = header.max_timestamp
    if not header.attributes & LOG_APPEND_TIME_FLAG:
        deltas = (delta for _, _, delta, _ in _timestamps(body, spans))
        max_timestamp = header.base_timestamp + max(deltas)
    attributes = header.attributes & ~ERASED_FLAG | flags
    changed = header._replace(attributes=attributes, max_timestamp=max_timestamp, record_count=len(kept))
    return _seal(changed, b"".join([body[start:end] for start, end in spans]))


def _with_horizon(header: BatchHeader, body: bytes, spans: list[tuple[int, int]], horizon: int) -> bytearray:
    """Return the batch with a delete horizon.

    The horizon replaces the base timestamp, so the timestamp delta of every record is written again.
    """
    append_time = header.max_timestamp if header.attributes & LOG_APPEND_TIME_FLAG else None
    parts = bytearray()
    count, max_timestamp = 0, NO_TIMESTAMP
    for attributes, after_delta, delta, end in _timestamps(body, spans):
        timestamp = header.base_timestamp + delta if append_time is None else append_time
        max_timestamp = max(max_timestamp, timestamp)
        count += 1
        record = body[attributes : attributes + 1] + zigzag_varint[timestamp - horizon] + body[after_delta:end]
        parts += zigzag_varint[len(record)] + record
    changed = header._replace(
        attributes=header.attributes & ~ERASED_FLAG | DELETE_HORIZON_FLAG,
        base_timestamp=horizon,
        max_timestamp=max_timestamp,
        record_count=count,
    )
    return _seal(changed, parts)


def _timestamps(body: bytes, spans: list[tuple[int, int]]) -> Iterator[tuple[int, int, int, int]]:
    """Yield four values for each record: position of the attributes, position after the timestamp delta, delta, end."""
    for start, end in spans:
        position = start
        while position < end:
            size, attributes = read_varint(body, position)
            delta, after_delta = read_varint(body, attributes + 1)
            position = attributes + size
            yield attributes, after_delta, delta, position


def _seal(header: BatchHeader, body: bytes | bytearray) -> bytearray:
    """Build a batch of ``header`` and ``body``, with the codec of the header and a new length and checksum."""
    codec = Codec(header.attributes & CODEC_MASK)
    packed = body if codec is Codec.NONE else compress(codec, body)
    out = bytearray(BATCH_OVERHEAD) + packed
    sized = header._replace(batch_length=len(out) - LENGTH_OVERHEAD, crc=0)
    HEADER.pack_into(out, 0, *sized)
    HEADER.pack_into(out, 0, *sized._replace(crc=checksum(out)))
    return out
