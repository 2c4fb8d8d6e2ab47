"""One partition on this broker: its log, the leader's ledger, and the requests that wait for either.

Invariants:
- The batches of producers are written at the end of the turn, all together (``append_group``). ``append`` writes at
  once. The write and the update of the ledger are one synchronous block.
- An open group is written before the leader, the ISR or the configuration changes. It is dropped, with an error for
  its producers, when the partition stops serving.
- Consumers read only below the high watermark, and the leader counts towards it only as ``ottla.flush`` demands
  (``replication.durability`` has the rules). So with a policy that waits for the disk, a power cut takes back no record
  that a consumer has read or that an acks=all producer was told is stored.
- After a failed flush no record is acknowledged any more: the partition answers KAFKA_STORAGE_ERROR. A failed write
  does the same, except for a full disk: that refuses the one append and leaves the log online.
- Every change that a fetch can see wakes ``idle_watchers``, before the ledger and the waiting fetches are told.

The way of an append to its readers: ``_write`` writes it, and ``_appended`` starts a flush if one is needed and none is
running. When the flush ends, ``_flushed`` calls ``_appended`` again: that moves the high watermark, which wakes the
waiting fetches and producers, and starts the next flush for the records appended meanwhile.
"""

import asyncio
from collections.abc import Callable, Iterator
from functools import partial

from msgspec import Struct, field

from ottla.broker.logs.admission import Admission
from ottla.broker.replicas.append_group import AppendGroup, AppendResult, AppendState, AppendTerms
from ottla.broker.replicas.append_rules import Headers, marker_batch, record_refusal
from ottla.broker.replicas.isolation import HIGH_WATERMARK, LOG_END, Isolation
from ottla.broker.replicas.partition_protocols import Flushes, FollowerFetch, Marker
from ottla.broker.replicas.partition_state import epoch_error, state_of
from ottla.broker.replicas.purgatory import DataWaiters, IdleWatchers, InvisibleAppends, OffsetWaiters, Resolve
from ottla.config.log import LogConfig
from ottla.metadata.image import PartitionImage
from ottla.model import TopicPartition, Uuid
from ottla.records.batch import BatchHeader, iter_headers, read_header
from ottla.records.origin import Origin
from ottla.replication import durability
from ottla.replication.durability import ACKS_ALL, FlushPolicy
from ottla.replication.leader import Eligibility, IsrChange, LeaderLedger, PartitionState
from ottla.runtime.futures import settle
from ottla.runtime.logging import get_logger
from ottla.runtime.turn import Callback, Turn
from ottla.storage.log import Log
from ottla.storage.segments.file_region import FileRegion
from ottla.transactions.postponed import PostponedBatches
from ottla.transactions.producer_state import ProducerStateTable
from ottla.transactions.verification import Asker, Guard
from ottla.wire.disk_status import NO_ROOM
from ottla.wire.errors import ErrorCode, KafkaError

log = get_logger(__name__)

NO_EPOCH = -1
FROM_CLIENT = Origin.CLIENT
CUT_OFF = "this broker is cut off from the controller and the in-sync followers"


class PartitionSettings(Struct, frozen=True, kw_only=True):
    """The settings that all partitions of a broker share.

    ``propose_isr`` sends a change of the in-sync replicas to the controller. ``verify_transactions`` returns True if
    the coordinator must confirm that a partition takes part in a transaction before its first records are appended.
    """

    flush_policy: FlushPolicy
    flushes: Flushes
    decompressed_bytes_max: int
    replica_lag_time_max_ms: int
    propose_isr: Callable[["Partition", IsrChange], None]
    verify_transactions: Callable[[], bool] = lambda: True
    postponed: PostponedBatches = field(default_factory=PostponedBatches)


class Partition:
    """One replica. It owns the log, whether this broker is the leader or not."""

    def __init__(
        self,
        *,
        topic_partition: TopicPartition,
        topic_id: Uuid,
        node_id: int,
        log: Log,
        high_watermark: int,
        settings: PartitionSettings,
        eligible: Eligibility = lambda node_id, broker_epoch: True,
        local_brokers: Callable[[], frozenset[int]] = frozenset,
        partition_count: Callable[[], int] = lambda: 1,
        admission: Admission | None = None,
    ) -> None:
        """``eligible``: see ``LeaderLedger``. ``local_brokers`` returns the brokers on this one's host."""
        self.topic_partition = topic_partition
        self.topic_id = topic_id
        self.log = log
        self.leader_id = -1
        self.leader_epoch = NO_EPOCH
        self.partition_epoch = NO_EPOCH
        self.inherited_end = 0
        """The log end offset at which this broker took over cleanly and directly from another leader, or 0."""
        self._node_id = node_id
        self._settings = settings
        self._eligible = eligible
        self._local_brokers = local_brokers
        self.partition_count = partition_count
        self._appends = AppendState(
            decompressed_bytes_max=settings.decompressed_bytes_max,
            verify_transactions=settings.verify_transactions,
            partition_count=partition_count,
        )
        self.admission = admission or Admission(node_id, {})
        self.is_restricted = False
        """True if each batch of the open group has to pass ``admission``."""
        self.open_group: AppendGroup | None = None
        """The batches that were accepted in this turn, and are not written yet."""
        self._known_high_watermark = min(high_watermark, log.log_end_offset)
        """The high watermark while this broker is not the leader: the checkpoint's, its own as leader, or the present
        leader's."""
        self._ledger: LeaderLedger | None = None
        self.is_self_fenced = False
        """True while this leader refuses clients because it is cut off (``broker.cluster.self_fencing``)."""
        self._deferred_state: PartitionState | None = None
        self._offline: tuple[ErrorCode, str] | None = None
        """The reason why the log cannot be used. Every caller gets a new error object: an error that is raised again
        would keep the frames of all its callers in memory."""
        self._flush_running = False
        self._flush_is_urgent = False
        self._acknowledgements = OffsetWaiters()
        self._flush_waiters = OffsetWaiters()
        self._deletions = OffsetWaiters()
        """Requests that have deleted records here and wait until the followers have done it too."""
        self.data_waiters = DataWaiters()
        """Waiting fetches of consumers: the high watermark wakes them."""
        self.follower_waiters = DataWaiters()
        """Waiting fetches of followers: every append wakes them, because the high watermark depends on them."""
        self.idle_watchers = IdleWatchers()
        log.on_start_advanced = self.idle_watchers.wake
        self._invisible = InvisibleAppends()

    # -- state -------------------------------------------------------------------------------------------------------

    @property
    def is_leader(self) -> bool:
        return self._ledger is not None

    @property
    def awaits_remote_log(self) -> bool:
        """True if this broker was elected with an empty log of a tiered topic, and does not lead before
        ``begin_leading``. The replica may have been wiped, and must not reuse the offsets of its remote segments."""
        return self._deferred_state is not None

    @property
    def is_offline(self) -> bool:
        """True if the log has failed or was deleted."""
        return self._offline is not None

    @property
    def is_flushing(self) -> bool:
        """True while records that this leader appended are being written to the disk."""
        return self._flush_running and self._ledger is not None

    @property
    def needs_follower_checks(self) -> bool:
        """False if ``check_followers`` has no effect until ``idle_watchers`` are woken."""
        ledger = self._ledger
        if ledger is None or not ledger.followers or self.is_offline:
            return False
        return bool(self._deletions) or not ledger.is_replicated(self.log.log_end_offset)

    def require_leader(self) -> LeaderLedger:
        """Return the leader's ledger. Raises ``KafkaError`` if this broker is not the leader or the log is offline."""
        if self._offline is not None:
            raise KafkaError(*self._offline)
        if self._ledger is None:
            raise KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER, f"this broker does not lead {self.topic_partition}")
        return self._ledger

    def require_serving(self) -> LeaderLedger:
        """Do the same as ``require_leader`` for the request of a client, which a self-fenced leader refuses too."""
        if self.is_self_fenced:
            raise KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER, CUT_OFF)
        return self.require_leader()

    def set_self_fenced(self, is_self_fenced: bool) -> None:
        """Fail the waiting and all later requests of clients, or serve them again. A new leader epoch does that too."""
        self.is_self_fenced = is_self_fenced
        if is_self_fenced:
            self._fail_waiters(KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER, CUT_OFF))

    @property
    def high_watermark(self) -> int:
        return self._ledger.high_watermark if self._ledger is not None else self._known_high_watermark

    @property
    def last_stable_offset(self) -> int:
        """The end for read_committed consumers: the first offset of an open transaction, or the high watermark."""
        unstable = self.log.producers.first_unstable_offset
        high_watermark = self.high_watermark
        if unstable is None:
            return high_watermark
        # The first records of an open transaction may have been deleted. A consumer cannot read below the log's start.
        return min(max(unstable, self.log.log_start_offset), high_watermark)

    def apply_image(self, image: PartitionImage, now_ms: int) -> None:
        """Apply the controller's decision on the leader, the replicas, the in-sync replicas and the epochs."""
        if image.partition_epoch <= self.partition_epoch:
            return
        self.end_group()
        self.idle_watchers.wake()
        new_term = image.leader_epoch != self.leader_epoch
        if new_term:
            self.is_self_fenced = False
        if image.leader == self._node_id != self.leader_id:
            self.inherited_end = 0 if self.leader_id < 0 or image.recovering else self.log.log_end_offset
        self.leader_id = image.leader
        self.leader_epoch = image.leader_epoch
        self.partition_epoch = image.partition_epoch
        self._deferred_state = None
        if image.leader != self._node_id:
            self._resign()
        elif self._ledger is None and self._may_have_lost_log():
            self._deferred_state = state_of(image)
        elif self._ledger is None or new_term:
            self._lead(state_of(image), now_ms)
        else:
            ledger = self._ledger
            if ledger.apply_partition_state(state_of(image), self._counted_offset(image.isr), now_ms) is not None:
                self._high_watermark_moved(ledger)
            # If the other replicas left the ISR, records that only they had stored safely must be flushed here now.
            self._appended(ledger)
            self._propose_recovered(ledger)

    def begin_leading(self, now_ms: int) -> None:
        """End ``awaits_remote_log``. The log ends where the remote one does, and all of that was committed."""
        state, self._deferred_state = self._deferred_state, None
        assert state is not None
        self.follow_high_watermark(self.log.log_end_offset)
        self._lead(state, now_ms)

    def set_offline(self, reason: str) -> None:
        """Fail all waiting and all later requests, because the log cannot be trusted any more."""
        self._end_service(ErrorCode.KAFKA_STORAGE_ERROR, reason)

    def set_deleted(self, code: ErrorCode) -> None:
        """Fail all requests: the topic was deleted, or the replica was moved to another broker."""
        self.hurry_flush()
        self._ledger = None
        self._end_service(code, f"this broker's replica of {self.topic_partition} was deleted")

    def replace_log(self, log: Log) -> None:
        """Continue with ``log``, a copy in another log directory that has the same records, flushed at least as far."""
        # End the delay of a pending flush of the old log.
        self.hurry_flush()
        assert log.log_end_offset == self.log.log_end_offset
        assert log.recovery_point >= min(self.log.recovery_point, log.log_end_offset)
        self.idle_watchers.wake()
        self.log = log
        log.on_start_advanced = self.idle_watchers.wake
        log.producers.record_high_watermark(self.high_watermark)
        if self._ledger is not None:
            self._flush_waiters.advance(log.recovery_point)
            self._appended(self._ledger)

    def set_config(self, config: LogConfig) -> None:
        """Apply a changed topic configuration from the next append on."""
        self.end_group()
        self.log.config = config
        if self._ledger is not None:
            self._ledger.min_insync_replicas = config.min_insync_replicas

    def check_leader_epoch(self, current_leader_epoch: int) -> None:
        """Raise ``KafkaError`` if a request's leader epoch is not the current one. A request may leave it out (-1)."""
        if current_leader_epoch not in (NO_EPOCH, self.leader_epoch):
            raise epoch_error(current_leader_epoch, self.leader_epoch)

    # -- append ------------------------------------------------------------------------------------------------------

    def begin_group(self, turn: Turn, charge: Callable[[Callback], None] | None) -> AppendGroup:
        """Write the open group, and return the next. Raises ``KafkaError`` as ``require_serving``."""
        self.end_group()
        group = self.open_group = AppendGroup(self.log, self.require_serving(), self._appends, FROM_CLIENT)
        self.is_restricted = self.admission.is_restricted(self.log, group.ledger)
        end = partial(self._end_if_open, group)
        turn.at_end(end if charge is None else partial(charge, end))
        return group

    def _end_if_open(self, group: AppendGroup) -> None:
        # A later group of the same turn is written by its own callback, which charges its own client.
        if self.open_group is group:
            self.end_group()

    def producers_for(self, header: BatchHeader) -> ProducerStateTable:
        """Return the producer state to check a batch against. It includes all accepted batches of its producer."""
        if self.open_group is not None and self.open_group.has_batch_of(header.producer_id):
            self.end_group()
        return self.log.producers

    def append(
        self,
        records: memoryview | bytes,
        *,
        origin: Origin,
        required_acks: int,
        now_ms: int,
        headers: Headers | None = None,
        guard: Guard | None = None,
    ) -> AppendResult:
        """Append as leader, and write at once. Raises ``KafkaError``; then nothing was appended.

        ``headers``: the batches of ``records``, if the caller has read them already. ``guard``: the result of
        ``start_verification``, if these are the first records of a transaction.
        """
        self.end_group()
        group = AppendGroup(self.log, self.require_serving(), self._appends, origin)
        result = group.add(records, headers or list(iter_headers(records)), AppendTerms(required_acks, now_ms), guard)
        self._write(group)
        return result

    def end_group(self) -> None:
        """Write the open group, if there is one, and report the outcome to its producers."""
        group = self.open_group
        if group is None:
            return
        self.open_group = None
        try:
            self._write(group)
        except KafkaError as error:
            # A new error: the frames of this one and its cause refer to the group, which would be a reference cycle.
            self._refuse_group(group, KafkaError(error.code, error.message))
        except Exception as error:  # A bug. The dispatch handles it, as if the handler had raised it.
            group.finish(error)
        else:
            group.finish(None)

    def _refuse_group(self, group: AppendGroup, error: KafkaError) -> None:
        for header in group.headers():
            record_refusal(self._settings.postponed, self.log, header, error, by_leader=self.is_leader)
        group.finish(error)

    def _write(self, group: AppendGroup) -> None:
        size = group.size
        if not size:
            return
        self.admission.record_write(self.log, size)
        group.write(self.log)
        self.idle_watchers.wake()
        self._invisible.add(self.log.log_end_offset, size)
        if self.follower_waiters:
            self.follower_waiters.notify(size)
        self._appended(group.ledger, urgent=group.is_urgent)

    def append_marker(self, marker: Marker, now_ms: int) -> AppendResult:
        """Append the marker that ends a transaction. Raises ``KafkaError``; then nothing was appended."""
        self.end_group()
        self.require_leader()
        batch = marker_batch(marker, now_ms)
        header = read_header(batch)
        self.log.producers.check_marker(header, marker.end, transaction_version=marker.transaction_version)
        return self.append(batch, origin=Origin.COORDINATOR, required_acks=ACKS_ALL, now_ms=now_ms)

    def start_verification(self, asker: Asker, now_ms: int, *, adds_partition: bool) -> Guard | None:
        """Return the guard that the first records of a transaction need in ``append``, or None if they need none.

        The caller asks the transaction coordinator before it uses the guard. Raises ``KafkaError``: this broker is not
        the leader, or INVALID_PRODUCER_EPOCH.
        """
        self.require_serving()
        return self._appends.verifications.start(self.log.producers, asker, now_ms, adds_partition=adds_partition)

    def expire_producers(self, now_ms: int, after_ms: int) -> Iterator[int]:
        """Forget producers and pending verifications that were unused for ``after_ms``, as work for ``run_step``."""
        self.log.producers.expiration_ms = after_ms
        self._appends.verifications.expire(now_ms, after_ms)
        yield from self.log.producers.expire_in_steps(now_ms)

    # -- acknowledgement ---------------------------------------------------------------------------------------------

    def is_acknowledged(self, last_offset: int, required_acks: int) -> bool:
        """Return True if a producer may be told that its records up to ``last_offset`` are stored."""
        high_watermark = -1 if self._ledger is None else self._ledger.high_watermark
        return durability.is_acknowledged(
            self._settings.flush_policy, self.log, high_watermark, last_offset=last_offset, required_acks=required_acks
        )

    def on_acknowledged(self, last_offset: int, resolve: Resolve, required_acks: int = ACKS_ALL) -> bool:
        """Return True if ``last_offset`` is acknowledged already; ``resolve`` is not called then.

        Otherwise call ``resolve`` later with None or the error. If the partition cannot be served any more, call it
        with the error before returning.
        """
        if self.is_acknowledged(last_offset, required_acks):
            return True
        try:
            self.require_serving()
        except KafkaError as error:
            # The waiting requests have failed already. One that is added now would wait for ever.
            resolve(error)
            return False
        waiters = self._acknowledgements if required_acks == ACKS_ALL else self._flush_waiters
        waiters.add(last_offset + 1, resolve)
        self.hurry_flush()
        return False

    def wait_acknowledged(self, last_offset: int) -> "asyncio.Future[None] | None":
        """Return a future that ends when ``last_offset`` is acknowledged with acks=all, or None if it is already."""
        future: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        return None if self.on_acknowledged(last_offset, partial(settle, future)) else future

    def wait_flushed(self) -> "asyncio.Future[None] | None":
        """Return a future that ends when all records are flushed and count towards the high watermark, or None if no
        flush is running. It fails with ``KafkaError``."""
        if not self.is_flushing:
            return None
        future: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._flush_waiters.add(self.log.log_end_offset, partial(settle, future))
        self.hurry_flush()
        return future

    def hurry_flush(self) -> None:
        """End the delay of the running flush, because a request waits for its records now."""
        if self._flush_running and not self._flush_is_urgent:
            self._flush_is_urgent = True
            self._settings.flushes.make_urgent(self.log)

    # -- read --------------------------------------------------------------------------------------------------------

    def read(self, offset: int, max_bytes: int, *, isolation: Isolation, at_least_one: bool) -> FileRegion | None:
        """Return whole batches, beginning with the one that holds ``offset``, or None if none is visible yet.

        Raises ``KafkaError(OFFSET_OUT_OF_RANGE)`` if ``offset`` is below the log's start or above its end.
        """
        if self._offline is not None:
            raise KafkaError(*self._offline)
        upper = self.upper_bound(isolation)
        log = self.log
        if offset < log.log_start_offset or offset > log.log_end_offset:
            if self.awaits_remote_log:
                raise KafkaError(
                    ErrorCode.NOT_LEADER_OR_FOLLOWER, f"the end of {self.topic_partition} is not known yet"
                )
            raise KafkaError(
                ErrorCode.OFFSET_OUT_OF_RANGE,
                f"{self.topic_partition} holds {log.log_start_offset} to {log.log_end_offset}, not {offset}",
            )
        if offset >= upper:
            if isolation is not LOG_END:
                self.hurry_flush()
            return None
        return log.read(offset, max_bytes, upper=upper, at_least_one=at_least_one)

    def waiters_of(self, isolation: Isolation) -> DataWaiters:
        """Return the waiting fetches to which one of this isolation belongs."""
        return self.follower_waiters if isolation is LOG_END else self.data_waiters

    def upper_bound(self, isolation: Isolation) -> int:
        """Return the first offset that a fetch of this isolation may not read."""
        if isolation is LOG_END:
            return self.log.log_end_offset
        return self.high_watermark if isolation is HIGH_WATERMARK else self.last_stable_offset

    def aborted_transactions(self, offset: int, region: FileRegion | None) -> list[tuple[int, int]]:
        """Return producer id and first offset of each aborted transaction with records in ``region``, read from
        ``offset``.

        Raises ``KafkaError(KAFKA_STORAGE_ERROR)``.
        """
        if region is None:
            return []
        try:
            transactions = self.log.aborted_transactions(offset, self.last_stable_offset)
        except OSError as error:
            raise self.log.fail_read(error) from error
        return [(aborted.producer_id, aborted.first_offset) for aborted in transactions]

    def record_fetch(self, target: FollowerFetch, replica_id: int, broker_epoch: int, now_ms: int) -> None:
        """Record the progress of a follower that fetches. Raises ``KafkaError`` if the node is not a replica."""
        ledger = self.require_leader()
        if target.fetch_offset < ledger.high_watermark:
            self.idle_watchers.wake()  # A member of the ISR may have lost records.
        has_room = target.max_bytes != NO_ROOM
        facts = ledger.record_fetch(
            replica_id,
            target.fetch_offset,
            now_ms,
            log_start_offset=target.log_start_offset,
            broker_epoch=broker_epoch,
            has_room=has_room,
            leader_has_room=has_room or self.admission.has_room(self.log),
        )
        if facts.high_watermark is not None:
            self._high_watermark_moved(ledger)
        if facts.isr_change is not None:
            self._settings.propose_isr(self, facts.isr_change)
        if facts.join_wait_ms is not None:
            end_ms = now_ms + facts.join_wait_ms
            asyncio.get_running_loop().call_later(facts.join_wait_ms / 1000, self._end_join_wait, ledger, end_ms)
        if self._deletions:
            self._deletions.advance(self.low_watermark)

    def check_followers(self, now_ms: int) -> None:
        """Propose to remove followers from the ISR that have lagged for too long. Call this regularly."""
        ledger = self._ledger
        if ledger is None or not ledger.followers or self.is_offline:
            return
        change = ledger.propose_shrink(now_ms)
        if change is not None:
            log.info("followers lag", partition=self.topic_partition, isr=ledger.isr, proposed=change.isr)
            self._settings.propose_isr(self, change)
        if self._deletions:
            self._deletions.advance(self.low_watermark)

    def waits_for(self, change: IsrChange) -> bool:
        """Return True if ``change`` was proposed and the controller's decision is not known yet."""
        return self._ledger is not None and self._ledger.pending_change is change

    def drop_proposal(self, change: IsrChange) -> None:
        """Take back ``change``, which the controller refused."""
        if self._ledger is not None and self._ledger.drop_proposal(change) is not None:
            self._high_watermark_moved(self._ledger)

    def end_offset_for_epoch(self, leader_epoch: int) -> tuple[int, int]:
        """Return the largest known epoch up to ``leader_epoch`` and its end offset, or (-1, -1) if there is none."""
        return self.log.epochs.end_offset_for(leader_epoch, self.log.log_end_offset)

    @property
    def low_watermark(self) -> int:
        """The smallest log start of all live replicas. Raises ``KafkaError`` if this broker is not the leader."""
        return self.require_leader().low_watermark(self.log.log_start_offset)

    def wait_deleted(self, offset: int) -> "asyncio.Future[None] | None":
        """Return a future that ends when the low watermark reaches ``offset``, or None if it has already. The future
        fails with ``KafkaError`` if this broker is no longer the leader."""
        if self.low_watermark >= offset:
            return None
        future: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self.idle_watchers.wake()
        self._deletions.add(offset, partial(settle, future))
        return future

    def delete_records_before(self, offset: int) -> int:
        """Move the log's start to ``offset`` (-1: to the high watermark), unless it is higher. Return that offset."""
        high_watermark = self.require_serving().high_watermark
        new_start = high_watermark if offset == -1 else offset
        if new_start < 0 or new_start > high_watermark:
            raise KafkaError(
                ErrorCode.OFFSET_OUT_OF_RANGE, f"{offset} is not between 0 and the high watermark {high_watermark}"
            )
        if "delete" not in self.log.config.cleanup_policy:
            raise KafkaError(ErrorCode.POLICY_VIOLATION, "records of a topic without cleanup.policy=delete stay")
        self.log.advance_log_start(new_start)
        self.follower_waiters.notify_changed()
        return new_start

    # -- following the leader ----------------------------------------------------------------------------------------

    def follow_high_watermark(self, high_watermark: int) -> None:
        """Set the high watermark of a log that copies another broker's (``broker.follower``)."""
        assert self._ledger is None
        self.idle_watchers.wake()
        self._known_high_watermark = high_watermark
        self.log.producers.record_high_watermark(high_watermark)
        self.data_waiters.notify_changed()

    def flush_copied(self) -> "asyncio.Future[None] | None":
        """Flush the copied records if the leader must not count them before. Return a future that ends then and fails
        with ``KafkaError``, or None if no flush is needed."""
        on_leaders_host = self.leader_id in self._local_brokers()
        if not durability.follower_flushes(self._settings.flush_policy, self.log, on_leaders_host=on_leaders_host):
            return None
        return self.flush()

    def flush(self) -> "asyncio.Future[None]":
        """Flush all records, whatever the policy is. The future fails with ``KafkaError``."""
        future: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        resolve = partial(settle, future)
        self._settings.flushes.when_flushed(self.log, self.log.log_end_offset, resolve, urgent=True)
        return future

    # -- private -----------------------------------------------------------------------------------------------------

    def _may_have_lost_log(self) -> bool:
        """Return True for an empty tiered log, unless this is its first leader. A restart begins a new epoch."""
        return self.log.config.remote_storage_enable and not self.log.log_end_offset and self.leader_epoch > 0

    def _lead(self, state: PartitionState, now_ms: int) -> None:
        end = self.log.log_end_offset
        # A leader that stays, as at the end of a reassignment, has seen every append. Forgetting its pending
        # verifications would abort their transactions.
        if self._ledger is None:
            self._appends.begin_epoch()
        try:
            self.log.epochs.assign(state.leader_epoch, end)
        except OSError as error:
            self.log.fail(error)
        self._ledger = LeaderLedger(
            node_id=self._node_id,
            state=state,
            log_end_offset=self._counted_offset(state.isr),
            epoch_start_offset=end,
            high_watermark=self.high_watermark,
            now_ms=now_ms,
            min_insync_replicas=self.log.config.min_insync_replicas,
            replica_lag_time_max_ms=self._settings.replica_lag_time_max_ms,
            eligible=self._eligible,
        )
        # Recovery treats every ended transaction as unstable. This releases those whose marker is below the high
        # watermark.
        self.log.producers.record_high_watermark(self._ledger.high_watermark)
        log.debug("became leader", partition=self.topic_partition, epoch=self.leader_epoch, log_end_offset=end)
        self._appended(self._ledger)
        self._propose_recovered(self._ledger)

    def _propose_recovered(self, ledger: LeaderLedger) -> None:
        """After an election from outside the ISR, such as after a kill, tell the controller that the log is recovered:
        an open log has recovered all that it can."""
        change = ledger.propose_recovered()
        if change is not None:
            self._settings.propose_isr(self, change)

    def _end_join_wait(self, ledger: LeaderLedger, end_ms: int) -> None:
        if ledger is self._ledger and not self.is_offline and ledger.record_time(end_ms) is not None:
            self._high_watermark_moved(ledger)

    def _resign(self) -> None:
        if self._ledger is None:
            return
        self._known_high_watermark = self._ledger.high_watermark
        self._ledger = None
        self._invisible.clear()
        self._fail_waiters(
            KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER, f"{self.topic_partition} is led by {self.leader_id} now")
        )

    def _counted_offset(self, isr: tuple[int, ...]) -> int:
        copies = 1 if len(isr) == 1 else 1 + len({*isr} - self._local_brokers() - {self._node_id})
        return durability.counted_offset(self._settings.flush_policy, self.log, copies)

    def _appended(self, ledger: LeaderLedger, *, urgent: bool = False) -> None:
        """Start a flush if one is needed, and move the high watermark. Called when the log or its flushed part grew.

        ``urgent``: the caller registers a request that waits for the flush right after this call.
        """
        counted = self._counted_offset(ledger.isr)
        # Requests that wait for a flush need one even if the flush policy demands none any more.
        if counted < self.log.log_end_offset or self._flush_waiters:
            self._ensure_flush(urgent)
        if ledger.record_append(counted) is not None:
            self._high_watermark_moved(ledger)

    def _ensure_flush(self, urgent: bool) -> None:
        """Start a flush unless one is running. Unless ``urgent``, it may be delayed until a request waits for it."""
        if not self._flush_running:
            self._flush_running = True
            log = self.log
            urgent = urgent or bool(self._acknowledgements or self._flush_waiters or self.data_waiters)
            self._flush_is_urgent = urgent
            self._settings.flushes.when_flushed(log, log.log_end_offset, partial(self._flushed, log), urgent=urgent)

    def _flushed(self, log: Log, error: KafkaError | None) -> None:
        self._flush_running = False
        if log is not self.log or (error is not None and error.code is ErrorCode.NOT_LEADER_OR_FOLLOWER):
            # The replica moved to another directory during the flush, or the log was truncated. The error does not
            # concern the present log.
            error = None
        if error is not None:
            self.set_offline(f"flush of {self.topic_partition}: {error}")
        elif self._ledger is not None:
            self._flush_waiters.advance(self.log.recovery_point)
            self._appended(self._ledger)

    def _end_service(self, code: ErrorCode, reason: str) -> None:
        self._offline = code, reason
        self._deferred_state = None
        self._fail_waiters(KafkaError(code, reason))

    def _fail_waiters(self, error: KafkaError) -> None:
        """Fail the requests that wait for an offset. Waiting fetches read again and find the error themselves."""
        self.idle_watchers.wake()
        if (group := self.open_group) is not None:
            self.open_group = None
            self._refuse_group(group, error)
        self._acknowledgements.fail(error)
        self._flush_waiters.fail(error)
        self._deletions.fail(error)
        self.data_waiters.notify_changed()
        self.follower_waiters.notify_changed()

    def _high_watermark_moved(self, ledger: LeaderLedger) -> None:
        """Wake the fetches and the producers that wait for the high watermark."""
        self.idle_watchers.wake()
        high_watermark = ledger.high_watermark
        visible_bytes = self._invisible.advance(high_watermark)
        ends_transaction = self.log.producers.record_high_watermark(high_watermark)
        if ends_transaction or not visible_bytes:
            # The marker of a transaction also makes older records visible, whose bytes were counted before. Those of
            # records from before this start of the broker were never counted. Only reading again shows their number.
            self.data_waiters.notify_changed()
        else:
            self.data_waiters.notify(visible_bytes)
        self._acknowledgements.advance(high_watermark)
