"""Waiting until a broker's metadata shows that topics were created or deleted.

A controller answers before the brokers have applied its change. Without the wait, the client's next call could miss a
new topic, or take a deleted one for an existing one.
"""

import asyncio
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from typing import Final

from ottla.client._cluster.cluster import Cluster
from ottla.client._cluster.outage_log import logger
from ottla.client._cluster.retry import Retries
from ottla.model import Uuid
from ottla.wire.apis import ApiKey
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.metadata_request import MetadataRequest, MetadataRequestTopic
from ottla.wire.messages.metadata_response import MetadataResponse, MetadataResponseTopic

WAIT_SECONDS: Final = 5.0


async def wait_until_listed(cluster: Cluster, created: Mapping[str, Uuid]) -> None:
    """Wait for topics that the controller has, given by name with their ids."""
    await _wait(
        cluster,
        created,
        lambda topic: topic.error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION or _has_other_id(topic, created),
    )


async def wait_until_gone(cluster: Cluster, deleted: Mapping[str, Uuid]) -> None:
    """Wait for the deletion of topics, given by name with their ids. A topic with another id was created since."""
    await _wait(cluster, deleted, lambda topic: not (topic.error_code or _has_other_id(topic, deleted)))


def _has_other_id(topic: MetadataResponseTopic, ids: Mapping[str, Uuid]) -> bool:
    """Return False if either id is unknown: errors and older brokers give none."""
    expected = ids.get(topic.name or "", Uuid.ZERO)
    return Uuid.ZERO not in (expected, topic.topic_id) and expected != topic.topic_id


async def _wait(cluster: Cluster, names: Collection[str], is_stale: Callable[[MetadataResponseTopic], bool]) -> None:
    """Raises nothing, because the change has been made whether or not a broker confirms it."""
    tries = Retries(cluster, WAIT_SECONDS, initial=0.01)
    with suppress(ConnectionError, KafkaError, TimeoutError):
        async with asyncio.timeout(WAIT_SECONDS):
            while names and not tries.over:
                topics = [MetadataRequestTopic(name=name) for name in names]
                request = MetadataRequest(topics=topics, allow_auto_topic_creation=False)
                response: MetadataResponse = await cluster.ask_any(ApiKey.METADATA, request)
                names = [topic.name or "" for topic in response.topics if is_stale(topic)]
                if names:
                    await tries.pause()
    if names and not cluster.closed:
        logger.warning("no broker has shown yet that these topics were created or deleted: %s", ", ".join(names))
