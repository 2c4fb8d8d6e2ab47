"""The messages that members of a classic group exchange through the coordinator: subscription and assignment.

The format is Java's ``ConsumerProtocol``: a version, then the message; readers ignore the unknown fields of later
versions. The sticky assignors also put the previous assignment into ``user_data``, because members with the assignor
``sticky`` own no partitions while they join.
"""

import struct
from collections import defaultdict
from collections.abc import Iterable
from struct import Struct
from typing import Final

from ottla.client._group.assignors import ASSIGNORS, GroupMember
from ottla.model import TopicPartition
from ottla.wire import DecodeError, decode, encode
from ottla.wire.messages.consumer_protocol_assignment import ConsumerProtocolAssignment
from ottla.wire.messages.consumer_protocol_assignment import TopicPartition as AssignedTopic
from ottla.wire.messages.consumer_protocol_subscription import ConsumerProtocolSubscription
from ottla.wire.messages.consumer_protocol_subscription import TopicPartition as OwnedTopic

PROTOCOL_TYPE: Final = "consumer"


_VERSION: Final = Struct(">h")
_I32: Final = Struct(">i")
_SUBSCRIPTION_VERSION: Final = 3
_ASSIGNMENT_VERSION: Final = 3


def encode_subscription(
    assignor: str,
    topics: Iterable[str],
    owned: Iterable[TopicPartition],
    *,
    generation: int,
    rack: str = "",
    cooperative: bool = False,
    user_data: bytes | None = None,
) -> bytes:
    """Encode the data that a member sends to the leader for one assignor. Only members with cooperative assignors own
    partitions while they join.
    """
    owned = sorted(owned)
    if assignor == "sticky":
        user_data = _encode_sticky(owned, generation)
    elif assignor == "cooperative-sticky":
        user_data = _I32.pack(generation)
    message = ConsumerProtocolSubscription(
        topics=sorted(topics),
        user_data=user_data,
        owned_partitions=[OwnedTopic(topic=name, partitions=numbers) for name, numbers in _by_topic(owned)]
        if cooperative
        else [],
        generation_id=generation,
        rack_id=rack or None,
    )
    return _VERSION.pack(_SUBSCRIPTION_VERSION) + encode(message, _SUBSCRIPTION_VERSION)


def decode_subscription(assignor: str, member_id: str, instance_id: str | None, data: bytes) -> GroupMember:
    """Return the member that a subscription describes. Raises ``DecodeError``."""
    message = _decode(ConsumerProtocolSubscription, data, _SUBSCRIPTION_VERSION)
    owned = tuple(
        TopicPartition(topic.topic, number) for topic in message.owned_partitions for number in topic.partitions
    )
    generation = message.generation_id
    if assignor == "sticky" and message.user_data is not None:
        owned, generation = _decode_sticky(message.user_data)
    elif assignor == "cooperative-sticky" and generation < 0 and len(message.user_data or b"") >= _I32.size:
        (generation,) = _I32.unpack_from(message.user_data or b"")
    return GroupMember(
        member_id=member_id,
        instance_id=instance_id,
        topics=frozenset(message.topics),
        owned=owned,
        generation=generation,
        rack=message.rack_id or None,
        user_data=None if assignor in ASSIGNORS or message.user_data is None else bytes(message.user_data),
    )


def encode_assignment(partitions: Iterable[TopicPartition], user_data: bytes | None = None) -> bytes:
    """Encode the partitions that the leader assigns to a member."""
    message = ConsumerProtocolAssignment(
        assigned_partitions=[AssignedTopic(topic=name, partitions=numbers) for name, numbers in _by_topic(partitions)],
        user_data=user_data,
    )
    return _VERSION.pack(_ASSIGNMENT_VERSION) + encode(message, _ASSIGNMENT_VERSION)


def decode_assignment(data: bytes) -> frozenset[TopicPartition]:
    """Return the partitions assigned to a member; none for empty data. Raises ``DecodeError``."""
    if not data:
        return frozenset()
    message = _decode(ConsumerProtocolAssignment, data, _ASSIGNMENT_VERSION)
    return frozenset(
        TopicPartition(topic.topic, number) for topic in message.assigned_partitions for number in topic.partitions
    )


def decode_assignment_user_data(data: bytes) -> bytes | None:
    """Return what a custom assignor has added to an assignment. Raises ``DecodeError``."""
    user_data = _decode(ConsumerProtocolAssignment, data, _ASSIGNMENT_VERSION).user_data if data else None
    return None if user_data is None else bytes(user_data)


def _decode[M: (ConsumerProtocolSubscription, ConsumerProtocolAssignment)](
    kind: type[M], data: bytes, highest: int
) -> M:
    if len(data) < _VERSION.size:
        raise DecodeError(f"{len(data)} bytes hold no version")
    version = _VERSION.unpack_from(data)[0]
    if version < 0:
        raise DecodeError(f"version {version} of {kind.__name__}")
    return decode(kind, data[_VERSION.size :], min(version, highest), allow_trailing=True)


def _by_topic(partitions: Iterable[TopicPartition]) -> list[tuple[str, list[int]]]:
    numbers: defaultdict[str, list[int]] = defaultdict(list)
    for partition in sorted(partitions):
        numbers[partition.topic].append(partition.partition)
    return list(numbers.items())


def _encode_sticky(owned: Iterable[TopicPartition], generation: int) -> bytes:
    topics = _by_topic(owned)
    out = bytearray(_I32.pack(len(topics)))
    for name, numbers in topics:
        raw = name.encode()
        out += _VERSION.pack(len(raw)) + raw + _I32.pack(len(numbers))
        for number in numbers:
            out += _I32.pack(number)
    return bytes(out + _I32.pack(generation))


def _decode_sticky(data: bytes) -> tuple[tuple[TopicPartition, ...], int]:
    """Return the previous assignment and its generation. As in Java's client, data that cannot be read counts as no
    assignment.
    """
    owned: list[TopicPartition] = []
    try:
        (topics,) = _I32.unpack_from(data)
        position = 4
        for _ in range(topics):
            (size,) = _VERSION.unpack_from(data, position)
            name = data[position + 2 : position + 2 + size].decode()
            position += 2 + size
            (count,) = _I32.unpack_from(data, position)
            position += 4
            if not 0 <= count <= (len(data) - position) // 4:
                return (), -1
            owned += [TopicPartition(name, _I32.unpack_from(data, position + 4 * index)[0]) for index in range(count)]
            position += 4 * count
        generation = _I32.unpack_from(data, position)[0] if position + 4 <= len(data) else -1
    except ValueError, OverflowError, struct.error:
        return (), -1
    return tuple(owned), generation
