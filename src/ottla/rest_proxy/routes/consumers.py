"""``/consumers``: the consumer instances of the v2 API, and the one route with which clients of v1 read."""

from collections.abc import Awaitable, Callable, Collection, Iterable
from functools import partial
from typing import Annotated, Any, Final, Literal
from urllib.parse import quote
from uuid import uuid4

from msgspec import Meta, Struct, field

from ottla.client import ConfigError, OffsetAndMetadata, TopicPartition
from ottla.re2 import InvalidRegex, compile_regex
from ottla.rest_proxy.consumers.delivery import ConsumedRecord, Delivery, embed
from ottla.rest_proxy.consumers.held_records import Record
from ottla.rest_proxy.consumers.instance import ConsumerInstance
from ottla.rest_proxy.consumers.instances import InstanceKey, Instances
from ottla.rest_proxy.consumers.options import WAIT_MS_MAX, InstanceOptions, parse_options
from ottla.rest_proxy.errors import Code
from ottla.rest_proxy.media_types import FORMATS, V2_TYPES
from ottla.rest_proxy.routes.endpoint import Call, Endpoint
from ottla.rest_proxy.settings import RESPONSE_BYTES, RESPONSE_WAIT
from ottla.security.acls.model import Operation, Resource, ResourceType
from ottla.services.http import HttpError
from ottla.services.negotiation import preferred
from ottla.services.security.callers import topic
from ottla.services.streaming import while_connected

INSTANCE: Final = "/consumers/{group}/instances/{instance}"
IDEMPOTENCY_KEY: Final = "Idempotency-Key"
GROUP_LENGTH_MAX: Final = 1000
OFFSET_MAX: Final = 2**63 - 2
EXPANSION_MAX: Final = 8
"""Of a response as JSON, over its limit in Kafka's bytes. A schema's field names can make it any times larger."""

TopicName = Annotated[str, Meta(pattern=r"^[A-Za-z0-9._-]{1,249}$")]


class CreatedInstance(Struct, frozen=True):
    """``base_uri`` is the address of all further requests."""

    instance_id: str
    base_uri: str


class Subscription(Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """Names of topics, or a regular expression (RE2) that matches whole names."""

    topics: Annotated[list[TopicName], Meta(max_length=1000)] | None = None
    topic_pattern: str | None = None


class PartitionId(Struct, frozen=True, forbid_unknown_fields=True):
    """A partition of a topic."""

    topic: TopicName
    partition: Annotated[int, Meta(ge=0, lt=2**31)]

    @property
    def key(self) -> TopicPartition:
        return TopicPartition(self.topic, self.partition)


class PartitionIds(Struct, frozen=True, forbid_unknown_fields=True):
    """A list of partitions."""

    partitions: list[PartitionId]


class GroupOffset(PartitionId, frozen=True):
    """In a commit, ``offset`` is that of the last finished record. Elsewhere it is that of the next record."""

    offset: Annotated[int, Meta(ge=-1, le=OFFSET_MAX)]
    metadata: Annotated[str, Meta(max_length=4096)] | None = None


class GroupOffsets(Struct, frozen=True, forbid_unknown_fields=True):
    """A list of offsets."""

    offsets: list[GroupOffset] | None = None


class RecordsQuery(Struct, frozen=True, forbid_unknown_fields=True):
    """``timeout`` is in milliseconds. ``max_bytes`` counts the keys, values and headers as Kafka has them."""

    timeout: Annotated[int, Meta(ge=0, le=WAIT_MS_MAX)] | None = None
    max_bytes: Annotated[int, Meta(ge=0)] | None = None


class CommitQuery(Struct, frozen=True, forbid_unknown_fields=True):
    """``async`` allows a response before the commit is done. The proxy always waits for it."""

    is_async: str = field(default="", name="async")


def consumer_endpoints(instances: Instances) -> list[Endpoint]:
    """Return the routes of these instances."""

    def on_instance(
        method: str, path: str, handler: Callable[[Call, ConsumerInstance], Awaitable[Any]], summary: str, **more: Any
    ) -> Endpoint:
        async def handle(call: Call) -> Any:
            with instances.use(_key(call, call.path("instance"))) as instance:
                instance.act_with(call.clients)
                return await handler(call, instance)

        return Endpoint(method, INSTANCE + path, handle, summary, is_change=False, **more)

    async def delete(call: Call) -> None:
        await instances.delete(_key(call, call.path("instance")))

    reading: dict[str, Any] = {
        "response": list[ConsumedRecord],
        "query": RecordsQuery,
        "headers": {IDEMPOTENCY_KEY: "With the same value as the last request, its records are returned again."},
        "produces": tuple(FORMATS),
        "negotiates": False,
    }
    return [
        Endpoint(
            "POST",
            "/consumers/{group}",
            partial(_create, instances),
            "Create a consumer instance",
            CreatedInstance,
            InstanceOptions,
            is_change=False,
        ),
        Endpoint("DELETE", INSTANCE, delete, "Delete a consumer instance", is_change=False),
        on_instance("POST", "/subscription", _subscribe, "Subscribe to topics", body=Subscription),
        on_instance("GET", "/subscription", _subscription, "List the subscribed topics", response=Subscription),
        on_instance("DELETE", "/subscription", _unsubscribe, "Unsubscribe"),
        on_instance("POST", "/assignments", _assign, "Assign partitions manually", body=PartitionIds),
        on_instance("GET", "/assignments", _assignment, "List the assigned partitions", response=PartitionIds),
        on_instance("GET", "/records", _records, "Read records", **reading),
        on_instance("GET", "/topics/{topic}", _records_of_topic, "Subscribe to a topic and read it (v1)", **reading),
        on_instance(
            "POST",
            "/offsets",
            _commit,
            "Commit offsets",
            body=GroupOffsets,
            query=CommitQuery,
            response=list[GroupOffset],
        ),
        on_instance("GET", "/offsets", _committed, "Get committed offsets", body=PartitionIds, response=GroupOffsets),
        on_instance("POST", "/positions", _seek, "Seek to offsets", body=GroupOffsets),
        on_instance("POST", "/positions/beginning", partial(_seek_to, "beginning"), "Rewind", body=PartitionIds),
        on_instance("POST", "/positions/end", partial(_seek_to, "end"), "Seek to the end", body=PartitionIds),
    ]


def _key(call: Call, name: str) -> InstanceKey:
    return InstanceKey(call.caller.user_key, call.path("group"), name)


async def _create(instances: Instances, call: Call) -> CreatedInstance:
    options = parse_options(await call.body(dict[str, Any]))
    key = _key(call, options.name or options.id or f"rest-consumer-{uuid4()}")
    if len(key.group) > GROUP_LENGTH_MAX:
        raise Code.INVALID_CONSUMER_CONFIG.error(f"the name of a group has at most {GROUP_LENGTH_MAX} characters")
    await call.caller.require(Operation.READ, Resource(ResourceType.GROUP, key.group))
    if options.format.schema_type is not None:
        call.clients.registry()  # Raises without one.
    try:
        instances.add(key, ConsumerInstance(key.group, options, call.clients))
    except ConfigError as error:
        raise Code.INVALID_CONSUMER_CONFIG.error(str(error)) from None
    path = INSTANCE.format(group=quote(key.group, safe=""), instance=quote(key.name, safe=""))
    return CreatedInstance(key.name, call.base_url + path)


async def _subscribe(call: Call, instance: ConsumerInstance) -> None:
    match await call.body(Subscription):
        case Subscription(topics=list(names), topic_pattern=None):
            await _require_read(call, names)
            await instance.subscribe(names)
        case Subscription(topics=None | [], topic_pattern=str(pattern)):
            try:
                matcher = compile_regex(pattern)
            except InvalidRegex as error:
                raise HttpError(422, f"topic_pattern is not a valid regular expression: {error}") from None
            await instance.subscribe_to_pattern(matcher, call.caller)
        case _:
            raise Code.ILLEGAL_STATE.error("a subscription has either topics or a topic_pattern")


async def _subscription(_: Call, instance: ConsumerInstance) -> Subscription:
    return Subscription(sorted(instance.topics))


async def _unsubscribe(_: Call, instance: ConsumerInstance) -> None:
    await instance.unsubscribe()


async def _assign(call: Call, instance: ConsumerInstance) -> None:
    partitions = await _partitions(call)
    await _require_read(call, {partition.topic for partition in partitions})
    await _require_existing(call, partitions)
    await instance.assign(partitions)


async def _assignment(_: Call, instance: ConsumerInstance) -> PartitionIds:
    return PartitionIds([PartitionId(*partition) for partition in sorted(await instance.assignment())])


async def _records(call: Call, instance: ConsumerInstance) -> Delivery:
    embedded = instance.options.format
    media_type = preferred(call.accept, [embedded.media_type, embedded.media_type.replace(".v2+", ".v1+"), *V2_TYPES])
    if media_type is None:
        raise Code.CONSUMER_FORMAT_MISMATCH.error(f"the instance's format is {embedded}: accept {embedded.media_type}")
    query, settings = call.query(RecordsQuery), call.proxy.settings.values
    seconds = instance.options.wait_seconds(query.timeout, settings[RESPONSE_WAIT])
    bytes_max = settings[RESPONSE_BYTES] if query.max_bytes is None else min(query.max_bytes, settings[RESPONSE_BYTES])
    number = instance.begin_read(call.request.headers.get(IDEMPOTENCY_KEY))
    records: list[Record] = []
    async with while_connected(call.request.receive):
        records = await instance.read(number, call.caller, seconds=seconds, bytes_max=bytes_max)
    # The records may have been fetched before the user lost a permission.
    await _require_read(call, {record.topic for record in records})
    consumed = await embed(records, embedded, call.clients.decoder, EXPANSION_MAX * settings[RESPONSE_BYTES])
    return Delivery(consumed, media_type, partial(instance.mark_sent, number, records[: len(consumed)]))


async def _records_of_topic(call: Call, instance: ConsumerInstance) -> Delivery:
    name = call.topic
    if instance.has_pattern:
        raise Code.CONSUMER_ALREADY_SUBSCRIBED.error("the instance reads the topics of a pattern")
    if not instance.topics:
        await _require_read(call, [name])
        await call.clients.admin.describe_topics([name])
        await instance.subscribe([name])
    elif instance.topics != {name}:
        raise Code.CONSUMER_ALREADY_SUBSCRIBED.error(f"the instance reads {', '.join(sorted(instance.topics))}")
    return await _records(call, instance)


async def _commit(call: Call, instance: ConsumerInstance) -> list[GroupOffset]:
    call.query(CommitQuery)
    given = (await call.body(GroupOffsets)).offsets
    if given is None:
        return [GroupOffset(*partition, offset) for partition, offset in sorted((await instance.commit_sent()).items())]
    offsets = {entry.key: OffsetAndMetadata(entry.offset + 1, entry.metadata or "") for entry in given}
    await _require_existing(call, offsets.keys() - await instance.assignment())
    await instance.commit(offsets)
    return _listed(offsets.items())


async def _committed(call: Call, instance: ConsumerInstance) -> GroupOffsets:
    return GroupOffsets(_listed((await instance.committed(await _partitions(call))).items()))


async def _seek(call: Call, instance: ConsumerInstance) -> None:
    given = (await call.body(GroupOffsets)).offsets
    if given is None or any(entry.offset < 0 for entry in given):
        raise HttpError(422, "invalid request body: expected offsets, none of which is negative")
    await instance.seek({entry.key: entry.offset for entry in given})


async def _seek_to(place: Literal["beginning", "end"], call: Call, instance: ConsumerInstance) -> None:
    await instance.seek_to(place, await _partitions(call))


async def _partitions(call: Call) -> set[TopicPartition]:
    return {entry.key for entry in (await call.body(PartitionIds)).partitions}


async def _require_read(call: Call, names: Iterable[str]) -> None:
    await call.caller.require(Operation.READ, *map(topic, names))


async def _require_existing(call: Call, partitions: Collection[TopicPartition]) -> None:
    found = await call.clients.admin.find_topics(partition.topic for partition in partitions)
    for partition in sorted(partitions):
        if partition.topic not in found:
            raise Code.TOPIC_NOT_FOUND.error(f"topic {partition.topic!r} does not exist")
        if partition.partition not in found[partition.topic].partitions:
            raise Code.PARTITION_NOT_FOUND.error(f"the partition {partition} does not exist")


def _listed(offsets: Iterable[tuple[TopicPartition, OffsetAndMetadata | None]]) -> list[GroupOffset]:
    known = {partition: commit for partition, commit in offsets if commit is not None}
    return [GroupOffset(*partition, known[partition].offset, known[partition].metadata) for partition in sorted(known)]
