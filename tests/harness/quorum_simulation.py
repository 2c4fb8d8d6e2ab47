"""Whole quorums in memory under a seed: messages dropped, delayed and doubled, nodes killed, the network split. Nodes
take snapshots and delete the records before them, so that others must fetch the snapshots in parts.

Invariants after every step (those of Kafka's own simulation): one leader an epoch; a node's epoch and high watermark
never fall; what lies below a leader's high watermark is on the disks of a majority; what was ever committed is the same
everywhere, for ever.

With ``dynamic`` the voters are in the log: node 1 founds the quorum, and all others join it by themselves. A node that
has lost its disk is a new voter.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field
from random import Random

from msgspec.structs import replace

from ottla.model import Uuid
from ottla.quorum import events
from ottla.quorum.effects import (
    Answer,
    AnswerEpochChange,
    AnswerFetch,
    AnswerFetchSnapshot,
    AnswerVote,
    AnswerVoterChange,
    Effects,
    LeaderChange,
    LogAppend,
    QuorumState,
    Refusal,
    Send,
    SendAddVoter,
    SendBeginQuorumEpoch,
    SendEndQuorumEpoch,
    SendFetch,
    SendFetchSnapshot,
    SendRemoveVoter,
    SendUpdateVoter,
    SendVersionsQuery,
    SendVote,
    SnapshotId,
    VoterRequest,
)
from ottla.quorum.ledger import LogLedger
from ottla.quorum.raft import Raft, RaftSettings
from ottla.quorum.voters import BOOTSTRAP_OFFSET, QuorumRecords, Voter, VoterEndpoint, VoterHistory, VoterSet

Entry = tuple[int, object]  # (epoch, value) of one offset


@dataclass
class Disk:
    """What survives a kill: flushed entries and the quorum state. Appends that were not flushed may be lost.

    ``entries`` begins at offset 0 also if the log starts later: the entries before ``start`` are in the snapshot, and
    other nodes can get them only with it.
    """

    state: QuorumState = field(default_factory=QuorumState)
    entries: list[Entry] = field(default_factory=list)
    flushed: int = 0
    start: int = 0
    snapshot: SnapshotId | None = None
    directory_id: Uuid | None = None

    def history(self, founder: Voter | None) -> VoterHistory:
        """Return the voters that the log names, or the one that founded the quorum."""
        known = [(offset, value) for offset, (_, value) in enumerate(self.entries) if isinstance(value, QuorumRecords)]
        if founder is not None:
            known.insert(0, (BOOTSTRAP_OFFSET, QuorumRecords(kraft_version=1, voters=VoterSet((founder,)))))
        return VoterHistory(entries=known)


@dataclass
class Node:
    node_id: int
    disk: Disk
    raft: Raft | None = None
    seen_high_watermark: int = 0


@dataclass(order=True)
class Delivery:
    at_ms: int
    order: int
    to: int = field(compare=False)
    event: events.Event = field(compare=False)


class Simulation:
    def __init__(self, seed: int, voters: int, *, early_commit: bool = False, dynamic: bool = False) -> None:
        self.rng = Random(seed)
        self.now_ms = 0
        self.voters = tuple(range(1, voters + 1))
        self.nodes = {voter: Node(voter, Disk()) for voter in self.voters}
        self.queue: list[Delivery] = []
        self.order = 0
        self.tokens: dict[int, tuple[int, events.Event]] = {}
        self.committed: list[Entry] = []
        self.leaders: dict[int, int] = {}
        self.epochs = dict.fromkeys(self.voters, 0)
        self.cut: set[frozenset[int]] = set()
        self.loss = 0.0
        self.values = 0
        self.early_commit = early_commit
        self.downloads = 0
        self.parts: dict[int, tuple[SnapshotId, int]] = {}
        self.dynamic = dynamic
        self.lost_disks: list[Disk] = []
        self.leaving: set[int] = set()
        """The nodes that do not join by themselves."""
        self.outcomes: dict[int, AnswerVoterChange] = {}
        """The answers to ``remove``, and to the requests of nodes that join."""
        for voter in self.voters:
            if dynamic:
                self.nodes[voter].disk.directory_id = self.new_directory_id()
            self.boot(voter)

    # --- nodes ------------------------------------------------------------------------------------------------------

    def boot(self, voter: int) -> None:
        node = self.nodes[voter]
        disk = node.disk
        disk.flushed = len(disk.entries)
        starts: list[tuple[int, int]] = []
        for offset, (epoch, _) in enumerate(disk.entries):
            if not starts or starts[-1][0] != epoch:
                starts.append((epoch, offset))
        ledger = LogLedger(start_offset=disk.start, end_offset=len(disk.entries), epochs=known_epochs(disk, starts))
        ledger.snapshot = disk.snapshot
        settings = self.settings_of(voter)
        committed = disk.snapshot.end_offset if disk.snapshot else 0
        is_new = not disk.entries and len(settings.voters) > 1
        node.raft = Raft(
            settings,
            ledger,
            replace(disk.state, catching_up=True) if is_new else disk.state,
            rng=Random(self.rng.random()),
            high_watermark=committed,
            history=disk.history(settings.own if self.founds(voter) else None),
        )
        node.seen_high_watermark = committed
        self.perform(node, node.raft.start(self.now_ms))

    def settings_of(self, node_id: int) -> RaftSettings:
        if not self.dynamic:
            return RaftSettings(node_id=node_id, voters=self.voters)
        return RaftSettings(
            node_id=node_id,
            directory_id=self.nodes[node_id].disk.directory_id,
            endpoints=(VoterEndpoint("CONTROLLER", f"host-{node_id}", 9093),),
            contacts=tuple(other for other in self.voters if other != node_id),
            auto_join=node_id not in self.leaving,
        )

    def founds(self, node_id: int) -> bool:
        return self.dynamic and node_id == self.voters[0] and not self.committed

    def new_directory_id(self) -> Uuid:
        return Uuid(self.rng.randbytes(16))

    def lose_disk(self, node_id: int) -> None:
        """Kill a node and give it an empty disk."""
        self.kill(node_id)
        self.lost_disks.append(self.nodes[node_id].disk)
        self.nodes[node_id] = Node(node_id, Disk(directory_id=self.new_directory_id() if self.dynamic else None))
        self.epochs[node_id] = 0

    def kill(self, voter: int) -> None:
        node = self.nodes[voter]
        node.raft = None
        keep = self.rng.randint(node.disk.flushed, len(node.disk.entries))
        del node.disk.entries[keep:]

    def step(self, node: Node, event: events.Event) -> None:
        if node.raft is not None:
            self.perform(node, node.raft.step(event, self.now_ms))

    def perform(self, node: Node, effects: Effects) -> None:
        assert node.raft is not None
        disk, persist = node.disk, effects.persist
        if persist.truncate_to is not None:
            assert persist.truncate_to >= node.seen_high_watermark
            del disk.entries[persist.truncate_to :]
            disk.flushed = min(disk.flushed, persist.truncate_to)
        if persist.quorum_state is not None:
            disk.state = persist.quorum_state
        if persist.snapshot is not None and persist.snapshot.last:
            snapshot = persist.snapshot.snapshot
            disk.entries = self.committed[: snapshot.end_offset]
            assert disk.entries[-1][0] == snapshot.epoch
            disk.flushed = disk.start = snapshot.end_offset
            disk.snapshot = snapshot
            self.downloads += 1
            known = disk.history(None).at(snapshot.end_offset)
            node.raft.history.restart_from(snapshot.end_offset, known)
        for append in persist.append:
            self.append(disk, append)
        if persist.flush:
            disk.flushed = len(disk.entries)
        for message in effects.send:
            self.send(node.node_id, message)
        if effects.commit_through is not None:
            self.commit(node, effects.commit_through)
        self.check(node)
        if persist.append and not persist.flush:
            if self.early_commit:
                self.perform(node, node.raft.step(events.LogFlushed(end_offset=len(disk.entries)), self.now_ms))
            else:
                self.schedule(
                    node.node_id, Flush(end=len(disk.entries), epoch=node.raft.epoch), self.rng.randint(0, 30)
                )

    def append(self, disk: Disk, append: LogAppend) -> None:
        assert append.base_offset == len(disk.entries)
        payload = append.payload
        values = payload if isinstance(payload, list) else [f"control record {append.epoch}"] * append.record_count
        quorum = payload.quorum if isinstance(payload, LeaderChange) else payload
        if isinstance(quorum, QuorumRecords) and quorum.count > 0:
            values[-1] = quorum
        disk.entries.extend((append.epoch, value) for value in values)

    # --- messages ---------------------------------------------------------------------------------------------------

    def schedule(self, to: int, event: object, delay_ms: int) -> None:
        self.order += 1
        self.queue.append(Delivery(self.now_ms + delay_ms, self.order, to, event))  # type: ignore[arg-type]

    def transmit(self, sender: int, to: int, event: events.Event) -> None:
        if frozenset((sender, to)) in self.cut or self.rng.random() < self.loss:
            return
        self.schedule(to, event, self.rng.randint(1, 20))
        if self.rng.random() < self.loss / 4:
            self.schedule(to, event, self.rng.randint(1, 200))

    def request(self, sender: int, to: int, event: events.Event, token: int) -> None:
        self.tokens[token] = (sender, event)
        self.transmit(sender, to, event)

    def send(self, sender: int, message: Send) -> None:
        self.order += 1
        token = self.order
        match message:
            case SendVote(to=to, epoch=epoch, last_epoch=last_epoch, last_offset=last_offset, pre_vote=pre_vote):
                vote = events.VoteRequested(
                    token=token,
                    candidate_id=sender,
                    epoch=epoch,
                    last_epoch=last_epoch,
                    last_offset=last_offset,
                    pre_vote=pre_vote,
                    candidate_directory_id=self.nodes[sender].disk.directory_id,
                )
                self.request(sender, to, vote, token)
            case SendBeginQuorumEpoch(to=to, epoch=epoch):
                begin = events.BeginQuorumEpochRequested(token=token, leader_id=sender, epoch=epoch)
                self.request(sender, to, begin, token)
            case SendEndQuorumEpoch(to=to, epoch=epoch, preferred_candidates=preferred):
                end = events.EndQuorumEpochRequested(
                    token=token, leader_id=sender, epoch=epoch, preferred_candidates=preferred
                )
                self.request(sender, to, end, token)
            case SendFetch(to=to, epoch=epoch, fetch_offset=offset, last_fetched_epoch=last, high_watermark=hw):
                fetch = events.FetchRequested(
                    token=token,
                    replica_id=sender,
                    epoch=epoch,
                    fetch_offset=offset,
                    last_fetched_epoch=last,
                    high_watermark=hw,
                    max_wait_ms=500,
                    directory_id=self.nodes[sender].disk.directory_id,
                )
                self.request(sender, to, fetch, token)
            case SendFetchSnapshot(to=to, epoch=epoch, snapshot=snapshot, position=position):
                self.parts[token] = (snapshot, position)
                part = events.FetchSnapshotRequested(
                    token=token,
                    replica_id=sender,
                    epoch=epoch,
                    directory_id=self.nodes[sender].disk.directory_id,
                )
                self.request(sender, to, part, token)
            case SendVersionsQuery() | SendUpdateVoter() | SendAddVoter() | SendRemoveVoter():
                self.send_about_voters(sender, message, token)
            case AnswerVoterChange():
                self.outcomes[message.token] = message
            case AnswerVote() | AnswerEpochChange() | AnswerFetch() | AnswerFetchSnapshot():
                self.answer(sender, message)

    def send_about_voters(self, sender: int, message: VoterRequest, token: int) -> None:
        to = message.to
        match message:
            case SendVersionsQuery():
                alive = self.nodes[to].raft is not None and frozenset((sender, to)) not in self.cut
                supported = (0, 1) if alive and self.rng.random() >= self.loss else None
                self.schedule(sender, events.VersionsAnswered(sender=to, supported=supported), self.rng.randint(1, 40))
            case SendUpdateVoter(epoch=epoch, voter=voter):
                self.request(sender, to, events.UpdateVoterRequested(token=token, epoch=epoch, voter=voter), token)
            case SendAddVoter(voter=voter):
                self.request(sender, to, events.AddVoterRequested(token=token, voter=voter, waits=False), token)
            case SendRemoveVoter(voter=voter):
                assert voter.directory_id is not None
                removal = events.RemoveVoterRequested(
                    token=token, node_id=voter.node_id, directory_id=voter.directory_id
                )
                self.request(sender, to, removal, token)

    def answer(self, sender: int, message: Answer) -> None:
        to, asked = self.tokens[message.token]
        match message, asked:
            case AnswerVote(), events.VoteRequested():
                answer: events.Event = events.VoteAnswered(
                    sender=sender,
                    epoch=message.epoch,
                    leader_id=message.leader_id,
                    granted=message.granted,
                    request_epoch=asked.epoch,
                    pre_vote=asked.pre_vote,
                )
            case AnswerEpochChange(), _:
                answer = events.EpochChangeAnswered(sender=sender, epoch=message.epoch, leader_id=message.leader_id)
            case AnswerFetch(), events.FetchRequested():
                answer = self.fetched(sender, message, asked)
            case AnswerFetchSnapshot(), events.FetchSnapshotRequested():
                answer = self.fetched_part(sender, message, asked)
            case _:
                raise AssertionError(message)
        self.transmit(sender, to, answer)

    def fetched(self, sender: int, message: AnswerFetch, asked: events.FetchRequested) -> events.Event:
        assert not 0 <= message.high_watermark < asked.high_watermark, "a leader never names a lower high watermark"
        entries = self.nodes[sender].disk.entries[message.from_offset : message.upper]
        batches: list[events.FetchedBatch] = []
        while entries:
            epoch = entries[0][0]
            run = [value for _, value in entries[: next((i for i, e in enumerate(entries) if e[0] != epoch), None)]]
            changes = [index for index, value in enumerate(run) if isinstance(value, QuorumRecords)]
            run = run[: changes[0] + 1] if changes else run
            quorum = run[-1] if isinstance(run[-1], QuorumRecords) else None
            batches.append(events.FetchedBatch(record_count=len(run), epoch=epoch, payload=run, quorum=quorum))
            entries = entries[len(run) :]
        return events.FetchAnswered(
            sender=sender,
            request_epoch=asked.epoch,
            fetch_offset=asked.fetch_offset,
            last_fetched_epoch=asked.last_fetched_epoch,
            epoch=message.epoch,
            leader_id=message.leader_id,
            refused=message.refusal is not None,
            diverging=message.diverging,
            snapshot=message.snapshot,
            high_watermark=message.high_watermark,
            batches=() if message.refusal is Refusal.NOT_LEADER else tuple(batches),
        )

    def fetched_part(
        self, sender: int, message: AnswerFetchSnapshot, asked: events.FetchSnapshotRequested
    ) -> events.Event:
        """A snapshot has two bytes. A leader that has a newer one no longer has it."""
        snapshot, position = self.parts[message.token]
        return events.FetchSnapshotAnswered(
            sender=sender,
            request_epoch=asked.epoch,
            snapshot=snapshot,
            position=position,
            epoch=message.epoch,
            leader_id=message.leader_id,
            refused=message.refusal is not None or self.nodes[sender].disk.snapshot != snapshot,
            size=2,
            data=b"x",
        )

    # --- time -------------------------------------------------------------------------------------------------------

    def run(self, duration_ms: int, *, produce: bool = True) -> None:
        until = self.now_ms + duration_ms
        while self.now_ms < until:
            deadlines = [delivery.at_ms for delivery in self.queue]
            timers = [node.raft.next_deadline() for node in self.nodes.values() if node.raft is not None]
            deadlines.extend(timer for timer in timers if timer is not None)
            self.now_ms = min(max(min(deadlines, default=until), self.now_ms + 1), until)
            due = sorted(delivery for delivery in self.queue if delivery.at_ms <= self.now_ms)
            self.queue = [delivery for delivery in self.queue if delivery.at_ms > self.now_ms]
            for delivery in due:
                self.deliver(self.nodes[delivery.to], delivery.event)
            for node in self.nodes.values():
                deadline = None if node.raft is None else node.raft.next_deadline()
                if deadline is not None and deadline <= self.now_ms:
                    self.step(node, events.Tick())
            if produce and self.rng.random() < 0.2:
                self.propose()
            if produce and self.rng.random() < 0.02:
                self.take_snapshot(self.nodes[self.rng.choice(self.voters)])

    def deliver(self, node: Node, event: object) -> None:
        if isinstance(event, Flush):
            if node.raft is not None and node.raft.epoch == event.epoch and len(node.disk.entries) >= event.end:
                node.disk.flushed = max(node.disk.flushed, event.end)
                self.step(node, events.LogFlushed(end_offset=event.end))
            return
        self.step(node, event)  # type: ignore[arg-type]

    def propose(self) -> None:
        for node in self.nodes.values():
            if node.raft is not None and node.raft.is_leader:
                count = self.rng.randint(1, 3)
                batch: list[object] = [f"value {self.values + index}" for index in range(count)]
                self.values += count
                self.step(node, events.Proposed(batches=((count, batch),)))

    def take_snapshot(self, node: Node, *, start_at_end: bool = False) -> None:
        """Take a snapshot of everything that is committed, and delete records that are in it: some or all."""
        end = node.seen_high_watermark
        if node.raft is None or end == 0 or (node.disk.snapshot and node.disk.snapshot.end_offset > end):
            return
        node.disk.snapshot = SnapshotId(end, node.disk.entries[end - 1][0])
        node.disk.start = end if start_at_end else self.rng.randint(node.disk.start, end)
        node.raft.ledger.record_snapshot(node.disk.snapshot, start_offset=node.disk.start)

    # --- invariants -------------------------------------------------------------------------------------------------

    def commit(self, node: Node, through: int) -> None:
        assert node.raft is not None
        assert through > node.seen_high_watermark, "the high watermark never falls"
        node.seen_high_watermark = through
        entries = node.disk.entries[:through]
        assert len(entries) == through
        shared = min(len(entries), len(self.committed))
        assert entries[:shared] == self.committed[:shared], "committed data differs"
        self.committed.extend(entries[shared:])
        if node.raft.is_leader:
            voters = node.raft.voters
            all_disks = [*(other.disk for other in self.nodes.values()), *self.lost_disks]
            directories = {voter.directory_id for voter in voters}
            disks = [disk for disk in all_disks if not self.dynamic or disk.directory_id in directories]
            holders = sum(1 for disk in disks if disk.entries[:through] == entries)
            durable = sum(1 for disk in disks if disk.flushed >= through)
            assert holders >= voters.majority
            assert durable >= voters.majority, "committed before a majority had it on disk"

    def check(self, node: Node) -> None:
        raft = node.raft
        assert raft is not None
        assert raft.epoch >= self.epochs[node.node_id], "an epoch never falls"
        self.epochs[node.node_id] = raft.epoch
        if raft.is_leader:
            assert self.leaders.setdefault(raft.epoch, node.node_id) == node.node_id, "two leaders in one epoch"

    def leader(self) -> int | None:
        leading = [
            (node.raft.epoch, node.node_id)
            for node in self.nodes.values()
            if node.raft is not None and node.raft.is_leader
        ]
        return max(leading)[1] if leading else None

    def remove(self, node_id: int) -> int:
        """Ask the leader to remove a voter. Return the token of the answer in ``outcomes``."""
        directory_id = self.nodes[node_id].disk.directory_id
        assert directory_id is not None
        self.order += 1
        token, leader = self.order, self.leader()
        if leader is not None:
            removal = events.RemoveVoterRequested(token=token, node_id=node_id, directory_id=directory_id)
            self.step(self.nodes[leader], removal)
        return token

    def leave(self, node_id: int) -> None:
        """Keep a node from joining the voters again by itself."""
        self.leaving.add(node_id)
        raft = self.nodes[node_id].raft
        if raft is not None:
            raft.settings = self.settings_of(node_id)

    def present_voters(self) -> VoterSet:
        """Return the voters as the leader knows them."""
        leader = self.leader()
        raft = None if leader is None else self.nodes[leader].raft
        return VoterSet() if raft is None else raft.voters

    def split(self, group: Iterable[int]) -> None:
        inside = set(group)
        self.cut = {frozenset((a, b)) for a in inside for b in self.voters if b not in inside}


def known_epochs(disk: Disk, starts: list[tuple[int, int]]) -> list[tuple[int, int]]:
    """Return the epochs that a log knows which starts late: that of its first record, or of the snapshot, and later."""
    before = [epoch for epoch, start in starts if start <= disk.start]
    return [(before[-1], disk.start), *(pair for pair in starts if pair[1] > disk.start)] if before else starts


@dataclass(frozen=True)
class Flush:
    """A node's disk reports: everything below ``end`` is written."""

    end: int
    epoch: int
