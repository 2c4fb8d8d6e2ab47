"""The plans that `ottla partition` and the console offer, made with ``ottla.balancing``. No input or output."""

from collections import deque
from collections.abc import Iterable, Iterator, Mapping, Sequence

from ottla.balancing.cluster import Broker, NotEnoughBrokers, Placement, Plan, Reason, Replicas
from ottla.balancing.planner import Planner
from ottla.model import TopicPartition

__all__ = ["Layout", "NotEnoughBrokers", "Placement", "Plan", "Replicas"]


class Layout:
    """The replicas of all partitions of a cluster. Each method plans a change of the ``chosen`` ones.

    ``racks`` has the brokers that are alive, and the rack of each. ``brokers`` adds what is known of their disks, and
    which of them are draining.
    """

    def __init__(
        self,
        partitions: Mapping[TopicPartition, Placement],
        racks: Mapping[int, str | None],
        chosen: Iterable[TopicPartition],
        brokers: Mapping[int, Broker] | None = None,
    ) -> None:
        known = {broker_id: Broker(rack=rack) for broker_id, rack in racks.items()}
        self._planner = Planner({**known, **(brokers or {})})
        _finish(self._planner.load(dict(sorted(partitions.items())), frozenset(chosen)))
        self._draft = self._planner.draft

    def reasons(self) -> dict[TopicPartition, Reason]:
        """Return why each partition of the plan changes."""
        return self._draft.reasons()

    def onto(self, brokers: Sequence[int]) -> Plan:
        """Put every partition on exactly these brokers. Each partition begins with another one, to spread leaders."""
        for index, number in enumerate(self._planner.chosen):
            start = index % len(brokers)
            self._draft.assign(number, (*brokers[start:], *brokers[:start]), Reason.REQUESTED)
        return self._draft.plan()

    def away_from(self, leaving: int, targets: Sequence[int] = (), *, count: int | None = None) -> Plan:
        """Replace a broker in all its partitions by others, or by one of ``targets``; ``count``: so many replicas."""
        draft = self._draft
        candidates = [broker for broker in targets or draft.assignable if broker != leaving]
        for number in self._planner.largest_first(leaving):
            replicas = draft.replicas[number]
            others = tuple(replica for replica in replicas if replica != leaving)
            if len(others) < (len(replicas) if count is None else count):
                draft.replace(number, leaving, self._target(number, others, candidates), Reason.DRAIN)
            else:
                draft.assign(number, others, Reason.DRAIN)
            if count is not None:
                self._resize(number, count, candidates, Reason.DRAIN)
        return draft.plan()

    def resized(self, count: int, targets: Sequence[int] = ()) -> Plan:
        """Give each partition ``count`` replicas."""
        for number in self._planner.chosen:
            self._resize(number, count, targets or self._draft.assignable, Reason.REQUESTED)
        return self._draft.plan()

    def balanced(self, *, leaders_only: bool = False) -> Plan:
        """Relieve nearly full disks, use all racks, and even out bytes, traffic, replicas and leaders."""
        if not leaders_only:
            _finish(self._planner.repair())
            _finish(self._planner.balance_replicas())
        _finish(self._planner.balance_leaders())
        return self._draft.plan()

    def _resize(self, number: int, count: int, candidates: Sequence[int], reason: Reason) -> None:
        draft = self._draft
        while len(replicas := draft.replicas[number]) < count:
            draft.assign(number, (*replicas, self._target(number, replicas, candidates)), reason)
        while len(replicas := draft.replicas[number]) > count:
            surplus = self._surplus(number)
            draft.assign(number, tuple(replica for replica in replicas if replica != surplus), reason)

    def _target(self, number: int, others: Replicas, candidates: Sequence[int]) -> int:
        draft = self._draft
        target = draft.best_target(number, others, candidates, is_requested=True)
        if target is not None:
            return target
        message = f"no other broker can take a replica of {draft.partitions[number]}"
        if crowded := [str(broker) for broker in candidates if broker in draft.assignable and broker not in others]:
            message += f", because these have too little disk space: {', '.join(crowded)}"
        raise NotEnoughBrokers(message)

    def _surplus(self, number: int) -> int:
        """Return the replica to give up: one that is not in sync or shares a rack, else that of the fullest broker."""
        draft = self._draft
        replicas = draft.replicas[number]
        isr = draft.before[number].isr
        has_bytes = draft.size.amounts[number] > 0
        return max(
            replicas[1:] if replicas[0] in isr else replicas,
            key=lambda broker: (
                broker not in isr,
                draft.shares_rack(broker, replicas),
                draft.size.totals[broker] / draft.weights.get(broker, 1) if has_bytes else 0,
                draft.count.totals[broker],
                broker,
            ),
        )


def _finish(steps: Iterator[None]) -> None:
    deque(steps, maxlen=0)
