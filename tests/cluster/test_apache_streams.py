"""Kafka Streams' own smoke test, exactly once, while one of three nodes after the other is stopped or killed."""

from __future__ import annotations

from pathlib import Path

import pytest

from harness.several import OttlaCluster, wait_in_sync
from harness.streams_smoke import DURATIONS, PARTITIONS, TOPICS, run_smoke_test
from ottla.client import NewTopic
from ottla.client.sync import Admin

# CI runs the smoke test on one broker, in tests/interop/test_streams.py.
pytestmark = [pytest.mark.soak, pytest.mark.usefixtures("apache_kafka"), pytest.mark.timeout(400)]

SETTINGS = {
    "group.initial.rebalance.delay.ms": "0",
    "min.insync.replicas": "2",
    "offsets.topic.num.partitions": "10",
    "transaction.state.log.num.partitions": "10",
}


@pytest.mark.parametrize("seconds", DURATIONS)
def test_smoke_test_exactly_once_while_nodes_restart(tmp_path: Path, seconds: int) -> None:
    verdict = smoke_tested(tmp_path, seconds)
    assert "SUCCESS" in verdict.split(), verdict[-3000:]


def smoke_tested(directory: Path, seconds: int) -> str:
    """Return what the driver has printed in the end."""
    three = OttlaCluster(directory / "data", config=SETTINGS)
    try:
        three.start()
        with Admin(three.bootstrap) as admin:
            admin.create_topics([NewTopic(topic, partitions=PARTITIONS, replication_factor=3) for topic in TOPICS])

            def restart(number: int) -> None:
                node = three.nodes[number % 3 + 1]
                node.kill() if number % 2 else node.stop()
                node.start()
                wait_in_sync(admin, "data")

            return run_smoke_test(three.bootstrap, directory, restart, seconds, "replication.factor=3\n")
    finally:
        three.kill()
