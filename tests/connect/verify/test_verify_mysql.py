"""`ottla connect verify` on each kind of MySQL server."""

from collections.abc import Iterator

import pytest

from harness.mariadb import Mariadb
from harness.mysql_cdc import scenario
from harness.mysql_cdc.copies import TABLES, xa_sessions
from harness.mysql_cdc.database import CdcDatabase
from harness.names import unique
from harness.verification import Verifier, differences

pytestmark = pytest.mark.timeout(240)

KEYS = {
    "varbinary(4)": ("x'00ff'", "x'0027'"),
    "varchar(9) CHARSET latin1": ("'é'", "concat('a', char(39), char(92))"),
    "decimal(30,10)": ("-0.0000000001", "12345678901234567890.5"),
    "bigint unsigned": ("1", "18446744073709551615"),
    "float": ("0.1", "1e30"),
    "bit(9)": ("1", "511"),
    "enum('b', 'a')": ("'a'", "'b'"),
    "time(3)": ("'-838:00:00.5'", "'01:02:03'"),
    "timestamp(6)": ("'2024-03-31 02:30:00.5'", "'1999-01-01'"),
}


@pytest.fixture
def database(binlog: Mariadb) -> Iterator[CdcDatabase]:
    with CdcDatabase(binlog) as created:
        yield created


def config(database: CdcDatabase, prefix: str) -> dict[str, str]:
    converters = {"key.converter": "JsonConverter", "value.converter": "JsonConverter"}
    # With heartbeats, an idle connector commits its position at once.
    return database.config({"topic.prefix": prefix, "heartbeat.interval.ms": "100", **converters})


def test_all_column_types_are_equal_from_the_snapshot_and_from_the_stream(
    verifier: Verifier, database: CdcDatabase
) -> None:
    prefix = unique("shop")

    def run(statements: list[str]) -> None:
        database.sql(*(sql.replace("` uuid", "` text") if database.is_mysql else sql for sql in statements))

    run([scenario.SESSION, *scenario.typed_tables(""), *scenario.typed_rows("", 1)])
    with verifier.connector(config(database, prefix)) as name:
        verifier.records(f"{prefix}.{database.name}.types", 6)
        run([*scenario.typed_rows("", 11), *scenario.typed_tables("_new"), *scenario.typed_rows("_new", 1)])
        report = verifier.report(name)
    assert report["verdict"] == "equal", differences(report) or report
    assert sorted(table["rows"] for table in report["tables"]) == [1, 2, 6, 12]


@pytest.mark.soak
def test_rows_are_repaired_whatever_the_types_of_their_keys(verifier: Verifier, database: CdcDatabase) -> None:
    prefix = unique("shop")
    names = [f"k{index}" for index in range(len(KEYS))]
    columns = ", ".join(f"{name} {declaration}" for name, declaration in zip(names, KEYS, strict=True))
    first, second = (", ".join(values) for values in zip(*KEYS.values(), strict=True))
    database.sql(f"CREATE TABLE t ({columns}, v int, PRIMARY KEY ({', '.join(names)}))")
    database.sql(f"INSERT INTO t VALUES ({first}, 0)")
    with verifier.connector(config(database, prefix)) as name:
        verifier.records(f"{prefix}.{database.name}.t", 1)
        database.sql("SET sql_log_bin = 0", "UPDATE t SET v = 1", f"INSERT INTO t VALUES ({second}, 2)")
        recaptured = verifier.report(name, "--repair")
        database.sql("DELETE FROM t WHERE v = 1")
        deleted = verifier.report(name, "--repair")
    for report, kinds in ((recaptured, ["different", "missing"]), (deleted, ["extra"])):
        assert report["verdict"] == "repaired", report
        assert sorted(difference[1] for difference in differences(report)[f"{database.name}.t"]) == kinds


def test_the_rows_of_a_prepared_transaction_are_no_difference(verifier: Verifier, database: CdcDatabase) -> None:
    prefix = unique("shop")
    database.sql(*TABLES)
    with verifier.connector(config(database, prefix)) as name, xa_sessions(database) as sessions:
        verifier.records(f"{prefix}.{database.name}.t", 20)
        sessions.prepare("'x'", "UPDATE t SET v = 1 WHERE id = 1", "INSERT INTO t VALUES (50, 1)")
        verifier.records(f"{prefix}.{database.name}.t", 22)
        prepared = verifier.report(name, "--timeout", "1", "--table", "t")
        sessions.end("'x'", "ROLLBACK")
        ended = verifier.report(name)
    assert (prepared["verdict"], differences(prepared)) == ("unknown", {}), prepared
    assert ended["verdict"] == "equal", ended
