"""A copy follows its source's key and types, and a table that cannot holds up no other and names its remedy."""

from __future__ import annotations

import re
from typing import Any
from unittest.mock import Mock

import pytest

from harness.change_pipeline import (
    Cents,
    Json,
    JsonText,
    Pipeline,
    Time,
    Timestamp,
    leave_out_an_incomplete_topic,
    lose_a_delete_in_a_restore,
    miss_a_tombstone,
    rename_key,
    resume_late,
)
from harness.jdbc_databases import CONFLUENT_SINK, DEBEZIUM_SINK, TOLERANT, Db, dead_letters
from ottla.client import ErrorCode, KafkaError
from ottla.connect.connectors.changes.errors import TableError
from ottla.connect.connectors.changes.rebuilding import plan, rebuild
from ottla.connect.connectors.jdbc.sink import task as task_module
from ottla.connect.connectors.jdbc.sink.rebuilding import positions
from ottla.connect.connectors.jdbc.sink.session import Session
from ottla.connect.connectors.jdbc.sink.task import JdbcSinkTask
from ottla.connect.tasks.contexts import owner_of
from ottla.connect.tasks.input import TaskInput
from ottla.connect.testing import SinkTester

SETTINGS = {
    "connector.class": DEBEZIUM_SINK,
    "topics.regex": "shop.*",
    "collection.name.format": "${source.table}",
    "insert.mode": "upsert",
    "primary.key.mode": "record_key",
    "delete.enabled": "true",
    "schema.evolution": "basic",
    "flush.retry.delay.ms": "0",
}
UNAVAILABLE = "__debezium_unavailable_value"


def pipeline(db: Db, settings: dict[str, str] | None = None, **options: int) -> Pipeline:
    return Pipeline(SETTINGS | {"connection.url": db.url} | (settings or {}), **options)


@pytest.fixture
def no_snapshot(monkeypatch: pytest.MonkeyPatch) -> None:
    """The sink does not wait for a snapshot to replace outdated rows."""
    monkeypatch.setattr(plan, "SNAPSHOT_SECONDS", 0.0)


@pytest.fixture(autouse=True)
def _patience(monkeypatch: pytest.MonkeyPatch) -> None:
    """No result depends on the speed of the machine."""
    monkeypatch.setattr(plan, "SNAPSHOT_SECONDS", 3600.0)
    monkeypatch.setattr(rebuild, "_LOAD_SHARE", float("inf"))
    monkeypatch.setattr(task_module, "_BUSY_TURN_SECONDS", 3600.0)
    monkeypatch.setattr(task_module, "_IDLE_TURN_SECONDS", 3600.0)
    monkeypatch.setattr(positions, "_STORE_SECONDS", 0.0)


def tables(db: Db) -> list[str]:
    query = {
        "postgres": "SELECT tablename FROM pg_tables WHERE schemaname = 'public'",
        "mysql": "SHOW TABLES",
        "sqlite": "SELECT name FROM sqlite_master WHERE type = 'table'",
    }
    return sorted(name for (name,) in db.run(query[db.dialect]) if name != positions.TABLE)


def test_a_column_becomes_text_in_place_and_a_number_again_by_a_rebuild(db: Db) -> None:
    with pipeline(db) as copy:
        copy.write(id=1, code=1234)
        copy.settle()
        copy.write(id=2, code="01234")
        copy.write(id=3, code="N1 9GU")
        copy.settle()
        assert db.rows() == [(1, "1234"), (2, "01234"), (3, "N1 9GU")]
        copy.write(id=1, code=1)
        copy.write(table="other", id=1)
        copy.run()
        assert "table t is being rebuilt, because the column code is for the type text" in copy.status
        assert (db.rows()[0], db.rows("other")) == ((1, "1234"), [(1,)])
        copy.write(id=2, code=2)
        copy.delete(id=3)
        copy.settle()
    assert db.rows() == [(1, 1), (2, 2)]
    assert tables(db) == ["other", "t"]


@pytest.mark.parametrize("exists", [False, True])
def test_a_new_column_follows_a_change_of_type_within_its_first_batch(db: Db, exists: bool) -> None:
    with pipeline(db) as copy:
        if exists:
            copy.write(id=1)
            copy.settle()
        copy.write(id=1, code="7")
        copy.write(id=1, code=7)
        copy.settle()
    assert db.rows() == [(1, 7)]


def test_a_late_record_does_not_give_a_column_its_earlier_type_again(sqlite: Db) -> None:
    with pipeline(sqlite, partitions=2, task_count=2) as copy:
        copy.write(id=0, code="7")
        for key in range(8):
            copy.delete(id=key)
        late, *deletes = copy.topics.records("shop.t")
        key = next(key for key, record in enumerate(deletes) if record.partition != late.partition)
        copy.write(id=key, code=7)
        copy.step(owner_of("shop.t", 1 - late.partition, 2))
        copy.settle()
    assert sqlite.rows() == [(key, 7)]


@pytest.mark.parametrize("task_count", [1, 3])
def test_a_key_changes_while_the_sink_is_behind(db: Db, task_count: int) -> None:
    with pipeline(db, partitions=4, task_count=task_count) as copy:
        for key in range(8):
            copy.write(id=key, n=0)
        copy.settle()
        copy.write(id=8, n=0)
        rename_key(copy, range(9))
        copy.delete(nr=0)
        copy.settle()
        copy.write("nr", nr=9, n=9)
        copy.settle()
    assert db.rows() == [(key, key) for key in range(1, 10)]


@pytest.mark.parametrize("steps", range(9))
def test_a_rebuild_survives_a_kill_after_each_step(sqlite: Db, steps: int, monkeypatch: pytest.MonkeyPatch) -> None:
    with pipeline(sqlite, partitions=3, task_count=2) as copy:
        for key in range(6):
            copy.write(id=key, n=0)
        copy.settle()
        rename_key(copy, range(6))
        with monkeypatch.context() as patch:
            patch.setattr(task_module, "_BUSY_TURN_SECONDS", 0.0)
            patch.setattr(task_module, "_IDLE_TURN_SECONDS", 0.0)
            for step in range(steps):
                copy.step(step % 2)
                assert sqlite.rows() in ([(key, 0) for key in range(6)], [(key, key) for key in range(6)])
        for task in copy.tasks:
            task.restart()
        copy.settle()
    assert sqlite.rows() == [(key, key) for key in range(6)]
    assert [name for name in tables(sqlite) if "_rebuilds_" not in name] == ["t"]


def test_a_write_that_a_whole_rebuild_overtakes_is_undone(db: Db, monkeypatch: pytest.MonkeyPatch) -> None:
    with pipeline(db, task_count=2, partitions=2) as copy:
        builder = owner_of("t", 0, 2)
        for key in range(6):
            copy.write(id=key, n=0)
        copy.settle()
        for key in range(6):
            copy.write(id=key, n=1)
        prepare = Session.prepare

        def prepare_and_pause(session: Session, changes: Any) -> Any:
            found = prepare(session, changes)
            monkeypatch.setattr(Session, "prepare", prepare)
            for key in range(6):
                copy.write(id=key, n=2.5)
            copy.step(builder)
            return found

        monkeypatch.setattr(Session, "prepare", prepare_and_pause)
        copy.step(1 - builder)
        copy.settle()
    assert db.rows() == [(key, 2.5) for key in range(6)]


def test_unchanged_values_come_from_earlier_records(sqlite: Db) -> None:
    with pipeline(sqlite) as copy:
        copy.write(id=1, n="a", large="kept")
        copy.settle()
        copy.write(id=1, n=1, large=UNAVAILABLE)
        copy.settle()
    assert sqlite.rows() == [(1, 1, "kept")]


@pytest.mark.usefixtures("no_snapshot")
def test_without_a_backfill_rows_get_the_new_key_from_their_values(db: Db) -> None:
    with pipeline(db, partitions=3) as copy:
        for key in (1, 2, 3):
            copy.write(id=key, code=f"c{key}", n=0)
        copy.settle()
        copy.write("code", id=2, code="c2", n=1)
        copy.delete(code="c3")
        copy.settle()
    assert db.rows(columns="code, id, n") == [("c1", 1, 0), ("c2", 2, 1)]


@pytest.mark.usefixtures("no_snapshot")
def test_a_value_without_a_conversion_waits_for_a_snapshot(pg: Db) -> None:
    with pipeline(pg, TOLERANT) as copy:
        copy.write(id=1, n="one")
        copy.settle()
        copy.write(id=2, n=2)
        copy.run()
        assert "the record shop.t-0 at offset 0 cannot be written to the column n" in copy.status
        assert copy.status.endswith(
            "take a snapshot of the source's table, or if that is gone, leave its topic out of this connector, "
            "and the copy stays outdated"
        )
        copy.write(id=1, n=1)
        copy.settle()
    assert pg.rows() == [(1, 1), (2, 2)]


@pytest.mark.usefixtures("no_snapshot")
@pytest.mark.parametrize("later_key", ["id", "code"], ids=["a change waits", "a rebuild waits"])
def test_a_topic_that_lacks_an_unchanged_value_can_be_left_out(db: Db, later_key: str) -> None:
    with pipeline(db, task_count=2) as copy:
        leave_out_an_incomplete_topic(copy, later_key=later_key)
    assert db.rows("other") == [(1,), (2,)]


@pytest.mark.usefixtures("no_snapshot")
def test_a_requested_rebuild_continues_when_its_topic_is_put_back(db: Db) -> None:
    with pipeline(db, task_count=2) as copy:
        copy.write(table="other", id=1)
        copy.write(id=1)
        copy.settle()
        db.run("INSERT INTO t VALUES (2)")
        task = copy.tasks[0].task
        assert isinstance(task, JdbcSinkTask)
        task.rebuild("shop.t")
        copy.leave_out("t")
        copy.settle()
        assert db.rows() == [(1,), (2,)]
        copy.leave_out()
        copy.settle()
    assert db.rows() == [(1,)]


@pytest.mark.usefixtures("no_snapshot")
def test_a_rebuild_does_not_read_the_one_of_two_topics_that_is_left_out(db: Db) -> None:
    with pipeline(db, {"collection.name.format": "t"}, partitions=2, task_count=2) as copy:
        copy.write(table="other", id=10, code="z", large="x")
        copy.write(id=1, code="a", large="x")
        copy.settle()
        copy.write(id=2, code="b", large=UNAVAILABLE)
        copy.write("code", id=1, code="a", large="x")
        copy.run()
        assert "leave its topic out" in copy.status
        copy.leave_out("t")
        copy.write(table="other", id=11, code="y", large="x")
        copy.run()
        assert "it would lose 1 row that the topic does not have" in copy.status
        db.run("DELETE FROM t WHERE id = 1")
        copy.settle()
    assert db.rows(columns="id") == [(10,), (11,)]


def test_rows_that_the_topic_lacks_stay_in_the_renamed_copy(db: Db) -> None:
    with pipeline(db) as copy:
        copy.write(id=1, n=0)
        copy.settle()
        db.run("INSERT INTO t VALUES (99, 0)")
        rename_key(copy, [1])
        copy.run()
        assert "it would lose 1 row that the topic does not have" in copy.status
        db.run("ALTER TABLE t RENAME TO kept")
        copy.settle()
    assert (db.rows(), db.rows("kept")) == ([(1, 1)], [(1, 0), (99, 0)])


def test_a_row_that_is_added_while_the_swap_waits_is_not_lost(pg: Db) -> None:
    with pipeline(pg) as copy:
        copy.write(id=1, n=0)
        copy.settle()
        pg.run("CREATE VIEW v AS SELECT id FROM t")
        rename_key(copy, [1])
        copy.run()
        pg.run("INSERT INTO t VALUES (99, 0)", "DROP VIEW v")
        copy.run()
        assert "it would lose 1 row that the topic does not have" in copy.status
    assert pg.rows() == [(1, 0), (99, 0)]


def test_an_old_truncate_removes_only_the_rows_of_its_topic(sqlite: Db) -> None:
    with pipeline(sqlite, {"truncate.enabled": "true", "collection.name.format": "t"}) as copy:
        copy.write(table="west", id=1, n=0)
        copy.truncate("west")
        copy.settle()
        copy.write(table="east", id=2, n=0)
        copy.settle()
        sqlite.run("INSERT INTO t VALUES (99, 0)")
        copy.write("nr", table="east", nr=2, n=0)
        copy.delete("east", id=2)
        copy.run()
        assert "it would lose 1 row that the topic does not have" in copy.status
        sqlite.run("DROP TABLE t")
        copy.settle()
    assert sqlite.rows() == [(2, 0)]


def test_a_users_table_is_never_replaced(db: Db) -> None:
    """A table that an earlier release has created looks the same."""
    db.run("CREATE TABLE t (id INTEGER PRIMARY KEY, n INTEGER)")
    with pipeline(db) as copy:
        copy.write(table="other", id=1)
        copy.write(id=1, n=0)
        copy.settle()
        rename_key(copy, [1])
        copy.run()
        assert "rename it, and the sink builds a new one from the topic" in copy.status
        task = copy.tasks[0].task
        assert isinstance(task, JdbcSinkTask)
        with pytest.raises(TableError, match="only tables that it has created"):
            task.rebuild("shop.t")
        copy.tasks[0].restart()
        db.run("ALTER TABLE t RENAME TO kept")
        copy.settle()
    assert (db.rows(), db.rows("kept", "id, n")) == ([(1, 1)], [(1, 0)])


def test_a_column_of_an_earlier_release_keeps_leading_zeros(db: Db) -> None:
    db.run("CREATE TABLE t (id INTEGER PRIMARY KEY, code INTEGER)", "INSERT INTO t VALUES (1, 7)")
    with pipeline(db) as copy:
        copy.write(id=2, code="01234")
        copy.settle()
    assert db.rows() == [(1, "7"), (2, "01234")]


def forget_ownership(db: Db) -> None:
    """Replace the table t by the same without comments, as releases up to 0.4 have created it."""
    if db.dialect == "postgres":
        db.run("COMMENT ON COLUMN t.id IS NULL", "COMMENT ON COLUMN t.v IS NULL")
        return
    query = "SHOW CREATE TABLE t" if db.dialect == "mysql" else "SELECT sql FROM sqlite_master WHERE name = 't'"
    definition = re.sub(r"COMMENT '.*?'|/\*.*?\*/", "", db.run(query)[0][-1])
    db.run("ALTER TABLE t RENAME TO marked", definition, "INSERT INTO t SELECT * FROM marked", "DROP TABLE marked")


@pytest.mark.parametrize("is_expired", [False, True])
def test_a_table_of_an_earlier_release_waits_when_a_time_becomes_a_number(db: Db, is_expired: bool) -> None:
    with pipeline(db) as copy:
        copy.write(table="other", id=1)
        copy.write(id=1, v=Timestamp(10**15))
        copy.settle()
        forget_ownership(db)
        before = db.rows()
        if is_expired:
            copy.topics.expire("shop.t")
        copy.tasks[0].restart()
        copy.write(id=1, v=10**9)
        copy.run()
        assert "and a record has number: rename the table, and the sink builds a new one" in copy.status
        db.run("ALTER TABLE t RENAME TO kept")
        copy.settle()
    assert (db.rows(), db.rows("kept")) == ([(1, 10**9)], before)


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [(5, Timestamp(10**15), "2001-09-09 01:46:40"), (1, True, "true"), (Json("[]"), "[1,2]", "[1,2]")],
)
def test_a_users_column_continues_with_the_advised_type(pg: Db, old: Any, new: Any, expected: str) -> None:
    with pipeline(pg) as copy:
        copy.write(table="other", id=1)
        copy.write(id=1, v=old)
        copy.settle()
        forget_ownership(pg)
        pg.run("ALTER TABLE t ADD note VARCHAR(9)")
        copy.write(id=1, v=new)
        copy.run()
        advice = re.search("give the column the type (.*) and take a snapshot", copy.status)
        assert advice is not None
        pg.run(f"ALTER TABLE t ALTER v TYPE {advice[1]} USING NULL")
        copy.settle()
    assert pg.rows(columns="id, v::text") == [(1, expected)]


def test_a_column_that_has_always_had_another_family_converts_its_values(pg: Db) -> None:
    pg.run("CREATE TABLE t (id INT PRIMARY KEY, millis TIMESTAMP, micros BIGINT)")
    with pipeline(pg) as copy:
        for key in (1, 2):
            copy.write(id=key, millis=1000, micros=Timestamp(7))
            copy.settle()
            copy.tasks[0].restart()
    assert pg.rows(columns="id, millis::text, micros") == [(key, "1970-01-01 00:00:01", 7) for key in (1, 2)]


def test_json_keeps_its_text_and_follows_a_change_to_jsonb_and_back(pg: Db) -> None:
    text = '{"b":1,  "a":2, "a":3}'
    with pipeline(pg) as copy:
        for value, kind in [(JsonText(text), "json"), (Json('{"a": 3, "b": 1}'), "jsonb"), (JsonText(text), "json")]:
            copy.write(id=1, v=value)
            copy.settle()
            assert pg.run("SELECT v::text, pg_typeof(v)::text FROM t") == [(value, kind)]


def test_views_and_indexes_are_carried_over_and_a_users_column_is_named(db: Db) -> None:
    with pipeline(db) as copy:
        copy.write(id=1, n=0)
        copy.settle()
        db.run("CREATE VIEW v AS SELECT n FROM t", "CREATE UNIQUE INDEX i ON t (n)", "ALTER TABLE t ADD note TEXT")
        rename_key(copy, [1])
        copy.run()
        assert "replacing it would drop the column note: remove that" in copy.status
        db.run("ALTER TABLE t DROP COLUMN note")
        copy.settle()
    assert db.rows("v") == [(1,)]
    with pytest.raises(Exception, match=r"(?i)unique|duplicate"):
        db.run("INSERT INTO t VALUES (2, 1)")


@pytest.mark.parametrize("dialect", ["pg", "mysql"])
def test_defaults_are_carried_over(dialect: str, request: pytest.FixtureRequest) -> None:
    db: Db = request.getfixturevalue(dialect)
    with pipeline(db) as copy:
        copy.write(id=1, n=0)
        copy.settle()
        db.run("ALTER TABLE t ALTER COLUMN n SET DEFAULT 7")
        rename_key(copy, [1])
        copy.settle()
    db.run("INSERT INTO t (nr) VALUES (2)")
    assert db.rows(columns="nr, n") == [(1, 1), (2, 7)]


def test_a_default_that_the_new_column_refuses_is_lost_and_logged(mysql: Db, caplog: pytest.LogCaptureFixture) -> None:
    with pipeline(mysql) as copy:
        copy.write(id=1, n=Cents("ZA=="), m=0)
        copy.settle()
        mysql.run("ALTER TABLE t ALTER COLUMN n SET DEFAULT 9999999999.99, ALTER COLUMN m SET DEFAULT 7")
        copy.write("nr", nr=1, n=1, m=1)
        copy.delete(id=1)
        copy.settle()
    mysql.run("INSERT INTO t (nr, n) VALUES (2, 2)")
    assert mysql.rows(columns="nr, n, m") == [(1, 1, 1), (2, 2, 7)]
    assert "without the defaults of dropped or retyped columns table=t columns=['n']" in caplog.text


def test_a_tombstone_that_compaction_has_removed_is_noticed(db: Db) -> None:
    with pipeline(db) as copy:
        miss_a_tombstone(copy)
        db.run("DELETE FROM t WHERE id = 1")
        copy.settle()
    assert db.rows() == [(2,), (3,)]


@pytest.mark.parametrize(("task_count", "keeps_ids"), [(1, True), (2, False)])
def test_a_restored_topic_causes_a_rebuild(db: Db, task_count: int, keeps_ids: bool) -> None:
    with pipeline(db, task_count=task_count) as copy:
        lose_a_delete_in_a_restore(copy, keeps_ids=keeps_ids)
        db.run("DELETE FROM t WHERE id = 9")
        copy.settle()
        assert db.rows() == [(1, 0), (2, 0)]
        db.run("INSERT INTO t VALUES (7, 7)")  # Another rebuild would wait for that.
        for task in copy.tasks:
            task.restart()
        copy.write(id=3, n=0)
        copy.settle()


def keep_a_later_row_in_a_restore(copy: Pipeline, db: Db) -> None:
    """Have the copy keep the row 9, and the status say so. The source has the rows 1 and 2."""
    copy.write(id=1, n=0)
    with copy.undone_by_restore():
        copy.write(id=9, n=0)
        copy.settle()
    copy.write(id=2, n=0)
    for _ in range(2):
        copy.run()
        assert "table t may differ from its source, because its topic was restored" in copy.status
        copy.tasks[0].restart()
    assert db.rows() == [(1, 0), (2, 0), (9, 0)]


@pytest.mark.parametrize("remedy", ["DELETE FROM t", "DROP TABLE t"])
def test_a_users_table_is_named_after_a_restore_until_it_is_filled_again(db: Db, remedy: str) -> None:
    db.run("CREATE TABLE t (id INT PRIMARY KEY, n INT)")
    with pipeline(db) as copy:
        keep_a_later_row_in_a_restore(copy, db)
        db.run(remedy)
        copy.tasks[0].offsets.clear()
        copy.tasks[0].restart()
        copy.settle()
    assert db.rows() == [(1, 0), (2, 0)]


def test_an_offline_partition_neither_holds_up_a_users_table_nor_hides_a_restore(
    db: Db, monkeypatch: pytest.MonkeyPatch
) -> None:
    db.run("CREATE TABLE t (id INT PRIMARY KEY, n INT)")
    with pipeline(db) as copy:
        copy.write(id=1, n=0)
        copy.settle()
        monkeypatch.setattr(TaskInput, "extent", Mock(side_effect=KafkaError(ErrorCode.LEADER_NOT_AVAILABLE)))
        copy.tasks[0].restart()
        with copy.undone_by_restore(keeps_ids=True):
            copy.write(id=2, n=0)
            copy.settle()
        copy.run()
        assert "table t may differ from its source" in copy.status
    assert db.rows() == [(1, 0), (2, 0)]


def test_a_user_may_keep_a_table_that_differs_after_a_restore(db: Db) -> None:
    """The sink has created the table, but may not alter it."""
    settings = {
        "connector.class": CONFLUENT_SINK,
        "connection.url": db.url,
        "topics": "shop.t",
        "table.name.format": "t",
        "insert.mode": "upsert",
        "pk.mode": "record_key",
        "delete.enabled": "true",
        "auto.create": "true",
        "transforms": "row",
        "transforms.row.type": "org.apache.kafka.connect.transforms.ExtractField$Value",
        "transforms.row.field": "after",
    }
    with Pipeline(settings) as copy:
        keep_a_later_row_in_a_restore(copy, db)
        copy.run()
        assert f"to keep the copy as it is, delete its rows in {positions.TABLE}" in copy.status
        db.run(f"DELETE FROM {positions.TABLE} WHERE table_name = 't'")
        copy.settle()
        with copy.undone_by_restore():
            copy.write(id=8, n=0)
            copy.settle()
        copy.run()
        assert "table t may differ" in copy.status


def test_a_sink_leaves_another_sinks_copy_of_a_restored_topic_alone(sqlite: Db) -> None:
    with pipeline(sqlite) as copy:
        other = copy.settings | {"name": "other", "collection.name.format": "other"}
        with SinkTester(other, topics=copy.topics) as stopped:
            copy.write(id=1, n=0)
            stopped.consume(copy.topics.records("shop.t"))
            stopped.flush()
        with copy.undone_by_restore():
            copy.settle()
        copy.settle()
    assert sqlite.rows() == sqlite.rows("other") == [(1, 0)]


def test_emptying_a_copy_does_not_cascade_to_a_users_table(pg: Db) -> None:
    with pipeline(pg) as copy:
        copy.write(id=1)
        copy.settle()
        pg.run("CREATE TABLE notes (id INT CONSTRAINT about REFERENCES t ON DELETE CASCADE)")
        pg.run("INSERT INTO notes VALUES (1)")
        copy.topics.expire("shop.t")
        copy.tasks[0].task.rebuild("shop.t")  # type: ignore[attr-defined]
        copy.run()
        assert pg.rows("notes") == [(1,)]
        assert "it cannot be replaced: the foreign key about refers to it: remove what" in copy.status
        pg.run("ALTER TABLE notes DROP CONSTRAINT about")
        copy.settle()
    assert (pg.rows(), pg.rows("notes")) == ([], [(1,)])


def test_a_topic_without_rows_empties_the_copy_only_on_request(sqlite: Db) -> None:
    with pipeline(sqlite) as copy:
        copy.write(id=1)
        copy.settle()
        copy.topics.expire("shop.t")
        copy.delete(nr=1)
        copy.run()
        assert "it would lose 1 row that the topic does not have" in copy.status
        copy.tasks[0].task.rebuild("shop.t")  # type: ignore[attr-defined]
        copy.settle()
    assert sqlite.rows() == []


def test_postgres_keeps_storage_parameters_and_comments(pg: Db) -> None:
    described = """
    SELECT c.relname, c.reloptions, toast.reloptions, obj_description(c.oid, 'pg_class'), c.relreplident,
      indisclustered, indisreplident, (SELECT array_agg(obj_description(oid, 'pg_constraint') ORDER BY conname)
        FROM pg_constraint WHERE conrelid = c.oid AND contype <> 'n'), attstattarget, attoptions, attstorage
    FROM pg_class c LEFT JOIN pg_class toast ON toast.oid = c.reltoastrelid LEFT JOIN pg_index ON indexrelid = c.oid
    LEFT JOIN pg_attribute ON (attrelid, attname) = (c.oid, 'note')
    WHERE c.relname IN ('t', 't_pkey', 'By note', 'single') ORDER BY 1"""
    with pipeline(pg) as copy:
        copy.write(id=1, n="0", note="a")
        copy.settle()
        pg.run(
            "ALTER TABLE t SET (autovacuum_vacuum_scale_factor = 0.1, fillfactor = 70, toast.vacuum_truncate = off)",
            "ALTER TABLE t ALTER note SET STATISTICS 7, ALTER note SET (n_distinct = 5), ALTER note SET STORAGE MAIN",
            'CREATE INDEX "By note" ON t (note) WITH (fillfactor = 60)',
            "ALTER TABLE t ADD CONSTRAINT single UNIQUE (id, note) WITH (fillfactor = 40)",
            'ALTER TABLE t CLUSTER ON "By note", REPLICA IDENTITY USING INDEX t_pkey',
            "ALTER INDEX t_pkey SET (fillfactor = 50)",
            "COMMENT ON INDEX \"By note\" IS 'it''s mine'; COMMENT ON INDEX t_pkey IS 'the key'",
            "COMMENT ON CONSTRAINT single ON t IS 'once'",
        )
        before = pg.run(described)
        copy.write(id=1, n=1, note="a")
        copy.settle()
    assert (pg.rows(), pg.run(described)) == ([(1, 1, "a")], before)


@pytest.mark.parametrize("task_count", [1, 2])
def test_a_sink_that_was_away_and_has_missed_nothing_keeps_its_table(sqlite: Db, task_count: int) -> None:
    with pipeline(sqlite, task_count=task_count) as copy:
        copy.write(id=1)
        copy.settle()
        sqlite.run("ALTER TABLE t ADD note TEXT", "UPDATE t SET note = 'mine'")
        resume_late(copy)
    assert sqlite.rows() == [(1, "mine"), (2, None)]


def test_postgres_keeps_grants_and_names_what_it_cannot_keep(pg: Db) -> None:
    with pipeline(pg) as copy:
        copy.write(id=1, n=0)
        copy.settle()
        pg.run(
            "GRANT SELECT ON t TO PUBLIC",
            "ALTER DEFAULT PRIVILEGES GRANT DELETE ON TABLES TO PUBLIC",
            "ALTER TABLE t ADD CONSTRAINT small CHECK (n < 9)",
            "CREATE POLICY mine ON t USING (true)",
            "CREATE VIEW v AS SELECT id FROM t",
        )
        rename_key(copy, [1])
        copy.run()
        assert "replacing it would drop policy mine on table t" in copy.status
        pg.run("DROP POLICY mine ON t")
        copy.run()
        assert "it cannot be replaced: the view v does not fit the new table" in copy.status
        assert pg.rows("v") == [(1,)]
        pg.run("DROP VIEW v")
        copy.settle()
    privileges = (
        "SELECT privilege_type FROM information_schema.table_privileges WHERE grantee = 'PUBLIC' AND table_name = 't'"
    )
    assert pg.run(privileges) == [("SELECT",)]
    constraints = "SELECT conname FROM pg_constraint WHERE conrelid = 't'::regclass AND contype <> 'n' ORDER BY 1"
    assert pg.run(constraints) == [("small",), ("t_pkey",)]


@pytest.mark.parametrize(
    ("dialect", "usual", "unusual", "expected"),
    [
        ("pg", Json("{}"), Json(r'{"a": "\u0000"}'), ["{}", r'{"a": "\u0000"}']),
        ("pg", Time(1_000_000), Time(-3_000_000_000_000), ["00:00:01", "-833:20:00"]),
        ("mysql", Time(1_000_000), Time(3_600_000_000_000), ["00:00:01.000000", "1000:00:00"]),
    ],
)
def test_a_column_gets_a_type_that_holds_a_rejected_value(
    dialect: str, usual: Any, unusual: Any, expected: list[str], request: pytest.FixtureRequest
) -> None:
    db: Db = request.getfixturevalue(dialect)
    with pipeline(db) as copy:
        copy.write(id=1, v=usual)
        copy.settle()
        copy.write(id=2, v=unusual)
        copy.settle()
    assert [value for _, value in db.rows(columns="id, CONCAT(v, '')")] == expected


def test_a_value_that_no_column_holds_stops_only_its_table(pg: Db) -> None:
    with pipeline(pg) as copy:
        copy.write(id=1, name="a\0b")
        copy.write(id=2, name="c")
        copy.write(table="other", id=1)
        copy.run()
        assert copy.status.startswith("table t: the record shop.t-0 at offset 0 cannot be written to the column name")
        assert copy.status.endswith("set errors.tolerance=all to skip it")
        assert (pg.rows(), pg.rows("other")) == ([], [(1,)])
    with pipeline(pg, TOLERANT) as tolerant:
        tolerant.tasks[0].consume(copy.topics.records("shop.t"))
        assert list(dead_letters(tolerant.tasks[0])) == ["0"]
    assert pg.rows() == [(2, "c")]


def test_the_advised_statement_lets_a_users_table_continue(pg: Db) -> None:
    pg.run("CREATE TABLE t (id INT PRIMARY KEY, code INT, name VARCHAR(9))")
    with pipeline(pg) as copy:
        copy.write(table="other", id=1)
        copy.write(id=1, code="N1")
        copy.run()
        assert "the record shop.t-0 at offset 0 cannot be written to the column code" in copy.status
        pg.run(copy.status.partition(": run ")[2])
        copy.settle()
    assert pg.rows() == [(1, "N1", None)]


def test_a_locked_table_stops_no_other(pg: Db) -> None:
    with pipeline(pg, {"flush.retry.delay.ms": "3600000"}) as copy:
        copy.write(id=1)
        copy.write(table="other", id=1)
        copy.settle()
        pg.run("BEGIN", "SELECT * FROM t")
        copy.write(id=2, added=1)
        copy.write(table="other", id=2)
        copy.run(1)
        assert "waits until other transactions have released the table" in copy.status
        assert pg.rows("other") == [(1,), (2,)]


@pytest.mark.parametrize("task_count", [1, 2])
def test_missed_changes_are_named_until_the_copy_is_rebuilt(sqlite: Db, task_count: int) -> None:
    with pipeline(sqlite, partitions=2, task_count=task_count) as copy:
        for key in range(6):
            copy.write(id=key, n=0)
        copy.settle()
        for key in range(1, 6):
            copy.delete(id=key)
        copy.topics.expire("shop.t")
        for key in range(6, 12):
            copy.write(id=key, n=0)
        for _ in range(2):
            for task in copy.tasks:
                task.restart()
            copy.run()
            assert "the copy of shop.t lacks changes that were deleted before the sink read them" in copy.status
        assert len(sqlite.rows()) == 12
        sqlite.run("DROP TABLE t")
        for key in (0, *range(6, 12)):
            copy.write(id=key, n=0)
        copy.settle()
    assert sqlite.rows() == [(key, 0) for key in (0, *range(6, 12))]


def test_a_requested_rebuild_undoes_changes_to_the_copy(db: Db) -> None:
    with pipeline(db) as copy:
        copy.write(id=1, n=0)
        copy.settle()
        db.run("UPDATE t SET id = 2")
        task = copy.tasks[0].task
        assert isinstance(task, JdbcSinkTask)
        task.rebuild("shop.t")
        copy.settle()
    assert db.rows() == [(1, 0)]


def test_a_new_task_applies_a_tombstone_whose_delete_event_is_compacted(sqlite: Db) -> None:
    with pipeline(sqlite) as copy:
        copy.write(id=1)
        copy.write(id=2)
        copy.settle()
        copy.tasks[0].restart()
        copy.delete(id=1)
        copy.settle()
    assert sqlite.rows() == [(2,)]
