"""The ways in which change data capture is known to lose data, fill disks or stall."""

import time

import pytest

from harness.postgres import Postgres, postgres_server, programs
from harness.postgres_cdc.database import PARTITION, SECONDS, CdcDatabase, changes, materialized, offset, read_until
from harness.processes import wait_until
from ottla.connect.api import PermanentError
from ottla.connect.connectors.postgres.position import parse_lsn
from ottla.connect.connectors.postgres.settings import SetupError

psycopg = pytest.importorskip("psycopg", reason="the postgres extra is not installed")

TABLE = "CREATE TABLE t (id int PRIMARY KEY, v text)"
LARGE = "x" * 5000
TOASTED = f"""
CREATE TABLE t (id int PRIMARY KEY, n int, big text); ALTER TABLE t ALTER big SET STORAGE EXTERNAL;
INSERT INTO t VALUES (1, 0, '{LARGE}')
"""
PARTITIONED = """
CREATE TABLE t (id int PRIMARY KEY) PARTITION BY RANGE (id); CREATE TABLE low PARTITION OF t FOR VALUES FROM (0) TO (9);
INSERT INTO t VALUES (1)
"""
GAPS = {
    "SELECT pg_drop_replication_slot('{slot}')": "no longer exists",
    "SELECT pg_replication_slot_advance('{slot}', pg_current_wal_lsn())": "is at .*, so the changes after .* are lost",
    "DROP PUBLICATION dbz_publication": "the publication dbz_publication does not exist",
}


def confirmed(database: CdcDatabase) -> int:
    sql = f"SELECT confirmed_flush_lsn::text FROM pg_replication_slots WHERE slot_name = '{database.name}'"
    return parse_lsn(database.sql(sql)[0][0])


@pytest.mark.parametrize(("damage", "message"), GAPS.items())
def test_a_gap_stops_the_connector_unless_a_snapshot_may_fill_it(
    database: CdcDatabase, damage: str, message: str
) -> None:
    database.sql(TABLE)
    source = database.streaming()
    source.close()
    database.wait_until_slots_are_released()
    database.sql("INSERT INTO t VALUES (1, 'missed')")
    database.sql(damage.format(slot=database.name))
    for _ in range(2):  # The first attempt must not repair the evidence.
        source.restart()
        with pytest.raises(PermanentError, match=message):
            source.read(1)
    source.restart({"snapshot.mode": "when_needed"})
    assert changes(source.read(1)) == [("r", {"id": 1, "v": "missed"})]
    database.sql("INSERT INTO t VALUES (2, 'next')")
    assert changes(database.drain(source)) == [("c", {"id": 2, "v": "next"})]


@pytest.mark.parametrize(
    ("change", "message"),
    [({"system_id": "1"}, "another PostgreSQL cluster"), ({"lsn_commit": 1 << 50}, "beyond the server's WAL")],
)
def test_an_offset_from_another_history_stops_the_connector(
    database: CdcDatabase, change: dict[str, object], message: str
) -> None:
    database.sql(TABLE)
    source = database.streaming()
    source.close()
    with pytest.raises(PermanentError, match=message):
        database.source(offsets=[(PARTITION, {**offset(source), **change})]).read(1)


def test_an_invalidated_slot_stops_the_connector(server: Postgres) -> None:
    del server  # It skips the test without PostgreSQL. This one needs its own: the limit is for all slots.
    binaries = programs()
    assert binaries is not None
    with postgres_server(binaries, {"max_slot_wal_keep_size": "1MB"}) as own, CdcDatabase(own) as database:
        database.sql(TABLE)
        source = database.streaming()
        source.close()
        for number in range(3):
            database.sql(f"INSERT INTO t VALUES ({number}); SELECT pg_switch_wal()")
        database.sql("CHECKPOINT")
        source.restart()
        with pytest.raises(PermanentError, match="has invalidated the slot"):
            source.read(1)
        source.restart({"snapshot.mode": "when_needed"})
        assert len(changes(source.read(3))) == 3


def test_an_idle_connector_releases_the_wal_only_after_its_offset_is_committed(database: CdcDatabase) -> None:
    database.sql(f"{TABLE}; CREATE TABLE busy (id int PRIMARY KEY)")
    source = database.streaming({"table.include.list": "public.t", "status.update.interval.ms": "1"})
    database.sql("INSERT INTO busy SELECT generate_series(1, 100)")
    end = parse_lsn(database.sql("SELECT pg_current_wal_lsn()::text")[0][0])
    for _ in range(10):
        assert source.poll(commit=False) == []
    assert confirmed(database) <= offset(source)["lsn_commit"] < end
    source.restart()
    assert read_until(source, lambda _: confirmed(database) >= end) == []
    assert offset(source)["lsn_commit"] >= confirmed(database)


def test_retained_wal_is_reported(database: CdcDatabase, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("ottla.connect.connectors.postgres.task.RETAINED_BYTES_REPORTED", 1)
    database.sql(TABLE)
    source = database.streaming()
    read_until(source, lambda _: f"the slot {database.name} retains" in (source.waiting or ""))


def test_a_crash_after_any_batch_neither_loses_nor_repeats_a_row(database: CdcDatabase) -> None:
    database.sql(TABLE)
    source = database.streaming({"max.batch.size": "3", "provide.transaction.metadata": "true"})
    with database.server.connect(database.name) as early:
        # The LSNs of this transaction's first rows are before those of one that commits earlier.
        early.execute("BEGIN; INSERT INTO t VALUES (1), (2)")
        with database.server.connect(database.name) as other, other.cursor().copy("COPY t (id) FROM STDIN") as copy:
            copy.write("".join(f"{number}\n" for number in range(10, 17)))  # These rows share an LSN.
        early.execute("INSERT INTO t VALUES (3); COMMIT")
    records = []
    while sum(record.value.get("status") == "END" for record in records) < 2:
        records += source.read(1)
        source.poll(commit=False)
        source.restart()
    assert [row["id"] for _, row in changes(records)] == [*range(10, 17), 1, 2, 3]
    boundaries = [
        (record.value["status"], record.value["event_count"]) for record in records if "status" in record.value
    ]
    assert boundaries == [("BEGIN", None), ("END", 7), ("BEGIN", None), ("END", 3)]
    assert changes(database.drain(source)) == []


def test_it_resumes_after_a_crash_of_the_server(database: CdcDatabase) -> None:
    database.sql(TABLE)
    source = database.streaming()
    database.sql("INSERT INTO t VALUES (1)")
    source.read(1)
    database.server.restart()
    database.reconnect()
    with pytest.raises((psycopg.DatabaseError, ConnectionError)):
        source.read(1)
    database.sql("INSERT INTO t VALUES (2)")
    source.restart()
    assert changes(database.drain(source)) == [("c", {"id": 2, "v": None})]


def test_all_tables_are_not_published_while_one_has_no_replica_identity(database: CdcDatabase) -> None:
    database.sql("CREATE TABLE log (line text); INSERT INTO log VALUES ('a')")
    source = database.source({"publication.autocreate.mode": "all_tables"})
    with pytest.raises(SetupError, match=r'ALTER TABLE "public"\."log" REPLICA IDENTITY FULL'):
        source.read(1)
    assert database.sql("UPDATE log SET line = 'b' RETURNING line") == [("b",)]
    source.restart({"replica.identity.autoset.values": "public.log:FULL"})
    source.read(1)
    database.sql("DELETE FROM log")
    assert changes(database.drain(source)) == [("d", {"line": "b"})]


def test_an_unchanged_toast_value_is_a_placeholder_or_reselected(database: CdcDatabase) -> None:
    database.sql(TOASTED)
    source = database.streaming()
    database.sql("UPDATE t SET n = 1")
    assert changes(source.read(1)) == [("u", {"id": 1, "n": 1, "big": "__debezium_unavailable_value"})]
    reselect = "io.debezium.processors.reselect.ReselectColumnsPostProcessor"
    source.restart({"post.processors": "again", "post.processors.again.type": reselect})
    database.sql("UPDATE t SET n = 2")
    assert changes(source.read(1)) == [("u", {"id": 1, "n": 2, "big": LARGE})]
    database.sql("UPDATE t SET n = 3; DELETE FROM t")
    assert changes(source.read(3))[0] == ("u", {"id": 1, "n": 3, "big": "__debezium_unavailable_value"})


def test_a_toast_value_follows_its_row_to_another_key(database: CdcDatabase) -> None:
    database.sql(TOASTED)
    source = database.source()
    records = source.read(1)
    database.sql("UPDATE t SET id = 2")
    assert materialized(records + database.drain(source), "t") == [(2, 0, LARGE)]


def test_a_row_that_no_sink_has_gets_no_placeholder_after_its_table_is_dropped(database: CdcDatabase) -> None:
    database.sql(TOASTED)
    source = database.streaming()
    database.sql("UPDATE t SET id = 2; DROP TABLE t")
    assert ("c", {"id": 2, "n": 0, "big": None}) in changes(source.read(3))


def test_a_row_gets_its_toast_value_under_a_name_that_its_table_has_had_briefly(database: CdcDatabase) -> None:
    database.sql(TOASTED)
    source = database.streaming()
    database.sql("ALTER TABLE t RENAME TO brief; UPDATE brief SET n = 1; ALTER TABLE brief RENAME TO t")
    assert changes(source.read(1))[0] == ("u", {"id": 1, "n": 1, "big": LARGE})


def test_a_toast_value_without_a_placeholder_is_reselected(database: CdcDatabase) -> None:
    database.sql(
        "CREATE TABLE t (id int PRIMARY KEY, n int, big float8[]); ALTER TABLE t ALTER big SET STORAGE EXTERNAL;"
        "INSERT INTO t VALUES (1, 0, array_fill(0.5, ARRAY[1000]))"
    )
    source = database.streaming()
    database.sql("UPDATE t SET n = 1")
    assert changes(source.read(1)) == [("u", {"id": 1, "n": 1, "big": [0.5] * 1000})]


def test_a_huge_transaction_arrives_in_bounded_batches_while_kafka_blocks(database: CdcDatabase) -> None:
    database.sql(f"{TABLE}; ALTER DATABASE {database.name} SET wal_sender_timeout = '2s'")
    source = database.streaming({"max.batch.size": "500"})
    database.sql("INSERT INTO t SELECT n, repeat('x', 1000) FROM generate_series(1, 10000) n")
    sizes = [len(source.read(1))]
    time.sleep(3)  # Kafka blocks for longer than the server waits for a status update.
    while sum(sizes) < 10000:
        sizes.append(len(source.read(1)))
    assert max(sizes) <= 500
    assert database.drain(source) == []


def test_large_rows_end_a_batch_early(database: CdcDatabase) -> None:
    database.sql(f"{TABLE}; INSERT INTO t SELECT n, repeat('x', 1000000) FROM generate_series(1, 30) n")
    assert len(database.source({"poll.interval.ms": "1000"}).read(1)) < 20


def test_a_filter_on_a_partitioned_table_warns_unless_changes_carry_its_name(database: CdcDatabase) -> None:
    database.sql(PARTITIONED)
    source = database.streaming({"table.include.list": "public.t", "publish.via.partition.root": "false"})
    read_until(source, lambda _: source.waiting)
    assert "the changes of public.t are published as those of public.low" in str(source.waiting)
    assert "SET (publish_via_partition_root = true)" in str(source.waiting)


@pytest.mark.parametrize("mode", ["all_tables", "filtered"])
def test_changes_are_published_via_the_partition_root(database: CdcDatabase, mode: str) -> None:
    database.sql(PARTITIONED)
    settings = {"table.include.list": "public.t", "publish.via.partition.root": "true"}
    source = database.source(settings | {"publication.autocreate.mode": mode})
    records = source.read(1)
    database.sql("INSERT INTO t VALUES (2)")
    assert materialized(records + database.drain(source), "t") == [(1,), (2,)]
    assert source.waiting is None


def test_a_slot_in_use_is_named(database: CdcDatabase, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("ottla.connect.connectors.postgres.slot._RELEASE_SECONDS", 0)
    database.sql(TABLE)
    database.drain(database.streaming())
    with pytest.raises(ConnectionError, match="each connector needs its own slot"):
        database.source().read(1)


def test_an_open_transaction_delays_the_slot_and_is_named(database: CdcDatabase) -> None:
    database.sql(TABLE)
    with database.server.connect(database.name) as writer:
        writer.execute("BEGIN; INSERT INTO t VALUES (1)")
        source = database.source()
        read_until(source, lambda _: "waits for the open transactions" in (source.waiting or ""))
        source.close()
        slots = "SELECT FROM pg_replication_slots WHERE database = current_database()"
        wait_until(lambda: not database.sql(f"SELECT 1 WHERE EXISTS ({slots})"), seconds=SECONDS, what="no slot")
        source.restart()
        source.poll()
        writer.execute("COMMIT")
    assert materialized(source.read(1), "t") == [(1, None)]


def test_the_status_says_when_no_table_is_captured(database: CdcDatabase) -> None:
    database.sql(TABLE)
    source = database.source({"table.include.list": "t"})
    read_until(source, lambda _: "no table matches the include and exclude lists" in (source.waiting or ""))
