"""The columns of ``SELECT *``, where DuckDB has another order or other names."""

from collections import Counter
from collections.abc import Callable, Iterator
from itertools import count
from typing import NamedTuple

from ottla.analytics.database import identifier
from ottla.analytics.postgres.dialect.names import has_star, table_name
from ottla.analytics.postgres.errors import unsupported
from ottla.analytics.postgres.statements.trees import Node, Parser, arguments_of, with_arguments


class _Column(NamedTuple):
    name: str
    expression: str
    is_shared: bool = False


def with_star_columns(node: Node, parser: Parser, *, renames_values: bool) -> Node:
    """Put the columns of USING first, and name those of VALUES ``column1`` and so on, instead of ``col0``."""
    if node.get("type") != "SELECT_NODE" or not any(map(_is_plain_star, node["select_list"])):
        return node
    table = node["from_table"]
    if any(map(_is_natural, _joins(table))):
        raise unsupported("SELECT * of this NATURAL JOIN", "Name the columns, or join with USING.")
    if table["type"] == "EXPRESSION_LIST" and renames_values:
        columns = ", ".join(f"col{index} AS column{index + 1}" for index, _ in enumerate(table["values"][0]))
    elif shared := ", ".join(map(identifier, _using_columns(table))):
        columns = f"{shared}, * EXCLUDE ({shared})"
    else:
        return node
    return _expanded(node, columns, parser)


def has_unknown_order(node: Node) -> bool:
    """Return True for a SELECT whose star cannot be ordered without the names of its tables' columns."""
    if node.get("type") != "SELECT_NODE" or not any(map(_is_plain_star, node["select_list"])):
        return False
    joins = list(_joins(node["from_table"]))
    if any(join["join_type"] in ("SEMI", "ANTI") for join in joins) or _using_columns(node["from_table"]):
        return False
    return any(_is_natural(join) or join.get("using_columns") for join in joins)


def with_listed_columns(select: Node, parser: Parser, names_of: Callable[[Node], list[str]]) -> Node:
    """Replace the star of such a SELECT by its columns. ``names_of`` describes one of its tables."""
    # GROUP BY finds a name, but no position. Only coalesce() gives a shared column the common type of both sides.
    is_grouped = bool(select["group_expressions"])
    columns = _columns(select["from_table"], names_of, count(1), is_grouped=is_grouped)
    counts = Counter(column.name.lower() for column in columns)
    items = []
    for name, expression, is_shared in columns:
        is_plain = counts[name.lower()] == 1 and (is_grouped or not is_shared)
        items.append(identifier(name) if is_plain else f"{expression} AS {identifier(name)}")
    return _expanded(select, ", ".join(items), parser)


def outline(node: Node, parser: Parser) -> Node:
    """Return a part of a query with the same names of columns, but without references to an outer query."""
    null = parser.expression("NULL")
    match node:
        case {"type": "SELECT_NODE", "select_list": items}:
            names = (item["alias"] or item.get("column_names", [""])[-1] for item in items)
            items = [
                item if has_star(item) else null | {"alias": name} for item, name in zip(items, names, strict=True)
            ]
            return (
                parser.query("SELECT 1")
                | {"select_list": items}
                | {key: node[key] for key in ("from_table", "cte_map")}
            )
        case {"type": "JOIN", "condition": dict()}:
            return node | {"condition": null}
        case {"type": "EXPRESSION_LIST", "values": [row, *_]}:
            return node | {"values": [[null] * len(row)]}
        case {"type": "TABLE_FUNCTION", "function": call}:
            argument = parser.expression("[NULL]") if call["function_name"].lower() == "unnest" else null
            return node | {"function": with_arguments(call, [argument for _ in arguments_of(call)])}
    return node


def _columns(
    table: Node, names_of: Callable[[Node], list[str]], positions: Iterator[int], *, is_grouped: bool
) -> list[_Column]:
    if table["type"] != "JOIN":
        qualifier = table_name(table)
        return [
            _Column(name, f"{identifier(qualifier)}.{identifier(name)}" if qualifier else f"#{position}")
            for name, position in zip(names_of(table), positions, strict=False)
        ]
    left, right = (_columns(table[side], names_of, positions, is_grouped=is_grouped) for side in ("left", "right"))
    on_left, on_right = ({column.name.lower(): column for column in side} for side in (left, right))
    candidates = on_left if _is_natural(table) else [name.lower() for name in table.get("using_columns", ())]
    shared = [name for name in candidates if name in on_left and name in on_right]
    template = "coalesce({0}, {1})"
    if is_grouped and table["join_type"] != "FULL":
        template = "{1}" if table["join_type"] == "RIGHT" else "{0}"
    merged = [
        _Column(
            on_left[name].name, template.format(on_left[name].expression, on_right[name].expression), is_shared=True
        )
        for name in shared
    ]
    return merged + [column for column in left + right if column.name.lower() not in shared]


def _expanded(select: Node, columns: str, parser: Parser) -> Node:
    expanded = parser.query(f"SELECT {columns}")["select_list"]
    items = [column for item in select["select_list"] for column in (expanded if _is_plain_star(item) else [item])]
    return select | {"select_list": items}


def _is_plain_star(item: Node) -> bool:
    options = (value for key, value in item.items() if key not in ("class", "type") and "location" not in key)
    return item["class"] == "STAR" and not any(options)


def _joins(table: Node) -> Iterator[Node]:
    if table["type"] == "JOIN":
        yield table
        yield from _joins(table["left"])
        yield from _joins(table["right"])


def _is_natural(join: Node) -> bool:
    return join["ref_type"] == "NATURAL" and join["join_type"] not in ("SEMI", "ANTI")


def _using_columns(table: Node) -> list[str]:
    """Return the columns that come first in a chain of joins that all have USING, and otherwise none."""
    names: dict[str, str] = {}
    while table["type"] == "JOIN":
        if not table.get("using_columns") or table["join_type"] in ("SEMI", "ANTI") or table["right"]["type"] == "JOIN":
            return []
        for name in table["using_columns"]:
            names.setdefault(name.lower(), name)
        table = table["left"]
    return list(names.values())
