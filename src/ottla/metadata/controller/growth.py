"""Growth of internal topics and service topics: more replicas when more brokers have joined.

The topic of a cluster that began with one broker has one replica for each partition. Whenever a broker becomes active,
the controller gives these topics the replicas that they would get if they were created now. The leaders' ISR
proposals complete this as for every other reassignment. The topic gets its ``min.insync.replicas`` when all partitions
have that many replicas in sync. Before that, a higher minimum would stop their leaders.

A topic never shrinks. An internal topic whose replication factor is configured stays as it is, and so does a service
topic (``ottla.growing.topics``) with a ``min.insync.replicas`` of its own. It has one if it was created with an
explicit replication factor, and when it has grown.

A reassignment to fewer replicas suspends a topic's growth, and ends it when it completes, so a cancellation has nothing
to undo. For a service topic, the end is stored as its minimum. Internal topics have a minimum from their creation, so
they are listed in a setting of the cluster: Apache Kafka accepts unknown keys there, but not on topics.
"""

from collections.abc import Iterator, Mapping

from ottla.config.broker import FIT_BROKERS
from ottla.metadata.controller.assignment import Assignment
from ottla.metadata.controller.configs import GROWTH_EXCLUDED, MIN_ISR, ConfigChange, ConfigOperation, decide_resource
from ottla.metadata.controller.leadership import partition_change
from ottla.metadata.controller.placement import place_replicas
from ottla.metadata.controller.replication_defaults import DEFAULT_REPLICAS, default_min_isr, is_service_topic
from ottla.metadata.controller.state import ControllerState, GrowingTopic, MetadataDecision
from ottla.metadata.features import KEY_INDEX
from ottla.metadata.image import (
    CLUSTER_DEFAULT,
    NO_LEADER,
    BrokerRegistration,
    ConfigResource,
    ResourceType,
    TopicImage,
)
from ottla.metadata.record import MetadataRecord
from ottla.model import Decision
from ottla.settings.values import parse_list


def decide_growth(state: ControllerState, now_ms: int) -> MetadataDecision:
    """Take the next step for each topic. Check again later if a topic is still growing."""
    brokers = [broker for broker in state.image.assignable_brokers() if broker.active]
    size = _size_after_migration(brokers)
    records: list[MetadataRecord] = []
    state.next_growth_ms = None
    for growing in (*_internal_topics(state), *_service_topics(state)):
        topic = state.image.topics.get(growing.name)
        if topic is None:
            continue
        if any(Assignment.of(partition).reducing for partition in topic.partitions):
            state.expect_growth(now_ms)
            continue
        more = list(_more_replicas(state, topic, brokers, min(growing.replicas, size)))
        records.extend(more)
        if more or any(Assignment.of(partition).reassigning for partition in topic.partitions):
            state.expect_growth(now_ms)
        elif state.min_isr(topic.name) < (min_isr := _wanted_min_isr(state, topic, growing)) <= size:
            if all(len(partition.isr) >= min_isr for partition in topic.partitions):
                records.extend(_set_min_isr(state, topic, min_isr))
            else:
                state.expect_growth(now_ms)
    return Decision(records=tuple(records), atomic=False)


def decide_end_of_growth(state: ControllerState, reduced: Mapping[str, int]) -> list[MetadataRecord]:
    """Return the records that keep topics from growing back. ``reduced`` has their new replication factors."""

    def is_reduced(growing: GrowingTopic) -> bool:
        return growing.name in reduced and reduced[growing.name] < growing.replicas

    records: list[MetadataRecord] = []
    if names := [growing.name for growing in _internal_topics(state) if is_reduced(growing)]:
        change = ConfigChange(name=GROWTH_EXCLUDED, operation=ConfigOperation.APPEND, value=",".join(names))
        records.extend(decide_resource(state, CLUSTER_DEFAULT, [change]))
    for growing in filter(is_reduced, _service_topics(state)):
        records.extend(_set_min_isr(state, state.image.topics[growing.name], state.min_isr(growing.name)))
    return records


def _size_after_migration(brokers: list[BrokerRegistration]) -> int:
    """Count the brokers of Ottla or those of Apache Kafka, whichever are more. Where both run, the one kind replaces
    the other, and a topic that had grown onto both would keep a broker from leaving."""
    of_ottla = sum(KEY_INDEX in broker.features for broker in brokers)
    return max(of_ottla, len(brokers) - of_ottla)


def _internal_topics(state: ControllerState) -> list[GrowingTopic]:
    excluded = parse_list(state.layers().merged.get(GROWTH_EXCLUDED, ""))
    return [growing for growing in state.settings.growing_topics if growing.name not in excluded]


def _service_topics(state: ControllerState) -> Iterator[GrowingTopic]:
    configured = state.settings.default_replication_factor
    replicas = DEFAULT_REPLICAS if configured == FIT_BROKERS else min(configured, DEFAULT_REPLICAS)
    for name in state.image.topics:
        if MIN_ISR not in state.image.topic_config(name) and is_service_topic(state, name):
            yield GrowingTopic(name=name, replicas=replicas)


def _wanted_min_isr(state: ControllerState, topic: TopicImage, growing: GrowingTopic) -> int:
    if MIN_ISR in state.image.topic_config(topic.name):
        return growing.min_isr
    replicas = min(len(partition.replicas) for partition in topic.partitions)
    return default_min_isr(state, topic.name, replicas) or growing.min_isr


def _more_replicas(
    state: ControllerState, topic: TopicImage, brokers: list[BrokerRegistration], replicas: int
) -> Iterator[MetadataRecord]:
    """Yield the changes of all partitions with fewer replicas.

    They are placed like those of a new topic, so that the new brokers get their share of the leaders too. A partition
    without a leader waits, because its records cannot be copied.
    """
    few = [
        index
        for index, partition in enumerate(topic.partitions)
        if len(partition.replicas) < replicas
        and partition.leader != NO_LEADER
        and not Assignment.of(partition).reassigning
    ]
    if not few:
        return
    placed = place_replicas(brokers, partitions=len(few), replication_factor=replicas, rng=state.rng)
    for index, target in zip(few, placed, strict=True):
        change = partition_change(state, topic, index)
        change.assignment = change.assignment.towards(target)
        record = change.build()
        if record is not None:
            yield record


def _set_min_isr(state: ControllerState, topic: TopicImage, min_isr: int) -> tuple[MetadataRecord, ...]:
    change = ConfigChange(name=MIN_ISR, operation=ConfigOperation.SET, value=str(min_isr))
    return decide_resource(state, ConfigResource(ResourceType.TOPIC, topic.name), [change])
