"""Foreign-key joins. Covers: streams/joins/foreign_key, streams/joins/subscriptions."""

from __future__ import annotations

import random
from collections import Counter
from dataclasses import dataclass, field
from typing import Any

import pytest

from ottla.streams import App, Table, TestDriver, TopologyError
from ottla.streams.joins.subscriptions import decode_subscription
from ottla.streams.runtime.copartitioning import internal_partitions

KEYS = [b"", b"a", b"ab", b"a\xff", b"\xff\xff", b"x" * 2_000]


def pair(left: Any, right: Any) -> str:
    return f"{left}&{right}"


def customer_of(order: list[Any]) -> bytes | None:
    return None if order[0] is None else KEYS[order[0]]


def repartitioned(app: App, topic: str, partitions: int | None) -> Table[bytes, Any]:
    return app.stream(topic, value=Any).repartition(name=topic, partitions=partitions).to_table(name=topic)


@pytest.mark.parametrize("seed", range(3))
@pytest.mark.parametrize("method", ["join", "left_join"])
def test_the_result_converges_when_changes_race_with_responses(method: str, seed: int) -> None:
    """In a batch, rows change several times before their first response arrives."""
    app = App("app", "127.0.0.1:1")
    orders, customers = repartitioned(app, "orders", 2), repartitioned(app, "customers", 5)
    left = orders.map(list) if seed == 0 else orders
    result = getattr(left, method)(customers, pair, foreign_key=customer_of, name="joined")
    result.to_stream().to("changes")
    result.group_by(str, key=str, name="groups").count(name="counts")
    driver, rng = TestDriver(app), random.Random(seed)
    rows: dict[str, dict[bytes | None, Any]] = {"orders": {}, "customers": {}}
    emitted: dict[bytes, Any] = {}
    for _ in range(40):
        with driver.batch():
            for _ in range(rng.choice([1, 12])):
                topic, key = rng.choice(["orders", "orders", "customers"]), rng.choice(KEYS)
                value = None if rng.random() < 0.3 else [rng.choice([None, *range(len(KEYS))]), rng.randrange(2)]
                driver.send(topic, value, key=key)
                rows[topic][key] = value
        if rng.random() < 0.2:
            driver.restart()
        matches = {key: (row, rows["customers"].get(customer_of(row))) for key, row in rows["orders"].items() if row}
        expected = {key: pair(*match) for key, match in matches.items() if match[1] or method == "left_join"}
        emitted |= dict(driver.read("changes", value=Any))
        assert driver.store("joined") == {key: value for key, value in emitted.items() if value} == expected
        assert +Counter(driver.store("counts")) == Counter(expected.values())
        subscribers = [key for key, (row, _) in matches.items() if row[0] is not None]
        assert len(driver.store("joined-subscription-store")) == len(subscribers)


def test_a_table_is_joined_with_itself() -> None:
    app = App("app", "127.0.0.1:1")
    staff = app.table("staff", key=str, value=dict, name="staff")
    staff.join(staff, lambda _, boss: boss["name"], foreign_key=lambda row: row.get("boss"), name="bosses")
    driver = TestDriver(app, partitions=3)
    driver.send("staff", {"name": "Bo", "boss": "1"}, key="2")
    driver.send("staff", {"name": "Al"}, key="1")
    assert driver.store("bosses") == {"2": "Al"}
    driver.send("staff", {"name": "Alma", "boss": "1"}, key="1")
    assert driver.store("bosses") == {"1": "Alma", "2": "Alma"}
    driver.send("staff", None, key="1")
    assert driver.store("bosses") == {}


def test_a_foreign_key_of_the_wrong_type_goes_to_the_error_policy() -> None:
    app = App("app", "127.0.0.1:1", on_error="dead_letter")
    orders, customers = app.table("orders", value=Any, name="o"), app.table("customers", key=str, name="c")
    orders.left_join(customers, pair, foreign_key=lambda order: order, name="joined")
    driver = TestDriver(app)
    driver.send("orders", 7, key=b"1")
    assert driver.read("app-dead-letters") == [(b"1", b"7")]
    driver.send("orders", "c", key=b"1")
    assert driver.store("joined") == {b"1": "c&None"}


def test_each_side_keeps_the_partition_count_of_its_own_input() -> None:
    app = App("app", "127.0.0.1:1")
    orders, customers = repartitioned(app, "orders", None), repartitioned(app, "customers", None)
    orders.join(customers, pair, foreign_key=customer_of, name="j")
    counts = internal_partitions(app.topology, {"orders": 2, "customers": 5})
    assert {topic.removeprefix("app-"): count for topic, count in counts.items()} == {
        **dict.fromkeys(["orders-repartition", "orders-changelog", "j-subscription-response-topic", "j-changelog"], 2),
        **dict.fromkeys(["customers-repartition", "customers-changelog", "j-subscription-registration-topic"], 5),
        "j-subscription-store-changelog": 5,
    }


def test_a_repartitioned_left_table_does_not_take_the_partition_count_of_the_right_one() -> None:
    app = App("app", "127.0.0.1:1")
    repartitioned(app, "orders", None).join(app.table("customers", name="c"), pair, foreign_key=customer_of, name="j")
    assert internal_partitions(app.topology, {"orders": 2, "customers": 5})["app-orders-repartition"] == 2


@dataclass
class Order:
    customer: str
    tags: set[int] = field(default_factory=set)


@dataclass
class DetailedOrder:
    customer: str
    details: dict[str, Any]


@pytest.mark.parametrize(
    ("kind", "data"),
    [
        pytest.param(Order, b'{"customer":"ann","tags":[7,15]}', id="a copy has another order"),
        pytest.param(DetailedOrder, b'{"customer":"ann","details":{"rate":0.10000000000000001}}', id="two forms"),
    ],
)
def test_a_row_that_can_be_serialized_in_several_ways_is_joined(kind: Any, data: bytes) -> None:
    app = App("app", "127.0.0.1:1")
    orders = app.table("orders", value=kind, name="orders")
    customers = app.table("customers", key=str, name="customers")
    joined = orders.join(customers, lambda _, city: city, foreign_key=lambda row: row.customer, name="j", value=bytes)
    joined.to_stream().to("cities")
    orders.to_stream().to("copies")
    with TestDriver(app) as driver:
        driver.send("customers", b"Oslo", key="ann")
        driver.send_bytes("orders", data, key=b"1")
        assert driver.read("cities") == [(b"1", b"Oslo")]


def test_a_name_is_required() -> None:
    app = App("app", "127.0.0.1:1")
    with pytest.raises(TopologyError, match="needs name="):
        app.table("a", name="a").join(app.table("b", name="b"), pair, foreign_key=bytes)


@pytest.mark.parametrize(
    ("data", "message"), [(b"", "truncated"), (b"\x01\x02ab", "truncated"), (b"\x80\x02k", "version 0")]
)
def test_malformed_subscriptions_are_rejected(data: bytes, message: str) -> None:
    with pytest.raises(ValueError, match=message):
        decode_subscription(data)
