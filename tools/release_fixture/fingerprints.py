"""The PostgreSQL connector with two tables, whose offsets have their fingerprints and the schemas of their keys."""

from __future__ import annotations

from release_fixture import places, postgres_source
from release_fixture.connectors import JSON
from release_fixture.release import Release, wait_until
from release_fixture.topics import read

# Only the first table has the same OID in every version of PostgreSQL.
BEFORE_SNAPSHOT = (
    "CREATE TABLE kept (id INT PRIMARY KEY, amount INT)",
    "CREATE TABLE rewritten (id INT PRIMARY KEY, amount INT)",
    "INSERT INTO kept VALUES (1, 1)",
    "INSERT INTO rewritten VALUES (1, 1)",
)
STREAMED = ("INSERT INTO kept VALUES (2, 2)", "INSERT INTO rewritten VALUES (2, 2)")
TOPICS = {table: f"postgres.public.{table}" for table in ("kept", "rewritten")}
KEYS_WITH_SCHEMA = {
    "key.converter": "org.apache.kafka.connect.json.JsonConverter",
    "key.converter.schemas.enable": "true",
}


def write(release: Release) -> None:
    """Read one row of each table in the snapshot, and stream another."""
    release.configure(places.PROPERTIES)
    with postgres_source.captured_server() as server, release.started("connect"):
        places.write_places(release.directory, postgres=server.port)
        release.command("topic", "create", *TOPICS.values())
        for statement in BEFORE_SNAPSHOT:
            server.value(statement)
        config = postgres_source.CONNECTOR | JSON | KEYS_WITH_SCHEMA
        release.request("connect", "PUT", "/connectors/postgres/config", config)
        wait_until(lambda: len(read(release.bootstrap, *TOPICS.values())) == len(TOPICS), "the snapshot")
        notes = postgres_source.commit_and_confirm(server, STREAMED)
        release.note("databases.json", {"statements": BEFORE_SNAPSHOT + STREAMED, **notes})
        offsets = release.request("connect", "GET", "/connectors/postgres/offsets")["offsets"]
        complete = [entry for entry in offsets if entry["offset"].keys() >= {"identity", "key_schemas"}]
        if {entry["partition"]["table"] for entry in complete} != TOPICS.keys():
            raise RuntimeError(f"a table has no fingerprint or no key schema: {offsets}")
        release.kill_if_due()
    (release.directory / places.FILE).unlink()
