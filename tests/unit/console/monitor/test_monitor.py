"""The requests that a monitor sends to a broker in this process."""

import asyncio
from collections import Counter
from typing import Any

import pytest

from ottla.client import Admin, TopicPartition
from ottla.console.monitor.monitor import Monitor
from ottla.net.peer import Peer
from ottla.testing import KafkaBroker
from ottla.wire.apis import ApiKey


async def test_the_requests_of_a_sample_do_not_grow_with_the_groups(monkeypatch: pytest.MonkeyPatch) -> None:
    sent: Counter[ApiKey] = Counter()
    described: list[Any] = []
    send = Peer.request

    async def counted(peer: Peer, api_key: ApiKey, request: Any, *arguments: Any, **options: Any) -> Any:
        sent[api_key] += 1
        described.extend(request.resources if api_key is ApiKey.DESCRIBE_CONFIGS else ())
        return await send(peer, api_key, request, *arguments, **options)

    with KafkaBroker() as broker:
        topic = broker.topic(partitions=1)
        async with Admin(broker.bootstrap_servers) as admin:
            for number in range(20):
                await admin.alter_group_offsets(f"g{number}", {TopicPartition(topic, 0): 0})
        monkeypatch.setattr(Peer, "request", counted)
        monitor = Monitor({"bootstrap.servers": broker.bootstrap_servers})
        await monitor.start()
        try:
            assert len((await monitor.sample()).groups) == 20
            async with asyncio.timeout(60):
                while not described:  # The storage tiers are the last of the values that are loaded in advance.
                    await asyncio.sleep(0.01)
            assert await monitor.tiers.get() == []
        finally:
            await monitor.stop()
    assert (sent[ApiKey.OFFSET_FETCH], sent[ApiKey.LIST_OFFSETS]) == (1, 2)
    assert topic not in [resource.resource_name for resource in described]
