"""A cluster of the previous release is upgraded as docs/upgrading.md says, under traffic from either release's client.

    orders (PostgreSQL) -> capture -> revenue --+
    clicks -> paid -> costs --------------------+-> margins -> JDBC sink (PostgreSQL)
                   -> visits (windows)

Beside these run a work queue with dead letters, an event store, a writer of new schemas, and a backup.
"""

from __future__ import annotations

import json
import signal
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from harness.postgres import Postgres, postgres_server, programs
from harness.processes import wait_until
from harness.started import ask
from harness.upgrade.cluster import CURRENT, NODES, REPOSITORY, SECONDS, Cluster, Release, install_previous
from harness.upgrade.journal import KINDS, Journal
from ottla.client.sync import EventStore
from ottla.formats import SchemaDeserializer
from release_fixture.topics import read

pytestmark = [pytest.mark.soak, pytest.mark.timeout(900)]

TRAFFIC = REPOSITORY / "tests" / "harness" / "upgrade" / "traffic.py"
CONNECTORS = ("orders", "margins")
QUERIES = """
CREATE TABLE orders (id INT PRIMARY KEY, customer STRING, amount INT)
  WITH (KAFKA_TOPIC='shop.public.orders', VALUE_FORMAT='AVRO');
CREATE STREAM clicks WITH (KAFKA_TOPIC='clicks', VALUE_FORMAT='AVRO');
CREATE TABLE revenue AS SELECT customer, SUM(amount) AS amount FROM orders GROUP BY customer;
CREATE STREAM paid AS SELECT * FROM clicks WHERE price > 0;
CREATE TABLE costs AS SELECT customer, SUM(price) AS cost FROM paid GROUP BY customer;
CREATE TABLE visits AS SELECT customer, COUNT(*) AS n FROM paid WINDOW TUMBLING (SIZE 10 SECONDS) GROUP BY customer;
CREATE TABLE margins AS SELECT c.customer AS customer, COALESCE(r.amount, 0) - c.cost AS margin
  FROM costs c LEFT JOIN revenue r ON c.customer = r.customer;
"""


@dataclass(frozen=True, kw_only=True)
class Shop:
    cluster: Cluster
    database: Postgres
    journal: Journal
    previous: Release


class RestorePoint(NamedTuple):
    moment_ms: int
    journal: Journal


@pytest.fixture(scope="module")
def previous(tmp_path_factory: pytest.TempPathFactory) -> Release:
    return install_previous(tmp_path_factory.mktemp("previous"))


@pytest.mark.parametrize("first", ["nodes", "programs"])
def test_a_running_cluster_is_upgraded_node_by_node(tmp_path: Path, previous: Release, first: str) -> None:
    with running_shop(tmp_path, previous) as shop:
        if first == "programs":
            shop.cluster.stop("traffic")
            start_traffic(shop, CURRENT, first_id=500_000)
        upgrade_nodes(shop)
        print("longest pauses in seconds:", shop.journal.longest_pauses())
        earlier = finish(shop, shop.previous)

        start_programs(shop, CURRENT, first_id=1_000_000)
        use_new_features(shop)
        later = finish(shop, CURRENT)

        shop.cluster.close()
        shop.cluster.ottla(CURRENT, "backup", "verify", "backup")
        check_restore(shop, earlier)
        check_restore(shop, later)


# The previous release


@contextmanager
def running_shop(home: Path, previous: Release) -> Iterator[Shop]:
    """Set everything up with the previous release, and start the traffic."""
    if (binaries := programs()) is None:
        pytest.skip("PostgreSQL is not installed")
    with postgres_server(binaries) as database, closing(Cluster(home)) as cluster:
        shop = Shop(cluster=cluster, database=database, journal=Journal(home / "journal"), previous=previous)
        cluster.start(previous, NODES, previous.services)
        cluster.wait_for_success(previous, "cluster", "health", "--brokers-only")
        create_topics(shop)
        database.value("CREATE TABLE orders (id int PRIMARY KEY, customer text NOT NULL, amount int NOT NULL)")
        start_programs(shop, previous, first_id=0)
        create_pipeline(shop)
        assert_eventually(lambda: len(copied_margins(shop)), 7)
        assert served_versions(cluster) == {previous.version}
        yield shop


def create_topics(shop: Shop) -> None:
    for command in (
        "topic create shop.public.orders -p 2",
        "topic create clicks -p 2 -c confluent.value.schema.validation=true",
        "topic create notes -p 1",
        "topic create receipts -p 2",
        "topic create dlq.receipts -p 1 -c errors.deadletterqueue.group.enable=true",
        "topic create wallets -p 2 -c ottla.key.index=true -c retention.ms=-1",
        "config set group mailers share.auto.offset.reset=earliest errors.deadletterqueue.topic.name=dlq.receipts",
        "config set group mailers errors.deadletterqueue.copy.record.enable=true",
    ):
        shop.cluster.ottla(shop.previous, *command.split())
    shop.cluster.ottla(shop.previous, "produce", "wallets", "-k", "leaver", stdin='{"type":"Deposited","id":-1}\n')


def create_pipeline(shop: Shop) -> None:
    cluster, database = shop.cluster, shop.database
    database.value("CREATE DATABASE reports")
    avro = {"value.converter": "AvroConverter", "value.converter.schema.registry.url": cluster.registries}
    source = {
        "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
        "database.hostname": "127.0.0.1",
        "database.port": str(database.port),
        "database.user": "test",
        "database.dbname": "postgres",
        "topic.prefix": "shop",
        "key.converter": "IntegerConverter",
        "transforms": "row,id",
        "transforms.row.type": "io.debezium.transforms.ExtractNewRecordState",
        "transforms.id.type": "org.apache.kafka.connect.transforms.ExtractField$Key",
        "transforms.id.field": "id",
    }
    sink = {
        "connector.class": "io.confluent.connect.jdbc.JdbcSinkConnector",
        "connection.url": f"jdbc:postgresql://127.0.0.1:{database.port}/reports",
        "connection.user": "test",
        "topics": "MARGINS",
        "key.converter": "StringConverter",
        "insert.mode": "upsert",
        "pk.mode": "record_key",
        "pk.fields": "customer",
        "auto.create": "true",
        "delete.enabled": "true",
        "tasks.max": "2",
    }
    ask(cluster.url("connect") + "/connectors", {"name": "orders", "config": source | avro})
    assert_eventually(lambda: "shop.public.orders-value" in ask(cluster.url("registry") + "/subjects"), True)
    cluster.ottla(shop.previous, "sql", "-e", QUERIES)
    ask(cluster.url("connect") + "/connectors", {"name": "margins", "config": sink | avro})


def start_programs(shop: Shop, release: Release, *, first_id: int) -> None:
    start_traffic(shop, release, first_id=first_id)
    shop.cluster.launch("backup", release, "-m", "ottla", "backup", "create", "backup", "--follow", "--interval", "5s")
    wait_for_restore_point(shop, release)


def start_traffic(shop: Shop, release: Release, *, first_id: int) -> None:
    database = f"host=127.0.0.1 port={shop.database.port} user=test dbname=postgres"
    shop.cluster.launch("traffic", release, "-P", str(TRAFFIC), str(shop.journal.path), database, str(first_id))
    wait_for_traffic(shop)


def wait_for_traffic(shop: Shop) -> None:
    """Wait until each activity has had another success."""
    before = {kind: len(shop.journal.entries(kind)) for kind in KINDS}

    def stalled() -> list[str]:
        shop.cluster.assert_all_run()
        return [kind for kind in KINDS if len(shop.journal.entries(kind)) == before[kind]]

    assert_eventually(stalled, [])


def wait_for_restore_point(shop: Shop, release: Release) -> int:
    """Wait until the following backup has a point after now, and return its moment."""
    now_ms = time.time() * 1000

    def newest_ms() -> int:
        shop.cluster.assert_all_run()
        points = json.loads(shop.cluster.wait_for_success(release, "backup", "list", "backup", "-o", "json"))
        return max((point["moment_ms"] for point in points), default=0)

    wait_until(lambda: newest_ms() > now_ms, seconds=SECONDS, what="a restore point", pause=2)
    return newest_ms()


# The upgrade


def upgrade_nodes(shop: Shop) -> None:
    """Take the steps of "Upgrade a cluster"."""
    cluster = shop.cluster
    cluster.ottla(shop.previous, "sql", "-e", "PAUSE ALL;")
    for connector in CONNECTORS:
        cluster.ottla(shop.previous, "connect", "pause", connector)

    for node in NODES:
        cluster.stop(f"node-{node}")
        cluster.start(CURRENT, [node], CURRENT.services)
        cluster.wait_for_success(CURRENT, "cluster", "health", "--brokers-only")
        wait_for_traffic(shop)
        assert table(cluster, "customer, cost FROM costs").keys() == shop.journal.costs().keys()
    assert served_versions(cluster) == {CURRENT.version}

    cluster.ottla(CURRENT, "sql", "-e", "RESUME ALL;")
    for connector in CONNECTORS:
        cluster.ottla(CURRENT, "connect", "resume", connector)
    wait_for_traffic(shop)


def served_versions(cluster: Cluster) -> set[str]:
    return {ask(cluster.url("connect", node))["version"].rpartition("-ottla-")[2] for node in NODES}


# The checks


def finish(shop: Shop, release: Release) -> RestorePoint:
    """Stop the programs of a release, check all results, and return the last point that its backup has added."""
    cluster, journal = shop.cluster, shop.journal
    cluster.stop("traffic")
    check_records(cluster, journal)
    check_tables(cluster, journal)
    assert_eventually(lambda: copied_margins(shop), journal.margins())
    assert journal.mails() == journal.receipts(with_address=True)
    assert_eventually(lambda: dead_letters(cluster), journal.receipts(with_address=False))
    cluster.ottla(CURRENT, "cluster", "acknowledge", "dead-letters", "mailers")
    check_health(cluster)
    moment_ms = wait_for_restore_point(shop, release)
    cluster.stop("backup", status=0 if release is CURRENT else -signal.SIGTERM)
    return RestorePoint(moment_ms, journal.copy(f"journal-{moment_ms}"))


def check_records(cluster: Cluster, journal: Journal) -> None:
    """Each acknowledged record is there once, and has its schema in the registry."""
    decode = SchemaDeserializer(cluster.registries)

    def values(topic: str) -> list[Any]:
        return [decode(record.value) for record in read(cluster.bootstrap, topic)]

    assert sorted(click["id"] for click in values("clicks")) == sorted(
        click["id"] for click in journal.entries("click")
    )
    assert_eventually(
        lambda: sorted(click["ID"] for click in values("PAID")), sorted(click["id"] for click in journal.paid_clicks())
    )
    assert values("notes") == [note["value"] for note in journal.entries("note")]
    with EventStore(cluster.bootstrap, "wallets") as store:
        for customer, deposits in journal.wallets().items():
            assert [json.loads(event)["id"] for event in store.load(customer).events] == deposits


def check_tables(cluster: Cluster, journal: Journal) -> None:
    assert_eventually(lambda: table(cluster, "customer, amount FROM revenue WHERE amount > 0"), journal.revenue())
    assert_eventually(lambda: table(cluster, "customer, cost FROM costs"), journal.costs())
    assert_eventually(lambda: table(cluster, "customer, margin FROM margins"), journal.margins())
    assert_eventually(lambda: table(cluster, "customer, WINDOWSTART, n FROM visits"), journal.visits())


def check_health(cluster: Cluster) -> None:
    """No check has a warning."""

    def findings() -> list[str]:
        report = json.loads(cluster.wait_for_success(CURRENT, "cluster", "health", "-o", "json"))
        assert {"connectors", "queries"} <= {check["check"] for check in report["checks"]}
        return [check["finding"] for check in report["checks"] if check["severity"] != "ok"]

    assert_eventually(findings, [])


def use_new_features(shop: Shop) -> None:
    """What the previous release did not have works on its topics, groups and queries."""
    cluster, journal = shop.cluster, shop.journal
    (cluster.home / "shop.toml").write_text(cluster.ottla(CURRENT, "export"))
    cluster.ottla(CURRENT, "plan", "shop.toml", "--check")

    cluster.ottla(CURRENT, "topic", "erase", "wallets", "--key", "leaver", "--wait", "--yes")
    assert [record.value for record in read(cluster.bootstrap, "wallets") if record.key == b"leaver"] == [None]

    click = {"id": 2_000_000, "customer": "ann", "price": 5}
    ask(cluster.url("rest") + "/topics/clicks", click)
    (posted,) = [record for record in read(cluster.bootstrap, "clicks") if record.key is None]
    journal.add("click", **click, timestamp=posted.timestamp)

    cluster.ottla(CURRENT, "produce", "receipts", "--delay", "1s", stdin="delayed@example.org\n")
    journal.add("receipt", receipt="delayed@example.org")
    assert_eventually(lambda: "delayed@example.org" in journal.mails(), True)
    letters = json.loads(cluster.ottla(CURRENT, "dead-letters", "list", "mailers", "-o", "json"))
    assert "0" in [letter["value"]["text"] for letter in letters]

    recompute = "RECOMPUTE TABLE visits AS SELECT customer, COUNT(*) AS n, SUM(price) AS cost FROM paid"
    cluster.ottla(CURRENT, "sql", "-e", f"{recompute} WINDOW TUMBLING (SIZE 10 SECONDS) GROUP BY customer;")
    cluster.wait_for_success(CURRENT, "sql", "-e", "SELECT cost FROM visits;")


def check_restore(shop: Shop, point: RestorePoint) -> None:
    """A cluster from a restore point has the results of that moment."""
    home = shop.cluster.home / f"restored-{point.moment_ms}"
    options = ("--at", str(point.moment_ms), "--data", str(home / "node-1"))
    shop.cluster.ottla(CURRENT, "backup", "restore", "backup", *options)
    with closing(Cluster(home, nodes=[1])) as restored:
        restored.start(CURRENT, [1], ["registry", "sql"])
        check_records(restored, point.journal)
        check_tables(restored, point.journal)
        restored.stop("node-1")


def dead_letters(cluster: Cluster) -> set[str]:
    return {record.value.decode() for record in read(cluster.bootstrap, "dlq.receipts")}


def table(cluster: Cluster, selection: str) -> dict[Any, Any]:
    """Return the last column of a pull query by its other columns."""
    output = cluster.wait_for_success(CURRENT, "sql", "-o", "ndjson", "-e", f"SELECT {selection};")
    rows = [json.loads(line).values() for line in output.splitlines()]
    return {tuple(key) if len(key) > 1 else key[0]: value for *key, value in rows}


def copied_margins(shop: Shop) -> dict[str, int]:
    if not shop.database.value("""SELECT to_regclass('"MARGINS"')""", "reports"):
        return {}
    with shop.database.connect("reports") as connection:
        return dict(connection.execute('SELECT customer, "MARGIN" FROM "MARGINS"').fetchall())


def assert_eventually(actual: Callable[[], Any], expected: Any) -> None:
    """Wait for a result. One that stays wrong fails with both values."""
    try:
        wait_until(lambda: actual() == expected, seconds=SECONDS, what="the result", pause=0.5)
    except TimeoutError:
        assert actual() == expected
