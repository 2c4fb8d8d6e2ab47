"""Translates the tree of a query, node by node and children first."""

import re
from collections.abc import Callable, Iterable
from typing import Final

from ottla.analytics.postgres.dialect.aggregates import translate_aggregate
from ottla.analytics.postgres.dialect.builder import (
    Builder,
    Values,
    is_constant,
    is_unpacked,
    string_literal,
)
from ottla.analytics.postgres.dialect.calls import translate_call
from ottla.analytics.postgres.dialect.casts import (
    is_large_literal,
    translate_cast,
    translate_number,
    translate_type,
    whole_digits_max,
    with_comparable_json,
    with_compared_literals,
    with_typed_literals,
)
from ottla.analytics.postgres.dialect.guards import with_guards
from ottla.analytics.postgres.dialect.jsonb import (
    is_jsonb,
    may_group_by_jsonb,
    with_jsonb_argument,
    with_jsonb_operands,
)
from ottla.analytics.postgres.dialect.names import has_star, item_name, refuse_names_that_differ_in_case, reused_aliases
from ottla.analytics.postgres.dialect.rows import joined, with_compared_fields
from ottla.analytics.postgres.dialect.sets import needs_duckdb_json_each, with_element_references, with_sets
from ottla.analytics.postgres.dialect.stars import with_star_columns
from ottla.analytics.postgres.errors import PostgresError, SqlState
from ottla.analytics.postgres.statements.trees import (
    Node,
    Parser,
    arguments_of,
    find,
    nodes,
    transform,
    with_arguments,
)

# These can give a DECIMAL of 38 digits.
_WIDE_DECIMALS: Final = ("/", "*", "sum", "avg", "round", "trunc", "numeric", "decimal")
_VALUES_COLUMN: Final = re.compile(r"col\d+")


def translate(
    tree: Node, parser: Parser, values: Values | None = None, columns_of: Callable[[Node], Iterable[str]] = lambda _: ()
) -> Node:
    """Return the tree of a respelled query with PostgreSQL's meaning. Raises ``PostgresError`` for a refusal.

    ``values`` are those of the parameters, by number, and ``columns_of`` returns the names in a topic.
    Name the columns first, with ``with_column_names``.
    """
    builder = Builder(parser, values or Values({}), reused_aliases(tree))
    names = set(map(_name, nodes(tree)))
    columns = {_name(node) for node in find(tree, "COLUMN_REF")}
    keeps_json_each = needs_duckdb_json_each(tree, columns_of)
    refuse_names_that_differ_in_case(tree)
    has_jsonb = any(map(is_jsonb, nodes(tree)))
    groups_jsonb = has_jsonb and any(map(may_group_by_jsonb, nodes(tree)))
    arrays = _array_names(tree) if any(map(_builds_array, nodes(tree))) else None
    renames_values = not any(map(_VALUES_COLUMN.fullmatch, names))

    def restructured(node: Node) -> Node:
        node = with_compared_fields(with_jsonb_argument(_prepared(node), builder), parser)
        node = with_guards(node, parser)
        if arrays is not None:
            node = _with_one_dimension(node, builder, arrays)
        node = with_star_columns(node, parser, renames_values=renames_values)
        node = with_sets(node, builder, names=columns, keeps_json_each=keeps_json_each)
        return with_jsonb_operands(node, builder, keeps_casts=groups_jsonb) if has_jsonb else node

    tree = transform(with_element_references(tree, builder), restructured)
    has_wide_decimals = not names.isdisjoint(_WIDE_DECIMALS) or any(map(is_large_literal, nodes(tree)))
    translation = _Translation(builder, has_wide_decimals=has_wide_decimals, digits_max=whole_digits_max(tree))
    return transform(tree, translation.node)


def _name(node: Node) -> str:
    """Return the name of a function, a type or a column, and otherwise the class of the node."""
    match node:
        case {"function_name": name} | {"type_name": name} | {"column_names": [*_, name]} | {"class": name}:
            return str(name).lower()
    return ""


def _builds_array(node: Node) -> bool:
    """Return True for what PostgreSQL can give two dimensions. A topic's list of lists is ``json`` to a client."""
    if node.get("type") == "ARRAY_CONSTRUCTOR":
        return any(child["class"] != "CONSTANT" for child in node["children"])
    return node.get("function_name") == "array_agg"


def _array_names(tree: Node) -> set[str]:
    """Return the names that subqueries give to columns which can have such an array."""
    names: set[str] = set()
    while True:
        found = set()
        for node in nodes(tree):
            match node:
                case {"select_list": items} if node is not tree:
                    found |= {item["alias"].lower() for item in items if _uses_array(item, names)}
                case {"type": "SET_OPERATION_NODE", "children": [first, *others]}:
                    if any(_uses_array(query, names) for query in others):
                        found |= {item_name(item).lower() for item in first.get("select_list", ())}
                case {"column_name_alias": [_, *_] as columns} | {"aliases": [_, *_] as columns}:
                    if "table_name" in node or _uses_array(node, names):
                        found |= {column.lower() for column in columns}
        if found <= names:
            return names
        names |= found


def _uses_array(tree: Node, names: set[str]) -> bool:
    return any(_builds_array(node) or ("column_names" in node and _name(node) in names) for node in nodes(tree))


def _with_one_dimension(node: Node, builder: Builder, names: set[str]) -> Node:
    """Check the operand of what would take the elements of such an array for lists."""

    def checked(array: Node) -> Node:
        is_plain = is_constant(array) or has_star(array) or array.get("function_name") == "list_value"
        if is_plain or not _uses_array(array, names):
            return array
        return builder.parser.expression("one_dimension($array)", array=array)

    match node:
        case {"function_name": "unnest", "arguments": [_]}:
            return with_arguments(node, map(checked, arguments_of(node)))
        case {"type": "ARRAY_EXTRACT", "children": [array, index]} if string_literal(index) is None:
            # With both subscripts, PostgreSQL agrees.
            if array["type"] == "ARRAY_EXTRACT" and array["children"][0].get("function_name") == "one_dimension":
                inner = [*arguments_of(array["children"][0]), array["children"][1]]
                return node | {"children": [array | {"children": inner}, index]}
            return node | {"children": [checked(array), index]}
        case {"class": "CAST", "type_expr": {"type_name": name}} if name.lower() in ("text", "varchar"):
            return node | {"child": checked(node["child"])}
    return node


def _prepared(node: Node) -> Node:
    if node.get("type") == "PIVOT":
        # These aggregates cannot be operands of a lambda, and PostgreSQL has no PIVOT. ``transform`` skips a tuple.
        return node | {"aggregates": tuple(node.get("aggregates", ()))}
    if node.get("schema") != "pg_catalog" or "function_name" not in node:
        return node
    return node | {"schema": "", "qualified_name": {"path": [node["function_name"]]}}


class _Translation:
    def __init__(self, builder: Builder, *, has_wide_decimals: bool, digits_max: int) -> None:
        self._digits_max = digits_max
        self._builder = builder
        self._has_wide_decimals = has_wide_decimals

    def node(self, node: Node) -> Node:
        match node:
            case {"type": "DESCENDING", "null_order": "ORDER_DEFAULT"}:
                return node | {"null_order": "NULLS FIRST"}
            case {"type": "SET_OPERATION_NODE", "children": queries} if self._has_wide_decimals:
                return node | {"children": [self._with_branch_columns(query) for query in queries]}
            case {"class": "TYPE"}:
                return translate_type(node)
            case {"class": _, "alias": alias}:
                return self._expression(node | {"alias": ""}) | {"alias": alias}
        return node

    def _expression(self, node: Node) -> Node:
        builder = self._builder
        match node:
            case {"class": "CONSTANT"}:
                return translate_number(node, builder, self._digits_max)
            case {"class": "CAST"}:
                return translate_cast(node, builder)
            case {"class": "WINDOW"}:
                return translate_aggregate(node, builder) or node
            case {"class": "FUNCTION"}:
                if node["function_name"] in ("greatest", "least"):
                    node = with_arguments(node, self._branches(arguments_of(node)))
                return translate_aggregate(node, builder) or translate_call(node, builder)
            case {"class": "SUBQUERY", "subquery_type": "ANY"}:
                return self._any(node)
            case {"class": "OPERATOR"}:
                return self._operator(node)
            case {"class": "CASE"}:
                return self._case(node)
            case {"class": "COMPARISON" | "BETWEEN"}:
                keys = ("left", "right") if node["class"] == "COMPARISON" else ("input", "lower", "upper")
                return node | dict(zip(keys, with_compared_literals([node[key] for key in keys], builder), strict=True))
        return node

    def _operator(self, node: Node) -> Node:
        builder = self._builder
        operands = node["children"]
        match node["type"], operands:
            case "COMPARE_IN" | "COMPARE_NOT_IN", _:
                return node | {"children": with_typed_literals(with_comparable_json(operands, builder), builder)}
            case "GROUPING_FUNCTION", _:
                return builder.parser.expression("CAST($bits AS INTEGER)", bits=node)
            case "OPERATOR_COALESCE" | "ARRAY_CONSTRUCTOR", _:
                return node | {"children": with_typed_literals(self._branches(operands), builder)}
            case "ARRAY_EXTRACT", [_, index] if not _is_plain_subscript(index):
                return builder.call("_subscript", *operands, in_place_from=1 if builder.is_foldable(index) else None)
            case "ARRAY_SLICE", [array, *bounds] if len(bounds) == 2 and not all(map(_is_plain_subscript, bounds)):
                # An empty list stands for a missing bound.
                defaults = [builder.parser.expression(text) for text in ("1", "2147483647")]
                pairs = zip(bounds, defaults, strict=True)
                return builder.call(
                    "_slice", array, *(default if _is_missing(bound) else bound for bound, default in pairs)
                )
        return node

    def _case(self, node: Node) -> Node:
        checks = node["case_checks"]
        branches = self._branches([*(check["then_expr"] for check in checks), node["else_expr"]])
        *results, otherwise = with_typed_literals(branches, self._builder)
        checks = [check | {"then_expr": result} for check, result in zip(checks, results, strict=True)]
        return node | {"case_checks": checks, "else_expr": otherwise}

    def _branches(self, branches: list[Node]) -> list[Node]:
        """Narrow the decimals that get a common type. For more than 38 digits, DuckDB would round the fractions."""
        literals = [branch.get("literal", {}).get("kind", "NUMERIC") for branch in branches]
        if not self._has_wide_decimals or literals.count("NUMERIC") < 2:
            return branches
        return [self._narrowed(branch) for branch in branches]

    def _with_branch_columns(self, query: Node) -> Node:
        if query["type"] != "SELECT_NODE":
            return query
        columns = []
        for item in query["select_list"]:
            is_plain_star = item["class"] == "STAR" and not item["relation_name"]
            expression = item | {"alias": ""} | ({"columns": True} if is_plain_star else {})
            is_kept = (has_star(item) and not is_plain_star) or item.get("function_name") == "unnest"
            columns.append(item if is_kept else self._narrowed(expression) | {"alias": item_name(item)})
        return query | {"select_list": columns}

    def _narrowed(self, node: Node) -> Node:
        return node if is_constant(node) or is_unpacked(node) else self._builder.call("_narrowed", node)

    def _any(self, node: Node) -> Node:
        """Translate ``x = ANY(array)``, which the parser has turned into ``x = ANY(SELECT unnest(array))``."""
        match node["subquery"]["node"]:
            # A call that the query itself contains has a length.
            case {"select_list": [{"function_name": "unnest"} as call]} if not call.get("query_location_length"):
                [array, *_] = arguments_of(call)
            case _:
                return node
        parser = self._builder.parser
        if (text := string_literal(array)) is not None:
            return self._any_of_literal(node, text)
        if self._builder.value(array) is not None or array["type"] == "ARRAY_CONSTRUCTOR":
            return node
        return parser.expression("CASE WHEN $array IS NOT NULL THEN $comparison END", array=array, comparison=node)

    def _any_of_literal(self, node: Node, text: str) -> Node:
        parser = self._builder.parser
        try:
            elements = arguments_of(self._builder.array(text))
        except ValueError as error:
            raise PostgresError(SqlState.INVALID_TEXT_REPRESENTATION, f"malformed array literal: {error}") from None
        if not elements:
            return parser.expression("false")
        null = parser.expression("NULL")
        literals = [null if string_literal(element) is None else element for element in elements]
        operand, *literals = with_typed_literals([node["child"], *literals], self._builder)
        if node["comparison_type"] == "COMPARE_EQUAL":
            return parser.expression("0 IN (0)") | {"children": [operand, *literals]}
        comparison = parser.expression("0 = 0") | {"type": node["comparison_type"], "left": operand}
        terms = [comparison | {"right": literal} for literal in literals]
        return joined("OR", terms, parser)


def _is_plain_subscript(node: Node) -> bool:
    """Return True for a name or a positive number. DuckDB counts a negative one from the end."""
    literal = node.get("literal", {})
    is_positive = literal.get("kind") == "INTEGER" and literal["text"][0] not in "-0"
    return is_positive or literal.get("kind") == "STRING" or _is_missing(node)


def _is_missing(bound: Node) -> bool:
    return bound.get("function_name") == "list_value"
