"""Administration of clusters with ZooKeeper, where the controller alone creates topics, and of old brokers."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any

import pytest

from harness.scripted import ScriptedCluster
from ottla.client import Admin, ConfigResource, CreatedTopic, TopicPartition, UnsupportedError
from ottla.client._admin import routing
from ottla.wire.apis import ApiKey
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.create_topics_response import CreatableTopicResult, CreateTopicsResponse
from ottla.wire.messages.describe_configs_response import DescribeConfigsResponse, DescribeConfigsResult
from ottla.wire.messages.elect_leaders_response import ElectLeadersResponse
from ottla.wire.messages.leave_group_response import LeaveGroupResponse


def administer(scripted: ScriptedCluster, check: Callable[[Admin], Awaitable[None]]) -> None:
    async def main() -> None:
        async with scripted, Admin(scripted.bootstrap) as admin:
            await check(admin)

    asyncio.run(asyncio.wait_for(main(), 30))


def with_zookeeper(controller: int = 1) -> ScriptedCluster:
    """The client connects to node 0."""
    cluster = ScriptedCluster(nodes=2)
    cluster.controller = controller

    def refusal(node: int) -> int:
        return ErrorCode.NONE if node == cluster.controller else ErrorCode.NOT_CONTROLLER

    def create(node: int, request: Any) -> CreateTopicsResponse:
        topics = [CreatableTopicResult(name=topic.name, error_code=refusal(node)) for topic in request.topics]
        return CreateTopicsResponse(topics=topics)

    cluster.handlers[ApiKey.CREATE_TOPICS] = create
    cluster.handlers[ApiKey.ELECT_LEADERS] = lambda node, _request: ElectLeadersResponse(error_code=refusal(node))
    return cluster


def test_the_controller_is_asked_where_brokers_do_not_forward() -> None:
    cluster = with_zookeeper()

    async def check(admin: Admin) -> None:
        assert isinstance(await admin.create_topic("orders"), CreatedTopic)
        assert await admin.elect_leaders([TopicPartition("orders", 0)]) == {}

    administer(cluster, check)
    assert [len(cluster.asked(ApiKey.CREATE_TOPICS, node)) for node in (0, 1)] == [1, 1]
    assert [len(cluster.asked(ApiKey.ELECT_LEADERS, node)) for node in (0, 1)] == [1, 1]


def test_a_controller_that_moves_is_followed() -> None:
    cluster = with_zookeeper(controller=-1)
    metadata = cluster.handlers[ApiKey.METADATA]

    def elected_after_a_while(node: int, request: Any) -> Any:
        if len(cluster.asked(ApiKey.METADATA)) == 4:
            cluster.controller = 1
        return metadata(node, request)

    cluster.handlers[ApiKey.METADATA] = elected_after_a_while

    async def check(admin: Admin) -> None:
        await admin.create_topic("orders")

    administer(cluster, check)


def test_a_cluster_without_a_controller_is_not_asked_for_ever(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(routing, "TIMEOUT_MS", 200)

    async def check(admin: Admin) -> None:
        with pytest.raises((KafkaError, ConnectionError)):
            await admin.create_topic("orders")

    administer(with_zookeeper(controller=-1), check)


def test_configurations_come_without_documentation_where_there_is_none() -> None:
    cluster = ScriptedCluster()
    cluster.versions[ApiKey.DESCRIBE_CONFIGS] = 2
    cluster.handlers[ApiKey.DESCRIBE_CONFIGS] = lambda _node, _request: DescribeConfigsResponse(
        results=[DescribeConfigsResult(resource_type=2, resource_name="orders")]
    )

    async def check(admin: Admin) -> None:
        topic = ConfigResource("topic", "orders")
        assert await admin.describe_configs([topic], documentation=True) == {topic: []}

    administer(cluster, check)


def test_members_are_removed_one_by_one_where_a_request_takes_one() -> None:
    cluster = ScriptedCluster()
    cluster.versions[ApiKey.LEAVE_GROUP] = 2
    cluster.handlers[ApiKey.LEAVE_GROUP] = lambda _node, request: LeaveGroupResponse(
        error_code=ErrorCode.UNKNOWN_MEMBER_ID if request.member_id == "b" else ErrorCode.NONE
    )

    async def check(admin: Admin) -> None:
        removed = await admin.remove_members("g", member_ids=["a", "b"])
        assert removed["a"] is None
        assert isinstance(removed["b"], KafkaError)
        with pytest.raises(UnsupportedError, match="instance id"):
            await admin.remove_members("g", instance_ids=["c"])

    administer(cluster, check)


def test_a_cluster_is_described_by_its_metadata_where_there_is_no_request_for_it() -> None:
    cluster = ScriptedCluster(nodes=2)

    async def check(admin: Admin) -> None:
        found = await admin.describe_cluster()
        assert (found.cluster_id, found.controller) == ("scripted", 0)
        assert [broker.port for broker in found.brokers] == cluster.ports

    administer(cluster, check)
