"""An application as data: nodes from sources to sinks, split into sub-topologies at the topics between them.

A sub-topology is what one task runs for one partition. Two parts of an application belong to the same one if records
flow between them without a topic, or if they use the same store.
"""

import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from typing import Any, Final, Literal
from zlib import crc32

from msgspec import Struct

from ottla.formats.serdes import Serde
from ottla.model.internal_topics import is_unannounced
from ottla.streams.batch import Batch, ReadColumns
from ottla.streams.errors import TopologyError
from ottla.streams.operators.context import Context, Forward, Operator
from ottla.streams.stores import StoreSpec

__all__ = ["Batch", "Node", "Sink", "Source", "StoreSpec", "SubTopology", "Topology", "TopologyError", "walk"]

TOPIC_NAME: Final = re.compile(r"(?!\.\.?$)[a-zA-Z0-9._-]{1,249}")

Build = Callable[[Context, Forward], Operator]
"""Makes the operator of a node for one task. The operator passes its results to ``Forward``."""


class Node(Struct, kw_only=True, eq=False):
    """One operation. ``children`` get its results; without ``build`` it passes on what it gets."""

    label: str = "merge"
    build: Build | None = None
    writes: tuple[StoreSpec, ...] = ()
    reads: tuple[StoreSpec, ...] = ()
    """Stores that the operator reads, and another one writes."""
    reads_global: tuple[StoreSpec, ...] = ()
    """The stores of global tables that it reads. No task owns them."""
    is_stateless: bool = False
    """Whether the operator forwards one batch for each, in order and with its offsets, and uses no store or time."""
    merges_changes: bool = False
    """Whether its results allow its parent to merge consecutive changes of a key."""
    is_commutative: bool = False
    """Whether its state in the end is the same for every order of its records, as a count is."""
    has_windows: bool = False
    """Whether the timestamps of its records close windows, so that older records are late."""
    delayed_by: "Node | None" = None
    """If its results can follow newer ones: the node whose operator keeps them until then (``event_time/holds``)."""
    awaits_advances: bool = False
    """Whether it also waits for the records that held operators of other tasks are about to release."""
    grace_ms: int | None = None
    """The grace period of its windows."""
    is_table_lookup: bool = False
    """Whether it joins a stream with the rows that a table has at that moment."""
    lead_ms: int = 0
    """Of a table with a history: by how much event time its changes may precede the events that it is joined with."""
    expires_rows: bool = False
    """Whether it deletes rows by the stream time of its task."""
    needs_partitioned_keys: bool = False
    """Whether an operation on its results relies on equal keys being in the same task."""
    changes_keys: bool = False
    """Whether its records get other keys, although its label is that of a step that keeps them."""
    deletes_erased_keys: bool = False
    """Whether it aggregates events by their keys, so that an erasure deletes one row (``operators/erasures``)."""
    merges_streams: bool = False
    """Whether its parents are the streams of ``Stream.merge``, and not the sides of one operation."""
    ends_table: bool = False
    """Whether its children take the changes of a table as a stream, so that their functions get deletions as None."""
    value_use: Literal["none", "read", "own"] = "own"
    """What it does with the keys and values that its siblings get too: it ignores them, only reads them during the
    call, or needs its own, because it may change them, keep them or pass them on."""
    children: list["Node"] = []

    @property
    def is_marker(self) -> bool:
        """Whether it is no operation, and only shows where a table becomes a stream."""
        return self.ends_table and self.build is None

    def consumers(self) -> list["Node"]:
        """Return its children, with those of a marker in the marker's place."""
        return [node for child in self.children for node in (child.children if child.is_marker else [child])]

    def then(
        self, label: str, build: Build, *, writes: Iterable[StoreSpec] = (), reads: Iterable[StoreSpec] = ()
    ) -> "Node":
        """Add a child, and return it."""
        child = Node(label=label, build=build, writes=tuple(writes), reads=tuple(reads))
        self.children.append(child)
        return child


class Source(Node, kw_only=True, eq=False):
    """Reads topics. ``timestamp`` extracts the event time from a value."""

    topics: tuple[str, ...]
    key: Serde
    value: Serde
    timestamp: Callable[[Any], Any] | None = None
    is_table: bool = False
    pattern: re.Pattern[str] | None = None
    """If it is set, ``topics`` are those that match. Until any is known, its text stands in for them."""
    origins: Mapping[str, str] = {}
    """If its topics are repartitioned inputs, the input topic of each (``streams/partitioning``)."""
    read_columns: ReadColumns | None = None
    """A batch that it reads has ``Deferred`` keys and values. The source must have one child, which expects that."""


Matches = dict[Source, tuple[str, ...]]
"""The topics of each source that has a pattern."""


class Sink(Node, kw_only=True, eq=False):
    """Writes a topic. A repartition topic is an internal one, between two sub-topologies."""

    topic: str
    value_use: Literal["none", "read", "own"] = "read"
    repartition: bool = False
    partitions: int | None = None
    """The partition count of a repartition topic, if the application chooses it."""
    exchange: Literal["subscription", "response"] | None = None
    """The role of a foreign-key join's topic. It takes its partition count from the table that its records meet."""
    reader: Source | None = None
    """The source that reads a repartition topic back."""
    has_retractions: bool = False
    """Whether its records can take back what earlier ones have added, so that even a count needs each task's order."""


class DynamicSink(Node, kw_only=True, eq=False):
    """Writes each record to a topic that a function chooses."""


class BatchSink(Node, kw_only=True, eq=False):
    """Delivers records to a function. Their offsets cannot be committed for up to ``max_wait_ms``."""

    max_wait_ms: int


class SubTopology(Struct, frozen=True, kw_only=True):
    """The part of an application that one task runs, for one partition of all its topics."""

    number: int
    sources: tuple[Source, ...]
    stores: tuple[StoreSpec, ...]

    @property
    def topics(self) -> tuple[str, ...]:
        return tuple(sorted({topic for source in self.sources for topic in source.topics}))

    @property
    def leads(self) -> dict[str, int]:
        """The topics that its tasks read ahead of the others, and by how much event time.

        So a change of a table that is out of order still precedes the events that need it. No other input may share an
        operator or a stream time with such a topic.
        """
        reached = {source: set(walk([source])) for source in self.sources}
        if any(node.expires_rows for nodes in reached.values() for node in nodes):
            return {}
        leads: dict[str, int] = {}
        for source, nodes in reached.items():
            # A repartition topic has an order time of its own, so its records may be written at any time.
            ends = [node for node in nodes if not node.children and not (isinstance(node, Sink) and node.repartition)]
            is_shared = any(not nodes.isdisjoint(others) for others in reached.values() if others is not nodes)
            if not is_shared and (lead_ms := min((node.lead_ms for node in ends), default=0)):
                leads |= dict.fromkeys(source.topics, lead_ms)
        return leads

    @property
    def outputs(self) -> tuple[str, ...]:
        """The topics that it writes by name, including repartition topics."""
        return tuple(sorted({node.topic for node in walk(self.sources) if isinstance(node, Sink)}))


class Topology:
    """All nodes of an application. The names of internal topics begin with the application's name."""

    def __init__(self, name: str, *, tracing: bool = False) -> None:
        check_name(name, "the application")
        self.name = name
        self.tracing = tracing
        self.sources: list[Source] = []
        self.global_parts: list[SubTopology] = []
        """One for each global table. They are not assigned: every process runs them for all partitions."""
        self._names: set[str] = set()

    def claim(self, name: str, kind: Literal["store", "repartition"]) -> None:
        """Reserve a name. Raises ``TopologyError`` if it is taken, or if no topic can have it."""
        if not name:
            raise TopologyError(f"a {kind} needs a name: its topic is named after it")
        check_name(name, f"a {kind}")
        topic = self.changelog(name) if kind == "store" else self.repartition(name)
        check_name(topic, "an internal topic")
        if topic in self._names:
            raise TopologyError(f"the name {name!r} is used twice: give each {kind} its own")
        self._names.add(topic)

    def changelog(self, store: str) -> str:
        return f"{self.name}-{store}-changelog"

    def repartition(self, name: str) -> str:
        return f"{self.name}-{name}-repartition"

    def split(self) -> list[SubTopology]:
        """Return the sub-topologies. Raises ``TopologyError`` for a topic that has two sources."""
        groups: list[tuple[list[Source], set[Node | str]]] = []
        stores: dict[str, StoreSpec] = {}
        self.readers()
        for source in self.sources:
            nodes = list(walk([source]))
            used = {store.name: store for node in nodes for store in (*node.writes, *node.reads)}
            stores |= used
            sources = [source]
            members: set[Node | str] = {*used, *nodes}
            for group in [group for group in groups if group[1] & members]:
                groups.remove(group)
                sources, members = group[0] + sources, members | group[1]
            groups.append((sources, members))
        return [
            SubTopology(
                number=number,
                sources=tuple(sources),
                stores=tuple(stores[name] for name in sorted(stores) if name in members),
            )
            for number, (sources, members) in enumerate(groups)
        ]

    def readers(self) -> dict[str, Source]:
        """Return the source of each input topic, global tables included. Raises ``TopologyError`` if one has two."""
        readers: dict[str, Source] = {}
        for source in (*self.sources, *(part.sources[0] for part in self.global_parts)):
            for topic in source.topics:
                if readers.setdefault(topic, source) is not source:
                    raise TopologyError(f"topic {topic!r} is read twice: reuse the same stream or table in both places")
        return readers

    def has_patterns(self) -> bool:
        return any(source.pattern is not None for source in self.sources)

    def matches(self, topics: Iterable[str], side_outputs: Iterable[str | None]) -> Matches:
        """Return those of these topics that each pattern selects. Raises ``TopologyError`` if two select the same.

        No pattern selects what the application reads by name or writes: it would read its own results for ever.
        """
        sources = [*self.sources, *(part.sources[0] for part in self.global_parts)]
        named = {topic for source in sources if source.pattern is None for topic in source.topics}
        written = {*self._names, *side_outputs, *(sink.topic for sink in self.sinks())}
        candidates = sorted(topic for topic in set(topics) - named - written if not is_unannounced(topic))
        repartitioned = {input_repartition(self.name, topic) for topic in (*candidates, *named)}
        candidates = [topic for topic in candidates if topic not in repartitioned]
        matches: Matches = {}
        taken: set[str] = set()
        for source in self.sources:
            if source.pattern is None:
                continue
            matches[source] = tuple(filter(source.pattern.fullmatch, candidates))
            if shared := taken.intersection(matches[source]):
                raise TopologyError(f"topic {min(shared)!r} matches two patterns: a topic can be read only once")
            taken.update(matches[source])
        return matches

    def read_matches(self, matches: Matches) -> None:
        """Let the sources with patterns read these topics. Tasks and workers that exist already do not notice."""
        for source, topics in matches.items():
            assert source.pattern is not None
            source.topics = topics or (source.pattern.pattern,)

    def sinks(self) -> list[Sink]:
        return [node for node in walk(self.sources) if isinstance(node, Sink)]

    def max_wait_ms(self) -> int:
        """Return how long the batch of a sink may delay a commit."""
        return max((node.max_wait_ms for node in walk(self.sources) if isinstance(node, BatchSink)), default=0)

    def repartition_topics(self) -> set[str]:
        return {sink.topic for sink in self.sinks() if sink.repartition}

    def origins(self) -> dict[str, str]:
        """Return the input topic of each repartition topic that has an input's records."""
        return {topic: origin for source in self.sources for topic, origin in source.origins.items()}

    def describe(self) -> str:
        """Return the application as text: its sub-topologies with their sources, stores and sinks."""
        lines = [f"Topologies of {self.name}:"]
        for part in self.split():
            lines.append(f"  Sub-topology: {part.number}")
            lines += [f"    Source: {', '.join(source.topics)}" for source in part.sources]
            lines += [f"    Store: {store.name}" for store in part.stores]
            lines += [f"    Sink: {topic}" for topic in part.outputs]
        for part in self.global_parts:
            lines += ["  Global table:", f"    Source: {part.topics[0]}", f"    Store: {part.stores[0].name}"]
        return "\n".join(lines)

    def diagram(self, form: Literal["text", "mermaid", "dot"] = "text") -> str:
        """Return every operator, store and topic with their connections: as text, for Mermaid, or for Graphviz."""
        from ottla.streams.diagram import draw  # noqa: PLC0415 - it imports this module

        return draw(self, form)


def input_repartition(application: str, topic: str) -> str:
    """Return the topic through which an application repartitions an input, if it has to."""
    name = f"{application}-ottla-{topic}-repartition"
    return name if TOPIC_NAME.fullmatch(name) else f"{application}-{crc32(topic.encode()):08x}-repartition"


def walk(nodes: Iterable[Node]) -> Iterator[Node]:
    """Yield nodes and their descendants, each once and before all of its children."""
    order: dict[Node, None] = {}

    def visit(node: Node) -> None:
        if node not in order:
            for child in reversed(node.children):
                visit(child)
            order[node] = None

    for node in reversed(list(nodes)):
        visit(node)
    return reversed(order)


def leads_to_windows(node: Node, windowed_topics: Collection[str]) -> bool:
    """Return True if a node has windows, or writes a repartition topic whose records reach any."""
    return node.has_windows or (isinstance(node, Sink) and node.repartition and node.topic in windowed_topics)


def merged(nodes: Iterable[Node]) -> Node:
    """Return a new node that passes on the results of all these."""
    merge = Node()
    for node in nodes:
        node.children.append(merge)
    return merge


def check_name(name: object, subject: str) -> None:
    """Raise ``TopologyError`` unless a name is valid in a topic's name."""
    if not isinstance(name, str) or not TOPIC_NAME.fullmatch(name):
        raise TopologyError(
            f"{subject} cannot be named {name!r}: topic names allow up to 249 letters, digits, dots, underscores and "
            "hyphens"
        )
