"""The internal topic of one kind of coordinator: it finds the broker for a key and has a machine for each partition led
here.

Follows the metadata image: a partition is loaded when this broker becomes its leader and closed when it no longer is.
Both happen at any time: the log of a follower is as good as that of the first leader. The first lookup of a key creates
the topic.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterator, Mapping
from typing import Any, Protocol

from msgspec import Struct

from ottla.broker.coordinators.machine_driver import DrivenPartition, DriverState, MachineDriver
from ottla.metadata.image import ClusterImage, TopicImage
from ottla.model import TopicPartition
from ottla.model.partitioning import partition_for
from ottla.runtime.logging import get_logger
from ottla.runtime.supervisor import Supervisor
from ottla.wire.errors import ErrorCode, KafkaError

log = get_logger(__name__)

CREATION_SECONDS_MAX = 10.0
"""A lookup waits for the creation of the topic at most this long."""

CreateTopic = Callable[[str], Awaitable[None]]
"""Creates an internal topic by its name. Raises ``KafkaError``; TOPIC_ALREADY_EXISTS is ignored."""


class LedPartitions(Protocol):
    """The partitions of this broker."""

    def get(self, topic: str, partition: int, /) -> DrivenPartition: ...

    def lacked_space(self, key: TopicPartition, /) -> bool: ...


class Coordinators[DriverT: MachineDriver[Any, Any]](Protocol):
    """One kind of coordinator. It makes the machine for a partition that this broker leads."""

    def new_driver(self, partition: DrivenPartition, leader_epoch: int, /) -> DriverT: ...

    def on_loaded(self, index: int, driver: DriverT, /) -> None:
        """Called when the machine is loaded, or closed because its partition cannot be read."""
        ...

    def on_resigned(self, index: int, /) -> None:
        """Called when this broker no longer leads a partition. Its machine is closed."""
        ...


class Led[DriverT: MachineDriver[Any, Any]](Struct, kw_only=True):
    """A partition that this broker leads."""

    epoch: int
    driver: DriverT


class CoordinatorTopic[DriverT: MachineDriver[Any, Any]]:
    """One internal topic, its creation and its leadership."""

    def __init__(
        self,
        *,
        name: str,
        node_id: int,
        coordinators: Coordinators[DriverT],
        partitions: LedPartitions,
        create: CreateTopic,
        supervisor: Supervisor,
        keeps_machines: bool = False,
    ) -> None:
        """``keeps_machines``: a machine continues if this broker is elected again and has led the partition up to then.
        Its log has not changed.
        """
        self.name = name
        self._node_id = node_id
        self._coordinators = coordinators
        self._partitions = partitions
        self._create = create
        self._supervisor = supervisor
        self._keeps_machines = keeps_machines
        self._image = ClusterImage()
        self._topic: TopicImage | None = None
        self._lacks_log = False
        """True if a log could not be created on a full disk. It may exist by the next image."""
        self._led: dict[int, Led[DriverT]] = {}
        self._creation: asyncio.Task[None] | None = None

    def __iter__(self) -> Iterator[tuple[int, DriverT]]:
        """Iterate over the partitions led here and their machines, which may be in any state."""
        return iter([(index, led.driver) for index, led in self._led.items()])

    # -- looking up --------------------------------------------------------------------------------------------------

    @property
    def exists(self) -> bool:
        return self._topic is not None

    def partition_of(self, key: str) -> int:
        """Return the partition that coordinates ``key``. Raises COORDINATOR_NOT_AVAILABLE if the topic does not
        exist."""
        return partition_for(key, self.partition_count)

    @property
    def partition_count(self) -> int:
        """Raises COORDINATOR_NOT_AVAILABLE if the topic does not exist."""
        if self._topic is None:
            raise KafkaError(ErrorCode.COORDINATOR_NOT_AVAILABLE)
        return len(self._topic.partitions)

    def driver(self, index: int) -> DriverT:
        """Return the machine of a partition. Raises NOT_COORDINATOR."""
        led = self._led.get(index)
        if led is None:
            raise KafkaError(ErrorCode.NOT_COORDINATOR)
        return led.driver

    def epoch(self, index: int) -> int | None:
        """Return the leader epoch of a partition, or None if this broker does not lead it."""
        led = self._led.get(index)
        return None if led is None else led.epoch

    async def locate(self, key: str) -> int:
        """Return the broker that coordinates ``key``. Create the topic if it does not exist.

        Raises COORDINATOR_NOT_AVAILABLE while the partition has no leader.
        """
        if self.is_missing:
            await self.create_and_wait()
        return self.located(key)

    @property
    def is_missing(self) -> bool:
        """True if the topic does not exist yet."""
        return self._topic is None

    def located(self, key: str) -> int:
        """Do the same as ``locate`` for an existing topic."""
        return self.leader_of(self.partition_of(key))

    def leader_of(self, index: int) -> int:
        """Return the broker that leads a partition. Raises COORDINATOR_NOT_AVAILABLE if there is none."""
        partition = self._image.partition(self.name, index)
        if partition is None or partition.leader not in self._image.brokers:
            raise KafkaError(ErrorCode.COORDINATOR_NOT_AVAILABLE)
        return partition.leader

    def elsewhere(self, key: str) -> int | None:
        """Return the other broker that coordinates ``key``, or None if it is this one or the topic does not exist.

        Raises COORDINATOR_NOT_AVAILABLE while the partition has no leader.
        """
        node_id = self._node_id if self.is_missing else self.located(key)
        return None if node_id == self._node_id else node_id

    # -- life --------------------------------------------------------------------------------------------------------

    def on_image(self, image: ClusterImage) -> None:
        """Apply a new image. Call ``Partitions.on_image`` before."""
        self._image = image
        topic = image.topics.get(self.name)
        known = self._topic
        if topic is not known or self._lacks_log:
            if topic is not None and known is not None and topic.topic_id != known.topic_id:
                # The topic was deleted and created again. The state of the old one does not apply.
                self._follow(None)
            self._topic = topic
            self._follow(topic)

    def close(self) -> None:
        """Close all partitions. Waiting requests fail with NOT_COORDINATOR, so that clients look for the new
        coordinator."""
        for index in list(self._led):
            self._resign(index)

    # -- private -----------------------------------------------------------------------------------------------------

    def _follow(self, topic: TopicImage | None) -> None:
        self._lacks_log = False
        epochs = {}
        if topic is not None:
            epochs = {
                index: partition.leader_epoch
                for index, partition in enumerate(topic.partitions)
                if partition.leader == self._node_id
            }
        for index in [index for index in self._led if index not in epochs]:
            self._resign(index)
        for index, epoch in epochs.items():
            known = self._led.get(index)
            if known is not None and self._keeps_machines and known.driver.state is not DriverState.CLOSED:
                known.epoch = epoch
            elif known is None or known.epoch != epoch:
                self._resign(index)
                self._elect(index, epoch)

    def _elect(self, index: int, epoch: int) -> None:
        try:
            partition = self._partitions.get(self.name, index)
        except KafkaError as error:
            log.error("coordinator partition unusable", topic=self.name, partition=index, error=str(error))
            self._lacks_log = self._lacks_log or self._partitions.lacked_space(TopicPartition(self.name, index))
            return
        driver = self._coordinators.new_driver(partition, epoch)
        self._led[index] = Led(epoch=epoch, driver=driver)
        if driver.start_if_empty():
            self._coordinators.on_loaded(index, driver)
        else:
            self._supervisor.spawn(self._load(index, driver), name=f"load {self.name}-{index}")

    async def _load(self, index: int, driver: DriverT) -> None:
        try:
            await driver.load()
        except (KafkaError, OSError) as error:
            if driver.state is DriverState.CLOSED:
                return  # another broker leads the partition now
            # The keys of this partition have no coordinator now. The rest of the broker continues.
            log.error("coordinator partition unreadable", partition=driver.partition.topic_partition, error=str(error))
            driver.close(KafkaError(ErrorCode.NOT_COORDINATOR, str(error)))
        led = self._led.get(index)
        if led is not None and led.driver is driver:
            self._coordinators.on_loaded(index, driver)

    def _resign(self, index: int) -> None:
        led = self._led.pop(index, None)
        if led is not None:
            led.driver.close(KafkaError(ErrorCode.NOT_COORDINATOR))
            self._coordinators.on_resigned(index)

    async def create_and_wait(self) -> None:
        """Create the topic. Raises COORDINATOR_NOT_AVAILABLE if that takes too long."""
        if self._creation is None:
            self._creation = self._supervisor.spawn(self._create_topic(), name=f"create {self.name}")
        try:
            await asyncio.wait_for(asyncio.shield(self._creation), CREATION_SECONDS_MAX)
        except TimeoutError as error:
            raise KafkaError(ErrorCode.COORDINATOR_NOT_AVAILABLE, f"{self.name} is still being created") from error

    async def _create_topic(self) -> None:
        try:
            await self._create(self.name)
        except KafkaError as error:
            if error.code is not ErrorCode.TOPIC_ALREADY_EXISTS:
                log.warning("coordinator topic not created", topic=self.name, error=str(error))
        finally:
            self._creation = None


_AS_COORDINATOR: Mapping[ErrorCode, ErrorCode] = {
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION: ErrorCode.COORDINATOR_NOT_AVAILABLE,
    ErrorCode.NOT_ENOUGH_REPLICAS: ErrorCode.COORDINATOR_NOT_AVAILABLE,
    ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND: ErrorCode.COORDINATOR_NOT_AVAILABLE,
    ErrorCode.REQUEST_TIMED_OUT: ErrorCode.COORDINATOR_NOT_AVAILABLE,
    ErrorCode.NOT_LEADER_OR_FOLLOWER: ErrorCode.NOT_COORDINATOR,
    ErrorCode.KAFKA_STORAGE_ERROR: ErrorCode.NOT_COORDINATOR,
}
"""The errors that clients of a coordinator get for errors of its log."""
_TOO_LARGE = frozenset((ErrorCode.MESSAGE_TOO_LARGE, ErrorCode.RECORD_LIST_TOO_LARGE, ErrorCode.INVALID_FETCH_SIZE))


def as_coordinator(error: Exception, too_large: ErrorCode) -> KafkaError:
    """Return the error for a client of the coordinator. Raises ``error`` if it is not a ``KafkaError``.

    The result may be ``error`` itself, so raising it from ``error`` would make a reference cycle with its frames.
    """
    if not isinstance(error, KafkaError):
        raise error
    code = too_large if error.code in _TOO_LARGE else _AS_COORDINATOR.get(error.code)
    return error if code is None else KafkaError(code, error.message)


def is_lost(answer: object) -> bool:
    """Return True if the machine was closed before it answered. Raises any other error."""
    if isinstance(answer, KafkaError) and answer.code is ErrorCode.NOT_COORDINATOR:
        return True
    if isinstance(answer, BaseException):
        raise answer
    return False
