"""A follower outside the ISR does not delay producers, and rejoins although they never pause."""

from __future__ import annotations

import asyncio

import pytest

from ottla.broker.replicas.partition import Partition
from ottla.net.peer import Peer
from ottla.wire.apis import ApiKey
from ottla.wire.errors import ErrorCode
from ottla.wire.messages.fetch_request import FetchPartition, FetchRequest, FetchTopic, ReplicaState
from simulation.cluster import Cluster, running
from simulation.machines import CLIENT_PORT, Machine
from simulation.network import Conditions
from simulation.requests import Requests, produce_error, produce_request, requests_to

seeds = pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.soak) for seed in range(1, 15))])

PRODUCE_PAUSE_SECONDS = 0.02
FOLLOWER_DELAY_SECONDS = 0.1
"""Of each packet, so several records are committed during each round trip of the follower."""


def replica_at(machine: Machine) -> Partition:
    assert machine.node is not None
    return machine.node.partitions.get("orders", 0)


def start_load(cluster: Cluster, client: Requests, leader: Machine) -> list[float]:
    """Produce with acks=all from now on. Return the list to which the latency of each request is added."""
    latencies: list[float] = []

    async def produce() -> None:
        wire = await client.connect(leader)
        while True:
            began = cluster.world.now
            assert produce_error(await wire.call(produce_request("orders", acks=-1), 8)) is ErrorCode.NONE
            latencies.append(cluster.world.now - began)
            await asyncio.sleep(PRODUCE_PAUSE_SECONDS)

    client.process.start(produce)
    return latencies


def restart_far_away(cluster: Cluster, client: Requests) -> list[float]:
    """Restart a follower under load, at first without a way to its leader. Return the latencies from then on."""
    leader, follower = cluster.voters[0], cluster.only_broker
    client.create("orders", [leader, cluster.voters[1], follower])
    latencies = start_load(cluster, client, leader)
    cluster.world.run(0.2)
    cluster.reject(leader, CLIENT_PORT, [follower])
    follower.kill()
    cluster.seconds_until(lambda: follower.node_id not in replica_at(leader).require_leader().isr)
    follower.start()
    cluster.world.run(0.1)
    latencies.clear()
    cluster.seconds_until(lambda: follower.serves)
    cluster.world.run(1)
    assert len(latencies) > 20
    assert max(latencies) < 0.1, "the follower was caught up a moment ago, and is unfenced again"
    cluster.network.link(leader.host, follower.host).conditions = Conditions(delay=FOLLOWER_DELAY_SECONDS)
    cluster.network.link(follower.host, leader.host).rejected_ports.clear()
    return latencies


@seeds
def test_a_distant_follower_rejoins_under_constant_load(seed: int) -> None:
    with running(seed) as cluster, requests_to(cluster) as client:
        latencies = restart_far_away(cluster, client)
        ledger = replica_at(cluster.voters[0]).require_leader()
        assert cluster.seconds_until(lambda: cluster.only_broker.node_id in ledger.isr) < 5
        assert replica_at(cluster.only_broker).log.log_end_offset >= ledger.high_watermark
        assert max(latencies) < 1


def test_a_follower_that_hangs_as_it_joins_delays_producers_only_briefly() -> None:
    with running(0) as cluster, requests_to(cluster) as client:
        latencies = restart_far_away(cluster, client)
        follower = cluster.only_broker
        ledger = replica_at(cluster.voters[0]).require_leader()
        cluster.seconds_until(lambda: ledger.waits_for(follower.node_id))
        assert follower.process is not None
        follower.process.pause()
        latencies.clear()
        cluster.world.run(2)
        assert len(latencies) > 20
        assert 0.1 < max(latencies) < 1


def test_the_copy_of_a_follower_does_not_take_its_place() -> None:
    with running(0) as cluster, requests_to(cluster) as client:
        leader, follower = cluster.voters[0], cluster.only_broker
        client.create("orders", [leader, follower])
        assert leader.node is not None
        image = leader.node.partitions.image
        # It has registered with the copies of the controllers, and still has the address of this leader.
        copy = ReplicaState(replica_id=follower.node_id, replica_epoch=image.brokers[follower.node_id].epoch + 100)
        topic = FetchTopic(topic_id=image.topics["orders"].topic_id, partitions=[FetchPartition()])

        async def fetch() -> int:
            peer = await Peer.connect(leader.host, CLIENT_PORT)
            try:
                response = await peer.request(ApiKey.FETCH, FetchRequest(replica_state=copy, topics=[topic]), 15)
            finally:
                peer.close()
            return int(response.responses[0].partitions[0].error_code)

        error_code = client.run(fetch)
        assert client.produce(leader, "orders", acks=-1) is ErrorCode.NONE
        assert replica_at(follower).log.log_end_offset == 1
        assert error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER
