"""Describing the configurations of many resources."""

import asyncio

from harness.scripted import ScriptedCluster
from ottla.client import Admin, ConfigResource
from ottla.wire.apis import ApiKey
from ottla.wire.messages.describe_configs_request import DescribeConfigsRequest
from ottla.wire.messages.describe_configs_response import DescribeConfigsResponse, DescribeConfigsResult


async def test_many_topics_are_described_in_short_requests() -> None:
    sizes = []

    def describe(_node: int, request: DescribeConfigsRequest) -> DescribeConfigsResponse:
        sizes.append(len(request.resources))
        results = [
            DescribeConfigsResult(resource_type=resource.resource_type, resource_name=resource.resource_name)
            for resource in request.resources
        ]
        return DescribeConfigsResponse(results=results)

    cluster, topics = ScriptedCluster(), [ConfigResource("topic", f"t{number}") for number in range(450)]
    cluster.handlers[ApiKey.DESCRIBE_CONFIGS] = describe
    async with asyncio.timeout(30), cluster, Admin(cluster.bootstrap) as admin:
        assert list(await admin.describe_configs(topics)) == topics
    assert sizes == [200, 200, 50]
