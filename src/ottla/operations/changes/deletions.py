"""Deletes topics and groups together with their delayed jobs, stored retries and snapshots."""

from collections.abc import Collection

from ottla.client import Admin, KafkaError
from ottla.model.delays import belongs_to, has_retries_of, is_delay_topic
from ottla.model.internal_topics import SNAPSHOTS_SUFFIX


async def companion_topics(admin: Admin, topics: Collection[str]) -> list[str]:
    """Return the delay topics, the retry topics and the snapshot topics of these topics."""
    names = [topic.name for topic in await admin.list_topics() if topic.name not in topics]
    return [
        name for name in names if any(name == topic + SNAPSHOTS_SUFFIX or belongs_to(name, topic) for topic in topics)
    ]


async def delete_topics(admin: Admin, names: Collection[str]) -> dict[str, KafkaError | None]:
    """Delete topics with their companion topics, whose records would outlast them otherwise."""
    results = await admin.delete_topics(names)
    deleted = [name for name, error in results.items() if error is None]
    return results | await _delete_with_movers(admin, await companion_topics(admin, deleted))


async def delete_groups(admin: Admin, names: Collection[str]) -> dict[str, KafkaError | None]:
    """Delete groups with their stored retries. The result also names the topics that had those."""
    results = await admin.delete_groups(names)
    deleted = [group for group, error in results.items() if error is None]
    own = [
        topic.name for topic in await admin.list_topics() if any(has_retries_of(topic.name, group) for group in deleted)
    ]
    return results | await _delete_with_movers(admin, sorted(own))


async def _delete_with_movers(admin: Admin, names: list[str]) -> dict[str, KafkaError | None]:
    if not names:
        return {}
    results = await admin.delete_topics(names)
    # A group that is left has no offsets, and expires.
    await admin.delete_groups([name for name in names if is_delay_topic(name) and results[name] is None])
    return results
