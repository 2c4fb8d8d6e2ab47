"""The input queues of a process share one budget. Covers: streams/runtime/limits/queues, streams/event_time/runs."""

import gc
import json
import sys
import tracemalloc
from collections import deque
from collections.abc import Iterator
from weakref import WeakSet

import pytest

from harness.sql_backlogs import choose_path, fetched
from harness.sql_log import CommandLog
from ottla.client import TopicPartition
from ottla.sql.operators.topology import topology_of
from ottla.streams import App
from ottla.streams.event_time import runs
from ottla.streams.queues import RECORD_OVERHEAD_BYTES
from ottla.streams.runtime.intake import Intake
from ottla.streams.runtime.limits import queues
from ottla.streams.runtime.limits.queues import QueueBudget
from ottla.streams.stores import MemoryBackend, Store
from ottla.streams.task import Input, Task

FETCH_RECORDS = 10
FETCH_BYTES = FETCH_RECORDS * (RECORD_OVERHEAD_BYTES + 2 + sys.getsizeof(b"x"))
RECORDS = 30


@pytest.fixture(autouse=True)
def no_other_workers(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(queues, "_HOLDERS", WeakSet())
    monkeypatch.setattr(runs, "_OPEN", WeakSet())


class SlowWorker:
    """Gets one fetch in each turn, from one partition after the other, and processes only one record."""

    def __init__(self, partitions: int, budget_bytes: int, *, joins: bool = False) -> None:
        app = App("shop", "")
        orders = app.stream("orders")
        if joins:
            orders.left_join(app.table("prices", name="prices"), lambda order, _: order, value=bytes).to("joined")
        (part,) = app.topology.split()
        inputs = [TopicPartition(topic, number) for topic in part.topics for number in range(partitions)]
        self.positions = dict.fromkeys(inputs, 0)
        self.paused = set(inputs)
        self.budget = QueueBudget(budget_bytes)
        self.intakes = []
        for number in range(partitions):
            task = Task(part, number, {spec.name: Store(spec, MemoryBackend()) for spec in part.stores})
            self.intakes.append(Intake(task, [TopicPartition(topic, number) for topic in part.topics], self, 0))
        self._order = deque(inputs)

    def position(self, place: TopicPartition) -> int:
        return self.positions[place]

    def lag(self, place: TopicPartition) -> int:
        return RECORDS - self.positions[place]

    def pause(self, *places: TopicPartition) -> None:
        self.paused.update(places)

    def resume(self, *places: TopicPartition) -> None:
        self.paused.difference_update(places)

    def turn(self) -> int:
        """Return the size of all queues at their fullest."""
        denied = self.budget.denied(self.intakes, 0.0)
        for intake in self.intakes:
            intake.pause_full(denied)
            for place in intake.resumable(denied):
                intake.resume(place, {place: RECORDS})
        if (place := next(self._fetchable(), None)) is not None:
            offsets = list(range(self.positions[place], self.positions[place] + FETCH_RECORDS))
            self.positions[place] += FETCH_RECORDS
            column: list[bytes | None] = [b"x"] * FETCH_RECORDS
            self.intakes[place.partition].task.add(
                Input(place.topic, column, column, offsets, offsets, offsets[-1] + 1)
            )
        held = sum(intake.task.held_bytes(place.topic) for intake in self.intakes for place in intake.inputs)
        if (ready := next((intake for intake in self.intakes if intake.is_ready(0.0)), None)) is not None:
            ready.task.process(1, ready.awaited(0.0))
        return held

    def _fetchable(self) -> Iterator[TopicPartition]:
        for _ in range(len(self._order)):
            self._order.rotate(-1)
            if (place := self._order[-1]) not in self.paused and self.lag(place):
                yield place


@pytest.mark.parametrize("budget_fetches", [0, 4])
@pytest.mark.parametrize("joins", [False, True])
def test_many_partitions_are_processed_within_the_budget(joins: bool, budget_fetches: int) -> None:
    worker = SlowWorker(20, budget_fetches * FETCH_BYTES, joins=joins)
    total = RECORDS * len(worker.positions)
    peak_bytes = max(worker.turn() for _ in range(total + 100))
    assert sum(intake.task.processed for intake in worker.intakes) == total
    # The fetch that exceeds the budget, and for each task of a join its other side.
    assert peak_bytes <= (budget_fetches + 1) * FETCH_BYTES * (2 if joins else 1)


def test_the_workers_of_a_process_share_the_budget() -> None:
    workers = [SlowWorker(20, 12 * FETCH_BYTES) for _ in range(3)]
    peak_bytes = max(sum(worker.turn() for worker in workers) for _ in range(100))
    assert 12 * FETCH_BYTES < peak_bytes <= (12 + len(workers)) * FETCH_BYTES


def test_records_that_wait_for_the_watermark_share_a_budget(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(runs, "PROCESS_BYTES_MAX", 100_000)
    partitions = [runs.SortedRuns() for _ in range(10)]
    rows: list[runs.Row] = [(offset, offset, None, None, 0, ()) for offset in range(200)]
    for partition in partitions:
        for row in rows:
            partition.add([row], 0)
    held_bytes = sum(partition._memory_bytes + partition._unsorted_bytes for partition in partitions)
    for partition in partitions:
        assert [row for taken in iter(lambda: partition.take(200), []) for row in taken] == rows  # noqa: B023
        partition.close()
    assert held_bytes <= 125_000


def test_records_that_are_deserialized_count_with_their_objects() -> None:
    app = App("shop", "")
    app.stream("orders", value=dict).to("copy")
    task = Task(app.topology.split()[0], 0, {})
    values: list[bytes | None] = [b'{"items":[{"price":%d.5},{"price":1.5}]}' % number for number in range(2_000)]
    task.add(Input("orders", [None] * 2_000, values, [0] * 2_000, list(range(2_000)), 2_000))
    serialized_bytes = task.held_bytes("orders")
    tracemalloc.start()
    try:
        task.process(1)
        allocated_bytes, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert task.held_bytes("orders") - serialized_bytes == pytest.approx(allocated_bytes, rel=0.5)


@pytest.mark.parametrize(
    ("data_type", "width", "row"),
    [
        ("BIGINT", 1, {"c0": 1}),
        ("BIGINT", 60, {f"c{number}": 1 for number in range(60)}),
        ("BIGINT", 200, {"c0": 1}),
        ("STRING", 60, {f"c{number}": "" for number in range(60)}),
        ("STRING", 1, {"c0": "x" * 5_000}),
    ],
    ids=["narrow", "wide", "absent fields", "empty strings", "long text"],
)
def test_records_that_are_decoded_in_columns_take_no_more_than_is_counted(
    data_type: str, width: int, row: dict[str, object], monkeypatch: pytest.MonkeyPatch
) -> None:
    """The budget measures the objects that such records would have, which are larger than their arrays."""
    choose_path(monkeypatch, in_columns=True)
    pyarrow = pytest.importorskip("pyarrow")
    columns = ", ".join(f"c{number} {data_type}" for number in range(width))
    (query,) = CommandLog(
        f"CREATE STREAM s (id STRING KEY, {columns}) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON');"
        "CREATE STREAM r AS SELECT * FROM s;"
    ).catalog.queries.values()
    (part,) = topology_of(query, "q").split()
    count = 500
    records = Input("s", [b"key"] * count, [json.dumps(row).encode()] * count, [0] * count, list(range(count)), count)
    warm_up, task = Task(part, 0, {}), Task(part, 1, {})
    warm_up.add(fetched(records))
    warm_up.process(1, lags=True)
    gc.collect()
    arrow_bytes = pyarrow.total_allocated_bytes()
    tracemalloc.start()
    try:
        task.add(fetched(records))
        task.process(1, lags=True)
        python_bytes, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert task.decoded_in_columns == count
    assert python_bytes + pyarrow.total_allocated_bytes() - arrow_bytes <= 1.1 * task.held_bytes("s")
