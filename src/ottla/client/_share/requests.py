"""The settings of a share consumer, and its ShareFetch and ShareAcknowledge requests. No I/O."""

from collections import defaultdict
from collections.abc import Iterable
from typing import Final

from msgspec import Struct

from ottla.client._share.ledger import AckRanges, TopicIdPartition
from ottla.model import Uuid
from ottla.wire.messages import share_acknowledge_request as acknowledge
from ottla.wire.messages import share_fetch_request as fetch

RENEW_VERSION: Final = 2
"""From this version on (Apache Kafka 4.2), locks can be renewed (KIP-1222) and ``max_records`` be strict (KIP-1206)."""


class ShareSettings(Struct, frozen=True, kw_only=True):
    """The identity and the limits of one member."""

    group_id: str
    member_id: str
    topics: tuple[str, ...]
    rack: str
    max_wait_ms: int
    min_bytes: int
    max_bytes: int
    check_crcs: bool
    api_seconds: float
    metadata_seconds: float
    poll_interval_seconds: float


def fetch_request(
    settings: ShareSettings,
    wanted: frozenset[TopicIdPartition],
    in_session: frozenset[TopicIdPartition],
    acks: AckRanges,
) -> fetch.ShareFetchRequest:
    """Return a request that carries ``acks``, and changes the session's partitions to ``wanted``."""
    request = fetch.ShareFetchRequest(
        group_id=settings.group_id,
        member_id=settings.member_id,
        min_bytes=settings.min_bytes,
        max_bytes=settings.max_bytes,
    )
    for topic_id, partitions in _by_topic((wanted - in_session) | acks.keys()).items():
        topic = fetch.FetchTopic(topic_id=topic_id)
        for partition in partitions:
            batches = [
                fetch.AcknowledgementBatch(first_offset=first, last_offset=last, acknowledge_types=[type_])
                for first, last, type_ in acks.get(partition, ())
            ]
            topic.partitions.append(
                fetch.FetchPartition(partition_index=partition.partition, acknowledgement_batches=batches)
            )
        request.topics.append(topic)
    request.forgotten_topics_data = [
        fetch.ForgottenTopic(topic_id=topic_id, partitions=[partition.partition for partition in partitions])
        for topic_id, partitions in _by_topic(in_session - wanted).items()
    ]
    return request


def acknowledge_request(settings: ShareSettings, acks: AckRanges) -> acknowledge.ShareAcknowledgeRequest:
    """Return a request that carries ``acks``."""
    request = acknowledge.ShareAcknowledgeRequest(group_id=settings.group_id, member_id=settings.member_id)
    for topic_id, partitions in _by_topic(acks).items():
        topic = acknowledge.AcknowledgeTopic(topic_id=topic_id)
        for partition in partitions:
            batches = [
                acknowledge.AcknowledgementBatch(first_offset=first, last_offset=last, acknowledge_types=[type_])
                for first, last, type_ in acks[partition]
            ]
            topic.partitions.append(
                acknowledge.AcknowledgePartition(partition_index=partition.partition, acknowledgement_batches=batches)
            )
        request.topics.append(topic)
    return request


def _by_topic(partitions: Iterable[TopicIdPartition]) -> dict[Uuid, list[TopicIdPartition]]:
    topics = defaultdict(list)
    for partition in sorted(partitions):
        topics[partition.topic_id].append(partition)
    return topics
