"""Queries give the rows that ksqlDB gives, without a broker.

Covers: sql/plan/planner, sql/plan/scan, sql/plan/join, sql/plan/group_by, sql/plan/projection, sql/serde/value_formats,
sql/catalog/sources.
"""

from __future__ import annotations

import json
from typing import Any

import msgspec
import pytest

from ottla.formats.serdes import INTEGER, STRING
from ottla.sql.catalog.metastore import Metastore
from ottla.sql.errors import SqlError
from ottla.sql.plan.planner import STORE, plan, write
from ottla.sql.plan.scan import Context
from ottla.sql.syntax.parser import parse
from ottla.streams.local import LocalRun
from ottla.streams.task import Output
from ottla.streams.topology import Topology

SOURCES = """
CREATE STREAM orders (id INT KEY, user STRING, amount INT) WITH (KAFKA_TOPIC='orders', VALUE_FORMAT='JSON');
CREATE STREAM lines (text STRING) WITH (KAFKA_TOPIC='lines', VALUE_FORMAT='KAFKA');
CREATE TABLE users (id STRING PRIMARY KEY, name STRING, age INT) WITH (KAFKA_TOPIC='users', VALUE_FORMAT='JSON');
"""


class Running:
    """One persistent query: records go in, what it writes comes out."""

    def __init__(self, statement: str) -> None:
        self.metastore = Metastore()
        for offset, parsed in enumerate(parse(SOURCES + statement)):
            (record,) = self.metastore.decide(parsed).records
            self.metastore.apply(record, offset)
        (query,) = self.metastore.queries.values()
        self.sink = query.sink
        self.skipped: list[str] = []
        topology = Topology("test")
        context = Context(
            find=self.metastore.find, topology=topology, skipped=lambda topic, _: self.skipped.append(topic)
        )
        self.planned = plan(query.statement.query, context)
        write(self.planned, query.sink, None)
        self._written: list[tuple[Any, Any]] = []
        self.times: list[int] = []
        self._run = LocalRun(topology, 2, self._take)

    def send(self, topic: str, key: Any, value: Any, timestamp: int = 1) -> list[tuple[Any, Any]]:
        """Send a record. Return the records that follow from it."""
        self._written.clear()
        data = value if value is None or isinstance(value, bytes) else json.dumps(value).encode()
        name = None if key is None else (INTEGER if isinstance(key, int) else STRING).serialize(key)
        self._run.send(topic, name, data, timestamp)
        return list(self._written)

    def state(self) -> dict[Any, Any]:
        """Return the rows that a look-up would find."""
        assert self.planned.row_of is not None
        found = {key: self.planned.row_of(key, state) for key, state in self._run.items(STORE)}
        return {key: row for key, row in found.items() if row is not None}

    def _take(self, output: Output) -> None:
        assert output.topic == self.sink.topic
        key, value = self.sink.key_serde(), self.sink.value_serde(None)
        for one, data, timestamp in zip(output.keys, output.values, output.timestamps, strict=True):
            row = None if data is None else value.deserialize(data)
            self._written.append((None if one is None else key.deserialize(one), row))
            self.times.append(timestamp)


def test_a_stream_is_filtered_and_projected() -> None:
    query = Running("CREATE STREAM big AS SELECT id, amount * 2 AS twice FROM orders WHERE amount > 10;")
    assert query.send("orders", 1, {"amount": 11}) == [(1, {"TWICE": 22})]
    assert query.send("orders", 2, {"amount": 1}) == []
    assert query.send("orders", 3, None) == []


def test_records_without_a_key_or_a_value_stay_in_a_stream() -> None:
    query = Running("CREATE STREAM copy AS SELECT * FROM orders;")
    assert query.send("orders", 1, None) == [(1, None)]
    assert query.send("orders", None, {"user": "ann"}) == [(None, {"USER": "ann", "AMOUNT": None})]


def test_a_record_that_cannot_be_read_is_skipped() -> None:
    query = Running("CREATE STREAM copy AS SELECT * FROM orders;")
    assert query.send("orders", 1, b"{") == []
    assert query.send("orders", "longer than four bytes", {}) == []
    assert query.send("orders", 1, {"amount": "many"}) == []
    assert query.skipped == ["orders"] * 3
    assert query.send("orders", 1, {"amount": "5"}) == [(1, {"USER": None, "AMOUNT": 5})]


def test_rows_are_grouped_under_a_new_key() -> None:
    query = Running(
        "CREATE TABLE t AS SELECT user, COUNT(*) AS n, SUM(amount) AS total, AVG(amount) AS mean "
        "FROM orders GROUP BY user;"
    )
    assert query.send("orders", 1, {"user": "ann", "amount": 3}, 50) == [("ann", {"N": 1, "TOTAL": 3, "MEAN": 3.0})]
    assert query.send("orders", 2, {"user": "ann"}, 40) == [("ann", {"N": 2, "TOTAL": 3, "MEAN": 3.0})]
    assert query.send("orders", 3, {"user": None, "amount": 1}) == []
    assert query.send("orders", 3, None) == []
    assert query.times == [50, 50]
    assert [str(column.type) for column in query.sink.columns] == ["STRING", "BIGINT", "INTEGER", "DOUBLE"]
    assert query.state() == {"ann": {"USER": "ann", "N": 2, "TOTAL": 3, "MEAN": 3.0, "ROWTIME": 50}}


def test_results_of_aggregates_are_computed_with() -> None:
    query = Running(
        "CREATE TABLE t AS SELECT id, 100 * SUM(amount) / COUNT(*) AS cents "
        "FROM orders GROUP BY id HAVING SUM(amount) > 5;"
    )
    assert query.send("orders", 1, {"amount": 4}) == []
    assert query.send("orders", 1, {"amount": 4}) == [(1, {"CENTS": 400})]
    assert query.send("orders", 1, {"amount": -9}) == [(1, None)]
    assert query.send("orders", 1, {"amount": -9}) == []
    assert query.state() == {}


def test_a_sum_overflows_as_in_java() -> None:
    query = Running("CREATE TABLE t AS SELECT id, SUM(amount) AS total FROM orders GROUP BY id;")
    query.send("orders", 1, {"amount": 2**31 - 1})
    assert query.send("orders", 1, {"amount": 1}) == [(1, {"TOTAL": -(2**31)})]


@pytest.mark.parametrize("aggregate", ["SUM(CAST(amount AS DOUBLE))", "AVG(amount)"])
def test_doubles_without_a_value_give_a_double(aggregate: str) -> None:
    query = Running(f"CREATE TABLE t AS SELECT id, {aggregate} AS result FROM orders GROUP BY id;")
    query.send("orders", 1, {"user": "ann"})
    assert repr(query.state()[1]["RESULT"]) == "0.0"


def test_a_table_deletes_what_is_not_selected_any_more() -> None:
    query = Running("CREATE TABLE adults AS SELECT id, name FROM users WHERE age >= 18;")
    assert query.send("users", "ann", {"name": "Ann", "age": 17}) == []
    assert query.send("users", "ann", {"name": "Ann", "age": 18}) == [("ann", {"NAME": "Ann"})]
    assert query.state() == {"ann": {"ID": "ann", "NAME": "Ann", "ROWTIME": 1}}
    assert query.send("users", "ann", {"name": "Ann", "age": 1}) == [("ann", None)]
    assert query.send("users", "ann", None) == []
    assert query.send("users", None, {"name": "nobody", "age": 40}) == []


def test_a_deleted_key_leaves_the_table() -> None:
    query = Running("CREATE TABLE copy AS SELECT * FROM users;")
    query.send("users", "ann", {"name": "Ann"})
    assert query.send("users", "ann", None) == [("ann", None)]
    assert query.state() == {}


def test_a_stream_meets_the_table_by_another_column() -> None:
    query = Running("CREATE STREAM named AS SELECT o.id AS order_id, u.* FROM orders o JOIN users u ON o.user = u.id;")
    assert [column.name for column in query.sink.columns if column.is_key] == ["U_ID"]
    assert query.send("orders", 1, {"user": "ann"}) == []
    query.send("users", "ann", {"name": "Ann", "age": 30})
    assert query.send("orders", 2, {"user": "ann"}, 2) == [("ann", {"ORDER_ID": 2, "U_NAME": "Ann", "U_AGE": 30})]


def test_a_left_join_keeps_what_meets_nothing() -> None:
    query = Running("CREATE STREAM named AS SELECT user, name FROM orders LEFT JOIN users ON orders.user = users.id;")
    assert query.send("orders", 1, {"user": "ann"}) == [("ann", {"NAME": None})]


def test_a_star_over_a_join_has_names_with_their_source() -> None:
    query = Running("CREATE STREAM named AS SELECT * FROM orders o JOIN users ON CAST(o.id AS STRING) = users.id;")
    names = ["USERS_ID", "O_ID", "O_USER", "O_AMOUNT", "USERS_NAME", "USERS_AGE"]
    assert [column.name for column in query.sink.columns] == names
    query.send("users", "5", {"name": "Eve"})
    ((key, row),) = query.send("orders", 5, {"user": "x"}, 2)
    assert (key, row["O_ID"], row["USERS_NAME"]) == ("5", 5, "Eve")


def test_names_that_are_shared_get_their_source() -> None:
    query = Running("CREATE STREAM s AS SELECT o.id, u.id, age, 1, 2 FROM orders o JOIN users u ON o.user = u.id;")
    assert [column.name for column in query.sink.columns] == ["U_ID", "O_ID", "AGE", "KSQL_COL_0", "KSQL_COL_1"]


def test_one_value_column_is_written_as_java_writes_it() -> None:
    query = Running("CREATE STREAM loud AS SELECT UCASE(text) AS text FROM lines;")
    assert query.sink.value_format == "KAFKA"
    assert query.send("lines", None, b"tea") == [(None, {"TEXT": "TEA"})]


def test_separated_values_come_back() -> None:
    query = Running("CREATE STREAM d WITH (FORMAT='DELIMITED', KEY_FORMAT='KAFKA') AS SELECT * FROM orders;")
    row = {"USER": 'a "b", c\nd', "AMOUNT": None}
    assert query.send("orders", 1, row) == [(1, row)]


@pytest.mark.parametrize(
    ("statement", "message"),
    [
        ("CREATE TABLE t AS SELECT user FROM orders;", "this query produces a stream: use CREATE STREAM"),
        ("CREATE STREAM t AS SELECT user, COUNT(*) FROM orders GROUP BY user;", "produces a table: use CREATE TABLE"),
        ("CREATE STREAM t AS SELECT amount FROM orders;", "T must include the key column: select ID"),
        ("CREATE STREAM t AS SELECT id FROM orders;", "T needs at least one value column"),
        ("CREATE STREAM t AS SELECT id, amount, user AS amount FROM orders;", "duplicate column name 'AMOUNT'"),
        ("CREATE STREAM t AS SELECT id, NULL AS x FROM orders;", "column 'X' has no type: write CAST"),
        ("CREATE STREAM t AS SELECT id, COUNT(*) FROM orders;", "an aggregate such as COUNT needs a GROUP BY"),
        ("CREATE STREAM t AS SELECT * FROM orders WHERE amount;", "WHERE needs a condition, not INTEGER"),
        ("CREATE STREAM t AS SELECT * FROM orders HAVING true;", "HAVING needs a GROUP BY"),
        ("CREATE TABLE t AS SELECT COUNT(*) FROM orders GROUP BY user;", "must be in the SELECT list"),
        ("CREATE TABLE t AS SELECT user, amount FROM orders GROUP BY user;", "AMOUNT is neither in GROUP BY nor"),
        ("CREATE TABLE t AS SELECT user, SUM(user) FROM orders GROUP BY user;", "SUM takes a number, not STRING"),
        (
            """CREATE STREAM m (k STRING, v MAP<STRING, INT>) WITH (VALUE_FORMAT='JSON');
            CREATE TABLE t AS SELECT k, MIN(v) FROM m GROUP BY k;""",
            "values of type MAP<STRING, INTEGER> cannot be ordered",
        ),
        ("CREATE STREAM t AS SELECT * FROM orders o JOIN users u ON o.user = u.name;", r"ON ... = U.ID"),
        ("CREATE STREAM t AS SELECT * FROM orders o JOIN users u ON o.id = u.id;", "compares INTEGER with STRING"),
        ("CREATE STREAM t AS SELECT * FROM orders o JOIN orders p ON o.id = p.id;", "a stream-stream join"),
        (
            "CREATE STREAM t WITH (KAFKA_TOPIC='orders') AS SELECT * FROM orders;",
            "cannot read from and write to the same topic",
        ),
        ("CREATE STREAM t AS SELECT id, user FROM orders LIMIT 3;", "LIMIT is only supported in push and pull queries"),
        ("CREATE STREAM t AS SELECT * FROM other;", "unknown stream or table 'OTHER'; available: LINES, ORDERS"),
        ("CREATE STREAM t WITH (COLOUR='red') AS SELECT * FROM orders;", r"WITH \(COLOUR=...\) is not supported yet"),
    ],
)
def test_a_query_that_cannot_run_is_refused(statement: str, message: str) -> None:
    with pytest.raises(SqlError, match=message):
        Running(statement)


def test_a_query_of_a_client_keeps_a_limited_number_of_keys() -> None:
    metastore = Running("CREATE STREAM copy AS SELECT * FROM orders;").metastore
    (parsed,) = parse("SELECT user, COUNT(*) FROM orders GROUP BY user EMIT CHANGES;")
    topology = Topology("push")
    plan(parsed.statement, Context(find=metastore.find, topology=topology, keys_max=2))  # type: ignore[arg-type]
    run = LocalRun(topology, 1, lambda _: None)
    for user in ("ann", "ben", "ann"):
        run.send("orders", None, msgspec.json.encode({"user": user}), 1)
    with pytest.raises(SqlError, match="more than 2 keys"):
        run.send("orders", None, b'{"user": "cid"}', 1)
