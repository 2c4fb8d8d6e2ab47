"""Aggregate and table functions: their results, and the laws of their accumulators."""

import math
from collections.abc import Sequence
from decimal import Decimal
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from harness.tables import each_row
from ottla.formats.types.model import DataType
from ottla.sql.analysis.expressions import analyze
from ottla.sql.codegen.expressions import row_function
from ottla.sql.errors import SqlError
from ottla.sql.formats.internal import INTERNAL
from ottla.sql.functions.aggregates.count_distinct import EXACT_MAX
from ottla.sql.functions.catalog import accumulator_of, all_functions, table_function_of
from ottla.sql.functions.definitions import Accumulator, AggregateFunction
from ottla.sql.parser.expressions import parse_expression
from ottla.sql.plan import ir
from ottla.sql.types import BIGINT, BOOLEAN, BYTES, DATE, DOUBLE, INTEGER, STRING, array_type, decimal_type, map_type

NAN, INT_MAX, BIGINT_MAX = math.nan, 2**31 - 1, 2**63 - 1
COLUMNS: dict[str, tuple[DataType, st.SearchStrategy[Any]]] = {
    "I": (INTEGER, st.integers(-2, 2) | st.integers(-INT_MAX - 1, INT_MAX)),
    "L": (BIGINT, st.integers(-BIGINT_MAX - 1, BIGINT_MAX)),
    "D": (DOUBLE, st.integers(-40, 40).map(lambda quarters: quarters / 4)),
    "E": (DOUBLE, st.sampled_from([0.0, -0.0, 1.5, NAN, math.inf, -math.inf])),
    "N": (decimal_type(4, 2), st.decimals("-99.99", "99.99", places=2)),
    "S": (STRING, st.text("ab\uffff😀", max_size=2)),
    "B": (BYTES, st.binary(max_size=1)),
    "F": (BOOLEAN, st.booleans()),
    "T": (DATE, st.integers(-2, 2)),
    "A": (array_type(INTEGER), st.lists(st.none() | st.integers(0, 2), max_size=2)),
    "M": (map_type(STRING, INTEGER), st.dictionaries(st.sampled_from("ab"), st.integers(0, 1))),
}
Row = dict[str, Any]


def analyzed(text: str) -> ir.Expression:
    return analyze(
        parse_expression(text), lambda column: ir.Column(COLUMNS[column.name][0], list(COLUMNS).index(column.name))
    )


class Aggregation:
    """A call of an aggregate function, over rows of ``COLUMNS``."""

    def __init__(self, text: str) -> None:
        call = analyzed(text)
        assert isinstance(call, ir.AggregateCall)
        self.call = call
        self.errors: list[str] = []
        self.accumulator: Accumulator = accumulator_of(call, self.errors.append)
        self._arguments = row_function(call.arguments, pytest.fail)

    def arguments(self, row: Row) -> Sequence[Any]:
        return self._arguments([row.get(name) for name in COLUMNS])

    def state(self, rows: Sequence[Row], *, stored: bool = False) -> Any:
        state = self.accumulator.initial()
        for row in rows:
            state = self.accumulator.add(round_trip(state) if stored else state, *self.arguments(row))
        return round_trip(state) if stored else state

    def result(self, state: Any) -> Any:
        return self.accumulator.result(state) if self.accumulator.result else state


def round_trip(state: Any) -> Any:
    return INTERNAL.deserialize(INTERNAL.serialize(state))


def rows_of(values: Sequence[Any]) -> list[Row]:
    """Return rows with each value in all columns. A tuple is the values of D and I."""
    return [
        dict(zip("DI", value, strict=True)) if isinstance(value, tuple) else dict.fromkeys(COLUMNS, value)
        for value in values
    ]


RESULTS: list[tuple[str, list[Any], str, Any]] = [
    ("COUNT(*)", [1, None], "BIGINT", 2),
    ("COUNT(i)", [1, None, 0], "BIGINT", 2),
    ("SUM(i)", [None], "INTEGER", 0),
    ("SUM(i)", [INT_MAX, None, 1], "INTEGER", -INT_MAX - 1),
    ("SUM(l)", [-BIGINT_MAX, -2], "BIGINT", BIGINT_MAX),
    ("SUM(d)", [None], "DOUBLE", 0.0),
    ("SUM(d)", [0.1, 0.2], "DOUBLE", 0.30000000000000004),
    ("SUM(n)", [None], "DECIMAL(4, 2)", Decimal("0.00")),
    ("SUM(n)", [Decimal("0.10"), Decimal("0.20")], "DECIMAL(4, 2)", Decimal("0.30")),
    ("SUM(n)", [Decimal("99.99"), Decimal("0.01")], "DECIMAL(4, 2)", None),
    ("SUM(n)", [Decimal("99.99"), Decimal("0.01"), Decimal("-1.00")], "DECIMAL(4, 2)", Decimal("99.00")),
    ("SUM(CAST(s AS DECIMAL(40, 1)))", ["1" * 39, "0.1"], "DECIMAL(40, 1)", Decimal("1" * 39 + ".1")),
    ("SUM_LIST(a)", [[1, None, 2], None, [], [4]], "INTEGER", 7),
    ("AVG(i)", [None], "DOUBLE", 0.0),
    ("AVG(i)", [1, None, 2], "DOUBLE", 1.5),
    ("AVG(i)", [INT_MAX, INT_MAX], "DOUBLE", float(INT_MAX)),
    ("AVG(l)", [17 * 10**17] * 11, "DOUBLE", float(11 * 17 * 10**17 - 2**64) / 11),
    ("AVG(n)", [Decimal("0.50"), Decimal("1.00")], "DOUBLE", 0.75),
    ("MIN(i)", [None], "INTEGER", None),
    ("MIN(i)", [None, 2, 0, None, 1], "INTEGER", 0),
    ("MAX(t)", [-2, None, -1], "DATE", -1),
    ("MAX(f)", [False, True, False], "BOOLEAN", True),
    ("MAX(d)", [1.0, NAN, math.inf], "DOUBLE", NAN),
    ("MIN(d)", [NAN, 0.0, -0.0, 1.0], "DOUBLE", -0.0),
    ("MAX(s)", ["😀", "\uffff"], "STRING", "\uffff"),
    ("MIN(b)", [b"\x01", b"\xff"], "BYTES", b"\xff"),
    ("TOPK(i, 3)", [1, 5, None, 5, 0, 3], "ARRAY<INTEGER>", [5, 5, 3]),
    ("TOPK(s, 2)", [None], "ARRAY<STRING>", []),
    ("TOPKDISTINCT(i, 3)", [1, 5, None, 5, 0, 3], "ARRAY<INTEGER>", [5, 3, 1]),
    (
        "TOPK(d, i, d > 1, 2)",
        [(1.0, 1), (None, 2), (1.0, 3), (2.0, None)],
        "ARRAY<STRUCT<`sort_col` DOUBLE, `col0` INTEGER, `col1` BOOLEAN>>",
        [{"sort_col": 2.0, "col0": None, "col1": True}, {"sort_col": 1.0, "col0": 1, "col1": False}],
    ),
    ("EARLIEST_BY_OFFSET(i)", [None, 0, 2], "INTEGER", 0),
    ("EARLIEST_BY_OFFSET(i, FALSE)", [None, 1], "INTEGER", None),
    ("EARLIEST_BY_OFFSET(i, 2)", [None, 1, 2, 3], "ARRAY<INTEGER>", [1, 2]),
    ("EARLIEST_BY_OFFSET(i, 2, FALSE)", [None, 1, 2], "ARRAY<INTEGER>", [None, 1]),
    ("LATEST_BY_OFFSET(a, TRUE)", [[1], [], None], "ARRAY<INTEGER>", []),
    ("LATEST_BY_OFFSET(i, FALSE)", [1, None], "INTEGER", None),
    ("LATEST_BY_OFFSET(i, 2)", [1, 2, 3, None], "ARRAY<INTEGER>", [2, 3]),
    ("LATEST_BY_OFFSET(i, 2, FALSE)", [1, 2, None], "ARRAY<INTEGER>", [2, None]),
    ("COLLECT_LIST(i)", [1, None, 1], "ARRAY<INTEGER>", [1, None, 1]),
    ("COLLECT_LIST(i)", [*range(1_001)], "ARRAY<INTEGER>", [*range(1_000)]),
    ("COLLECT_SET(i, 3)", [2, None, 2, None, 1, 0], "ARRAY<INTEGER>", [2, None, 1]),
    ("COLLECT_SET(d)", [NAN, 0.0, NAN, -0.0], "ARRAY<DOUBLE>", [NAN, 0.0, -0.0]),
    ("HISTOGRAM(s)", ["a", None, "b", "a"], "MAP<STRING, BIGINT>", {"a": 2, "b": 1}),
    (
        "HISTOGRAM(s)",
        [*map(str, range(1_001)), "0"],
        "MAP<STRING, BIGINT>",
        dict.fromkeys(map(str, range(1_000)), 1) | {"0": 2},
    ),
    ("ATTR(s)", ["a", "a"], "STRING", "a"),
    ("ATTR(s)", ["a", "b"], "STRING", None),
    ("COUNT_DISTINCT(m)", [{"a": 1, "b": 2}, None, {"b": 2, "a": 1}, {}], "BIGINT", 2),
    ("COUNT_DISTINCT(i)", [*range(EXACT_MAX), 0], "BIGINT", EXACT_MAX),
    ("STDDEV_SAMP(i)", [0, None, 10], "DOUBLE", 50.0),
    ("STDDEV_SAMPLE(l)", [10**12, 10**12 + 3, 10**12 + 6], "DOUBLE", 3.0),
    ("STDDEV_SAMPLE(d)", [7.0], "DOUBLE", 0.0),
    ("CORRELATION(d, i)", [(1.0, 1), (2.0, 3), (None, 9), (9.0, None), (3.0, 2)], "DOUBLE", 0.5),
    ("CORRELATION(d, i)", [(1.0, 1), (2.0, 1)], "DOUBLE", NAN),
]


@each_row(("text", "values", "data_type", "expected"), RESULTS)
def test_result(text: str, values: list[Any], data_type: str, expected: Any) -> None:
    aggregation = Aggregation(text)
    result = aggregation.result(aggregation.state(rows_of(values), stored=True))
    assert (str(aggregation.call.type), repr(result)) == (data_type, repr(expected))
    is_overflow = text == "SUM(n)" and expected is None
    assert aggregation.errors == ["the value is out of range for DECIMAL(4, 2)"] * is_overflow


CALLS = sorted(
    # The statistics of huge integers have rounding errors that depend on the order of the rows.
    {text for text, *_ in RESULTS if not text.startswith(("STDDEV", "CORRELATION", "SUM(CAST"))}
    | {"STDDEV_SAMP(d)", "STDDEV_SAMPLE(d)", "CORRELATION(d, d * d)"}
    | {"MIN(e)", "MAX(e)", "TOPKDISTINCT(e, 3)", "COLLECT_LIST(e)", "COLLECT_SET(m)", "COUNT_DISTINCT(e)", "ATTR(e)"}
)


def assert_same(first: Any, second: Any) -> None:
    if isinstance(first, float):
        assert first == pytest.approx(second, abs=1e-6, nan_ok=True)
    else:
        assert repr(with_sorted_maps(first)) == repr(with_sorted_maps(second))


def with_sorted_maps(value: Any) -> Any:
    """The order of a map's entries has no meaning, also inside an array."""
    if isinstance(value, dict):
        return {key: with_sorted_maps(value[key]) for key in sorted(value, key=repr)}
    if isinstance(value, list):
        return [with_sorted_maps(element) for element in value]
    return value


@pytest.mark.parametrize("text", CALLS)
@settings(max_examples=25)
@given(data=st.data())
def test_merging_subtracting_and_storing_agree_with_adding(text: str, data: st.DataObject) -> None:
    aggregation = Aggregation(text)
    used = {list(COLUMNS)[part.index] for part in ir.walk(aggregation.call) if isinstance(part, ir.Column)}
    rows = st.lists(st.fixed_dictionaries({name: COLUMNS[name][1] | st.none() for name in sorted(used)}), max_size=6)
    earlier, later = data.draw(rows), data.draw(rows)
    accumulator, state_of, result = aggregation.accumulator, aggregation.state, aggregation.result

    whole = result(state_of(earlier + later))
    assert repr(result(state_of(earlier + later, stored=True))) == repr(whole)
    assert_same(result(accumulator.merge(state_of(earlier, stored=True), state_of(later))), whole)
    if accumulator.subtract is not None:
        state = state_of(earlier + later)
        for row in reversed(later):
            state = accumulator.subtract(round_trip(state), *aggregation.arguments(row))
        assert_same(result(state), result(state_of(earlier)))


def test_the_laws_cover_every_aggregate_and_only_some_can_subtract() -> None:
    can_subtract = {text.split("(")[0]: Aggregation(text).accumulator.subtract is not None for text in CALLS}
    assert set(can_subtract) == {
        function.name for function in all_functions() if isinstance(function, AggregateFunction)
    }
    assert " ".join(sorted(filter(can_subtract.get, can_subtract))) == (
        "ATTR AVG COLLECT_LIST CORRELATION COUNT HISTOGRAM STDDEV_SAMP STDDEV_SAMPLE SUM SUM_LIST"
    )


@pytest.mark.parametrize("text", ["COLLECT_LIST(s)", "COLLECT_SET(s)", "HISTOGRAM(s)", "LATEST_BY_OFFSET(s, 2)"])
def test_a_result_does_not_change_with_its_state(text: str) -> None:
    aggregation = Aggregation(text)
    state = aggregation.state(rows_of(["a"]))
    result = aggregation.result(state)
    aggregation.accumulator.add(state, "b")
    assert list(result) == ["a"]


@pytest.mark.parametrize(
    ("text", "state", "value", "expected"),
    [
        ("COUNT(i)", 4, 1, 5),
        ("SUM(i)", 2**32 + 1, None, 1),
        ("SUM(d)", 0, None, 0.0),
        ("MIN(s)", "b", "a", "a"),
        ("MAX(l)", 7, 1, 7),
        ("AVG(i)", [3 * INT_MAX, 3], INT_MAX, float(INT_MAX)),
        ("COLLECT_LIST(i)", [1], None, [1, None]),
        ("EARLIEST_BY_OFFSET(a)", [1], [2], [1]),
        ("LATEST_BY_OFFSET(a)", [1, 2], None, [1, 2]),
    ],
)
def test_a_state_of_dialect_v1_continues(text: str, state: Any, value: Any, expected: Any) -> None:
    aggregation = Aggregation(text)
    assert repr(aggregation.result(aggregation.accumulator.add(state, value))) == repr(expected)


@pytest.mark.parametrize("count", [EXACT_MAX + 1, 2_000, 10_000, 40_000])
def test_many_distinct_values_are_estimated_in_bounded_state(count: int) -> None:
    aggregation = Aggregation("COUNT_DISTINCT(i)")
    rows = [{"I": value} for value in range(count)]
    state = aggregation.state(rows)
    assert aggregation.result(state) == pytest.approx(count, rel=0.05)
    assert len(INTERNAL.serialize(state)) < 5_000
    for split in (100, count // 2, count - 100):
        assert aggregation.accumulator.merge(aggregation.state(rows[:split]), aggregation.state(rows[split:])) == state


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("TOPK(i, 0)", "k of TOPK must be at least 1, not 0"),
        ("TOPK(i, i)", "k must be a literal"),
        ("LATEST_BY_OFFSET(i, 2, NULL)", "ignore_nulls of LATEST_BY_OFFSET cannot be NULL"),
        ("MAX(a)", "MAX does not accept"),
        ("SUM(s)", "SUM does not accept"),
    ],
)
def test_an_invalid_call_is_rejected(text: str, message: str) -> None:
    with pytest.raises(SqlError, match=message):
        analyzed(text)


def table_rows(text: str, array: list[Any] | None) -> list[Any]:
    call = analyzed(text)
    assert isinstance(call, ir.TableCall)
    return list(table_function_of(call)(array))


def test_table_functions() -> None:
    assert table_rows("EXPLODE(a)", [1, None]) == [1, None]
    assert table_rows("EXPLODE(a)", None) == table_rows("CUBE_EXPLODE(a)", None) == []
    assert table_rows("CUBE_EXPLODE(a)", [1, None, 2]) == [[None] * 3, [None, None, 2], [1, None, None], [1, None, 2]]
    with pytest.raises(ValueError, match="17 values exceed"):
        table_rows("CUBE_EXPLODE(a)", [0] * 17)
