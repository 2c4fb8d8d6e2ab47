"""The stored form of events, and the events and classes that a store refuses before it sends anything."""

from dataclasses import dataclass, make_dataclass
from decimal import Decimal
from typing import Any

import pytest
from msgspec import Struct

from ottla.client import ConfigError, EventStore, sync
from ottla.client._history.event_classes import EventClasses

UNUSED = "127.0.0.1:1"


@dataclass
class Paid:
    amount: Decimal
    items: int = 1


class Closed(Struct, tag="closed"):
    pass


@pytest.mark.parametrize(
    ("event", "stored"),
    [(Paid(Decimal("0.10")), b'{"type":"Paid","amount":"0.10","items":1}'), (Closed(), b'{"type":"closed"}')],
)
def test_the_stored_form_does_not_depend_on_the_union(event: Any, stored: bytes) -> None:
    assert EventClasses(type(event)).serialize(event) == stored
    assert EventClasses(Paid | Closed).deserialize(stored) == event


@pytest.mark.parametrize(
    "events", [dict, Paid | None, Paid | make_dataclass("Paid", []), make_dataclass("A", ["type"])]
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
    ],
)
async def test_wrong_appends_are_refused(key: Any, events: Any, expected: Any, message: str) -> None:
    with pytest.raises((TypeError, ValueError), match=message):
        await EventStore(UNUSED, "t", Paid).append(key, events, expected=expected)


def test_blocking_clients_that_were_not_started_advise_a_plain_with() -> None:
    producer = sync.Producer(UNUSED)
    store = sync.EventStore(UNUSED, "t")
    for call in (lambda: producer.send("t"), lambda: producer.send_many("t", [b"v"]), lambda: store.load("k")):
        with pytest.raises(RuntimeError, match="enter its `with` block"):
            call()
    producer.close()
    store.close()
