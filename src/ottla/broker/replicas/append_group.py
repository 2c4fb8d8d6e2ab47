"""The batches that a leader accepts for one partition in one turn of the event loop. They share one write.

``add`` checks batches and gives them their offsets, but the log, its producer state and the leader's ledger learn of
them only by the write. So a failed write has nothing to undo, and no reader can see an unwritten batch.

No check depends on another batch of the same group: a producer's next batch, and each batch of a topic with a key
index, begins a new group after the write of this one. The partition also ends the group before its leader, its ISR or
its configuration changes, so the group reads those once.

``append_group.pxd`` has the types with which this module is compiled.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from ottla.broker.replicas.acknowledgement import Acknowledgement
from ottla.broker.replicas.append_rules import Headers, IndexReads, produce_rules
from ottla.config.log import LogConfig
from ottla.records.batch import CONTROL_FLAG, LENGTH_OVERHEAD, TRANSACTIONAL_FLAG, BatchHeader
from ottla.records.origin import Origin
from ottla.records.produce_batch import is_ordinary, stamp_header
from ottla.records.validate import NO_LOG_APPEND_TIME, ProduceRules, Validated, validate
from ottla.replication.durability import ACKS_ALL
from ottla.replication.leader import LeaderLedger
from ottla.storage.log import Log
from ottla.storage.segments.offset_index import RELATIVE_OFFSET_MAX
from ottla.transactions.producer_state import Duplicate
from ottla.transactions.verification import Guard, Verifications

if TYPE_CHECKING:
    from ottla.broker.replicas.conditional_appends import ConditionalAppends

BYTES_MAX: Final = 32 * 1024
"""Of a group with several batches. To join more of them would cost as much as the writes that it saves."""


class AppendTerms:
    """What the batches of one request have in common. ``reads`` counts what their conditions have cost."""

    __slots__ = ("acks", "now_ms", "reads")

    def __init__(self, acks: int, now_ms: int) -> None:
        self.acks = acks
        self.now_ms = now_ms
        self.reads: IndexReads | None = None


class AppendResult:
    """The offsets of appended records. ``log_append_time`` is -1 unless the broker set the timestamps."""

    __slots__ = ("base_offset", "duplicate", "last_offset", "log_append_time", "log_start_offset", "needs_acks_all")

    def __init__(self, base_offset: int, last_offset: int, log_start_offset: int) -> None:
        self.base_offset = base_offset
        self.last_offset = last_offset
        self.log_start_offset = log_start_offset
        self.log_append_time = NO_LOG_APPEND_TIME
        self.needs_acks_all = False
        """True if the batch had conditions, or may have had: a duplicate is not decoded."""
        self.duplicate = False


class AppendState:
    """What the checks of one partition keep from one group to the next."""

    def __init__(
        self,
        *,
        decompressed_bytes_max: int,
        verify_transactions: Callable[[], bool],
        partition_count: Callable[[], int],
    ) -> None:
        self.verify_transactions = verify_transactions
        self.verifications = Verifications()
        self.conditions: ConditionalAppends | None = None
        self._decompressed_bytes_max = decompressed_bytes_max
        self._partition_count = partition_count
        self._config: LogConfig | None = None
        self._rules: dict[Origin, ProduceRules] = {}

    def begin_epoch(self) -> None:
        """Forget what was only valid in the last leader epoch."""
        self.verifications.clear()
        self.conditions = None

    def rules(self, config: LogConfig, origin: Origin) -> ProduceRules:
        """Return the rules for batches from ``origin``. They are made again after the configuration has changed."""
        if config is not self._config:
            self._config = config
            self._rules.clear()
        rules = self._rules.get(origin)
        if rules is None:
            rules = self._rules[origin] = produce_rules(config, origin, self._decompressed_bytes_max)
        return rules

    def conditional_appends(self) -> "ConditionalAppends":
        if self.conditions is None:
            from ottla.broker.replicas.conditional_appends import ConditionalAppends  # noqa: PLC0415 - start time

            self.conditions = ConditionalAppends(self._partition_count)
        return self.conditions


class AppendGroup:
    """Batches of one origin that continue ``log`` at its end. Their memory must not change before ``write``."""

    __slots__ = (
        "_batches",
        "_body",
        "_end_offset",
        "_has_conditions",
        "_has_enough_replicas",
        "_headers",
        "_last_offset_max",
        "_leader_epoch",
        "_log",
        "_now_ms",
        "_origin",
        "_producer_ids",
        "_rules",
        "_size_max",
        "_state",
        "acknowledgements",
        "is_urgent",
        "ledger",
        "size",
    )

    def __init__(self, log: Log, ledger: LeaderLedger, state: AppendState, origin: Origin) -> None:
        self.ledger = ledger
        self.size = 0
        self.is_urgent = False
        """True if a producer will wait for the flush of the batches."""
        self.acknowledgements: list[Acknowledgement] = []
        """The partition tells them the outcome of the write."""
        self._log = log
        self._state = state
        self._origin = origin
        self._now_ms = 0
        self._rules = state.rules(log.config, origin)
        self._leader_epoch = ledger.leader_epoch
        self._has_conditions = log.key_index is not None and log.config.key_index and origin is Origin.CLIENT
        self._has_enough_replicas = False
        self._end_offset = log.log_end_offset
        self._batches: list[memoryview] = []
        self._headers: list[tuple[int, BatchHeader]] = []
        self._body: bytes | None = None
        self._producer_ids: set[int] = set()
        self._size_max = 0
        # A write goes to one segment, so the group ends where the active one has no room for more bytes or offsets.
        active = log.active_segment
        self._last_offset_max = active.base_offset + RELATIVE_OFFSET_MAX
        if log.key_index is None:
            self._size_max = min(BYTES_MAX, log.config.segment_bytes - active.size)

    def takes(self, header: BatchHeader) -> bool:
        """Return True if a batch may be added now, and False if the group has to be written first."""
        if not self.size:
            return True
        size = header.batch_length + LENGTH_OVERHEAD
        last_offset = self._end_offset + max(header.last_offset_delta, 0)
        return (
            self.size + size <= self._size_max
            and last_offset <= self._last_offset_max
            and header.producer_id not in self._producer_ids
        )

    def has_batch_of(self, producer_id: int) -> bool:
        return producer_id in self._producer_ids

    def headers(self) -> list[BatchHeader]:
        return [header for _, header in self._headers]

    def add(
        self, records: memoryview | bytes, headers: Headers, terms: AppendTerms, guard: Guard | None
    ) -> AppendResult:
        """Check batches and give them their offsets. Raises ``KafkaError``; then nothing was added.

        ``guard``: the result of ``Partition.start_verification``, if these are the first records of a transaction.
        """
        if terms.acks == ACKS_ALL:
            self._require_enough_replicas()
        view = records if isinstance(records, memoryview) else memoryview(records)
        if not self._has_conditions and is_ordinary(view, headers, self._rules, terms.now_ms):
            # Most batches end here, without the objects that ``validate`` would make of the same result.
            return self._find_duplicate(headers, guard) or self._accept(view, headers, terms)
        validated = validate(view, headers, self._rules, terms.now_ms)
        if duplicate := self._find_duplicate(validated.headers, guard):
            return duplicate
        if self._has_conditions:
            admitted = self._check_conditions(validated, terms)
            if isinstance(admitted, Duplicate):
                return duplicate_result(admitted, self._log)
            if admitted.is_conditional:
                self._require_enough_replicas()
            validated = admitted
            self._body = admitted.body
        result = self._accept(validated.batches, validated.headers, terms)
        result.log_append_time = validated.log_append_time
        result.needs_acks_all = validated.is_conditional
        return result

    def shared_acknowledgement(self, acks: int, timeout_ms: int) -> Acknowledgement | None:
        """Return the wait that a new batch with these settings can join, or None."""
        if not self.acknowledgements:
            return None
        last = self.acknowledgements[-1]
        return last if last.is_shared_by(acks, timeout_ms) else None

    def write(self, log: Log) -> None:
        """Append the batches to ``log``, which may be a copy of the one that they were checked against.

        Raises ``KafkaError``; then none was appended.
        """
        batches = self._batches[0] if len(self._batches) == 1 else b"".join(self._batches)
        log.append(batches, self._headers, self._now_ms, self._body)
        if self._producer_ids and self._state.verifications:
            for _, header in self._headers:
                self._state.verifications.record(header)

    def finish(self, error: Exception | None) -> None:
        """Tell the waiting producers that the batches are in the log or, with an ``error``, that none of them is."""
        for acknowledgement in self.acknowledgements:
            acknowledgement.on_written(error)

    def _accept(self, batches: memoryview, headers: Headers, terms: AppendTerms) -> AppendResult:
        """Give checked batches their offsets, in their own memory."""
        base_offset = self._end_offset
        for position, header in headers:
            stamped = stamp_header(batches, position, header, self._end_offset, self._leader_epoch)
            self._headers.append((self.size + position, stamped))
            self._end_offset += header.last_offset_delta + 1
            producer_id = header.producer_id
            if producer_id >= 0:
                self._producer_ids.add(producer_id)
        self._batches.append(batches)
        self.size += len(batches)
        self.is_urgent = self.is_urgent or terms.acks == ACKS_ALL
        self._now_ms = max(self._now_ms, terms.now_ms)
        return AppendResult(base_offset, self._end_offset - 1, self._log.log_start_offset)

    def _require_enough_replicas(self) -> None:
        if not self._has_enough_replicas:
            self.ledger.check_acks_all()
            self._has_enough_replicas = True

    def _find_duplicate(self, headers: Headers, guard: Guard | None) -> AppendResult | None:
        """Return the result of an earlier attempt. Raises ``KafkaError`` for a wrong sequence or transaction."""
        log, state = self._log, self._state
        for _, header in headers:
            if header.producer_id < 0:
                continue
            attributes = header.attributes
            if attributes & CONTROL_FLAG:
                continue
            if attributes & TRANSACTIONAL_FLAG:
                required = state.verify_transactions()
                duplicate = state.verifications.check_batch(
                    log.producers, header, self._origin, guard, required=required
                )
            else:
                duplicate = log.producers.check(header, self._origin)
            if duplicate is not None:
                return duplicate_result(duplicate, log)
        return None

    def _check_conditions(self, validated: Validated, terms: AppendTerms) -> Validated | Duplicate:
        """Compare the conditions of a batch with the key index. Return the batch without them, or where it is."""
        if terms.reads is None:
            terms.reads = IndexReads()
        return self._state.conditional_appends().admit(self._log, validated, self._rules, terms.now_ms, terms.reads)


def duplicate_result(duplicate: Duplicate, log: Log) -> AppendResult:
    """Return the offsets of the first attempt. The time is the batch's timestamp, as in Apache Kafka: the append time
    that it got then, or else the producer's own."""
    result = AppendResult(duplicate.base_offset, duplicate.last_offset, log.log_start_offset)
    result.log_append_time = duplicate.timestamp
    result.needs_acks_all = log.config.key_index
    result.duplicate = True
    return result
