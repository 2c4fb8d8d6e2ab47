"""A backlog that is counted in memory gives the counts of single records. Covers: streams/operators/counting."""

from __future__ import annotations

from random import Random
from typing import Any

import pytest

from ottla.streams import App, Hopping, TestDriver, Tumbling
from ottla.streams.stores import MemoryBackend, Store
from ottla.streams.task import Input, Task


@pytest.mark.parametrize("windows", [None, Tumbling(100, grace=20), Hopping(100, 30, grace=5)])
def test_counts_timestamps_and_final_results_are_those_of_an_aggregation(
    windows: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("ottla.streams.queues.MERGED_RECORDS", 1)
    app, rng = App("shop", "127.0.0.1:1"), Random(5)
    grouped: Any = app.stream("in", key=str, value=str).group_by_key()
    grouped = grouped if windows is None else grouped.window(windows)
    tables = {
        "counted": grouped.count(name="counted"),
        "added": grouped.aggregate(int, lambda count, _: count + 1, name="added", value=int),
    }
    for name, table in tables.items():
        table.to_stream().to(name)
        if windows is not None:
            table.to_stream(emit="final").to(f"{name}-final")
    driver = TestDriver(app)
    for start in range(0, 1_000, 10):
        with driver.batch():
            for time in range(start, start + 10):
                delay = rng.choice([0] * 30 + [3, 40, 150])
                key, value = rng.choice(["a", "b", "c", None]), rng.choice(["x", "y", None])
                driver.send("in", value, key=key, timestamp_ms=max(time - delay, 0), headers={"at": b"%d" % time})
        assert driver.read_records("counted") == driver.read_records("added")
    if windows is not None:
        final = driver.read_records("counted-final")
        assert len(final) > 20
        assert final == driver.read_records("added-final")


@pytest.mark.parametrize("cause", ["restart", "idle input"])
@pytest.mark.parametrize("windows", [Tumbling(100, idle=10), Hopping(100, 30, idle=10)])
def test_each_late_record_reaches_the_late_topic_whatever_has_closed_its_window(
    windows: Hopping, cause: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("ottla.streams.queues.MERGED_RECORDS", 1)
    app = App("shop", "127.0.0.1:1", late_topic="late")
    app.stream("in", key=str, value=str).group_by_key().window(windows).count(name="counts")
    driver = TestDriver(app)
    if cause == "restart":
        driver.send("in", "in time", key="tea", timestamp_ms=1_000)
        driver.restart()
    else:
        driver.send("in", "in time", key="tea", timestamp_ms=5)
        driver.advance(1_000)
    values = [str(number) for number in range(10)]
    for start in (0, 5):
        with driver.batch():
            for value in values[start : start + 5]:
                driver.send("in", value, key="tea", timestamp_ms=5)
    assert driver.read("late", key=str, value=str) == [("tea", value) for value in values]


def task_with_backlog(app: App, keys: list[bytes | None], clock: list[int]) -> Task:
    """Return a task that has processed these keys, and expects more."""
    (part,) = app.topology.split()
    task = Task(part, 0, {spec.name: Store(spec, MemoryBackend()) for spec in part.stores}, clock=lambda: clock[0])
    for offset, key in enumerate(keys):
        task.add(Input("in", [key], [b"value"], [5], [offset], offset + 1))
        task.process(lags=True)
    return task


def test_held_counts_are_charged_to_the_write_buffer() -> None:
    app = App("shop", "127.0.0.1:1")
    app.stream("in").group_by_key().count(name="counts")
    task = task_with_backlog(app, [b"%05000d" % number for number in range(10)], [0])
    store = task.stores["counts"]
    assert store.changes() == []
    assert store.buffered_bytes > 50_000
    task.flush()
    written = Store(store.spec, MemoryBackend())
    for change in store.changes():
        written.write(*change)
    assert store.buffered_bytes == written.buffered_bytes > 50_000


def test_held_counts_reach_a_window_before_it_closes_as_idle() -> None:
    app, clock = App("shop", "127.0.0.1:1"), [0]
    windowed = app.stream("in").group_by_key().window(Tumbling(100, grace=0, idle=10))
    windowed.count(name="counts").to_stream(emit="final").to("out")
    task = task_with_backlog(app, [b"tea"] * 3, clock)
    outputs = []
    for clock[0] in (1_000, 2_000):
        outputs += task.advance(caught_up=True)
    assert [output.values for output in outputs] == [[(3).to_bytes(8)]]


def test_a_table_that_is_joined_has_each_count_at_once() -> None:
    app = App("shop", "127.0.0.1:1")
    counts = app.stream("in", key=str, value=str).group_by_key().count(name="counts")
    app.stream("probes", key=str, value=str).join(counts, lambda _, count: count, value=int).to("out")
    driver = TestDriver(app)
    with driver.batch():
        for topic in ("in", "in", "probes", "in", "probes"):
            driver.send(topic, "value", key="tea")
    assert driver.read("out", key=str, value=int) == [("tea", 2), ("tea", 3)]
