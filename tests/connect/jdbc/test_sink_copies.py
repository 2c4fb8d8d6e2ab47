"""The target of change events becomes a copy of the source, whatever its constraints, collations and column types."""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Iterator
from contextlib import closing
from decimal import Decimal
from typing import Any

import pytest
from msgspec.structs import replace

from harness import mariadb
from harness.jdbc_databases import DEBEZIUM_SINK, TOLERANT, Db
from harness.mysql_cdc.servers import binlog_server
from ottla.connect.api import DataType, Default, RetriableError, SinkRecord, TopicPartition, array_of, struct_of
from ottla.connect.connectors.changes.errors import TableError
from ottla.connect.connectors.jdbc.sink.waiting import resolver
from ottla.connect.connectors.jdbc.sink.waiting.store import WaitingStore
from ottla.connect.testing import SinkTester

INT, LONG, TEXT = DataType("int32"), DataType("int64"), DataType("string")
NULLABLE_INT, NULLABLE_TEXT = DataType("int32", True), DataType("string", True)
UNAVAILABLE = "__debezium_unavailable_value"
COPY = {"insert.mode": "upsert", "primary.key.mode": "record_key", "delete.enabled": "true"} | TOLERANT
EVOLVE = COPY | {"schema.evolution": "basic"}


@pytest.fixture(scope="module")
def mysql_9() -> Iterator[mariadb.Mariadb]:
    with binlog_server({}, "mysql-9") as server:
        yield server


@pytest.fixture(params=["pg", "mysql", "sqlite", "mysql-9"])
def target(request: pytest.FixtureRequest) -> Iterator[Db]:
    """Each database, with foreign keys enforced."""
    if request.param != "mysql-9":
        db: Db = request.getfixturevalue(request.param)
        if db.dialect == "sqlite":
            db.url += "?foreign_keys=on"
        yield db
        return
    server = request.getfixturevalue("mysql_9")
    name = server.create_database()
    with closing(server.connect(name)) as connection:
        parameters = f"user={mariadb.USER}&password={mariadb.PASSWORD}"
        yield Db("mysql", f"jdbc:mysql://127.0.0.1:{server.port}/{name}?{parameters}", connection)


@pytest.fixture
def no_rechecks(monkeypatch: pytest.MonkeyPatch) -> None:
    """A slow task puts off its checks of all waiting changes, so its own writes have to make the right ones due."""
    monkeypatch.setattr(WaitingStore, "recheck", lambda *_: None)


class Topics:
    """Makes unwrapped change events, keyed by `id`, at the next offsets of their partitions."""

    def __init__(self) -> None:
        self.ends: Counter[TopicPartition] = Counter()

    def write(self, table: str, partition: int = 0, **fields: tuple[DataType, Any]) -> SinkRecord:
        schema = struct_of([(name, field[0]) for name, field in fields.items()], name=f"{table}.Value")
        row = {name: field[1] for name, field in fields.items()}
        return replace(self.delete(table, fields["id"], partition), value=row, value_schema=schema)

    def delete(self, table: str, key: tuple[DataType, Any], partition: int = 0) -> SinkRecord:
        offset = self.ends[TopicPartition(table, partition)]
        self.ends[TopicPartition(table, partition)] += 1
        schema = struct_of([("id", key[0])], name=f"{table}.Key")
        return SinkRecord(
            topic=table, key={"id": key[1]}, key_schema=schema, value=None, partition=partition, offset=offset
        )


def settle(sink: SinkTester) -> None:
    """Let the sink be idle until nothing waits."""
    for _ in range(50):
        sink.flush()
        if sink.waiting is None:
            break
    assert (sink.waiting, sink.dead_letters) == (None, [])


def create_shop(db: Db, action: str) -> None:
    """Create tables with a cycle, a self-reference and unique columns, as Pagila has them."""
    manager = "FOREIGN KEY (manager) REFERENCES staff (id)"
    inline = f", {manager}" if db.dialect == "sqlite" else ""
    db.run(
        f"CREATE TABLE store (id INT PRIMARY KEY, manager INT NOT NULL, code INT NOT NULL UNIQUE{inline})",
        """CREATE TABLE staff (id INT PRIMARY KEY, store INT NOT NULL, boss INT, mail VARCHAR(20) NOT NULL UNIQUE,
        FOREIGN KEY (store) REFERENCES store (id), FOREIGN KEY (boss) REFERENCES staff (id))""",
        f"""CREATE TABLE sale (id INT PRIMARY KEY, staff INT NOT NULL, receipt INT NOT NULL UNIQUE,
        FOREIGN KEY (staff) REFERENCES staff (id) ON DELETE {action})""",
    )
    if not inline:
        db.run(f"ALTER TABLE store ADD {manager}")


class Shop:
    """A dictionary model of those tables. Each transaction leaves it consistent, and is logged in three partitions."""

    TYPES = (
        ("store", {"manager": INT, "code": INT}),
        ("staff", {"store": INT, "boss": NULLABLE_INT, "mail": TEXT}),
        ("sale", {"staff": INT, "receipt": INT}),
    )
    REFERENCES = (("store", "manager", "staff"), ("staff", "store", "store"), ("staff", "boss", "staff"))
    REFERENCES += (("sale", "staff", "staff"),)

    def __init__(self, seed: int) -> None:
        self.chance = random.Random(seed)
        self.topics = Topics()
        self.rows: dict[str, dict[int, dict[str, Any]]] = {table: {} for table, _ in self.TYPES}
        self.log: dict[TopicPartition, list[SinkRecord]] = {}
        self.serial = 0
        self.set("store", 0, manager=0, code=0)
        self.set("staff", 0, store=0, boss=None, mail="first")

    def set(self, table: str, key: int, **values: Any) -> None:
        row = self.rows[table][key] = self.rows[table].get(key, {}) | values
        fields = {name: (data_type, row[name]) for name, data_type in dict(self.TYPES)[table].items()}
        self._append(self.topics.write(table, key % 3, id=(INT, key), **fields))

    def transaction(self) -> None:
        chance = self.chance
        table = chance.choice(list(self.rows))
        key, other = chance.randrange(8), chance.randrange(8)
        rows, unique = self.rows[table], list(dict(self.TYPES)[table])[-1]
        self.serial += 1
        references = [(column, parent) for child, column, parent in self.REFERENCES if child == table]
        parents = {column: chance.choice(list(self.rows[parent])) for column, parent in references}
        if key not in rows or key == other:
            self.set(table, key, **parents, **{unique: f"m{self.serial}" if table == "staff" else self.serial})
        elif other not in rows:
            self.set(table, other, **rows[key])
            self._remove(table, key, other)
        elif chance.random() < 0.5:
            self._remove(table, key, other)
        else:
            first, second = rows[key][unique], rows[other][unique]
            self.set(table, key, **{unique: second})
            self.set(table, other, **{unique: first})

    def _remove(self, table: str, key: int, heir: int) -> None:
        del self.rows[table][key]
        self._append(self.topics.delete(table, (INT, key), key % 3))
        for child, column, parent in self.REFERENCES:
            for child_key, row in list(self.rows[child].items()):
                if parent == table and row[column] == key:
                    self.set(child, child_key, **{column: heir})

    def _append(self, record: SinkRecord) -> None:
        self.log.setdefault(record.topic_partition, []).append(record)


@pytest.mark.parametrize("seed", [2, 3, *(pytest.param(seed, marks=pytest.mark.soak) for seed in range(4, 30))])
def test_constraints_converge_in_any_order_and_across_restarts(target: Db, seed: int) -> None:
    create_shop(target, "CASCADE" if seed % 2 else "RESTRICT")
    shop = Shop(seed)
    with target.sink(COPY, DEBEZIUM_SINK) as sink:
        for _ in range(3):
            for _ in range(30):
                shop.transaction()
            positions = {partition: sink.offsets.get(partition, 0) for partition in shop.log}
            while unread := [partition for partition, log in shop.log.items() if positions[partition] < len(log)]:
                batch = []
                for partition in shop.chance.sample(unread, min(len(unread), 2)):
                    start = positions[partition]
                    positions[partition] += shop.chance.randint(1, 8)
                    batch += shop.log[partition][start : positions[partition]]
                sink.put(batch)
                if shop.chance.random() < 0.04:
                    sink.restart()
                    positions = {partition: sink.offsets.get(partition, 0) for partition in shop.log}
            settle(sink)
            assert sink.offsets == shop.topics.ends
            for table, columns in shop.TYPES:
                rows = shop.rows[table].items()
                assert target.rows(table) == sorted((key, *(row[name] for name in columns)) for key, row in rows)


@pytest.mark.usefixtures("no_rechecks")
@pytest.mark.parametrize(("key", "codes"), [(3, [2, 1, 9]), (2, [2, 9, 1])])
def test_a_swap_continues_when_one_of_two_rows_gives_up_a_value(target: Db, key: int, codes: list[int]) -> None:
    target.run("CREATE TABLE t (id INT PRIMARY KEY, code INT UNIQUE)", "INSERT INTO t VALUES (1, 1), (2, 2)")
    topics = Topics()
    with target.sink(COPY, DEBEZIUM_SINK) as sink:
        sink.put([topics.write("t", id=(INT, row), code=(INT, code)) for row, code in [(1, 2), (2, 1), (3, 1)]])
        assert sink.waiting is not None
        sink.put([topics.write("t", id=(INT, key), code=(INT, 9))])
        settle(sink)
    assert target.rows() == list(enumerate(codes, 1))


@pytest.mark.usefixtures("no_rechecks")
def test_a_row_that_loses_a_freed_value_waits_for_the_winner(target: Db) -> None:
    target.run("CREATE TABLE t (id INT PRIMARY KEY, code INT UNIQUE)", "INSERT INTO t VALUES (1, 1)")
    topics = Topics()
    with target.sink(COPY, DEBEZIUM_SINK) as sink:
        sink.put([topics.write("t", id=(INT, key), code=(INT, code)) for key, code in [(1, 5), (2, 1), (3, 1)]])
        assert "the row id=2 already has code=1" in str(sink.waiting)
        sink.put([topics.write("t", id=(INT, 2), code=(INT, 9))])
        settle(sink)
    assert target.rows() == [(1, 5), (2, 9), (3, 1)]


def test_a_swap_never_borrows_a_number_that_another_row_takes(target: Db) -> None:
    target.run(
        "CREATE TABLE t (id INT PRIMARY KEY, a INT NOT NULL UNIQUE, b INT NOT NULL UNIQUE, unwritten INT)",
        "INSERT INTO t (id, a, b) VALUES (1, 1, 1), (2, 2, 2), (3, 3, 3), (4, 4, 4)",
    )
    topics, rows = Topics(), [(1, 2, 2), (2, 1, 3), (3, 5, 4), (4, 6, 1)]
    with target.sink(COPY, DEBEZIUM_SINK) as sink:
        sink.put([topics.write("t", id=(INT, key), a=(INT, a), b=(INT, b)) for key, a, b in rows])
        settle(sink)
    assert target.rows(columns="id, a, b") == rows


def test_a_missing_parent_is_named_and_holds_the_offset(target: Db, monkeypatch: pytest.MonkeyPatch) -> None:
    # The children then exceed what one round keeps in memory.
    monkeypatch.setattr(resolver, "DUE_MAX", 10)
    create_shop(target, "RESTRICT")
    topics = Topics()
    sales = [topics.write("sale", id=(INT, key), staff=(INT, 7), receipt=(INT, key)) for key in range(100)]
    with target.sink(COPY, DEBEZIUM_SINK) as sink:
        sink.put(sales)
        assert "table sale: 100 changes wait, first the write of id=0: its parent id=7 is not in" in str(sink.waiting)
        sink.put([topics.write("staff", id=(INT, 7), store=(INT, 1), boss=(NULLABLE_INT, 7), mail=(TEXT, "m"))])
        assert set(sink.offsets.values()) == {0}
        sink.put([topics.write("store", id=(INT, 1), manager=(INT, 7), code=(INT, 1))])
        settle(sink)
        assert sink.offsets == topics.ends
    assert len(target.rows("sale")) == 100


def test_keys_that_the_table_takes_for_equal_never_merge(target: Db) -> None:
    if target.dialect == "postgres":
        target.run("CREATE EXTENSION citext")
    key_type = {"postgres": "citext", "mysql": "VARCHAR(9)", "sqlite": "TEXT COLLATE NOCASE"}[target.dialect]
    target.run(f"CREATE TABLE t (id {key_type} PRIMARY KEY, n INT)")
    topics = Topics()
    with target.sink(COPY, DEBEZIUM_SINK) as sink:
        sink.put([topics.write("t", id=(TEXT, "a"), n=(INT, 1))])
        sink.put([topics.write("t", 1, id=(TEXT, "A"), n=(INT, 2))])
        assert "the row id='a' already has id='A'" in str(sink.waiting)
        assert "give the key an exact collation" in str(sink.waiting)
        assert target.rows() == [("a", 1)]
        for _ in range(2):
            sink.put([topics.delete("t", (TEXT, "a"))])
            settle(sink)
            assert target.rows() == [("A", 2)]


@pytest.mark.parametrize("action", ["NO ACTION", "CASCADE"])
def test_a_key_that_changes_only_its_case_keeps_its_children(target: Db, action: str) -> None:
    if target.dialect == "postgres":
        target.run("CREATE EXTENSION citext")
    key_type = {"postgres": "citext", "mysql": "VARCHAR(9)", "sqlite": "TEXT COLLATE NOCASE"}[target.dialect]
    target.run(
        f"CREATE TABLE t (id {key_type} PRIMARY KEY, n INT)",
        f"CREATE TABLE child (id INT PRIMARY KEY, t {key_type}, FOREIGN KEY (t) REFERENCES t (id) ON DELETE {action})",
        "INSERT INTO t VALUES ('a', 1)",
        "INSERT INTO child VALUES (1, 'a')",
    )
    topics = Topics()
    with target.sink(COPY, DEBEZIUM_SINK) as sink:
        sink.put([topics.delete("t", (TEXT, "a")), topics.write("t", 1, id=(TEXT, "A"), n=(INT, 2))])
        settle(sink)
    assert (target.rows(), target.rows("child")) == ([("A", 2)], [(1, "a")])


def test_a_created_key_tells_all_strings_apart(target: Db) -> None:
    topics, keys = Topics(), ["a", "A", "a ", "ä", "k" * 300]
    with target.sink(EVOLVE, DEBEZIUM_SINK) as sink:
        sink.put([topics.write("t", id=(TEXT, key)) for key in keys])
        settle(sink)
    assert sorted(key for (key,) in target.rows()) == sorted(keys)


def test_a_key_that_changes_only_its_scale_keeps_its_row(pg: Db) -> None:
    number = struct_of([("scale", INT), ("value", DataType("bytes"))], name="io.debezium.data.VariableScaleDecimal")
    old, new = (number, {"scale": 1, "value": bytes([10])}), (number, {"scale": 2, "value": bytes([100])})
    topics = Topics()
    with pg.sink(EVOLVE, DEBEZIUM_SINK) as sink:
        for record in (topics.write("t", id=old), topics.write("t", 1, id=new), topics.delete("t", old)):
            sink.put([record])
        settle(sink)
    assert pg.rows(columns="id::text") == [("1.00",)]


def test_columns_follow_the_source_while_old_schemas_still_arrive(target: Db) -> None:
    target.run(
        """CREATE TABLE t (id INT PRIMARY KEY, n INT NOT NULL DEFAULT 3, name VARCHAR(2) NOT NULL,
        price DECIMAL(5, 2) NOT NULL, gone INT NOT NULL CHECK (gone IS NULL OR gone > 0))"""
    )
    price, topics = Decimal("1234567890123.45678"), Topics()
    new = {"n": (LONG, 2**40), "price": (DataType("decimal", scale=5), price)}
    old = {"n": (INT, 1), "name": (TEXT, "a"), "price": (DataType("decimal", scale=2), Decimal(1)), "gone": (INT, 1)}
    events = [
        topics.write("t", id=(INT, 1), name=(NULLABLE_TEXT, "longer"), **new),
        topics.write("t", id=(INT, 2), name=(NULLABLE_TEXT, None), **new),
        topics.write("t", 1, id=(INT, 3), **old),
    ]
    with target.sink(COPY, DEBEZIUM_SINK) as sink, pytest.raises(TableError, match=r"column gone: run \w+ TABLE"):
        sink.put(events)
    with target.sink(EVOLVE, DEBEZIUM_SINK) as sink:
        sink.put(events)
        settle(sink)
    target.run("INSERT INTO t (id, price) VALUES (4, 0)")
    assert [(*row[:3], Decimal(row[3]), row[4]) for row in target.rows()] == [
        (1, 2**40, "longer", price, None),
        (2, 2**40, None, price, None),
        (3, 1, "a", 1, 1),
        (4, 3, None, 0, None),
    ]


@pytest.mark.parametrize(
    ("column", "field", "value", "fix"),
    [
        ("numeric(5, 2)", DataType("decimal", scale=3), Decimal("1.005"), "NUMERIC"),
        ("real", DataType("float64"), 0.1234567890123, "DOUBLE PRECISION"),
        ("real", DataType("float64"), 0.10000000149011612, "DOUBLE PRECISION"),
        ("timestamp(3)", DataType("int64", name="io.debezium.time.MicroTimestamp"), 1, r"TIMESTAMP\(6\)"),
        ("date", DataType("int64", name="io.debezium.time.MicroTimestamp"), 60_000_000, "TIMESTAMP"),
        ("varchar(1)", TEXT, "a ", "TEXT"),
        ("int[]", array_of(LONG), [2**40], r"BIGINT\[\]"),
    ],
)
def test_a_value_is_never_rounded_or_cut(pg: Db, column: str, field: DataType, value: Any, fix: str) -> None:
    pg.run(f"CREATE TABLE t (id INT PRIMARY KEY, v {column})")
    with pg.sink(COPY, DEBEZIUM_SINK) as sink, pytest.raises(TableError, match=f'ALTER COLUMN "v" TYPE {fix}$'):
        sink.put([Topics().write("t", id=(INT, 1), v=(field, value))])


@pytest.mark.parametrize("dialect", ["pg", "sqlite"])
def test_widening_keeps_all_digits_of_the_stored_numbers(dialect: str, request: pytest.FixtureRequest) -> None:
    db: Db = request.getfixturevalue(dialect)
    db.run("CREATE TABLE t (id INT PRIMARY KEY, v DOUBLE PRECISION)")
    numbers = [Decimal(text) for text in ("0.1", "1234567.123456789", "0.30000000000000004", "0.12345678901234567891")]
    topics = Topics()
    with db.sink(EVOLVE, DEBEZIUM_SINK) as sink:
        for key, number in enumerate(numbers):
            sink.put([topics.write("t", id=(INT, key), v=(DataType("decimal", scale=20), number))])
        settle(sink)
    assert [Decimal(value) for _, value in db.rows()] == numbers


@pytest.mark.parametrize("dialect", ["pg", "mysql"])
def test_a_double_is_never_stored_as_the_real_that_prints_like_it(dialect: str, request: pytest.FixtureRequest) -> None:
    db: Db = request.getfixturevalue(dialect)
    db.run("CREATE TABLE t (id INT PRIMARY KEY, v FLOAT(24))")
    topics = Topics()
    with db.sink(EVOLVE, DEBEZIUM_SINK) as sink:
        for key, number in enumerate([0.5, 0.1, 1e100]):
            sink.put([topics.write("t", id=(INT, key), v=(DataType("float64"), number))])
    assert db.rows(columns="v") == [(0.1,), (0.5,), (1e100,)]


@pytest.mark.parametrize(("dialect", "field"), [("pg", "n"), ("mysql", "added")])
def test_ddl_gives_way_to_other_transactions(dialect: str, field: str, request: pytest.FixtureRequest) -> None:
    db: Db = request.getfixturevalue(dialect)
    db.run("CREATE TABLE t (id INT PRIMARY KEY, n INT)", "BEGIN", "SELECT * FROM t")
    event = Topics().write("t", id=(INT, 1), **{field: (LONG, 2**40)})
    with db.sink(EVOLVE | {"flush.max.retries": "0"}, DEBEZIUM_SINK) as sink:
        with pytest.raises(RetriableError, match=r"ALTER TABLE .* waits until other transactions"):
            sink.put([event])
        db.run("COMMIT")
        sink.put([event])
    assert db.rows(columns=field) == [(2**40,)]


@pytest.mark.parametrize("value", [2**40, None])
def test_a_column_that_leaves_its_domain_keeps_the_other_rules(pg: Db, value: int | None) -> None:
    pg.run(
        "CREATE DOMAIN positive AS int NOT NULL CHECK (VALUE > 0)",
        "CREATE DOMAIN amount AS positive DEFAULT 7 CHECK (VALUE::text <> 'VALUE' AND VALUE <> 13)",
        'CREATE TABLE t (id INT PRIMARY KEY, "V" amount, other amount)',
    )
    with pg.sink(EVOLVE, DEBEZIUM_SINK) as sink:
        sink.put([Topics().write("t", id=(INT, 1), V=(DataType("int64", True), value))])
        settle(sink)
    pg.run("INSERT INTO t VALUES (2)")
    assert pg.rows() == [(1, value, 7), (2, 7, 7)]
    for rejected in ("0", "13", "1, NULL", *(["NULL"] if value else [])):
        with pytest.raises(Exception, match=r"violates|does not allow"):
            pg.run(f"INSERT INTO t VALUES (3, {rejected})")


def test_widening_keeps_the_collation(pg: Db) -> None:
    pg.run('CREATE TABLE t (id INT PRIMARY KEY, v varchar(1) COLLATE "POSIX")')
    with pg.sink(EVOLVE, DEBEZIUM_SINK) as sink:
        sink.put([Topics().write("t", id=(INT, 1), v=(TEXT, "longer"))])
    assert pg.run("SELECT v, collation for (v) FROM t") == [("longer", '"POSIX"')]


def test_old_rows_get_real_defaults_and_no_invented_ones(target: Db) -> None:
    def column(data_type: DataType, default: Any, value: Any) -> tuple[DataType, Any]:
        return replace(data_type, default=Default(default)), value

    added = {
        "fee": column(DataType("decimal", precision=5, scale=2), Decimal("1.50"), Decimal(2)),
        "due": column(DataType("int32", name="io.debezium.time.Date"), 1, 2),
        "stage": column(DataType("string", name="io.debezium.data.Enum"), "new", "old"),
        "zero": column(INT, 0, 0),
        "counter": column(INT, 0, 2),
        "token": column(TEXT, "", "x"),
        "seen": column(DataType("int64", name="io.debezium.time.MicroTimestamp"), 0, 5),
    }
    topics = Topics()
    with target.sink(EVOLVE, DEBEZIUM_SINK) as sink:
        sink.put([topics.write("t", id=(INT, 1))])
        sink.put([topics.write("t", id=(INT, 2), **added)])
    _, fee, due, *others = target.rows()[0]
    assert (fee, str(due), others) == (1.5, "1970-01-02", ["new", 0, None, None, None])


def test_an_unchanged_value_is_never_stored_as_null(target: Db) -> None:
    topics = Topics()
    with target.sink(EVOLVE, DEBEZIUM_SINK) as sink:
        sink.put([topics.write("t", id=(INT, 1), n=(INT, 1), large=(NULLABLE_TEXT, UNAVAILABLE))])
        assert "lacks the unchanged value of large" in str(sink.waiting)
        assert target.rows() == []
        sink.put([topics.write("t", id=(INT, 1), n=(INT, 2), large=(NULLABLE_TEXT, "read again"))])
        sink.put([topics.write("t", id=(INT, 1), n=(INT, 3), large=(NULLABLE_TEXT, UNAVAILABLE))])
        settle(sink)
    assert target.rows() == [(1, 3, "read again")]


def test_another_key_fails_by_name(target: Db) -> None:
    target.run("CREATE TABLE t (id INT, n INT, PRIMARY KEY (id, n))")
    with target.sink(EVOLVE, DEBEZIUM_SINK) as sink, pytest.raises(TableError, match=r"but its own is \(id, n\)"):
        sink.put([Topics().write("t", id=(INT, 1), n=(INT, 1))])


def test_skipped_deletes_and_truncates_are_in_the_status(sqlite: Db) -> None:
    topics = Topics()
    with sqlite.sink(EVOLVE | {"delete.enabled": "false", "truncate.enabled": "true"}, DEBEZIUM_SINK) as sink:
        sink.put([topics.write("t", 1, id=(INT, 1)), topics.delete("t", (INT, 1), 1)])
        sink.send("t", {"op": "t", "source": {}, "after": None})
        assert "a delete in t was skipped: set delete.enabled=true" in str(sink.waiting)
        assert "a truncate in t was skipped: it has several partitions" in str(sink.waiting)
    assert sqlite.rows() == [(1,)]


def test_the_truncate_of_a_parent_waits_for_its_children(target: Db) -> None:
    target.run(
        "CREATE TABLE t (id INT PRIMARY KEY)",
        "CREATE TABLE child (id INT PRIMARY KEY, t INT, FOREIGN KEY (t) REFERENCES t (id))",
        "INSERT INTO t VALUES (1), (2)",
        "INSERT INTO child VALUES (1, 1)",
    )
    with target.sink(COPY | {"truncate.enabled": "true"}, DEBEZIUM_SINK) as sink:
        for table in ("t", "child"):
            sink.send(table, {"op": "t", "source": {}, "after": None})
        settle(sink)
    assert target.rows() == target.rows("child") == []


def test_a_tolerated_plain_record_never_removes_not_null(sqlite: Db) -> None:
    sqlite.run("CREATE TABLE t (id INT PRIMARY KEY, n INT NOT NULL)")
    schema = struct_of([("id", INT)])
    stray = SinkRecord(topic="t", key={"id": 1}, key_schema=schema, value={"id": 1}, value_schema=schema, offset=0)
    with sqlite.sink(EVOLVE, DEBEZIUM_SINK) as sink, pytest.raises(TableError, match="NOT NULL column n: run"):
        sink.put([stray])
    assert sqlite.run("SELECT \"notnull\" FROM pragma_table_info('t') WHERE name = 'n'") == [(1,)]


def test_a_decimal_key_in_sqlite_never_becomes_two_rows(sqlite: Db) -> None:
    """As text, the stored key 1.5 would no longer be the 1.50 of the events."""
    sqlite.run("CREATE TABLE t (id NUMERIC PRIMARY KEY, n INT)")
    topics = Topics()
    with sqlite.sink(EVOLVE, DEBEZIUM_SINK) as sink:
        for number, key in enumerate(["1.50", "12345678901234567890.01", "1.50"]):
            sink.put([topics.write("t", id=(DataType("decimal", scale=2), Decimal(key)), n=(INT, number))])
        assert sqlite.rows() == [(1.5, 2)]
        assert len(sink.dead_letters) == 1


def test_events_without_a_key_wait_until_their_table_has_one_and_stop_no_other(sqlite: Db) -> None:
    topics = Topics()
    keyless = [replace(topics.write("t", number, id=(INT, number)), key=None, timestamp_ms=5) for number in (0, 1)]
    # A later event with a key does not show that the rows were read again.
    events = [*keyless, replace(topics.write("t", id=(INT, 0)), timestamp_ms=6), topics.write("other", id=(INT, 1))]
    with sqlite.sink(EVOLVE | {"errors.tolerance": "none"}, DEBEZIUM_SINK) as sink:
        for _ in range(2):
            sink.restart()
            sink.put(events)
            assert "change events in t have no key" in str(sink.waiting)
            assert sink.offsets == {("t", 0): 0, ("t", 1): 0, ("other", 0): 1}
        sink.put([replace(topics.write("t", id=(INT, key), __op=(TEXT, "r")), timestamp_ms=7) for key in (0, 1)])
        assert sink.waiting is None
        assert sink.offsets == topics.ends
    assert (sqlite.rows(columns="id"), sqlite.rows("other")) == ([(0,), (1,)], [(1,)])


def test_tables_whose_names_differ_only_in_case_are_never_mixed(pg: Db) -> None:
    topics = Topics()
    events = [topics.write("T", id=(INT, 1), n=(INT, 1)), topics.write("t", id=(INT, 1), n=(INT, 2))]
    with pg.sink(EVOLVE, DEBEZIUM_SINK) as sink:
        sink.put(events)
        assert "the rows of T would be mixed with those of t" in str(sink.waiting)
        sink.restart({"quote.identifiers": "true"})
        sink.put(events)
        settle(sink)
    assert (pg.rows('"T"'), pg.rows("t")) == ([(1, 1)], [(1, 2)])
