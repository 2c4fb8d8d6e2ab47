"""A program as data: nodes from sources to sinks, split into sub-topologies at the topics between them.

A sub-topology is what one task runs for one partition. Two parts of a program belong to the same one if records flow
between them without a topic, or if they use the same store.
"""

import re
from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final, Literal

from msgspec import Struct

from ottla.formats.serdes import Serde

TOPIC_NAME: Final = re.compile(r"(?!\.\.?$)[a-zA-Z0-9._-]{1,249}")


class Batch(Struct, frozen=True):
    """Records as columns."""

    keys: list[Any]
    values: list[Any]
    timestamps: list[int]

    def __len__(self) -> int:
        return len(self.keys)

    def chosen(self, indexes: Sequence[int]) -> "Batch":
        """Return the records with these numbers."""
        keys, values, timestamps = self.keys, self.values, self.timestamps
        return Batch(
            [keys[index] for index in indexes],
            [values[index] for index in indexes],
            [timestamps[index] for index in indexes],
        )


class StoreSpec(Struct, frozen=True, kw_only=True):
    """A store of a program: keys and values, backed by a changelog."""

    name: str
    key: Serde
    value: Serde


Step = Callable[[Batch], Batch]
"""A transformation without state."""


class Node(Struct, kw_only=True, eq=False):
    """One operation. ``children`` get its results."""

    children: list["Node"] = []


class Source(Node, kw_only=True, eq=False):
    """Reads topics. With a store it is a table: each record is the newest value of its key."""

    topics: tuple[str, ...]
    key: Serde
    value: Serde
    table: StoreSpec | None = None


class Transform(Node, kw_only=True, eq=False):
    """Applies a function to each batch."""

    step: Step


class Aggregate(Node, kw_only=True, eq=False):
    """Keeps one value a key, and sends on its changes."""

    store: StoreSpec
    initial: Callable[[], Any]
    add: Callable[[Any, Any], Any]


class Join(Node, kw_only=True, eq=False):
    """Puts the table's value of the same key beside each record of a stream."""

    store: StoreSpec
    joined: Callable[[Any, Any], Any]
    keep_unmatched: bool


class Sink(Node, kw_only=True, eq=False):
    """Writes a topic. A repartition topic is an internal one, between two sub-topologies."""

    topic: str
    key: Serde
    value: Serde
    repartition: bool = False


class SubTopology(Struct, frozen=True, kw_only=True):
    """The part of a program that one task runs, for one partition of all its topics."""

    number: int
    sources: tuple[Source, ...]
    stores: tuple[StoreSpec, ...]

    @property
    def topics(self) -> tuple[str, ...]:
        return tuple(sorted({topic for source in self.sources for topic in source.topics}))


class TopologyError(ValueError):
    """A program that cannot run, as it is written or with the topics that exist."""


class Topology:
    """All nodes of a program. Names of internal topics begin with the program's name."""

    def __init__(self, name: str) -> None:
        _check_name(name, "the program")
        self.name = name
        self.sources: list[Source] = []
        self._names: set[str] = set()

    def claim(self, name: str, kind: Literal["store", "repartition"]) -> None:
        """Reserve a name. Raises ``TopologyError`` if it is taken, or if no topic can have it."""
        if not name:
            raise TopologyError(f"a {kind} needs a name: its topic is named after it")
        _check_name(name, f"a {kind}")
        _check_name(self.changelog(name) if kind == "store" else self.repartition(name), "a topic of the program")
        if name in self._names:
            raise TopologyError(f"the name {name!r} is used twice: give each store and each repartition its own")
        self._names.add(name)

    def changelog(self, store: str) -> str:
        return f"{self.name}-{store}-changelog"

    def repartition(self, name: str) -> str:
        return f"{self.name}-{name}-repartition"

    def split(self) -> list[SubTopology]:
        """Return the sub-topologies. Raises ``TopologyError`` for a topic that has two sources."""
        groups: list[tuple[list[Source], set[str]]] = []
        readers: dict[str, Source] = {}
        stores: dict[str, StoreSpec] = {}
        for source in self.sources:
            for topic in source.topics:
                if readers.setdefault(topic, source) is not source:
                    raise TopologyError(f"topic {topic!r} is read twice: reuse the same stream or table in both places")
            used = {store.name: store for store in _stores(source)}
            stores |= used
            names = set(used) | {f"node {id(node)}" for node in walk([source])}
            merged: list[Source] = [source]
            for group in [one for one in groups if one[1] & names]:
                groups.remove(group)
                merged, names = group[0] + merged, names | group[1]
            groups.append((merged, names))
        return [
            SubTopology(
                number=number,
                sources=tuple(sources),
                stores=tuple(stores[name] for name in sorted(names & stores.keys())),
            )
            for number, (sources, names) in enumerate(groups)
        ]

    def sinks(self) -> list[Sink]:
        return [node for node in walk(self.sources) if isinstance(node, Sink)]

    def describe(self) -> str:
        """Return the program as text: its sub-topologies with their sources, stores and sinks."""
        lines = [f"Topologies of {self.name}:"]
        for part in self.split():
            lines.append(f"  Sub-topology: {part.number}")
            lines += [f"    Source: {', '.join(source.topics)}" for source in part.sources]
            lines += [f"    Store: {store.name}" for store in part.stores]
            sinks = {node.topic for node in walk(part.sources) if isinstance(node, Sink)}
            lines += [f"    Sink: {topic}" for topic in sorted(sinks)]
        return "\n".join(lines)


def walk(nodes: Iterable[Node]) -> Iterable[Node]:
    """Yield nodes and all that is behind them, each once."""
    seen: set[int] = set()
    waiting = list(nodes)
    while waiting:
        node = waiting.pop()
        if id(node) not in seen:
            seen.add(id(node))
            yield node
            waiting += node.children


def _check_name(name: str, subject: str) -> None:
    if not TOPIC_NAME.fullmatch(name):
        raise TopologyError(
            f"{subject} cannot be named {name!r}: the name is used in topic names, which allow up to 249 letters, "
            "digits, dots, underscores and hyphens"
        )


def _stores(source: Source) -> Iterable[StoreSpec]:
    for node in walk([source]):
        if isinstance(node, Aggregate | Join):
            yield node.store
        elif isinstance(node, Source) and node.table is not None:
            yield node.table
