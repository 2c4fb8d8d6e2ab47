"""Create the repartition and changelog topics of streams groups.

Topics are created in the background, so that a slow controller delays no heartbeat. Every heartbeat asks for the topics
that are still missing, and learns why the last attempt failed.
"""

from collections.abc import Awaitable, Callable, Sequence
from typing import Final, NamedTuple

from ottla.groups.streams.topology import TOPICS_NAMED_MAX
from ottla.metadata.controller.topics import CreateTopics, NewTopic, TopicCreation
from ottla.runtime.clock import Clock, SteadyClock
from ottla.runtime.logging import get_logger
from ottla.runtime.supervisor import Supervisor
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.streams_group_topology_value import TopicInfo

log = get_logger(__name__)

TOPICS_MAX: Final = 1000
"""The bound on the topics in creation, and on the remembered failures. Further topics wait for a later heartbeat."""


class _Failure(NamedTuple):
    reason: str
    retry_at_ms: int


class InternalTopics:
    """The creations that are in progress, and those that have failed."""

    def __init__(
        self,
        *,
        create_topics: Callable[[CreateTopics], Awaitable[list[TopicCreation]]],
        clock: Clock,
        supervisor: Supervisor,
    ) -> None:
        self._create_topics = create_topics
        self._clock = SteadyClock(clock)
        self._supervisor = supervisor
        self._in_progress: set[str] = set()
        self._failures: dict[str, _Failure] = {}

    def create(
        self, topics: Sequence[TopicInfo], *, may_create: Callable[[str], bool] | None, backoff_ms: int
    ) -> str | None:
        """Start to create the topics, or none if one is not allowed. Return the obstacle, for the member's status."""
        if may_create is not None and (denied := [topic.name for topic in topics if not may_create(topic.name)]):
            return f"Unauthorized to CREATE on topics {_summary(denied)}."
        room = TOPICS_MAX - len(self._in_progress)
        if due := [_new_topic(topic) for topic in topics if self._is_due(topic.name)][:room]:
            self._in_progress.update(topic.name for topic in due)
            self._supervisor.spawn(self._create(due, backoff_ms), "create internal topics of a streams group")
        failed = [f"{topic.name} ({failure.reason})" for topic in topics if (failure := self._failures.get(topic.name))]
        return f"Creation failed: {_summary(failed)}." if failed else None

    def _is_due(self, name: str) -> bool:
        failure = self._failures.get(name)
        return name not in self._in_progress and (failure is None or failure.retry_at_ms <= self._clock.now_ms())

    async def _create(self, topics: list[NewTopic], backoff_ms: int) -> None:
        try:
            creations = await self._create_topics(CreateTopics(topics=topics, describe_configs=False))
        except KafkaError as error:
            reasons = {topic.name: error.message or error.code.description for topic in topics}
        else:
            reasons = {
                creation.name: creation.problem.message or creation.problem.code.description
                for creation in creations
                if creation.problem is not None and creation.problem.code is not ErrorCode.TOPIC_ALREADY_EXISTS
            }
        for topic in topics:
            self._in_progress.remove(topic.name)
            self._failures.pop(topic.name, None)
        for name, reason in reasons.items():
            log.warning("internal topic of a streams group not created", topic=name, error=reason)
            self._failures[name] = _Failure(reason, self._clock.now_ms() + backoff_ms)
        for oldest in list(self._failures)[:-TOPICS_MAX]:
            del self._failures[oldest]


def _new_topic(topic: TopicInfo) -> NewTopic:
    return NewTopic(
        name=topic.name,
        partitions=topic.partitions,
        replication_factor=topic.replication_factor or -1,
        configs=tuple((config.key, config.value) for config in topic.topic_configs),
    )


def _summary(items: Sequence[str]) -> str:
    named = ", ".join(items[:TOPICS_NAMED_MAX])
    return f"{named} and {len(items) - TOPICS_NAMED_MAX} more" if len(items) > TOPICS_NAMED_MAX else named
