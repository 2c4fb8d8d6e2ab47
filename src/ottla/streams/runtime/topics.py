"""The topics of a program: checked and created before it runs, and shortened while it does."""

import asyncio
from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from ottla.client import Admin, AuthorizationError, ConfigResource, ErrorCode, KafkaError, NewTopic, TopicPartition
from ottla.runtime.logging import get_logger
from ottla.streams.runtime.copartitioning import internal_partitions
from ottla.streams.runtime.settings import RECORD_BYTES_MAX, Settings
from ottla.streams.topology import Topology

log = get_logger(__name__)

REPARTITION: Final = {
    "cleanup.policy": "delete",
    "retention.ms": "-1",
    "segment.bytes": str(RECORD_BYTES_MAX),  # A record must fit into a segment.
    "message.timestamp.type": "CreateTime",
}
CHANGELOG: Final = {"cleanup.policy": "compact", "message.timestamp.type": "CreateTime"}
PURGE_SECONDS: Final = 30.0
_SIZE_LIMIT: Final = "max.message.bytes"
_REFUSALS: Final = (ErrorCode.POLICY_VIOLATION, ErrorCode.INVALID_CONFIG)


class Retention(Struct, frozen=True, kw_only=True):
    """The settings by which a changelog topic deletes records."""

    delete_retention_ms: int
    """How long it keeps tombstones."""
    may_expire: bool
    """Whether it drops old state on purpose: ``cleanup.policy=compact,delete``."""


UNKNOWN_RETENTION: Final = Retention(delete_retention_ms=0, may_expire=True)
"""The safe assumption: local state that is behind is rebuilt, and records that may have expired are not a loss."""


async def create_topics(
    topology: Topology, admin: Admin, settings: Settings, side_outputs: Iterable[str | None] = ()
) -> dict[str, int]:
    """Create missing internal and output topics. Return the partition counts of the topics.

    ``side_outputs`` are the dead-letter topic and the late topic, or None for each.
    Raises ``TopologyError`` and ``KafkaError``.
    """
    existing = {topic.name: len(topic.partitions) for topic in await admin.list_topics(internal=True)}
    repartitions = topology.repartition_topics()
    configs = dict.fromkeys(repartitions, REPARTITION) | {
        topology.changelog(store.name): {**CHANGELOG, **store.topic_config}
        for part in topology.split()
        for store in part.stores
    }
    # The list also lacks the topics that the user may not describe. A request for their names raises.
    unlisted = await admin.find_topics(sorted({*topology.readers(), *configs} - existing.keys()))
    existing |= {name: len(topic.partitions) for name, topic in unlisted.items()}
    internal = internal_partitions(topology, existing)
    wanted = [
        NewTopic(name, partitions, settings.replication_factor, {**configs[name], **settings.topic_config})
        for name, partitions in internal.items()
    ]
    copies = sorted(filter(None, side_outputs))
    wanted += [
        NewTopic(name) for name in sorted({sink.topic for sink in topology.sinks()}.union(copies) - repartitions)
    ]
    wanted = [topic for topic in wanted if topic.name not in existing]
    record_bytes_max = max(RECORD_BYTES_MAX, settings.producer["max_request_size"])
    existing |= await create_with_size_limits(admin, wanted, dict.fromkeys([*internal, *copies], record_bytes_max))
    return existing | internal


async def create_with_size_limits(
    admin: Admin, topics: Sequence[NewTopic], size_limits: Mapping[str, int]
) -> dict[str, int]:
    """Create topics, some with a default for ``max.message.bytes``. Return the partition counts of the new ones."""
    requested = [
        replace(topic, config={_SIZE_LIMIT: str(size_limits[topic.name]), **topic.config})
        if topic.name in size_limits
        else topic
        for topic in topics
    ]
    counts: dict[str, int] = {}
    refused: set[str] = set()
    for name, result in (await admin.create_topics(requested)).items() if topics else ():
        if not isinstance(result, KafkaError):
            log.info("topic created", topic=name)
            counts[name] = result.partitions
        elif result.code in _REFUSALS and name in size_limits:  # Hosted clusters cap the limit.
            log.warning("creating a topic with the cluster's max.message.bytes", topic=name, refusal=result)
            refused.add(name)
        elif result.code is not ErrorCode.TOPIC_ALREADY_EXISTS:
            raise result
    if refused:
        counts |= await create_with_size_limits(admin, [topic for topic in topics if topic.name in refused], {})
    return counts


async def retentions_of(admin: Admin, changelogs: Iterable[str]) -> dict[str, Retention]:
    """Look up the retention of changelog topics. Raises ``KafkaError``."""
    resources = [ConfigResource("topic", name) for name in changelogs]
    described = await admin.describe_configs(resources, names=("cleanup.policy", "delete.retention.ms"))
    retentions = {}
    for resource, entries in described.items():
        if isinstance(entries, AuthorizationError):
            log.warning("without the DescribeConfigs ACL, local state that is behind is rebuilt", topic=resource.name)
            retentions[resource.name] = UNKNOWN_RETENTION
        elif isinstance(entries, KafkaError):
            raise entries
        else:
            config = {entry.name: entry.value or "" for entry in entries}
            policy = config.get("cleanup.policy", "")
            retentions[resource.name] = Retention(
                delete_retention_ms=int(config.get("delete.retention.ms") or 0),
                may_expire="compact" in policy and "delete" in policy,
            )
    return retentions


async def purge(positions: Mapping[TopicPartition, int], settings: Settings) -> None:
    """Delete the records of repartition topics that are processed, now and then, as long as the program runs.

    ``positions`` are the committed ones; they change meanwhile.
    """
    purged: dict[TopicPartition, int] = {}
    while True:
        await asyncio.sleep(PURGE_SECONDS)
        due = {place: offset for place, offset in positions.items() if purged.get(place) != offset}
        if not due:
            continue
        try:
            async with Admin(**settings.admin) as admin:
                results = await admin.delete_records(due)
            failures: list[Exception] = [result for result in results.values() if isinstance(result, KafkaError)]
            purged |= due
        except (ConnectionError, KafkaError) as error:
            failures = [error]
        if failures:
            log.warning("processed records of repartition topics are not deleted", error=failures[0])
