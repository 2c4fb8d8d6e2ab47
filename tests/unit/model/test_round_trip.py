"""Generated event classes and values come back equal, or are refused when they are written.

Covers: model/event_classes, client/_history/event_codec, formats/serdes.
"""

import json
import math
from collections.abc import Callable
from dataclasses import dataclass, field, make_dataclass
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from enum import Enum
from random import Random
from typing import Any, NamedTuple
from uuid import UUID
from zoneinfo import ZoneInfo

import msgspec
import pytest

from ottla.client import ConsumerRecord
from ottla.client._history.event_codec import EventCodec
from ottla.formats import JSON, serde_of
from ottla.streams import App
from ottla.streams.testing import TestDriver as Driver


class Color(Enum):
    RED = "red"


@dataclass
class Payment:
    amount: int


@dataclass
class CardPayment(Payment):
    digits: str


@dataclass
class Paid:
    payment: Payment


class Closed(msgspec.Struct):
    reason: str = ""


class Sample(NamedTuple):
    kind: Any
    value: Any
    is_kept: bool = True


NATIVE = [Sample(int, -(2**62)), Sample(str, "é\n"), Sample(float, 0.1), Sample(bool, True), Sample(int | None, None)]
DECLARED = [
    Sample(Decimal, Decimal("9.90")),
    Sample(date, date(2027, 1, 4)),
    Sample(datetime, datetime(2027, 1, 4, 1, 2, 3, 4, tzinfo=UTC)),
    Sample(timedelta, timedelta(microseconds=-1)),
    Sample(UUID, UUID(int=7)),
    Sample(bytes, b"\xff"),
    Sample(Color, Color.RED),
    Sample(frozenset[int], frozenset({1, 2})),
    Sample(dict[int, int], {12: 2}),
    Sample(tuple[int, str], (1, "a")),
    Sample(Payment, Payment(5)),
]
CHANGED = [
    *(Sample(Any, sample.value, is_kept=False) for sample in DECLARED),
    Sample(Payment, CardPayment(5, "4242"), is_kept=False),
    Sample(float, math.inf, is_kept=False),
    Sample(float | None, math.nan, is_kept=False),
    Sample(float, 2**60 + 1, is_kept=False),
    Sample(int, "5", is_kept=False),
]


def generate(rng: Random, depth: int) -> Sample:
    """Return a type and a value, and whether each of the value's parts is one that JSON keeps under its type."""
    if depth == 0:
        return rng.choice(rng.choice([NATIVE, NATIVE, DECLARED, DECLARED, CHANGED]))
    kind, value, is_kept = generate(rng, depth - 1)
    match rng.randrange(3):
        case 0:
            return Sample(list[kind], [value, value], is_kept)  # type: ignore[valid-type]
        case 1:
            return Sample(dict[str, kind], {"a": value}, is_kept)  # type: ignore[valid-type]
    return generate_event(rng, depth - 1)


def generate_event(rng: Random, depth: int) -> Sample:
    samples = [generate(rng, rng.randint(0, depth)) for _ in range(rng.randint(1, 3))]
    makers: list[Callable[..., type]] = [make_dataclass, msgspec.defstruct]
    fields = [(f"field{index}", sample.kind) for index, sample in enumerate(samples)]
    kind = rng.choice(makers)(f"Event{rng.randrange(10**9)}", fields)
    return Sample(kind, kind(*(sample.value for sample in samples)), all(sample.is_kept for sample in samples))


def codec_of(events: Any = None, serializer: Any = None, deserializer: Any = None) -> EventCodec:
    return EventCodec("t", events, serializer=serializer, deserializer=deserializer, key_serializer=None)


async def append(codec: EventCodec, event: Any) -> bytes:
    [record] = await codec.encode(await codec.key("k"), [event])
    assert record.value is not None
    return record.value


async def load(codec: EventCodec, data: bytes) -> Any:
    [event], _ = await codec.decode([ConsumerRecord("t", 0, 0, 0, b"k", data)])
    return event


async def test_generated_events_are_equal_for_every_reader_or_refused_by_every_writer() -> None:
    rng = Random(62)
    samples = [generate_event(rng, 2) for _ in range(150)]
    assert 30 < sum(sample.is_kept for sample in samples) < 120
    for kind, event, is_kept in samples:
        for events in (kind, kind | Closed):
            store = codec_of(events)
            serde = serde_of(events)
            if not is_kept:
                with pytest.raises(ValueError, match=r"would change|could not be loaded"):
                    await append(store, event)
                with pytest.raises(ValueError, match=r"would change|could not be read"):
                    serde.serialize(event)
                continue
            for data in (await append(store, event), serde.serialize(event)):
                assert await load(store, data) == event
                assert serde.deserialize(data) == event


async def test_the_refusal_names_the_field_and_its_advice_works() -> None:
    event = Paid(CardPayment(5, "4242"))
    with pytest.raises(ValueError, match=r"\$\.payment would be read as Payment, not as CardPayment"):
        await append(codec_of(Paid), event)
    with pytest.raises(ValueError, match=r"\$\[1\]\.payment .*ottla\.formats\.JSON"):
        serde_of(list[Paid]).serialize([Paid(Payment(1)), event])
    assert JSON.serialize(event) == b'{"payment":{"amount":5,"digits":"4242"}}'
    exact = make_dataclass("Paid", [("payment", CardPayment)])
    assert await load(codec_of(exact), await append(codec_of(exact), exact(event.payment))) == exact(event.payment)


async def test_a_store_compares_fields_whatever_equality_a_class_has() -> None:
    by_identity = make_dataclass("Seen", [("at", datetime)], eq=False)
    repeated_hour = datetime(2027, 10, 31, 2, 30, fold=1, tzinfo=ZoneInfo("Europe/Berlin"))
    assert await append(codec_of(by_identity), by_identity(repeated_hour)) == (
        b'{"type":"Seen","at":"2027-10-31T02:30:00+01:00"}'
    )
    uncompared = make_dataclass("Noted", [("note", Any, field(compare=False))])
    with pytest.raises(ValueError, match=r"\$\.note would be read as str, not as Decimal"):
        await append(codec_of(uncompared), uncompared(Decimal(1)))


async def test_the_serializers_of_an_application_are_checked_too() -> None:
    store = codec_of(serializer=msgspec.json.encode, deserializer=json.loads)
    assert await append(store, {"a": [1]}) == b'{"a":[1]}'
    assert await append(store, Payment(1)) == b'{"amount":1}'
    with pytest.raises(ValueError, match="without one of its keys of type int"):
        await append(store, {1: 2})


async def test_events_of_earlier_releases_load_even_if_they_would_now_be_refused() -> None:
    stored = b'{"type":"Paid","payment":{"amount":5,"digits":"4242"}}'
    assert await load(codec_of(Paid | Closed), stored) == Paid(Payment(5))
    assert serde_of(Paid | Closed | None).deserialize(stored) == Paid(Payment(5))
    with pytest.raises(ValueError, match="'type' is missing"):
        serde_of(Paid | Closed).deserialize(b"{}")


def test_a_serde_converts_plain_data_to_the_declared_type() -> None:
    serde = serde_of(Paid)
    for value in ({"payment": {"amount": 1}}, Paid({"amount": 1})):  # type: ignore[arg-type]
        assert serde.deserialize(serde.serialize(value)) == Paid(Payment(1))


def test_streams_read_store_and_write_a_union() -> None:
    app = App("projection", "127.0.0.1:1")
    events = app.stream("events", key=str, value=Paid | Closed)
    events.to_table(name="latest").to_stream().to("latest")
    events.map(lambda _: Paid(CardPayment(1, "4"))).filter(lambda _: is_changing).to("other", value=Paid)
    is_changing = False
    with Driver(app) as driver:
        for event in (Paid(Payment(1)), Closed("done")):
            driver.send("events", event, key="k")
        assert driver.read("latest", value=Paid | Closed) == [(b"k", Paid(Payment(1))), (b"k", Closed("done"))]
        is_changing = True
        with pytest.raises(TypeError, match="would be read as Payment"):
            driver.send("events", Closed(), key="k")
