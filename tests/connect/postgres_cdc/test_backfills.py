"""A topic converges with its table after changes that have no events, or the status says why it cannot."""

import itertools
import json
import random
import subprocess
import sys
from collections.abc import Collection, Iterator, Mapping
from contextlib import closing
from typing import Any, NoReturn

import pytest

from harness.postgres_cdc.database import CdcDatabase, changes, read_until
from ottla.client import ErrorCode, KafkaError, ProducerRecord, TopicPartition
from ottla.connect.api import PermanentError
from ottla.connect.connectors.debezium.comparison.index import TopicIndex, temporary_database
from ottla.connect.connectors.debezium.filters import TableId
from ottla.connect.testing import MemoryTopics, SourceTester
from ottla.testing import KafkaBroker

TOPIC = "shop.public.t"
TABLE = "CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t SELECT generate_series(1, 6), 0"
REPLACE_BY_COPY = (
    "CREATE TABLE copy (LIKE t INCLUDING ALL); INSERT INTO copy TABLE t; {}; DROP TABLE t; ALTER TABLE copy RENAME TO t"
)
SIGNALS = "CREATE TABLE signals (id serial PRIMARY KEY, type text, data text)"
SNAPSHOT_SIGNAL = (
    """INSERT INTO signals (type, data) VALUES ('execute-snapshot', '{"data-collections":["public.t"]}')"""
)
WITH_SIGNALS = {"signal.data.collection": "public.signals"}
SMALL = {"max.batch.size": "4", "incremental.snapshot.chunk.size": "3"}
SCHEMALESS = {"key.converter.schemas.enable": "false", "value.converter.schemas.enable": "false"}
UNWRAP = {"transforms.unwrap.type": "io.debezium.transforms.ExtractNewRecordState"}
TO_ONE_TOPIC = {
    "transforms.route.type": "org.apache.kafka.connect.transforms.RegexRouter",
    "transforms.route.regex": r"shop\.public\..*",
    "transforms.route.replacement": "all",
}
LOGICAL = {
    "transforms.route.type": "io.debezium.transforms.ByLogicalTableRouter",
    "transforms.route.topic.regex": r"shop\.public\..*",
    "transforms.route.topic.replacement": "all",
}
ID_AS_KEY = {
    "transforms.id.type": "org.apache.kafka.connect.transforms.ExtractField$Key",
    "transforms.id.field": "id",
    "transforms.id.predicate": "rows",
    "predicates": "rows",
    "predicates.rows.type": "org.apache.kafka.connect.transforms.predicates.TopicNameMatches",
    "predicates.rows.pattern": "all",
}


@pytest.fixture
def registry_url() -> Iterator[str]:
    with KafkaBroker() as broker:
        yield broker.schema_registry_url


def payload(data: bytes | None) -> Any:
    value = None if data is None else json.loads(data)
    return value["payload"] if isinstance(value, dict) and "payload" in value else value


def copy_of(topics: MemoryTopics, topic: str = TOPIC) -> list[tuple[Any, ...]]:
    """Return the rows that compaction would leave: the last of each key's bytes in each partition."""
    rows = {}
    for record in topics.records(topic):
        value = payload(record.value)
        rows[record.partition, record.key] = value["after"] if value and "op" in value else value
    return sorted(tuple(row.values()) for row in rows.values() if row is not None)


def start(database: CdcDatabase, settings: Mapping[str, str] | None = None, partitions: int = 3) -> SourceTester:
    source = database.source(settings, topics=MemoryTopics(partitions))
    read_until(source, lambda _: source.offsets)
    database.drain(source)
    return source


def reset(database: CdcDatabase, source: SourceTester, missed: str, **changed: str) -> tuple[SourceTester, list[Any]]:
    """Stop a connector, change its tables, and start it again without offsets. Also return the new events."""
    source.close()
    database.sql(missed)
    source = database.source({**source.config.text, **changed}, topics=source.topics)
    records = read_until(source, lambda _: source.offsets)
    return source, records + database.drain(source)


def catch_up(database: CdcDatabase, source: SourceTester, group: str) -> list[Any]:
    """Commit the end of the topic for a consumer group, and return the events with which the connector answers."""
    extent = source.topics.extent(TOPIC)
    assert extent is not None
    source.topics.groups[group] = {TopicPartition(TOPIC, number): end for number, end in extent.ends.items()}
    source.restart()  # It looks at the groups at once.
    return read_until(source, changes) + database.drain(source)


def status(source: SourceTester) -> str:
    source.poll()
    return source.waiting or ""


@pytest.mark.parametrize(
    ("settings", "topic"),
    [
        ({}, TOPIC),
        (SCHEMALESS | {"tombstones.on.delete": "false"}, TOPIC),
        ({"transforms": "unwrap,route,id", **UNWRAP, **TO_ONE_TOPIC, **ID_AS_KEY}, "all"),
        ({"transforms": "route,unwrap", "key.converter": "StringConverter", **UNWRAP, **LOGICAL}, "all"),
    ],
)
def test_a_snapshot_onto_a_topic_with_records_deletes_the_rows_that_are_gone(
    database: CdcDatabase, settings: dict[str, str], topic: str
) -> None:
    database.sql(TABLE)
    source, _ = reset(database, start(database, settings), "DELETE FROM t WHERE id IN (2, 5); UPDATE t SET n = 1")
    assert copy_of(source.topics, topic) == [(1, 1), (3, 1), (4, 1), (6, 1)]
    assert status(source) == ""
    count = len(source.topics.records(topic))
    source, _ = reset(database, source, "SELECT")
    assert len(source.topics.records(topic)) == count + 4, "a key is deleted once"


def test_a_delete_has_the_key_columns_in_their_types_although_the_topic_has_no_schemas(database: CdcDatabase) -> None:
    database.sql("CREATE TABLE t (a numeric(5, 2), b bytea, n int, PRIMARY KEY (a, b))")
    database.sql("INSERT INTO t VALUES (1.5, 'x', 7)")
    _, records = reset(database, start(database, SCHEMALESS), "DELETE FROM t")
    assert changes(records) == [("d", {"a": 1.5, "b": b"x", "n": None})]
    assert records[-1].value is None


@pytest.mark.parametrize("settings", [{}, {"snapshot.mode": "no_data"}, {"skipped.operations": "none"}])
def test_truncate_converges_on_several_partitions(database: CdcDatabase, settings: dict[str, str]) -> None:
    database.sql(TABLE)
    source = start(database, settings)
    database.sql("UPDATE t SET n = 1; TRUNCATE t; INSERT INTO t VALUES (2, 2), (9, 2)")
    operations = [operation for operation, _ in changes(database.drain(source))]
    assert copy_of(source.topics) == [(2, 2), (9, 2)]
    assert operations.count("d") == 5
    assert ("t" in operations) == ("skipped.operations" in settings)


def test_a_truncate_event_is_enough_for_one_partition(database: CdcDatabase) -> None:
    database.sql(TABLE)
    source = start(database, {"skipped.operations": "none"}, partitions=1)
    database.sql("TRUNCATE t; INSERT INTO t VALUES (2, 2)")
    assert [operation for operation, _ in changes(database.drain(source))] == ["t", "c"]


def test_a_skipped_truncate_is_in_the_status_until_a_signal_backfills_the_table(database: CdcDatabase) -> None:
    database.sql(f"{TABLE}; {SIGNALS}")
    source = start(database, {"skipped.operations": "t", **WITH_SIGNALS})
    database.sql("TRUNCATE t")
    assert changes(database.drain(source)) == []
    source.restart()
    database.drain(source)
    assert "the topic of public.t may differ from the table: it was truncated" in status(source)
    database.sql(SNAPSHOT_SIGNAL)
    database.drain(source)
    assert copy_of(source.topics) == []
    assert status(source) == ""


def test_the_old_keys_are_deleted_and_the_rows_come_last_after_a_change_of_the_key(database: CdcDatabase) -> None:
    database.sql(TABLE)
    source, records = reset(database, start(database), "ALTER TABLE t DROP CONSTRAINT t_pkey, ADD PRIMARY KEY (id, n)")
    assert copy_of(source.topics) == database.sql("SELECT * FROM t ORDER BY id")
    assert [operation for operation, _ in changes(records)] == ["r"] * 6 + ["d"] * 6 + ["r"] * 6
    assert status(source) == ""
    assert changes(catch_up(database, source, "sink")) == [("r", {"id": n, "n": 0}) for n in range(1, 7)]


def test_each_consumer_group_gets_the_rows_again_once_it_has_read_the_deletes_of_the_old_keys(
    database: CdcDatabase,
) -> None:
    database.sql(TABLE)
    source = start(database)
    source.topics.groups["slow"] = {TopicPartition(TOPIC, 0): 0}
    database.sql("ALTER TABLE t DROP CONSTRAINT t_pkey, ADD PRIMARY KEY (id, n)")
    database.drain(source)

    def copy_by_id(partitions: list[int], since: int = 0) -> set[int]:
        """Return the rows of a sink that has kept its own key, and that gets a partition's backlog at once."""
        records = source.topics.records(TOPIC)
        backlog = sorted(records[:since], key=lambda record: partitions.index(record.partition))
        last = {payload(record.key)["id"]: payload(record.value) for record in backlog + records[since:]}
        return {number for number, event in last.items() if event and event["after"]}

    lag = len(source.topics.records(TOPIC))
    orders = [list(order) for order in itertools.permutations(range(3))]
    assert any(copy_by_id(order, lag) != set(range(1, 7)) for order in orders), "the order of partitions matters"
    assert len(changes(catch_up(database, source, "quick"))) == 6
    source.restart()
    assert database.drain(source) == [], "one group has had the rows, and the other is still behind"
    assert len(changes(catch_up(database, source, "slow"))) == 6
    assert all(copy_by_id(order, lag) == set(range(1, 7)) for order in orders)
    assert status(source) == ""
    source.topics.expire(TOPIC)
    source.restart()
    read_until(source, lambda _: not any("moved_keys" in offset for _, offset in source.offsets))


class HiddenGroups(MemoryTopics):
    def group_offsets(
        self, topics: Collection[str], groups: Collection[str] | None = None, *, prefix: str = ""
    ) -> NoReturn:
        raise KafkaError(ErrorCode.CLUSTER_AUTHORIZATION_FAILED, f"denied for {topics}")


def test_the_status_names_moved_keys_if_the_connector_may_not_describe_the_groups(database: CdcDatabase) -> None:
    database.sql(f"{TABLE}; {SIGNALS}")
    source = database.streaming(WITH_SIGNALS, topics=HiddenGroups(3))
    database.sql("ALTER TABLE t DROP CONSTRAINT t_pkey, ADD PRIMARY KEY (id, n)")
    read_until(source, lambda _: "keys have moved to other partitions" in (source.waiting or ""))
    database.sql(SNAPSHOT_SIGNAL)
    database.drain(source)
    assert status(source) == ""


class CompactedTopics(MemoryTopics):
    retention_ms = 1000
    may_alter = True

    def tombstone_retention_ms(self, topic: str) -> int:
        return self.retention_ms

    def keep_tombstones(self, topic: str, retention_ms: int) -> None:
        if not self.may_alter:
            raise KafkaError(ErrorCode.TOPIC_AUTHORIZATION_FAILED, f"denied for {topic}")
        self.retention_ms = retention_ms


@pytest.mark.parametrize(
    ("key_type", "keeps"), [("numeric(12, 0)", True), ("numeric(12, 2)", False), ("bigint", False)]
)
def test_tombstones_stay_if_compaction_keeps_the_earlier_row_of_a_key(
    database: CdcDatabase, key_type: str, keeps: bool
) -> None:
    database.sql(TABLE)
    topics = CompactedTopics()
    source = database.streaming(topics=topics)
    database.sql(f"ALTER TABLE t ALTER id TYPE {key_type}")
    database.drain(source)
    assert (topics.retention_ms > 1000, status(source)) == (keeps, "")


def test_the_status_asks_for_lasting_tombstones_if_the_connector_may_not_alter_the_topic(database: CdcDatabase) -> None:
    database.sql(f"{TABLE}; {SIGNALS}")
    topics = CompactedTopics()
    topics.may_alter = False
    source = database.streaming(WITH_SIGNALS, topics=topics)
    database.sql("ALTER TABLE t ALTER id TYPE numeric(12, 0)")
    database.drain(source)
    topics.retention_ms = int(status(source).partition("set its delete.retention.ms to ")[2].partition(",")[0])
    database.sql(SNAPSHOT_SIGNAL)
    database.drain(source)
    assert status(source) == ""


def test_the_delete_of_a_key_in_another_unit_has_a_valid_time(database: CdcDatabase) -> None:
    database.sql("CREATE TABLE t (id timestamp PRIMARY KEY); INSERT INTO t VALUES ('2026-01-01')")
    topics = MemoryTopics()
    source = database.streaming(topics=topics)
    database.sql("ALTER TABLE t ALTER id TYPE timestamp(0)")
    database.drain(source)
    events = [json.loads(record.value)["payload"] for record in topics.records("shop.public.t") if record.value]
    assert [event["before"] for event in events if event["op"] == "d"] == [{"id": 0}]


@pytest.mark.parametrize(
    ("column", "ddl", "small", "large"),
    [
        ("int", "ALTER TABLE t ALTER id TYPE bigint", "n", "5000000000"),
        ("bigint", "ALTER TABLE t ALTER id TYPE smallint", "n", "7"),
        ("int", "ALTER TABLE t ALTER id SET DEFAULT 0", "n", "7"),
        ("text", "ALTER TABLE t ALTER id SET DEFAULT 'x'", "n::text", "'x'"),
        ("numeric(3, 2) DEFAULT 1", "ALTER TABLE t ALTER id TYPE numeric(9, 2)", "n", "10"),
        ("digit", "ALTER TYPE digit ADD VALUE '7'", "n::text::digit", "'7'"),
    ],
)
def test_a_key_keeps_its_bytes_and_its_partition_when_its_schema_changes(
    database: CdcDatabase, column: str, ddl: str, small: str, large: str
) -> None:
    database.sql("CREATE TYPE digit AS ENUM ('1', '2', '3', '4', '5', '6')")
    database.sql(f"CREATE TABLE t (id {column} PRIMARY KEY, n int)")
    database.sql(f"INSERT INTO t SELECT {small}, n FROM generate_series(1, 6) n")
    source = start(database)
    source.close()
    database.sql(ddl)
    database.sql(f"INSERT INTO t VALUES ({large}, 7); DELETE FROM t WHERE n = 3")
    for _ in range(2):
        database.sql("UPDATE t SET n = n + 10")
        source.restart()
        database.drain(source)
    assert sorted(n for _, n in copy_of(source.topics)) == [21, 22, 24, 25, 26, 27]
    assert len({record.key for record in source.topics.records(TOPIC)}) == 7
    assert status(source) == ""


@pytest.mark.parametrize("settings", [{}, SCHEMALESS])
def test_a_key_keeps_its_bytes_when_the_wal_lists_its_columns_in_another_order(
    database: CdcDatabase, settings: dict[str, str]
) -> None:
    database.sql("CREATE TABLE t (a int, b int, PRIMARY KEY (b, a)); INSERT INTO t VALUES (1, 2)")
    source = start(database, settings)
    database.sql(
        "ALTER TABLE t ADD id int; UPDATE t SET id = 7; ALTER TABLE t DROP CONSTRAINT t_pkey, ADD PRIMARY KEY (id)"
    )
    database.drain(source)
    assert copy_of(source.topics) == [(1, 2, 7)]
    assert len({record.key for record in source.topics.records(TOPIC)}) == 2


def test_a_stale_key_is_deleted_in_each_form_that_the_topic_has(database: CdcDatabase) -> None:
    database.sql("CREATE TABLE t (a int, b int, PRIMARY KEY (b, a)); INSERT INTO t VALUES (1, 2)")
    reorder = "ALTER TABLE t DROP CONSTRAINT t_pkey, ADD PRIMARY KEY (a, b)"
    source, _ = reset(database, start(database, partitions=1), reorder)
    assert len(copy_of(source.topics)) == 2
    database.sql("TRUNCATE t")
    database.drain(source)
    assert copy_of(source.topics) == []


def test_only_a_key_that_needs_the_wider_type_has_it(database: CdcDatabase) -> None:
    database.sql("CREATE TABLE t (id smallint PRIMARY KEY); INSERT INTO t VALUES (1)")
    source = start(database)
    database.sql("ALTER TABLE t ALTER id TYPE int; INSERT INTO t VALUES (-32768), (32768)")
    database.sql("ALTER TABLE t ALTER id TYPE bigint; INSERT INTO t VALUES (32767), (-32769), (2147483648)")
    kinds = {(record.key["id"], record.key_schema.fields[0].type.kind) for record in database.drain(source)}
    assert sorted(kinds) == [
        (-32769, "int32"),
        (-32768, "int16"),
        (1, "int16"),
        (32767, "int16"),
        (32768, "int32"),
        (2147483648, "int64"),
    ]


def test_a_key_of_a_wider_type_is_the_same_key_after_an_offset_reset(database: CdcDatabase) -> None:
    database.sql(TABLE)
    source, records = reset(database, start(database), "ALTER TABLE t ALTER id TYPE bigint; DELETE FROM t WHERE id = 3")
    assert [row["id"] for operation, row in changes(records) if operation == "d"] == [3]
    assert len(changes(catch_up(database, source, "sink"))) == 5


def test_a_row_follows_the_delete_of_its_key_in_another_unit(database: CdcDatabase) -> None:
    database.sql("CREATE TABLE t (at timestamp(3) PRIMARY KEY); INSERT INTO t VALUES ('2020-01-01')")
    _, records = reset(database, start(database), "ALTER TABLE t ALTER at TYPE timestamp(6)")
    assert [operation for operation, _ in changes(records)] == ["r", "d", "r"]


@pytest.mark.parametrize(
    ("before", "after", "value", "operations"),
    [
        ("timestamp(3)", "timestamp(6)", "2020-01-01", "rdr"),
        ("timestamptz(3)", "timestamptz(6)", "2020-01-01 00:00:00.5", "rdr"),
        ("time(3)", "time", "12:00", "rdr"),
        ("numeric(5, 2)", "numeric", "1.5", "rdr"),
        ("timestamp(1)", "timestamp(3)", "2020-01-01", ""),
        ("numeric(5, 2)", "numeric(9, 2)", "1.5", ""),
        ("varchar(3)", "varchar(9)", "a", ""),
    ],
)
def test_a_wider_column_causes_a_backfill_only_if_its_values_are_written_differently(
    database: CdcDatabase, before: str, after: str, value: str, operations: str
) -> None:
    database.sql(f"CREATE TABLE t (id {before} PRIMARY KEY, other {before})")
    database.sql(f"INSERT INTO t VALUES ('{value}', '{value}')")
    source = start(database, partitions=1)
    database.sql(f"ALTER TABLE t ALTER other TYPE {after}")
    assert "".join(operation for operation, _ in changes(database.drain(source))) == operations[:1]
    database.sql(f"ALTER TABLE t ALTER id TYPE {after}")
    assert "".join(operation for operation, _ in changes(database.drain(source))) == operations


def test_a_row_follows_the_delete_of_a_key_that_differs_only_in_case(database: CdcDatabase) -> None:
    database.sql("CREATE TABLE t (id text PRIMARY KEY); INSERT INTO t VALUES ('a')")
    source, records = reset(database, start(database), "UPDATE t SET id = 'A'")
    assert changes(records) == [("r", {"id": "A"}), ("d", {"id": "a"}), ("r", {"id": "A"})]
    assert not any("moved_keys" in offset for _, offset in source.offsets), "these are two keys, and neither has moved"


def test_a_stale_key_is_deleted_although_its_column_can_no_longer_hold_it(database: CdcDatabase) -> None:
    database.sql("CREATE TABLE t (a bigint, b numeric(9, 2), PRIMARY KEY (a, b))")
    database.sql("INSERT INTO t VALUES (5000000000, 1), (1, 1000)")
    source = start(database)
    database.sql("DROP TABLE t; CREATE TABLE t (a int, b numeric(3, 2), PRIMARY KEY (a, b))")
    records = read_until(source, lambda records: len(changes(records)) == 2)
    events = [record for record in records if record.value is not None]
    types = {event.value["before"]["a"]: str(event.value_schema.field("before").type) for event in events}
    assert types == {5000000000: "STRUCT<`a` BIGINT, `b` DECIMAL(3, 2)>", 1: "STRUCT<`a` INTEGER, `b` DECIMAL(6, 2)>"}


@pytest.mark.parametrize("mode", ["precise", "string"])
@pytest.mark.parametrize("scales", [(1, 2), (2, 1)])
def test_a_key_with_another_scale_replaces_the_old_one(
    database: CdcDatabase, mode: str, scales: tuple[int, int]
) -> None:
    database.sql(f"CREATE TABLE t (id numeric(5, {scales[0]}) PRIMARY KEY); INSERT INTO t VALUES (1), (2.25)")
    source = start(database, {"decimal.handling.mode": mode})
    database.sql(f"ALTER TABLE t ALTER id TYPE numeric(5, {scales[1]})")
    assert "".join(operation for operation, _ in changes(database.drain(source))) == "rrddrr"
    assert len(copy_of(source.topics)) == 2
    assert len(changes(catch_up(database, source, "sink"))) == 2


@pytest.mark.parametrize(
    ("settings", "converges"),
    [
        ({"transforms": "route", **TO_ONE_TOPIC}, True),
        ({"transforms": "route,unwrap", **LOGICAL, **UNWRAP}, True),
        ({"transforms": "route,unwrap", **TO_ONE_TOPIC, **UNWRAP}, False),
    ],
)
def test_the_rows_of_another_table_in_the_same_topic_are_kept(
    database: CdcDatabase, settings: dict[str, str], converges: bool
) -> None:
    database.sql(f"{TABLE}; CREATE TABLE u (id int PRIMARY KEY, n int); INSERT INTO u VALUES (10, 0)")
    source = start(database, settings)
    database.sql("TRUNCATE t")
    database.drain(source)
    assert len(copy_of(source.topics, "all")) == (1 if converges else 7)
    assert (10, 0) in copy_of(source.topics, "all")
    assert ("may be another table's" in status(source)) is not converges


def test_the_rows_of_another_database_with_the_same_prefix_are_kept(database: CdcDatabase) -> None:
    database.sql(TABLE)
    source = start(database, SCHEMALESS)
    origin = {"name": "shop", "db": "another", "schema": "public", "table": "t"}
    event = {"op": "c", "after": {"id": 10, "n": 0}, "source": origin}
    source.topics.append(ProducerRecord(TOPIC, json.dumps(event).encode(), b'{"id":10}'))
    database.sql("TRUNCATE t")
    database.drain(source)
    assert copy_of(source.topics) == [(10, 0)]
    assert "may be another table's or connector's" in status(source)


@pytest.mark.parametrize("settings", [{}, {"transforms": "unwrap", **UNWRAP}])
@pytest.mark.parametrize(("name", "is_kept"), [("shard", True), ("cdc", False)])
def test_the_rows_of_a_namesake_on_another_server_are_kept_unless_the_connector_has_moved(
    database: CdcDatabase, database_18: CdcDatabase, settings: dict[str, str], name: str, is_kept: bool
) -> None:
    database.sql(TABLE)
    database_18.sql("CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (10, 0)")
    topics = start(database, settings).topics
    source = database_18.streaming(settings | {"name": name}, topics=topics)
    database_18.drain(source)
    assert len(copy_of(topics)) == (7 if is_kept else 1)
    assert ("may be another table's or connector's" in status(source)) == is_kept


def test_the_unwrapped_rows_of_another_database_on_the_same_server_are_kept(database: CdcDatabase) -> None:
    settings = {"transforms": "unwrap", **UNWRAP}
    database.sql(TABLE)
    topics = start(database, settings).topics
    with CdcDatabase(database.server, database.server.create_database()) as tenant:
        tenant.sql("CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (10, 0)")
        tenant.drain(tenant.streaming(settings | {"name": "tenant"}, topics=topics))
    assert len(copy_of(topics)) == 7


def test_a_connector_with_a_new_name_deletes_the_stale_keys_of_its_predecessor(database: CdcDatabase) -> None:
    database.sql(TABLE)
    missed = "DELETE FROM t WHERE id > 1; DROP PUBLICATION dbz_publication, dbz_publication_inserts"
    source, _ = reset(database, start(database), missed, name="successor")
    assert copy_of(source.topics) == [(1, 0)]


def test_the_records_of_another_program_in_a_routed_topic_are_kept(database: CdcDatabase) -> None:
    database.sql(TABLE)
    source = start(database, {"transforms": "route,unwrap", **TO_ONE_TOPIC, **UNWRAP, **SCHEMALESS})
    source.topics.append(ProducerRecord("all", b'{"id":10,"n":0}', b'{"id":10}'))
    database.sql("TRUNCATE t")
    database.drain(source)
    assert copy_of(source.topics, "all") == [(10, 0)]
    assert "may be another table's or connector's" in status(source)


@pytest.mark.parametrize(
    ("missed", "changed", "cause"),
    [
        (
            "UPDATE t SET price = 'NaN' WHERE id = 2",
            {"event.processing.failure.handling.mode": "skip"},
            "a row was skipped (column public.t.price",
        ),
        (
            "SELECT",
            {
                "snapshot.select.statement.overrides": "public.t",
                "snapshot.select.statement.overrides.public.t": "SELECT * FROM t WHERE id = 1",
            },
            "snapshot.select.statement.overrides may leave out rows",
        ),
        ("UPDATE t SET note = repeat('x', 2000000) WHERE id = 2", {"errors.tolerance": "all"}, "errors.tolerance"),
    ],
)
def test_a_live_row_that_a_backfill_leaves_out_is_not_deleted(
    database: CdcDatabase, missed: str, changed: dict[str, str], cause: str
) -> None:
    database.sql("CREATE TABLE t (id int PRIMARY KEY, price numeric(5, 2) NOT NULL, note text)")
    database.sql("INSERT INTO t VALUES (1, 1), (2, 2)")
    source, _ = reset(database, start(database), missed, **changed)
    assert [row[0] for row in copy_of(source.topics)] == [1, 2]
    assert cause in status(source)


def test_a_snapshot_query_that_is_set_during_a_backfill_deletes_no_live_row(database: CdcDatabase) -> None:
    database.sql("CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t SELECT generate_series(1, 20), 0")
    source = start(database, SMALL)
    source.close()
    source = database.source(source.config.text, topics=source.topics)
    read_until(source, changes)
    source.close()
    overrides = {
        "snapshot.select.statement.overrides": "public.t",
        "snapshot.select.statement.overrides.public.t": "SELECT * FROM t WHERE id > 15",
    }
    source = database.source({**source.config.text, **overrides}, offsets=source.offsets, topics=source.topics)
    database.drain(source)
    assert copy_of(source.topics) == database.sql("SELECT * FROM t ORDER BY id")
    assert "snapshot.select.statement.overrides may leave out rows" in status(source)


def test_a_change_of_the_keys_collation_during_a_backfill_loses_no_row(database: CdcDatabase) -> None:
    database.sql('CREATE TABLE t (id text COLLATE "C" PRIMARY KEY)')
    database.sql("INSERT INTO t SELECT 'B' || n FROM generate_series(1, 20) n; INSERT INTO t VALUES ('a')")
    source = start(database, SMALL)
    source.task._loop.recapture(TableId("public", "t"), only_differences=False)
    read_until(source, changes)
    database.sql('ALTER TABLE t ALTER id TYPE text COLLATE "und-x-icu"')
    database.drain(source)
    assert copy_of(source.topics) == sorted(database.sql("SELECT * FROM t"))


def test_a_row_stays_in_its_chunk_if_the_event_of_its_change_is_skipped(database: CdcDatabase) -> None:
    database.sql(f"{TABLE}; {SIGNALS}")
    source = start(database, {"skipped.operations": "u", **WITH_SIGNALS})
    # The stream meets the update while the chunk is held back.
    database.sql(f"{SNAPSHOT_SIGNAL}; COMMIT; UPDATE t SET n = 1")
    database.drain(source)
    assert copy_of(source.topics) == database.sql("SELECT * FROM t ORDER BY id")


@pytest.mark.parametrize("only_differences", [False, True])
def test_a_repair_during_a_blocking_snapshot_deletes_no_live_row(database: CdcDatabase, only_differences: bool) -> None:
    database.sql("CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t SELECT generate_series(1, 20), 0")
    source = start(database, SMALL)
    source.close()
    source = database.source(source.config.text, topics=source.topics)
    records = read_until(source, changes)
    source.task._loop.recapture(TableId("public", "t"), only_differences=only_differences)
    records += database.drain(source)
    assert copy_of(source.topics) == database.sql("SELECT * FROM t ORDER BY id")
    assert changes(records).count(("r", {"id": 1, "n": 0})) == (1 if only_differences else 2)


def test_the_status_names_what_hides_stale_keys(database: CdcDatabase) -> None:
    database.sql(f"{TABLE}; CREATE TABLE log (n int); ALTER TABLE log REPLICA IDENTITY FULL")
    database.sql("INSERT INTO log VALUES (1)")
    source = start(database)
    assert status(source) == ""
    source.topics.expire(TOPIC)
    database.sql("INSERT INTO t VALUES (7, 0); TRUNCATE t, log")
    assert changes(database.drain(source)) == [("c", {"id": 7, "n": 0}), ("d", {"id": 7, "n": None})]
    assert "retention has deleted the beginning of the topic" in status(source)
    assert "it has no key" in status(source)


class UnreadableTopics(MemoryTopics):
    """Topics on which the consumer's principal lacks the Read permission."""

    is_denied = True

    def read(self, topic: str, starts: Mapping[int, int], ends: Mapping[int, int]) -> Any:
        if self.is_denied:
            raise KafkaError(ErrorCode.TOPIC_AUTHORIZATION_FAILED)
        return super().read(topic, starts, ends)


def test_a_backfill_needs_to_read_its_topic_only_for_deletes_and_waits_until_it_may(database: CdcDatabase) -> None:
    database.sql(TABLE)
    topics = UnreadableTopics(3)
    source = database.streaming(topics=topics)
    database.sql("ALTER TABLE t RENAME n TO m; ALTER TABLE t ADD c int DEFAULT 7")
    database.drain(source)
    assert copy_of(topics) == database.sql("SELECT * FROM t ORDER BY id")
    database.sql("ALTER TABLE t RENAME m TO n; ALTER TABLE t ALTER id TYPE int USING id + 10")
    read_until(source, lambda _: f"cannot proceed: the topic {TOPIC} cannot be read" in (source.waiting or ""))
    database.sql("INSERT INTO t VALUES (1, 1, 1)")
    read_until(source, lambda records: ("c", {"id": 1, "n": 1, "c": 1}) in changes(records))
    topics.is_denied = False
    database.drain(source)
    assert copy_of(topics) == database.sql("SELECT * FROM t ORDER BY id")
    assert status(source) == ""


@pytest.mark.parametrize(
    "settings", [{}, SCHEMALESS | {"tombstones.on.delete": "false"}, {"transforms": "unwrap", **UNWRAP}, "avro"]
)
def test_a_backfill_emits_only_the_differences(
    database: CdcDatabase, settings: Any, request: pytest.FixtureRequest
) -> None:
    if settings == "avro":
        url = request.getfixturevalue("registry_url")
        settings = {"value.converter": "AvroConverter", "value.converter.schema.registry.url": url}
    database.sql(TABLE)
    source = start(database, SMALL | settings)
    missed = "UPDATE copy SET n = 1 WHERE id = 2; DELETE FROM copy WHERE id = 4; INSERT INTO copy VALUES (7, 0)"
    database.sql(REPLACE_BY_COPY.format(missed))
    records = read_until(source, lambda records: {"id": 4} in [record.key for record in records])
    assert list(dict.fromkeys(record.key["id"] for record in records + database.drain(source))) == [2, 7, 4]
    database.sql("ALTER TABLE t ALTER n TYPE int USING n + 0")
    assert database.drain(source) == []
    assert status(source) == ""


@pytest.mark.parametrize("step", ["put", "confirm", "put_pending"], ids=["topic", "table", "deletes"])
def test_a_full_temporary_disk_holds_up_only_the_deletes(
    database: CdcDatabase, monkeypatch: pytest.MonkeyPatch, step: str
) -> None:
    def fill_disk(*_: object, **__: object) -> None:
        with closing(temporary_database()) as full:
            full.executescript("PRAGMA max_page_count = 1; CREATE TABLE more (pages)")

    database.sql(TABLE)
    source = start(database, SMALL)
    with monkeypatch.context() as patch:
        patch.setattr(TopicIndex, step, fill_disk)
        database.sql(REPLACE_BY_COPY.format("UPDATE copy SET n = 1 WHERE id = 2; DELETE FROM copy WHERE id = 4"))
        read_until(source, lambda _: "database or disk is full" in (source.waiting or ""))
        assert "the backfill of public.t cannot proceed" in (source.waiting or "")
        database.sql("INSERT INTO t VALUES (7, 0)")
        read_until(source, lambda _: {(2, 1), (4, 0), (7, 0)} <= set(copy_of(source.topics)))
    database.drain(source)
    assert (copy_of(source.topics), status(source)) == (database.sql("SELECT * FROM t ORDER BY id"), "")


@pytest.mark.parametrize("mode", ["backfill", "fail"])
def test_a_type_that_the_registry_refuses_is_named_with_a_remedy(
    database: CdcDatabase, registry_url: str, monkeypatch: pytest.MonkeyPatch, mode: str
) -> None:
    def run(command: str) -> None:
        subprocess.run([sys.executable, "-m", *command.split(), "--registry", registry_url], check=True, timeout=120)

    monkeypatch.setattr("ottla.connect.connectors.debezium.repairs.refused_schemas.RETRY_SECONDS", 0.05)
    database.sql(f"{TABLE}; CREATE TABLE u (id int PRIMARY KEY)")
    avro = {"value.converter": "AvroConverter", "value.converter.schema.registry.url": registry_url}
    source = start(database, avro if mode == "fail" else avro | {"incompatible.schema.handling.mode": mode})
    database.sql("ALTER TABLE t ALTER n TYPE text")
    database.sql("INSERT INTO t VALUES (7, '01'); DELETE FROM t WHERE id IN (1, 7); INSERT INTO u VALUES (8)")
    if mode == "fail":
        with pytest.raises(PermanentError) as raised:
            database.drain(source)
        message = str(raised.value)
    else:
        assert changes(database.drain(source)) == [("c", {"id": 8})]
        source.restart()
        assert changes(database.drain(source)) == []
        message = status(source)
    assert f"the column n of {TOPIC} has changed from INTEGER to STRING, " in message
    run(message.rsplit("`", 2)[1])
    if mode == "fail":
        source.restart()
        streamed = [(operation, row["id"]) for operation, row in changes(database.drain(source)) if operation != "r"]
        assert streamed == [("c", 7), ("d", 1), ("d", 7), ("c", 8)]
    else:
        repaired = changes(read_until(source, lambda _: not source.waiting))
        assert repaired == [*(("r", {"id": number, "n": "0"}) for number in range(2, 7)), ("d", {"id": 1, "n": None})]
    assert status(source) == ""


def test_a_table_that_cannot_be_read_does_not_hold_up_the_comparison_of_another(
    database: CdcDatabase, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("ottla.connect.connectors.debezium.backfills._BLOCKED_SECONDS", 0)
    database.sql(f"{TABLE}; CREATE TABLE u (id int PRIMARY KEY); INSERT INTO u VALUES (1)")
    source = start(database)
    database.sql("TRUNCATE t, u")
    with database.server.connect(database.name) as writer:
        writer.execute("BEGIN; INSERT INTO t VALUES (1, 1)")
        read_until(source, lambda records: ("d", {"id": 1}) in changes(records))
        writer.execute("COMMIT")
    database.drain(source)
    assert (copy_of(source.topics), status(source)) == ([(1, 1)], "")


@pytest.mark.parametrize("progress", [{"snapshot": "incremental", "last_key": '["3"]'}, {"snapshot": "deleting"}])
def test_a_backfill_that_release_0_4_has_begun_is_completed(database: CdcDatabase, progress: dict[str, str]) -> None:
    database.sql(TABLE)
    source = start(database, partitions=1)
    is_read = "last_key" not in progress
    # These events stand for the rows that the release has emitted after the offset 6. It has not found the row 2.
    database.sql(f"UPDATE t SET n = 0 WHERE id <> 2 AND id <= {6 if is_read else 3}")
    database.drain(source)
    source.close()
    extent = source.topics.extent(TOPIC)
    assert extent is not None
    stored = {"reason": "r", "mark": {"topic": TOPIC, "topic_id": extent.topic_id, "ends": {0: 6}}, "is_read": is_read}
    added = progress | {"backfill": json.dumps(stored)}
    offsets = [(place, {**offset, **added} if "table" in place else offset) for place, offset in source.offsets]
    source = database.source(source.config.text, offsets=offsets, topics=source.topics)
    events = [(operation, row["id"]) for operation, row in changes(database.drain(source))]
    assert events == [*(("r", number) for number in (4, 5, 6) if not is_read), ("d", 2)]


@pytest.mark.parametrize("name", ["protobuf.ProtobufConverter", "avro.AvroConverter", "json.JsonSchemaConverter"])
def test_keys_in_the_formats_of_the_registry_are_kept_and_deleted(
    database: CdcDatabase, registry_url: str, name: str
) -> None:
    # Protobuf leaves zeros and empty strings out of a message.
    database.sql("CREATE TABLE t (id int, code text, price numeric(5, 2), PRIMARY KEY (id, code, price))")
    database.sql("INSERT INTO t VALUES (0, '', 0), (0, 'a', 1.5), (1, '', 0), (2, 'b', 2)")
    settings = {"key.converter": f"io.confluent.connect.{name}", "key.converter.schema.registry.url": registry_url}
    source = start(database, settings)
    database.sql("ALTER TABLE t ALTER id TYPE bigint")
    database.sql("TRUNCATE t; INSERT INTO t VALUES (1, '', 0), (0, 'a', 1.5)")
    deleted = [row for operation, row in changes(database.drain(source)) if operation == "d"]
    assert sorted(tuple(row.values()) for row in deleted) == [(0, "", 0), (2, "b", 2)]
    assert [row[:2] for row in copy_of(source.topics)] == [(0, "a"), (1, "")]
    assert status(source) == ""


def test_the_status_names_tables_whose_topics_have_the_same_name(database: CdcDatabase) -> None:
    database.sql("".join(f'CREATE TABLE "{name}" (id int PRIMARY KEY);' for name in ("顧客", "注文", "order items")))
    source = start(database)
    assert status(source).startswith("the tables public.注文 and public.顧客 share the topic shop.public.__, ")
    source.restart({"topic.naming.strategy": "io.debezium.schema.SchemaUnicodeTopicNamingStrategy"})
    database.drain(source)
    assert status(source) == ""


def test_a_signal_replaces_one_whose_condition_fails(database: CdcDatabase) -> None:
    database.sql(f"{TABLE}; {SIGNALS}")
    source = start(database, WITH_SIGNALS)
    database.sql(SNAPSHOT_SIGNAL.replace("]}", '], "additional-condition": "typo = 1"}'))
    read_until(source, lambda _: "cannot proceed" in (source.waiting or ""))
    database.sql(SNAPSHOT_SIGNAL.replace("]}", '], "additional-condition": "id = 1"}'))
    assert [row for operation, row in changes(database.drain(source)) if operation == "r"] == [{"id": 1, "n": 0}]


def test_the_status_names_null_values_and_invalid_signals(database: CdcDatabase) -> None:
    database.sql(f"CREATE TABLE t (id int PRIMARY KEY, price numeric(5, 2)); {SIGNALS}")
    source = start(database, WITH_SIGNALS)
    database.sql("INSERT INTO t VALUES (1, 'NaN'); INSERT INTO signals (type) VALUES ('execute')")
    database.drain(source)
    assert "values of the column price were written as null" in status(source)
    assert "a signal of the type 'execute' was ignored" in status(source)
    database.sql(f"UPDATE t SET price = 1; {SNAPSHOT_SIGNAL}")
    database.drain(source)
    assert status(source) == ""


@pytest.fixture
def short_turns(monkeypatch: pytest.MonkeyPatch) -> None:
    """Give the stream a turn wherever a comparison allows it."""
    monkeypatch.setattr("ottla.connect.connectors.debezium.comparison.stale_keys.HOLD_SECONDS", 0)
    monkeypatch.setattr("ottla.connect.connectors.debezium.backfills._TURN_SECONDS", 0)


@pytest.mark.usefixtures("short_turns")
def test_a_cause_that_recurs_all_the_time_does_not_keep_a_comparison_from_ending(
    database: CdcDatabase, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("ottla.connect.testing._READ_RECORDS", 1)
    monkeypatch.setattr("ottla.connect.connectors.postgres.tracking.snapshot_plan.INTERVAL_SECONDS", 0)
    monkeypatch.setattr("ottla.connect.connectors.postgres.tracking.snapshot_plan.PAUSE_FACTOR", 0)
    database.sql("CREATE TABLE t (id int PRIMARY KEY, n int NOT NULL UNIQUE)")
    database.sql("ALTER TABLE t REPLICA IDENTITY USING INDEX t_n_key")
    database.sql("INSERT INTO t SELECT n, n FROM generate_series(1, 200) n")
    source = start(database)
    database.sql("DELETE FROM t WHERE id = 1")

    def has_delete(records: list[Any]) -> bool:
        database.sql("DELETE FROM t WHERE id = 200; INSERT INTO t VALUES (200, 200)")  # The WAL lacks the deleted key.
        return any(record.key == {"id": 1} for record in records)

    read_until(source, has_delete)


@pytest.mark.usefixtures("short_turns")
def test_a_stale_key_that_is_inserted_before_its_delete_is_kept(database: CdcDatabase) -> None:
    database.sql("CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t SELECT generate_series(1, 100), 0")
    source = start(database, SMALL)
    database.sql("TRUNCATE t")
    read_until(source, changes)
    database.sql("INSERT INTO t SELECT generate_series(1, 100), 1")
    database.drain(source)
    assert copy_of(source.topics) == database.sql("SELECT * FROM t ORDER BY id")


@pytest.mark.usefixtures("short_turns")
@pytest.mark.parametrize("seed", [*range(3), *(pytest.param(seed, marks=pytest.mark.soak) for seed in range(3, 40))])
@pytest.mark.parametrize("only_differences", [False, True])
def test_a_backfill_converges_through_kills_and_writes_and_deletes_no_live_row(
    database: CdcDatabase, seed: int, only_differences: bool
) -> None:
    generator = random.Random(seed)
    database.sql(f"CREATE TABLE t (id int PRIMARY KEY, n int); {SIGNALS}")
    database.sql("INSERT INTO t SELECT generate_series(1, 60), 0")
    source = start(database, SMALL | WITH_SIGNALS, partitions=4)
    source.close()
    missed = "DELETE FROM {0} WHERE id % 3 > 0; UPDATE {0} SET n = -1 WHERE id % 4 = 0"
    if only_differences:
        database.sql(REPLACE_BY_COPY.format(missed.format("copy")))
        source.restart()
        read_until(source, lambda _: "being backfilled" in (source.waiting or ""))
    else:
        database.sql(missed.format("t"))
        source = database.source(source.config.text, topics=source.topics)
        read_until(source, lambda _: source.offsets)
    for step in range(1, 70):
        key = generator.choice([key for key in range(1, 61) if key % 6])
        if generator.random() < 0.7:
            database.sql(f"INSERT INTO t VALUES ({key}, {step}) ON CONFLICT (id) DO UPDATE SET n = {step}")
        else:
            database.sql(f"DELETE FROM t WHERE id = {key}")
        if generator.random() < 0.03:
            database.sql("ALTER TABLE t ALTER n TYPE int USING n % 7" if only_differences else SNAPSHOT_SIGNAL)
        is_killed = generator.random() < 0.08
        source.poll(commit=not is_killed)
        if is_killed:
            source.restart()
    database.drain(source)
    assert copy_of(source.topics) == database.sql("SELECT * FROM t ORDER BY id")
    events = [payload(record.value) for record in source.topics.records(TOPIC) if record.value]
    stale = [event["before"]["id"] for event in events if event["op"] == "d" and event["source"]["snapshot"]]
    assert stale
    assert all(key % 6 for key in stale), "these rows were never deleted"
