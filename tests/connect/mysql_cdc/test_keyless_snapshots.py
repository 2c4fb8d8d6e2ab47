"""Without a key, a row that arrives twice counts twice. The status names each table to which that has happened."""

from collections.abc import Iterator

import pytest

from harness.mysql_cdc.database import CdcDatabase, read_until
from ottla.connect.connectors.mysql.connection import RefusedError
from ottla.connect.connectors.mysql.snapshot import Snapshots
from ottla.connect.testing import SourceTester

SERVERS_IN_CI = ("mariadb",)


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


def catch_up(database: CdcDatabase, source: SourceTester, mark: int) -> None:
    database.sql(f"INSERT INTO marks VALUES ({mark})")
    read_until(source, lambda record: record.key == {"mark": mark})
