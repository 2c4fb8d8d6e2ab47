"""The PostgreSQL and the MariaDB connector, after a snapshot and some streamed changes.

The servers are not in the archive. `databases.json` has what a test needs to set up servers that match the offsets.
"""

from __future__ import annotations

import json

from harness import mariadb  # type: ignore[import-not-found]
from release_fixture import places, postgres_source
from release_fixture.connectors import JSON
from release_fixture.release import Release, wait_until
from release_fixture.topics import read

BEFORE_SNAPSHOT = ("CREATE TABLE items (id INT PRIMARY KEY, name VARCHAR(20))", "INSERT INTO items VALUES (1, 'tea')")
STREAMED = (
    "INSERT INTO items VALUES (2, 'rice')",
    "ALTER TABLE items ADD COLUMN price INT",
    "INSERT INTO items VALUES (3, 'salt', 30)",
)
CONNECTORS = {
    "postgres": postgres_source.CONNECTOR | JSON,
    "mariadb": {
        "connector.class": "io.debezium.connector.mariadb.MariaDbConnector",
        "database.hostname": "127.0.0.1",
        "database.port": places.place("mariadb"),
        "database.user": "test",
        "database.password": mariadb.PASSWORD,
        "database.server.id": "77",
        "database.include.list": "shop",
        "topic.prefix": "mariadb",
        "poll.interval.ms": "100",
        **JSON,
    },
}
TOPICS = {"postgres": "postgres.public.items", "mariadb": "mariadb.shop.items"}


def write(release: Release) -> None:
    """Capture the same changes from both servers."""
    release.configure(places.PROPERTIES)
    with (
        postgres_source.captured_server() as postgres_server,
        mariadb.mariadb_server(mariadb.program()) as mariadb_server,
        mariadb_server.connect() as mariadb_session,
        release.started("connect"),
    ):

        def has_ids(*ids: int) -> bool:
            events = [
                [json.loads(record.value or b"") for record in read(release.bootstrap, topic)]
                for topic in TOPICS.values()
            ]
            return all(tuple(event["after"]["id"] for event in of_topic) == ids for of_topic in events)

        places.write_places(release.directory, postgres=postgres_server.port, mariadb=mariadb_server.port)
        release.command("topic", "create", *TOPICS.values())
        mariadb_session.query("CREATE DATABASE shop")
        mariadb_session.select_db("shop")
        for statement in BEFORE_SNAPSHOT:
            postgres_server.value(statement)
            mariadb_session.query(statement)
        for name, config in CONNECTORS.items():
            release.request("connect", "PUT", f"/connectors/{name}/config", config)
        wait_until(lambda: has_ids(1), "the snapshots")
        for statement in STREAMED:
            mariadb_session.query(statement)
        notes = postgres_source.commit_and_confirm(postgres_server, STREAMED)
        wait_until(lambda: has_ids(1, 2, 3), "the changes")
        release.note("databases.json", {"statements": BEFORE_SNAPSHOT + STREAMED, **notes})
        release.kill_if_due()
    (release.directory / places.FILE).unlink()
