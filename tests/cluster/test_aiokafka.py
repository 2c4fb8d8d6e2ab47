"""aiokafka writes and reads three replicas while one node after the other is killed."""

from __future__ import annotations

import asyncio
from contextlib import suppress

import pytest

from harness.several import SECONDS, OttlaCluster, wait_in_sync
from ottla.client.sync import Admin
from ottla.model.internal_topics import CONSUMER_OFFSETS

aiokafka = pytest.importorskip("aiokafka", reason="aiokafka is not installed")

TOPIC = "replicated"
PARTITIONS = 3
STEP = 30


def test_a_producer_and_a_group_survive_each_node(three: OttlaCluster) -> None:
    async def run(admin: Admin) -> dict[tuple[int, int], int]:
        servers = {"bootstrap_servers": three.bootstrap}
        read: dict[tuple[int, int], int] = {}
        async with (
            aiokafka.AIOKafkaProducer(**servers, enable_idempotence=True) as producer,
            aiokafka.AIOKafkaConsumer(TOPIC, **servers, group_id="aiokafka", auto_offset_reset="earliest") as consumer,
        ):
            for node in three.nodes.values():
                for topic in (TOPIC, CONSUMER_OFFSETS):
                    await asyncio.to_thread(wait_in_sync, admin, topic)
                numbers = range(len(read), len(read) + STEP)
                async with asyncio.timeout(SECONDS):
                    for number in numbers:
                        if number == numbers[STEP // 2]:
                            node.kill()
                        await producer.send_and_wait(TOPIC, b"%d" % number, partition=number % PARTITIONS)
                    while len(read) < numbers.stop:
                        record = await consumer.getone()
                        read[record.partition, record.offset] = int(record.value)
                await asyncio.to_thread(node.start)
            # Once it is closing, aiokafka retries its last commit forever without looking for a lost coordinator.
            async with asyncio.timeout(SECONDS):
                with suppress(aiokafka.errors.CommitFailedError):  # The coordinator has answered.
                    await consumer.commit()
        return read

    with Admin(three.bootstrap) as admin:
        admin.create_topic(TOPIC, partitions=PARTITIONS, replication_factor=3, config={"min.insync.replicas": "2"})
        wait_in_sync(admin, TOPIC)
        read = asyncio.run(run(admin))
    assert read == {(number % PARTITIONS, number // PARTITIONS): number for number in range(3 * STEP)}
