"""Topics: list, describe, create, extend and delete."""

from typing import Annotated, Final

from msgspec import Meta, Struct

from ottla.client import NewTopic, TopicMetadata
from ottla.client._internal import only
from ottla.operations.changes.deletions import delete_topics
from ottla.operations.errors import raise_first
from ottla.operations.tiered_topics import protect_metadata_topic
from ottla.rest_proxy.errors import Code
from ottla.rest_proxy.routes.endpoint import Call
from ottla.rest_proxy.routes.metadata import existing_topic
from ottla.rest_proxy.routes.v3.resources import Link, Place, Resource, Resources, endpoint, listing
from ottla.services.http import json_response

Int32 = Annotated[int, Meta(ge=-1, le=2**31 - 1)]


class TopicData(Resource, frozen=True, kw_only=True, tag="KafkaTopic"):
    """A topic. ``authorized_operations`` is always empty."""

    topic_name: str
    is_internal: bool
    replication_factor: int
    partitions_count: int
    partitions: Link
    configs: Link
    partition_reassignments: Link
    authorized_operations: list[str] = []


class TopicSetting(Struct, frozen=True, forbid_unknown_fields=True):
    """A setting of a new topic. Without a value it has its default."""

    name: str
    value: str | int | bool | None = None


class Assignment(Struct, frozen=True, forbid_unknown_fields=True):
    """The brokers of one partition."""

    partition_id: Int32
    broker_ids: list[Int32]


class CreateTopic(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A topic to create. The numbers default to those of the cluster."""

    topic_name: Annotated[str, Meta(max_length=249)]
    partitions_count: Int32 | None = None
    replication_factor: Annotated[int, Meta(ge=-1, le=2**15 - 1)] | None = None
    replicas_assignments: list[Assignment] = []
    configs: list[TopicSetting] = []
    validate_only: bool = False

    def __post_init__(self) -> None:
        if self.replicas_assignments and (self.partitions_count, self.replication_factor) != (None, None):
            raise ValueError("replicas_assignments replaces partitions_count and replication_factor")


class PartitionCount(Struct, frozen=True, forbid_unknown_fields=True):
    """The number of partitions that a topic grows to."""

    partitions_count: Int32


def setting_text(value: str | int | bool) -> str:
    """Return the value of a setting as Kafka spells it."""
    return str(value).lower() if isinstance(value, bool) else str(value)


async def topic_of(call: Call) -> TopicMetadata:
    """Return the topic that the path names."""
    return await existing_topic(call, Code.UNKNOWN_TOPIC)


async def list_topics(call: Call, cluster: Place) -> Resources[TopicData]:
    return listing(call, TopicData, (_existing(cluster, topic) for topic in await call.clients.admin.list_topics()))


async def get_topic(call: Call, cluster: Place) -> TopicData:
    return _existing(cluster, await topic_of(call))


async def create_topic(call: Call, cluster: Place) -> object:
    new = await call.body(CreateTopic)
    topic = NewTopic(
        new.topic_name,
        -1 if new.partitions_count is None else new.partitions_count,
        -1 if new.replication_factor is None else new.replication_factor,
        {setting.name: setting_text(setting.value) for setting in new.configs if setting.value is not None},
        {partition.partition_id: partition.broker_ids for partition in new.replicas_assignments},
    )
    created = only(await call.clients.admin.create_topics([topic], validate_only=new.validate_only), topic.name)
    data = _topic(cluster, created.name, created.partitions, created.replication_factor)
    return json_response(data) if new.validate_only else data


async def add_partitions(call: Call, cluster: Place) -> TopicData:
    count = (await call.body(PartitionCount)).partitions_count
    admin, topic = call.clients.admin, await topic_of(call)
    await protect_metadata_topic(admin, [topic.name], "add partitions to")
    raise_first(await admin.create_partitions({topic.name: count}))
    # The broker that would describe the topic may not know of the change yet.
    return _topic(cluster, topic.name, count, _replication_factor(topic), is_internal=topic.internal)


async def delete_topic(call: Call, _: Place) -> None:
    admin, topic = call.clients.admin, await topic_of(call)
    await protect_metadata_topic(admin, [topic.name], "delete")
    raise_first(await delete_topics(admin, [topic.name]))


def _existing(cluster: Place, topic: TopicMetadata) -> TopicData:
    return _topic(cluster, topic.name, len(topic.partitions), _replication_factor(topic), is_internal=topic.internal)


def _replication_factor(topic: TopicMetadata) -> int:
    return len(topic.partitions[0].replicas) if 0 in topic.partitions else 0


def _topic(cluster: Place, name: str, partitions: int, replicas: int, *, is_internal: bool = False) -> TopicData:
    place = cluster.child("topics", name)
    return TopicData(
        metadata=place.identity,
        cluster_id=cluster.cluster_id,
        topic_name=name,
        is_internal=is_internal,
        replication_factor=replicas,
        partitions_count=partitions,
        partitions=place.link("partitions"),
        configs=place.link("configs"),
        partition_reassignments=place.link("partitions/-/reassignment"),
    )


TOPIC: Final = "/topics/{topic}"
ENDPOINTS: Final = (
    endpoint("GET", "/topics", list_topics, "List the topics.", Resources[TopicData]),
    endpoint("POST", "/topics", create_topic, "Create a topic.", TopicData, body=CreateTopic, status=201),
    endpoint("GET", TOPIC, get_topic, "Get a topic.", TopicData),
    endpoint("PATCH", TOPIC, add_partitions, "Add partitions to a topic.", TopicData, body=PartitionCount),
    endpoint("DELETE", TOPIC, delete_topic, "Delete a topic."),
)
