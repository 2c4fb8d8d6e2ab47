"""The continuous balancer's rules: when to plan, what a plan may change, and what the status says.

Repairs are planned at any time. The load is evened out only in a quiet cluster: not while a broker with replicas is
down, as in a rolling restart, not while a user's reassignment runs, and not without a report of every broker.
"""

from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Final

from msgspec import Struct, field
from msgspec.structs import replace

from ottla.balancing.cluster import Broker, Placement
from ottla.balancing.config import BalancerConfig
from ottla.balancing.draft import Draft
from ottla.balancing.moves import Moves, Planned
from ottla.balancing.planner import BYTES, LOOSE_COUNTS, PARTITIONS_PER_STEP, Planner
from ottla.balancing.survey import Survey
from ottla.metadata.image import NO_LEADER, ClusterImage
from ottla.model import TopicPartition
from ottla.model.counts import count_text
from ottla.wire.balancer import BalancerState, BalancerStatus, BrokerLoad, BrokerState

PINNED_INTERVALS: Final = 60
"""A partition that has changed is not moved again for its load for this long, unless the brokers change."""
PLAN_INTERVALS_MAX: Final = 90
"""The age at which the rest of a plan is replaced."""
PARTITIONS_PER_INTERVAL: Final = 5000
"""A larger cluster is planned less often, which keeps planning below 1 % of a core."""
FIRST_PLAN: Final = "its first plan"


class _Snapshot(Struct):
    """The partitions for one plan."""

    partitions: dict[TopicPartition, Placement] = {}
    chosen: set[TopicPartition] = set()
    pinned: set[TopicPartition] = set()
    brokers: set[int] = set()
    arriving: Counter[int] = field(default_factory=Counter)
    """The bytes that the reassignments of users still bring to each broker."""
    reassigning: int = 0
    unmeasured: int = 0


class Balancer:
    """Feed ``survey``; exhaust ``plan`` when ``is_plan_due``; submit ``moves.decide`` to the controller."""

    def __init__(self, config: BalancerConfig) -> None:
        self.config = config
        self.survey = Survey()
        self.moves = Moves(self.survey)
        self._planned_for: tuple[Mapping[int, BrokerState], BalancerConfig] | None = None
        self._planned_ms = 0
        self._next_plan_ms = 0
        self._waiting_for: str | None = FIRST_PLAN
        self._problems: list[str] = []
        self._loads: list[BrokerLoad] = []

    def is_plan_due(self, image: ClusterImage, now_ms: int) -> bool:
        if self._planned_for != (self.survey.states(image, self.config, now_ms), self.config):
            return True
        if self.moves.queue:
            return now_ms - self._planned_ms >= PLAN_INTERVALS_MAX * self.config.interval_ms
        return now_ms >= self._next_plan_ms

    def plan(self, image: ClusterImage, now_ms: int) -> Iterator[None]:
        """Replace the queue of moves. Yields every few milliseconds; ``moves.decide`` must not run in between."""
        config = self.config
        states = self.survey.states(image, config, now_ms)
        self._unpin(states, now_ms)
        self._planned_for = states, config
        self._planned_ms = now_ms
        if not config.enabled:
            self.moves.queue = {}
            return
        self.survey.history.keep_topics(image.topics_by_id.__contains__)
        snapshot = _Snapshot()
        yield from self._read(image, snapshot)
        planner = Planner(self._brokers(image, states, snapshot), LOOSE_COUNTS)
        yield from planner.load(snapshot.partitions, snapshot.chosen, snapshot.pinned)
        draft = planner.draft
        self._loads = _loads_of(draft, states)
        waiting_for = _reason_to_wait(states, draft, snapshot)
        yield from planner.repair()
        if waiting_for is None:
            yield from planner.balance_replicas()
            yield from planner.balance_leaders()
        reasons = draft.reasons()
        queue = {}
        for key, replicas in draft.plan().items():
            placed = snapshot.partitions[key]
            queue[key] = Planned(before=placed.replicas, after=replicas, reason=reasons[key], size=placed.size)
            yield
        self.moves.queue = queue
        if waiting_for is None and self.moves.ended_ms and _is_far_from_even(draft):
            waiting_for = f"{count_text(len(self.moves.ended_ms), 'partition')} that moved too recently to move again"
        self._waiting_for = waiting_for
        # A broker whose report is still to come may have room.
        self._problems = [] if "no report" in states.values() else _problems_of(planner)
        self._next_plan_ms = now_ms + config.interval_ms * (1 + len(snapshot.partitions) // PARTITIONS_PER_INTERVAL)

    def resign(self) -> None:
        """Drop the plan, because another node is the active controller."""
        self.moves.forget()
        self._planned_for = None
        self._waiting_for = FIRST_PLAN

    def status(self) -> BalancerStatus:
        if not self.config.enabled:
            return BalancerStatus(state="off", moves=[*self.moves.running, *self.moves.ended])
        state: BalancerState = "balanced"
        if self.moves.is_busy:
            state = "moving"
        elif self._problems:
            state = "blocked"
        elif self._waiting_for is not None:
            state = "waiting"
        return BalancerStatus(
            state=state,
            queued=len(self.moves.queue),
            waiting_for=self._waiting_for,
            problems=self._problems,
            brokers=self._loads,
            moves=[*self.moves.running, *self.moves.ended],
        )

    def _unpin(self, states: Mapping[int, BrokerState], now_ms: int) -> None:
        before = {} if self._planned_for is None else self._planned_for[0]
        if _assignable(before) != _assignable(states):
            self.moves.ended_ms = {}
        oldest_ms = now_ms - PINNED_INTERVALS * self.config.interval_ms
        self.moves.ended_ms = {key: at_ms for key, at_ms in self.moves.ended_ms.items() if at_ms > oldest_ms}

    def _read(self, image: ClusterImage, snapshot: _Snapshot) -> Iterator[None]:
        """Fill the snapshot. A partition that is being reassigned counts with the replicas that it will have."""
        own = {TopicPartition(move.topic, move.partition) for move in self.moves.running}
        for topic in image.topics.values():
            excluded = self.config.excludes(topic.name)
            for index, partition in enumerate(topic.partitions):
                key = TopicPartition(topic.name, index)
                load = self.survey.history.load_of((topic.topic_id, index))
                size, bytes_per_second = load or (0, 0)
                replicas = partition.replicas
                if partition.adding_replicas or partition.removing_replicas:
                    replicas = tuple(broker for broker in replicas if broker not in partition.removing_replicas)
                    snapshot.reassigning += key not in own
                    for broker in () if key in own else partition.adding_replicas:
                        snapshot.arriving[broker] += max(0, size - self.survey.replica_size(broker, key))
                elif partition.leader != NO_LEADER and load is None:
                    snapshot.unmeasured += 1
                elif partition.leader != NO_LEADER:
                    snapshot.chosen.add(key)
                    if excluded or len(partition.isr) < len(replicas) or key in self.moves.ended_ms:
                        snapshot.pinned.add(key)
                snapshot.brokers.update(replicas)
                snapshot.partitions[key] = Placement(
                    replicas=replicas, isr=partition.isr, size=size, bytes_per_second=bytes_per_second
                )
                if len(snapshot.partitions) % PARTITIONS_PER_STEP == 0:
                    yield

    def _brokers(
        self, image: ClusterImage, states: Mapping[int, BrokerState], snapshot: _Snapshot
    ) -> dict[int, Broker]:
        arriving, leaving = self.moves.unreported()
        arriving.update(snapshot.arriving)
        brokers = {}
        for broker_id, state in states.items():
            reported = self.survey.reported(broker_id)
            if reported is None or state in ("down", "lost"):
                brokers[broker_id] = Broker(rack=image.brokers[broker_id].rack, assignable=False, lost=state == "lost")
                continue
            brokers[broker_id] = replace(
                reported,
                assignable=state != "draining",
                room=reported.room - arriving[broker_id],
                excess=max(0, reported.excess - leaving[broker_id]),
            )
        # A broker that was unregistered with its replicas will not return.
        gone = Broker(assignable=False, lost=self.config.lost_after_ms >= 0)
        return brokers | dict.fromkeys(sorted(snapshot.brokers - brokers.keys()), gone)


def _assignable(states: Mapping[int, BrokerState]) -> list[int]:
    return [broker for broker, state in states.items() if state in ("ok", "nearly full")]


def _reason_to_wait(states: Mapping[int, BrokerState], draft: Draft, snapshot: _Snapshot) -> str | None:
    for broker, state in states.items():
        if state == "no report":
            return f"a report of broker {broker}"
        if state == "down" and draft.count.totals[broker]:
            return f"broker {broker}, which is down"
    if snapshot.reassigning:
        return f"{count_text(snapshot.reassigning, 'reassignment')} that the balancer did not start"
    if snapshot.unmeasured > len(snapshot.partitions) // 10:
        return f"the sizes of {count_text(snapshot.unmeasured, 'partition')}"
    return None


def _is_far_from_even(draft: Draft) -> bool:
    """Return True if a broker with room has less than half the bytes of another, in proportion to their disks."""
    levels = {broker: draft.size.totals[broker] / weight for broker, weight in draft.weights.items()}
    highest = max(levels.values(), default=0)
    return any(draft.brokers[broker].room > 0 and 2 * level + BYTES.floor < highest for broker, level in levels.items())


def _loads_of(draft: Draft, states: Mapping[int, BrokerState]) -> list[BrokerLoad]:
    return [
        BrokerLoad(
            broker=broker,
            state=state,
            size=draft.size.totals[broker] + draft.negligible_bytes[broker],
            capacity=draft.brokers[broker].capacity,
            bytes_per_second=draft.traffic.totals[broker],
            replicas=draft.count.totals[broker],
            leaders=draft.leaders.totals[broker],
        )
        for broker, state in states.items()
    ]


def _problems_of(planner: Planner) -> list[str]:
    draft = planner.draft
    left = {broker_id: len(draft.movable[broker_id]) for broker_id, broker in draft.brokers.items() if broker.lost}
    problems = [
        f"no other broker can take {count_text(count, 'replica')} of the lost broker {broker_id}"
        for broker_id, count in left.items()
        if count
    ]
    return problems + [f"no other broker can relieve the disk of broker {broker}" for broker in planner.unrelieved]
