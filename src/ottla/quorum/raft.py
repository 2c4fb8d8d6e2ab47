"""KRaft as a protocol machine: ``step(event, now_ms) -> Effects`` (KIP-595, KIP-853, KIP-996).

Invariants, checked by the simulation: an epoch has at most one leader; epoch and high watermark never fall; a majority
of voters has all records below the high watermark on disk; committed records never change. The machine owns all timers
(randomised by the injected ``Random``); ``next_deadline`` returns the next one. A single voter elects itself in
``start`` by the same steps as any other voter, and commits alone after its flush.

This module has elections. ``leading`` has the part of the leader that serves the log, ``following`` that of the
follower, ``voter_changes`` that of the leader when voters are added and removed, ``catching_up`` the rules for
a voter that may have lost its disk, ``leader_crash`` those for a leader that refuses connections.
"""

from collections.abc import Callable, Mapping
from random import Random
from typing import Any, ClassVar, assert_never

from msgspec import Struct

from ottla.model import Uuid
from ottla.model.backoff import backoff_delay
from ottla.quorum import catching_up, following, leader_crash, leading, voter_changes
from ottla.quorum.effects import (
    AnswerEpochChange,
    AnswerVote,
    Effects,
    LeaderChange,
    LogAppend,
    QuorumState,
    Refusal,
    RoleChange,
    SendBeginQuorumEpoch,
    SendEndQuorumEpoch,
    SendVote,
)
from ottla.quorum.events import (
    AddVoterRequested,
    BeginQuorumEpochRequested,
    EndQuorumEpochRequested,
    EpochChangeAnswered,
    Event,
    FetchAnswered,
    FetchFailed,
    FetchRequested,
    FetchSnapshotAnswered,
    FetchSnapshotRequested,
    LogFlushed,
    Proposed,
    RemoveVoterRequested,
    ResignRequested,
    Stalled,
    Tick,
    UpdateVoterRequested,
    UpgradeRequested,
    VersionsAnswered,
    VoteAnswered,
    VoteRequested,
    VoterUpdated,
)
from ottla.quorum.ledger import LogLedger
from ottla.quorum.pending import PendingEffects
from ottla.quorum.progress import ReplicaProgress
from ottla.quorum.roles import (
    Candidate,
    Follower,
    Leader,
    Prospective,
    Resigned,
    Role,
    Unattached,
)
from ottla.quorum.voters import QuorumRecords, Voter, VoterEndpoint, VoterHistory, VoterSet


class RaftSettings(Struct, frozen=True, kw_only=True):
    """``controller.quorum.*``; times in milliseconds.

    ``voters`` are those that the configuration names. They count until the log names others. ``contacts`` are asked for
    the leader by a node that knows none: numbers below zero, which stand for ``controller.quorum.bootstrap.servers``.
    """

    node_id: int
    voters: tuple[int, ...] = ()
    directory_id: Uuid | None = None
    endpoints: tuple[VoterEndpoint, ...] = ()
    """The addresses of this node for the other voters; empty if it is no controller."""
    contacts: tuple[int, ...] = ()
    auto_join: bool = False
    fast_failover: bool = True
    election_timeout_ms: int = 1000
    fetch_timeout_ms: int = 2000
    election_backoff_max_ms: int = 1000
    request_timeout_ms: int = 2000
    retry_backoff_ms: int = 20

    @property
    def own(self) -> Voter:
        """This node as a voter."""
        return Voter(
            node_id=self.node_id,
            directory_id=self.directory_id,
            endpoints=self.endpoints,
            lowest=0,
            highest=voter_changes.HIGHEST_KRAFT_VERSION,
        )


class Raft:
    """The quorum as one node knows it. Callers may read ``epoch``, ``leader_id``, ``role`` and ``high_watermark``."""

    def __init__(
        self,
        settings: RaftSettings,
        ledger: LogLedger,
        stored: QuorumState,
        *,
        rng: Random,
        high_watermark: int = 0,
        history: VoterHistory | None = None,
    ) -> None:
        """``history`` has the voters that the log names."""
        self.settings = settings
        self.ledger = ledger
        self.history = history or VoterHistory()
        self.history.configured = VoterSet.of(settings.voters)
        self.epoch = max(stored.epoch, ledger.last_epoch)
        self.voted_id = stored.voted_id if stored.epoch == self.epoch else None
        self.voted_directory_id = stored.voted_directory_id if stored.epoch == self.epoch else None
        self.leader_id = stored.leader_id if stored.epoch == self.epoch else None
        self.is_catching_up = stored.catching_up
        self.log_ends: dict[int, tuple[int, int]] = {}
        """The last epoch and the end offset that each voter has named in its latest request for a vote."""
        self.high_watermark = high_watermark
        """Never -1: the content of a snapshot is committed, and an empty log is committed up to 0."""
        self.role: Role = Unattached(election_deadline=0)
        self.rng = rng
        self.fetch_retry_at = 0
        self.fetch_in_flight_until: int | None = None
        self.may_join = True
        """The shell clears this while ``auto_join`` must not act: only the metadata shows a decommissioning."""
        self.suspicion: leader_crash.LeaderSuspicion | None = None
        self.out = PendingEffects()

    # --- entry points -------------------------------------------------------------------------------------------

    def start(self, now_ms: int) -> Effects:
        """Take the first step, from the stored state. After it, a single voter is the leader."""
        # If there is no leader to wait for, begin soon. The other voters name one when they refuse the pre-vote.
        soon = now_ms + self.rng.randrange(self.settings.election_timeout_ms // 5)
        if self.is_only_voter:
            self._become_candidate(now_ms)
        elif self.leader_id not in (None, self.settings.node_id):
            self._become_follower(self.leader_id, now_ms)
        elif self.leader_id is not None and self.is_electable:
            self.role = Resigned(election_deadline=soon, preferred_candidates=())
        else:
            self.role = Unattached(election_deadline=soon if self.epoch == 0 else self._election_deadline(now_ms))
        following.drive(self, now_ms)
        return self._flush_effects()

    def step(self, event: Event, now_ms: int) -> Effects:
        """Handle one event and return all its effects."""
        self._HANDLERS[type(event)](self, event, now_ms)
        following.drive(self, now_ms)
        return self._flush_effects()

    def next_deadline(self) -> int | None:
        """Return the time at which the next ``Tick`` is due."""
        deadlines: list[int] = []
        match self.role:
            case Leader() as leader:
                deadlines.extend(fetch.deadline for fetch in leader.parked)
                if leader.change is not None:
                    deadlines.append(leader.change.deadline)
                if not self.is_only_voter:
                    deadlines.extend((leader.begin_epoch_deadline, leader.check_quorum_deadline))
            case Follower() as follower:
                deadlines.append(follower.fetch_deadline)
            case role:
                if self.is_electable:
                    deadlines.append(role.election_deadline)
        if following.target(self) is not None:
            in_flight = self.fetch_in_flight_until
            deadlines.append(self.fetch_retry_at if in_flight is None else in_flight)
        return min(deadlines, default=None)

    @property
    def is_leader(self) -> bool:
        return isinstance(self.role, Leader)

    @property
    def leader_high_watermark(self) -> int:
        """The high watermark for answers to other nodes: -1 until this leader has committed a record of its epoch.

        Before that, a follower may know a higher one, and Apache Kafka ends its process if it gets a lower one.
        """
        is_known = isinstance(self.role, Leader) and self.high_watermark > self.role.epoch_start_offset
        return self.high_watermark if is_known else -1

    # --- timers -------------------------------------------------------------------------------------------------

    def _on_tick(self, _event: Tick, now_ms: int) -> None:
        match self.role:
            case Leader() as leader:
                leading.answer_parked(self, leader, now_ms)
                voter_changes.expire(self, leader, now_ms)
                self._keep_leading(leader, now_ms)
            case Follower() as follower:
                if now_ms >= follower.fetch_deadline:
                    self._lose_leader(now_ms)
            case Prospective() | Candidate() as role:
                if now_ms >= role.election_deadline:
                    self._become_prospective(now_ms)
            case Unattached() | Resigned() as role:
                if self.is_electable and now_ms >= role.election_deadline:
                    self._leave_resigned_epoch(role)
                    self._become_prospective(now_ms)
            case _:
                assert_never(self.role)
        in_flight = self.fetch_in_flight_until
        if in_flight is not None and now_ms >= in_flight:
            self.fetch_in_flight_until = None

    def _lose_leader(self, now_ms: int) -> None:
        """Stand for election, or look for the leader."""
        if self.is_electable:
            self._become_prospective(now_ms)
            return
        self.role = Unattached(election_deadline=self._election_deadline(now_ms))
        self.leader_id = None
        self.fetch_in_flight_until = None
        self._note_role()

    def _leave_resigned_epoch(self, role: Unattached | Resigned) -> None:
        """Go to the next epoch, without a vote in it: a node that resigned may not lead the same epoch again."""
        if isinstance(role, Resigned):
            self.epoch += 1
            self.voted_id = None
            self.leader_id = None
            self.out.state_changed = True

    def _keep_leading(self, leader: Leader, now_ms: int) -> None:
        if self.is_only_voter:
            return
        if now_ms >= leader.check_quorum_deadline:
            if leader.count_alive(self.settings.node_id, since=now_ms - self._check_quorum_ms()) < self.voters.majority:
                self.resign(now_ms)
                return
            leader.check_quorum_deadline = now_ms + self._check_quorum_ms() // 2
        if now_ms >= leader.begin_epoch_deadline:
            leader.begin_epoch_deadline = now_ms + self.settings.fetch_timeout_ms // 2
            stale = now_ms - self.settings.fetch_timeout_ms // 2
            self._send_begin_epoch(
                lambda voter: voter not in leader.acknowledged or leader.voters[voter].last_fetch_ms < stale
            )

    def _check_quorum_ms(self) -> int:
        return self.settings.fetch_timeout_ms * 3 // 2

    # --- elections ----------------------------------------------------------------------------------------------

    def _become_prospective(self, now_ms: int) -> None:
        # ``leader_id`` stays set: the node still accepts its leader until it wins the pre-vote.
        me, absent = self.settings.node_id, leader_crash.absent_voters(self, now_ms)
        self.role = Prospective(granted={me}, rejected=absent, election_deadline=self._election_deadline(now_ms))
        self._note_role()
        self._ask_for_votes(pre_vote=True)
        if self._has_won({me}):
            self._become_candidate(now_ms)

    def _become_candidate(self, now_ms: int) -> None:
        me = self.settings.node_id
        self.epoch += 1
        self.voted_id, self.voted_directory_id = me, self.settings.directory_id
        self.leader_id = None
        self.out.state_changed = True
        self.role = Candidate(granted={me}, rejected=set(), election_deadline=self._election_deadline(now_ms))
        self._note_role()
        self._ask_for_votes(pre_vote=False)
        if self._has_won({me}):
            self._become_leader({me}, now_ms)

    def _become_leader(self, granted: set[int], now_ms: int) -> None:
        me, voters = self.settings.node_id, self.voters.ids
        self.leader_id = me
        self.is_catching_up = False
        self.out.state_changed = True
        start = self.ledger.end_offset
        leader = Leader(
            epoch_start_offset=start,
            voters={voter: ReplicaProgress() for voter in voters},
            acknowledged={me},
            begin_epoch_deadline=now_ms + self.settings.fetch_timeout_ms // 2,
            check_quorum_deadline=now_ms + self._check_quorum_ms(),
        )
        for progress in leader.voters.values():
            progress.last_fetch_ms = now_ms
        self.role = leader
        self._note_role()
        quorum = voter_changes.records_of_epoch(self, leader)
        change = LeaderChange(leader_id=me, voters=voters, granting_voters=tuple(sorted(granted)), quorum=quorum)
        self.append(1 + quorum.count, change, epoch=self.epoch, quorum=quorum)
        self._send_begin_epoch(lambda voter: voter != me)
        # A removed voter of Apache Kafka asks only its controller.quorum.bootstrap.servers for the leader. If it is
        # the last of them, it would find none, and could not complete its controlled shutdown.
        for removed in self.history.last_removed:
            self.out.send.append(SendBeginQuorumEpoch(to=removed, epoch=self.epoch))

    def _become_follower(self, leader_id: int, now_ms: int) -> None:
        assert leader_id != self.settings.node_id, "a node does not follow itself"
        wait = self.settings.fetch_timeout_ms
        self.role = Follower(leader_id=leader_id, fetch_deadline=now_ms + wait, report_at=now_ms + wait // 2)
        if self.leader_id != leader_id:
            # The vote stays: if this node loses the leader, it must not vote for another candidate of the same epoch.
            self.leader_id = leader_id
            self.out.state_changed = True
        self.fetch_in_flight_until = None
        self.fetch_retry_at = now_ms
        self._note_role()

    def _become_unattached(self, epoch: int, now_ms: int) -> None:
        parked = self.role.parked if isinstance(self.role, Leader) else []
        change = self.role.change if isinstance(self.role, Leader) else None
        self.epoch = epoch
        self.voted_id = None
        self.leader_id = None
        self.out.state_changed = True
        self.role = Unattached(election_deadline=self._election_deadline(now_ms))
        self.fetch_in_flight_until = None
        self._note_role()
        for fetch in parked:
            leading.refuse_fetch(self, fetch.token, Refusal.NOT_LEADER)
        voter_changes.abandon(self, change)

    def _on_resign_request(self, _event: ResignRequested, now_ms: int) -> None:
        self.resign(now_ms)

    def resign(self, now_ms: int) -> None:
        if not isinstance(self.role, Leader):
            return
        leader, me = self.role, self.settings.node_id
        by_progress = sorted((v for v in self.voters.ids if v != me), key=lambda v: -leader.voters[v].end_offset)
        preferred = tuple(by_progress)
        for fetch in leader.parked:
            leading.refuse_fetch(self, fetch.token, Refusal.NOT_LEADER)
        voter_changes.abandon(self, leader.change)
        deadline = self._election_deadline(now_ms)
        if self.is_electable:
            self.role = Resigned(election_deadline=deadline, preferred_candidates=preferred)
        else:
            # It was removed, and looks for the next leader like any other node.
            self.role = Unattached(election_deadline=deadline)
        self.leader_id = None
        self._note_role()
        for voter in preferred:
            self.out.send.append(SendEndQuorumEpoch(to=voter, epoch=self.epoch, preferred_candidates=preferred))

    def _ask_for_votes(self, *, pre_vote: bool) -> None:
        for voter in self._other_voters():
            self.out.send.append(
                SendVote(
                    to=voter,
                    epoch=self.epoch,
                    last_epoch=self.ledger.last_epoch,
                    last_offset=self.ledger.end_offset,
                    pre_vote=pre_vote,
                )
            )

    def _send_begin_epoch(self, wanted: Callable[[int], bool]) -> None:
        for voter in self._other_voters():
            if wanted(voter):
                self.out.send.append(SendBeginQuorumEpoch(to=voter, epoch=self.epoch))

    # --- votes --------------------------------------------------------------------------------------------------

    def _on_vote_request(self, event: VoteRequested, now_ms: int) -> None:
        if self._is_stranger(event.candidate_id) or event.last_epoch > event.epoch:
            self._answer_vote(event.token, granted=False, refusal=Refusal.INVALID_REQUEST)
            return
        if event.candidate_id in self.voters.ids:
            self.log_ends[event.candidate_id] = (event.last_epoch, event.last_offset)
        if event.epoch < self.epoch:
            self._answer_vote(event.token, granted=False, refusal=Refusal.FENCED_LEADER_EPOCH)
            return
        if event.epoch > self.epoch and not event.pre_vote:
            self._become_unattached(event.epoch, now_ms)
        up_to_date = self.ledger.is_behind_or_equal(epoch=event.last_epoch, offset=event.last_offset)
        is_eligible = up_to_date and catching_up.may_support(self, event)
        granted = is_eligible and (self._would_pre_vote() if event.pre_vote else self._may_vote_for(event))
        if granted and not event.pre_vote:
            self._record_vote(event, now_ms)
        self._answer_vote(event.token, granted=granted)

    def _is_stranger(self, node_id: int) -> bool:
        """Return True if the node cannot be a voter. If the log names the voters, it may be one of a later record."""
        return self.history.kraft_version == 0 and bool(self.voters.ids) and node_id not in self.voters.ids

    def _would_pre_vote(self) -> bool:
        """Return False if this node leads or has fetched from the leader: then it does not support an election."""
        match self.role:
            case Leader():
                return False
            case Follower() as follower:
                return not follower.has_fetched
            case _:
                return True

    def _may_vote_for(self, event: VoteRequested) -> bool:
        match self.role:
            case Unattached() | Prospective():
                if self.voted_id is not None:
                    directories = {self.voted_directory_id, event.candidate_directory_id} - {None}
                    return self.voted_id == event.candidate_id and len(directories) < 2
                return self.leader_id is None
            case _:
                return False

    def _record_vote(self, event: VoteRequested, now_ms: int) -> None:
        if self.voted_id != event.candidate_id:
            self.voted_id, self.voted_directory_id = event.candidate_id, event.candidate_directory_id
            self.out.state_changed = True
        self.role = Unattached(election_deadline=self._election_deadline(now_ms))

    def _answer_vote(self, token: int, *, granted: bool, refusal: Refusal | None = None) -> None:
        self.out.send.append(
            AnswerVote(token=token, granted=granted, epoch=self.epoch, leader_id=self.leader_id, refusal=refusal)
        )

    def _on_vote_answer(self, event: VoteAnswered, now_ms: int) -> None:
        if self.learn(event.epoch, event.leader_id, now_ms) or event.request_epoch != self.epoch:
            return
        role = self.role
        if not isinstance(role, Prospective | Candidate) or event.pre_vote != isinstance(role, Prospective):
            return
        (role.granted if event.granted else role.rejected).add(event.sender)
        if self._has_won(role.granted):
            if isinstance(role, Prospective):
                self._become_candidate(now_ms)
            else:
                self._become_leader(role.granted, now_ms)
        elif len(role.rejected) > len(self.voters) - catching_up.votes_needed(self):
            self._lose_election(role, now_ms)

    def _has_won(self, granted: set[int]) -> bool:
        """Return True if enough voters have granted their votes. A node that is being removed does not count."""
        return sum(voter in granted for voter in self.voters.ids) >= catching_up.votes_needed(self)

    def _lose_election(self, role: Prospective | Candidate, now_ms: int) -> None:
        if isinstance(role, Prospective) and self.leader_id is not None:
            self._become_follower(self.leader_id, now_ms)
        else:
            backoff = self.rng.randint(self.settings.retry_backoff_ms, self.settings.election_backoff_max_ms)
            role.election_deadline = min(role.election_deadline, now_ms + backoff)

    def learn(self, epoch: int, leader_id: int | None, now_ms: int) -> bool:
        """Accept a newer epoch, or the leader of this one, from any answer. Return True if the role changed."""
        if epoch < self.epoch:
            return False
        if epoch > self.epoch:
            self._become_unattached(epoch, now_ms)
            if leader_id is not None and leader_id != self.settings.node_id:
                self._become_follower(leader_id, now_ms)
            return True
        if leader_id is None or leader_id == self.settings.node_id or self.leader_id is not None:
            # Nothing new. In particular, a node in an election must not return to the leader that it has lost.
            return False
        if isinstance(self.role, Leader | Resigned):
            return False
        self._become_follower(leader_id, now_ms)
        return True

    # --- announcements ------------------------------------------------------------------------------------------

    def _on_begin_epoch(self, event: BeginQuorumEpochRequested, now_ms: int) -> None:
        if event.epoch < self.epoch:
            self._answer_epoch(event.token, Refusal.FENCED_LEADER_EPOCH)
            return
        if self._is_stranger(event.leader_id) or event.leader_id == self.settings.node_id:
            self._answer_epoch(event.token, Refusal.INVALID_REQUEST)
            return
        if not self.learn(event.epoch, event.leader_id, now_ms):
            assert self.leader_id in (None, event.leader_id), "two leaders in one epoch"
            if isinstance(self.role, Prospective):
                # The leader was only slow: follow it again.
                self._become_follower(event.leader_id, now_ms)
        self._answer_epoch(event.token)

    def _on_end_epoch(self, event: EndQuorumEpochRequested, now_ms: int) -> None:
        if event.epoch < self.epoch:
            self._answer_epoch(event.token, Refusal.FENCED_LEADER_EPOCH)
            return
        self.learn(event.epoch, event.leader_id, now_ms)
        self._answer_epoch(event.token)
        role = self.role
        if not isinstance(role, Follower) or role.leader_id != event.leader_id or not self.is_voter:
            return
        # The first preferred successor starts an election at once; the others wait longer the lower they are in the
        # list.
        self.leader_id = None
        self.role = Unattached(election_deadline=self._election_deadline(now_ms))
        self._note_role()
        if self.settings.node_id in event.preferred_candidates:
            rank = event.preferred_candidates.index(self.settings.node_id)
            span = backoff_delay(rank, initial=50, longest=self.settings.election_backoff_max_ms)
            delay = 0 if rank == 0 else self.rng.randint(span // 2, span)
            self.role.election_deadline = now_ms + delay
            if delay == 0:
                self._become_prospective(now_ms)

    def _answer_epoch(self, token: int, refusal: Refusal | None = None) -> None:
        self.out.send.append(
            AnswerEpochChange(token=token, epoch=self.epoch, leader_id=self.leader_id, refusal=refusal)
        )

    def _on_epoch_change_answer(self, event: EpochChangeAnswered, now_ms: int) -> None:
        if not self.learn(event.epoch, event.leader_id, now_ms) and isinstance(self.role, Leader):
            self.role.acknowledged.add(event.sender)

    # --- the log -------------------------------------------------------------------------------------------------

    def serve_news(self) -> None:
        """Answer the fetches that wait for new records."""
        leading.serve_news(self)

    def raise_high_watermark(self, offset: int) -> None:
        self.high_watermark = offset
        self.out.commit_through = offset

    def append(self, record_count: int, payload: object, *, epoch: int, quorum: QuorumRecords | None = None) -> None:
        """Append one batch. ``quorum`` has the records in it that change the voters, which count at once."""
        base = self.ledger.record_append(epoch=epoch, record_count=record_count)
        self.out.append.append(LogAppend(base_offset=base, record_count=record_count, epoch=epoch, payload=payload))
        if quorum is not None and quorum.count > 0:
            self.history.add(base + record_count - 1, quorum)
            if isinstance(self.role, Leader):
                self.role.change_voters(self.voters)

    # --- helpers ------------------------------------------------------------------------------------------------

    @property
    def voters(self) -> VoterSet:
        """The voters that count now. Their record may not be committed yet."""
        return self.history.last

    @property
    def is_voter(self) -> bool:
        return self.voters.has(self.settings.node_id, self.settings.directory_id)

    @property
    def is_electable(self) -> bool:
        """True if this node is a voter, or was one and the record that removes it may not be committed. Without its
        records, the other voters might elect no leader (Raft's dissertation, section 4.2.2)."""
        own = self.settings
        return self.is_voter or self.history.may_have(own.node_id, own.directory_id, self.high_watermark)

    @property
    def is_only_voter(self) -> bool:
        return len(self.voters) == 1 and self.is_voter

    def _other_voters(self) -> list[int]:
        return [voter for voter in self.voters.ids if voter != self.settings.node_id]

    def _election_deadline(self, now_ms: int) -> int:
        timeout = self.settings.election_timeout_ms
        return now_ms + timeout + self.rng.randrange(timeout)

    def _note_role(self) -> None:
        leading = isinstance(self.role, Leader)
        self.out.role = RoleChange(
            role=type(self.role).__name__.lower(),
            epoch=self.epoch,
            leader_id=self.leader_id,
            leading=leading,
            epoch_start_offset=self.role.epoch_start_offset if isinstance(self.role, Leader) else -1,
        )

    def _flush_effects(self) -> Effects:
        out, self.out = self.out, PendingEffects()
        return out.finish(
            QuorumState(
                epoch=self.epoch,
                leader_id=self.leader_id,
                voted_id=self.voted_id,
                voted_directory_id=None if self.voted_id is None else self.voted_directory_id,
                catching_up=self.is_catching_up,
            )
        )

    _HANDLERS: ClassVar[Mapping[type, Callable[["Raft", Any, int], None]]] = {
        Tick: _on_tick,
        Stalled: following.on_stalled,
        VoteRequested: _on_vote_request,
        VoteAnswered: _on_vote_answer,
        BeginQuorumEpochRequested: _on_begin_epoch,
        EndQuorumEpochRequested: _on_end_epoch,
        EpochChangeAnswered: _on_epoch_change_answer,
        FetchRequested: leading.on_fetch_request,
        FetchAnswered: following.on_fetch_answer,
        FetchSnapshotRequested: leading.on_snapshot_request,
        FetchSnapshotAnswered: following.on_snapshot_answer,
        FetchFailed: following.on_fetch_failed,
        VoterUpdated: following.on_voter_updated,
        AddVoterRequested: voter_changes.on_add_request,
        VersionsAnswered: voter_changes.on_versions,
        RemoveVoterRequested: voter_changes.on_remove_request,
        UpdateVoterRequested: voter_changes.on_update_request,
        UpgradeRequested: voter_changes.on_upgrade_request,
        Proposed: leading.on_proposed,
        LogFlushed: leading.on_flushed,
        ResignRequested: _on_resign_request,
    }
