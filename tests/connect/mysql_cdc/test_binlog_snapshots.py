"""Initial, blocking and incremental snapshots."""

import json
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest

from harness.mysql_cdc.database import CdcDatabase, changes, read_until, started
from harness.mysql_cdc.servers import binlog_server, execute
from harness.processes import wait_until
from ottla.connect.api import PermanentError, SourceRecord

SERVERS_IN_CI = ("mariadb", "mysql-8.4")
TABLE = "CREATE TABLE t (id int PRIMARY KEY, v int)"
ROWS = "INSERT INTO t VALUES " + ", ".join(f"({number}, 0)" for number in range(20))
SIGNALS = "CREATE TABLE signals (id varchar(42) PRIMARY KEY, type varchar(32), data varchar(2048))"


def state(records: Iterable[SourceRecord]) -> list[tuple[Any, ...]]:
    table = {row["id"]: None if operation == "d" else row["v"] for operation, row in changes(records)}
    return sorted((key, value) for key, value in table.items() if value is not None)


def signal(database: CdcDatabase, **data: str) -> str:
    text = json.dumps({"data-collections": [f"{database.name}.t"], **data})
    return f"INSERT INTO signals VALUES (uuid(), 'execute-snapshot', '{text}')"


def with_signals(database: CdcDatabase) -> dict[str, str]:
    names = {"signal.data.collection": f"{database.name}.signals", "table.include.list": r".*\.t"}
    return names | {"snapshot.mode": "no_data", "incremental.snapshot.chunk.size": "3", "max.batch.size": "1"}


@pytest.mark.parametrize("locking", ["minimal", "none"])
def test_changes_during_a_snapshot_follow_it(database: CdcDatabase, locking: str) -> None:
    database.sql(TABLE, ROWS, "CREATE TABLE a LIKE t", "INSERT INTO a VALUES (-1, 0)")
    source = database.source({"max.batch.size": "1", "snapshot.locking.mode": locking})
    records = source.read(1)
    database.sql("UPDATE t SET v = 1 WHERE id = 19")
    records += source.read(21)
    assert [(operation, row["v"]) for operation, row in changes(records)] == [("r", 0)] * 21 + [("u", 1)]


def test_extended_locking_blocks_writes_until_the_snapshot_ends(database: CdcDatabase) -> None:
    database.sql(TABLE, ROWS, "SET lock_wait_timeout = 1")
    source = database.source({"max.batch.size": "5", "snapshot.locking.mode": "extended"})
    source.read(5)
    with pytest.raises(Exception, match="Lock wait timeout"):
        database.sql("DELETE FROM t")
    source.read(15)
    source.poll()
    database.sql("DELETE FROM t")
    assert changes(source.read(1))[0][0] == "d"


def test_without_the_global_lock_tables_are_locked(database: CdcDatabase) -> None:
    account = f"'{database.name}'@'127.0.0.1'"
    database.sql(TABLE, ROWS, f"CREATE USER {account} IDENTIFIED BY 'secret'")
    database.sql(f"GRANT SELECT, REPLICATION SLAVE, REPLICATION CLIENT ON *.* TO {account}")
    settings = {"database.user": database.name, "database.password": "secret"}
    assert len(database.source(settings).read(20)) == 20
    source = database.source(settings | {"snapshot.locking.mode": "extended"})
    with pytest.raises(Exception, match="needs RELOAD or LOCK TABLES"):
        source.poll()
    database.sql(f"GRANT LOCK TABLES ON *.* TO {account}")
    source.restart()
    assert len(source.read(20)) == 20
    source.poll()
    database.sql("DELETE FROM t")
    assert changes(source.read(1))[0][0] == "d"


@pytest.mark.parametrize(
    ("declaration", "keys"),
    [
        ("bigint unsigned", "18446744073709551613, 18446744073709551614, 18446744073709551615"),
        ("varchar(5) CHARSET latin1", "'a', 'B''', 'é'"),
        ("varbinary(2)", "x'00', x'27', x'ff00'"),
        ("enum('z', 'y', 'x')", "'z', 'y', 'x'"),
        ("float", "0.1, 0.2, 1234567.1"),
        ("timestamp(3)", "'2020-01-01', '2020-01-01 00:00:00.1', '2021-01-01'"),
    ],
)
def test_a_snapshot_resumes_after_the_last_key(database: CdcDatabase, declaration: str, keys: str) -> None:
    values = [f"({key}, {part}, {2 * index + part})" for index, key in enumerate(keys.split(", ")) for part in (0, 1)]
    database.sql(f"CREATE TABLE t (k {declaration}, part int, v int, PRIMARY KEY (k, part))")
    database.sql(f"INSERT INTO t VALUES {', '.join(values)}")
    source = database.source({"max.batch.size": "1"})
    for expected in range(6):
        assert [row["v"] for _, row in changes(source.read(1))] == [expected]
        source.restart()


@pytest.mark.parametrize("mode", ["initial", "initial_only"])
@pytest.mark.parametrize(
    ("key", "alteration"),
    [
        ("k", "DROP PRIMARY KEY, ADD PRIMARY KEY (v)"),
        ("v", "DROP PRIMARY KEY, ADD PRIMARY KEY (w)"),
        ("k", "MODIFY k varchar(5) COLLATE utf8mb4_general_ci"),
    ],
    ids=["from text to a number", "another number", "another collation"],
)
def test_a_snapshot_starts_over_if_its_keys_have_another_order(
    database: CdcDatabase, key: str, alteration: str, mode: str
) -> None:
    database.sql(f"CREATE TABLE t (k varchar(5) COLLATE utf8mb4_bin, v int, w int, PRIMARY KEY ({key}))")
    database.sql("INSERT INTO t VALUES ('C', 11, 4), ('D', 12, 3), ('a', 13, 2), ('b', 14, 1)")
    source = database.source({"max.batch.size": "1", "snapshot.mode": mode})
    assert [row["v"] for _, row in changes(source.read(1))] == [11]
    source.restart()
    database.sql(f"ALTER TABLE t {alteration}")
    assert {row["v"] for _, row in changes(source.read(4, seconds=20))} == {11, 12, 13, 14}


@pytest.mark.parametrize(
    ("mode", "first", "second"),
    [("initial", "r", "c"), ("schema_only", "", "c"), ("always", "r", "rrc"), ("initial_only", "r", "")],
)
def test_snapshot_modes(database: CdcDatabase, mode: str, first: str, second: str) -> None:
    database.sql(TABLE, "INSERT INTO t VALUES (1, 0)")
    source = database.source({"snapshot.mode": mode})
    for expected in (first, second):
        assert "".join(operation for operation, _ in changes(source.read(len(expected)) + source.poll())) == expected
        database.sql("INSERT IGNORE INTO t VALUES (2, 0)")
        source.restart()


def test_the_mode_never_reads_the_whole_binlog_and_recovery_needs_an_offset(database: CdcDatabase) -> None:
    database.sql(TABLE, "INSERT INTO t VALUES (1, 0)", "DROP TABLE t")
    assert changes(database.source({"snapshot.mode": "never"}).read(1)) == [("c", {"id": 1, "v": 0})]
    with pytest.raises(PermanentError, match="needs an offset"):
        database.source({"snapshot.mode": "schema_only_recovery"}).poll()


def test_a_query_can_select_the_rows_and_a_bad_one_blocks_no_other_table(database: CdcDatabase) -> None:
    database.sql(TABLE, ROWS, "CREATE TABLE a LIKE t")
    name = "snapshot.select.statement.overrides"
    queries = {f"{database.name}.t": "SELECT id FROM t WHERE id = 3;", f"{database.name}.a": "SELECT missing"}
    source = database.source({name: ",".join(queries)} | {f"{name}.{table}": sql for table, sql in queries.items()})
    assert changes(source.read(1)) == [("r", {"id": 3, "v": None})]
    database.sql("DELETE FROM t")
    assert changes(source.read(1))[0][0] == "d"
    assert f"the snapshot of {database.name}.a cannot proceed" in (source.waiting or "")


def test_an_incremental_snapshot_converges_under_changes_and_restarts(database: CdcDatabase) -> None:
    database.sql(TABLE, ROWS, SIGNALS)
    source = started(database.source(with_signals(database)))
    database.sql(signal(database))
    records = source.read(1)
    for step in range(1, 6):
        database.sql(f"UPDATE t SET v = {step} WHERE id = {3 * step}", f"DELETE FROM t WHERE id = {3 * step + 1}")
        if step == 3:
            database.sql("ALTER TABLE t ADD extra int FIRST")
            source.restart()
        records += source.poll()
    while any(offset.get("snapshot") == "incremental" for _, offset in source.offsets):
        records += source.poll()
    database.sql("INSERT INTO t (id, v) VALUES (99, 0)")
    records += read_until(source, lambda record: record.key == {"id": 99})
    assert state(records) == database.sql("SELECT id, v FROM t ORDER BY id")


def test_a_signal_starts_a_blocking_snapshot(database: CdcDatabase) -> None:
    database.sql(TABLE, ROWS, SIGNALS)
    source = started(database.source(with_signals(database)))
    database.sql(signal(database, type="blocking"), "FLUSH BINARY LOGS")
    assert state(source.read(20)) == database.sql("SELECT id, v FROM t ORDER BY id")


def test_a_table_that_is_added_to_the_list_is_backfilled(database: CdcDatabase) -> None:
    database.sql(TABLE, ROWS)
    source = started(database.source({"table.include.list": "none"}))
    source.restart({"table.include.list": r".*\.t"})
    assert state(source.read(20)) == database.sql("SELECT id, v FROM t ORDER BY id")


def test_values_that_debezium_is_no_oracle_for_are_the_same_in_the_stream(database: CdcDatabase) -> None:
    values = {"float": 1234567.0, "year": 0, "decimal(5,1) zerofill": "1.5", "text charset armscii8": "\u0561"}
    if not database.is_mysql:
        values |= {"inet4": "10.0.0.0", "inet6": "::ffff:1.2.3.4", "uuid": "01020304-0506-1708-890a-0b0c0d0e0000"}
    columns = ", ".join(f"`{declaration}` {declaration}" for declaration in values)
    insert = f"INSERT INTO t VALUES {tuple(values.values())}"
    database.sql(f"CREATE TABLE t ({columns})", insert)
    source = database.source({"decimal.handling.mode": "string"})
    assert changes(source.read(1)) == [("r", values)]
    database.sql(insert)
    assert changes(source.read(1)) == [("c", values)]


@pytest.mark.servers("mysql-8.4", "mysql-9")
def test_a_snapshot_holds_no_lock_between_polls_and_outlasts_ddl(database: CdcDatabase) -> None:
    rows = ", ".join(f"({number}, 0)" for number in range(2500))
    database.sql(TABLE, f"INSERT INTO t VALUES {rows}", "CREATE TABLE u LIKE t", "SET lock_wait_timeout = 1")
    source = database.source({"max.batch.size": "500"})
    records = source.read(500)
    database.sql("ALTER TABLE t MODIFY v bigint, ALGORITHM = COPY", "DROP TABLE u")
    records += read_until(source, lambda record: record.key == {"id": 2499})
    assert state(records) == database.sql("SELECT id, v FROM t ORDER BY id")


@pytest.mark.servers("mariadb")
def test_a_snapshot_gives_way_to_ddl_that_waits_for_it(database: CdcDatabase) -> None:
    database.sql(TABLE, "INSERT INTO t SELECT seq, 0 FROM seq_0_to_4999")
    source = database.source({"max.batch.size": "500"})
    records = source.read(500)
    alter = f"ALTER TABLE {database.name}.t MODIFY v bigint"
    is_waiting = "SELECT 1 FROM information_schema.processlist WHERE state = 'Waiting for table metadata lock'"
    with ThreadPoolExecutor() as pool:
        altered = pool.submit(execute, database.server, "SET lock_wait_timeout = 60", alter)
        wait_until(lambda: database.sql(is_waiting), seconds=60, what="the DDL to wait")
        records += source.read(1000)
        altered.result()
    records += read_until(source, lambda record: record.key == {"id": 4999})
    assert state(records) == database.sql("SELECT id, v FROM t ORDER BY id")


def test_a_snapshot_writes_nothing_and_ignores_the_limits_of_applications(database: CdcDatabase) -> None:
    database.sql(TABLE, ROWS)
    binlog = database.sql("SHOW BINARY LOGS")
    limit = "max_execution_time" if database.is_mysql else "max_statement_time"
    name = "snapshot.select.statement.overrides"
    table = f"{database.name}.t"
    settings = {name: table, f"{name}.{table}": f"SELECT * FROM t WHERE @@{limit} = 0"}
    source = database.source(settings | {"database.initial.statements": f"SET {limit} = 999999, sql_select_limit = 5"})
    assert state(source.read(20)) == database.sql("SELECT id, v FROM t ORDER BY id")
    source.poll()
    assert database.sql("SHOW BINARY LOGS")[-1][1] - binlog[-1][1] < 50  # MariaDB may add a checkpoint.


def test_truncate_becomes_a_delete_of_each_key_that_is_gone(database: CdcDatabase) -> None:
    database.sql(TABLE, ROWS)
    source = database.source({"include.schema.changes": "false"})
    records = source.read(20)
    database.sql("TRUNCATE t", "INSERT INTO t VALUES (3, 1)")
    while sum(operation == "d" for operation, _ in changes(records)) < 19:
        records += source.read(1)
    assert state(records) == [(3, 1)]


def test_a_truncate_just_before_a_gap_costs_the_new_snapshot_no_row() -> None:
    small_cache = {"binlog-stmt-cache-size": "4096", "max-binlog-stmt-cache-size": "4096"}
    with binlog_server(small_cache, "mariadb") as server, CdcDatabase(server) as database:
        database.sql(TABLE, "INSERT INTO t VALUES (99, 0)", "CREATE TABLE plain (v text) ENGINE MyISAM")
        source = database.source(
            {"snapshot.mode": "when_needed", "table.include.list": r".*\.t", "max.batch.size": "5"}
        )
        records = source.read(1)
        source.close()
        database.sql("TRUNCATE t")
        with pytest.raises(Exception, match="max_binlog_stmt_cache_size"):  # The server logs an incident instead.
            database.sql("INSERT INTO plain VALUES (repeat('x', 20000))")
        database.sql(ROWS)
        source.restart()
        records += read_until(source, lambda record: record.key == {"id": 99})
        assert state(records) == database.sql("SELECT id, v FROM t ORDER BY id")
