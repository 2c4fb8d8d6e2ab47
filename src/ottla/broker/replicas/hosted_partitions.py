"""The partitions of this broker: follow the metadata image, open and delete logs, look up partitions.

A log on disk that is not in the image is never deleted. It is renamed (``-stray``), because the image may be wrong.

Opening a log, beginning to lead it and deleting it need the file system. If an image asks for more of that than
``CHANGES_AT_ONCE``, the rest goes into a backlog, which is worked off between other callbacks. Until then a partition
behaves as on a broker that has not received the image yet. A request for a partition moves it to the front. Giving up
the leadership and ending the service of a deleted partition are never put off.
"""

import asyncio
from collections import OrderedDict
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from itertools import islice
from typing import NamedTuple

from ottla.broker.logs.admission import Admission, is_exempt
from ottla.broker.logs.directory_assignments import ReportDirectory
from ottla.broker.replicas.partition import Partition, PartitionSettings
from ottla.config.log import LogConfig
from ottla.metadata.delta import ImageDelta
from ottla.metadata.hosts import brokers_on_host_of
from ottla.metadata.image import DIRECTORY_LOST, NO_LEADER, ClusterImage, PartitionImage, ResourceType, TopicImage
from ottla.model import TopicPartition, Uuid
from ottla.model.internal_topics import INTERNAL_TOPICS
from ottla.replication.leader import NO_BROKER_EPOCH
from ottla.runtime.clock import Clock
from ottla.runtime.futures import wait_or_cancel
from ottla.runtime.logging import get_logger
from ottla.storage.errors import lacks_space
from ottla.storage.log_store import LogStore
from ottla.wire.errors import ErrorCode, KafkaError

log = get_logger(__name__)

SETTLE_SECONDS = 30.0
FLUSH_SECONDS = 1.0
"""A request that needs the records of a running flush waits at most this long, so that a slow disk does not block
it."""
TURN_SECONDS = 0.005
"""A loop over all partitions yields to other callbacks after this time."""
CHANGES_AT_ONCE = 64
"""So many logs are opened or get a new leader epoch in one callback."""
DELETIONS_AT_ONCE = 256
"""So many logs are deleted in one callback. Each such batch also writes the checkpoints."""
DELETION_PAUSE_SECONDS = 0.05
"""The pause before each further batch. A request needs several turns of the event loop, and should meet one batch."""


class Assignment(NamedTuple):
    """The controller's decision on a partition with a replica here. ``new``: it was created while this broker ran."""

    topic_id: Uuid
    image: PartitionImage
    new: bool


class Partitions:
    """All replicas of this broker, by topic and partition."""

    def __init__(
        self,
        *,
        node_id: int,
        store: LogStore,
        settings: PartitionSettings,
        clock: Clock,
        properties: Callable[[], Mapping[str, str]],
        report_directory: ReportDirectory,
        exempt_topics: Sequence[str] = (),
    ) -> None:
        self._exempt_topics = exempt_topics
        self._report_to_controller = report_directory
        self._node_id = node_id
        self._store = store
        self._settings = settings
        self.postponed = settings.postponed
        self._clock = clock
        self._properties = properties
        """Returns the broker's present settings. They are updated before ``on_image`` is called."""
        self._partitions: dict[TopicPartition, Partition] = {}
        self._to_check: dict[Partition, None] = {}
        """The partitions that have changed since a check found all their followers up to date."""
        self._offline: dict[TopicPartition, KafkaError] = {}
        self._lacked_space: dict[TopicPartition, bool] = {}
        """The offline partitions whose logs had no room to be created, with ``Assignment.new``."""
        self._caught_up = False
        """True if the metadata from before this start has been applied. Partitions that are added later are new."""
        self._log_configs: dict[str, LogConfig] = {}
        """The configurations of topics in ``image``. The partitions of a topic share one object."""
        self._local_brokers = frozenset((node_id,))
        """The brokers on the same host as this one. One power cut stops them all."""
        self._backlog: OrderedDict[TopicPartition, Assignment] = OrderedDict()
        self._deleted_logs: dict[TopicPartition, None] = {}
        """The partitions that are no longer served, but whose logs are still in the store."""
        self._backlog_grew = asyncio.Event()
        self._requested_changes = 0
        """The partitions that requests have taken from the backlog since its last turn."""
        self.on_late_assignment: Callable[[TopicPartition, Assignment], None] | None = None
        """Called when an assignment from the backlog has been applied."""
        self.on_awaiting_remote_log: Callable[[], None] | None = None
        """Called when a partition has begun to wait for tiered storage (``Partition.awaits_remote_log``)."""
        self.image = ClusterImage()

    def __iter__(self) -> Iterator[Partition]:
        return iter(self._partitions.values())

    def __len__(self) -> int:
        return len(self._partitions)

    async def in_turns(self, partitions: Iterable[Partition] | None = None) -> AsyncIterator[Partition]:
        """Iterate over partitions, by default all, with pauses, so that thousands of them do not delay requests."""
        turn_ends = self._clock.monotonic() + TURN_SECONDS
        for partition in tuple(self if partitions is None else partitions):
            yield partition
            if self._clock.monotonic() >= turn_ends:
                await asyncio.sleep(0)
                turn_ends = self._clock.monotonic() + TURN_SECONDS

    async def check_followers(self) -> None:
        """Propose to remove lagging followers from the ISRs. Idle partitions are skipped. Call this regularly."""
        now_ms = self._clock.now_ms()
        async for partition in self.in_turns(self._to_check):
            self._check_followers(partition, now_ms)

    def _check_followers(self, partition: Partition, now_ms: int) -> None:
        partition.check_followers(now_ms)
        if partition in self._to_check and not partition.needs_follower_checks:
            del self._to_check[partition]
            partition.idle_watchers.add(partial(self._to_check.setdefault, partition))

    # -- looking up --------------------------------------------------------------------------------------------------

    def get(self, topic: str, partition: int) -> Partition:
        """Return a partition. Raises ``KafkaError`` if it does not exist, has no replica here, or its log is
        offline."""
        # A plain tuple equals the named one, which takes several times as long to make.
        key: TopicPartition = (topic, partition)  # type: ignore[assignment]
        if not self._backlog and (found := self._partitions.get(key)) is not None:
            return found
        key = TopicPartition(topic, partition)
        if self._backlog and key in self._backlog and self._requested_changes < CHANGES_AT_ONCE:
            self._requested_changes += 1
            self._apply_late(key)
        found = self._partitions.get(key)
        if found is not None:
            return found
        offline = self._offline.get(key)
        if offline is not None:
            # An error object that is raised again would keep the frames of all its callers in memory.
            raise KafkaError(offline.code, offline.message)
        if self.image.partition(topic, partition) is not None:
            raise KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER, f"this broker holds no replica of {key}")
        raise KafkaError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"there is no {key}")

    def is_in_backlog(self, key: TopicPartition) -> bool:
        """Return True if the image of a partition is not applied yet. ``on_late_assignment`` will report when it is."""
        return key in self._backlog

    def offline(self) -> list[TopicPartition]:
        """Return this broker's replicas whose logs could not be opened or created."""
        images = ((key, self.image.partition(*key)) for key in self._offline)
        return [key for key, image in images if image is not None and self._node_id in image.replicas]

    def lacked_space(self, key: TopicPartition) -> bool:
        """Return True if a partition is offline until ``create_missing_logs`` finds room for its log."""
        return key in self._lacked_space

    def flushing(self, names: Iterable[tuple[str, int]]) -> list[Partition]:
        """Return those of the named partitions that are being flushed, each once."""
        found = (self._partitions.get(TopicPartition(*name)) for name in dict.fromkeys(names))
        return [partition for partition in found if partition is not None and partition.is_flushing]

    def topic_name(self, topic_id: Uuid) -> str:
        """Return the name of a topic. Raises ``KafkaError(UNKNOWN_TOPIC_ID)``."""
        topic = self.image.topics_by_id.get(topic_id)
        if topic is None:
            raise KafkaError(ErrorCode.UNKNOWN_TOPIC_ID, f"there is no topic with the id {topic_id}")
        return topic.name

    async def settle(self) -> None:
        """Wait until every high watermark is as high as before a crash, so that no client sees one go back.

        A disk that takes longer than ``SETTLE_SECONDS`` does not delay the start further. Until its flush ends, its
        partitions use the high watermarks of the last checkpoint.
        """
        await self.drain_backlog()
        late = await flushes_of(self._partitions.values(), SETTLE_SECONDS)
        if late:
            log.warning("what recovery found is not flushed yet", partitions=late, seconds=SETTLE_SECONDS)

    # -- following the image -----------------------------------------------------------------------------------------

    def on_image(self, delta: ImageDelta, image: ClusterImage) -> None:
        """Apply a new image. Called in the order of the metadata log, before the change is answered."""
        self.image = image
        if delta.changed_brokers:
            self._local_brokers = brokers_on_host_of(image, self._node_id)
        for topic in delta.deleted_topics.values():
            self._delete_topic(topic)
        self._apply_configs(delta)
        self._apply_partitions(delta)
        self._delete_logs()
        if self._backlog or self._deleted_logs:
            self._backlog_grew.set()
        if delta.changed_brokers:
            # DeleteRecords does not wait for followers that are fenced now.
            now_ms = self._clock.now_ms()
            for partition in tuple(self._to_check):
                self._check_followers(partition, now_ms)

    async def run(self) -> None:
        """Work off the backlog whenever there is one."""
        while True:
            await self._backlog_grew.wait()
            self._backlog_grew.clear()
            await self.drain_backlog()

    async def drain_backlog(self) -> None:
        """Apply all that the images so far have asked for, and yield to other callbacks in between."""
        while self._deleted_logs or self._backlog:
            if not self._backlog:
                await asyncio.sleep(DELETION_PAUSE_SECONDS)
                self._delete_logs()
                continue
            turn_ends = self._clock.monotonic() + TURN_SECONDS
            for key in tuple(islice(self._backlog, CHANGES_AT_ONCE)):
                self._apply_late(key)
                if self._clock.monotonic() >= turn_ends:
                    break
            self._requested_changes = 0
            await asyncio.sleep(0)

    def finish_deletions(self) -> None:
        """Delete the logs in the backlog now, because the next start would keep them as strays."""
        while self._deleted_logs:
            self._delete_logs()

    def set_strays_aside(self) -> None:
        """Rename the logs that are not in the first image, because their topics were deleted or never existed.

        A log whose partition is in the image but could not be opened stays as it is. A replica that was moved to
        another broker while this one was down is deleted, as it would have been on a running broker.
        """
        self._caught_up = True
        for key in [key for key in self._store.logs if key not in self._partitions and key not in self._offline]:
            if self._was_moved(key):
                self._deleted_logs[key] = None
                continue
            log.warning("a log that the metadata does not know is set aside", partition=key)
            try:
                self._store.set_aside(key)
            except KafkaError as error:
                log.error("a log could not be set aside", partition=key, error=error)
        while self._deleted_logs:
            self._delete_logs()

    def _was_moved(self, key: TopicPartition) -> bool:
        """Return True if other brokers hold this log's partition, and one of them leads it."""
        partition = self.image.partition(*key)
        return (
            partition is not None
            and self.image.topics[key.topic].topic_id == self._store.logs[key].topic_id
            and self._node_id not in partition.replicas
            and partition.leader != NO_LEADER
        )

    def set_directory_offline(self, path: str, reason: str) -> None:
        """Fail all waiting and later requests to the partitions of a failed log directory."""
        for partition in tuple(self._partitions.values()):
            if partition.log.log_directory == path:
                partition.set_offline(reason)

    def create_missing_logs(self) -> bool:
        """Try again to create the logs for which there was no room, those of coordinators at once. Return False if
        there are none."""
        lacked, self._lacked_space = self._lacked_space, {}
        for key, new in lacked.items():
            topic = self.image.topics[key.topic]
            del self._offline[key]
            self._backlog[key] = Assignment(topic.topic_id, topic.partitions[key.partition], new)
            self._backlog_grew.set()
            if key.topic in INTERNAL_TOPICS:
                self._apply_late(key)
        return bool(lacked)

    def _apply_partitions(self, delta: ImageDelta) -> None:
        changes = 0
        for changed, index, before, now in delta.changed_partitions():
            key = TopicPartition(changed.name, index)
            if self._node_id not in now.replicas:
                self._drop(key, ErrorCode.NOT_LEADER_OR_FOLLOWER)
                continue
            waiting = self._backlog.pop(key, None)
            new = waiting.new if waiting is not None else before is None and self._caught_up
            assignment = Assignment(changed.topic_id, now, new)
            # Coordinators take their partitions from the same image, right after this call.
            if changed.name not in INTERNAL_TOPICS and self._needs_files(key, now):
                changes += 1
                if changes > CHANGES_AT_ONCE:
                    self._backlog[key] = assignment
                    continue
            self._hold(key, assignment)

    def _needs_files(self, key: TopicPartition, image: PartitionImage) -> bool:
        """Return True if applying ``image`` opens a log or writes a leader epoch."""
        partition = self._partitions.get(key)
        return partition is None or (image.leader == self._node_id and image.leader_epoch != partition.leader_epoch)

    def _apply_late(self, key: TopicPartition) -> None:
        assignment = self._backlog.pop(key, None)
        if assignment is not None:
            self._hold(key, assignment)
            if self.on_late_assignment is not None:
                self.on_late_assignment(key, assignment)

    def _hold(self, key: TopicPartition, assignment: Assignment) -> None:
        topic_id, image, new = assignment
        partition = self._partitions.get(key)
        if partition is None and key not in self._offline:
            try:
                partition = self._open(key, topic_id, image.directory_of(self._node_id), new=new)
            except (KafkaError, OSError) as error:
                log.error("partition is offline", partition=key, error=error)
                offline = error if isinstance(error, KafkaError) else None
                self._offline[key] = offline or KafkaError(ErrorCode.KAFKA_STORAGE_ERROR, f"{key}: {error}")
                if lacks_space(error):
                    self._lacked_space[key] = new
            else:
                self._partitions[key] = partition
                self._to_check[partition] = None
        if partition is None:
            # The controller then elects another replica. An only replica stays the leader, to tell clients the cause.
            if len(image.replicas) > 1:
                self._report_directory(key, assignment, DIRECTORY_LOST)
            return
        partition.apply_image(image, self._clock.now_ms())
        if partition.awaits_remote_log and self.on_awaiting_remote_log is not None:
            self.on_awaiting_remote_log()
        self._report_directory(key, assignment, self._store.directory_id(partition.log))

    def _report_directory(self, key: TopicPartition, assignment: Assignment, directory_id: Uuid) -> None:
        topic_id, image, _ = assignment
        if self.image.versions.directories_supported and image.directory_of(self._node_id) != directory_id:
            self._report_to_controller(topic_id, key.partition, directory_id)

    def _open(self, key: TopicPartition, topic_id: Uuid, assigned: Uuid, *, new: bool) -> Partition:
        if key in self._deleted_logs:
            self._delete_logs(key)
        found = self._store.get(key)
        if found is not None and found.topic_id not in (None, topic_id):
            log.warning("a log of another topic of this name is set aside", partition=key, topic_id=found.topic_id)
            self._store.set_aside(key)
        if self._store.get(key) is None:
            self._store.check_place(key, assigned, new=new)
        config = self._log_config(key.topic)
        found = self._store.create(key, topic_id, config, now_ms=self._clock.now_ms(), directory_id=assigned)
        found.config = config  # It may have changed since the log was loaded.
        self._store.update_key_index(found)
        return Partition(
            topic_partition=key,
            topic_id=topic_id,
            node_id=self._node_id,
            log=found,
            high_watermark=self._store.high_watermark(key),
            settings=self._settings,
            eligible=self._may_join_isr,
            local_brokers=lambda: self._local_brokers,
            partition_count=lambda: len(self.image.topics_by_id[topic_id].partitions),
            admission=Admission(
                self._node_id, self._store.reserves, is_exempt=is_exempt(key.topic, self._exempt_topics)
            ),
        )

    def _may_join_isr(self, node_id: int, broker_epoch: int) -> bool:
        """Return True if a broker is active and registered with this epoch. -1: it did not name its epoch."""
        broker = self.image.brokers.get(node_id)
        return broker is not None and broker.active and broker_epoch in (NO_BROKER_EPOCH, broker.epoch)

    def _delete_topic(self, topic: TopicImage) -> None:
        self._log_configs.pop(topic.name, None)
        for index in range(len(topic.partitions)):
            key = TopicPartition(topic.name, index)
            self._offline.pop(key, None)
            self._drop(key, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)

    def _drop(self, key: TopicPartition, code: ErrorCode) -> None:
        """Stop serving a replica. Its waiting requests get ``code``."""
        self._backlog.pop(key, None)
        if self._lacked_space.pop(key, None) is not None:
            self._offline.pop(key, None)
        partition = self._partitions.pop(key, None)
        if partition is not None:
            self._deleted_logs[key] = None
            partition.set_deleted(code)
            self._to_check.pop(partition, None)

    def _delete_logs(self, *first: TopicPartition) -> None:
        """Delete the next batch of logs, beginning with ``first``."""
        keys = list(dict.fromkeys((*first, *islice(self._deleted_logs, DELETIONS_AT_ONCE))))
        if not keys:
            return
        for key in keys:
            del self._deleted_logs[key]
        try:
            self._store.delete_all(keys, now_ms=self._clock.now_ms())
        except KafkaError as error:
            # The topic is deleted anyway. The next start finds its files and renames them.
            log.error("the log of a deleted partition could not be removed", partitions=keys, error=error)

    def _log_config(self, topic: str) -> LogConfig:
        found = self._log_configs.get(topic)
        if found is None:
            found = self._log_configs[topic] = log_config(self.image, topic, self._properties())
        return found

    def _apply_configs(self, delta: ImageDelta) -> None:
        if delta.changed_configs:
            self._log_configs.clear()
        own = ((ResourceType.BROKER, ""), (ResourceType.BROKER, str(self._node_id)))
        brokers_changed = any(resource in own for resource in delta.changed_configs)
        topics = {resource.name for resource in delta.changed_configs if resource.type == ResourceType.TOPIC}
        if not brokers_changed and not topics:
            return
        for partition in self._partitions.values():
            topic = partition.topic_partition.topic
            if brokers_changed or topic in topics:
                partition.set_config(self._log_config(topic))
                self._store.update_key_index(partition.log)
                if partition.awaits_remote_log and not partition.log.config.remote_storage_enable:
                    partition.begin_leading(self._clock.now_ms())


async def flushes_of(partitions: Iterable[Partition], seconds_max: float) -> int:
    """Wait until running flushes have ended. Return the number of partitions whose flush took longer than
    ``seconds_max``."""
    waits = [wait for partition in partitions if (wait := partition.wait_flushed()) is not None]
    # A partition whose flush has failed answers later requests with the error.
    await wait_or_cancel(waits, seconds_max)
    return sum(wait.cancelled() for wait in waits)


def log_config(image: ClusterImage, topic: str, properties: Mapping[str, str]) -> LogConfig:
    """Return a topic's configuration with the broker's settings as defaults."""
    config, faults = LogConfig.in_force(image.topic_config(topic), properties)
    for fault in faults:
        log.error("a topic's setting cannot be used", topic=topic, key=fault.key, reason=fault.message)
    return config
