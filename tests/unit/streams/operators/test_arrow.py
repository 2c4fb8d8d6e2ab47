"""Functions of Arrow tables. Covers: streams/operators/arrow."""

from __future__ import annotations

import sys
from dataclasses import dataclass
from datetime import UTC, datetime
from random import Random
from typing import Any

import pytest

from ottla.streams import App, Record, TestDriver, TopologyError

pa = pytest.importorskip("pyarrow")
pc = pytest.importorskip("pyarrow.compute")


@dataclass
class Item:
    price: int


@dataclass
class Order:
    quantity: int
    item: Item


@dataclass
class Total:
    cents: int


def run(values: list[Any], kind: Any, function: Any, *, on_error: Any = None, **options: Any) -> list[Record[str, Any]]:
    """Return the results of one backlog in three partitions, in the order of the input."""
    app = App("shop", "127.0.0.1:1", on_error=on_error)
    app.stream("in", key=str, value=kind).map_arrow(function, **options).to("out")
    driver = TestDriver(app, partitions=3)
    with driver.batch():
        for number, value in enumerate(values):
            driver.send("in", value, key=f"key{number % 7}", timestamp_ms=number, headers={"n": b"%d" % number})
    records = driver.read_records("out", key=str, value=Any)
    for key in {record.key for record in records}:
        timestamps = [record.timestamp for record in records if record.key == key]
        assert timestamps == sorted(timestamps)
    return sorted(records, key=lambda record: record.timestamp)


def record(number: int, value: Any) -> Record[str, Any]:
    return Record(f"key{number % 7}", value, number, (("n", b"%d" % number),))


def cents(table: Any) -> Any:
    return pc.multiply(table["quantity"], pc.struct_field(table["item"], "price"))


def large_totals(table: Any) -> Any:
    totals = pa.table({"_row": table["_row"], "cents": cents(table)})
    return totals.filter(pc.greater(totals["cents"], 100)).sort_by("cents")


def test_the_results_equal_a_batch_computation() -> None:
    rng = Random(5)
    orders = [None if rng.random() < 0.1 else Order(rng.randrange(9), Item(rng.randrange(50))) for _ in range(200)]
    totals = [None if order is None else order.quantity * order.item.price for order in orders]
    rows = [None if total is None else {"cents": total} for total in totals]
    assert run(orders, Order, cents) == [record(*item) for item in enumerate(totals)]
    assert run(orders, Order, lambda table: {"cents": cents(table)}) == [record(*item) for item in enumerate(rows)]
    large = [record(number, row) for number, row in enumerate(rows) if row is None or row["cents"] > 100]
    assert run(orders, Order, large_totals, value=Total) == large


def test_rows_become_objects_and_scalars_have_a_column() -> None:
    seen: list[Any] = []
    app = App("shop", "127.0.0.1:1")
    app.stream("in", value=int).map_arrow(lambda table: {"cents": table["value"]}, value=Total).peek(seen.append)
    TestDriver(app).send("in", 3)
    assert seen == [Total(3)]


def test_a_field_that_the_first_value_lacks_has_a_column() -> None:
    values = [{"a": 1}, *[{}] * 6, {"b": 2}]  # The first and the last have the same key.
    assert run(values, dict, lambda table: table)[-1].value == {"a": None, "b": 2}


def test_values_that_do_not_fit_the_schema_follow_the_error_policy() -> None:
    schema = pa.schema([pa.field("n", pa.int8(), nullable=False), ("more", pa.list_(pa.int64()))])
    values = [{"n": 1, "other": ""}, {"n": 1.5}, {"n": "2"}, {"n": 300}, {}, {"n": 1, "more": [0.5]}, {"n": 2}]
    results = run(values, dict, lambda table: table, schema=schema, on_error="skip")
    assert results == [record(0, {"n": 1, "more": None}), record(6, {"n": 2, "more": None})]


@pytest.mark.parametrize(
    ("function", "message"),
    [
        (lambda table: table.select(["value"]).slice(1), "return a table with the column _row"),
        (lambda table: {"_row": [9]}, "must not change the column _row"),
        (lambda table: [1], "must return a table or an array, not list"),
    ],
)
def test_rows_that_belong_to_no_record_are_refused(function: Any, message: str) -> None:
    with pytest.raises(TopologyError, match=message):
        run([1], int, function, on_error="skip")


def test_a_missing_pyarrow_names_the_extra(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delitem(sys.modules, "ottla.streams.operators.arrow", raising=False)
    monkeypatch.setitem(sys.modules, "pyarrow", None)
    with pytest.raises(TopologyError, match=r"ottla\[arrow\]"):
        run([], int, len)


@pytest.mark.parametrize(
    ("value", "kind"),
    [
        ({"x": "red"}, pa.list_(pa.string())),
        ({"x": {"y": ["red"]}}, pa.struct({"y": pa.list_(pa.list_(pa.string()))})),
        ({"x": 1e60}, pa.float32()),
        ({"x": True}, pa.float64()),
        ({"x": 1.7}, pa.timestamp("s")),
        ({"x": datetime(2026, 1, 1, 12, tzinfo=UTC)}, pa.date32()),
        ("no object", pa.int64()),
    ],
)
def test_a_value_that_arrow_would_change_fails_its_record(value: Any, kind: Any) -> None:
    app = App("shop", "127.0.0.1:1")
    app.stream("in", value=int).map(lambda _: value).map_arrow(lambda table: table, schema={"x": kind}).to("out")
    with pytest.raises(ValueError, match="schema"):
        TestDriver(app).send("in", 1)
