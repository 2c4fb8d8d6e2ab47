"""The sink's copies of tables without a key."""

import re
from collections import Counter
from typing import Any

import pytest
from msgspec.structs import replace

from harness.jdbc_databases import DEBEZIUM_SINK, Db
from ottla.client import ConsumerRecord, ProducerRecord
from ottla.connect.api import DataType, Header, SinkRecord, TopicPartition, struct_of
from ottla.connect.connectors.changes.errors import TableError
from ottla.connect.testing import MemoryTopics, SinkTester

COPY = {
    "insert.mode": "upsert",
    "primary.key.mode": "record_key",
    "delete.enabled": "true",
    "schema.evolution": "basic",
    "keyless.table.handling.mode": "copy",
    "collection.name.format": "t",
}
TEXT = DataType("string", optional=True)
ROW = struct_of([("note", TEXT), ("n", DataType("int32", optional=True))], name="t.Value", optional=True)
ENVELOPE = struct_of(
    [("before", ROW), ("after", ROW), ("source", struct_of([("table", TEXT)])), ("op", TEXT)], name="t.Envelope"
)
KEY = struct_of([("n", DataType("int32"))], name="t.Key")


@pytest.fixture(params=["pg", "mysql", "sqlite"])
def target(request: pytest.FixtureRequest) -> Db:
    db: Db = request.getfixturevalue(request.param)
    return db


class Events:
    """Makes change events at the next offsets of their topics."""

    def __init__(self) -> None:
        self._ends: Counter[str] = Counter()

    def event(self, operation: str, *values: Any, topic: str = "t", table: str = "t", **fields: Any) -> SinkRecord:
        row = dict(zip(("note", "n"), values, strict=False)) or None
        before, after = (row, None) if operation == "d" else (None, row)
        value = {"before": before, "after": after, "source": {"table": table}, "op": operation}
        self._ends[topic] += 1
        return SinkRecord(topic=topic, offset=self._ends[topic] - 1, value=value, value_schema=ENVELOPE, **fields)

    def delete(self, *values: Any) -> list[SinkRecord]:
        """Debezium sends a tombstone even if it has no key."""
        event = self.event("d", *values)
        self._ends[event.topic] += 1
        return [event, SinkRecord(topic=event.topic, offset=event.offset + 1, value=None)]

    def snapshot(self, *rows: tuple[Any, ...], **place: str) -> list[SinkRecord]:
        truncate = self.event("t", headers=(Header("__ottla.keyless", "true"),), **place)
        return [truncate, *(self.event("r", *row, **place) for row in rows)]


def test_a_delete_finds_one_equal_row_through_an_index(target: Db) -> None:
    events = Events()
    long = "".join(map(str, range(3000)))
    with target.sink(COPY, DEBEZIUM_SINK) as sink:
        sink.put(events.snapshot(("a", 1), ("a", 1), ("A", 1), (None, 2), (long, 3)))
        sink.put([*events.delete("a", 1), *events.delete(None, 2), *events.delete(long, 3)])
        assert sink.waiting is None
    assert sorted(target.rows()) == [("A", 1), ("a", 1)]
    if target.dialect == "postgres":
        target.run("SET enable_seqscan = off")
    condition = "hashtext(note) = 1" if target.dialect == "postgres" else "note = 'A'"
    explain = "EXPLAIN QUERY PLAN" if target.dialect == "sqlite" else "EXPLAIN"
    assert "_ottla_rows_" in str(target.run(f"{explain} SELECT * FROM t WHERE {condition} AND n = 1"))


def test_the_tombstone_of_a_delete_is_no_bad_record_even_after_a_restart(sqlite: Db) -> None:
    events = Events()
    *earlier, tombstone = [*events.snapshot(("a", 1), ("b", 2)), *events.delete("a", 1)]
    with sqlite.sink(COPY, DEBEZIUM_SINK) as sink:
        sink.put(earlier)
        sink.restart()
        sink.put([tombstone])
        assert (sink.waiting, sink.offsets) == (None, {("t", 0): tombstone.offset + 1})
    assert sqlite.rows() == [("b", 2)]


@pytest.mark.parametrize("partition", [0, 1])
def test_the_tombstone_of_a_skipped_delete_stops_no_other_table(sqlite: Db, partition: int) -> None:
    events = Events()
    delete, tombstone = events.delete("a", 1)
    other = events.event("c", "b", 2, topic="u", key={"n": 2}, key_schema=KEY)
    skipping = {"keyless.table.handling.mode": "skip", "topics": "t,u", "collection.name.format": "${topic}"}
    with sqlite.sink(COPY | skipping, DEBEZIUM_SINK) as sink:
        sink.put([delete, replace(tombstone, partition=partition), other])
        assert "change events in t have no key" in str(sink.waiting)
    assert sqlite.rows("u", columns="note") == [("b",)]


@pytest.mark.parametrize("mode", ["skip", "copy"])
@pytest.mark.parametrize("has_key_in_topic", [True, False])
def test_a_lone_tombstone_without_a_key_is_reported_until_the_table_has_one(
    sqlite: Db, has_key_in_topic: bool, mode: str
) -> None:
    """A source that unwraps sends nothing else for a delete."""
    events = Events()
    _, tombstone = events.delete("a", 1)
    consumed = ConsumerRecord("t", 0, tombstone.offset + 1, 0, b"2" if has_key_in_topic else None, b"")
    with sqlite.sink(COPY | {"keyless.table.handling.mode": mode}, DEBEZIUM_SINK) as sink:
        sink.put([tombstone])
        assert "change events in t have no key" in str(sink.waiting)
        sink.put([events.event("r", "b", 2, key={"n": 2}, key_schema=KEY, original=consumed)])
        assert ("have no key" in str(sink.waiting)) != has_key_in_topic


@pytest.mark.parametrize("mode", ["skip", "copy"])
def test_a_table_that_loses_its_key_while_its_partition_is_held_is_reported(sqlite: Db, mode: str) -> None:
    events = Events()
    settings = {"keyless.table.handling.mode": mode, "topics": "t,u", "collection.name.format": "${topic}"}
    with sqlite.sink(COPY | settings | {"flush.retry.delay.ms": "0"}, DEBEZIUM_SINK) as sink:
        sink.put([events.event("r", "a", 1, topic=topic, key={"n": 1}, key_schema=KEY) for topic in "tu"])
        sqlite.run("CREATE TRIGGER broken BEFORE INSERT ON t BEGIN INSERT INTO missing VALUES (1); END")
        sink.put([events.event("c", "b", 2, key={"n": 2}, key_schema=KEY)])
        delete, tombstone = events.delete("a", 1)
        sink.put([delete, tombstone])
        sqlite.run("DROP TRIGGER broken")
        sink.flush()
        assert sorted(sqlite.rows(columns="note")) == [("a",), ("b",)]
        assert "change events in t have no key" in str(sink.waiting)
        assert sink.offsets["t", 0] == delete.offset


def test_a_difference_is_in_the_status_after_a_restart_and_until_a_snapshot(target: Db) -> None:
    events = Events()
    with target.sink(COPY, DEBEZIUM_SINK) as sink:
        sink.put([*events.snapshot(("a", 1)), events.event("d", "b", 2)])
        sink.restart()
        sink.put([events.event("c", "c", 3)])
        assert "a row that the source has deleted was not found" in str(sink.waiting)
        sink.put(events.snapshot(("a", 1)))
        assert sink.waiting is None


def test_events_at_the_offsets_of_lost_ones_are_not_taken_for_repeats(sqlite: Db) -> None:
    topics = MemoryTopics()
    for _ in range(4):
        topics.append(ProducerRecord("t", b""))
    config = {"connector.class": DEBEZIUM_SINK, "connection.url": sqlite.url, "topics": "t", **COPY}
    with SinkTester(config, topics=topics) as sink:
        events = Events()
        sink.put(events.snapshot(("a", 1), ("b", 2), ("c", 3)))
        sink.offsets.clear()
        sink.restart()
        sink.put(Events().snapshot(("a", 1)))
        assert (len(sqlite.rows()), sink.waiting) == (3, None)

        topics._ends["t"][0] = 3  # As after the start from an older copy of the disks.
        sink.offsets = {TopicPartition("t", 0): 2}
        sink.restart()
        events = Events()
        events.snapshot(("a", 1))
        sink.put([events.event("c", "d", 4)])
        assert "its topic has lost events that it has applied" in str(sink.waiting)
        sink.put(events.snapshot(("a", 1), ("d", 4)))
        assert (sorted(sqlite.rows()), sink.waiting) == ([("a", 1), ("d", 4)], None)


@pytest.mark.parametrize("other", [{"topic": "u"}, {"table": "u"}])
def test_a_second_table_does_not_empty_the_copy_of_the_first(sqlite: Db, other: dict[str, str]) -> None:
    events = Events()
    with sqlite.sink(COPY | {"topics": "t,u"}, DEBEZIUM_SINK) as sink:
        sink.put(events.snapshot(("a", 1)))
        try:
            sink.put(events.snapshot(("b", 2), **other))
            problem = str(sink.waiting)
        except TableError as error:  # The task has no other partition to go on with.
            problem = str(error)
    assert "it can copy only one table" in problem
    assert sqlite.rows() == [("a", 1)]


@pytest.mark.parametrize("truncates", [True, False])
def test_the_truncate_of_a_table_with_a_key_is_applied_or_reported(sqlite: Db, truncates: bool) -> None:
    events = Events()
    with sqlite.sink(COPY | {"truncate.enabled": str(truncates)}, DEBEZIUM_SINK) as sink:
        sink.put([events.event("c", "a", 1, key={"n": 1}, key_schema=KEY), events.event("t")])
        assert ("a truncate in t was skipped" in str(sink.waiting)) != truncates
    assert len(sqlite.rows()) == (0 if truncates else 1)


@pytest.mark.parametrize("begins_late", [False, True])
def test_a_snapshot_does_not_empty_a_users_table(sqlite: Db, begins_late: bool) -> None:
    sqlite.run("CREATE TABLE t (note TEXT, n INTEGER)", "INSERT INTO t VALUES ('mine', 0)")
    events = Events()
    puts = [[events.event("c", "a", 1)] if begins_late else [], events.snapshot(("a", 1))]
    with sqlite.sink(COPY, DEBEZIUM_SINK) as sink, pytest.raises(TableError, match="the sink has not written"):
        list(map(sink.put, puts))
    assert sqlite.rows() == [("mine", 0)]


def test_a_snapshot_keeps_a_copy_with_a_users_rows_under_another_name(target: Db) -> None:
    events = Events()
    with target.sink(COPY, DEBEZIUM_SINK) as sink:
        sink.put([*events.snapshot(("a", 1), ("b", 2)), events.event("d", "b", 2)])
        sink.put(events.snapshot(("a", 1), ("c", 3)))
        assert sink.waiting is None
        sink.put([events.event("d", "c", 3)])
        target.run("INSERT INTO t VALUES ('mine', 0)")
        sink.put(events.snapshot(("d", 4)))
        sink.restart()
        sink.put(events.snapshot(("e", 5)))
        kept = re.search(r"had rows that the sink has not written.* kept in (\w+)", str(sink.waiting))
        assert kept is not None
        assert (target.rows(), target.rows(kept[1])) == ([("e", 5)], [("a", 1), ("mine", 0)])
        target.run(f"DROP TABLE {kept[1]}")
        sink.flush()
        assert sink.waiting is None
