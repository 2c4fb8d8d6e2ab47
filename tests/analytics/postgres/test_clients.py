"""Each client connects, lists tables and reads every type."""

import asyncio
import json
import math
import subprocess
from datetime import timedelta
from decimal import Decimal
from pathlib import Path

import pytest

import oracle
from analytics.postgres.serving import COLUMNS, ORDER, PASSWORD, every_type
from harness import postgres
from harness.database_servers import programs_of
from ottla.client.sync import Producer

asyncpg = pytest.importorskip("asyncpg")
pandas = pytest.importorskip("pandas")
sqlalchemy = pytest.importorskip("sqlalchemy")


@pytest.fixture(autouse=True)
def only_the_named_topic_is_sampled(sampled, orders):
    yield
    assert sampled <= {orders}


def assert_every_type(row):
    *values, nan = row
    assert values == [*ORDER.values(), ORDER["id"] * 10000, timedelta(days=1, seconds=2.5)]
    assert math.isnan(nan)


def output_of(*command):
    done = subprocess.run(command, capture_output=True, encoding="utf-8", check=False, timeout=120)
    assert (done.returncode, done.stderr) == (0, ""), done.stderr
    return done.stdout


@pytest.mark.parametrize("release", ["system", "postgresql-18"])
def test_psql(served, orders, release):
    programs = postgres.programs() if release == "system" else programs_of(release)
    if programs is None:
        pytest.skip("PostgreSQL is not installed")
    expected = {
        r"\dt": f"public|{orders}|table|ottla",
        r"\d": f"public|{orders}|table|ottla",
        r"\dt+ latest.*": f"latest|{orders}|table|ottla",
        rf"\d {orders}": "price|numeric(30,4)|||\nratio|double precision|||\n",
        rf"\d+ latest.{orders}": "sizes|integer[]|",
        r"\dn": "latest|ottla\npublic|ottla\n",
        r"\l": "ottla|ottla|UTF8|",
        r"\du": "ottla|",
        "SET TIME ZONE 'Asia/Kolkata';" + every_type(orders): (
            '9007199254740993|t|é "x"|12345678901234567890.1230|-Infinity|\\x00ff|1969-12-31|01:02:03.000004|'
            '2024-07-01 15:30:00.000005+05:30|{1,NULL}|{"city":"Oslo"}|{"a":1}|90071992547409930000|'
            "1 day 00:00:02.5|NaN\n"
        ),
    }
    options = [part for command in expected for part in ("-c", command, "-c", r"\echo ---")]
    *outputs, _ = output_of(programs / "psql", served.url, "-XAt", *options).split("---\n")
    for output, text in zip(outputs, expected.values(), strict=True):
        assert text in output
    assert "latest|" not in outputs[0]


@pytest.mark.parametrize("binary", [False, True])
def test_psycopg(client, orders, binary):
    assert (orders,) in client.execute("SELECT tablename FROM pg_tables", binary=binary)
    condition = " AND note = %s AND price = %s AND placed = %s AND id = ANY(%s) AND due < %s"
    arguments = [ORDER["note"], ORDER["price"], ORDER["placed"], [1, ORDER["id"]], "1970-01-01"]
    assert_every_type(client.execute(every_type(orders) + condition, arguments, binary=binary, prepare=True).fetchone())
    with client.transaction(), client.cursor("named", binary=binary) as cursor:
        cursor.execute(f"SELECT {', '.join(ORDER)} FROM latest.{orders} WHERE _key = %s", ["b"])
        assert list(cursor) == [(None,) * len(ORDER)]


async def test_asyncpg(served, orders):
    async with asyncpg.create_pool(served.url, min_size=1, max_size=1) as pool, pool.acquire() as connection:
        await connection.set_type_codec("json", schema="pg_catalog", encoder=json.dumps, decoder=json.loads)
        tables = await connection.fetch(
            "SELECT table_schema FROM information_schema.tables WHERE table_name = $1", orders
        )
        assert sorted(map(tuple, tables)) == [("latest",), ("public",)]
        query = every_type(orders) + " AND id = ANY($1) AND price > $2 AND placed < now() - $3 LIMIT $4"
        # Rounded to the scale of the column, this would equal the price.
        below = ORDER["price"] - Decimal("0.000001")
        assert_every_type(await connection.fetchrow(query, [ORDER["id"]], below, timedelta(days=1), 5))
        async with connection.transaction():
            rows = connection.cursor("FROM range($1)", 5, prefetch=2)
            assert [await connection.fetchval("SELECT $1 + 1", row[0]) async for row in rows] == [1, 2, 3, 4, 5]
        assert await connection.fetchval("SELECT $1::NUMERIC", Decimal("0.12345")) == Decimal("0.12345")
        assert await connection.fetchval("SELECT $1::FLOAT", 0.1) == 0.1
        assert await connection.fetchval("SELECT $1 || 'b'", None) is None


async def test_a_prepared_statement_notices_new_columns(served, ottla_bootstrap, make_ottla_topic):
    def produce(value):
        with Producer(ottla_bootstrap) as producer:
            producer.send(topic, value)

    topic = await asyncio.to_thread(make_ottla_topic)
    await asyncio.to_thread(produce, b'{"n": 1}')
    query = f"SELECT n FROM {topic} ORDER BY n DESC"
    async with asyncpg.create_pool(served.url, min_size=1, max_size=1) as pool, pool.acquire() as connection:
        statement = await connection.prepare(query)
        assert await statement.fetchval() == await connection.fetchval(query) == 1
        await asyncio.to_thread(produce, b'{"n": 2.5}')
        with pytest.raises(asyncpg.InvalidCachedStatementError):
            await statement.fetchval()
        assert await connection.fetchval(query) == Decimal("2.5")


async def test_asyncpg_gets_the_described_numeric_if_the_query_needs_doubles(served):
    async with asyncpg.create_pool(served.url, min_size=1, max_size=1) as pool:
        columns = "var_pop(x), -power(2.0, 'Infinity'), power(2.0, 'NaN')"
        row = await pool.fetchrow(f"SELECT {columns} FROM (VALUES (0), (200000000000)) t(x)")
    assert [f"{value:f}" for value in row] == [str(10**22), "-Infinity", "NaN"]


def test_sqlalchemy_with_pandas(served, orders, request):
    engine = sqlalchemy.create_engine(served.url.replace("postgresql", "postgresql+psycopg"))
    request.addfinalizer(engine.dispose)
    inspector = sqlalchemy.inspect(engine)
    assert {"latest", "public"} <= set(inspector.get_schema_names())
    assert inspector.get_table_names().count(orders) == 1
    assert not inspector.has_table("missing")
    types = {column["name"]: str(column["type"]) for column in inspector.get_columns(orders, schema="latest")}
    assert (types["price"], types["address"], types["sizes"]) == ("NUMERIC(30, 4)", "JSON", "ARRAY")
    frame = pandas.read_sql_table(orders, engine)
    assert list(frame.columns) == COLUMNS
    assert list(frame["placed"].dropna()) == [ORDER["placed"]]
    assert_every_type(pandas.read_sql_query(every_type(orders), engine, coerce_float=False).iloc[0])


def test_pgjdbc(served, orders):
    try:
        # Debezium's jars include the driver.
        class_path = oracle.compiled(Path(__file__).with_name("JdbcClient.java"), against="debezium")
    except oracle.OracleMissing as missing:
        pytest.skip(str(missing))
    url = f"jdbc:postgresql://127.0.0.1:{served.port}/ottla?user=ottla&password={PASSWORD}&prepareThreshold=2"
    options = [
        "-XX:TieredStopAtLevel=1",
        "-Duser.timezone=Europe/Berlin",
        "-Dfile.encoding=UTF-8",
        "-Dstdout.encoding=UTF-8",
    ]
    output = output_of(
        oracle.require_java(), *options, "-cp", class_path, "JdbcClient", url, orders, every_type(orders)
    )
    row = (
        '9007199254740993|true|é "x"|12345678901234567890.1230|-Infinity|00ff|1969-12-31|01:02:03.000004|'
        '2024-07-01T10:00:00.000005Z|[1, null]|{"city":"Oslo"}|{"a":1}|90071992547409930000|1 days 2.5 secs|NaN'
    )
    assert output.splitlines() == [
        "catalogs [ottla]",
        "schemas [information_schema, latest, pg_catalog, public]",
        "tables [latest, public]",
        f"columns [{', '.join(COLUMNS)}]",
        "scale [4]",
        "keys []",
        "references []",
        "indexes []",
        "isolation 2",
        *[row] * 3,
    ]
