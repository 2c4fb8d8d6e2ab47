"""A coordinator follows the leadership of its topic's partitions."""

import asyncio

from ottla.broker.coordinators.coordinator_topic import CoordinatorTopic
from ottla.broker.coordinators.machine_driver import DriverState
from ottla.metadata.image import ClusterImage, PartitionImage, TopicImage
from ottla.model import Uuid


class Driver:
    def __init__(self):
        self.state = DriverState.ACTIVE

    @property
    def closed(self):
        return self.state is DriverState.CLOSED

    def start_if_empty(self):
        return True

    def close(self, error):
        self.state = DriverState.CLOSED


class Coordinators:
    def new_driver(self, partition, leader_epoch):
        return Driver()

    def on_loaded(self, index, driver):
        pass

    def on_resigned(self, index):
        pass


class Partitions:
    def get(self, topic, partition):
        return object()


def image_of(topic_id, leader_epoch=0):
    partition = PartitionImage(replicas=(1,), isr=(1,), leader=1, leader_epoch=leader_epoch, partition_epoch=0)
    topic = TopicImage(name="__log", topic_id=Uuid(bytes([topic_id]) * 16), partitions=(partition,))
    return ClusterImage(topics={"__log": topic}, topics_by_id={topic.topic_id: topic})


def follow(*images, between=None, **options):
    """The driver after each image. ``between`` is called with each of them."""

    async def main():
        topic = CoordinatorTopic(
            name="__log",
            node_id=1,
            coordinators=Coordinators(),
            partitions=Partitions(),
            create=None,
            supervisor=None,
            **options,
        )
        drivers = []
        for image in images:
            topic.on_image(image)
            drivers.append(topic.driver(0))
            if between is not None:
                between(drivers[-1])
        return drivers

    return asyncio.run(main())


def test_the_same_term_keeps_its_machine_and_a_new_one_gets_another():
    first, second, third = follow(image_of(1), image_of(1), image_of(1, leader_epoch=1))
    assert first is second
    assert first.closed
    assert not third.closed


def test_a_namesake_that_takes_the_place_of_a_deleted_topic_gets_its_own_machine():
    """Both in one image, so the partition was never gone, and its leader epoch is the first one again."""
    old, new = follow(image_of(1), image_of(2))
    assert old.closed
    assert not new.closed


def test_a_machine_may_continue_when_its_broker_is_elected_again():
    first, second = follow(image_of(1), image_of(1, leader_epoch=1), keeps_machines=True)
    assert first is second
    assert not first.closed


def test_a_machine_that_failed_gets_a_successor_with_the_next_term():
    first, same, second = follow(
        image_of(1),
        image_of(1),
        image_of(1, leader_epoch=1),
        keeps_machines=True,
        between=lambda driver: driver.close(None),
    )
    assert first is same
    assert first is not second
