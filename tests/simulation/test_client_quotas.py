"""Quotas in a cluster, in simulated time. The client ignores throttle times, so only muting slows it down."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any

import pytest

from harness.differential.quotas import alteration
from harness.raw import build_batch
from ottla.wire.errors import ErrorCode
from ottla.wire.messages.create_topics_request import CreatableReplicaAssignment, CreatableTopic, CreateTopicsRequest
from ottla.wire.messages.fetch_request import FetchPartition, FetchRequest, FetchTopic
from ottla.wire.messages.produce_request import PartitionProduceData, ProduceRequest, TopicProduceData
from simulation.cluster import running
from simulation.requests import requests_to

Call = Callable[[Any, int], Awaitable[Any]]

QUOTA = 10_000
SECONDS = 100
EVERY_USER = {"user": None}


def with_client(scenario: Callable[[Call], Awaitable[None]]) -> None:
    """Run a client of the node that is only a broker. It can send the versions without tagged fields."""
    with running(0) as cluster, requests_to(cluster) as client:

        async def main() -> None:
            wire = await client.connect(cluster.only_broker)
            await scenario(wire.call)

        client.run(main)


def creation(name: str, partitions: int = 1) -> CreateTopicsRequest:
    replicas = [CreatableReplicaAssignment(partition_index=index, broker_ids=[4, 1, 2]) for index in range(partitions)]
    topic = CreatableTopic(name=name, num_partitions=-1, replication_factor=-1, assignments=replicas)
    return CreateTopicsRequest(topics=[topic], timeout_ms=30_000)


def test_a_producer_and_a_consumer_reach_their_quotas_while_replication_is_exempt() -> None:
    async def scenario(call: Call) -> None:
        await call(creation("orders"), 4)
        for key in ("producer_byte_rate", "consumer_byte_rate"):
            assert (await call(alteration(EVERY_USER, key, QUOTA), 0)).entries[0].error_code == ErrorCode.NONE
        partition = PartitionProduceData(records=build_batch([bytes(QUOTA // 2)]))
        topics = [TopicProduceData(name="orders", partition_data=[partition])]
        produce = ProduceRequest(acks=-1, timeout_ms=1000, topic_data=topics)
        wanted = FetchTopic(topic="orders", partitions=[FetchPartition(partition_max_bytes=len(partition.records))])

        async def produce_batch() -> bool:
            assert (await call(produce, 8)).responses[0].partition_responses[0].error_code == ErrorCode.NONE
            return True

        async def fetch_batch() -> bool:
            response = await call(FetchRequest(max_bytes=1 << 20, topics=[wanted]), 11)
            return bool(response.responses[0].partitions[0].records)

        loop = asyncio.get_running_loop()
        for transfer in (produce_batch, fetch_batch):
            end, batches = loop.time() + SECONDS, 0
            while loop.time() < end and batches < 10 * SECONDS:
                batches += await transfer()
            assert batches * len(partition.records) / SECONDS == pytest.approx(QUOTA, rel=0.1), transfer.__name__

    with_client(scenario)


def test_the_broker_mutes_for_the_throttle_time_of_a_forwarded_request() -> None:
    async def scenario(call: Call) -> None:
        await call(alteration(EVERY_USER, "controller_mutation_rate", 1), 0)
        assert (await call(creation("large", 16), 4)).throttle_time_ms == 5000
        began = asyncio.get_running_loop().time()
        await call(alteration(EVERY_USER, "controller_mutation_rate", None), 0)
        assert asyncio.get_running_loop().time() - began == pytest.approx(5, abs=0.2)

    with_client(scenario)
