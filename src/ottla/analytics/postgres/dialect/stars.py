"""The columns of ``SELECT *`` and of joins, where DuckDB has another order, other names or other types."""

from collections import Counter
from collections.abc import Callable, Container, Iterator
from itertools import count, pairwise
from typing import Final, NamedTuple

from ottla.analytics.database import identifier
from ottla.analytics.postgres.dialect.names import item_name, table_name
from ottla.analytics.postgres.errors import unsupported
from ottla.analytics.postgres.statements.trees import Node, Parser, paths, transform
from ottla.analytics.postgres.values.types import Field

# Of two types in a row, the later is their common type.
_WIDER_TYPES: Final = (("int2", "int4", "int8", "numeric", "float4", "float8"), ("date", "timestamp", "timestamptz"))

_FieldsOf = Callable[[Node], list[Field]]


class _Column(NamedTuple):
    name: str
    expression: str
    type: str
    is_shared: bool = False
    needs_cast: bool = False
    """Whether the sides that share it differ in type. DuckDB gives it the type of one side."""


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


def uses_shared_columns(node: Node) -> bool:
    """Return True for a SELECT that may use a column of USING or of a NATURAL JOIN without naming its table."""
    joins = list(_joins(node["from_table"])) if node.get("type") == "SELECT_NODE" else []
    if not joins or any(join["join_type"] in ("SEMI", "ANTI") for join in joins):
        return False
    shared = {name.lower() for join in joins for name in join.get("using_columns", ())}
    if shared and any(map(_is_plain_star, node["select_list"])):
        return True
    owners = (owner for path in _references(node, shared) for owner, _ in scopes(path))
    return any(map(_is_natural, joins)) or (bool(shared) and any(owner is node for owner in owners))


def with_join_columns(select: Node, parser: Parser, fields_of: _FieldsOf) -> Node:
    """Give shared columns the common type of their sides, and list the columns of a star if that is necessary.

    ``fields_of`` describes a table that is not a join. Return the same node if nothing changes.
    """
    # GROUP BY finds a name, but no position.
    is_grouped = bool(select["group_expressions"])
    columns = _columns(select["from_table"], fields_of, count(1), is_grouped=is_grouped)
    counts = Counter(column.name.lower() for column in columns)
    names = {column.name.lower() for column in columns if column.needs_cast}
    if not names and not has_unknown_order(select):
        return select
    items = []
    for name, expression, type_name, is_shared, needs_cast in columns:
        is_plain = counts[name.lower()] == 1 and (is_grouped or not is_shared)
        value = identifier(name) if is_plain else expression
        items.append(f"{value}::{type_name} AS {identifier(name)}" if needs_cast else f"{value} AS {identifier(name)}")
    return _expanded(_with_casts(select, names, parser, fields_of), ", ".join(items), parser)


def _columns(table: Node, fields_of: _FieldsOf, positions: Iterator[int], *, is_grouped: bool) -> list[_Column]:
    if table["type"] != "JOIN":
        qualifier = table_name(table)
        columns = []
        for field, position in zip(fields_of(table), positions, strict=False):
            expression = f"{identifier(qualifier)}.{identifier(field.name)}" if qualifier else f"#{position}"
            columns.append(_Column(field.name, expression, field.type.name))
        return columns
    left, right = (_columns(table[side], fields_of, positions, is_grouped=is_grouped) for side in ("left", "right"))
    on_left, on_right = ({column.name.lower(): column for column in side} for side in (left, right))
    candidates = on_left if _is_natural(table) else [name.lower() for name in table.get("using_columns", ())]
    shared = [name for name in candidates if name in on_left and name in on_right]
    template = "coalesce({0}, {1})"
    if is_grouped and table["join_type"] != "FULL":
        template = "{1}" if table["join_type"] == "RIGHT" else "{0}"
    merged = [_shared(on_left[name], on_right[name], template) for name in shared]
    return merged + [column for column in left + right if column.name.lower() not in shared]


def _shared(left: _Column, right: _Column, template: str) -> _Column:
    column = left._replace(expression=template.format(left.expression, right.expression), is_shared=True)
    for types in _WIDER_TYPES:
        if left.type != right.type and left.type in types and right.type in types:
            return column._replace(type=max(left.type, right.type, key=types.index), needs_cast=True)
    return column._replace(needs_cast=left.needs_cast or right.needs_cast)


def _with_casts(select: Node, names: Container[str], parser: Parser, fields_of: _FieldsOf) -> Node:
    """Cast the references to the shared columns with these names in lower case, also in subqueries and in ON."""
    select = transform(select, lambda node: node)  # The references are replaced in this copy.
    described: dict[int, dict[str, _Column]] = {}

    def columns_of(table: Node) -> dict[str, _Column]:
        if id(table) not in described:
            columns = _columns(table, fields_of, count(1), is_grouped=False)
            described[id(table)] = {column.name.lower(): column for column in columns}
        return described[id(table)]

    casts = []
    for path in _references(select, names):
        reference = path[0]
        column = next(filter(None, (columns_of(table).get(_name(reference)) for _, table in scopes(path))), None)
        if column is not None and column.needs_cast:
            casts.append((reference, _cast(path, column, parser)))
    for reference, cast in casts:
        reference.clear()
        reference.update(cast)
    return select


def _cast(path: tuple[Node, ...], column: _Column, parser: Parser) -> Node:
    """Return a reference with the column's type. In a subquery, DuckDB takes ``a::int AS a`` for a cycle."""
    reference, parent, *outer = path
    subquery = next((node for node in outer if node.get("type") == "SUBQUERY"), None)
    is_in_from = subquery is not None and "class" not in subquery
    is_qualified = is_in_from and "#" not in column.expression
    value = parser.expression(column.expression) if is_qualified else reference | {"alias": ""}
    is_item = any(item is reference for item in parent.get("select_list", ()))
    alias = item_name(reference) if is_item and (subquery is None or is_in_from) else reference["alias"]
    return parser.expression(f"$value::{column.type}", value=value) | {"alias": alias}


def _references(select: Node, names: Container[str]) -> Iterator[tuple[Node, ...]]:
    """Yield the paths of the unqualified columns with these names. A key that is only a name needs no cast."""
    keys: set[int] = set()
    for path in paths(select):
        node = path[0]
        keys.update(map(id, _keys(node)))
        if len(node.get("column_names", ())) == 1 and _name(node) in names and id(node) not in keys:
            yield path


def _keys(node: Node) -> Iterator[Node]:
    yield from node["children"] if node.get("type") == "GROUPING_FUNCTION" else node.get("group_expressions", ())
    for modifier in node.get("modifiers", ()):
        yield from (order["expression"] for order in modifier.get("orders", ()))
        yield from modifier.get("distinct_on_targets", ())


def scopes(path: tuple[Node, ...]) -> Iterator[tuple[Node, Node]]:
    """Yield the tables in which a column is looked up, from the inside out. Each comes after its SELECT."""
    for depth, (child, node) in enumerate(pairwise(path), 1):
        match node:
            case {"type": "SELECT_NODE", "from_table": table, "cte_map": ctes}:
                if child is not table and child is not ctes and table["type"] != "EMPTY":
                    yield node, table
            case {"type": "JOIN", "left": left, "right": right} if child is not left:
                owner = next(outer for outer in path[depth:] if outer.get("type") == "SELECT_NODE")
                yield owner, left if child is right else node


def _name(column: Node) -> str:
    return str(column["column_names"][-1]).lower()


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
