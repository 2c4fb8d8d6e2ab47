"""The replicated machine of one ``__consumer_offsets`` partition: its groups, their offsets, their deadlines.

A command returns the records to append and the answer; ``apply`` changes the state when the records are written. There
is one exception: the membership of classic groups lives in memory only and changes while a command is decided. If the
records of such a command cannot be written, ``on_append_failed`` undoes the change. Replaying the log through ``apply``
and then ``on_loaded`` gives the same offsets and stored groups.

Share and streams groups have their own packages and commands: see ``share``, ``streams`` and ``kinds``.
"""

from collections.abc import Collection, Iterable, Iterator
from random import Random
from typing import TYPE_CHECKING, assert_never, cast

from ottla.groups.classic.group import ClassicGroup, ClassicState
from ottla.groups.classic.membership import Membership
from ottla.groups.classic.rebalance import DeadlineKey, Purpose
from ottla.groups.commands import (
    CommitOffsets,
    CommitResult,
    ConsumerHeartbeat,
    DeleteOffsets,
    DeleteOffsetsResult,
    DescribedConsumerGroup,
    DescribedGroup,
    DescribedMember,
    FetchOffsets,
    FetchResult,
    Heartbeat,
    Join,
    JoinResult,
    Leave,
    LeaveResult,
    ListedGroup,
    OffsetToCommit,
    Sync,
)
from ottla.groups.consumer.classic_members import ClassicMembers
from ottla.groups.consumer.context import ConsumerContext
from ottla.groups.consumer.describe import describe_group
from ottla.groups.consumer.group import ConsumerGroup
from ottla.groups.consumer.membership import ConsumerMembership
from ottla.groups.consumer.migration import Migration
from ottla.groups.consumer.rebalance import ConsumerRebalance
from ottla.groups.consumer.regexes import RegexResolution
from ottla.groups.consumer.topics import Topics
from ottla.groups.deadlines import Deadlines
from ottla.groups.group import Group, PartitionCheck, ShardDecision, Step
from ottla.groups.kinds import GroupsOfKind, ShardContext, may_replace
from ottla.groups.offsets import OffsetTable
from ottla.groups.records import (
    CONSUMER_GROUP_RECORDS,
    NO_EXPIRY,
    ClassicGroupRecord,
    CommittedOffset,
    GroupKind,
    MessageRecord,
    OffsetKey,
    OffsetRecord,
    ShardRecord,
    TransactionMarker,
)
from ottla.groups.settings import GroupSettings
from ottla.model import Decision, Uuid
from ottla.model.packed_dict import PackedDict, run_step
from ottla.wire.errors import ErrorCode, KafkaError

if TYPE_CHECKING:
    from ottla.groups.share.groups import ShareGroups
    from ottla.groups.streams.groups import StreamsGroups

__all__ = ["GroupShard", "ShardDecision"]


class GroupShard:
    """The state of one coordinator partition. Commands are allowed after ``on_loaded``."""

    __slots__ = (
        "_classic",
        "_classic_members",
        "_consumer",
        "_consumers",
        "_context",
        "_deadlines",
        "_is_live",
        "_kinds",
        "_membership",
        "_offsets",
        "_settings",
        "_sweep",
        "_tombstones",
    )

    def __init__(self, *, settings: GroupSettings, random: Random) -> None:
        self._settings = settings
        self._deadlines: Deadlines[DeadlineKey] = Deadlines()
        self._classic: PackedDict[str, ClassicGroup] = PackedDict(ClassicGroup.to_row, ClassicGroup.from_row)
        self._kinds: dict[GroupKind, GroupsOfKind] = {}
        self._offsets = OffsetTable()
        self._membership = Membership(groups=self._classic, settings=settings, deadlines=self._deadlines, random=random)
        self._consumer: PackedDict[str, ConsumerGroup] = PackedDict(ConsumerGroup.to_row, ConsumerGroup.from_row)
        self._context = ShardContext(settings=settings, random=random, find=self._group)
        self._consumers, self._classic_members = self._build_consumers()
        self._is_live = False
        self._sweep: Iterator[int] | None = None
        """The running check of offset retention."""
        self._tombstones: list[ShardRecord] = []
        """Of its present step."""

    def _build_consumers(self) -> tuple[ConsumerMembership, ClassicMembers]:
        context = ConsumerContext(self._context, self._deadlines)
        regexes = RegexResolution(context)
        rebalance = ConsumerRebalance(context, regexes)
        migration = Migration(
            context=context,
            consumer=self._consumer,
            classic=self._classic,
            rebalance=self._membership.rebalance,
        )
        consumers = ConsumerMembership(
            groups=self._consumer, context=context, rebalance=rebalance, regexes=regexes, migration=migration
        )
        members = ClassicMembers(context=context, rebalance=rebalance, migration=migration, membership=consumers)
        return consumers, members

    def reconfigure(self, settings: GroupSettings) -> None:
        """Use other limits and times from the next command on."""
        self._settings = settings
        self._membership.reconfigure(settings)
        self._context.reconfigure(settings)

    def see_topics(self, topics: Topics, changed: Collection[str]) -> None:
        """Use these topics from the next command on. ``changed`` names the new, changed and deleted ones."""
        self._context.topics = topics
        self._consumers.on_topics_changed(changed)
        for of_kind in self._kinds.values():
            of_kind.on_topics_changed(changed)

    @property
    def share(self) -> "ShareGroups":
        """The share groups and their commands. The package is imported on first use."""
        if GroupKind.SHARE not in self._kinds:
            from ottla.groups.share.groups import ShareGroups  # noqa: PLC0415

            self._kinds[GroupKind.SHARE] = ShareGroups(self._context)
        return cast("ShareGroups", self._kinds[GroupKind.SHARE])

    @property
    def streams(self) -> "StreamsGroups":
        """The streams groups and their commands. The package is imported on first use."""
        if GroupKind.STREAMS not in self._kinds:
            from ottla.groups.streams.groups import StreamsGroups  # noqa: PLC0415

            self._kinds[GroupKind.STREAMS] = StreamsGroups(self._context)
        return cast("StreamsGroups", self._kinds[GroupKind.STREAMS])

    # -- membership commands

    def join(self, command: Join, now_ms: int, token: int) -> ShardDecision:
        """Answer with a ``JoinResult`` for ``token``, in this step or when the join phase ends.

        A consumer group with members takes the classic client as a member. Another group with members, and any share
        group, refuses it. An empty group of another kind is replaced by a classic group.
        """
        step = Step(now_ms)
        group = self._group(command.group_id)
        if isinstance(group, ConsumerGroup) and not group.is_empty:
            return self._join_consumer_group(group, command, step, token)
        other = None if isinstance(group, ClassicGroup) else group
        if other is not None and not may_replace(GroupKind.CLASSIC, other):
            step.reply(token, JoinResult(error=ErrorCode.INCONSISTENT_GROUP_PROTOCOL))
        else:
            self._membership.join(command, token, step)
            if other is not None and command.group_id in self._classic:
                # The join created the classic group: delete the empty group of the other kind before it is written.
                step.records[:0] = other.tombstones()
        return step.decision()

    def _join_consumer_group(self, group: ConsumerGroup, command: Join, step: Step, token: int) -> ShardDecision:
        error = self._membership.join_error(command)
        if error is not None:
            step.reply(token, JoinResult(error=error, member_id=command.member_id))
            return step.decision()
        try:
            self._classic_members.join(group, command, token, step)
        except KafkaError as refused:
            step = Step(step.now_ms)
            step.reply(token, JoinResult(error=refused.code))
        return step.decision()

    def sync(self, command: Sync, now_ms: int, token: int) -> ShardDecision:
        """Answer with a ``SyncResult`` for ``token``, in this step or when the leader has sent the assignment."""
        step = Step(now_ms)
        consumer = self._consumer.get(command.group_id)
        if consumer is None:
            self._membership.sync(command, token, step)
        else:
            self._classic_members.sync(consumer, command, token, step)
        return step.decision()

    def heartbeat(self, command: Heartbeat, now_ms: int) -> ShardDecision:
        """Answer with an ``ErrorCode``."""
        if not command.group_id:
            return Decision(response=ErrorCode.INVALID_GROUP_ID)
        step = Step(now_ms)
        consumer = self._consumer.get(command.group_id)
        if consumer is not None:
            return step.decision(self._classic_members.heartbeat(consumer, command, step))
        return step.decision(self._membership.heartbeat(command, step))

    def consumer_heartbeat(self, command: ConsumerHeartbeat, now_ms: int) -> ShardDecision:
        """Answer with a ``ConsumerHeartbeatResult``. Raises ``KafkaError`` if the heartbeat is refused."""
        step = Step(now_ms, heartbeat=command)
        return step.decision(self._consumers.heartbeat(command, step))

    def leave(self, command: Leave, now_ms: int) -> ShardDecision:
        """Answer with a ``LeaveResult``."""
        if not command.group_id:
            return Decision(response=LeaveResult(error=ErrorCode.INVALID_GROUP_ID))
        step = Step(now_ms)
        consumer = self._consumer.get(command.group_id)
        if consumer is not None:
            return step.decision(self._classic_members.leave(consumer, command, step))
        return step.decision(self._membership.leave(command, step))

    # -- offsets

    def commit_offsets(self, command: CommitOffsets, now_ms: int) -> ShardDecision:
        """Answer with a ``CommitResult``. Raises ``KafkaError`` if the whole commit is refused."""
        check = self._check_commit(command)
        classic = self._classic.get(command.group_id)
        if classic is not None:
            self._membership.record_activity(classic, command.member_id, now_ms)
        return self._commit(command, now_ms, check)

    def commit_transactional_offsets(self, command: CommitOffsets, now_ms: int) -> ShardDecision:
        """Commit offsets as part of a transaction. The caller writes the records as a batch of that producer.

        A running rebalance is no reason to refuse the commit: while the transaction is open, no other member can get
        its partitions. Membership is checked only if the request names a member.
        """
        return self._commit(command, now_ms, self._check_transactional_commit(command))

    def _check_transactional_commit(self, command: CommitOffsets) -> PartitionCheck | None:
        has_no_member = not command.member_id and command.group_instance_id is None
        if has_no_member and command.generation_or_epoch < 0 and not self._is_share_group(command.group_id):
            return None
        group = self._group(command.group_id)
        if not isinstance(group, ClassicGroup):
            return self._check_commit(command)
        group.check_transactional_commit(
            member_id=command.member_id,
            group_instance_id=command.group_instance_id,
            generation=command.generation_or_epoch,
        )
        return None

    def _commit(self, command: CommitOffsets, now_ms: int, check: PartitionCheck | None) -> ShardDecision:
        expire = NO_EXPIRY if command.retention_ms is None else now_ms + command.retention_ms
        records: list[ShardRecord] = []
        topics = []
        for topic, topic_id, offsets in command.topics:
            results = []
            for wanted in offsets:
                error = self._offset_error(wanted)
                results.append((wanted.partition, error))
                if error is ErrorCode.NONE:
                    if check is not None:
                        check(topic, topic_id, wanted.partition)
                    committed = CommittedOffset(
                        wanted.offset, wanted.leader_epoch, wanted.metadata or "", now_ms, expire, topic_id
                    )
                    key = OffsetKey(command.group_id, topic, wanted.partition)
                    records.append(OffsetRecord(key, committed, command.producer_id))
            topics.append((topic, topic_id, tuple(results)))
        return Decision(records=tuple(records), response=CommitResult(topics=tuple(topics)))

    def _check_commit(self, command: CommitOffsets) -> PartitionCheck | None:
        group = self._group(command.group_id)
        if group is None:
            if command.generation_or_epoch >= 0:
                raise KafkaError(command.unknown_group_error)
            return None
        return group.check_commit(
            member_id=command.member_id,
            group_instance_id=command.group_instance_id,
            generation_or_epoch=command.generation_or_epoch,
            knows_epochs=command.knows_epochs,
        )

    def _offset_error(self, wanted: OffsetToCommit) -> ErrorCode:
        too_large = wanted.metadata is not None and len(wanted.metadata) > self._settings.offset_metadata_max_bytes
        return ErrorCode.OFFSET_METADATA_TOO_LARGE if too_large else ErrorCode.NONE

    def fetch_offsets(self, command: FetchOffsets) -> ShardDecision:
        """Answer with a ``FetchResult``. An unknown group is answered like a group without committed offsets."""
        group = self._group(command.group_id)
        if group is not None:
            group.check_fetch(command.member_id, command.member_epoch)
        result: FetchResult = self._offsets.fetch(command)
        return Decision(response=result)

    def delete_offsets(self, command: DeleteOffsets) -> ShardDecision:
        """Answer with a ``DeleteOffsetsResult``. Topics to which the group subscribes get an error each."""
        if not command.group_id:
            raise KafkaError(ErrorCode.INVALID_GROUP_ID)
        group = self._existing(command.group_id)
        group.check_offset_delete()
        records: list[ShardRecord] = []
        topics = []
        for topic, partitions in command.topics:
            error = ErrorCode.GROUP_SUBSCRIBED_TO_TOPIC if group.is_subscribed_to(topic) else ErrorCode.NONE
            topics.append((topic, tuple((partition, error) for partition in partitions)))
            if error is ErrorCode.NONE:
                keys = (OffsetKey(command.group_id, topic, partition) for partition in dict.fromkeys(partitions))
                records += [OffsetRecord(key, None) for key in keys if self._offsets.has_any(key)]
        return Decision(records=tuple(records), response=DeleteOffsetsResult(topics=tuple(topics)))

    def delete_topics(self, topics: Collection[tuple[str, Uuid]]) -> ShardDecision:
        """Delete the offsets of deleted topics, and remove the topics from share groups."""
        records: list[ShardRecord] = []
        for topic, topic_id in topics:
            records += self._offsets.of_deleted_topic(topic, topic_id)
        if GroupKind.SHARE in self._kinds:
            records += self.share.state.forget_topics({topic_id for _, topic_id in topics})
        return Decision(records=tuple(records), response=len(records), atomic=False)

    # -- whole groups

    def describe_groups(self, group_ids: Iterable[str]) -> ShardDecision:
        """Answer with a list of ``DescribedGroup``, in the order of the request."""
        return Decision(response=[self._describe(group_id) for group_id in group_ids])

    def list_groups(self, states: frozenset[str], kinds: frozenset[str]) -> ShardDecision:
        """Answer with a list of ``ListedGroup``. Filters are in lower case; an empty filter accepts all groups."""
        return Decision(
            response=[
                ListedGroup(
                    group_id=group.group_id,
                    protocol_type=group.protocol_type_name,
                    state=group.state_name,
                    kind=group.kind.value,
                )
                for group in self._all_groups()
                if (not states or group.state_name.lower() in states) and (not kinds or group.kind.value in kinds)
            ]
        )

    def is_share_group(self, group_id: str) -> ShardDecision:
        """Answer with True if a share group has this id."""
        return Decision(response=self._is_share_group(group_id))

    def delete_groups(self, group_ids: Iterable[str]) -> ShardDecision:
        """Answer with a list of (group id, ``ErrorCode``). The offsets of a deleted group are deleted too."""
        records: list[ShardRecord] = []
        results = []
        for group_id in group_ids:
            error = ErrorCode.NONE
            try:
                group = self._existing(group_id)
                group.check_delete()
            except KafkaError as refused:
                error = refused.code
            else:
                records += [OffsetRecord(key, None) for key in self._offsets.keys_of(group_id)]
                records += group.tombstones()
            results.append((group_id, error))
        return Decision(records=tuple(records), response=results, atomic=False)

    def _describe(self, group_id: str) -> DescribedGroup:
        group = self._group(group_id)
        if not isinstance(group, ClassicGroup):
            return DescribedGroup(
                group_id=group_id,
                state=ClassicState.DEAD.value,
                error=ErrorCode.GROUP_ID_NOT_FOUND,
                error_message=self._context.not_found(group_id, GroupKind.CLASSIC).message,
            )
        is_stable = group.state is ClassicState.STABLE
        return DescribedGroup(
            group_id=group_id,
            state=group.state_name,
            protocol_type=group.protocol_type_name,
            protocol=(group.protocol or "") if is_stable else "",
            members=tuple(
                DescribedMember(
                    member_id=member.member_id,
                    group_instance_id=member.group_instance_id,
                    client_id=member.client_id,
                    client_host=member.client_host,
                    metadata=member.metadata(group.protocol) if is_stable else b"",
                    assignment=member.assignment,
                )
                for member in group.members.values()
            ),
        )

    def describe_consumer_groups(self, group_ids: Iterable[str]) -> ShardDecision:
        """Answer with a list of ``DescribedConsumerGroup``, in the order of the request."""
        return Decision(response=[self._describe_consumer_group(group_id) for group_id in group_ids])

    def _describe_consumer_group(self, group_id: str) -> DescribedConsumerGroup:
        group = self._consumer.get(group_id)
        if group is not None:
            return describe_group(group, self._context.topics, self._settings.consumer.assignors[0])
        reason = self._context.not_found(group_id, GroupKind.CONSUMER).message
        return DescribedConsumerGroup(group_id=group_id, error=ErrorCode.GROUP_ID_NOT_FOUND, error_message=reason)

    # -- time

    def next_deadline(self) -> int | None:
        earliest = self._deadlines.next()
        for of_kind in self._kinds.values():
            at_ms = of_kind.next_deadline()
            if at_ms is not None and (earliest is None or at_ms < earliest):
                earliest = at_ms
        return earliest

    def on_deadline(self, now_ms: int) -> ShardDecision:
        """Handle one deadline that has passed. The caller repeats this while ``next_deadline()`` is in the past."""
        step = Step(now_ms)
        key = self._deadlines.pop(now_ms)
        if key is None:
            for of_kind in self._kinds.values():
                of_kind.on_deadline(step)
            return step.decision()
        match key.purpose:
            case Purpose.EXPIRY:
                return self._expire(now_ms)
            case Purpose.SESSION:
                self._membership.on_session_deadline(key.group_id, key.member_id, step)
            case Purpose.JOIN:
                self._membership.on_join_deadline(key.group_id, step)
            case Purpose.SYNC:
                self._membership.on_sync_deadline(key.group_id, step)
            case (
                Purpose.CONSUMER_SESSION
                | Purpose.CONSUMER_REVOCATION
                | Purpose.CONSUMER_JOIN
                | Purpose.CONSUMER_SYNC
                | Purpose.CONSUMER_REGEX
            ):
                self._consumers.on_deadline(key, step)
            case _:
                assert_never(key.purpose)
        return step.decision()

    def _expire(self, now_ms: int) -> ShardDecision:
        """Take one step of the check of offset retention. Commands are served before the next one."""
        if self._sweep is None:
            self._sweep = self._expire_and_pack(now_ms)
        pause_ms = 1
        if run_step(self._sweep):
            self._sweep = None
            pause_ms = self._settings.offsets_retention_check_interval_ms
        self._deadlines.schedule(DeadlineKey(Purpose.EXPIRY), now_ms + pause_ms)
        records = tuple(self._tombstones)
        self._tombstones.clear()
        return Decision(records=records, atomic=False)

    def _expire_and_pack(self, now_ms: int) -> Iterator[int]:
        """Delete expired offsets, and empty groups without offsets. Compress the other empty groups."""
        for group in self._all_groups():
            tombstones, nothing_left = self._offsets.expired(group, now_ms, self._settings.offsets_retention_ms)
            self._tombstones += tombstones
            has_pending = isinstance(group, ClassicGroup) and bool(group.pending_join)
            if nothing_left and group.is_empty and group.kind is not GroupKind.SHARE and not has_pending:
                self._tombstones += group.tombstones()
            yield 1
        yield from self._classic.pack(lambda _, group: group.is_idle)
        yield from self._consumer.pack(lambda _, group: group.is_idle)
        yield from self._offsets.pack(lambda group_id: not self._is_in_use(group_id))

    def _is_in_use(self, group_id: str) -> bool:
        other = self._of_other_kind(group_id)
        if other is not None:
            return not other.is_empty
        return group_id in self._classic.objects or group_id in self._consumer.objects

    # -- the log

    def apply(self, record: ShardRecord, offset: int) -> None:
        match record:
            case OffsetRecord():
                self._offsets.fold(record, offset)
                if record.value is not None and self._group(record.key.group_id) is None:
                    self._add_simple_group(record.key.group_id)
            case ClassicGroupRecord():
                self._membership.fold(record, live=self._is_live)
            case MessageRecord():
                self._kind_of(record).apply(record)
                if record.value is not None:
                    self._drop_simple_group(record.group_id)
            case TransactionMarker():
                self._offsets.end_transaction(record)
            case _:
                self._consumers.fold(record, create=self._add_consumer_group)

    def on_loaded(self, now_ms: int) -> ShardDecision:
        """Start the session of every member: the log is replayed, and commands are allowed from now on."""
        self._is_live = True
        step = Step(now_ms)
        self._membership.on_loaded(step)
        self._consumers.on_loaded(step)
        for of_kind in self._kinds.values():
            of_kind.on_loaded(step)
        self._deadlines.schedule(
            DeadlineKey(Purpose.EXPIRY), now_ms + self._settings.offsets_retention_check_interval_ms
        )
        return step.decision()

    def on_append_failed(self, records: Iterable[ShardRecord], now_ms: int) -> ShardDecision:
        """Undo the changes in memory that belong to these records, which could not be written."""
        step = Step(now_ms)
        for record in records:
            if isinstance(record, ClassicGroupRecord):
                self._membership.revert(record, step)
            elif isinstance(record, CONSUMER_GROUP_RECORDS):
                self._consumers.revert(record, step)
            elif isinstance(record, MessageRecord):
                self._kind_of(record).revert(record, step)
        return step.decision()

    def _add_simple_group(self, group_id: str) -> None:
        """Add a group that has offsets but never had members. It exists as long as its offsets."""
        group = self._classic[group_id] = ClassicGroup(group_id, None)
        group.is_stored = True

    def _drop_simple_group(self, group_id: str) -> None:
        """Remove the simple group that was created for offsets which belong to a group of another kind."""
        simple = self._classic.get(group_id)
        if simple is not None and simple.protocol_type is None and simple.is_empty:
            del self._classic[group_id]

    def _add_consumer_group(self, group_id: str) -> ConsumerGroup:
        self._drop_simple_group(group_id)
        group = self._consumer[group_id] = ConsumerGroup(group_id)
        return group

    # -- lookups

    def _kind_of(self, record: MessageRecord) -> GroupsOfKind:
        return self.share if record.kind is GroupKind.SHARE else self.streams

    def _group(self, group_id: str) -> Group | None:
        for of_kind in self._kinds.values():
            if group_id in of_kind.groups:
                return of_kind.groups[group_id]
        return self._consumer.get(group_id) or self._classic.get(group_id)

    def _of_other_kind(self, group_id: str) -> Group | None:
        """Return the share or streams group with this id."""
        for of_kind in self._kinds.values():
            if group_id in of_kind.groups:
                return of_kind.groups[group_id]
        return None

    def _is_share_group(self, group_id: str) -> bool:
        return GroupKind.SHARE in self._kinds and group_id in self.share.groups

    def _existing(self, group_id: str) -> Group:
        group = self._group(group_id)
        if group is None:
            raise KafkaError(ErrorCode.GROUP_ID_NOT_FOUND, f"Group {group_id} not found.")
        return group

    def _all_groups(self) -> Iterator[Group]:
        """Yield the groups for reading, one at a time. Of groups with the same id, ``_group`` returns the same one.

        Commands may run in between: each group is looked up just before it is yielded.
        """
        for classic in self._classic.scan():
            if self._of_other_kind(classic.group_id) is None and classic.group_id not in self._consumer:
                yield classic
        yield from (group for group in self._consumer.scan() if self._of_other_kind(group.group_id) is None)
        for group_id in {group_id: None for of_kind in self._kinds.values() for group_id in of_kind.groups}:
            if (other := self._of_other_kind(group_id)) is not None:
                yield other
