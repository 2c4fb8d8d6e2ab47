"""Where the tombstone of an erasure goes in a task (docs/design/streams.md#erasures).

It is no event, so the functions that expect values never get it::

    events -> filter -> map -+-> count by key        deletes the key's row
                             +-> to_table, to        get the tombstone
                             +-> group_by, window    get nothing: the result keeps what the erased records have added

The deleted row passes the functions after an aggregate's ``to_stream`` in the same way.

The header ``ottla.erased`` makes the next application delete the key too, so it must never arrive with another key.
"""

from collections.abc import Callable, Mapping
from functools import partial
from itertools import chain
from typing import Final, cast

from msgspec.structs import replace

from ottla.streams.batch import Batch
from ottla.streams.operators.aggregate import Aggregate
from ottla.streams.operators.context import Forward, Operator
from ottla.streams.operators.graph import Graph
from ottla.streams.topology import BatchSink, Node, Sink, SubTopology, walk

_VALUE_STEPS: Final = frozenset(
    {"map", "map_async", "map_arrow", "filter", "flat_map", "peek", "branch", "merge", "drop null keys", "select"}
    | {"count", "aggregate", "timestamp", "timestamps", "watch order", "check retention"}
)
"""The labels of the steps that keep the keys of events. With a store, such a step is more than that."""
_TABLE_STEPS: Final = frozenset({"materialize", "coalesce", "expire", "rewrite", "complete versions", "check rows"})
_KEY_STEPS: Final = frozenset({"select_key", "map_pairs", "map_record"})
_RECORD_STEPS: Final = frozenset({"records", "process"})
"""Their functions see whole records, so they can handle an erasure."""


class _Bypass:
    """Takes a tombstone past the functions of a stream."""

    def __init__(self) -> None:
        self.skipped: list[Operator] = []
        self.targets: dict[Node, Forward] = {}

    def __call__(self, tombstone: Batch) -> None:
        # These may hold earlier records of the key.
        for operator in self.skipped:
            operator.flush()
        for target in self.targets.values():
            target(tombstone)


class ErasureRoute:
    """Applies the erasures of one input topic."""

    def __init__(self, topology: SubTopology, topic: str, graph: Graph) -> None:
        self.leaves_data = False
        """Whether a result keeps what the erased records have added to it."""
        self._topology = topology
        self._graph = graph
        self._bypass = _Bypass()
        source = next(source for source in topology.sources if topic in source.topics)
        others = [other for other in topology.sources if other.topics != (topic,)]
        self._shared = {written for node in walk(others) for written in _written_by(node)}
        """The stores and topics that have the records of other inputs too, which are not erased."""
        if source.is_table:
            self._add_table(self._bypass, source, graph.entries[source], expects_nulls=True)
        else:
            self._add_events(source, is_first=True)

    def apply(self, tombstone: Batch) -> None:
        self._bypass(tombstone)

    def _add_events(self, parent: Node, *, is_first: bool) -> None:
        """``is_first``: no function precedes the children. Otherwise they may rely on a filter for null values."""
        bypass = self._bypass
        for node in parent.children:
            entry = self._graph.entries[node]
            is_shared = self._is_shared(node)
            if _keeps_keys(node) and not node.writes:
                self._skip(bypass, node)
                self._add_events(node, is_first=is_first and node.build is None)
            elif node.deletes_erased_keys and not is_shared:
                self._add_table(bypass, node, cast(Aggregate, self._graph.by_node[node]).erase, expects_nulls=False)
            elif node.label == "materialize":
                self._add_table(bypass, node, entry, expects_nulls=is_first)
            elif isinstance(node, Sink):
                bypass.targets[node] = _as_plain_tombstone(entry) if is_shared else entry
                self.leaves_data |= is_shared
            elif is_first and (node.label in _RECORD_STEPS or isinstance(node, BatchSink)):
                following = list(walk([node]))
                rekeys = any(later.label in _KEY_STEPS or later.label == "map_batch" for later in following)
                bypass.targets[node] = _as_plain_tombstone(entry) if rekeys else entry
                # The function may drop the tombstone, so the task behind a repartition topic cannot report it.
                self.leaves_data |= any(_accumulates(later) or _repartitions(later) for later in following)
            else:
                self.leaves_data = True

    def _add_table(self, bypass: _Bypass, table: Node, delete: Forward, *, expects_nulls: bool) -> None:
        """Add a node that deletes the key's row. The operators of tables take back what a deleted row has added.

        ``expects_nulls``: every tombstone of the topic deletes a row, so the functions of its changes expect None.
        """
        if expects_nulls:
            following = list(walk(table.children))
        elif _deletes_later_for_functions(table):
            self.leaves_data = True
            return
        else:
            following = _reached(table, until=lambda node: node.ends_table or _delays(node))
            ends = {node: self._add_changes(_Bypass(), node) for node in following if node.ends_table}
            delete = partial(self._delete_past_functions, delete, ends)
        keeps_header = all(map(_passes_changes_on, following))
        bypass.targets[table] = delete if keeps_header else _as_plain_tombstone(delete)
        stores = {store.name for node in walk([table]) for store in node.writes}
        lookups = [node for node in walk(self._topology.sources) if node.is_table_lookup]
        is_joined = any(store.name in stores for node in lookups for store in node.reads)
        # The tasks behind repartition topics get no header, so they cannot report the erasure.
        self.leaves_data |= is_joined or any(map(_accumulates, _reached(table)))

    def _add_changes(self, bypass: _Bypass, parent: Node) -> _Bypass:
        """Add the children of a node whose stream has the changes of a table."""
        for node in parent.children:
            entry = self._graph.entries[node]
            if _keeps_keys(node) and not node.writes:
                self._skip(bypass, node)
                self._add_changes(bypass, node)
            elif node.label == "materialize":
                self._add_table(bypass, node, entry, expects_nulls=False)
            elif _writes_output(node):
                bypass.targets[node] = _as_plain_tombstone(entry) if self._is_shared(node) else entry
            else:
                self.leaves_data = True
        return bypass

    def _delete_past_functions(self, delete: Forward, ends: Mapping[Node, _Bypass], tombstone: Batch) -> None:
        """Delete a row. Where the table becomes a stream, the deletions take a bypass, and a join's updates do not."""
        coalescing = [self._graph.by_node[end] for end in ends if not end.is_marker]
        for operator in coalescing:
            operator.flush()
        held: dict[Node, list[Batch]] = {end: [] for end in ends}
        for end in ends:
            self._graph.table_ends[end].held = held[end]
        try:
            delete(tombstone)
            for operator in coalescing:
                operator.flush()
        finally:
            for end in ends:
                self._graph.table_ends[end].held = None
        for end, bypass in ends.items():
            for change in chain.from_iterable(batch.singles() for batch in held[end]):
                if change.values[0] is None:
                    bypass(change)
                else:
                    self._graph.table_ends[end](change)

    def _skip(self, bypass: _Bypass, node: Node) -> None:
        if node in self._graph.by_node:
            bypass.skipped.append(self._graph.by_node[node])

    def _is_shared(self, node: Node) -> bool:
        return not self._shared.isdisjoint(_written_by(node))


def _reached(start: Node, until: Callable[[Node], bool] = lambda _: False) -> list[Node]:
    """Return the descendants of a node, also those behind repartition topics, but none behind an ``until`` node."""
    reached: dict[Node, None] = {}

    def visit(parent: Node) -> None:
        children = parent.children
        if isinstance(parent, Sink) and parent.reader is not None:
            children = [parent.reader]
        for node in children:
            if node not in reached:
                reached[node] = None
                if not until(node):
                    visit(node)

    visit(start)
    return list(reached)


def _deletes_later_for_functions(table: Node) -> bool:
    """Return True if a deletion would reach a function at a time when nothing tells it from other deletions."""

    def ends_deletion(node: Node) -> bool:
        return node.ends_table or node.label == "group_by"  # A group only subtracts the row.

    delays = filter(_delays, _reached(table, until=ends_deletion))
    ends = [node for delay in delays for node in _reached(delay, until=ends_deletion) if node.ends_table]
    return not all(_writes_output(child) for end in ends for child in end.children)


def _delays(node: Node) -> bool:
    return node.label == "suppress" or _repartitions(node)


def _writes_output(node: Node) -> bool:
    return isinstance(node, Sink) and not node.repartition


def _keeps_keys(node: Node) -> bool:
    # The branches are labelled with their numbers.
    return not node.changes_keys and (node.label in _VALUE_STEPS or node.label.startswith("branch "))


def _passes_changes_on(node: Node) -> bool:
    if isinstance(node, Sink):
        return not node.repartition
    return isinstance(node, BatchSink) or node.label in _TABLE_STEPS or (_keeps_keys(node) and not node.writes)


def _accumulates(node: Node) -> bool:
    """Return True if a node treats its records as events, and a tombstone takes none of them back."""
    return node.has_windows or node.deletes_erased_keys or node.label in _KEY_STEPS


def _repartitions(node: Node) -> bool:
    return isinstance(node, Sink) and node.repartition


def _written_by(node: Node) -> list[tuple[str, str]]:
    if isinstance(node, Sink):
        return [("topic", node.topic)]
    return [("store", store.name) for store in node.writes]


def _as_plain_tombstone(process: Forward) -> Forward:
    return lambda tombstone: process(replace(tombstone, headers=None))
