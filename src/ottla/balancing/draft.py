"""An assignment while it is planned: the replicas of all partitions, and the loads that they put on the brokers.

Partitions are numbered in the order in which they were added. Space that a move frees is not counted as room, because
the moves of a plan may run at the same time.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping
from typing import Final

from ottla.balancing.cluster import Broker, Placement, Plan, Reason, Replicas
from ottla.model import TopicPartition

NEGLIGIBLE_SHARE: Final = 50
"""A partition with less than the mean divided by this counts as empty, or as idle. Moving it would change nothing."""
NEGLIGIBLE_BYTES: Final = 4096
NEGLIGIBLE_BYTES_PER_SECOND: Final = 1024
URGENCY: Final = {reason: rank for rank, reason in enumerate(Reason)}


class Load:
    """One measure: the amount of each partition, and the sum on each broker."""

    def __init__(self, *, of_leaders: bool = False) -> None:
        self.of_leaders = of_leaders
        self.amounts: list[int] = []
        self.totals: defaultdict[int, int] = defaultdict(int)

    def add(self, replicas: Replicas, amount: int) -> None:
        for broker in replicas[:1] if self.of_leaders else replicas:
            self.totals[broker] += amount


class Draft:
    """Add all partitions, change them with ``assign``, and take ``plan``."""

    def __init__(self, brokers: Mapping[int, Broker], *, mean_size: float, mean_bytes_per_second: float) -> None:
        self.brokers = brokers
        self.assignable = sorted(broker_id for broker_id, broker in brokers.items() if broker.assignable)
        self.weights = _weights({broker_id: brokers[broker_id].capacity for broker_id in self.assignable})
        """Each assignable broker's capacity, relative to the mean."""
        self.partitions: list[TopicPartition] = []
        self.before: list[Placement] = []
        self.replicas: list[Replicas] = []
        self.movable: defaultdict[int, dict[int, None]] = defaultdict(dict)
        """The partitions on each broker that the plan may change."""
        self.size = Load()
        self.traffic = Load()
        self.count = Load()
        self.leader_traffic = Load(of_leaders=True)
        self.leaders = Load(of_leaders=True)
        self.by_topic: Counter[tuple[str, int]] = Counter()
        self.negligible_bytes: Counter[int] = Counter()
        """What ``size`` leaves out on each broker, before any change."""
        self.changes = 0
        self._loads = (self.size, self.traffic, self.count, self.leader_traffic, self.leaders)
        self._racks = {broker_id: broker.rack for broker_id, broker in brokers.items() if broker.rack is not None}
        self._room = {broker_id: brokers[broker_id].room for broker_id in self.assignable}
        self._reasons: dict[int, Reason] = {}
        self._size_min = max(mean_size / NEGLIGIBLE_SHARE, NEGLIGIBLE_BYTES)
        self._traffic_min = max(mean_bytes_per_second / NEGLIGIBLE_SHARE, NEGLIGIBLE_BYTES_PER_SECOND)

    def add(self, partition: TopicPartition, placed: Placement, *, movable: bool) -> int:
        """Add a partition, and return its number."""
        number = len(self.partitions)
        self.partitions.append(partition)
        self.before.append(placed)
        self.replicas.append(placed.replicas)
        size = placed.size if placed.size >= self._size_min else 0
        traffic = placed.bytes_per_second if placed.bytes_per_second >= self._traffic_min else 0
        for load, amount in zip(self._loads, (size, traffic, 1, traffic, 1), strict=True):
            load.amounts.append(amount)
            if amount:
                load.add(placed.replicas, amount)
        for broker in placed.replicas:
            self.by_topic[partition.topic, broker] += 1
            if not size:
                self.negligible_bytes[broker] += placed.size
            if movable:
                self.movable[broker][number] = None
        return number

    def assign(self, number: int, replicas: Replicas, reason: Reason) -> None:
        """Give a movable partition other replicas. It keeps the most urgent of its reasons."""
        old = self.replicas[number]
        topic = self.partitions[number].topic
        for load in self._loads:
            load.add(old, -load.amounts[number])
            load.add(replicas, load.amounts[number])
        for broker in old:
            if broker not in replicas:
                self.by_topic[topic, broker] -= 1
                del self.movable[broker][number]
                self._reserve(broker, -self.bytes_to_copy(number, broker))
        for broker in replicas:
            if broker not in old:
                self.by_topic[topic, broker] += 1
                self.movable[broker][number] = None
                self._reserve(broker, self.bytes_to_copy(number, broker))
        self.replicas[number] = replicas
        self.changes += 1
        if replicas == self.before[number].replicas:
            self._reasons.pop(number, None)
        else:
            self._reasons[number] = min(reason, self._reasons.get(number, reason), key=URGENCY.__getitem__)

    def replace(self, number: int, old: int, new: int, reason: Reason) -> None:
        """Put ``new`` at the place of ``old`` in the replicas."""
        self.assign(number, tuple(new if broker == old else broker for broker in self.replicas[number]), reason)

    def plan(self) -> Plan:
        """Return the changes, the most urgent ones first."""
        numbers = sorted(self._reasons, key=lambda number: URGENCY[self._reasons[number]])
        return {self.partitions[number]: self.replicas[number] for number in numbers}

    def reasons(self) -> dict[TopicPartition, Reason]:
        return {self.partitions[number]: reason for number, reason in self._reasons.items()}

    # --- the rules of placement ---------------------------------------------------------------------------------------

    def bytes_to_copy(self, number: int, broker: int) -> int:
        placed = self.before[number]
        return 0 if broker in placed.replicas else placed.size

    def has_room(self, number: int, broker: int) -> bool:
        """Return True if the broker is assignable, and its disks can take the partition."""
        return self._room.get(broker, -1) >= self.bytes_to_copy(number, broker)

    def fits(self, number: int, broker: int) -> bool:
        """Like ``has_room``, but the disks may become nearly full."""
        room = self._room.get(broker)
        return room is not None and room + self.brokers[broker].margin >= self.bytes_to_copy(number, broker)

    def fits_repair(self, number: int, broker: int) -> bool:
        """Like ``fits``, but the disks keep a distance from their reserve."""
        room = self._room.get(broker)
        return room is not None and room + self.brokers[broker].repair_margin >= self.bytes_to_copy(number, broker)

    def rack_count(self, replicas: Iterable[int]) -> int:
        """Return the number of failure domains. A broker without a rack is one of its own."""
        return len({self._racks.get(broker, broker) for broker in replicas})

    def shares_rack(self, broker: int, others: Iterable[int]) -> bool:
        """Return True if another one of ``others`` is in the broker's rack."""
        rack = self._racks.get(broker)
        return rack is not None and any(other != broker and self._racks.get(other) == rack for other in others)

    def may_replace(self, number: int, old: int, new: int) -> bool:
        """Return True if ``new`` can take the replica of ``old``, and the partition keeps as many racks."""
        replicas = self.replicas[number]
        if new in replicas or not self.has_room(number, new):
            return False
        others = [broker for broker in replicas if broker != old]
        return not self.shares_rack(new, others) or self.shares_rack(old, others)

    def best_target(
        self, number: int, others: Replicas, candidates: Iterable[int], *, is_requested: bool = False
    ) -> int | None:
        """Return the broker for one more replica beside ``others``: in a new rack, and with the least load."""
        topic = self.partitions[number].topic
        size = self.size.amounts[number]
        used = {self._racks[broker] for broker in others if broker in self._racks}

        def rank(broker: int) -> tuple[bool, bool, float, int, int, int]:
            level = (self.size.totals[broker] + size) / self.weights[broker] if size else 0
            shared = self._racks.get(broker) in used
            is_tight = is_requested and not self.has_room(number, broker)
            return shared, is_tight, level, self.count.totals[broker], self.by_topic[topic, broker], broker

        can_take = self.fits if is_requested else self.has_room
        free = (broker for broker in candidates if broker not in others and can_take(number, broker))
        return min(free, key=rank, default=None)

    def _reserve(self, broker: int, size: int) -> None:
        if broker in self._room:
            self._room[broker] -= size


def _weights(capacities: Mapping[int, int]) -> dict[int, float]:
    if not all(capacities.values()):
        return dict.fromkeys(capacities, 1.0)
    total = sum(capacities.values())
    return {broker: capacity * len(capacities) / total for broker, capacity in capacities.items()}
