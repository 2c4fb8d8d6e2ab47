"""Run a replicated machine on a partition's log: decide, append, apply, and answer when the records are acknowledged.

One command is one synchronous step. The machine decides, and its records are appended and applied. The next command
sees them, acknowledged or not. Only answers wait: one with records until these are acknowledged, one without until the
last record written before it is. So no client is told of a state that may still be lost. Records that could not be
appended are never applied.

Commands that do not depend on each other's records may be written together (``gathers``). Any other command first
writes those that have gathered.

The machine uses a steady clock, so that a jump of the wall clock changes no timeout. The log has wall-clock times;
``record_times`` converts them.

States: loading (the log is read in threads and replayed in chunks), active, closed. A lost acknowledgement closes the
driver, because its state then has records that may not be stored. So does a lost leadership.

A new leader replays its whole log, with the records that the previous leader has not committed. Answers wait until the
high watermark has passed these, too.
"""

import asyncio
from collections.abc import Callable, Iterable, Sequence
from enum import Enum
from itertools import chain
from typing import Any, NamedTuple, Protocol

from ottla.broker.coordinators.command_batch import ADAPTIVE_LINGER, CommandBatch
from ottla.broker.coordinators.pending_responses import Answers, PendingResponses
from ottla.broker.coordinators.record_times import move_record, move_times
from ottla.broker.replicas.isolation import Isolation
from ottla.model import Decision, Reply, TopicPartition
from ottla.net.deferred import Deferred
from ottla.records.batch import NO_PRODUCER_EPOCH, NO_PRODUCER_ID, NO_SEQUENCE, BatchHeader, Codec, iter_headers
from ottla.records.builder import BatchBuilder, record_size_max
from ottla.records.control import EndTransaction, read_end_transaction
from ottla.records.origin import Origin
from ottla.records.reader import read_body, records_of
from ottla.replication.durability import ACKS_ALL
from ottla.runtime.clock import Clock, SteadyClock
from ottla.runtime.logging import get_logger
from ottla.storage.segments.file_region import FileRegion
from ottla.transactions.verification import Guard
from ottla.wire import DecodeError
from ottla.wire.errors import ErrorCode, KafkaError

log = get_logger(__name__)

LOAD_SLICE_SECONDS = 0.01
"""A replay runs this long before other callbacks of the event loop get a turn."""
TIMER_SECONDS_MAX = 3600.0


class DrivenMachine[RecordT](Protocol):
    """The methods of a machine that its driver calls, besides the commands."""

    def apply(self, record: RecordT, offset: int, /) -> None: ...

    def on_loaded(self, now_ms: int, /) -> Decision[RecordT, object]: ...

    def next_deadline(self) -> int | None: ...

    def on_deadline(self, now_ms: int, /) -> Decision[RecordT, object]: ...

    def on_append_failed(self, records: Iterable[RecordT], now_ms: int, /) -> Decision[RecordT, object]: ...


class BatchProducer(NamedTuple):
    """The producer to whose transaction the records of a command belong. ``guard`` proves that the partition takes part
    in it."""

    producer_id: int = NO_PRODUCER_ID
    producer_epoch: int = NO_PRODUCER_EPOCH
    guard: Guard | None = None

    def new_batch(self, codec: Codec) -> BatchBuilder:
        """Return an empty batch. A transactional one must have a sequence number. Coordinators do not count, so it is
        0."""
        transactional = self.producer_id != NO_PRODUCER_ID
        return BatchBuilder(
            codec=codec,
            producer_id=self.producer_id,
            producer_epoch=self.producer_epoch,
            base_sequence=0 if transactional else NO_SEQUENCE,
            transactional=transactional,
        )


NO_PRODUCER = BatchProducer()


class ProducerMarker(NamedTuple):
    """The end of a producer's transaction. ``transaction_version`` is that of the coordinator that writes it."""

    producer_id: int
    producer_epoch: int
    end: EndTransaction
    transaction_version: int


MarkerErrors = dict[TopicPartition, ErrorCode]
"""The result of writing a marker, for each partition."""


class MachineCodec[RecordT](Protocol):
    """Converts a machine's records to keys and values and back. ``decode`` returns None for unknown records."""

    def encode(self, record: RecordT, /) -> tuple[bytes, bytes | None]: ...

    def decode(self, key: bytes, value: bytes | None, producer_id: int, /) -> RecordT | None: ...

    def decode_marker(self, producer_id: int, committed: bool, /) -> RecordT | None: ...


class DrivenLogConfig(Protocol):
    @property
    def max_message_bytes(self) -> int: ...


class DrivenLog(Protocol):
    """The part of a partition's log that a driver uses."""

    @property
    def config(self) -> DrivenLogConfig: ...

    @property
    def log_start_offset(self) -> int: ...

    @property
    def log_end_offset(self) -> int: ...


class DrivenPartition(Protocol):
    """The part of a partition that a driver uses."""

    @property
    def topic_partition(self) -> TopicPartition: ...

    @property
    def log(self) -> DrivenLog: ...

    def append(
        self, records: bytes, /, *, origin: Origin, required_acks: int, now_ms: int, guard: Guard | None = None
    ) -> "Appended": ...

    def append_marker(self, marker: ProducerMarker, /, now_ms: int) -> "Appended": ...

    def on_acknowledged(self, last_offset: int, resolve: Callable[[KafkaError | None], None], /) -> bool: ...

    def read(
        self, offset: int, max_bytes: int, /, *, isolation: Isolation, at_least_one: bool
    ) -> FileRegion | None: ...


class Appended(Protocol):
    @property
    def base_offset(self) -> int: ...

    @property
    def last_offset(self) -> int: ...


class DriverState(Enum):
    LOADING = "loading"
    ACTIVE = "active"
    CLOSED = "closed"


type Command[MachineT: DrivenMachine[Any], RecordT] = Callable[[MachineT, int, int], Decision[RecordT, object]]
"""Arguments: machine, steady clock in milliseconds, token for a later answer."""


class MachineDriver[MachineT: DrivenMachine[Any], RecordT]:
    """One machine on one partition, while this broker is the leader."""

    def __init__(
        self,
        *,
        machine: MachineT,
        codec: MachineCodec[RecordT],
        partition: DrivenPartition,
        clock: Clock,
        load_bytes: int,
        compression: Codec,
        fail: Callable[[BaseException], None],
        on_committed: Callable[[Sequence[RecordT]], None] | None = None,
        linger_ms: int = ADAPTIVE_LINGER,
        commit_seconds_max: float | None = None,
    ) -> None:
        """``on_committed`` is called with records when they are acknowledged, in the order in which they were written.
        It starts the effects outside the machine. ``linger_ms``: see ``CommandBatch``. After ``commit_seconds_max``
        without an acknowledgement an answer fails with REQUEST_TIMED_OUT."""
        self.state = DriverState.LOADING
        self.partition = partition
        self._machine = machine
        self._codec = codec
        self._clock = clock
        self._steady = SteadyClock(clock)
        self._load_bytes = load_bytes
        self._compression = compression
        self._fail = fail
        self._on_committed = on_committed
        self._last_offset = -1
        self._next_token = 0
        self._parked: dict[int, Deferred[object]] = {}
        self._held = PendingResponses(commit_seconds_max)
        self._gathered: CommandBatch[RecordT] = CommandBatch(linger_ms, self._write_gathered)
        self._timer: asyncio.TimerHandle | None = None
        self._timer_at_ms = 0

    # -- commands ----------------------------------------------------------------------------------------------------

    def submit(
        self, command: "Command[MachineT, RecordT]", producer: BatchProducer = NO_PRODUCER
    ) -> "asyncio.Future[object]":
        """Do the same as ``begin``, for a coroutine."""
        return self.begin(command, producer).future()

    def begin(
        self, command: "Command[MachineT, RecordT]", producer: BatchProducer = NO_PRODUCER, *, gathers: bool = False
    ) -> Deferred[object]:
        """Decide and write now, as ``producer``. The answer resolves when the records are acknowledged.

        A command that ``gathers`` is decided now and written later together with others of its kind, in their order. It
        must not depend on their records, and has no producer.

        Raises ``KafkaError`` if the machine refuses the command or is not active (COORDINATOR_LOAD_IN_PROGRESS,
        NOT_COORDINATOR). After a failed append the answer fails with the error of the log.
        """
        assert not gathers or producer is NO_PRODUCER, "a batch has one producer"
        if not gathers:
            self._gathered.flush()
        self._require_active()
        now_ms = self._steady.now_ms()
        self._next_token += 1
        token = self._next_token
        decision = command(self._machine, now_ms, token)
        answer: Deferred[object] = Deferred()
        self._parked[token] = answer
        if gathers:
            self._gathered.add(token, decision, writing=bool(self._held))
        else:
            self._carry_out(decision, token, now_ms, producer)
            self._arm()
        return answer

    def end_transaction(self, marker: ProducerMarker) -> int:
        """Write a marker and apply it to the machine. Return its offset. Raises ``KafkaError`` as ``submit`` does."""
        self._gathered.flush()
        self._require_active()
        appended = self.partition.append_marker(marker, self._clock.now_ms())
        self._last_offset = appended.last_offset
        record = self._codec.decode_marker(marker.producer_id, marker.end.committed)
        if record is not None:
            self._machine.apply(record, appended.last_offset)
        return appended.last_offset

    def reconfigure(self, change: Callable[[MachineT], None]) -> None:
        """Change settings of the machine that are not in the log, such as limits and times."""
        change(self._machine)

    def on_wall_clock(self, value: object) -> object:
        """Return an answer of the machine with its times converted to the wall clock."""
        return move_times(value, self._steady.jumped_ms())

    def run_deadlines(self) -> None:
        """Run the timeouts that are due and set the timer for the next one."""
        self._gathered.flush()
        now_ms = self._steady.now_ms()
        while self.state is DriverState.ACTIVE:
            deadline = self._machine.next_deadline()
            if deadline is None or deadline > now_ms:
                break
            self._carry_out(self._machine.on_deadline(now_ms), None, now_ms)
        self._arm()

    # -- life --------------------------------------------------------------------------------------------------------

    async def load(self) -> None:
        """Replay the log, then become active. Raises ``KafkaError`` or ``OSError`` if it cannot be read."""
        offset = self.partition.log.log_start_offset
        while self.state is DriverState.LOADING and offset < self.partition.log.log_end_offset:
            region = self.partition.read(offset, self._load_bytes, isolation=Isolation.LOG_END, at_least_one=True)
            if region is None:
                break
            data = await asyncio.get_running_loop().run_in_executor(None, read_region, region)
            if self.state is DriverState.LOADING:
                # Otherwise the log may have been truncated while it was read.
                offset = await self._replay(data, offset)
        if self.state is DriverState.LOADING:
            self._start()

    def start_if_empty(self) -> bool:
        """Become active at once if the log is empty. Otherwise return False; ``load`` is needed then."""
        log_ = self.partition.log
        if log_.log_start_offset < log_.log_end_offset:
            return False
        self._start()
        return True

    def _start(self) -> None:
        self._last_offset = self.partition.log.log_end_offset - 1
        self.state = DriverState.ACTIVE
        now_ms = self._steady.now_ms()
        self._carry_out(self._machine.on_loaded(now_ms), None, now_ms)
        self._arm()
        log.debug("machine loaded", partition=self.partition.topic_partition, log_end_offset=self._last_offset + 1)

    def close(self, error: KafkaError) -> None:
        """Close the driver and fail all waiting answers with ``error``."""
        if self.state is DriverState.CLOSED:
            return
        self.state = DriverState.CLOSED
        self._gathered.discard()
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        waiting = [deferred for deferred, _ in self._held.take_all()]
        waiting += self._parked.values()
        self._parked.clear()
        for deferred in waiting:
            deferred.fail(error)

    # -- private -----------------------------------------------------------------------------------------------------

    def _require_active(self) -> None:
        if self.state is DriverState.LOADING:
            raise KafkaError(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS)
        if self.state is DriverState.CLOSED:
            raise KafkaError(ErrorCode.NOT_COORDINATOR)

    def _carry_out(
        self,
        decision: Decision[RecordT, object],
        token: int | None,
        now_ms: int,
        producer: BatchProducer = NO_PRODUCER,
    ) -> None:
        """Write and apply a decision, and hold its answers until the records are acknowledged."""
        try:
            self._write(decision, producer)
        except KafkaError as error:
            self._refuse_decision(decision, token, error)
            undo = self._machine.on_append_failed(decision.records, now_ms)
            assert not undo.records, "taking a step back must not need the log that just failed"
            self._release(self._take_parked(undo.replies))
            return
        self._release(self._answers_of(decision, token))

    def _write_gathered(self, gathered: list[tuple[int, Decision[RecordT, object]]]) -> None:
        """Write all decisions in one batch. If the log refuses it, write them one by one, so that only the faulty ones
        fail."""
        now_ms = self._steady.now_ms()
        try:
            if len(gathered) == 1 or not self._write_together(gathered):
                for token, decision in gathered:
                    if self.state is not DriverState.ACTIVE:
                        # A failed append has closed the driver and failed all waiting answers.
                        return
                    self._carry_out(decision, token, now_ms)
            self._arm()
        except Exception as error:
            self._fail(error)

    def _write_together(self, gathered: list[tuple[int, Decision[RecordT, object]]]) -> bool:
        records = chain.from_iterable(decision.records for _, decision in gathered)
        try:
            self._write(Decision(records=tuple(records)), NO_PRODUCER)
        except KafkaError:
            return False
        answers: Answers = []
        for token, decision in gathered:
            answers += self._answers_of(decision, token)
        self._release(answers)
        return True

    def _write(self, decision: Decision[RecordT, object], producer: BatchProducer) -> None:
        if not decision.records:
            return
        now_ms = self._clock.now_ms()
        for records, batch in self._batches(decision, now_ms, producer):
            appended = self.partition.append(
                batch, origin=Origin.COORDINATOR, required_acks=ACKS_ALL, now_ms=now_ms, guard=producer.guard
            )
            self._last_offset = appended.last_offset
            for offset, record in enumerate(records, appended.base_offset):
                self._machine.apply(record, offset)
            if self._on_committed is not None:
                self._announce(records, appended.last_offset)

    def _batches(
        self, decision: Decision[RecordT, object], now_ms: int, producer: BatchProducer
    ) -> Iterable[tuple[Sequence[RecordT], bytes]]:
        """Yield the records in batches that the log accepts. An atomic decision is a single batch."""
        limit = self.partition.log.config.max_message_bytes
        builder = producer.new_batch(self._compression)
        records: list[RecordT] = []
        jumped_ms = self._steady.jumped_ms()
        for record in decision.records:
            key, value = self._codec.encode(move_record(record, jumped_ms) if jumped_ms else record)
            if records and builder.estimated_size + record_size_max(key, value) > limit:
                if decision.atomic:
                    raise KafkaError(ErrorCode.RECORD_LIST_TOO_LARGE, f"one batch holds {limit} bytes")
                yield records, builder.build()
                builder, records = producer.new_batch(self._compression), []
            builder.append(now_ms, key, value)
            records.append(record)
        if builder.estimated_size > limit:
            raise KafkaError(ErrorCode.RECORD_LIST_TOO_LARGE, f"one batch holds {limit} bytes")
        yield records, builder.build()

    def _announce(self, records: Sequence[RecordT], last_offset: int) -> None:
        """Call ``on_committed`` when ``records`` are acknowledged. If that fails, ``_acknowledged`` closes the
        driver."""
        assert self._on_committed is not None
        announce = self._on_committed

        def acknowledged(error: KafkaError | None) -> None:
            if _is_committed(error) and self.state is DriverState.ACTIVE:
                announce(records)

        if self.partition.on_acknowledged(last_offset, acknowledged):
            announce(records)

    def _answers_of(self, decision: Decision[RecordT, object], token: int | None) -> Answers:
        """Return the answers of a decision: the replies to earlier commands, and the response to this one if it has
        one."""
        answers = self._take_parked(decision.replies)
        if token is not None and decision.response is not None:
            answers.append((self._parked.pop(token), decision.response))
        return answers

    def _take_parked(self, replies: Iterable[Reply]) -> Answers:
        answers: Answers = []
        for reply in replies:
            deferred = self._parked.pop(reply.token, None)
            if deferred is not None:
                answers.append((deferred, reply.response))
        return answers

    def _refuse_decision(self, decision: Decision[RecordT, object], token: int | None, error: KafkaError) -> None:
        log.warning("append refused", partition=self.partition.topic_partition, error=str(error))
        refused = [deferred for deferred, _ in self._take_parked(decision.replies)]
        own = None if token is None else self._parked.pop(token, None)
        if own is not None:
            refused.append(own)
        for deferred in refused:
            deferred.fail(error)

    def _release(self, answers: Answers) -> None:
        """Send the answers when all records written so far are acknowledged."""
        if not answers:
            return
        ticket = self._held.add(answers)
        if self.partition.on_acknowledged(self._last_offset, lambda error: self._acknowledged(ticket, error)):
            self._acknowledged(ticket, None)

    def _acknowledged(self, ticket: int, error: KafkaError | None) -> None:
        if not _is_committed(error):
            log.warning("acknowledgement lost", partition=self.partition.topic_partition, error=str(error))
            self.close(KafkaError(ErrorCode.NOT_COORDINATOR, str(error)))
            return
        answers = self._held.take(ticket)
        # This comes first, so that the next sync includes these records.
        self._gathered.flush()
        for deferred, response in answers:
            deferred.set(response)

    def _arm(self) -> None:
        deadline = self._machine.next_deadline() if self.state is DriverState.ACTIVE else None
        if deadline is None or (self._timer is not None and self._timer_at_ms <= deadline):
            return
        if self._timer is not None:
            self._timer.cancel()
        seconds = min(max(0, deadline - self._steady.now_ms()) / 1000, TIMER_SECONDS_MAX)
        self._timer_at_ms = deadline
        self._timer = asyncio.get_running_loop().call_later(seconds, self._on_timer)

    def _on_timer(self) -> None:
        self._timer = None
        try:
            self.run_deadlines()
        except Exception as error:
            self._fail(error)

    async def _replay(self, data: bytes, offset: int) -> int:
        """Apply the whole batches from ``offset`` on. Return the offset after the last one."""
        loop = asyncio.get_running_loop()
        yield_at = loop.time() + LOAD_SLICE_SECONDS
        view = memoryview(data)
        for position, header in iter_headers(view, partial_tail=True):
            if header.last_offset < offset:
                continue
            self._fold(view, position, header, offset)
            offset = header.last_offset + 1
            if loop.time() >= yield_at:
                await asyncio.sleep(0)
                if self.state is not DriverState.LOADING:
                    return offset
                yield_at = loop.time() + LOAD_SLICE_SECONDS
        return offset

    def _fold(self, view: memoryview, position: int, header: BatchHeader, from_offset: int) -> None:
        if header.is_control:
            marker = read_end_transaction(view[position : position + header.size])
            record = None if marker is None else self._codec.decode_marker(header.producer_id, marker.committed)
            if record is not None:
                self._machine.apply(record, header.last_offset)
            return
        producer_id = header.producer_id if header.is_transactional else NO_PRODUCER_ID
        now_ms, jumped_ms = self._steady.now_ms(), self._steady.jumped_ms()
        for stored in records_of(header, read_body(view, header, position=position)):
            if stored.offset < from_offset or stored.key is None:
                continue
            try:
                record = self._codec.decode(stored.key, stored.value, producer_id)
            except DecodeError as error:
                # A single unreadable record must not make all groups of the partition unavailable.
                log.error(
                    "record skipped", partition=self.partition.topic_partition, offset=stored.offset, error=str(error)
                )
                continue
            if record is not None:
                # If a time is ahead of the clock, one of the two clocks was wrong. The time counts as now.
                self._machine.apply(move_record(record, -jumped_ms, now_ms), stored.offset)


def _is_committed(error: KafkaError | None) -> bool:
    """Return True if an acknowledgement means that the records are committed. It may say that too few replicas are in
    sync since then."""
    return error is None or error.code is ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND


def read_region(region: FileRegion) -> bytes:
    """Return the bytes of a region, and release it. Blocking."""
    try:
        return region.pread()
    finally:
        region.release()
