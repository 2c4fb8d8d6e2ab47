"""Records go through a task in the order of their times, and errors name the record. Covers: streams/task,
streams/operators."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

import pytest

from ottla.formats.registry_client import RegistryClientError
from ottla.formats.serdes import Serde, serde_of
from ottla.services.errors import is_retriable
from ottla.streams import App, RecordError, StateError
from ottla.streams.stores import MemoryBackend, Store
from ottla.streams.task import Input, Task, UnavailableError, refuse

Row = tuple[Any, Any, int]
"""Key, value and time."""


def task_of(app: App, *, failed: Callable[[RecordError], None] = refuse) -> Task:
    """Return the only task of a program."""
    (part,) = app.topology.split()
    return Task(part, 0, {spec.name: Store(spec, MemoryBackend()) for spec in part.stores}, failed=failed)


def records(topic: str, rows: Sequence[Row], *, key: Any = str, value: Any = int, offset: int = 0) -> Input:
    write_key, write_value = serde_of(key).serialize, serde_of(value).serialize
    return Input(
        topic,
        [None if one is None else write_key(one) for one, _, _ in rows],
        [None if one is None else write_value(one) for _, one, _ in rows],
        [time for _, _, time in rows],
        list(range(offset, offset + len(rows))),
        offset + len(rows),
    )


def written(task: Task, *, value: Any = int, records_max: int | None = None) -> list[Row]:
    read = serde_of(value).deserialize
    return [
        (None if key is None else key.decode(), None if data is None else read(data), time)
        for output in task.process(records_max)
        for key, data, time in zip(output.keys, output.values, output.timestamps, strict=True)
    ]


def joining() -> App:
    app = App("shop", "127.0.0.1:1")
    table = app.table("prices", key=str, value=int, name="prices")
    app.stream("orders", key=str, value=int).left_join(table, lambda one, price: [one, price]).to("out")
    return app


def test_a_stream_meets_a_table_as_it_was_at_that_time() -> None:
    task = task_of(joining())
    task.add(records("orders", [("a", number, number * 10) for number in range(5)]))
    task.add(records("prices", [("a", 100, 10), ("a", 200, 25), ("a", None, 30)]))
    assert written(task, value=list) == [
        ("a", [0, None], 0),
        ("a", [1, 100], 10),
        ("a", [2, 100], 20),
        ("a", [3, None], 30),
        ("a", [4, None], 40),
    ]
    assert task.positions == {"orders": 5, "prices": 3}


def test_records_are_processed_in_steps() -> None:
    task = task_of(joining())
    task.add(records("orders", [("a", number, number) for number in range(10)], offset=100))
    assert task.queued("orders") == 10
    assert task.can_process(["orders"])
    assert not task.can_process(["prices"])
    assert [row[2] for row in written(task, value=list, records_max=3)] == [0, 1, 2]
    assert task.positions == {"orders": 103}
    assert [row[2] for row in written(task, value=list, records_max=100)] == list(range(3, 10))
    assert written(task, value=list) == []
    assert task.positions == {"orders": 110}


def test_a_position_skips_offsets_that_no_record_has() -> None:
    task = task_of(joining())
    task.add(Input("orders", [b"a", b"a"], [b"\0" * 8] * 2, [1, 2], [3, 7], 12))
    written(task, value=list, records_max=1)
    assert task.positions == {"orders": 7}
    written(task, value=list)
    assert task.positions == {"orders": 12}


def test_an_aggregate_sends_each_key_of_a_batch_once_with_the_newest_time() -> None:
    app = App("shop", "127.0.0.1:1")
    sums = app.stream("in", key=str, value=int).group_by_key().reduce(lambda one, other: one + other, name="sums")
    sums.to_stream().to("out")
    task = task_of(app)
    task.add(records("in", [("a", 1, 30), ("b", 5, 20), ("a", 2, 10)]))
    assert written(task) == [("a", 3, 30), ("b", 5, 20)]
    task.add(records("in", [("a", 3, 15)]))
    assert written(task) == [("a", 6, 30)]


def test_records_without_key_or_value_are_left_out_of_aggregates_and_joins() -> None:
    app = App("shop", "127.0.0.1:1")
    app.stream("in", key=str, value=int).group_by_key().count(name="counts").to_stream().to("out")
    task = task_of(app)
    task.add(records("in", [(None, 1, 1), ("a", None, 2), ("a", 1, 3)]))
    assert written(task) == [("a", 1, 3)]
    task = task_of(joining())
    task.add(records("prices", [(None, 1, 1)]))
    task.add(records("orders", [(None, 1, 2), ("a", None, 3)]))
    assert written(task, value=list) == [(None, [1, None], 2)]


def test_a_value_that_the_program_changes_in_place_is_stored_as_it_was_returned() -> None:
    def add(total: list[int], one: int) -> list[int]:
        total.append(one)
        return total

    app = App("shop", "127.0.0.1:1")
    lists = app.stream("in", key=str, value=int).group_by_key().aggregate(list, add, name="lists", value=list)
    lists.to_stream().map(lambda total: total.clear() or total).to("out")
    task = task_of(app)
    for number in range(3):
        task.add(records("in", [("a", number, number)]))
        written(task, value=list)
    assert task.stores["lists"].get("a") == [0, 1, 2]


def dividing(**options: Any) -> App:
    app = App("shop", "127.0.0.1:1", **options)
    stream = app.stream("in", key=str, value=int).map(lambda one: 100 // one, value=int)
    stream.to("out")
    stream.group_by_key().count(name="counts").to_stream().to("counted")
    return app


@pytest.mark.parametrize("bad", [0, 4, 9])
def test_a_function_that_fails_names_the_record(bad: int) -> None:
    task = task_of(dividing())
    task.add(records("in", [("a", int(number != bad), number) for number in range(10)], offset=50))
    with pytest.raises(RecordError, match=f"in-0, offset {50 + bad}: ZeroDivisionError") as caught:
        task.process()
    assert (caught.value.topic, caught.value.partition, caught.value.offset) == ("in", 0, 50 + bad)
    assert isinstance(caught.value.__cause__, ZeroDivisionError)


def test_a_record_that_cannot_be_decoded_is_named() -> None:
    errors: list[RecordError] = []
    task = task_of(dividing(), failed=errors.append)
    task.add(Input("in", [b"a", b"\xff"], [b"ab", b"\0" * 8], [1, 2], [5, 6], 7))
    task.process()
    value, key = map(str, errors)
    assert value == "in-0, offset 5: the value cannot be deserialized as long: long is 8 bytes, not 2"
    assert key.startswith(
        "in-0, offset 6: the key cannot be deserialized as string: 'utf-8' codec can't decode byte 0xff"
    )


def test_skipped_records_leave_no_trace_and_the_others_count_once() -> None:
    skipped: list[int] = []
    task = task_of(dividing(), failed=lambda error: skipped.append(error.offset))
    bad = {3, 4, 17, 31}
    task.add(records("in", [("a", int(number not in bad), number) for number in range(32)]))
    rows = written(task)
    assert skipped == sorted(bad)
    assert [row[2] for row in rows if row[1] == 100] == [number for number in range(32) if number not in bad]
    assert task.stores["counts"].get("a") == 28
    assert task.positions == {"in": 32}


def test_a_result_of_the_wrong_type_is_an_error_of_its_record() -> None:
    app = App("shop", "127.0.0.1:1")
    grouped = app.stream("in", key=str, value=int).group_by_key()
    grouped.aggregate(int, lambda _, one: "text" if one == 7 else one, name="last", value=int)
    task = task_of(app)
    task.add(records("in", [("a", 1, 1), ("b", 7, 2)]))
    with pytest.raises(RecordError, match="offset 1: "):
        task.process()


def test_state_of_another_type_ends_the_program_though_it_skips_records() -> None:
    app = App("shop", "127.0.0.1:1")
    app.stream("in", key=str, value=int).group_by_key().aggregate(dict, lambda total, _: total, name="totals")
    skipped: list[RecordError] = []
    task = task_of(app, failed=skipped.append)
    task.stores["totals"].backend.write({b"a": (serde_of(int).serialize(1), 0)}, 1)
    task.add(records("in", [("a", 1, 0)]))
    with pytest.raises(StateError, match="the store 'totals' has a value that cannot be deserialized as json"):
        task.process()
    assert not skipped


@pytest.mark.parametrize("place", ["deserializer", "function"])
def test_records_are_not_left_out_while_the_registry_does_not_answer(place: str) -> None:
    asked = 0

    def ask(value: Any) -> Any:
        nonlocal asked
        asked += 1
        raise RegistryClientError("the schema registry cannot be queried: refused")

    app = App("shop", "127.0.0.1:1")
    read = Serde("order", bytes, ask) if place == "deserializer" else int
    app.stream("orders", value=read).map(ask).to("out")
    left_out: list[RecordError] = []
    task = task_of(app, failed=left_out.append)
    task.add(records("orders", [("a", number, 0) for number in range(8)], offset=20))
    with pytest.raises(UnavailableError, match=r"orders-0, from offset 20: .*cannot be queried: refused"):
        task.process()
    assert (left_out, asked, task.positions) == ([], 1, {})


@pytest.mark.parametrize("status", [401, 409])
def test_a_permanent_error_of_the_registry_is_no_fault_of_the_record(status: int) -> None:
    def refuse_schema(_: Any) -> bytes:
        raise RegistryClientError("refused", status)

    app = App("shop", "127.0.0.1:1")
    app.stream("orders").to("out", value=Serde("order", refuse_schema, bytes))
    skipped: list[RecordError] = []
    task = task_of(app, failed=skipped.append)
    task.add(records("orders", [("a", 1, 0)]))
    with pytest.raises(TypeError, match="refused") as raised:
        task.process()
    assert not is_retriable(raised.value)
    assert skipped == []


def test_a_schema_that_the_registry_does_not_have_is_a_fault_of_the_record() -> None:
    def ask(_: bytes) -> Any:
        raise RegistryClientError("there is no schema with id 7", 404, 40403)

    app = App("shop", "127.0.0.1:1")
    app.stream("orders", value=Serde("order", bytes, ask)).to("out")
    task = task_of(app)
    task.add(records("orders", [("a", 1, 0)]))
    with pytest.raises(
        RecordError, match="orders-0, offset 0: the value cannot be deserialized as order: there is no schema"
    ):
        task.process()
