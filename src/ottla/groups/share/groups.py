"""The share groups of a shard. They are listed, protected and deleted, but their members are not served."""

from collections.abc import Collection

from ottla.groups.group import Step
from ottla.groups.kinds import ShardContext
from ottla.groups.records import GroupKind, MessageRecord, ShardRecord, encode_record
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.share_group_member_metadata_key import ShareGroupMemberMetadataKey


class ShareGroups:
    """``GroupsOfKind`` for share groups."""

    def __init__(self, context: ShardContext) -> None:
        self._context = context
        self.groups: dict[str, ShareGroup] = {}

    def apply(self, record: MessageRecord) -> None:
        group = self.groups.setdefault(record.group_id, ShareGroup(record.group_id))
        key, _ = encode_record(record)
        if record.value is None:
            group.records.pop(key, None)
        else:
            group.records[key] = record
        if not group.records:
            del self.groups[record.group_id]

    def on_loaded(self, step: Step) -> None:
        pass

    def revert(self, record: MessageRecord, step: Step) -> None:
        pass

    def on_topics_changed(self, names: Collection[str]) -> None:
        pass

    def next_deadline(self) -> int | None:
        return None

    def on_deadline(self, step: Step) -> None:
        pass


class ShareGroup:
    """One group, described by its records that are not deleted."""

    kind = GroupKind.SHARE
    protocol_type_name = "share"

    def __init__(self, group_id: str) -> None:
        self.group_id = group_id
        self.records: dict[bytes, MessageRecord] = {}

    @property
    def state_name(self) -> str:
        return "Empty" if self.is_empty else "Stable"

    @property
    def is_empty(self) -> bool:
        return not any(isinstance(record.key, ShareGroupMemberMetadataKey) for record in self.records.values())

    def is_subscribed_to(self, topic: str) -> bool:
        return not self.is_empty

    def expiry_base(self, commit_timestamp: int) -> int | None:
        return commit_timestamp if self.is_empty else None

    def check_commit(
        self, *, member_id: str, group_instance_id: str | None, generation_or_epoch: int, knows_epochs: bool
    ) -> None:
        if generation_or_epoch >= 0 or not self.is_empty or member_id or group_instance_id is not None:
            raise KafkaError(ErrorCode.UNKNOWN_MEMBER_ID)

    def check_fetch(self, member_id: str | None, member_epoch: int) -> None:
        if member_id and member_epoch >= 0:
            raise KafkaError(ErrorCode.UNKNOWN_MEMBER_ID)

    def check_offset_delete(self) -> None:
        self.check_delete()

    def check_delete(self) -> None:
        if not self.is_empty:
            raise KafkaError(ErrorCode.NON_EMPTY_GROUP)

    def tombstones(self) -> list[ShardRecord]:
        return [MessageRecord(record.key, None) for record in self.records.values()]
