"""A database of a test's own, and the connectors on it."""

import time
from collections.abc import Callable, Iterable, Mapping
from contextlib import ExitStack
from typing import Any, Self

from harness.postgres import Postgres
from harness.processes import wait_until
from ottla.connect.api import SourceRecord
from ottla.connect.testing import SourceTester

SECONDS = 60.0
PARTITION = {"server": "shop"}


class CdcDatabase:
    """It is emptied on exit, which is much quicker than creating and deleting a database for each test."""

    def __init__(self, server: Postgres, name: str = "postgres") -> None:
        self.server, self.name = server, name
        self._connection = server.connect(self.name)
        self._sources = ExitStack()

    def sql(self, statements: str) -> list[tuple[Any, ...]]:
        """Run statements as one transaction, and return the rows of the first."""
        cursor = self._connection.execute(statements.encode())
        return cursor.fetchall() if cursor.description else []

    def config(self, settings: Mapping[str, str] | None = None) -> dict[str, str]:
        return {
            "name": "cdc",
            "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
            "database.hostname": "127.0.0.1",
            "database.port": str(self.server.port),
            "database.user": "test",
            "database.password": "unused",
            "database.dbname": self.name,
            "plugin.name": "pgoutput",
            "topic.prefix": "shop",
            "slot.name": self.name,
            "poll.interval.ms": "10",
            **(settings or {}),
        }

    def source(self, settings: Mapping[str, str] | None = None, **options: Any) -> SourceTester:
        """Open a task, which is closed with the database."""
        return self._sources.enter_context(SourceTester(self.config(settings), **options))

    def streaming(self, settings: Mapping[str, str] | None = None, **options: Any) -> SourceTester:
        """Open a task, and discard its snapshot."""
        source = self.source(settings, **options)
        read_until(source, lambda _: "lsn" in offset(source) and "snapshot" not in offset(source))
        return source

    def drain(self, source: SourceTester) -> list[SourceRecord]:
        """Return the records of all changes so far and of all pending snapshots."""
        # A transaction that is streamed marks the end, whatever the connector captures.
        self.sql("SELECT pg_logical_emit_message(true, 'drained', '')")

        def is_drained(records: list[SourceRecord]) -> bool:
            is_pending = any(stored.get("snapshot") not in (None, "completed") for _, stored in source.offsets)
            return not is_pending and any(record.topic == "shop.message" for record in records)

        records = read_until(source, is_drained)
        # DDL is only in the catalogs, and may call for backfills.
        plan = source.task._plan
        plan.inspect_soon()
        records += read_until(source, lambda new: plan.is_settled and is_drained(records + new))
        return [record for record in records if record.key != {"prefix": "drained"}]

    def wait_until_slots_are_released(self) -> None:
        active = "SELECT FROM pg_replication_slots WHERE database = current_database() AND active"
        wait_until(lambda: not self.sql(f"SELECT true WHERE EXISTS ({active})"), seconds=SECONDS, what="a free slot")

    def reconnect(self) -> None:
        self._connection.close()
        self._connection = self.server.connect(self.name)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._sources.close()
        self.wait_until_slots_are_released()
        self.sql(
            "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE database = current_database()"
        )
        self.sql(f"DROP SCHEMA public CASCADE; CREATE SCHEMA public; ALTER DATABASE {self.name} RESET ALL")
        self.sql("GRANT USAGE ON SCHEMA public TO public")
        for (name,) in self.sql("SELECT quote_ident(pubname) FROM pg_publication"):
            self.sql(f"DROP PUBLICATION {name}")
        self._connection.close()


def offset(source: SourceTester) -> Mapping[str, Any]:
    """Return the committed position in the WAL."""
    return next((stored for partition, stored in source.offsets if partition == PARTITION), {})


def read_until(source: SourceTester, condition: Callable[[list[SourceRecord]], object]) -> list[SourceRecord]:
    records: list[SourceRecord] = []
    deadline = time.monotonic() + SECONDS
    while not condition(records):
        assert time.monotonic() < deadline, f"waiting: {source.waiting}; offsets: {source.offsets}"
        records += source.poll()
    return records


def changes(records: Iterable[SourceRecord]) -> list[tuple[str, Any]]:
    """Return the operation and the latest row of each change event."""
    values = (record.value for record in records if record.value and "after" in record.value)
    return [(value["op"], value["after"] or value["before"]) for value in values]


def materialized(records: Iterable[SourceRecord], table: str) -> list[tuple[Any, ...]]:
    """Return the rows that a sink has after the records. It leaves a column alone for the TOAST placeholder."""
    rows: dict[str, dict[str, Any]] = {}
    for record in records:
        if record.topic == f"shop.public.{table}" and record.value is not None:
            if (after := record.value["after"]) is None:
                rows.pop(repr(record.key), None)
            else:
                known = {name: value for name, value in after.items() if value != "__debezium_unavailable_value"}
                rows[repr(record.key)] = dict.fromkeys(after) | rows.get(repr(record.key), {}) | known
    return sorted(tuple(row.values()) for row in rows.values())
