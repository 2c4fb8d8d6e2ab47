"""The balancer's quota on a follower. Covers: broker/replicas/throttles."""

from types import SimpleNamespace
from typing import Any

import pytest

from ottla.broker.replicas.throttles import ReplicationThrottles
from ottla.config.broker import ReplicationConfig
from ottla.model import TopicPartition

RATE = 1_000_000
RECORD_BYTES = 1000


def replica(topic: str) -> Any:
    config = SimpleNamespace(follower_replication_throttled_replicas=())
    return SimpleNamespace(
        topic_partition=TopicPartition(topic, 0), log=SimpleNamespace(log_end_offset=0, config=config)
    )


@pytest.mark.parametrize("produced_per_second", [0, 500, 3000])
def test_a_backlog_takes_the_same_time_however_fast_producers_write(produced_per_second: int) -> None:
    now = [0.0]
    clock: Any = SimpleNamespace(monotonic=lambda: now[0])
    config = ReplicationConfig(
        lag_time_ms_max=30_000, balancer_bytes_per_second_max=RATE, balancer_replicas=("moved:0:1:BYTES", "invalid")
    )
    throttles = ReplicationThrottles(node_id=2, config=config, clock=clock)
    moved = replica("moved")
    backlog = 60 * RATE // RECORD_BYTES
    while moved.log.log_end_offset < (high_watermark := backlog + int(now[0] * produced_per_second)) and now[0] < 200:
        if throttles.hold_back:
            assert throttles.holds_back(moved)
            assert not throttles.holds_back(replica("other"))
        else:
            moved.log.log_end_offset += 1000
            throttles.record_copied(moved, 1000 * RECORD_BYTES, high_watermark)
        now[0] += 0.05
    assert 45 < now[0] < 65
