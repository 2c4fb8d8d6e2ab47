"""The steps of a restore, in their order."""

import os
from collections.abc import Callable, Iterable, Mapping, Sequence
from itertools import chain
from random import Random, SystemRandom
from typing import Final
from urllib.parse import unquote, urlsplit

from msgspec import Struct

from ottla.backup.cut import CutError, Plan, Planner
from ottla.backup.deviations import deviations_of
from ottla.backup.errors import BackupError
from ottla.backup.journal import Journal
from ottla.backup.layout import PartitionState, TopicState
from ottla.backup.offline import omissions_with
from ottla.backup.restore import directory, metadata
from ottla.backup.restore.broker_settings import restored_broker_settings
from ottla.backup.restore.copying import OPEN_LOGS_MAX, Copier, PartitionCopy
from ottla.backup.restore.group_offsets import GroupOffsets
from ottla.backup.restore.logs import KeyValue, LogWriter, WrittenLog
from ottla.backup.restore.report import Report
from ottla.backup.restore.selection import COORDINATOR_TOPICS, Selection, select
from ottla.backup.restore.service_topics import Role, ServiceTopics, connect_options, service_notices
from ottla.backup.restore.settings import UNLIMITED, Settings, exceeded_limits
from ottla.backup.restore.share_groups import ShareGroups
from ottla.backup.restore.write_behind import WriteBehindDisk
from ottla.backup.store import BackupStore
from ottla.broker.cluster.internal_topics import InternalTopic, consumer_offsets, share_group_state, transaction_state
from ottla.config.broker import BrokerConfig
from ottla.config.log import LogConfig
from ottla.model import TopicPartition, Uuid
from ottla.model.topic_names import topic_name_problem
from ottla.runtime.clock import Clock, SystemClock
from ottla.runtime.limits import raise_open_files_limit
from ottla.storage.directories.checkpoint_files import MetaProperties
from ottla.storage.directories.log_directory import new_directory_id
from ottla.storage.disk import Disk
from ottla.wire.errors import KafkaError

FILES_PER_LOG: Final = 4
"""An open log has one file. The others are for connections, and for the files that are opened for a moment."""


class Request(Struct, frozen=True, kw_only=True):
    """``at_ms``: None for the newest restore point. ``patterns``: none for all topics."""

    data: str
    at_ms: int | None = None
    patterns: Sequence[str] = ()
    apply_retention: bool = False

    @property
    def directory(self) -> str:
        return os.path.abspath(self.data)


class _Topic(Struct, kw_only=True):
    name: str
    topic_id: Uuid
    configs: dict[str, str]
    config: LogConfig
    writers: list[LogWriter]

    @property
    def logs(self) -> list[WrittenLog]:
        return [writer.written for writer in self.writers if writer.written is not None]


async def prepare_restore(
    store: BackupStore, request: Request, *, disk: Disk | None = None, clock: Clock | None = None
) -> "Restore":
    """Check the directory, the backup and the free space. Nothing is written yet. Raises ``OperationError``."""
    disk = disk or Disk()
    _check_outside(store, request.directory)
    directory.check_empty(disk, request.directory)
    journal = await store.read_journal_at(request.at_ms)
    try:
        selection = await select(store, journal, request.at_ms, request.patterns)
    except CutError as error:
        raise BackupError(str(error), error.fix) from None
    restore = Restore(store, journal, selection, request, disk=disk, clock=clock or SystemClock())
    directory.check_space(disk, request.directory, restore.needed_bytes)
    return restore


def _check_outside(store: BackupStore, data: str) -> None:
    location = urlsplit(store.url)
    if location.scheme == "file":
        backup = os.path.realpath(unquote(location.path))
        if os.path.commonpath((backup, os.path.realpath(data))) == backup:
            raise BackupError(f"{data} is inside the backup", "choose another directory with --data.")


class Restore:
    """One restore that has passed the checks. ``size`` is the most bytes that it reads."""

    def __init__(
        self, store: BackupStore, journal: Journal, selection: Selection, request: Request, *, disk: Disk, clock: Clock
    ) -> None:
        self._store = store
        self._journal = journal
        self._selection = selection
        self._target = selection.target
        self._request = request
        self._data = request.directory
        self._disk = disk
        self._unsynced = WriteBehindDisk()
        """Syncing all files together at the end takes much less time than syncing each as it is written."""
        self._clock = clock
        self._rng: Random = SystemRandom()
        point = self._target.point
        self._settings = Settings(restored_broker_settings(point.cluster_configs, point.broker_configs))
        self._topics: dict[str, _Topic] = {}
        self._copies = [copy for topic in self._target.topics for copy in self._copies_of(topic)]
        written = [copy for copy in self._copies if copy.writer is not None]
        self.deviations = deviations_of(self._target.deviations)
        """How the restore will differ from the moment that was asked for."""
        self.size = sum(copy.size for copy in self._copies)
        self.needed_bytes = directory.needed_bytes(sum(copy.size for copy in written), len(written))

    async def run(self, on_progress: Callable[[int, int], None] = lambda _partitions, _size: None) -> Report:
        """Write the directory. After an error it is as it was before. Raises ``OperationError``."""
        try:
            with directory.claimed(self._disk, self._data) as notices:
                try:
                    return await self._write(on_progress, notices)
                finally:
                    self._unsynced.stop()
                    for topic in self._topics.values():
                        for writer in topic.writers:
                            writer.abandon()
        except CutError as error:
            raise BackupError(str(error), error.fix) from None
        except (KafkaError, OSError) as error:
            reason = error.message if isinstance(error, KafkaError) else str(error)
            fix = "check the disk's free space and permissions, and the backup with `ottla backup verify`."
            raise BackupError(f"nothing was restored to {self._data}: {reason}", fix) from None

    def _copies_of(self, topic: TopicState) -> list[PartitionCopy]:
        writers: Sequence[LogWriter | None] = [None] * len(topic.partitions)
        if topic.name not in COORDINATOR_TOPICS:
            starts = [partition.start_offset for partition in topic.partitions]
            writers = self._add_topic(topic.name, self._settings.of_topic(topic), starts).writers
        return [
            PartitionCopy(
                partition=TopicPartition(topic.name, index),
                state=state,
                size=self._size_of(TopicPartition(topic.name, index), state),
                writer=writers[index],
                copied_offset=state.start_offset,
            )
            for index, state in enumerate(topic.partitions)
        ]

    def _size_of(self, partition: TopicPartition, state: PartitionState) -> int:
        """Return the bytes of a partition's slices. This also finds a gap in the backup before anything is written."""
        try:
            return sum(
                log_slice.size
                for log_slice in self._journal.covering(state.log_id, state.start_offset, state.end_offset)
            )
        except BackupError as error:
            raise BackupError(f"{partition} cannot be restored: {error}", error.fix) from None

    def _add_topic(self, name: str, configs: Mapping[str, str], starts: Sequence[int]) -> _Topic:
        # The name becomes a path.
        if (problem := topic_name_problem(name)) is not None:
            raise BackupError(f"{self._store.url} is damaged: {problem}")
        topic_id = Uuid.random(self._rng)
        config = LogConfig.resolve(configs, self._settings.brokers.dynamic)
        writers = [
            LogWriter(self._unsynced, self._data, TopicPartition(name, index), topic_id, config, start_offset=start)
            for index, start in enumerate(starts)
        ]
        self._topics[name] = _Topic(name=name, topic_id=topic_id, configs=dict(configs), config=config, writers=writers)
        return self._topics[name]

    async def _write(self, on_progress: Callable[[int, int], None], notices: Sequence[str]) -> Report:
        point = self._target.point
        restored = list(self._topics.values())
        found = ServiceTopics([topic for topic in self._target.topics if topic.name in self._topics])
        plan = await self._copy(found, on_progress)
        connectors = self._pause_connectors(found)
        share_groups = ShareGroups(plan.share_progress, {topic.name: topic.topic_id for topic in restored})
        group_offsets = self._write_groups(plan, share_groups)
        self._write_share_state(share_groups)
        self._write_internal(transaction_state(BrokerConfig.parse({}).transactions, brokers=1, active=1), None)
        held = {} if self._request.apply_retention else self._hold_retention()
        security = metadata.restored_security(point.acls, point.quotas)
        features, feature_omissions = metadata.restored_features(point.features, security)
        group_configs = self._settings.of_groups(
            point.group_configs, with_offsets=group_offsets.group_ids, share_groups=share_groups.group_ids
        )
        cluster_id = self._write_cluster(security, features, group_configs, plan.next_producer_id)
        options, connect_notices = connect_options(found) if connectors else ([], [])
        for name, text in self._settings.brokers.static.items():
            options += ["-c", f"{name}={text}"]
        return Report(
            directory=self._data,
            moment_ms=self._target.moment_ms,
            cluster_id=cluster_id,
            source_cluster_id=self._journal.cluster_id,
            topics=len(restored),
            partitions=sum(len(topic.writers) for topic in restored),
            size=sum(log.size for topic in restored for log in topic.logs),
            replication_factor=max((topic.replication_factor for topic in self._target.topics), default=1),
            group_offsets=len(group_offsets),
            share_groups=len(share_groups),
            acls=len(security.acls),
            quotas=len(security.quotas),
            paused_connectors=tuple(connectors),
            retention_held=held,
            start_options=tuple(options),
            had_authorizer=self._settings.brokers.had_authorizer,
            omissions=(
                *omissions_with(point, self._target.topics),
                *self._selection.omissions,
                *self._settings.omissions(),
                *security.omissions,
                *feature_omissions,
            ),
            notices=(
                *notices,
                *self._target.notices,
                *plan.notices,
                *self._settings.notices(),
                *connect_notices,
                *service_notices(found),
            ),
            deviations=deviations_of(plan.deviations),
        )

    async def _copy(self, found: ServiceTopics, on_progress: Callable[[int, int], None]) -> Plan:
        files = raise_open_files_limit()
        open_logs_max = OPEN_LOGS_MAX if files < 0 else min(OPEN_LOGS_MAX, max(files // FILES_PER_LOG, 1))
        copier = Copier(
            store=self._store,
            journal=self._journal,
            partitions=self._copies,
            open_logs_max=open_logs_max,
            on_progress=on_progress,
        )
        planner = Planner(self._target)
        await copier.copy_certain(planner, found)
        plan = planner.finish()
        await copier.copy_rest(plan)
        return plan

    def _pause_connectors(self, found: ServiceTopics) -> list[str]:
        if not found.named(Role.CONNECT_CONFIGS) and not found.named(Role.CONNECT_STATUS):
            return []
        from ottla.backup.restore import connectors  # noqa: PLC0415 - loads Connect

        now_ms = self._clock.now_ms()
        for name in found.named(Role.CONNECT_STATUS):
            for writer in self._topics[name].writers:
                connectors.forget_states(writer, now_ms)
        names: list[str] = []
        for name in found.named(Role.CONNECT_CONFIGS):
            paused = connectors.pause_connectors(self._topics[name].writers, now_ms)
            names += paused
            found.dismiss(Role.CONNECT_OFFSETS, connectors.own_offsets_topics(paused.values()))
        return names

    def _write_groups(self, plan: Plan, share_groups: ShareGroups) -> GroupOffsets:
        """Write ``__consumer_offsets``; return the committed offsets."""
        internal = consumer_offsets(BrokerConfig.parse({}).groups, brokers=1)
        sources = [topic for topic in self._target.topics if topic.name in self._topics]
        offsets = GroupOffsets(
            plan.group_offsets,
            topic_ids={name: topic.topic_id for name, topic in self._topics.items()},
            replaced_ids={Uuid.parse(topic.topic_id): self._topics[topic.name].topic_id for topic in sources},
            partitions=internal.partitions,
        )
        partitions = None
        if offsets or share_groups:
            now_ms = self._clock.now_ms()
            shares = enumerate(share_groups.group_records(internal.partitions))
            partitions = [chain(offsets.records(index, now_ms), records) for index, records in shares]
        self._write_internal(internal, partitions)
        return offsets

    def _write_share_state(self, share_groups: ShareGroups) -> None:
        internal = share_group_state(BrokerConfig.parse({}).groups, brokers=1, active=1)
        partitions = share_groups.state_records(internal.partitions, self._clock.now_ms()) if share_groups else None
        self._write_internal(internal, partitions)

    def _write_internal(self, internal: InternalTopic, partitions: Sequence[Iterable[KeyValue]] | None) -> None:
        """Write a coordinator's topic with the source's settings, unless the broker would create the same."""
        configs = dict(internal.configs)
        for source in self._target.topics:
            if source.name == internal.name:
                configs |= self._settings.of_topic(source)
        if partitions is None and configs == internal.configs:
            return
        topic = self._add_topic(internal.name, configs, [0] * internal.partitions)
        for writer, records in zip(topic.writers, partitions or [()] * internal.partitions, strict=True):
            writer.append_records(records, self._clock.now_ms())
            writer.close()

    def _hold_retention(self) -> dict[str, dict[str, str]]:
        """Lift the limits that would delete restored records right away. Return their values by topic."""
        held = {}
        now_ms = self._clock.now_ms()
        for topic in self._topics.values():
            if limits := exceeded_limits(topic.config, topic.logs, moment_ms=self._target.moment_ms, now_ms=now_ms):
                held[topic.name] = limits
                topic.configs.update(dict.fromkeys(limits, UNLIMITED))
        return held

    def _write_cluster(
        self,
        security: metadata.Security,
        features: Mapping[str, int],
        group_configs: Mapping[str, Mapping[str, str]],
        next_producer_id: int,
    ) -> str:
        """Write the metadata log and the checkpoints, which completes the directory. Return the cluster id."""
        directory_id = new_directory_id(self._rng)
        topics = [
            metadata.TopicMetadata(name=topic.name, topic_id=topic.topic_id, configs=topic.configs, logs=topic.logs)
            for topic in self._topics.values()
        ]
        image = metadata.restored_image(
            topics,
            self._settings.brokers.dynamic,
            security,
            features=features,
            group_configs=group_configs,
            directory_id=directory_id,
            next_producer_id=next_producer_id,
            rng=self._rng,
        )
        metadata_end = metadata.write_metadata_log(self._unsynced, self._data, image, self._clock.now_ms())
        logs = {TopicPartition(topic.name, index): log for topic in topics for index, log in enumerate(topic.logs)}
        directory.write_checkpoints(self._unsynced, self._data, logs, metadata_end, broker_epoch=metadata.BROKER_EPOCH)
        cluster_id = str(Uuid.random(self._rng))
        identity = MetaProperties(cluster_id=cluster_id, node_id=metadata.NODE_ID, directory_id=directory_id)
        self._unsynced.wait()
        directory.complete(self._disk, self._data, identity)
        return cluster_id
