"""The consumer group of a running sink task: its partitions, its commits, and their renewal.

The group has no members, so Kafka would let the offsets of idle partitions expire. They are renewed in a task of their
own, which continues while the connector's thread is blocked or a call is retried.
"""

import asyncio
import re
from collections.abc import Collection, Iterable

from ottla.client import Admin, Consumer, ErrorCode, KafkaError, TopicPartition
from ottla.connect.api.connector_settings import TOPICS, TOPICS_REGEX
from ottla.connect.tasks.contexts import SinkTaskContext
from ottla.connect.tasks.run import Run
from ottla.connect.tasks.sink_offsets import Commit, SinkOffsets
from ottla.model.internal_topics import is_selected_by
from ottla.runtime.logging import get_logger
from ottla.services import offset_retention
from ottla.services.errors import ONLY_VISIBLE_TOPICS, describe

log = get_logger(__name__)


class Subscription:
    """The partitions of one task."""

    def __init__(self, run: Run, admin: Admin, context: SinkTaskContext) -> None:
        self.missing: str | None = None
        """Says for which topics, or for which pattern, nothing exists."""
        self._admin = admin
        self._context = context
        self._topics = frozenset(run.config.values[TOPICS])
        self._pattern = re.compile(run.config.values[TOPICS_REGEX])
        self._topic_ids: dict[str, object] = {}

    async def refresh(self) -> tuple[set[TopicPartition], set[str]]:
        """Return the task's partitions, and the topics that were deleted and created again since the last call.

        Raises ``AuthorizationError`` for a topic that the sink names, or has read, and may not describe.
        """
        names = self._topics or await self._matching_names()
        topics = list((await self._admin.find_topics(sorted(names))).values())
        topic_ids: dict[str, object] = {topic.name: topic.topic_id for topic in topics}
        recreated = {name for name, topic_id in topic_ids.items() if self._topic_ids.get(name, topic_id) != topic_id}
        self._topic_ids = topic_ids
        self._context.partition_counts.update((topic.name, len(topic.partitions)) for topic in topics)
        self.missing = describe_missing(self._topics, self._pattern.pattern, topic_ids.keys())
        partitions = (TopicPartition(topic.name, number) for topic in topics for number in topic.partitions)
        return {partition for partition in partitions if self._context.owns(*partition)}, recreated

    async def is_current(self, topics: set[str]) -> bool:
        """Return True if none of these topics was deleted since the last refresh."""
        try:
            described = await self._admin.describe_topics(topics)
        except KafkaError:
            return False
        return all(self._topic_ids.get(topic.name) == topic.topic_id for topic in described)

    async def current(self, partitions: Iterable[TopicPartition]) -> set[TopicPartition]:
        """Return those partitions whose topics were not deleted since the last refresh. Raises ``KafkaError``."""
        topics = await self._admin.find_topics(self._topic_ids)
        names = {name for name, topic in topics.items() if self._topic_ids.get(name) == topic.topic_id}
        return {partition for partition in partitions if partition.topic in names}

    async def _matching_names(self) -> set[str]:
        """Return the earlier matches too: a topic leaves the list when it is deleted, and when its ACL is."""
        listed = await self._admin.list_topics()
        return {topic.name for topic in listed if is_selected_by(self._pattern, topic.name)} | self._topic_ids.keys()


def describe_missing(names: Collection[str], pattern: str, found: Collection[str]) -> str | None:
    """Return the status of a sink that lacks some of its named topics, or has no topic for its pattern."""
    if missing := sorted(set(names).difference(found)):
        return f"no topic exists for {', '.join(missing)}"
    return None if found else f"no topic matches {pattern}; {ONLY_VISIBLE_TOPICS}"


class SinkGroup:
    """Sends the commits that ``offsets`` decides, one at a time: a renewal must not undo a later commit."""

    def __init__(self, run: Run, admin: Admin, consumer: Consumer, subscription: Subscription) -> None:
        self.offsets = SinkOffsets()
        self.subscription = subscription
        self._run = run
        self._admin = admin
        self._consumer = consumer
        self._name = consumer.group_metadata().group_id
        self._retention_ms: int | None = None
        """Set if an ordinary commit would not last: the group has had members, such as Kafka Connect's tasks."""
        self._committing = asyncio.Lock()
        self._failure: str | None = None
        """Why the last renewal failed."""

    async def load(self, partitions: set[TopicPartition]) -> Commit:
        """Return the stored offsets of partitions that the task takes on, and renew them from now on."""
        found = await self._consumer.committed(partitions)
        stored = {partition: offset for partition, offset in found.items() if offset is not None}
        self.offsets.record_commit(stored)
        await self._renew()
        return stored

    async def commit(self, commit: Commit) -> None:
        """Store offsets in one request. Raises ``KafkaError``."""
        if commit:
            async with self._committing:
                await self._send(commit)
                self.offsets.record_commit(commit)

    async def keep_offsets(self) -> None:
        """Renew the stored offsets until cancelled."""
        while True:
            await asyncio.sleep(offset_retention.RENEW_SECONDS)
            await self._renew()

    async def _renew(self) -> None:
        try:
            description = await offset_retention.describe_group(self._admin, self._name)
            self._retention_ms = offset_retention.retention_ms_for(description)
            async with self._committing:
                # The offsets of a deleted topic are gone with it, and must not be restored for a new one of its name.
                partitions = await self.subscription.current(list(self.offsets.stored))
                found = await self._consumer.committed(partitions)
                renewal = self.offsets.decide_renewal(found)
                await self._send(renewal)
        except (OSError, KafkaError) as error:
            reason = self._run.config.without_secrets(describe(error))
            if reason != self._failure:
                offset_retention.log_failed_renewal(self._name, reason)
            self._failure = reason
        else:
            self._failure = None
            if restored := sorted(partition for partition in renewal if found[partition] is None):
                log.warning(
                    "restored the lost offsets of a running sink: stop the connector before deleting its offsets",
                    group=self._name,
                    partitions=restored,
                )

    async def _send(self, commit: Commit) -> None:
        if self._retention_ms is None:
            await self._consumer.commit(commit)
            return
        # Unlike the consumer's request, this one cannot tell a topic from an earlier one of the same name.
        current = await self.subscription.current(commit)
        if deleted := commit.keys() - current:
            raise KafkaError(ErrorCode.UNKNOWN_TOPIC_ID, f"topic {min(deleted).topic!r} was deleted")
        await offset_retention.commit_offsets(self._admin, self._name, commit, self._retention_ms)
