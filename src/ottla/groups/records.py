"""The records of ``__consumer_offsets`` as values, and their bytes as Apache Kafka 4.3.1 writes them.

A key is ``int16 type`` and its body, a value ``int16 version`` and its body, a tombstone a null value. Types: 0 and 1
committed offsets, 2 classic groups, 3 to 8 and 16 consumer groups (``consumer.records``). Types 10 to 15 belong to
share groups, 17 and 19 to 23 to streams groups; their messages are imported with the first such record.
"""

import struct
from collections.abc import Mapping
from enum import StrEnum
from typing import Any, Final, NamedTuple

from msgspec import Struct

from ottla.groups.consumer.records import (
    ConsumerGroupCurrentMemberAssignment,
    ConsumerGroupMemberMetadata,
    ConsumerGroupMetadata,
    ConsumerGroupPartitionMetadata,
    ConsumerGroupRecord,
    ConsumerGroupRegularExpression,
    ConsumerGroupTargetAssignmentMember,
    ConsumerGroupTargetAssignmentMetadata,
    decode_consumer_record,
    encode_consumer_record,
)
from ottla.model import Uuid
from ottla.wire import DecodeError, decode, encode
from ottla.wire.messages.group_metadata_key import GroupMetadataKey
from ottla.wire.messages.group_metadata_value import GroupMetadataValue, MemberMetadata
from ottla.wire.messages.legacy_offset_commit_value import LegacyOffsetCommitValue
from ottla.wire.messages.offset_commit_key import OffsetCommitKey
from ottla.wire.messages.offset_commit_value import OffsetCommitValue

NO_PRODUCER: Final = -1
NO_EXPIRY: Final = -1
NO_LEADER_EPOCH: Final = -1

_TYPE = struct.Struct(">h")
_LEGACY_OFFSET_COMMIT = 0
_OFFSET_COMMIT = 1
_GROUP_METADATA = 2
_GROUP_METADATA_VERSION = 3
_OFFSET_COMMIT_VERSION = 4
_OFFSET_COMMIT_VERSION_WITH_EXPIRY = 1


class GroupKind(StrEnum):
    """The type of a group, by its name in Apache Kafka."""

    CLASSIC = "classic"
    CONSUMER = "consumer"
    SHARE = "share"
    STREAMS = "streams"


class OffsetKey(NamedTuple):
    group_id: str
    topic: str
    partition: int


class CommittedOffset(NamedTuple):
    """One committed offset. ``expire_timestamp`` is set only if the commit request contained a retention."""

    offset: int
    leader_epoch: int
    metadata: str
    commit_timestamp: int
    expire_timestamp: int = NO_EXPIRY
    topic_id: Uuid = Uuid.ZERO


class OffsetRecord(NamedTuple):
    """A committed offset, or its removal (``value is None``). With a producer id it is part of a transaction."""

    key: OffsetKey
    value: CommittedOffset | None
    producer_id: int = NO_PRODUCER


class StoredMember(Struct, frozen=True, kw_only=True):
    member_id: str
    group_instance_id: str | None
    client_id: str
    client_host: str
    rebalance_timeout_ms: int
    session_timeout_ms: int
    subscription: bytes
    assignment: bytes


class StoredGroup(Struct, frozen=True, kw_only=True):
    """A classic group as it was at the end of its last complete rebalance."""

    protocol_type: str
    generation: int
    protocol: str | None
    leader: str | None
    state_timestamp: int
    members: tuple[StoredMember, ...] = ()


class ClassicGroupRecord(NamedTuple):
    group_id: str
    value: StoredGroup | None


class MessageRecord(NamedTuple):
    """A record of a share or streams group, as its generated key and value messages. A tombstone has no value."""

    key: Any
    value: Any

    @property
    def group_id(self) -> str:
        group_id: str = self.key.group_id
        return group_id

    @property
    def kind(self) -> GroupKind:
        return _MESSAGE_KINDS[self.key.API_KEY]


class TransactionMarker(NamedTuple):
    """The end of a producer's transaction: its pending offsets become visible if ``committed``, else are dropped."""

    producer_id: int
    committed: bool


type ShardRecord = OffsetRecord | ClassicGroupRecord | ConsumerGroupRecord | MessageRecord | TransactionMarker
CONSUMER_GROUP_RECORDS: Final = (
    ConsumerGroupMetadata,
    ConsumerGroupPartitionMetadata,
    ConsumerGroupMemberMetadata,
    ConsumerGroupTargetAssignmentMetadata,
    ConsumerGroupTargetAssignmentMember,
    ConsumerGroupCurrentMemberAssignment,
    ConsumerGroupRegularExpression,
)

_MESSAGE_KINDS: Final = {
    **dict.fromkeys((10, 11, 12, 13, 14, 15), GroupKind.SHARE),
    **dict.fromkeys((17, 19, 20, 21, 22, 23), GroupKind.STREAMS),
}


def encode_record(record: ShardRecord) -> tuple[bytes, bytes | None]:
    """Return the bytes of key and value. Transaction markers are control batches and cannot be encoded here."""
    match record:
        case OffsetRecord():
            return _encode_offset(record)
        case ClassicGroupRecord():
            return _encode_group(record)
        case MessageRecord():
            return _encode_messages(record)
        case TransactionMarker():
            raise AssertionError("a transaction marker is a control batch")
        case _:
            return encode_consumer_record(record)


def decode_record(key: bytes, value: bytes | None, producer_id: int = NO_PRODUCER) -> ShardRecord | None:
    """Decode a record; return ``None`` for an unknown type. Raises ``DecodeError`` for damaged bytes."""
    if len(key) < 2:
        raise DecodeError("a coordinator record's key begins with its type")
    (kind,) = _TYPE.unpack_from(key)
    if kind in (_LEGACY_OFFSET_COMMIT, _OFFSET_COMMIT):
        return _decode_offset(key, value, producer_id)
    if kind == _GROUP_METADATA:
        return _decode_group(key, value)
    if kind in _MESSAGE_KINDS:
        return _decode_messages(kind, key, value)
    return decode_consumer_record(kind, key, value)


def _encode_offset(record: OffsetRecord) -> tuple[bytes, bytes | None]:
    group_id, topic, partition = record.key
    key = _TYPE.pack(_OFFSET_COMMIT) + encode(OffsetCommitKey(group=group_id, topic=topic, partition=partition), 0)
    committed = record.value
    if committed is None:
        return key, None
    version = _OFFSET_COMMIT_VERSION
    if committed.expire_timestamp != NO_EXPIRY:
        version = _OFFSET_COMMIT_VERSION_WITH_EXPIRY
    value = OffsetCommitValue(
        offset=committed.offset,
        leader_epoch=committed.leader_epoch,
        metadata=committed.metadata,
        commit_timestamp=committed.commit_timestamp,
        expire_timestamp=committed.expire_timestamp,
        topic_id=committed.topic_id,
    )
    return key, _TYPE.pack(version) + encode(value, version)


def _decode_offset(key: bytes, value: bytes | None, producer_id: int) -> OffsetRecord:
    name = decode(OffsetCommitKey, memoryview(key)[2:], 0)
    offset_key = OffsetKey(name.group, name.topic, name.partition)
    if value is None:
        return OffsetRecord(offset_key, None, producer_id)
    if _TYPE.unpack_from(key)[0] == _LEGACY_OFFSET_COMMIT:
        legacy = decode(LegacyOffsetCommitValue, memoryview(value)[2:], _version(value))
        committed = CommittedOffset(legacy.offset, NO_LEADER_EPOCH, legacy.metadata, legacy.commit_timestamp)
        return OffsetRecord(offset_key, committed, producer_id)
    stored = decode(OffsetCommitValue, memoryview(value)[2:], _version(value))
    return OffsetRecord(
        offset_key,
        CommittedOffset(
            stored.offset,
            stored.leader_epoch,
            stored.metadata,
            stored.commit_timestamp,
            stored.expire_timestamp,
            stored.topic_id,
        ),
        producer_id,
    )


def _encode_group(record: ClassicGroupRecord) -> tuple[bytes, bytes | None]:
    key = _TYPE.pack(_GROUP_METADATA) + encode(GroupMetadataKey(group=record.group_id), 0)
    stored = record.value
    if stored is None:
        return key, None
    value = GroupMetadataValue(
        protocol_type=stored.protocol_type,
        generation=stored.generation,
        protocol=stored.protocol,
        leader=stored.leader,
        current_state_timestamp=stored.state_timestamp,
        members=[
            MemberMetadata(
                member_id=member.member_id,
                group_instance_id=member.group_instance_id,
                client_id=member.client_id,
                client_host=member.client_host,
                rebalance_timeout=member.rebalance_timeout_ms,
                session_timeout=member.session_timeout_ms,
                subscription=member.subscription,
                assignment=member.assignment,
            )
            for member in stored.members
        ],
    )
    return key, _TYPE.pack(_GROUP_METADATA_VERSION) + encode(value, _GROUP_METADATA_VERSION)


def _decode_group(key: bytes, value: bytes | None) -> ClassicGroupRecord:
    group_id = decode(GroupMetadataKey, memoryview(key)[2:], 0).group
    if value is None:
        return ClassicGroupRecord(group_id, None)
    stored = decode(GroupMetadataValue, memoryview(value)[2:], _version(value))
    return ClassicGroupRecord(
        group_id,
        StoredGroup(
            protocol_type=stored.protocol_type,
            generation=stored.generation,
            protocol=stored.protocol,
            leader=stored.leader,
            state_timestamp=stored.current_state_timestamp,
            members=tuple(_stored_member(member) for member in stored.members),
        ),
    )


def _stored_member(member: MemberMetadata) -> StoredMember:
    rebalance_timeout = member.rebalance_timeout
    return StoredMember(
        member_id=member.member_id,
        group_instance_id=member.group_instance_id,
        client_id=member.client_id,
        client_host=member.client_host,
        rebalance_timeout_ms=member.session_timeout if rebalance_timeout == -1 else rebalance_timeout,
        session_timeout_ms=member.session_timeout,
        subscription=member.subscription,
        assignment=member.assignment,
    )


def _encode_messages(record: MessageRecord) -> tuple[bytes, bytes | None]:
    key = _TYPE.pack(record.key.API_KEY) + encode(record.key, 0)
    return key, None if record.value is None else _TYPE.pack(0) + encode(record.value, 0)


def _decode_messages(record_type: int, key: bytes, value: bytes | None) -> MessageRecord:
    key_type, value_type = _messages_of(_MESSAGE_KINDS[record_type])[record_type]
    return MessageRecord(
        decode(key_type, memoryview(key)[2:], 0),
        None if value is None else decode(value_type, memoryview(value)[2:], _version(value)),
    )


def _messages_of(kind: GroupKind) -> Mapping[int, tuple[Any, Any]]:
    if kind is GroupKind.SHARE:
        from ottla.groups.share import messages as share  # noqa: PLC0415

        return share.MESSAGES
    from ottla.groups.streams import messages as streams  # noqa: PLC0415

    return streams.MESSAGES


def _version(value: bytes) -> int:
    if len(value) < 2:
        raise DecodeError("a coordinator record's value begins with its version")
    version: int = _TYPE.unpack_from(value)[0]
    return version
