"""One attempt at a restore point.

1. Catch up with the high watermarks, so that the remaining steps are short.
2. Read the clock: this is the point's *moment*. Wait for the markers of decided transactions, whose commits have
   been acknowledged. Read the high watermarks in ``stages``: these are the cut offsets.
3. Wait for markers again, and read the high watermarks again: these are the end offsets. A transaction with a marker
   below any cut offset now has all its markers below the end offsets.
4. Check that no topic and no leader has changed, copy up to the end offsets, and write the entry.
"""

from collections.abc import Mapping

from msgspec import Struct

from ottla.backup.create.copier import Copier, Goal
from ottla.backup.create.missed import last_copied, missed_records
from ottla.backup.create.offline import OfflinePartitions
from ottla.backup.create.settings import (
    TopicSettings,
    read_cluster_settings,
    read_group_offsets,
    read_topic_settings,
    some_names,
)
from ottla.backup.create.source import (
    EARLIEST,
    LATEST,
    NOT_COPIED,
    Topics,
    TryAgain,
    by_leader,
    leaderless,
    require_unchanged,
)
from ottla.backup.create.stages import in_stages
from ottla.backup.create.transactions import wait_for_markers
from ottla.backup.create.visibility import describe_hidden, hidden_topics, hidden_transactions
from ottla.backup.layout import Acl, Entry, GroupOffset, PartitionState, Point, Sample, TopicState
from ottla.backup.offline import offline_omissions
from ottla.backup.topic_selection import is_selected, selection_omissions
from ottla.backup.trimmed_topics import is_trimmed_by_its_reader
from ottla.client import Admin
from ottla.model import TopicPartition
from ottla.model.internal_topics import CONSUMER_OFFSETS, INTERNAL_TOPICS, SHARE_GROUP_STATE, TRANSACTION_STATE
from ottla.wire.errors import ErrorCode, KafkaError


class _Cut(Struct, kw_only=True):
    topics: Topics
    moment_ms: int
    starts: Mapping[TopicPartition, int]
    cut_ms: int = 0
    cuts: dict[TopicPartition, int] = {}
    ends: dict[TopicPartition, int] = {}
    group_offsets: tuple[GroupOffset, ...] = ()
    omissions: list[str] = []


class PointMaker:
    """Makes one restore point, in as many attempts as it takes."""

    def __init__(self, admin: Admin, copier: Copier, timeout_seconds: float, samples: tuple[Sample, ...]) -> None:
        self._samples = samples
        self._admin = admin
        self._copier = copier
        self._source = copier.source
        self._copies = copier.copies
        self._settings: dict[str, TopicSettings] = {}
        self._first_goal: Mapping[TopicPartition, int] | None = None
        self._offline = OfflinePartitions(copier.writer.newest_point, timeout_seconds)
        self._has_renewed = False
        self._can_list_transactions = True

    @property
    def backlog(self) -> int:
        """How many of the offsets that the source had at the first attempt are not copied yet."""
        logs = self._copies.logs
        goal = self._first_goal or {}
        return sum(max(0, end - logs[partition].end_offset) for partition, end in goal.items() if partition in logs)

    async def attempt(self) -> Entry:
        """Return the entry with the new point. Raises ``TryAgain``, and the errors of requests and of the writer."""
        await self._catch_up()
        cut = await self._read_cut()
        require_unchanged(cut.topics, await self._source.topics())
        self._copies.align(cut.topics, cut.starts, cut.ends, cut.moment_ms)
        await self._copier.copy(
            Goal(topics=cut.topics, settings=self._settings, offsets=cut.ends, listed_ms=cut.moment_ms)
        )
        # Only now, because this can take seconds, in which a topic may change or retention may overtake the copy.
        await self._update_settings(cut.topics)
        cluster = self._source.cluster
        # The leaders have just answered. Another broker that is out of reach must not prevent the point.
        node_ids = list(by_leader(cut.topics)) or sorted(cluster.brokers)[:1]
        cluster_settings = await read_cluster_settings(self._admin, cluster, node_ids, cut.omissions)
        await self._add_omissions(cut, cluster_settings.acls)
        if incomplete_topics := {log.topic for log in self._copies.logs.values() if log.may_lack_tombstones}:
            cut.omissions.append(
                "Deleted keys and aborted records may return in these topics, which take longer to copy than their "
                f"delete.retention.ms: {some_names(incomplete_topics)}."
            )
        topics = tuple(self._topic_state(cut, name) for name in cut.topics)
        cut.omissions += offline_omissions(topics)
        names = self._source.all_names - NOT_COPIED
        cut.omissions += selection_omissions(self._source.selection, names)
        previous = self._copier.writer.newest_point
        point = Point(
            moment_ms=cut.moment_ms,
            cut_ms=cut.cut_ms,
            topics=topics,
            group_offsets=cut.group_offsets,
            acls=cluster_settings.acls,
            quotas=cluster_settings.quotas,
            cluster_configs=cluster_settings.configs,
            broker_configs=cluster_settings.broker_configs,
            features=cluster_settings.features,
            group_configs=cluster_settings.group_configs,
            omissions=tuple(cut.omissions),
            denied_topics=tuple(sorted(self._source.denied)),
            last_copied=last_copied(previous, self._source.denied),
            missed=missed_records(previous, topics, cut.moment_ms),
            excluded_topics=tuple(sorted(name for name in names if not is_selected(self._source.selection, name))),
            samples=self._samples,
        )
        return await self._copier.writer.append_entry(self._copies, point)

    async def _catch_up(self) -> None:
        topics = await self._topics()
        if not self._has_renewed:
            self._copies.renew(await self._compacted_sizes(), leaderless(topics))
            self._has_renewed = True
        listed_ms = self._copier.now_ms()
        starts = await self._source.offsets(topics, EARLIEST)
        ends = await self._source.offsets(topics, LATEST)
        self._copies.align(topics, starts, ends, listed_ms)
        if self._first_goal is None:
            self._first_goal = ends
        await self._copier.copy(Goal(topics=topics, settings=self._settings, offsets=ends, listed_ms=listed_ms))

    async def _topics(self) -> Topics:
        topics = await self._source.topics()
        self._offline.require_settled(topics)
        self._settings |= await read_topic_settings(self._admin, topics.keys() - self._settings.keys())
        if deleted := topics.keys() - self._settings.keys():
            raise TryAgain(f"topic {min(deleted)} was created or deleted")
        return topics

    async def _update_settings(self, topics: Topics) -> None:
        """Read the settings again. A topic that has been deleted or recreated since the cut keeps its earlier ones."""
        newer = await read_topic_settings(self._admin, topics)
        current = await self._source.topics()
        self._settings = {name: self._settings[name] for name in topics}
        for name in newer.keys() & current.keys():
            if current[name].topic_id == topics[name].topic_id:
                self._settings[name] = newer[name]

    async def _compacted_sizes(self) -> dict[TopicPartition, int]:
        """Return the sizes of large compacted partitions, as far as the brokers reveal them."""
        compacted = {name for name, settings in self._settings.items() if settings.is_compacted}
        partitions = self._copies.may_be_overgrown(compacted)
        sizes: dict[TopicPartition, int] = {}
        if not partitions:
            return sizes
        for directories in (await self._admin.describe_log_dirs(places=partitions)).values():
            if isinstance(directories, KafkaError):
                # Another broker may have a replica that is still being filled.
                return {}
            for directory in directories:
                for partition, replica in directory.replicas.items():
                    sizes[partition] = max(replica.size, sizes.get(partition, 0))
        return sizes

    async def _read_cut(self) -> _Cut:
        source = self._source
        topics = await self._topics()
        # Before the group offsets: applications delete the records of repartition topics up to their commits.
        starts = await source.offsets(topics, EARLIEST)
        cut = _Cut(topics=topics, moment_ms=self._copier.now_ms(), starts=starts)
        if cut.moment_ms <= self._copier.writer.newest_moment_ms:
            raise TryAgain("this machine's clock is behind the newest restore point")
        await self._wait_for_markers(topics)
        if CONSUMER_OFFSETS not in topics:
            cut.group_offsets = await read_group_offsets(self._admin, source.cluster, cut.omissions)
        coordinators = {name: topic for name, topic in topics.items() if name == TRANSACTION_STATE}
        others = {name: topic for name, topic in topics.items() if name != TRANSACTION_STATE}
        for stage in in_stages(others, self._settings):
            cut.cuts |= await source.offsets(stage, LATEST)
        cut.cut_ms = self._copier.now_ms()
        await self._wait_for_markers(topics)
        # A transaction that is complete below the coordinators' cut offsets has all its markers below the other end
        # offsets. Each of those markers has its decision below the coordinators' end offsets.
        cut.cuts |= await source.offsets(coordinators, LATEST)
        cut.ends |= await source.offsets(others, LATEST)
        cut.ends |= await source.offsets(coordinators, LATEST)
        return cut

    async def _wait_for_markers(self, topics: Topics) -> None:
        try:
            await wait_for_markers(self._source.cluster, topics)
        except KafkaError as error:
            if error.code is not ErrorCode.UNSUPPORTED_VERSION:
                raise
            self._can_list_transactions = False

    async def _add_omissions(self, cut: _Cut, acls: tuple[Acl, ...]) -> None:
        source = self._source
        omit = cut.omissions.append
        internal = INTERNAL_TOPICS
        hidden = await hidden_topics(source.cluster, acls, source.all_names)
        unreadable = (hidden | source.denied) & internal
        if hidden - internal:
            omit(f"Topics that the user may not describe are missing: {describe_hidden(hidden - internal)}.")
        if source.denied - internal:
            omit(f"These topics are missing, for lack of Read: {some_names(source.denied - internal)}.")
        if unknown := [name for name, settings in self._settings.items() if settings.is_denied]:
            omit(f"The settings of these topics are missing, for lack of DescribeConfigs: {some_names(unknown)}.")
        if CONSUMER_OFFSETS in unreadable or cut.group_offsets:
            omit(
                f"{CONSUMER_OFFSETS} cannot be read, so only the groups that the user may describe have offsets, and "
                "those may be behind their transactions: applications continue at least once, not exactly once."
            )
        if CONSUMER_OFFSETS not in cut.topics and any(topic == CONSUMER_OFFSETS for topic, _ in source.offline):
            omit("The offsets of the groups whose coordinator was offline are missing.")
        if TRANSACTION_STATE in unreadable:
            omit(
                f"{TRANSACTION_STATE} cannot be read, so transactions can only be restored whole if their producers "
                "raise the epoch with each one (KIP-890)."
            )
        incomplete = "a transaction that was committing at the restore point may be incomplete"
        if not self._can_list_transactions:
            omit(f"The brokers cannot list transactions, so {incomplete}.")
        elif hidden_ids := await hidden_transactions(source.cluster, acls):
            omit(f"The user may not describe some transactional ids ({describe_hidden(hidden_ids)}), so {incomplete}.")
        if SHARE_GROUP_STATE in unreadable:
            omit(f"{SHARE_GROUP_STATE} cannot be read, so the progress of share groups is missing.")

    def _topic_state(self, cut: _Cut, name: str) -> TopicState:
        topic = cut.topics[name]
        return TopicState(
            name=name,
            topic_id=str(topic.topic_id),
            replication_factor=topic.replication_factor,
            configs=self._settings[name].configs,
            inherited_configs=self._settings[name].inherited_configs,
            lacks_configs=self._settings[name].is_denied,
            partitions=tuple(
                self._partition_state(cut, TopicPartition(name, index)) for index in range(len(topic.leaders))
            ),
        )

    def _partition_state(self, cut: _Cut, partition: TopicPartition) -> PartitionState:
        if partition not in cut.cuts:
            return self._offline.state_of(partition, str(cut.topics[partition.topic].topic_id), self._copies)
        log = self._copies.logs[partition]
        cut_offset = cut.cuts[partition]
        end_offset = cut.ends[partition]
        if cut.starts[partition] < log.start_offset:
            # Retention has overtaken the copy. That concerns no other partition, unless a reader needs the records.
            if is_trimmed_by_its_reader(partition.topic):
                raise TryAgain(f"{partition} was trimmed before it was copied")
            cut_offset = max(cut_offset, log.start_offset)
            end_offset = max(end_offset, log.start_offset)
        if not log.start_offset <= cut_offset <= end_offset:
            raise TryAgain(f"the high watermark of {partition} has moved backwards")
        if self._copier.compacted_below.get(log.log_id, 0) > cut_offset:
            # A record below the cut may have been replaced by one above it.
            raise TryAgain(f"{partition} was compacted before it was copied")
        return PartitionState(
            log_id=log.log_id, start_offset=log.start_offset, cut_offset=cut_offset, end_offset=end_offset
        )
