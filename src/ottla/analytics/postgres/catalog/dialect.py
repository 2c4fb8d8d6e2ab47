"""Translates what only a query of the catalog has: its relations and OID types. ``dialect/`` does the rest."""

from typing import Final

from ottla.analytics.postgres.catalog.definitions import OID_TYPES, catalog_name
from ottla.analytics.postgres.catalog.generated import REGPROC_COLUMNS, RELATION_OIDS
from ottla.analytics.postgres.dialect.translation import translate
from ottla.analytics.postgres.errors import PostgresError, SqlState
from ottla.analytics.postgres.statements.trees import Node, Parser, constant_text, find, transform

_TYPES: Final = {"oid": "UINTEGER", "name": "VARCHAR"}


class Dialect:
    """The rules of the translation. Each takes a node whose children are translated."""

    def __init__(self, parser: Parser) -> None:
        self._parser = parser

    def translate(self, tree: Node) -> Node:
        # Whether a regclass is a name or a number depends on its parent, so that is decided first.
        return translate(transform(transform(tree, self._with_oids_shown), self._translated), self._parser)

    def _with_oids_shown(self, node: Node) -> Node:
        match node:
            case {"type": "SELECT_NODE", "select_list": items}:
                return node | {"select_list": [self._shown(item) for item in items]}
            case {"class": "CAST", "child": child} if _cast_type(node) in ("text", "varchar", "name"):
                return node | {"child": self._shown(child)}
        return node

    def _shown(self, node: Node) -> Node:
        kind = _cast_type(node) or node.get("function_name", "").removeprefix("to_")
        if kind not in OID_TYPES:
            return node
        template = f"coalesce(_{kind}_name($oid), if($oid = 0, '-', $oid::TEXT))"
        return self._parser.expression(template, oid=node | {"alias": ""}) | {"alias": node["alias"]}

    def _translated(self, node: Node) -> Node:
        match node:
            case {"type": "BASE_TABLE"}:
                return _table(node)
            case {"class": "TYPE", "type_name": str(name)}:
                return _renamed(node, "type_name", _TYPES.get(name.lower(), name))
            case {"class": _, "alias": alias}:
                return self._expression(node) | {"alias": alias}
        return node

    def _expression(self, node: Node) -> Node:
        match node:
            case {"class": "COMPARISON", "left": {"column_names": [*_, name]}, "right": right} if (
                name in REGPROC_COLUMNS and constant_text(right) == "0"
            ):
                return node | {"right": self._parser.string("-")}
            case {"class": "COLUMN_REF", "column_names": ["pg_catalog" | "information_schema", *names]} if names:
                return node | {"column_names": names}
            case {"class": "COLLATE", "child": dict(child), "collation": "pg_catalog.default" | "default"}:
                return child
            case {"class": "CAST"}:
                return self._cast(node)
            case {"function_name": name, "schema": schema} if schema.lower() in ("pg_catalog", "information_schema"):
                return _renamed(node, "function_name", name)
        return node

    def _cast(self, cast: Node) -> Node:
        kind = _cast_type(cast)
        child = cast["child"]
        if kind == "list" and any(name["type_name"].lower() in OID_TYPES for name in find(cast["type_expr"], "TYPE")):
            # Only columns of empty relations are such lists, so there are no names to look up.
            return self._parser.expression("$oids::UINTEGER[]", oids=child)
        if kind == "regproc":
            return self._parser.expression("replace($name::TEXT, 'pg_catalog.', '')", name=child)
        if kind in OID_TYPES:
            unknown = f"error('{kind} \"' || $name::TEXT || '\" does not exist')"
            template = f"coalesce(TRY_CAST($name AS UINTEGER), to_{kind}($name::TEXT), {unknown})"
            return self._parser.expression(template, name=child)
        return cast


def _table(table: Node) -> Node:
    name = catalog_name(table)
    if name is None:
        return table
    if name not in RELATION_OIDS:
        message = f'relation "{table["schema_name"]}.{table["table_name"]}" does not exist'
        raise PostgresError(SqlState.UNDEFINED_TABLE, message)
    unqualified = {"schema_name": "", "catalog_name": "", "table_name": name, "qualified_name": {"path": [name]}}
    return table | unqualified | {"alias": table["alias"] or table["table_name"]}


def _renamed(node: Node, key: str, name: str) -> Node:
    return node | {key: name, "schema": "", "qualified_name": {"path": [name]}}


def _cast_type(node: Node) -> str:
    match node:
        case {"class": "CAST", "type_expr": {"type_name": str(name)}}:
            return name.lower()
    return ""
