"""The acquisition locks that a member holds at one broker, and the acknowledgements that it owes. No I/O.

Invariants:
- Every acknowledgement of the program is reported exactly once, as confirmed or as failed.
- An acknowledgement is sent only for the delivery that it was given for, never for a later one of the same offset.
- A broker applies all acknowledgements of a request for one partition, or none. So those that may be refused, which are
  renewals and those of expired locks, do not share a request with the others.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from enum import IntEnum
from typing import NamedTuple

from msgspec import Struct

from ottla.model import TopicPartition, Uuid
from ottla.wire.errors import ErrorCode, KafkaError


class AckType(IntEnum):
    """The acknowledge types of the protocol."""

    GAP = 0
    ACCEPT = 1
    RELEASE = 2
    REJECT = 3
    RENEW = 4


class TopicIdPartition(NamedTuple):
    """A partition of one incarnation of a topic."""

    topic_id: Uuid
    topic: str
    partition: int

    @property
    def by_name(self) -> TopicPartition:
        return TopicPartition(self.topic, self.partition)

    def __str__(self) -> str:
        return f"{self.topic}-{self.partition}"


class AckRange(NamedTuple):
    """Adjacent offsets with the same acknowledgement."""

    first_offset: int
    last_offset: int
    type: AckType


class Lock(Struct, eq=False):
    """The acquisition lock of one delivery."""

    node_id: int
    partition: TopicIdPartition
    offset: int
    locked_at: float
    """When it was acquired or last renewed, in seconds."""
    auto_renew: bool = True
    lost: KafkaError | None = None
    """The reason, if the member is known not to hold it any more."""


class Ack(Struct, eq=False):
    """One acknowledgement, and its outcome once it is ``done``."""

    lock: Lock
    type: AckType
    automatic: bool = False
    """True for a renewal that the program has not asked for."""
    done: bool = False
    error: KafkaError | None = None


AckRanges = dict[TopicIdPartition, list[AckRange]]


class Ledger:
    """The locks of one share session. At most one request is in flight: each ``take_*`` is followed by ``answered`` for
    all of its partitions, or by ``lose_all``.
    """

    def __init__(self, node_id: int, report: Callable[[Sequence[Ack]], None]) -> None:
        """``report`` gets acknowledgements of one partition that have ended with the same outcome."""
        self._node_id = node_id
        self._report = report
        self.lock_seconds = 30.0
        """The duration of a lock, as the broker has last stated it."""
        self._locks: dict[tuple[TopicIdPartition, int], Lock] = {}
        self._final: dict[Lock, Ack] = {}
        """Unsent acknowledgements that end a delivery."""
        self._renewals: dict[Lock, Ack] = {}
        self._without_record: AckRanges = {}
        self._in_flight: dict[TopicIdPartition, list[Ack]] = {}

    @property
    def holds_locks(self) -> bool:
        return bool(self._locks or self._without_record)

    @property
    def has_unsent(self) -> bool:
        return bool(self._final or self._renewals or self._without_record)

    def unanswered(self) -> list[Ack]:
        """Return the program's acknowledgements that have no outcome yet."""
        in_flight = [ack for acks in self._in_flight.values() for ack in acks]
        return [ack for ack in (*in_flight, *self._renewals.values(), *self._final.values()) if not ack.automatic]

    def acquire(self, partition: TopicIdPartition, offset: int, now: float) -> Lock:
        """Record a delivery. It replaces an earlier one of the same offset."""
        earlier = self._locks.get((partition, offset))
        if earlier is not None:
            reason = KafkaError(ErrorCode.INVALID_RECORD_STATE, "the lock expired, and the record was delivered again")
            self._lose([earlier], reason)
        lock = self._locks[partition, offset] = Lock(self._node_id, partition, offset, now)
        return lock

    def skip(self, partition: TopicIdPartition, ranges: Sequence[AckRange]) -> None:
        """Queue the acknowledgements of acquired offsets that have no record for the program."""
        if ranges:
            self._without_record.setdefault(partition, []).extend(ranges)

    def acknowledge(self, lock: Lock, type_: AckType) -> None:
        """Queue an acknowledgement. Only a renewal may be followed by another one."""
        ack = Ack(lock, type_)
        if lock.lost is not None:
            self._finish([ack], lock.lost)
        elif type_ is AckType.RENEW:
            self._renewals.setdefault(lock, ack).automatic = False
        else:
            self._final[lock] = ack

    def renew_older_than(self, seconds: float, now: float) -> None:
        """Queue renewals of the locks with ``auto_renew`` that have this age and have not expired."""
        for lock in self._locks.values():
            if lock.auto_renew and seconds <= now - lock.locked_at < self.lock_seconds and lock not in self._final:
                self._renewals.setdefault(lock, Ack(lock, AckType.RENEW, automatic=True))

    def take_renewals(self, now: float) -> AckRanges:
        """Return the renewals for the next request."""
        acks = list(self._renewals.values())
        return self._take(self._renewals, self._unexpired(acks, now) or acks, {})

    def take_final(self, now: float) -> AckRanges:
        """Return the other acknowledgements for the next request."""
        acks = [ack for lock, ack in self._final.items() if lock not in self._renewals]
        unexpired = self._unexpired(acks, now)
        if len(unexpired) < len(acks):
            # These go first, because a steady flow of the others would hold them back for ever.
            later = set(unexpired)
            return self._take(self._final, [ack for ack in acks if ack not in later], {})
        without_record, self._without_record = self._without_record, {}
        return self._take(self._final, acks, without_record)

    def answered(self, partition: TopicIdPartition, error: KafkaError | None, sent_at: float) -> None:
        """Record the broker's answer to the acknowledgements in flight for a partition."""
        acks = self._in_flight.pop(partition, [])
        for ack in acks:
            if ack.type is not AckType.RENEW:
                del self._locks[partition, ack.lock.offset]
            elif error is None:
                ack.lock.locked_at = sent_at
            elif not error.retriable:
                ack.lock.auto_renew = False
        self._finish(acks, error)

    def lose_all(self, reason: KafkaError) -> None:
        """Record the end of the session, with which the broker releases all locks."""
        while self._in_flight:
            _, acks = self._in_flight.popitem()
            self._finish(acks, reason)
        self._lose(self._locks.values(), reason)
        self._locks.clear()
        self._without_record.clear()

    def _unexpired(self, acks: list[Ack], now: float) -> list[Ack]:
        oldest = now - self.lock_seconds
        return [ack for ack in acks if ack.lock.locked_at > oldest]

    def _take(self, queue: dict[Lock, Ack], acks: list[Ack], without_record: AckRanges) -> AckRanges:
        assert not self._in_flight, "one request at a time"
        for ack in acks:
            del queue[ack.lock]
        self._in_flight = _by_partition(acks)
        return {
            partition: _merged(self._in_flight.get(partition, ()), without_record.get(partition, ()))
            for partition in (*self._in_flight, *without_record)
        }

    def _lose(self, locks: Iterable[Lock], reason: KafkaError) -> None:
        unsent: list[Ack] = []
        for lock in locks:
            lock.lost = reason
            unsent += [queue.pop(lock) for queue in (self._renewals, self._final) if lock in queue]
        for acks in _by_partition(unsent).values():
            self._finish(acks, reason)

    def _finish(self, acks: Sequence[Ack], error: KafkaError | None) -> None:
        for ack in acks:
            ack.done = True
            ack.error = error
        if acks:
            self._report(acks)


def _by_partition(acks: Iterable[Ack]) -> dict[TopicIdPartition, list[Ack]]:
    grouped = defaultdict(list)
    for ack in acks:
        grouped[ack.lock.partition].append(ack)
    return grouped


def _merged(acks: Iterable[Ack], ranges: Iterable[AckRange]) -> list[AckRange]:
    """Return the fewest ranges, in ascending order as brokers demand. There must be at least one offset."""
    pieces = sorted([*ranges, *((ack.lock.offset, ack.lock.offset, ack.type) for ack in acks)])
    merged = []
    start, end, current = pieces[0]
    for first, last, type_ in pieces[1:]:
        if first != end + 1 or type_ is not current:
            merged.append(AckRange(start, end, current))
            start = first
            current = type_
        end = last
    return [*merged, AckRange(start, end, current)]
