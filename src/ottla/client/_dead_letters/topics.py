"""Sets up the dead-letter topic of a share group, and finds it again (docs/design/clients.md#dead-letters).

On Ottla the group's settings name the topic, so that the broker writes there too. Apache Kafka's broker writes no dead
letters. There the topic is known from the offsets of the consumer group that remembers what was redriven.
"""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Final

from ottla.client._admin.configs import ConfigResource, alter_configs, describe_configs
from ottla.client._admin.delay_topics import look_up, replicated_like
from ottla.client._admin.groups import alter_group_offsets, group_offsets
from ottla.client._admin.routing import TIMEOUT_MS, only, raise_first
from ottla.client._admin.topics import NewTopic, create_topics, list_offsets
from ottla.client._cluster.cluster import Cluster
from ottla.client._cluster.outage_log import logger
from ottla.client._cluster.retry import Retries
from ottla.client._errors import AuthorizationError, ConfigError, RetriableError, UnknownTopicError, error_of
from ottla.client._producer.producer import Producer
from ottla.model import TopicPartition
from ottla.model.delays import RECORD_BYTES_MAX
from ottla.model.topic_names import topic_name_problem
from ottla.security.acls.model import Operation
from ottla.wire.dead_letters import COPY_RECORD, TOPIC_ENABLE, TOPIC_NAME
from ottla.wire.errors import ErrorCode, KafkaError

PROGRESS_SUFFIX: Final = ".dead-letters"
PROGRESS_RETENTION_MS: Final = 100 * 365 * 86_400_000
"""If the offsets expired before the dead letters, those would be redriven again."""
ERROR_BYTES_MAX: Final = 64 * 1024
"""More than the headers that a dead letter adds to its job."""
DEFAULT_MESSAGE_BYTES: Final = 1_048_588


def progress_group(group_id: str) -> str:
    """Return the consumer group whose offsets tell which dead letters of a share group are redriven or discarded."""
    return group_id + PROGRESS_SUFFIX


def check_name(name: object, sources: Sequence[str]) -> None:
    """Raise ``ConfigError`` unless a group that reads ``sources`` can have this dead-letter topic."""
    if not isinstance(name, str):
        raise ConfigError(f"dead_letter_topic={name!r}: it must be the name of a topic")
    problem = topic_name_problem(name)
    if name.startswith("__"):
        problem = "its name begins with __"
    if name in sources:
        problem = "the group reads this topic, so it would get each dead letter as a new job"
    if problem is not None:
        raise ConfigError(f"dead_letter_topic={name!r}: {problem}")


def copying_producer(cluster: Cluster) -> Producer:
    """Return a producer for jobs that another producer has written, which is not started.

    A job may have fitted its topic only in a compressed batch. Each record has a batch of its own, so that the refusal
    of one does not fail another.
    """
    return Producer(
        **cluster.client_options,
        compression="gzip",
        batch_size=0,
        linger_ms=0,
        max_request_size=RECORD_BYTES_MAX,
        buffer_memory=RECORD_BYTES_MAX,
        create_topics=False,
    )


async def broker_writes_dead_letters(cluster: Cluster) -> bool:
    """Return True for Ottla's brokers."""
    if not cluster.connected_peers():
        await cluster.refresh([])
    return bool(cluster.connected_peers()) and not cluster.is_connected_to_other_brokers()


async def visible_settings(cluster: Cluster, resource: ConfigResource) -> dict[str, str]:
    """Return the settings of a group or a topic; none if they are hidden or it is missing. Raises ``KafkaError``."""
    try:
        values = only(await describe_configs(cluster, [resource], names=None, documentation=False), resource)
    except AuthorizationError, UnknownTopicError:
        return {}
    return {entry.name: entry.value for entry in values if entry.value is not None}


async def topics_of(cluster: Cluster, group_id: str) -> list[str]:
    """Return the present and former dead-letter topics of a group, as far as the user may see them."""
    settings = await visible_settings(cluster, ConfigResource("group", group_id))
    names = {settings.get(TOPIC_NAME, "")}
    with suppress(AuthorizationError):
        committed = await group_offsets(cluster, progress_group(group_id), None, require_stable=False)
        names.update(partition.topic for partition in committed)
    return sorted(names - {""})


async def may_write(cluster: Cluster, name: str) -> bool | None:
    """Return True if the user has Write on a topic, or None if it does not exist."""
    topic = (await look_up(cluster, [name], operations=True))[name]
    if topic.error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
        return None
    is_hidden = topic.error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED
    return not is_hidden and bool(topic.topic_authorized_operations & 1 << Operation.WRITE)


async def prepare_topic(
    cluster: Cluster, name: str, sources: Sequence[str], *, for_broker: bool, seconds: float
) -> None:
    """Create the topic if it is missing, and check that dead letters can be written to it and stay there.

    Raises ``ConfigError`` and ``KafkaError``.
    """
    tries = Retries(cluster, seconds, initial=0.02)
    is_writable = await may_write(cluster, name)
    if is_writable is None:
        await _create(cluster, name, sources, for_broker=for_broker)
        is_writable = await may_write(cluster, name)
    while is_writable is None and not tries.over:
        await tries.pause()
        is_writable = await may_write(cluster, name)
    if is_writable is None:
        raise error_of(ErrorCode.REQUEST_TIMED_OUT, f"dead_letter_topic={name!r}: the topic was not created in time")
    if not is_writable:
        raise _denied(ErrorCode.TOPIC_AUTHORIZATION_FAILED, name, f"Write on Topic:{name}")
    resource = ConfigResource("topic", name)
    settings = await visible_settings(cluster, resource)
    if "compact" in settings.get("cleanup.policy", ""):
        raise ConfigError(f"dead_letter_topic={name!r}: the topic is compacted, which would remove dead letters")
    if for_broker and settings.get(TOPIC_ENABLE) == "false":
        await _alter(cluster, name, resource, {TOPIC_ENABLE: "true"}, validate_only=False)


async def configure_broker(cluster: Cluster, group_id: str, name: str, *, validate_only: bool) -> None:
    """Make the broker copy the jobs that it gives up to this topic. Raises ``KafkaError``."""
    resource = ConfigResource("group", group_id)
    wanted = {TOPIC_NAME: name, COPY_RECORD: "true"}
    settings = await visible_settings(cluster, resource)
    if wanted.items() <= settings.items():
        return
    former = settings.get(TOPIC_NAME)
    if former and former != name and not validate_only:
        await register(cluster, group_id, former)
    await _alter(cluster, name, resource, wanted, validate_only=validate_only)


async def register(cluster: Cluster, group_id: str, name: str) -> None:
    """Make ``topics_of`` return a topic that the group's settings do not name.

    Raises ``ConnectionError``, ``TimeoutError`` and ``RetriableError``. Any other failure is only logged.
    """
    progress = progress_group(group_id)
    first = TopicPartition(name, 0)
    try:
        committed = await group_offsets(cluster, progress, [first], require_stable=False)
        raise_first(committed.values())
        if not committed and await may_write(cluster, name) is not None:
            start = only(await list_offsets(cluster, {first: "earliest"}, read_committed=False), first).offset
            only(await alter_group_offsets(cluster, progress, {first: start}, PROGRESS_RETENTION_MS), first)
    except ConnectionError, TimeoutError, RetriableError:
        raise
    except KafkaError as error:
        logger.warning(
            "share group %(group)s: health checks do not see the dead letters in %(topic)s, and `ottla dead-letters` "
            "needs --topic: %(error)s. This client's user needs Read on Group:%(progress)s and on Topic:%(topic)s",
            {"group": group_id, "topic": name, "error": error, "progress": progress},
        )


async def _create(cluster: Cluster, name: str, sources: Sequence[str], *, for_broker: bool) -> None:
    largest = DEFAULT_MESSAGE_BYTES
    for source in sources:
        settings = await visible_settings(cluster, ConfigResource("topic", source))
        largest = max(largest, int(settings.get("max.message.bytes", 0)))
    # A dead letter waits for a person, so none of the cluster's defaults may delete it.
    config = {
        "cleanup.policy": "delete",
        "retention.ms": "-1",
        "retention.bytes": "-1",
        "max.message.bytes": str(min(largest + ERROR_BYTES_MAX, 2**31 - 1)),
    }
    if for_broker:
        config[TOPIC_ENABLE] = "true"
    await cluster.refresh(sources)
    queues = [queue for queue in map(cluster.known_topic, sources) if queue is not None and queue.partitions]
    topic = await replicated_like(cluster, NewTopic(name, 1, config=config), queues)
    error = (await create_topics(cluster, [topic], validate_only=False, timeout_ms=TIMEOUT_MS))[name]
    if isinstance(error, AuthorizationError):
        raise _denied(error.code, name, f"Create on Topic:{name}, which does not exist")
    if isinstance(error, KafkaError) and error.code is not ErrorCode.TOPIC_ALREADY_EXISTS:
        raise error_of(error.code, f"dead_letter_topic={name!r}: {error.message}")


async def _alter(
    cluster: Cluster, name: str, resource: ConfigResource, values: Mapping[str, str], *, validate_only: bool
) -> None:
    error = (await alter_configs(cluster, {resource: values}, validate_only=validate_only))[resource]
    if error is None:
        return
    if not isinstance(error, AuthorizationError):
        raise error_of(error.code, f"dead_letter_topic={name!r}: {error.message}")
    if resource.kind == "group" and error.code is ErrorCode.TOPIC_AUTHORIZATION_FAILED:
        raise _denied(error.code, name, f"Write on Topic:{name}")
    settings = " and ".join(f"{key}={value}" for key, value in values.items())
    needs = f"AlterConfigs on {resource.kind.title()}:{resource.name}, or only DescribeConfigs if it has {settings}"
    raise _denied(error.code, name, needs)


def _denied(code: ErrorCode, name: str, needs: str) -> KafkaError:
    return error_of(code, f"dead_letter_topic={name!r}: not authorized; this client's user needs {needs}")
