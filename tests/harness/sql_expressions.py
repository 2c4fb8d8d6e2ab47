"""Evaluates SQL expressions for a row that has a column of each type."""

from __future__ import annotations

from collections.abc import Callable
from decimal import Decimal
from typing import Any

import msgspec

from ottla.formats.types.model import DataType
from ottla.sql import types
from ottla.sql.analysis.expressions import analyze
from ottla.sql.codegen.expressions import row_function
from ottla.sql.errors import SqlError
from ottla.sql.parser import ast
from ottla.sql.parser.expressions import parse_expression
from ottla.sql.plan import ir
from ottla.sql.types import Dialect

COLUMNS: dict[str, tuple[DataType, Any]] = {
    "I": (types.INTEGER, 7),
    "J": (types.INTEGER, -2),
    "N": (types.INTEGER, None),
    "L": (types.BIGINT, 1 << 40),
    "D": (types.DOUBLE, 2.5),
    "P": (types.decimal_type(4, 2), Decimal("10.50")),
    "S": (types.STRING, "Tea"),
    "B": (types.BOOLEAN, True),
    "Y": (types.BYTES, b"hi"),
    "T": (types.TIMESTAMP, 0),
    "DT": (types.DATE, 1),
    "TM": (types.TIME, 3_723_004),
    "A": (types.array_type(types.INTEGER), [1, 2, 3]),
    "M": (types.map_type(types.STRING, types.INTEGER), {"k": 5}),
    "R": (types.struct_type([("X", types.STRING)]), {"X": "in"}),
    "ROWTIME": (types.BIGINT, 86_400_000),
}


def typed(text: str, dialect: Dialect = Dialect.KSQL) -> ir.Expression:
    return analyze(parse_expression(text, dialect), _column, dialect)


def compiled(*texts: str, errors: list[str] | None = None, dialect: Dialect = Dialect.KSQL) -> Callable[..., list[Any]]:
    """Return a function that takes the columns that differ from ``COLUMNS``. The expressions are stored first."""
    stored = msgspec.json.encode([typed(text, dialect) for text in texts])
    compute = row_function(
        msgspec.json.decode(stored, type=list[ir.Expression]), ([] if errors is None else errors).append
    )
    return lambda **values: list(compute([values.get(name, value) for name, (_, value) in COLUMNS.items()]))


def value_of(text: str, **values: Any) -> Any:
    return compiled(text)(**values)[0]


def nested(template: str, innermost: str, depth: int) -> str:
    for _ in range(depth):
        innermost = template.format(innermost)
    return innermost


def _column(reference: ast.ColumnRef) -> ir.Expression:
    if reference.name not in COLUMNS:
        raise SqlError(f"unknown column {reference.name!r}")
    return ir.Column(COLUMNS[reference.name][0], list(COLUMNS).index(reference.name))
