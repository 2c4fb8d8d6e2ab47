"""The share coordinator of this broker: one machine for each partition of ``__share_group_state`` that it leads.

The topic is not compacted, because an update does not replace earlier ones. It is pruned instead: the log start moves
to the oldest snapshot that is still needed, and retention deletes the segments below it.
"""

from collections.abc import Callable
from contextlib import suppress

from ottla.broker.coordinators.coordinator_topic import CoordinatorTopic, CreateTopic, as_coordinator
from ottla.broker.coordinators.machine_driver import DrivenPartition, DriverState, MachineDriver
from ottla.broker.coordinators.share.codec import ShareCodec
from ottla.broker.logs.housekeeping import repeat
from ottla.broker.replicas.hosted_partitions import Partitions
from ottla.config.groups.share import ShareCoordinatorConfig
from ottla.metadata.delta import ImageDelta
from ottla.metadata.image import ClusterImage
from ottla.model import Decision
from ottla.model.internal_topics import SHARE_GROUP_STATE
from ottla.net.deferred import Deferred
from ottla.records.batch import Codec
from ottla.runtime.clock import Clock
from ottla.runtime.logging import get_logger
from ottla.runtime.supervisor import Supervisor
from ottla.shares.coordinator.commands import StateCommand
from ottla.shares.coordinator.keys import parse_key, state_partition
from ottla.shares.coordinator.records import ShareRecord
from ottla.shares.coordinator.shard import ShareDecision, ShareShard
from ottla.shares.state import SharePartitionKey, StateUpdate
from ottla.wire.errors import ErrorCode, KafkaError

log = get_logger(__name__)

type ShareDriver = MachineDriver[ShareShard, ShareRecord]


class ShareCoordinator:
    """Routes commands to the machines, and keeps their logs short."""

    def __init__(
        self,
        *,
        node_id: int,
        config: ShareCoordinatorConfig,
        partitions: Partitions,
        create_topic: CreateTopic,
        clock: Clock,
        supervisor: Supervisor,
    ) -> None:
        self.node_id = node_id
        self._config = config
        self._partitions = partitions
        self._clock = clock
        self._supervisor = supervisor
        self._gathering: set[SharePartitionKey] = set()
        """The keys with a write that may be decided, but not applied yet."""
        self._topic: CoordinatorTopic[ShareDriver] = CoordinatorTopic(
            name=SHARE_GROUP_STATE,
            node_id=node_id,
            coordinators=self,
            partitions=partitions,
            create=create_topic,
            supervisor=supervisor,
            keeps_machines=True,
        )

    # -- commands ----------------------------------------------------------------------------------------------------

    def begin(self, key: SharePartitionKey, command: StateCommand) -> Deferred[object]:
        """Run a command. Its answer comes when the state is committed, or fails with ``KafkaError``.

        Writes of different keys are independent, so they share an append and a flush.
        """
        gathers = isinstance(command, StateUpdate) and key not in self._gathering
        answer: Deferred[object] = Deferred()

        def succeed(response: object) -> None:
            if gathers:
                self._gathering.remove(key)
            answer.set(response)

        def fail(error: Exception) -> None:
            if gathers:
                self._gathering.remove(key)
            answer.fail(error)

        if gathers:
            self._gathering.add(key)
        now_ms = self._clock.now_ms()
        try:
            driver = self._topic.driver(state_partition(key, self._topic.partition_count))
            written = driver.begin(lambda shard, _now, _token: shard.decide(key, command, now_ms), gathers=gathers)
        except KafkaError as error:
            fail(error)
        else:
            written.then(succeed, lambda log_error: fail(as_coordinator(log_error, ErrorCode.UNKNOWN_SERVER_ERROR)))
        return answer

    # -- looking up --------------------------------------------------------------------------------------------------

    @property
    def is_missing(self) -> bool:
        """True if ``__share_group_state`` does not exist yet."""
        return self._topic.is_missing

    async def create_and_wait(self) -> None:
        """Create ``__share_group_state``. Raises COORDINATOR_NOT_AVAILABLE if that takes too long."""
        await self._topic.create_and_wait()

    def broker_of(self, key: SharePartitionKey) -> int:
        """Return the broker that coordinates ``key``. Raises COORDINATOR_NOT_AVAILABLE."""
        return self._topic.leader_of(state_partition(key, self._topic.partition_count))

    def located(self, key: str, /) -> int:
        """Do the same for the key of a FindCoordinator request. Also raises INVALID_REQUEST."""
        return self.broker_of(parse_key(key))

    def partition_exists(self, key: SharePartitionKey) -> bool:
        """Return True if the metadata has the topic partition of ``key``."""
        topic = self._partitions.image.topics_by_id.get(key.topic_id)
        return topic is not None and key.partition < len(topic.partitions)

    # -- life --------------------------------------------------------------------------------------------------------

    def start(self, image: ClusterImage) -> None:
        """Load the partitions that this broker leads, and begin the periodic work."""
        self._topic.on_image(image)
        for name, interval_ms, duty in (
            ("share state snapshots", self._config.cold_snapshot_interval_ms, self.snapshot_cold),
            ("share state pruning", self._config.prune_interval_ms, self.prune),
        ):
            self._supervisor.spawn(repeat(name, interval_ms, duty), name=name)

    def on_image(self, delta: ImageDelta, image: ClusterImage) -> None:
        self._topic.on_image(image)
        if delta.deleted_topics:
            self._run_on_all(ShareShard.drop_deleted_topics)

    def close(self) -> None:
        self._topic.close()

    async def snapshot_cold(self) -> None:
        """Write new snapshots of the share partitions that keep their log from being pruned."""
        # The log may have refused the tombstones when the topic was deleted.
        self._run_on_all(ShareShard.drop_deleted_topics)
        now_ms = self._clock.now_ms()
        self._run_on_all(lambda shard: shard.snapshot_cold(self._config.cold_snapshot_interval_ms, now_ms))

    async def prune(self) -> None:
        """Move the start of each log past its redundant records."""
        for index, driver in self._topic:
            try:
                await self._prune(index, driver)
            except KafkaError as error:
                log.info("share state not pruned", partition=index, reason=str(error))

    # -- CoordinatorTopic's calls ------------------------------------------------------------------------------------

    def new_driver(self, partition: DrivenPartition, leader_epoch: int, /) -> ShareDriver:
        config = self._config
        return MachineDriver(
            machine=ShareShard(updates_per_snapshot=config.updates_per_snapshot, exists=self.partition_exists),
            codec=ShareCodec(),
            partition=partition,
            clock=self._clock,
            load_bytes=config.load_buffer_bytes,
            compression=Codec(config.topic_compression),
            fail=self._supervisor.fail,
            linger_ms=config.append_linger_ms,
            commit_seconds_max=config.write_timeout_ms / 1000,
        )

    def on_loaded(self, index: int, driver: ShareDriver, /) -> None:
        """A shard has no work outside its log to resume."""

    def on_resigned(self, index: int, /) -> None:
        """The driver has failed the commands in progress, and there is no other work to end."""

    # -- private -----------------------------------------------------------------------------------------------------

    def _run_on_all(self, command: Callable[[ShareShard], ShareDecision]) -> None:
        """Run a command on the machines that are active, without waiting. The driver logs a failed append."""
        for _, driver in self._topic:
            with suppress(KafkaError):
                driver.begin(lambda shard, _now, _token: command(shard))

    async def _prune(self, index: int, driver: ShareDriver) -> None:
        # The answer waits until the snapshots that replace the pruned records are committed.
        offset = await driver.submit(lambda shard, _now, _token: Decision(response=shard.first_needed_offset()))
        assert isinstance(offset, int)
        partition = self._partitions.get(SHARE_GROUP_STATE, index)
        if offset <= partition.log.log_start_offset:
            return
        # Committed is not flushed: a power cut could keep the new log start and lose those snapshots.
        await partition.flush()
        if driver.state is DriverState.ACTIVE:
            partition.delete_records_before(offset)
