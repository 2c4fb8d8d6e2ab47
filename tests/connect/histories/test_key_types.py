"""A key's type changes within its family, which moves its rows to other partitions. Every copy equals the table.

Covers: connect/connectors/changes/families, connect/connectors/debezium/repairs/moved_keys.
"""

import itertools
from collections.abc import Generator, Iterator, Mapping
from contextlib import ExitStack

import pytest

pytest.importorskip("psycopg", reason="the postgres extra is not installed")
pytest.importorskip("pymysql", reason="the mysql extra is not installed")
pytest.importorskip("pyiceberg", reason="the iceberg extra is not installed")

from msgspec.structs import replace

from harness.histories.clock import SkippingClock
from harness.histories.generator import generate
from harness.histories.servers import Servers
from harness.histories.targets import TARGETS, Target, TargetName, empty_target
from harness.postgres import Postgres
from harness.postgres_cdc.database import CdcDatabase
from ottla.client import ProducerRecord, TopicPartition
from ottla.connect.api.output import StoredRecord
from ottla.connect.testing import MemoryTopics, SinkTester

TOPIC = "shop.public.t"
PARTITIONS = 3
INFINITE_KEYS = "CASE nr WHEN 18 THEN '-infinity' WHEN 20 THEN 'infinity' ELSE to_timestamp(nr) END"
# The key's first type, its second one, and its value in the row with the number `nr`.
CHANGES = {
    "scale": ("numeric(9, 2)", "numeric(9, 3)", "nr"),
    "whole decimal": ("int", "numeric(12, 0)", "nr"),
    "lower scale": ("numeric(9, 3)", "numeric(9, 1)", "nr * 1.111"),
    "variable scale": ("numeric(9, 2)", "numeric", "nr"),
    "decimal": ("int", "numeric(12, 2)", "nr"),
    "integer": ("numeric(9, 0)", "bigint", "nr"),
    "timestamp": ("timestamp(3)", "timestamp(6)", "to_timestamp(nr)"),
    "infinity": ("timestamp(6)", "timestamp(3)", INFINITE_KEYS),
    "infinity in a finer unit": ("timestamp(3)", "timestamp(6)", INFINITE_KEYS),
    "time": ("time(6)", "time(3)", "make_time(nr, 0, 0)"),
    "enum": ("label", "text", "nr::text::label"),
}
IN_CI = {
    *itertools.product(("postgresql", "iceberg"), ("scale", "whole decimal")),
    ("postgresql", "infinity"),
    ("elasticsearch", "timestamp"),
}
CASES = [
    pytest.param(target, change, marks=() if (target, change) in IN_CI else pytest.mark.soak)
    for target, change in itertools.product(TARGETS, CHANGES)
    if "infinity" not in change or target in ("postgresql", "iceberg")  # The others have no such value.
]


class TopicsByPartition(MemoryTopics):
    drops_records = False

    def append(self, record: ProducerRecord) -> None:
        if not self.drops_records:
            super().append(record)

    def compact(self) -> None:
        last = {(record.partition, record.key): record for record in self._records[TOPIC]}
        self._records[TOPIC] = [each for each in self._records[TOPIC] if last[each.partition, each.key] is each]

    def read(self, topic: str, starts: Mapping[int, int], ends: Mapping[int, int]) -> Generator[list[StoredRecord]]:
        for partition, end in ends.items():
            yield from super().read(topic, starts, {partition: end})


class Copy:
    """A captured table, and a sink that gets one partition after another."""

    def __init__(self, stack: ExitStack, servers: Servers, clock: SkippingClock) -> None:
        self._stack = stack
        self._servers = servers
        self._clock = clock
        server = servers.database("postgresql-15")
        assert isinstance(server, Postgres)
        self.database = stack.enter_context(CdcDatabase(server))
        self.topics = TopicsByPartition(PARTITIONS)

    def start(self, name: TargetName, key_type: str, key: str) -> Target:
        labels = ", ".join(f"'{number}'" for number in range(1, 21))
        self.database.sql(f"CREATE TYPE label AS ENUM ({labels})")
        self.database.sql(f"CREATE TABLE t (id {key_type} PRIMARY KEY, nr int, n int)")
        self.database.sql(f"INSERT INTO t SELECT {key}, nr, 0 FROM generate_series(1, 20) nr")
        self.source = self.database.streaming(topics=self.topics)
        history = generate("postgresql-15", 0, [])
        history = replace(history, setup=replace(history.setup, unwraps=False, unwraps_at_source=False))
        self.target = self._stack.enter_context(empty_target(name, history, self._servers))
        self.sink = self._stack.enter_context(SinkTester(self.target.config | {"topics": TOPIC}, topics=self.topics))
        return self.target

    def change(self, *statements: str) -> None:
        for statement in statements:
            self.database.sql(statement)
            self.database.drain(self.source)

    def change_without_backfill(self, key_type: str) -> None:
        """Debezium's sources emit nothing for a new type."""
        self.topics.drops_records = True
        self.change(f"ALTER TABLE t ALTER id TYPE {key_type}")
        self.topics.drops_records = False

    def consume(self) -> None:
        for _, partition in itertools.product(range(3), range(PARTITIONS)):
            self.sink.consume([record for record in self.topics.records(TOPIC) if record.partition == partition])
            self._clock.skip(11)
            self.sink.flush()

    def commit(self, group: str) -> None:
        """Have the source see that a group has read everything."""
        self.topics.groups[group] = {
            TopicPartition(TOPIC, each.partition): each.offset + 1 for each in self.topics.records(TOPIC)
        }
        self._clock.skip(61)
        self.source.poll()
        self.database.drain(self.source)

    def assert_equal(self) -> None:
        assert not self.sink.waiting
        database = self.target.database  # Its driver cannot read an infinite key.
        rows = self.target.rows("t") if database is None else database.sql("SELECT nr, n FROM t")
        copied = sorted((row["nr"], row["n"]) for row in rows)
        assert copied == self.database.sql("SELECT nr, n FROM t ORDER BY nr")


@pytest.fixture
def copy(servers: Servers, clock: SkippingClock) -> Iterator[Copy]:
    with ExitStack() as stack:
        yield Copy(stack, servers, clock)


@pytest.mark.parametrize("starts", ["before", "after"])
@pytest.mark.parametrize(("target", "change"), CASES)
def test_a_sink_follows_a_new_type_of_the_key(copy: Copy, target: TargetName, change: str, starts: str) -> None:
    before, after, key = CHANGES[change]
    copy.start(target, before, key)
    if starts == "before":
        copy.consume()
    copy.change("UPDATE t SET n = 1", f"ALTER TABLE t ALTER id TYPE {after}")
    for divisor in (3, 4):
        copy.change(f"UPDATE t SET n = n + nr WHERE nr > {divisor}; DELETE FROM t WHERE mod(nr, {divisor}) = 0")
        copy.consume()
        copy.assert_equal()


@pytest.mark.parametrize(
    ("change", "is_users_table"),
    [
        pytest.param(("timestamptz(3)", "timestamptz(6)", "to_timestamp(nr)"), False, id="the schema stays the same"),
        pytest.param(CHANGES["scale"], True, id="the sink may not rebuild the table"),
    ],
)
def test_a_later_sink_gets_the_rows_again(copy: Copy, change: tuple[str, str, str], is_users_table: bool) -> None:
    before, after, key = change
    target = copy.start("postgresql", before, key)
    if is_users_table and target.database is not None:
        target.database.sql(f"CREATE TABLE t (id {after} PRIMARY KEY, nr int, n int)")
    copy.change(f"ALTER TABLE t ALTER id TYPE {after}", "UPDATE t SET n = nr")
    copy.commit("first")
    copy.source.restart()
    copy.consume()
    copy.commit("connect-later")
    copy.consume()
    copy.assert_equal()


@pytest.mark.parametrize("target", ["postgresql", "iceberg"])
@pytest.mark.parametrize(("change", "last"), [("scale", "numeric(9, 4)"), ("timestamp", "timestamp(6)")])
def test_deleted_rows_stay_deleted_if_the_source_has_no_backfills(
    copy: Copy, target: TargetName, change: str, last: str
) -> None:
    before, after, key = CHANGES[change]
    copy.start(target, before, key)
    copy.consume()
    for number, key_type in enumerate((after, last), 1):
        copy.change_without_backfill(key_type)
        for statement in (f"DELETE FROM t WHERE nr = {number}", "UPDATE t SET n = n + 1 WHERE nr > 10"):
            copy.change(statement)
            copy.consume()
            copy.assert_equal()


@pytest.mark.parametrize("first", ["UPDATE t SET n = 1 WHERE nr = 1", "DELETE FROM t WHERE nr = 1"])
@pytest.mark.parametrize(("target", "change"), [case for case in CASES if case.values[1] != "lower scale"])
def test_later_records_find_the_rows_that_a_rebuild_has_converted(
    copy: Copy, target: TargetName, change: str, first: str
) -> None:
    before, after, key = CHANGES[change]
    copy.start(target, before, key)
    copy.consume()
    copy.change_without_backfill(after)
    for statement in (first, "UPDATE t SET n = 2 WHERE nr > 10", "DELETE FROM t WHERE mod(nr, 3) = 0"):
        copy.change(statement)
        copy.consume()
        copy.assert_equal()


@pytest.mark.parametrize("target", ["postgresql", "iceberg", pytest.param("elasticsearch", marks=pytest.mark.soak)])
def test_rounded_keys_without_a_backfill_need_a_snapshot_and_a_new_copy(copy: Copy, target: TargetName) -> None:
    before, after, key = CHANGES["lower scale"]
    copy.start(target, before, key)
    copy.consume()
    copy.change_without_backfill(after)
    copy.change("UPDATE t SET n = 1")
    copy.consume()
    assert "20 rows whose key does not fit the key's new type" in str(copy.sink.waiting)
    copy.target.drop("t")
    copy.consume()
    copy.assert_equal()


@pytest.mark.parametrize("target", ["postgresql", "iceberg"])
def test_the_deletes_of_rounded_keys_may_be_all_that_compaction_has_left(copy: Copy, target: TargetName) -> None:
    before, after, key = CHANGES["lower scale"]
    copy.start(target, before, key)
    copy.change(f"ALTER TABLE t ALTER id TYPE {after}")
    copy.topics.compact()
    copy.consume()
    copy.assert_equal()


def test_a_rebuild_takes_the_newest_record_of_a_key_that_is_in_two_partitions(copy: Copy) -> None:
    copy.topics.partitions = 2
    target = copy.start("postgresql", "int", "nr")
    copy.consume()
    copy.topics.partitions = PARTITIONS
    copy.change("UPDATE t SET n = 1", "DELETE FROM t WHERE mod(nr, 3) = 0")
    target.drop("t")
    copy.consume()
    copy.assert_equal()


def test_the_deletes_of_the_old_keys_do_not_cascade(copy: Copy) -> None:
    before, after, key = CHANGES["scale"]
    database = copy.start("postgresql", before, key).database
    assert database is not None
    copy.consume()
    database.sql("CREATE TABLE child (id numeric REFERENCES t ON DELETE CASCADE); INSERT INTO child SELECT id FROM t")
    copy.change(f"ALTER TABLE t ALTER id TYPE {after}")
    copy.consume()
    assert "remove what depends on it" in str(copy.sink.waiting)
    database.sql("ALTER TABLE child DROP CONSTRAINT child_id_fkey")
    copy.consume()
    assert len(database.rows("child")) == 20
    copy.assert_equal()
