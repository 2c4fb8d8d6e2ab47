"""The input of the streams application and the SQL queries, and the steps that leave their work half done.

Windows and joins have a grace period of one day, and a day's events lie within its first hours. So results do not
depend on the order in which partitions are read. Ticks are events that only advance time, in every partition.

| step | input | state that it leaves |
|---|---|---|
| 1 | the tables | rows and subscriptions |
| 2 | day 0 | windows, buffers and timers, which step 3 closes |
| 3 | day 2 | final results of day 0; open windows, buffers and timers of day 2 |
| 4 | day 2 | unread records in the repartition topics |
| 5 | day 2 | input that the release may not have committed |
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Sequence
from typing import Any, NamedTuple

from ottla.client import ConfigResource, NewTopic, TopicPartition
from ottla.client.sync import Admin, Producer
from release_fixture.release import Release, wait_until
from release_fixture.topics import committed_offsets, read, unread

PARTITIONS = 3
MINUTE = 60_000
DAY = 24 * 60 * MINUTE
DAY_0 = 1_704_067_200_000
"""2024-01-01: any retention that counts from the records' timestamps is exceeded from the start."""
INPUTS = ("clicks", "orders", "payments", "users", "accounts", "regions")
USERS = ("ann", "bob", "cid", "dee", "eve", "fay", "gus")
TICK = "~"
"""The keys of ticks begin with it."""
TICK_KEYS = tuple(f"{TICK}{number}" for number in range(12))
BLOCKER = "blocker"
"""The transactional id of the transaction that holds up the readers of repartition topics."""
ORDER_HEADER = "__ottla.order"
"""A repartitioned record has it if its task has written a later timestamp before."""


class Event(NamedTuple):
    """A record. The key's hash selects its partition, unless it has one."""

    topic: str
    key: str
    value: dict[str, Any] | None
    timestamp: int
    partition: int | None = None


def at(day: int, minute: int = 0) -> int:
    """Return the timestamp of a minute of a day."""
    return DAY_0 + day * DAY + minute * MINUTE


def clicks(day: int, minutes: Sequence[int], first: int) -> list[Event]:
    """Return a click of each user after each of the minutes. A sum of amounts tells which of them it includes."""
    events = []
    for number, minute in enumerate(minutes, start=first):
        for index, user in enumerate(USERS):
            value = {"name": user, "amount": (index + 1) * 4**number}
            partition = (number + index) % PARTITIONS
            events.append(Event("clicks", f"{user}-{number}", value, at(day, minute + index), partition))
    return events


def orders(day: int, minute: int, ids: Iterable[int]) -> list[Event]:
    """Return an order for each id."""
    return [Event("orders", f"o{number}", {"item": f"item-{number}-{minute}"}, at(day, minute)) for number in ids]


def payments(day: int, minute: int, ids: Iterable[int]) -> list[Event]:
    """Return a payment for each id of an order. Payments have keys of their own, so a join repartitions them."""
    events = []
    for number in ids:
        value = {"purchase": f"o{number}", "receipt": f"receipt-{number}-{minute}"}
        events.append(Event("payments", f"p{number}", value, at(day, minute), number % PARTITIONS))
    return events


def accounts(day: int, minute: int, regions: dict[int, int | None]) -> list[Event]:
    """Return rows that assign accounts to regions. None deletes an account."""
    events = []
    for account, region in regions.items():
        value = None if region is None else {"region": f"r{region}"}
        events.append(Event("accounts", f"a{account}", value, at(day, minute)))
    return events


def ticks(day: int) -> list[Event]:
    """Return events that advance the time of every input and repartition partition of the streams to a day."""
    events = []
    for key in TICK_KEYS:
        events.append(Event("orders", key, {"item": TICK}, at(day)))
        for partition in range(PARTITIONS):
            events.append(Event("clicks", key, {"name": key, "amount": 0}, at(day), partition))
            events.append(Event("payments", key, {"purchase": key, "receipt": TICK}, at(day), partition))
    return events


def send(bootstrap: str, events: Iterable[Event]) -> None:
    """Write events, and wait until they are acknowledged."""
    with Producer(bootstrap) as producer:
        receipts = []
        for event in events:
            value = None if event.value is None else json.dumps(event.value).encode()
            receipts.append(
                producer.send_soon(
                    event.topic, value, key=event.key.encode(), partition=event.partition, timestamp_ms=event.timestamp
                )
            )
        for receipt in receipts:
            receipt.result()


class Shop:
    """Feeds the applications of a release, and saves what it has sent as `shop.json`."""

    def __init__(self, release: Release) -> None:
        self._release = release
        self._events: list[Event] = []
        self._inputs: dict[str, Sequence[str]] = {}
        self._repartitions: list[str] = []
        with Admin(release.bootstrap) as admin:
            admin.create_topics(NewTopic(name, PARTITIONS) for name in INPUTS)

    def fill_state(self, inputs: dict[str, Sequence[str]]) -> None:
        """Run steps 1 to 3. `inputs` has the input topics of each consumer group."""
        self._inputs = inputs
        with Admin(self._release.bootstrap) as admin:
            wait_until(lambda: _are_stable(admin, inputs), "the applications' start")
            topics = [topic.name for topic in admin.list_topics()]
            # The changelogs of windows and joins would expire by the timestamps of their records.
            admin.alter_configs({ConfigResource("topic", name): {"retention.ms": "-1"} for name in topics})
        self._repartitions = [name for name in topics if name.endswith(("-repartition", "-topic"))]
        users = [Event("users", user, {"city": f"city-of-{user}"}, at(-1)) for user in USERS[:-1]]
        regions = [Event("regions", f"r{number}", {"title": f"region-{number}"}, at(-1)) for number in range(6)]
        self._send(users + regions + accounts(-1, 0, {number: number % 7 for number in range(14)}))
        self._wait_until_processed(repartitioned=False)
        self._send(clicks(0, (1, 8, 40), 0) + orders(0, 5, range(6)) + payments(0, 9, range(3, 9)))
        self._wait_until_processed()
        self._send(ticks(2) + clicks(2, (2, 19, 61), 3) + orders(2, 5, range(10, 28)) + payments(2, 9, range(25, 37)))
        self._wait_until_processed()

    def fill_repartition_topics(self) -> None:
        """Run step 4: the applications write to their repartition topics, behind an open transaction."""
        bootstrap = self._release.bootstrap
        self._release.open_transaction(BLOCKER, *self._repartitions)
        moves = accounts(2, 1, {0: 1, 1: None, 2: 6, 14: 2, 15: 3, 16: 4})
        renamed = [Event("regions", f"r{number}", {"title": f"renamed-{number}"}, at(2, 1)) for number in (2, 3)]
        self._send(clicks(2, (5, 64), 6) + payments(2, 11, range(10, 16)) + moves + renamed)

        def has_read_inputs() -> bool:
            return not any(partition.topic in INPUTS for partition in unread(bootstrap, self._inputs))

        wait_until(has_read_inputs, "the commit of the inputs")
        backlog = unread(bootstrap, self._inputs, "read_uncommitted")
        for topic in self._repartitions:
            # One record of each partition is the blocker's.
            filled = [number for number in range(PARTITIONS) if backlog[TopicPartition(topic, number)] > 1]
            if len(filled) < 2:
                raise RuntimeError(f"{topic} has unread records only in the partitions {filled}")
        waiting = read(bootstrap, *self._repartitions, isolation="read_uncommitted")
        if not any(name == ORDER_HEADER for record in waiting for name, _ in record.headers):
            raise RuntimeError("no repartitioned record has an order time")

    def send_last_input(self) -> None:
        """Run step 5."""
        self._send(clicks(2, (22,), 8) + orders(2, 12, range(28, 31)) + payments(2, 13, range(16, 19)))

    def abort_blocker(self) -> None:
        """Abort the open transaction, while no application runs, and check that committed records are unread."""
        with Admin(self._release.bootstrap) as admin:
            admin.fence_producers([BLOCKER])

        def has_backlog() -> bool:
            backlog = unread(self._release.bootstrap, self._inputs)
            return {partition.topic for partition in backlog} >= set(self._repartitions)

        wait_until(has_backlog, "unread records in each repartition topic")

    def _send(self, events: list[Event]) -> None:
        send(self._release.bootstrap, events)
        self._events += events
        notes = {"events": self._events, "groups": list(self._inputs), "repartitions": self._repartitions}
        self._release.note("shop.json", notes)

    def _wait_until_processed(self, *, repartitioned: bool = True) -> None:
        """`repartitioned`: each repartition topic has had records by now."""
        bootstrap = self._release.bootstrap
        sent = {event.topic for event in self._events}

        def has_offsets(admin: Admin, group: str) -> bool:
            expected = sent.intersection(self._inputs[group])
            if repartitioned:
                expected.update(topic for topic in self._repartitions if topic.startswith(f"{group}-"))
            return {partition.topic for partition in committed_offsets(admin, group)} >= expected

        with Admin(bootstrap) as admin:
            wait_until(lambda: all(has_offsets(admin, group) for group in self._inputs), "the first commits")
        wait_until(lambda: not unread(bootstrap, self._inputs), "the processing of the input")


def _are_stable(admin: Admin, groups: Iterable[str]) -> bool:
    return {group.group_id for group in admin.list_groups(states=["Stable"])} >= set(groups)
