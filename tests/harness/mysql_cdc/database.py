"""A database of a test's own, and connectors that capture it."""

import itertools
import time
from collections.abc import Callable, Iterable, Mapping
from contextlib import ExitStack
from typing import Any, Self

from harness.mariadb import PASSWORD, USER, Mariadb
from harness.mysql_cdc.servers import Mysql
from ottla.connect.api import SourceOffset, SourcePartition, SourceRecord
from ottla.connect.testing import SourceTester

MYSQL_CLASS = "io.debezium.connector.mysql.MySqlConnector"
MARIADB_CLASS = "io.debezium.connector.mariadb.MariaDbConnector"
_server_ids = itertools.count(1000)


class CdcDatabase:
    def __init__(self, server: Mariadb) -> None:
        self.server = server
        self.is_mysql = isinstance(server, Mysql)
        self.name = server.create_database()
        self._stack = ExitStack()
        self._connection = self._stack.enter_context(server.connect(self.name))

    def sql(self, *statements: str) -> list[tuple[Any, ...]]:
        """Run statements, and return the rows of the last one."""
        with self._connection.cursor() as cursor:
            for statement in statements:
                cursor.execute(statement)
            return list(cursor.fetchall())

    def move_to(self, server: Mariadb) -> None:
        """Go on with a replica that has been promoted."""
        self.server = server
        self._connection = self._stack.enter_context(server.connect(self.name))

    def config(self, settings: Mapping[str, str] | None = None) -> dict[str, str]:
        return {
            "name": "cdc",
            "connector.class": MYSQL_CLASS if self.is_mysql else MARIADB_CLASS,
            "database.hostname": "127.0.0.1",
            "database.port": str(self.server.port),
            "database.user": USER,
            "database.password": PASSWORD,
            "database.server.id": str(next(_server_ids)),
            "database.include.list": self.name,
            "topic.prefix": "shop",
            "poll.interval.ms": "20",
            **(settings or {}),
        }

    def source(
        self, settings: Mapping[str, str] | None = None, offsets: Iterable[tuple[SourcePartition, SourceOffset]] = ()
    ) -> SourceTester:
        """Return a connector, by default without schema change events, and without TLS, which is slow to set up."""
        config = self.config({"include.schema.changes": "false", "database.ssl.mode": "disabled", **(settings or {})})
        return self._stack.enter_context(SourceTester(config, offsets=offsets))

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._stack.close()


def read_until(source: SourceTester, is_last: Callable[[SourceRecord], bool]) -> list[SourceRecord]:
    """Poll until a batch has a record that meets a condition."""
    records: list[SourceRecord] = []
    deadline = time.monotonic() + 60
    while True:
        assert time.monotonic() < deadline, f"the last of {len(records)} records is missing; waiting: {source.waiting}"
        records += (polled := source.poll())
        if any(map(is_last, polled)):
            return records


def changes(records: Iterable[SourceRecord]) -> list[tuple[str, Any]]:
    """Return the operation and the row of each change event."""
    values = (record.value for record in records if record.value and "op" in record.value)
    return [(value["op"], value["after"] or value["before"]) for value in values]


def started(source: SourceTester) -> SourceTester:
    """Poll until the connector has a position."""
    while not source.offsets:
        assert not source.poll()
    return source
