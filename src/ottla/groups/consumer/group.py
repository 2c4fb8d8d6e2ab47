"""The state of a consumer group and its members, as their records describe it.

All of it is replicated: only ``fold`` changes it, and keeps indexes beside the records. The exception is
``checked_epoch``, which exists in memory only: the epoch in which the metadata hash was compared with the present
topics.

Invariant: a partition has one owner in each epoch. The partitions of a member, including those that it must still
revoke, are registered with its epoch, and a registered partition is not given to another member.
"""

from collections.abc import Iterable, Mapping
from typing import Final, assert_never

from msgspec import Struct
from msgspec.structs import replace

from ottla.groups.consumer.records import (
    Assignment,
    ConsumerGroupCurrentMemberAssignment,
    ConsumerGroupMemberMetadata,
    ConsumerGroupMetadata,
    ConsumerGroupPartitionMetadata,
    ConsumerGroupRecord,
    ConsumerGroupRegularExpression,
    ConsumerGroupTargetAssignmentMember,
    ConsumerGroupTargetAssignmentMetadata,
    CurrentAssignment,
    MemberMetadata,
    MemberState,
    OwnedPartitions,
    ResolvedRegex,
)
from ottla.groups.consumer.subscriptions import Subscriptions
from ottla.groups.group import PartitionCheck
from ottla.groups.records import GroupKind, ShardRecord
from ottla.model import Uuid
from ottla.model.packed_dict import Row
from ottla.wire.errors import ErrorCode, KafkaError

FIRST_EPOCH: Final = 1
LEAVE_EPOCH: Final = -1
STATIC_LEAVE_EPOCH: Final = -2
"""The epoch of a static member that has left for a restart and keeps its partitions."""
CONSUMER_PROTOCOL_TYPE: Final = "consumer"
_NO_ASSIGNMENT: Final[Assignment] = {}
_IDLE_FIELDS: Final = (
    "_has_partition_metadata",
    "assignment_epoch",
    "assignment_timestamp_ms",
    "checked_epoch",
    "epoch",
    "metadata_hash",
)
"""The fields in which a group without members can differ from a new one."""


class ConsumerMember(Struct, frozen=True, kw_only=True):
    """One member: its description and its current assignment."""

    member_id: str
    metadata: MemberMetadata = MemberMetadata()
    current: CurrentAssignment = CurrentAssignment()

    @property
    def epoch(self) -> int:
        return self.current.epoch

    @property
    def instance_id(self) -> str | None:
        return self.metadata.instance_id

    @property
    def speaks_classic(self) -> bool:
        return self.metadata.classic is not None

    def is_reconciled_to(self, assignment_epoch: int) -> bool:
        return self.current.state is MemberState.STABLE and self.current.epoch == assignment_epoch


class ConsumerGroup:
    """The state of one consumer group."""

    __slots__ = (
        "_assignors",
        "_classic_protocols",
        "_has_partition_metadata",
        "_partition_epochs",
        "_target_owners",
        "assignment_epoch",
        "assignment_timestamp_ms",
        "checked_epoch",
        "classic_members",
        "epoch",
        "group_id",
        "members",
        "metadata_hash",
        "resolved",
        "static_members",
        "subscriptions",
        "targets",
    )

    def __init__(self, group_id: str) -> None:
        self.group_id = group_id
        self.epoch = FIRST_EPOCH
        self.metadata_hash = 0
        self.checked_epoch: int | None = None
        self.assignment_epoch = FIRST_EPOCH
        self.assignment_timestamp_ms = 0
        self.members: dict[str, ConsumerMember] = {}
        self.static_members: dict[str, str] = {}
        self.targets: dict[str, Assignment] = {}
        self.resolved: dict[str, ResolvedRegex] = {}
        self.subscriptions = Subscriptions()
        self.classic_members = 0
        self._classic_protocols: dict[str, int] = {}
        self._assignors: dict[str, int] = {}
        self._partition_epochs: dict[Uuid, dict[int, int]] = {}
        self._target_owners: dict[Uuid, dict[int, str]] = {}
        self._has_partition_metadata = False

    @property
    def is_idle(self) -> bool:
        """Return True if nothing is left of the group's members, so that ``to_row`` has all of its state."""
        return not (self.members or self.targets or self.resolved or self._partition_epochs)

    def to_row(self) -> Row:
        return [getattr(self, name) for name in _IDLE_FIELDS]

    @classmethod
    def from_row(cls, group_id: str, row: Row) -> "ConsumerGroup":
        group = cls(group_id)
        for name, value in zip(_IDLE_FIELDS, row, strict=True):
            setattr(group, name, value)
        return group

    # -- records of the log

    def fold(self, record: ConsumerGroupRecord) -> None:
        match record:
            case ConsumerGroupMemberMetadata(_, member_id, metadata):
                self._fold_metadata(member_id, metadata)
            case ConsumerGroupCurrentMemberAssignment(_, member_id, current):
                self._fold_current(member_id, current)
            case ConsumerGroupTargetAssignmentMember(_, member_id, assignment):
                self._fold_target(member_id, assignment)
            case ConsumerGroupTargetAssignmentMetadata(_, target):
                self.assignment_epoch = LEAVE_EPOCH if target is None else target.epoch
                self.assignment_timestamp_ms = 0 if target is None else target.timestamp_ms
            case ConsumerGroupMetadata(_, group_epoch):
                if group_epoch is not None:
                    self.epoch, self.metadata_hash = group_epoch.epoch, group_epoch.metadata_hash
            case ConsumerGroupRegularExpression(_, regex, resolved):
                self._fold_regex(regex, resolved)
            case ConsumerGroupPartitionMetadata(_, value):
                self._has_partition_metadata = value is not None
            case _:
                assert_never(record)

    def _fold_metadata(self, member_id: str, metadata: MemberMetadata | None) -> None:
        old = self.members.get(member_id)
        if old is not None:
            self._discount(old)
        if metadata is not None:
            member = ConsumerMember(member_id=member_id) if old is None else old
            self._put(replace(member, metadata=metadata))
        elif old is not None:
            self._release(old.current)
            del self.members[member_id]

    def _put(self, member: ConsumerMember) -> None:
        metadata = member.metadata
        self.members[member.member_id] = member
        self.subscriptions.add(metadata)
        if metadata.instance_id is not None:
            self.static_members[metadata.instance_id] = member.member_id
        if metadata.assignor is not None:
            _step(self._assignors, metadata.assignor, 1)
        if metadata.classic is not None:
            self.classic_members += 1
            for name, _ in metadata.classic.protocols:
                _step(self._classic_protocols, name, 1)

    def _discount(self, member: ConsumerMember) -> None:
        metadata = member.metadata
        self.subscriptions.remove(metadata)
        if metadata.instance_id is not None and self.static_members.get(metadata.instance_id) == member.member_id:
            del self.static_members[metadata.instance_id]
        if metadata.assignor is not None:
            _step(self._assignors, metadata.assignor, -1)
        if metadata.classic is not None:
            self.classic_members -= 1
            for name, _ in metadata.classic.protocols:
                _step(self._classic_protocols, name, -1)

    def _fold_current(self, member_id: str, current: CurrentAssignment | None) -> None:
        old = self.members.get(member_id)
        if old is None:
            if current is None:
                return
            # In a compacted log this record can precede the one with the member's description.
            old = ConsumerMember(member_id=member_id)
            self._put(old)
        self._release(old.current)
        if current is None:
            current = CurrentAssignment(epoch=LEAVE_EPOCH, previous_epoch=LEAVE_EPOCH)
        self._occupy(current.assigned, current.epoch)
        self._occupy(current.revoking, current.epoch)
        self.members[member_id] = replace(old, current=current)

    def _occupy(self, owned: OwnedPartitions, epoch: int) -> None:
        for topic_id, partitions in owned.items():
            epochs = self._partition_epochs.setdefault(topic_id, {})
            for partition in partitions:
                entered = epochs.get(partition)
                if entered is None or entered < epoch:
                    epochs[partition] = epoch

    def _release(self, current: CurrentAssignment) -> None:
        """Remove the member's registered partitions, but not those that have a later owner with a later epoch."""
        for owned in (current.assigned, current.revoking):
            for topic_id, partitions in owned.items():
                epochs = self._partition_epochs.get(topic_id)
                if epochs is None:
                    continue
                for partition in partitions:
                    if epochs.get(partition) == current.epoch:
                        del epochs[partition]
                if not epochs:
                    del self._partition_epochs[topic_id]

    def _fold_target(self, member_id: str, assignment: Assignment | None) -> None:
        for topic_id, partitions in self.targets.pop(member_id, _NO_ASSIGNMENT).items():
            owners = self._target_owners.get(topic_id, {})
            for partition in partitions:
                if owners.get(partition) == member_id:
                    del owners[partition]
            if not owners:
                self._target_owners.pop(topic_id, None)
        if assignment is None:
            return
        self.targets[member_id] = assignment
        for topic_id, partitions in assignment.items():
            self._target_owners.setdefault(topic_id, {}).update(dict.fromkeys(partitions, member_id))

    def _fold_regex(self, regex: str, resolved: ResolvedRegex | None) -> None:
        old = self.resolved.pop(regex, None)
        if old is not None:
            self.subscriptions.remove_matches(old.topics)
        if resolved is not None:
            self.resolved[regex] = resolved
            self.subscriptions.add_matches(resolved.topics)

    # -- the interface of all groups (``groups.group.Group``)

    @property
    def kind(self) -> GroupKind:
        return GroupKind.CONSUMER

    @property
    def state_name(self) -> str:
        if not self.members:
            return "Empty"
        if self.epoch > self.assignment_epoch:
            return "Assigning"
        is_stable = all(member.is_reconciled_to(self.assignment_epoch) for member in self.members.values())
        return "Stable" if is_stable else "Reconciling"

    @property
    def protocol_type_name(self) -> str:
        return CONSUMER_PROTOCOL_TYPE

    @property
    def is_empty(self) -> bool:
        return not self.members

    def is_subscribed_to(self, topic: str) -> bool:
        return topic in self.subscriptions

    def expiry_base(self, commit_timestamp: int) -> int | None:
        return commit_timestamp

    def check_offset_delete(self) -> None:
        """Allow it always: topics with a subscriber are refused one by one."""

    def check_delete(self) -> None:
        if self.members:
            raise KafkaError(ErrorCode.NON_EMPTY_GROUP)

    def tombstones(self, replaced: Mapping[str, str] | None = None) -> list[ShardRecord]:
        """Return the tombstones of the group. ``replaced``: the new ids of members that got one in this step."""
        names = {} if replaced is None else replaced
        members = [names.get(member_id, member_id) for member_id in self.members]
        return [
            *(ConsumerGroupCurrentMemberAssignment(self.group_id, member_id, None) for member_id in members),
            *(ConsumerGroupTargetAssignmentMember(self.group_id, member_id, None) for member_id in members),
            ConsumerGroupTargetAssignmentMetadata(self.group_id, None),
            *(ConsumerGroupMemberMetadata(self.group_id, member_id, None) for member_id in members),
            *(ConsumerGroupRegularExpression(self.group_id, regex, None) for regex in self.resolved),
            ConsumerGroupPartitionMetadata(self.group_id, None),
            ConsumerGroupMetadata(self.group_id, None),
        ]

    # -- members

    def member(self, member_id: str) -> ConsumerMember:
        """Return the member. Raises UNKNOWN_MEMBER_ID."""
        member = self.members.get(member_id)
        if member is None:
            raise KafkaError(
                ErrorCode.UNKNOWN_MEMBER_ID, f"Member {member_id} is not a member of group {self.group_id}."
            )
        return member

    def static_member(self, instance_id: str | None) -> ConsumerMember | None:
        member_id = None if instance_id is None else self.static_members.get(instance_id)
        return None if member_id is None else self.members[member_id]

    def target_of(self, member: ConsumerMember) -> Assignment:
        """Return the member's target. A restarted static member with a new id has the target of its old id."""
        known_as = member.member_id
        if member.instance_id is not None:
            known_as = self.static_members.get(member.instance_id, known_as)
        return self.targets.get(known_as, _NO_ASSIGNMENT)

    def is_taken(self, topic_id: Uuid, partition: int) -> bool:
        """Return True if any member holds the partition or must still revoke it."""
        return partition in self._partition_epochs.get(topic_id, ())

    def is_targeted(self, topic_id: Uuid, partition: int) -> bool:
        """Return True if the partition is in the target assignment of any member."""
        return partition in self._target_owners.get(topic_id, ())

    def waits_for_partitions(self, member: ConsumerMember) -> bool:
        """Return True if other members still hold partitions of the member's target."""
        if member.current.state is not MemberState.UNRELEASED_PARTITIONS:
            return False
        return any(
            partition not in member.current.assigned.get(topic_id, ()) and self.is_taken(topic_id, partition)
            for topic_id, partitions in self.targets.get(member.member_id, _NO_ASSIGNMENT).items()
            for partition in partitions
        )

    def assignor_with(self, old: ConsumerMember | None, new: ConsumerMember | None) -> str | None:
        """Return the assignor that most members request after the change from ``old`` to ``new``."""
        counts = dict(self._assignors)
        for member, step in ((old, -1), (new, 1)):
            if member is not None and member.metadata.assignor is not None:
                _step(counts, member.metadata.assignor, step)
        return max(counts, key=counts.__getitem__, default=None)

    @property
    def metadata_is_fresh(self) -> bool:
        """Return True if the hash was compared since the last change of topics, and its records were not lost."""
        return self.checked_epoch is not None and self.checked_epoch <= self.epoch

    @property
    def has_partition_metadata(self) -> bool:
        """Return True if the log still contains the obsolete record."""
        return self._has_partition_metadata

    def supports_classic(self, protocol_type: str, protocols: Iterable[str]) -> bool:
        """Return True if a classic member with these protocols can join the group."""
        if protocol_type != CONSUMER_PROTOCOL_TYPE:
            return False
        return any(self._classic_protocols.get(name, 0) == self.classic_members for name in protocols)

    # -- offsets

    def check_commit(
        self, *, member_id: str, group_instance_id: str | None, generation_or_epoch: int, knows_epochs: bool
    ) -> PartitionCheck | None:
        """Accept an earlier epoch only for partitions that the member has had since that epoch."""
        if generation_or_epoch < 0 and not self.members:
            return None
        member = self.member(member_id)
        if not member.speaks_classic and not knows_epochs:
            raise KafkaError(
                ErrorCode.UNSUPPORTED_VERSION,
                "OffsetCommit version 9 or above must be used by members using the consumer group protocol",
            )
        if generation_or_epoch == member.epoch:
            return None
        what, code = _epoch_words(member)
        if generation_or_epoch > member.epoch:
            reason = f"Received {what} {generation_or_epoch} is newer than current member epoch {member.epoch}."
            raise KafkaError(code, reason)
        return _AssignedSince(member, generation_or_epoch)

    def check_fetch(self, member_id: str | None, member_epoch: int) -> None:
        """Raise ``KafkaError`` if a member asks for offsets with an epoch that is not its own."""
        if member_id is None and member_epoch < 0:
            return
        member = self.member(member_id or "")
        if member_epoch != member.epoch:
            what, code = _epoch_words(member)
            reason = f"The received {what} {member_epoch} does not match the expected member epoch {member.epoch}."
            raise KafkaError(code, reason)


class _AssignedSince:
    """The ``PartitionCheck`` for a commit with an earlier epoch than the member's."""

    __slots__ = ("_epoch", "_member")

    def __init__(self, member: ConsumerMember, epoch: int) -> None:
        self._member = member
        self._epoch = epoch

    def __call__(self, topic: str, topic_id: Uuid, partition: int) -> None:
        current = self._member.current
        since = current.assigned.get(topic_id, {}).get(partition)
        if since is None:
            since = current.revoking.get(topic_id, {}).get(partition)
        what, code = _epoch_words(self._member)
        if since is None:
            reason = f"Partition {topic}-{partition} is not assigned or pending revocation for member."
            raise KafkaError(code, reason)
        if self._epoch < since:
            reason = (
                f"Received {what} {self._epoch} is older than assignment epoch {since}"
                f" for partition {topic}-{partition}."
            )
            raise KafkaError(code, reason)


def _epoch_words(member: ConsumerMember) -> tuple[str, ErrorCode]:
    if member.speaks_classic:
        return "generation id", ErrorCode.ILLEGAL_GENERATION
    return "member epoch", ErrorCode.STALE_MEMBER_EPOCH


def _step(counts: dict[str, int], key: str, step: int) -> None:
    count = counts.get(key, 0) + step
    if count > 0:
        counts[key] = count
    else:
        counts.pop(key, None)
