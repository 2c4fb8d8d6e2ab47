"""Mistakes in types are reported before there is a row. Covers: sql/analysis."""

from __future__ import annotations

import re
from decimal import Decimal
from typing import Any

import pytest
from tests.harness.sql_expressions import compiled, typed

from harness.tables import each_row
from ottla.sql.analysis.expressions import coerce
from ottla.sql.codegen.expressions import constants
from ottla.sql.errors import SqlError
from ottla.sql.types import Dialect


@each_row(
    ("text", "message"),
    [
        ("1 +\n  x", "line 2:3: unknown column 'X'"),
        ("b AND i = 'x'", "line 1:9: INTEGER and STRING are incompatible types: use CAST; 'x' is not a valid number"),
        ("s + 1", "STRING and INTEGER are incompatible types: use CAST"),
        ("s = 1", "STRING and INTEGER are incompatible types"),
        ("i = s", "INTEGER and STRING are incompatible types"),
        ("b = 'maybe'", "'maybe' is not a valid BOOLEAN"),
        ("tm < dt", "TIME and DATE are incompatible types"),
        ("a = m", "ARRAY<INTEGER> and MAP<STRING, INTEGER> are incompatible types"),
        ("i IN (1, TRUE)", "INTEGER and BOOLEAN are incompatible types"),
        ("NULL <> NULL", "use IS NULL"),
        ("s * 2", "* takes a number, not STRING"),
        ("-s", "- takes a number, not STRING"),
        ("i AND b", "AND takes a boolean, not INTEGER"),
        ("i LIKE s", "LIKE takes text, not INTEGER"),
        ("s LIKE s ESCAPE '!!'", "ESCAPE takes one character"),
        ("i[1]", "[...] takes an element of an ARRAY or a MAP, not of INTEGER"),
        ("a['1']", "the index of an ARRAY takes an integer, not STRING"),
        ("m[1]", "STRING and INTEGER are incompatible types"),
        ("r->y", "has no field 'Y'; available: X"),
        ("i->y", "-> takes a field of a STRUCT, not of INTEGER"),
        ("m < m", "values of type MAP<STRING, INTEGER> cannot be ordered"),
        ("t > 'soon'", "'soon' is not a valid timestamp; expected a value such as"),
        ("CASE WHEN i THEN 1 END", "WHEN needs a condition, not INTEGER"),
        ("CASE WHEN b THEN 1 ELSE '2' END", "INTEGER and STRING are incompatible types"),
        ("CASE i WHEN 1 THEN 1 WHEN 'x' THEN 2 END", "INTEGER and STRING are incompatible types"),
        ("CAST(s AS ARRAY<INT>)", "CAST from STRING to ARRAY<INTEGER> is not supported"),
        ("CAST(a AS ARRAY<BOOLEAN>)", "CAST from INTEGER to BOOLEAN is not supported"),
        ("ARRAY[]", "an ARRAY needs an element with a type"),
        ("MAP('a' := NULL)", "a MAP needs a value with a type"),
        ("MAP(a := 1)", "the keys of a MAP cannot be of type ARRAY<INTEGER>"),
        ("ARRAY[i, s]", "INTEGER and STRING are incompatible types"),
        ("STRUCT(x := 1, x := 2)", "duplicate field name 'X'"),
        ("STRUCT(x := NULL)", "field 'X' needs a type"),
        ("CAST(p AS DECIMAL(996, 0)) * p", "the result needs a DECIMAL of 1001 digits"),
        ("UCASE(i)", "UCASE does not accept (INTEGER); it accepts UCASE("),
        ("UCASE()", "UCASE does not accept ()"),
        ("COALESE(i)", "line 1:1: unknown function 'COALESE'; did you mean COALESCE?"),
        ("IFNULL(i, s)", "IFNULL does not accept (INTEGER, STRING); it accepts IFNULL(value T, alternative T)"),
        ("FILTER(a, x => x)", "the lambda returns INTEGER, not BOOLEAN"),
        ("FILTER(a, (k, v) => b)", "FILTER does not accept (ARRAY<INTEGER>, a lambda with 2 parameters)"),
        ("TRANSFORM(a, x => x || s)", "line 1:21: || takes text, not INTEGER"),
        ("TRANSFORM(a, x => NULL)", "the result of the lambda needs a type"),
        ("REDUCE(a, 0, (x, x) => x)", "duplicate lambda parameter 'X'"),
        ("REDUCE(a, 0, (s, x) => s + l)", "the lambda returns BIGINT, not INTEGER"),
        ("TIMESTAMPADD(WEEKS, 1, t)", "line 1:14: expected an interval unit: MILLISECONDS, SECONDS"),
        ("TRANSFORM(a, x => SUM(x))", "SUM cannot be used in a lambda"),
        ("t AT TIME ZONE 'Mars/Olympus'", "Mars/Olympus"),
        ("s AT TIME ZONE 'UTC'", "AT TIME ZONE takes a TIMESTAMP, not STRING"),
    ],
)
def test_a_mistake_is_reported_at_once(text: str, message: str) -> None:
    with pytest.raises(SqlError, match=re.escape(message)):
        typed(text)


def test_the_two_spellings_of_a_case_are_the_same_expression() -> None:
    simple = typed("CASE i % 2 WHEN 0 THEN 'a' WHEN 1e0 THEN 'b' END")
    assert simple == typed("CASE WHEN i % 2 = 0 THEN 'a' WHEN i % 2 = 1e0 THEN 'b' ELSE NULL END")
    assert simple != typed("CASE WHEN i % 2 = 0 THEN 'a' WHEN j % 2 = 1e0 THEN 'b' END")


@pytest.mark.parametrize("text", ["CAST(s AS ARRAY<INT>)", "CAST(b AS INT)", "m[a]", "a['x']"])
def test_a_stored_expression_that_never_had_a_value_is_still_accepted(text: str) -> None:
    assert compiled(text, dialect=Dialect.V1)() == [None]


def inserted(text: str, data_type: str) -> Any:
    return constants([coerce(typed(text), typed(f"CAST(NULL AS {data_type})").type)])[0]


@pytest.mark.parametrize(
    ("text", "data_type", "value"),
    [
        ("1", "DOUBLE", 1.0),
        ("1.5", "DOUBLE", 1.5),
        ("1.5", "DECIMAL(4, 2)", Decimal("1.50")),
        ("1 + 1", "DECIMAL(2, 1)", Decimal("2.0")),
        ("CAST(3 AS BIGINT)", "INT", 3),
        ("NULL", "ARRAY<INT>", None),
        ("5", "TIMESTAMP", 5),
        ("'1970-01-02'", "TIMESTAMP", 86_400_000),
        ("'aGk='", "BYTES", b"hi"),
        ("ARRAY[1, NULL]", "ARRAY<BIGINT>", [1, None]),
        ("MAP('k' := 1)", "MAP<STRING, DOUBLE>", {"k": 1.0}),
        ("STRUCT(`x` := 'a')", "STRUCT<x STRING, y TIMESTAMP>", {"X": "a", "Y": None}),
    ],
)
def test_a_value_is_coerced_to_its_column(text: str, data_type: str, value: Any) -> None:
    assert repr(inserted(text, data_type)) == repr(value)


@pytest.mark.parametrize(
    ("text", "data_type", "message"),
    [
        ("2147483648", "INT", "INTEGER cannot hold 2147483648"),
        ("2147483648 + 1", "INT", "INTEGER cannot hold 2147483649"),
        ("1.5", "INT", "expected INTEGER, not DECIMAL"),
        ("1.55", "DECIMAL(2, 1)", "cannot hold 1.55"),
        ("10", "DECIMAL(2, 1)", "out of range"),
        ("'1'", "INT", "expected INTEGER, not STRING"),
        ("1", "STRING", "expected STRING, not INTEGER"),
        ("1", "ARRAY<INT>", "expected ARRAY<INTEGER>"),
        ("ARRAY['x']", "ARRAY<INT>", "expected ARRAY<INTEGER>"),
        ("STRUCT(z := 'a')", "STRUCT<x STRING>", "expected STRUCT"),
        ("STRUCT(x := 2147483648)", "STRUCT<x INT>", "cannot hold"),
        ("'soon'", "DATE", "not a valid date"),
        ("1 / 0", "INT", "by zero"),
    ],
)
def test_a_value_that_its_column_cannot_hold_is_rejected(text: str, data_type: str, message: str) -> None:
    with pytest.raises(SqlError, match=message):
        inserted(text, data_type)
