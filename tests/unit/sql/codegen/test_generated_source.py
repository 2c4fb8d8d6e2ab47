"""What the generated code contains, and that it compiles at the limits of statements.

Covers: sql/codegen/source, sql/codegen/expressions, sql/functions/budget. Without the budget some tests do not end.
"""

from __future__ import annotations

import re
from typing import Any

import pytest
from tests.harness.sql_expressions import COLUMNS, compiled, nested, typed, value_of

from ottla.sql.codegen.expressions import constants, emit, row_function
from ottla.sql.codegen.source import FunctionSource
from ottla.sql.errors import SqlError
from ottla.sql.plan import ir
from ottla.sql.types import INTEGER

MEGABYTE = "a" * 1_000_000


def source_of(*texts: str) -> str:
    source = FunctionSource(print)
    emit(source, list(map(typed, texts)), [name.lower() for name in COLUMNS])
    return source.text()


@pytest.mark.parametrize("text", ["'''); marker() #", '"""\nmarker()', "{marker}\\", "marker\0\u2028%s", "_v0 marker"])
def test_literals_and_names_stay_out_of_the_source(text: str) -> None:
    string, name = "'" + text.replace("'", "''") + "'", f"`{text}`"
    expressions = {
        f"s || {string}": f"Tea{text}",
        f"STRUCT({name} := s)": {text: "Tea"},
        f"STRUCT({name} := s)->{name}": "Tea",
        f"MAP({string} := i)[{string}]": 7,
        f"s IN ({string}, s) AND s NOT LIKE {string} AND s <> {string}": True,
        f"TRANSFORM(ARRAY[s], {name} => {string} + {name})": [f"{text}Tea"],
        f"CAST(r AS STRUCT<{name} INT>)": {text: None},
    }
    assert "marker" not in source_of(*expressions)
    assert compiled(*expressions)() == list(expressions.values())


def test_a_simple_clause_has_no_call_try_block_or_budget() -> None:
    condition = re.sub(r"_\w+", "_", source_of("i > 7 * 7 AND s LIKE '%a%'"))
    assert condition.splitlines()[1:] == [" _ = ((i is not None and i > _) and (s is not None and _ in s))"]
    (arithmetic,) = source_of("s", "i * j + i - 1").splitlines()[1:]
    assert (arithmetic.count("i is None"), arithmetic.count("-2147483648")) == (1, 1)


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ("i" + " + i" * 149, 1050),
        ("i" + " / j * j" * 74, 6),
        ("p" + " - i" * 148 + " < 0", True),
        ("s" + " || s" * 149, "Tea" * 150),
        (nested("i + ({})", "i", 48), 343),
        (nested("NOT ({})", "b", 48), True),
        (nested("i / j = 0 OR i / j < 0 AND ({})", "b", 48), True),
        (nested("CASE WHEN i / j = 0 THEN 0 WHEN b THEN {} END", "i", 48), 7),
        (nested("CASE WHEN i / j = 0 OR b AND {} THEN b END", "b", 48), True),
        (nested("ARRAY[{} / j * j][1]", "i", 36), 6),
        (nested("STRUCT(f := {})", "i / j", 48) + "->f" * 48, -3),
        (nested("REDUCE(ARRAY[1], i, (s, x) => x + {})", "s", 48), 55),
        (" OR ".join(f"i = {number}" for number in range(1006, 6, -1)), True),
        (" AND ".join(f"i / j < {number}" for number in range(1000)), True),
        ("CASE" + "".join(f" WHEN i > {number} THEN {number}" for number in range(3000, 0, -1)) + " END", 6),
        (f"i IN ({', '.join(map(str, range(9900)))})", True),
        (f"i IN ({'j, ' * 9000}i)", True),
        (f"COALESCE({'n, ' * 999}i)", 7),
        (f"ARRAY[{'s, ' * 9000}s][-1]", "Tea"),
    ],
    ids=lambda value: str(value)[:30],
)
def test_an_expression_at_the_limits_compiles(text: str, value: Any) -> None:
    assert value_of(text) == value


def test_a_row_may_have_20000_columns() -> None:
    negated = [ir.Call(INTEGER, "NEGATE", (ir.Column(INTEGER, index),)) for index in range(0, 20_000, 10)]
    columns = [ir.Column(INTEGER, index) for index in range(18_000)]
    assert row_function([*columns, *negated], print)(range(20_000)) == (*range(18_000), *range(0, -20_000, -10))


def test_the_operand_of_a_nested_case_is_computed_once() -> None:
    swapped = compiled(nested("CASE {} WHEN 1 THEN 2 WHEN 2e0 THEN 1 END", "i", 45))
    assert [swapped(I=value) for value in (1, 2, 3, None)] == [[2], [1], [None], [None]]


def test_a_long_or_chain_is_told_its_limit() -> None:
    with pytest.raises(SqlError, match="OR combines at most 1000 conditions, not 1001: use IN"):
        typed(" OR ".join(["i = 1"] * 1001))


def test_like_with_many_wildcards_on_long_text() -> None:
    matches, text = compiled(f"s LIKE '%{'a_' * 1000}b%'"), "a" * 500_000
    assert [matches(S=value) for value in (text, f"{text}ba", f"{text[:1999]}b")] == [[False], [True], [False]]


@pytest.mark.parametrize(
    "text",
    [
        nested("REPLACE({}, 'a', s)", "s", 20),
        "REPLACE(s, '', s)",
        f"CONCAT({', '.join(['s'] * 1000)})",
        "s LIKE '%' || REPLACE(SUBSTRING(s, 1, 250000), 'a', 'a_') || 'b%'",
        f"COALESCE({', '.join(['UCASE(s)'] * 1000)})",
        " || ".join(["s"] * 140),
        " + ".join(["s"] * 140),
        f"ARRAY[{'s, ' * 99}s]",
        f"COALESCE({', '.join(['CAST(a AS ARRAY<BIGINT>)'] * 1000)})",
        "REDUCE(a, s, (text, x) => text + text)",
        "TRANSFORM(a, x => s)",
        "TRANSFORM(a, x => TRANSFORM(a, y => FILTER(a, z => x = y)))",
    ],
    ids=lambda text: text[:30],
)
def test_an_expression_that_is_too_much_work_is_null_for_that_row_only(text: str) -> None:
    errors: list[str] = []
    compute = compiled(text, "i", errors=errors)
    assert compute(S=MEGABYTE, A=[1] * 10_000) == [None, 7]
    assert compute(S="a", A=[1])[0] is not None
    assert errors == ["more than 50000000 characters of text processing are needed, the limit for one row"]


def test_constants_that_are_too_much_work_are_rejected() -> None:
    with pytest.raises(SqlError, match="more than 50000000 characters of text processing"):
        constants([typed(nested("REPLACE({}, 'a', '" + "a" * 100 + "')", "'a'", 10))])


def test_the_columns_of_a_row_share_its_budget() -> None:
    assert compiled(*["s"] * 1000)(S=MEGABYTE) == [MEGABYTE] * 51 + [None] * 949
