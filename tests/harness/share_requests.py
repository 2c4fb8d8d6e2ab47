"""Raw ShareFetch and ShareAcknowledge requests of one member, which count the epochs of its session."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from ottla.model import Uuid
from ottla.wire.messages import share_acknowledge_request, share_fetch_request
from ottla.wire.messages.share_acknowledge_request import (
    AcknowledgePartition,
    AcknowledgeTopic,
    ShareAcknowledgeRequest,
)
from ottla.wire.messages.share_fetch_request import FetchPartition, FetchTopic, ShareFetchRequest

GAP, ACCEPT, RELEASE, REJECT, RENEW = range(5)
Verdict = tuple[int, ...]
"""A first offset, a last offset, and one acknowledge type for all or one for each."""
_LIMITS = {"max_wait_ms": 0, "min_bytes": 1, "max_bytes": 1 << 20, "max_records": 500, "batch_size": 500}


class ShareRequests:
    """Keywords replace fields. A request with its own `share_session_epoch` is not counted."""

    def __init__(self, group_id: str, member_id: str, topic_id: Uuid) -> None:
        self.epoch = 0
        self.topic_id = topic_id
        self._sender = {"group_id": group_id, "member_id": member_id}

    def fetch(self, *verdicts: Verdict, partitions: Iterable[int] = (0,), **fields: Any) -> ShareFetchRequest:
        batches = _batches(share_fetch_request.AcknowledgementBatch, verdicts)
        wanted = [FetchPartition(partition_index=index, acknowledgement_batches=batches) for index in partitions]
        topics = [FetchTopic(topic_id=self.topic_id, partitions=wanted)] if wanted else []
        return ShareFetchRequest(**_LIMITS | self._fields(topics, fields))

    def acknowledge(self, *verdicts: Verdict, partition: int = 0, **fields: Any) -> ShareAcknowledgeRequest:
        batches = _batches(share_acknowledge_request.AcknowledgementBatch, verdicts)
        wanted = [AcknowledgePartition(partition_index=partition, acknowledgement_batches=batches)]
        topics = [AcknowledgeTopic(topic_id=self.topic_id, partitions=wanted)] if batches else []
        return ShareAcknowledgeRequest(**self._fields(topics, fields))

    def _fields(self, topics: list[Any], fields: Mapping[str, Any]) -> dict[str, Any]:
        epoch = self.epoch
        if "share_session_epoch" not in fields:
            self.epoch += 1
        return {**self._sender, "share_session_epoch": epoch, "topics": topics, **fields}


def partitions_of(response: Any) -> list[Any]:
    return [partition for topic in response.responses for partition in topic.partitions]


def acquired_of(response: Any) -> list[tuple[int, int, int]]:
    """Return first offset, last offset and delivery count of each acquired range."""
    return [
        (acquired.first_offset, acquired.last_offset, acquired.delivery_count)
        for partition in partitions_of(response)
        for acquired in partition.acquired_records
    ]


def _batches(kind: Any, verdicts: Sequence[Verdict]) -> list[Any]:
    return [kind(first_offset=first, last_offset=last, acknowledge_types=types) for first, last, *types in verdicts]
