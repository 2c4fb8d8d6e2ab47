"""The metadata of topics that may have been deleted."""

from collections.abc import Collection

from ottla.client import Admin, KafkaError, TopicMetadata


async def existing_topics(admin: Admin, names: Collection[str]) -> list[TopicMetadata]:
    """Return those of the topics that exist and may be described. All topics are listed only if one is missing."""
    try:
        return await admin.describe_topics(names)
    except KafkaError as error:
        if isinstance(error, ConnectionError):
            raise
        return [topic for topic in await admin.list_topics(internal=True) if topic.name in names]
