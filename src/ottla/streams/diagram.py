"""Draws a topology with all its operators, stores and topics: as text, for Mermaid, or for Graphviz.

Vertices have generated identifiers, and names appear only in escaped labels, so no name is read as syntax.
"""

import re
from collections.abc import Callable, Iterator
from typing import Final, Literal

from msgspec import Struct

from ottla.streams.topology import DynamicSink, Node, Sink, Source, Topology, walk

Kind = Literal["operator", "store", "topic"]

_MERMAID_SHAPES: Final = {"operator": '("{}")', "store": '[("{}")]', "topic": '[/"{}"/]'}
_MERMAID_SYNTAX: Final = re.compile(r"[^\w .-]|(?<![a-zA-Z0-9])[_.-]|[_.-](?![a-zA-Z0-9])")
"""Labels are read as Markdown and HTML. Only spaces, and dots, hyphens and underscores within a word, are safe."""
_DOT_SHAPES: Final = {"operator": "box, style=rounded", "store": "cylinder", "topic": "parallelogram"}


class _Vertex(Struct, frozen=True):
    id: str
    kind: Kind
    label: str


class _Edge(Struct, frozen=True):
    tail: _Vertex
    head: _Vertex


class _Graph:
    """The vertices of each sub-topology, the topics between them, and all edges."""

    def __init__(self, topology: Topology) -> None:
        self.name = topology.name
        self.groups: dict[str, list[_Vertex]] = {}
        self.topics: list[_Vertex] = []
        self.edges: list[_Edge] = []
        self._vertices: dict[object, _Vertex] = {}
        groups = {f"Global table {part.stores[0].name}": list(walk(part.sources)) for part in topology.global_parts}
        for part in topology.split():
            groups[f"Sub-topology {part.number}"] = [node for node in walk(part.sources) if not node.is_marker]
        for title, nodes in groups.items():
            self.groups[title] = []
            for node in nodes:
                self._vertex(node, "operator", node.label, self.groups[title])
        for title, nodes in groups.items():
            for node in nodes:
                self.edges += self._edges(node, self.groups[title])

    def _edges(self, node: Node, group: list[_Vertex]) -> Iterator[_Edge]:
        vertex = self._vertices[node]
        for topic in node.topics if isinstance(node, Source) else ():
            yield _Edge(self._vertex(("topic", topic), "topic", topic, self.topics), vertex)
        for name in dict.fromkeys(store.name for store in (*node.reads, *node.reads_global)):
            yield _Edge(self._vertex(("store", name), "store", name, group), vertex)
        for name in dict.fromkeys(store.name for store in node.writes):
            yield _Edge(vertex, self._vertex(("store", name), "store", name, group))
        for child in node.consumers():
            yield _Edge(vertex, self._vertices[child])
        if isinstance(node, Sink):
            yield _Edge(vertex, self._vertex(("topic", node.topic), "topic", node.topic, self.topics))
        elif isinstance(node, DynamicSink):
            yield _Edge(vertex, self._vertex(("topic", node), "topic", "(chosen per record)", self.topics))

    def _vertex(self, key: object, kind: Kind, label: str, group: list[_Vertex]) -> _Vertex:
        """Return the vertex of a node, store or topic. A new one is added to ``group``."""
        if key not in self._vertices:
            printable = "".join(char if char.isprintable() else ascii(char)[1:-1] for char in label)
            self._vertices[key] = _Vertex(f"n{len(self._vertices)}", kind, printable)
            group.append(self._vertices[key])
        return self._vertices[key]


def draw(topology: Topology, form: str) -> str:
    """Return the diagram of a topology. Raises ``ValueError`` for an unknown format."""
    if form not in _FORMATS:
        raise ValueError(f"the format must be 'text', 'mermaid' or 'dot', not {form!r}")
    return "\n".join(_FORMATS[form](_Graph(topology)))


def _text(graph: _Graph) -> Iterator[str]:
    def name(vertex: _Vertex) -> str:
        return f"{vertex.label} [{vertex.id[1:]}]" if vertex.kind == "operator" else f"{vertex.kind} {vertex.label}"

    yield f"Application {graph.name}"
    for title, vertices in graph.groups.items():
        yield f"  {title}"
        for vertex in vertices:
            if vertex.kind == "operator":
                tails = [
                    name(edge.tail) for edge in graph.edges if edge.head is vertex and edge.tail.kind != "operator"
                ]
                heads = [name(edge.head) for edge in graph.edges if edge.tail is vertex]
                arrows = [f" {arrow} {', '.join(ends)}" for arrow, ends in (("<-", tails), ("->", heads)) if ends]
                yield f"    {name(vertex)}{''.join(arrows)}"


def _mermaid(graph: _Graph) -> Iterator[str]:
    def declare(vertex: _Vertex) -> str:
        return vertex.id + _MERMAID_SHAPES[vertex.kind].format(escape(vertex.label))

    def escape(text: str) -> str:
        return _MERMAID_SYNTAX.sub(lambda match: f"#{ord(match[0])};", text)

    yield "flowchart TD"
    yield from (f"  {declare(topic)}" for topic in graph.topics)
    for number, (title, vertices) in enumerate(graph.groups.items()):
        yield f'  subgraph group{number}["{escape(title)}"]'
        yield from (f"    {declare(vertex)}" for vertex in vertices)
        yield "  end"
    yield from (f"  {edge.tail.id} {'-.->' if _is_of_store(edge) else '-->'} {edge.head.id}" for edge in graph.edges)


def _dot(graph: _Graph) -> Iterator[str]:
    def declare(vertex: _Vertex) -> str:
        label = vertex.label.replace("\\", "\\\\").replace('"', '\\"').replace("&", "&amp;")
        return f'{vertex.id} [label="{label}", shape={_DOT_SHAPES[vertex.kind]}];'

    yield f'digraph "{graph.name}" {{'
    yield from (f"  {declare(topic)}" for topic in graph.topics)
    for number, (title, vertices) in enumerate(graph.groups.items()):
        yield f"  subgraph cluster_{number} {{"
        yield f'    label="{title}";'
        yield from (f"    {declare(vertex)}" for vertex in vertices)
        yield "  }"
    for edge in graph.edges:
        yield f"  {edge.tail.id} -> {edge.head.id}{' [style=dashed]' if _is_of_store(edge) else ''};"
    yield "}"


def _is_of_store(edge: _Edge) -> bool:
    return "store" in (edge.tail.kind, edge.head.kind)


_FORMATS: Final[dict[str, Callable[[_Graph], Iterator[str]]]] = {"text": _text, "mermaid": _mermaid, "dot": _dot}
