"""Each record is in each of its tables once, whatever fails and whoever else commits."""

import json
from collections.abc import Callable
from itertools import count
from pathlib import Path
from typing import Any

import pytest

from harness.clusters import Cluster
from harness.connect_workers import connect_cluster
from harness.processes import wait_until
from ottla.client import NewTopic
from ottla.client.sync import Admin, Producer
from ottla.connect.api import RetriableError, SinkRecord, TopicPartition

pytest.importorskip("pyiceberg", reason="needs the iceberg extra")
from pyiceberg.catalog.sql import SqlCatalog
from pyiceberg.io.pyarrow import PyArrowFile
from pyiceberg.types import LongType

from harness.iceberg_lake import BUFFERING, EVOLVING, EXISTING, INTERVAL, TOLERANT, Lake, records, rest_catalog
from ottla.connect.connectors.iceberg.destination import RewindError

T0 = TopicPartition("t", 0)
TWO_TABLES = {"iceberg.tables": "db.a,db.b"}


class Crash(BaseException):
    """The process dies."""


@pytest.mark.parametrize("failure", [Crash, OSError])
def test_a_failure_at_any_write_or_commit_neither_loses_nor_repeats_a_record(
    lake: Lake, monkeypatch: pytest.MonkeyPatch, failure: type[BaseException]
) -> None:
    steps_left = -1

    def failing_after(function: Callable[..., Any]) -> Callable[..., Any]:
        def call(*arguments: Any, **options: Any) -> Any:
            nonlocal steps_left
            result, steps_left = function(*arguments, **options), steps_left - 1
            if steps_left == 0:
                raise failure
            return result

        return call

    monkeypatch.setattr(PyArrowFile, "create", failing_after(PyArrowFile.create))
    monkeypatch.setattr(SqlCatalog, "commit_table", failing_after(SqlCatalog.commit_table))
    for step in count(1):
        tables = [f"db.a{step}", f"db.b{step}"]
        with lake.sink({"iceberg.tables": ",".join(tables)}) as sink:
            steps_left = step
            try:
                sink.put(records(0, 3))
                sink.flush()
            except Crash, RewindError:
                sink.restart()
            was_reached, steps_left = steps_left <= 0, -1
            sink.put(records(0, 5))
            assert [lake.ids(table) for table in tables] == [[0, 1, 2, 3, 4]] * 2, step
            assert (sink.offsets, sink.waiting) == ({T0: 5}, None)
        if not was_reached:
            break
    assert step > 12


def test_a_lost_response_of_a_rest_catalog_is_not_committed_again(lake: Lake) -> None:
    with rest_catalog(lake) as server, lake.sink(server.settings, {"iceberg.catalog.token": "secret"}) as sink:
        sink.put(records(0, 2))
        server.loses_responses = True
        sink.put(records(2, 4))
        sink.flush()
        assert (sink.offsets, sink.waiting, server.authorizations) == ({T0: 4}, None, {"Bearer secret"})
    assert (lake.ids(), len(lake.table().snapshots())) == ([0, 1, 2, 3], 2)


def before_next_commit(monkeypatch: pytest.MonkeyPatch, action: Callable[[], None]) -> None:
    commit = SqlCatalog.commit_table

    def interrupted(*arguments: Any) -> Any:
        monkeypatch.setattr(SqlCatalog, "commit_table", commit)
        action()
        return commit(*arguments)

    monkeypatch.setattr(SqlCatalog, "commit_table", interrupted)


def test_concurrent_tasks_keep_each_others_offsets(lake: Lake, monkeypatch: pytest.MonkeyPatch) -> None:
    with lake.sink() as first, lake.sink() as second:
        before_next_commit(monkeypatch, lambda: second.put(records(0, 2, partition=1)))
        first.put(records(0, 2))
    with lake.sink() as successor:
        successor.put(records(0, 3) + records(0, 3, partition=1))
    assert lake.ids() == [0, 1, 2, 100, 101, 102]


def test_concurrent_tasks_add_the_same_column_once(lake: Lake, monkeypatch: pytest.MonkeyPatch) -> None:
    lake.create(id=LongType())
    with lake.sink(EVOLVING) as first, lake.sink(EVOLVING) as second:
        before_next_commit(monkeypatch, lambda: second.send("t", {"id": 2, "b": 2, "a": 2}, partition=1))
        first.send("t", {"id": 1, "a": 1})
    assert lake.rows() == [{"id": 1, "a": 1, "b": None}, {"id": 2, "a": 2, "b": 2}]


def test_a_zombie_cannot_commit_records_that_its_successor_has_written(
    lake: Lake, monkeypatch: pytest.MonkeyPatch
) -> None:
    with lake.sink() as zombie, lake.sink() as successor:
        before_next_commit(monkeypatch, lambda: successor.put(records(0, 2)))
        with pytest.raises(RewindError, match="another task"):
            zombie.put(records(0, 4))
        successor.put(records(2, 4))
    assert lake.ids() == [0, 1, 2, 3]


@pytest.mark.parametrize("expires", [False, True])
def test_offsets_outlast_a_compaction(lake: Lake, expires: bool) -> None:
    with lake.sink() as sink:
        sink.put(records(0, 3))
    table = lake.table()
    with table.transaction() as transaction:
        transaction.overwrite(table.scan().to_arrow())
        if not expires:
            transaction.remove_properties(*table.properties)
    if expires:
        table.maintenance.expire_snapshots().by_ids([old.snapshot_id for old in table.snapshots()[:-1]]).commit()
    with lake.sink() as sink:
        sink.put(records(0, 4))
    assert lake.ids() == [0, 1, 2, 3]


def test_a_reset_fills_in_what_each_table_lacks_and_another_name_writes_again(lake: Lake) -> None:
    with lake.sink(TWO_TABLES) as sink:
        sink.put(records(0, 1))
        sink.put(records(1, 2))
        rolled_back = lake.table("db.b")
        rolled_back.manage_snapshots().rollback_to_snapshot(rolled_back.snapshots()[0].snapshot_id).commit()
        sink.offsets.clear()
        sink.restart({"iceberg.tables": "db.a,db.b,db.new"})
        sink.put(records(0, 2))
    assert [lake.ids(table) for table in ("db.a", "db.b", "db.new")] == [[0, 1]] * 3
    with lake.sink(TWO_TABLES, {"name": "other"}) as sink:
        sink.put(records(0, 1))
    assert lake.ids("db.a") == [0, 0, 1]


@pytest.mark.parametrize("has_later_records", [False, True])
def test_after_a_reset_an_emptied_table_gets_its_records_or_the_status_says_why_not(
    lake: Lake, has_later_records: bool
) -> None:
    with lake.sink() as sink:
        sink.put(records(0, 2))
        lake.table().delete()
        if has_later_records:
            sink.put(records(2, 3))
        sink.offsets.clear()
        sink.restart()
        sink.put(records(0, 4))
        if has_later_records:
            assert lake.ids() == [2, 3]
            assert "db.t lacks records that are skipped" in str(sink.waiting)
            lake.table().delete()
            sink.offsets.clear()
            sink.restart()
            sink.put(records(0, 4))
        sink.offsets.clear()
        sink.restart()
        sink.put(records(0, 4))
        assert (lake.ids(), sink.waiting) == ([0, 1, 2, 3], None)


@pytest.mark.parametrize("on_main", [0, 2])
def test_a_branch_continues_from_main(lake: Lake, on_main: int) -> None:
    with lake.sink() as sink:
        sink.put(records(0, on_main))
    for end in (3, 4):
        with lake.sink({"iceberg.tables.default-commit-branch": "audit"}) as sink:
            sink.put(records(0, end))
    assert (lake.ids(), lake.ids(branch="audit")) == (list(range(on_main)), [0, 1, 2, 3])


@pytest.mark.parametrize("change", ["spec", "column", "table"])
def test_rows_for_an_outdated_table_are_read_again(lake: Lake, change: str) -> None:
    table = lake.create(id=LongType(), n=LongType())
    with lake.sink(BUFFERING) as sink:
        sink.put(records(0, 2))
        if change == "spec":
            table.update_spec().add_identity("id").commit()
        elif change == "column":
            table.update_schema().rename_column("n", "m").commit()
        else:
            lake.catalog.drop_table("db.t")
            lake.create(id=LongType(), n=LongType())
        with pytest.raises(RewindError):
            sink.flush(closing=True)
        sink.restart({INTERVAL: "0"})
        sink.put(records(0, 2))
    assert lake.ids() == [0, 1]


def test_a_missing_table_blocks_no_other_and_then_catches_up(lake: Lake) -> None:
    lake.create("db.b", id=LongType())
    with lake.sink(TWO_TABLES, EXISTING, TOLERANT) as sink:
        sink.put(records(0, 2))
        sink.put(records(2, 4))
        assert (lake.ids("db.b"), sink.offsets, sink.dead_letters) == ([0, 1, 2, 3], {T0: 0}, [])
        assert "the table db.a does not exist" in str(sink.waiting)
        lake.create("db.a", id=LongType())
        with pytest.raises(RewindError):
            sink.flush()
        sink.restart()
        sink.put(records(0, 4))
    assert lake.ids("db.a") == lake.ids("db.b") == [0, 1, 2, 3]


def test_reading_stops_while_no_table_can_be_written(lake: Lake) -> None:
    with lake.sink(EXISTING) as sink:
        sink.put(records(0, 1))
        with pytest.raises(RetriableError, match="does not exist"):
            sink.put(records(1, 2))


def test_a_table_does_not_pass_a_dead_letter_before_it_is_sent(lake: Lake) -> None:
    with lake.sink(TOLERANT) as sink:
        sink.send("t", {"id": 0})
        sink.put([SinkRecord(topic="t", value={"id": "bad"}, offset=1), *records(2, 3)])
        assert lake.ids() == [0]
        sink.flush()
        assert lake.ids() == [0, 2]


def test_a_full_buffer_becomes_data_files_that_stay_invisible(lake: Lake, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("ottla.connect.connectors.iceberg.task.BUFFER_BYTES_MAX", 20_000)
    with lake.sink(BUFFERING) as sink:
        sink.put(records(0, 3000))
        assert (len(list(lake.home.rglob("*.parquet"))), lake.ids(), sink.offsets) == (1, [], {T0: 0})
        sink.put(records(3000, 6000))
        sink.put(records(6000, 9000))
        assert lake.ids() == list(range(9000)), "too many pending files end the interval"


@pytest.mark.apache
@pytest.mark.timeout(240)
def test_a_killed_worker_a_reset_and_a_recreated_topic(
    lake: Lake, cluster: Cluster, unique: Callable[[str], str], tmp_path: Path
) -> None:
    topic, name = unique("events"), unique("lake")
    settings = {"name": name, "topics": topic, "tasks.max": "2", INTERVAL: "200"}
    settings |= {"value.converter": "org.apache.kafka.connect.json.JsonConverter"}
    config = lake.config(settings, {"value.converter.schemas.enable": "false"})
    lake.create(id=LongType())

    def produce(start: int, end: int) -> None:
        with Producer(cluster.bootstrap) as producer:
            for number in range(start, end):
                producer.send(topic, json.dumps({"id": number}).encode(), partition=number % 2)

    def expect(end: int) -> None:
        wait_until(lambda: set(lake.ids()) == set(range(end)), seconds=90, what=f"{end} rows", pause=0.2)
        assert len(lake.ids()) == end

    with (
        Admin(cluster.bootstrap) as admin,
        connect_cluster(cluster.bootstrap, tmp_path, unique("connect"), {}) as start,
    ):
        admin.create_topics([NewTopic(topic, partitions=2, replication_factor=1)])
        worker = start()
        assert worker.ask("PUT", f"/connectors/{name}/config", config)[0] == 201
        produce(0, 500)
        expect(500)
        produce(500, 1000)
        worker.kill()
        # As if the worker had died between each commit to the table and the commit to Kafka.
        admin.delete_groups([f"connect-{name}"])
        worker.start()
        produce(1000, 1100)
        expect(1100)
        worker.kill()
        admin.delete_topics([topic])
        wait_until(lambda: topic not in [found.name for found in admin.list_topics()], seconds=30, what="deletion")
        admin.create_topics([NewTopic(topic, partitions=2, replication_factor=1)])
        produce(1100, 1110)
        worker.start()
        expect(1110)
