"""A consumer that has lost a broker says so once, and once more when the broker is back."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from typing import Any

import pytest

from harness.clocks import Stopwatch
from harness.scripted import TOPIC, TOPIC_ID, ScriptedCluster
from ottla.client import Consumer, KafkaTimeoutError, OffsetAndMetadata, TopicPartition
from ottla.runtime.backoff import Backoff
from ottla.wire.apis import ApiKey
from ottla.wire.messages.consumer_group_heartbeat_response import (
    Assignment,
    ConsumerGroupHeartbeatResponse,
    TopicPartitions,
)
from ottla.wire.messages.find_coordinator_response import Coordinator, FindCoordinatorResponse
from ottla.wire.messages.offset_fetch_response import (
    OffsetFetchResponse,
    OffsetFetchResponseGroup,
    OffsetFetchResponsePartitions,
    OffsetFetchResponseTopics,
)

pytestmark = pytest.mark.fast_clock

PARTITION = TopicPartition(TOPIC, 0)


def assigned(_node: int, request: Any) -> ConsumerGroupHeartbeatResponse:
    share = Assignment(topic_partitions=[TopicPartitions(topic_id=TOPIC_ID, partitions=[0])])
    return ConsumerGroupHeartbeatResponse(
        member_id=request.member_id, member_epoch=1, heartbeat_interval_ms=50, assignment=share
    )


def nothing_committed(_node: int, _request: Any) -> OffsetFetchResponse:
    found = OffsetFetchResponsePartitions(partition_index=0, committed_offset=-1)
    topic = OffsetFetchResponseTopics(topic_id=TOPIC_ID, partitions=[found])
    return OffsetFetchResponse(groups=[OffsetFetchResponseGroup(group_id="g", topics=[topic])])


def run(main: Callable[[ScriptedCluster], Awaitable[None]]) -> None:
    async def limited() -> None:
        async with asyncio.timeout(30), ScriptedCluster() as cluster:
            await main(cluster)

    asyncio.run(limited())


@pytest.fixture(autouse=True)
def _many_tries(monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture) -> None:
    monkeypatch.setattr(Backoff, "next_seconds", lambda _self: 0.01)
    caplog.set_level(logging.INFO, "ottla.client")


def test_a_reader_tells_of_a_lost_broker_once(caplog: pytest.LogCaptureFixture) -> None:
    async def main(cluster: ScriptedCluster) -> None:
        cluster.append(b"0")
        async with Consumer(cluster.bootstrap, topics=[TOPIC], auto_offset_reset="earliest") as consumer:
            assert len(await consumer.get_many(1, 10.0)) == 1
            assert caplog.messages == []
            await cluster.close(0)
            assert await consumer.get_many(1, 0.5) == []
            (lost,) = caplog.messages
            assert lost.startswith(f"lost {cluster.bootstrap} (")
            assert lost.endswith("), trying again")
            assert lost.count("127.0.0.1") == 1
            await cluster.reopen(0)
            cluster.append(b"1")
            assert len(await consumer.get_many(1, 10.0)) == 1
            assert caplog.messages == [lost, f"connected to {cluster.bootstrap} again"]
        assert [record.levelname for record in caplog.records] == ["WARNING", "INFO"]

    run(main)


def test_an_advertised_address_that_cannot_be_reached_is_named_once_and_in_the_error(
    caplog: pytest.LogCaptureFixture,
) -> None:
    async def main(cluster: ScriptedCluster) -> None:
        async with ScriptedCluster() as gone:
            port = gone.ports[0]
        found = Coordinator(key="g", node_id=7, host="127.0.0.1", port=port)
        cluster.handlers[ApiKey.FIND_COORDINATOR] = lambda _node, _request: FindCoordinatorResponse(
            coordinators=[found]
        )
        async with Consumer(cluster.bootstrap, group="g") as consumer:
            committing = asyncio.create_task(consumer.commit({PARTITION: 5}))
            while len(cluster.asked(ApiKey.FIND_COORDINATOR)) < 5:
                await asyncio.sleep(0.01)
            committing.cancel()
            assert consumer._commits is not None
            with pytest.raises(KafkaTimeoutError, match=f"127.0.0.1:{port}"):
                await consumer._commits.commit({PARTITION: OffsetAndMetadata(5)}, 0.3)
        (told,) = [record.getMessage() for record in caplog.records if record.levelname == "WARNING"]
        assert told.startswith(f"no connection to 127.0.0.1:{port} (")
        assert told.endswith("), trying again; broker 7 advertises this address (advertised.listeners)")

    run(main)


def test_closing_does_not_wait_long_for_a_coordinator_that_is_lost(
    caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    for module in ("_group.assignment", "_group.kip848_member"):
        monkeypatch.setattr(f"ottla.client.{module}.CLOSING_SECONDS", 0.2)

    async def main(cluster: ScriptedCluster) -> None:
        cluster.append(b"0")
        options: dict[str, Any] = {"group": "g", "topics": [TOPIC], "auto_offset_reset": "earliest"}
        cluster.handlers |= {ApiKey.CONSUMER_GROUP_HEARTBEAT: assigned, ApiKey.OFFSET_FETCH: nothing_committed}
        async with Consumer(cluster.bootstrap, group_protocol="consumer", **options) as consumer:
            assert len(await consumer.get_many(1, 10.0)) == 1
            await cluster.close(0)
            watch = Stopwatch()
        assert watch.idle_seconds < 10.0
        assert (
            sum(record.levelname == "WARNING" and "lost 127" in record.getMessage() for record in caplog.records) == 1
        )

    run(main)
