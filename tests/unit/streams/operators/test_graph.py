"""Results do not depend on batches, and functions run once per record. Covers: streams/operators/{graph,context}."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from functools import wraps
from random import Random
from typing import Any

import pytest

from ottla.streams import App, Batch, Record, Stream, TestDriver, TopologyError

Numbers = Stream[str, int]


def joined_with_its_own_count(numbers: Numbers) -> None:
    numbers.join(numbers.group_by_key().count(name="n"), lambda number, count: [number, count]).to("out")


def count_joined_with_itself(numbers: Numbers) -> None:
    counts = numbers.group_by_key().count(name="n")
    counts.to_stream(emit="update").join(counts, lambda change, current: [change, current]).to("out")


def branches_that_merge(numbers: Numbers) -> None:
    even, small, rest = numbers.branch(lambda number: number % 2 == 0, lambda number: number < 5)
    rest.merge(even.flat_map(lambda number: [number, -number], value=int), small).to("out")


def two_sinks_of_one_topic(numbers: Numbers) -> None:
    numbers.map(str).to("out")
    numbers.to(lambda number: "out" if number % 3 else "other")


def cogroup_of_one_source(numbers: Numbers) -> None:
    grouped = numbers.group_by_key().cogroup(lambda log, number: f"{log}a{number}")
    both = grouped.cogroup(numbers.map(abs).group_by_key(), lambda log, number: f"{log}b{number}")
    both.aggregate(str, name="log").to_stream(emit="update").to("out")


def aggregate_that_json_changes(numbers: Numbers) -> None:
    def add(seen: dict[Any, int], number: int) -> dict[Any, int]:
        seen[number] = seen.get(number, 0) + 1
        return seen

    numbers.group_by_key().aggregate(dict, add, name="seen").to_stream(emit="update").to("out")


def regrouped_table(numbers: Numbers) -> None:
    latest = numbers.to_table(name="latest").filter(lambda number: number > 2).map(lambda number: number % 3)
    latest.group_by(str, key=str, name="classes").count(name="sizes").to_stream(emit="update").to("out")


@pytest.mark.parametrize(
    "build",
    [
        joined_with_its_own_count,
        count_joined_with_itself,
        branches_that_merge,
        two_sinks_of_one_topic,
        cogroup_of_one_source,
        aggregate_that_json_changes,
        regrouped_table,
    ],
)
def test_any_cut_into_batches_gives_the_results_of_single_records(build: Callable[[Numbers], None]) -> None:
    app, rng = App("shop", "127.0.0.1:1"), Random(3)
    build(app.stream("in", key=str, value=int))
    rows = [(rng.choice("abc"), rng.randrange(10), rng.randrange(100)) for _ in range(60)]

    def results(size: int) -> list[Record[Any, Any]]:
        driver = TestDriver(app)
        for start in range(0, len(rows), size):
            with driver.batch():
                for key, number, timestamp in rows[start : start + size]:
                    driver.send("in", number, key=key, timestamp_ms=timestamp, headers={"n": b"%d" % number})
            driver.restart()
        return driver.read_records("out")

    expected = results(1)
    assert len(expected) > 20
    assert all(record.headers for record in expected)
    assert results(7) == results(60) == expected


@pytest.mark.parametrize(("emit", "expected"), [(None, [2, 1]), ("coalesced", [2, 1]), ("update", [1, 1, 2])])
def test_the_emit_policy_decides_what_a_batch_sends(emit: Any, expected: list[int]) -> None:
    app = App("shop", "127.0.0.1:1")
    app.stream("in", key=dict).group_by_key().count(name="n").to_stream(emit=emit).to("out")
    driver = TestDriver(app)
    with driver.batch():
        for key in ({"id": 1}, {"id": 2}, {"id": 1}):
            driver.send("in", b"", key=key)
    assert [count for _, count in driver.read("out", value=int)] == expected


@pytest.mark.parametrize("failure", [ValueError, StopIteration])
def test_each_function_runs_once_per_record_though_some_records_fail(failure: type[Exception]) -> None:
    calls: Counter[tuple[str, int]] = Counter()

    def step(name: str, bad: int) -> Callable[[int], int]:
        def function(number: int) -> int:
            calls[name, number] += 1
            if number == bad:
                raise failure
            return number

        return function

    app = App("shop", "127.0.0.1:1", on_error="dead_letter")
    numbers = app.stream("in", key=str, value=int).map(step("map", 2), value=int).filter(step("filter", 9))
    add = step("add", 5)
    numbers.group_by_key().aggregate(int, lambda total, number: total + add(number), name="sum")
    driver = TestDriver(app)
    with driver.batch():
        for number in range(1, 10):
            driver.send("in", number, key="a")
    assert set(calls.values()) == {1}
    assert driver.store("sum") == {"a": 1 + 3 + 4 + 6 + 7 + 8}
    assert sorted(driver.read("shop-dead-letters", key=str, value=int)) == [("a", 2), ("a", 5), ("a", 9)]


@pytest.mark.parametrize(("on_error", "calls"), [("stop", [3]), ("skip", [3, 1, 1, 1])])
def test_a_failed_map_batch_is_repeated_only_to_skip_its_bad_records(on_error: Any, calls: list[int]) -> None:
    sizes = []

    def invert(batch: Batch) -> Batch:
        sizes.append(len(batch))
        return Batch(batch.keys, [6 // number for number in batch.values], batch.timestamps)

    app = App("shop", "127.0.0.1:1", on_error=on_error)
    app.stream("in", value=int).map_batch(invert).to("out")
    driver = TestDriver(app)
    try:
        with driver.batch():
            for number in (1, 0, 2):
                driver.send("in", number, headers={"kept": b""})
    except ZeroDivisionError:
        assert on_error == "stop"
    assert sizes == calls
    expected = [] if on_error == "stop" else [(b"6", (("kept", b""),)), (b"3", (("kept", b""),))]
    assert [(record.value, record.headers) for record in driver.read_records("out")] == expected


def test_an_asynchronous_function_is_rejected_even_behind_a_lambda() -> None:
    async def wanted(_: bytes) -> bool:
        return False

    app = App("shop", "127.0.0.1:1", on_error="skip")
    records = app.stream("in")
    with pytest.raises(TopologyError, match="wanted is asynchronous"):
        records.filter(wanted)
    records.filter(lambda value: wanted(value)).to("out")  # noqa: PLW0108
    with pytest.raises(TopologyError, match="wanted is asynchronous"):
        TestDriver(app).send("in", b"")


@pytest.mark.parametrize(
    ("build", "message"),
    [
        (lambda stream: stream.map(lambda _key, value: value), r"function of \(value\), but .* takes \(_key, value\)"),
        (lambda stream: stream.map_pairs(lambda value: value), r"function of \(key, value\)"),
        (lambda stream: stream.group_by("user", key=str, name="users"), r"function of \(value\), not 'user'"),
        (lambda stream: stream.branch([bool]), r"function of \(value\), not \["),
        (lambda stream: stream.group_by_key().aggregate([], max, name="n"), r"use lambda: \[\]"),
        (lambda stream: stream.group_by_key().aggregate(int, lambda total: total, name="n"), r"\(total, value\)"),
        (lambda stream: stream.join(stream.to_table(name="t"), lambda left: left), r"\(left, right\)"),
    ],
)
def test_a_function_that_no_record_could_call_is_rejected(build: Callable[[Any], object], message: str) -> None:
    with pytest.raises(TopologyError, match=message):
        build(App("shop", "127.0.0.1:1", on_error="skip").stream("in"))


def test_annotations_may_name_types_that_exist_only_for_type_checkers() -> None:
    program: dict[str, Any] = {}
    # Without this module's `from __future__ import annotations`.
    exec(compile("def twice(text: Text) -> Text: return text * 2", "app.py", "exec", dont_inherit=True), program)
    app = App("shop", "127.0.0.1:1")
    app.stream("in", value=str).map(program["twice"], value=str).to("out")
    driver = TestDriver(app)
    driver.send("in", "a")
    assert driver.read("out", value=str) == [(None, "aa")]


def test_a_decorator_may_supply_arguments() -> None:
    def repeat(text: str, times: int) -> str:
        return text * times

    app = App("shop", "127.0.0.1:1")
    app.stream("in", value=str).map(wraps(repeat)(lambda text: repeat(text, 2)), value=str).to("out")
    driver = TestDriver(app)
    driver.send("in", "a")
    assert driver.read("out", value=str) == [(None, "aa")]


def test_inputs_are_merged_by_extracted_timestamps_and_bad_ones_follow_the_error_policy() -> None:
    app = App("shop", "127.0.0.1:1", on_error="dead_letter")
    prices = app.table("prices", key=str, value=dict, name="prices", timestamp=lambda price: price["at"])
    orders = app.stream("orders", key=str, value=dict, timestamp=lambda order: order["at"])
    orders.join(prices, lambda _, price: price["cents"]).to("out")
    driver = TestDriver(app)
    with driver.batch():
        for at, cents in ((10, 1), (30, 2)):
            driver.send("prices", {"at": at, "cents": cents}, key="tea")
        for order in ({"at": 20}, {"at": -1}, {}, {"at": "noon"}, {"at": 30}):
            driver.send("orders", order, key="tea")
    assert [(record.value, record.timestamp) for record in driver.read_records("out")] == [(b"1", 20), (b"2", 30)]
    reasons = [
        dict(letter.headers)["__streams.errors.exception"] for letter in driver.read_records("shop-dead-letters")
    ]
    assert reasons == [b"ValueError", b"KeyError", b"TypeError"]


def test_records_expose_and_replace_metadata() -> None:
    app = App("shop", "127.0.0.1:1")
    stamped = app.stream("in", key=str, value=str).map_record(
        lambda record: Record(record.value, record.key, record.timestamp + 1, (*record.headers, ("via", b"shop")))
    )
    stamped.records().map(lambda record: f"{record.value} {record.topic} {record.offset}", value=str).to("out")
    driver = TestDriver(app)
    driver.send("in", "v", key="k", timestamp_ms=5)
    assert driver.read_records("out", key=str, value=str) == [Record("v", "k in 0", 6, (("via", b"shop"),))]
