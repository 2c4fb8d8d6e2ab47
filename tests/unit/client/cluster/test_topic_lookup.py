"""Topics that a client does not know yet: requests are shared, deadlines are kept, answers are not stale."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Mapping
from typing import Any

import pytest

from harness.scripted import ScriptedCluster
from ottla.client import ClusterUnreachable, KafkaTimeoutError, TopicMetadata, UnknownTopicError
from ottla.client._cluster.cluster import Cluster
from ottla.model import Uuid
from ottla.wire.apis import ApiKey
from ottla.wire.errors import ErrorCode
from ottla.wire.messages.metadata_response import (
    MetadataResponse,
    MetadataResponseBroker,
    MetadataResponsePartition,
    MetadataResponseTopic,
)


def run(main: Awaitable[None]) -> None:
    async def limited() -> None:
        await asyncio.wait_for(main, 30)

    asyncio.run(limited())


class Topics(ScriptedCluster):
    """``leaders`` of the partitions of each topic; -1 for none. Other topics do not exist."""

    def __init__(self, leaders: Mapping[str, list[int]]) -> None:
        super().__init__()
        self.leaders = dict(leaders)
        self.handlers[ApiKey.METADATA] = self.metadata

    def metadata(self, _node: int, request: Any) -> MetadataResponse:
        return MetadataResponse(
            brokers=[MetadataResponseBroker(node_id=0, host="127.0.0.1", port=self.ports[0])],
            topics=[self._topic(topic.name) for topic in request.topics],
        )

    def _topic(self, name: str) -> MetadataResponseTopic:
        if name not in self.leaders:
            return MetadataResponseTopic(name=name, error_code=ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
        partitions = [
            MetadataResponsePartition(
                partition_index=number,
                leader_id=leader,
                error_code=ErrorCode.NONE if leader >= 0 else ErrorCode.LEADER_NOT_AVAILABLE,
            )
            for number, leader in enumerate(self.leaders[name])
        ]
        return MetadataResponseTopic(name=name, topic_id=Uuid(name.encode().ljust(16)), partitions=partitions)

    @property
    def names_asked(self) -> list[list[str]]:
        """The topics of each request for metadata, without those of the start."""
        return [sorted(topic.name for topic in request.topics) for request in self.asked(ApiKey.METADATA)[1:]]


def test_callers_that_need_the_same_topic_share_one_request() -> None:
    async def main() -> None:
        async with Topics({"a": [0]}) as scripted, Cluster(scripted.bootstrap) as cluster:
            found = await asyncio.gather(*(cluster.topic("a") for _ in range(1000)))
            assert {topic.name for topic in found} == {"a"}
            assert scripted.names_asked == [["a"]]

    run(main())


def test_callers_that_need_several_topics_share_one_request() -> None:
    async def main() -> None:
        names = ["a", "b", "c"]
        async with Topics({name: [0] for name in names}) as scripted, Cluster(scripted.bootstrap) as cluster:
            found = await asyncio.gather(*(cluster.topic(name) for name in names))
            assert [topic.name for topic in found] == names
            assert scripted.names_asked == [names]

    run(main())


def test_a_topic_that_is_created_meanwhile_is_found_by_callers_that_came_after_the_request() -> None:
    async def main() -> None:
        async with Topics({}) as scripted, Cluster(scripted.bootstrap) as cluster:
            sent, answered = asyncio.Event(), asyncio.Event()

            async def slow(node: int, request: Any) -> MetadataResponse:
                answer = scripted.metadata(node, request)
                sent.set()
                await answered.wait()
                return answer

            scripted.handlers[ApiKey.METADATA] = slow
            early = asyncio.ensure_future(cluster.topic("a"))
            await sent.wait()
            scripted.leaders["a"] = [0]
            late = asyncio.ensure_future(cluster.topic("a"))
            await asyncio.sleep(0)
            answered.set()
            with pytest.raises(UnknownTopicError, match="'a' does not exist"):
                await early
            assert (await late).name == "a"

    run(main())


def test_a_partition_without_a_leader_does_not_hold_up_the_others() -> None:
    async def main() -> None:
        async with Topics({"a": [0, -1, 0]}) as scripted, Cluster(scripted.bootstrap) as cluster:
            topic = await cluster.topic("a")
            assert [partition.leader for partition in topic.partitions.values()] == [0, -1, 0]
            assert scripted.names_asked == [["a"]]

    run(main())


def test_a_topic_without_any_leader_is_waited_for() -> None:
    async def main() -> None:
        async with Topics({"a": [-1, -1]}) as scripted, Cluster(scripted.bootstrap) as cluster:
            with pytest.raises(Exception, match="leader not available"):
                await cluster.topic("a", seconds=0.1)
            waiting = asyncio.ensure_future(cluster.topic("a"))
            await asyncio.sleep(0.05)
            scripted.leaders["a"] = [0, -1]
            assert (await waiting).partitions[0].leader == 0

    run(main())


def test_the_deadline_holds_when_the_cluster_does_not_answer() -> None:
    async def main() -> None:
        async with Topics({}) as scripted, Cluster(scripted.bootstrap) as cluster:
            scripted.handlers[ApiKey.METADATA] = lambda _node, _request: None
            with pytest.raises(KafkaTimeoutError, match=r"'a': the cluster gave no metadata within 0\.1 s"):
                await cluster.topic("a", seconds=0.1)

    run(main())


def test_callers_that_give_up_end_the_requests() -> None:
    async def main() -> None:
        async with Topics({}) as scripted, Cluster(scripted.bootstrap) as cluster:
            with pytest.raises(UnknownTopicError):
                await cluster.topic("a", create=True, seconds=0.1)
            await asyncio.sleep(0.1)  # One request may be under way.
            asked = len(scripted.names_asked)
            await asyncio.sleep(0.3)
            assert len(scripted.names_asked) == asked

    run(main())


def test_closing_ends_the_wait() -> None:
    async def main() -> None:
        async with Topics({}) as scripted, Cluster(scripted.bootstrap) as cluster:
            waiting: asyncio.Future[TopicMetadata] = asyncio.ensure_future(cluster.topic("a", create=True))
            await asyncio.sleep(0.1)
            cluster.close()
            with pytest.raises(ClusterUnreachable, match="closed"):
                await waiting

    run(main())
