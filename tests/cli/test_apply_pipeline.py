"""One manifest from PostgreSQL through a chain of queries to a second database, in `ottla start --apply`."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from harness.command import Ottla
from harness.postgres import postgres_server, programs
from harness.processes import first_line, free_port, wait_until
from harness.started import started

pytestmark = pytest.mark.soak

MANIFEST = """
[owns]
topics = "*"
sql = "*"

[topics.clicks]
replicas = 3
config = {{ confluent.value.schema.validation = true }}

[topics.wallets.config]
ottla.key.index = true
retention.ms = -1

[schemas.clicks-value]
schema = '{{"type": "object", "properties": {{"shop": {{"type": "string"}}, "at": {{"type": "integer"}}}}}}'

[connectors.orders.config]
connector.class = "io.debezium.connector.postgresql.PostgresConnector"
database = {{ hostname = "127.0.0.1", port = {port}, user = "test", password = "${{env:HOME}}", dbname = "postgres" }}
topic.prefix = "db"
table.include.list = "public.orders"

[connectors.reports.config]
connector.class = "io.confluent.connect.jdbc.JdbcSinkConnector"
connection.url = "jdbc:postgresql://127.0.0.1:{port}/postgres"
connection.user = "test"
topics = "{topic}"
insert.mode = "upsert"
pk = {{ mode = "record_key", fields = "shop" }}
auto.create = true
"key.converter" = "StringConverter"
"value.converter" = "AvroConverter"

[[sql]]
statements = '''
CREATE TABLE orders WITH (KAFKA_TOPIC='db.public.orders', ENVELOPE='DEBEZIUM');
CREATE TABLE paid AS SELECT * FROM orders WHERE amount > {least};
CREATE TABLE revenue WITH (KAFKA_TOPIC='{topic}', KEY_FORMAT='KAFKA', VALUE_FORMAT='AVRO') AS
  SELECT shop, {total} AS total FROM paid GROUP BY shop;
CREATE STREAM clicks WITH (KAFKA_TOPIC='clicks', VALUE_FORMAT='JSON_SR');
CREATE TABLE visits WITH (KEY_FORMAT='JSON') AS
  SELECT shop, COUNT(*) AS n FROM clicks WINDOW TUMBLING (SIZE 1 HOUR) GROUP BY shop HAVING COUNT(*) > {least};
CREATE STREAM rich AS SELECT c.shop, r.total FROM clicks c JOIN revenue r ON c.shop = r.shop;
'''
"""


def test_a_pipeline_starts_from_its_file_and_changes_while_it_runs(tmp_path: Path) -> None:
    pytest.importorskip("psycopg")
    if (binaries := programs()) is None:
        pytest.skip("there are no programs of PostgreSQL's server here: apt-get install postgresql")
    path, registry_port = tmp_path / "shop.toml", free_port()
    with postgres_server(binaries) as postgres, postgres.connect() as database:
        database.execute("CREATE TABLE orders (id int PRIMARY KEY, shop text, amount int)")
        database.execute("INSERT INTO orders VALUES (1, 'a', 1), (2, 'a', 5), (3, 'a', 7)")

        def declare(least: int, total: str, topic: str) -> str:
            path.write_text(MANIFEST.format(port=postgres.port, least=least, total=total, topic=topic))
            return str(path)

        def wait_for(table: str, total: int) -> None:
            def is_copied() -> bool:
                exists = postgres.value(f"SELECT to_regclass('{table}') IS NOT NULL")
                return exists and postgres.value(f'SELECT sum("TOTAL") FROM {table}') == total

            wait_until(is_copied, seconds=60, what=f"{total} in {table}", pause=0.2)

        options = [
            "--services",
            f"registry:{registry_port},connect,sql",
            "--apply",
            declare(0, "SUM(amount)", "revenue"),
        ]
        options += [
            "-c",
            "connect.config.providers=env",
            "-c",
            "connect.config.providers.env.class=EnvVarConfigProvider",
        ]
        with started(tmp_path, *options, lines=4) as (process, addresses):
            assert first_line(process, seconds=150) == f"ready apply={path}", (tmp_path / "log").read_text()
            ottla = Ottla(addresses["bootstrap"], tmp_path)
            urls = [
                "--registry",
                addresses["registry"],
                "--connect-url",
                addresses["connect"],
                "--sql-url",
                addresses["sql"],
            ]

            def apply(*arguments: str) -> list[str]:
                report = ottla.json("apply", *arguments, *urls)
                assert "only the server" not in json.dumps(report)
                assert ottla("plan", str(path), *urls).stdout == b"no changes\n"
                return [f"{change['action']} {change['name']}" for change in report["changes"]]

            wait_for("revenue", 13)
            assert apply(str(path)) == []
            assert sorted(apply(declare(1, "SUM(amount)", "revenue"))) == ["update PAID", "update VISITS"]
            wait_for("revenue", 12)
            changed = declare(1, "SUM(2 * amount)", "doubled")
            assert apply(changed, "--allow-losses") == ["recompute REVENUE", "update reports"]
            wait_for("doubled", 24)
            path.write_bytes(ottla("export", *urls).stdout)
            assert apply(str(path)) == []
