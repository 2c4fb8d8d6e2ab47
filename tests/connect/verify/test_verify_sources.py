"""`ottla connect verify` compares the tables of a running source with its topics."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from harness.connect_workers import ConnectWorker
from harness.mariadb import Mariadb
from harness.mysql_cdc.database import CdcDatabase as MysqlDatabase
from harness.names import unique
from harness.postgres import Postgres
from harness.postgres_cdc import column_types
from harness.postgres_cdc.database import CdcDatabase
from harness.processes import wait_until
from harness.services import serving
from harness.verification import SECONDS, Verifier, differences, writing
from ottla.client import TopicPartition
from ottla.client.sync import Admin

pytestmark = pytest.mark.timeout(240)

ROWS = 300
LONG_TEXT = "(SELECT string_agg(md5(n::text), '') FROM generate_series(1, 200) n)"
SCHEMALESS = {"key.converter.schemas.enable": "false", "value.converter.schemas.enable": "false"}


@pytest.fixture
def database(postgres: Postgres) -> Iterator[CdcDatabase]:
    with CdcDatabase(postgres) as created:
        yield created


@pytest.fixture
def registry_url(verifier: Verifier, tmp_path: Path) -> Iterator[str]:
    with serving("registry", verifier.bootstrap, tmp_path) as registry:
        yield registry.url


def settings(prefix: str, partitions: int = 3) -> dict[str, str]:
    return {
        "topic.prefix": prefix,
        "topic.creation.default.partitions": str(partitions),
        "topic.creation.default.replication.factor": "1",
        "heartbeat.interval.ms": "100",  # An idle connector then commits its position at once.
        "key.converter": "JsonConverter",
        "value.converter": "JsonConverter",
    }


def plant_differences(verifier: Verifier, database: CdcDatabase, topic: str) -> None:
    """Make the first row of `t` stale in two columns, the second extra, and the third missing."""
    snapshot = verifier.records(topic, ROWS)
    changes = (
        "UPDATE t SET n = -1, price = 2 WHERE id = 1",
        "DELETE FROM t WHERE id = 2",
        "UPDATE t SET n = n WHERE id = 3",
    )
    count = ROWS
    for number, change in enumerate(changes):
        before = {(record.partition, record.offset) for record in verifier.records(topic, count)}
        database.sql(change)
        count += 2 if change.startswith("DELETE") else 1
        key = next(new.key for new in verifier.records(topic, count) if (new.partition, new.offset) not in before)
        verifier.repeat(next(record for record in snapshot if record.key == key), as_tombstone=number == 2)
        count += 1


@pytest.mark.parametrize("converter", ["json", "avro"])
def test_exactly_the_planted_keys_are_reported_and_repaired_while_writes_continue(
    verifier: Verifier, database: CdcDatabase, converter: str, request: pytest.FixtureRequest
) -> None:
    prefix = unique("shop")
    config = database.config(settings(prefix) | {"column.mask.with.3.chars": "public.t.secret"})
    if converter == "avro":
        url = request.getfixturevalue("registry_url")
        config["schema.name.adjustment.mode"] = "avro"
        for part in ("key", "value"):
            config |= {f"{part}.converter": "AvroConverter", f"{part}.converter.schema.registry.url": url}
    database.sql(
        "CREATE TABLE t (id int PRIMARY KEY, n int, price numeric(8, 2), ratio real, secret text, body text); "
        "ALTER TABLE t ALTER body SET STORAGE EXTERNAL; "
        f"INSERT INTO t SELECT n, n, n / 4.0, 1.1, 'x', CASE WHEN n > 290 THEN {LONG_TEXT} END "
        f"FROM generate_series(1, {ROWS}) n"
    )

    def write(number: int) -> None:
        database.sql(f"UPDATE t SET n = {number} WHERE id IN (295, {100 + number % 200})")
        database.sql(
            "DELETE FROM t WHERE id = 50" if number % 2 else "INSERT INTO t VALUES (50) ON CONFLICT DO NOTHING"
        )

    with verifier.connector(config) as name:
        plant_differences(verifier, database, f"{prefix}.public.t")
        with writing(write):
            found = verifier.report(name)
            repaired = verifier.report(name, "--repair")
            after = verifier.report(name)
    planted = [({"id": 1}, "different", "n", "price"), ({"id": 2}, "extra"), ({"id": 3}, "missing")]
    assert (found["verdict"], differences(found)) == ("different", {"public.t": planted}), found
    assert (repaired["verdict"], differences(repaired)) == ("repaired", {"public.t": planted}), repaired
    assert after["verdict"] == "equal", after


def test_changes_that_bypass_the_binlog_are_found_and_only_their_rows_are_captured_again(
    verifier: Verifier, mysql: Mariadb
) -> None:
    prefix = unique("shop")
    with MysqlDatabase(mysql) as database:
        topic = f"{prefix}.{database.name}.t"
        rows = ", ".join(f"('k''{number % 7}', {number}, 'a', 1.1, now(3))" for number in range(ROWS))
        database.sql(
            "CREATE TABLE t (a varchar(9), b int, name text, ratio float, at datetime(3), PRIMARY KEY (a, b))",
            f"INSERT INTO t VALUES {rows}",
        )
        with verifier.connector(database.config(settings(prefix) | SCHEMALESS)) as name:
            verifier.records(topic, ROWS)
            unlogged = ("UPDATE t SET name = 'A' WHERE b = 1", "INSERT INTO t (a, b) VALUES ('new', 0)")
            database.sql("SET sql_log_bin = 0", *unlogged, "SET sql_log_bin = 1")
            with writing(lambda number: database.sql(f"UPDATE t SET ratio = {number} / 3 WHERE b = 100")):
                code, text = verifier.text(name, "--repair", "--table", "t")
            events = [json.loads(record.value) for record in verifier.records(topic, ROWS + 3)]
            database.sql("SET sql_log_bin = 0", "DELETE FROM t WHERE b = 2", "SET sql_log_bin = 1")
            deleted = verifier.report(name, "--repair")
    table = f"{database.name}.t"
    assert code == 0, text
    assert text.splitlines()[:2] == [
        f'{table}  {{"a":"k\'1","b":1}}  different in name (repaired)',
        f'{table}  {{"a":"new","b":0}}  missing (repaired)',
    ]
    assert text.splitlines()[-3].split() == [table, topic, str(ROWS + 1), "1", "0", "1", "repaired"]
    assert text.endswith("\ncompared the source database with its topics\n")
    assert sum(event["op"] == "r" for event in events) <= ROWS + 2
    assert (deleted["verdict"], differences(deleted)) == ("repaired", {table: [({"a": "k'2", "b": 2}, "extra")]})


def test_all_column_types_are_equal_from_the_snapshot_and_from_the_stream(
    verifier: Verifier, database: CdcDatabase
) -> None:
    prefix = unique("shop")
    database.sql(column_types.create_tables() + ";" + column_types.insert_rows(1))
    with verifier.connector(database.config(settings(prefix, 1))) as name:
        verifier.records(f"__debezium-heartbeat.{prefix}", 1)
        database.sql(column_types.insert_rows(1001))
        report = verifier.report(name)
    assert differences(report) == {}, report
    assert all(table["rows"] for table in report["tables"])
    # The topic has null for NaN, so it is not called equal.
    (lossy,) = (table for table in report["tables"] if table["verdict"] != "equal")
    assert lossy["verdict"] == "unknown"
    assert all(reason.startswith("the connector writes null for a value of") for reason in lossy["reason"].split("; "))
    assert "public.types.numeric: a decimal cannot be NaN" in lossy["reason"]


@pytest.mark.parametrize(
    ("via_root", "expected"),
    [("true", {"public.t": 3}), ("false", {"public.t_high": 1, "public.t_low": 2})],
)
def test_a_partitioned_table_is_compared_under_the_names_that_have_topics(
    verifier: Verifier, database: CdcDatabase, via_root: str, expected: dict[str, int]
) -> None:
    database.sql(
        "CREATE TABLE t (id int PRIMARY KEY) PARTITION BY RANGE (id); "
        "CREATE TABLE t_low PARTITION OF t FOR VALUES FROM (0) TO (10); "
        "CREATE TABLE t_high PARTITION OF t FOR VALUES FROM (10) TO (20); "
        "INSERT INTO t VALUES (1), (2), (11)"
    )
    prefix = unique("shop")
    with verifier.connector(database.config(settings(prefix) | {"publish.via.partition.root": via_root})) as name:
        verifier.records(f"__debezium-heartbeat.{prefix}", 1)
        report = verifier.report(name)
    assert report["verdict"] == "equal", report
    assert {table["table"]: table["rows"] for table in report["tables"]} == expected


def test_transforms_are_followed_and_what_cannot_be_compared_is_named(
    verifier: Verifier, database: CdcDatabase
) -> None:
    prefix = unique("shop")
    transforms = {
        "transforms": "unwrap,key,route,outbox",
        "transforms.unwrap.type": "io.debezium.transforms.ExtractNewRecordState",
        "transforms.unwrap.add.fields": "op,lsn,ts_ms,table",
        "transforms.unwrap.delete.tombstone.handling.mode": "rewrite",
        "transforms.key.type": "org.apache.kafka.connect.transforms.ExtractField$Key",
        "transforms.key.field": "id",
        "transforms.route.type": "org.apache.kafka.connect.transforms.RegexRouter",
        "transforms.route.regex": r"(.*)\.public\.(.*?)(_[ab])?$",
        "transforms.route.replacement": "$1-$2",
        "transforms.outbox.type": "org.apache.kafka.connect.transforms.ValueToKey",
        "transforms.outbox.fields": "__lsn",
        "transforms.outbox.predicate": "log",
        "predicates": "log,table",
        "predicates.log.type": "org.apache.kafka.connect.transforms.predicates.TopicNameMatches",
        "predicates.log.pattern": ".*-log",
        "predicates.table.type": "org.apache.kafka.connect.transforms.predicates.TopicNameMatches",
        "predicates.table.pattern": r".*\.public\..*",
        "transforms.key.predicate": "table",
        "key.converter": "StringConverter",
    }
    for table, first in (("t", 1), ("shard_a", 1), ("shard_b", 4), ("expired", 1), ("log", 1)):
        database.sql(f"CREATE TABLE {table} (id int PRIMARY KEY, n int)")
        database.sql(f"INSERT INTO {table} SELECT n, n FROM generate_series({first}, {first + 2}) n")
    database.sql(
        "CREATE TABLE keyless (n int); ALTER TABLE keyless REPLICA IDENTITY FULL; INSERT INTO keyless VALUES (1)"
    )
    with verifier.connector(database.config(settings(prefix, 1) | transforms)) as name:
        first = verifier.records(f"{prefix}-t", 3)[0]
        database.sql("UPDATE t SET n = 0; DELETE FROM t WHERE id = 2")
        verifier.records(f"{prefix}-t", 7)
        verifier.repeat(first)
        with Admin(verifier.bootstrap) as admin:
            admin.delete_records({TopicPartition(f"{prefix}-expired", 0): 2})
        report = verifier.report(name)
        shard = verifier.report(name, "--table", "shard_a")
    results = {table["table"]: (table["verdict"], table["reason"]) for table in report["tables"]}
    assert differences(report) == {"public.t": [("1", "different", "n")]}, report
    assert results["public.shard_a, public.shard_b"] == ("equal", None)
    assert results["public.expired"][0] == results["public.keyless"][0] == results["public.log"][0] == "unknown"
    assert results["public.expired"][1].startswith("2 keys cannot be judged: the beginning of the topic")
    assert "no primary key" in results["public.keyless"][1]
    assert "do not have one topic and one key" in results["public.log"][1]
    assert [(table["verdict"], table["rows"]) for table in shard["tables"]] == [("equal", 6)]


def test_a_source_that_is_behind_or_stopped_is_never_called_equal(verifier: Verifier, database: CdcDatabase) -> None:
    prefix = unique("shop")
    database.sql("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)")
    with verifier.connector(database.config(settings(prefix) | {"streaming.delay.ms": "600000"})) as name:

        def is_delayed() -> bool:
            status = str(verifier.worker.ask("GET", f"/connectors/{name}/status"))
            offsets = str(verifier.worker.ask("GET", f"/connectors/{name}/offsets"))
            return "streaming.delay.ms" in status and "lsn_commit" in offsets and "INITIAL" not in offsets

        wait_until(is_delayed, seconds=SECONDS, what="the end of the snapshot")
        database.sql("INSERT INTO t VALUES (2)")
        behind = verifier.report(name, "--timeout", "1")
        misspelled = verifier.report(name, "--table", "u")
        verifier.worker.ask("PUT", f"/connectors/{name}/stop")
        stopped = verifier.text(name)
    assert behind["verdict"] == "unknown"
    assert "bytes of WAL behind; its status says:" in behind["reason"]
    assert misspelled["reason"] == "the connector has no table u; it has public.t"
    assert stopped == (4, "cannot tell: the connector is stopped: resume it\n")
    assert verifier.text(name) == (4, f"cannot tell: Connector {name} not found\n")


def test_a_repair_reaches_the_task_at_another_worker(verifier: Verifier, database: CdcDatabase, tmp_path: Path) -> None:
    prefix = unique("shop")
    database.sql("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)")
    shared = {key: value for key, value in verifier.worker.settings.items() if key != "listeners"}
    other = ConnectWorker(verifier.bootstrap, tmp_path, shared)
    other.start()
    try:
        with verifier.connector(database.config(settings(prefix))) as name:
            verifier.repeat(verifier.records(f"{prefix}.public.t", 1)[0], as_tombstone=True)
            has_task = other.ask("GET", f"/connectors/{name}/status")[1]["tasks"][0]["worker_id"] in other.url
            report = Verifier(verifier.worker if has_task else other, verifier.bootstrap).report(name, "--repair")
    finally:
        other.stop()
    assert (report["verdict"], differences(report)) == ("repaired", {"public.t": [({"id": 1}, "missing")]}), report
