"""The types of parameters that the client has left open.

asyncpg encodes each argument in the type that the server names, and DuckDB does not report these types. So a parameter
gets the type of its cast or of the other operand, or else the first of a few types with which the query binds.
"""

from collections.abc import Callable, Sequence
from functools import cache
from typing import Final

import duckdb

from ottla.analytics.postgres.errors import PostgresError, SqlState
from ottla.analytics.postgres.statements.queries import Query
from ottla.analytics.postgres.statements.trees import Node, Parser, arguments_of, is_parameter, paths, transform
from ottla.analytics.postgres.values.types import TYPES, TYPES_BY_OID, Field, PgType

_UNSPECIFIED: Final = (0, 705)
_CANDIDATES: Final = ("text", "numeric", "int8", "int4", "interval", "timestamptz", "_text")
_UNIFORM_FUNCTIONS: Final = ("+", "-", "*", "/", "//", "%", "greatest", "least", "nullif")
_SECOND_OPERANDS: Final = {
    ("date", "+"): "int4",
    ("interval", "*"): "float8",
    ("interval", "/"): "float8",
    **{(name, sign): "interval" for name in ("time", "timestamp", "timestamptz") for sign in "+-"},
}


def parameter_types(
    query: Query, oids: Sequence[int], parser: Parser, describe: Callable[[str], list[Field]]
) -> list[PgType]:
    """Return the type of each parameter. ``oids`` are those of the Parse message."""
    inference = _Inference(parser, describe)
    types = inference.types
    for number, oid in enumerate(oids, 1):
        if oid in TYPES_BY_OID:
            types[number] = TYPES_BY_OID[oid]
        elif oid not in _UNSPECIFIED:
            raise PostgresError(SqlState.FEATURE_NOT_SUPPORTED, f"the type of ${number} (OID {oid}) is not supported")
    uses = [path for path in paths(query.tree) if is_parameter(path[0])]
    for rule in (inference.from_context, inference.by_trial):
        for path in uses:
            number = int(path[0]["identifier"])
            if number not in types and (found := rule(path)):
                types[number] = found
    return [types.get(number, TYPES["text"]) for number in range(1, max(query.parameter_count, len(oids)) + 1)]


class _Inference:
    """The rules take the path from one use of a parameter to the root of the query."""

    def __init__(self, parser: Parser, describe: Callable[[str], list[Field]]) -> None:
        self._parser = parser
        self._describe = cache(describe)
        self.types: dict[int, PgType] = {}

    def from_context(self, path: Sequence[Node]) -> PgType | None:
        match path[1:]:
            case [{"class": "CAST"} as cast, *_]:
                return self._first_column(self._parser.query("SELECT $cast", cast=cast), self.types)
            case [{"type": "LIMIT_MODIFIER"}, *_]:
                return TYPES["int8"]
            case [{"class": "COMPARISON", "left": left, "right": right}, *_]:
                return self._operand_type([left, right], path)
            case [{"class": "BETWEEN", "input": value, "lower": lower, "upper": upper}, *_]:
                return self._operand_type([value, lower, upper], path)
            case [{"type": "COMPARE_IN" | "COMPARE_NOT_IN" | "OPERATOR_COALESCE", "children": operands}, *_]:
                return self._operand_type(operands, path)
            case [{"class": "CONJUNCTION"} | {"type": "OPERATOR_NOT"}, *_]:
                return TYPES["bool"]
            # x = ANY($1) is parsed as x = ANY(SELECT unnest($1)).
            case [_, {"function_name": "unnest"}, _, _, {"subquery_type": "ANY", "child": operand}, *outer]:
                element = self._operand_type([operand], outer)
                return element.array() if element and not element.element else None
            case [_, {"function_name": name} as function, *_] if name in _UNIFORM_FUNCTIONS:
                other = self._operand_type(arguments_of(function), path)
                return other and TYPES[_SECOND_OPERANDS.get((other.name, name), other.name)]
        return None

    def by_trial(self, path: Sequence[Node]) -> PgType | None:
        number = int(path[0]["identifier"])
        candidates = (TYPES[name] for name in _CANDIDATES)
        return next((found for found in candidates if self._first_column(path[-1], self.types | {number: found})), None)

    def _operand_type(self, operands: Sequence[Node], path: Sequence[Node]) -> PgType | None:
        """Select the first operand that is not a parameter from the tables of each enclosing query, until it binds."""
        operand = next((operand for operand in operands if not is_parameter(operand)), None)
        if operand is None:
            return None
        ctes = {cte["key"]: cte for node in reversed(path) if "cte_map" in node for cte in node["cte_map"]["map"]}
        probe = self._parser.query("SELECT $operand GROUP BY ALL", operand=operand)
        for select in path:
            if select.get("type") == "SELECT_NODE":
                scope = {"from_table": select["from_table"], "cte_map": {"map": list(ctes.values())}}
                if found := self._first_column(probe | scope, self.types):
                    return found
        return None

    def _first_column(self, query: Node, types: dict[int, PgType]) -> PgType | None:
        """Return the type of a query's first column, or None if it does not bind with these types of parameters."""

        def typed_null(node: Node) -> Node:
            if not is_parameter(node):
                return node
            known = types.get(int(node["identifier"]))
            return self._parser.expression(f"NULL::{known.duckdb_name}" if known else "NULL") | {"alias": node["alias"]}

        try:
            return self._describe(self._parser.text(transform(query, typed_null)))[0].type
        except duckdb.ProgrammingError, duckdb.DataError, PostgresError:
            return None
