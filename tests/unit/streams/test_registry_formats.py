"""Keys and values with a registered schema. Covers: streams/registry_formats."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import pytest

from harness.memory_registry import MemoryRegistry
from ottla.formats import AvroSerializer, RegistryClientError, SchemaDeserializer
from ottla.streams import App, Avro, JsonSchema, Protobuf, Serde, TestDriver, TopologyError, UnavailableError
from ottla.streams.windows.keys import Windowed, time_windowed_serde

TRACE = ("trace", b"1")
PROTO = 'syntax = "proto3"; message Order { string item = 1; int64 amount = 2; }'


@dataclass
class Order:
    item: str
    amount: int


@dataclass
class Refund:
    item: str
    amount: int


@pytest.fixture
def registry() -> Any:
    return MemoryRegistry()


@pytest.mark.parametrize(("form", "schema"), [(Avro, None), (JsonSchema, None), (Protobuf, PROTO)])
def test_values_pass_through_a_repartition_and_a_store_without_touching_the_subject_of_the_input(
    registry: Any, form: Callable[..., Serde[Order]], schema: str | None
) -> None:
    app = App("shop", "127.0.0.1:1")
    orders = app.stream("orders", value=form(Order, registry=registry, schema=schema))
    grouped = orders.group_by(lambda order: order.item, key=str, name="items")
    grouped.reduce(lambda total, order: Order(order.item, total.amount + order.amount), name="sums").to_stream().to(
        "sums"
    )
    driver = TestDriver(app)
    for amount in (2, 3):
        driver.send("orders", Order("tea", amount))
        driver.restart()
    read = SchemaDeserializer(registry)
    assert [read(value) for _, value in driver.read("sums")] == [{"item": "tea", "amount": total} for total in (2, 5)]
    internal, output = sorted(registry.subjects)
    assert (internal[:14], output) == ("ottla-streams-", "sums-value")


@pytest.mark.parametrize("form", [Avro, JsonSchema])
def test_the_classes_of_a_union_pass_through_a_repartition_and_a_store(registry: Any, form: Callable[..., Any]) -> None:
    gift = pytest.importorskip("pydantic").create_model("Gift", item=(str, ...), amount=(int, 1))
    app = App("shop", "127.0.0.1:1")
    events = app.stream("events", value=form(Order | Refund | gift, registry=registry))
    grouped = events.group_by(lambda event: event.item, key=str, name="items")
    grouped.reduce(lambda first, _: first, name="firsts").to_stream().to("firsts")
    driver = TestDriver(app)
    firsts = [Order("tea", 1), Refund("rice", 1), gift(item="salt")]
    for event in (*firsts, Order("rice", 2), Order("salt", 2)):
        driver.send("events", event)
        driver.restart()
    read = SchemaDeserializer(registry, Order | Refund | gift)
    assert [read(value) for _, value in driver.read("firsts")] == [*firsts, *firsts[1:]]


def test_without_a_class_values_are_dictionaries_and_stored_with_the_inputs_schema(registry: Any) -> None:
    written = AvroSerializer(registry, Order, subject="orders-value")(Order("tea", 2))
    app = App("shop", "127.0.0.1:1")
    app.table("orders", value=Avro(registry=registry), name="orders")
    driver = TestDriver(app)
    driver.send_bytes("orders", written, key=b"a")
    assert driver.store("orders") == {b"a": {"item": "tea", "amount": 2}}
    assert registry.subjects == {"orders-value": [1]}


def test_each_routed_topic_has_its_own_subject(registry: Any) -> None:
    app = App("shop", "127.0.0.1:1")
    app.stream("orders", value=Order).to(lambda order: order.item, value=Avro(Order, registry=registry))
    driver = TestDriver(app)
    for item in ("tea", "rice"):
        driver.send("orders", Order(item, 1))
    assert sorted(registry.subjects) == ["rice-value", "tea-value"]


def test_no_record_is_skipped_for_a_schema_that_is_not_registered(registry: Any) -> None:
    app = App("shop", "127.0.0.1:1", on_error="skip")
    app.stream("orders", value=Order).to("out", value=Avro(Order, registry=registry, register=False))
    with pytest.raises(TypeError, match="the value schema for out is not available"):
        TestDriver(app).send("orders", Order("tea", 1))


def test_an_outage_of_the_registry_is_retriable(registry: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_: Any, **__: Any) -> int:
        raise RegistryClientError("connection refused")

    app = App("shop", "127.0.0.1:1", on_error="skip")
    app.stream("orders", value=Order).to("out", value=Avro(Order, registry=registry))
    driver = TestDriver(app)
    with monkeypatch.context() as patched:
        patched.setattr(registry, "register", refuse)
        with pytest.raises(UnavailableError, match="connection refused"):
            driver.send("orders", Order("tea", 1))
    driver.send("orders", Order("tea", 1))
    assert driver.read("out", value=Avro(Order, registry=registry)) == [(None, Order("tea", 1))]


def test_a_schema_id_in_a_header_is_rejected(registry: Any) -> None:
    with pytest.raises(TopologyError, match="id_in_header is not supported"):
        Avro(Order, registry=registry, id_in_header=True)


def in_header(registry: Any, order: Order, part: Any = "value") -> tuple[bytes, list[tuple[str, bytes | None]]]:
    """Return an order without a prefix, and headers of which the last names its schema."""
    headers: list[tuple[str, bytes | None]] = [TRACE]
    data = AvroSerializer(registry, Order, id_in_header=True).for_topic("orders", part)(order, headers)
    assert data is not None
    return data, headers


def test_a_schema_header_reaches_only_outputs_that_have_its_bytes(registry: Any) -> None:
    data, headers = in_header(registry, Order("tea", 2))
    app = App("shop", "127.0.0.1:1")
    decoded = app.stream("orders", value=Avro(Order, registry=registry))
    decoded.to("avro")
    decoded.map(lambda order: order.item.encode(), value=bytes).to("items")
    raw = app.stream("raw").repartition(name="raw")
    raw.to("copies")
    raw.map(len, value=int).to("sizes")
    driver = TestDriver(app)
    for topic in ("orders", "raw"):
        driver.send_bytes(topic, data, headers=headers)
    for topic in ("avro", "items", "sizes"):
        assert [record.headers for record in driver.read_records(topic)] == [(TRACE,)]
    (copy,) = driver.read_records("copies", value=Avro(Order, registry=registry))
    assert (copy.value, list(copy.headers)) == (Order("tea", 2), headers)


def test_join_buffers_are_restored_without_the_headers_of_their_records(registry: Any) -> None:
    app = App("shop", "127.0.0.1:1")
    orders = app.stream("orders", value=Avro(Order, registry=registry)).repartition(name="orders")
    returns = app.stream("returns", value=Avro(Order, registry=registry))
    kept = orders.join(returns, lambda order, back: order.amount - back.amount, within="1m", grace="1m", name="kept")
    kept.to("kept", value=int)
    driver = TestDriver(app)
    for topic, amount in (("returns", 2), ("orders", 5)):
        data, headers = in_header(registry, Order("tea", amount))
        driver.send_bytes(topic, data, key=b"a", headers=headers)
        driver.restart()
    assert [(record.value, record.headers) for record in driver.read_records("kept", value=int)] == [(3, (TRACE,))]


def test_a_dead_letter_keeps_the_header_that_its_bytes_need(registry: Any) -> None:
    app = App("shop", "127.0.0.1:1", dead_letter_topic="dead")
    app.stream("orders", value=Avro(Order, registry=registry)).map(lambda order: 1 / order.amount).to("shares")
    driver = TestDriver(app)
    data, headers = in_header(registry, Order("tea", 0))
    driver.send_bytes("orders", data, headers=headers)
    assert driver.read("dead", value=Avro(Order, registry=registry)) == [(None, Order("tea", 0))]


def test_the_schema_of_a_windowed_key_may_be_in_a_header(registry: Any) -> None:
    app = App("shop", "127.0.0.1:1")
    key = time_windowed_serde(Avro(Order, registry=registry), lambda start: start + 10)
    keys: list[Any] = []
    app.stream("counts", key=key).records().peek(lambda record: keys.append(record.key))
    data, headers = in_header(registry, Order("tea", 2), "key")
    TestDriver(app).send_bytes("counts", b"1", key=data + (30).to_bytes(8), headers=headers)
    assert keys == [Windowed(Order("tea", 2), 30, 40)]
