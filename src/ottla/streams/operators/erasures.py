"""Where the tombstone of an erasure goes in a task (docs/design/streams.md#erasures).

It is no event, so the functions that expect values never get it::

    events -> filter -> map -+-> count by key        deletes the key's row
                             +-> to_table, to        get the tombstone
                             +-> group_by, window    get nothing: the result keeps what the erased records have added

The header ``ottla.erased`` makes the next application delete the key too, so it must never arrive with another key.
"""

from collections.abc import Mapping
from typing import Final, cast

from msgspec.structs import replace

from ottla.streams.batch import Batch
from ottla.streams.operators.aggregate import Aggregate
from ottla.streams.operators.context import Forward, Operator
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


class ErasureRoute:
    """Applies the erasures of one input topic."""

    def __init__(
        self, topology: SubTopology, topic: str, operators: Mapping[Node, Operator], entries: Mapping[Node, Forward]
    ) -> None:
        self.leaves_data = False
        """Whether a result keeps what the erased records have added to it."""
        self._topology = topology
        self._operators = operators
        self._entries = entries
        self._skipped: list[Operator] = []
        self._targets: dict[Node, Forward] = {}
        source = next(source for source in topology.sources if topic in source.topics)
        others = [other for other in topology.sources if other.topics != (topic,)]
        self._shared = {written for node in walk(others) for written in _written_by(node)}
        """The stores and topics that have the records of other inputs too, which are not erased."""
        if source.is_table:
            self._add_table(source, entries[source])
        else:
            self._add_children(source, is_first=True)

    def apply(self, tombstone: Batch) -> None:
        # These may hold earlier records of the key.
        for operator in self._skipped:
            operator.flush()
        for target in self._targets.values():
            target(tombstone)

    def _add_children(self, parent: Node, *, is_first: bool) -> None:
        """``is_first``: no function precedes the children. Otherwise they may rely on a filter for null values."""
        for node in parent.children:
            is_shared = not self._shared.isdisjoint(_written_by(node))
            if _keeps_keys(node) and not node.writes:
                if node in self._operators:
                    self._skipped.append(self._operators[node])
                self._add_children(node, is_first=is_first and node.build is None)
            elif node.deletes_erased_keys and not is_shared:
                self._add_table(node, cast(Aggregate, self._operators[node]).erase)
            elif node.label == "materialize":
                self._add_table(node, self._entries[node])
            elif isinstance(node, Sink):
                self._targets[node] = _as_plain_tombstone(self._entries[node]) if is_shared else self._entries[node]
                self.leaves_data |= is_shared
            elif is_first and (node.label in _RECORD_STEPS or isinstance(node, BatchSink)):
                following = list(walk([node]))
                rekeys = any(later.label in _KEY_STEPS or later.label == "map_batch" for later in following)
                self._targets[node] = _as_plain_tombstone(self._entries[node]) if rekeys else self._entries[node]
                # The function may drop the tombstone, so the task behind a repartition topic cannot report it.
                self.leaves_data |= any(_accumulates(later) or _repartitions(later) for later in following)
            else:
                self.leaves_data = True

    def _add_table(self, table: Node, delete: Forward) -> None:
        """Add a node that deletes the key's row. The operators of tables take back what a deleted row has added."""
        following = list(walk(table.children))
        keeps_header = all(map(_passes_changes_on, following))
        self._targets[table] = delete if keeps_header else _as_plain_tombstone(delete)
        stores = {store.name for node in walk([table]) for store in node.writes}
        lookups = [node for node in walk(self._topology.sources) if node.is_table_lookup]
        is_joined = any(store.name in stores for node in lookups for store in node.reads)
        self.leaves_data |= is_joined or any(map(_accumulates, following))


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
