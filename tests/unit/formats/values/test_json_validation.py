"""Values are validated as the registry reads their JSON Schema, in bounded time. Covers: formats/json_values,
formats/values/json_patterns."""

import json
from collections.abc import Callable
from decimal import Decimal
from typing import Any

import pytest

from ottla.formats.json_values import json_writer
from ottla.formats.values import json_patterns

PAIR = {"type": "array", "items": [{"type": "string"}, {"type": "integer"}]}


def writer(schema: Any, **references: Any) -> Callable[[Any], bytes]:
    return json_writer(json.dumps(schema), {name: json.dumps(other) for name, other in references.items()})


@pytest.mark.parametrize("schema", [PAIR, {"$schema": "https://json-schema.org/draft/2020-12/schema", "$ref": "pair"}])
def test_a_schema_that_names_no_draft_is_draft_7(schema: Any) -> None:
    write = writer(schema, pair=PAIR)
    assert write(["tea", 3]) == b'["tea",3]'
    with pytest.raises(ValueError, match='/1: "x" is not of type "integer"'):
        write(["tea", "x"])


def test_formats_are_asserted_only_if_the_schema_names_draft_7() -> None:
    assert writer({"format": "date"})("soon") == b'"soon"'
    with pytest.raises(ValueError, match='"soon" is not a "date"'):
        writer({"$schema": "http://json-schema.org/draft-07/schema#", "format": "date"})("soon")


def test_bounds_are_compared_with_all_digits() -> None:
    write = json_writer('{"maximum": 99999999999999999.99, "multipleOf": 0.01}', {}, decimals_as_numbers=True)
    assert write(Decimal("99999999999999999.99")) == b"99999999999999999.99"
    with pytest.raises(ValueError, match="greater than the maximum"):
        write(Decimal("100000000000000000.00"))
    with pytest.raises(ValueError, match="not a multiple"):
        write(Decimal("12345678901234567.891"))


@pytest.mark.parametrize(
    ("pattern", "matching", "other"),
    [
        (r"^([a-z]+_?)+$", "a_b", "a" * 5000 + "!"),
        (r"^(?=.*\d)[\w$]+$", "a$1", "a1\n"),
        (r"^(?!x)\d+$", "12", "١٢"),
        (r"^(['*])\p{L}+\1$", "*é*", "*é'"),
        (r"^(?!\s*$).+", "a" * 200_000, "  "),
    ],
    ids=["nested", "lookahead", "ascii", "backreference", "long"],
)
def test_patterns_have_the_meaning_of_ecma_262(pattern: str, matching: str, other: str) -> None:
    write = writer({"properties": {"name": {"pattern": pattern}}})
    assert json.loads(write({"name": matching})) == {"name": matching}
    with pytest.raises(ValueError, match=r"(?s)/name: .* does not match"):
        write({"name": other})


@pytest.mark.parametrize(
    ("schema", "value"),
    [
        ({"pattern": "(?=.*[xy])a"}, "a" * 1_000_000),
        ({"not": {"pattern": r"^(a|aa)+\1$"}}, "a" * 100 + "!"),
        ({"items": {"pattern": "(?=.*[xy])a|$"}}, ["a" * 1000] * 1000),
    ],
    ids=["quadratic", "exponential under not", "many strings"],
)
def test_patterns_have_one_time_budget_for_a_value(monkeypatch: pytest.MonkeyPatch, schema: Any, value: Any) -> None:
    monkeypatch.setattr(json_patterns, "MATCH_SECONDS_MAX", 0.05)
    with pytest.raises(ValueError, match=r"pattern .* did not finish within 0\.05 s"):
        writer(schema)(value)


def test_backtracking_pattern_properties_take_names_of_limited_length() -> None:
    write = writer({"patternProperties": {"^(?!x-)": {"type": "integer"}}})
    assert write({"x-a": "b", "c": 1}) == b'{"x-a":"b","c":1}'
    with pytest.raises(ValueError, match="property name is longer than 256 characters"):
        write({"a" * 257: 1})
