"""Expressions have ksqlDB's types, and compute what Java computes.

Covers: sql/analysis, sql/codegen, sql/functions/operators, sql/functions/conditional, sql/functions/lambdas.
"""

from __future__ import annotations

import re
from decimal import Decimal
from math import inf, nan
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st
from tests.harness.sql_expressions import compiled, nested, typed, value_of

from harness.tables import each_row

INT_MIN, INT_MAX = -(2**31), 2**31 - 1
ARITHMETIC = [
    ("i + 1", "INTEGER", 8),
    ("i + l", "BIGINT", (1 << 40) + 7),
    ("i * d", "DOUBLE", 17.5),
    ("i / 2", "INTEGER", 3),
    ("-i / 2", "INTEGER", -3),
    ("i / j", "INTEGER", -3),
    ("-i % 4", "INTEGER", -3),
    ("i % j", "INTEGER", 1),
    ("+i", "INTEGER", 7),
    ("i / 0", "INTEGER", None),
    ("i + NULL", "INTEGER", None),
    ("2147483647 + 1", "INTEGER", INT_MIN),
    ("2147483648 + 1", "BIGINT", 2147483649),
    ("i * 2147483647 + l", "BIGINT", (1 << 40) + 2147483641),
    ("i * 2147483647 + d", "DOUBLE", 2147483643.5),
    ("i * 2147483647 / 2", "INTEGER", 1073741820),
    ("l * l", "BIGINT", 0),
    ("-2147483648 / (j + 1)", "INTEGER", INT_MIN),
    ("d / 0", "DOUBLE", inf),
    ("d / -0e0", "DOUBLE", -inf),
    ("(d - d) / 0", "DOUBLE", nan),
    ("d % 0", "DOUBLE", nan),
    ("-d % 2", "DOUBLE", -0.5),
    ("d * 1e308", "DOUBLE", inf),
    ("d + 0.1", "DOUBLE", 2.6),
    ("0.1 + 0.2", "DECIMAL(3, 1)", Decimal("0.3")),
    ("0.005", "DECIMAL(4, 3)", Decimal("0.005")),
    ("-0.0", "DECIMAL(2, 1)", Decimal("0.0")),
    ("p + i", "DECIMAL(13, 2)", Decimal("17.50")),
    ("p - l", "DECIMAL(22, 2)", Decimal("-1099511627765.50")),
    ("p * p", "DECIMAL(9, 4)", Decimal("110.2500")),
    ("-p * 0", "DECIMAL(15, 2)", Decimal("0.00")),
    ("p / p", "DECIMAL(11, 7)", Decimal("1.0000000")),
    ("20.0 / 3.0", "DECIMAL(9, 6)", Decimal("6.666667")),
    ("p / 0.0", "DECIMAL(9, 6)", None),
    ("-p % 4.0", "DECIMAL(3, 2)", Decimal("-2.50")),
    (f"1.{'0' * 40}1 * i", "DECIMAL(53, 41)", Decimal(f"7.{'0' * 40}7")),
    ("s + '!'", "STRING", "Tea!"),
    ("s || '!'", "STRING", "Tea!"),
    ("s || NULL", "STRING", "Tea"),
    ("s + NULL", "STRING", "Teanull"),
]
CONDITIONS = {
    True: [
        "NOT (n > 5)",
        "i = 7 OR 1 / 0 = 1",
        "i = 7 OR i / 0 = 1",
        "b OR NULL",
        "NULL OR b",
        "n IS NULL",
        "n + 1 IS NULL",
        "i IS NOT NULL",
        "n IS DISTINCT FROM i",
        "n IS NOT DISTINCT FROM NULL",
        "i IS NOT DISTINCT FROM 7e0",
        "i IN (1, 7)",
        "i IN (1, 7.0)",
        "i IN (1, i)",
        "i IN ('7', 8)",
        "n NOT IN (1)",
        "d IN (2.5, p)",
        "b IN ('yes')",
        "CAST(i AS STRING) IN (7, TRUE)",
        "t IN ('1970-01-01', '2026-01-31')",
        "a IN (ARRAY[1], ARRAY['1', '2', '3'])",
        "r IN (STRUCT(x := s), STRUCT(x := 'in'))",
        "i BETWEEN 7 AND 8",
        "p BETWEEN d AND '10.5'",
        "n NOT BETWEEN 1 AND 2",
        "p = 10.5",
        "d / 25 = 0.1",
        "9007199254740993 + i - 7 = 9007199254740992e0",
        "d / 0 * 0 <> d / 0 * 0",
        "b > FALSE",
        "s < 'tea'",
        "'\U0001f375' < '\uff34'",
        "y BETWEEN CAST('/w==' AS BYTES) AND y",
        "y = CAST('aGk=' AS BYTES)",
        "t < '1970-01-02'",
        "t = '19700101'",
        "t = '1970'",
        "t = '1970-01-01T02+02:00'",
        "t = '1970-01-01T01:00:00.000+0100'",
        "dt = '1970-01-02'",
        "dt = TIMESTAMP '1970-01-02T00:00'",
        "dt > t",
        "t < CAST(dt AS STRING)",
        "CAST(t AS STRING) IN (t)",
        "tm > '01:02:03'",
        "ROWTIME = '1970-01-02'",
        "a = ARRAY[1, 2.0, 3]",
        "m = MAP('k' := CAST(5 AS BIGINT))",
        "r <> STRUCT(x := s)",
        "s LIKE 'T%a'",
        "s LIKE 'T_a'",
        "s LIKE s",
        "'5%' LIKE '_!%' ESCAPE '!'",
        "'!' LIKE '!!' ESCAPE '!'",
    ],
    False: [
        "n > 5",
        "n <> 5",
        "n = n",
        "i = NULL",
        "i = 8 AND i / 0 = 1",
        "NULL AND NOT b",
        "i IN (1, NULL)",
        "n IN (1, NULL, n)",
        "NULLIF(i, 7) IN (1, NULL)",
        "i BETWEEN n AND 8",
        "i IS DISTINCT FROM 7",
        "s LIKE '%e%e%'",
        "s LIKE NULL",
        "s LIKE 'T!_a' ESCAPE '!'",
        "d / 0 * 0 = d / 0 * 0",
    ],
    None: ["b AND NULL", "NOT CAST(NULL AS BOOLEAN)", "n + 1 > 5", "NOT (-n > 5)", "i / 0 = 1 OR b", "i / n = 1 OR b"],
}
CASTS = [
    ("CAST(s AS INT)", "INTEGER", None),
    ("CAST(' 12 ' AS INT)", "INTEGER", 12),
    ("CAST('1_2' AS INT)", "INTEGER", None),
    ("CAST('2147483648' AS INT)", "INTEGER", None),
    ("CAST('1e3' AS DOUBLE)", "DOUBLE", 1000.0),
    ("CAST('NaN' AS DOUBLE)", "DOUBLE", None),
    ("CAST('1.005' AS DECIMAL(3, 2))", "DECIMAL(3, 2)", Decimal("1.01")),
    ("CAST('9.995' AS DECIMAL(3, 2))", "DECIMAL(3, 2)", None),
    ("CAST('1e999999999' AS DECIMAL(3, 2))", "DECIMAL(3, 2)", None),
    ("CAST('Y' AS BOOLEAN)", "BOOLEAN", True),
    ("CAST(s AS BOOLEAN)", "BOOLEAN", False),
    ("CAST(d AS INT)", "INTEGER", 2),
    ("CAST(d * 1e10 AS INT)", "INTEGER", INT_MAX),
    ("CAST(d % 0 AS BIGINT)", "BIGINT", 0),
    ("CAST(l + 3 AS INT)", "INTEGER", 3),
    ("CAST(i * 2147483647 AS BIGINT)", "BIGINT", 2147483641),
    ("CAST(-p AS INT)", "INTEGER", -10),
    ("CAST(d AS DECIMAL(2, 0))", "DECIMAL(2, 0)", Decimal(3)),
    ("CAST(i AS DOUBLE)", "DOUBLE", 7.0),
    ("CAST(NULL AS ARRAY<INT>)", "ARRAY<INTEGER>", None),
    ("CAST(i / n AS STRING)", "STRING", None),
    ("CAST(b AS STRING)", "STRING", "true"),
    ("CAST(d * 4e19 AS STRING)", "STRING", "1.0E20"),
    ("CAST(p * 0.00000001 AS STRING)", "STRING", "0.0000001050"),
    ("CAST(CAST(86400000 AS TIMESTAMP) AS STRING)", "STRING", "1970-01-02T00:00:00.000"),
    ("CAST(CAST(1700000000000000 AS TIMESTAMP) AS STRING)", "STRING", "+55840-11-08T22:13:20.000"),
    ("CAST(dt AS STRING)", "STRING", "1970-01-02"),
    ("CAST(tm AS STRING)", "STRING", "01:02:03"),
    ("CAST(TIME '12:00' AS STRING)", "STRING", "12:00"),
    ("CAST(y AS STRING)", "STRING", "aGk="),
    ("CAST(ARRAY[1, 2, n] AS STRING)", "STRING", "[1, 2, null]"),
    ("CAST(MAP('p' := 2, 'q' := n) AS STRING)", "STRING", "{p=2, q=null}"),
    ("CAST(STRUCT(x := 1, y := n, z := r) AS STRING)", "STRING", "Struct{X=1,Z=Struct{X=in}}"),
    ("CAST('19700102' AS TIMESTAMP)", "TIMESTAMP", 86_400_000),
    ("CAST('1701011212345' AS TIMESTAMP)", "TIMESTAMP", 1701011212345),
    ("CAST('soon' AS TIMESTAMP)", "TIMESTAMP", None),
    ("CAST('1970-02' AS DATE)", "DATE", 31),
    ("CAST(TIMESTAMP '1969-12-31T23:00' AS DATE)", "DATE", -1),
    ("CAST(TIMESTAMP '1969-12-31T23:00' AS TIME)", "TIME", 82_800_000),
    ("CAST(dt AS TIMESTAMP)", "TIMESTAMP", 86_400_000),
    ("CAST(t AS BIGINT)", "BIGINT", 0),
    ("CAST(a AS ARRAY<STRING>)", "ARRAY<STRING>", ["1", "2", "3"]),
    ("CAST(MAP('1' := i) AS MAP<INT, DOUBLE>)", "MAP<INTEGER, DOUBLE>", {1: 7.0}),
    (
        "CAST(STRUCT(u := i, v := s) AS STRUCT<w INT, u STRING>)",
        "STRUCT<`W` INTEGER, `U` STRING>",
        {"W": None, "U": "7"},
    ),
    ("CAST(m AS STRUCT<k BIGINT>)", "STRUCT<`K` BIGINT>", {"K": 5}),
    ("CAST(r AS MAP<STRING, STRING>)", "MAP<STRING, STRING>", {"X": "in"}),
]
CONTAINERS = [
    ("a[1]", "INTEGER", 1),
    ("a[-1]", "INTEGER", 3),
    ("a[j]", "INTEGER", 2),
    ("a[0]", "INTEGER", None),
    ("a[9]", "INTEGER", None),
    ("a[-4]", "INTEGER", None),
    ("a[n]", "INTEGER", None),
    ("m['k']", "INTEGER", 5),
    ("m[s]", "INTEGER", None),
    ("r->x", "STRING", "in"),
    ("CAST(NULL AS STRUCT<x STRUCT<y INT>>)->x->y", "INTEGER", None),
    ("ARRAY[i, l, NULL]", "ARRAY<BIGINT>", [7, 1 << 40, None]),
    ("ARRAY[1, '2.5']", "ARRAY<DECIMAL(11, 1)>", [Decimal("1.0"), Decimal("2.5")]),
    ("ARRAY['a', 1, TRUE]", "ARRAY<STRING>", ["a", "1", "true"]),
    ("ARRAY[ARRAY[i], ARRAY[d]]", "ARRAY<ARRAY<DOUBLE>>", [[7.0], [2.5]]),
    ("ARRAY[i / 0, n + 1, i]", "ARRAY<INTEGER>", [None, None, 7]),
    ("MAP(s := i, 'b' := d)", "MAP<STRING, DOUBLE>", {"Tea": 7.0, "b": 2.5}),
    ("STRUCT(u := i / 0, `v` := a)", "STRUCT<`U` INTEGER, `v` ARRAY<INTEGER>>", {"U": None, "v": [1, 2, 3]}),
]
CHOICES = [
    ("CASE WHEN i > 9 THEN 1 ELSE 2.5 END", "DECIMAL(11, 1)", Decimal("2.5")),
    ("CASE WHEN i < 9 THEN i ELSE d END", "DOUBLE", 7.0),
    ("CASE WHEN i > 9 THEN 1 END", "INTEGER", None),
    ("CASE WHEN i > 9 THEN i / 0 WHEN b THEN 2 WHEN i / 0 = 1 THEN 3 END", "INTEGER", 2),
    ("CASE i WHEN 1 THEN 'one' WHEN 7 THEN 'seven' END", "STRING", "seven"),
    ("COALESCE(NULL, i, l)", "BIGINT", 7),
    ("COALESCE(n, p)", "DECIMAL(12, 2)", Decimal("10.50")),
    ("COALESCE(n + 1, 0)", "INTEGER", 0),
    ("COALESCE(n) + 1", "INTEGER", None),
    ("IFNULL(n, d)", "DOUBLE", 2.5),
    ("IFNULL(NULL, a)", "ARRAY<INTEGER>", [1, 2, 3]),
    ("NULLIF(i, 7)", "INTEGER", None),
    ("NULLIF(i, l)", "INTEGER", 7),
    ("NULLIF(d / 25, 0.1)", "DOUBLE", None),
    ("AS_VALUE(s)", "STRING", "Tea"),
]
CALLS = [
    ("TIMESTAMPADD(HOURS, i, t)", "TIMESTAMP", 25_200_000),
    ("DATEADD(day, 1, '1970-01-02')", "DATE", 2),
    ("t AT TIME ZONE 'Asia/Tokyo'", "TIMESTAMP", 32_400_000),
    ("UCASE(s)", "STRING", "TEA"),
    ("UCASE(NULL)", "STRING", None),
    ("CONCAT(s, NULL, 'x')", "STRING", "Teax"),
    ("SUBSTRING(s, j, 1)", "STRING", "e"),
    ("ROUND(d)", "BIGINT", 3),
    ("ABS(i * 2147483647 * 2)", "INTEGER", 14),
    ("ABS(n + 1) > 0", "BOOLEAN", None),
    ("ABS(n) > 0", "BOOLEAN", False),
]
LAMBDAS = [
    ("TRANSFORM(a, x => x * d)", "ARRAY<DOUBLE>", [2.5, 5.0, 7.5]),
    ("TRANSFORM(a, i => i + 1)", "ARRAY<INTEGER>", [2, 3, 4]),
    ("TRANSFORM(ARRAY[1, n], x => x + 1)", "ARRAY<INTEGER>", None),
    ("TRANSFORM(ARRAY[1, n], x => x)", "ARRAY<INTEGER>", [1, None]),
    ("TRANSFORM(CAST(NULL AS ARRAY<INT>), x => x)", "ARRAY<INTEGER>", None),
    ("TRANSFORM(a, x => REDUCE(a, i, (s, y) => s + x * y))", "ARRAY<INTEGER>", [13, 19, 25]),
    ("TRANSFORM(a, x => TRANSFORM(ARRAY[x * d], x => -x)[1])", "ARRAY<DOUBLE>", [-2.5, -5.0, -7.5]),
    ("TRANSFORM(m, (k, v) => k + s, (k, v) => v > 1)", "MAP<STRING, BOOLEAN>", {"kTea": True}),
    ("TRANSFORM(MAP('a' := i, 'b' := i), (k, v) => v, (k, v) => k)", "MAP<INTEGER, STRING>", None),
    ("FILTER(ARRAY[1, n, 3], x => x > 1)", "ARRAY<INTEGER>", [3]),
    ("FILTER(MAP('a' := 1, 'b' := i), (k, v) => v > 1)", "MAP<STRING, INTEGER>", {"b": 7}),
    ("REDUCE(a, 0.0, (s, x) => s + x)", "DECIMAL(2, 1)", Decimal("6.0")),
    ("REDUCE(a, d, (s, x) => x)", "DOUBLE", 3.0),
    ("REDUCE(m, '', (s, k, v) => s + k + CAST(v AS STRING))", "STRING", "k5"),
    ("REDUCE(CAST(NULL AS ARRAY<INT>), 4, (s, x) => s + x)", "INTEGER", 4),
    ("REDUCE(a, n, (s, x) => x)", "INTEGER", None),
]


@each_row(
    ("text", "data_type", "value"),
    ARITHMETIC
    + [(text, "BOOLEAN", value) for value, texts in CONDITIONS.items() for text in texts]
    + CASTS
    + CONTAINERS
    + CHOICES
    + CALLS
    + LAMBDAS,
)
def test_an_expression_has_a_type_and_a_value(text: str, data_type: str, value: Any) -> None:
    # The representations tell 1 from 1.0 and from True, and show the scale.
    assert (str(typed(text).type), repr(value_of(text))) == (data_type, repr(value))


def test_arithmetic_and_its_text_are_those_of_java() -> None:
    lines = (Path(__file__).parents[3] / "data/golden/sql_arithmetic.tsv").read_text().splitlines()
    answers = dict(line.split("\t") for line in lines)
    assert {text: value_of(f"CAST({text} AS STRING)") for text in answers} == answers


def test_a_random_number_is_not_folded() -> None:
    compute = compiled("RANDOM() + 1")
    assert compute() != compute()


def test_a_failure_is_reported_for_each_row_and_leaves_the_other_columns() -> None:
    errors: list[str] = []
    compute = compiled("CAST(s AS INT)", "n + 1 > 0", "i", "p / 0", "CAST('x' AS DATE)", errors=errors)
    assert not errors
    assert compute() == compute() == [None, None, 7, None, None]
    assert errors == 2 * [
        "'Tea' is not a valid 32-bit integer; expected a value such as 42",
        "division by zero",
        "'x' is not a valid date; expected a value such as 2026-01-31",
    ]


@pytest.mark.parametrize("operand", ["i", "i + 0"])
def test_a_case_compares_its_operand_as_the_equals_sign_does(operand: str) -> None:
    case = f"CASE {operand} WHEN NULL THEN 'null' WHEN 1.0 THEN 'one' WHEN i THEN 'itself' ELSE 'else' END"
    for_null = "else" if operand == "i" else None
    assert [value_of(case, I=value) for value in (1, 2, None)] == ["one", "itself", for_null]
    time = f"CASE CAST({operand} AS TIMESTAMP) WHEN '1970-01-01T00:00:01' THEN 1 WHEN NULL THEN 2 END"
    assert [value_of(time, I=value) for value in (1000, 1)] == [1, None]


def test_conditions_share_an_operand_only_if_it_is_the_same() -> None:
    assert value_of("CASE WHEN i / 2 = 0 THEN 'int' WHEN i / 2.0 = 1.5 THEN 'decimal' END", I=3) == "decimal"


@given(st.text("ab%_", max_size=12), st.text("ab", max_size=12))
def test_like_matches_as_a_regular_expression_does(pattern: str, text: str) -> None:
    regex = pattern.replace("%", ".*").replace("_", ".")
    # A long pattern is searched in another way.
    found = compiled(f"s LIKE '{pattern}'", f"s LIKE '{pattern.replace('%', '%' * 65)}'")(S=text)
    assert found == [re.fullmatch(regex, text) is not None] * 2


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("COALESCE(PARSE_DATE(s, 'yyyy'), PARSE_DATE('1971', 'yyyy'))", 365),
        ("COALESCE(PARSE_DATE('1971', 'yyyy'), PARSE_DATE(s, 'yyyy'))", 365),
        ("IFNULL(PARSE_DATE(s, 'yyyy'), t)", 0),
        ("COALESCE(ABS(i / 0), l)", 1 << 40),
        ("CONCAT(s, FORMAT_DATE(dt, 'b'), '!')", "Tea!"),
        ("UNIX_DATE(PARSE_DATE(s, 'yyyy')) IS NULL", True),
        ("TRANSFORM(ARRAY[s], x => COALESCE(PARSE_DATE(x, 'yyyy'), dt))", [1]),
        ("COALESCE(i / 0, 1)", None),
        ("COALESCE(CAST(s AS INT), 1)", None),
    ],
)
def test_a_call_that_fails_is_a_null_argument_but_an_operator_fails_the_function(text: str, expected: Any) -> None:
    errors: list[str] = []
    assert compiled(text, errors=errors)() == [expected]
    assert len(errors) == 1


@pytest.mark.parametrize("depth", [9, 10, 11, 12, 45])
def test_a_call_that_fails_is_a_null_argument_at_any_depth(depth: int) -> None:
    assert value_of(nested("CONCAT({}, '.')", "FORMAT_DATE(dt, 'b')", depth)) == "." * depth


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("a IN (ARRAY[7, 8], ARRAY['1', '2', '3'], ARRAY['9', NULL])", True),
        ("ARRAY[9, NULL] IN (ARRAY[7, 8], ARRAY['9', NULL])", True),
        ("a IN (ARRAY['9.5', NULL])", False),
        ("m IN (MAP('k' := '5'), MAP('k' := '6', 'l' := NULL))", True),
        ("STRUCT(W := i) IN (STRUCT(`w` := i))", False),
        ("STRUCT(W := i) = STRUCT(`w` := i)", False),
        ("STRUCT(w := i) IN (STRUCT(`W` := i))", True),
        ("ROWTIME = '1970-01-01T24'", True),
        ("ROWTIME = '1970-01-01T24:00:00.000'", True),
        ("ROWTIME - 3600000 = UNIX_TIMESTAMP('1970-01-01T24:00+01:00')", True),
        ("CAST('1970-01-01T24:01' AS TIMESTAMP)", None),
    ],
)
def test_literals_are_converted_for_a_comparison(text: str, expected: Any) -> None:
    assert value_of(text) is expected
