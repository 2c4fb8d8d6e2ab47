"""The names that PostgreSQL gives to the columns of a result."""

from collections import Counter
from collections.abc import Iterator
from typing import Final

from ottla.analytics.postgres.dialect.spelling import CALL_PREFIX, ROUNDED_PREFIX
from ottla.analytics.postgres.errors import unsupported
from ottla.analytics.postgres.statements.trees import Node, arguments_of, find, nodes

_UNNAMED: Final = "?column?"
# DuckDB's parser has replaced what the query says.
_FUNCTIONS: Final = {"count_star": "count", "trim": "btrim", "regexp_matches": "", "regexp_full_match": ""}
_ORDERED_SETS: Final = {"quantile_cont": "percentile_cont", "quantile_disc": "percentile_disc"}
_OPERATORS: Final = {"OPERATOR_COALESCE": "coalesce", "ARRAY_CONSTRUCTOR": "array", "GROUPING_FUNCTION": "grouping"}
_TYPES: Final = {
    "smallint": "int2",
    "integer": "int4",
    "int": "int4",
    "bigint": "int8",
    "decimal": "numeric",
    "float": "float4",
    "real": "float4",
    "double": "float8",
    "boolean": "bool",
    "timestamp with time zone": "timestamptz",
    "timestamp_s": "timestamp",
    "timestamp_ms": "timestamp",
}


def with_column_names(node: Node, source: str) -> Node:
    """Name the columns of a SELECT, before the translation changes their expressions. ``source`` is the query."""
    if node.get("type") != "SELECT_NODE":
        return node
    return node | {"select_list": [item | {"alias": _alias(item, source)} for item in node["select_list"]]}


def _alias(item: Node, source: str) -> str:
    alias: str = item["alias"]
    if alias:
        is_quoted = not alias.isidentifier() or f'"{alias}"' in source
        return alias if is_quoted else "".join(letter.lower() if letter.isascii() else letter for letter in alias)
    # DuckDB names a column itself, and each column of a star.
    if item["class"] in ("COLUMN_REF", "POSITIONAL_REFERENCE") or has_star(item):
        return ""
    return _own_name(item) or _weak_name(item)


def refuse_names_that_differ_in_case(tree: Node) -> None:
    """Refuse a reference to the column ``"A"`` of a subquery that also has ``a``. DuckDB would take the first."""
    for select in find(tree, "SELECT_NODE"):
        aliases = dict.fromkeys(item["alias"] for item in select["select_list"])
        counts = Counter(alias.lower() for alias in aliases)
        for name in (name for name, count in counts.items() if count > 1):
            first = next(alias for alias in aliases if alias.lower() == name)
            # The tree does not tell "A" from A, which is a.
            if any(used.lower() == name and not used == first == name for used in _references_to(select, tree)):
                raise unsupported(f'a reference to one of several columns "{name}" that differ only in case')


def _references_to(select: Node, tree: Node) -> Iterator[str]:
    """Yield the names of the columns that other parts of the tree could take from a subquery or a CTE."""
    ctes: set[str] = set()

    def reads(part: Node) -> bool:
        return any(node is select or node.get("table_name", "").lower() in ctes for node in nodes(part))

    entries = [cte for query in nodes(tree) for cte in query.get("cte_map", {}).get("map", ())]
    while found := {cte["key"].lower() for cte in entries if reads(cte)} - ctes:
        ctes |= found
    own = {id(column) for column in find(select, "COLUMN_REF")}
    for query in find(tree, "SELECT_NODE"):
        parts = nodes(query["from_table"], skip="subquery")
        tables = {table_name(part).lower() for part in parts if "column_name_alias" in part and reads(part)}
        for column in find(query, "COLUMN_REF") if tables else ():
            *qualifiers, name = column["column_names"]
            if id(column) not in own and (not qualifiers or qualifiers[-1].lower() in tables):
                yield name


def item_name(item: Node) -> str:
    """Return the name of a select item after ``with_column_names``. That of a star or a position is empty."""
    return str(item["alias"] or item.get("column_names", [""])[-1])


def table_name(table: Node) -> str:
    return str(table["alias"] or table.get("table_name", ""))


def defined_names(tree: Node) -> set[str]:
    """Return the new names that a query gives to columns, in lower case."""
    lists = (node.get(key, ()) for node in nodes(tree) for key in ("column_name_alias", "aliases"))
    listed = {name.lower() for names in lists for name in names}
    return listed.union(*map(_new_aliases, find(tree, "SELECT_NODE")))


def reused_aliases(tree: Node) -> set[str]:
    """Return the aliases that their own SELECT refers to."""
    return {alias for select in find(tree, "SELECT_NODE") for alias in _new_aliases(select) & _names(select)}


def _new_aliases(select: Node) -> set[str]:
    """Return the aliases of a SELECT. That of ``sum(price) AS price`` is also a column, so it is left out."""
    return {item["alias"].lower() for item in select["select_list"] if item["alias"].lower() not in _names(item)}


def _names(tree: Node) -> set[str]:
    return {node["column_names"][-1].lower() for node in nodes(tree, skip="from_table") if "column_names" in node}


def has_star(expression: Node) -> bool:
    """Return True if the expression stands for several columns, as ``max(COLUMNS(*))`` does."""
    return any(node.get("class") == "STAR" for node in nodes(expression, skip="subquery"))


def _own_name(expression: Node) -> str:
    """Return the name of a column or a function, which a cast or a CASE around it keeps."""
    while inner := _named_part(expression):
        expression = inner
    match expression:
        case {"class": "COLUMN_REF", "column_names": [*_, str(name)]}:
            return name
        case {"type": "STRUCT_EXTRACT", "children": [_, {"literal": {"text": str(name)}}]}:
            return name
        case {"function_name": str(name), "order_bys": {"orders": [_]}} if name in _ORDERED_SETS:
            return _ORDERED_SETS[name]
        case {"function_name": str(name)} if _is_interval_literal(expression):
            return "interval"
        case {"function_name": str(name)} if not expression.get("is_operator"):
            return _FUNCTIONS.get(name, name.lower().removeprefix(CALL_PREFIX))
        case {"subquery_type": "EXISTS"}:
            return "exists"
        case {"subquery_type": "SCALAR", "subquery": {"node": query}}:
            return _subquery_name(query)
    return _OPERATORS.get(expression["type"], "")


def _named_part(expression: Node) -> Node | None:
    match expression:
        case {"class": "CAST" | "COLLATE", "child": dict(part)} | {"class": "CASE", "else_expr": dict(part)}:
            return part
        case {"type": "ARRAY_EXTRACT" | "ARRAY_SLICE", "children": [dict(part), *_]}:
            return part
    return None


def _is_interval_literal(call: Node) -> bool:
    """Return True for ``INTERVAL '1' DAY``, which the parser turns into ``to_days`` of a cast."""
    match arguments_of(call):
        case [{"class": "CAST"}]:
            name: str = call["function_name"]
            return name.startswith("to_") and name.endswith("s")
    return False


def _subquery_name(query: Node) -> str:
    while query["type"] == "SET_OPERATION_NODE":
        query = query.get("left") or query["children"][0]
    match query:
        # The parser has expanded ARRAY(SELECT ...).
        case {"select_list": [{"else_expr": {"function_name": "array_agg"}}], "from_table": {"type": "SUBQUERY"}}:
            return "array"
        case {"select_list": [item]}:
            return str(item["alias"] or _own_name(item))
    return ""


def _weak_name(expression: Node) -> str:
    while expression["type"] in ("ARRAY_EXTRACT", "ARRAY_SLICE"):
        expression = expression["children"][0]
    match expression:
        case {"class": "CAST", "type_expr": target}:
            while target["type_name"].lower() == "list":
                target = target["children"][0]
            name: str = target["type_name"].lower().removeprefix(ROUNDED_PREFIX)
            return _TYPES.get(name, name)
        case {"class": "CASE"}:
            return "case"
    return _UNNAMED
