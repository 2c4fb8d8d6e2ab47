"""DuckDB's syntax trees, as ``json_serialize_sql`` returns them. Functions here never change a tree."""

import json
import re
from collections.abc import Callable, Iterable, Iterator
from functools import cached_property, lru_cache
from itertools import chain, repeat
from secrets import token_hex
from typing import Any, Final

import duckdb

from ottla.analytics.postgres.statements import deep_json

Node = dict[str, Any]

_TEMPLATES_MAX: Final = 256
_HEIGHT_MAX: Final = 60
_FUNCTIONS: Final = """
    SELECT function_name, function_type = 'aggregate' OR stability = 'VOLATILE', coalesce(macro_definition, '')
    FROM duckdb_functions() WHERE internal AND (function_type IN ('aggregate', 'macro') OR stability = 'VOLATILE')
"""


class Parser:
    """Converts between the text and the tree of a query. It binds and runs none."""

    def __init__(self, database: duckdb.DuckDBPyConnection) -> None:
        self._database = database
        self._template = lru_cache(_TEMPLATES_MAX)(self.parse)

    @cached_property
    def varying_functions(self) -> frozenset[str]:
        """The functions whose result is not a constant if their arguments are: aggregates, ``random`` and the like."""
        functions = self._database.execute(_FUNCTIONS).fetchall()
        names = {name for name, varies, _ in functions if varies}
        while found := {name for name, _, body in functions if names & set(re.findall(r'(\w+)"?\(', body))} - names:
            names |= found
        return frozenset(names)

    def parse(self, text: str) -> Node | None:
        """Return the tree, or None if the text is not exactly one query. Raises ``duckdb.ParserException``."""
        [(serialized,)] = self._database.execute("SELECT json_serialize_sql($1)", [text]).fetchall()
        match deep_json.loads(serialized):
            case {"statements": [{"node": dict(node)}]}:
                return node
        self._database.extract_statements(text)
        return None

    def text(self, query: Node) -> str:
        """Return the text of a query. DuckDB reads only trees of limited depth, so deep expressions are cut out."""
        prefix = f"part_{token_hex()}_"
        parts: list[str] = []
        heights: dict[int, int] = {}
        tables = {table["function"]["function_name"] for table in find(query, "TABLE_FUNCTION")}

        def text_of(shallow: Node) -> str:
            return re.sub(rf"{prefix}(\d+)", lambda name: parts[int(name[1])], self._shallow_text(shallow))

        def cut(node: Node) -> Node:
            height = 1 + max((heights[id(child)] for child in _children(node)), default=0)
            is_value = node.get("class") not in (None, "LAMBDA", "STAR", "TYPE")
            if height > _HEIGHT_MAX and is_value and node.get("function_name") not in tables:
                parts.append(text_of(self.query("SELECT $part", part=node | {"alias": ""})).removeprefix("SELECT "))
                node = self.expression("part") | {"column_names": [f"{prefix}{len(parts) - 1}"], "alias": node["alias"]}
                height = 1
            heights[id(node)] = height
            return node

        return text_of(transform(query, cut))

    def _shallow_text(self, query: Node) -> str:
        serialized = json.dumps({"error": False, "statements": [{"node": query}]})
        [(text,)] = self._database.execute("SELECT json_deserialize_sql($1)", [serialized]).fetchall()
        return str(text)

    def query(self, template: str, **parts: Node) -> Node:
        """Return the tree of a constant text, with ``parts`` in place of its parameters ``$name``."""
        tree = self._template(template)
        assert tree is not None
        return transform(tree, lambda node: parts[node["identifier"]] if is_parameter(node) else node)

    def expression(self, template: str, **parts: Node) -> Node:
        """Like ``query``, for an expression."""
        expression: Node = self.query(f"SELECT {template}", **parts)["select_list"][0]
        return expression

    def string(self, text: str | None) -> Node:
        if text is None:
            return self.expression("NULL::TEXT")
        return self.expression("''") | {"literal": {"kind": "STRING", "text": text}}


def paths(tree: Node) -> Iterator[tuple[Node, ...]]:
    """Yield for each node a tuple of that node, its parent, and so on up to the root."""
    pending: list[tuple[Node, ...]] = [(tree,)]
    while pending:
        path = pending.pop()
        yield path
        pending += [(child, *path) for child in reversed(_children(path[0]))]


def nodes(tree: Node, skip: str = "") -> Iterator[Node]:
    """Yield each node before its children, except those below the key ``skip``."""
    pending = [tree]
    while pending:
        node = pending.pop()
        yield node
        pending += [child for child in reversed(_children(node)) if child is not node.get(skip)]


def _children(node: Node) -> list[Node]:
    return _nodes_in(node.values())


def _nodes_in(values: Iterable[object]) -> list[Node]:
    found = []
    for value in values:
        if isinstance(value, dict):
            found.append(value)
        elif isinstance(value, list):
            found += _nodes_in(value)
    return found


def find(tree: Node, node_type: str) -> list[Node]:
    return [node for node in nodes(tree) if node.get("type") == node_type]


def transform(tree: Node, replace: Callable[[Node], Node]) -> Node:
    """Return a copy in which ``replace`` has been applied once to each node, children first."""
    replaced: dict[int, Node] = {}

    def copied(value: object) -> object:
        if isinstance(value, dict):
            return replaced[id(value)]
        return [copied(item) for item in value] if isinstance(value, list) else value

    pending = [tree]
    while pending:
        node = pending.pop()
        if waiting := [child for child in _children(node) if id(child) not in replaced]:
            pending += [node, *reversed(waiting)]
        elif id(node) not in replaced:
            replaced[id(node)] = replace({key: copied(value) for key, value in node.items()})
    return replaced[id(tree)]


def is_parameter(node: Node) -> bool:
    return node.get("class") == "PARAMETER"


def arguments_of(function: Node) -> list[Node]:
    return [argument["expression"] for argument in function.get("arguments", ())]


def with_arguments(function: Node, arguments: Iterable[Node]) -> Node:
    """Return the call with other arguments. Those of ``struct_pack(a := 1)`` keep their names."""
    names = chain((argument["name"] for argument in function.get("arguments", ())), repeat(""))
    pairs = zip(names, arguments, strict=False)
    return function | {"arguments": [{"name": name, "expression": argument} for name, argument in pairs]}


def renamed(function: Node, name: str) -> Node:
    qualifiers = function["qualified_name"]["path"][:-1]
    return function | {"function_name": name, "qualified_name": {"path": [*qualifiers, name]}}


def constant_text(node: Node) -> str | None:
    """Return the text of a literal, which may be inside casts."""
    match node:
        case {"class": "CAST", "child": child}:
            return constant_text(child)
        case {"class": "CONSTANT", "literal": {"kind": kind, "text": str(text)}} if "NULL" not in kind:
            return text
    return None
