"""A share group on nodes in the test process. Its members send raw requests, and need no group coordinator."""

import asyncio
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

from harness.secured_nodes import address_of
from harness.share_requests import ShareRequests, Verdict, acquired_of, partitions_of
from harness.tiering import FIRST_MS, SECONDS, TOPIC, Tiered, eventually, tiered, value_of
from ottla.broker.coordinators.share.persister import Persister
from ottla.broker.node import Node
from ottla.broker.shares.delivery.share_partition import SharePartition
from ottla.client import ConfigResource
from ottla.metadata.image import ResourceType
from ottla.net.peer import Peer
from ottla.records.builder import build_batch
from ottla.runtime.metrics import Exposition
from ottla.shares.state import SharePartitionKey
from ottla.wire.apis import ApiKey
from ottla.wire.errors import ErrorCode, KafkaError

GROUP = "workers"
SETTINGS = {"share.coordinator.state.topic.num.partitions": "1", "group.share.min.record.lock.duration.ms": "1000"}
LONG_LOCKS = {"share.record.lock.duration.ms": "60000"}


class RawMember:
    """The methods raise `KafkaError` for the first error in a response, which stays in `response`."""

    def __init__(self, peer: Peer, requests: ShareRequests) -> None:
        self.peer = peer
        self.requests = requests
        self.response: Any = None

    async def fetch(self, *verdicts: Verdict, **fields: Any) -> list[tuple[int, int, int]]:
        """Wait for records, and return the acquired ranges."""
        fields.setdefault("max_wait_ms", SECONDS * 500)
        await self._call(ApiKey.SHARE_FETCH, self.requests.fetch(*verdicts, **fields))
        return acquired_of(self.response)

    async def acknowledge(self, *verdicts: Verdict, **fields: Any) -> None:
        await self._call(ApiKey.SHARE_ACKNOWLEDGE, self.requests.acknowledge(*verdicts, **fields))

    async def _call(self, api_key: ApiKey, request: Any) -> None:
        self.response = await self.peer.request(api_key, request, 2, seconds=SECONDS)
        for part in (self.response, *partitions_of(self.response)):
            if code := part.error_code or getattr(part, "acknowledge_error_code", 0):
                raise KafkaError(ErrorCode(code), part.error_message)


class WorkQueue:
    """The group `GROUP` on the first partition of `TOPIC`."""

    def __init__(self, cluster: Tiered) -> None:
        self.cluster = cluster
        self.admin = cluster.admin
        self.key = SharePartitionKey(GROUP, self.leader.partitions.image.topics[TOPIC].topic_id, 0)
        self.members: list[RawMember] = []

    @property
    def leader(self) -> Node:
        return self.cluster.nodes[self.cluster.leader_id()]

    @property
    def persister(self) -> Persister:
        return self.leader._shares.persister

    @property
    def led(self) -> SharePartition | None:
        delivery: Any = self.leader._shares.delivery
        return delivery and delivery.partitions.get(self.key)

    async def member(self, node: Node | None = None) -> RawMember:
        peer = await Peer.connect(*address_of(node or self.leader))
        self.members.append(RawMember(peer, ShareRequests(GROUP, f"member-{len(self.members)}", self.key.topic_id)))
        return self.members[-1]

    async def waiting(self, member: RawMember, **fields: Any) -> "asyncio.Task[list[tuple[int, int, int]]]":
        """Begin a fetch, and return it when it waits for records."""
        before = len(self.led._waiting) if self.led else 0
        fetch = asyncio.create_task(member.fetch(**fields))
        await eventually(lambda: fetch.done() or (self.led and len(self.led._waiting) > before))
        await eventually(lambda: not self.led.stored.is_busy)
        assert not fetch.done(), fetch.result()
        return fetch

    async def produce(self, *sizes: int) -> None:
        """Write batches with so many records."""
        for size in sizes:
            end = self.leader.partitions.get(TOPIC, 0).log.log_end_offset
            await self.cluster.produce(build_batch([(FIRST_MS, None, value_of(end + n)) for n in range(size)]))

    async def configure(self, settings: Mapping[str, str | None]) -> None:
        (error,) = (await self.admin.alter_configs({ConfigResource("group", GROUP): settings})).values()
        assert error is None

        def is_applied(node: Node) -> bool:
            applied = node.partitions.image.config((ResourceType.GROUP, GROUP))
            return all(applied.get(name) == value for name, value in settings.items())

        await eventually(lambda: all(map(is_applied, self.cluster.nodes.values())))

    async def restart(self) -> None:
        await self.cluster.stop(1)
        await self.cluster.start(1)
        await eventually(self.cluster.leader_id)

    async def stored(self) -> tuple[int, int]:
        """Return the committed start offset and delivery-complete count."""
        summary = await self.persister.read_summary(self.key)
        return summary.start_offset, summary.delivery_complete_count

    async def wait_stored(self, start_offset: int, complete_count: int = 0) -> None:
        async def is_stored() -> bool:
            return await self.stored() == (start_offset, complete_count)

        await eventually(is_stored)

    def metric(self, name: str) -> float:
        """Return the sum of the leader's samples of `ottla_share_NAME`."""
        exposition = Exposition(node_id=1)
        self.leader._shares.delivery.add_metrics(exposition)
        samples = [line for line in exposition.text().splitlines() if line.startswith(f"ottla_share_{name}{{")]
        return sum(float(line.rpartition(" ")[2]) for line in samples)


@asynccontextmanager
async def work_queue(
    directory: Path,
    group: Mapping[str, str] | None = None,
    *,
    broker: Mapping[str, str] | None = None,
    topic: Mapping[str, str] | None = None,
    start_offset: int = 0,
    nodes: int = 1,
    partitions: int = 1,
) -> AsyncIterator[WorkQueue]:
    """`group`, `broker` and `topic` are settings."""
    async with tiered(directory, {**SETTINGS, **(broker or {})}, count=nodes) as cluster:
        config = {"retention.ms": "-1", **(topic or {})}
        await cluster.admin.create_topic(TOPIC, partitions=partitions, replication_factor=nodes, config=config)
        await eventually(cluster.leader_id)
        queue = WorkQueue(cluster)
        await queue.configure({**LONG_LOCKS, **(group or {})})
        for index in range(partitions):
            key = queue.key._replace(partition=index)
            await queue.persister.initialize(key, state_epoch=1, start_offset=start_offset)
        try:
            yield queue
        finally:
            for member in queue.members:
                member.peer.close()
