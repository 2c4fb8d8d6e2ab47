"""Functions that return sets of rows, in a select list and in FROM. Their definitions return lists."""

from collections.abc import Callable, Iterable, Iterator
from collections.abc import Set as AbstractSet
from typing import Final

from ottla.analytics.postgres.dialect.builder import Builder
from ottla.analytics.postgres.dialect.names import defined_names, item_name
from ottla.analytics.postgres.dialect.spelling import CALL_PREFIX
from ottla.analytics.postgres.errors import unsupported
from ottla.analytics.postgres.statements.trees import (
    Node,
    arguments_of,
    find,
    nodes,
    renamed,
    transform,
    with_arguments,
)

# The function that returns the rows as a list.
_LISTS: Final = {
    "regexp_split_to_table": "regexp_split_to_array",
    "string_to_table": "string_to_array",
    **dict.fromkeys(("json_array_elements", "jsonb_array_elements"), "json_elements_to_array"),
    **dict.fromkeys(("json_array_elements_text", "jsonb_array_elements_text"), "json_texts_to_array"),
    **dict.fromkeys(("json_object_keys", "jsonb_object_keys"), "json_keys"),
}
_PAIRS: Final = {
    **dict.fromkeys(("json_each", "jsonb_each"), "unnest(json_values_to_array(_document))"),
    **dict.fromkeys(("json_each_text", "jsonb_each_text"), "json_value_text(unnest(json_values_to_array(_document)))"),
}
_DUCKDB_PAIR_COLUMNS: Final = ("type", "atom", "id", "parent", "fullkey", "path", "json", "root", "rowid")
# In FROM, a function that returns one value is a table of one row.
_SCALARS: Final = ("current_database", "current_schema", "current_schemas", "parse_ident", "string_to_array", "version")
TABLE_FUNCTIONS: Final = (*_LISTS, *_PAIRS, *_SCALARS)
"""The functions in FROM that are translated into ``unnest`` or a subquery."""
_NESTING_MAX: Final = 20


def with_sets(node: Node, builder: Builder, *, names: AbstractSet[str], keeps_json_each: bool) -> Node:
    """Translate the set-returning functions of a SELECT or a table, before their arguments are translated.

    ``names`` are those of the query's columns.
    """
    match node:
        case {"type": "SELECT_NODE", "select_list": items}:
            return node | {"select_list": [_rows(item, builder) | {"alias": item["alias"]} for item in items]}
        case {"type": "TABLE_FUNCTION"} if not (keeps_json_each and _is_json_each(node)):
            return _table(node, builder, names)
    return node


def needs_duckdb_json_each(tree: Node, columns_of: Callable[[Node], Iterable[str]]) -> bool:
    """Return True if a query uses a column of ``json_each`` that only DuckDB has, such as ``id`` or ``type``.

    Another table's column of that name comes first. ``columns_of`` returns the names in a topic.
    """
    aliases = {
        (table["alias"] or "json_each").lower() for table in find(tree, "TABLE_FUNCTION") if _is_json_each(table)
    }
    if not aliases:
        return False
    unqualified = set()
    for column in find(tree, "COLUMN_REF"):
        *qualifiers, name = map(str.lower, column["column_names"])
        if name in _DUCKDB_PAIR_COLUMNS and not qualifiers:
            unqualified.add(name)
        elif name in _DUCKDB_PAIR_COLUMNS and qualifiers[-1] in aliases:
            return True
    unqualified -= defined_names(tree)
    for table in find(tree, "BASE_TABLE"):
        if unqualified:
            unqualified -= {name.lower() for name in columns_of(table)}
    return bool(unqualified)


def _is_json_each(table: Node) -> bool:
    return bool(table["function"]["function_name"].lower() == "json_each")


def with_element_references(tree: Node, builder: Builder) -> Node:
    """Make ``item`` the element in a query of ``json_array_elements(...) item``. To DuckDB it is a struct.

    In both, a column of that name comes first. So the type decides.
    """
    functions = ((table["alias"], table["function"]["function_name"]) for table in find(tree, "TABLE_FUNCTION"))
    aliases = {(alias or name).lower() for alias, name in functions if name.lower() in _LISTS and "elements" in name}
    if not aliases:
        return tree
    kept = {name["query_location"] for node in nodes(tree) for name in _other_names(node)}

    def replaced(node: Node) -> Node:
        match node:
            case {"column_names": [name]} if name.lower() in aliases and node["query_location"] not in kept:
                element = builder.parser.expression("element_of_row($row)", row=node | {"alias": ""})
                return element | {"alias": node["alias"]}
            case {"select_list": items}:
                return node | {"select_list": [item | {"alias": item["alias"] or _row_name(item)} for item in items]}
        return node

    return transform(tree, replaced)


def _row_name(item: Node) -> str:
    return str(arguments_of(item)[0]["column_names"][0]) if item.get("function_name") == "element_of_row" else ""


def _other_names(node: Node) -> Iterator[Node]:
    """Yield the parameters of a lambda, and the keys of a query that name a column of its result."""
    if node.get("class") == "LAMBDA":
        yield from find(node["lhs"], "COLUMN_REF")
    keys = list(node.get("group_expressions", ()))
    for modifier in node.get("modifiers", ()):
        keys += [order["expression"] for order in modifier.get("orders", ())] + modifier.get("distinct_on_targets", [])
    results = {item_name(item).lower() for item in node.get("select_list", ())}
    for key in keys:
        if key["class"] == "COLUMN_REF" and (not results or key["column_names"][-1].lower() in results):
            yield key


def _rows(node: Node, builder: Builder, depth: int = 0) -> Node:
    """Unnest a call in casts and operators. In other functions, DuckDB's ``generate_series`` is a list."""
    match node:
        case {"class": "CAST", "child": child} if depth < _NESTING_MAX:
            return node | {"child": _rows(child, builder, depth + 1)}
        case {"class": "FUNCTION", "is_operator": True} if depth < _NESTING_MAX:
            return with_arguments(node, [_rows(argument, builder, depth + 1) for argument in arguments_of(node)])
        case {"class": "FUNCTION", "function_name": "generate_series"} if len(arguments_of(node)) > 1:
            values = with_arguments(renamed(node, "series_to_array"), arguments_of(node))
            return builder.parser.expression("unnest($values)", values=values | {"alias": ""})
        case {"class": "FUNCTION", "function_name": name} if name in _LISTS:
            return builder.parser.expression("unnest($values)", values=renamed(node, _LISTS[name]) | {"alias": ""})
        case {"class": "FUNCTION", "function_name": name, "schema": "" | "pg_catalog"} if (
            name == f"{CALL_PREFIX}regexp_matches"
        ):
            raise unsupported("regexp_matches() as a column", "Use regexp_match() for the groups, or ~ for a boolean.")
    return node


def _table(table: Node, builder: Builder, names: AbstractSet[str]) -> Node:
    call = table["function"]
    name = call["function_name"].lower()
    arguments = arguments_of(call)
    alias = table["alias"] or name
    columns = table["column_name_alias"]
    if name in _PAIRS and len(arguments) == 1:
        if table["with_ordinality"] == "WITH_ORDINALITY":
            raise unsupported(f"{name}() WITH ORDINALITY")
        items = f"unnest(json_keys_to_array(_document)) AS key, {_PAIRS[name]} AS value"
        template = f"FROM (FROM (SELECT $document) _pairs(_document) SELECT {items})"
        pairs: Node = builder.parser.query(template, document=arguments[0])["from_table"]
        return pairs | {"alias": alias, "column_name_alias": columns}
    if name in _SCALARS:
        row: Node = builder.parser.query("FROM (SELECT $value)", value=call)["from_table"]
        return row | {"alias": alias, "column_name_alias": columns or [alias]}
    if name in _LISTS:
        call = builder.parser.expression("unnest($values)", values=renamed(call, _LISTS[name]))
        columns = columns or (["value"] if "elements" in name else [])
    elif name not in ("generate_series", "unnest"):
        return table
    # The only column has the name of the table.
    table = table | {
        "function": call,
        "alias": alias,
        "column_name_alias": columns or [name if name in names and alias.lower() not in names else alias],
    }
    return _series(table, builder) if name == "generate_series" else table


def _series(table: Node, builder: Builder) -> Node:
    """Return the series with PostgreSQL's type: ``integer`` for such bounds, and ``timestamptz`` for dates."""
    call = table["function"]
    arguments = arguments_of(call)
    if len(arguments) < 2:
        return table
    parser = builder.parser
    bounds = [parser.expression("series_bound($bound)", bound=bound) for bound in arguments[:2]]
    series = table | {"function": with_arguments(call, [*bounds, *arguments[2:]]), "column_name_alias": ["_value"]}
    others = ", ordinality" if table["with_ordinality"] == "WITH_ORDINALITY" else ""
    template = f"FROM (SELECT series_value(_value, $low, $high){others})"
    outer: Node = parser.query(template, low=arguments[0], high=arguments[1])["from_table"]
    query = outer["subquery"]["node"] | {"from_table": series | {"alias": "_series"}}
    names = {"alias": table["alias"], "column_name_alias": table["column_name_alias"]}
    return outer | names | {"subquery": outer["subquery"] | {"node": query}}
