"""Check and create dead-letter topics, and produce to them as the author of the group's settings."""

import asyncio
from typing import Final

from ottla.broker.cluster.broker_producer import BrokerProducer
from ottla.broker.replicas.hosted_partitions import log_config
from ottla.broker.server.authorization import Authorization
from ottla.broker.shares.service import ShareParts
from ottla.config.groups.dead_letters import Author
from ottla.config.groups.share import ShareGroupConfig
from ottla.config.log import LogConfig
from ottla.metadata.controller.topics import CreateTopics, NewTopic
from ottla.model import TopicPartition
from ottla.shares.delivery.dead_letters import DeadLetterBatch, check_topic
from ottla.wire.dead_letters import TOPIC_ENABLE
from ottla.wire.errors import ErrorCode, KafkaError

APPEND_SECONDS: Final = 10.0
RETRY_SECONDS: Final = 0.2


class DeadLetterTopics:
    """Writes to the dead-letter topics of all share partitions of a broker. The coroutines raise ``KafkaError``."""

    def __init__(self, parts: ShareParts, producer: BrokerProducer, authorization: Authorization) -> None:
        self._parts = parts
        self._producer = producer
        self._authorization = authorization

    async def prepare(self, group_id: str, group: ShareGroupConfig, source: str) -> LogConfig:
        """Check the dead-letter topic of a group, and create it if that is allowed. Return its configuration."""
        # Permissions come first: without them, no topic is created, and no error tells whether it exists.
        self._author(group_id, group, source)
        parts = self._parts
        name = group.dead_letter_topic
        if name not in parts.partitions.image.topics:
            check_topic(group, None)
            topic = NewTopic(name=name, configs=((TOPIC_ENABLE, "true"),))
            (creation,) = await parts.creator.create_topics(CreateTopics(topics=(topic,), describe_configs=False))
            if creation.problem is not None and creation.problem.code is not ErrorCode.TOPIC_ALREADY_EXISTS:
                raise KafkaError(creation.problem.code, creation.problem.message)
        config = log_config(parts.partitions.image, name, parts.config().properties)
        check_topic(group, config)
        return config

    async def append(self, group: ShareGroupConfig, batch: DeadLetterBatch) -> None:
        """Append a batch. Retriable errors are retried for ``APPEND_SECONDS``, which may duplicate it."""
        records = batch.build()
        failure = KafkaError(ErrorCode.REQUEST_TIMED_OUT, "its leader did not acknowledge the records in time")
        try:
            async with asyncio.timeout(APPEND_SECONDS):
                while failure.retriable:
                    try:
                        author = self._author(batch.group_id, group, batch.source.topic)
                        return await self._producer.produce(author, self._partition(group, batch.source), records)
                    except KafkaError as error:
                        failure = error
                    await asyncio.sleep(RETRY_SECONDS if failure.retriable else 0)
        except TimeoutError:
            pass
        raise failure

    def _partition(self, group: ShareGroupConfig, source: TopicPartition) -> TopicPartition:
        topic = self._parts.partitions.image.topics.get(group.dead_letter_topic)
        if topic is None:
            raise KafkaError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, "it does not exist")
        return TopicPartition(topic.name, source.partition % len(topic.partitions))

    def _author(self, group_id: str, group: ShareGroupConfig, source: str) -> Author | None:
        authorizer = self._authorization.authorizer()
        if authorizer is None:
            return None
        from ottla.broker.authorization.dead_letters import check_write  # noqa: PLC0415 - only with an authorizer

        return check_write(authorizer, group_id, group, source)
