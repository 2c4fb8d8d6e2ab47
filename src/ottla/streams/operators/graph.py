"""Builds the operators of one task and connects them.

Running each operator over a whole batch gives the same results as running each record through all operators, as long
as no two of them share anything. Where they do (two branches that merge, write one topic or use one store), the order
of their calls matters, and records are passed on one at a time from the node where their paths part.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Hashable, Mapping, Sequence
from itertools import combinations, count
from typing import Final

from msgspec import Struct

from ottla.streams.batch import Batch
from ottla.streams.operators.context import Context, Forward, Operator
from ottla.streams.operators.copies import copied_batch
from ottla.streams.topology import DynamicSink, Node, Sink, SubTopology, leads_to_windows, walk

_ANY_TOPIC: Final = ("topic",)


class Gate:
    """Can hold results back: those of the stateless operators that follow a source, or the changes of a table."""

    def __init__(self, forward: Forward) -> None:
        self.forward = forward
        self.held: list[Batch] | None = None

    def __call__(self, batch: Batch) -> None:
        if self.held is None:
            self.forward(batch)
        else:
            self.held.append(batch)


class Graph(Struct, frozen=True):
    """The operators of a task, each before its children, and the function that takes the records of each topic."""

    operators: list[Operator]
    by_node: dict[Node, Operator]
    inputs: dict[str, Forward]
    entries: dict[Node, Forward]
    """The function that takes the records of each node."""
    gates: dict[str, Gate]
    table_ends: dict[Node, Gate]
    """The gate behind each node where a table becomes a stream."""
    splits_batches: bool
    """Whether the rest of a batch may overtake pending results, because no operator can tell the difference."""
    reached: dict[str, list[Operator]]
    """The operators that the records of each topic reach."""
    first_stateful: dict[str, Operator]
    """For a topic whose records all take one path, the operator behind the stateless ones."""

    def run_ahead(self, topic: str, batch: Batch) -> Forward:
        """Run a topic's leading stateless operators over a whole batch. Return what processes its parts from there.

        So cutting a batch where stream time advances does not take the concurrency from ``map_async``.
        """
        if (gate := self.gates.get(topic)) is None:
            return self.inputs[topic]
        held: list[Batch] = []
        gate.held = held
        self.inputs[topic](batch)
        gate.held = None
        (results,) = held or [Batch([], [], [])]
        assert batch.offsets is not None
        # Records that were sorted by event time are not in the order of their offsets.
        index_of = dict(zip(batch.offsets, count()))
        indexes = [index_of[offset] for offset in results.offsets or ()]

        def resume(part: Batch) -> None:
            assert part.offsets is not None
            first, last = index_of[part.offsets[0]], index_of[part.offsets[-1]]
            gate.forward(results.part(bisect_left(indexes, first), bisect_right(indexes, last)))

        return resume


class _Access(Struct, frozen=True):
    """The nodes, stores and topics that records affect, and those that they only depend on."""

    writes: frozenset[Hashable] = frozenset()
    reads: frozenset[Hashable] = frozenset()

    def __or__(self, other: "_Access") -> "_Access":
        return _Access(self.writes | other.writes, self.reads | other.reads)

    def conflicts(self, other: "_Access") -> bool:
        return bool(self.writes & (other.writes | other.reads) or other.writes & self.reads)


def build_graph(topology: SubTopology, context: Context) -> Graph:
    operators: dict[Node, Operator] = {}
    entries: dict[Node, Forward] = {}
    reach: dict[Node, _Access] = {}
    ends = {source: _last_stateless(source) for source in topology.sources if source.build is None}
    gates: dict[Node, Gate] = {}
    has_conflicts = False
    for node in reversed(list(walk(topology.sources))):
        branches = [reach[child] for child in node.children]
        own, downstream = _access(node), _Access()
        for branch in branches:
            downstream |= branch
        reach[node] = own | downstream
        entry = _fan_out(_isolated(node.children, entries))
        if any(first.conflicts(second) for first, second in combinations(branches, 2)):
            entry = _one_at_a_time(entry)
            has_conflicts = True
        if node.ends_table or (node.is_stateless and node in ends.values()):
            entry = gates[node] = Gate(entry)
        if node.build is not None:
            operators[node] = node.build(context, entry)
            entry = operators[node].process
        if context.future is not None and leads_to_windows(node, context.future.windowed_topics):
            entry = _without_future_records(entry, context)
        if own.conflicts(downstream):
            entry = _one_at_a_time(entry)
            has_conflicts = True
        entries[node] = entry
    inputs = {topic: entries[source] for source in topology.sources for topic in source.topics}
    gated = {topic: gates[end] for source, end in ends.items() if end in gates for topic in source.topics}
    return Graph(
        operators=list(reversed(operators.values())),
        by_node=operators,
        inputs=inputs,
        entries=entries,
        gates=gated,
        table_ends={node: gate for node, gate in gates.items() if node.ends_table},
        splits_batches=not has_conflicts and _observers_are_upstream(operators),
        reached={
            topic: [operators[node] for node in walk([source]) if node in operators]
            for source in topology.sources
            for topic in source.topics
        },
        first_stateful={
            topic: operators[end.children[0]]
            for source, end in ends.items()
            if len(end.children) == 1 and end.children[0] in operators
            for topic in source.topics
        },
    )


def _observers_are_upstream(operators: Mapping[Node, Operator]) -> bool:
    """Return True if all operators that observe stream time are upstream of all that can leave results pending."""
    splitting = {node for node, operator in operators.items() if operator.splits_batches}
    observers = [node for node, operator in operators.items() if operator.observes_stream_time]
    return all(splitting.issubset(walk(observer.children)) for observer in observers)


def _last_stateless(node: Node) -> Node:
    while len(node.children) == 1 and node.children[0].is_stateless:
        node = node.children[0]
    return node


def _access(node: Node) -> _Access:
    writes: set[Hashable] = {node, *(store.name for store in node.writes)}
    reads: set[Hashable] = {store.name for store in node.reads}
    if isinstance(node, Sink):
        writes.add(("topic", node.topic))
        reads.add(_ANY_TOPIC)
    elif isinstance(node, DynamicSink):
        writes.add(_ANY_TOPIC)
    return _Access(frozenset(writes), frozenset(reads))


def _isolated(children: Sequence[Node], entries: Mapping[Node, Forward]) -> list[Forward]:
    """Return the entry functions of siblings. One that may change its records gets copies if a later one uses them."""
    isolated = []
    for index, child in enumerate(children):
        is_shared = any(_value_uses(later) - {"none"} for later in children[index + 1 :])
        if is_shared and "own" in _value_uses(child):
            isolated.append(_with_copies(entries[child]))
        else:
            isolated.append(entries[child])
    return isolated


def _value_uses(node: Node) -> set[str]:
    return {user.value_use for user in (node.children if node.is_marker else [node])}


def _with_copies(process: Forward) -> Forward:
    return lambda batch: process(copied_batch(batch))


def _fan_out(children: Sequence[Forward]) -> Forward:
    def forward(batch: Batch) -> None:
        if batch.keys:
            for child in children:
                child(batch)

    return forward


def _without_future_records(process: Forward, context: Context) -> Forward:
    def forward(batch: Batch) -> None:
        if batch := context.drop_future_records(batch):
            process(batch)

    return forward


def _one_at_a_time(process: Forward) -> Forward:
    def forward(batch: Batch) -> None:
        for record in batch.singles():
            process(record)

    return forward
