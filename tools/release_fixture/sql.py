"""Persistent queries with their state directory, in the middle of their work."""

from __future__ import annotations

from collections.abc import Sequence

from ottla.client.sync import Admin
from release_fixture.release import Release, wait_until
from release_fixture.shop import INPUTS, Shop

SOURCES = """
CREATE STREAM clicks (id STRING KEY, name STRING, amount BIGINT) WITH (KAFKA_TOPIC='clicks', VALUE_FORMAT='JSON');
CREATE STREAM orders (id STRING KEY, item STRING) WITH (KAFKA_TOPIC='orders', VALUE_FORMAT='JSON');
CREATE STREAM payments (id STRING KEY, purchase STRING, receipt STRING)
  WITH (KAFKA_TOPIC='payments', VALUE_FORMAT='JSON');
CREATE TABLE users (name STRING PRIMARY KEY, city STRING) WITH (KAFKA_TOPIC='users', VALUE_FORMAT='JSON');
CREATE TABLE accounts (id STRING PRIMARY KEY, region STRING) WITH (KAFKA_TOPIC='accounts', VALUE_FORMAT='JSON');
CREATE TABLE regions (id STRING PRIMARY KEY, title STRING) WITH (KAFKA_TOPIC='regions', VALUE_FORMAT='JSON');
"""
SUMS = "SELECT name, SUM(amount) AS amount FROM clicks WINDOW {}, GRACE PERIOD 1 DAY) GROUP BY name EMIT {}"
PAIRS = "o.item, p.receipt FROM orders o {} payments p WITHIN 10 MINUTES GRACE PERIOD 1 DAY ON o.id = p.purchase"
TABLES = {
    "TUMBLING_CHANGES": SUMS.format("TUMBLING (SIZE 30 MINUTES", "CHANGES"),
    "HOPPING_FINAL": SUMS.format("HOPPING (SIZE 30 MINUTES, ADVANCE BY 10 MINUTES", "FINAL"),
    "SESSION_CHANGES": SUMS.format("SESSION (10 MINUTES", "CHANGES"),
    "SESSION_FINAL": SUMS.format("SESSION (10 MINUTES", "FINAL"),
    "TITLED": "SELECT a.id, r.title FROM accounts a JOIN regions r ON a.region = r.id",
}
STREAMS = {
    "LOCATED": "SELECT c.name, c.amount, u.city FROM clicks c LEFT JOIN users u ON c.name = u.name",
    "PAID": "SELECT o.id, " + PAIRS.format("JOIN"),
    "SETTLED": "SELECT ROWKEY, " + PAIRS.format("FULL OUTER JOIN"),
}


def write(release: Release) -> None:
    """Run the queries. If the server is killed, that happens just after new input has arrived."""
    with release.started("sql"):
        shop = Shop(release)
        release.request("sql", "POST", "/ksql", {"ksql": SOURCES})
        inputs: dict[str, Sequence[str]] = {}
        for kind, queries in (("TABLE", TABLES), ("STREAM", STREAMS)):
            for name, query in queries.items():
                release.request("sql", "POST", "/ksql", {"ksql": f"CREATE {kind} {name} AS {query};"})
                inputs[_group_of(release, name)] = [word for word in query.split() if word in INPUTS]
        shop.fill_state(inputs)
        shop.fill_repartition_topics()
        if release.is_killed:
            shop.send_last_input()
            release.kill_if_due()
    if not release.is_killed:
        with release.started():
            shop.send_last_input()
            shop.abort_blocker()


def _group_of(release: Release, name: str) -> str:
    """Return the consumer group of the query that writes a stream or a table."""
    with Admin(release.bootstrap) as admin:

        def matching() -> list[str]:
            return [group.group_id for group in admin.list_groups() if f"_{name}_" in group.group_id]

        wait_until(matching, f"the group of {name}")
        [group] = matching()
    return group
