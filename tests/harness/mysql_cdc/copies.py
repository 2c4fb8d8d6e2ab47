"""A table with a connector that copies it, and sessions that hold XA transactions."""

import itertools
import json
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from typing import Any

from harness.mysql_cdc.database import CdcDatabase, changes
from harness.processes import wait_until
from ottla.connect.api import SourceRecord

TABLES = (
    "CREATE TABLE t (id int PRIMARY KEY, v int)",
    "INSERT INTO t VALUES " + ", ".join(f"({number}, 0)" for number in range(20)),
    "CREATE TABLE marks (mark int PRIMARY KEY)",
    "CREATE TABLE signals (id varchar(42) PRIMARY KEY, type varchar(32), data varchar(2048))",
)
"""What a ``Copy`` needs."""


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


@contextmanager
def xa_sessions(database: CdcDatabase) -> Iterator[Sessions]:
    """Roll back what is still prepared at the end, which would outlive its session."""
    with ExitStack() as stack:
        sessions = Sessions(database, stack)
        try:
            yield sessions
        finally:
            for name in list(sessions.prepared):
                sessions.end(name, "ROLLBACK")


def table(database: CdcDatabase) -> list[tuple[Any, ...]]:
    return database.sql("SELECT id, v FROM t ORDER BY id")
