"""DDL and changes of the publication. The topic must end up equal to the table, with a backfill only where needed."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, NamedTuple

import pytest

from harness.database_servers import programs_of
from harness.postgres import Postgres, postgres_server, programs
from harness.postgres_cdc.database import CdcDatabase, changes, materialized, read_until
from ottla.connect.api import SourceRecord
from ottla.connect.connectors.debezium.filters import TableId
from ottla.connect.connectors.debezium.snapshot_queue import SnapshotQueue

pytest.importorskip("psycopg", reason="the postgres extra is not installed")

PLAIN = "CREATE TABLE {t} (id int PRIMARY KEY, a int, b int); INSERT INTO {t} VALUES (1, 10, 100), (2, 20, 200);"
DEFERRABLE = PLAIN.replace("PRIMARY KEY", "PRIMARY KEY DEFERRABLE") + "ALTER TABLE {t} REPLICA IDENTITY FULL"
TWO_TABLES = (
    PLAIN + "CREATE TABLE {t}_other (LIKE {t} INCLUDING ALL); INSERT INTO {t}_other VALUES (2, 0, 0), (3, 0, 0);"
)
SWAP = (
    "ALTER TABLE {t} RENAME TO {t}_swap; ALTER TABLE {t}_other RENAME TO {t}; ALTER TABLE {t}_swap RENAME TO {t}_other"
)
PARTITIONED = """
CREATE TABLE {t} (id int PRIMARY KEY, a int) PARTITION BY RANGE (id);
CREATE TABLE {t}_low PARTITION OF {t} FOR VALUES FROM (0) TO (10);
CREATE TABLE {t}_high PARTITION OF {t} FOR VALUES FROM (10) TO (20);
INSERT INTO {t} VALUES (1, 1), (11, 11);
"""
NEW_PARTITION = "CREATE TABLE {t}_new PARTITION OF {t} FOR VALUES FROM (20) TO (30)"
ATTACH_NEW = "ALTER TABLE {t} ATTACH PARTITION {t}_new FOR VALUES FROM (20) TO (30)"
DETACH = "ALTER TABLE {t} DETACH PARTITION {t}_low"
ENUM = (
    "CREATE TYPE {t}_e AS ENUM ('x'); CREATE TABLE {t} (id int PRIMARY KEY, e {t}_e); INSERT INTO {t} VALUES (1, 'x');"
)
UPDATE = "UPDATE {t} SET a = a + 1"
DELETE_DUPLICATE = """
ALTER TABLE {t} REPLICA IDENTITY FULL, DROP CONSTRAINT {t}_pkey; INSERT INTO {t} VALUES (1, 0, 0);
DELETE FROM {t} WHERE a = 10; ALTER TABLE {t} ADD PRIMARY KEY (id), REPLICA IDENTITY DEFAULT
"""
LARGE = "x" * 3000
TOASTED = f"""
CREATE TABLE t (id int PRIMARY KEY, n int, big text); ALTER TABLE t ALTER big SET STORAGE EXTERNAL;
INSERT INTO t VALUES (1, 0, '{LARGE}');
"""


class Case(NamedTuple):
    """``{t}`` stands for the table, which has the name of the case."""

    setup: str
    transactions: Sequence[str]


BACKFILLED = {
    "renamed_to": Case(PLAIN + "ALTER TABLE {t} RENAME TO {t}_old", ["ALTER TABLE {t}_old RENAME TO {t}"]),
    "renamed_and_back": Case(
        PLAIN, ["ALTER TABLE {t} RENAME TO {t}_x; UPDATE {t}_x SET a = 0; ALTER TABLE {t}_x RENAME TO {t}"]
    ),
    "moved_in": Case(PLAIN + "ALTER TABLE {t} SET SCHEMA elsewhere", ["ALTER TABLE elsewhere.{t} SET SCHEMA public"]),
    "swapped": Case(TWO_TABLES, [UPDATE, "DELETE FROM {t} WHERE id = 2", SWAP]),
    "swapped_and_back": Case(TWO_TABLES, [SWAP, UPDATE, SWAP]),
    "created_and_swapped": Case("SELECT", [TWO_TABLES, SWAP]),
    "created_again": Case(
        PLAIN, ["DROP TABLE {t}", "CREATE TABLE {t} (id int PRIMARY KEY); INSERT INTO {t} VALUES (2)"]
    ),
    "constant_default": Case(PLAIN, [UPDATE, "ALTER TABLE {t} ADD c int DEFAULT 7"]),
    "dropped_default": Case(PLAIN, ["ALTER TABLE {t} ADD c int DEFAULT 7; ALTER TABLE {t} ALTER c DROP DEFAULT"]),
    "vacuumed_default": Case(
        PLAIN, ["ALTER TABLE {t} ADD c int DEFAULT 7; ALTER TABLE {t} ALTER c DROP DEFAULT", "VACUUM FULL {t}"]
    ),
    "later_default": Case(PLAIN, ["ALTER TABLE {t} ADD c int", "ALTER TABLE {t} ALTER c SET DEFAULT 7"]),
    "volatile_default": Case(PLAIN, ["ALTER TABLE {t} ADD c float8 DEFAULT random()"]),
    "serial_column": Case(PLAIN, ["ALTER TABLE {t} ADD c serial"]),
    "identity_column": Case(PLAIN, ["ALTER TABLE {t} ADD c int GENERATED ALWAYS AS IDENTITY"]),
    "added_again": Case(PLAIN, ["ALTER TABLE {t} DROP a", "ALTER TABLE {t} ADD a int"]),
    "added_twice": Case(
        PLAIN, ["ALTER TABLE {t} ADD c int; UPDATE {t} SET c = 1", "ALTER TABLE {t} DROP c, ADD c int"]
    ),
    "renamed_column": Case(PLAIN, ["ALTER TABLE {t} RENAME a TO c"]),
    "renamed_new_column": Case(
        PLAIN, ["ALTER TABLE {t} ADD c int; UPDATE {t} SET c = 1; ALTER TABLE {t} RENAME c TO d"]
    ),
    "renamed_column_and_back": Case(
        PLAIN, ["ALTER TABLE {t} RENAME a TO c; UPDATE {t} SET c = 0; ALTER TABLE {t} RENAME c TO a"]
    ),
    "same_type_using": Case(PLAIN, [UPDATE, "ALTER TABLE {t} ALTER a TYPE int USING a * 2"]),
    "using_and_vacuum": Case(PLAIN, ["ALTER TABLE {t} ALTER id TYPE int USING id * 2", "VACUUM FULL {t}"]),
    "truncate_and_using": Case(
        PLAIN, ["TRUNCATE {t}; INSERT INTO {t} VALUES (1, 1, 1), (2, 2, 2); ALTER TABLE {t} ALTER a TYPE int USING 0"]
    ),
    "other_type": Case(PLAIN, [UPDATE, "ALTER TABLE {t} ALTER a TYPE text"]),
    "renamed_label": Case(ENUM, ["ALTER TYPE {t}_e RENAME VALUE 'x' TO 'y'"]),
    "renamed_new_label": Case(
        ENUM, ["ALTER TYPE {t}_e ADD VALUE 'y'", "UPDATE {t} SET e = 'y'; ALTER TYPE {t}_e RENAME VALUE 'y' TO 'z'"]
    ),
    "other_key": Case(PLAIN, ["ALTER TABLE {t} DROP CONSTRAINT {t}_pkey, ADD PRIMARY KEY (a)"]),
    "shifted_keys": Case(DEFERRABLE, ["UPDATE {t} SET id = id + 1"]),
    "deleted_duplicate": Case(PLAIN, [DELETE_DUPLICATE]),
    "unlogged_and_back": Case(PLAIN, ["ALTER TABLE {t} SET UNLOGGED", UPDATE, "ALTER TABLE {t} SET LOGGED"]),
    "attached": Case(
        PARTITIONED, ["CREATE TABLE {t}_new (LIKE {t} INCLUDING ALL); INSERT INTO {t}_new VALUES (21, 0);" + ATTACH_NEW]
    ),
    "detached": Case(PARTITIONED, [DETACH]),
    "detached_and_back": Case(
        PARTITIONED,
        [DETACH, "UPDATE {t}_low SET a = 0", "ALTER TABLE {t} ATTACH PARTITION {t}_low FOR VALUES FROM (0) TO (10)"],
    ),
    "dropped_partition": Case(PARTITIONED, ["DROP TABLE {t}_low"]),
    "brief_partition": Case(PARTITIONED, [NEW_PARTITION + "; INSERT INTO {t} VALUES (21, 0); DROP TABLE {t}_new"]),
    "truncated_partition": Case(PARTITIONED, ["TRUNCATE {t}_low"]),
    "partitioned_default": Case(
        PARTITIONED, ["ALTER TABLE {t} ADD c int DEFAULT 7; ALTER TABLE {t} ALTER c DROP DEFAULT"]
    ),
    "delete_without_key": Case(
        PLAIN + "ALTER TABLE {t} ALTER b SET NOT NULL; CREATE UNIQUE INDEX {t}_b ON {t} (b);"
        "ALTER TABLE {t} REPLICA IDENTITY USING INDEX {t}_b; INSERT INTO {t} VALUES (0, 0, 0)",
        ["DELETE FROM {t} WHERE id = 1"],
    ),
}
NOT_BACKFILLED = {
    "nullable_column": Case(PLAIN, [UPDATE, "ALTER TABLE {t} ADD c int", "UPDATE {t} SET c = 1 WHERE id = 1"]),
    "dropped_column": Case(PLAIN, [UPDATE, "ALTER TABLE {t} DROP b", UPDATE]),
    "constraints": Case(
        PLAIN, ["CREATE UNIQUE INDEX ON {t} (a); ALTER TABLE {t} ALTER a SET NOT NULL, ALTER b SET DEFAULT 1", UPDATE]
    ),
    "full_identity": Case(PLAIN, ["ALTER TABLE {t} REPLICA IDENTITY FULL", "ANALYZE {t}", UPDATE]),
    "longer_text": Case(PLAIN + "ALTER TABLE {t} ADD c varchar(3) DEFAULT 'c'", ["ALTER TABLE {t} ALTER c TYPE text"]),
    "vacuumed": Case(PLAIN + "ALTER TABLE {t} ADD c int DEFAULT 7", ["VACUUM FULL {t}"]),
    "clustered": Case(PLAIN, ["UPDATE {t} SET a = 0 WHERE id = 1", "CLUSTER {t} USING {t}_pkey"]),
    "new_label": Case(ENUM, ["ALTER TYPE {t}_e ADD VALUE 'w' BEFORE 'x'", "UPDATE {t} SET e = 'w'"]),
    "new_partition": Case(PARTITIONED, [NEW_PARTITION, "INSERT INTO {t} VALUES (21, 0)"]),
    "empty_partition": Case(PARTITIONED, ["CREATE TABLE {t}_new (LIKE {t} INCLUDING ALL)", ATTACH_NEW]),
    "moved_row": Case(PARTITIONED, ["UPDATE {t} SET id = 12 WHERE id = 1"]),
    "distant_keys": Case(DEFERRABLE, ["UPDATE {t} SET id = id + 10", "DELETE FROM {t} WHERE id = 11"]),
    "new_table": Case("SELECT", [PLAIN, UPDATE]),
}
CASES = BACKFILLED | NOT_BACKFILLED
ONLY_DELETES = ("detached", "dropped_partition", "brief_partition", "truncated_partition", "delete_without_key")
"""The rows that remain are in the topic already."""


@pytest.fixture(scope="module", params=["system", "postgresql-18"])
def server(request: pytest.FixtureRequest) -> Iterator[Postgres]:
    binaries = programs() if request.param == "system" else programs_of(request.param)
    if binaries is None:
        pytest.skip("PostgreSQL is not installed")
    with postgres_server(binaries, {"wal_writer_delay": "5ms"}) as running, pytest.MonkeyPatch.context() as patch:
        patch.setattr("ottla.connect.connectors.debezium.task.WAIT_SECONDS", 0.01)
        patch.setattr("ottla.connect.connectors.postgres.tracking.snapshot_plan.INTERVAL_SECONDS", 0.02)
        patch.setattr("ottla.connect.connectors.postgres.tracking.snapshot_plan.PAUSE_FACTOR", 1)
        yield running


@pytest.fixture
def database(server: Postgres) -> Iterator[CdcDatabase]:
    with CdcDatabase(server) as created:
        yield created
        created.sql("DROP SCHEMA IF EXISTS elsewhere, billing, mail CASCADE")


@pytest.fixture
def backfilled(monkeypatch: pytest.MonkeyPatch) -> set[str]:
    """The names of the tables whose backfills have begun, even if those emit nothing."""
    names: set[str] = set()
    begin = SnapshotQueue.begin

    def record(queue: SnapshotQueue, table: TableId, *arguments: Any) -> None:
        names.add(table.name)
        begin(queue, table, *arguments)

    monkeypatch.setattr(SnapshotQueue, "begin", record)
    return names


class Copy:
    """A connector on a publication that the test has made, and all of its records."""

    def __init__(self, database: CdcDatabase, publication: str, settings: Mapping[str, str] | None = None) -> None:
        database.sql("CREATE TABLE sentinel (id int PRIMARY KEY, n int); INSERT INTO sentinel VALUES (1, 0)")
        database.sql(f"GRANT SELECT ON sentinel TO public; CREATE PUBLICATION dbz_publication {publication}")
        self.database = database
        self.source = database.source({"publication.autocreate.mode": "disabled", **(settings or {})})
        self.records = read_until(self.source, lambda _: self.source.offsets) + database.drain(self.source)

    def settle(self) -> list[SourceRecord]:
        """Return the new records, once the connector has acted on everything so far."""
        records = self.database.drain(self.source)
        # A table that always needs a backfill shows that the connector would have made one.
        self.database.sql("ALTER TABLE sentinel ALTER n TYPE int USING n + 1")
        records += self.database.drain(self.source)
        self.records += records
        return records

    def rows(self, table: str) -> list[dict[str, Any]]:
        """Return what a sink has: it keeps the values of the columns that an event lacks."""
        rows: dict[int, dict[str, Any]] = {}
        for record in self.records:
            if record.topic.endswith(f".{table}") and record.value is not None:
                if record.value["after"] is None:
                    rows.pop(record.value["before"]["id"], None)
                else:
                    rows.setdefault(record.value["after"]["id"], {}).update(record.value["after"])
        return sorted(rows.values(), key=lambda row: row["id"])

    def differs(self, table: str) -> str | None:
        expected = [row for (row,) in self.database.sql(f"SELECT to_jsonb(t) FROM {table} t ORDER BY id")]
        rows = [{name: row.get(name) for name in expected[0]} for row in self.rows(table.rpartition(".")[2])]
        return None if rows == expected else f"{table}: the topic has {rows}, the table {expected}"

    def wait_for_status(self, text: str) -> None:
        self.records += read_until(self.source, lambda _: text in (self.source.waiting or ""))


def snapshotted(records: Sequence[SourceRecord]) -> set[str]:
    return {record.value["source"]["table"] for record in records if record.value and record.value.get("op") == "r"}


def create_reader(database: CdcDatabase, name: str) -> dict[str, str]:
    database.sql(f"CREATE ROLE {name} LOGIN REPLICATION; GRANT SELECT ON t TO {name}")
    return {"database.user": name}


@pytest.mark.parametrize("is_stopped", [True, False], ids=["stopped", "running"])
def test_a_table_is_backfilled_if_and_only_if_rows_changed_without_events(
    database: CdcDatabase, backfilled: set[str], is_stopped: bool
) -> None:
    # All cases share a connector, each with a table of its own.
    database.sql("CREATE SCHEMA elsewhere")
    for name, case in CASES.items():
        database.sql(case.setup.format(t=name))
    included = ",".join(f"public.{name}" for name in (*CASES, "sentinel"))
    copy = Copy(database, "FOR ALL TABLES WITH (publish_via_partition_root)", {"table.include.list": included})
    backfilled.clear()
    if is_stopped:
        copy.source.close()
    records = []
    for step in range(max(len(case.transactions) for case in CASES.values())):
        for name, case in CASES.items():
            for transaction in case.transactions[step : step + 1]:
                database.sql(transaction.format(t=name))
        if not is_stopped:
            records += copy.settle()
    if is_stopped:
        copy.source.restart()
        records += copy.settle()
    assert list(filter(None, map(copy.differs, CASES))) == []
    assert backfilled == {*BACKFILLED, "sentinel"}
    assert snapshotted(records).isdisjoint({*NOT_BACKFILLED, *ONLY_DELETES})
    backfilled.clear()
    copy.source.restart()
    assert snapshotted(copy.settle()) == backfilled == {"sentinel"}


def test_the_events_of_a_table_with_full_identity_keep_their_key_after_it_is_dropped(database: CdcDatabase) -> None:
    full = "ALTER TABLE {t} REPLICA IDENTITY FULL;"
    database.sql((PLAIN + full).format(t="t") + (PLAIN + full).format(t="u"))
    copy = Copy(database, "FOR ALL TABLES")
    copy.source.close()
    database.sql("UPDATE t SET a = 0; DROP TABLE t")
    database.sql("ALTER TABLE u RENAME TO renamed; UPDATE renamed SET a = 0; DROP TABLE renamed")
    database.sql((PLAIN + full + UPDATE + "; DROP TABLE {t}").format(t="brief"))
    copy.source.restart()
    updates = [record for record in copy.settle() if record.value and record.value["op"] == "u"]
    assert [record.key for record in updates] == [{"id": 1}, {"id": 2}] * 3


def test_a_table_that_is_restored_keeps_the_key_of_its_topic_until_it_has_its_own(database: CdcDatabase) -> None:
    database.sql(PLAIN.format(t="t"))
    copy = Copy(database, "FOR ALL TABLES")
    database.sql("DROP TABLE t; CREATE TABLE t (id int NOT NULL, a int); ALTER TABLE t REPLICA IDENTITY FULL")
    database.sql("INSERT INTO t VALUES (2, 0), (3, 0)")
    copy.wait_for_status("public.t has lost its key, so its events keep (id)")
    copy.settle()
    assert copy.differs("t") is None
    database.sql("INSERT INTO t VALUES (3, 1); DELETE FROM t WHERE a = 1; ALTER TABLE t ADD PRIMARY KEY (id)")
    copy.settle()
    assert (copy.differs("t"), copy.source.waiting) == (None, None)
    assert all(record.key for record in copy.records)


def test_ddl_during_a_backfill_starts_it_over(database: CdcDatabase) -> None:
    database.sql(TWO_TABLES.format(t="t") + "INSERT INTO t SELECT generate_series(10, 30), 1, 1")
    settings = {"incremental.snapshot.chunk.size": "2", "max.batch.size": "1"}
    copy = Copy(database, "FOR ALL TABLES", settings)
    database.sql("ALTER TABLE t ALTER a TYPE int USING a * 2")
    for statement in ("UPDATE t SET a = a + 1; ALTER TABLE t ALTER a TYPE int USING a * 2", SWAP, SWAP):
        copy.records += read_until(copy.source, lambda new: "t" in snapshotted(new))
        database.sql(statement.format(t="t"))
    copy.settle()
    assert (copy.differs("t"), copy.differs("t_other")) == (None, None)


def test_tables_that_join_or_rejoin_the_publication_are_backfilled(database: CdcDatabase) -> None:
    database.sql("CREATE SCHEMA billing; CREATE SCHEMA mail")
    for table in ("kept", "back", "idle", "billing.bills", "mail.letters"):
        database.sql(PLAIN.format(t=table))
    copy = Copy(database, "FOR TABLE sentinel, kept, back, TABLES IN SCHEMA mail")
    copy.source.close()
    for statement in (
        "ALTER PUBLICATION dbz_publication DROP TABLE back",
        "ALTER TABLE mail.letters SET SCHEMA public",
        "UPDATE back SET a = 0; UPDATE idle SET a = 0; UPDATE billing.bills SET a = 0; UPDATE letters SET a = 0",
        "ALTER TABLE letters SET SCHEMA mail",
        "ALTER PUBLICATION dbz_publication ADD TABLE back",
    ):
        database.sql(statement)
    copy.source.restart()
    assert snapshotted(copy.settle()) == {"back", "letters", "sentinel"}
    database.sql("ALTER PUBLICATION dbz_publication ADD TABLE idle, TABLES IN SCHEMA billing")
    assert snapshotted(copy.settle()) == {"idle", "bills", "sentinel"}
    assert not any(map(copy.differs, ("kept", "back", "idle", "billing.bills", "mail.letters")))


@pytest.mark.parametrize(("via_root", "tables"), [("true", {"t"}), ("false", {"t_low", "t_high"})])
def test_rows_are_snapshotted_only_under_the_name_that_streams_them(
    database: CdcDatabase, via_root: str, tables: set[str]
) -> None:
    database.sql(PARTITIONED.format(t="t"))
    copy = Copy(database, f"FOR ALL TABLES WITH (publish_via_partition_root = {via_root})")
    database.sql("UPDATE t SET a = 0")
    copy.settle()
    assert snapshotted(copy.records) == {*tables, "sentinel"}
    assert not any(map(copy.differs, tables))


def test_snapshots_obey_the_column_list_and_the_row_filter(database: CdcDatabase) -> None:
    database.sql(
        TOASTED + "ALTER TABLE t ADD card text DEFAULT 'secret'; INSERT INTO t VALUES (2, 0, ''), (200, 0, '')"
    )
    database.sql("UPDATE t SET id = 100 WHERE id = 1")
    copy = Copy(database, "FOR TABLE sentinel, t (id, n, big) WHERE (id < 100)")
    assert copy.rows("t") == [{"id": 2, "n": 0, "big": ""}]
    database.sql("UPDATE t SET id = 1 WHERE id = 100")
    assert snapshotted(copy.settle()) == {"sentinel"}
    assert copy.rows("t")[0] == {"id": 1, "n": 0, "big": LARGE}
    database.sql("ALTER PUBLICATION dbz_publication SET TABLE sentinel, t (id, n, big) WHERE (id > 1)")
    copy.settle()
    assert [row["id"] for row in copy.rows("t")] == [2, 200]


def test_a_generated_column_is_in_both_snapshot_and_stream_or_named(database: CdcDatabase) -> None:
    database.sql(PLAIN.format(t="t") + "ALTER TABLE t ADD total int GENERATED ALWAYS AS (a * 5) STORED")
    if database.server.version >= 18:
        database.sql("ALTER TABLE t ADD half int GENERATED ALWAYS AS (a / 2) VIRTUAL")
    copy = Copy(database, "FOR ALL TABLES")
    database.sql("UPDATE t SET a = 1 WHERE id = 1")
    copy.settle()
    assert copy.rows("t") == [{"id": 1, "a": 1, "b": 100}, {"id": 2, "a": 20, "b": 200}]
    copy.wait_for_status("the generated column public.t.total is left out")
    if database.server.version >= 18:
        database.sql("ALTER PUBLICATION dbz_publication SET (publish_generated_columns = stored)")
        database.sql("UPDATE t SET a = 2 WHERE id = 1")
        copy.settle()
        assert copy.rows("t") == [{"id": 1, "a": 2, "b": 100, "total": 10}, {"id": 2, "a": 20, "b": 200, "total": 100}]
        assert "t.total" not in str(copy.source.waiting)
        assert "the generated column public.t.half is left out" in str(copy.source.waiting)


def test_a_column_of_an_unknown_type_is_named_and_backfilled_once_included(database: CdcDatabase) -> None:
    database.sql("CREATE TABLE t (id int PRIMARY KEY, at pg_lsn); INSERT INTO t VALUES (1, '0/1')")
    copy = Copy(database, "FOR ALL TABLES")
    copy.wait_for_status("the column public.t.at is left out, because its type is unknown")
    copy.source.restart({"include.unknown.datatypes": "true"})
    copy.settle()
    assert copy.rows("t") == [{"id": 1, "at": b"0/1"}]


def test_a_table_is_backfilled_when_the_text_of_a_composite_type_changes(database: CdcDatabase) -> None:
    database.sql("CREATE TYPE size AS ENUM ('s'); CREATE TYPE item AS (n int, size size)")
    database.sql("CREATE TYPE parcel AS (items item[]); CREATE TABLE t (id int PRIMARY KEY, parcel parcel)")
    database.sql("INSERT INTO t VALUES (1, ROW(ARRAY[(1, 's')::item]))")
    copy = Copy(database, "FOR ALL TABLES", {"include.unknown.datatypes": "true"})
    for ddl, is_backfilled in (
        ("ALTER TYPE parcel ADD ATTRIBUTE note text", True),
        ("ALTER TYPE item DROP ATTRIBUTE n, ADD ATTRIBUTE n int", True),
        ("ALTER TYPE size RENAME VALUE 's' TO 'small'", True),
        ("ALTER TYPE size ADD VALUE 'large'; ALTER TYPE item RENAME ATTRIBUTE n TO count", False),
    ):
        database.sql(ddl)
        assert ("t" in snapshotted(database.drain(copy.source))) == is_backfilled, ddl


def test_what_the_wal_cannot_have_is_named(database: CdcDatabase) -> None:
    database.sql(BACKFILLED["delete_without_key"].setup.format(t="t"))
    database.sql(PARTITIONED.format(t="p") + PLAIN.format(t="old"))
    settings = {"table.exclude.list": "public.new"}
    copy = Copy(database, "FOR ALL TABLES WITH (publish_via_partition_root)", settings)
    copy.wait_for_status('ALTER TABLE "public"."t" REPLICA IDENTITY FULL')
    database.sql("UPDATE t SET id = 5 WHERE id = 1; ALTER TABLE p_low SET UNLOGGED; ALTER TABLE old RENAME TO new")
    copy.wait_for_status('ALTER TABLE "public"."p_low" SET LOGGED')
    copy.wait_for_status("public.old was renamed to public.new, which is not captured")
    database.sql("UPDATE p SET a = 0")
    database.sql("ALTER TABLE t REPLICA IDENTITY FULL; ALTER TABLE p_low SET LOGGED; DROP TABLE new")
    copy.source.topics.delete("shop.public.old")
    copy.settle()
    assert (copy.differs("t"), copy.differs("p"), copy.source.waiting) == (None, None, None)


def test_the_topic_of_a_dropped_table_is_named_until_it_is_deleted_or_used_again(database: CdcDatabase) -> None:
    database.sql("".join(PLAIN.format(t=name) for name in "abcd") + "CREATE TABLE empty (id int PRIMARY KEY)")
    copy = Copy(database, "FOR ALL TABLES")
    database.sql("DROP TABLE a, b, c, empty; ALTER TABLE d RENAME TO e")
    copy.wait_for_status("dropped or renamed tables keep their rows (public.a, public.b, public.c, public.d): delete")
    database.sql(PLAIN.format(t="a"))
    copy.wait_for_status("(public.b, public.c, public.d)")
    copy.source.topics.delete("shop.public.b")
    copy.source.restart({"table.exclude.list": "public.c"})
    copy.wait_for_status("(public.d)")


def test_a_key_that_may_be_null_in_many_rows_is_named(database: CdcDatabase) -> None:
    database.sql("CREATE TABLE t (email text UNIQUE); ALTER TABLE t REPLICA IDENTITY FULL")
    database.sql("CREATE TABLE u (email text UNIQUE NULLS NOT DISTINCT); ALTER TABLE u REPLICA IDENTITY FULL")
    copy = Copy(database, "FOR ALL TABLES")
    copy.wait_for_status("the key of public.t is a unique index on the nullable column email")
    database.sql(str(copy.source.waiting).rpartition(", or ")[2])
    read_until(copy.source, lambda _: copy.source.waiting is None)


def test_row_level_security_is_named_instead_of_hiding_rows(database: CdcDatabase) -> None:
    database.sql(TOASTED + "ALTER TABLE t ENABLE ROW LEVEL SECURITY; CREATE POLICY nothing ON t USING (false)")
    database.sql("CREATE TABLE sentinel (id int PRIMARY KEY); CREATE PUBLICATION dbz_publication FOR TABLE t")
    source = database.source(create_reader(database, "hidden") | {"table.include.list": "public.t"})
    read_until(source, lambda _: 'ALTER ROLE "hidden" BYPASSRLS' in (source.waiting or ""))
    database.sql("ALTER ROLE hidden BYPASSRLS")
    assert changes(database.drain(source)) == [("r", {"id": 1, "n": 0, "big": LARGE})]


@pytest.mark.parametrize(
    ("role", "obstacle", "fix"),
    [
        ("policed", "ALTER TABLE t ENABLE ROW LEVEL SECURITY", 'ALTER ROLE "policed" BYPASSRLS'),
        ("revoked", "REVOKE SELECT ON t FROM revoked", 'GRANT SELECT ON "public"."t" TO "revoked"'),
    ],
    ids=["policed", "revoked"],
)
def test_a_value_that_cannot_be_reselected_is_backfilled_later(
    database: CdcDatabase, role: str, obstacle: str, fix: str
) -> None:
    database.sql(TOASTED)
    copy = Copy(database, "FOR ALL TABLES", create_reader(database, role))
    database.sql(f"{obstacle}; UPDATE t SET id = 2")
    copy.wait_for_status(fix)
    database.sql(fix)
    copy.settle()
    assert copy.rows("t") == [{"id": 2, "n": 0, "big": LARGE}]


def test_a_row_without_a_snapshot_gets_its_own_toast_value(database: CdcDatabase) -> None:
    database.sql(TOASTED + "CREATE TABLE child () INHERITS (t); INSERT INTO child VALUES (1, 0, 'of the child')")
    copy = Copy(database, "FOR TABLE ONLY t", {"snapshot.mode": "no_data", "table.include.list": "public.t"})
    database.sql("UPDATE ONLY t SET n = 1")
    assert changes(database.drain(copy.source)) == [("u", {"id": 1, "n": 1, "big": LARGE})]
    database.sql("UPDATE ONLY t SET n = 2")
    again = {"id": 1, "n": 2, "big": "__debezium_unavailable_value"}
    assert changes(database.drain(copy.source)) == [("u", again)], "the topic has the value, so it is not queried"
    copy.source.restart()
    database.sql("UPDATE ONLY t SET n = 3; DELETE FROM ONLY t")
    assert "of the child" not in str(changes(database.drain(copy.source)))


def test_a_new_key_has_no_placeholder_for_a_column_that_is_dropped_by_now(database: CdcDatabase) -> None:
    database.sql(TOASTED)
    copy = Copy(database, "FOR ALL TABLES")
    database.sql("UPDATE t SET id = 2; ALTER TABLE t DROP big")
    assert ("c", {"id": 2, "n": 0, "big": None}) in changes(copy.settle())


def test_a_keyless_table_is_named_if_its_stream_repeats_what_a_snapshot_has_read(database: CdcDatabase) -> None:
    database.sql("CREATE TABLE log (id int)")
    copy = Copy(database, "FOR ALL TABLES")
    copy.source.close()
    database.sql("INSERT INTO log VALUES (1)")
    copy.source.restart({"snapshot.mode": "always"})
    records = [record for record in database.drain(copy.source) if record.topic == "shop.public.log"]
    assert changes(records) == [("r", {"id": 1}), ("c", {"id": 1})]
    copy.wait_for_status("it has no key, and changes from before its snapshot were streamed after it")


def test_a_keyless_table_is_named_after_a_restart_between_its_snapshot_and_the_stream(database: CdcDatabase) -> None:
    database.sql("CREATE TABLE early (id int); CREATE TABLE late (id int)")
    source = Copy(database, "FOR ALL TABLES").source
    source.close()
    database.sql("INSERT INTO early VALUES (1)")
    source.restart({"snapshot.mode": "always", "max.batch.size": "1"})
    records = read_until(source, lambda new: "early" in snapshotted(new))
    assert changes(records) == [("r", {"id": 1})]
    source.restart({"snapshot.mode": "initial"})
    records = database.drain(source)
    assert changes(record for record in records if record.topic == "shop.public.early") == [("c", {"id": 1})]
    database.sql("INSERT INTO late VALUES (2)")
    database.drain(source)
    database.drain(source)
    assert "early may differ from the table: it has no key, and changes from before" in (source.waiting or "")
    assert "late may differ" not in (source.waiting or "")


def test_a_keyless_table_is_named_if_its_snapshot_starts_over(database: CdcDatabase) -> None:
    database.sql("CREATE TABLE log AS SELECT generate_series(1, 9) AS id")
    source = database.source({"max.batch.size": "2"})
    read_until(source, lambda new: "log" in snapshotted(new))
    source.restart()
    database.drain(source)
    assert "it has no key, and its snapshot was interrupted" in (source.waiting or "")


def test_a_keyless_table_is_named_if_it_is_streamed_while_its_snapshot_waits(database: CdcDatabase) -> None:
    database.sql("CREATE TABLE log (id int)")
    copy = Copy(database, "FOR ALL TABLES", {"table.exclude.list": "public.log"})
    with database.server.connect(database.name) as writer:
        writer.execute("BEGIN; INSERT INTO log VALUES (1)")
        copy.source.restart({"table.exclude.list": ""})
        copy.wait_for_status("an open transaction has changed the table")
        database.sql("INSERT INTO log VALUES (2)")
        read_until(copy.source, lambda new: ("c", {"id": 2}) in changes(new))
        writer.execute("ROLLBACK")
    assert ("r", {"id": 2}) in changes(copy.settle())
    assert "it has no key, and changes were streamed before its snapshot" in (copy.source.waiting or "")


def test_a_table_that_is_created_later_is_read_even_without_snapshots(database: CdcDatabase) -> None:
    copy = Copy(database, "FOR TABLE sentinel", {"snapshot.mode": "no_data"})
    database.sql(PLAIN.format(t="t"))
    database.sql("ALTER PUBLICATION dbz_publication ADD TABLE t")
    copy.records += read_until(copy.source, lambda new: len(changes(new)) == 2)
    assert copy.differs("t") is None


def test_a_blocking_snapshot_waits_for_no_table_while_it_holds_another(database: CdcDatabase) -> None:
    database.sql(PLAIN.format(t="accounts") + PLAIN.format(t="users"))
    database.sql("CREATE TABLE signals (id serial PRIMARY KEY, type text, data text)")
    copy = Copy(database, "FOR ALL TABLES", {"signal.data.collection": "public.signals"})
    data = '{"type": "blocking", "data-collections": ["public.accounts", "public.users"]}'
    with database.server.connect(database.name) as migration:
        migration.execute("BEGIN; ALTER TABLE users ADD c int")
        database.sql(f"INSERT INTO signals (type, data) VALUES ('execute-snapshot', '{data}')")
        read_until(copy.source, lambda new: "accounts" in snapshotted(new))
        copy.wait_for_status("the snapshot of public.users cannot proceed")
        migration.execute("ALTER TABLE accounts ADD c int; COMMIT")
    assert "users" in snapshotted(copy.settle())


def test_the_first_snapshot_locks_only_the_table_that_it_reads(database: CdcDatabase) -> None:
    database.sql(PLAIN.format(t="a") + PLAIN.format(t="b") + PLAIN.format(t="c"))
    database.sql("INSERT INTO b SELECT generate_series(3, 50); CREATE TABLE log AS SELECT 1 AS id")
    source = database.source({"max.batch.size": "2"})
    records = read_until(source, lambda new: "b" in snapshotted(new))
    for table in ("a", "c"):
        database.sql(f"SET LOCAL lock_timeout = '10s'; ALTER TABLE {table} ALTER id TYPE int USING id + 10")
    with database.server.connect(database.name) as other:
        other.execute("BEGIN; LOCK log")
        warning = "public.log may differ from the table: it has no key, and was locked"
        records += read_until(source, lambda _: warning in str(source.waiting))
    records += database.drain(source)
    assert materialized(records, "a") == materialized(records, "c") == [(11, 10, 100), (12, 20, 200)]


def test_a_locked_table_holds_up_no_other(database: CdcDatabase) -> None:
    database.sql(PLAIN.format(t="t"))
    copy = Copy(database, "FOR ALL TABLES")
    database.sql("ALTER TABLE t ALTER a TYPE int USING 0")
    with database.server.connect(database.name) as other:
        other.execute("BEGIN; LOCK t")
        assert snapshotted(copy.settle()) == {"sentinel"}
    copy.settle()
    assert copy.differs("t") is None


@pytest.mark.parametrize(("encoding", "text"), [("LATIN1", "Größe"), ("EUC_JP", "表示"), ("SQL_ASCII", "é表")])
def test_snapshot_and_stream_have_the_same_text(server: Postgres, encoding: str, text: str) -> None:
    with CdcDatabase(server, server.create_database(f"ENCODING '{encoding}'")) as database:
        database.sql(f"""CREATE TABLE t (id int PRIMARY KEY, "{text}" text[], bits varbit)""")
        insert = f"INSERT INTO t VALUES ({{}}, ARRAY['{text}'], '0010')"
        database.sql(insert.format(1))
        copy = Copy(database, "FOR ALL TABLES")
        database.sql(insert.format(2))
        assert snapshotted(copy.settle()) == {"sentinel"}
        assert copy.rows("t") == [{"id": number, text: [text], "bits": "0010"} for number in (1, 2)]


def test_bytes_that_are_not_utf8_are_a_bad_value_and_no_obstacle(server: Postgres) -> None:
    with CdcDatabase(server, server.create_database("ENCODING 'SQL_ASCII'")) as database:
        insert = r"INSERT INTO t VALUES ({}, convert_from('\xe9', 'SQL_ASCII'), 'a\b')"
        database.sql("CREATE TABLE t (id int PRIMARY KEY, bad text, good text);" + insert.format(1))
        copy = Copy(database, "FOR ALL TABLES")
        database.sql(insert.format(2))
        copy.settle()
        assert copy.rows("t") == [{"id": number, "bad": None, "good": "a\\b"} for number in (1, 2)]
