"""The rows of an XA transaction are streamed when it is prepared, before a snapshot can see them."""

from collections.abc import Iterator

import pytest

from harness.mysql_cdc.copies import TABLES, Copy, Sessions, table, xa_sessions
from harness.mysql_cdc.database import CdcDatabase

SERVERS_IN_CI = ("mariadb", "mysql-8.4")
CHANGES = ("INSERT INTO t VALUES (50, 1)", "UPDATE t SET v = 1 WHERE id = 15", "DELETE FROM t WHERE id = 17")
PARENT = (
    "CREATE TABLE parent (id int PRIMARY KEY)",
    "INSERT INTO parent VALUES (0), (1), (2)",
    "UPDATE t SET v = id % 3",
    "ALTER TABLE t ADD FOREIGN KEY (v) REFERENCES parent (id) ON DELETE CASCADE ON UPDATE CASCADE",
)


@pytest.fixture
def sessions(database: CdcDatabase) -> Iterator[Sessions]:
    database.sql(*TABLES)
    with xa_sessions(database) as sessions:
        yield sessions


@pytest.mark.parametrize("kind", ["incremental", "blocking"])
def test_a_transaction_that_is_prepared_before_a_backfill(database: CdcDatabase, sessions: Sessions, kind: str) -> None:
    copy = Copy(database)
    sessions.prepare("'Z', 'branch', 7", *CHANGES)
    copy.catch_up()
    copy.source.restart()
    copy.signal(kind)
    waiting = "the XA transaction X'5a',X'6272616e6368',7 is prepared"
    copy.poll_until(lambda: waiting in (copy.source.waiting or "") or not copy.is_busy)
    sessions.end("'Z', 'branch', 7", "COMMIT")
    copy.settle()
    assert copy.rows() == table(database)


def test_a_backfill_ends_although_some_transaction_is_always_prepared(
    database: CdcDatabase, sessions: Sessions
) -> None:
    copy = Copy(database)
    sessions.prepare("'0'", "UPDATE t SET v = 1 WHERE id = 18")
    copy.signal("incremental")
    copy.poll_until(lambda: "cannot proceed" in (copy.source.waiting or "") or not copy.is_busy)
    sessions.prepare("'1'", *CHANGES)
    sessions.end("'0'", "COMMIT")
    copy.settle()
    sessions.end("'1'", "COMMIT")
    copy.settle()
    assert copy.rows() == table(database)
    assert copy.snapshotted().count(0) == 2


def test_a_rollback_is_repaired_and_a_commit_needs_no_backfill(database: CdcDatabase, sessions: Sessions) -> None:
    copy = Copy(database)
    for statement in ("UPDATE t SET v = 2 WHERE id = 1", "SELECT * FROM t", "UPDATE t SET v = v"):
        sessions.prepare("'kept'", statement)
        sessions.end("'kept'", "COMMIT")
    for statement in ("SELECT * FROM t", "UPDATE t SET v = v"):
        sessions.prepare("'empty'", statement)
        sessions.end("'empty'", "ROLLBACK")
    database.sql("XA START 'open'", "DELETE FROM t", "XA END 'open'", "XA ROLLBACK 'open'")
    database.sql("XA START 'one'", "DELETE FROM t WHERE id = 2", "XA END 'one'", "XA COMMIT 'one' ONE PHASE")
    copy.settle()
    assert copy.snapshotted().count(0) == 1
    sessions.prepare("'undone'", *CHANGES)
    copy.catch_up()
    copy.source.restart()
    sessions.end("'undone'", "ROLLBACK")
    copy.settle()
    assert copy.rows() == table(database)
    assert not any("prepared" in offset for _, offset in copy.source.offsets)


def test_a_transaction_that_is_prepared_before_the_first_snapshot(database: CdcDatabase, sessions: Sessions) -> None:
    sessions.prepare("'early'", *CHANGES)
    copy = Copy(database, **{"snapshot.locking.mode": "none"})
    sessions.end("'early'", "COMMIT")
    copy.settle()
    assert copy.rows() == table(database)


def test_the_status_names_a_table_that_only_a_blocking_snapshot_can_read(
    database: CdcDatabase, sessions: Sessions
) -> None:
    copy = Copy(database, **{"message.key.columns": f"{database.name}.t:v"})
    sessions.prepare("'x'", *CHANGES)
    copy.signal("blocking")
    copy.settle()
    assert "may differ from the table: it was read while an XA transaction was prepared" in (copy.source.waiting or "")


def test_the_children_of_a_cascade_are_backfilled_after_the_commit(database: CdcDatabase, sessions: Sessions) -> None:
    database.sql(*PARENT)
    copy = Copy(database)
    sessions.prepare("'x'", "DELETE FROM parent WHERE id = 1")
    copy.settle()
    copy.source.restart()
    sessions.end("'x'", "COMMIT")
    copy.settle()
    assert copy.rows() == table(database)
    database.sql("XA START 'y'", "UPDATE parent SET id = 9 WHERE id = 2", "XA END 'y'", "XA COMMIT 'y' ONE PHASE")
    copy.settle()
    assert copy.rows() == table(database)
    assert not any("prepared" in offset for _, offset in copy.source.offsets)


@pytest.mark.parametrize("mode", ["always", "initial"])
def test_a_restart_amid_the_rows_of_a_prepared_transaction(
    database: CdcDatabase, sessions: Sessions, mode: str
) -> None:
    """It begins with a blocking snapshot, or with the next chunk of an incremental one."""
    copy = Copy(database)
    copy.signal("incremental")
    sessions.prepare("'x'", "UPDATE t SET v = 1 ORDER BY id DESC")
    copy.poll_until(lambda: ("u", {"id": 19, "v": 1}) in copy.events())
    assert any("partial" in offset for _, offset in copy.source.offsets)
    copy.source.restart({"snapshot.mode": mode})
    copy.catch_up()
    sessions.end("'x'", "COMMIT")
    copy.settle()
    assert copy.rows() == table(database)
    assert not any("prepared" in offset for _, offset in copy.source.offsets)


def test_a_rollback_of_rows_that_debezium_has_captured(database: CdcDatabase, sessions: Sessions) -> None:
    copy = Copy(database)
    sessions.prepare("'x'", *CHANGES)
    copy.catch_up()
    for _, offset in copy.source.offsets:
        if "prepared" in offset:
            del offset["prepared"]  # Debezium's offsets do not have it.
    copy.source.restart()
    sessions.end("'x'", "ROLLBACK")
    copy.settle()
    assert copy.rows() == table(database)
