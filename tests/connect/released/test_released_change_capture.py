"""Today's change data capture resumes from the offsets and the schema history of a release.

The release's servers are gone. New ones get the same statements and an identity that fits the offsets, as after a
failover. Without its stored offsets, a connector would repeat the old changes or take another snapshot.
`tools/release_fixture/change_capture.py` shows what is in the archives.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from harness.mariadb import Mariadb, mariadb_server, program
from harness.postgres import programs
from harness.processes import wait_until
from harness.started import started
from release_fixture.archives import archives_of, name_of, unpack
from release_fixture.change_capture import TOPICS
from release_fixture.places import write_places
from release_fixture.postgres_source import matching_server, rows_read
from release_fixture.topics import read

# A binlog has no column names, and the server no longer knows those of the first row: they are in the schema history.
WHILE_STOPPED = (
    "INSERT INTO items VALUES (4, 'milk', 40)",
    "ALTER TABLE items DROP COLUMN name",
    "INSERT INTO items VALUES (5, 50)",
)
EVENTS = [
    ("r", {"id": 1, "name": "tea"}),
    ("c", {"id": 2, "name": "rice"}),
    ("c", {"id": 3, "name": "salt", "price": 30}),
    ("c", {"id": 4, "name": "milk", "price": 40}),
    ("c", {"id": 5, "price": 50}),
]


@contextmanager
def matching_mariadb(binary: Path, notes: dict[str, Any]) -> Iterator[Mariadb]:
    """Run another server, whose binlog has the GTIDs of the release's, as that of a replica would."""
    with mariadb_server(binary, {"server-id": "2"}) as server:
        with server.connect() as session:
            for statement in ("SET server_id = 1", "CREATE DATABASE shop", "USE shop", *notes["statements"]):
                session.query(statement)
            for statement in ("SET server_id = 2", *WHILE_STOPPED, "SET GLOBAL userstat = ON"):
                session.query(statement)
        yield server


@pytest.fixture(scope="module", params=archives_of("change_capture"), ids=name_of)
def bootstrap(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    pytest.importorskip("psycopg", reason="the postgres extra is not installed")
    pytest.importorskip("pymysql", reason="the mysql extra is not installed")
    if programs() is None or program() is None:
        pytest.skip("PostgreSQL or MariaDB is not installed")
    directory = tmp_path_factory.mktemp("release")
    unpack(request.param, directory)
    notes = json.loads((directory / "databases.json").read_text())
    options = ("--config", "server.properties", "--services", "connect")
    with matching_server(programs(), notes, WHILE_STOPPED) as postgres, matching_mariadb(program(), notes) as mariadb:
        write_places(directory, postgres=postgres.port, mariadb=mariadb.port)
        with started(directory, *options, lines=2, cwd=directory) as (_, addresses):
            yield addresses["bootstrap"]
        # A comparison that finds no difference has no events, so only the servers' statistics would show it.
        assert rows_read(postgres, "items") == 0
        with mariadb.connect() as session, session.cursor() as cursor:
            cursor.execute("SELECT id FROM shop.items WHERE id = 1")
            cursor.execute("SELECT rows_read FROM information_schema.table_statistics WHERE table_name = 'items'")
            assert cursor.fetchall() == ((1,),), "only this session has read a row"


@pytest.mark.parametrize("database", TOPICS)
def test_the_connector_streams_only_the_changes_after_its_offset(bootstrap: str, database: str) -> None:
    def events() -> list[tuple[str, Any]]:
        records = read(bootstrap, TOPICS[database], value_deserializer=json.loads)
        return [(record.value["op"], record.value["after"]) for record in records]

    wait_until(lambda: EVENTS[-1] in events(), seconds=60, what="the last change", pause=0.1)
    assert events() == EVENTS
