"""Today's PostgreSQL connector compares tables with the fingerprints of a release, and keeps the bytes of its keys.

`tools/release_fixture/fingerprints.py` shows what is in the archives.
"""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from harness.postgres import programs
from harness.processes import wait_until
from harness.started import ask, started
from release_fixture.archives import archives_of, name_of, unpack
from release_fixture.fingerprints import TOPICS
from release_fixture.places import write_places
from release_fixture.postgres_source import matching_server, rows_read
from release_fixture.topics import read

# The stream has no event for the rewrite: only the fingerprint shows it.
WHILE_STOPPED = (
    "ALTER TABLE rewritten ALTER id TYPE bigint, ALTER amount TYPE bigint USING amount * 10",
    "INSERT INTO kept VALUES (3, 3)",
)


@pytest.mark.parametrize("archive", archives_of("fingerprints"), ids=name_of)
def test_only_the_table_that_was_rewritten_is_backfilled_with_its_old_keys(archive: Path, tmp_path: Path) -> None:
    pytest.importorskip("psycopg", reason="the postgres extra is not installed")
    if programs() is None:
        pytest.skip("PostgreSQL is not installed")
    unpack(archive, tmp_path)
    notes = json.loads((tmp_path / "databases.json").read_text())

    def events(table: str) -> list[tuple[bytes, str, int, int]]:
        records = read(addresses["bootstrap"], TOPICS[table], value_deserializer=json.loads)
        return [(record.key, record.value["op"], *record.value["after"].values()) for record in records]

    def is_backfilled() -> bool:
        # One inspection requests the backfills of all tables, so none can begin after this.
        if len(events("rewritten")) < 4:
            return False
        offsets = ask(f"{addresses['connect']}/connectors/postgres/offsets")["offsets"]
        return all(entry["offset"]["snapshot"] == "completed" for entry in offsets if "table" in entry["partition"])

    with matching_server(programs(), notes, WHILE_STOPPED) as server:
        write_places(tmp_path, postgres=server.port)
        options = ("--config", "server.properties", "--services", "connect")
        with started(tmp_path, *options, lines=2, cwd=tmp_path) as (_, addresses):
            wait_until(is_backfilled, seconds=90, what="the backfill", pause=0.1)
            kept = events("kept")
            rewritten = events("rewritten")
        # A comparison that finds no difference has no events.
        assert rows_read(server, "kept") == 0
        assert rows_read(server, "rewritten") > 0
    assert [event[1:] for event in kept] == [("r", 1, 1), ("c", 2, 2), ("c", 3, 3)]
    assert [event[1:] for event in rewritten[:2]] == [("r", 1, 1), ("c", 2, 2)]
    assert set(rewritten[2:]) == {(key, "r", row_id, 10 * amount) for key, _, row_id, amount in rewritten[:2]}
