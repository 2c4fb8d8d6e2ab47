"""The choice among overloads. Covers: sql/functions/resolution."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import pytest
from tests.harness.sql_expressions import typed

from ottla.sql.errors import SqlError
from ottla.sql.functions.definitions import (
    ANY_DECIMAL,
    Accumulator,
    AggregateFunction,
    ArrayOf,
    Pattern,
    ScalarFunction,
    T,
)
from ottla.sql.functions.resolution import call_of, resolve
from ottla.sql.plan import ir
from ottla.sql.types import BIGINT, DOUBLE, INTEGER, STRING, TIMESTAMP


def overload(*patterns: Pattern, variadic: int | None = None) -> ScalarFunction:
    parameters = tuple(zip("abc", patterns, strict=False))
    return ScalarFunction(
        name="F", description="", category="", parameters=parameters, variadic=variadic, returns=STRING, compute=str
    )


OVERLOADS = [
    overload(BIGINT),
    overload(DOUBLE),
    overload(ANY_DECIMAL),
    overload(TIMESTAMP),
    overload(ArrayOf(T), T),
    overload(DOUBLE, DOUBLE),
    overload(INTEGER, ANY_DECIMAL),
    overload(STRING, INTEGER, STRING, variadic=1),
]


@pytest.mark.parametrize(
    ("arguments", "index", "types"),
    [
        (["i"], 0, "BIGINT"),
        (["NULL"], 0, "BIGINT"),
        (["d"], 1, "DOUBLE"),
        (["p"], 2, "DECIMAL(4, 2)"),
        (["'2026-01'"], 3, "TIMESTAMP"),
        (["dt"], 3, "TIMESTAMP"),
        (["a", "d"], 4, "ARRAY<DOUBLE>, DOUBLE"),
        (["NULL", "s"], 4, "ARRAY<STRING>, STRING"),
        (["l", "i"], 5, "DOUBLE, DOUBLE"),
        (["i", "i"], 6, "INTEGER, DECIMAL(10, 0)"),
        (["s", "s"], 7, "STRING, STRING"),
        (["s", "i", "NULL", "s"], 7, "STRING, INTEGER, INTEGER, STRING"),
    ],
)
def test_the_first_overload_with_the_fewest_casts_wins(arguments: list[str], index: int, types: str) -> None:
    resolved = resolve(OVERLOADS, list(map(typed, arguments)))
    assert resolved.function is OVERLOADS[index]
    assert ", ".join(str(argument.type) for argument in resolved.arguments) == types
    assert resolve(OVERLOADS, resolved.arguments).function is resolved.function


@pytest.mark.parametrize("arguments", [[], ["s"], ["a", "s"], ["s", "l", "s"]])
def test_a_call_that_fits_no_overload_lists_them(arguments: list[str]) -> None:
    with pytest.raises(
        SqlError, match=r"F does not accept .*F\(a BIGINT\), .*F\(a STRING, b INTEGER\.\.\., c STRING\)"
    ):
        resolve(OVERLOADS, list(map(typed, arguments)))


def test_a_literal_that_is_not_a_timestamp_can_still_be_a_string() -> None:
    timestamp, string = overload(TIMESTAMP), overload(STRING)
    assert resolve([timestamp, string], [typed("'soon'")]).function is string
    with pytest.raises(SqlError, match="'soon' is not a valid timestamp"):
        resolve([timestamp], [typed("'soon'")])


def test_the_constants_of_an_aggregate_are_checked() -> None:
    def accumulator(_types: object, values: Sequence[Any]) -> Accumulator:
        if values[0] < 1:
            raise SqlError("k must be positive")
        return Accumulator(initial=list, add=max, merge=max)

    top = AggregateFunction(
        name="TOP",
        description="",
        category="",
        parameters=(("value", T), ("k", INTEGER)),
        returns=T,
        constants=1,
        accumulator=accumulator,
    )
    assert call_of([top], [typed("s"), typed("2")]) == ir.AggregateCall(
        STRING, "TOP", (typed("s"),), (ir.constant(INTEGER, 2),)
    )
    with pytest.raises(SqlError, match="k must be a literal"):
        call_of([top], [typed("s"), typed("i")])
    with pytest.raises(SqlError, match="k must be positive"):
        call_of([top], [typed("s"), typed("0")])
