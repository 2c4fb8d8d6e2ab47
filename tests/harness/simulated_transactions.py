"""A model of a cluster with transactional producers, whose logs have real batches, and of a backup beside it.

Producers write to `in`. Processors read it and write to `out`, with their offsets in the same transaction. Each
partition has a leader with a clock of its own. Markers can be late or repeated, and reading the offsets of a restore
point takes time. A record's value names its transaction, and an output also the input that it was made from.
"""

from __future__ import annotations

import heapq
import itertools
from collections.abc import Iterator
from random import Random

from msgspec import Struct, json

from ottla.backup.layout import PartitionState, Point, TopicState
from ottla.groups import records as group_records
from ottla.model import TopicPartition
from ottla.model.internal_topics import CONSUMER_OFFSETS, TRANSACTION_STATE
from ottla.records.builder import BatchBuilder
from ottla.records.control import EndTransaction, end_transaction_batch
from ottla.transactions import records as transaction_records
from ottla.transactions.transaction import Transaction, new_transaction

START_MS = 1_700_000_000_000
INPUTS = [TopicPartition("in", index) for index in range(3)]
OUTPUTS = [TopicPartition("out", index) for index in range(2)]
OFFSETS = [TopicPartition(CONSUMER_OFFSETS, index) for index in range(2)]
DECISIONS = [TopicPartition(TRANSACTION_STATE, index) for index in range(2)]

Process = Iterator[float]
"""Yields the milliseconds that it waits."""


class Value(Struct, frozen=True):
    transaction: int
    source: tuple[int, int] | None = None
    """The partition and offset of the input."""


class Outcome(Struct):
    """What a transaction has written. `decided_ms` is the true time of its commit."""

    records: int = 0
    decided_ms: float | None = None


class Conditions(Struct, frozen=True, kw_only=True):
    skew_ms: float = 0
    pause_ms: float = 10
    """The longest pause between two transactions of a producer."""
    outage_ms: float = 200
    """The longest delay of a marker."""
    raise_epochs: bool | None = None
    """None: some producers do."""
    unused_partitions: bool = False
    """True if producers add all of their partitions to each transaction, also those that they do not write to."""
    partitions_per_producer: int = len(INPUTS)


class Cluster:
    def __init__(self, rng: Random, conditions: Conditions) -> None:
        self.now_ms: float = START_MS
        self.logs: dict[TopicPartition, list[bytes]] = {p: [] for p in (*INPUTS, *OUTPUTS, *OFFSETS, *DECISIONS)}
        """Each batch has one record, so that its index is its offset."""
        self.outcomes: list[Outcome] = []
        self.points: list[Point] = []
        self._rng = rng
        self._conditions = conditions
        self._skews = {partition: rng.uniform(0, conditions.skew_ms) for partition in self.logs}
        self._inputs: dict[TopicPartition, dict[int, int]] = {partition: {} for partition in INPUTS}
        """The transaction of each input record, by its offset."""
        self._marked: set[tuple[TopicPartition, int]] = set()
        self._prepared: set[int] = set()
        self._queue: list[tuple[float, int, Process]] = []
        self._order = itertools.count()
        for producer_id in range(2):
            self._start(self._producer(producer_id))
        for partition in INPUTS:
            self._start(self._processor(partition))

    def run(self, points: int, interval_ms: float) -> None:
        self._start(self._backup(interval_ms))
        while len(self.points) < points:
            self.now_ms, _, process = heapq.heappop(self._queue)
            wait_ms = next(process, None)
            if wait_ms is not None:
                heapq.heappush(self._queue, (self.now_ms + wait_ms, next(self._order), process))

    def _start(self, process: Process) -> None:
        heapq.heappush(self._queue, (self.now_ms, next(self._order), process))

    def _producer(self, producer_id: int) -> Process:
        session = self._session(producer_id)
        own = INPUTS[: self._conditions.partitions_per_producer]
        while True:
            number = self._begin()
            partitions = self._rng.sample(own, self._rng.randint(1, len(own)))
            yield from self._add_partitions(session, own if self._conditions.unused_partitions else partitions)
            for partition in [*partitions, *self._rng.choices(partitions, k=self._rng.randint(0, 2))]:
                self._inputs[partition][len(self.logs[partition])] = number
                yield from self._write(session, partition, Value(number))
            yield from self._end(session, number, commit=self._rng.random() < 0.85)

    def _processor(self, source: TopicPartition) -> Process:
        session = self._session(10 + source.partition)
        offsets_partition = OFFSETS[source.partition % len(OFFSETS)]
        position = 0
        while True:
            yield self._latency() + self._conditions.pause_ms / 20
            offsets, next_offset = self._read_committed(source, position)
            if not offsets:
                continue
            number = self._begin()
            targets = self._rng.choices(OUTPUTS, k=len(offsets))
            yield from self._add_partitions(session, [*targets, offsets_partition])
            for offset, target in zip(offsets, targets, strict=True):
                yield from self._write(session, target, Value(number, (source.partition, offset)))
            committed = group_records.CommittedOffset(next_offset, -1, "", int(self.now_ms))
            record = group_records.OffsetRecord(group_records.OffsetKey("processor", *source), committed)
            self._append(offsets_partition, *group_records.encode_record(record), session.state)
            commit = self._rng.random() < 0.9
            yield from self._end(session, number, commit=commit)
            if commit:
                position = next_offset

    def _read_committed(self, source: TopicPartition, position: int) -> tuple[list[int], int]:
        offsets = []
        while position < len(self.logs[source]) and len(offsets) < 5:
            number = self._inputs[source].get(position)
            if number is not None and (source, number) not in self._marked:
                break
            if number is not None and self.outcomes[number].decided_ms is not None:
                offsets.append(position)
            position += 1
        return offsets, position

    def _session(self, producer_id: int) -> _Session:
        raises = self._conditions.raise_epochs
        if raises is None:
            raises = self._rng.random() < 0.4
        state = new_transaction(f"producer-{producer_id}", producer_id, 0).bump_epoch(0, 60_000, last_epoch=-1)
        return _Session(state, version=2 if raises else 0)

    def _begin(self) -> int:
        self.outcomes.append(Outcome())
        return len(self.outcomes) - 1

    def _add_partitions(self, session: _Session, partitions: list[TopicPartition]) -> Process:
        yield self._latency()
        self._store(session, session.state.add(partitions, 0, session.version))
        yield self._latency()

    def _write(self, session: _Session, partition: TopicPartition, value: Value) -> Process:
        self._append(partition, None, json.encode(value), session.state)
        self.outcomes[value.transaction].records += 1
        yield self._latency()

    def _end(self, session: _Session, number: int, *, commit: bool) -> Process:
        yield self._latency()
        self._store(session, session.state.prepare(0, commit=commit, client_version=session.version))
        self._prepared.add(number)
        if commit:
            self.outcomes[number].decided_ms = self.now_ms
        partitions = self._rng.sample(session.state.partitions, len(session.state.partitions))
        if self._rng.random() < 0.03:
            partitions += partitions  # A new coordinator writes the markers again.
        for partition in partitions:
            is_delayed = self._rng.random() < 0.01
            yield self._rng.uniform(0, self._conditions.outage_ms) if is_delayed else self._latency()
            marker = end_transaction_batch(
                EndTransaction(committed=commit, coordinator_epoch=0),
                producer_id=session.state.producer_id,
                producer_epoch=session.state.producer_epoch,
                timestamp=self._clock(partition),
                base_offset=len(self.logs[partition]),
            )
            self.logs[partition].append(marker)
            self._marked.add((partition, number))
        yield self._latency()
        self._store(session, session.state.complete(0))
        self._prepared.remove(number)
        if self._rng.random() < 0.02:
            self._store(session, session.state.bump_epoch(0, 60_000, last_epoch=-1))
        yield self._rng.uniform(0, self._conditions.pause_ms)

    def _store(self, session: _Session, state: Transaction) -> None:
        session.state = state
        record = transaction_records.TransactionRecord(state.transactional_id, state)
        self._append(DECISIONS[state.producer_id % len(DECISIONS)], *transaction_records.encode_record(record, 2), None)

    def _append(
        self, partition: TopicPartition, key: bytes | None, value: bytes | None, by: Transaction | None
    ) -> None:
        builder = BatchBuilder(
            base_offset=len(self.logs[partition]),
            producer_id=by.producer_id if by else -1,
            producer_epoch=by.producer_epoch if by else -1,
            transactional=by is not None,
        )
        builder.append(self._clock(partition), key, value)
        self.logs[partition].append(builder.build())

    def _backup(self, interval_ms: float) -> Process:
        while True:
            yield self._rng.uniform(interval_ms / 2, interval_ms)
            moment_ms = int(self.now_ms)
            cuts: dict[TopicPartition, int] = {}
            ends: dict[TopicPartition, int] = {}
            yield from self._wait_for_markers()
            yield from self._read_offsets(OFFSETS, cuts)
            yield from self._read_offsets([*INPUTS, *OUTPUTS], cuts)
            cut_ms = int(self.now_ms) + 1
            yield from self._wait_for_markers()
            yield from self._read_offsets(DECISIONS, cuts)
            yield from self._read_offsets([*INPUTS, *OUTPUTS, *OFFSETS], ends)
            yield from self._read_offsets(DECISIONS, ends)
            self.points.append(Point(moment_ms=moment_ms, cut_ms=cut_ms, topics=self._topics(cuts, ends)))

    def _wait_for_markers(self) -> Process:
        waiting = set(self._prepared)
        while waiting & self._prepared:
            yield self._conditions.outage_ms / 200

    def _read_offsets(self, partitions: list[TopicPartition], offsets: dict[TopicPartition, int]) -> Process:
        for partition in self._rng.sample(partitions, len(partitions)):
            yield self._rng.choice((0, 0.5, 3, 60))
            offsets[partition] = len(self.logs[partition])

    def _topics(self, cuts: dict[TopicPartition, int], ends: dict[TopicPartition, int]) -> tuple[TopicState, ...]:
        log_ids = {partition: log_id for log_id, partition in enumerate(self.logs)}
        return tuple(
            TopicState(
                name=partitions[0].topic,
                topic_id=partitions[0].topic,
                replication_factor=1,
                configs={},
                inherited_configs={},
                partitions=tuple(
                    PartitionState(log_id=log_ids[p], start_offset=0, cut_offset=cuts[p], end_offset=ends[p])
                    for p in partitions
                ),
            )
            for partitions in (INPUTS, OUTPUTS, OFFSETS, DECISIONS)
        )

    def _clock(self, partition: TopicPartition) -> int:
        return int(self.now_ms + self._skews[partition])

    def _latency(self) -> float:
        return self._rng.uniform(0.3, 1.5)


class _Session(Struct):
    state: Transaction
    version: int
