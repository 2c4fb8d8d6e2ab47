"""Topics: list, describe, create, extend, trim and delete."""

import asyncio
from contextlib import suppress
from operator import attrgetter
from typing import Annotated, Any, Final

from msgspec import Meta, structs
from starlette.requests import Request

from ottla.client import Admin, ConfigResource, ErrorCode, KafkaError, TopicMetadata, TopicPartition
from ottla.console.backends import Backends
from ottla.console.monitor.topics import TopicSummary, known_offsets, state_owner, summarize
from ottla.console.routes.endpoint import Endpoint, Input, body, parameters
from ottla.console.routes.listing import Listing, ListParameters, listing
from ottla.console.routes.responses import ListedTopic, TopicDetail, Trimmed
from ottla.operations.changes.deletions import delete_topics
from ottla.operations.changes.losses import Loss
from ottla.operations.changes.partitions import preview_new_partitions, refuse_compacted, trim_partitions
from ottla.operations.changes.units import without_units
from ottla.operations.errors import raise_first
from ottla.operations.partitions import replica_sizes
from ottla.operations.positions import parse_position, resolve
from ottla.operations.tiered_topics import protect_metadata_topic
from ottla.services.http import HttpError, json_response, path_value

POLICY_ROWS_MAX: Final = 1_000
POLICY_SECONDS: Final = 2.0
"""A broker that does not respond delays the topic list by this long."""

PartitionCount = Annotated[int, Meta(ge=1, le=2**31 - 1)]
Offset = Annotated[int, Meta(ge=0, le=2**63 - 1)]


class TopicParameters(ListParameters, frozen=True, kw_only=True):
    """``cleanup_policy`` adds that setting to the rows. It costs a request, for the topics of the page only."""

    internal: bool = False
    cleanup_policy: bool = False


class NewTopic(Input, frozen=True, kw_only=True):
    """The numbers default to those of the cluster."""

    name: Annotated[str, Meta(max_length=249)]
    partitions: PartitionCount | None = None
    replication_factor: Annotated[int, Meta(ge=1, le=2**15 - 1)] | None = None
    config: dict[str, str] = {}


class NewPartitions(Input, frozen=True, kw_only=True):
    count: PartitionCount


class Trim(Input, frozen=True, kw_only=True):
    """``before`` is a position, or the offsets of a preview by partition."""

    before: str | dict[int, Offset]
    partition: int | None = None
    dry_run: bool = False


async def list_topics(request: Request, backends: Backends) -> Listing[TopicSummary] | Listing[ListedTopic]:
    wanted, sample = parameters(request, TopicParameters), await backends.monitor.sample()
    rows = (topic for topic in sample.topics.values() if wanted.internal or not topic.internal)
    page = listing(rows, attrgetter("name"), wanted)
    if not wanted.cleanup_policy:
        return page
    if wanted.size > POLICY_ROWS_MAX:
        raise HttpError(400, f"with cleanup_policy, size is at most {POLICY_ROWS_MAX}")
    policies = await _cleanup_policies(backends.admin, [row.name for row in page.rows])
    listed = [ListedTopic(**structs.asdict(row), cleanup_policy=policies.get(row.name)) for row in page.rows]
    return Listing(rows=listed, total=page.total)


async def _cleanup_policies(admin: Admin, topics: list[str]) -> dict[str, str | None]:
    """Return the policies by topic, except those that the user may not read or that no broker returns in time."""
    resources = {ConfigResource("topic", topic): topic for topic in topics}
    with suppress(TimeoutError, ConnectionError, KafkaError):
        async with asyncio.timeout(POLICY_SECONDS):
            configs = await admin.describe_configs(resources, names=["cleanup.policy"]) if resources else {}
        return {
            resources[resource]: entry.value
            for resource, entries in configs.items()
            if not isinstance(entries, KafkaError)
            for entry in entries
        }
    return {}


async def describe_topic(request: Request, backends: Backends) -> TopicDetail:
    """Return current offsets and sizes. Rates are those of the last sample."""
    admin, topic = backends.admin, await existing_topic(request, backends.admin)
    sample, bounds, sizes = await asyncio.gather(
        backends.monitor.sample(),
        known_offsets(admin, [topic]),
        replica_sizes(admin, [TopicPartition(topic.name, number) for number in topic.partitions]),
    )
    rates = {TopicPartition(row.topic, row.partition): row.rate or 0 for row in sample.partitions.get(topic.name, [])}
    summary, partitions = summarize(topic, bounds, sizes, rates if sample.has_rates else None)
    rate = backends.monitor.rate_history.series(topic.name)
    return TopicDetail(topic=summary, partitions=partitions, rate=rate, state_of=state_owner(topic))


async def create_topic(request: Request, backends: Backends) -> Any:
    new = await body(request, NewTopic)
    created = await backends.admin.create_topic(
        new.name,
        partitions=new.partitions or -1,
        replication_factor=new.replication_factor or -1,
        config=without_units(new.config),
    )
    fields = {"name": created.name, "partitions": created.partitions, "replication_factor": created.replication_factor}
    return json_response(fields, status=201)


async def delete_topic(request: Request, backends: Backends) -> Any:
    parameters(request, Input)
    topic = await existing_topic(request, backends.admin)
    _refuse_state_topic(topic, "deleted")
    await protect_metadata_topic(backends.admin, [topic.name], "delete")
    raise_first(await delete_topics(backends.admin, [topic.name]))
    return {"name": topic.name}


async def preview_partitions(request: Request, backends: Backends) -> list[Loss]:
    new = await body(request, NewPartitions)
    topic = await existing_topic(request, backends.admin)
    _refuse_state_topic(topic, "given more partitions")
    return await preview_new_partitions(backends.admin, topic, new.count)


async def add_partitions(request: Request, backends: Backends) -> Any:
    new = await body(request, NewPartitions)
    topic = await existing_topic(request, backends.admin)
    _refuse_state_topic(topic, "given more partitions")
    await protect_metadata_topic(backends.admin, [topic.name], "add partitions to")
    raise_first(await backends.admin.create_partitions({topic.name: new.count}))
    return new


async def trim(request: Request, backends: Backends) -> list[Trimmed]:
    """Delete the records before a position."""
    admin, wanted = backends.admin, await body(request, Trim)
    topic = await existing_topic(request, admin)
    _refuse_state_topic(topic, "trimmed")
    await protect_metadata_topic(admin, [topic.name], "trim")
    await refuse_compacted(admin, topic.name)
    bounds = await known_offsets(admin, [topic])
    starts, ends = ({partition: offsets[side] for partition, offsets in bounds.items()} for side in (0, 1))
    numbers = topic.partitions if isinstance(wanted.before, str) else wanted.before
    chosen = [
        TopicPartition(topic.name, number) for number in (numbers if wanted.partition is None else [wanted.partition])
    ]
    if missing := [str(partition) for partition in chosen if partition not in bounds]:
        raise HttpError(400, f"these partitions do not exist or have no leader: {', '.join(missing)}")
    if isinstance(wanted.before, str):
        try:
            position = parse_position(wanted.before)
        except ValueError as error:
            raise HttpError(400, f"before: {error}") from None
        offsets = await resolve(admin, position, chosen, starts, ends)
    else:
        offsets = {partition: wanted.before.get(partition.partition, 0) for partition in chosen}
    offsets = {partition: offset for partition, offset in sorted(offsets.items()) if offset > starts[partition]}
    if offsets and not wanted.dry_run:
        await trim_partitions(admin, offsets)
    return [
        Trimmed(
            partition=partition.partition,
            before=starts[partition],
            after=offset,
            records=offset - starts[partition],
        )
        for partition, offset in offsets.items()
    ]


async def existing_topic(request: Request, admin: Admin) -> TopicMetadata:
    """Return the topic that the path names."""
    name = path_value(request, "topic")
    try:
        (topic,) = await admin.describe_topics([name])
    except KafkaError as error:
        if error.code in (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.INVALID_TOPIC_EXCEPTION):
            raise HttpError(404, f"topic {name} does not exist") from None
        raise
    return topic


def _refuse_state_topic(topic: TopicMetadata, action: str) -> None:
    if (owner := state_owner(topic)) is not None:
        raise HttpError(400, f"topic {topic.name} holds the state of {owner} and cannot be {action} in the console")


ENDPOINTS: Final = (
    Endpoint("GET", "/api/v1/topics", list_topics),
    Endpoint("POST", "/api/v1/topics", create_topic),
    Endpoint("GET", "/api/v1/topics/{topic}", describe_topic),
    Endpoint("DELETE", "/api/v1/topics/{topic}", delete_topic),
    Endpoint("POST", "/api/v1/topics/{topic}/partitions", add_partitions),
    Endpoint("POST", "/api/v1/topics/{topic}/partitions/preview", preview_partitions),
    Endpoint("POST", "/api/v1/topics/{topic}/trim", trim, has_dry_run=True),
)
