"""Joins of two tables by their keys. Covers: streams/joins/primary_key, streams/dsl/table_joins."""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Callable
from typing import Any, assert_type

import pytest

from ottla.streams import App, Table, TestDriver, TopologyError, Tumbling

Rows = dict[str, Any]


def pair(left: Any, right: Any) -> str:
    return f"{left}&{right}"


def joined(method: str, left: Rows, right: Rows) -> Rows:
    keys = {"join": left.keys() & right.keys(), "left_join": left.keys(), "outer_join": left.keys() | right.keys()}
    return {key: pair(left.get(key), right.get(key)) for key in keys[method]}


def numbers(app: App, topic: str) -> Table[str, int]:
    return app.table(topic, key=str, value=int, name=topic)


def where(rows: Rows, predicate: Callable[[Any], object]) -> Rows:
    return {key: value for key, value in rows.items() if predicate(value)}


def is_odd(number: int) -> bool:
    return number % 2 == 1


def is_small(number: int) -> bool:
    return number < 5


# Each takes the tables a and b, or their rows, and returns the two sides of a join.
SHAPES: dict[str, tuple[Callable[..., Any], Callable[..., Any]]] = {
    "two topics": (lambda a, b: (a, b), lambda a, b: (a, b)),
    "itself": (lambda a, b: (a, a), lambda a, b: (a, a)),
    "two filters": (
        lambda a, b: (a.filter(is_odd), a.filter(is_small)),
        lambda a, b: (where(a, is_odd), where(a, is_small)),
    ),
    "a stored and a computed filter": (
        lambda a, b: (a.filter(is_odd, name="odd"), a.filter(is_small)),
        lambda a, b: (where(a, is_odd), where(a, is_small)),
    ),
    "a join and one of its inputs": (
        lambda a, b: (a.left_join(b, pair), b.filter(is_odd)),
        lambda a, b: (joined("left_join", a, b), where(b, is_odd)),
    ),
    "nested common ancestors": (
        lambda a, b: (odd := a.filter(is_odd), odd.outer_join(a, pair)),
        lambda a, b: (odd := where(a, is_odd), joined("outer_join", odd, a)),
    ),
    "two joins of shared inputs": (
        lambda a, b: (a.join(a.filter(is_odd), pair), b.outer_join(a, pair)),
        lambda a, b: (joined("join", a, where(a, is_odd)), joined("outer_join", b, a)),
    ),
}


@pytest.mark.parametrize("name", [None, "result"])
@pytest.mark.parametrize("method", ["join", "left_join", "outer_join"])
@pytest.mark.parametrize("shape", SHAPES)
def test_changes_lookups_and_regrouping_agree_with_the_join_of_the_rows(
    shape: str, method: str, name: str | None
) -> None:
    app, (tables, model) = App("app", "127.0.0.1:1"), SHAPES[shape]
    left, right = tables(numbers(app, "a"), numbers(app, "b"))
    result = getattr(left, method)(right, pair, name=name, value=str)
    result.to_stream().to("changes")
    result.group_by(str, key=str, name="groups").count(name="counts")
    app.stream("lookups", key=str, value=str).left_join(result, lambda _, row: row, value=str).to("found")
    driver, rng = TestDriver(app, partitions=2), random.Random(shape)
    rows: dict[str, Rows] = {"a": {}, "b": {}}
    emitted: Rows = {}
    for _ in range(40):
        with driver.batch():
            for _ in range(rng.choice([1, 1, 6])):
                topic, key, value = rng.choice("ab"), rng.choice(["", "k", "kk"]), rng.choice([None, None, *range(8)])
                driver.send(topic, value, key=key)
                rows[topic] = where(rows[topic] | {key: value}, lambda value: value is not None)
        expected = joined(method, *model(rows["a"], rows["b"]))
        emitted |= dict(driver.read("changes", key=str, value=str))
        assert where(emitted, bool) == expected
        assert where(driver.store("counts"), bool) == Counter(expected.values())
        driver.send("lookups", "?", key=key)
        assert driver.read("found", key=str, value=str) == [(key, expected.get(key))]


def test_a_record_that_changes_both_sides_changes_the_result_once() -> None:
    app = App("app", "127.0.0.1:1")
    table = numbers(app, "a")
    sums = table.join(table.map(lambda number: 10 * number), lambda left, right: left + right, value=int)
    assert_type(sums, Table[str, int]).to_stream().to("out")
    driver = TestDriver(app)
    for value in (1, 2, None, None):
        driver.send("a", value, key="k")
    assert driver.read("out", key=str, value=int) == [("k", 11), ("k", 22), ("k", None)]


def test_windowed_tables_are_joined_window_by_window() -> None:
    app = App("app", "127.0.0.1:1")
    views, clicks = (
        app.stream(topic, key=str).group_by_key().window(Tumbling(10)).count(name=topic)
        for topic in ("views", "clicks")
    )
    views.left_join(clicks, pair, name="rates")
    driver = TestDriver(app)
    for topic, timestamp in ("views", 1), ("clicks", 2), ("views", 3), ("views", 11):
        driver.send(topic, b"", key="k", timestamp_ms=timestamp)
    assert {key.start: value for key, value in driver.store("rates").items()} == {0: "2&1", 10: "1&None"}


def test_rows_that_expire_leave_the_results() -> None:
    app = App("app", "127.0.0.1:1")
    table = app.table("a", key=str, value=str, name="a", ttl=10)
    table.join(table.map(str.upper), pair, name="by-key")
    table.join(table, pair, foreign_key=str, name="by-value")
    driver = TestDriver(app)
    for key, timestamp in ("x", 0), ("y", 1), ("z", 100):
        driver.send("a", key, key=key, timestamp_ms=timestamp)
    assert (driver.store("by-key"), driver.store("by-value")) == ({"z": "z&Z"}, {"z": "z&z"})


def test_a_row_for_which_the_function_fails_is_skipped_alone() -> None:
    app = App("app", "127.0.0.1:1", on_error="skip")
    numbers(app, "a").join(numbers(app, "b"), lambda a, b: b // a, name="quotients")
    driver = TestDriver(app)
    with driver.batch():
        for topic, key, value in [("b", "x", 6), ("b", "y", 6), ("a", "x", 0), ("a", "y", 2)]:
            driver.send(topic, value, key=key)
    assert driver.store("quotients") == {"y": 3}


def test_invalid_joins_are_rejected_with_the_fix() -> None:
    app = App("app", "127.0.0.1:1")
    table = numbers(app, "a")
    with pytest.raises(TopologyError, match=r"these are string and long.*foreign_key="):
        table.join(app.table("b", key=int, name="b"), pair)
    with pytest.raises(TopologyError, match=r"not with a Stream: use stream\.join"):
        table.join(app.stream("c"), pair)  # type: ignore[arg-type]
    with pytest.raises(TopologyError, match="another App"):
        table.join(numbers(App("other", "127.0.0.1:1"), "d"), pair)


def test_a_filter_deletes_a_row_whose_last_value_it_has_skipped() -> None:
    app = App("app", "127.0.0.1:1", on_error="skip")
    numbers(app, "a").filter(lambda number: 6 // number).to_stream().to("out")
    driver = TestDriver(app)
    for value in (7, 8, 1, 0, None):
        driver.send("a", value, key="k")
    # The skipped value deletes the row. The second tombstone is for a value that an earlier release has skipped.
    assert driver.read("out", key=str, value=int) == [("k", 1), ("k", None), ("k", None)]
