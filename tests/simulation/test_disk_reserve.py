"""Brokers whose disks are at their reserve: who leads, who is in sync, and what producers are told."""

from __future__ import annotations

import pytest

from ottla.wire.errors import ErrorCode
from simulation.cluster import running
from simulation.disk import DISK_BYTES
from simulation.requests import produce_request, requests_to
from simulation.run import Plan, run

MIB = 1 << 20
FULL = 1000 * MIB
"""Of a reserve of 1,024 MiB."""
BELOW_RESUME = 1200 * MIB
REBALANCE_SECONDS = 6.0


def test_leaders_leave_full_disks_until_too_few_replicas_have_room() -> None:
    with running(0, {"replica.lag.time.max.ms": "30000"}) as cluster, requests_to(cluster) as client:
        first, second, third = cluster.only_broker, *cluster.voters[:2]
        client.create("orders", [first, second, third])
        client.create("connect-configs", [first, second, third])

        def state(topic: str = "orders") -> tuple[int, set[int]]:
            partition = client.partition(third, topic)
            return partition.leader_id, set(partition.isr_nodes)

        first.storage.usable_bytes = FULL
        cluster.world.run(2)
        assert state() == (1, {4, 1, 2}), "a follower stays in the ISR of an idle partition"
        began = cluster.world.now
        assert [client.produce(second, "orders", -1) for _ in range(3)] == [ErrorCode.NONE] * 3
        assert cluster.world.now - began < 3, "the lag time does not pass"
        first.storage.usable_bytes = BELOW_RESUME
        cluster.world.run(REBALANCE_SECONDS)
        assert state() == (1, {1, 2})
        assert state("connect-configs") == (1, {4, 1, 2}), "the preferred replica is in sync, but still full"
        assert first.node is not None
        assert first.node.partitions.get("orders", 0).log.log_end_offset < 3

        second.storage.usable_bytes = FULL
        cluster.world.run(3)
        assert state() == (2, {1, 2})
        for acks in (1, -1):
            refusal = client.ask(third, produce_request("orders", acks), 8).responses[0].partition_responses[0]
            assert refusal.error_code == ErrorCode.KAFKA_STORAGE_ERROR
            assert refusal.error_message.startswith("The disk of broker 1 is full")
        third.storage.usable_bytes = FULL
        cluster.world.run(2)
        assert client.produce(third, "connect-configs", -1) is ErrorCode.NONE

        for machine in cluster.machines:
            machine.storage.usable_bytes = DISK_BYTES // 2
        cluster.world.run(2 * REBALANCE_SECONDS)
        assert state() == (4, {4, 1, 2})
        assert client.produce(first, "orders", -1) is ErrorCode.NONE


@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.soak) for seed in range(1, 30))])
def test_promises_are_kept_at_the_reserve(seed: int) -> None:
    outcome = run(Plan(seed=seed, faults=("reserve", "reserve", "reserve", "kill", "power")))
    assert outcome.kept, outcome.report
