"""The PostgreSQL and the MariaDB connector, after a snapshot and some streamed changes.

The servers are not in the archive. `databases.json` has what a test needs to set up servers that match the offsets.
"""

from __future__ import annotations

import json

from harness import mariadb, postgres  # type: ignore[import-not-found]
from release_fixture import places
from release_fixture.connectors import JSON
from release_fixture.release import Release, wait_until
from release_fixture.topics import read

BEFORE_SNAPSHOT = ("CREATE TABLE items (id INT PRIMARY KEY, name VARCHAR(20))", "INSERT INTO items VALUES (1, 'tea')")
STREAMED = (
    "INSERT INTO items VALUES (2, 'rice')",
    "ALTER TABLE items ADD COLUMN price INT",
    "INSERT INTO items VALUES (3, 'salt', 30)",
)
COMMON = {"database.hostname": "127.0.0.1", "database.user": "test", "poll.interval.ms": "100", **JSON}
CONNECTORS = {
    "postgres": {
        "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
        "database.port": places.place("postgres"),
        "database.dbname": "postgres",
        "topic.prefix": "postgres",
        "slot.name": "pinned",
        "publication.name": "pinned",
        **COMMON,
    },
    "mariadb": {
        "connector.class": "io.debezium.connector.mariadb.MariaDbConnector",
        "database.port": places.place("mariadb"),
        "database.password": mariadb.PASSWORD,
        "database.server.id": "77",
        "database.include.list": "shop",
        "topic.prefix": "mariadb",
        **COMMON,
    },
}
TOPICS = {"postgres": "postgres.public.items", "mariadb": "mariadb.shop.items"}
WAL_SEGMENTS_SKIPPED = 4
"""The offset is then beyond the WAL that a new server needs for the same statements."""


def write(release: Release) -> None:
    """Capture the same changes from both servers."""
    release.configure(places.PROPERTIES)
    with (
        postgres.postgres_server(postgres.programs()) as postgres_server,
        mariadb.mariadb_server(mariadb.program()) as mariadb_server,
        postgres_server.connect() as postgres_session,
        mariadb_server.connect() as mariadb_session,
        release.started("connect"),
    ):

        def execute(statements: tuple[str, ...]) -> None:
            for statement in statements:
                postgres_session.execute(statement)
                mariadb_session.query(statement)

        def has_ids(*ids: int) -> bool:
            events = [
                [json.loads(record.value or b"") for record in read(release.bootstrap, topic)]
                for topic in TOPICS.values()
            ]
            return all(tuple(event["after"]["id"] for event in of_topic) == ids for of_topic in events)

        places.write_places(release.directory, postgres=postgres_server.port, mariadb=mariadb_server.port)
        release.command("topic", "create", *TOPICS.values())
        for _ in range(WAL_SEGMENTS_SKIPPED):
            postgres_session.execute("SELECT pg_logical_emit_message(false, 'padding', ''), pg_switch_wal()")
        mariadb_session.query("CREATE DATABASE shop")
        mariadb_session.select_db("shop")
        execute(BEFORE_SNAPSHOT)
        for name, config in CONNECTORS.items():
            release.request("connect", "PUT", f"/connectors/{name}/config", config)
        wait_until(lambda: has_ids(1), "the snapshots")
        execute(STREAMED)
        wait_until(lambda: has_ids(1, 2, 3), "the changes")
        identity = "SELECT system_identifier, pg_current_wal_lsn()::text FROM pg_control_system()"
        system_id, wal_end = postgres_session.execute(identity).fetchone()
        notes = {"statements": BEFORE_SNAPSHOT + STREAMED, "system_id": system_id, "wal_end": wal_end}
        release.note("databases.json", notes)
        release.kill_if_due()
    (release.directory / places.FILE).unlink()
