"""What a restore point lacks, and cannot guarantee, because partitions had no leader. Pure."""

from collections import defaultdict
from collections.abc import Sequence
from typing import Final

from ottla.backup.cut import moment_text
from ottla.backup.layout import Point, TopicState
from ottla.model import TopicPartition
from ottla.model.internal_topics import CONSUMER_OFFSETS, SHARE_GROUP_STATE, TRANSACTION_STATE
from ottla.operations.findings import shown_names
from ottla.services.state_topics import is_state_topic

_CONSEQUENCES: Final = {
    CONSUMER_OFFSETS: "Their groups have older offsets or none, so applications continue at least once.",
    TRANSACTION_STATE: "A transaction that was committing when its coordinator went offline may be incomplete.",
    SHARE_GROUP_STATE: "Their share groups repeat records.",
}


def offline_partitions(topics: Sequence[TopicState]) -> dict[TopicPartition, int]:
    """Return the ``complete_until_ms`` of each partition that was offline."""
    return {
        TopicPartition(topic.name, index): state.complete_until_ms
        for topic in topics
        for index, state in enumerate(topic.partitions)
        if state.complete_until_ms is not None
    }


def offline_omissions(topics: Sequence[TopicState]) -> list[str]:
    """Return an omission for each set of partitions that went offline together, and have the same consequence."""
    has_transactions = any(topic.name == TRANSACTION_STATE for topic in topics)
    groups: dict[tuple[int, str], list[str]] = defaultdict(list)
    for partition, until_ms in offline_partitions(topics).items():
        groups[until_ms, _consequence(partition.topic, has_transactions=has_transactions)].append(str(partition))
    omissions = []
    for (until_ms, consequence), names in groups.items():
        lack = f"their records after {moment_text(until_ms)}" if until_ms else "their records"
        omissions.append(f"These partitions were offline, and lack {lack}: {shown_names(names)}. {consequence}".strip())
    return omissions


def omissions_with(point: Point, restored: Sequence[TopicState]) -> list[str]:
    """Return a point's omissions for a restore, which may have fewer topics, or the logs of the next point."""
    own = offline_omissions(point.topics)
    return [omission for omission in point.omissions if omission not in own] + offline_omissions(restored)


def _consequence(topic: str, *, has_transactions: bool) -> str:
    if topic in _CONSEQUENCES:
        return _CONSEQUENCES[topic]
    if is_state_topic(topic):
        return "Schemas, connectors or queries may be older than the records of other topics."
    return "A transaction that wrote those records is restored without them." if has_transactions else ""
