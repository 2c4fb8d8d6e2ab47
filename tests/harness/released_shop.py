"""Continues the work in an archive of `tools/release_fixture/shop.py`, and computes its results in plain Python."""

from __future__ import annotations

import json
import struct
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from itertools import product
from pathlib import Path
from typing import Any

import pytest

from harness.processes import wait_until
from ottla.client import ConfigResource, KafkaError, TopicPartition
from ottla.client.sync import Admin
from release_fixture import shop
from release_fixture.archives import archives_of, name_of
from release_fixture.shop import BLOCKER, MINUTE, TICK, Event
from release_fixture.topics import read, unread

TIMEOUT_SECONDS = 90
NEW_EVENTS = [
    # These fall into the open windows, and the one at minute 12 merges two sessions.
    *shop.clicks(2, (12, 66, 130), 9),
    # Buffered records get a first partner, a second one, or one that is just too late.
    *shop.payments(2, 15, (10, 19, 20, 21, 25)),
    *shop.payments(2, 16, (22,)),
    *shop.orders(2, 14, (25, 31, 32, 33, 40)),
    *shop.accounts(2, 20, {3: 5, 4: None, 17: 0}),
    Event("regions", "r0", {"title": "renamed-again"}, shop.at(2, 20)),
    Event("regions", "r5", None, shop.at(2, 20)),
    Event("regions", "r6", {"title": "founded"}, shop.at(2, 20)),
]
LATE_CLICKS = shop.clicks(0, (3,), 12)
"""Their windows were closed by the release."""

Window = tuple[str, int, int]
"""A user, and the start and the end of a window."""


def recoveries(subject: str) -> list[Any]:
    """Return the parameters of a fixture: each archive, with the places that its state can come from."""
    cases = [(archive, "directory") for archive in archives_of(subject, "stopped")]
    cases += product(archives_of(subject, "killed"), ("directory-and-changelogs", "changelogs"))
    return [pytest.param((archive, source), id=f"{name_of(archive)}-from-{source}") for archive, source in cases]


def empty_changelogs(bootstrap: str, containing: str = "") -> None:
    """Delete the records of all changelogs, so that state can only come from the state directory."""
    with Admin(bootstrap) as admin:
        names = [topic.name for topic in admin.list_topics()]
        changelogs = [name for name in names if name.endswith("-changelog") and containing in name]
        policy = {"cleanup.policy": "compact,delete"}
        admin.alter_configs({ConfigResource("topic", name): policy for name in changelogs})
        ends = {
            TopicPartition(record.topic, record.partition): record.offset + 1 for record in read(bootstrap, *changelogs)
        }
        results = admin.delete_records(ends)
    assert results
    assert not any(isinstance(result, KafkaError) for result in results.values())
    assert read(bootstrap, *changelogs) == []


@dataclass(frozen=True, kw_only=True)
class Finished:
    """A cluster whose applications have got the rest of their input."""

    bootstrap: str
    events: list[Event]
    """All input, before and after the upgrade, without ticks and late clicks."""

    def records(self, topic: str, decode: Callable[[bytes], Any] = json.loads) -> list[tuple[bytes, Any]]:
        """Return the keys and values of an output topic, without the results of ticks."""
        return [
            (record.key, None if record.value is None else decode(record.value))
            for record in read(self.bootstrap, topic)
            if not record.key.startswith(TICK.encode())
        ]


def finish(directory: Path, bootstrap: str) -> Finished:
    """Send new input to the running applications, and then close all their windows."""
    notes = json.loads((directory / "shop.json").read_text())
    # A broker would abort the transaction when it times out, but that depends on the age of the archive.
    with Admin(bootstrap) as admin:
        admin.fence_producers([BLOCKER])
    for events in (NEW_EVENTS + LATE_CLICKS, shop.ticks(10)):
        shop.send(bootstrap, events)
        wait_until(
            lambda: not unread(bootstrap, notes["groups"]),
            seconds=TIMEOUT_SECONDS,
            what="the commit of all input",
            pause=0.2,
        )
    events = [Event(*fields) for fields in notes["events"]] + NEW_EVENTS
    return Finished(bootstrap=bootstrap, events=[event for event in events if not event.key.startswith(TICK)])


def assert_eventually(actual: Callable[[], Any], expected: Any) -> None:
    """Wait for a result. One that stays wrong fails with both values."""
    assert expected
    try:
        wait_until(lambda: actual() == expected, seconds=20, what="the result", pause=0.2)
    except TimeoutError:
        pytest.fail(f"expected {expected}\nbut found {actual()}")


def time_window(key: bytes, size: int) -> Window:
    """Parse the key of a window with a fixed size."""
    (start,) = struct.unpack(">q", key[-8:])
    return key[:-8].decode(), start, start + size


def session_window(key: bytes) -> Window:
    end, start = struct.unpack(">qq", key[-16:])
    return key[:-16].decode(), start, end


def latest(changes: Iterable[tuple[Any, Any]]) -> dict[Any, Any]:
    """Return the table that a stream of changes leads to."""
    return {key: value for key, value in dict(changes).items() if value is not None}


def clicks_of(events: list[Event]) -> Iterator[tuple[str, int, int]]:
    """Yield the user, the timestamp and the amount of each click."""
    for event in events:
        if event.topic == "clicks":
            yield event.value["name"], event.timestamp, event.value["amount"]


def hopping_sums(events: list[Event], size: int, advance: int) -> dict[Window, int]:
    sums: dict[Window, int] = defaultdict(int)
    for user, time, amount in clicks_of(events):
        for start in range(time - time % advance, time - size, -advance):
            sums[user, start, start + size] += amount
    return dict(sums)


def sliding_sums(events: list[Event], size: int) -> dict[Window, int]:
    """A window ends at each click, and one begins just after it. Both ends are inclusive."""
    sums: dict[Window, int] = defaultdict(int)
    starts = {(user, start) for user, time, _ in clicks_of(events) for start in (time - size, time + 1)}
    for (owner, start), (user, time, amount) in product(starts, clicks_of(events)):
        if user == owner and start <= time <= start + size:
            sums[user, start, start + size] += amount
    return dict(sums)


def session_sums(events: list[Event], gap: int) -> dict[Window, int]:
    sums: dict[Window, int] = {}
    session = ("", 0, 0)
    for user, time, amount in sorted(clicks_of(events)):
        owner, start, end = session
        if user == owner and time - end <= gap:
            total = sums.pop(session) + amount
            session = (user, start, time)
        else:
            total = amount
            session = (user, time, time)
        sums[session] = total
    return sums


def table_of(events: list[Event], topic: str) -> dict[str, dict[str, Any]]:
    return latest((event.key, event.value) for event in events if event.topic == topic)


def late_clicks_too(events: list[Event]) -> list[Event]:
    """Return the input of the operators that have no windows."""
    return events + LATE_CLICKS


def located(events: list[Event]) -> list[tuple[str, int, str]]:
    """Return the user, the amount and the city of each click. An unknown city is empty."""
    cities = {user: row["city"] for user, row in table_of(events, "users").items()}
    return sorted((user, amount, cities.get(user, "")) for user, _, amount in clicks_of(late_clicks_too(events)))


def pairs(events: list[Event], *, outer: bool) -> list[tuple[str, str, str]]:
    """Return the order's id, the item and the receipt of each result of the join. A missing side is empty."""
    orders = [event for event in events if event.topic == "orders"]
    payments = [event for event in events if event.topic == "payments"]
    results = [
        (order.key, order.value["item"], payment.value["receipt"])
        for order, payment in product(orders, payments)
        if order.key == payment.value["purchase"] and abs(order.timestamp - payment.timestamp) <= 10 * MINUTE
    ]
    if outer:
        matched = {text for result in results for text in result}
        results += [(order.key, order.value["item"], "") for order in orders if order.value["item"] not in matched]
        unmatched = [payment.value for payment in payments if payment.value["receipt"] not in matched]
        results += [(payment["purchase"], "", payment["receipt"]) for payment in unmatched]
    return sorted(results)


def titles(events: list[Event]) -> dict[str, str]:
    """Return the title of the region of each account that has one."""
    regions = table_of(events, "regions")
    accounts = table_of(events, "accounts")
    return {key: regions[row["region"]]["title"] for key, row in accounts.items() if row["region"] in regions}
