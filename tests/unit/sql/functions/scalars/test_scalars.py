"""The scalar functions. Each text file here has a family's cases: ``expression | type | result``.

The result is the ``repr`` of the value, or ``error:`` and a part of the message that comes with a NULL.
"""

import json
from pathlib import Path
from typing import Any, NoReturn

import pytest
from msgspec.structs import astuple

from harness.tables import each_row
from ottla.sql.analysis.expressions import analyze
from ottla.sql.codegen.expressions import row_function
from ottla.sql.functions.scalars import regular_expressions
from ottla.sql.functions.scalars.java_uri import parse_uri
from ottla.sql.parser.ast import ColumnRef
from ottla.sql.parser.expressions import parse_expression
from ottla.sql.types import Dialect

HERE = Path(__file__).parent
CASES = [
    (f"{path.name}:{number}", *line.split(" | "))
    for path in sorted(HERE.glob("*.txt"))
    for number, line in enumerate(path.read_text(encoding="utf-8").splitlines(), 1)
]
GOLDEN = HERE.parents[3] / "data" / "golden" / "scalar_functions.jsonl"
JAVA = [json.loads(line) for line in GOLDEN.read_text(encoding="utf-8").splitlines()]


def no_column(column: ColumnRef) -> NoReturn:
    raise AssertionError(column)


def evaluate(text: str, dialect: Dialect = Dialect.KSQL) -> tuple[str, Any, list[str]]:
    """Return the type, the value and the errors of an expression."""
    errors: list[str] = []
    expression = analyze(parse_expression(text, dialect=dialect), no_column, dialect)
    (value,) = row_function([expression], errors.append)(())
    return str(expression.type), value, errors


def literal(text: str) -> str:
    return "'" + text.replace("'", "''") + "'"


@each_row(("line", "expression", "expected_type", "expected"), CASES)
def test_function(line: str, expression: str, expected_type: str, expected: str) -> None:
    data_type, value, errors = evaluate(expression)
    assert data_type == expected_type
    if expected.startswith("error: "):
        assert value is None
        assert expected.removeprefix("error: ") in errors[0]
    else:
        assert (repr(value), errors) == (expected.replace(r"\ufffd", "\ufffd"), [])


@each_row("case", [case[1:] for case in JAVA if case[0] == "replace"])
def test_patterns_and_replacements_mean_what_they_mean_in_java(case: list[Any]) -> None:
    *arguments, expected = case
    _, value, _ = evaluate(f"REGEXP_REPLACE({', '.join(map(literal, arguments))})")
    assert value == expected


@each_row(("text", "expected"), [case[1:] for case in JAVA if case[0] == "uri"])
def test_uris_have_the_components_that_they_have_in_java(text: str, expected: list[Any] | None) -> None:
    if expected is None:
        with pytest.raises(ValueError, match="is not a valid URI"):
            parse_uri(text)
    else:
        assert list(astuple(parse_uri(text))) == expected


def test_catastrophic_backtracking_ends_at_the_time_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(regular_expressions, "MATCH_SECONDS_MAX", 0.05)
    _, value, errors = evaluate("REGEXP_EXTRACT('(a|aa)+$', LPAD('!', 100, 'a'))")
    assert value is None
    assert "did not finish within 0.05 s" in errors[0]


def test_slow_matches_use_up_the_budget_of_their_row(monkeypatch: pytest.MonkeyPatch) -> None:
    clock = iter(range(1_000_000))
    monkeypatch.setattr(regular_expressions, "thread_time", lambda: next(clock) / 4)
    calls = ", ".join(f"REGEXP_EXTRACT('a', 'a{number}')" for number in range(20))
    _, value, errors = evaluate(f"CONCAT({calls})")
    assert value is None
    assert "the limit for one row" in errors[0]


@pytest.mark.parametrize(
    ("expression", "expected"),
    [("ROUND(7)", ("INTEGER", 7)), ("ROUND(2.5)", ("BIGINT", 3)), ("ROUND(1.25, 1)", ("DOUBLE", 1.3))],
)
def test_round_keeps_its_type_in_commands_without_a_stored_plan(expression: str, expected: tuple[str, float]) -> None:
    assert evaluate(expression, Dialect.V1)[:2] == expected
