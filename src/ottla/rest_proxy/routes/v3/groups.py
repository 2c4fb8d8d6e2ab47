"""Consumer groups, their members and assignments. Share groups, streams groups and workers' groups are left out."""

import re
from collections.abc import Iterator
from typing import Final

from ottla.client import GroupDescription, KafkaError, MemberDescription
from ottla.client._internal import only
from ottla.rest_proxy.routes.endpoint import Call
from ottla.rest_proxy.routes.v3.partitions import partition_place
from ottla.rest_proxy.routes.v3.resources import Link, Place, Resource, Resources, endpoint, listing, one_of
from ottla.services.http import HttpError


class ConsumerGroupData(Resource, frozen=True, kw_only=True, tag="KafkaConsumerGroup"):
    """A consumer group. A simple one only commits offsets, and has never had members."""

    consumer_group_id: str
    is_simple: bool
    partition_assignor: str
    state: str
    type: str
    coordinator: Link
    consumers: Link
    lag_summary: Link


class ConsumerData(Resource, frozen=True, kw_only=True, tag="KafkaConsumer"):
    """A member of a group."""

    consumer_group_id: str
    consumer_id: str
    instance_id: str | None
    client_id: str
    assignments: Link


class AssignmentData(Resource, frozen=True, kw_only=True, tag="KafkaConsumerAssignment"):
    """A partition that a member reads."""

    consumer_group_id: str
    consumer_id: str
    topic_name: str
    partition_id: int
    partition: Link
    lag: Link


async def group_of(call: Call) -> GroupDescription:
    """Return the group that the path names."""
    name = call.path("group")
    group = only(await call.clients.admin.describe_groups([name]), name)
    if not _is_consumer_group(group):
        raise HttpError(404, f"there is no consumer group {name!r}")
    return group


def group_place(cluster: Place, group: GroupDescription) -> Place:
    return cluster.child("consumer-groups", group.group_id)


def partition_entry(parent: Place, collection: str, topic: str, partition: int) -> Place:
    """Return the place of what a group or a member has for a partition: ``lags/orders/partitions/0``."""
    return parent.child(collection, topic).child("partitions", partition)


async def list_groups(call: Call, cluster: Place) -> Resources[ConsumerGroupData]:
    admin = call.clients.admin
    groups = (await admin.describe_groups(group.group_id for group in await admin.list_groups())).values()
    # A group may have been deleted since it was listed, and Describe on the cluster lists more than it describes.
    described = (group for group in groups if not isinstance(group, KafkaError) and _is_consumer_group(group))
    return listing(call, ConsumerGroupData, (_group(cluster, group) for group in described))


async def get_group(call: Call, cluster: Place) -> ConsumerGroupData:
    return _group(cluster, await group_of(call))


async def list_consumers(call: Call, cluster: Place) -> Resources[ConsumerData]:
    group = await group_of(call)
    return listing(call, ConsumerData, (_consumer(cluster, group, member) for member in group.members))


async def get_consumer(call: Call, cluster: Place) -> ConsumerData:
    group = await group_of(call)
    return _consumer(cluster, group, _member_of(call, group))


async def list_assignments(call: Call, cluster: Place) -> Resources[AssignmentData]:
    group = await group_of(call)
    return listing(call, AssignmentData, _assignments(cluster, group, _member_of(call, group)))


async def get_assignment(call: Call, cluster: Place) -> AssignmentData:
    wanted = call.path("topic"), call.number("partition")
    assignments = (await list_assignments(call, cluster)).data
    named = (entry for entry in assignments if (entry.topic_name, entry.partition_id) == wanted)
    return one_of(named, "this partition is not assigned to this consumer")


def _is_consumer_group(group: GroupDescription) -> bool:
    is_classic = group.type == "classic" and group.protocol_type in ("", "consumer")
    return (is_classic or group.type == "consumer") and group.state != "Dead"


def _member_of(call: Call, group: GroupDescription) -> MemberDescription:
    name = call.path("consumer_id")
    for member in group.members:
        if member.member_id == name:
            return member
    raise HttpError(404, f"group {group.group_id!r} has no consumer {name!r}")


def _group(cluster: Place, group: GroupDescription) -> ConsumerGroupData:
    place = group_place(cluster, group)
    return ConsumerGroupData(
        metadata=place.identity,
        cluster_id=cluster.cluster_id,
        consumer_group_id=group.group_id,
        is_simple=group.type == "classic" and not group.protocol_type,
        partition_assignor=group.assignor,
        state=re.sub(r"(?<=[a-z])(?=[A-Z])", "_", group.state).upper(),  # PreparingRebalance is PREPARING_REBALANCE.
        type=group.type.upper(),
        coordinator=cluster.child("brokers", group.coordinator).link(),
        consumers=place.link("consumers"),
        lag_summary=place.link("lag-summary"),
    )


def _consumer(cluster: Place, group: GroupDescription, member: MemberDescription) -> ConsumerData:
    place = group_place(cluster, group).child("consumers", member.member_id)
    return ConsumerData(
        metadata=place.identity,
        cluster_id=cluster.cluster_id,
        consumer_group_id=group.group_id,
        consumer_id=member.member_id,
        instance_id=member.instance_id,
        client_id=member.client_id,
        assignments=place.link("assignments"),
    )


def _assignments(cluster: Place, group: GroupDescription, member: MemberDescription) -> Iterator[AssignmentData]:
    place = group_place(cluster, group)
    consumer = place.child("consumers", member.member_id)
    for topic, partition in sorted(member.assignment):
        yield AssignmentData(
            metadata=partition_entry(consumer, "assignments", topic, partition).identity,
            cluster_id=cluster.cluster_id,
            consumer_group_id=group.group_id,
            consumer_id=member.member_id,
            topic_name=topic,
            partition_id=partition,
            partition=partition_place(cluster, topic, partition).link(),
            lag=partition_entry(place, "lags", topic, partition).link(),
        )


GROUP: Final = "/consumer-groups/{group}"
_CONSUMER: Final = f"{GROUP}/consumers/{{consumer_id}}"
_ASSIGNMENTS: Final = f"{_CONSUMER}/assignments"
_ASSIGNMENT: Final = f"{_ASSIGNMENTS}/{{topic}}/partitions/{{partition:int}}"
ENDPOINTS: Final = (
    endpoint("GET", "/consumer-groups", list_groups, "List the consumer groups.", Resources[ConsumerGroupData]),
    endpoint("GET", GROUP, get_group, "Get a consumer group.", ConsumerGroupData),
    endpoint("GET", f"{GROUP}/consumers", list_consumers, "List a group's members.", Resources[ConsumerData]),
    endpoint("GET", _CONSUMER, get_consumer, "Get a member of a group.", ConsumerData),
    endpoint("GET", _ASSIGNMENTS, list_assignments, "List a member's partitions.", Resources[AssignmentData]),
    endpoint("GET", _ASSIGNMENT, get_assignment, "Get one partition of a member.", AssignmentData),
)
