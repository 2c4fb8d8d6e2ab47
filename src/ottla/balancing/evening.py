"""Even out one load over the brokers, without undoing the goals that come before it.

Each step takes the most and the least loaded brokers between which a partition can move, or two can be swapped. Three
rules keep plans from oscillating:

- Two brokers are left alone until they differ by ``Tolerance.start``, and are then brought within ``Tolerance.stop``.
- A step that overshoots must gain at least ``Tolerance.stop``, so noise cannot make the way back an improvement.
- A step may take no broker out of the band of an earlier goal, or further from it. Two brokers in that band never
  differ by enough to start that goal again. So the goals cannot form a cycle, and planning ends.
"""

from bisect import bisect_left, insort
from collections import defaultdict, deque
from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import islice
from typing import Final

from msgspec import Struct

from ottla.balancing.cluster import Reason
from ottla.balancing.draft import Draft, Load

ANY_TARGET: Final = -1
SCANNED_MAX: Final = 400
"""The partitions that one search looks at."""
CHOICES_MAX: Final = 16
"""The partitions of about the right size among which the cheapest is chosen."""
SWAPPED_MAX: Final = 24
"""The partitions of each broker that are tried in a swap."""


class Tolerance(Struct, frozen=True, kw_only=True):
    """Differences between two brokers: fractions of the higher load, but at least ``floor`` in the load's unit."""

    start: float
    stop: float
    floor: int


class Goal:
    """A load that should be in proportion to the brokers' weights, whose mean is 1."""

    def __init__(self, reason: Reason, load: Load, weights: Mapping[int, float], tolerance: Tolerance) -> None:
        self.reason = reason
        self.load = load
        self.weights = weights
        self.tolerance = tolerance
        self.mean = sum(load.totals[broker] for broker in weights) / max(len(weights), 1)
        self._half_band = max(0.4 * tolerance.start * self.mean, tolerance.floor / 2)

    def level(self, broker: int) -> float:
        return self.load.totals[broker] / self.weights[broker]

    def allows(self, source: int, target: int, amount: int) -> bool:
        """Return True if a later goal may shift this amount."""
        if amount < 0:
            return self.allows(target, source, -amount)
        return amount == 0 or (
            self.level(source) - amount / self.weights[source] >= self.mean - self._half_band
            and self.level(target) + amount / self.weights[target] <= self.mean + self._half_band
        )


class Evening:
    """One run for one goal. ``eligible`` selects the partitions that it may change."""

    def __init__(self, draft: Draft, goal: Goal, earlier: Sequence[Goal], eligible: Callable[[int], bool]) -> None:
        self._draft = draft
        self._goal = goal
        self._earlier = earlier
        self._eligible = eligible
        self._amounts = goal.load.amounts
        self._of_leaders = goal.load.of_leaders
        self._started: set[int] = set()
        self._offers: dict[int, defaultdict[int, list[int]]] = {}
        """The partitions that each broker can pass on, by amount. A leadership can go only to the followers."""

    def run(self) -> Iterator[None]:
        """Change the draft until no step is left. Yields between steps."""
        stuck: set[tuple[int, int]] = set()
        changes = self._draft.changes
        while True:
            for pair in self._uneven_pairs():
                if pair in stuck:
                    continue
                yield
                if self._narrow(*pair):
                    self._started.update(pair)
                    break
                stuck.add(pair)
            else:
                if self._draft.changes == changes:
                    return
                # The steps between other brokers may have opened a way.
                stuck.clear()
                changes = self._draft.changes

    def relay(self) -> Iterator[None]:
        """Pass leaderships over other brokers, where two uneven ones have no partition in common. Only for a count."""
        searched: set[int] = set()
        while (source := next((high for high, _ in self._uneven_pairs() if high not in searched), None)) is not None:
            yield
            chain = self._chain_from(source)
            for number, giver, taker in chain:
                self._move(number, giver, taker)
            if not chain:
                searched.add(source)

    def _uneven_pairs(self) -> Iterator[tuple[int, int]]:
        goal = self._goal
        levels = sorted((goal.level(broker), broker) for broker in goal.weights)
        for high, source in reversed(levels):
            for low, target in levels:
                if high - low <= max(goal.tolerance.stop * high, goal.tolerance.floor):
                    break
                if source in self._started or target in self._started or high - low > goal.tolerance.start * high:
                    yield source, target

    def _narrow(self, source: int, target: int) -> bool:
        """Move one partition, or else swap two. Return False if neither brings the brokers closer."""
        goal = self._goal
        high = goal.level(source)
        low = goal.level(target)
        source_weight = goal.weights[source]
        target_weight = goal.weights[target]
        even = (high - low) / (1 / source_weight + 1 / target_weight)
        gain_min = max(goal.tolerance.stop * high, goal.tolerance.floor / 2)
        most = max(even, (high - low - gain_min) * min(source_weight, target_weight))
        # A broker that is taken far past the mean would need a second move.
        slack = goal.tolerance.stop * goal.mean / 2
        ideal = min(even, max(high - goal.mean, slack) * source_weight, max(goal.mean - low, slack) * target_weight)
        number = self._best_move(source, target, ideal, most)
        if number is not None:
            self._move(number, source, target)
            return True
        swap = self._best_swap(source, target, even, most, gain_min / 4)
        if swap is not None:
            self._move(swap[0], source, target)
            self._move(swap[1], target, source)
        return swap is not None

    def _best_move(self, source: int, target: int, ideal: float, most: float) -> int | None:
        choices: list[int] = []
        for number in islice(self._nearest(self._offered(source, target), ideal, most), SCANNED_MAX):
            if choices and abs(self._amounts[number] - self._amounts[choices[0]]) > self._amounts[choices[0]] / 4:
                break
            if self._can_take(number, source, target) and self._keeps_earlier(source, target, number):
                choices.append(number)
                if len(choices) == CHOICES_MAX:
                    break
        return min(choices, key=lambda number: self._cost(number, source, target), default=None)

    def _best_swap(self, source: int, target: int, even: float, most: float, least: float) -> tuple[int, int] | None:
        amounts = self._amounts
        offered = self._offered(source, target)
        returned = self._offered(target, source)
        if not offered or not returned or amounts[offered[-1]] <= amounts[returned[0]]:
            return None
        outgoing = self._sample(offered, source, target)
        incoming = self._sample(returned, target, source) if outgoing else []
        swaps = sorted(
            (abs(amounts[out] - amounts[back] - even), out, back)
            for out in outgoing
            for back in incoming
            if least <= amounts[out] - amounts[back] <= most
        )
        return next(((out, back) for _, out, back in swaps if self._keeps_earlier(source, target, out, back)), None)

    def _chain_from(self, source: int) -> list[tuple[int, int, int]]:
        """Return the shortest chain of partitions, givers and takers that ends at a broker with too few leaders."""
        ends = {target for high, target in self._uneven_pairs() if high == source}
        chains: dict[int, list[tuple[int, int, int]]] = {source: []}
        waiting = deque([source])
        while waiting:
            giver = waiting.popleft()
            if giver in ends:
                return chains[giver]
            for taker in self._goal.weights:
                if taker in chains:
                    continue
                # Only idle partitions, so that the hops need not be checked against the earlier goals together.
                for number in islice(self._offered(giver, taker), SCANNED_MAX):
                    if not self._draft.traffic.amounts[number] and self._can_take(number, giver, taker):
                        chains[taker] = [*chains[giver], (number, giver, taker)]
                        waiting.append(taker)
                        break
        return []

    # --- candidates ---------------------------------------------------------------------------------------------------

    def _nearest(self, numbers: Sequence[int], ideal: float, most: float) -> Iterator[int]:
        """Yield the partitions with some load but at most ``most``, by their distance from ``ideal``."""
        amounts = self._amounts
        first = bisect_left(numbers, 1, key=amounts.__getitem__)
        above = bisect_left(numbers, ideal, first, key=amounts.__getitem__)
        below = above - 1
        while above < len(numbers) and amounts[numbers[above]] <= most:
            if below >= first and ideal - amounts[numbers[below]] <= amounts[numbers[above]] - ideal:
                yield numbers[below]
                below -= 1
            else:
                yield numbers[above]
                above += 1
        for position in range(below, first - 1, -1):
            yield numbers[position]

    def _sample(self, numbers: Sequence[int], source: int, target: int) -> list[int]:
        """Return partitions of all sizes that the target can take."""
        scanned = _spaced(numbers, 4 * SWAPPED_MAX)
        return _spaced([number for number in scanned if self._can_take(number, source, target)], SWAPPED_MAX)

    def _can_take(self, number: int, source: int, target: int) -> bool:
        if not self._of_leaders:
            return self._draft.may_replace(number, source, target)
        placed = self._draft.before[number]
        return target in placed.isr or target not in placed.replicas

    def _keeps_earlier(self, source: int, target: int, out: int, back: int | None = None) -> bool:
        return all(
            goal.allows(source, target, goal.load.amounts[out] - (0 if back is None else goal.load.amounts[back]))
            for goal in self._earlier
        )

    def _cost(self, number: int, source: int, target: int) -> tuple[bool, bool, int]:
        """Prefer a replica that moves anyway, then a partition that changes anyway, then one that spreads its topic."""
        draft = self._draft
        before = draft.before[number].replicas
        topic = draft.partitions[number].topic
        spread = draft.by_topic[topic, target] - draft.by_topic[topic, source]
        return source in before and target not in before, draft.replicas[number] == before, spread

    # --- the offers ---------------------------------------------------------------------------------------------------

    def _offered(self, source: int, target: int) -> list[int]:
        offers = self._offers.get(source)
        if offers is None:
            offers = self._offers[source] = defaultdict(list)
            replicas = self._draft.replicas
            # A partition without this load is of use only in a swap that keeps an earlier goal.
            numbers = (
                number
                for number in self._draft.movable[source]
                if (self._earlier or self._amounts[number]) and (not self._of_leaders or replicas[number][0] == source)
            )
            for number in sorted(filter(self._eligible, numbers), key=self._order):
                for taker in self._takers(number):
                    offers[taker].append(number)
        return offers[target if self._of_leaders else ANY_TARGET]

    def _takers(self, number: int) -> Sequence[int]:
        return self._draft.replicas[number][1:] if self._of_leaders else (ANY_TARGET,)

    def _order(self, number: int) -> tuple[int, int]:
        # Equal partitions are shuffled (Knuth's multiplicative hash), so that a search sees several topics.
        return self._amounts[number], number * 2654435761 % 2**32

    def _move(self, number: int, source: int, target: int) -> None:
        draft = self._draft
        for taker in self._takers(number):
            self._offers[source][taker].remove(number)
        if self._of_leaders:
            followers = (broker for broker in draft.replicas[number] if broker != target)
            draft.assign(number, (target, *followers), self._goal.reason)
        else:
            draft.replace(number, source, target, self._goal.reason)
        if target in self._offers:
            for taker in self._takers(number):
                insort(self._offers[target][taker], number, key=self._order)


def _spaced(numbers: Sequence[int], count: int) -> list[int]:
    """Return at most ``count`` items at equal distances, including the first and the last."""
    if len(numbers) <= count:
        return list(numbers)
    return [numbers[position * (len(numbers) - 1) // (count - 1)] for position in range(count)]
