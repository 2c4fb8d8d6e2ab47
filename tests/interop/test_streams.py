"""Kafka Streams' own smoke test, exactly once, while the node under it is stopped and killed."""

from __future__ import annotations

from pathlib import Path

import pytest

from harness.clusters import make_node
from harness.streams_smoke import DURATIONS, PARTITIONS, TOPICS, run_smoke_test

pytestmark = pytest.mark.usefixtures("apache_kafka")

SETTINGS = {
    "group.initial.rebalance.delay.ms": "0",
    "offsets.topic.num.partitions": "10",
    "transaction.state.log.num.partitions": "10",
}


@pytest.mark.parametrize("seconds", DURATIONS)
def test_smoke_test_exactly_once_under_restarts(cluster_kind: str, tmp_path: Path, seconds: int) -> None:
    verdict = smoke_tested(cluster_kind, tmp_path, seconds)
    assert "SUCCESS" in verdict.split(), verdict[-3000:]


def smoke_tested(cluster_kind: str, directory: Path, seconds: int) -> str:
    """What the driver has printed in the end."""
    node = make_node(cluster_kind, directory / "data", config=SETTINGS)
    node.start()

    def restart(number: int) -> None:
        node.kill() if number % 2 else node.stop()
        node.start()

    try:
        with node.connect() as connection:
            for topic in TOPICS:
                connection.create_topic(topic, PARTITIONS)
        return run_smoke_test(node.bootstrap, directory, restart, seconds)
    finally:
        node.kill()
