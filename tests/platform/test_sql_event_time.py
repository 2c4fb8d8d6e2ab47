"""A backlog that a paused query finds gives the result of a batch computation.

Covers: sql/execution, streams/event_time, streams/runtime/watermarks.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from harness.clusters import make_node
from harness.event_time import batch
from harness.event_time.brokers import recent_hour_ms, write_zones
from harness.processes import wait_until
from harness.sql_server import Server
from harness.streams import SECONDS, run

pytestmark = pytest.mark.timeout(200)

PARTITIONS = 4
WINDOW_MS = 1_000
WINDOWS = 30


@pytest.fixture
def server(cluster_kind: str, tmp_path: Path) -> Iterator[Server]:
    """It has a cluster of its own, because the servers of a cluster share their queries."""
    node = make_node(cluster_kind, tmp_path / "data")
    node.start()
    running = Server(node.bootstrap, None, tmp_path / "log")
    yield running
    running.stop()
    node.kill()


def test_a_paused_query_counts_its_whole_backlog(server: Server) -> None:
    topic, origin = "visits", recent_hour_ms()
    written: list[tuple[str, int]] = []

    def write(partition: int, records: list[tuple[str, int]]) -> None:
        values = [(json.dumps({"zone": zone}), timestamp) for zone, timestamp in records]
        run(write_zones(server.bootstrap, topic, partition, values))
        written.extend(records)

    def counts() -> batch.Counts:
        return {(zone, start): count for zone, start, count in server.rows("SELECT zone, WINDOWSTART, n FROM counts;")}

    server.run(f"""
        CREATE STREAM visits (zone STRING) WITH (KAFKA_TOPIC='{topic}', VALUE_FORMAT='JSON', PARTITIONS={PARTITIONS});
        CREATE TABLE counts WITH (KAFKA_TOPIC='{topic}-counts') AS SELECT zone, COUNT(*) AS n FROM visits
        WINDOW TUMBLING (SIZE {WINDOW_MS} MILLISECONDS, RETENTION 1 DAY, GRACE PERIOD 0 SECONDS) GROUP BY zone;""")
    write(0, [("first", origin)])
    wait_until(lambda: bool(counts()), seconds=SECONDS, what="the first count")
    query = server.query("counts")["id"]

    server.run(f"PAUSE {query};")
    end_ms = origin + WINDOWS * WINDOW_MS
    for partition in range(PARTITIONS):
        times = range(origin, end_ms, 7 * 3**partition)
        write(partition, [(f"zone{number % 5}", time) for number, time in enumerate(times)])
    # Each reading task gets one of these after all its other records.
    last = [(f"zone{number}", end_ms) for number in range(5)]
    write(0, last)
    assert counts() == {("first", origin): 1}
    server.run(f"RESUME {query};")

    wait_until(lambda: counts().keys() >= set(last), seconds=SECONDS, what="the last window", pause=0.1)
    assert counts() == batch.hopping_counts(written, WINDOW_MS, WINDOW_MS)
