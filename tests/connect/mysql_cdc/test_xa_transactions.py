"""The rows of an XA transaction are streamed when it is prepared, before a snapshot can see them."""

import itertools
import json
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from typing import Any

import pytest

from harness.mysql_cdc.database import CdcDatabase, changes
from harness.processes import wait_until
from ottla.connect.api import SourceRecord

SERVERS_IN_CI = ("mariadb", "mysql-8.4")
CHANGES = ("INSERT INTO t VALUES (50, 1)", "UPDATE t SET v = 1 WHERE id = 15", "DELETE FROM t WHERE id = 17")


class Sessions:
    """Holds each XA transaction in a session of its own."""

    def __init__(self, database: CdcDatabase, stack: ExitStack) -> None:
        self.prepared: dict[str, Any] = {}
        self._database = database
        self._stack = stack

    def prepare(self, name: str, *statements: str) -> None:
        cursor = self._stack.enter_context(self._database.server.connect(self._database.name)).cursor()
        for statement in (f"XA START {name}", *statements, f"XA END {name}", f"XA PREPARE {name}"):
            cursor.execute(statement)
        self.prepared[name] = cursor

    def end(self, name: str, outcome: str) -> None:
        self.prepared.pop(name).execute(f"XA {outcome} {name}")


class Copy:
    """A connector of the table `t`, and all of its records."""

    def __init__(self, database: CdcDatabase, **settings: str) -> None:
        settings |= {"signal.data.collection": f"{database.name}.signals", "table.include.list": r".*\.(t|marks)"}
        self.source = database.source(settings | {"incremental.snapshot.chunk.size": "3", "max.batch.size": "3"})
        self.records: list[SourceRecord] = []
        self._database = database
        self._marks = itertools.count()
        self.poll_until(lambda: bool(self.source.offsets))
        self.settle()

    @property
    def is_busy(self) -> bool:
        offsets = [offset for _, offset in self.source.offsets]
        return any("stale_tables" in offset or offset.get("snapshot", "completed") != "completed" for offset in offsets)

    def poll_until(self, condition: Callable[[], bool]) -> None:
        def poll() -> bool:
            self.records += self.source.poll()
            return condition()

        wait_until(poll, seconds=60, what="the connector")

    def catch_up(self) -> None:
        mark = next(self._marks)
        self._database.sql(f"INSERT INTO marks VALUES ({mark})")
        self.poll_until(lambda: any(record.key == {"mark": mark} for record in self.records))

    def settle(self) -> None:
        self.catch_up()
        self.poll_until(lambda: not self.is_busy)

    def signal(self, kind: str) -> None:
        data = json.dumps({"data-collections": [f"{self._database.name}.t"], "type": kind})
        self._database.sql(f"INSERT INTO signals VALUES (uuid(), 'execute-snapshot', '{data}')")
        self.catch_up()

    def events(self) -> list[tuple[str, Any]]:
        return changes(record for record in self.records if record.topic.endswith(".t"))

    def rows(self) -> list[tuple[int, int]]:
        latest = {row["id"]: None if operation == "d" else row["v"] for operation, row in self.events()}
        return sorted((key, value) for key, value in latest.items() if value is not None)

    def snapshotted(self) -> list[int]:
        return [row["id"] for operation, row in self.events() if operation == "r"]


@pytest.fixture
def sessions(database: CdcDatabase) -> Iterator[Sessions]:
    database.sql(
        "CREATE TABLE t (id int PRIMARY KEY, v int)",
        "INSERT INTO t VALUES " + ", ".join(f"({number}, 0)" for number in range(20)),
        "CREATE TABLE marks (mark int PRIMARY KEY)",
        "CREATE TABLE signals (id varchar(42) PRIMARY KEY, type varchar(32), data varchar(2048))",
    )
    with ExitStack() as stack:
        sessions = Sessions(database, stack)
        yield sessions
        for name in list(sessions.prepared):
            sessions.end(name, "ROLLBACK")


def table(database: CdcDatabase) -> list[tuple[Any, ...]]:
    return database.sql("SELECT id, v FROM t ORDER BY id")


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
