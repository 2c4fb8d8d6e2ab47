"""A question to a coordinator ends with the client that asks it, whatever it is waiting for just then."""

from __future__ import annotations

import asyncio
import math
import socket
from collections.abc import Awaitable, Callable
from typing import Any

import pytest

from harness.clocks import Stopwatch
from harness.scripted import ScriptedCluster
from ottla.client import Admin, ClientClosedError, ErrorCode, KafkaTimeoutError, TopicPartition
from ottla.client._cluster import coordinator_lookup
from ottla.client._cluster.cluster import Cluster
from ottla.client._cluster.coordinator_lookup import CoordinatorKind, CoordinatorLink, find_coordinator
from ottla.wire.apis import ApiKey
from ottla.wire.messages.find_coordinator_response import Coordinator, FindCoordinatorResponse
from ottla.wire.messages.offset_commit_request import OffsetCommitRequest
from ottla.wire.messages.offset_commit_response import (
    OffsetCommitResponse,
    OffsetCommitResponsePartition,
    OffsetCommitResponseTopic,
)

pytestmark = pytest.mark.fast_clock

GROUP = "orders"


def naming(port: int, code: ErrorCode = ErrorCode.NONE) -> Callable[..., Any]:
    """Answers FindCoordinator."""
    found = Coordinator(key=GROUP, node_id=7, host="127.0.0.1", port=port, error_code=int(code))
    return lambda _node, _request: FindCoordinatorResponse(coordinators=[found])


def no_coordinator(cluster: ScriptedCluster, _: int) -> None:
    cluster.handlers[ApiKey.FIND_COORDINATOR] = naming(cluster.ports[0], ErrorCode.COORDINATOR_NOT_AVAILABLE)


def nobody_says_who(cluster: ScriptedCluster, _: int) -> None:
    cluster.handlers[ApiKey.FIND_COORDINATOR] = lambda _node, _request: None


def it_does_not_answer(cluster: ScriptedCluster, _: int) -> None:
    cluster.handlers[ApiKey.FIND_COORDINATOR] = naming(cluster.ports[0])
    cluster.handlers[ApiKey.OFFSET_COMMIT] = lambda _node, _request: None


def it_only_listens(cluster: ScriptedCluster, silent: int) -> None:
    cluster.handlers[ApiKey.FIND_COORDINATOR] = naming(silent)


def ask(cluster: Cluster, seconds: float) -> Awaitable[Any]:
    link = CoordinatorLink(cluster, CoordinatorKind.GROUP, GROUP)
    request = OffsetCommitRequest(group_id=GROUP)
    return link.ask(ApiKey.OFFSET_COMMIT, request, lambda _: 0, seconds=seconds)


@pytest.mark.parametrize("trouble", [no_coordinator, nobody_says_who, it_does_not_answer, it_only_listens])
def test_a_question_ends_with_the_client(trouble: Callable[[ScriptedCluster, int], None]) -> None:
    async def main(silent: socket.socket) -> None:
        async with ScriptedCluster() as served, Cluster(served.bootstrap) as cluster:
            trouble(served, silent.getsockname()[1])
            asking = asyncio.ensure_future(ask(cluster, 20))
            # Pauses have become long by then.
            await asyncio.sleep(1.5)
            assert not asking.done()
            cluster.close()
            watch = Stopwatch()
            with pytest.raises(ClientClosedError, match="the client was closed"):
                await asking
            assert watch.idle_seconds < 3.0
            with pytest.raises(ClientClosedError):
                await ask(cluster, 20)
            assert watch.idle_seconds < 3.0

    with socket.create_server(("127.0.0.1", 0)) as silent:
        asyncio.run(main(silent))


def test_a_client_that_stays_open_asks_until_its_time_is_over() -> None:
    async def main() -> None:
        async with ScriptedCluster() as served, Cluster(served.bootstrap) as cluster:
            no_coordinator(served, 0)
            with pytest.raises(KafkaTimeoutError):
                await ask(cluster, 0.5)

    asyncio.run(main())


def test_tasks_that_look_for_the_same_coordinator_share_a_request() -> None:
    async def main() -> None:
        async with ScriptedCluster() as served, Cluster(served.bootstrap) as cluster:
            found = await asyncio.gather(*(find_coordinator(cluster, CoordinatorKind.GROUP, GROUP) for _ in range(50)))
            assert set(found) == {0}
            assert len(served.asked(ApiKey.FIND_COORDINATOR)) == 1

    asyncio.run(main())


async def test_frequent_commits_of_an_admin_share_a_recent_lookup(monkeypatch: pytest.MonkeyPatch) -> None:
    lookups: list[str] = []
    codes = [ErrorCode.NONE, ErrorCode.NONE, ErrorCode.NOT_COORDINATOR]

    def commit(_node: int, _request: Any) -> OffsetCommitResponse:
        code = codes.pop(0) if codes else ErrorCode.NONE
        partition = OffsetCommitResponsePartition(partition_index=0, error_code=int(code))
        return OffsetCommitResponse(topics=[OffsetCommitResponseTopic(name="tea", partitions=[partition])])

    async with ScriptedCluster() as served, Admin(served.bootstrap) as admin:

        def find(node: int, request: Any) -> Any:
            lookups.extend(request.coordinator_keys)
            return naming(served.ports[0])(node, request)

        served.handlers[ApiKey.FIND_COORDINATOR] = find
        served.handlers[ApiKey.OFFSET_COMMIT] = commit

        async def lookups_for_commit(group: str) -> list[str]:
            lookups.clear()
            partition = TopicPartition("tea", 0)
            assert await admin.alter_group_offsets(group, {partition: 1}) == {partition: None}
            return lookups

        monkeypatch.setattr(coordinator_lookup, "REUSE_SECONDS", math.inf)
        assert await lookups_for_commit(GROUP) == [GROUP]
        assert await lookups_for_commit(GROUP) == []
        assert await lookups_for_commit(GROUP) == [GROUP], "the coordinator has moved"
        assert await lookups_for_commit("other") == ["other"]
        monkeypatch.setattr(coordinator_lookup, "REUSE_SECONDS", 0.0)
        assert await lookups_for_commit("other") == ["other"]
