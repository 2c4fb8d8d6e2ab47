"""The topic of a system-versioned table of MariaDB has its current rows, and none of its history."""

import pytest

from harness.mysql_cdc.copies import TABLES, Copy, table
from harness.mysql_cdc.database import CdcDatabase

pytestmark = pytest.mark.servers("mariadb")

DECLARED = (
    "ADD since timestamp(6) GENERATED ALWAYS AS ROW START, ADD until timestamp(6) GENERATED ALWAYS AS ROW END, "
    "ADD PERIOD FOR SYSTEM_TIME (since, until), ADD SYSTEM VERSIONING"
)
CHANGES = (
    "UPDATE t SET v = 1 WHERE id = 1",
    "DELETE FROM t WHERE id = 2",
    "INSERT INTO t (id, v) VALUES (2, 2)",
    "DELETE FROM t WHERE id = 3",
    "UPDATE t SET id = 40 WHERE id = 4",
    "DELETE HISTORY FROM t",
)
EVENTS = [("u", 1, 1), ("d", 2, 0), ("c", 2, 2), ("d", 3, 0), ("d", 4, 0), ("c", 40, 0)]


@pytest.mark.parametrize("is_in_the_binlog", [True, False])
@pytest.mark.parametrize("clauses", ["ADD SYSTEM VERSIONING", "ADD h text UNIQUE, ADD SYSTEM VERSIONING", DECLARED])
def test_the_events_are_those_of_a_plain_table(database: CdcDatabase, clauses: str, is_in_the_binlog: bool) -> None:
    database.sql(*TABLES)
    early = Copy(database) if is_in_the_binlog else None
    database.sql(f"ALTER TABLE t {clauses}")
    copy = early or Copy(database)
    copy.settle()
    copy.source.restart()
    before = len(copy.events())
    database.sql(*CHANGES)
    copy.settle()
    assert [(operation, row["id"], row["v"]) for operation, row in copy.events()[before:]] == EVENTS
    assert {tuple(record.key) for record in copy.records if record.topic.endswith(".t")} == {("id",)}
    database.sql("SET system_versioning_alter_history = KEEP", "ALTER TABLE t ADD last int")
    database.sql("REPLACE INTO t (id, v) VALUES (5, 5)", "ALTER TABLE t DROP last")
    copy.settle()
    assert copy.rows() == table(database)


def test_versioning_comes_and_goes_while_the_connector_lags(database: CdcDatabase) -> None:
    database.sql(*TABLES)
    copy = Copy(database)
    database.sql("ALTER TABLE t WITH SYSTEM VERSIONING", *CHANGES, "ALTER TABLE t DROP SYSTEM VERSIONING")
    database.sql("DELETE FROM t WHERE id = 5")
    copy.settle()
    assert [(operation, row["id"], row["v"]) for operation, row in copy.events()[20:]] == [*EVENTS, ("d", 5, 0)]


def test_a_delete_in_a_versioned_parent_cascades(database: CdcDatabase) -> None:
    database.sql(
        *TABLES,
        "CREATE TABLE parent (id int PRIMARY KEY, name text WITH SYSTEM VERSIONING)",
        "INSERT INTO parent (id) VALUES (0), (1)",
        "UPDATE t SET v = id % 2",
        "ALTER TABLE t ADD FOREIGN KEY (v) REFERENCES parent (id) ON DELETE CASCADE",
    )
    copy = Copy(database)
    database.sql("UPDATE parent SET name = 'new'")
    copy.settle()
    assert len(copy.snapshotted()) == 20
    database.sql("DELETE FROM parent WHERE id = 1")
    copy.settle()
    assert copy.rows() == table(database)
