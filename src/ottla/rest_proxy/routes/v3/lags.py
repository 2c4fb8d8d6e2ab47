"""The lag of consumer groups, also of those without members: a group that has stopped has the lag that matters most."""

from typing import Final

from ottla.operations.groups import bounds, committed_offsets
from ottla.rest_proxy.routes.endpoint import Call
from ottla.rest_proxy.routes.v3.groups import GROUP, group_of, group_place, partition_entry
from ottla.rest_proxy.routes.v3.partitions import partition_place
from ottla.rest_proxy.routes.v3.resources import Identity, Link, Place, Resource, Resources, endpoint, listing, one_of
from ottla.services.http import HttpError


class LagData(Resource, frozen=True, kw_only=True, tag="KafkaConsumerLag"):
    """The lag in one partition. Without a member, ``consumer_id`` and ``client_id`` are empty."""

    consumer_group_id: str
    topic_name: str
    partition_id: int
    current_offset: int
    log_end_offset: int
    lag: int
    consumer_id: str
    instance_id: str | None
    client_id: str


class LagSummaryData(Resource, frozen=True, kw_only=True, tag="KafkaConsumerGroupLagSummary"):
    """The total lag of a group, and where it is largest."""

    consumer_group_id: str
    total_lag: int
    max_lag: int
    max_lag_topic_name: str
    max_lag_partition_id: int
    max_lag_consumer_id: str
    max_lag_instance_id: str | None
    max_lag_client_id: str
    max_lag_consumer: Link | None
    max_lag_partition: Link


async def list_lags(call: Call, cluster: Place) -> Resources[LagData]:
    """Return the partitions with a committed offset and a leader."""
    admin, group = call.clients.admin, await group_of(call)
    owners = {partition: member for member in group.members for partition in member.assignment}
    committed = await committed_offsets(admin, group.group_id)
    _, ends = await bounds(admin, committed)
    lags = []
    for partition, end in sorted(ends.items()):
        owner = owners.get(partition)
        lag = LagData(
            metadata=partition_entry(group_place(cluster, group), "lags", *partition).identity,
            cluster_id=cluster.cluster_id,
            consumer_group_id=group.group_id,
            topic_name=partition.topic,
            partition_id=partition.partition,
            current_offset=committed[partition],
            log_end_offset=end,
            lag=max(0, end - committed[partition]),
            consumer_id="" if owner is None else owner.member_id,
            instance_id=None if owner is None else owner.instance_id,
            client_id="" if owner is None else owner.client_id,
        )
        lags.append(lag)
    return listing(call, LagData, lags)


async def get_lag(call: Call, cluster: Place) -> LagData:
    wanted = call.path("topic"), call.number("partition")
    named = (lag for lag in (await list_lags(call, cluster)).data if (lag.topic_name, lag.partition_id) == wanted)
    return one_of(named, "the group has no committed offset for this partition")


async def summarize(call: Call, cluster: Place) -> LagSummaryData:
    lags = (await list_lags(call, cluster)).data
    if not lags:
        raise HttpError(404, "the group has no committed offsets")
    worst = max(lags, key=lambda lag: lag.lag)
    group = cluster.child("consumer-groups", worst.consumer_group_id)
    return LagSummaryData(
        metadata=Identity(f"{group.url}/lag-summary", f"{group.name}/lag-summary"),
        cluster_id=cluster.cluster_id,
        consumer_group_id=worst.consumer_group_id,
        total_lag=sum(lag.lag for lag in lags),
        max_lag=worst.lag,
        max_lag_topic_name=worst.topic_name,
        max_lag_partition_id=worst.partition_id,
        max_lag_consumer_id=worst.consumer_id,
        max_lag_instance_id=worst.instance_id,
        max_lag_client_id=worst.client_id,
        max_lag_consumer=group.child("consumers", worst.consumer_id).link() if worst.consumer_id else None,
        max_lag_partition=partition_place(cluster, worst.topic_name, worst.partition_id).link(),
    )


ENDPOINTS: Final = (
    endpoint("GET", f"{GROUP}/lag-summary", summarize, "Get a group's total and largest lag.", LagSummaryData),
    endpoint("GET", f"{GROUP}/lags", list_lags, "List a group's lag by partition.", Resources[LagData]),
    endpoint("GET", f"{GROUP}/lags/{{topic}}/partitions/{{partition:int}}", get_lag, "Get one lag.", LagData),
)
