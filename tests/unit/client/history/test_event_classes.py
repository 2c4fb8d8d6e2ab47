"""The stored form of events, and the events and classes that a store refuses before it sends anything."""

from dataclasses import dataclass, make_dataclass
from datetime import date
from decimal import Decimal
from typing import Annotated, Any, Literal

import msgspec
import pytest
from msgspec import Struct

from ottla.client import Append, ConfigError, EventStore, NewEvent, sync, upgrade_from
from ottla.formats import serde_of
from ottla.model.event_classes import EventClasses

UNUSED = "127.0.0.1:1"


@dataclass
class Paid:
    amount: Decimal
    items: int = 1


@dataclass
class Measured:
    readings: list[float | None]


class Strict(Struct, forbid_unknown_fields=True):
    pass


class Closed(Struct, tag="closed"):
    pass


@pytest.mark.parametrize(
    ("event", "stored"),
    [(Paid(Decimal("0.10")), b'{"type":"Paid","amount":"0.10","items":1}'), (Closed(), b'{"type":"closed"}')],
)
def test_the_stored_form_does_not_depend_on_the_union(event: Any, stored: bytes) -> None:
    assert EventClasses([type(event)]).serialize(event) == stored
    assert EventClasses([Paid, Closed]).deserialize(stored) == event


@pytest.mark.parametrize(
    "events", [dict, Strict, Paid | None, Paid | make_dataclass("Paid", []), make_dataclass("A", ["type"])]
)
def test_classes_that_cannot_be_told_apart_are_refused(events: Any) -> None:
    with pytest.raises(ConfigError, match="events"):
        EventStore(UNUSED, "t", events)


@pytest.mark.parametrize(
    ("key", "events", "expected", "message"),
    [
        ("k", [Paid(Decimal(1)), Paid(Decimal(1), "2")], -1, "index 1 could not be loaded again.*items"),
        ("k", [Closed()], -1, "not one of the event classes"),
        ("k", [None], -1, "cannot be None"),
        ("k", Paid(Decimal(1)), -1, "must be a list"),
        (None, [], -1, "must be str or bytes"),
        ("k", [], None, "expected an integer"),
        ("k", [], -2, "at least -1"),
        ("k", [], "41", "not a version id"),
        ("k", [NewEvent(Paid(Decimal(1)), "a"), Paid(Decimal(1))], -1, "some events have an id"),
        ("k", [NewEvent(Paid(Decimal(1)), "a")] * 2, -1, "the same id"),
        ("k", [NewEvent(Paid(Decimal(1)), "")], -1, "cannot be empty"),
        ("k", [NewEvent(Paid(Decimal(1)), headers={"ottla.event.id": b"a"})], -1, "reserved"),
        ("k", [NewEvent(Paid(Decimal(1)), headers=[(1, b"a")])], -1, "name must be str"),
    ],
)
async def test_wrong_appends_are_refused(key: Any, events: Any, expected: Any, message: str) -> None:
    with pytest.raises((TypeError, ValueError), match=message):
        await EventStore(UNUSED, "t", Paid).append(key, events, expected=expected)


async def test_an_event_that_would_be_loaded_as_another_is_refused() -> None:
    refunded = make_dataclass("Refunded", ["amount"])(Decimal(1))
    store = EventStore(UNUSED, "t", serializer=msgspec.json.encode, deserializer=serde_of(Paid))
    with pytest.raises(TypeError, match="Refunded, but would be loaded as Paid"):
        await store.append("k", [refunded], expected=-1)


async def test_a_float_is_not_stored_as_null() -> None:
    with pytest.raises(ValueError, match=r"readings\[1\] would be read as NoneType, not as float"):
        await EventStore(UNUSED, "t", Measured).append("k", [Measured([None, float("inf")])], expected=-1)


def test_blocking_clients_that_were_not_started_advise_a_plain_with() -> None:
    producer = sync.Producer(UNUSED)
    store = sync.EventStore(UNUSED, "t")
    for call in (lambda: producer.send("t"), lambda: producer.send_many("t", [b"v"]), lambda: store.load("k")):
        with pytest.raises(RuntimeError, match="enter its `with` block"):
            call()
    producer.close()
    store.close()


@pytest.mark.parametrize(
    ("appends", "message"),
    [([Append("k", [b""], -1)] * 2, "occurs twice"), ([Append("k", [], -1)], "no events"), (["k"], "list of Append")],
)
async def test_wrong_appends_to_several_keys_are_refused(appends: Any, message: str) -> None:
    with pytest.raises((TypeError, ValueError), match=message):
        await EventStore(UNUSED, "t").append_many(appends)


def to_cents(fields: dict[str, Any]) -> dict[str, Any]:
    return {"cents": 100 * fields["euros"]} if "euros" in fields else fields


@upgrade_from("Added", lambda fields: {"euros": fields["amount"]})
@upgrade_from("Credited")
@upgrade_from("Deposited", to_cents)
@dataclass
class Deposited:
    cents: int


@pytest.mark.parametrize(
    "stored",
    [b'{"type":"Added","amount":2}', b'{"type":"Credited","euros":2}', b'{"type":"Deposited","cents":200}'],
)
def test_stores_and_projections_upgrade_old_events(stored: bytes) -> None:
    for serde in (EventClasses([Deposited, Closed]), serde_of(Deposited | Closed), serde_of(Deposited)):
        assert serde.deserialize(stored) == Deposited(200)


async def test_unfit_upgrades_are_refused() -> None:
    with pytest.raises(ConfigError, match="upgraded from it: Added"):
        EventStore(UNUSED, "t", Deposited | make_dataclass("Added", []))
    always = upgrade_from("A", lambda fields: {"cents": 100 * fields["cents"]})(make_dataclass("A", [("cents", int)]))
    with pytest.raises(ValueError, match=r"cents would be read as another int"):
        await EventStore(UNUSED, "t", always).append("k", [always(1)], expected=-1)


async def test_pydantic_models_are_events() -> None:
    pydantic = pytest.importorskip("pydantic")
    model = pydantic.create_model
    strict = model("Due", __config__={"extra": "forbid", "strict": True}, day=(date, pydantic.Field(alias="Day")))
    tagged = model("Tagged", type=(Literal["tag"], "tag"))
    loose = model("Loose", __config__={"extra": "allow"}, value=(Any, None))
    holder = make_dataclass("Holder", [("part", loose)])
    union = strict | tagged | loose | holder
    due = strict(Day=date(2027, 1, 4))
    classes = EventClasses([strict, tagged, loose, holder])
    assert classes.serialize(due) == b'{"type":"Due","Day":"2027-01-04"}'
    assert classes.serialize(tagged()) == b'{"type":"tag"}'
    assert serde_of(strict).deserialize(classes.serialize(due)) == due
    for event in (due, tagged(), loose(more=1), holder(loose(value=[1]))):
        for serde in (serde_of(union), serde_of(Annotated[union, "discriminator"])):
            assert classes.deserialize(serde.serialize(event)) == serde.deserialize(classes.serialize(event)) == event
    for changing in (loose(value=Decimal(1)), loose(more=date(2027, 1, 4))):
        with pytest.raises(ValueError, match="would be read as str"):
            await EventStore(UNUSED, "t", union).append("k", [changing], expected=-1)
        with pytest.raises(ValueError, match="would be read as str"):
            serde_of(union).serialize(changing)


def test_the_serde_of_one_model_writes_what_it_cannot_read_back() -> None:
    pydantic = pytest.importorskip("pydantic")
    order = pydantic.create_model(
        "Order",
        order_id=(int, pydantic.Field(serialization_alias="orderId")),
        note=(str, pydantic.Field(exclude=True)),
        card=(pydantic.SecretStr, ...),
    )
    value = order(order_id=1, note="internal", card="4111")
    written = b'{"orderId":1,"card":"**********"}'
    assert serde_of(order).serialize(value) == written
    assert serde_of(list[order]).serialize([value]) == b"[%b]" % written  # type: ignore[valid-type]  # made at run time
