"""Which bytes are stored, which values fail their record, and classes that change. Covers: streams/values."""

import builtins
import math
import sys
from collections import Counter, defaultdict
from dataclasses import dataclass, field, make_dataclass
from datetime import date
from threading import Lock
from typing import Any
from uuid import UUID

import msgspec
import pytest

pytest.importorskip("attrs", reason="the dev extra is not installed")
pytest.importorskip("pydantic", reason="the interop extra is not installed")

import attrs
from pydantic import BaseModel, PrivateAttr, SecretStr, create_model

from harness.memory_registry import MemoryRegistry
from ottla.formats import JSON, serde_of
from ottla.streams import App, Avro, JsonSchema, Protobuf, StateError, TestDriver
from ottla.streams.values import classes
from ottla.streams.values.stored import stored


@dataclass
class Sale:
    amount: float | None
    day: date = date(2026, 1, 1)


class Login(BaseModel, frozen=True):
    token: SecretStr


class Plain(BaseModel):
    amount: int
    note: str = ""


def kept(value: Any, kind: Any = JSON) -> Any:
    serde = stored(serde_of(kind))
    return serde.deserialize(serde.serialize(value))


@pytest.mark.parametrize(
    ("kind", "value", "data"),
    [
        (JSON, {"a": [1, 0.5, None]}, b'{"a":[1,0.5,null]}'),
        (dict, JSON.deserialize(b'{"a":0.12345678901234567890}'), b'{"a":0.12345678901234567890}'),
        (Sale, Sale(1.5), b'{"amount":1.5,"day":"2026-01-01"}'),
        (Plain, Plain(amount=1), b'{"amount":1}'),
        (Plain, Plain(amount=1, note=""), b'{"amount":1,"note":""}'),
        (tuple[int, int], (1, 2), b"[1,2]"),
        (JSON, (1.5, {2}), b'py1:["tuple",1.5,["set",2]]'),
        (Sale, Sale(math.inf), b'py1:["declared",{"amount":["float","inf"],"day":["date","2026-01-01"]}]'),
    ],
)
def test_values_stay_json_unless_it_would_change_them(kind: Any, value: Any, data: bytes) -> None:
    serde = stored(serde_of(kind))
    assert serde.serialize(value) == data
    assert serde.deserialize(data) == value


def test_plain_data_comes_back_as_its_declared_type() -> None:
    assert kept({"amount": 2, "day": "2026-03-01"}, Sale) == Sale(2, date(2026, 3, 1))
    assert kept([{"amount": 2}], list[Sale]) == [Sale(2)]
    assert kept([1, 2], set[int]) == {1, 2}


@pytest.mark.parametrize("untyped", [Any, dict, dict[str, Any]])
def test_an_alias_of_an_untyped_container_keeps_the_types_of_its_parts(untyped: Any) -> None:
    type Document = untyped
    assert type(kept({"seen": Counter("aab")}, Document)["seen"]) is Counter
    assert stored(serde_of(Document)).serialize({"seen": 1}) == b'{"seen":1}'


def test_an_alias_still_counts_as_a_declared_type_for_max() -> None:
    type Document = dict[str, Any]
    app = App("a", "127.0.0.1:1")
    app.stream("in", key=str, value=Document).group_by_key().max(lambda document: document["day"], name="latest")
    driver = TestDriver(app)
    driver.send("in", {"day": "2026-01-02"}, key="ann")
    assert driver.store("latest")["ann"] == "2026-01-02"


@pytest.mark.parametrize(
    "mapping", [getattr(builtins, name) for name in ("dict", "frozendict") if name in dir(builtins)]
)
def test_a_built_in_mapping_keeps_its_type(mapping: type) -> None:
    for value in (mapping(a=1), mapping(a=(1, math.inf))):
        (copy,) = kept([value])
        assert (type(copy), copy) == (mapping, value)
    with pytest.raises(ValueError, match="would lose a NaN"):
        kept(mapping(amount=math.nan), Sale)


def test_a_class_that_cannot_be_stored_comes_back_as_an_equal_value() -> None:
    assert kept(defaultdict(lambda: 1, a=2)) == {"a": 2}


def test_private_attributes_and_fields_of_frozen_classes_are_kept() -> None:
    class Cart(BaseModel):
        _visits: int = PrivateAttr(0)

    @attrs.frozen
    class Price:
        cents: int = attrs.field(converter=lambda euros: euros * 100)

    class Fee(msgspec.Struct, frozen=True, kw_only=True, dict=True):
        cents: int

        def __post_init__(self) -> None:
            msgspec.structs.force_setattr(self, "cents", self.cents * 100)

    assert kept(Fee(cents=2), Fee) == Fee(cents=2)
    cart = Cart()
    cart._visits = 3
    assert kept(cart, Cart)._visits == 3
    assert kept(Price(2), Price).cents == 200


@pytest.mark.parametrize("operation", ["table", "aggregate", "repartition"])
@pytest.mark.parametrize(
    ("kind", "good", "bad", "reason"),
    [
        (JSON, 1, {"lock": Lock()}, "objects of type lock cannot be stored"),
        (Sale, Sale(1), {"amount": "much"}, "Expected `float | null`, got `str`"),
        (Sale, Sale(1), {"amount": math.nan}, "would lose a NaN"),
        (dict, {}, Login(token=SecretStr("t")), "would lose a NaN, an infinity or a secret"),
        (bytes, b"a", 3, "int is not bytes"),
        (bool, False, "no", "str is not a boolean"),
        (UUID, UUID(int=1), "1", "badly formed"),
    ],
)
def test_a_value_that_cannot_come_back_fails_its_own_record(
    operation: str, kind: Any, good: Any, bad: Any, reason: str
) -> None:
    app = App("a", "127.0.0.1:1", on_error="dead_letter")
    values = app.stream("in", key=str, value=str).map({"good": good, "bad": bad}.get, value=kind)
    if operation == "aggregate":
        values.group_by_key().reduce(lambda _, value: value, name="rows")
    else:
        (values if operation == "table" else values.repartition(name="again")).to_table(name="rows")
    driver = TestDriver(app)
    with driver.batch():
        for name in ("good", "bad"):
            driver.send("in", name, key="k")
    assert driver.store("rows") == {"k": good}
    (letter,) = driver.read_records("a-dead-letters")
    assert letter.value == b"bad"
    assert reason.encode() in dict(letter.headers)["__streams.errors.message"]


def test_a_function_that_fails_after_changing_its_total_leaves_no_trace() -> None:
    def add(items: list[int], item: int) -> list[int]:
        items.append(item)
        return [*items, 1 // item]

    app = App("a", "127.0.0.1:1", on_error="skip")
    app.stream("in", key=str, value=int).group_by_key().aggregate(list, add, name="totals")
    driver = TestDriver(app)
    with driver.batch():
        for item in (1, 0, 2):
            driver.send("in", item, key="k")
    assert driver.store("totals") == {"k": [1, 1, 2, 0]}


@pytest.mark.parametrize(
    ("key", "kind", "reason"), [(3, bytes, "int is not bytes"), (Login(token=SecretStr("t")), Login, "it changes")]
)
def test_a_key_that_would_change_in_a_repartition_fails_its_record(key: Any, kind: Any, reason: str) -> None:
    app = App("a", "127.0.0.1:1")
    app.stream("in").group_by(lambda _: key, key=kind, name="by").count(name="counts")
    with pytest.raises(TypeError, match=reason):
        TestDriver(app).send("in", b"")


def test_numpy_values_are_written_to_an_output_as_json() -> None:
    numpy = pytest.importorskip("numpy")
    assert JSON.serialize({"n": numpy.int64(2), "mean": numpy.float32(0.5), "all": numpy.arange(2)}) == (
        b'{"n":2,"mean":0.5,"all":[0,1]}'
    )


def test_a_number_in_text_is_not_mistaken_for_a_damaged_long() -> None:
    with pytest.raises(ValueError, match=r"long is 8 bytes, not 2: .* as text with ottla\.formats\.JSON"):
        serde_of(int).deserialize(b"12")


@pytest.mark.parametrize(
    "later",
    [
        make_dataclass("Renamed", [("amount", float), ("tags", list, field(default_factory=list))], slots=True),
        msgspec.defstruct("Renamed", [("amount", float), ("tags", list, [])]),
        create_model("Renamed", amount=(float, ...), tags=(list, [])),
        attrs.make_class("Renamed", {"amount": attrs.field(), "tags": attrs.field(factory=list)}),
    ],
)
def test_a_declared_class_may_be_renamed_and_gain_or_lose_fields(later: type) -> None:
    value = stored(serde_of(later)).deserialize(stored(serde_of(Sale)).serialize(Sale(math.inf)))
    assert (type(value), value.amount, value.tags) == (later, math.inf, [])


def test_a_new_field_needs_a_default() -> None:
    later = make_dataclass("Sale", [("amount", float), ("shop", str)])
    with pytest.raises(ValueError, match="lacks the field 'shop', which has no default"):
        stored(serde_of(later)).deserialize(stored(serde_of(Sale)).serialize(Sale(math.inf)))


def test_another_process_finds_a_class_that_is_local_or_has_moved(monkeypatch: pytest.MonkeyPatch) -> None:
    @dataclass
    class Local:
        sale: Sale

    moved = make_dataclass("MovedFromTheScript", ["amount"])
    data = stored(JSON).serialize(Local(Sale(1)))
    monkeypatch.setattr(classes, "_CLASSES", {})
    assert stored(JSON).deserialize(data) == Local(Sale(1))
    assert stored(JSON).deserialize(b'py1:["object","__main__:MovedFromTheScript",{"amount":1}]') == moved(1)


@pytest.mark.parametrize("name", ["shop:Gone", "os:system", "subprocess:Popen", "this:s"])
def test_stored_bytes_name_only_data_classes_that_are_defined(name: str) -> None:
    for packed in (["object", name, {}], ["wrapped", name, ""]):
        with pytest.raises(StateError, match="has not defined a data class of that name"):
            stored(JSON).deserialize(b"py1:" + JSON.serialize(packed))
    with pytest.raises(TypeError, match="cannot be stored"):
        stored(JSON).deserialize(b"py1:" + JSON.serialize(["text", *name.split(":"), ""]))
    assert "this" not in sys.modules


def test_a_model_keeps_its_unset_fields_and_a_default_that_was_changed_in_place() -> None:
    class Cart(BaseModel):
        note: str | None = None
        items: list[int] = []

    serde = stored(serde_of(Cart))
    assert serde.deserialize(serde.serialize(Cart(note=None))).model_fields_set == {"note"}
    cart = Cart()
    cart.items.append(1)
    assert serde.serialize(cart) == b'{"items":[1]}'


class Address(BaseModel):
    city: str = ""
    street: str = ""


class Patch(BaseModel):
    name: str = ""
    addresses: list[Address] = []


PATCH_PROTO = """syntax = "proto3"; message Patch { string name = 1; repeated Address addresses = 2; }
message Address { string city = 1; string street = 2; }"""


@pytest.mark.parametrize(("form", "schema"), [(Avro, None), (JsonSchema, None), (Protobuf, PATCH_PROTO)])
def test_a_model_keeps_its_unset_fields_in_a_registry_format(form: Any, schema: str | None) -> None:
    serde = stored(form(Patch, registry=MemoryRegistry(), schema=schema))
    for fields in ({}, {"name": "ann"}, {"name": "", "addresses": [{"city": "Graz"}]}):
        assert serde.deserialize(serde.serialize(Patch(**fields))).model_dump(exclude_unset=True) == fields
    complete = Patch(name="ann", addresses=[Address(city="Graz", street="")])
    assert serde.serialize(complete).startswith(b"\0")


def test_a_dataclass_keeps_an_attribute_that_is_not_a_field() -> None:
    @dataclass
    class Visitors:
        def __post_init__(self) -> None:
            self.names: set[str] = set()

    serde = stored(serde_of(Visitors))
    visitors = Visitors()
    visitors.names.add("ann")
    assert serde.deserialize(serde.serialize(visitors)).names == {"ann"}
