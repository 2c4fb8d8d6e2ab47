"""What differs between ``jsonb`` and ``json``. DuckDB has one type for both, so the syntax has to tell.

In a query that has ``jsonb`` anywhere, a column of the type JSON could be either.
"""

import json
import re
from decimal import Decimal
from typing import Final

from ottla.analytics.postgres.dialect.builder import Builder, is_constant, string_literal
from ottla.analytics.postgres.dialect.names import has_star, item_name
from ottla.analytics.postgres.dialect.rows import joined
from ottla.analytics.postgres.dialect.spelling import SPELLINGS
from ottla.analytics.postgres.statements.trees import Node, arguments_of, renamed, with_arguments

_EXTRACTIONS: Final = (SPELLINGS["->"], SPELLINGS["#>"], "indexed_document", "document_of_either_type")
_READER: Final = re.compile(r"jsonb_(each|array_elements|extract_path|object_keys)")
_FUNCTIONS: Final = (
    *("to_jsonb", "jsonb_agg", "jsonb_array_elements", "jsonb_build_array", "jsonb_build_object", "jsonb_each"),
    *("jsonb_extract_path", "jsonb_object_agg", "jsonb_strip_nulls"),
)


def is_jsonb(node: Node) -> bool:
    return _source(node) in ("jsonb", *_FUNCTIONS)


def with_jsonb_argument(node: Node, builder: Builder) -> Node:
    """Read a constant as ``jsonb`` if it is the document of a function such as ``jsonb_each``, or stands beside one."""
    if node.get("type") == "OPERATOR_COALESCE" and any(map(is_jsonb, node["children"])):
        return node | {"children": [_as_jsonb(operand, builder) for operand in node["children"]]}
    if node.get("function_name") == "||" and any(map(is_jsonb, operands := arguments_of(node))):
        return with_arguments(node, [x if string_literal(x) is None else _as_jsonb(x, builder) for x in operands])
    if not _READER.match(node.get("function_name", "")) or not arguments_of(node):
        return node
    document, *others = arguments_of(node)
    return with_arguments(node, [_as_jsonb(document, builder), *others])


def may_group_by_jsonb(node: Node) -> bool:
    """Return True for a SELECT with ``jsonb`` as a key, or as a column that a key could name."""
    keys = node.get("group_expressions")
    return bool(keys and any(map(is_jsonb, [*keys, *node["select_list"]])))


def with_jsonb_operands(node: Node, builder: Builder, *, keeps_casts: bool) -> Node:
    """Return a node of a query that has ``jsonb``, before its expressions are translated.

    A cast that is a key of GROUP BY must stay the same wherever it occurs.
    """
    if not keeps_casts and (cheaper := _without_normalizing(node, builder)):
        return cheaper | {"alias": node["alias"]}
    match node:
        case {"function_name": name, "arguments": [_, _]} if name in (SPELLINGS["->"], "->>"):
            return _with_index(node, builder)
        case {"function_name": "greatest" | "least"}:
            return with_arguments(node, [_sortable(argument, builder) for argument in arguments_of(node)])
        case {"class": "COMPARISON", "right": number} | {"class": "BETWEEN", "lower": number} if _is_numeral(number):
            return node
        case {"type": "COMPARE_IN" | "COMPARE_NOT_IN", "children": operands} if is_jsonb(operands[0]):
            return node | {"children": [_as_jsonb(operand, builder) for operand in operands]}
        case {"class": "BETWEEN"}:
            return node | {"input": _sortable(node["input"], builder)}
        case {"class": "COMPARISON", "type": str(kind)} if "THAN" in kind:
            return node | {side: _sortable(node[side], builder) for side in ("left", "right")}
        case {"class": "COMPARISON", "left": left, "right": right} if is_jsonb(left) or is_jsonb(right):
            return node | {"left": _as_jsonb(left, builder), "right": _as_jsonb(right, builder)}
        case {"class": "WINDOW", "orders": orders}:
            return node | {"orders": [_sortable_key(order, builder) for order in orders]}
        case {"order_bys": {"orders": [_, *_]}}:
            return _with_sortable_aggregate(node, builder)
        case {"type": "SELECT_NODE" | "SET_OPERATION_NODE"}:
            return _with_sortable_keys(node, builder)
    return node


def _without_normalizing(call: Node, builder: Builder) -> Node | None:
    """Return ``x::jsonb -> 'a'`` as ``(x::json -> 'a')::jsonb``, and so on. A whole document takes far longer."""
    match arguments_of(call):
        case [{"class": "CAST", "child": child, "try_cast": False} as cast, operand] if _is_jsonb_cast(cast):
            parser = builder.parser
            document = parser.expression("$text::json", text=child)
        case _:
            return None
    name = call["function_name"]
    if name == SPELLINGS["?"]:
        return with_arguments(call, [document, operand])
    if name == "@>":
        return _containment(document, builder.value(operand), builder)
    takes_path = name in (SPELLINGS["#>"], SPELLINGS["#>>"])
    if not takes_path and (name not in (SPELLINGS["->"], "->>") or string_literal(operand) is None):
        return None
    if takes_path or str(string_literal(operand)).startswith("$"):
        member = with_arguments(renamed(call, SPELLINGS["#>" if takes_path else "->"]), [document, operand])
    else:
        member = parser.expression("json_field_value($document, $key)", document=document, key=operand)
    template = "json_normalized_text($member)" if name in ("->>", SPELLINGS["#>>"]) else "$member::jsonb"
    return parser.expression(template, member=member | {"alias": ""})


def _containment(document: Node, wanted: object, builder: Builder) -> Node | None:
    """Return ``@>`` as comparisons of fields, if it looks for a constant object of scalars."""
    try:
        fields = json.loads(str(wanted), parse_float=Decimal)
    except ValueError, RecursionError:
        return None
    if not isinstance(fields, dict) or not fields or any(isinstance(value, dict | list) for value in fields.values()):
        return None
    parser = builder.parser
    terms = []
    for key, value in fields.items():
        text = builder.string(str(value) if isinstance(value, Decimal) else json.dumps(value))
        template = "json_field_value($document, $key)::jsonb IS NOT DISTINCT FROM $text::jsonb"
        terms.append(parser.expression(template, document=document, key=builder.string(key), text=text))
    template = "CASE WHEN $document IS NOT NULL THEN $has_all END"
    return parser.expression(template, document=document, has_all=joined("AND", terms, parser))


def _is_jsonb_cast(cast: Node) -> bool:
    return str(cast["type_expr"]["type_name"]).lower() == "jsonb"


def _source(node: Node) -> str:
    """Return the name of the type or the function that a value is extracted from."""
    while node.get("function_name") in _EXTRACTIONS:
        node = arguments_of(node)[0]
    if node.get("type") == "OPERATOR_COALESCE" and all(map(is_jsonb, node["children"])):
        return "jsonb"
    return str(node.get("type_expr", {}).get("type_name") or node.get("function_name", "")).lower()


def _with_index(call: Node, builder: Builder) -> Node:
    document, key = arguments_of(call)
    if string_literal(key) is not None or (
        _source(document).startswith(("json", "to_json")) and not is_jsonb(document)
    ):
        return call
    function = "indexed_document" if is_jsonb(document) else "document_of_either_type"
    indexed = builder.parser.expression(f"{function}($document, $key)", document=document, key=key)
    return with_arguments(call, [indexed, key])


def _is_numeral(node: Node) -> bool:
    return node.get("literal", {}).get("kind") in ("INTEGER", "NUMERIC")


def _as_jsonb(node: Node, builder: Builder) -> Node:
    return builder.parser.expression("$value::jsonb", value=node) if is_constant(node) and not is_jsonb(node) else node


def _sortable(node: Node, builder: Builder) -> Node:
    if (is_constant(node) and not is_jsonb(node)) or (has_star(node) and not node.get("columns")):
        return node
    return builder.convert("_sortable", node | {"alias": ""}) | {"alias": node["alias"]}


def _sortable_key(order: Node, builder: Builder) -> Node:
    return order | {"expression": _sortable(order["expression"], builder)}


def _with_sortable_aggregate(call: Node, builder: Builder) -> Node:
    if call["distinct"] and (arguments := arguments_of(call)):  # The key must equal an argument.
        call = with_arguments(call, [_sortable(arguments[0], builder), *arguments[1:]])
    orders = [_sortable_key(order, builder) for order in call["order_bys"]["orders"]]
    return call | {"order_bys": call["order_bys"] | {"orders": orders}}


def _with_sortable_keys(query: Node, builder: Builder) -> Node:
    """Check each key of ORDER BY: in the select list if it names a column of the result, and otherwise in its place."""
    modifiers = []
    for modifier in query["modifiers"]:
        orders = []
        for order in modifier.get("orders", ()):
            checked = _with_sortable_column(query, order["expression"], builder)
            is_expression = checked is None and query["type"] == "SELECT_NODE"
            orders.append(_sortable_key(order, builder) if is_expression else order)
            query = checked or query
        modifiers.append(modifier | {"orders": orders} if orders else modifier)
    return query | {"modifiers": modifiers}


def _with_sortable_column(query: Node, key: Node, builder: Builder) -> Node | None:
    """Return None unless the key is the name or the position of a column of the result."""
    if query["type"] == "SET_OPERATION_NODE":
        first = _with_sortable_column(query["children"][0], key, builder)
        return first and query | {"children": [first, *query["children"][1:]]}
    items = list(query.get("select_list", ()))
    names = [item_name(item).lower() for item in items]
    match key:
        case {"class": "STAR", "columns": True, "expr": None}:  # ORDER BY ALL
            return query | {"select_list": [_sortable_item(item, builder) for item in items]}
        case {"column_names": [name]} if name.lower() in names:
            index = names.index(name.lower())
        case {"literal": {"kind": "INTEGER", "text": position}} if items and items[0]["class"] == "STAR":
            check = _sortable(builder.parser.expression(f"#{position}"), builder)
            condition = query["where_clause"] or builder.parser.expression("true")
            checked = builder.parser.expression("($check IS NULL OR true) AND $rest", check=check, rest=condition)
            return query | {"where_clause": checked} if len(items) == 1 else None
        case {"literal": {"kind": "INTEGER", "text": position}} if 0 < int(position) <= len(items):
            index = int(position) - 1
        case _:
            return None
    items[index] = _sortable_item(items[index], builder)
    return query | {"select_list": items}


def _sortable_item(item: Node, builder: Builder) -> Node:
    return _sortable(item | {"alias": item_name(item)}, builder)
