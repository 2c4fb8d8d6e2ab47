"""A snapshot and the stream give the same types and values."""

import random
from typing import Any

import pytest

from harness.mysql_cdc import scenario
from harness.mysql_cdc.database import CdcDatabase, changes, read_until, started

SERVERS_IN_CI = ("mariadb", "mysql-8.4")


def assert_same(database: CdcDatabase, table: str, *inserts: str) -> list[dict[str, Any]]:
    """Compare a connector that reads the definition, one that sees its DDL, and a snapshot. Return the rows."""
    from_ddl = started(database.source())
    database.sql("SET sql_mode = ''", table)
    from_catalog = started(database.source())
    database.sql(*inserts)
    [(count,)] = database.sql("SELECT count(*) FROM t")
    snapshot = database.source().read(count)
    rows = [row for _, row in changes(snapshot)]
    for source in (from_ddl, from_catalog):
        streamed = source.read(count)
        assert repr([row for _, row in changes(streamed)]) == repr(rows)
    return rows


def test_labels_numbers_and_hidden_columns(database: CdcDatabase) -> None:
    columns = (
        "id int KEY, e enum('up 👍', 'what?', 'up 👎'), s set('👍', 'x', '👎'), b boolean DEFAULT true, f float, "
        "fs float(12,3), ds double(30,2), v int AS (id * 2) VIRTUAL, i int DEFAULT 3 INVISIBLE"
    )
    values = (
        "(1, 1, 7, 5, 1234567.1, 1234567.123, 0.07), (2, 2, 4, 0, 1e-30, -0.001, 1e20), (3, 3, 0, 1, 0.1, 0, -2.675)"
    )
    rows = assert_same(
        database, f"CREATE TABLE t ({columns})", f"INSERT INTO t (id, e, s, b, f, fs, ds) VALUES {values}"
    )
    assert [(row["e"], row["s"], row["b"]) for row in rows] == [
        ("up 👍", "👍,x,👎", 5),
        ("what?", "👎", 0),
        ("up 👎", "", 1),
    ]


def test_fractions_of_timestamps(database: CdcDatabase) -> None:
    table = "CREATE TABLE t (at timestamp(3) PRIMARY KEY)"
    insert = "INSERT INTO t VALUES (from_unixtime(60)), (from_unixtime(60.5))"
    assert assert_same(database, table, insert) == [
        {"at": f"1970-01-01T00:01:00.{digits}Z"} for digits in ("000", "500")
    ]


def test_the_delete_of_a_stale_key_has_a_value_for_each_required_column(database: CdcDatabase) -> None:
    types = [name.removesuffix(" null") for name in scenario.COLUMNS if name not in ("uuid", "vector(2)")]
    columns = ", ".join(f"c{index} {name} NOT NULL" for index, name in enumerate(types))
    values = ", ".join(
        values.split("; ")[0] for name, values in scenario.COLUMNS.items() if name.removesuffix(" null") in types
    )
    database.sql(scenario.SESSION, f"CREATE TABLE t (id int KEY, {columns})", f"INSERT INTO t VALUES (1, {values})")
    source = database.source()
    source.read(1)
    database.sql("TRUNCATE t")
    [(operation, row)] = changes(read_until(source, lambda record: record.value is None))
    assert operation == "d"
    assert [name for index, name in enumerate(types) if row[f"c{index}"] is None] == []


@pytest.mark.servers("mariadb")
def test_compressed_columns(database: CdcDatabase) -> None:
    columns = (
        "a varchar(255) COMPRESSED CHARSET latin1, b varchar(999) COMPRESSED, c text COMPRESSED=zlib, d blob COMPRESSED"
    )
    texts = ("''", "'short'", "repeat('é', 255)", "NULL", "repeat('ab', 99)")
    first, *others = (
        f"INSERT INTO t VALUES ({number}, {text}, {text}, {text}, {text})" for number, text in enumerate(texts)
    )
    inserts = (first, *others[:-1], "SET column_compression_zlib_wrap = ON", others[-1])
    rows = assert_same(database, f"CREATE TABLE t (id int KEY, {columns})", *inserts)
    assert [row["a"] for row in rows] == ["", "short", "é" * 255, None, "ab" * 99]


@pytest.mark.servers("mariadb")
def test_addresses(database: CdcDatabase) -> None:
    addresses = ("::", "::1", "::1.2.3.4", "1:0:2:3:4:5:6:7", "1:2:3:4:5:6:7:0", "1:0:0:2:0:0:0:3")
    values = ", ".join(map(str, enumerate(addresses)))
    assert_same(database, "CREATE TABLE t (id int KEY, address inet6)", f"INSERT INTO t VALUES {values}")


@pytest.mark.servers("mysql-8.4", "mysql-9")
def test_json(database: CdcDatabase) -> None:
    numbers = random.Random(1)
    doubles = [f"{digits}e{power}" for power in range(-20, 22) for digits in (1, -2.5, numbers.uniform(1, 9))]
    others = (
        "-0e0, 0e0, now(), now(3), curdate(), CAST('-100:00:01' AS time), x'ff', CAST(repeat('a', 70) AS binary), "
        "CAST(1.50 AS decimal(5,2)), char(1, 8, 12, 47, 127 USING utf8mb4), json_object('b', 1, 'aa', json_array())"
    )
    insert = f"INSERT INTO t VALUES (1, json_array({', '.join(doubles)})), (2, json_array({others}))"
    assert_same(database, "CREATE TABLE t (id int KEY, document json)", insert)


def test_every_character_of_every_character_set(database: CdcDatabase) -> None:
    from ottla.connect.connectors.mysql.charsets import Charsets
    from ottla.connect.connectors.mysql.connection import Connection
    from ottla.connect.connectors.mysql.options import ConnectionOptions

    text = "".join(chr(code) for code in (*range(0xD800), *range(0xE000, 0x10100)))
    encode = f"CONVERT(_utf8mb4 X'{text.encode().hex()}' USING {{}})"
    options = ConnectionOptions.parse(database.source().config.values)
    with Connection(options) as connection:
        charsets = Charsets(connection)
        for name, *_ in connection.query("SHOW CHARACTER SET WHERE charset != 'binary'"):
            stored = encode.format(name)
            [(data, expected)] = connection.rows(f"SELECT CAST({stored} AS binary), CONVERT({stored} USING utf8mb4)")
            decoded = charsets.decoder(name)(data)
            assert len(decoded) == len(expected.decode()), name
            assert [pair for pair in zip(decoded, expected.decode(), strict=True) if pair[0] != pair[1]] == [], name


def test_a_boolean_of_an_earlier_release_stays_one(database: CdcDatabase) -> None:
    database.sql("CREATE TABLE t (id int KEY, b boolean)")
    tinyint = '"declared_type":"TINYINT","length":1'
    offsets = [
        (partition, {"definition": offset["definition"].replace(tinyint, '"declared_type":"BOOLEAN"')})
        if "definition" in offset
        else (partition, offset)
        for partition, offset in started(database.source()).offsets
    ]
    source = database.source(offsets=offsets)
    database.sql("ALTER TABLE t MODIFY b boolean DEFAULT false", "INSERT INTO t VALUES (1, true)")
    assert source.read(1)[0].value["after"]["b"] is True
