"""The state of the producers on one partition: it finds duplicate batches and gives the last stable offset.

Follows Kafka's producer state (KIP-98, KIP-890 markers). The last five batches of a producer are kept, so that a retry
is answered with the offset of the first attempt. The sequence numbers of batches must have no gap. A new epoch starts
at sequence 0. An unknown producer may start with any sequence, because its state may have expired.

A snapshot contains only the last batch of a producer, but when a broker stops, up to five batches can be unanswered.
Apache Kafka refuses the retry of the others as out of order; the idempotent producer then starts a new epoch, and the
batches are appended twice. Ottla reads the missing batches from the log (``recall``) when such a retry arrives.

librdkafka does not reuse the sequence numbers of a transaction's batch that was refused for its content, and keeps its
epoch. So after the abort of that transaction, the next batch may continue behind the refused one (``record_refusal``).

``check`` decides and changes nothing. ``record`` adds a batch that *was* appended (by the leader after ``check``, by a
follower, by recovery) and checks nothing.

Invariants: the first offsets of ``ongoing`` transactions ascend in the order of the dict; each is the
``transaction_first_offset`` of its producer. A transaction is unstable until its marker is below the high watermark.
"""

import struct
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from msgspec import Struct
from msgspec.structs import astuple

from ottla.model.packed_dict import PackedDict, Row
from ottla.records.batch import (
    CONTROL_FLAG,
    NO_PRODUCER_EPOCH,
    NO_SEQUENCE,
    NO_TIMESTAMP,
    SEQUENCE_MAX,
    TRANSACTIONAL_FLAG,
    BatchHeader,
)
from ottla.records.control import EndTransaction
from ottla.records.crc import crc32c
from ottla.records.origin import Origin
from ottla.wire.errors import ErrorCode, KafkaError

__all__ = [
    "BATCHES_RETAINED",
    "CompletedTransaction",
    "CorruptSnapshot",
    "Duplicate",
    "Origin",
    "ProducerSnapshotEntry",
    "ProducerState",
    "ProducerStateTable",
    "decode_snapshot",
    "encode_snapshot",
]

REFUSALS_MAX: Final = 1000
BATCHES_RETAINED: Final = 5
LATE_TRANSACTION_BUFFER_MS: Final = 5 * 60 * 1000
PRODUCER_ID_EXPIRATION_MS_DEFAULT: Final = 86_400_000
RETURN_MS: Final = 10 * 60 * 1000
"""How long a producer is kept after a load if only the timestamps of its records indicate that it has expired."""
IDLE_MS: Final = 60_000
"""A producer that has not appended for this long is kept compressed."""
NO_COORDINATOR_EPOCH: Final = -1
EPOCH_MAX: Final = 2**15 - 1
_CLIENT: Final = Origin.CLIENT
_REPLICATION: Final = Origin.REPLICATION
_MARKER_EPOCH_GROWS_FROM: Final = 2
"""From this ``transaction.version`` on, a marker has a higher epoch than the batches of its transaction."""


class Duplicate(NamedTuple):
    """The offset and the maximum timestamp of a batch that is in the log already."""

    base_offset: int
    last_offset: int
    timestamp: int


class RetainedBatch(Struct, frozen=True, gc=False):
    """The fields that are kept of an appended batch."""

    first_sequence: int
    last_sequence: int
    last_offset: int
    offset_delta: int
    timestamp: int

    @classmethod
    def of(cls, header: BatchHeader, offset: int) -> "RetainedBatch":
        """Return the entry of a batch that was appended at base ``offset``."""
        delta, first = header.last_offset_delta, header.base_sequence
        last = NO_SEQUENCE if first == NO_SEQUENCE else (first + delta) & SEQUENCE_MAX
        if first == NO_SEQUENCE:
            first = _sequence_before(last, delta)
        return cls(first, last, offset + delta, delta, header.max_timestamp)


class CompletedTransaction(Struct, frozen=True, kw_only=True):
    """A transaction whose marker was appended. ``last_offset`` is the offset of the marker.

    For an aborted transaction, the transaction index also stores ``last_stable_offset``: the offset below which all
    transactions were decided at that time.
    """

    producer_id: int
    first_offset: int
    last_offset: int
    aborted: bool
    last_stable_offset: int


class ProducerSnapshotEntry(NamedTuple):
    """One producer in a ``.snapshot`` file, with the fields in the order of the file; -1 means none."""

    producer_id: int
    producer_epoch: int
    last_sequence: int
    last_offset: int
    offset_delta: int
    timestamp: int
    coordinator_epoch: int
    transaction_first_offset: int


class ProducerState:
    """The state of one producer. Only the table changes it; DescribeProducers reads it."""

    __slots__ = (
        "abridged",
        "active_ms",
        "batches",
        "coordinator_epoch",
        "known_until_ms",
        "last_timestamp",
        "producer_epoch",
        "producer_id",
        "transaction_first_offset",
    )

    def __init__(self, producer_id: int) -> None:
        self.producer_id = producer_id
        self.producer_epoch = NO_PRODUCER_EPOCH
        self.coordinator_epoch = NO_COORDINATOR_EPOCH
        self.last_timestamp = NO_TIMESTAMP
        self.transaction_first_offset: int | None = None
        self.batches: list[RetainedBatch] = []
        """The last ``BATCHES_RETAINED``. A deque would take 700 bytes more, for each producer and partition."""
        self.abridged = False
        """True after a load from a snapshot: the log may contain earlier batches that belong to the last five."""
        self.active_ms = NO_TIMESTAMP
        """Wall-clock time of the last append (the timestamps of records are arbitrary). Not stored in snapshots."""
        self.known_until_ms = NO_TIMESTAMP
        """Earliest time of expiry after a load, because a snapshot does not contain the time of the last append."""

    def to_row(self) -> Row:
        """Return the fields of a producer without an open transaction. Similar times compress best as differences."""
        base = self.last_timestamp
        batches = [(*astuple(batch)[:-1], batch.timestamp - base) for batch in self.batches]
        times = (base, self.active_ms - base, self.known_until_ms)
        return self.producer_epoch, self.coordinator_epoch, self.abridged, times, batches

    @classmethod
    def from_row(cls, producer_id: int, row: Row) -> "ProducerState":
        state = cls(producer_id)
        state.producer_epoch, state.coordinator_epoch, state.abridged, times, batches = row
        base, active_after_ms, state.known_until_ms = times
        state.last_timestamp = base
        state.active_ms = base + active_after_ms
        state.batches = [
            RetainedBatch(first, last, last_offset, delta, base + after_ms)
            for first, last, last_offset, delta, after_ms in batches
        ]
        return state

    @staticmethod
    def idle_since_ms(row: Row) -> int:
        """Return the later of a row's ``last_timestamp`` and ``active_ms``."""
        times: tuple[int, int, int] = row[3]
        base, active_after_ms, _ = times
        return base + max(0, active_after_ms)

    def snapshot_entry(self) -> bytes:
        """Return the encoded ``ProducerSnapshotEntry``."""
        return _SNAPSHOT_ENTRY.pack(
            self.producer_id,
            self.producer_epoch,
            self.last_sequence,
            self.last_offset,
            self.batches[-1].offset_delta if self.batches else 0,
            self.last_timestamp,
            self.coordinator_epoch,
            -1 if self.transaction_first_offset is None else self.transaction_first_offset,
        )

    @property
    def last_sequence(self) -> int:
        return self.batches[-1].last_sequence if self.batches else NO_SEQUENCE

    @property
    def last_offset(self) -> int:
        return self.batches[-1].last_offset if self.batches else -1

    def duplicate_of(self, header: BatchHeader) -> Duplicate | None:
        if header.producer_epoch != self.producer_epoch:
            return None
        first = header.base_sequence
        last = NO_SEQUENCE if first == NO_SEQUENCE else (first + header.last_offset_delta) & SEQUENCE_MAX
        for batch in self.batches:
            if batch.first_sequence == first and batch.last_sequence == last:
                return Duplicate(batch.last_offset - batch.offset_delta, batch.last_offset, batch.timestamp)
        return None


class _Refusal(Struct):
    producer_epoch: int
    last_sequence: int
    is_aborted: bool = False


class ProducerStateTable:
    """The states of all producers of one partition."""

    __slots__ = ("_completed", "_ongoing", "_producers", "_refusals", "expiration_ms", "recall")

    def __init__(self, *, expiration_ms: int = PRODUCER_ID_EXPIRATION_MS_DEFAULT) -> None:
        self.expiration_ms = expiration_ms
        self.recall: Callable[[int, int], Sequence[BatchHeader]] = _nothing_recalled
        """Reads from the log the data batches of a producer id that are close below an offset, in order."""
        self._producers: PackedDict[int, ProducerState] = PackedDict(
            ProducerState.to_row, ProducerState.from_row, ProducerState.idle_since_ms, ProducerState.snapshot_entry
        )
        self._ongoing: dict[int, int] = {}
        """Producer id by the first offset of each open transaction, in ascending order."""
        self._completed: dict[int, int] = {}
        """Offset of the marker by the first offset of each decided transaction, until the marker is replicated."""
        self._refusals: dict[int, _Refusal] = {}
        """By producer id, until its next batch. Only the leader that has refused a batch knows it."""

    def __len__(self) -> int:
        return len(self._producers)

    @property
    def producers(self) -> tuple[ProducerState, ...]:
        """Return all producers, for DescribeProducers, in no particular order."""
        return tuple(self._producers.values())

    def get(self, producer_id: int) -> ProducerState | None:
        return self._producers.get(producer_id)

    # Deciding

    def has_open_transaction(self, producer_id: int, producer_epoch: int) -> bool:
        """Return True if the producer has records here that belong to an open transaction."""
        state = self._producers.objects.get(producer_id)
        return (
            state is not None and state.transaction_first_offset is not None and state.producer_epoch == producer_epoch
        )

    def duplicate_of(self, header: BatchHeader) -> Duplicate | None:
        """Return the position of the batch if it was appended before."""
        state = self._producers.get(header.producer_id)
        if state is None:
            return None
        duplicate = state.duplicate_of(header)
        if duplicate is not None or not state.abridged or header.producer_epoch != state.producer_epoch:
            return duplicate
        if _follows(header.base_sequence, state.last_sequence) or len(state.batches) == BATCHES_RETAINED:
            return None
        self._complete(state)
        return state.duplicate_of(header)

    def _complete(self, state: ProducerState) -> None:
        """Read from the log the batches that the snapshot did not contain."""
        state.abridged = False
        oldest = state.batches[0]
        base_offset = oldest.last_offset - oldest.offset_delta
        earlier = [
            RetainedBatch.of(header, header.base_offset)
            for header in self.recall(state.producer_id, base_offset)
            if header.producer_epoch == state.producer_epoch
        ]
        state.batches = [*earlier, *state.batches][-BATCHES_RETAINED:]

    def check_epoch(self, producer_id: int, producer_epoch: int) -> None:
        """Raise ``KafkaError(INVALID_PRODUCER_EPOCH)`` for an epoch that is older than the producer's."""
        state = self._producers.get(producer_id)
        if state is not None and producer_epoch < state.producer_epoch:
            raise _stale_epoch(producer_id, producer_epoch, state, "smaller than")

    def check(self, header: BatchHeader, origin: Origin = Origin.CLIENT) -> Duplicate | None:
        """Return ``None`` if this data batch may be appended, or a ``Duplicate`` if it is in the log already.

        Raises ``KafkaError``: INVALID_PRODUCER_EPOCH, OUT_OF_ORDER_SEQUENCE_NUMBER, INVALID_TXN_STATE. Only call it for
        batches with a producer id.
        """
        state = self._producers.objects.get(header.producer_id) or self._producers.get(header.producer_id)
        if state is None or origin is _REPLICATION:
            return None
        is_next = header.producer_epoch == state.producer_epoch and _follows(header.base_sequence, state.last_sequence)
        if not is_next:
            if origin is _CLIENT and (duplicate := self.duplicate_of(header)) is not None:
                return duplicate
            if header.producer_epoch < state.producer_epoch:
                raise _stale_epoch(header.producer_id, header.producer_epoch, state, "smaller than")
            if origin is _CLIENT and not self.follows_refusal(header):
                _check_sequence(header, state)
        if state.transaction_first_offset is not None and not header.attributes & TRANSACTIONAL_FLAG:
            raise KafkaError(
                ErrorCode.INVALID_TXN_STATE, f"Expected transactional write from producer {header.producer_id}"
            )
        return None

    def follows_refusal(self, header: BatchHeader) -> bool:
        """Return True if a batch continues behind a refused one, whose transaction has been aborted."""
        refusal = self._refusals.get(header.producer_id)
        if refusal is None or not refusal.is_aborted or refusal.producer_epoch != header.producer_epoch:
            return False
        return _follows(header.base_sequence, refusal.last_sequence)

    def record_refusal(self, header: BatchHeader) -> None:
        """Record that a batch was refused for its content. Only that of a transaction has an effect."""
        if header.attributes & TRANSACTIONAL_FLAG:
            last_sequence = (header.base_sequence + header.last_offset_delta) & SEQUENCE_MAX
            self._refusals[header.producer_id] = _Refusal(header.producer_epoch, last_sequence)
            if len(self._refusals) > REFUSALS_MAX:
                del self._refusals[next(iter(self._refusals))]

    def record_postponement(self, header: BatchHeader) -> None:
        """Record that a batch will be retried. If it reuses refused sequence numbers, no batch may skip them."""
        refusal = self._refusals.get(header.producer_id)
        if refusal is not None and refusal.is_aborted and header.base_sequence <= refusal.last_sequence:
            del self._refusals[header.producer_id]

    def check_marker(
        self,
        header: BatchHeader,
        marker: EndTransaction,
        origin: Origin = Origin.COORDINATOR,
        *,
        transaction_version: int = 0,
    ) -> None:
        """Raise ``KafkaError`` unless this transaction marker may be appended.

        The errors are INVALID_PRODUCER_EPOCH and TRANSACTION_COORDINATOR_FENCED. From transaction version 2 on, a
        marker has a higher epoch than its transaction; a marker with the same epoch and no open transaction is a retry.
        """
        state = self._producers.get(header.producer_id)
        if state is None or origin is Origin.REPLICATION:
            return
        epoch = header.producer_epoch
        if transaction_version >= _MARKER_EPOCH_GROWS_FROM:
            retried = state.transaction_first_offset is None or epoch == EPOCH_MAX
            if epoch < state.producer_epoch or (epoch == state.producer_epoch and not retried):
                raise _stale_epoch(header.producer_id, header.producer_epoch, state, "not above")
        elif epoch < state.producer_epoch:
            raise _stale_epoch(header.producer_id, header.producer_epoch, state, "smaller than")
        if marker.coordinator_epoch < state.coordinator_epoch:
            raise KafkaError(
                ErrorCode.TRANSACTION_COORDINATOR_FENCED,
                f"Invalid coordinator epoch for producer {header.producer_id}: {marker.coordinator_epoch} (zombie), "
                f"{state.coordinator_epoch} (current)",
            )

    # Applying appended batches

    def record(
        self, header: BatchHeader, offset: int, now_ms: int, *, marker: EndTransaction | None = None
    ) -> CompletedTransaction | None:
        """Apply a batch that was appended at base ``offset``. ``marker`` is the content of a transaction's control
        batch.

        Batches without producer id, and control batches without a marker (emptied by compaction, or not a
        transaction's), change nothing.
        """
        producer_id = header.producer_id
        attributes = header.attributes
        if producer_id < 0 or (marker is None and attributes & CONTROL_FLAG):
            return None
        state = self._producers.objects.get(producer_id) or self._producers.get(producer_id)
        if state is None:
            state = self._producers[producer_id] = ProducerState(producer_id)
        if state.producer_epoch != header.producer_epoch:
            state.batches.clear()
            state.abridged = False
            state.producer_epoch = header.producer_epoch
        state.last_timestamp = header.max_timestamp
        state.active_ms = now_ms
        if marker is not None:
            return self._record_marker(state, marker, offset)
        if self._refusals:
            self._refusals.pop(producer_id, None)
        if len(state.batches) == BATCHES_RETAINED:
            del state.batches[0]
        state.batches.append(RetainedBatch.of(header, offset))
        if attributes & TRANSACTIONAL_FLAG and state.transaction_first_offset is None:
            state.transaction_first_offset = offset
            self._ongoing[offset] = producer_id
        return None

    def _record_marker(self, state: ProducerState, marker: EndTransaction, offset: int) -> CompletedTransaction | None:
        first_offset = state.transaction_first_offset
        state.coordinator_epoch = marker.coordinator_epoch
        state.transaction_first_offset = None
        if not marker.committed and state.producer_id in self._refusals:
            self._refusals[state.producer_id].is_aborted = True
        if first_offset is None:
            return None
        self._ongoing.pop(first_offset, None)
        self._completed[first_offset] = offset
        return CompletedTransaction(
            producer_id=state.producer_id,
            first_offset=first_offset,
            last_offset=offset,
            aborted=not marker.committed,
            last_stable_offset=next(iter(self._ongoing), offset + 1),
        )

    # Stability

    @property
    def first_undecided_offset(self) -> int | None:
        """Return the first offset of the oldest open transaction."""
        return next(iter(self._ongoing), None)

    @property
    def first_unstable_offset(self) -> int | None:
        """Return the first offset of the oldest transaction that is open or whose marker is not replicated yet.

        The last stable offset is this or the high watermark, whichever is smaller.
        """
        if not self._completed:
            return next(iter(self._ongoing), None)
        completed = min(self._completed)
        ongoing = next(iter(self._ongoing), completed)
        return min(completed, ongoing)

    def record_high_watermark(self, high_watermark: int) -> bool:
        """Mark transactions with a marker below ``high_watermark`` as stable; return True if there were any."""
        return bool(self._completed) and self._drop_completed(high_watermark)

    def late_transaction(self, now_ms: int, max_transaction_timeout_ms: int) -> bool:
        """Return True if the oldest open transaction has been idle for longer than a coordinator allows."""
        producer_id = next(iter(self._ongoing.values()), None)
        if producer_id is None:
            return False
        state = self._producers[producer_id]
        # Kafka goes by the record's timestamp alone, which takes a query that works off old events for a hanging one.
        last = max(state.last_timestamp, state.active_ms)
        return last > 0 and now_ms - last > max_transaction_timeout_ms + LATE_TRANSACTION_BUFFER_MS

    # Ageing, reloading

    def expire(self, now_ms: int) -> list[int]:
        """Remove producers that were idle for ``expiration_ms`` and have no open transaction; return their ids.

        The idle time starts at the later of the last record's timestamp (as in Kafka) and the last append, so an active
        producer that writes old data does not expire.
        """
        candidates = self._producers.scan(now_ms - self.expiration_ms)
        return [state.producer_id for state in candidates if self._remove_if_expired(state, now_ms)]

    def expire_in_steps(self, now_ms: int) -> Iterator[int]:
        """Do the same as ``expire``, and then ``pack_idle``, as work for ``run_step``."""
        for state in self._producers.scan(now_ms - self.expiration_ms):
            self._remove_if_expired(state, now_ms)
            yield 1
        yield from self.pack_idle(now_ms)

    def _remove_if_expired(self, state: ProducerState, now_ms: int) -> bool:
        is_expired = (
            state.transaction_first_offset is None
            and now_ms >= state.known_until_ms
            and now_ms - max(state.last_timestamp, state.active_ms) >= self.expiration_ms
        )
        if is_expired:
            del self._producers[state.producer_id]
        return is_expired

    def pack_idle(self, now_ms: int) -> Iterator[int]:
        """Compress idle producers, whose duplicates are still detected, as work for ``run_step``."""
        return self._producers.pack(
            lambda _, state: state.transaction_first_offset is None and now_ms - state.active_ms >= IDLE_MS
        )

    def snapshot(self) -> list[ProducerSnapshotEntry]:
        """Return the content of a ``.snapshot`` file, which has only the last batch of each producer."""
        return list(map(ProducerSnapshotEntry._make, _SNAPSHOT_ENTRY.iter_unpack(self._producers.exported())))

    def encoded_snapshot(self) -> bytes:
        """Return the bytes of a ``.snapshot`` file, without making an object for each producer."""
        return _with_header(self._producers.exported())

    def load(self, entries: Iterable[ProducerSnapshotEntry], now_ms: int, written_ms: int = NO_TIMESTAMP) -> None:
        """Load a snapshot that was written at ``written_ms``, without the producers that have expired at ``now_ms``.

        Old timestamps in its records are no proof that a producer has expired. The snapshot does not contain the time
        of the last append, but it was written after that append. If the snapshot is younger than the expiration time,
        such a producer is kept for ``RETURN_MS`` more.
        """
        self.clear()
        recent = now_ms - written_ms < self.expiration_ms
        for entry in entries:
            open_transaction = entry.transaction_first_offset >= 0
            if not open_transaction and not recent and now_ms - entry.timestamp >= self.expiration_ms:
                continue
            state = self._producers[entry.producer_id] = ProducerState(entry.producer_id)
            state.producer_epoch = entry.producer_epoch
            state.coordinator_epoch = entry.coordinator_epoch
            state.last_timestamp = entry.timestamp
            state.known_until_ms = now_ms + RETURN_MS if recent else NO_TIMESTAMP
            if entry.last_offset >= 0:
                first = _sequence_before(entry.last_sequence, entry.offset_delta)
                state.batches.append(RetainedBatch(first, *entry[2:6]))
                state.abridged = True
            if open_transaction:
                state.transaction_first_offset = entry.transaction_first_offset
                self._ongoing[entry.transaction_first_offset] = entry.producer_id
        self._ongoing = dict(sorted(self._ongoing.items()))

    def truncate_start(self, log_start_offset: int) -> None:
        """Remove decided transactions below the new start of the log from the unstable ones. Producers stay known."""
        self._drop_completed(log_start_offset)

    def clear(self) -> None:
        """Remove everything, before a snapshot is loaded and the log after it is applied again, or for an empty log."""
        self._producers.clear()
        self._refusals.clear()
        self._ongoing.clear()
        self._completed.clear()

    def _drop_completed(self, offset: int) -> bool:
        stable = [first for first, last in self._completed.items() if last < offset]
        for first in stable:
            del self._completed[first]
        return bool(stable)


def _check_sequence(header: BatchHeader, state: ProducerState) -> None:
    first = header.base_sequence
    if header.producer_epoch != state.producer_epoch:
        if first != 0 and state.producer_epoch != NO_PRODUCER_EPOCH:
            raise KafkaError(
                ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER,
                f"Invalid sequence number for new epoch of producer {header.producer_id}: {header.producer_epoch} "
                f"(request epoch), {first} (seq. number), {state.producer_epoch} (current producer epoch)",
            )
        return
    last = state.last_sequence
    if not _follows(first, last):
        raise KafkaError(
            ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER,
            f"Out of order sequence number for producer {header.producer_id}: {first} (incoming seq. number), {last} "
            "(current end sequence number)",
        )


def _follows(first: int, last: int) -> bool:
    return first == last + 1 or (first == 0 and last == SEQUENCE_MAX)


def _nothing_recalled(_producer_id: int, _below: int) -> Sequence[BatchHeader]:
    return ()


def _stale_epoch(producer_id: int, producer_epoch: int, state: ProducerState, relation: str) -> KafkaError:
    return KafkaError(
        ErrorCode.INVALID_PRODUCER_EPOCH,
        f"Epoch of producer {producer_id} is {producer_epoch}, which is {relation} the last seen epoch "
        f"{state.producer_epoch}",
    )


def _sequence_before(sequence: int, decrement: int) -> int:
    """Subtract from a sequence number, with wrap-around: 2^31-1 comes before 0."""
    return sequence - decrement if sequence >= decrement else SEQUENCE_MAX - (decrement - sequence) + 1


# The .snapshot file: version i16, crc u32 (CRC-32C of what follows), count i32, entries of 46 bytes.

SNAPSHOT_VERSION: Final = 1
_SNAPSHOT_HEADER: Final = struct.Struct(">hIi")
_SNAPSHOT_CRC_END: Final = 6
_SNAPSHOT_COUNT: Final = struct.Struct(">i")
_SNAPSHOT_ENTRY: Final = struct.Struct(">qhiqiqiq")


class CorruptSnapshot(ValueError):
    """The producer snapshot is damaged. The caller reads the log again, from an older snapshot."""


def encode_snapshot(entries: Iterable[ProducerSnapshotEntry]) -> bytes:
    """Return the bytes of a ``.snapshot`` file."""
    return _with_header(b"".join(_SNAPSHOT_ENTRY.pack(*entry) for entry in entries))


def _with_header(entries: bytes) -> bytes:
    count = len(entries) // _SNAPSHOT_ENTRY.size
    return _SNAPSHOT_HEADER.pack(SNAPSHOT_VERSION, crc32c(_SNAPSHOT_COUNT.pack(count) + entries), count) + entries


def decode_snapshot(data: bytes | bytearray | memoryview) -> list[ProducerSnapshotEntry]:
    """Return the entries of a ``.snapshot`` file. Raises ``CorruptSnapshot``."""
    if len(data) < _SNAPSHOT_HEADER.size:
        raise CorruptSnapshot(f"{len(data)} bytes are too few for a producer snapshot")
    version, crc, count = _SNAPSHOT_HEADER.unpack_from(data)
    if version != SNAPSHOT_VERSION:
        raise CorruptSnapshot(f"unknown producer snapshot version {version}")
    view = memoryview(data)
    computed = crc32c(view[_SNAPSHOT_CRC_END:])
    if crc != computed:
        raise CorruptSnapshot(f"producer snapshot is corrupt (stored crc {crc}, computed crc {computed})")
    entries = view[_SNAPSHOT_HEADER.size :]
    if count < 0 or count * _SNAPSHOT_ENTRY.size != len(entries):
        raise CorruptSnapshot(f"producer snapshot announces {count} entries in {len(entries)} bytes")
    return [ProducerSnapshotEntry(*fields) for fields in _SNAPSHOT_ENTRY.iter_unpack(entries)]
