"""The leader's state machine of one share partition (KIP-932).

    AVAILABLE -> ACQUIRED -> ACKNOWLEDGED             accepted
                          -> AVAILABLE                released, lock expired, or session closed
                          -> [ARCHIVING ->] ARCHIVED  rejected, or released at the delivery limit

A record is ARCHIVING until the group's dead-letter topic has it. The ledger forgets a record that is ACKNOWLEDGED or
ARCHIVED (``window``).

A change takes effect at once and is never rolled back. ``take_update`` returns the changes for the share coordinator,
and an acknowledgement may be confirmed only when they are committed. The start offset, and the stored delivery count
and state of an offset, only grow. So an update may be repeated, or arrive after a later one
(docs/design/coordinators.md#share-partition-leaders).
"""

from collections.abc import Sequence
from typing import NamedTuple

from ottla.config.groups.share import ShareGroupConfig
from ottla.shares.delivery.acknowledgements import Acknowledgement, AcknowledgeType
from ottla.shares.delivery.batches import BatchCursor
from ottla.shares.delivery.selection import Demand, Selection, available_ranges, select
from ottla.shares.delivery.sessions import SessionEnd
from ottla.shares.delivery.window import ACQUIRED, ARCHIVED, ARCHIVING, AVAILABLE, Range, Window, stored_complete
from ottla.shares.state import COMPLETE_COUNT_MAX, DeliveryState, ShareState, StateBatch, StateUpdate
from ottla.wire.errors import ErrorCode, KafkaError


class Undeliverable(NamedTuple):
    """The offsets ``[first, end)``, which were rejected or have reached the delivery limit."""

    first: int
    end: int
    delivery_count: int
    is_rejected: bool


class HeldRecord(NamedTuple):
    offset: int
    acquired_ms: int
    is_renewed: bool
    second_acquired_ms: int | None
    """Of the record with the next oldest lock, if there is one."""


class _Digest(NamedTuple):
    """Totals by which to compare two stored states, however they are divided into batches."""

    start_offset: int
    complete_count: int
    deliveries: int


class ShareLedger:
    """``config`` may be replaced at any time. Locks keep their deadlines then."""

    def __init__(self, state: ShareState, leader_epoch: int, config: ShareGroupConfig) -> None:
        assert state.start_offset >= 0
        self.config = config
        self.is_dirty = False
        """True if there are changes for ``take_update``."""
        self._changes: list[StateBatch] | None = []
        """None if the next update must have the whole state."""
        self._exhausted_count = 0
        self._dropped: list[Undeliverable] = []
        self._losses = state.losses
        self._state_epoch = state.state_epoch
        self._leader_epoch = leader_epoch
        self._window = Window.of(state)
        self._stored = _digest(self._window)
        for part in self._window.ranges:
            is_exhausted = part.delivery_count >= config.delivery_count_limit
            if part.state is ARCHIVING:
                # Apache Kafka stores this state, but not its cause.
                part.is_rejected = not is_exhausted
            elif part.state is AVAILABLE and is_exhausted and config.dead_letter_topic:
                self._window.change(part, ARCHIVING, part.delivery_count)

    @property
    def start_offset(self) -> int:
        return self._window.start

    def count(self, state: DeliveryState) -> int:
        """Return the number of offsets in a state that is not complete."""
        return self._window.counts[state]

    def backlog(self, end_offset: int) -> int:
        """Return the number of offsets below ``end_offset`` that are locked, or wait for a member."""
        window = self._window
        return window.counts[ACQUIRED] + window.counts[AVAILABLE] + max(0, end_offset - window.end)

    def longest_held(self) -> HeldRecord | None:
        """Return the record whose lock is the oldest. A renewal does not make it younger."""
        parts = sorted(self._window.having(ACQUIRED), key=lambda part: part.acquired_ms)
        if not parts:
            return None
        oldest = parts[0]
        second = oldest if oldest.end - oldest.first > 1 else next(iter(parts[1:]), None)
        second_acquired_ms = None if second is None else second.acquired_ms
        return HeldRecord(oldest.first, oldest.acquired_ms, oldest.is_renewed, second_acquired_ms)

    def take_dropped(self) -> list[Undeliverable]:
        """Return the records that were given up without a dead letter since the last call."""
        dropped, self._dropped = self._dropped, []
        return dropped

    def take_exhausted_count(self) -> int:
        """Return the number of records that have reached the delivery limit since the last call."""
        count, self._exhausted_count = self._exhausted_count, 0
        return count

    # -- delivery ----------------------------------------------------------------------------------------------------

    def next_offset(self) -> int | None:
        """Return the offset from which to read for ``acquire``, or None if the limit of locks is reached."""
        part = next(available_ranges(self._window, self.config), None)
        return None if part is None else part.first

    def acquire(self, batches: BatchCursor, demand: Demand, now_ms: int) -> Selection:
        """Lock records for a member, and archive the offsets before and between them that have none."""
        window = self._window
        selection = select(window, batches, demand, self.config)
        for first_offset, last_offset, delivery_count in selection.acquired:
            (part,) = window.isolate(first_offset, last_offset + 1)
            window.change(part, ACQUIRED, delivery_count)
            part.acquired_ms = now_ms
            part.is_renewed = False
            part.member_id = demand.member_id
            part.lock_deadline_ms = now_ms + self.config.lock_duration_ms
            if delivery_count == 1:
                part.first_delivery_size = part.end - part.first
        for first, end in selection.skipped:
            self.archive(first, end)
        return selection

    def acknowledge(self, member_id: str, acknowledgements: Sequence[Acknowledgement], now_ms: int) -> None:
        """Apply all acknowledgements, or raise ``KafkaError`` and apply none. Offsets below the start are ignored."""
        for acknowledgement in acknowledgements:
            self._check(member_id, acknowledgement)
        for first, end, kind in acknowledgements:
            if kind in (AcknowledgeType.ACCEPT, AcknowledgeType.GAP):
                self._complete(first, end)
                continue
            for part in self._window.isolate(first, end):
                if kind is AcknowledgeType.RENEW:
                    part.is_renewed = True
                    part.lock_deadline_ms = now_ms + self.config.lock_duration_ms
                elif kind is AcknowledgeType.RELEASE:
                    self._release(part, counts=True)
                else:
                    part.is_rejected = True
                    self._give_up(part)

    def release_member(self, member_id: str, cause: SessionEnd, now_ms: int) -> int:
        """Release the records of a member whose session has ended. Return their number."""
        held = [part for part in self._window.having(ACQUIRED) if part.member_id == member_id]
        for part in held:
            counts = self._count_return(part, now_ms) if cause is SessionEnd.CLOSED else cause is SessionEnd.LOST
            self._release(part, counts=counts)
        return _size(held)

    def next_deadline(self) -> int | None:
        """Return the time at which the first lock expires."""
        return min((part.lock_deadline_ms for part in self._window.having(ACQUIRED)), default=None)

    def expire_locks(self, now_ms: int, *, counts: bool = True) -> int:
        """Release the records whose locks have expired, and return their number. ``counts``: as a delivery."""
        expired = [part for part in self._window.having(ACQUIRED) if part.lock_deadline_ms <= now_ms]
        for part in expired:
            self._release(part, counts=counts)
        return _size(expired)

    def undeliverable(self) -> list[Undeliverable]:
        """Return the offsets that wait for the dead-letter topic. Call ``archive`` when it has them."""
        return [_undeliverable(part) for part in self._window.having(ARCHIVING)]

    def archive(self, first: int, end: int) -> None:
        """End the delivery of the offsets ``[first, end)``."""
        for part in self._complete(first, end):
            if part.state is ARCHIVING:
                self._count_given_up(part)

    def follow_log_start(self, log_start_offset: int) -> None:
        """Forget the offsets that were deleted from the log, whatever their state."""
        if log_start_offset > self._window.start:
            deleted = self._losses.deleted + _size(self._complete(self._window.start, log_start_offset))
            self._losses = self._losses._replace(deleted=deleted, deleted_until=log_start_offset)

    # -- the stored state --------------------------------------------------------------------------------------------

    def take_update(self) -> StateUpdate:
        """Return the changes since the last call. If their write fails, call ``mark_unstored``."""
        window = self._window
        start_offset = window.start
        changes = window.stored() if self._changes is None else self._changes
        self._changes = []
        self.is_dirty = False
        self._stored = _digest(window)
        return StateUpdate(
            state_epoch=self._state_epoch,
            leader_epoch=self._leader_epoch,
            start_offset=start_offset,
            delivery_complete_count=min(window.complete_count, COMPLETE_COUNT_MAX),
            batches=tuple(batch for batch in changes if batch.last_offset >= start_offset),
            losses=self._losses,
        )

    def mark_unstored(self) -> None:
        """Include the whole state in the next update."""
        self.is_dirty = True
        self._changes = None

    def continues(self, state: ShareState) -> bool:
        """Return True if ``state`` is the result of the updates so far, and False if it has been reset.

        The state epoch alone does not tell: a group that is deleted and created again repeats its epochs.
        """
        return state.state_epoch == self._state_epoch and _digest(Window.of(state)) == self._stored

    # -- private -----------------------------------------------------------------------------------------------------

    def _check(self, member_id: str, acknowledgement: Acknowledgement) -> None:
        first, end, kind = acknowledgement
        if end > self._window.end:
            code = ErrorCode.INVALID_REQUEST if self._window.ranges else ErrorCode.INVALID_RECORD_STATE
            raise KafkaError(code, f"Offset {end - 1} has not been acquired from this leader.")
        offset = max(first, self._window.start)
        if kind is AcknowledgeType.RENEW and offset < end and not self.config.renew_enabled:
            raise KafkaError(ErrorCode.INVALID_RECORD_STATE, "The group has share.renew.acknowledge.enable=false.")
        for part in self._window.overlapping(first, end):
            if part.first > offset or part.state is not ACQUIRED or part.member_id != member_id:
                break
            offset = part.end
        if offset < end:
            raise KafkaError(ErrorCode.INVALID_RECORD_STATE, f"The member has no lock on offset {offset}.")

    def _count_return(self, part: Range, now_ms: int) -> bool:
        """Return True if a clean close counts as a delivery of the member's records.

        Usually the member has not started them. But a program also closes its consumer when a record makes it fail, and
        that record must reach the limit in the end. So a close counts if it has happened both often and for long: in a
        shutdown of all workers, a healthy record passes through many of them within a moment.
        """
        if not part.returns:
            part.first_return_ms = now_ms
        part.returns += 1
        is_frequent = part.returns > self.config.delivery_count_limit
        if is_frequent and now_ms - part.first_return_ms >= self.config.lock_duration_ms:
            part.returns = 0
            return True
        return False

    def _release(self, part: Range, *, counts: bool) -> None:
        delivery_count = part.delivery_count if counts else part.delivery_count - 1
        if delivery_count < self.config.delivery_count_limit or not counts:
            self._window.change(part, AVAILABLE, delivery_count)
            self._record(part.stored())
        else:
            self._exhausted_count += part.end - part.first
            self._give_up(part)

    def _give_up(self, part: Range) -> None:
        if self.config.dead_letter_topic:
            self._window.change(part, ARCHIVING, part.delivery_count)
            self._record(part.stored())
        else:
            self._count_given_up(part)
            self._complete(part.first, part.end)

    def _count_given_up(self, part: Range) -> None:
        """Count records as they are archived. Until then the next leader would deliver them, and count them again."""
        losses = self._losses
        if self.config.dead_letter_topic:
            self._losses = losses._replace(dead_letters=losses.dead_letters + part.end - part.first)
        else:
            self._losses = losses.with_dropped(range(part.first, part.end), is_rejected=part.is_rejected)
            self._dropped.append(_undeliverable(part))

    def _complete(self, first: int, end: int) -> list[Range]:
        removed = self._window.remove(first, end)
        if removed:
            changes = self._changes
            # A long aborted transaction is skipped batch by batch.
            if changes and changes[-1].state is ARCHIVED and changes[-1].last_offset + 1 == first:
                first = changes.pop().first_offset
            self._record(stored_complete(first, end))
        return removed

    def _record(self, change: StateBatch) -> None:
        if self._changes is not None:
            self._changes.append(change)
        self.is_dirty = True


def truncated(state: ShareState, log_end_offset: int) -> ShareState:
    """Return ``state`` without the offsets that the log does not have. New records will get those offsets."""
    batches = tuple(
        batch._replace(last_offset=min(batch.last_offset, log_end_offset - 1))
        for batch in state.batches
        if batch.first_offset < log_end_offset
    )
    start_offset = min(state.start_offset, log_end_offset)
    return ShareState(state_epoch=state.state_epoch, start_offset=start_offset, batches=batches, losses=state.losses)


def _digest(window: Window) -> _Digest:
    return _Digest(window.start, window.complete_count, window.stored_deliveries)


def _undeliverable(part: Range) -> Undeliverable:
    return Undeliverable(part.first, part.end, part.delivery_count, part.is_rejected)


def _size(parts: list[Range]) -> int:
    return sum(part.end - part.first for part in parts)
