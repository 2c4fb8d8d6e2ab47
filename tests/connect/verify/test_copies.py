"""`ottla connect copy`, `progress` and `resync`, and `verify` between the two databases."""

import io
import json
import random
import re
import sqlite3
from collections import Counter
from collections.abc import Iterator
from contextlib import closing, contextmanager, redirect_stderr, redirect_stdout
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from harness import mariadb
from harness.jdbc_databases import Db
from harness.mariadb import Mariadb
from harness.names import unique
from harness.postgres import Postgres
from harness.postgres_cdc import column_types
from harness.processes import wait_until
from harness.verification import SECONDS, Verifier, differences, writing
from ottla.cli.main import run
from ottla.client import ConfigResource
from ottla.client.sync import Admin, Consumer, Producer
from ottla.connect.config.allowed_directories import AllowedDirectories
from ottla.connect.connectors.databases.drivers import connect
from ottla.connect.copies.urls import parse_source
from ottla.connect.verify.copy.queries import Selection
from ottla.connect.verify.copy.sides import DatabaseSide

pytestmark = pytest.mark.timeout(300)

PASSWORD = "s3cr3t%2Fword"
SHOP = """
CREATE TABLE plans (
    id int PRIMARY KEY, period interval, opens timetz, code text, price numeric, scan bytea, at timestamptz,
    terms json, drafts json[]);
INSERT INTO plans VALUES (1, '1 year 1 mon -2 days 03:00', '10:00+05:30', '01234', 1.5, NULL, '2024-01-02 03:04:05.5');
INSERT INTO plans (id, scan) SELECT 2, string_agg(sha256(n::text::bytea), '') FROM generate_series(1, 60000) n;
INSERT INTO plans (id, code) SELECT n, n FROM generate_series(10, 300) n;
UPDATE plans SET terms = '{"b":1,  "a":2}', drafts = ARRAY['{"b":1,"b":2}'::json] WHERE id = 1;
CREATE TABLE history (delta int, note text, span interval);
INSERT INTO history VALUES (1, 'a', '1 mon'), (1, 'a', '1 mon'), (1, 'a', '30 days'), (2, NULL, NULL);
CREATE SCHEMA "Audit"; CREATE TABLE "Audit".plans ("Who" text PRIMARY KEY); INSERT INTO "Audit".plans VALUES ('me');
CREATE TABLE unused (id int PRIMARY KEY)
"""
MEASURES = """
CREATE TABLE measures (id numeric PRIMARY KEY, level numeric(8, 2) NOT NULL DEFAULT 1, grid int[], tags text[], n int);
INSERT INTO measures VALUES (1.50, 'NaN', '{{1,2},{3,NULL}}', '[0:1]={"a,\\"b",NULL}', 1),
    ('Infinity', 2, '{}', NULL, 2);
CREATE DOMAIN document AS json;
ALTER TABLE plans ADD draft document; ALTER TABLE history ADD country char(3) DEFAULT 'd';
UPDATE plans SET draft = '{"b":1,  "a":2}' WHERE id = 1;
CREATE TABLE countries (code char(3) PRIMARY KEY, seen char(2)[]);
INSERT INTO countries VALUES ('d', '{a}'), ('f', '{}')
"""


def ottla(verifier: Verifier, *arguments: str, code: int = 0) -> str:
    """Return all that `ottla connect` has printed."""
    output = io.TextIOWrapper(io.BytesIO(), write_through=True)
    with redirect_stdout(output), redirect_stderr(output):
        actual = run(["connect", *arguments, "--url", verifier.worker.url])
    output.seek(0)
    text = output.read()
    assert actual == code, text
    assert "s3cr3t" not in text
    return text


@contextmanager
def copying(verifier: Verifier, source: str, target: str, *options: str) -> Iterator[str]:
    name = unique("copy")
    try:
        ottla(verifier, "copy", source, target, "--name", name, *options)
        yield name
    finally:
        for kind in ("sink", "source"):
            verifier.worker.ask("DELETE", f"/connectors/{name}-{kind}")


@contextmanager
def database_in(server: Postgres | Mariadb) -> Iterator[Db]:
    name = server.create_database()
    with closing(server.connect(name)) as connection:
        if isinstance(server, Postgres):
            yield Db("postgres", f"postgresql://test:{PASSWORD}@127.0.0.1:{server.port}/{name}", connection)
        else:
            yield Db("mysql", f"mysql://{mariadb.USER}:{mariadb.PASSWORD}@127.0.0.1:{server.port}/{name}", connection)


def texts(database: Db, table: str) -> Counter[str] | None:
    """Return the rows of a table in PostgreSQL, or None while it does not exist."""
    if database.run(f"SELECT to_regclass('{table}') IS NULL") == [(True,)]:
        return None
    return Counter(row for (row,) in database.run(f"SELECT md5(whole::text) FROM {table} whole"))


def wait_until_equal(source: Db, copy: Db, *tables: str) -> None:
    for table in tables:
        wait_until(lambda: texts(source, table) == texts(copy, table), seconds=SECONDS, what=f"the copy of {table}")  # noqa: B023


def wait_for_status(verifier: Verifier, name: str, pattern: str) -> None:
    wait_until(lambda: re.search(pattern, ottla(verifier, "progress", name)), seconds=SECONDS, what=pattern)


def verdicts(report: dict[str, Any]) -> dict[str, str]:
    return {table["table"]: table["verdict"] for table in report["tables"]}


def test_a_postgres_database_is_copied_exactly_verified_and_copied_afresh(
    verifier: Verifier, postgres: Postgres
) -> None:
    with database_in(postgres) as shop, database_in(postgres) as copy:
        shop.run(SHOP, MEASURES)
        with copying(verifier, shop.url, copy.url) as name, Admin(verifier.bootstrap) as admin:
            for table in ("plans", "history", "measures", '"Audit".plans'):  # The command has waited for them.
                assert texts(copy, table) == texts(shop, table)
            assert copy.run("SELECT code FROM countries WHERE code = 'd' AND seen[1] = 'a'") == [("d  ",)]
            progress = {row["table"]: row for row in json.loads(ottla(verifier, "progress", name, "-o", "json"))}
            assert {table: row["phase"] for table, row in progress.items()} == dict.fromkeys(
                ["Audit.plans", *(f"public.{t}" for t in ("countries", "history", "measures", "plans", "unused"))],
                "streaming",
            )
            topics = [ConfigResource("topic", progress[table]["topic"]) for table in ("public.plans", "public.history")]
            described = admin.describe_configs(topics, names=["cleanup.policy"])
            assert [described[topic][0].value for topic in topics] == ["compact", "delete"]

            shop.run("DELETE FROM history WHERE ctid = '(0,2)'", "DELETE FROM countries WHERE code = 'f'")
            shop.run("UPDATE history SET note = 'b' WHERE delta = 2")
            shop.run("UPDATE plans SET price = 2 WHERE id = 2", "DELETE FROM plans WHERE id = 10")
            shop.run("INSERT INTO history (note) SELECT string_agg(md5(n::text), '') FROM generate_series(1, 150000) n")
            shop.run("UPDATE history SET delta = 3 WHERE length(note) > 9")
            shop.run("ALTER TABLE measures ALTER grid TYPE bigint[], ALTER n TYPE numeric")
            shop.run("INSERT INTO measures VALUES ('-Infinity', 'NaN', '{{{5000000000}}}', '{{a},{b}}', 2.0)")
            shop.run('ALTER TABLE "Audit".plans ADD unused text')
            wait_until_equal(shop, copy, "plans", "history", "countries", "measures", '"Audit".plans')

            copy.run("UPDATE plans SET code = '1234', period = '1 year 28 days 03:00' WHERE id = 1")
            copy.run("UPDATE plans SET terms = terms::jsonb WHERE id = 1")
            copy.run("DELETE FROM plans WHERE id = 11", "INSERT INTO plans (id) VALUES (10)")
            copy.run("INSERT INTO history VALUES (2, 'b', NULL, NULL)")

            def write(number: int) -> None:
                shop.run(f"UPDATE plans SET price = {number} WHERE id IN (20, {21 + number % 200})")
                shop.run(f"INSERT INTO history (delta) VALUES ({100 + number})")
                shop.run("DELETE FROM plans WHERE id = 5" if number % 2 else "INSERT INTO plans (id) VALUES (5)")

            with writing(write):
                report = verifier.report(name)
                for table in ("public.plans", "history"):
                    ottla(verifier, "resync", name, table)
            assert differences(report) == {
                "public.plans": [
                    ({"id": 1}, "different", "period", "code", "terms"),
                    ({"id": 10}, "extra"),
                    ({"id": 11}, "missing"),
                ],
                "public.history": [({"delta": 2, "note": "b", "span": None, "country": None}, "extra")],
            }
            assert [table["reason"] for table in report["tables"]] == [None] * 6
            assert (report["compared"], report["indirect_reason"]) == ("databases", None)
            wait_until_equal(shop, copy, "plans", "history")
            assert set(verdicts(verifier.report(name)).values()) == {"equal"}
            assert "is ambiguous" in ottla(verifier, "resync", name, "plans", code=1)


def test_a_table_without_a_key_follows_its_source_through_restarts_and_migrations(
    verifier: Verifier, postgres: Postgres
) -> None:
    generator = random.Random(7)
    with database_in(postgres) as shop, database_in(postgres) as copy:
        shop.run("CREATE TABLE log (n int, code int)", "INSERT INTO log SELECT n % 5, 0 FROM generate_series(1, 50) n")

        def write(_: int) -> None:
            n = generator.randrange(5)
            one = f"ctid = (SELECT min(ctid) FROM log WHERE n = {n})"
            statements = [
                f"INSERT INTO log VALUES ({n})",
                f"DELETE FROM log WHERE {one}",
                f"UPDATE log SET n = 4 - n WHERE {one}",
            ]
            shop.run(generator.choice(statements))

        with copying(verifier, shop.url, copy.url) as name:
            with writing(write):
                ottla(verifier, "resync", name, "log")
                # The sink reads all events a second time.
                ottla(verifier, "offsets", f"{name}-sink", "--reset", "--yes")
            wait_until_equal(shop, copy, "log")
            for migration in (
                "ALTER TABLE log ALTER code TYPE text USING '0' || n",
                "TRUNCATE log; INSERT INTO log VALUES (1, '01'), (2, '02')",
                "UPDATE log SET code = '3' WHERE n = 1",  # The copy gets an index that the next one cannot have.
                "ALTER TABLE log ALTER code TYPE int USING n, ADD PRIMARY KEY (n); UPDATE log SET code = 7",
            ):
                shop.run(migration)
                wait_until_equal(shop, copy, "log")
            wait_until(lambda: " is " not in ottla(verifier, "progress", name), seconds=SECONDS, what="clear statuses")


def test_mysql_is_copied_exactly_and_repaired(verifier: Verifier, mysql: Mariadb, postgres: Postgres) -> None:
    with database_in(mysql) as shop, database_in(postgres) as copy:
        shop.run(
            "CREATE TABLE pages (id bigint unsigned PRIMARY KEY, spent time, ratio float, at datetime(6), b bit(9))",
            f"INSERT INTO pages VALUES ({2**64 - 1}, '-838:59:59', 0.1234567, '2024-01-02 03:04:00.10', 257)",
            "INSERT INTO pages (id) VALUES (1)",
            "CREATE TABLE pagers (id int PRIMARY KEY, scan longblob, seen date, due datetime NOT NULL)",
            "INSERT INTO pagers VALUES (1, repeat('x', 5000000), NULL, now())",
            "CREATE TABLE visits (page varchar(9))",
            "INSERT INTO visits VALUES ('a'), ('a'), ('A')",
            "CREATE TABLE other (id int PRIMARY KEY)",
        )
        with copying(verifier, shop.url, copy.url, "--table", "pag*", "--table", "visits") as name:
            assert copy.run("SELECT id::text, spent::text FROM pages WHERE id > 1") == [(str(2**64 - 1), "-838:59:59")]
            assert verdicts(verifier.report(name)) == dict.fromkeys(("pagers", "pages", "visits"), "equal")
            shop.run("DELETE FROM visits WHERE BINARY page = 'a' LIMIT 1")
            wait_until(lambda: sorted(copy.run("TABLE visits")) == [("A",), ("a",)], seconds=SECONDS, what="the delete")
            assert "zero date" not in ottla(verifier, "progress", name)
            shop.run("SET sql_mode = ''", "UPDATE pagers SET seen = '0000-00-00', due = '2020-02-00'")
            for column in ("seen", "due"):
                wait_for_status(verifier, name, f"pagers may differ from the table: .*column {column} were changed")
            copy.run("UPDATE pages SET ratio = 0.123457")
            report = verifier.report(name, "--repair", "--table", "pages")
    assert report["verdict"] == "repaired"
    assert differences(report) == {"pages": [({"id": key}, "different", "ratio") for key in (1, 2**64 - 1)]}


@pytest.mark.parametrize("key", [[0], [1, 4]])
def test_equal_rows_have_equal_checksums_in_both_databases(mysql: Mariadb, postgres: Postgres, key: list[int]) -> None:
    """Otherwise the result is still right, but all rows are fetched."""
    rows = "(-1, 'é', 1.50, '2024-01-02 03:04:00.10', '2024-01-02', 'b'), (2, '', NULL, NULL, '1999-12-31', NULL)"
    sums = []
    for server, moment, binary in ((mysql, "datetime(6)", "blob"), (postgres, "timestamp", "bytea")):
        with database_in(server) as database:
            database.run(f"CREATE TABLE t (id int, name text, price decimal(9, 2), at {moment}, day date, b {binary})")
            database.run(f"INSERT INTO t VALUES {rows}")
            address = parse_source(database.url).address
            with closing(DatabaseSide(partial(connect, address, AllowedDirectories()))) as side:
                columns = side.columns(["t"])
                selection = Selection(
                    dialect=side.dialect, table="t", columns=columns, key=key, has_integer_key=key == [0]
                )
                sums.append(side.checksums(selection))
    assert sums[0] == sums[1]
    assert len(sums[0]) == 2


def test_another_run_keeps_masks_and_tables_and_verify_says_what_it_has_compared(
    verifier: Verifier, postgres: Postgres
) -> None:
    with database_in(postgres) as shop, database_in(postgres) as copy:
        for table in ("users", "hidden"):
            shop.run(f"CREATE TABLE {table} (id int PRIMARY KEY, ssn text); INSERT INTO {table} VALUES (1, 'a')")
        mask = ("--source-config", "column.mask.with.3.chars=public.users.ssn")
        with copying(verifier, shop.url, copy.url, "--table", "users", *mask) as name:
            ottla(verifier, "copy", shop.url, copy.url, "--name", name, "--sink-config", "batch.size=9")
            shop.run("INSERT INTO users VALUES (2, 'b')")
            wait_until(lambda: len(copy.rows("users")) == 2, seconds=SECONDS, what="the second row")
            assert (copy.rows("users"), texts(copy, "hidden")) == ([(1, "***"), (2, "***")], None)
            printed = ottla(verifier, "verify", name)
            assert "compared the topics with the sink's tables\nno source database was read: " in printed
            assert "column.mask.with" in printed
            copy.run("COMMENT ON COLUMN users.id IS NULL")  # The sink no longer takes the table for its own.
            assert re.search("warning: .* was not rebuilt", ottla(verifier, "resync", name, "users"))
            ottla(verifier, "copy", shop.url, copy.url, "--name", name, "--table", "users", "--table", "hidden")
            assert texts(copy, "hidden") == texts(shop, "hidden")  # The command has waited for the added table.
            printed = ottla(verifier, "copy", shop.url, copy.url, "--name", name, "--table", "users", "--no-wait")
            assert "warning: no longer copying public.hidden: " in printed


def test_values_that_another_database_cannot_hold_are_named(
    verifier: Verifier, postgres: Postgres, tmp_path: Path
) -> None:
    with database_in(postgres) as shop:
        shop.run("CREATE TABLE t (code char(3) PRIMARY KEY, level numeric, grid int[])")
        shop.run("INSERT INTO t VALUES ('d', 'NaN', '{{1},{2}}')")
        with copying(verifier, shop.url, f"sqlite:{tmp_path}/copy.db") as name:
            for column in ("level", "grid"):
                wait_for_status(verifier, name, f"values of the column {column} were written as null")
    with closing(sqlite3.connect(tmp_path / "copy.db")) as copy:
        assert copy.execute("SELECT * FROM t").fetchall() == [("d", None, None)]


def test_verify_answers_for_equal_tables_despite_a_bad_table_and_a_failed_sink(
    verifier: Verifier, postgres: Postgres
) -> None:
    with database_in(postgres) as shop, database_in(postgres) as copy:
        shop.run(*(f"CREATE TABLE {table} (id int PRIMARY KEY); INSERT INTO {table} VALUES (1)" for table in "abc"))
        with copying(verifier, shop.url, copy.url) as name:
            copy.run("DROP TABLE b", "CREATE VIEW b AS SELECT pg_terminate_backend(pg_backend_pid())::int AS id")
            with Producer(verifier.bootstrap) as producer:
                producer.send(f"{name}.public.b", b"no JSON", key=b"1")
            wait_for_status(verifier, name, "sink is FAILED")
            report = verifier.report(name)
    assert verdicts(report) == {"public.a": "equal", "public.b": "unknown", "public.c": "equal"}


def test_the_check_of_either_side_keeps_the_copy_from_being_created(verifier: Verifier, postgres: Postgres) -> None:
    role = unique("writer").replace("-", "_")
    with database_in(postgres) as shop, database_in(postgres) as copy:
        shop.run("CREATE TABLE t (id int PRIMARY KEY)", f"CREATE ROLE {role} LOGIN")
        copy.run("REVOKE CREATE ON SCHEMA public FROM public")
        printed = ottla(verifier, "copy", shop.url, copy.url.replace("test:", f"{role}:"), code=1)
        assert f'GRANT CREATE ON SCHEMA "public" TO "{role}";' in printed
        assert "no table matches --table u*" in ottla(verifier, "copy", shop.url, copy.url, "--table", "u*", code=1)
        assert "does not exist" in ottla(verifier, "copy", f"{shop.url}_absent", copy.url, code=1)
        assert "the same database" in ottla(verifier, "copy", shop.url, shop.url, code=2)
        assert "pass two URLs" in ottla(verifier, "copy", shop.url, copy.url, copy.url, code=2)
        assert shop.run("SELECT count(*) FROM pg_publication") == [(0,)]
    assert not [name for name in verifier.worker.ask("GET", "/connectors")[1] if "-to-" in name]


@pytest.mark.soak
def test_a_delete_that_compaction_has_removed_is_noticed(verifier: Verifier, postgres: Postgres) -> None:
    eager = ("min.compaction.lag.ms=0", "delete.retention.ms=100", "segment.ms=100", "min.cleanable.dirty.ratio=0")
    settings = ["tombstones.on.delete=true", *(f"topic.creation.default.{setting}" for setting in eager)]
    options = [word for setting in settings for word in ("--source-config", setting)]
    with database_in(postgres) as shop, database_in(postgres) as copy:
        shop.run("CREATE TABLE t (id int PRIMARY KEY)", "INSERT INTO t VALUES (-1), (0)")
        with copying(verifier, shop.url, copy.url, *options) as name:
            wait_until_equal(shop, copy, "t")
            sink = f"/connectors/{name}-sink"
            verifier.worker.ask("PUT", f"{sink}/stop")
            wait_until(
                lambda: not verifier.worker.ask("GET", f"{sink}/status")[1]["tasks"], seconds=SECONDS, what="a stop"
            )
            shop.run("DELETE FROM t WHERE id = -1")

            def is_compacted() -> bool:
                shop.run("INSERT INTO t SELECT max(id) + 1 FROM t")
                with Consumer(verifier.bootstrap, topics=[f"{name}.public.t"]) as consumer:
                    keys = [record.key for batch in consumer.read_ranges(seconds=SECONDS) for record in batch]
                return all(json.loads(key)["payload"] != {"id": -1} for key in keys)

            wait_until(is_compacted, seconds=120, what="compaction", pause=1)
            verifier.worker.ask("PUT", f"{sink}/resume")
            warning = "may have missed a delete: it would lose 1 row"
            wait_until(
                lambda: warning in str(verifier.worker.ask("GET", f"{sink}/status")), seconds=SECONDS, what=warning
            )
            ottla(verifier, "resync", name, "t")
            wait_until_equal(shop, copy, "t")


@pytest.mark.soak
def test_a_copy_in_iceberg_is_verified(verifier: Verifier, postgres: Postgres, tmp_path: Path) -> None:
    catalogs = pytest.importorskip("pyiceberg.catalog.sql", reason="the iceberg extra is not installed")
    with database_in(postgres) as shop:
        shop.run(SHOP)
        quick = ("--sink-config", "iceberg.control.commit.interval-ms=200")
        with (
            copying(verifier, shop.url, f"iceberg:{tmp_path}/lake", "--table", "plans", *quick) as name,
            catalogs.SqlCatalog("iceberg", uri=f"sqlite:///{tmp_path}/lake/catalog.db") as catalog,
        ):
            assert verdicts(verifier.report(name)) == {"audit.plans": "equal", "public.plans": "equal"}
            catalog.load_table("public.plans").delete("id = 11")
            assert differences(verifier.report(name)) == {"public.plans": [({"id": 11}, "missing")]}

            def keys(column: str) -> set[int]:
                return {row.get(column) for row in catalog.load_table("public.plans").scan().to_arrow().to_pylist()}

            table = catalog.load_table("public.plans")
            rows = table.scan().to_arrow()
            table.append(rows.from_pylist([rows.to_pylist()[0] | {"id": 9999}], table.schema().as_arrow()))
            wanted = {key for (key,) in shop.run("SELECT id FROM public.plans")}
            ottla(verifier, "resync", name, "public.plans")
            wait_until(lambda: keys("id") == wanted, seconds=90, what="the rebuild")
            shop.run("ALTER TABLE public.plans RENAME id TO nr")
            wait_until(lambda: keys("nr") == wanted, seconds=90, what="the new key")
            assert verdicts(verifier.report(name)) == {"audit.plans": "equal", "public.plans": "equal"}


@pytest.mark.soak
@pytest.mark.parametrize("target", ["postgres", "mysql", "sqlite"])
def test_verify_reports_only_the_types_that_a_copy_changes(
    verifier: Verifier, postgres: Postgres, mysql: Mariadb, tmp_path: Path, target: str
) -> None:
    with database_in(postgres) as shop, database_in(mysql if target == "mysql" else postgres) as copy:
        shop.run(column_types.SETUP)
        names = {f"t{number}": name for number, name in enumerate(column_types.VALUES)}
        for table, name in names.items():
            rows = ", ".join(f"({number}, $v${value}$v$)" for number, value in enumerate(column_types.VALUES[name]))
            shop.run(
                f"CREATE TABLE {table} (id int PRIMARY KEY, v {name}); INSERT INTO {table} VALUES {rows}, (-1, NULL)"
            )
        url = f"sqlite:{tmp_path}/copy.db" if target == "sqlite" else copy.url
        with copying(verifier, shop.url, url) as name:
            report = verifier.report(name)
    results = {names[table.rpartition(".")[2]]: verdict for table, verdict in verdicts(report).items()}
    # NaN and infinity are no decimals, which the source's status says.
    changed = dict.fromkeys(["numeric", "numeric(38,18)"], "different") | {"point": "unknown"}
    assert results == dict.fromkeys(names.values(), "equal") | ({} if target == "postgres" else changed)
