"""The JDBC source on SQLite, the choice of tables, and how far PostgreSQL may be read."""

from __future__ import annotations

import re
import sqlite3
from ast import literal_eval
from collections.abc import Iterator
from datetime import UTC, date, datetime
from decimal import Decimal
from pathlib import Path
from typing import Any

import pytest

from ottla.connect.api import ConfigError, SourceRecord
from ottla.connect.connectors.databases.model import TableName
from ottla.connect.connectors.jdbc.source.fields import numeric_field
from ottla.connect.connectors.jdbc.source.frontier import Frontier
from ottla.connect.connectors.jdbc.source.selection import chosen_tables
from ottla.connect.connectors.jdbc.source.settings import SETTINGS
from ottla.connect.testing import SourceTester

TYPES = """CREATE TABLE orders (
 id INTEGER PRIMARY KEY, amount DECIMAL(10,2), count NUMERIC(4), name VARCHAR(20) NOT NULL, paid BOOLEAN, day DATE,
 at TIMESTAMP, picture BLOB, weight REAL)"""


@pytest.fixture
def database(tmp_path: Path) -> Iterator[sqlite3.Connection]:
    connection = sqlite3.connect(tmp_path / "db")
    connection.execute(TYPES)
    yield connection
    connection.close()


def add(database: sqlite3.Connection, *rows: tuple[Any, ...]) -> None:
    for row in rows:
        marks = ",".join("?" * len(row))
        database.execute(f"INSERT INTO orders VALUES ({marks})", row)
    database.commit()


def source(tmp_path: Path, stored: dict[str, Any] | None = None, **settings: str) -> SourceTester:
    config = {
        "connection.url": f"jdbc:sqlite:{tmp_path / 'db'}",
        "mode": "incrementing",
        "incrementing.column.name": "id",
        "topic.prefix": "shop-",
        "poll.interval.ms": "0",
        **{name.replace("_", "."): value for name, value in settings.items()},
    }
    return SourceTester(
        {"connector.class": "JdbcSource", **config},
        offsets=[(literal_eval(partition), offset) for partition, offset in (stored or {}).items()],
    )


def values(records: list[SourceRecord], field: str) -> list[Any]:
    return [one.value[field] for one in records]


ROW = (5, 12.5, 7, "ä", 1, "2024-02-29", "2024-02-29 12:00:00.5", b"\x00", 0.5)
NULLS = (6, None, None, "", None, None, None, None, None)


def test_columns_become_fields_of_their_types(database: sqlite3.Connection, tmp_path: Path) -> None:
    add(database, ROW, NULLS, (7, 1, 1, "x", 0, 86_400_000, 1500, "text", 2))
    reader = source(tmp_path, db_timezone="Europe/Berlin")
    first, second, third = reader.poll()
    reader.close()
    assert first.value == {
        "id": 5,
        "amount": Decimal("12.5"),
        "count": Decimal(7),
        "name": "ä",
        "paid": True,
        "day": date(2024, 2, 29),
        "at": datetime(2024, 2, 29, 11, 0, 0, 500_000, UTC),
        "picture": b"\x00",
        "weight": 0.5,
    }
    assert second.value == {**dict.fromkeys(first.value), "id": 6, "name": ""}
    assert (third.value["day"], third.value["at"]) == (date(1970, 1, 2), datetime(1970, 1, 1, 0, 0, 1, 500_000, UTC))
    assert (first.topic, first.source_offset) == ("shop-orders", {"incrementing": 5})
    assert first.source_partition == {"protocol": "1", "table": "orders"}
    assert first.value_schema is not None
    assert [(field.name, field.type.kind, field.type.optional) for field in first.value_schema.fields][:3] == [
        ("id", "int64", False),
        ("amount", "decimal", True),
        ("count", "decimal", True),
    ]


def test_numbers_are_mapped_as_asked(database: sqlite3.Connection, tmp_path: Path) -> None:
    add(database, ROW)
    reader = source(tmp_path, numeric_mapping="best_fit")
    (record,) = reader.poll()
    reader.close()
    assert record.value_schema is not None
    assert {
        field.name: field.type.kind for field in record.value_schema.fields if field.name in ("amount", "count")
    } == {
        "amount": "float64",
        "count": "int16",
    }
    assert (record.value["amount"], record.value["count"]) == (12.5, 7)


@pytest.mark.parametrize(
    ("precision", "scale", "mapping", "kind"),
    [
        (18, 0, "none", "decimal"),
        (18, 0, "precision_only", "int64"),
        (19, 0, "best_fit", "decimal"),
        (2, 0, "best_fit", "int8"),
        (9, 0, "best_fit", "int32"),
        (9, 2, "precision_only", "decimal"),
        (20, 2, "best_fit", "decimal"),
        (20, 2, "best_fit_eager_double", "float64"),
    ],
)
def test_numeric_mapping_is_that_of_confluent(precision: int, scale: int, mapping: str, kind: str) -> None:
    field = numeric_field(precision, scale, mapping, optional=False)
    assert field is not None
    assert field[0].kind == kind


def test_rows_are_read_in_batches_and_once(database: sqlite3.Connection, tmp_path: Path) -> None:
    add(database, *((number, *NULLS[1:]) for number in range(5)))
    reader = source(tmp_path, batch_max_rows="2")
    assert [values(reader.poll(), "id") for _ in range(4)] == [[0, 1], [2, 3], [4], []]
    add(database, (9, *NULLS[1:]))
    assert values(reader.poll(), "id") == [9]
    reader.close()


@pytest.mark.parametrize("partition", [{"protocol": "1", "table": "orders"}, {"table": "orders"}])
def test_reading_goes_on_from_offsets_of_confluents_connector(
    database: sqlite3.Connection, tmp_path: Path, partition: dict[str, str]
) -> None:
    add(database, *((number, *NULLS[1:]) for number in range(5)))
    reader = source(tmp_path, {str(partition): {"incrementing": 2}})
    assert values(reader.poll(), "id") == [3, 4]
    reader.close()


def test_new_tables_and_columns_are_found(database: sqlite3.Connection, tmp_path: Path) -> None:
    reader = source(tmp_path, table_poll_interval_ms="0", table_blacklist="hidden")
    add(database, NULLS)
    assert len(reader.poll()) == 1
    database.execute("CREATE TABLE hidden (id INTEGER PRIMARY KEY)")
    database.execute("CREATE TABLE more (id INTEGER PRIMARY KEY)")
    database.execute("INSERT INTO more VALUES (1)")
    database.execute("INSERT INTO hidden VALUES (1)")
    database.execute("ALTER TABLE orders ADD COLUMN note TEXT")
    database.execute("INSERT INTO orders (id, name, note) VALUES (7, 'x', 'new')")
    database.commit()
    assert [(one.topic, one.value.get("note")) for one in reader.poll()] == [
        ("shop-orders", "new"),
        ("shop-more", None),
    ]
    reader.close()


def test_a_table_that_is_missing_does_not_stop_the_others(database: sqlite3.Connection, tmp_path: Path) -> None:
    reader = source(tmp_path, table_poll_interval_ms="0", table_whitelist="later,orders")
    add(database, NULLS)
    assert values(reader.poll(), "id") == [6]
    database.execute("CREATE TABLE later (id INTEGER PRIMARY KEY)")
    database.execute("INSERT INTO later VALUES (1)")
    database.commit()
    assert [one.topic for one in reader.poll()] == ["shop-later"]
    database.execute("DROP TABLE later")
    add(database, (7, *NULLS[1:]))
    assert values(reader.poll(), "id") == [7]
    reader.close()


def test_rows_have_the_columns_of_their_moment(database: sqlite3.Connection, tmp_path: Path) -> None:
    reader = source(tmp_path)
    add(database, NULLS)
    assert len(reader.poll()) == 1
    database.execute("ALTER TABLE orders ADD COLUMN note TEXT")
    database.execute("ALTER TABLE orders RENAME COLUMN name TO title")
    database.execute("INSERT INTO orders (id, title, note) VALUES (7, 'x', 'new')")
    database.commit()
    (record,) = reader.poll()
    assert (record.value["title"], record.value["note"], "name" in record.value) == ("x", "new", False)
    database.execute("ALTER TABLE orders RENAME COLUMN id TO number")
    database.execute("INSERT INTO orders (number, title) VALUES (8, 'y')")
    database.commit()
    with pytest.raises(ConfigError, match="has no column 'id'"):
        reader.poll()
    reader.close()


def test_decimals_that_sqlite_has_calculated_fit_their_column(database: sqlite3.Connection, tmp_path: Path) -> None:
    for number, amount in enumerate(("3 * 1.1", "0.1 + 0.2 - 0.3", "70368744177.33", "3.333")):
        database.execute(f"INSERT INTO orders (id, amount, name) VALUES ({number}, {amount}, '')")
    database.commit()
    reader = source(tmp_path)
    assert values(reader.task.poll(), "amount") == [Decimal("3.3"), 0, Decimal("70368744177.33"), Decimal("3.333")]
    reader.close()


def test_a_fraction_in_a_column_of_whole_numbers_is_not_cut_off(database: sqlite3.Connection, tmp_path: Path) -> None:
    database.execute("INSERT INTO orders (id, count, name) VALUES (1, 3.5, '')")
    database.commit()
    reader = source(tmp_path, numeric_mapping="precision_only")
    with pytest.raises(ValueError, match=r"row 1: column count .*3\.5 is not an integer"):
        reader.poll()
    reader.close()


def test_a_number_is_rounded_to_a_double_only_on_request(database: sqlite3.Connection, tmp_path: Path) -> None:
    database.execute("ALTER TABLE orders ADD COLUMN total NUMERIC")
    database.execute(f"INSERT INTO orders (id, total, name) VALUES (1, {2**53 + 1}, '')")
    database.commit()
    reader = source(tmp_path)
    with pytest.raises(ValueError, match=r"row 1: column total .*9007199254740993 has more digits than a double holds"):
        reader.poll()
    reader.close()
    reader = source(tmp_path, numeric_mapping="best_fit_eager_double")
    assert values(reader.poll(), "total") == [2.0**53]
    reader.close()


def test_a_value_of_another_type_is_told_with_its_place(database: sqlite3.Connection, tmp_path: Path) -> None:
    add(database, (3, "much", *NULLS[2:]))
    reader = source(tmp_path)
    with pytest.raises(ValueError, match="table orders, row 3: column amount"):
        reader.poll()
    reader.close()


@pytest.mark.parametrize(
    ("settings", "reason"),
    [
        ({"table_whitelist": "order"}, "table 'order' does not exist"),
        ({"incrementing_column_name": "nr"}, "has no column 'nr'"),
        ({"incrementing_column_name": "name"}, "is not of an integer type"),
        ({"incrementing_column_name": "day"}, "is not of an integer type"),
        ({"incrementing_column_name": "count"}, "is nullable"),
        ({"connection_url": "jdbc:sqlite:/nowhere/db"}, "file /nowhere/db does not exist"),
        ({"connection_url": "jdbc:sqlite:other.db"}, f"file {re.escape(str(Path.cwd()))}/other.db does not exist"),
    ],
)
@pytest.mark.usefixtures("database")
def test_what_cannot_be_read_is_refused_with_the_reason(tmp_path: Path, settings: dict[str, str], reason: str) -> None:
    with pytest.raises(ConfigError, match=reason):
        source(tmp_path, **settings)


def test_tables_are_chosen_by_their_names_or_the_ends_of_them() -> None:
    tables = [TableName(("shop", space, name)) for space, name in (("public", "a"), ("public", "b"), ("old", "a"))]

    def chosen(**config: str) -> list[str]:
        found, missing = chosen_tables(
            SETTINGS.validate({key.replace("_", "."): config[key] for key in config}), tables
        )
        return [*(one.full for one in found), *missing]

    assert chosen(table_whitelist="b, old.a") == ["shop.public.b", "shop.old.a"]
    assert chosen(table_include_list="a", schema_pattern="publ%") == ["shop.public.a"]
    assert chosen(table_whitelist="none, b") == ["shop.public.b", "none"]
    assert chosen(table_blacklist="public.a") == ["shop.public.b", "shop.old.a"]
    assert chosen(table_include_list=r".*\.public\..*, o", table_exclude_list="[b-z]") == ["shop.public.a", "o"]
    assert chosen(table_blacklist=".*") == chosen(catalog_pattern="s_op") == [table.full for table in tables]
    with pytest.raises(ConfigError, match=r"'a' is ambiguous: it matches shop\.public\.a, shop\.old\.a"):
        chosen(table_whitelist="a")


class Rows:
    """A table of PostgreSQL: the highest number that is committed, and the transactions that write."""

    def __init__(self) -> None:
        self.highest: int | None = None
        self.writers: frozenset[str] = frozenset()
        self.frontier = Frontier()

    def safe(self, after: int) -> int:
        return self.frontier.advance(after, lambda: self.highest, lambda: self.writers)


def test_rows_are_read_when_all_who_wrote_before_have_ended() -> None:
    rows = Rows()
    assert rows.safe(-1) <= -1
    rows.highest, rows.writers = 2, frozenset({"early"})
    assert rows.safe(-1) <= -1
    rows.highest, rows.writers = 4, frozenset({"early", "late"})
    assert rows.safe(-1) <= -1
    rows.writers = frozenset({"late"})
    assert rows.safe(-1) == 2
    assert rows.safe(1) == 2
    # Behind that, the transaction that came later counts.
    assert rows.safe(2) <= 2
    rows.writers = frozenset()
    assert rows.safe(2) == 4


def test_a_connector_that_kafka_connect_stored_may_have_an_empty_topic_prefix(tmp_path: Path) -> None:
    database = sqlite3.connect(tmp_path / "db")
    database.executescript("CREATE TABLE orders (id INTEGER PRIMARY KEY); INSERT INTO orders VALUES (1)")
    database.close()
    config = {"connection.url": f"jdbc:sqlite:{tmp_path / 'db'}", "mode": "incrementing", "topic.prefix": ""}
    task = SourceTester(config | {"connector.class": "JdbcSource", "incrementing.column.name": "id"})
    assert [record.topic for record in task.poll()] == ["orders"]
    task.close()
