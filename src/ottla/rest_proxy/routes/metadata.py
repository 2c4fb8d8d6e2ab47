"""The v2 API's views of topics, partitions, offsets and brokers."""

from typing import Final

from msgspec import Struct

from ottla.client import PartitionMetadata, TopicMetadata, TopicPartition
from ottla.client._internal import only
from ottla.rest_proxy.errors import Code
from ottla.rest_proxy.routes.endpoint import Call, Endpoint


class Replica(Struct, frozen=True):
    """A replica of a partition."""

    broker: int
    leader: bool
    in_sync: bool


class Partition(Struct, frozen=True):
    """A partition. ``leader`` is -1 while there is none."""

    partition: int
    leader: int
    replicas: list[Replica]


class Topic(Struct, frozen=True):
    """A topic with all its settings."""

    name: str
    configs: dict[str, str | None]
    partitions: list[Partition]


class OffsetRange(Struct, frozen=True):
    """The first offset of a partition, and the one after its last record."""

    beginning_offset: int
    end_offset: int


class Brokers(Struct, frozen=True):
    """The ids of the running brokers."""

    brokers: list[int]


async def root(_: Call) -> dict[str, str]:
    return {}


async def list_topics(call: Call) -> list[str]:
    return [topic.name for topic in await call.clients.admin.list_topics()]


async def get_topic(call: Call) -> Topic:
    topic = await existing_topic(call)
    configs = {entry.name: entry.value for entry in await call.clients.admin.describe_config(topic.name)}
    return Topic(topic.name, configs, _partitions(topic))


async def list_partitions(call: Call) -> list[Partition]:
    return _partitions(await existing_topic(call))


async def get_partition(call: Call) -> Partition:
    return _partition(existing_partition(call, await existing_topic(call)))


async def get_offsets(call: Call) -> OffsetRange:
    topic, admin = await existing_topic(call), call.clients.admin
    partition = TopicPartition(topic.name, existing_partition(call, topic).partition)
    start = only(await admin.list_offsets({partition: "earliest"}), partition)
    end = only(await admin.list_offsets({partition: "latest"}), partition)
    return OffsetRange(start.offset, end.offset)


async def list_brokers(call: Call) -> Brokers:
    return Brokers(sorted(broker.node_id for broker in (await call.clients.admin.describe_cluster()).brokers))


async def existing_topic(call: Call, missing: Code = Code.TOPIC_NOT_FOUND) -> TopicMetadata:
    """Return the topic that the path names."""
    name = call.path("topic")
    topic = (await call.clients.admin.find_topics([name])).get(name)
    if topic is None:
        raise missing.error(f"topic {name!r} does not exist")
    return topic


def existing_partition(call: Call, topic: TopicMetadata) -> PartitionMetadata:
    """Return the partition that the path names."""
    number = call.number("partition")
    if number not in topic.partitions:
        raise Code.PARTITION_NOT_FOUND.error(f"topic {topic.name!r} has no partition {number}")
    return topic.partitions[number]


def _partitions(topic: TopicMetadata) -> list[Partition]:
    return [_partition(partition) for _, partition in sorted(topic.partitions.items())]


def _partition(partition: PartitionMetadata) -> Partition:
    replicas = [Replica(broker, broker == partition.leader, broker in partition.isr) for broker in partition.replicas]
    return Partition(partition.partition, partition.leader, replicas)


_PARTITION: Final = "/topics/{topic}/partitions/{partition:int}"
ENDPOINTS: Final = (
    Endpoint("GET", "/", root, "Check that the proxy responds.", dict[str, str]),
    Endpoint("GET", "/brokers", list_brokers, "List the brokers.", Brokers),
    Endpoint("GET", "/topics", list_topics, "List the topics.", list[str]),
    Endpoint("GET", "/topics/{topic}", get_topic, "Get a topic.", Topic),
    Endpoint("GET", "/topics/{topic}/partitions", list_partitions, "List the partitions of a topic.", list[Partition]),
    Endpoint("GET", _PARTITION, get_partition, "Get a partition.", Partition),
    Endpoint("GET", f"{_PARTITION}/offsets", get_offsets, "Get the first and the end offset.", OffsetRange),
)
