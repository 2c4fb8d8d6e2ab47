"""The change events of the PostgreSQL connector, applied by Debezium's sink to a table with the same columns."""

from __future__ import annotations

from collections.abc import Iterable

import pytest

from harness.jdbc_databases import DEBEZIUM_SINK, Db
from harness.postgres import Postgres
from harness.postgres_cdc import column_types
from harness.postgres_cdc.database import CdcDatabase
from ottla.connect.api import SourceRecord

LOSSY = {"timetz", "timetz[]", "integer[]", "numeric[]"}
"""Their events lack the offset, the array's bounds, or trailing zeros."""
EXACT = {"decimal.handling.mode": "string", "interval.handling.mode": "string"}
SINK = {"insert.mode": "upsert", "primary.key.mode": "record_key", "collection.name.format": "${source.table}"}
LARGE = "(SELECT string_agg(md5(n::text), '') FROM generate_series(1, 200) n)"


def apply(target: Db, events: Iterable[SourceRecord]) -> None:
    with target.sink(SINK, DEBEZIUM_SINK) as sink:
        for event in events:
            sink.send("t", event.value, event.value_schema, key=event.key, key_schema=event.key_schema)


def test_every_type_arrives_unchanged(jdbc_postgres: Postgres, pg: Db) -> None:
    types = {name: values for name, values in column_types.VALUES.items() if name not in LOSSY}
    columns = ", ".join(f"c{index} {name}" for index, name in enumerate(types))
    definition = f"{column_types.SETUP} CREATE TABLE t (id int PRIMARY KEY, {columns})"
    pg.run(definition)
    with CdcDatabase(jdbc_postgres) as origin:
        origin.sql(definition)
        source = origin.streaming(EXACT)
        origin.sql("SET DateStyle = ISO; SET TimeZone = UTC; SET extra_float_digits = 3; SET bytea_output = hex")
        origin.sql("SET IntervalStyle = postgres; SET standard_conforming_strings = on")
        for number in range(max(map(len, types.values()))):
            texts = (values[number % len(values)].replace("'", "''") for values in types.values())
            origin.sql(f"""INSERT INTO t VALUES ({number}, '{"', '".join(texts)}')""")
        events = origin.drain(source)
        apply(pg, events)
        captured = ", ".join(f"{name}::text" for name in events[0].value["after"])
        assert len(events[0].value["after"]) > 80
        assert pg.rows(columns=captured) == origin.sql(f"SELECT {captured} FROM t ORDER BY 1")


@pytest.mark.parametrize("settings", [{}, {"hstore.handling.mode": "map", "binary.handling.mode": "base64"}])
def test_unchanged_toast_values_are_kept(jdbc_postgres: Postgres, pg: Db, settings: dict[str, str]) -> None:
    columns = {"t": "text", "b": "bytea", "j": "jsonb", "h": "hstore", "a": "text[]", "i": "int[]", "u": "uuid[]"}
    definition = f"""CREATE EXTENSION hstore;
        CREATE TABLE t (id int PRIMARY KEY, n int, {", ".join(map(" ".join, columns.items()))});
        ALTER TABLE t {", ".join(f"ALTER {name} SET STORAGE EXTERNAL" for name in columns)}"""
    pg.run(definition)
    with CdcDatabase(jdbc_postgres) as origin:
        origin.sql(definition)
        source = origin.streaming(settings)
        origin.sql(
            f"""INSERT INTO t SELECT 1, 1, x, x::bytea, to_jsonb(x), hstore('k', x), ARRAY[x],
            array_fill(1, ARRAY[900]), array_fill(md5('')::uuid, ARRAY[300]) FROM {LARGE} AS large (x)"""
        )
        origin.sql("UPDATE t SET n = 2")
        insert, update = origin.drain(source)
    assert update.value["after"]["t"] == "__debezium_unavailable_value"
    apply(pg, [insert])
    ((_, _, *large),) = pg.rows()
    apply(pg, [update])
    assert pg.rows() == [(1, 2, *large)]
