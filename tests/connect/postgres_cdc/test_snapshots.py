"""Snapshot modes, resumption, backfills and signals. In each, the topic must end up equal to the table."""

import json
import random
from typing import Any

import pytest

from harness.postgres_cdc.database import PARTITION, CdcDatabase, changes, materialized, offset, read_until
from ottla.connect.api import SourceRecord
from ottla.connect.connectors.postgres.position import parse_lsn
from ottla.connect.testing import SourceTester

SIGNALS = {"signal.data.collection": "public.signals", "table.include.list": "public.t", "snapshot.mode": "no_data"}
SIGNAL_TABLE = "CREATE TABLE signals (id serial PRIMARY KEY, type text, data text)"


def table(name: str, rows: int) -> str:
    return f"CREATE TABLE {name} (id int PRIMARY KEY, n int); INSERT INTO {name} SELECT generate_series(1, {rows}), 0;"


def signal(kind: str, **data: object) -> str:
    text = json.dumps({name.replace("_", "-"): value for name, value in data.items()}).replace("'", "''")
    return f"INSERT INTO signals (type, data) VALUES ('{kind}', '{text}');"


def ids(records: list[SourceRecord]) -> list[int]:
    return [row["id"] for _, row in changes(records)]


def change_rows(database: CdcDatabase, source: SourceTester, rounds: int) -> list[SourceRecord]:
    """Change `t` at random between polls and crashes, and return all committed records."""
    chance, records = random.Random(7), []
    for number in range(1, rounds):
        row, other = chance.randint(1, 120), chance.randint(1, 120)
        database.sql(
            chance.choice([
                f"UPDATE t SET n = {number} WHERE id BETWEEN {row} AND {row + 30}",
                f"DELETE FROM t WHERE id = {row}",
                f"INSERT INTO t (id, n) VALUES ({row}, {number}) ON CONFLICT DO NOTHING",
                f"UPDATE t SET id = {other}, n = {number} WHERE id = {row} AND {other} NOT IN (SELECT id FROM t)",
            ])
        )  # fmt: skip
        records += source.poll()
        if number % 8 == 0:
            source.poll(commit=False)
            source.restart()
    return records + database.drain(source)


def test_the_stream_begins_exactly_where_the_snapshot_was_taken(database: CdcDatabase) -> None:
    database.sql(table("a", 3) + table("b", 1))
    source = database.source({"max.batch.size": "1"})
    records = source.read(1)
    database.sql("UPDATE b SET n = 1; INSERT INTO a VALUES (4, 1)")
    found = [(operation, row["id"], row["n"]) for operation, row in changes(records + database.drain(source))]
    assert found == [("r", 1, 0), ("r", 2, 0), ("r", 3, 0), ("r", 1, 0), ("u", 1, 1), ("c", 4, 1)]


def test_an_interrupted_snapshot_resumes_after_its_last_row(database: CdcDatabase) -> None:
    database.sql(
        table("a", 2) + "CREATE TABLE t (name text, at date, id int, PRIMARY KEY (name, at));"
        "INSERT INTO t SELECT E'it''s\\t\\\\' || n / 3, '2024-01-01'::date + n, n FROM generate_series(10, 19) n"
    )
    source, records = database.source({"max.batch.size": "3"}), []
    while len(records) < 12:
        records += source.read(1)
        source.restart()
    assert ids(records + database.drain(source)) == [1, 2, *range(10, 20)]


@pytest.mark.parametrize("mode", ["initial", "initial_only"])
@pytest.mark.parametrize(
    ("key", "alteration"),
    [
        ("k", "DROP CONSTRAINT t_pkey, ADD PRIMARY KEY (v)"),
        ("v", "DROP CONSTRAINT t_pkey, ADD PRIMARY KEY (w)"),
        ("k", 'ALTER k TYPE text COLLATE "und-x-icu"'),
    ],
    ids=["from text to a number", "another number", "another collation"],
)
def test_a_snapshot_starts_over_if_its_keys_have_another_order(
    database: CdcDatabase, key: str, alteration: str, mode: str
) -> None:
    database.sql(f'CREATE TABLE t (k text COLLATE "C", v int, w int, PRIMARY KEY ({key}))')
    database.sql("INSERT INTO t VALUES ('C', 11, 4), ('D', 12, 3), ('a', 13, 2), ('b', 14, 1)")
    source = database.source({"max.batch.size": "1", "snapshot.mode": mode})
    assert [row["v"] for _, row in changes(source.read(1))] == [11]
    source.restart()
    database.sql(f"ALTER TABLE t {alteration}")
    assert {row["v"] for _, row in changes(source.read(4, seconds=20))} == {11, 12, 13, 14}


def test_a_snapshot_that_is_interrupted_while_rows_change_ends_equal_to_the_table(database: CdcDatabase) -> None:
    database.sql(table("t", 100))
    source = database.source({"max.batch.size": "4"})
    records = change_rows(database, source, 40)
    assert materialized(records, "t") == sorted(database.sql("TABLE t"))


def test_a_table_that_is_added_to_the_list_is_backfilled_while_it_changes(database: CdcDatabase) -> None:
    database.sql(table("first", 1) + table("t", 100))
    database.sql("ALTER TABLE t ADD big text, ALTER big SET STORAGE EXTERNAL; UPDATE t SET big = repeat('x', 3000)")
    settings = {
        "publication.autocreate.mode": "filtered",
        "incremental.snapshot.chunk.size": "7",
        "max.batch.size": "5",
    }
    source = database.streaming(settings | {"table.include.list": "public.first"})
    source.restart({"table.include.list": "public.first,public.t"})
    source.poll(commit=False)  # The publication has the table now, but no offset says so.
    source.restart()
    records = change_rows(database, source, 40)
    assert {record.topic for record in records} == {"shop.public.t"}
    assert materialized(records, "t") == sorted(database.sql("TABLE t"))


def test_a_backfill_never_goes_back_in_time(database: CdcDatabase) -> None:
    database.sql(table("first", 1) + table("t", 100))
    database.sql("ALTER TABLE t ADD big text, ALTER big SET STORAGE EXTERNAL; UPDATE t SET big = repeat('x', 3000)")
    settings = {"incremental.snapshot.chunk.size": "7", "max.batch.size": "5"}
    source = database.streaming(settings | {"table.include.list": "public.first"})
    source.restart({"table.include.list": "public.first,public.t"})
    records = change_rows(database, source, 40)
    assert materialized(records, "t") == sorted(database.sql("TABLE t"))
    latest: dict[int, int] = {}
    for operation, row in changes(records):
        if operation != "d":
            assert row["n"] >= latest.get(row["id"], 0)
            latest[row["id"]] = row["n"]


def test_a_backfill_waits_for_changes_from_before_the_table_was_published(database: CdcDatabase) -> None:
    database.sql(table("first", 1) + table("t", 1))
    source = database.streaming({"publication.autocreate.mode": "filtered", "table.include.list": "public.first"})
    with database.server.connect(database.name) as writer:
        writer.execute("BEGIN; UPDATE t SET n = 1")
        source.restart({"table.include.list": "public.first,public.t"})
        assert read_until(source, lambda records: records or "open transaction" in (source.waiting or "")) == []
        writer.execute("COMMIT")
    assert materialized(database.drain(source), "t") == [(1, 1)]


def test_a_keyless_table_is_backfilled_once_and_a_new_table_not_at_all(database: CdcDatabase) -> None:
    database.sql(
        table("a", 1)
        + "CREATE TABLE log (id int); ALTER TABLE log REPLICA IDENTITY FULL; INSERT INTO log VALUES (5), (5)"
    )
    source = database.streaming({"table.exclude.list": "public.log", "publication.autocreate.mode": "all_tables"})
    source.restart({"table.exclude.list": ""})
    assert changes(database.drain(source)) == [("r", {"id": 5})] * 2
    source.close()
    database.sql(table("born", 1))
    source.restart()
    assert changes(database.drain(source)) == [("c", {"id": 1, "n": 0})]


@pytest.mark.parametrize(
    ("settings", "operations"),
    [
        ({"snapshot.mode": "initial"}, "r|c"),
        ({"snapshot.mode": "when_needed"}, "r|c"),
        ({"snapshot.mode": "always"}, "r|rrc"),
        ({"snapshot.mode": "never"}, "|c"),
        ({"snapshot.include.collection.list": "public.other"}, "|c"),
        ({"snapshot.mode": "configuration_based", "snapshot.mode.configuration.based.start.stream": "true"}, "|c"),
        ({"slot.drop.on.stop": "true"}, "r|rr"),
    ],
)
def test_snapshot_modes(database: CdcDatabase, settings: dict[str, str], operations: str) -> None:
    database.sql(table("t", 1))
    source = database.source(settings)
    runs = [read_until(source, lambda _: offset(source)) + database.drain(source)]
    source.close()
    database.sql("INSERT INTO t VALUES (2, 0)")
    source.restart()
    runs.append(source.read(1) + database.drain(source))
    assert "|".join("".join(operation for operation, _ in changes(run)) for run in runs) == operations


def test_initial_only_reads_once_and_leaves_no_slot(database: CdcDatabase) -> None:
    database.sql(table("t", 2))
    source = database.source({"snapshot.mode": "initial_only"})
    assert ids(source.read(2)) == [1, 2]
    source.restart()
    assert read_until(source, lambda _: source.waiting == "the snapshot is complete") == []
    assert database.sql("SELECT 1 FROM pg_replication_slots WHERE database = current_database()") == []


@pytest.mark.parametrize(("mode", "expected"), [("initial", "rr"), ("no_data", "c")])
def test_a_slot_that_already_exists(database: CdcDatabase, mode: str, expected: str) -> None:
    database.sql(table("t", 1) + "CREATE PUBLICATION dbz_publication FOR TABLE t")
    database.sql(f"SELECT pg_create_logical_replication_slot('{database.name}', 'pgoutput')")
    database.sql("INSERT INTO t VALUES (2, 0)")
    source = database.source({"snapshot.mode": mode, "publication.autocreate.mode": "disabled"})
    assert "".join(operation for operation, _ in changes(source.read(1) + database.drain(source))) == expected
    assert len(database.sql("SELECT 1 FROM pg_replication_slots WHERE database = current_database()")) == 1


def test_an_unfinished_snapshot_of_debezium_starts_over(database: CdcDatabase) -> None:
    database.sql(table("t", 2))
    stored = {"lsn": 1, "txId": 3, "snapshot": "INITIAL", "snapshot_completed": False, "last_snapshot_record": False}
    assert ids(database.source(offsets=[(PARTITION, stored)]).read(2)) == [1, 2]


def test_a_select_override_decides_rows_columns_and_order(database: CdcDatabase) -> None:
    database.sql(table("t", 4))
    name, query = (
        "snapshot.select.statement.overrides",
        "SELECT id FROM t WHERE id::text NOT LIKE '1%' ORDER BY id DESC;",
    )
    source = database.source({name: "public.t", f"{name}.public.t": query})
    assert changes(source.read(3)) == [("r", {"id": number, "n": None}) for number in (4, 3, 2)]


def test_an_unreadable_table_blocks_no_other_and_is_read_later(database: CdcDatabase) -> None:
    role = f"reader_{database.name}"
    database.sql(table("a", 1) + table("b", 2) + "CREATE PUBLICATION dbz_publication FOR ALL TABLES")
    database.sql(f"CREATE ROLE {role} LOGIN REPLICATION; GRANT SELECT (id) ON b TO {role}")
    source = database.source({"database.user": role, "column.exclude.list": "public.b.n"})
    assert changes(source.read(2)) == [("r", {"id": 1}), ("r", {"id": 2})]
    read_until(source, lambda _: "public.a cannot proceed: permission denied" in (source.waiting or ""))
    database.sql(f"GRANT SELECT ON a TO {role}")
    assert materialized(database.drain(source), "a") == [(1, 0)]
    assert source.waiting is None


def test_a_table_that_is_rewritten_under_the_snapshot_is_not_taken_for_empty(
    database: CdcDatabase, monkeypatch: pytest.MonkeyPatch
) -> None:
    # The rewrite must commit while the snapshot waits for its lock.
    monkeypatch.setattr("ottla.connect.connectors.postgres.snapshot._LOCK_TIMEOUT", "0")
    database.sql(table("t", 2) + "CREATE PUBLICATION dbz_publication FOR ALL TABLES")
    source = database.source({"snapshot.mode": "always"})
    source.read(2)
    with database.server.connect(database.name) as other:
        other.execute("BEGIN; ALTER TABLE t ALTER n TYPE bigint")
        source.restart()
        read_until(source, lambda _: database.sql("SELECT 1 FROM pg_locks WHERE NOT granted"))
        other.execute("COMMIT")
    assert materialized(database.drain(source), "t") == [(1, 0), (2, 0)]


def test_a_signal_starts_an_incremental_snapshot_of_the_selected_rows(database: CdcDatabase) -> None:
    database.sql(table("t", 9) + SIGNAL_TABLE)
    source = database.streaming(
        SIGNALS | {"incremental.snapshot.chunk.size": "2", "publication.autocreate.mode": "filtered"}
    )
    conditions = [{"data-collection": "public.t", "filter": "id % 2 = 1"}]
    database.sql(signal("execute-snapshot", data_collections=['"public"."t"'], additional_conditions=conditions))
    records = source.read(2)
    source.restart()
    records += database.drain(source)
    assert ids(records) == [1, 3, 5, 7, 9]
    assert {record.value["source"]["snapshot"] for record in records} == {"incremental"}
    assert database.sql("SELECT count(*) FROM signals") == [(1,)]


def test_a_snapshot_must_see_every_streamed_transaction(database: CdcDatabase) -> None:
    # A commit that waits for a synchronous standby is streamed, but to a snapshot it is an open transaction.
    database.sql(table("t", 1) + SIGNAL_TABLE)
    source = database.streaming(SIGNALS)
    with database.server.connect(database.name) as writer:
        writer.execute("BEGIN")
        ((xid,),) = writer.execute("SELECT txid_current()")
        source.task._database.streamed.append(xid)
        database.sql(signal("execute-snapshot", data_collections=["public.t"]))
        records = read_until(
            source, lambda _: any(stored.get("snapshot") == "incremental" for _, stored in source.offsets)
        )
        assert records + [record for _ in range(10) for record in source.poll()] == []
        writer.execute("UPDATE t SET n = 1; COMMIT")
    assert materialized(database.drain(source), "t") == [(1, 1)]


def test_a_change_during_the_read_of_a_chunk_supersedes_its_row(
    database: CdcDatabase, monkeypatch: pytest.MonkeyPatch
) -> None:
    database.sql(table("t", 4) + SIGNAL_TABLE)
    database.sql("ALTER TABLE t ADD big text, ALTER big SET STORAGE EXTERNAL; UPDATE t SET big = repeat('x', 3000)")
    source = database.streaming(SIGNALS)

    def change_and_find_position(connection: Any) -> int:
        database.sql("UPDATE t SET n = 1, big = '' WHERE id = 1; UPDATE t SET n = 2 WHERE id = 2")
        database.sql("DELETE FROM t WHERE id = 3; UPDATE t SET id = 0 WHERE id = 4")
        return parse_lsn(connection.value("SELECT pg_current_wal_flush_lsn()::text"))

    monkeypatch.setattr("ottla.connect.connectors.postgres.snapshot.wal_end", change_and_find_position)
    database.sql(signal("execute-snapshot", data_collections=["public.t"]))
    assert materialized(database.drain(source), "t") == sorted(database.sql("TABLE t"))


def test_signals_pause_resume_and_stop_a_snapshot(database: CdcDatabase) -> None:
    database.sql(table("t", 3) + SIGNAL_TABLE)
    source = database.streaming(SIGNALS)
    start = signal("execute-snapshot", data_collections=["public.*"])
    database.sql(start + signal("pause-snapshot"))
    database.sql("UPDATE t SET n = 1 WHERE id = 3")
    assert ids(source.read(1) + source.poll() + source.poll()) == [3]
    database.sql(signal("resume-snapshot"))
    assert ids(database.drain(source)) == [1, 2, 3]
    database.sql(start + signal("stop-snapshot"))
    assert database.drain(source) == []


def test_a_blocking_snapshot_takes_a_whole_query(database: CdcDatabase) -> None:
    database.sql(table("t", 3) + SIGNAL_TABLE)
    source = database.streaming(SIGNALS)
    conditions = [{"data-collection": "public.t", "filter": "SELECT * FROM t WHERE id > 1"}]
    database.sql(
        signal("execute-snapshot", type="BLOCKING", data_collections=["public.t"], additional_conditions=conditions)
    )
    database.sql("DELETE FROM t WHERE id = 1")
    assert [(operation, row["id"]) for operation, row in changes(database.drain(source))] == [
        ("r", 2),
        ("r", 3),
        ("d", 1),
    ]


def test_a_signalled_query_that_fails_halfway_is_given_up(database: CdcDatabase) -> None:
    database.sql(table("t", 3) + SIGNAL_TABLE)
    source = database.streaming(SIGNALS)
    conditions = [{"data-collection": "public.t", "filter": "SELECT * FROM t WHERE 9 / (3 - id) > 0"}]
    database.sql(
        signal("execute-snapshot", type="blocking", data_collections=["public.t"], additional_conditions=conditions)
    )
    database.sql("DELETE FROM t WHERE id = 1")
    assert changes(database.drain(source))[-1] == ("d", {"id": 1, "n": None})


def test_a_bad_signal_does_not_stop_the_stream_or_change_the_database(database: CdcDatabase) -> None:
    database.sql(table("t", 1) + SIGNAL_TABLE)
    source = database.streaming(SIGNALS)
    database.sql("INSERT INTO signals (type, data) VALUES ('execute-snapshot', '{'), ('unknown', NULL), (NULL, NULL)")
    database.sql(signal("execute-snapshot", data_collections=["("]) + signal("execute-snapshot"))
    condition = "true); COMMIT; DELETE FROM t; SELECT id FROM t WHERE (true"
    database.sql(signal("execute-snapshot", data_collections=["public.t"], additional_condition=condition))
    read_until(source, lambda _: "cannot insert multiple commands" in (source.waiting or ""))
    database.sql(signal("stop-snapshot") + "UPDATE t SET n = 1")
    assert changes(database.drain(source)) == [("u", {"id": 1, "n": 1})]
