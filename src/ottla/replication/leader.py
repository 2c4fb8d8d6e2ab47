"""The leader's ledger of one partition: its followers, the in-sync replicas (ISR) and the high watermark.

Follows Kafka's leader rules (KIP-497 and later):
- The high watermark is the smallest log end offset of the *maximal* ISR, which includes replicas that are proposed but
  not confirmed yet. Only a replica that has reached the high watermark is proposed.
- The high watermark never falls. It does not move while the confirmed ISR is smaller than ``min.insync.replicas``.
- A change of the ISR is proposed to the controller. It is pending until the controller answers or publishes new
  metadata.

Under constant load the high watermark has moved on by the time of each fetch, so a replica outside the ISR would never
reach it. So it waits briefly for a replica that is one round trip behind (the *join wait*). Apache Kafka waits up to
``replica.lag.time.max.ms`` for any replica that was caught up within that time (docs/design/replication.md#followers).

A follower whose disk is full leaves the ISR with the next records, without the wait of the lag time, and stays out. But
if fewer than ``min.insync.replicas`` members have room, it is *needed*: it stays or joins, and producers are refused.

With a single replica the high watermark is the end of the log.

Replicas are node ids. ``eligible(node_id, broker_epoch)`` returns True if a broker may join: it is registered with that
epoch, not fenced and not shutting down. Invariant: the confirmed ISR is a subset of the maximal one.

An acks=all producer is answered at once when the high watermark passes its records, and then the confirmed ISR has
enough members. So NOT_ENOUGH_REPLICAS_AFTER_APPEND is never sent. Apache Kafka answers a little later, and sends it if
the ISR has shrunk meanwhile.
"""

from collections.abc import Callable, Iterable
from enum import Enum
from typing import Final, NamedTuple

from msgspec import Struct

from ottla.wire.errors import ErrorCode, KafkaError

__all__ = [
    "NO_BROKER_EPOCH",
    "Eligibility",
    "FetchFacts",
    "FollowerState",
    "IsrChange",
    "LeaderLedger",
    "LeaderRecoveryState",
    "PartitionState",
]

UNKNOWN_OFFSET: Final = -1
NO_BROKER_EPOCH: Final = -1
NEVER: Final = -(2**62)
REPLICA_LAG_TIME_MAX_MS_DEFAULT: Final = 30_000
JOIN_ROUND_TRIP_MS_MAX: Final = 2000
"""A follower that needs longer from one fetch to the next gets no join wait."""
JOIN_WAIT_ROUND_TRIPS: Final = 2
JOIN_WAIT_MARGIN_MS: Final = 100
JOIN_BACKOFF_WAITS: Final = 10
"""After a join wait that was in vain, the follower gets no other one for this multiple of its length."""

Eligibility = Callable[[int, int], bool]


class LeaderRecoveryState(Enum):
    """RECOVERING if the leader was elected from outside the ISR and may lack records."""

    RECOVERED = 0
    RECOVERING = 1


class PartitionState(Struct, frozen=True, kw_only=True):
    """The state of a partition that the controller has decided."""

    leader_epoch: int
    partition_epoch: int
    replicas: tuple[int, ...]
    isr: tuple[int, ...]
    adding_replicas: tuple[int, ...] = ()
    removing_replicas: tuple[int, ...] = ()
    leader_recovery_state: LeaderRecoveryState = LeaderRecoveryState.RECOVERED


class IsrChange(Struct, frozen=True, kw_only=True):
    """A proposal to the controller (AlterPartition): the new ISR, with the last known broker epoch of each replica."""

    leader_epoch: int
    partition_epoch: int
    isr: tuple[int, ...]
    broker_epochs: tuple[int, ...]
    leader_recovery_state: LeaderRecoveryState = LeaderRecoveryState.RECOVERED


class FetchFacts(NamedTuple):
    """The effects of a follower's fetch: the new high watermark if it moved, and a change of the ISR to propose.

    ``join_wait_ms`` is the length of a join wait that has begun. Call ``LeaderLedger.record_time`` when it is over.
    """

    high_watermark: int | None
    isr_change: IsrChange | None
    join_wait_ms: int | None = None


class FollowerState:
    """The leader's knowledge of one follower, from its fetches."""

    __slots__ = (
        "broker_epoch",
        "join_backoff_end_ms",
        "join_wait_end_ms",
        "last_caught_up_ms",
        "last_fetch_high_watermark",
        "last_fetch_leader_end_offset",
        "last_fetch_ms",
        "log_end_offset",
        "log_start_offset",
    )

    def __init__(self) -> None:
        self.log_end_offset = UNKNOWN_OFFSET
        self.log_start_offset = UNKNOWN_OFFSET
        self.last_fetch_leader_end_offset = 0
        self.last_fetch_ms = NEVER
        self.last_caught_up_ms = NEVER
        self.broker_epoch = NO_BROKER_EPOCH
        self.last_fetch_high_watermark = 0
        self.join_wait_end_ms: int | None = None
        """Set while the high watermark waits for this follower, although it is outside the maximal ISR."""
        self.join_backoff_end_ms = NEVER

    def record_fetch(self, fetch_offset: int, log_start_offset: int, leader_end_offset: int, now_ms: int) -> None:
        """Record a fetch. A follower that reaches the leader's end at its previous fetch was caught up at that time."""
        if fetch_offset >= leader_end_offset:
            self.last_caught_up_ms = max(self.last_caught_up_ms, now_ms)
        elif fetch_offset >= self.last_fetch_leader_end_offset:
            self.last_caught_up_ms = max(self.last_caught_up_ms, self.last_fetch_ms)
        self.log_end_offset = fetch_offset
        self.log_start_offset = log_start_offset
        self.last_fetch_leader_end_offset = leader_end_offset
        self.last_fetch_ms = now_ms

    def reset(self, *, in_sync: bool, new_leader_epoch: bool, leader_end_offset: int, now_ms: int) -> None:
        """Begin a new leader epoch. Members of the ISR count as caught up for one lag time."""
        if new_leader_epoch:
            self.join_wait_end_ms = None
            self.log_end_offset = UNKNOWN_OFFSET
            self.log_start_offset = UNKNOWN_OFFSET
            self.last_fetch_leader_end_offset = 0
            self.last_fetch_ms = NEVER
            self.last_caught_up_ms = now_ms if in_sync else NEVER
        else:
            self.last_fetch_leader_end_offset = leader_end_offset
            self.last_fetch_ms = now_ms if in_sync else NEVER
            self.last_caught_up_ms = now_ms if in_sync else NEVER

    def keeps_pace(self, fetch_offset: int, now_ms: int) -> bool:
        """Return True if a fetch, not yet recorded, shows that one round trip has copied all that was committed.

        A follower that is refused or throttled does not advance. One that was down or paused has taken too long.
        """
        return (
            fetch_offset > self.log_end_offset
            and fetch_offset >= self.last_fetch_high_watermark
            and 0 <= now_ms - self.last_fetch_ms <= JOIN_ROUND_TRIP_MS_MAX
        )

    def is_caught_up(self, leader_end_offset: int, now_ms: int, lag_time_max_ms: int) -> bool:
        return self.log_end_offset >= leader_end_offset or now_ms - self.last_caught_up_ms <= lag_time_max_ms


class LeaderLedger:
    """The state of a partition's leader. Times are wall-clock milliseconds of this node."""

    __slots__ = (
        "_eligible",
        "_epoch_start_offset",
        "_followers",
        "_isr",
        "_log_end_offset",
        "_maximal_isr",
        "_pending",
        "_retention_delayed_ms",
        "_state",
        "_without_room",
        "high_watermark",
        "isr",
        "leader_epoch",
        "min_insync_replicas",
        "node_id",
        "replica_lag_time_max_ms",
    )

    def __init__(
        self,
        *,
        node_id: int,
        state: PartitionState,
        log_end_offset: int,
        high_watermark: int,
        now_ms: int,
        epoch_start_offset: int | None = None,
        min_insync_replicas: int = 1,
        replica_lag_time_max_ms: int = REPLICA_LAG_TIME_MAX_MS_DEFAULT,
        eligible: Eligibility = lambda node_id, broker_epoch: True,
    ) -> None:
        """Become leader. ``high_watermark`` is from the checkpoint or from the time as follower.

        ``epoch_start_offset`` is the end of the log, if the flush policy counts only a part of it
        (``log_end_offset``).
        """
        self.node_id = node_id
        self.min_insync_replicas = min_insync_replicas
        self.replica_lag_time_max_ms = replica_lag_time_max_ms
        self._eligible = eligible
        self._log_end_offset = log_end_offset
        self._epoch_start_offset = log_end_offset if epoch_start_offset is None else epoch_start_offset
        self.high_watermark = min(high_watermark, self._epoch_start_offset)
        self._state = state
        self._pending: IsrChange | None = None
        self._followers: dict[int, FollowerState] = {}
        self._without_room: set[int] = set()
        self._retention_delayed_ms: int | None = None
        """The time since which local retention waits for a follower."""
        self._adopt(state, now_ms, new_leader_epoch=True)
        self._advance()

    # State

    @property
    def end_is_known(self) -> bool:
        """False while the high watermark may be below the one that consumers know from the last leader (KIP-207)."""
        return self.high_watermark >= self._epoch_start_offset

    @property
    def log_end_offset(self) -> int:
        return self._log_end_offset

    @property
    def partition_epoch(self) -> int:
        return self._state.partition_epoch

    @property
    def replicas(self) -> tuple[int, ...]:
        return self._state.replicas

    @property
    def maximal_isr(self) -> tuple[int, ...]:
        """The confirmed and the proposed replicas, in ascending order."""
        return tuple(sorted(self._maximal_isr))

    @property
    def pending_change(self) -> IsrChange | None:
        return self._pending

    @property
    def followers(self) -> dict[int, FollowerState]:
        """The followers by node id. Read only."""
        return self._followers

    @property
    def effective_min_insync_replicas(self) -> int:
        """``min.insync.replicas``, but at most the number of replicas."""
        return min(self.min_insync_replicas, len(self._state.replicas))

    @property
    def is_under_min_isr(self) -> bool:
        return len(self._isr) < self.effective_min_insync_replicas

    def needed_without_room(self) -> tuple[int, ...]:
        """Return the in-sync followers whose disks are full, if too few members are left without them."""
        if not self._without_room or self._has_enough_with_room():
            return ()
        return tuple(sorted(self._without_room & self._isr))

    def is_replicated(self, log_end_offset: int) -> bool:
        """Return True if all replicas are in the ISR, have all records, and no change of the ISR is pending.

        Time alone changes nothing then: a follower that has all records never lags.
        """
        return (
            self._pending is None
            and self.high_watermark == log_end_offset
            and all(
                node_id in self._isr and follower.log_end_offset == log_end_offset
                for node_id, follower in self._followers.items()
            )
        )

    def is_known_at(self, replica_id: int, fetch_offset: int, log_start_offset: int) -> bool:
        """Return True if a follower is in the ISR and its last recorded fetch had these offsets."""
        follower = self._followers.get(replica_id)
        return (
            follower is not None
            and replica_id in self._isr
            and (follower.log_end_offset, follower.log_start_offset) == (fetch_offset, log_start_offset)
        )

    def waits_for(self, replica_id: int) -> bool:
        """Return True if the high watermark cannot pass the end of this follower's log."""
        follower = self._followers.get(replica_id)
        return follower is not None and self._is_waited_for(replica_id, follower)

    def low_watermark(self, leader_log_start_offset: int) -> int:
        """Return the smallest log start offset of all live replicas. DeleteRecords waits for it."""
        lowest = leader_log_start_offset
        for node_id, follower in self._followers.items():
            # A broker that has registered again is alive, although its last fetch had an older epoch.
            if follower.log_start_offset < lowest and self._eligible(node_id, NO_BROKER_EPOCH):
                lowest = follower.log_start_offset
        return lowest

    def check_acks_all(self) -> None:
        """Raise ``KafkaError(NOT_ENOUGH_REPLICAS)`` if an append with acks=all must be refused."""
        if self.is_under_min_isr:
            raise KafkaError(
                ErrorCode.NOT_ENOUGH_REPLICAS,
                f"The size of the current ISR {sorted(self._isr)} is insufficient to satisfy the min.isr requirement "
                f"of {self.effective_min_insync_replicas}",
            )

    # Events

    def record_append(self, log_end_offset: int) -> int | None:
        """Record the new end of the leader's log. Return the new high watermark if it moved."""
        self._log_end_offset = log_end_offset
        if log_end_offset <= self.high_watermark:
            return None
        if not self._followers:
            self.high_watermark = log_end_offset
            return log_end_offset
        return self._advance()

    def record_fetch(
        self,
        replica_id: int,
        fetch_offset: int,
        now_ms: int,
        *,
        log_start_offset: int = UNKNOWN_OFFSET,
        broker_epoch: int = NO_BROKER_EPOCH,
        has_room: bool = True,
        leader_has_room: bool = True,
    ) -> FetchFacts:
        """Record a fetch of a follower, which has all records below ``fetch_offset``.

        A leader without room takes no records, so it keeps the followers that have none either.

        Raises ``KafkaError``: UNKNOWN_LEADER_EPOCH if the node is not a known replica, NOT_LEADER_OR_FOLLOWER if the
        broker has registered again since.
        """
        follower = self._followers.get(replica_id)
        if follower is None:
            raise KafkaError(
                ErrorCode.UNKNOWN_LEADER_EPOCH,
                f"node {replica_id} is not among the replicas {list(self._state.replicas)} of leader epoch "
                f"{self._state.leader_epoch}",
            )
        if NO_BROKER_EPOCH < broker_epoch < follower.broker_epoch:
            raise KafkaError(
                ErrorCode.NOT_LEADER_OR_FOLLOWER,
                f"fetch of node {replica_id} carries broker epoch {broker_epoch}, {follower.broker_epoch} is known",
            )
        if broker_epoch > NO_BROKER_EPOCH:
            follower.broker_epoch = broker_epoch
        if has_room:
            self._without_room.discard(replica_id)
        else:
            self._without_room.add(replica_id)
        previous_offset = follower.log_end_offset
        join_wait_ms = None
        if replica_id not in self._maximal_isr:
            join_wait_ms = self._update_join_wait(replica_id, follower, fetch_offset, now_ms)
        moved = previous_offset != fetch_offset
        follower.record_fetch(fetch_offset, log_start_offset, self._log_end_offset, now_ms)
        follower.last_fetch_high_watermark = self.high_watermark
        if has_room or not (leader_has_room and self._has_enough_with_room()):
            isr_change = self._propose_expansion(replica_id, follower)
        elif fetch_offset >= self._log_end_offset and previous_offset in (UNKNOWN_OFFSET, fetch_offset):
            # In an idle partition, a full follower takes no space and delays no producer.
            isr_change = None
        else:
            isr_change = self._propose_without(replica_id)
        return FetchFacts(self._advance() if moved or isr_change else None, isr_change, join_wait_ms)

    def record_idle_fetch(self, replica_id: int, fetch_ms: int) -> None:
        """Record the last of the fetches that skipped this partition, because the follower had all its records.

        Call this before the next ``record_append``. Otherwise the follower would seem to have lagged since the
        partition became idle.
        """
        follower = self._followers.get(replica_id)
        if follower is not None and follower.log_end_offset >= self._log_end_offset:
            follower.last_fetch_ms = max(follower.last_fetch_ms, fetch_ms)
            follower.last_caught_up_ms = max(follower.last_caught_up_ms, fetch_ms)

    def record_time(self, now_ms: int) -> int | None:
        """End the join waits whose time is over. Return the new high watermark if it moved."""
        for follower in self._followers.values():
            if follower.join_wait_end_ms is not None and follower.join_wait_end_ms <= now_ms:
                follower.join_wait_end_ms = None
        return self._advance()

    def limit_local_retention(self, upper: int, now_ms: int) -> int:
        """Return the offset below which tiered records may leave the disk now, if retention allows it below ``upper``.

        Followers copy only local records, so a live follower that is catching up delays their deletion. Otherwise they
        could be gone each time that it arrives. A delay ends after the lag time, so that the disk cannot fill up.
        """
        needed = upper
        for node_id, follower in self._followers.items():
            if UNKNOWN_OFFSET < follower.log_end_offset < needed and self._eligible(node_id, follower.broker_epoch):
                needed = follower.log_end_offset
        if self._retention_delayed_ms is None:
            self._retention_delayed_ms = now_ms
        if needed < upper and 0 <= now_ms - self._retention_delayed_ms < self.replica_lag_time_max_ms:
            return needed
        self._retention_delayed_ms = None
        return upper

    def isr_shrink_candidates(self, now_ms: int) -> tuple[int, ...]:
        """Return the members of the ISR that have lagged for too long, or none while a change is pending."""
        if self._pending is not None:
            return ()
        return tuple(
            node_id
            for node_id in self._state.isr
            if node_id != self.node_id
            and not self._followers[node_id].is_caught_up(self._log_end_offset, now_ms, self.replica_lag_time_max_ms)
        )

    def propose_shrink(self, now_ms: int) -> IsrChange | None:
        """Propose the ISR without the lagging replicas. Return the change, or None if no replica lags."""
        lagging = self.isr_shrink_candidates(now_ms)
        if not lagging:
            return None
        return self._propose(node_id for node_id in self._state.isr if node_id not in lagging)

    def propose_recovered(self) -> IsrChange | None:
        """Return the change that ends this leader's recovery, or None if it was not in one."""
        if self._pending is not None or self._state.leader_recovery_state is LeaderRecoveryState.RECOVERED:
            return None
        return self._propose(self._state.isr)

    def apply_partition_state(self, state: PartitionState, log_end_offset: int, now_ms: int) -> int | None:
        """Apply the controller's decision, from metadata or an answer. Return the new high watermark if it moved.

        A state that is not newer than the known one is ignored.
        """
        known = (self._state.leader_epoch, self._state.partition_epoch)
        if (state.leader_epoch, state.partition_epoch) <= known:
            return None
        self._log_end_offset = log_end_offset
        new_leader_epoch = state.leader_epoch > self._state.leader_epoch
        if new_leader_epoch:
            self._epoch_start_offset = log_end_offset
        self._adopt(state, now_ms, new_leader_epoch=new_leader_epoch)
        return self._advance()

    def drop_proposal(self, change: IsrChange) -> int | None:
        """Take back a change that the controller refused. Return the new high watermark if it moved.

        Only for refusals after which the change cannot have been made. After a lost answer it stays pending and is sent
        again.
        """
        if self._pending != change:
            return None
        self._pending = None
        self._maximal_isr = self._isr
        return self._advance()

    # Private

    def _adopt(self, state: PartitionState, now_ms: int, *, new_leader_epoch: bool) -> None:
        self._state = state
        self._pending = None
        self.leader_epoch = state.leader_epoch
        self.isr = state.isr
        """The confirmed ISR."""
        self._isr = frozenset(state.isr)
        self._maximal_isr = self._isr
        known = self._followers
        self._followers = {
            node_id: known.get(node_id) or FollowerState() for node_id in state.replicas if node_id != self.node_id
        }
        for node_id, follower in self._followers.items():
            if new_leader_epoch or node_id not in known:
                follower.reset(
                    in_sync=node_id in self._isr,
                    new_leader_epoch=True,
                    leader_end_offset=self._log_end_offset,
                    now_ms=now_ms,
                )

    def _advance(self) -> int | None:
        followers = self._followers
        target = self._log_end_offset
        if target <= self.high_watermark or len(self._isr) < self.effective_min_insync_replicas:
            return None
        for node_id, follower in followers.items():
            if follower.log_end_offset < target and self._is_waited_for(node_id, follower):
                target = follower.log_end_offset
        if target <= self.high_watermark:
            return None
        self.high_watermark = target
        return target

    def _has_enough_with_room(self) -> bool:
        return len(self._isr - self._without_room) >= self.effective_min_insync_replicas

    def _is_waited_for(self, node_id: int, follower: FollowerState) -> bool:
        return node_id in self._maximal_isr or follower.join_wait_end_ms is not None

    def _update_join_wait(self, replica_id: int, follower: FollowerState, fetch_offset: int, now_ms: int) -> int | None:
        """Begin or end the join wait of a follower outside the maximal ISR. Return the length of one that begins."""
        if fetch_offset >= self.high_watermark:
            if follower.join_wait_end_ms is not None:
                follower.join_wait_end_ms = None
                follower.join_backoff_end_ms = NEVER
            return None
        if now_ms < follower.join_backoff_end_ms or not follower.keeps_pace(fetch_offset, now_ms):
            return None
        could_be_proposed = self._pending is None and self.end_is_known
        if (
            not could_be_proposed
            or replica_id in self._without_room
            or not self._eligible(replica_id, follower.broker_epoch)
        ):
            return None
        wait_ms = JOIN_WAIT_ROUND_TRIPS * (now_ms - follower.last_fetch_ms) + JOIN_WAIT_MARGIN_MS
        follower.join_wait_end_ms = now_ms + wait_ms
        follower.join_backoff_end_ms = follower.join_wait_end_ms + JOIN_BACKOFF_WAITS * wait_ms
        return wait_ms

    def _propose_expansion(self, replica_id: int, follower: FollowerState) -> IsrChange | None:
        """Propose to add a follower that has all committed records and all records of earlier leaders."""
        if self._pending is not None or replica_id in self._isr:
            return None
        if follower.log_end_offset < max(self.high_watermark, self._epoch_start_offset):
            return None
        if not self._eligible(replica_id, follower.broker_epoch):
            return None
        return self._propose((*self._state.isr, replica_id))

    def _propose_without(self, replica_id: int) -> IsrChange | None:
        if self._pending is not None or replica_id not in self._isr:
            return None
        return self._propose(node_id for node_id in self._state.isr if node_id != replica_id)

    def _propose(self, isr: Iterable[int]) -> IsrChange:
        members = tuple(isr)
        change = IsrChange(
            leader_epoch=self._state.leader_epoch,
            partition_epoch=self._state.partition_epoch,
            isr=members,
            broker_epochs=tuple(
                NO_BROKER_EPOCH if node_id == self.node_id else self._followers[node_id].broker_epoch
                for node_id in members
            ),
        )
        self._pending = change
        self._maximal_isr = self._isr | frozenset(members)
        return change
