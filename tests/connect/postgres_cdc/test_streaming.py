"""Schema changes, bad values, server settings, publications and heartbeats."""

import json
from decimal import Decimal

import pytest

from harness.postgres import Postgres
from harness.postgres_cdc import column_types
from harness.postgres_cdc.database import CdcDatabase, changes, materialized, read_until
from ottla.connect.api import BadRecordError, PermanentError
from ottla.connect.connectors.postgres.settings import SetupError

UNUSUAL = {
    "DateStyle": "German, DMY",
    "TimeZone": "Asia/Kathmandu",
    "IntervalStyle": "sql_standard",
    "bytea_output": "escape",
    "extra_float_digits": "-5",
    "client_encoding": "LATIN1",
    "standard_conforming_strings": "off",
    "default_transaction_isolation": "serializable",
    "search_path": "nowhere",
}


def test_the_settings_of_the_server_change_nothing(server: Postgres) -> None:
    results = []
    for settings in ({}, UNUSUAL):
        with CdcDatabase(server) as database:
            database.sql(column_types.create_tables() + column_types.insert_rows(1))
            for name, value in settings.items():
                database.sql(f"ALTER DATABASE {database.name} SET {name} = '{value}'")
            source = database.source({"include.unknown.datatypes": "true"})
            records = source.read(10)
            database.sql(column_types.insert_rows(101))
            records += database.drain(source)
            rows = [repr(record.value["after"]) for record in records if record.topic == "shop.public.types"]
            results.append((rows, [record.value_schema for record in records]))
    assert len(results[0][0]) == 18
    assert results[0] == results[1]


def test_another_encoding_and_any_identifier(server: Postgres) -> None:
    name, column = 'Größe "%s".\'; --\\', "€\n{0}'\"\\"
    quoted_name, quoted_column = ('"' + text.replace('"', '""') + '"' for text in (name, column))
    with CdcDatabase(server, server.create_database("ENCODING 'WIN1252'")) as database:
        database.sql(
            f"CREATE TABLE {quoted_name} ({quoted_column} text PRIMARY KEY); INSERT INTO {quoted_name} VALUES ('é€')"
        )
        source = database.source({"publication.autocreate.mode": "filtered", "publication.name": 'It\'s "ä", b'})
        records = source.read(1)
        database.sql(f"INSERT INTO {quoted_name} VALUES ('ß')")
        records += database.drain(source)
        assert changes(records) == [("r", {column: "é€"}), ("c", {column: "ß"})]
        assert {record.value["source"]["table"] for record in records} == {name}


def test_each_change_has_the_schema_of_its_time_although_the_connector_lags(database: CdcDatabase) -> None:
    database.sql("CREATE TABLE t (id int PRIMARY KEY, a int, b text)")
    source = database.streaming({"publication.autocreate.mode": "all_tables"})
    source.close()
    for statements in (
        "INSERT INTO t VALUES (1, NULL, 'x')",
        "UPDATE t SET a = 5; ALTER TABLE t ALTER a SET NOT NULL, ALTER a TYPE numeric(4, 1)",
        "INSERT INTO t VALUES (2, 1.5)",
        "ALTER TABLE t DROP b; ALTER TABLE t RENAME id TO number; INSERT INTO t VALUES (3, 2)",
        "CREATE TYPE gone AS ENUM ('g'); CREATE TABLE brief (k gone PRIMARY KEY); INSERT INTO brief VALUES ('g')",
        "DROP TABLE brief; DROP TYPE gone; ALTER TABLE t RENAME TO u; INSERT INTO u VALUES (4, 3)",
    ):
        database.sql(statements)
    source.restart()
    assert [(record.topic, record.key, record.value["after"]) for record in database.drain(source)] == [
        ("shop.public.t", {"id": 1}, {"id": 1, "a": None, "b": "x"}),
        ("shop.public.t", {"id": 1}, {"id": 1, "a": 5, "b": "x"}),
        ("shop.public.t", {"id": 2}, {"id": 2, "a": Decimal("1.5"), "b": None}),
        ("shop.public.t", {"number": 3}, {"number": 3, "a": Decimal("2.0")}),
        ("shop.public.brief", {"k": "g"}, {"k": "g"}),
        ("shop.public.u", {"number": 4}, {"number": 4, "a": Decimal("3.0")}),
        # The backfill of the table under its new name.
        *(
            ("shop.public.u", {"number": number}, {"number": number, "a": Decimal(a)})
            for number, a in enumerate(("5.0", "1.5", "2.0", "3.0"), 1)
        ),
    ]


def test_a_row_that_cannot_be_represented_follows_the_error_policy(database: CdcDatabase) -> None:
    database.sql(
        "CREATE TABLE t (id int PRIMARY KEY, n numeric NOT NULL, secret text); INSERT INTO t VALUES (1, 'NaN', 's')"
    )
    masked = {"column.mask.with.1.chars": "public.t.secret"}
    source = database.source(masked)
    with pytest.raises(BadRecordError, match=r"column public\.t\.n: a decimal cannot be NaN"):
        source.read(1)
    source.close()
    source = database.source(masked | {"errors.tolerance": "all", "errors.deadletterqueue.topic.name": "dead"})
    read_until(source, lambda _: source.dead_letters)
    database.sql("INSERT INTO t VALUES (2, 'Infinity', 's'), (3, 0, 's')")
    assert [row["id"] for _, row in changes(database.drain(source))] == [3]
    dead = [json.loads(record.value) for record in source.dead_letters]
    assert dead == [{"id": "1", "n": "NaN"}, {"id": "2", "n": "Infinity"}]


def test_an_excluded_key_column_stays_in_the_key(database: CdcDatabase) -> None:
    database.sql("CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (7, 1)")
    (record,) = database.source({"column.exclude.list": "public.t.id"}).read(1)
    assert (record.key, record.value["after"]) == ({"id": 7}, {"n": 1})


def test_each_record_is_produced_with_its_own_headers(database: CdcDatabase) -> None:
    database.sql("CREATE TABLE t (id int PRIMARY KEY)")
    source, headers = database.streaming({"tombstones.on.delete": "false"}), []
    database.sql("INSERT INTO t VALUES (1), (2); UPDATE t SET id = 3 WHERE id = 1; INSERT INTO t VALUES (4)")
    while len(headers) < 5:
        source.read(1)
        headers += [next(iter(record.headers))[0].rpartition(".")[2] for record in source.produced]
    context = "connectorLogicalName"
    assert headers == [context, context, "newkey", "oldkey", context]


def test_columns_with_the_same_adjusted_name_are_an_error(database: CdcDatabase) -> None:
    database.sql('CREATE TABLE t ("a b" int PRIMARY KEY, "a-b" int)')
    with pytest.raises(PermanentError, match="both become the field a_b"):
        database.source({"sanitize.field.names": "true"}).read(1)


def test_publication_modes(database: CdcDatabase) -> None:
    database.sql("CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE other (id int)")
    source = database.source({"publication.autocreate.mode": "disabled", "table.include.list": "public.t"})
    with pytest.raises(SetupError, match="the publication dbz_publication does not exist"):
        source.read(1)
    source.restart({"publication.autocreate.mode": "no_tables"})
    read_until(source, lambda _: "public.t is not in the publication" in (source.waiting or ""))
    database.sql("INSERT INTO t VALUES (1)")
    source.restart()
    database.drain(source)
    source.restart({"publication.autocreate.mode": "filtered"})
    assert changes(database.drain(source)) == [("r", {"id": 1})]
    assert database.sql("SELECT tablename::text FROM pg_publication_tables") == [("t",)]


def test_a_table_that_joins_the_publication_while_streaming_is_backfilled(database: CdcDatabase) -> None:
    database.sql("CREATE TABLE t (id int PRIMARY KEY)")
    source = database.streaming({"publication.autocreate.mode": "no_tables"})
    read_until(source, lambda _: source.waiting)
    database.sql("INSERT INTO t VALUES (1)")
    database.sql("ALTER PUBLICATION dbz_publication ADD TABLE t")
    database.sql("INSERT INTO t VALUES (2)")
    assert materialized(database.drain(source), "t") == [(1,), (2,)]


def test_heartbeats_run_the_action_query(database: CdcDatabase) -> None:
    database.sql("CREATE TABLE beats (id serial PRIMARY KEY)")
    settings = {"heartbeat.interval.ms": "20", "heartbeat.action.query": "INSERT INTO beats DEFAULT VALUES"}
    records = read_until(database.source(settings), lambda records: len(changes(records)) >= 2)
    assert records[0].topic == "__debezium-heartbeat.shop"
    assert [row["id"] for _, row in changes(records)][:2] == [1, 2]


def test_a_replication_origin_is_in_the_source(database: CdcDatabase) -> None:
    database.sql("CREATE TABLE t (id int PRIMARY KEY)")
    source = database.streaming()
    database.sql(f"SELECT pg_replication_origin_create('{database.name}')")
    with database.server.connect(database.name) as replica:
        replica.execute("SELECT pg_replication_origin_session_setup(current_database())")
        replica.execute("SELECT pg_replication_origin_xact_setup('0/10', now()); INSERT INTO t VALUES (1)")
    (record,) = source.read(1)
    assert (record.value["source"]["origin"], record.value["source"]["origin_lsn"]) == (database.name, 16)
