"""The columns of ``SELECT *``, where DuckDB has another order or other names."""

from ottla.analytics.database import identifier
from ottla.analytics.postgres.statements.trees import Node, Parser


def with_star_columns(node: Node, parser: Parser, *, renames_values: bool) -> Node:
    """Put the columns of USING first, and name those of VALUES ``column1`` and so on, instead of ``col0``."""
    if node.get("type") != "SELECT_NODE" or not any(map(_is_plain_star, node["select_list"])):
        return node
    table = node["from_table"]
    if table["type"] == "EXPRESSION_LIST" and renames_values:
        columns = ", ".join(f"col{index} AS column{index + 1}" for index, _ in enumerate(table["values"][0]))
    elif shared := ", ".join(map(identifier, _using_columns(table))):
        columns = f"{shared}, * EXCLUDE ({shared})"
    else:
        return node
    expanded = parser.query(f"SELECT {columns}")["select_list"]
    items = [column for item in node["select_list"] for column in (expanded if _is_plain_star(item) else [item])]
    return node | {"select_list": items}


def _is_plain_star(item: Node) -> bool:
    options = (value for key, value in item.items() if key not in ("class", "type") and "location" not in key)
    return item["class"] == "STAR" and not any(options)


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
