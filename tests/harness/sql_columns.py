"""SQL columns from their declarations, and a row with an extreme value of every type."""

from decimal import Decimal
from typing import Any

from ottla.sql.parser.statement_ast import CreateSource
from ottla.sql.parser.statements import parse
from ottla.sql.plan.relation import Column

SCALARS = (
    "i INT, l BIGINT, d DOUBLE, b BOOLEAN, s STRING, y BYTES, n DECIMAL(38, 10), day DATE, clock TIME, t TIMESTAMP"
)
SCALAR_ROW: list[Any] = [
    *(-(2**31), 2**63 - 1, float("-inf"), True, ' ä,"\n', b"\0\xff"),
    *(Decimal("-9999999999999999999999999999.0000000010"), -719_162, 86_399_999, -1),
]
EVERY_TYPE = f"{SCALARS}, a ARRAY<STRING>, m MAP<STRING, STRUCT<moment TIMESTAMP>>, r STRUCT<n DECIMAL(2, 1)>"
ROW: list[Any] = [*SCALAR_ROW, ["ä", ""], {"k": {"MOMENT": 253402300799999}, "none": None}, {"N": Decimal("1.0")}]


def create_source(text: str) -> CreateSource:
    (parsed,) = parse(f"{text};")
    assert isinstance(parsed.statement, CreateSource)
    return parsed.statement


def columns_of(declarations: str) -> tuple[Column, ...]:
    return create_source(f"CREATE STREAM s ({declarations}) WITH (FORMAT='JSON')").columns
