"""Creates delay topics and retry topics, and checks what the client's user may do with them."""

from collections.abc import Collection, Iterable, Mapping
from typing import Final

from msgspec.structs import replace

from ottla.client._admin.configs import ConfigResource, ConfigValue, describe_configs
from ottla.client._admin.groups import group_operations
from ottla.client._admin.topics import NewTopic, create_topics
from ottla.client._cluster.cluster import Cluster, TopicMetadata, topic_error
from ottla.client._cluster.retry import Retries
from ottla.client._errors import AuthorizationError, ConfigError, UnknownTopicError, error_of
from ottla.model.delays import DELAY_PARTITIONS, RECORD_BYTES_MAX, delay_topic, is_retry_topic, queue_of
from ottla.security.acls.model import Operation
from ottla.wire.apis import ApiKey
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.metadata_request import MetadataRequest, MetadataRequestTopic
from ottla.wire.messages.metadata_response import MetadataResponseTopic

CREATE_SECONDS: Final = 30.0
_KEEPS_RECORDS: Final = {"cleanup.policy": "delete", "retention.ms": "-1", "retention.bytes": "-1"}
"""Records are deleted by the workers that are done with them, never for their age."""
_CONFIG: Final = _KEEPS_RECORDS | {
    "max.message.bytes": str(RECORD_BYTES_MAX),
    "segment.bytes": str(RECORD_BYTES_MAX),
    "message.timestamp.type": "LogAppendTime",
}
_MIN_ISR: Final = "min.insync.replicas"
_OWN_TOPIC: Final = (Operation.READ, Operation.WRITE, Operation.DELETE)
_QUEUE: Final = (Operation.READ, Operation.WRITE)
"""A mover reads it to find what a killed mover has written."""


async def ensure_delay_topic(cluster: Cluster, target: TopicMetadata) -> None:
    """Create the delay topic of ``target`` unless it exists. Raises ``KafkaError`` and ``ConfigError``."""
    name = delay_topic(target.name)
    # The permissions on a retry topic need not include DescribeConfigs.
    queue = cluster.known_topic(queue_of(name) or "") if is_retry_topic(target.name) else None
    topic = await _ensure(cluster, NewTopic(name, DELAY_PARTITIONS, config=_CONFIG), queue or target)
    if len(topic.partitions) < DELAY_PARTITIONS:
        raise ConfigError(
            f"the delay topic {name!r} needs {DELAY_PARTITIONS} partitions, and has {len(topic.partitions)}: delete "
            "it, and the next delayed record creates it"
        )


async def ensure_retry_topic(cluster: Cluster, name: str, queue: str) -> TopicMetadata:
    """Create a retry topic for the jobs of ``queue`` unless it exists. Raises ``KafkaError`` and ``ConfigError``."""
    return await _ensure(cluster, NewTopic(name, 1, config=_CONFIG), await cluster.topic(queue, seconds=CREATE_SECONDS))


async def replicated_like(cluster: Cluster, topic: NewTopic, queues: Collection[TopicMetadata]) -> NewTopic:
    """Return ``topic`` with the replication factor and ``min.insync.replicas`` of the safest queue.

    A minimum that is the cluster's, or that the user may not see, is left to the cluster. Raises ``KafkaError``.
    """
    # A partition that is being reassigned has more replicas than the others.
    factors = [min(len(partition.replicas) for partition in queue.partitions.values()) for queue in queues]
    resources = [ConfigResource("topic", queue.name) for queue in queues]
    minimums: list[ConfigValue] = []
    for values in (await describe_configs(cluster, resources, names=[_MIN_ISR], documentation=False)).values():
        if not isinstance(values, KafkaError):
            minimums += values
        elif not isinstance(values, AuthorizationError | UnknownTopicError):
            raise values
    config = dict(topic.config)
    highest = max(minimums, key=lambda minimum: int(minimum.value or 1), default=None)
    if highest is not None and highest.value and highest.source_name == "topic":
        config[_MIN_ISR] = highest.value
    return replace(topic, replication_factor=max(factors, default=-1), config=config)


async def look_up(cluster: Cluster, names: Iterable[str], *, operations: bool) -> dict[str, MetadataResponseTopic]:
    """Return a broker's answer for each topic, without changing the client's metadata."""
    request = MetadataRequest(
        topics=[MetadataRequestTopic(name=name) for name in names],
        allow_auto_topic_creation=False,
        include_topic_authorized_operations=operations,
    )
    response = await cluster.ask_any(ApiKey.METADATA, request)
    return {topic.name: topic for topic in response.topics}


async def require_sender_rights(cluster: Cluster, target: str) -> None:
    """Raise ``AuthorizationError`` unless the user could send to ``target`` without a delay."""
    await _require(cluster, {target: (Operation.WRITE,)})


async def require_mover_rights(cluster: Cluster, target: str) -> None:
    """Raise ``AuthorizationError`` unless the user can deliver the delayed records of ``target``."""
    name = delay_topic(target)
    await _require(cluster, {name: _OWN_TOPIC, target: _OWN_TOPIC if is_retry_topic(target) else _QUEUE})
    if not await group_operations(cluster, name) & 1 << Operation.READ:
        raise error_of(ErrorCode.GROUP_AUTHORIZATION_FAILED, f"this client's user needs Read on Group:{name}")


async def _require(cluster: Cluster, needs: Mapping[str, Iterable[Operation]]) -> None:
    for name, topic in (await look_up(cluster, needs, operations=True)).items():
        if topic.error_code not in (ErrorCode.NONE, ErrorCode.TOPIC_AUTHORIZATION_FAILED):
            continue
        allowed = 0 if topic.error_code else topic.topic_authorized_operations
        missing = [operation.name.title() for operation in needs[name] if not allowed & 1 << operation]
        if missing:
            message = f"this client's user needs {', '.join(missing)} on Topic:{name}"
            raise error_of(ErrorCode.TOPIC_AUTHORIZATION_FAILED, message)


async def _ensure(cluster: Cluster, wanted: NewTopic, queue: TopicMetadata) -> TopicMetadata:
    name = wanted.name
    tries = Retries(cluster, CREATE_SECONDS, initial=0.02)
    created = False
    while True:
        code = (await cluster.refresh([name])).get(name, ErrorCode.LEADER_NOT_AVAILABLE)
        known = cluster.known_topic(name)
        if known is not None:
            if not created:
                await _require_retention(cluster, name)
            return known
        if code is ErrorCode.TOPIC_AUTHORIZATION_FAILED:
            raise error_of(code, f"this client's user needs Create and Write on Topic:{name}")
        if tries.over or not code.retriable:
            raise topic_error(name, code)
        if code is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION and not created:
            await _create(cluster, await replicated_like(cluster, wanted, [queue]))
            created = True
        else:
            await tries.pause()


async def _create(cluster: Cluster, wanted: NewTopic) -> None:
    timeout_ms = round(CREATE_SECONDS * 1000)
    result = (await create_topics(cluster, [wanted], validate_only=False, timeout_ms=timeout_ms))[wanted.name]
    if isinstance(result, AuthorizationError):
        raise error_of(result.code, f"this client's user needs Create on Topic:{wanted.name}")
    if isinstance(result, KafkaError) and result.code is not ErrorCode.TOPIC_ALREADY_EXISTS:
        raise error_of(result.code, f"cannot create topic {wanted.name!r}: {result.message}")


async def _require_retention(cluster: Cluster, name: str) -> None:
    """Raise ``ConfigError`` if an existing topic is known to delete records that still wait."""
    resource = ConfigResource("topic", name)
    values = (await describe_configs(cluster, [resource], names=list(_KEEPS_RECORDS), documentation=False))[resource]
    if isinstance(values, KafkaError):
        return
    fixes = [f"{own.name}={_KEEPS_RECORDS[own.name]}" for own in values if own.value != _KEEPS_RECORDS[own.name]]
    if fixes:
        raise ConfigError(
            f"topic {name!r} could delete records before they are due. Run: ottla config set topic {name} "
            + " ".join(fixes)
        )
