"""The keys of an input in its changelogs. Covers: streams/partitioning/state_keys."""

import pytest

from harness.sql_log import CommandLog
from ottla.sql.operators.environment import Environment
from ottla.sql.operators.topology import build_query
from ottla.streams.partitioning.inputs import keyed_parts
from ottla.streams.topology import Topology


@pytest.mark.parametrize(
    ("window", "window_bytes"), [("", 0), ("WINDOW TUMBLING (SIZE 1 HOUR)", 12), ("WINDOW SESSION (1 HOUR)", 16)]
)
def test_the_keys_of_a_store_are_converted_to_those_of_its_input(window: str, window_bytes: int) -> None:
    (query,) = CommandLog(f"""
        CREATE STREAM s (k STRING KEY, n INT) WITH (KAFKA_TOPIC='s', FORMAT='JSON');
        CREATE TABLE t AS SELECT k, COUNT(*) FROM s {window} GROUP BY k;
    """).catalog.queries.values()
    topology = Topology("counts")
    build_query(query, topology, Environment())
    (part,) = keyed_parts(topology)
    (store,) = part.keyed_stores.values()
    changelog_keys = [key + bytes(window_bytes) for key in (b"ann", b"ann", b"\xff", b"__ottla.replay.")]
    assert store.input_keys(changelog_keys) == [b'"ann"']
