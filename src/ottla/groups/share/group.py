"""One share group: the state that its records describe.

A share group has no committed offsets. Its progress is in the share coordinator, and ``state_topics`` lists the
partitions that have state there.
"""

from collections.abc import Iterable, Mapping

from ottla.groups.consumer.group import FIRST_EPOCH
from ottla.groups.consumer.records import Assignment
from ottla.groups.consumer.topics import Topic, Topics
from ottla.groups.records import GroupKind, MessageRecord, ShardRecord
from ottla.groups.share import records
from ottla.groups.share.commands import PartitionId
from ottla.groups.share.records import CurrentAssignment, ShareMember, StateTopic
from ottla.model import Uuid
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.share_group_current_member_assignment_key import ShareGroupCurrentMemberAssignmentKey
from ottla.wire.messages.share_group_member_metadata_key import ShareGroupMemberMetadataKey
from ottla.wire.messages.share_group_metadata_key import ShareGroupMetadataKey
from ottla.wire.messages.share_group_state_partition_metadata_key import ShareGroupStatePartitionMetadataKey
from ottla.wire.messages.share_group_target_assignment_member_key import ShareGroupTargetAssignmentMemberKey
from ottla.wire.messages.share_group_target_assignment_metadata_key import ShareGroupTargetAssignmentMetadataKey


class ShareGroup:
    """Only ``apply`` changes the fields, except for the last three, which are not stored."""

    kind = GroupKind.SHARE
    protocol_type_name = "share"

    def __init__(self, group_id: str) -> None:
        self.group_id = group_id
        self.epoch = FIRST_EPOCH
        self.metadata_hash = 0
        self.assignment_epoch = FIRST_EPOCH
        self.assignment_timestamp_ms = 0
        self.members: dict[str, ShareMember] = {}
        self.targets: dict[str, Assignment] = {}
        self.current: dict[str, CurrentAssignment] = {}
        self.state_topics: Mapping[Uuid, StateTopic] = {}
        self.is_settled = False
        """True if a heartbeat found nothing to initialize or assign, and neither group nor topics changed since."""
        self.initialize_after_ms = 0
        """The end of the backoff after a failed change of the share state."""
        self.awaited_topics: set[str] = set()
        """The subscribed topics that did not exist at some time during the subscription."""

    def apply(self, record: MessageRecord) -> None:
        key, value = record
        if not isinstance(key, ShareGroupCurrentMemberAssignmentKey):
            self.is_settled = False
        if value is None:
            self._remove(key)
            return
        match key:
            case ShareGroupMetadataKey():
                self.epoch = value.epoch
                self.metadata_hash = value.metadata_hash
            case ShareGroupTargetAssignmentMetadataKey():
                self.assignment_epoch = value.assignment_epoch
                self.assignment_timestamp_ms = value.assignment_timestamp
            case ShareGroupMemberMetadataKey():
                self.members[key.member_id] = records.read_member(value)
            case ShareGroupTargetAssignmentMemberKey():
                self.targets[key.member_id] = records.read_assignment(value.topic_partitions)
            case ShareGroupCurrentMemberAssignmentKey():
                self.current[key.member_id] = records.read_current(value)
            case ShareGroupStatePartitionMetadataKey():
                self.state_topics = records.read_state_topics(value)

    def _remove(self, key: object) -> None:
        match key:
            case ShareGroupMemberMetadataKey():
                self.members.pop(key.member_id, None)
            case ShareGroupTargetAssignmentMemberKey():
                self.targets.pop(key.member_id, None)
            case ShareGroupCurrentMemberAssignmentKey():
                self.current.pop(key.member_id, None)
            case ShareGroupStatePartitionMetadataKey():
                self.state_topics = {}

    def current_of(self, member_id: str) -> CurrentAssignment:
        return self.current.get(member_id) or CurrentAssignment()

    def initialized(self, topic_id: Uuid) -> frozenset[int]:
        topic = self.state_topics.get(topic_id)
        return frozenset() if topic is None else topic.initialized

    def uninitialized(self, topics: Iterable[Topic]) -> list[PartitionId]:
        """Return the partitions of these topics that cannot be assigned yet, because they have no state."""
        return [
            PartitionId(topic.topic_id, index)
            for topic in topics
            for index in range(topic.partitions)
            if index not in self.initialized(topic.topic_id)
        ]

    def track_missing_topics(self, topics: Topics) -> None:
        """Update ``awaited_topics`` after a change of the subscriptions or of the topics."""
        subscribed = subscribed_names(self.members.values())
        self.awaited_topics = {name for name in subscribed if name in self.awaited_topics or topics.named(name) is None}

    def starts_at_zero(self, topic: Topic) -> bool:
        """Return True if the topic's partitions without state are newer than the group's subscription."""
        return bool(self.initialized(topic.topic_id)) or topic.name in self.awaited_topics

    def check_member(self, member_id: str) -> None:
        if member_id not in self.members:
            reason = f"Member {member_id} is not a member of group {self.group_id}."
            raise KafkaError(ErrorCode.UNKNOWN_MEMBER_ID, reason)

    def check_empty(self) -> None:
        if self.members:
            raise KafkaError(ErrorCode.NON_EMPTY_GROUP, "The group is not empty.")

    # -- the interface of all groups

    @property
    def state_name(self) -> str:
        return "Stable" if self.members else "Empty"

    @property
    def is_empty(self) -> bool:
        return not self.members

    def is_subscribed_to(self, topic: str) -> bool:
        return any(topic in member.topics for member in self.members.values())

    def expiry_base(self, commit_timestamp: int) -> int | None:
        return commit_timestamp

    def check_commit(
        self, *, member_id: str, group_instance_id: str | None, generation_or_epoch: int, knows_epochs: bool
    ) -> None:
        raise self._has_no_offsets()

    def check_fetch(self, member_id: str | None, member_epoch: int) -> None:
        """Allow the fetch, which finds no offsets."""

    def check_offset_delete(self) -> None:
        raise self._has_no_offsets()

    def check_delete(self) -> None:
        """Refuse while the group has members or share state. A later group of the same id would inherit the state."""
        if self.members or self.state_topics:
            raise KafkaError(ErrorCode.NON_EMPTY_GROUP)

    def tombstones(self) -> list[ShardRecord]:
        return [*records.group_tombstones(self.group_id)]

    def _has_no_offsets(self) -> KafkaError:
        return KafkaError(ErrorCode.GROUP_ID_NOT_FOUND, f"Group {self.group_id} is not a consumer group.")


def subscribed_names(members: Iterable[ShareMember]) -> list[str]:
    """Return the topics to which any of the members subscribes, in ascending order."""
    return sorted({name for member in members for name in member.topics})
