"""The check that a statement only reads. It comes on top of DuckDB's sandbox, which allows writes to memory."""

from typing import Final

from msgspec import Struct

from ottla.analytics.postgres.dialect import sets
from ottla.analytics.postgres.errors import PostgresError, SqlState
from ottla.analytics.postgres.statements.tokens import Token, parameter_number, text_of
from ottla.analytics.postgres.statements.trees import Node, Parser, find, paths

# Other table functions read files, run SQL from a string, take pointers or change the database.
_TABLE_FUNCTIONS: Final = (
    "generate_series",
    "json_tree",
    "pg_get_keywords",
    "pg_show_all_settings",
    "pg_timezone_names",
    "range",
    "unnest",
    *sets.TABLE_FUNCTIONS,
)
_READING_NODES: Final = ("SELECT_NODE", "SET_OPERATION_NODE", "RECURSIVE_CTE_NODE", "CTE_NODE")
_PARAMETERS_MAX: Final = 65_535


class Query(Struct, frozen=True, kw_only=True):
    """A statement that only reads."""

    prefix: str
    """EXPLAIN, which is not part of the body and the tree."""
    body: str
    tree: Node
    parameter_count: int


def parse_query(tokens: list[Token], parser: Parser) -> Query:
    """Raises ``PostgresError`` unless the statement is a query, or EXPLAIN of one."""
    match [token.word for token in tokens[:2]]:
        case ["explain", "analyze"]:
            start = 2
        case ["explain", _]:
            start = 1
        case _:
            start = 0
    body = text_of(tokens[start:])
    tree = parser.parse(body)
    if tree is None or any("cte_map" in node and node["type"] not in _READING_NODES for node, *_ in paths(tree)):
        has_pivot = any(token.word == "pivot" for token in tokens)
        hint = "PIVOT creates a type unless its values are listed with IN." if has_pivot else ""
        raise PostgresError(
            SqlState.READ_ONLY_SQL_TRANSACTION, "the gateway is read-only: it runs only queries", hint=hint
        )
    _check_functions(tree)
    return Query(prefix=text_of(tokens[:start]), body=body, tree=tree, parameter_count=_parameter_count(tokens, tree))


def _check_functions(tree: Node) -> None:
    for table in find(tree, "TABLE_FUNCTION"):
        if (name := table["function"]["function_name"].lower()) not in _TABLE_FUNCTIONS:
            hint = f"The table functions are {', '.join(_TABLE_FUNCTIONS)}."
            raise PostgresError(SqlState.INSUFFICIENT_PRIVILEGE, f"permission denied for function {name}", hint=hint)
    for call in find(tree, "FUNCTION"):
        # It binds SQL from a string, with any table function.
        if (name := call["function_name"].lower()) == "json_serialize_plan":
            raise PostgresError(SqlState.INSUFFICIENT_PRIVILEGE, f"permission denied for function {name}")


def _parameter_count(tokens: list[Token], tree: Node) -> int:
    numbers = {number for token in tokens if (number := parameter_number(token)) is not None}
    names = {node["identifier"] for node in find(tree, "VALUE_PARAMETER")}
    if names != set(map(str, numbers)) or not all(1 <= number <= _PARAMETERS_MAX for number in numbers):
        raise PostgresError(SqlState.UNDEFINED_PARAMETER, f"parameters are written $1 to ${_PARAMETERS_MAX}")
    return max(numbers, default=0)
