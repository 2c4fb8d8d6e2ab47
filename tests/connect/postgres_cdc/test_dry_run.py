"""A dry run shows the snapshot, and changes nothing in the server."""

import pytest

from harness.postgres_cdc.database import CdcDatabase, changes, read_until
from ottla.connect.connectors.postgres.settings import SetupError

TABLE = "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)"
STATE = """
SELECT (SELECT json_agg(slot) FROM (SELECT slot_name, confirmed_flush_lsn, active FROM pg_replication_slots) slot),
    (SELECT json_agg(p) FROM pg_publication p), (SELECT json_agg(p) FROM pg_publication_rel p),
    (SELECT relreplident FROM pg_class WHERE relname = 't'), (SELECT count(*) FROM t)
"""
WITH_EFFECTS = {
    "publication.autocreate.mode": "filtered",
    "replica.identity.autoset.values": "public.t:FULL",
    "heartbeat.interval.ms": "1",
    "heartbeat.action.query": "DELETE FROM t",
    "slot.drop.on.stop": "true",
}


@pytest.mark.parametrize("has_slot", [False, True])
@pytest.mark.parametrize("settings", [{}, WITH_EFFECTS], ids=["defaults", "with effects"])
def test_slots_publications_and_tables_stay_as_they_are(
    database: CdcDatabase, settings: dict[str, str], *, has_slot: bool
) -> None:
    database.sql(TABLE)
    if has_slot:
        database.sql("CREATE PUBLICATION dbz_publication")
        database.sql(f"SELECT pg_create_logical_replication_slot('{database.name}', 'pgoutput')")
    database.sql("INSERT INTO t VALUES (2)")
    before = database.sql(STATE)
    with database.source(settings, dry_run=True) as source:
        records = source.read(2)
        assert database.sql(STATE) == before
        records += read_until(source, lambda _: "dry run" in (source.waiting or ""))
    assert changes(records) == [("r", {"id": 1}), ("r", {"id": 2})]
    assert database.sql(STATE) == before


def test_it_finds_a_table_that_cannot_be_published(database: CdcDatabase) -> None:
    database.sql("CREATE TABLE keyless (n int)")
    with pytest.raises(SetupError, match="no replica identity"):
        database.source({"publication.autocreate.mode": "all_tables"}, dry_run=True).poll()
