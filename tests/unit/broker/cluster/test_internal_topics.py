"""The settings with which a broker creates the topics of the coordinators."""

import asyncio

import pytest

from ottla.broker.cluster.internal_topics import growing_topics
from ottla.broker.cluster.topic_creation import TopicCreator
from ottla.config.broker import BrokerConfig
from ottla.metadata.controller.topics import TopicCreation
from ottla.metadata.image import BrokerRegistration, ClusterImage
from ottla.model import Uuid
from ottla.model.internal_topics import CONSUMER_OFFSETS, SHARE_GROUP_STATE, TRANSACTION_STATE

CONFIG = BrokerConfig.parse({"node.id": "1"})


def created(name, *, brokers=1, fenced=()):
    """The topic that the controller is asked for."""
    image = ClusterImage(
        brokers={
            node: BrokerRegistration(broker_id=node, epoch=1, incarnation_id=Uuid.ONE, fenced=node in fenced)
            for node in range(1, brokers + 1)
        }
    )
    asked = []

    async def create_topics(command):
        asked.extend(command.topics)
        return [TopicCreation(name=topic.name) for topic in command.topics]

    creator = TopicCreator(
        create_topics=create_topics,
        image=lambda: image,
        groups=CONFIG.groups,
        transactions=CONFIG.transactions,
    )
    asyncio.run(creator.create(name))
    [topic] = asked
    return topic


def test_the_topic_of_the_group_coordinators():
    topic = created(CONSUMER_OFFSETS)
    assert (topic.name, topic.partitions, topic.replication_factor) == (CONSUMER_OFFSETS, 50, 1)
    assert dict(topic.configs) == {
        "cleanup.policy": "compact",
        "compression.type": "producer",
        "segment.bytes": "104857600",
    }


def test_no_retention_applies_to_share_state():
    topic = created(SHARE_GROUP_STATE)
    assert (topic.partitions, topic.replication_factor) == (50, 1)
    assert {("retention.ms", "-1"), ("retention.bytes", "-1"), ("cleanup.policy", "delete")} <= set(topic.configs)


@pytest.mark.parametrize(("brokers", "replicas"), [(1, 1), (2, 2), (3, 3), (4, 3)])
def test_replicas_for_the_registered_brokers(brokers, replicas):
    assert created(CONSUMER_OFFSETS, brokers=brokers).replication_factor == replicas
    topic = created(TRANSACTION_STATE, brokers=brokers)
    assert topic.replication_factor == replicas
    assert dict(topic.configs)["min.insync.replicas"] == str(min(2, replicas))


def test_brokers_that_are_away_get_replicas_but_are_not_waited_for():
    topic = created(TRANSACTION_STATE, brokers=3, fenced=(2, 3))
    assert topic.replication_factor == 3
    assert dict(topic.configs)["min.insync.replicas"] == "1"


@pytest.mark.parametrize(
    ("settings", "growing"),
    [
        ({}, {CONSUMER_OFFSETS: 1, TRANSACTION_STATE: 2, SHARE_GROUP_STATE: 2}),
        ({"offsets.topic.replication.factor": "1"}, {TRANSACTION_STATE: 2, SHARE_GROUP_STATE: 2}),
        ({"transaction.state.log.replication.factor": "3"}, {CONSUMER_OFFSETS: 1, SHARE_GROUP_STATE: 2}),
        ({"transaction.state.log.min.isr": "1"}, {CONSUMER_OFFSETS: 1, TRANSACTION_STATE: 1, SHARE_GROUP_STATE: 2}),
        ({"share.coordinator.state.topic.replication.factor": "1"}, {CONSUMER_OFFSETS: 1, TRANSACTION_STATE: 2}),
    ],
    ids=["nothing", "offsets", "transactions", "replicas in sync", "share state"],
)
def test_configured_topics_do_not_grow(settings, growing):
    config = BrokerConfig.parse({"node.id": "1", **settings})
    assert {topic.name: topic.min_isr for topic in growing_topics(config.groups, config.transactions)} == growing
