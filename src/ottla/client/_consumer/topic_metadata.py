"""What a started consumer knows of a topic, for a reader that assigns its partitions. Not a public interface."""

from typing import Any

from ottla.client._cluster.metadata import TopicMetadata
from ottla.client._consumer.consumer import Consumer


async def topic_metadata(consumer: Consumer[Any, Any], topic: str) -> TopicMetadata:
    """Return the metadata by which it fetches. Only an unknown topic costs a request. Raises ``KafkaError``."""
    return await consumer._cluster.topic(topic, seconds=consumer._api_seconds)  # noqa: SLF001 - not public
