"""Objects become bytes with the id of a registered schema, and come back. Covers: formats/serializer,
formats/deserializer, formats/avro, formats/avro_faults, formats/json_values, formats/protobuf,
formats/python_values."""

from __future__ import annotations

import json
import re
import socket
from dataclasses import dataclass, field
from datetime import UTC, date, datetime
from decimal import Decimal
from enum import Enum
from typing import Annotated, Any
from uuid import UUID

import msgspec
import pytest
from msgspec import Meta, Struct

from harness.memory_registry import MemoryRegistry
from ottla.formats import AvroSerializer, JsonSerializer, ProtobufSerializer, SchemaDeserializer
from ottla.formats.registry.cache import SchemaNeeded
from ottla.formats.registry_client import Reference, RegistryClientError

AT = datetime(2026, 1, 2, 3, 4, 5, 678, tzinfo=UTC)
ORDER = '{"type":"record","name":"Order","namespace":"shop","fields":[{"name":"id","type":"int"}]}'
PROTO = """syntax = "proto3"; package shop;
message Line { string what = 1; int32 amount = 2; }
message Order { int64 id = 1; repeated Line lines = 2; optional string note = 3; message Key { int64 id = 1; } }"""
MONEY = {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}


class Colour(Enum):
    RED = "red"
    BLUE = "blue"


class Line(Struct):
    what: str
    amount: int = 1


class Order(Struct):
    id: int
    lines: list[Line]
    note: str | None = None


class Everything(Struct, rename="camel"):
    written_at: datetime
    day: date
    colour: Colour
    uuid: UUID
    price: Annotated[Decimal, Meta(extra={"avro": MONEY})]
    raw: bytes = b"\xff"
    counts: dict[str, int] = {}
    ratio: float = 0.5


@dataclass
class Node:
    name: str
    next: Node | None = None
    tags: list[str] = field(default_factory=list)


class Cat(Struct, tag=True):
    name: str


class Dog(Struct, tag=True):
    name: str


class Pets(Struct):
    all: list[Cat | Dog]


VALUES = [
    Order(1, [Line("tea", 2), Line("milk")], "quick"),
    Everything(AT, date(2026, 1, 2), Colour.BLUE, UUID(int=7), Decimal("12.50"), counts={"a": 1}),
    Node("a", Node("b"), ["x"]),
    Pets([Dog("Rex"), Cat("Tom")]),
]


@pytest.fixture
def registry() -> Any:
    return MemoryRegistry()


def read_with(deserializer: SchemaDeserializer, part: Any, data: bytes, headers: Any) -> Any:
    """Read as a consumer does, which has the registry asked in a thread."""
    read = deserializer.for_part(part)
    with pytest.raises(SchemaNeeded) as needed:
        read(data, headers)
    needed.value.fetch()
    return read(data, headers)


@pytest.mark.parametrize("serializer", [AvroSerializer, JsonSerializer])
@pytest.mark.parametrize("value", VALUES)
def test_an_object_comes_back(registry: Any, serializer: Any, value: Any) -> None:
    write = serializer(registry, type(value)).for_topic("orders", "value")
    data = write(value)
    assert data.startswith(b"\0\0\0\0\1")
    assert SchemaDeserializer(registry, type(value))(data) == value
    assert write(None) is None
    assert list(registry.subjects) == ["orders-value"]


def test_a_pydantic_model_comes_back(registry: Any) -> None:
    pydantic = pytest.importorskip("pydantic")

    class Item(pydantic.BaseModel):
        what: str = pydantic.Field(alias="What")

    class Basket(pydantic.BaseModel):
        at: datetime
        items: list[Item]
        colour: Colour = Colour.RED

    Basket.model_rebuild(_types_namespace={"datetime": datetime, "Item": Item, "Colour": Colour})
    basket = Basket(at=AT, items=[Item(What="tea")])
    for serializer in (AvroSerializer, JsonSerializer):
        data = serializer(registry, Basket, subject="baskets")(basket)
        assert SchemaDeserializer(registry, Basket)(data) == basket
        assert SchemaDeserializer(registry)(data)["items"] == [{"What": "tea"}]


def test_avro_bytes_are_those_of_the_specification(registry: Any) -> None:
    write = AvroSerializer(registry, ORDER, subject="orders")
    assert write({"id": 3}) == write({"id": 3.0}) == b"\0\0\0\0\1\6"


@pytest.mark.parametrize(
    ("value", "fault"),
    [
        ({"id": 1.5, "lines": []}, "/id: 1.5 is not a valid long"),
        ({"id": 2**63, "lines": []}, f"/id: {2**63} is not a valid long: the range is {-(2**63)} to {2**63 - 1}"),
        (Order(1, [Line("tea", 0.5)]), "/lines/0/amount: 0.5 is not a valid long"),  # type: ignore[arg-type]
        (
            {"id": 1, "lines": [{"what": "tea", "amont": 2}]},
            "/lines/0/amont: Line has no such field; available: what, amount",
        ),
        ({"id": 1}, "/lines: missing"),
        ({"id": 1, "lines": [], "note": 3}, "/note: 3 is not a valid string"),
        ("tea", "/: 'tea' is not a valid Order"),
    ],
)
def test_what_does_not_fit_avro_is_refused_with_its_place(registry: Any, value: Any, fault: str) -> None:
    with pytest.raises(ValueError, match=f"the value does not match its schema: {re.escape(fault)}$"):
        AvroSerializer(registry, Order, subject="orders")(value)


def test_whole_numbers_are_checked_in_records_that_contain_themselves(registry: Any) -> None:
    parts = {"type": "array", "items": "Tree"}
    fields = [{"name": "size", "type": "int"}, {"name": "parts", "type": parts, "default": []}]
    write = AvroSerializer(registry, json.dumps({"type": "record", "name": "Tree", "fields": fields}), subject="trees")
    assert write({"size": 1, "parts": [{"size": 2.0}]}) == b"\0\0\0\0\1" + b"\2\2\4\0\0"
    with pytest.raises(ValueError, match=r"/parts/0/size: 2\.5 is not a valid int"):
        write({"size": 1, "parts": [{"size": 2.5}]})


@pytest.mark.parametrize("value", [{"id": 7, "lines": [{"what": "tea", "amount": 2}]}, Order(7, [Line("tea", 2)])])
def test_a_proto_file_describes_any_object(registry: Any, value: Any) -> None:
    data = ProtobufSerializer(registry, PROTO, message="Order", subject="orders")(value)
    assert data == b"\0\0\0\0\1" + b"\2\2" + b"\x08\7\x12\7\x0a\3tea\x10\2"
    assert SchemaDeserializer(registry)(data) == {"id": 7, "lines": [{"what": "tea", "amount": 2}]}
    assert SchemaDeserializer(registry, Order)(data) == Order(7, [Line("tea", 2)])
    first = ProtobufSerializer(registry, PROTO, subject="orders")({"what": "tea"})
    assert first == b"\0\0\0\0\1" + b"\0" + b"\x0a\3tea"
    assert SchemaDeserializer(registry)(first) == {"what": "tea", "amount": 0}
    inner = ProtobufSerializer(registry, PROTO, message="shop.Order.Key", subject="orders")({"id": 1})
    assert inner == b"\0\0\0\0\1" + b"\4\2\0" + b"\x08\1"


def test_a_generated_class_registers_what_it_imports(registry: Any) -> None:
    pytest.importorskip("grpc_tools", reason="grpcio-tools is in the interop extra")
    from harness.proto_classes import Order as Generated

    order = Generated(id=7, lines={"tea": Generated.Line(amount=3)})
    order.paid.at.FromDatetime(AT)
    data = ProtobufSerializer(registry, Generated, subject_name="record").for_topic("orders", "value")(order)
    assert registry.subjects == {"shop/payment.proto": [1], "shop.Order": [2]}
    assert SchemaDeserializer(registry, Generated)(data) == order
    assert SchemaDeserializer(registry)(data)["paid"] == {"at": AT, "cash": False}
    line = ProtobufSerializer(registry, Generated.Line, subject="lines")(Generated.Line(amount=3))
    assert SchemaDeserializer(registry)(line) == {"amount": 3}
    with pytest.raises(TypeError, match="the serializer writes Line, not Order"):
        ProtobufSerializer(registry, Generated.Line, subject="lines")(order)
    write = ProtobufSerializer(registry, Generated, subject_name="record")
    assert write({"id": 7, "lines": {"tea": {"amount": 3}}, "paid": {"at": AT}}) == data
    with pytest.raises(ValueError, match=r"the value does not match Order: .*\"number\""):
        write({"number": 7})


@pytest.mark.parametrize(
    ("options", "subject"),
    [
        ({}, "t-key"),
        ({"subject_name": "record"}, "shop.Order"),
        ({"subject_name": "topic-record"}, "t-shop.Order"),
        ({"subject_name": lambda topic, part, record: f"{part}.{topic}.{record}"}, "key.t.shop.Order"),
        ({"subject": "mine"}, "mine"),
    ],
)
def test_a_strategy_names_the_subject(registry: Any, options: Any, subject: str) -> None:
    AvroSerializer(registry, ORDER, **options).for_topic("t", "key")
    assert list(registry.subjects) == [subject]


def test_the_schema_may_stand_in_a_header(registry: Any) -> None:
    for serializer in (
        AvroSerializer(registry, Line, id_in_header=True),
        JsonSerializer(registry, Line, id_in_header=True),
    ):
        headers: list[Any] = [("trace", b"1")]
        data = serializer.for_topic("t", "key")(Line("tea"), headers)
        number = registry.subjects["t-key"][-1]
        assert headers[1] == ("__key_schema_id", b"\1" + UUID(int=number).bytes)
        read = SchemaDeserializer(registry, Line)
        assert read_with(read, "key", data, headers) == Line("tea")
        assert serializer.for_topic("t", "key")(None, headers) is None
        assert len(headers) == 2
    message = ProtobufSerializer(registry, PROTO, message="Order", id_in_header=True)
    headers = []
    data = message.for_topic("t", "value")({"id": 1}, headers)
    assert data == b"\x08\1"
    assert read_with(SchemaDeserializer(registry), "value", data, headers) == {"id": 1, "lines": []}


def test_without_a_schema_the_newest_one_counts(registry: Any) -> None:
    registry.register("orders-value", '"string"')
    registry.register("orders-value", ORDER)
    assert AvroSerializer(registry).for_topic("orders", "value")({"id": 1}) == b"\0\0\0\0\2\2"


def test_a_schema_need_not_be_registered_by_the_program(registry: Any) -> None:
    write = AvroSerializer(registry, ORDER, register=False)
    with pytest.raises(RegistryClientError, match="no such schema"):
        write.for_topic("orders", "value")
    registry.register("orders-value", ORDER)
    assert write.for_topic("orders", "value")({"id": 1}) == b"\0\0\0\0\1\2"


def test_faults_name_their_place(registry: Any) -> None:
    schema = json.dumps({"type": "object", "properties": {"id": {"type": "integer"}}})
    with pytest.raises(ValueError, match='/id: "x" is not of type "integer"'):
        JsonSerializer(registry, schema, subject="s")({"id": "x"})
    assert JsonSerializer(registry, schema, subject="s", validate=False)({"id": "x"}).endswith(b'{"id":"x"}')
    with pytest.raises(msgspec.ValidationError, match=r"Expected `str`, got `int` - at `\$.name`"):
        SchemaDeserializer(registry, Cat)(JsonSerializer(registry, "true", subject="s")({"name": 1, "type": "Cat"}))
    with pytest.raises(ValueError, match="the value has no schema id prefix"):
        SchemaDeserializer(registry)(b'{"a": 1}')
    with pytest.raises(ValueError, match="no topic to derive the subject from"):
        AvroSerializer(registry, ORDER)({"id": 1})
    with pytest.raises(TypeError, match="AvroSerializer has no argument 'topic'"):
        AvroSerializer(registry, ORDER, topic="t")  # type: ignore[call-arg]
    with pytest.raises(
        ValueError, match="subject_name='table' is neither a function nor one of topic, record, topic-record"
    ):
        AvroSerializer(registry, ORDER, subject_name="table")  # type: ignore[arg-type]
    with pytest.raises(ValueError, match="has no record name"):
        AvroSerializer(registry, '"string"', subject_name="record").for_topic("t", "value")


def test_a_reference_is_never_looked_for_in_the_network(registry: Any) -> None:
    registry.register("line", '{"type": "object", "required": ["what"]}', "JSON")
    with socket.create_server(("127.0.0.1", 0)) as server:
        url = f"http://127.0.0.1:{server.getsockname()[1]}"
        for name in ("line.json", f"{url}/line.json"):
            schema = json.dumps({"type": "array", "items": {"$ref": name}})
            registry.register("lines", schema, "JSON", references=[Reference(name, "line", 1)])
            assert JsonSerializer(registry, subject="lines")([{"what": 1}]).endswith(b'[{"what":1}]')
            with pytest.raises(ValueError, match='/0: "what" is a required property'):
                JsonSerializer(registry, subject="lines")([{}])
            with pytest.raises(ValueError, match=f"ref '{name}' is not among the schema's references"):
                JsonSerializer(registry, schema, subject="lines")
        with pytest.raises(ValueError, match=f"{url}/draft"):
            JsonSerializer(registry, json.dumps({"$schema": f"{url}/draft"}), subject="lines")
        server.setblocking(False)
        with pytest.raises(BlockingIOError):
            server.accept()
