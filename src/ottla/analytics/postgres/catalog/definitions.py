"""The objects of the catalog, and which queries are for the catalog."""

import re
from functools import cache
from importlib.resources import files
from typing import Final

from ottla.analytics.postgres.catalog.generated import RELATION_OIDS, generated_statements
from ottla.analytics.postgres.dialect.functions import with_macro_names
from ottla.analytics.postgres.errors import PostgresError, SqlState
from ottla.analytics.postgres.statements.tokens import split_statements, text_of
from ottla.analytics.postgres.statements.trees import Node, find, paths

_DEFINITIONS: Final = split_statements(files(__package__).joinpath("schema.sql").read_text(encoding="utf-8"))
_WRITTEN: Final = {tokens[2].value: with_macro_names(text_of(tokens)) for tokens in _DEFINITIONS}
STATEMENTS: Final = _WRITTEN | generated_statements(_WRITTEN)
"""The CREATE statement of each object."""
OID_TYPES: Final = ("regclass", "regtype", "regnamespace")
_SESSION_NAMES: Final = frozenset({*STATEMENTS, *OID_TYPES, "current_setting", "set_config"})


def needed_by(text: str) -> list[str]:
    """Return the objects that an SQL text may use, each after those that it uses itself."""
    return list(dict.fromkeys(needed for name in _mentioned(text) for needed in _with_dependencies(name)))


def catalog_name(table: Node) -> str | None:
    """Return the name that a table has in ``STATEMENTS``, or None if it is not one of the catalog."""
    schema = table["schema_name"].lower()
    name: str = table["table_name"].lower()
    if schema == "information_schema":
        return f"information_schema_{name}"
    if schema == "pg_catalog" or (not schema and name.startswith("pg_") and name in RELATION_OIDS):
        return name
    return None


def is_catalog_query(tree: Node) -> bool:
    """Return True if a query reads the catalog's tables, or reads no table and uses its functions."""
    nodes = [path[0] for path in paths(tree)]
    ctes = {cte["key"].lower() for node in nodes if "cte_map" in node for cte in node["cte_map"]["map"]}
    tables = [
        table for table in find(tree, "BASE_TABLE") if table["schema_name"] or table["table_name"].lower() not in ctes
    ]
    if not tables:
        return any(_name(node).lower() in _SESSION_NAMES for node in nodes)
    topics = [table["table_name"] for table in tables if catalog_name(table) is None]
    if topics and len(topics) < len(tables):
        message = f'"{topics[0]}" is not a table of the catalog, and a query cannot read both the catalog and topics'
        raise PostgresError(SqlState.FEATURE_NOT_SUPPORTED, message)
    return not topics


def _name(node: Node) -> str:
    match node:
        case {"function_name": str(name)} | {"type_name": str(name)}:
            return name
        case {"column_names": [str(name)]} if name.lower().startswith(("current_", "session_")):
            return name
    return ""


def _mentioned(text: str) -> list[str]:
    return [word for word in re.findall(r"\w+", text.lower()) if word in STATEMENTS]


@cache
def _with_dependencies(name: str) -> list[str]:
    # A name behind ``system.main.`` is DuckDB's own.
    text = re.sub(r"system\.main\.\w+", "", STATEMENTS[name])
    others = [other for other in _mentioned(text) if other != name]
    return [*needed_by(" ".join(others)), name]
