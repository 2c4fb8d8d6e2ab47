"""Create topics for the broker itself: internal topics, and topics that a client names before they exist."""

from collections.abc import Awaitable, Callable, Sequence

from msgspec import Struct

from ottla.broker.cluster.internal_topics import (
    InternalTopic,
    consumer_offsets,
    remote_log_metadata,
    share_group_state,
    transaction_state,
)
from ottla.config.broker import GroupsConfig, TransactionsConfig
from ottla.config.remote_storage import RemoteStorageConfig
from ottla.metadata.controller.topics import CreateTopics, NewTopic, TopicCreation
from ottla.metadata.image import ClusterImage
from ottla.model.internal_topics import CONSUMER_OFFSETS, REMOTE_LOG_METADATA, SHARE_GROUP_STATE, TRANSACTION_STATE
from ottla.wire.errors import ErrorCode, KafkaError


class TopicCreator(Struct, frozen=True, kw_only=True):
    """``create_topics`` asks the active controller. It returns when the topics are in the image of this broker."""

    create_topics: Callable[[CreateTopics], Awaitable[list[TopicCreation]]]
    image: Callable[[], ClusterImage]
    groups: GroupsConfig
    transactions: TransactionsConfig
    remote_storage: RemoteStorageConfig | None = None

    async def create(self, name: str) -> None:
        """Create one topic. It is in the image when this returns. Raises ``KafkaError``."""
        (creation,) = await self.create_topics(CreateTopics(topics=(self._topic(name),), describe_configs=False))
        if creation.problem is not None:
            raise KafkaError(creation.problem.code, creation.problem.message)

    async def create_missing(self, names: Sequence[str]) -> dict[str, ErrorCode]:
        """Create topics with default settings. Return the errors by topic.

        A topic that another request created meanwhile is not an error. While there is no controller, the error is
        LEADER_NOT_AVAILABLE, after which all clients ask again.
        """
        topics = tuple(self._topic(name) for name in dict.fromkeys(names))
        try:
            creations = await self.create_topics(CreateTopics(topics=topics, describe_configs=False))
        except KafkaError as error:
            is_away = error.code in (ErrorCode.NOT_CONTROLLER, ErrorCode.REQUEST_TIMED_OUT)
            return dict.fromkeys(names, ErrorCode.LEADER_NOT_AVAILABLE if is_away else error.code)
        return {
            creation.name: creation.problem.code
            for creation in creations
            if creation.problem is not None and creation.problem.code is not ErrorCode.TOPIC_ALREADY_EXISTS
        }

    def _topic(self, name: str) -> NewTopic:
        """Internal topics get replicas on registered brokers that are away too, so that one created during a restart
        has them all. If other brokers join later, the controller adds replicas (``metadata/controller/growth``)."""
        image = self.image()
        if name == CONSUMER_OFFSETS:
            return _new_topic(consumer_offsets(self.groups, len(image.brokers)))
        active = sum(1 for _ in image.active_brokers())
        if name == REMOTE_LOG_METADATA and self.remote_storage is not None:
            return _new_topic(remote_log_metadata(self.remote_storage, len(image.brokers), active))
        if name == TRANSACTION_STATE:
            return _new_topic(transaction_state(self.transactions, len(image.brokers), active))
        if name == SHARE_GROUP_STATE:
            return _new_topic(share_group_state(self.groups, len(image.brokers), active))
        return NewTopic(name=name)


def _new_topic(topic: InternalTopic) -> NewTopic:
    return NewTopic(
        name=topic.name,
        partitions=topic.partitions,
        replication_factor=topic.replication_factor,
        configs=tuple(topic.configs.items()),
    )
