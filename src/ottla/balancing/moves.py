"""Carry out a plan in the controller: start a few moves, cancel those that cannot end, and forget those that have.

A move replaces one replica. The controller removes the old one in the record that puts the new one into the ISR, and a
cancellation removes only a replica that is not in it. So no move makes an ISR smaller.

The balancer's own moves are listed in a setting of their target, which is written in the same batch as the
reassignment. It tells a new controller which reassignments are the balancer's, and the target which ones to throttle.
Kafka's throttle settings are left to users.
"""

from collections import Counter, deque
from collections.abc import Iterator, Mapping
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from ottla.balancing.cluster import Reason, Replicas
from ottla.balancing.config import BalancerConfig
from ottla.balancing.survey import Survey
from ottla.metadata.controller.elections import decide_elect_leaders
from ottla.metadata.controller.leadership import Election
from ottla.metadata.controller.reassignments import Reassignment, decide_alter_reassignments
from ottla.metadata.controller.state import ControllerState, MetadataDecision
from ottla.metadata.image import NO_LEADER, ClusterImage, PartitionImage, ResourceType
from ottla.metadata.record import MetadataRecord
from ottla.model import Decision, TopicPartition
from ottla.model.incoming_replicas import INCOMING, IncomingReplica, parse_incoming
from ottla.settings.values import parse_list
from ottla.wire.balancer import BrokerState, MoveState, ReplicaMove
from ottla.wire.messages.config_record import ConfigRecord

MOVES_PER_BROKER_MAX: Final = 5
REORDERINGS_MAX: Final = 100
"""The changes of preferred leaders in one decision."""
TARGET_DOWN_MS_MAX: Final = 60_000
"""A target may restart without losing what it has copied."""
STALLED_MS: Final = 600_000
DELETION_MS: Final = 120_000
"""The time after a move in which the reports may not show its effect on the disks yet."""
ENDED_MAX: Final = 20
REPAIRS: Final = (Reason.LOST, Reason.DISK)


class Planned(Struct, frozen=True, kw_only=True):
    """The change of one partition. It is dropped if the partition no longer has the replicas ``before``."""

    before: Replicas
    after: Replicas
    reason: Reason
    size: int


class _Running(Struct):
    move: ReplicaMove
    progressed_ms: int


class Moves:
    """``queue`` has the rest of the plan, in its order."""

    def __init__(self, survey: Survey) -> None:
        self.queue: dict[TopicPartition, Planned] = {}
        self.ended: deque[ReplicaMove] = deque(maxlen=ENDED_MAX)
        self.ended_ms: dict[TopicPartition, int] = {}
        """When each partition was last changed, until the balancer prunes it."""
        self.counts: Counter[tuple[str, MoveState]] = Counter()
        """The ended moves by reason and outcome."""
        self._survey = survey
        self._running: dict[TopicPartition, _Running] = {}
        self._settling: deque[tuple[int, ReplicaMove]] = deque()
        self._elections: list[TopicPartition] = []

    @property
    def running(self) -> list[ReplicaMove]:
        return [running.move for running in self._running.values()]

    @property
    def is_busy(self) -> bool:
        return bool(self.queue or self._running or self._elections)

    def forget(self) -> None:
        """Forget the work in progress. ``decide`` finds the running moves in the metadata."""
        self.queue = {}
        self._running = {}
        self._elections = []

    def unreported(self) -> tuple[Counter[int], Counter[int]]:
        """Return the bytes that will still arrive at each broker, and those that will still leave it."""
        arriving: Counter[int] = Counter()
        leaving: Counter[int] = Counter()
        for move in (*self.running, *(move for _, move in self._settling)):
            arriving[move.target] += max(0, move.size - self._survey.replica_size(move.target, _partition_of(move)))
            leaving[move.source] += move.size
        return arriving, leaving

    def decide(self, state: ControllerState, config: BalancerConfig, now_ms: int) -> MetadataDecision:
        """Take the next step. Answer with the ``list[ReplicaMove]`` that have started or ended."""
        image = state.image
        states = self._survey.states(image, config, now_ms)
        self._adopt(image, now_ms)
        while self._settling and self._settling[0][0] <= now_ms:
            self._settling.popleft()
        electing, self._elections = self._elections, []
        records = list(decide_elect_leaders(state, Election.PREFERRED, electing).records)
        wanted: dict[TopicPartition, Replicas | None] = {}
        events = list(self._end(image, states, config, wanted, now_ms))
        # The records of one decision are made from the same image, so each partition may have only one.
        busy = {*electing, *map(_partition_of, events)}
        events.extend(self._start(image, states, config, wanted, busy=busy, now_ms=now_ms))
        reassignments = [
            Reassignment(topic=partition.topic, partition=partition.partition, replicas=replicas)
            for partition, replicas in wanted.items()
        ]
        records.extend(decide_alter_reassignments(state, reassignments, allow_replication_factor_change=False).records)
        records.extend(self._listings(image))
        return Decision(records=tuple(records), response=events)

    def _adopt(self, image: ClusterImage, now_ms: int) -> None:
        """Take the running moves from the metadata, which may be those of an earlier controller."""
        known, self._running = self._running, {}
        for move in _listed_moves(image):
            running = known.get(_partition_of(move))
            if running is None or running.move.target != move.target:
                running = _Running(move, now_ms)
            self._running[_partition_of(move)] = running

    # --- ending -------------------------------------------------------------------------------------------------------

    def _end(
        self,
        image: ClusterImage,
        states: Mapping[int, BrokerState],
        config: BalancerConfig,
        wanted: dict[TopicPartition, Replicas | None],
        now_ms: int,
    ) -> Iterator[ReplicaMove]:
        for key, running in list(self._running.items()):
            move = running.move
            partition = image.partition(*key)
            if partition is None:
                ended = replace(move, state="cancelled", detail="the topic was deleted")
            elif (partition.adding_replicas, partition.removing_replicas) == ((move.target,), (move.source,)):
                self._record_progress(running, partition, now_ms)
                obstacle = self._obstacle(running, states, config, now_ms)
                # Without a leader, a cancellation could be an unclean election.
                if obstacle is None or partition.leader == NO_LEADER:
                    continue
                wanted[key] = None
                ended = replace(running.move, state="cancelled", detail=obstacle)
            elif move.target in partition.isr and move.source not in partition.replicas:
                ended = replace(move, state="completed", copied=move.size)
                self._settling.append((now_ms + DELETION_MS, ended))
                self._elections.append(key)
            else:
                ended = replace(
                    move, state="cancelled", detail="another reassignment or a cancellation has replaced it"
                )
            del self._running[key]
            self.ended.appendleft(ended)
            self.ended_ms[key] = now_ms
            self.counts[ended.reason, ended.state] += 1
            yield ended

    def _record_progress(self, running: _Running, partition: PartitionImage, now_ms: int) -> None:
        move = running.move
        copied = self._survey.replica_size(move.target, _partition_of(move))
        size = self._survey.replica_size(partition.leader, _partition_of(move)) or move.size
        if copied and copied != move.copied:
            running.progressed_ms = now_ms
        running.move = replace(move, size=size, copied=copied or move.copied)

    def _obstacle(
        self, running: _Running, states: Mapping[int, BrokerState], config: BalancerConfig, now_ms: int
    ) -> str | None:
        """Return why a move has to be cancelled, if it has to."""
        target = running.move.target
        state = states.get(target)
        if not config.enabled:
            return "the balancer was turned off"
        if state is None:
            return f"broker {target} was unregistered"
        is_too_full = state == "nearly full" and not self._can_take(target, state, running.move.reason, 0)
        if is_too_full or state in ("lost", "draining") or self._survey.down_ms(target, now_ms) > TARGET_DOWN_MS_MAX:
            return f"broker {target} is {state}"
        if now_ms - running.progressed_ms > STALLED_MS:
            return f"broker {target} has copied nothing for {STALLED_MS // 60_000} minutes"
        return None

    def _can_take(self, target: int, state: BrokerState | None, reason: str, size: int) -> bool:
        """Return True if a broker may get ``size`` more bytes. A lost replica may also go to a nearly full one."""
        broker = self._survey.reported(target)
        if broker is None:
            return False
        if reason == Reason.LOST:
            return state in ("ok", "nearly full") and broker.room + broker.repair_margin >= size
        return state == "ok" and broker.room >= size

    # --- starting -----------------------------------------------------------------------------------------------------

    def _start(
        self,
        image: ClusterImage,
        states: Mapping[int, BrokerState],
        config: BalancerConfig,
        wanted: dict[TopicPartition, Replicas | None],
        *,
        busy: set[TopicPartition],
        now_ms: int,
    ) -> Iterator[ReplicaMove]:
        arriving, _ = self.unreported()
        # A repair does not wait for a broker's other moves.
        engaged = Counter(broker for move in self.running for broker in (move.source, move.target))
        repairs = Counter(
            broker for move in self.running if move.reason in REPAIRS for broker in (move.source, move.target)
        )
        reorderings = 0
        for key, planned in list(self.queue.items()):
            if key in busy or key in self._running:
                continue
            partition = image.partition(*key)
            if partition is None or not _is_applicable(planned, partition):
                del self.queue[key]
            elif set(planned.after) == set(planned.before):
                if reorderings < REORDERINGS_MAX:
                    reorderings += 1
                    wanted[key] = self.queue.pop(key).after
                    self._elections.append(key)
                    self.ended_ms[key] = now_ms
                    self.counts[planned.reason.value, "completed"] += 1
            elif len(self._running) < config.moves_max:
                source, target = _next_replacement(planned, partition, image)
                if not self._can_take(target, states.get(target), planned.reason, arriving[target] + planned.size):
                    del self.queue[key]
                    continue
                counted = repairs if planned.reason in REPAIRS else engaged
                # A source that is down sends nothing.
                if counted[target] < MOVES_PER_BROKER_MAX and (
                    counted[source] < MOVES_PER_BROKER_MAX or source not in partition.isr
                ):
                    engaged.update((source, target))
                    repairs.update((source, target) if planned.reason in REPAIRS else ())
                    arriving[target] += planned.size
                    wanted[key] = self._advance(key, source, target)
                    yield self._begin(key, planned, source, target, now_ms)

    def _advance(self, key: TopicPartition, source: int, target: int) -> Replicas:
        """Return the replicas after one replacement, and keep the rest of the change in the queue."""
        planned = self.queue[key]
        replicas = tuple(target if broker == source else broker for broker in planned.before)
        if set(replicas) == set(planned.after):
            return self.queue.pop(key).after
        self.queue[key] = replace(planned, before=replicas)
        return replicas

    def _begin(self, key: TopicPartition, planned: Planned, source: int, target: int, now_ms: int) -> ReplicaMove:
        move = ReplicaMove(
            topic=key.topic,
            partition=key.partition,
            source=source,
            target=target,
            reason=planned.reason.value,
            size=planned.size,
        )
        self._running[key] = _Running(move, now_ms)
        return move

    def _listings(self, image: ClusterImage) -> Iterator[MetadataRecord]:
        """Yield the records that make the targets' settings list exactly the running moves."""
        stored = _stored_lists(image)
        entries: dict[int, list[str]] = {target: [] for target in stored}
        for move in self.running:
            entry = str(IncomingReplica(_partition_of(move), move.source, Reason(move.reason).name))
            entries.setdefault(move.target, []).append(entry)
        for target, listed in entries.items():
            value = ",".join(sorted(listed)) or None
            if value != stored.get(target):
                message = ConfigRecord(
                    resource_type=ResourceType.BROKER, resource_name=str(target), name=INCOMING, value=value
                )
                yield MetadataRecord(message, 0)


def _is_applicable(planned: Planned, partition: PartitionImage) -> bool:
    """Return True if the partition is as the plan has found it. Only a repair may change one with a lagging replica."""
    return (
        partition.replicas == planned.before
        and not (partition.adding_replicas or partition.removing_replicas)
        and partition.leader != NO_LEADER
        and (planned.reason in REPAIRS or len(partition.isr) == len(partition.replicas))
    )


def _next_replacement(planned: Planned, partition: PartitionImage, image: ClusterImage) -> tuple[int, int]:
    """Return the source and the target of the next move: a replica that is out of sync first, and the most racks."""

    def domain(broker_id: int) -> str | int:
        broker = image.brokers.get(broker_id)
        return broker_id if broker is None or broker.rack is None else broker.rack

    def rank(pair: tuple[int, int]) -> tuple[bool, int]:
        source, target = pair
        return source not in partition.isr, len({domain(target if one == source else one) for one in planned.before})

    sources = [broker for broker in planned.before if broker not in planned.after]
    targets = [broker for broker in planned.after if broker not in planned.before]
    return max(((source, target) for source in sources for target in targets), key=rank)


def _stored_lists(image: ClusterImage) -> dict[int, str]:
    # Including those of unregistered brokers, whose settings stay.
    return {
        int(resource.name): settings[INCOMING]
        for resource, settings in image.configs.items()
        if INCOMING in settings and resource.type == ResourceType.BROKER and resource.name.isdecimal()
    }


def _listed_moves(image: ClusterImage) -> Iterator[ReplicaMove]:
    """Yield the moves in the brokers' settings. An entry that a user has spoilt is left out, and so removed."""
    for target, text in _stored_lists(image).items():
        for (topic, index), source, name in parse_incoming(parse_list(text)):
            reason = Reason.__members__.get(name, Reason.REQUESTED).value
            yield ReplicaMove(topic=topic, partition=index, source=source, target=target, reason=reason, size=0)


def _partition_of(move: ReplicaMove) -> TopicPartition:
    return TopicPartition(move.topic, move.partition)
