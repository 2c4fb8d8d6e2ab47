"""Clients for tests that choose the time and the broker of each request themselves."""

from __future__ import annotations

from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager
from typing import Any

from harness.raw import build_batch
from ottla.wire.errors import ErrorCode
from ottla.wire.messages.create_topics_request import CreatableReplicaAssignment, CreatableTopic, CreateTopicsRequest
from ottla.wire.messages.metadata_request import MetadataRequest, MetadataRequestTopic
from ottla.wire.messages.produce_request import PartitionProduceData, ProduceRequest, TopicProduceData
from simulation.clients import Wire
from simulation.cluster import Cluster
from simulation.machines import CLIENT_PORT, Machine
from simulation.network import SocketModule
from simulation.run import CLIENT_HOST
from simulation.world import Process

SECONDS_MAX = 300


class Requests:
    """One client process. Simulated time passes while its synchronous methods run."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self.process = Process(cluster.world, "client", CLIENT_HOST)

    def run[ResultT](self, main: Callable[[], Coroutine[Any, Any, ResultT]]) -> ResultT:
        """Run a coroutine in the client's process, and return its result."""
        task: Any = self.process.start(main)  # type: ignore[arg-type]
        assert self._cluster.world.run(SECONDS_MAX, task.done)
        return task.result()

    async def connect(self, machine: Machine) -> Wire:
        return await Wire.open(SocketModule(self._cluster.network), (machine.host, CLIENT_PORT))

    def ask(self, machine: Machine, request: Any, version: int) -> Any:
        """Send a request on a new connection, and return its response."""

        async def main() -> Any:
            wire = await self.connect(machine)
            try:
                return await wire.call(request, version)
            finally:
                wire.close()

        return self.run(main)

    def create(self, topic: str, replicas: list[Machine]) -> None:
        """Create a topic with one partition, which the first of ``replicas`` leads."""
        assignment = CreatableReplicaAssignment(partition_index=0, broker_ids=[one.node_id for one in replicas])
        wanted = CreatableTopic(name=topic, num_partitions=-1, replication_factor=-1, assignments=[assignment])
        response = self.ask(replicas[0], CreateTopicsRequest(topics=[wanted], timeout_ms=30_000), 4)
        assert response.topics[0].error_code == ErrorCode.NONE
        self._cluster.world.run(1)

    def produce(self, machine: Machine, topic: str, acks: int) -> ErrorCode:
        return produce_error(self.ask(machine, produce_request(topic, acks), 8))

    def partition(self, machine: Machine, topic: str) -> Any:
        """Return the first partition of a topic, as this broker describes it."""
        return self.ask(machine, metadata_request(topic), 7).topics[0].partitions[0]


@contextmanager
def requests_to(cluster: Cluster) -> Iterator[Requests]:
    requests = Requests(cluster)
    try:
        yield requests
    finally:
        requests.process.kill()


def metadata_request(topic: str) -> MetadataRequest:
    return MetadataRequest(topics=[MetadataRequestTopic(name=topic)], allow_auto_topic_creation=False)


def produce_request(topic: str, acks: int) -> ProduceRequest:
    data = TopicProduceData(name=topic, partition_data=[PartitionProduceData(records=build_batch([bytes(100)]))])
    return ProduceRequest(acks=acks, timeout_ms=30_000, topic_data=[data])


def produce_error(response: Any) -> ErrorCode:
    return ErrorCode(response.responses[0].partition_responses[0].error_code)
