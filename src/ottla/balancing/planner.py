"""The planner: the goals in their order, as in Cruise Control.

1. Replace the replicas of lost brokers, and relieve nearly full disks.
2. Spread each partition over as many racks as possible.
3. Even out bytes, in proportion to capacity; then traffic; then the number of replicas, by moving only small ones.
4. Even out the traffic and the number of leaders, which copies nothing.

The goals repeat until none of them changes anything, so a cluster that has carried out a plan gets an empty one. The
exception is a disk that could not take a replica before others had left it.

The work is done by generators that yield every few milliseconds, so that a broker can serve requests in between.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Final

from ottla.balancing.cluster import Broker, Placement, Reason
from ottla.balancing.draft import Draft
from ottla.balancing.evening import Evening, Goal, Tolerance
from ottla.model import TopicPartition

BYTES: Final = Tolerance(start=0.10, stop=0.05, floor=100_000)
TRAFFIC: Final = Tolerance(start=0.30, stop=0.15, floor=100_000)
EXACT_COUNTS: Final = Tolerance(start=0, stop=0, floor=1)
LOOSE_COUNTS: Final = Tolerance(start=0.10, stop=0.05, floor=2)
"""For the continuous balancer, which should not answer each new topic with a move."""
PARTITIONS_PER_STEP: Final = 500


class Planner:
    """Exhaust ``load``, then the goals that are wanted; ``draft`` has the result."""

    def __init__(self, brokers: Mapping[int, Broker], counts: Tolerance = EXACT_COUNTS) -> None:
        self.draft = Draft(brokers, mean_size=0, mean_bytes_per_second=0)
        self.chosen: list[int] = []
        """The numbers of the partitions that may change."""
        self.unrelieved: list[int] = []
        """The nearly full brokers for whose excess no other one has room."""
        self._counts = counts
        self._pinned: set[int] = set()

    def load(
        self,
        partitions: Mapping[TopicPartition, Placement],
        chosen: Collection[TopicPartition],
        pinned: Collection[TopicPartition] = (),
    ) -> Iterator[None]:
        """Take all partitions of the cluster. Only ``chosen`` ones change, and ``pinned`` ones only for a repair."""
        count = max(len(partitions), 1)
        self.draft = Draft(
            self.draft.brokers,
            mean_size=sum(placed.size for placed in partitions.values()) / count,
            mean_bytes_per_second=sum(placed.bytes_per_second for placed in partitions.values()) / count,
        )
        for partition, placed in partitions.items():
            movable = partition in chosen
            number = self.draft.add(partition, placed, movable=movable)
            if movable:
                self.chosen.append(number)
            if partition in pinned:
                self._pinned.add(number)
            if number % PARTITIONS_PER_STEP == 0:
                yield

    def repair(self) -> Iterator[None]:
        """Replace the replicas of lost brokers, and relieve nearly full disks, as far as there is room."""
        draft = self.draft
        for broker_id, broker in draft.brokers.items():
            for number in self.largest_first(broker_id) if broker.lost else ():
                yield
                others = tuple(replica for replica in draft.replicas[number] if replica != broker_id)
                target = draft.best_target(number, others, draft.assignable)
                if target is None:
                    tight = (other for other in draft.assignable if draft.fits_repair(number, other))
                    target = draft.best_target(number, others, tight, is_requested=True)
                if target is not None:
                    draft.replace(number, broker_id, target, Reason.LOST)
        for broker_id, broker in draft.brokers.items():
            if broker.excess > 0:
                yield from self._relieve(broker_id, broker)

    def balance_replicas(self) -> Iterator[None]:
        """Use all racks, and even out bytes, traffic and the number of replicas."""
        draft = self.draft
        equal = dict.fromkeys(draft.assignable, 1.0)

        def is_small(number: int) -> bool:
            small = not draft.size.amounts[number] or draft.before[number].size < BYTES.floor
            return small and self._is_free(number)

        changes = -1
        while changes != draft.changes:
            changes = draft.changes
            yield from self._use_racks()
            size = Goal(Reason.BYTES, draft.size, draft.weights, BYTES)
            traffic = Goal(Reason.TRAFFIC, draft.traffic, equal, TRAFFIC)
            count = Goal(Reason.REPLICAS, draft.count, equal, self._counts)
            yield from Evening(draft, size, (), self._is_free).run()
            yield from Evening(draft, traffic, (size,), self._is_free).run()
            yield from Evening(draft, count, (size, traffic), is_small).run()

    def balance_leaders(self) -> Iterator[None]:
        """Even out the traffic and the number of preferred leaders."""
        draft = self.draft
        equal = {broker: 1.0 for broker in draft.assignable if not draft.brokers[broker].full}
        traffic = Goal(Reason.LEADER_TRAFFIC, draft.leader_traffic, equal, TRAFFIC)
        count = Goal(Reason.LEADERS, draft.leaders, equal, self._counts)
        changes = -1
        while changes != draft.changes:
            changes = draft.changes
            yield from Evening(draft, traffic, (), self._is_free).run()
            counting = Evening(draft, count, (traffic,), self._is_free)
            yield from counting.run()
            yield from counting.relay()

    def largest_first(self, broker: int) -> list[int]:
        """Return a broker's movable partitions in the order that packs them best."""
        return sorted(self.draft.movable[broker], key=lambda number: -self.draft.before[number].size)

    def _is_free(self, number: int) -> bool:
        return number not in self._pinned

    def _relieve(self, broker_id: int, broker: Broker) -> Iterator[None]:
        """Move the largest partitions that do not exceed what is left of the excess, then the smallest that does."""
        draft = self.draft
        excess = broker.excess
        larger: list[int] = []
        for number in self.largest_first(broker_id):
            yield
            size = draft.size.amounts[number]
            if size and draft.partitions[number] in broker.crowded:
                if size > excess:
                    larger.append(number)
                elif self._move_off(number, broker_id, draft.assignable, Reason.DISK):
                    excess -= size
        for number in reversed(larger):
            yield
            if excess > 0 and self._move_off(number, broker_id, draft.assignable, Reason.DISK):
                return
        if excess > 0:
            self.unrelieved.append(broker_id)

    def _use_racks(self) -> Iterator[None]:
        """Move replicas that share a rack to racks that their partition does not use."""
        draft = self.draft
        racks = {broker: rack for broker in draft.assignable if (rack := draft.brokers[broker].rack) is not None}
        if len(set(racks.values())) < 2:
            return
        for number in self.chosen:
            if number % PARTITIONS_PER_STEP == 0:
                yield
            while draft.rack_count(replicas := draft.replicas[number]) < len(replicas) and self._is_free(number):
                yield
                used = {draft.brokers[broker].rack for broker in replicas if broker in draft.brokers}
                sharing = [broker for broker in replicas[1:] if draft.shares_rack(broker, replicas)]
                source = max(
                    sharing, key=lambda broker: (draft.size.totals[broker], draft.count.totals[broker], broker)
                )
                free = [broker for broker, rack in racks.items() if rack not in used]
                if not self._move_off(number, source, free, Reason.RACK):
                    break

    def _move_off(self, number: int, source: int, candidates: Sequence[int], reason: Reason) -> bool:
        draft = self.draft
        others = tuple(replica for replica in draft.replicas[number] if replica != source)
        target = draft.best_target(number, others, (broker for broker in candidates if broker != source))
        if target is None or not draft.may_replace(number, source, target):
            return False
        draft.replace(number, source, target, reason)
        return True
