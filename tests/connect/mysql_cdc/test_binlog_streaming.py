"""Positions, restarts, gaps, and what the binlog can hold besides plain rows."""

import time
from typing import Any

import pytest

from harness.mariadb import Mariadb
from harness.mysql_cdc.database import MYSQL_CLASS, CdcDatabase, changes, read_until, started
from harness.processes import wait_until
from ottla.connect.api import BadRecordError, PermanentError, SourceOffset, SourcePartition
from ottla.connect.testing import SourceTester

SERVERS_IN_CI = ("mariadb", "mysql-8.4")
TABLE = "CREATE TABLE t (id int PRIMARY KEY, v longtext)"


def insert(*ids: int) -> str:
    return "INSERT INTO t (id) VALUES " + ", ".join(f"({number})" for number in ids)


def ids(source: SourceTester, count: int) -> list[tuple[str, int]]:
    return [(operation, row["id"]) for operation, row in changes(source.read(count))]


def edited(source: SourceTester, **fields: Any) -> list[tuple[SourcePartition, SourceOffset]]:
    return [(partition, {**offset, **fields} if "pos" in offset else offset) for partition, offset in source.offsets]


def purge(database: CdcDatabase) -> None:
    """MariaDB keeps a file until the next one has a checkpoint, and both servers keep it while a replica reads it."""
    database.sql("FLUSH BINARY LOGS")
    while len(files := database.sql("SHOW BINARY LOGS")) > 1:
        database.sql(f"PURGE BINARY LOGS TO '{files[-1][0]}'")


@pytest.mark.parametrize("offset", [{}, {"gtids": None}, {"source_server": "failed over"}], ids=str)
def test_a_restart_within_a_transaction_loses_and_repeats_nothing(
    database: CdcDatabase, offset: dict[str, Any]
) -> None:
    database.sql(TABLE)
    settings = {"max.batch.size": "7", "provide.transaction.metadata": "true"}
    first = started(database.source(settings))
    first.close()
    source = database.source(settings, edited(first, **offset))
    database.sql("BEGIN", insert(*range(20)), insert(*range(20, 30)), "COMMIT", "FLUSH BINARY LOGS", insert(30))
    records = []
    while len(records) < 31 + 4:
        records += source.read(1)
        source.poll(commit=False)
        source.restart()
    assert [row["id"] for _, row in changes(records)] == list(range(31))
    boundaries = [
        (record.value["status"], record.value["event_count"]) for record in records if "status" in record.value
    ]
    assert boundaries == [("BEGIN", None), ("END", 30), ("BEGIN", None), ("END", 1)]


def test_the_end_of_a_transaction_has_the_time_of_its_commit(database: CdcDatabase) -> None:
    database.sql(TABLE)
    source = started(database.source({"provide.transaction.metadata": "true"}))
    began = int(time.time())
    database.sql("BEGIN", insert(1), "DO SLEEP(1)", "COMMIT")
    end = source.read(3)[-1].value
    assert end["status"] == "END"
    assert began + 1 <= end["ts_ms"] / 1000 <= time.time()


def test_a_purged_binlog_stops_the_connector_unless_it_may_take_a_snapshot(database: CdcDatabase) -> None:
    database.sql(TABLE)
    source = started(database.source())
    source.close()
    database.sql(insert(1))
    purge(database)
    source.restart()
    with pytest.raises(PermanentError, match=r"snapshot\.mode=when_needed"):
        source.read(1)
    source.restart({"snapshot.mode": "when_needed"})
    assert ids(source, 1) == [("r", 1)]
    database.sql(insert(2))
    assert ids(source, 1) == [("c", 2)]


def test_an_idle_connector_keeps_up_with_the_binlog(database: CdcDatabase, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("ottla.connect.connectors.mysql.task.IDLE_COMMIT_SECONDS", 0)
    database.sql(TABLE, "CREATE TABLE other (id int)")
    source = started(database.source({"table.include.list": r".*\.t"}))
    database.sql("INSERT INTO other VALUES (1)", "FLUSH BINARY LOGS")
    newest = database.sql("SHOW BINARY LOGS")[-1][0]
    while not any(offset.get("file") == newest for _, offset in source.offsets):
        assert not source.poll()
    source.close()
    purge(database)
    source.restart()
    database.sql(insert(1))
    assert ids(source, 1) == [("c", 1)]


@pytest.mark.parametrize(
    ("offset", "message"),
    [
        ({"gtids": "foreign"}, "another server"),
        ({"gtids": None, "source_server": "other"}, "is from the server other"),
        ({"gtids": None, "file": "binlog.999999"}, "does not have the binlog file"),
        ({"landmark": "[4,1]"}, "has been replaced"),
        ({"source_server": "failed over", "snapshot_gtids": "foreign"}, "whose rows Kafka has"),
    ],
)
def test_an_offset_of_another_server_is_refused(database: CdcDatabase, offset: dict[str, Any], message: str) -> None:
    database.sql(TABLE)
    foreign = "11111111-2222-3333-4444-555555555555:1-9" if database.is_mysql else "7-1-9"
    offset = {name: foreign if value == "foreign" else value for name, value in offset.items()}
    source = database.source(offsets=edited(started(database.source()), **offset))
    with pytest.raises(PermanentError, match=message):
        source.read(1)


@pytest.mark.servers("mariadb")
def test_a_position_that_has_other_gtids_now_is_refused(database: CdcDatabase) -> None:
    database.sql(TABLE)
    source = database.source(offsets=edited(started(database.source()), gtids="0-1-1"))
    with pytest.raises(PermanentError, match="has been replaced"):
        source.read(1)


def test_a_binlog_that_was_reset_and_has_grown_again_is_refused(database: CdcDatabase) -> None:
    reset = "RESET BINARY LOGS AND GTIDS" if database.is_mysql else "RESET MASTER"
    dumps = "SELECT id FROM information_schema.processlist WHERE command LIKE 'Binlog Dump%'"
    database.sql(TABLE)
    wait_until(lambda: not database.sql(dumps), seconds=60, what="earlier connectors to leave")
    database.sql(reset)
    source = started(database.source())
    database.sql(insert(1))
    assert ids(source, 1) == [("c", 1)]
    source.close()
    wait_until(lambda: not database.sql(dumps), seconds=60, what="the connector to leave")
    database.sql(reset, insert(2), insert(3))
    source.restart()
    with pytest.raises(PermanentError, match="has been replaced"):
        source.read(1)


def test_connectors_with_the_same_id_do_not_displace_each_other(database: CdcDatabase) -> None:
    database.sql(TABLE)
    sources = []
    for number in (1, 2):
        sources.append(started(database.source({"database.server.id": "77", "snapshot.mode": "no_data"})))
        database.sql(insert(number))
        assert [ids(source, 1) for source in sources] == [[("c", number)]] * number
    assert sources[0].waiting is None
    assert "has database.server.id=77" in (sources[1].waiting or "")


@pytest.mark.servers("mysql-8.4", "mysql-9")
def test_an_ignorable_event_of_an_unknown_type_is_skipped(
    database: CdcDatabase, monkeypatch: pytest.MonkeyPatch
) -> None:
    from ottla.connect.connectors.mysql.binlog import events

    database.sql(TABLE)
    source = started(database.source())
    monkeypatch.setattr(events, "ROWS_QUERY", 100)
    database.sql("SET binlog_rows_query_log_events = 1", insert(1))
    assert ids(source, 1) == [("c", 1)]


def test_compressed_events_are_decoded(database: CdcDatabase) -> None:
    source = started(database.source())
    variable = "binlog_transaction_compression" if database.is_mysql else "GLOBAL log_bin_compress"
    database.sql(f"SET {variable} = ON")
    try:
        database.sql(f"{TABLE} COMMENT '{'x' * 500}'", "INSERT INTO t VALUES (1, repeat('a', 999))")
        database.sql("UPDATE t SET v = repeat('b', 999)", "DELETE FROM t")
    finally:
        database.sql(f"SET {variable} = OFF")
    logged = database.sql(f"SHOW BINLOG EVENTS IN '{database.sql('SHOW BINARY LOGS')[-1][0]}'")
    assert {"Transaction_payload", "Update_rows_compressed_v1"} & {event[2] for event in logged}
    rows = [(operation, row["v"]) for operation, row in changes(source.read(4))]
    assert rows == [("c", "a" * 999), ("u", "b" * 999), ("d", "b" * 999)]


def test_an_event_of_an_unknown_type_is_not_skipped(database: CdcDatabase, monkeypatch: pytest.MonkeyPatch) -> None:
    database.sql(TABLE)
    source = started(database.source())
    monkeypatch.setattr("ottla.connect.connectors.mysql.stream.OPERATIONS", {})
    database.sql(insert(1))
    with pytest.raises(PermanentError, match="unknown type"):
        source.read(1)


def test_an_event_may_be_larger_than_a_packet(database: CdcDatabase) -> None:
    database.sql(TABLE, "INSERT INTO t VALUES (1, repeat('a', 9e6))")
    source = started(database.source({"snapshot.mode": "no_data"}))
    database.sql("UPDATE t SET v = repeat('b', 9e6)")
    assert source.read(1)[0].value["after"]["v"] == "b" * 9_000_000
    source.restart()
    database.sql(insert(2))
    assert ids(source, 1) == [("c", 2)]
    assert any("gtids" in offset for _, offset in started(database.source({"snapshot.mode": "no_data"})).offsets)


@pytest.mark.parametrize(("name", "wrong", "right"), [("format", "MIXED", "ROW"), ("row_image", "MINIMAL", "FULL")])
def test_a_wrong_setting_is_named_with_its_fix(database: CdcDatabase, name: str, wrong: str, right: str) -> None:
    database.sql(TABLE, insert(1))
    source = started(database.source({"snapshot.mode": "no_data"}))
    database.sql(f"SET binlog_{name} = {wrong}", "UPDATE t SET v = 'x'")
    with pytest.raises((PermanentError, BadRecordError), match=f"set binlog_{name}={right}"):
        source.read(1)
    database.sql(f"SET GLOBAL binlog_{name} = {wrong}")
    try:
        with pytest.raises(Exception, match=f"binlog_{name}={wrong}: set binlog_{name}={right}"):
            database.source().poll()
    finally:
        database.sql(f"SET GLOBAL binlog_{name} = {right}")


def test_transactions_of_every_shape_end(database: CdcDatabase) -> None:
    database.sql(TABLE, "CREATE TABLE plain (id int) ENGINE MyISAM")
    source = started(database.source({"connector.class": MYSQL_CLASS}))
    database.sql("INSERT INTO plain VALUES (1)", "XA START 'x'", insert(2), "XA END 'x'", "XA PREPARE 'x'")
    database.sql("XA COMMIT 'x'", "BEGIN", "SAVEPOINT s", insert(3), "SAVEPOINT s", "COMMIT")
    database.sql("CREATE TABLE copied AS SELECT id + 1 AS id FROM t WHERE id = 3")
    database.sql("SET gtid_next = 'AUTOMATIC:tag'" if database.is_mysql else "SET gtid_domain_id = 5", insert(5))
    assert ids(source, 5) == [("c", number) for number in range(1, 6)]
    source.restart()
    database.sql(insert(6))
    assert ids(source, 1) == [("c", 6)]
    assert not any("partial" in offset for _, offset in source.offsets)


def test_heartbeats_run_their_query(database: CdcDatabase) -> None:
    database.sql(TABLE)
    query = f"INSERT IGNORE INTO {database.name}.t (id) VALUES (1)"
    source = database.source({"heartbeat.interval.ms": "50", "heartbeat.action.query": query})
    records = read_until(source, lambda record: record.key == {"id": 1})
    assert records[0].topic == "__debezium-heartbeat.shop"


def test_a_lost_connection_fails_the_task_which_then_resumes(database: CdcDatabase, server: Mariadb) -> None:
    database.sql(TABLE)
    source = started(database.source())
    database.sql(insert(1))
    assert ids(source, 1) == [("c", 1)]
    with server.connect() as connection:
        dumps = database.sql("SELECT max(id) FROM information_schema.processlist WHERE command LIKE 'Binlog Dump%'")
        connection.query(f"KILL {dumps[0][0]}")
    with pytest.raises(ConnectionError):
        source.read(1)
    database.sql(insert(2))
    source.restart()
    assert ids(source, 1) == [("c", 2)]
