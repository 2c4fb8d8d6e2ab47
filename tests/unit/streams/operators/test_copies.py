"""No step sees what another branch changes in place. Covers: streams/operators/{copies,graph}."""

from __future__ import annotations

import threading
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import pytest

pytest.importorskip("pydantic", reason="the interop extra is not installed")

from msgspec import Struct
from pydantic import BaseModel

from ottla.streams import App, Record, TestDriver, Tumbling
from ottla.streams.operators import graph
from ottla.streams.operators.copies import copied


@dataclass(frozen=True)
class Plain:
    tags: list[str]

    def __post_init__(self) -> None:
        self.tags.append("made")


@dataclass(slots=True)
class Slotted:
    tags: list[str]


class Frozen(Struct, frozen=True):
    tags: list[str]


class Model(BaseModel):
    tags: list[str]


def spoil(value: dict[str, Any]) -> dict[str, Any]:
    value["tags"].append("spoiled")
    return value


@pytest.mark.parametrize(
    ("value", "tags_of"),
    [
        ({"a": [{"tags": []}]}, lambda value: value["a"][0]["tags"]),
        ((1, []), lambda value: value[1]),
        *[(kind(tags=[]), lambda value: value.tags) for kind in (Plain, Slotted, Frozen, Model)],
        (Record("key", [], 0), lambda record: record.value),
    ],
)
def test_a_copy_is_equal_and_independent(value: Any, tags_of: Callable[[Any], list[str]]) -> None:
    copy = copied(value)
    assert (type(copy), copy) == (type(value), value)
    tags_of(copy).append("changed")
    assert "changed" not in tags_of(value)


def test_only_data_is_copied() -> None:
    lock = threading.Lock()
    sentinel = object()
    value = {"lock": lock, "sentinel": sentinel, "counts": Counter("aab")}
    copy = copied(value)
    assert copy == value
    assert copy["counts"] is not value["counts"]
    cycle: list[Any] = []
    cycle.append(cycle)
    assert copied(cycle) is not cycle


@pytest.mark.parametrize("position", range(4))
def test_a_branch_that_changes_its_values_changes_no_other(position: int) -> None:
    app = App("shop", "127.0.0.1:1")
    orders = app.stream("in", key=str, value=dict)
    delivered: list[Record[str, Any]] = []
    branches = [
        lambda: orders.to("direct"),
        lambda: orders.filter(bool).to("filtered"),
        lambda: orders.sink(delivered.extend),  # It keeps its records until the commit.
    ]
    branches.insert(position, lambda: orders.map(spoil).to("spoiled"))
    for add_branch in branches:
        add_branch()
    with TestDriver(app) as driver:
        driver.send("in", {"tags": []}, key="a")
        assert driver.read("spoiled", value=dict) == [(b"a", {"tags": ["spoiled"]})]
        assert driver.read("direct", value=dict) == driver.read("filtered", value=dict) == [(b"a", {"tags": []})]
    assert [record.value for record in delivered] == [{"tags": []}]


def test_each_match_of_a_record_is_joined_with_its_original() -> None:
    def add_tag(order: dict[str, Any], tag: str) -> dict[str, Any]:
        order["tags"].append(tag)
        return order

    app = App("shop", "127.0.0.1:1")
    tags = app.stream("tags", key=str, value=str)
    app.stream("in", key=str, value=dict).join(tags, add_tag, within="1m", name="tagged").to("out")
    driver = TestDriver(app)
    for tag in "xyz":
        driver.send("tags", tag, key="a")
    driver.send("in", {"tags": []}, key="a")
    assert [order["tags"] for _, order in driver.read("out", value=dict)] == [["x"], ["y"], ["z"]]


def test_values_that_no_step_could_share_are_not_copied(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(graph, "copied_batch", pytest.fail)
    app = App("shop", "127.0.0.1:1")
    orders = app.stream("in", key=str, value=dict)
    orders.to("direct")
    tagged, rest = orders.branch(lambda order: order["tags"])
    rest.map(spoil).to("out")
    tagged.group_by_key().window(Tumbling(10)).reduce(max, name="n").to_stream().to("out")
    driver = TestDriver(app)
    driver.send("in", {"tags": []}, key="a")
    driver.send("in", {"tags": ["x"]}, key="a")
    assert len(driver.read("out")) == 2
