"""Without a key, a row that arrives twice counts twice. The status names each table to which that has happened."""

from collections.abc import Iterator

import pytest

from harness.mysql_cdc.database import CdcDatabase, changes, read_until, started
from harness.mysql_cdc.servers import SERVER_NAMES, ServerName, binlog_server, execute, replica_of
from ottla.connect.connectors.mysql.connection import Connection, RefusedError
from ottla.connect.connectors.mysql.snapshot import Snapshots
from ottla.connect.testing import SourceTester

SERVERS_IN_CI = ("mariadb",)
TABLES = ("CREATE TABLE early (id int)", "CREATE TABLE late (id int)", "CREATE TABLE marks (mark int PRIMARY KEY)")


def test_an_interrupted_snapshot_names_the_tables_with_repeated_rows(database: CdcDatabase) -> None:
    names = ("a_complete", "b_interrupted", "c_changed", "d_unchanged")
    for name in names:
        database.sql(f"CREATE TABLE {name} (id int)", f"INSERT INTO {name} VALUES (1), (2), (3), (4), (5)")
    database.sql("CREATE TABLE marks (mark int PRIMARY KEY)")
    source = database.source({"max.batch.size": "2"})
    read_until(source, lambda record: record.topic.endswith("b_interrupted"))
    source.close()
    database.sql("INSERT INTO a_complete VALUES (6)", "INSERT INTO c_changed VALUES (6)")
    source.restart()
    catch_up(database, source, 1)
    database.sql("INSERT INTO d_unchanged VALUES (6)")
    catch_up(database, source, 2)
    catch_up(database, source, 3)
    status = source.waiting or ""
    assert [name for name in names if f"{name} may differ" in status] == ["b_interrupted", "c_changed"]


def test_a_table_is_named_if_its_query_fails_midway(database: CdcDatabase, monkeypatch: pytest.MonkeyPatch) -> None:
    read_rows = Snapshots._rows

    def fail_once(*arguments: object) -> Iterator[tuple[object, ...]]:
        monkeypatch.setattr(Snapshots, "_rows", read_rows)
        yield from list(read_rows(*arguments))[:3]
        raise RefusedError(1317, "Query execution was interrupted")

    monkeypatch.setattr(Snapshots, "_rows", fail_once)
    database.sql("CREATE TABLE log (id int)", "INSERT INTO log VALUES (1), (2), (3), (4), (5)")
    database.sql("CREATE TABLE marks (mark int PRIMARY KEY)")
    source = database.source({"max.batch.size": "2"})
    read_until(source, lambda record: record.topic.endswith(".log") and record.value["after"] == {"id": 5})
    catch_up(database, source, 1)
    catch_up(database, source, 2)
    assert "log may differ" in (source.waiting or "")


def test_a_table_is_named_after_a_restart_between_its_snapshot_and_the_stream(database: CdcDatabase) -> None:
    source = stopped_after_snapshot(database)
    source.restart({"snapshot.mode": "initial"})
    assert_only_the_repetition_is_named(database, source)


@pytest.mark.soak
@pytest.mark.parametrize("name", SERVER_NAMES)
@pytest.mark.parametrize("has_higher_coordinates", [True, False])
def test_a_table_is_named_after_a_failover_between_its_snapshot_and_the_stream(
    name: ServerName, has_higher_coordinates: bool
) -> None:
    with binlog_server(name=name) as primary, replica_of(primary) as replica, CdcDatabase(primary) as database:
        for _ in range(3):
            execute(replica.server if has_higher_coordinates else primary, "FLUSH LOCAL BINARY LOGS")
        source = stopped_after_snapshot(database)
        replica.catch_up()
        database.move_to(replica.promote())
        source.restart({"snapshot.mode": "initial", "database.port": str(database.server.port)})
        assert_only_the_repetition_is_named(database, source)


@pytest.mark.soak
def test_a_snapshot_from_before_a_gap_is_not_compared_with_the_new_binlog() -> None:
    with binlog_server(name="mariadb") as server, CdcDatabase(server) as database:
        execute(server, "FLUSH BINARY LOGS")
        source = stopped_after_snapshot(database)
        execute(server, "RESET MASTER")
        source.restart({"snapshot.mode": "when_needed"})
        read_until(source, lambda record: record.topic.endswith(".early"))
        database.sql("INSERT INTO late VALUES (2)")
        catch_up(database, source, 1)
        catch_up(database, source, 2)
        assert "late may differ" not in (source.waiting or "")


@pytest.mark.servers("mysql-8.4", "mysql-9")
def test_a_table_is_named_if_it_changes_as_a_snapshot_without_locks_starts(
    database: CdcDatabase, monkeypatch: pytest.MonkeyPatch
) -> None:
    query = Connection.query

    def write_just_before_the_snapshot(connection: Connection, sql: str) -> object:
        if sql.startswith("START TRANSACTION"):
            monkeypatch.setattr(Connection, "query", query)
            database.sql("INSERT INTO early VALUES (1)")
        return query(connection, sql)

    monkeypatch.setattr(Connection, "query", write_just_before_the_snapshot)
    database.sql(*TABLES)
    source = database.source({"snapshot.locking.mode": "none", "max.batch.size": "1"})
    assert changes(read_until(source, lambda record: record.topic.endswith(".early"))) == [("r", {"id": 1})]
    assert_only_the_repetition_is_named(database, source)


@pytest.mark.servers("mariadb", "mysql-8.4")
def test_a_copy_gets_no_change_that_a_later_snapshot_reflects(database: CdcDatabase) -> None:
    database.sql(*TABLES)
    source = database.source({"keyless.table.handling.mode": "copy"})
    catch_up(database, source, -1)
    catch_up(database, source, 0)
    source.close()
    database.sql("INSERT INTO early VALUES (1)", "TRUNCATE early", "INSERT INTO early VALUES (2)")
    source.restart({"snapshot.mode": "always"})
    records = read_until(source, lambda record: record.topic.endswith(".early") and record.value["op"] == "r")
    database.sql("INSERT INTO early VALUES (3)", "INSERT INTO marks VALUES (1)")
    records += read_until(source, lambda record: record.key == {"mark": 1})
    events = [(record.value["op"], record.value["after"]) for record in records if record.topic.endswith(".early")]
    assert events == [("t", None), ("r", {"id": 2}), ("c", {"id": 3})]
    assert "may differ" not in (source.waiting or "")


def test_a_copy_that_a_snapshot_override_replaces_is_named(database: CdcDatabase) -> None:
    database.sql(*TABLES)
    table = f"{database.name}.early"
    override = "snapshot.select.statement.overrides"
    settings = {override: table, f"{override}.{table}": "SELECT * FROM early WHERE id > 1"}
    source = database.source({"keyless.table.handling.mode": "copy", **settings})
    catch_up(database, source, 1)
    catch_up(database, source, 2)
    assert "early may differ from the table: it has no key, so the rows that a snapshot" in (source.waiting or "")


def stopped_after_snapshot(database: CdcDatabase) -> SourceTester:
    """Return a source whose snapshot has read a row of `early`, and whose stream has yet to reach its INSERT."""
    database.sql(*TABLES)
    source = started(database.source({"max.batch.size": "1"}))
    catch_up(database, source, 0)
    source.close()
    database.sql("INSERT INTO early VALUES (1)")
    source.restart({"snapshot.mode": "always"})
    assert changes(read_until(source, lambda record: record.topic.endswith(".early"))) == [("r", {"id": 1})]
    source.close()
    return source


def assert_only_the_repetition_is_named(database: CdcDatabase, source: SourceTester) -> None:
    assert ("c", {"id": 1}) in changes(read_until(source, lambda record: record.topic.endswith(".early")))
    database.sql("INSERT INTO late VALUES (2)")
    catch_up(database, source, 1)
    catch_up(database, source, 2)
    assert "early may differ from the table: it has no key, and changes from before" in (source.waiting or "")
    assert "late may differ" not in (source.waiting or "")


def catch_up(database: CdcDatabase, source: SourceTester, mark: int) -> None:
    database.sql(f"INSERT INTO marks VALUES ({mark})")
    read_until(source, lambda record: record.key == {"mark": mark})
