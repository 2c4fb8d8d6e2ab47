"""What an application does with the tombstone of an erasure. Covers: streams/operators/erasures."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import nullcontext
from typing import Any

import pytest

from ottla.model import TopicPartition
from ottla.operations.applications.loss_counts import ERASED, from_entries
from ottla.streams import App, Processor, Record, Tumbling
from ottla.streams.testing import TestDriver

HEADERS = (("ottla.erased", b"true"),)


def send(driver: TestDriver, script: str, topic: str = "events") -> None:
    """Send a record for each word: ``a3`` is an event of the key ``a``, and ``a!`` erases that key."""
    for key, amount in script.split():
        if amount == "!":
            driver.send(topic, None, key=key, headers=HEADERS)
        else:
            driver.send(topic, {"n": int(amount)}, key=key)


def unapplied(driver: TestDriver) -> int:
    """Return how many erasures the tasks would commit as not applied."""
    found = [
        from_entries(TopicPartition(topic, task.partition), task.loss_ledger.entries(topic))
        for task in driver._run.tasks
        for topic in task.topology.topics
    ]
    return sum(counts.by_reason.get(ERASED, 0) for counts in found if counts is not None)


def amount(event: dict[str, int]) -> int:
    return event["n"]


BY_KEY: dict[str, tuple[Callable[[Any], Any], int, int]] = {
    "count": (lambda events: events.group_by_key().count(name="t"), 1, 1),
    "sum": (lambda events: events.group_by_key().sum(amount, name="t"), 5, 3),
    "ttl": (lambda events: events.group_by_key().sum(amount, name="t", ttl="1h"), 5, 3),
    "functions": (lambda events: events.filter(amount).map(amount).group_by_key().reduce(max, name="t"), 5, 3),
    "repartitioned": (lambda events: events.group_by_key(name="keys").sum(amount, name="t"), 5, 3),
    "table": (lambda events: events.map(amount).to_table(name="t"), 5, 3),
}


@pytest.mark.parametrize("is_backlog", [False, True])
@pytest.mark.parametrize("case", BY_KEY)
def test_a_table_by_key_forgets_the_key_and_begins_again(case: str, is_backlog: bool) -> None:
    build, of_a, of_b = BY_KEY[case]
    app = App("view", "unused")
    build(app.stream("events", key=str, value=dict)).to_stream().to("out", value=int)
    driver = TestDriver(app, partitions=2)
    script = "a7 b3 c1 a9 a! c! d! a5"
    if is_backlog:
        with driver.batch():
            send(driver, script)
    else:
        send(driver, script)
    assert unapplied(driver) == 0
    driver.restart()
    assert driver.store("t") == {"a": of_a, "b": of_b}
    last = {record.key: record for record in driver.read_records("out", key=str, value=int)}
    assert (last["a"].value, last["c"].value, last["c"].headers) == (of_a, None, HEADERS)


def test_a_plain_tombstone_leaves_an_aggregate_as_it_is() -> None:
    app = App("view", "unused")
    app.stream("events", key=str, value=dict).group_by_key().count(name="t")
    driver = TestDriver(app)
    send(driver, "a1")
    driver.send("events", None, key="a", headers={"other": b"header"})
    assert driver.store("t") == {"a": 1}


KEEPING: dict[str, Callable[[Any, App], Any]] = {
    "other key": lambda events, _: events.group_by(amount, key=int, name="n").count(name="t"),
    "window": lambda events, _: events.group_by_key().window(Tumbling("1h", grace=0)).count(name="t"),
    "join": lambda events, app: events.join(app.table("rows", key=str, name="rows"), lambda e, _: e).to("out"),
    "joined table": lambda events, app: (
        app.stream("other", key=str).join(events.to_table(name="t"), lambda _, row: row).to("out")
    ),
    "changes": lambda events, _: events.to_table(name="t").to_stream().group_by_key().count(name="n"),
    "routed": lambda events, _: events.to(lambda event: f"out-{event['n']}"),
    "guarded sink": lambda events, _: events.filter(bool).sink(lambda records: [amount(r.value) for r in records]),
}


@pytest.mark.parametrize("case", KEEPING)
def test_an_erasure_that_cannot_be_applied_is_counted(case: str) -> None:
    app = App("view", "unused")
    KEEPING[case](app.stream("events", key=str, value=dict), app)
    with TestDriver(app) as driver:
        send(driver, "a1 b2 a! b3")
        assert unapplied(driver) == 1


@pytest.mark.parametrize("name", [None, "keys"])
def test_the_records_of_another_topic_are_not_erased(name: str | None) -> None:
    app = App("view", "unused")
    app.stream("events", "others", key=str, value=dict).group_by_key(name=name).sum(amount, name="t")
    driver = TestDriver(app)
    send(driver, "a2", "others")
    send(driver, "a1 a!")
    assert (driver.store("t"), unapplied(driver)) == ({"a": 3}, 1)


class UnderOneKey(Processor[str, Any, str, Any]):
    def process(self, record: Record[str, Any]) -> None:
        self.context.forward("all", record.value)


REKEYED: dict[str, Callable[[Any], Any]] = {
    "table": lambda events: events.to_table(name="rows").to_stream().map_pairs(lambda _, row: ("all", row), key=str),
    "records": lambda events: events.records().map_pairs(lambda _, record: ("all", record.value), key=str),
    "processor": lambda events: events.process(UnderOneKey, key=str),
}


@pytest.mark.parametrize("case", REKEYED)
def test_an_erasure_never_deletes_another_key(case: str) -> None:
    app = App("view", "unused")
    REKEYED[case](app.stream("events", key=str, value=dict)).group_by_key(name="all").count(name="t")
    driver = TestDriver(app)
    send(driver, "a1 b2 a!")
    assert (driver.store("t"), unapplied(driver)) == ({"all": 2}, 1)


def test_a_regrouped_table_takes_the_row_back() -> None:
    app = App("view", "unused")
    totals = app.stream("events", key=str, value=dict).group_by_key().sum(amount, name="totals")
    totals.group_by(lambda total: total % 2, key=int, name="parity").count(name="t")
    driver = TestDriver(app)
    send(driver, "a1 b3 a!")
    assert (driver.store("t"), unapplied(driver)) == ({1: 1}, 0)


def test_a_sink_of_the_records_gets_the_tombstone() -> None:
    received: list[Any] = []
    app = App("view", "unused")
    app.stream("events", key=str, value=dict).sink(received.extend)
    with TestDriver(app) as driver:
        send(driver, "a!")
        assert unapplied(driver) == 0
    assert [(record.key, record.value, record.headers) for record in received] == [("a", None, HEADERS)]


def double(total: int) -> int:
    return total * 2


def count(events: Any) -> Any:
    return events.group_by_key().count(name="t")


NEVER_NULL: dict[str, Callable[[Any], Any]] = {
    "count": lambda events: count(events).to_stream(),
    "updates": lambda events: count(events).to_stream(emit="update"),
    "ttl": lambda events: events.group_by_key().count(name="t", ttl="1h").to_stream(),
    "view": lambda events: count(events).map(int).to_stream(),
    "copy": lambda events: count(events).map(int, name="copy").to_stream(),
    "table of changes": lambda events: count(events).to_stream().to_table(name="copy").to_stream(),
    "filtered table": lambda events: events.filter(bool).map(amount).to_table(name="t").to_stream(),
}


@pytest.mark.parametrize("is_backlog", [False, True])
@pytest.mark.parametrize("case", NEVER_NULL)
def test_the_tombstone_passes_the_functions_after_an_aggregate(case: str, is_backlog: bool) -> None:
    app = App("view", "unused")
    totals = NEVER_NULL[case](app.stream("events", key=str, value=dict))
    totals.filter(lambda total: total > 0).map(double).to("out", value=int)
    driver = TestDriver(app)
    with driver.batch() if is_backlog else nullcontext():
        send(driver, "a1 b1 c1 a! c! c1")
    assert (driver.store("t"), unapplied(driver)) == ({"b": 1, "c": 1}, 0)
    last = {record.key: (record.value, record.headers) for record in driver.read_records("out", key=str, value=int)}
    assert last == {"a": (None, HEADERS), "b": (2, ()), "c": (2, ())}


UNREACHABLE: dict[str, Callable[[Any, Callable[[Any], None]], Any]] = {
    "sink": lambda totals, see: totals.to_stream().sink(lambda records: [see(record.value) for record in records]),
    "records": lambda totals, see: totals.to_stream().records().peek(lambda record: see(record.value)),
    "routed": lambda totals, see: totals.to_stream().to(lambda total: see(total) or "out", value=int),
    "other key": lambda totals, see: totals.to_stream().select_key(see, key=int),
    "repartitioned": lambda totals, see: totals.to_stream().repartition(name="again").peek(see),
    "suppressed": lambda totals, see: totals.suppress(0, name="held").to_stream().peek(see),
    "current": lambda totals, see: totals.current(name="now").to_stream().peek(see),
}


@pytest.mark.parametrize("case", UNREACHABLE)
def test_a_function_after_an_aggregate_that_cannot_be_passed_is_counted(case: str) -> None:
    seen: list[int | None] = []
    app = App("view", "unused")
    UNREACHABLE[case](count(app.stream("events", key=str, value=dict)), seen.append)
    with TestDriver(app) as driver:
        send(driver, "a1 a! b1")
        erasures = unapplied(driver)
    assert (seen, erasures) == ([1, 1], 1)


def test_a_join_of_aggregates_passes_on_its_updates_and_deletes_its_row() -> None:
    app = App("view", "unused")
    totals = count(app.stream("events", key=str, value=dict))
    others = app.stream("others", key=str, value=dict).group_by_key().sum(amount, name="others")
    joined = others.outer_join(totals, lambda other, total: (other or 0) + (total or 0))
    joined.to_stream().map(double).to("out", value=int)
    driver = TestDriver(app)
    send(driver, "a5", "others")
    send(driver, "a1 b1 a! b!")
    written = [(record.key, record.value, record.headers) for record in driver.read_records("out", key=str, value=int)]
    assert (written[-2:], unapplied(driver)) == ([("a", 10, ()), ("b", None, ())], 0)


def test_the_functions_after_a_table_of_the_topic_get_its_deletions() -> None:
    seen: list[int | None] = []
    app = App("view", "unused")
    app.table("events", key=str, value=dict, name="t").map(amount).to_stream().peek(seen.append)
    driver = TestDriver(app)
    send(driver, "a1 a!")
    assert (seen, unapplied(driver)) == ([1, None], 0)


BEHIND_A_REPARTITION: dict[str, tuple[Callable[[Any], Any], int]] = {
    "count": (lambda changes: changes.group_by_key(name="keys").count(name="n"), 1),
    "window": (lambda changes: changes.group_by_key(name="keys").window(Tumbling("1h", grace=0)).count(name="n"), 1),
    "twice": (lambda changes: changes.repartition(name="first").group_by_key(name="keys").count(name="n"), 1),
    "table": (lambda changes: changes.repartition(name="keys").to_table(name="n"), 0),
    "regrouped": (lambda changes: changes.to_table(name="u").group_by(amount, key=int, name="g").count(name="n"), 0),
}


@pytest.mark.parametrize("case", BEHIND_A_REPARTITION)
def test_changes_that_are_aggregated_behind_a_repartition_topic_are_counted(case: str) -> None:
    build, expected = BEHIND_A_REPARTITION[case]
    app = App("view", "unused")
    build(app.stream("events", key=str, value=dict).to_table(name="t").to_stream())
    driver = TestDriver(app)
    send(driver, "a1 b2 a!")
    assert unapplied(driver) == expected
