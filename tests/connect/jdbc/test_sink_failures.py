"""A rejected row goes to the error policy. An outage, a missing table and a missing permission never do."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from harness.jdbc_databases import TOLERANT, Db, dead_letters, records
from harness.mariadb import Mariadb
from harness.postgres import Postgres
from ottla.connect.api import BadRecordError, ConfigError, DataType, RetriableError, TopicPartition, struct_of
from ottla.connect.connectors.changes.errors import TableError

ROW = struct_of([("id", DataType("int64")), ("a", DataType("string", optional=True))])
UPSERT = {"insert.mode": "upsert", "pk.mode": "record_value", "pk.fields": "id"}
TABLE = "CREATE TABLE t (id INT PRIMARY KEY CHECK (id < 100), a TEXT NOT NULL)"


def rows(*pairs: tuple[int, str | None], **options: Any) -> Any:
    return records([(None, {"id": key, "a": text}) for key, text in pairs], ROW, **options)


def test_rejected_rows_are_isolated(db: Db) -> None:
    db.run(TABLE)
    with db.sink(TOLERANT) as sink:
        sink.put(rows((1, "x"), (1, "duplicate"), (2, "x"), (3, None), (100, "check"), (4, "\ud800"), (5, "x")))
        assert list(dead_letters(sink)) == ["1", "3", "4", "5"]
        assert sink.offsets == {TopicPartition("t", 0): 7}
    assert db.rows() == [(1, "x"), (2, "x"), (5, "x")]


def test_without_tolerance_nothing_of_the_batch_is_written(db: Db) -> None:
    db.run(TABLE)
    with db.sink() as sink, pytest.raises(BadRecordError, match=r"t-0 at offset 1 cannot be written: .*(?i:null)"):
        sink.put(rows((1, "x"), (2, None)))
    assert db.rows() == []


def test_values_that_postgres_rejects_in_unusual_ways(pg: Db) -> None:
    pg.run("CREATE TABLE t (id INT REFERENCES t DEFERRABLE INITIALLY DEFERRED, a tsvector, k serial PRIMARY KEY)")
    with pg.sink(TOLERANT) as sink:
        sink.put(rows((1, "x"), (1, "'unterminated"), (1, "\0"), (99, "no parent"), (1, "y")))
        assert list(dead_letters(sink)) == ["1", "2", "3"]
    assert pg.rows(columns="a::text") == [("'x'",), ("'y'",)]


def test_mysql_neither_cuts_values_nor_drops_the_connection(mysql: Db) -> None:
    mysql.run("CREATE TABLE t (id TINYINT, a VARCHAR(3))")
    with mysql.sink(TOLERANT) as sink:
        sink.put(rows((128, "x"), (1, "long"), (2, "😀"), (3, "x" * 2**20), (4, "ä")))
        assert sorted(dead_letters(sink)) == ["0", "1", "2", "3"]
    assert mysql.rows() == [(4, "ä")]


def test_a_widened_column_takes_effect_at_once(pg: Db) -> None:
    pg.run("CREATE TABLE t (id INT, a VARCHAR(1))")
    with pg.sink() as sink:
        sink.put(rows((1, "x")))
        pg.run("ALTER TABLE t ALTER a TYPE VARCHAR(9)")
        sink.put(rows((2, "long"), start=1))
    assert pg.rows() == [(1, "x"), (2, "long")]


@pytest.mark.parametrize(
    ("table", "settings", "reason"),
    [
        ("other (id INT)", {}, "table t: it does not exist"),
        ("t (id INT)", {}, "table t: it has no column for a"),
        ("t (id INT, a TEXT, b TEXT NOT NULL)", {}, "no field for the NOT NULL column b"),
        ("t (id INT PRIMARY KEY, a TEXT, b TEXT NOT NULL)", UPSERT, "no field for the NOT NULL column b"),
        ("t (id INT, a TEXT)", {"pk.mode": "record_value", "pk.fields": "nr"}, "pk.fields: .* has no field 'nr'"),
    ],
)
def test_a_wrong_table_or_configuration_is_never_tolerated(
    db: Db, table: str, settings: dict[str, str], reason: str
) -> None:
    db.run(f"CREATE TABLE {table}")
    with db.sink(TOLERANT | settings) as sink:
        with pytest.raises((TableError, ConfigError), match=reason):
            sink.put(rows((1, "x")))
        assert (sink.dead_letters, sink.offsets) == ([], {})


def test_a_missing_key_column_is_not_the_fault_of_a_json_object(sqlite: Db) -> None:
    sqlite.run(TABLE)
    with sqlite.sink(TOLERANT | {"pk.mode": "kafka"}) as sink, pytest.raises(TableError, match="__connect_topic"):
        sink.send("t", {"id": 1, "a": "x"})


def test_required_tls_is_never_given_up(pg: Db, mysql: Db) -> None:
    for db, parameter in ((pg, {"connection.sslmode": "require"}), (mysql, {"connection.sslMode": "REQUIRED"})):
        with pytest.raises(Exception, match=r"SSL.* required"):
            db.sink(parameter)


def test_a_missing_permission_is_never_tolerated(pg: Db) -> None:
    pg.run(TABLE, "CREATE ROLE reader LOGIN", "GRANT SELECT ON t TO reader")
    with pg.sink(TOLERANT | {"connection.user": "reader"}) as sink:
        with pytest.raises(TableError, match="permission denied for table t"):
            sink.put(rows((1, "x")))
        assert sink.dead_letters == []


def test_a_missing_table_holds_only_its_own_topic(db: Db) -> None:
    db.run(TABLE)
    log = [*rows((1, "x"), topic="late"), *rows((1, "x"), (2, "x")), *rows((2, "x"), topic="late", start=1)]
    with db.sink({"retry.backoff.ms": "0"}) as sink:
        sink.put(log[:2])
        sink.put(log[2:])
        assert sink.offsets == {TopicPartition("t", 0): 2, TopicPartition("late", 0): 0}
        assert "table late: it does not exist" in (sink.waiting or "")
        db.run("CREATE TABLE late (id INT, a TEXT)")
        sink.flush()
        assert (sink.waiting, set(sink.offsets.values())) == (None, {2})
    assert db.rows() == db.rows("late") == [(1, "x"), (2, "x")]


def survives_an_outage(db: Db, stop: Callable[[], None], start: Callable[[], None]) -> None:
    db.run(TABLE)
    with db.sink(TOLERANT | {"max.retries": "2"}) as sink:
        sink.put(rows((1, "x")))
        stop()
        try:
            for _ in range(2):
                with pytest.raises(RetriableError, match="the database is unavailable"):
                    sink.put(rows((2, "x"), start=1))
            with pytest.raises(Exception, match=r"(?i)connect|locked") as exhausted:
                sink.put(rows((2, "x"), start=1))
            assert not isinstance(exhausted.value, RetriableError)
        finally:
            start()
        # The duplicate shows that the first row is still there.
        sink.put(rows((2, "x"), (1, "x"), start=1))
        assert list(dead_letters(sink)) == ["2"]


def test_an_outage_of_postgres_is_retried(pg: Db, jdbc_postgres: Postgres) -> None:
    survives_an_outage(pg, jdbc_postgres.kill, jdbc_postgres.start)


def test_an_outage_of_mysql_is_retried(mysql: Db, jdbc_mariadb: Mariadb) -> None:
    survives_an_outage(mysql, jdbc_mariadb.kill, jdbc_mariadb.start)


def test_a_locked_sqlite_file_is_retried(sqlite: Db) -> None:
    sqlite.url += "?busy_timeout=0"
    survives_an_outage(sqlite, lambda: sqlite.run("BEGIN IMMEDIATE"), lambda: sqlite.run("ROLLBACK"))
