"""The PostgreSQL server that a release captures, and a new one that matches the offsets in its archive.

The offsets have the server's identifier, LSNs, and the OIDs and transaction ids of catalog rows. A new server gets the
same identifier, and the same statements from the same transaction id on. Its first OID is the same anyway.
"""

from __future__ import annotations

import struct
import tempfile
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from harness.postgres import Postgres, postgres_server, programs  # type: ignore[import-not-found]
from release_fixture import places
from release_fixture.release import wait_until

CONNECTOR = {
    "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
    "database.hostname": "127.0.0.1",
    "database.port": places.place("postgres"),
    "database.user": "test",
    "database.dbname": "postgres",
    "topic.prefix": "postgres",
    "slot.name": "pinned",
    "publication.name": "pinned",
    "poll.interval.ms": "100",
}
SETTINGS = {"autovacuum": "off"}
"""Its ANALYZE would use transaction ids."""
FIRST_TRANSACTION = 1000
"""Above the ids that `initdb` uses, which depend on its version."""
WAL_SEGMENTS_SKIPPED = 4
"""The offset is then beyond the WAL that a new server needs for the same statements."""
_SKIP_SEGMENT = "SELECT pg_logical_emit_message(false, 'padding', ''), pg_switch_wal()"
_CONFIRMED = "SELECT confirmed_flush_lsn FROM pg_replication_slots WHERE slot_name = 'pinned'"


@contextmanager
def captured_server() -> Iterator[Any]:
    """Run the server of a release, with the publication and no tables."""
    with postgres_server(programs(), SETTINGS) as server:
        with server.connect() as session:
            for _ in range(WAL_SEGMENTS_SKIPPED):
                session.execute(_SKIP_SEGMENT)
            _create_publication(session)
        yield server


def commit_and_confirm(server: Any, statements: Sequence[str]) -> dict[str, Any]:
    """Run statements, and wait until the connector has confirmed them. Return the notes for `matching_server`."""
    with server.connect() as session:
        for statement in statements[:-1]:
            session.execute(statement)
        with session.transaction():
            session.execute(statements[-1])
            (last_change,) = session.execute("SELECT pg_current_wal_insert_lsn()::text").fetchone()
    wait_until(lambda: server.value(f"SELECT ({_CONFIRMED}) > '{last_change}'"), "the confirmation of the slot")
    return {
        "system_id": server.value("SELECT system_identifier FROM pg_control_system()"),
        "slot_confirmed": server.value(f"SELECT ({_CONFIRMED})::text"),
        "wal_end": server.value("SELECT pg_current_wal_lsn()::text"),
    }


@contextmanager
def matching_server(binaries: Path, notes: Mapping[str, Any], while_stopped: Iterable[str]) -> Iterator[Any]:
    """Run a server that has had the `statements` of the notes before the offset, and `while_stopped` after it."""
    with tempfile.TemporaryDirectory(prefix="ottla-postgres-") as home:
        server = Postgres(binaries, Path(home), SETTINGS)
        # The control file begins with the identifier. pg_resetwal corrects the checksum, and starts a matching WAL.
        with Path(home, "data/global/pg_control").open("r+b") as control:
            control.write(struct.pack("=q", notes["system_id"]))
        server._run("pg_resetwal", "--force", "data").check_returncode()  # noqa: SLF001
        try:
            server.start()
            with server.connect() as session:
                _replay(session, notes)
                for statement in while_stopped:
                    session.execute(statement)
            yield server
        finally:
            server.kill()


def rows_read(server: Any, table: str) -> int:
    """Return how many rows all sessions have read of a table. They report that when they end."""
    others = "SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()"
    wait_until(lambda: server.value(others) == 0, "the end of the other sessions")
    return int(server.value(f"SELECT seq_tup_read + idx_tup_fetch FROM pg_stat_user_tables WHERE relname = '{table}'"))


def _replay(session: Any, notes: Mapping[str, Any]) -> None:
    _create_publication(session)
    session.execute("SELECT pg_create_logical_replication_slot('pinned', 'pgoutput')")
    for statement in notes["statements"]:
        session.execute(statement)
    # The offset may have moved a little beyond the noted end before the release stopped.
    is_behind = "SELECT pg_current_wal_lsn() <= %s::pg_lsn + 1000000"
    while session.execute(is_behind, [notes["wal_end"]]).fetchone()[0]:
        session.execute(_SKIP_SEGMENT)
    # Since 0.4.0, an offset names the last commit. If the slot still has that position, the commit must be there.
    if "slot_confirmed" in notes:
        session.execute("SELECT pg_replication_slot_advance('pinned', %s::pg_lsn)", [notes["slot_confirmed"]])


def _create_publication(session: Any) -> None:
    while session.execute("SELECT txid_current()").fetchone()[0] < FIRST_TRANSACTION - 1:
        pass
    session.execute("CREATE PUBLICATION pinned FOR ALL TABLES")
