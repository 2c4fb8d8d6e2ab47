"""A server whose history differs from the one that an offset was written in."""

from collections.abc import Iterator
from contextlib import ExitStack

import pytest

from harness.database_servers import programs_of
from harness.postgres import Postgres, postgres_server
from harness.postgres_cdc.database import PARTITION, CdcDatabase, changes, materialized, offset, read_until
from ottla.connect.api import PermanentError, SourceRecord
from ottla.connect.connectors.postgres.position import parse_lsn
from ottla.connect.testing import SourceTester

TABLES = "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (0); CREATE TABLE busy (n int)"
SETTINGS = {"table.include.list": "public.t", "slot.failover": "true", "status.update.interval.ms": "1"}
FILL = "INSERT INTO busy SELECT generate_series(1, 5000)"


class Capture:
    """A connector on a server of its own."""

    def __init__(self, server: Postgres, stack: ExitStack) -> None:
        self.server = server
        self.stack = stack
        server.value(TABLES)
        # The test replaces the server, so this only lends its configuration.
        with CdcDatabase(server, server.create_database()) as scratch:
            self.config = scratch.config(SETTINGS | {"database.dbname": "postgres", "slot.name": "cdc"})
        self.source = stack.enter_context(SourceTester(self.config))
        self.records: list[SourceRecord] = self.source.read(1)

    def catch_up(self) -> list[SourceRecord]:
        """Poll until the offset has reached the end of the WAL, and return the new records."""
        end = parse_lsn(self.server.value("SELECT pg_current_wal_flush_lsn()::text"))
        records = read_until(self.source, lambda _: offset(self.source)["lsn_commit"] >= end)
        self.records += records
        return records

    def move_to(self, server: Postgres) -> None:
        self.server = server
        self.source.restart({"database.port": str(server.port)})

    def converge(self) -> None:
        expected = [(number,) for number in self.server.value("SELECT array_agg(id ORDER BY id) FROM t")]
        read_until(self.source, lambda records: materialized(self.records + records, "t") == expected)


@pytest.fixture
def capture(server: Postgres) -> Iterator[Capture]:
    del server  # It skips the test without the driver, and shortens the polls.
    with ExitStack() as stack:
        yield Capture(stack.enter_context(postgres_server(programs_of("postgresql-18"))), stack)


def lagging_standby(capture: Capture) -> Postgres:
    standby = capture.stack.enter_context(capture.server.standby())
    standby.synchronize_slot("cdc", capture.catch_up)
    standby.cut_off()
    return standby


def test_a_failover_that_loses_captured_commits_is_a_gap(capture: Capture) -> None:
    standby = lagging_standby(capture)
    capture.server.value("INSERT INTO t VALUES (1)")
    capture.catch_up()
    standby.promote()
    standby.value(f"INSERT INTO t VALUES (2); {FILL}")
    capture.move_to(standby)
    with pytest.raises(PermanentError, match=r"is on timeline 1, which the server left at .* lacks commits"):
        capture.source.read(1)
    capture.source.restart({"snapshot.mode": "when_needed"})
    capture.converge()


def test_a_failover_that_loses_only_other_commits_skips_none_of_the_new_ones(capture: Capture) -> None:
    primary = capture.server
    primary.value("INSERT INTO t VALUES (1)")
    standby = lagging_standby(capture)
    primary.value(FILL)
    capture.catch_up()
    standby.promote()
    standby.value("INSERT INTO t VALUES (2)")
    standby.value(f"{FILL}; {FILL}")
    capture.move_to(standby)
    assert changes(capture.catch_up()) == [("c", {"id": 2})]

    primary.value(f"{FILL}; {FILL}")
    capture.move_to(primary)
    with pytest.raises(PermanentError, match="is on timeline 2, which is not in the history"):
        capture.source.read(1)


@pytest.mark.parametrize("lost", ["INSERT INTO t VALUES (1)", FILL], ids=["captured", "other"])
def test_a_restored_copy_of_the_data_directory_is_a_gap(capture: Capture, lost: str) -> None:
    server = capture.server
    capture.source.close()
    with server.backup() as restore:
        capture.source.restart()
        server.value(lost)
        capture.catch_up()
        capture.source.close()
        restore()
    server.value("INSERT INTO t VALUES (2)")
    server.value(f"{FILL}; {FILL}")
    capture.source.restart()
    with pytest.raises(PermanentError, match="as after a restore from a backup"):
        capture.source.read(1)


def test_after_pg_upgrade_the_tables_are_backfilled_and_the_slot_goes_on(capture: Capture) -> None:
    server = capture.server
    capture.catch_up()
    capture.source.close()
    server.value("INSERT INTO t VALUES (1)")
    server.value("SELECT pg_replication_slot_advance('cdc', pg_current_wal_lsn())")  # pg_upgrade demands that.
    server.upgrade()
    server.value("INSERT INTO t VALUES (2)")
    capture.source.restart()
    with pytest.raises(PermanentError, match="another PostgreSQL cluster"):
        capture.source.read(1)
    # Only one version that keeps slots is installed, so the offset has to claim the earlier one.
    offsets = [*capture.source.offsets, (PARTITION, {**offset(capture.source), "server_version": 17})]
    capture.source = capture.stack.enter_context(SourceTester(capture.config, offsets=offsets))
    capture.converge()
