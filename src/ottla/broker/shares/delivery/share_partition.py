"""One share partition during one leader epoch: its ledger, the timer of its locks, and the fetches that wait for it.

Waiting fetches are served in the order of their arrival, and only while records are left. So one new record wakes one
fetch, however many wait.
"""

import asyncio
from collections.abc import Sequence
from typing import Final, NamedTuple, Protocol

from ottla.broker.replicas.isolation import HIGH_WATERMARK, LAST_STABLE, Isolation
from ottla.broker.replicas.partition import Partition
from ottla.broker.shares.delivery.archiver import Archiver
from ottla.broker.shares.delivery.log_reader import LogReader, Records
from ottla.broker.shares.delivery.parts import DeliveryParts
from ottla.broker.shares.delivery.stored_ledger import StoredLedger
from ottla.config.groups.share import ShareGroupConfig
from ottla.runtime.futures import Resolve
from ottla.runtime.logging import get_logger
from ottla.shares.delivery.acknowledgements import Acknowledgement, AcknowledgeType
from ottla.shares.delivery.fair_share import equal_share
from ottla.shares.delivery.ledger import ShareLedger
from ottla.shares.delivery.progress import ProgressClock, may_be_long_job
from ottla.shares.delivery.selection import Demand, Selection
from ottla.shares.delivery.sessions import SessionEnd
from ottla.shares.state import DeliveryState, SharePartitionKey
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.in_flight import DeliveryWait

log = get_logger(__name__)

FROZEN_SECONDS: Final = 1.0
"""A timer that is so late shows that the broker could not have read a renewal."""


class Delivery(NamedTuple):
    selection: Selection
    records: Records


class WaitingFetch(Protocol):
    def attempt(self) -> None:
        """Acquire records, and stop waiting if there are any."""

    def fail(self, key: SharePartitionKey, error: KafkaError) -> None:
        """Stop waiting, and answer with an error for one partition."""


class SharePartition:
    def __init__(
        self, key: SharePartitionKey, partition: Partition, config: ShareGroupConfig, parts: DeliveryParts
    ) -> None:
        self.key = key
        self.partition = partition
        self.stored = StoredLedger(key, partition, parts.shares, config=lambda: self._config, on_checked=self._checked)
        self.was_used = True
        """Set by each request, and cleared by the search for idle share partitions."""
        self._config = config
        self._parts = parts
        self._turn = parts.timeouts.turn
        self._reader = LogReader(partition, parts.remote)
        self._archiver = Archiver(key.group_id, partition, self.stored, parts, on_archived=self._changed)
        self._waiting: dict[WaitingFetch, None] = {}
        self._progress = ProgressClock()
        self._serves_soon = False
        self._lock_timer: asyncio.TimerHandle | None = None

    @property
    def is_current(self) -> bool:
        """False when the leader epoch has ended. Self-fencing does not end it."""
        partition = self.partition
        return partition.leader_epoch == self.stored.leader_epoch and partition.is_leader and not partition.is_offline

    @property
    def is_idle(self) -> bool:
        """True if the share coordinator has all that this object knows, and no request waits for it."""
        is_busy = self.stored.is_busy or self._archiver.is_busy
        return not (is_busy or self._waiting or self.count(DeliveryState.ACQUIRED) or self.observe_wait())

    @property
    def dead_letter_error(self) -> str | None:
        return self._archiver.error

    def count(self, state: DeliveryState) -> int:
        return 0 if self.stored.ledger is None else self.stored.ledger.count(state)

    def observe_wait(self) -> DeliveryWait | None:
        """Return for how long members have had a backlog without progress, or None if they have none."""
        ledger = self.stored.ledger
        if ledger is None or not self.is_current:
            return None
        waited_ms = self._observe_progress(ledger)
        if waited_ms is None:
            return None
        is_blocked = ledger.next_offset() is None
        held = ledger.longest_held()
        if held is None:
            return DeliveryWait(waited_ms, is_blocked)
        now_ms = self._parts.lock_time_ms()
        duration_ms = self._config.lock_duration_ms
        held_ms = now_ms - held.acquired_ms
        if may_be_long_job(waited_ms, duration_ms) and may_be_long_job(held_ms, duration_ms):
            return DeliveryWait(waited_ms, is_blocked=False, is_working=True)
        has_waiting = ledger.backlog(self._end_offset) > ledger.count(DeliveryState.ACQUIRED)
        is_working = held.is_renewed and not has_waiting
        second_held_ms = 0 if held.second_acquired_ms is None else now_ms - held.second_acquired_ms
        return DeliveryWait(waited_ms, is_blocked and has_waiting, is_working, held.offset, held_ms, second_held_ms)

    def completion_age_ms(self) -> int | None:
        """Return the time since a member has last completed a record, or None if none has in this leader epoch."""
        completed_ms = self._progress.completed_ms
        return None if completed_ms is None else self._parts.lock_time_ms() - completed_ms

    def set_config(self, config: ShareGroupConfig) -> None:
        self._config = config
        if self.stored.ledger is not None:
            self.stored.ledger.config = config
            # The timer relies on later locks expiring later, which a shorter duration breaks.
            self._cancel_lock_timer()
            self._watch_locks(self.stored.ledger)
            self.on_changed()

    def close(self, error: KafkaError) -> None:
        """Fail all waiting requests. The locks are lost."""
        self._cancel_lock_timer()
        self._fail_fetches(error)
        self._archiver.close(error)
        self.stored.close(error)

    # -- requests ----------------------------------------------------------------------------------------------------

    def visible_bytes(self, enough: int) -> int:
        """Return the size of the log from the first available record on. Raises ``KafkaError``."""
        offset = self._next_offset()
        return 0 if offset is None else self._reader.visible_bytes(offset, enough, self._isolation)

    def share_of(self, member_id: str) -> float:
        """Count a member among those that fetch from this partition, and return its share of the records."""
        self._progress.record_fetch(member_id)
        ledger = self.stored.ledger
        if ledger is None:
            return 0
        return equal_share(ledger.backlog(self._end_offset), self._config.record_locks_max, len(self._progress.members))

    def acquire(self, demand: Demand, max_bytes: int) -> Delivery | None:
        """Lock records for a member, if any are available now. Raises ``KafkaError``."""
        offset, ledger = self._next_offset(), self.stored.ledger
        if offset is None or ledger is None:
            return None
        isolation = self._isolation
        may_switch = self._config.read_committed is None and isolation is HIGH_WATERMARK
        batches = self._reader.read(
            offset, max_bytes, isolation, at_least_one=demand.is_first, stops_at_atomic_append=may_switch
        )
        if batches is None:
            return None
        try:
            selection = ledger.acquire(batches.cursor, demand, self._parts.lock_time_ms())
        except OSError as error:
            raise self.partition.log.fail_read(error) from error
        if selection.skipped:
            self.stored.store()
        if selection.skipped or self._isolation is not isolation:
            # Records may follow. Other requests get their turn first, because an aborted transaction can be long.
            self._turn.loop.call_soon(self.on_changed)
        if not selection.acquired:
            return None
        self._watch_locks(ledger)
        self._observe_progress(ledger)
        self._parts.counters.acquired += selection.count
        return Delivery(selection, batches.between(selection.position, selection.end_position))

    def acknowledge(self, member_id: str, acknowledgements: Sequence[Acknowledgement], resolve: Resolve) -> None:
        """Apply acknowledgements and call ``resolve`` when they are committed, or raise ``KafkaError``."""
        ledger = self.stored.ledger
        if ledger is None:
            raise KafkaError(
                ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, "The group has acquired no records from this leader."
            )
        ledger.acknowledge(member_id, acknowledgements, self._parts.lock_time_ms())
        kinds = set()
        for first, end, kind in acknowledgements:
            self._parts.counters.acknowledged[kind] += end - first
            kinds.add(kind)
        self._progress.record_acknowledgement(kinds, self._parts.lock_time_ms())
        self._observe_progress(ledger)
        self._changed()
        if kinds == {AcknowledgeType.RENEW}:
            resolve(None)
        elif self._archiver.is_busy and AcknowledgeType.REJECT in kinds:
            self._archiver.when_archived(ledger, resolve)
        else:
            self.stored.when_stored(resolve)

    def forget_member(self, member_id: str) -> None:
        """Record that a member no longer fetches from this partition. It keeps its locks."""
        self._progress.record_leave(member_id)

    def release_member(self, member_id: str, cause: SessionEnd) -> None:
        self.forget_member(member_id)
        ledger = self.stored.ledger
        if ledger is not None and ledger.release_member(member_id, cause, self._parts.lock_time_ms()):
            self._changed()

    # -- waiting fetches ---------------------------------------------------------------------------------------------

    def add_waiting(self, fetch: WaitingFetch) -> None:
        self._waiting[fetch] = None
        self.partition.data_waiters.add(self)

    def discard_waiting(self, fetch: WaitingFetch) -> None:
        self._waiting.pop(fetch, None)
        if not self._waiting:
            self.partition.data_waiters.discard(self)

    def on_visible(self, _visible_bytes: int, /) -> None:
        self.on_changed()

    def on_changed(self) -> None:
        if self._waiting and not self._serves_soon:
            self._serves_soon = True
            self._turn.at_end(self._serve)

    def _serve(self) -> None:
        self._serves_soon = False
        try:
            for fetch in tuple(self._waiting):
                offset = self._next_offset()
                if offset is None or offset >= self._end_offset:
                    break
                fetch.attempt()
        except KafkaError as error:
            self._fail_fetches(error)

    def _fail_fetches(self, error: KafkaError) -> None:
        for fetch in tuple(self._waiting):
            fetch.fail(self.key, error)

    # -- private -----------------------------------------------------------------------------------------------------

    @property
    def _isolation(self) -> Isolation:
        read_committed = self._config.read_committed
        if read_committed is None:
            read_committed = self._reader.has_met_atomic_append
        return LAST_STABLE if read_committed else HIGH_WATERMARK

    @property
    def _end_offset(self) -> int:
        return self.partition.upper_bound(self._isolation)

    def _observe_progress(self, ledger: ShareLedger) -> int | None:
        has_backlog = ledger.start_offset < self._end_offset
        return self._progress.observe(self._parts.lock_time_ms(), has_backlog=has_backlog)

    def _next_offset(self) -> int | None:
        self.partition.require_serving()
        if self.partition.leader_epoch != self.stored.leader_epoch:
            raise KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER, "The partition has a new leader epoch.")
        ledger = self.stored.checked()
        if ledger is None:
            return None
        log_start_offset = self.partition.log.log_start_offset
        if ledger.start_offset < log_start_offset:
            log.warning(
                "records were deleted before a share group had completed them",
                group=self.key.group_id,
                partition=self.partition.topic_partition,
                start_offset=ledger.start_offset,
                log_start_offset=log_start_offset,
            )
            ledger.follow_log_start(log_start_offset)
            self._changed()
        return ledger.next_offset()

    def _checked(self, error: KafkaError | None) -> None:
        if error is None:
            self._changed()
        else:
            self._fail_fetches(error)

    def _changed(self) -> None:
        """Begin the work that a change of the ledger may have caused."""
        self.stored.store()
        if (ledger := self.stored.ledger) is not None:
            self._parts.counters.exhausted += ledger.take_exhausted_count()
            if dropped := ledger.take_dropped():
                self._parts.drop_log.add(self.key.group_id, self.partition.topic_partition, dropped)
            if ledger.count(DeliveryState.ARCHIVING):
                self._archiver.start()
        self.on_changed()

    def _watch_locks(self, ledger: ShareLedger) -> None:
        """Set the timer to the first deadline, or to that of a lock acquired now if that is earlier."""
        if self._lock_timer is None and (deadline_ms := ledger.next_deadline()) is not None:
            delay_ms = min(deadline_ms - self._parts.lock_time_ms(), self._config.lock_duration_ms)
            self._lock_timer = self._turn.loop.call_later(max(1, delay_ms) / 1000, self._expire_locks)

    def _expire_locks(self) -> None:
        assert self._lock_timer is not None
        was_frozen = self._turn.loop.time() - self._lock_timer.when() > FROZEN_SECONDS
        self._lock_timer = None
        if (ledger := self.stored.ledger) is not None:
            could_renew = not (was_frozen or self.partition.is_self_fenced)
            self._parts.counters.expired_locks += ledger.expire_locks(self._parts.lock_time_ms(), counts=could_renew)
            self._changed()
            self._watch_locks(ledger)

    def _cancel_lock_timer(self) -> None:
        if self._lock_timer is not None:
            self._lock_timer.cancel()
            self._lock_timer = None
