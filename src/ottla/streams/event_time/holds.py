"""Lets an operator that delays records hold back the event time of the operators behind it.

An outer join emits an unmatched record, a suppression a change, and an aggregation a final result after newer records
have passed, but with the old timestamp. The *hold* of such an operator is the lowest timestamp that it may still emit.

An operator behind it that has windows or a history is *held*. It processes each record at once, but records do not
advance its event time. The task does that between batches, up to the newest record and not beyond any hold.

For example, a left join within 30 ms has passed on a pair at 100, and has unmatched records. Its hold is 70, so a
window behind it that ends at 80 stays open. It closes when the join has reached 110, or has no unmatched record left.

The holds of other tasks come from their processor metadata (``runtime/watermarks/probe``). Values there never decrease:

    STORE:holds            a counter that is odd while the operator has records to emit
    STORE:held-from        its hold
    STORE:event-time       how far a held operator has been advanced; the retention of its store ends there
    STORE:awaits-upstream  present once it has been held by other tasks, whose records may outlast them
    upstream:awaited       the newest time of the operators that wait for other tasks
    upstream:reached       how far those tasks have let them advance
"""

from collections.abc import Collection, Iterable, Mapping
from math import inf
from typing import Final

from msgspec import Struct

from ottla.streams.operators.context import Operator
from ottla.streams.stores.spec import event_time_key
from ottla.streams.topology import Node, SubTopology, walk

_HOLDS: Final = ":holds"
_HELD_FROM: Final = ":held-from"
_AWAITS_UPSTREAM: Final = ":awaits-upstream"
_AWAITED: Final = "upstream:awaited"
_REACHED: Final = "upstream:reached"


class _Timed(Struct, kw_only=True):
    """An operator that can be held."""

    operator: Operator
    holders: dict[str, Operator] = {}
    """The operators of the task that delay its records, by store."""
    is_behind_delay: bool = False
    topics: set[str] = set()
    """The inputs whose records reach it."""

    @property
    def store(self) -> str:
        return self.operator.timed_stores[0]


class Holds:
    """The holds of one task, and its held operators."""

    def __init__(
        self, topology: SubTopology, operators: Mapping[Node, Operator], processor_metadata: dict[str, int]
    ) -> None:
        self.upstream_time: float = -1
        """The event time up to which other tasks have delivered all records that they delayed."""
        self.delivered_time: float = -1
        """Like ``upstream_time``, but without the records that they still hold."""
        self.is_advance_due = False
        """Held operators advance after each commit too, so that they do not wait for the end of a backlog."""
        self.is_blocked = False
        """Whether a held operator has results that would be due without the holds."""
        self.blocked_by: str | None = None
        """The store of the operator with that hold, if it belongs to this task."""
        self._processor_metadata = processor_metadata
        self._holders = _holders(walk(topology.sources), operators)
        self._timed = _timed_operators(topology, operators)
        self._held: dict[str, _Timed] = {}
        self._forget_removed_operators(topology)
        for timed in self._timed:
            if timed.is_behind_delay or event_time_key(timed.store) in processor_metadata:
                self._hold(timed)

    def follow(self, delayed_topics: Collection[str]) -> None:
        """Hold the operators behind these inputs, whose writers delay records."""
        for timed in self._timed:
            if not timed.topics.isdisjoint(delayed_topics) and not self._awaits_upstream(timed):
                self._processor_metadata[timed.store + _AWAITS_UPSTREAM] = 1
                self._hold(timed)

    def holds_any(self) -> bool:
        return bool(self._held)

    def newest_time(self) -> int:
        """Return the highest timestamp that an operator has seen which waits for other tasks, or -1."""
        waiting = filter(self._awaits_upstream, self._held.values())
        return max((timed.operator.newest_time() for timed in waiting), default=-1)

    def next_time(self) -> float:
        """Return the ``upstream_time`` that brings the next result, but at most the newest time."""
        due_times = (timed.operator.due_time() for timed in self._held.values())
        return min([self.newest_time(), *(time for time in due_times if time > self.upstream_time)])

    def awaits_upstream(self) -> bool:
        return self.holds_any() and self._reached_time() < inf

    def has_waiting_input(self) -> bool:
        return any(timed.operator.has_waiting_input() for timed in self._held.values())

    def release(self, time: int, hold: float) -> None:
        """Take the result of a probe: all records up to ``time`` are processed, except those from the lowest hold."""
        self.delivered_time = max(self.delivered_time, time)
        self.upstream_time = max(self.upstream_time, min(time, hold))

    def event_times(self) -> list[int]:
        return [self._processor_metadata[event_time_key(store)] for store in self._held]

    def advance_next(self) -> bool:
        """Advance the first held operator that can go on. Return False if there is none.

        No operator may have records that its hold does not cover, such as coalesced updates or pending results.
        """
        self.is_blocked = False
        for timed in self._held.values():
            reached = self._processor_metadata[event_time_key(timed.store)]
            if reached >= (newest := timed.operator.newest_time()):
                continue
            limit, holder = self._limit(timed)
            if (time := int(min(newest, limit))) > reached:
                self._processor_metadata |= dict.fromkeys(map(event_time_key, timed.operator.timed_stores), time)
                timed.operator.advance_event_time(time)
                return True
            if not self.is_blocked and timed.operator.due_time() <= newest:
                self.is_blocked = True
                self.blocked_by = holder
        if (newest := self.newest_time()) >= 0:
            self._raise(_REACHED, int(min(newest, self._reached_time())))
        return False

    def lowest(self) -> float:
        """Return the lowest timestamp that the operators may still emit for the processed input."""
        return min((holder.held_from() for holder in self._holders.values()), default=inf)

    def update_metadata(self) -> None:
        """Record the holds for a commit."""
        for store, holder in self._holders.items():
            self._set_hold(store, holder.held_from())
        if (newest := self.newest_time()) >= 0:
            self._raise(_AWAITED, newest)

    def _reached_time(self) -> float:
        """Return the lowest time at which other tasks stop an operator that has newer records."""
        limits = ((self._upstream_limit(timed), timed.operator) for timed in self._held.values())
        return min((limit for limit, operator in limits if limit < operator.newest_time()), default=inf)

    def _upstream_limit(self, timed: _Timed) -> float:
        if not self._awaits_upstream(timed):
            return inf
        return self.upstream_time if timed.operator.awaits_holds else max(self.upstream_time, self.delivered_time)

    def _limit(self, timed: _Timed) -> tuple[float, str | None]:
        limit = self._upstream_limit(timed)
        cause = None
        for store, holder in timed.holders.items():
            if timed.operator.awaits_holds and (hold := holder.held_from()) < limit:
                limit = hold
                cause = store
        return limit, cause

    def _awaits_upstream(self, timed: _Timed) -> bool:
        return timed.store + _AWAITS_UPSTREAM in self._processor_metadata

    def _hold(self, timed: _Timed) -> None:
        self._held[timed.store] = timed
        for store in timed.operator.timed_stores:
            self._processor_metadata.setdefault(event_time_key(store), -1)

    def _set_hold(self, store: str, time: float) -> None:
        processor_metadata = self._processor_metadata
        changes = processor_metadata.get(store + _HOLDS, 0)
        if (time < inf) != (changes % 2 == 1):
            processor_metadata[store + _HOLDS] = changes + 1
        if time < inf:
            self._raise(store + _HELD_FROM, int(time))

    def _raise(self, name: str, value: int) -> None:
        self._processor_metadata[name] = max(value, self._processor_metadata.get(name, -1))

    def _forget_removed_operators(self, topology: SubTopology) -> None:
        """Nothing would release the hold of an operator that only earlier code had, or advance its event time."""
        for store in set(_holding_stores(self._processor_metadata)) - self._holders.keys():
            self._set_hold(store, inf)
        timed = {store for timed in self._timed for store in timed.operator.timed_stores}
        for spec in topology.stores:
            if spec.name not in timed:
                self._processor_metadata.pop(event_time_key(spec.name), None)
                self._processor_metadata.pop(spec.name + _AWAITS_UPSTREAM, None)
        if not any(store + _AWAITS_UPSTREAM in self._processor_metadata for store in timed):
            self._processor_metadata.pop(_AWAITED, None)


def lowest_hold(processor_metadata: Mapping[str, int]) -> float:
    """Return the lowest timestamp that the operators of a task may still emit for its committed input."""
    return min((processor_metadata[store + _HELD_FROM] for store in _holding_stores(processor_metadata)), default=inf)


def awaited_time(processor_metadata: Mapping[str, int]) -> int:
    """Return the event time up to which the operators of a task will advance when no other task holds them."""
    return processor_metadata.get(_AWAITED, -1)


def reached_time(processor_metadata: Mapping[str, int]) -> int:
    """Return how much of the ``awaited_time`` they have been granted."""
    return processor_metadata.get(_REACHED, -1)


def has_delayed_records(processor_metadata: Mapping[str, int]) -> bool:
    """Return True if the task that has committed this metadata has ever had a hold."""
    return any(name.endswith(_HOLDS) for name in processor_metadata)


def _holding_stores(processor_metadata: Mapping[str, int]) -> list[str]:
    counters = processor_metadata.items()
    return [name.removesuffix(_HOLDS) for name, count in counters if name.endswith(_HOLDS) and count % 2]


def _holders(nodes: Iterable[Node], operators: Mapping[Node, Operator]) -> dict[str, Operator]:
    """Return the operators that delay the records of these nodes, by store."""
    holders = [node.delayed_by for node in nodes if node.delayed_by is not None and node.children]
    return {holder.writes[0].name: operators[holder] for holder in holders}


def _timed_operators(topology: SubTopology, operators: Mapping[Node, Operator]) -> list[_Timed]:
    """Return the operators that can be held. Those that share a store share their event time."""
    found: dict[str, _Timed] = {}
    nodes = list(walk(topology.sources))
    for node in nodes:
        if node not in operators or not operators[node].timed_stores:
            continue
        timed = found.setdefault(operators[node].timed_stores[0], _Timed(operator=operators[node]))
        # The other side of a join gets there through a store.
        read = _reads(node)
        entries = {node, *(other for other in nodes if any(store.name in read for store in other.writes))}
        before = {other for other in nodes if not entries.isdisjoint(walk([other]))}
        timed.holders |= _holders(before.difference(walk([node])), operators)
        # A join's own buffer is no reason to hold it: the history covers its grace period, as in Kafka Streams.
        others = [other for other in before.difference(walk([node])) if not _reads(other) & read]
        timed.is_behind_delay |= bool(_holders(others, operators))
        timed.topics.update(topic for source in topology.sources if source in before for topic in source.topics)
    return list(found.values())


def _reads(node: Node) -> set[str]:
    return {store.name for store in node.reads}
