"""Changes that the binlog has no rows for cause a backfill, and other DDL does not."""

import itertools

import pytest

from harness.mysql_cdc.copies import TABLES, Copy, table
from harness.mysql_cdc.database import CdcDatabase, read_until, started
from harness.mysql_cdc.servers import binlog_server, execute, replica_of
from harness.processes import wait_until
from ottla.connect.api import PermanentError
from ottla.connect.connectors.debezium.filters import TableId
from ottla.connect.connectors.debezium.snapshot_queue import SnapshotQueue
from ottla.connect.testing import SourceTester

SERVERS_IN_CI = ("mariadb", "mysql-8.4")
TABLE = "CREATE TABLE t (id int PRIMARY KEY, n int, s varchar(9) CHARSET latin1, e enum('a', 'b'), d decimal(5,2))"
PARTITIONS = (
    "ALTER TABLE t PARTITION BY RANGE (id) (PARTITION p VALUES LESS THAN (9), PARTITION q VALUES LESS THAN (99))"
)
STEPS = (
    ("ALTER TABLE t ADD plain int, ADD KEY (n), COMMENT 'x'", ""),
    ("ALTER TABLE t ALTER plain SET DEFAULT 1", "t"),
    ("ALTER TABLE t ALTER plain SET DEFAULT 2", ""),
    ("ALTER TABLE t MODIFY n bigint NOT NULL, MODIFY s text CHARSET latin1, MODIFY d decimal(9,2)", ""),
    ("ALTER TABLE t MODIFY d decimal(9,3)", "t"),
    ("ALTER TABLE t ADD f float, ADD at datetime, ADD ts timestamp NULL", ""),
    ("ALTER TABLE t MODIFY f double", "t"),
    ("ALTER TABLE t MODIFY at datetime(3)", "t"),
    ("ALTER TABLE t MODIFY at datetime(6)", "t"),
    ("ALTER TABLE t MODIFY ts timestamp(3) NULL", "t"),
    ("ALTER TABLE t MODIFY e enum('c', 'b', 'a')", ""),
    ("ALTER TABLE t CONVERT TO CHARACTER SET utf8mb4", ""),
    ("ALTER TABLE t CONVERT TO CHARACTER SET ascii", "t"),
    ("ALTER TABLE t MODIFY e enum('A', 'b')", "t"),
    ("ALTER TABLE t MODIFY d decimal(9,1)", "t"),
    ("SET sql_mode = ''; ALTER TABLE t MODIFY n tinyint", "t"),
    ("ALTER TABLE t ADD filled int DEFAULT 5", "t"),
    ("ALTER TABLE t ADD required int NOT NULL", "t"),
    ("ALTER TABLE t ADD computed int AS (n + 1)", "t"),
    ("ALTER TABLE t DROP filled", ""),
    ("ALTER TABLE t ADD filled int", "t"),
    ("ALTER TABLE t MODIFY id bigint", "t"),
    ("ALTER TABLE t RENAME COLUMN s TO text", "t"),
    ("ALTER TABLE t DROP PRIMARY KEY, ADD PRIMARY KEY (id, required)", "t"),
    ("CREATE TABLE u LIKE t; CREATE TABLE IF NOT EXISTS t (id int)", ""),
    (PARTITIONS, ""),
    ("ALTER TABLE t EXCHANGE PARTITION p WITH TABLE u", "t u"),
    ("ALTER TABLE t TRUNCATE PARTITION p", "t"),
    ("ALTER TABLE t DROP PARTITION p", "t"),
    ("RENAME TABLE t TO passing, u TO t, passing TO u", "t u"),
    ("INSERT INTO u (id, n, required) VALUES (50, 0, 0); DROP TABLE u", ""),
    ("CREATE TABLE u (id int PRIMARY KEY)", "u"),
)
CASCADE = "ON DELETE CASCADE ON UPDATE CASCADE"
FAMILY = (
    "CREATE TABLE parent (id int PRIMARY KEY, v int)",
    f"CREATE TABLE child (id int KEY, p int, FOREIGN KEY (p) REFERENCES parent (id) {CASCADE})",
    "CREATE TABLE leaf (id int KEY, c int, CONSTRAINT up FOREIGN KEY (c) REFERENCES child (id) ON DELETE SET NULL)",
    "INSERT INTO parent VALUES (1, 0), (2, 0), (3, 0), (4, 0), (5, 0)",
)


class Backfills:
    """Tells which tables a connector asks to have backfilled."""

    def __init__(self, database: CdcDatabase) -> None:
        self.requested: set[str] = set()
        self._database = database
        self._marks = itertools.count()
        database.sql("CREATE TABLE marks (mark int PRIMARY KEY)")

    def after(self, source: SourceTester, statements: str) -> str:
        """Run statements, wait until the connector has dealt with them, and return the names of the tables."""
        self.requested.clear()
        self._database.sql(*statements.split("; "))
        while True:
            mark = next(self._marks)
            self._database.sql(f"INSERT INTO marks VALUES ({mark})")
            read_until(source, lambda record, mark=mark: record.key == {"mark": mark})  # type: ignore[misc]
            if not any("stale_tables" in offset for _, offset in source.offsets):
                return " ".join(sorted(self.requested))


@pytest.fixture
def backfills(database: CdcDatabase, monkeypatch: pytest.MonkeyPatch) -> Backfills:
    backfills = Backfills(database)

    def note(_queue: SnapshotQueue, table: TableId, _reason: str, **_: bool) -> None:
        backfills.requested.add(table.name)

    monkeypatch.setattr(SnapshotQueue, "backfill", note)
    return backfills


def await_status(source: SourceTester, text: str) -> None:
    def has_text() -> bool:
        source.poll()
        return text in (source.waiting or "")

    wait_until(has_text, seconds=60, what=f"the status to say {text!r}")


def test_only_ddl_that_changes_rows_causes_a_backfill(database: CdcDatabase, backfills: Backfills) -> None:
    database.sql(TABLE, "INSERT INTO t VALUES (1, 300, 'é', 'a', 1.25)", "UPDATE t SET s = 'e'")
    source = database.source()
    source.read(1)
    assert [(statements, backfills.after(source, statements)) for statements, _ in STEPS] == list(STEPS)


@pytest.mark.servers("mariadb")
def test_the_ddl_of_mariadb_that_changes_rows(database: CdcDatabase, backfills: Backfills) -> None:
    database.sql(TABLE, PARTITIONS)
    source = started(database.source())
    assert backfills.after(source, "ALTER TABLE t CONVERT PARTITION q TO TABLE u") == "t u"
    assert backfills.after(source, "ALTER TABLE t CONVERT TABLE u TO PARTITION q VALUES LESS THAN (99)") == "t"
    assert backfills.after(source, "CREATE OR REPLACE TABLE t (id int PRIMARY KEY, n int)") == "t"
    assert backfills.after(source, "ALTER IGNORE TABLE t ADD UNIQUE (n)") == "t"
    hashed = "ALTER TABLE t ADD a text UNIQUE, ADD b varchar(999) UNIQUE; INSERT INTO t (id) VALUES (1)"
    assert backfills.after(source, f"{hashed}; ALTER TABLE t ADD c int") == ""


def test_a_table_from_another_database_is_read_although_the_connector_lags(database: CdcDatabase) -> None:
    other = database.server.create_database()
    database.sql(TABLE, f"CREATE TABLE {other}.new (id int PRIMARY KEY)", f"INSERT INTO {other}.new VALUES (1)")
    source = started(database.source())
    database.sql("DROP TABLE t", f"RENAME TABLE {other}.new TO t", "INSERT INTO t VALUES (2)")
    database.sql("ALTER TABLE t ADD v int FIRST")
    assert [record.value["after"] for record in source.read(2)] == [{"v": None, "id": 1}, {"v": None, "id": 2}]


@pytest.mark.servers("mariadb", "mysql-8.4")
def test_children_are_backfilled_after_a_change_that_may_cascade(database: CdcDatabase, backfills: Backfills) -> None:
    database.sql(*FAMILY)
    source = started(database.source({"table.exclude.list": r".*\.(parent|renamed)"}))
    assert backfills.after(source, "UPDATE parent SET v = 1; INSERT INTO parent VALUES (6, 0)") == ""
    assert backfills.after(source, "UPDATE parent SET id = 7 WHERE id = 1") == "child"
    assert backfills.after(source, "DELETE FROM parent WHERE id = 2") == "child leaf"
    assert backfills.after(source, "RENAME TABLE parent TO renamed; ALTER TABLE leaf DROP FOREIGN KEY up") == ""
    assert backfills.after(source, "DELETE FROM renamed WHERE id = 3") == "child"
    source.restart({"foreign.key.cascade.handling.mode": "ignore"})
    assert backfills.after(source, "DELETE FROM renamed WHERE id = 4") == ""


def test_a_statement_that_writes_through_a_view_causes_backfills(database: CdcDatabase, backfills: Backfills) -> None:
    database.sql(TABLE, "CREATE VIEW v AS SELECT id FROM t")
    source = started(database.source())
    statements = "SET binlog_format = STATEMENT; INSERT INTO v VALUES (1); SET binlog_format = ROW"
    assert backfills.after(source, statements) == "marks t"


@pytest.mark.servers("mariadb")
@pytest.mark.parametrize("lasting", ["INSERT INTO plain VALUES (1)", "CREATE TEMPORARY TABLE scratch (id int)"])
def test_rows_that_were_logged_before_a_rollback_to_a_savepoint(database: CdcDatabase, lasting: str) -> None:
    database.sql(*TABLES, "CREATE TABLE plain (id int) ENGINE MyISAM")
    copy = Copy(database)
    database.sql("BEGIN", "UPDATE t SET v = 1 WHERE id = 1", "SAVEPOINT s", lasting)
    database.sql("DELETE FROM t WHERE id = 2", "INSERT INTO t VALUES (50, 0)", "ROLLBACK TO s", "COMMIT")
    copy.settle()
    assert ("c", {"id": 50, "v": 0}) in copy.events()
    assert copy.rows() == table(database)


@pytest.mark.parametrize("is_listed", [True, False])
def test_a_hidden_table_is_named_and_read_once_it_is_granted(database: CdcDatabase, is_listed: bool) -> None:
    account = f"'{database.name}'@'127.0.0.1'"
    database.sql(TABLE, "INSERT INTO t (id) VALUES (1)", f"CREATE USER {account} IDENTIFIED BY 'secret'")
    database.sql(f"GRANT RELOAD, REPLICATION SLAVE, REPLICATION CLIENT ON *.* TO {account}")
    settings = {"database.user": database.name, "database.password": "secret"}
    source = database.source(settings | ({"table.include.list": f"{database.name}.t"} if is_listed else {}))
    await_status(source, f"cannot read {database.name}.t (GRANT SELECT" if is_listed else "so tables may be hidden")
    database.sql(f"GRANT SELECT ON t TO {account}")
    assert [record.key for record in source.read(1)] == [{"id": 1}]


@pytest.mark.parametrize("is_drop_logged", [True, False])
def test_a_hidden_table_keeps_its_warnings_until_it_is_dropped(database: CdcDatabase, is_drop_logged: bool) -> None:
    account = f"'{database.name}'@'127.0.0.1'"
    database.sql(*TABLES, f"CREATE USER {account} IDENTIFIED BY 'secret'")
    database.sql(f"GRANT REPLICATION SLAVE, REPLICATION CLIENT ON *.* TO {account}")
    database.sql(*(f"GRANT SELECT ON {name} TO {account}" for name in ("t", "marks", "signals")))
    copy = Copy(database, **{"database.user": database.name, "database.password": "secret", "skipped.operations": "t"})

    def status_after(*statements: str) -> str:
        database.sql(*statements, "FLUSH PRIVILEGES")
        for _ in range(3):  # The stream reads that statement, then asks for an inspection, and then gets it.
            copy.catch_up()
        return copy.source.waiting or ""

    warning = status_after("TRUNCATE t")
    assert "it was truncated" in warning
    assert status_after(f"REVOKE SELECT ON t FROM {account}") == warning
    if is_drop_logged:
        status = status_after("DROP TABLE t")
    else:
        assert status_after(f"GRANT SELECT ON t TO {account}") == warning
        status = status_after("SET sql_log_bin = 0", "DROP TABLE t", "SET sql_log_bin = 1")
    assert "dropped or renamed" in status
    assert warning not in status


def test_a_database_that_the_binlog_ignores_is_named_and_backfilled_afterwards() -> None:
    with binlog_server(name="mariadb") as server:
        with CdcDatabase(server) as database:
            database.sql(TABLE)
            config = database.config({"include.schema.changes": "false"})
            offsets = started(database.source()).offsets
        server.settings["binlog-ignore-db"] = database.name
        server.restart()
        execute(server, f"INSERT INTO {database.name}.t (id) VALUES (1)")
        with SourceTester(config) as new, pytest.raises(Exception, match="remove binlog-ignore-db"):
            new.poll()
        with SourceTester(config, offsets=offsets) as source:
            await_status(source, "remove binlog-ignore-db")
            del server.settings["binlog-ignore-db"]
            server.restart()
            source.restart()
            assert [record.key for record in source.read(1)] == [{"id": 1}]


def test_replicas_that_lack_changes_are_refused() -> None:
    with binlog_server(name="mariadb") as server, CdcDatabase(server) as database:
        database.sql(TABLE)
        source = started(database.source())
        with (
            replica_of(server, {"log-slave-updates": "OFF"}) as replica,
            pytest.raises(Exception, match="a replica with log_slave_updates=OFF"),
        ):
            database.source({"database.port": str(replica.server.port)}).poll()
        with replica_of(server) as replica:
            replica.cut_off()
            database.sql("INSERT INTO t (id) VALUES (1)")
            source.read(1)
            promoted = replica.promote()
            execute(promoted, *(f"INSERT INTO {database.name}.t (id) VALUES ({number})" for number in (2, 3)))
            source.restart({"database.port": str(promoted.port)})
            with pytest.raises(PermanentError, match=r"snapshot\.mode=when_needed"):
                source.read(1)


@pytest.mark.soak
@pytest.mark.parametrize(("native_foreign_keys", "is_backfilled"), [("ON", True), ("OFF", False)])
def test_a_replica_logs_cascades_only_if_its_primary_does(native_foreign_keys: str, *, is_backfilled: bool) -> None:
    """With InnoDB's own foreign keys, MySQL 9.6 logs as earlier releases do."""
    with (
        binlog_server({"innodb-native-foreign-keys": native_foreign_keys}, "mysql-9") as primary,
        replica_of(primary, {"innodb-native-foreign-keys": "OFF"}) as replica,
        CdcDatabase(primary) as database,
    ):
        database.sql(*FAMILY, "INSERT INTO child VALUES (20, 2), (21, 2)")
        replica.catch_up()
        source = database.source({"database.port": str(replica.server.port)})
        source.read(7)
        database.sql("DELETE FROM parent WHERE id = 2")
        records = read_until(source, lambda record: record.key == {"id": 21} and record.value is None)
    events = [record.value for record in records if record.topic.endswith(".child") and record.value]
    assert [(event["op"], event["before"]["id"]) for event in events] == [("d", 20), ("d", 21)]
    assert {event["source"]["snapshot"] == "incremental" for event in events} == {is_backfilled}


def test_the_status_names_an_unsigned_number_that_has_become_negative(database: CdcDatabase) -> None:
    database.sql("CREATE TABLE t (id int PRIMARY KEY, n bigint unsigned)", f"INSERT INTO t VALUES (1, {2**63 - 1})")
    source = database.source()
    source.read(1)
    source.poll()
    assert "changed" not in (source.waiting or "")
    database.sql("UPDATE t SET n = n + 1")
    await_status(source, "values of the column n were changed (numbers from 2^63 become negative)")


def test_one_row_shows_an_added_column_and_a_key_that_has_returned(database: CdcDatabase) -> None:
    database.sql(*TABLES)
    copy = Copy(database, **{"added.column.handling.mode": "sample"})
    database.sql("ALTER TABLE t DROP PRIMARY KEY")
    copy.settle()
    for statement, added in (("ADD PRIMARY KEY (id)", {}), ("ADD note text", {"note": None})):
        copy.records.clear()
        database.sql(f"ALTER TABLE t {statement}")
        copy.settle()
        assert copy.events() == [("r", {"id": 0, "v": 0, **added})]
