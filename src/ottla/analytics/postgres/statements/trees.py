"""DuckDB's syntax trees, as ``json_serialize_sql`` returns them. Functions here never change a tree."""

import json
from collections.abc import Callable, Iterator
from typing import Any

import duckdb

Node = dict[str, Any]


class Parser:
    """Converts between the text and the tree of a query. It binds and runs nothing."""

    def __init__(self, database: duckdb.DuckDBPyConnection) -> None:
        self._database = database
        self._templates: dict[str, Node] = {}

    def parse(self, text: str) -> Node | None:
        """Return the tree, or None if the text is not exactly one query. Raises ``duckdb.ParserException``."""
        [(serialized,)] = self._database.execute("SELECT json_serialize_sql($1)", [text]).fetchall()
        match json.loads(serialized):
            case {"statements": [{"node": dict(node)}]}:
                return node
        self._database.extract_statements(text)
        return None

    def text(self, query: Node) -> str:
        serialized = json.dumps({"error": False, "statements": [{"node": query}]})
        [(text,)] = self._database.execute("SELECT json_deserialize_sql($1)", [serialized]).fetchall()
        return str(text)

    def query(self, template: str, **parts: Node) -> Node:
        """Return the tree of a constant text, with ``parts`` in place of its parameters ``$name``."""
        if template not in self._templates:
            tree = self.parse(template)
            assert tree is not None
            self._templates[template] = tree
        return transform(
            self._templates[template], lambda node: parts[node["identifier"]] if is_parameter(node) else node
        )

    def expression(self, template: str, **parts: Node) -> Node:
        """Like ``query``, for an expression."""
        expression: Node = self.query(f"SELECT {template}", **parts)["select_list"][0]
        return expression

    def string(self, text: str | None) -> Node:
        if text is None:
            return self.expression("NULL::TEXT")
        return self.expression("''") | {"literal": {"kind": "STRING", "text": text}}


def paths(tree: object, ancestors: tuple[Node, ...] = ()) -> Iterator[tuple[Node, ...]]:
    """Yield for each node a tuple of that node, its parent, and so on up to the root."""
    if isinstance(tree, dict):
        ancestors = (tree, *ancestors)
        yield ancestors
        tree = list(tree.values())
    if isinstance(tree, list):
        for child in tree:
            if isinstance(child, dict | list):
                yield from paths(child, ancestors)


def find(tree: Node, node_type: str) -> list[Node]:
    return [path[0] for path in paths(tree) if path[0].get("type") == node_type]


def transform(tree: Node, replace: Callable[[Node], Node]) -> Node:
    """Return a copy in which ``replace`` has been applied to each node, children first."""

    def visit(value: object) -> object:
        if isinstance(value, dict):
            return transform(value, replace)
        return [visit(item) for item in value] if isinstance(value, list) else value

    return replace({key: visit(value) for key, value in tree.items()})


def is_parameter(node: Node) -> bool:
    return node.get("class") == "PARAMETER"


def arguments_of(function: Node) -> list[Node]:
    return [argument["expression"] for argument in function.get("arguments", ())]


def constant_text(node: Node) -> str | None:
    """Return the text of a literal, which may be inside casts."""
    match node:
        case {"class": "CAST", "child": child}:
            return constant_text(child)
        case {"class": "CONSTANT", "literal": {"kind": kind, "text": str(text)}} if "NULL" not in kind:
            return text
    return None
