"""Values stay under their own columns when tables change while the connector lags."""

import msgspec
import pytest

from harness.mysql_cdc.database import CdcDatabase, changes, read_until, started
from ottla.connect.api import PermanentError
from ottla.connect.connectors.debezium.filters import TableId
from ottla.connect.connectors.mysql.ddl.model import TableDefinition
from ottla.connect.testing import SourceTester

TABLE = "CREATE TABLE t (id int PRIMARY KEY, a int, b int)"
STATEMENTS = (
    "ALTER TABLE t CHANGE a b int, CHANGE b a bigint unsigned NOT NULL",
    "ALTER TABLE t ADD (c char, d dec), ADD e enum('x ', \"y\") COMMENT 'first' FIRST, ADD KEY (a), ALGORITHM = COPY",
    "ALTER TABLE t ADD f text AFTER e, DEFAULT CHARACTER SET = latin1, ADD CONSTRAINT u UNIQUE (a)",
    "ALTER TABLE t RENAME COLUMN A TO `x y`, DROP PRIMARY KEY, MODIFY c varchar(3) COLLATE cp1251_bin AFTER id",
    "ALTER TABLE t CONVERT TO CHARACTER SET utf8mb4 COLLATE utf8mb4_bin",
    "ALTER TABLE t RENAME INDEX u TO v, ADD g varchar(4) CHARACTER SET binary /* , ADD no int */ -- , ADD no int",
    "DROP INDEX v ON t",
    "CREATE UNIQUE INDEX w ON t (id DESC)",
    "ALTER TABLE t DROP d, ADD d int /*!50100 NOT NULL */, ADD CONSTRAINT positive CHECK (d >= 0)",
    "ALTER TABLE t ADD i int PARTITION BY KEY (id) PARTITIONS 2",
    "ALTER TABLE t REMOVE PARTITIONING",
    "DROP INDEX w ON t",
    "ALTER TABLE t DROP id, ADD id serial FIRST, ADD `key` nchar(2), ADD 1st float(25), ADD h long varbinary",
    "ALTER DATABASE CHARACTER SET latin2",
    "CREATE TABLE u (id int KEY, v char, p bigint unsigned, FOREIGN KEY (p) REFERENCES t (id) ON DELETE SET NULL)",
    "RENAME TABLE t TO old, u TO t",
    "CREATE TABLE IF NOT EXISTS t (other int)",
    "SET sql_mode = 'ANSI,NO_BACKSLASH_ESCAPES'",
    """ALTER TABLE t ADD "q""r" real, ADD s set('\\', 'b') NOT NULL""",
    "SET NAMES latin1",
    "ALTER TABLE t ADD `é` int",
)


def rows(source: SourceTester, count: int) -> list[dict[str, int]]:
    """Return the rows of the next inserts. Those of a backfill may come in between."""
    inserted: list[dict[str, int]] = []
    while len(inserted) < count:
        inserted += [row for operation, row in changes(source.read(1)) if operation == "c"]
    return inserted


def layout(source: SourceTester, table: TableId) -> object:
    name = {"history_database": table.namespace, "history_table": table.name}
    [text] = (offset["definition"] for partition, offset in source.offsets if name.items() <= partition.items())
    definition = msgspec.json.decode(text, type=TableDefinition)
    for column in definition.columns:
        column.type = "text" if column.type.endswith("text") else column.type  # CONVERT TO picks a larger one.
    facts = ("name", "type", "unsigned", "labels", "nullable")
    columns = [[getattr(column, fact) for fact in facts] for column in definition.columns]
    cascades = [(key.columns, key.parent, key.on_delete) for key in definition.foreign_keys or ()]
    return (
        definition.key,
        cascades,
        columns,
        [(column.charset or "").removesuffix("mb3") for column in definition.columns],
    )


def test_the_history_follows_statements_as_the_server_does(database: CdcDatabase) -> None:
    database.sql(TABLE, "CREATE TABLE marks (id int)")
    source, table = started(database.source({"max.batch.size": "1"})), TableId(database.name, "t")
    for statement in STATEMENTS:
        database.sql(statement, "INSERT INTO marks VALUES (1)")
        read_until(source, lambda record: record.topic.endswith(".marks") and record.value["op"] == "c")
        with database.source({"snapshot.mode": "initial_only", "max.batch.size": "1"}) as fresh:
            fresh.poll()
            assert layout(source, table) == layout(fresh, table), statement


def test_rows_keep_their_columns_across_ddl_and_restarts(database: CdcDatabase) -> None:
    database.sql(TABLE)
    source = started(database.source({"max.batch.size": "1"}))
    database.sql("INSERT INTO t VALUES (1, 10, 20)", "ALTER TABLE t MODIFY b int AFTER id")
    database.sql("INSERT INTO t (id, a, b) VALUES (2, 10, 20)", "ALTER TABLE t DROP a, ADD c int")
    database.sql("INSERT INTO t VALUES (3, 20, 30)", "DROP TABLE t")
    for expected in ({"id": 1, "a": 10, "b": 20}, {"id": 2, "a": 10, "b": 20}, {"id": 3, "b": 20, "c": 30}):
        source.restart()
        assert rows(source, 1) == [expected]


def test_an_online_schema_change_is_followed(database: CdcDatabase) -> None:
    database.sql(TABLE)
    source = started(database.source({"table.include.list": r".*\.t"}))
    database.sql("CREATE TABLE _t_new LIKE t", "ALTER TABLE _t_new DROP a", "INSERT INTO _t_new VALUES (1, 2)")
    database.sql("RENAME TABLE t TO _t_old, _t_new TO t", "INSERT INTO t VALUES (3, 4)", "DROP TABLE t")
    assert rows(source, 1) == [{"id": 3, "b": 4}]


def test_without_a_history_only_an_unchanged_table_is_read(database: CdcDatabase) -> None:
    database.sql(TABLE, "CREATE TABLE changed LIKE t")
    offset = next(offset for _, offset in started(database.source()).offsets if "pos" in offset)
    position = [({"server": "shop"}, {"file": offset["file"], "pos": offset["pos"]})]
    database.sql("CREATE TABLE IF NOT EXISTS t (id int PRIMARY KEY, b int, a int)", "INSERT INTO t VALUES (1, 2, 3)")
    database.sql("INSERT INTO changed VALUES (4, 5, 6)", "ALTER TABLE changed MODIFY b int AFTER id")
    database.sql("INSERT INTO changed VALUES (7, 8, 9)")
    source = database.source({"snapshot.mode": "recovery", "max.batch.size": "1"}, position)
    assert rows(source, 1) == [{"id": 1, "a": 2, "b": 3}]
    with pytest.raises(PermanentError, match=r"the columns of db\d+\.changed .* a later one"):
        source.read(1)
    source.restart({"inconsistent.schema.handling.mode": "skip"})
    assert rows(source, 1) == [{"id": 7, "b": 8, "a": 9}]


def test_ddl_that_is_not_logged_is_noticed(database: CdcDatabase) -> None:
    database.sql(TABLE)
    source = started(database.source())
    database.sql("SET sql_log_bin = 0", "ALTER TABLE t MODIFY a varchar(5) FIRST", "SET sql_log_bin = 1")
    database.sql("INSERT INTO t VALUES ('x', 1, 2)")
    assert rows(source, 1) == [{"a": "x", "id": 1, "b": 2}]


def test_column_names_in_the_binlog_are_checked(database: CdcDatabase) -> None:
    database.sql(TABLE, "SELECT @@binlog_row_metadata INTO @saved", "SET GLOBAL binlog_row_metadata = FULL")
    try:
        source = started(database.source())
        database.sql("SET sql_log_bin = 0", "ALTER TABLE t MODIFY b int AFTER id", "SET sql_log_bin = 1")
        database.sql("INSERT INTO t VALUES (1, 2, 3)")
    finally:
        database.sql("SET GLOBAL binlog_row_metadata = @saved")
    assert rows(source, 1) == [{"id": 1, "b": 2, "a": 3}]


def test_the_hidden_columns_of_indexes_are_left_out(database: CdcDatabase) -> None:
    source = started(database.source())
    database.sql(f"CREATE TABLE t (id int KEY, v text, {'KEY ((id + 1))' if database.is_mysql else 'UNIQUE (v)'})")
    database.sql("INSERT INTO t VALUES (1, 'a'), (2, 'b')")
    assert rows(source, 2) == [{"id": 1, "v": "a"}, {"id": 2, "v": "b"}]


def test_definitions_are_recovered_before_ddl_can_overtake_the_connector(database: CdcDatabase) -> None:
    database.sql(TABLE)
    offset = next(offset for _, offset in started(database.source()).offsets if "pos" in offset)
    position = [({"server": "shop"}, {name: offset[name] for name in ("file", "pos", "gtids")})]
    source = database.source(offsets=position)
    while not any(offset.get("definition") for _, offset in source.offsets):
        source.poll()
    database.sql("INSERT INTO t VALUES (1, 2, 3)", "ALTER TABLE t DROP a")
    assert rows(source, 1) == [{"id": 1, "a": 2, "b": 3}]


def test_ddl_at_the_start_of_a_snapshot_without_locks_is_not_applied_twice(
    database: CdcDatabase, monkeypatch: pytest.MonkeyPatch
) -> None:
    from ottla.connect.connectors.mysql.server import Server

    def describe_after_a_swap(server: Server, table: TableId) -> tuple[str, TableDefinition]:
        monkeypatch.undo()
        database.sql("ALTER TABLE t CHANGE a b int, CHANGE b a int", "INSERT INTO t (id, a, b) VALUES (1, 2, 3)")
        return server.describe(table)

    database.sql(TABLE)
    monkeypatch.setattr(Server, "describe", describe_after_a_swap)
    source = database.source({"snapshot.locking.mode": "none", "snapshot.mode": "no_data"})
    assert rows(source, 1) == [{"id": 1, "a": 2, "b": 3}]


def test_each_renamed_table_has_its_own_schema_change_event(database: CdcDatabase) -> None:
    database.sql(TABLE, "CREATE TABLE u LIKE t")
    source = database.source({"include.schema.changes": "true"})
    source.read(1)
    database.sql("RENAME TABLE t TO v, u TO t")
    statements = [record.value["ddl"].replace(f"`{database.name}`.", "") for record in source.read(2)]
    assert statements == ["RENAME TABLE `t` TO `v`", "RENAME TABLE `u` TO `t`"]
