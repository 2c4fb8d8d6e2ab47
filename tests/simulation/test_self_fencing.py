"""A leader that is cut off stops leading after the default timeouts. One that only lost the controllers does not."""

from __future__ import annotations

import asyncio
from random import Random

import pytest

from ottla.client import Admin, Producer
from ottla.client._cluster import cluster as client_cluster
from ottla.model import TopicPartition
from ottla.wire.errors import ErrorCode
from ottla.wire.messages.fetch_request import FetchPartition, FetchRequest, FetchTopic
from ottla.wire.messages.find_coordinator_request import FindCoordinatorRequest
from ottla.wire.messages.list_offsets_request import ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic
from ottla.wire.messages.offset_fetch_request import OffsetFetchRequest
from simulation.cluster import HEARTBEAT_SECONDS, SESSION_SECONDS, Cluster, running
from simulation.machines import CLIENT_PORT, CONTROLLER_PORT, Machine
from simulation.requests import Requests, metadata_request, requests_to

seeds = pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.soak) for seed in range(1, 15))])

NOT_LEADER = ErrorCode.NOT_LEADER_OR_FOLLOWER
FOLLOWER_SECONDS = 3.0
ORDERS = TopicPartition("orders", 0)


@pytest.fixture(autouse=True)
def seeded_clients(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make the order in which Ottla's client tries brokers the same in each run."""
    monkeypatch.setattr(client_cluster, "Random", lambda: Random(0))


def led_by(leader: Machine, cluster: Cluster) -> list[Machine]:
    return [leader, *(machine for machine in cluster.voters if machine is not leader)][:3]


def is_self_fenced(machine: Machine) -> bool:
    assert machine.node is not None
    return any(partition.is_self_fenced for partition in machine.node.partitions)


def address_of(machine: Machine) -> str:
    return f"{machine.host}:{CLIENT_PORT}"


@seeds
@pytest.mark.parametrize("role", ["standby", "only_broker", "controller"])
def test_an_isolated_leader_refuses_clients_and_follows_when_the_network_heals(role: str, seed: int) -> None:
    with running(seed, {"auto.leader.rebalance.enable": "false"}) as cluster, requests_to(cluster) as client:
        victim = cluster.in_role(role)
        client.create("orders", led_by(victim, cluster))
        client.create("single", [victim])
        links = cluster.isolate(victim)
        cluster.world.run(SESSION_SECONDS - HEARTBEAT_SECONDS - 1)
        assert client.produce(victim, "orders", acks=1) is ErrorCode.NONE
        began = cluster.world.now
        assert client.produce(victim, "orders", acks=-1) is NOT_LEADER, "a waiting request fails"
        # An isolated controller confirms its own broker until it resigns.
        assert cluster.world.now - began < (7 if role == "controller" else 4)

        assert client.produce(victim, "orders", acks=1) is NOT_LEADER
        fetch = FetchRequest(topics=[FetchTopic(topic="orders", partitions=[FetchPartition()])])
        assert client.ask(victim, fetch, 11).responses[0].partitions[0].error_code == NOT_LEADER
        latest = ListOffsetsTopic(name="orders", partitions=[ListOffsetsPartition(timestamp=-1)])
        listed = client.ask(victim, ListOffsetsRequest(replica_id=-1, topics=[latest]), 5)
        assert listed.topics[0].partitions[0].error_code == NOT_LEADER
        assert client.partition(victim, "orders").leader_id == -1
        assert client.partition(victim, "single").leader_id == victim.node_id
        assert client.produce(victim, "single", acks=-1) is ErrorCode.NONE

        cluster.world.run(SESSION_SECONDS)
        for link in links:
            link.mend()
        for _ in range(60):
            cluster.world.run(0.2)
            assert client.produce(victim, "orders", acks=1) is NOT_LEADER, "it must not resume in its old epoch"
        healed = client.partition(victim, "orders")
        assert healed.leader_id not in (-1, victim.node_id)
        assert victim.node_id in healed.isr_nodes


@seeds
def test_an_outage_of_the_controllers_stops_no_partition_even_if_idle_or_after_a_pause(seed: int) -> None:
    with running(seed) as cluster, requests_to(cluster) as client:
        leader = cluster.only_broker
        client.create("orders", led_by(leader, cluster))
        client.create("single", [leader])
        assert client.produce(leader, "orders", acks=-1) is ErrorCode.NONE
        cluster.block_controllers()
        assert not cluster.world.run(SESSION_SECONDS + 2, lambda: is_self_fenced(leader))
        # The followers are paused too, so that no fetch waits for the leader when it continues.
        processes = [machine.process for machine in cluster.machines if machine.process is not None]
        for process in processes:
            process.pause()
        cluster.world.run(2 * SESSION_SECONDS)
        for process in reversed(processes):
            process.resume()
            assert not cluster.world.run(0.3, lambda: is_self_fenced(leader))
        assert not cluster.world.run(FOLLOWER_SECONDS + 1, lambda: is_self_fenced(leader))
        assert client.produce(leader, "orders", acks=-1) is ErrorCode.NONE
        assert client.produce(leader, "single", acks=-1) is ErrorCode.NONE


@seeds
def test_a_leader_and_its_coordinator_resume_when_the_followers_return(seed: int) -> None:
    with running(seed) as cluster, requests_to(cluster) as client:
        client.create("orders", cluster.voters)

        async def commit() -> None:
            async with Admin(address_of(cluster.controller)) as admin:
                await admin.alter_group_offsets("readers", {ORDERS: 7})

        client.run(commit)
        find = FindCoordinatorRequest(key="readers")
        victim = cluster.machines[client.ask(cluster.controller, find, 2).node_id - 1]
        client.create("events", led_by(victim, cluster))
        offsets = OffsetFetchRequest(group_id="readers", topics=None)
        cluster.block_controllers()
        links = cluster.isolate(victim)
        cluster.seconds_until(lambda: is_self_fenced(victim))
        cluster.world.run(1)
        assert client.ask(victim, offsets, 5).error_code == ErrorCode.NOT_COORDINATOR
        assert client.ask(victim, find, 2).error_code == ErrorCode.COORDINATOR_NOT_AVAILABLE
        for link in links:
            link.mend()
        assert cluster.seconds_until(lambda: not is_self_fenced(victim)) < 6
        assert client.produce(victim, "events", acks=-1) is ErrorCode.NONE
        assert client.ask(victim, find, 2).node_id == victim.node_id
        assert client.ask(victim, offsets, 5).topics[0].partitions[0].committed_offset == 7


def test_only_a_connection_that_was_told_of_no_leader_is_closed() -> None:
    with running(0) as cluster, requests_to(cluster) as client:
        victim = cluster.only_broker
        client.create("orders", led_by(victim, cluster))
        client.create("single", [victim])
        cluster.isolate(victim)
        cluster.seconds_until(lambda: is_self_fenced(victim))

        async def is_closed_after_asking_for(topic: str) -> bool:
            wire = await client.connect(victim)
            await wire.call(metadata_request(topic), 7)
            await asyncio.sleep(2)
            return wire.lost

        assert client.run(lambda: is_closed_after_asking_for("orders"))
        assert not client.run(lambda: is_closed_after_asking_for("single"))


def seconds_to_move_on(cluster: Cluster, client: Requests, fault: str) -> float:
    """Return the time from the fault until the new leader acknowledges a producer that began at the old one."""
    victim = cluster.only_broker
    client.create("orders", led_by(victim, cluster))

    async def produce() -> float:
        async with Producer(address_of(victim)) as producer:
            await producer.send("orders", b"before", timestamp_ms=0)
            if fault == "isolated":
                cluster.isolate(victim)
            else:
                for voter in cluster.voters:
                    cluster.reject(voter, CONTROLLER_PORT, [victim])
            began = cluster.world.now
            while victim.node_id == elected_leader(cluster):
                await producer.send("orders", b"meanwhile", timestamp_ms=0)
                await asyncio.sleep(0.5)
            await producer.send("orders", b"after", timestamp_ms=0)
            return cluster.world.now - began

    return client.run(produce)


def elected_leader(cluster: Cluster) -> int:
    node = cluster.controller.node
    assert node is not None
    return node.partitions.image.topics["orders"].partitions[0].leader


@seeds
@pytest.mark.parametrize("fault", ["isolated", "without controllers"])
def test_a_producer_leaves_a_leader_that_is_cut_off(fault: str, seed: int) -> None:
    with running(seed) as cluster, requests_to(cluster) as client:
        assert seconds_to_move_on(cluster, client, fault) < SESSION_SECONDS + FOLLOWER_SECONDS + 8


def test_the_setting_leaves_an_isolated_leader_leading() -> None:
    with running(0, {"ottla.self.fencing.enable": "false"}) as cluster, requests_to(cluster) as client:
        victim = cluster.only_broker
        client.create("orders", led_by(victim, cluster))
        cluster.isolate(victim)
        cluster.world.run(2 * SESSION_SECONDS)
        assert client.produce(victim, "orders", acks=1) is ErrorCode.NONE
