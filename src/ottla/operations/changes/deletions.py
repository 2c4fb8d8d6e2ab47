"""Deletes topics and groups together with their delayed jobs and stored retries."""

from collections.abc import Collection

from ottla.client import Admin, KafkaError
from ottla.model.delays import belongs_to, has_retries_of, is_delay_topic


async def topics_of_queues(admin: Admin, queues: Collection[str]) -> list[str]:
    """Return the delay topics and the retry topics of these topics."""
    names = [topic.name for topic in await admin.list_topics()]
    return [name for name in names if name not in queues and any(belongs_to(name, queue) for queue in queues)]


async def delete_topics(admin: Admin, names: Collection[str]) -> dict[str, KafkaError | None]:
    """Delete topics with their delayed jobs and retries, which a new topic of the same name would get otherwise."""
    results = await admin.delete_topics(names)
    deleted = [name for name, error in results.items() if error is None]
    return results | await _delete_with_movers(admin, await topics_of_queues(admin, deleted))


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
