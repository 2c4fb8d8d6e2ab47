"""Each kind of connector that needs no database server, after it has copied the numbers 1 to 3.

The file connectors are in `services`, and change data capture is in `change_capture`.
"""

from __future__ import annotations

import json
import os
import sqlite3
from collections.abc import Iterable
from contextlib import closing
from pathlib import Path
from typing import Any

from harness.http_stub import Reply, http_stub  # type: ignore[import-not-found]
from ottla.client import NewTopic
from ottla.client.sync import Admin, Producer
from release_fixture import places
from release_fixture.places import place
from release_fixture.release import Release, wait_until
from release_fixture.topics import committed_offsets, read, unread

JSON = {"value.converter": "org.apache.kafka.connect.json.JsonConverter", "value.converter.schemas.enable": "false"}
WITH_SCHEMA = {**JSON, "value.converter.schemas.enable": "true"}
FOLDER = {"store.url": place("folder"), "format.class": "io.confluent.connect.s3.format.json.JsonFormat", **JSON}
MIRROR = {
    "source.cluster.alias": "old",
    "source.cluster.bootstrap.servers": place("bootstrap"),
    "target.cluster.bootstrap.servers": place("bootstrap"),
    "topics": "numbers",
}
COUNTER = {"name": "id", "type": {"type": "long", "arg.properties": {"iteration": {"start": 1}}}}
CONNECTORS = {
    "spooldir": {
        "connector.class": "SpoolDirCsvSourceConnector",
        "topic": "from-spooldir",
        "input.path": "spool/in",
        "error.path": "spool/failed",
        "input.file.pattern": ".*[.]csv",
        "cleanup.policy": "NONE",
        "metadata.location": "NONE",  # The headers would have the absolute path.
        "csv.first.row.as.header": "true",
        "schema.generation.enabled": "true",
        **JSON,
    },
    "jdbc-source": {
        "connector.class": "io.confluent.connect.jdbc.JdbcSourceConnector",
        "connection.url": "jdbc:sqlite:source.db",
        "mode": "timestamp+incrementing",
        "timestamp.column.name": "changed",
        "incrementing.column.name": "id",
        "table.whitelist": "jdbc",
        "topic.prefix": "from-",
        "poll.interval.ms": "100",
        **WITH_SCHEMA,
    },
    "objects-source": {
        "connector.class": "io.confluent.connect.s3.source.S3SourceConnector",
        "s3.bucket.name": "inbox",
        "mode": "GENERIC",
        "topic.regex.list": r"from-objects:.*\.json",
        "s3.poll.interval.ms": "1000",
        **FOLDER,
    },
    "datagen": {
        "connector.class": "io.confluent.kafka.connect.datagen.DatagenConnector",
        "kafka.topic": "from-datagen",
        "schema.string": json.dumps({"type": "record", "name": "Row", "fields": [COUNTER]}),
        "iterations": "3",
        "max.interval": "1",
        **JSON,
    },
    "mirror": {"connector.class": "MirrorSourceConnector", "offset.lag.max": "0", **MIRROR},
    "mirror-checkpoints": {
        "connector.class": "MirrorCheckpointConnector",
        "groups": "reader",
        "emit.checkpoints.interval.seconds": "1",
        "sync.group.offsets.enabled": "true",
        "sync.group.offsets.interval.seconds": "1",
        **MIRROR,
    },
    "jdbc-sink": {
        "connector.class": "io.confluent.connect.jdbc.JdbcSinkConnector",
        "connection.url": "jdbc:sqlite:sink.db",
        "topics": "from-jdbc",
        "table.name.format": "copy",
        "auto.create": "true",
        **WITH_SCHEMA,
    },
    "objects-sink": {
        "connector.class": "io.confluent.connect.s3.S3SinkConnector",
        "topics": "numbers",
        "s3.bucket.name": "lake",
        "flush.size": "2",
        **FOLDER,
    },
    "http": {
        "connector.class": "io.confluent.connect.http.HttpSinkConnector",
        "topics": "numbers",
        "http.api.url": place("http"),
        "request.body.format": "json",
        **JSON,
    },
    "elasticsearch": {
        "connector.class": "io.confluent.connect.elasticsearch.ElasticsearchSinkConnector",
        "topics": "numbers",
        "connection.url": place("elasticsearch"),
        "key.ignore": "true",
        "schema.ignore": "true",
        **JSON,
    },
    "iceberg": {
        "connector.class": "org.apache.iceberg.connect.IcebergSinkConnector",
        "topics": "numbers",
        "iceberg.tables": "lake.numbers",
        "iceberg.tables.auto-create-enabled": "true",
        "iceberg.control.commit.interval-ms": "200",
        "iceberg.catalog.type": "jdbc",
        "iceberg.catalog.uri": "jdbc:sqlite:catalog.db",
        "iceberg.catalog.warehouse": "warehouse",
        **JSON,
    },
}
SOURCE_TOPICS = ("from-spooldir", "from-jdbc", "from-objects", "from-datagen", "old.numbers")
MODIFIED_SECONDS = 1_704_067_200
"""An object's ETag depends on its modification time, of which an archive keeps only whole seconds."""


def write(release: Release) -> None:
    """Run the connectors until they are idle. If killed, the object sink still has the number 3 in its buffer."""
    directory = release.directory
    release.configure(places.PROPERTIES)
    for name in ("spool/in", "spool/failed", "folder/inbox/topics", "folder/lake"):
        (directory / name).mkdir(parents=True)
    (directory / "spool/in/rows.csv").write_text("id,name\n")
    with closing(sqlite3.connect(directory / "source.db")) as database:
        database.execute("CREATE TABLE jdbc (id INTEGER PRIMARY KEY, changed TIMESTAMP NOT NULL)")
    with http_stub(respond) as stub, release.started("connect"), Admin(release.bootstrap) as admin:
        write_places(directory, release.bootstrap, stub.url)
        admin.create_topics(NewTopic(name, 1) for name in ("numbers", *SOURCE_TOPICS))
        add_input(directory, release.bootstrap, (1, 2, 3))
        for name, config in CONNECTORS.items():
            release.request("connect", "PUT", f"/connectors/{name}/config", config)
        for topic in SOURCE_TOPICS:
            wait_until(lambda: len(read(release.bootstrap, topic)) == 3, topic)  # noqa: B023
        sinks = [f"connect-{name}" for name in ("jdbc-sink", "http", "elasticsearch", "iceberg")]
        for group in (*sinks, "connect-objects-sink"):
            wait_until(lambda: committed_offsets(admin, group), f"a commit of {group}")  # noqa: B023
        wait_until(lambda: not unread(release.bootstrap, sinks), "the sinks' commits")
        release.kill_if_due()
    (directory / places.FILE).unlink()


def write_places(directory: Path, bootstrap: str, stub_url: str) -> None:
    """Tell the connectors their addresses. The mirror copies a topic within one cluster."""
    folder = (directory / "folder").as_uri()
    places.write_places(directory, folder=folder, bootstrap=bootstrap, http=f"{stub_url}/hook", elasticsearch=stub_url)


def add_input(directory: Path, bootstrap: str, numbers: Iterable[int]) -> None:
    """Add numbers to the input of each connector but datagen. All rows of the table have the same timestamp."""
    with closing(sqlite3.connect(directory / "source.db")) as database, Producer(bootstrap) as producer:
        for number in numbers:
            row = json.dumps({"id": number})
            producer.send("numbers", row.encode())
            with database:
                database.execute("INSERT INTO jdbc VALUES (?, '2024-01-01 00:00:00')", (number,))
            with (directory / "spool/in/rows.csv").open("a") as file:
                file.write(f"{number},row\n")
            draft = directory / "draft"
            draft.write_text(f"{row}\n")
            os.utime(draft, (MODIFIED_SECONDS, MODIFIED_SECONDS))
            draft.rename(directory / f"folder/inbox/topics/{number}.json")


def respond(request: Any) -> Any:
    """Accept a request of the HTTP sink or the Elasticsearch sink."""
    if request.target.startswith("/_bulk"):
        return Reply(200, {"items": [{"index": {"status": 201}} for _ in request.body.splitlines()[::2]]})
    return Reply(200, {})
