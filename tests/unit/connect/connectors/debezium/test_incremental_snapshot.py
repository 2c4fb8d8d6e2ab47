"""The window between reading a chunk and emitting it."""

from itertools import count
from typing import Any
from unittest.mock import Mock

import pytest

from ottla.connect.api import DataType, Setting, Type
from ottla.connect.connectors.debezium.events import Events, source_schema
from ottla.connect.connectors.debezium.filters import TableId
from ottla.connect.connectors.debezium.incremental import Chunk, IncrementalSnapshot, UnreadableTableError
from ottla.connect.connectors.debezium.names import Names
from ottla.connect.connectors.debezium.options import capture_options
from ottla.connect.connectors.debezium.settings import COMMON
from ottla.connect.connectors.debezium.signals import Signals
from ottla.connect.connectors.debezium.snapshot_queue import Request, SnapshotQueue
from ottla.connect.connectors.debezium.tables import Column, TableSchema, TableSchemas
from ottla.connect.connectors.debezium.value_types import ValueType
from ottla.settings.definition import Definition

TABLE = TableId("public", "t")
ADDRESS = (Setting("database.hostname", Type.STRING, "", "db"), Setting("database.port", Type.INT, "", 1))
CONFIG = Definition(*COMMON, *ADDRESS).parse({"topic.prefix": "shop"})
NAMES = Names.parse(CONFIG, has_schemas=True)


def schema(*names: str) -> TableSchema:
    columns = [Column(name=name, type=ValueType(DataType("int32"))) for name in names]
    schemas = TableSchemas(capture_options(CONFIG).columns, NAMES, source_schema("test"))
    return TableSchema(schemas, TABLE, columns, ["id"])


class Window:
    """A snapshot that holds a chunk of three rows until the stream is at position 10."""

    def __init__(self) -> None:
        context = Mock(**{"offsets.return_value": []})
        context.name = "cdc"
        self.table, self.position, self.reads = schema("id", "n", "big"), 0, 0
        self.queue, self.events = SnapshotQueue(context, "shop"), Events(CONFIG, context, NAMES, "test")
        self.snapshot = IncrementalSnapshot(self.queue, self, self.events)
        self.queue.backfill(TABLE, "a test", keeps_keys=True)
        self.snapshot.step()

    def read_chunk(self, request: Request) -> Chunk:
        self.reads += 1
        rows = [self.table.decode([number, 0, 99]) for number in (1, 2, 3)]
        return Chunk(table=self.table, rows=rows, source={}, position=10, rest=None)

    def has_streamed(self, position: int) -> bool:
        return self.position >= position

    def close(self) -> list[tuple[Any, ...]]:
        self.position = 10
        while self.snapshot.step():
            pass
        return [tuple(record.value["after"].values()) for record in self.events.take()]


@pytest.fixture
def window() -> Window:
    return Window()


def test_a_chunk_waits_for_the_stream(window: Window) -> None:
    assert window.snapshot.step()
    assert window.events.take() == []
    assert len(window.close()) == 3
    assert window.queue.pending == {}


def test_a_streamed_change_supersedes_its_row(window: Window) -> None:
    window.snapshot.changed(window.table, {"id": 1})
    window.snapshot.changed(window.table, {"id": 2}, {"id": 2, "n": 5, "big": 7})
    assert window.close() == [(3, 0, 99)]


def test_a_change_without_a_toast_value_updates_its_row(window: Window) -> None:
    window.snapshot.changed(window.table, {"id": 2}, {"id": 2, "n": 5, "big": None}, ["big"])
    assert window.close() == [(1, 0, 99), (2, 5, 99), (3, 0, 99)]


def test_such_a_change_with_a_newer_schema_causes_another_read(window: Window) -> None:
    window.snapshot.changed(schema("id", "big", "new"), {"id": 2}, {"id": 2, "big": None, "new": 1}, ["big"])
    assert (len(window.close()), window.reads) == (3, 2)


def test_a_truncate_empties_the_chunk(window: Window) -> None:
    window.snapshot.truncated()
    assert window.close() == []


def test_a_stopped_snapshot_emits_nothing(window: Window) -> None:
    window.queue.complete(TABLE)
    assert window.close() == []


def test_tables_that_keep_failing_do_not_hold_back_later_ones(window: Window, monkeypatch: pytest.MonkeyPatch) -> None:
    window.close()
    # Each attempt takes longer than any backoff, as when it waits for a lock.
    clock = Mock(**{"monotonic.side_effect": count(step=60)})
    monkeypatch.setattr("ottla.connect.connectors.debezium.retries.time", clock)
    read_chunk = Mock(side_effect=UnreadableTableError("it is locked"))
    monkeypatch.setattr(window, "read_chunk", read_chunk)
    for name in "abc":
        window.queue.backfill(TableId("public", name), "a test", keeps_keys=True)
    for _ in range(6):
        window.snapshot.step()
    assert [call.args[0].table.name for call in read_chunk.call_args_list] == list("abcabc")
    assert len(window.snapshot.problems) == 3


@pytest.mark.parametrize(("is_invalid_query", "expected"), [(False, ["a", "b"]), (True, ["b"])])
def test_a_later_signal_replaces_only_a_condition_that_is_invalid(
    window: Window, monkeypatch: pytest.MonkeyPatch, is_invalid_query: bool, expected: list[str]
) -> None:
    window.close()
    clock = Mock(**{"monotonic.side_effect": count(step=60)})
    monkeypatch.setattr("ottla.connect.connectors.debezium.retries.time", clock)
    signals = Signals(window.queue, window.snapshot, window.events, lambda: [TABLE])
    failure = UnreadableTableError("it fails", is_invalid_query=is_invalid_query)
    chunk = window.read_chunk(Request(TABLE, "incremental"))
    read_chunk = Mock(side_effect=[failure, failure, chunk, chunk])
    monkeypatch.setattr(window, "read_chunk", read_chunk)
    for condition in "ab":
        signals.handle("execute-snapshot", f'{{"data-collections": [".*"], "additional-condition": "{condition}"}}')
        window.snapshot.step()
    window.close()
    assert [call.args[0].condition for call in read_chunk.call_args_list[2:]] == expected
