"""Hand-written change events in topics, and the tasks of a sink for them."""

import json
from collections.abc import Generator, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from copy import deepcopy
from itertools import count
from typing import Any, Self

from harness.histories.remedies import tables_to_leave_out
from ottla.client import ProducerRecord, TopicPartition
from ottla.connect.api.output import StoredRecord
from ottla.connect.tasks.contexts import owner_of
from ottla.connect.testing import MemoryTopics, SinkTester


class Json(str):
    __slots__ = ()


class JsonText(str):
    """Of PostgreSQL's `json`, from a source that names the column's type."""

    __slots__ = ()


class Timestamp(int):
    __slots__ = ()


class Time(int):
    __slots__ = ()


class Cents(str):
    """A decimal of scale 2 as JSON has it: its unscaled bytes in Base64."""

    __slots__ = ()


SCHEMAS: dict[type, dict[str, Any]] = {
    Cents: {"type": "bytes", "name": "org.apache.kafka.connect.data.Decimal", "parameters": {"scale": "2"}},
    bool: {"type": "boolean"},
    int: {"type": "int32"},
    float: {"type": "double"},
    str: {"type": "string"},
    Json: {"type": "string", "name": "io.debezium.data.Json"},
    JsonText: {
        "type": "string",
        "name": "io.debezium.data.Json",
        "parameters": {"__debezium.source.column.type": "JSON"},
    },
    Timestamp: {"type": "int64", "name": "io.debezium.time.MicroTimestamp"},
    Time: {"type": "int64", "name": "io.debezium.time.MicroTime"},
}


class _Topics(MemoryTopics):
    """They count as compacted once a key has been removed."""

    def __init__(self, partitions: int) -> None:
        super().__init__(partitions)
        self.removed: set[bytes] = set()

    def records(self, topic: str) -> list[StoredRecord]:
        return [record for record in super().records(topic) if record.key not in self.removed]

    def read(self, topic: str, starts: Mapping[int, int], ends: Mapping[int, int]) -> Generator[list[StoredRecord]]:
        for batch in super().read(topic, starts, ends):
            yield [record for record in batch if record.key not in self.removed]

    def tombstone_retention_ms(self, topic: str) -> int | None:
        return 60_000 if self.removed else None


class Pipeline:
    """Topics of change events whose schemas follow the types of their values, and the tasks of a sink for them."""

    def __init__(self, settings: dict[str, str], *, partitions: int = 1, task_count: int = 1) -> None:
        self.topics = _Topics(partitions)
        self.settings = settings
        self.tasks = [
            SinkTester(self.settings, topics=self.topics, task=task, task_count=task_count)
            for task in range(task_count)
        ]
        self._timestamps = count(1)
        self._left_out: set[str] = set()
        self._earlier_offsets: list[dict[TopicPartition, int]] = [{} for _ in self.tasks]

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        with ExitStack() as stack:
            for task in self.tasks:
                stack.enter_context(task)

    @property
    def status(self) -> str:
        return "; ".join(task.waiting for task in self.tasks if task.waiting)

    def write(self, key: str = "id", table: str = "t", **row: Any) -> None:
        names = key.split()
        after = {"field": "after", **_struct(row, f"{table}.Value")}
        origin = {"db": "shop", "table": table}
        source = {"field": "source", **_struct(origin, "Source")}
        others = [{"field": "op", "type": "string"}, {"field": "ts_ms", "type": "int64"}]
        schema = {"type": "struct", "name": "Envelope", "fields": [after, source, *others]}
        value = {"schema": schema, "payload": {"after": row, "source": origin, "op": "u", "ts_ms": 1}}
        self._append(table, {name: row[name] for name in names}, json.dumps(value).encode())

    def write_result(self, **row: Any) -> None:
        """Write a plain row, as a query does."""
        key = {"schema": SCHEMAS[int], "payload": row["id"]}
        value = {"schema": _struct(row, "Row"), "payload": row}
        encoded = (json.dumps(part).encode() for part in (value, key))
        self.topics.append(ProducerRecord("shop.t", *encoded, timestamp_ms=next(self._timestamps)))

    def delete(self, table: str = "t", **key: Any) -> None:
        """Write only the tombstone, which is what compaction leaves of a delete."""
        self._append(table, key, None)

    def truncate(self, table: str = "t") -> None:
        origin = {"db": "shop", "table": table}
        fields = [{"field": "source", **_struct(origin, "Source")}, {"field": "op", "type": "string"}]
        value = {"schema": {"type": "struct", "name": "Envelope", "fields": fields}}
        value["payload"] = {"source": origin, "op": "t"}
        self.topics.append(
            ProducerRecord(f"shop.{table}", json.dumps(value).encode(), timestamp_ms=next(self._timestamps))
        )

    def remove_by_compaction(self, **key: Any) -> None:
        """Remove all records of a key from `shop.t`, as compaction does with a tombstone in the end."""
        self.topics.removed.add(_key("t", key))

    @contextmanager
    def undone_by_restore(self, *, keeps_ids: bool = False) -> Iterator[None]:
        """Restore the topics and the committed offsets afterwards. Only a copy of the disks keeps the topics' IDs."""
        backup = deepcopy(vars(self.topics))
        offsets = [dict(task.offsets) for task in self.tasks]
        yield
        vars(self.topics).update(backup)
        for topic in () if keeps_ids else self.topics.names:
            records = self.topics.records(topic)
            self.topics.delete(topic)
            for record in records:
                self.topics.append(ProducerRecord(topic, record.value, record.key, timestamp_ms=record.timestamp))
        for task, committed in zip(self.tasks, offsets, strict=True):
            task.offsets = committed
            task.restart()

    def leave_out(self, *tables: str) -> None:
        """Restart the tasks with a subscription to all topics but those of these tables."""
        self.__exit__()
        self._left_out = {f"shop.{table}" for table in tables}
        names = [topic for topic in self.topics.names if topic not in self._left_out]
        settings = self.settings | {"topics": ",".join(names), "topics.regex": ""}
        for number, task in enumerate(self.tasks):
            committed = self._earlier_offsets[number]
            committed |= task.offsets
            offsets = {partition: offset for partition, offset in committed.items() if partition.topic in names}
            self.tasks[number] = SinkTester(
                settings, offsets=offsets, topics=self.topics, task=number, task_count=len(self.tasks)
            )

    def run(self, rounds: int = 4) -> None:
        for _ in range(rounds):
            for number in range(len(self.tasks)):
                self.step(number)

    def step(self, number: int) -> None:
        records = self._subscribed_records()
        own = [record for record in records if owner_of(record.topic, record.partition, len(self.tasks)) == number]
        self.tasks[number].consume(own)
        self.tasks[number].flush()

    def settle(self) -> None:
        self.run()
        assert self.status == "", self.status
        committed = {partition: offset for task in self.tasks for partition, offset in task.offsets.items()}
        for record in self._subscribed_records():
            assert committed[TopicPartition(record.topic, record.partition)] > record.offset

    def _subscribed_records(self) -> list[StoredRecord]:
        topics = [topic for topic in self.topics.names if topic not in self._left_out]
        return [record for topic in topics for record in self.topics.records(topic)]

    def _append(self, table: str, key: dict[str, Any], value: bytes | None) -> None:
        encoded = _key(table, key)
        self.topics.append(ProducerRecord(f"shop.{table}", value, encoded, timestamp_ms=next(self._timestamps)))


def _key(table: str, key: dict[str, Any]) -> bytes:
    return json.dumps({"schema": _struct(key, f"{table}.Key"), "payload": key}).encode()


def _struct(row: dict[str, Any], name: str) -> dict[str, Any]:
    fields = [{"field": field, "optional": True, **SCHEMAS[type(value)]} for field, value in row.items()]
    return {"type": "struct", "name": name, "fields": fields}


def leave_out_an_incomplete_topic(copy: Pipeline, *, later_key: str) -> None:
    """Have `t` lack an unchanged value, and follow the advice for a table of which no snapshot can be taken."""
    copy.write(table="other", id=1)
    copy.write(id=1, code="a", large="x")
    copy.settle()
    copy.write(id=2, code="b", large="__debezium_unavailable_value")
    copy.write(later_key, id=1, code="a", large="x")
    copy.run()
    assert tables_to_leave_out(copy.status) == ["t"], copy.status
    copy.leave_out("t")
    copy.write(table="other", id=2)
    copy.settle()


def miss_a_tombstone(copy: Pipeline) -> None:
    """Have the sink miss the delete of the row 1 while it is stopped, and notice that. The rows 2 and 3 remain."""
    copy.write(id=1)
    copy.write(id=2)
    copy.settle()
    copy.delete(id=1)
    copy.write(id=3)
    copy.remove_by_compaction(id=1)
    copy.tasks[0].restart()
    copy.run()
    assert "may have missed a delete: it would lose 1 row that the topic does not have" in copy.status, copy.status


def lose_a_delete_in_a_restore(copy: Pipeline, *, keeps_ids: bool = False) -> None:
    """Have the copy keep the row 9, of which the restored topic knows nothing. The source has (1, 0) and (2, 0)."""
    copy.write(id=1, n=0)
    copy.settle()
    with copy.undone_by_restore(keeps_ids=keeps_ids):
        for key in (1, 2, 9):
            copy.write(id=key, n=5)
        copy.settle()
    copy.write(id=2, n=0)
    for _ in range(2):
        copy.run()
        assert "was restored or created again: it would lose 1 row that the topic" in copy.status, copy.status
        assert copy.status.count("was restored") == 1, copy.status
        for task in copy.tasks:
            task.restart()
    copy.run()


def keep_a_later_result_in_a_restore(copy: Pipeline) -> None:
    """Have the copy of a query's table keep the row 9, and the status say so. The topic has the rows 1, 2 and 3."""
    copy.write_result(id=1)
    with copy.undone_by_restore():
        copy.write_result(id=9)
        copy.settle()
    for key in (2, 3):
        copy.write_result(id=key)
        copy.run()
        assert "t may differ from its source, because its topic was restored" in copy.status, copy.status
        copy.tasks[0].restart()


def resume_late(copy: Pipeline) -> None:
    """Have the sink resume at the row 2 when it may have missed a tombstone, but has not."""
    copy.write(id=2)
    copy.remove_by_compaction(id=0)
    for task in copy.tasks:
        task.restart()
    copy.settle()


def rename_key(copy: Pipeline, keys: Sequence[int]) -> None:
    """Emit the backfill after `id` has become `nr`."""
    for key in keys:
        copy.write("nr", nr=key, n=key)
    for key in keys:
        copy.delete(id=key)
