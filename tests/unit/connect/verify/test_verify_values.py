"""When a value in a copy equals that in the source, and when a key's events explain a difference."""

from datetime import datetime, timedelta, timezone
from decimal import Decimal
from typing import Any

import pytest

from ottla.connect.connectors.databases.model import Column, Family
from ottla.connect.verify.copy.differences import Mismatch, Values
from ottla.connect.verify.copy.values import canonical_of

EAST = timezone(timedelta(hours=2))
CASES: list[tuple[str, Family, list[list[Any]]]] = [
    ("text", "text", [["01234"], ["1234", 1234, b"1234"], ["1234 "]]),
    ("bpchar", "text", [["a", "a  "], ["A"]]),
    ("bigint", "integer", [[2**63, Decimal(2**63), str(2**63)], [-(2**63)], ["100", Decimal("1E+2")], [1]]),
    ("numeric", "decimal", [["1.50", Decimal("1.5"), 1.5], ["15"], ["150"], ["0.00", 0], ["NaN"]]),
    ("bool", "boolean", [["true", 1, True], ["false", 0, False]]),
    ("float4", "float", [["0.1", 0.10000000149011612], ["0.1000001"]]),
    ("float8", "float", [["0.1", 0.1], [0.10000000149011612]]),
    ("interval", "interval", [["1 mon", "P0Y1M0DT0H0M0S"], ["30 days"], ["730:30:00", 2_629_800_000_000]]),
    ("interval", "interval", [["-1 days +02:00:00", "P-1DT2H"], ["-00:00:00.5", "PT-0.5S"], ["00:00:00.5"]]),
    ("timetz", "other", [["10:00:00+02", "10:00:00+02:00"], ["08:00:00+00", "08:00:00Z"], ["10:00:00-02"]]),
    ("timestamptz", "instant", [["2024-01-01 22:00:00+00", datetime(2024, 1, 2, tzinfo=EAST)], ["2024-01-02"]]),
    ("timestamp", "timestamp", [["2024-01-02 00:00:10.5", "2024-01-02T00:00:10.500000"], ["2024-01-02 00:00:10"]]),
    ("date", "date", [["0044-03-15 BC", "-0043-03-15"], ["0044-03-15", "0044-03-15 00:00:00.000"]]),
    ("json", "json", [['{"b":1.0,"a":[]}', '{"a": [], "b": 1}'], ['{"a": [], "b": "1"}'], ["no JSON"]]),
    ("bit", "bit", [["b10", 2, b"\x02"], ["10"]]),
]
"""Each type with groups of equal values."""


@pytest.mark.parametrize(("type_name", "family", "groups"), CASES)
def test_only_equal_values_have_the_same_text(type_name: str, family: Family, groups: list[list[Any]]) -> None:
    canonical = canonical_of(Column(name="v", type=type_name, family=family))
    texts = [set(map(canonical, group)) for group in groups]
    assert all(len(group) == 1 for group in texts), texts
    assert len(set.union(*texts)) == len(groups), texts


def test_an_array_is_the_same_in_json_and_as_a_literal() -> None:
    canonical = canonical_of(Column(name="v", type="text", family="text", is_array=True))
    assert canonical(r'[0:1][1:2]={{a,"b,\"}"},{NULL,"NULL"}}') == canonical(r'[["a", "b,\"}"], [null, "NULL"]]')
    assert canonical("{{a},{b}}") != canonical("{a,b}")


@pytest.mark.parametrize(
    ("copy", "versions", "is_explained"),
    [
        ([["1", "b", "x"]], [], False),
        ([["1", "b", "x"]], [["1", "b", "placeholder"]], True),
        ([["1", "b", "damaged"]], [["1", "b", "x"]], False),
        ([], [["1", "b", "x"]], False),
        ([], [None], True),
        ([["1", "b", "x"]], [None], False),
    ],
)
def test_the_copy_may_have_what_a_recent_event_had(
    copy: list[Values], versions: list[Values | None], *, is_explained: bool
) -> None:
    mismatch = Mismatch(key=["1"], source=[["1", "a", "x"]], copy=copy, surplus=0, versions=versions, was_suspect=True)
    assert mismatch.is_explained() == is_explained
