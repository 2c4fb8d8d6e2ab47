"""The groups that this broker coordinates: one machine for each partition of ``__consumer_offsets`` that it leads.

Follows the metadata image: a partition is loaded when this broker becomes its leader and closed when it no longer is.
All shards forget the offsets of a deleted topic. A command goes to the shard of its group. Errors of the log are
answered with the errors of a coordinator.
"""

import asyncio
from collections.abc import Callable, Mapping
from random import Random
from typing import TYPE_CHECKING, Any

from ottla.broker.coordinators.coordinator_topic import (
    CoordinatorTopic,
    CreateTopic,
    LedPartitions,
    as_coordinator,
    is_lost,
)
from ottla.broker.coordinators.group.topics import ImageTopics, changed_names
from ottla.broker.coordinators.machine_driver import (
    NO_PRODUCER,
    BatchProducer,
    DrivenPartition,
    DriverState,
    MachineDriver,
    ProducerMarker,
)
from ottla.config.broker import GroupsConfig
from ottla.config.groups.values import group_value
from ottla.groups.settings import ConsumerGroupSettings, ConsumerGroupTimes, GroupSettings, MigrationPolicy
from ottla.metadata.delta import ImageDelta
from ottla.metadata.image import ClusterImage, ResourceType
from ottla.model import Uuid
from ottla.model.internal_topics import CONSUMER_OFFSETS
from ottla.net.deferred import Deferred
from ottla.records.batch import Codec
from ottla.runtime.clock import Clock
from ottla.runtime.supervisor import Supervisor
from ottla.wire.errors import ErrorCode, KafkaError

if TYPE_CHECKING:
    from ottla.groups.records import ShardRecord
    from ottla.groups.shard import GroupShard, ShardDecision

type GroupCommand = "Callable[[GroupShard, int, int], ShardDecision]"
"""Arguments: shard, steady clock in milliseconds, token for a later answer."""
type GroupDriver = "MachineDriver[GroupShard, ShardRecord]"
_Overrides = Mapping[str, Mapping[str, str]]
_DeletedTopics = tuple[tuple[str, Uuid], ...]


class GroupCoordinator:
    """Sends commands to shards, and opens and closes the shards as the leadership changes."""

    def __init__(
        self,
        *,
        node_id: int,
        config: GroupsConfig,
        partitions: LedPartitions,
        create_topic: CreateTopic,
        clock: Clock,
        supervisor: Supervisor,
        random: Random,
    ) -> None:
        self._config = config
        self._clock = clock
        self._supervisor = supervisor
        self._random = random
        self._topics = ImageTopics(ClusterImage())
        self._overrides: _Overrides = {}
        self._brokers = 1
        self._settings = _settings(config, self._brokers, self._overrides)
        self._missed: dict[int, list[_DeletedTopics]] = {}
        """Topics that were deleted while a partition was loading."""
        self._topic: CoordinatorTopic[GroupDriver] = CoordinatorTopic(
            name=CONSUMER_OFFSETS,
            node_id=node_id,
            coordinators=self,
            partitions=partitions,
            create=create_topic,
            supervisor=supervisor,
            keeps_machines=True,
        )

    # -- for handlers ------------------------------------------------------------------------------------------------

    async def ask(
        self,
        group_id: str,
        command: GroupCommand,
        *,
        too_large: ErrorCode = ErrorCode.UNKNOWN_SERVER_ERROR,
        producer: BatchProducer = NO_PRODUCER,
    ) -> Any:
        """Return the answer of the shard of ``group_id``. It decides before the first await. The records belong to the
        transaction of ``producer``.

        Raises ``KafkaError``. ``too_large`` is its code if the records are too large for the log.
        """
        try:
            return await self.begin(group_id, command, producer).future()
        except KafkaError as error:
            raise as_coordinator(error, too_large) from None

    def begin(
        self, group_id: str, command: GroupCommand, producer: BatchProducer = NO_PRODUCER, *, gathers: bool = False
    ) -> Deferred[Any]:
        """Do the same as ``ask`` without a coroutine. The result fails with the error of the shard or of its log, which
        ``as_coordinator`` translates.

        ``gathers``: the command may be written together with others, see ``MachineDriver.begin``.
        """
        try:
            return self._topic.driver(self.partition_of(group_id)).begin(command, producer, gathers=gathers)
        except KafkaError as error:
            refused: Deferred[Any] = Deferred()
            refused.fail(error)
            return refused

    async def ask_all(self, command: GroupCommand) -> list[Any]:
        """Return the answers of all shards of this broker. Raises COORDINATOR_LOAD_IN_PROGRESS while one of them
        loads."""
        drivers = [driver for _, driver in self._topic if driver.state is not DriverState.CLOSED]
        futures = [driver.submit(command) for driver in drivers]
        return [answer for answer in await asyncio.gather(*futures, return_exceptions=True) if not is_lost(answer)]

    def end_transaction(self, partition: int, marker: ProducerMarker) -> int:
        """Write a transaction's marker to a partition and apply it to its shard. Return the marker's offset."""
        return self._topic.driver(partition).end_transaction(marker)

    def partition_of(self, group_id: str) -> int:
        """Return the partition that coordinates a group. Raises COORDINATOR_NOT_AVAILABLE if the topic does not
        exist."""
        return self._topic.partition_of(group_id)

    async def locate(self, group_id: str) -> int:
        """Return the broker that coordinates a group. Create the offsets topic if it does not exist.

        Raises COORDINATOR_NOT_AVAILABLE while the partition has no leader.
        """
        return await self._topic.locate(group_id)

    @property
    def topic(self) -> CoordinatorTopic[GroupDriver]:
        """The partitions of the coordinator's topic and their leaders."""
        return self._topic

    # -- life --------------------------------------------------------------------------------------------------------

    def on_image(self, delta: ImageDelta, image: ClusterImage) -> None:
        """Apply a new image. Call ``Partitions.on_image`` before."""
        self._topics = self._topics.after(delta, image)
        self._show_topics(changed_names(delta))
        self._topic.on_image(image)
        overrides = _follow_overrides(self._overrides, delta, image)
        if overrides is not self._overrides or len(image.brokers) != self._brokers:
            self._overrides = overrides
            self._brokers = len(image.brokers)
            self._reconfigure()
        if delta.deleted_topics:
            gone = tuple((topic.name, topic.topic_id) for topic in delta.deleted_topics.values())
            for index, driver in self._topic:
                self._forget(index, driver, gone)

    def set_config(self, config: GroupsConfig) -> None:
        """Apply changed settings of the broker."""
        self._config = config
        self._reconfigure()

    def close(self) -> None:
        """Close all shards. Waiting requests fail with NOT_COORDINATOR, so that clients look for the new
        coordinator."""
        self._topic.close()

    def new_driver(self, partition: DrivenPartition, leader_epoch: int) -> GroupDriver:
        # These modules are imported with the first partition, because most starts do not need them.
        from ottla.broker.coordinators.group.codec import GroupCodec  # noqa: PLC0415
        from ottla.groups.shard import GroupShard  # noqa: PLC0415

        shard = GroupShard(settings=self._settings, random=self._random)
        shard.see_topics(self._topics, ())
        return MachineDriver(
            machine=shard,
            codec=GroupCodec(),
            partition=partition,
            clock=self._clock,
            load_bytes=self._config.offsets_load_buffer_bytes,
            compression=Codec(self._config.offsets_topic_compression),
            fail=self._supervisor.fail,
            linger_ms=self._config.append_linger_ms,
            commit_seconds_max=self._config.offsets_commit_timeout_ms / 1000,
        )

    def on_loaded(self, index: int, driver: GroupDriver) -> None:
        for topics in self._missed.pop(index, ()):
            self._forget(index, driver, topics)

    def on_resigned(self, index: int) -> None:
        self._missed.pop(index, None)

    # -- private -----------------------------------------------------------------------------------------------------

    def _reconfigure(self) -> None:
        settings = _settings(self._config, self._brokers, self._overrides)
        if settings != self._settings:
            self._settings = settings
            for _, driver in self._topic:
                driver.reconfigure(lambda shard: shard.reconfigure(settings))

    def _show_topics(self, changed: tuple[str, ...]) -> None:
        topics = self._topics
        for _, driver in self._topic:
            driver.reconfigure(lambda shard: shard.see_topics(topics, changed))

    def _forget(self, index: int, driver: GroupDriver, topics: _DeletedTopics) -> None:
        match driver.state:
            case DriverState.LOADING:
                self._missed.setdefault(index, []).append(topics)
            case DriverState.ACTIVE:
                driver.begin(lambda shard, _now_ms, _token: shard.delete_topics(topics))
            case DriverState.CLOSED:
                pass


def _settings(config: GroupsConfig, brokers: int, overrides: _Overrides) -> GroupSettings:
    return GroupSettings(
        initial_rebalance_delay_ms=config.rebalance_delay_ms(brokers),
        min_session_timeout_ms=config.session_timeout_ms_min,
        max_session_timeout_ms=config.session_timeout_ms_max,
        max_size=config.size_max,
        offset_metadata_max_bytes=config.offset_metadata_bytes_max,
        offsets_retention_ms=config.offsets_retention_minutes * 60_000,
        offsets_retention_check_interval_ms=config.offsets_retention_check_interval_ms,
        consumer=ConsumerGroupSettings(
            times=_default_times(config),
            own={group_id: _own_times(given, config) for group_id, given in overrides.items()},
            assignors=config.consumer_assignors,
            max_size=config.consumer_size_max,
            migration_policy=MigrationPolicy(config.consumer_migration_policy.lower()),
            regex_refresh_interval_ms=config.consumer_regex_refresh_interval_ms,
        ),
        properties=config.properties,
        overrides=overrides,
    )


def _default_times(config: GroupsConfig) -> ConsumerGroupTimes:
    return ConsumerGroupTimes(
        session_timeout_ms=config.consumer_session_timeout_ms,
        heartbeat_interval_ms=config.consumer_heartbeat_interval_ms,
        assignment_interval_ms=config.consumer_assignment_interval_ms,
    )


def _own_times(given: Mapping[str, str], config: GroupsConfig) -> ConsumerGroupTimes:
    return ConsumerGroupTimes(
        session_timeout_ms=group_value(config.properties, given, "consumer.session.timeout.ms"),
        heartbeat_interval_ms=group_value(config.properties, given, "consumer.heartbeat.interval.ms"),
        assignment_interval_ms=group_value(config.properties, given, "consumer.assignment.interval.ms"),
    )


def _follow_overrides(known: _Overrides, delta: ImageDelta, image: ClusterImage) -> _Overrides:
    """Return the settings of groups that have their own. It is the same mapping if none of them changed."""
    changed = {
        resource.name: image.config(resource)
        for resource in delta.changed_configs
        if resource.type == ResourceType.GROUP
    }
    if not changed:
        return known
    return {group_id: given for group_id, given in {**known, **changed}.items() if given}
