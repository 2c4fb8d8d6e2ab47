"""Validate the acknowledgements that a request has for one partition, and turn them into ranges of one type each."""

from collections.abc import Iterable
from enum import IntEnum
from itertools import groupby
from typing import NamedTuple

from ottla.shares.state import SharePartitionKey
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages import share_acknowledge_request, share_fetch_request

type AcknowledgementBatch = share_fetch_request.AcknowledgementBatch | share_acknowledge_request.AcknowledgementBatch
"""An acknowledgement as a request has it: with one type for all offsets, or one for each."""


class AcknowledgeType(IntEnum):
    GAP = 0
    """The offset has no record."""
    ACCEPT = 1
    RELEASE = 2
    REJECT = 3
    RENEW = 4
    """Extends the acquisition lock (KIP-1222)."""


class Acknowledgement(NamedTuple):
    """How a member has acknowledged the offsets ``[first, end)``."""

    first: int
    end: int
    type: AcknowledgeType


def batches_by_partition(
    group_id: str, topics: Iterable[share_fetch_request.FetchTopic | share_acknowledge_request.AcknowledgeTopic]
) -> dict[SharePartitionKey, list[AcknowledgementBatch]]:
    """Return every partition that a request names, with its acknowledgements."""
    batches: dict[SharePartitionKey, list[AcknowledgementBatch]] = {}
    for topic in topics:
        for partition in topic.partitions:
            key = SharePartitionKey(group_id, topic.topic_id, partition.partition_index)
            batches.setdefault(key, []).extend(partition.acknowledgement_batches)
    return batches


def read_acknowledgements(batches: Iterable[AcknowledgementBatch], *, may_renew: bool) -> list[Acknowledgement]:
    """Return sorted ranges that do not overlap. Raises ``KafkaError(INVALID_REQUEST)``."""
    type_max = AcknowledgeType.RENEW if may_renew else AcknowledgeType.REJECT
    acknowledgements = []
    offset = 0
    for batch in batches:
        types = batch.acknowledge_types
        size = batch.last_offset - batch.first_offset + 1
        if size <= 0 or batch.first_offset < offset:
            raise KafkaError(ErrorCode.INVALID_REQUEST, "The acknowledged offsets must ascend and must not overlap.")
        if len(types) not in (1, size):
            raise KafkaError(ErrorCode.INVALID_REQUEST, f"{size} offsets have {len(types)} acknowledge types.")
        offset = batch.first_offset
        for number, run in groupby(types):
            if not 0 <= number <= type_max:
                raise KafkaError(ErrorCode.INVALID_REQUEST, f"Acknowledge type {number} is not valid in this request.")
            end = offset + (size if len(types) == 1 else len(list(run)))
            acknowledgements.append(Acknowledgement(offset, end, AcknowledgeType(number)))
            offset = end
    return acknowledgements
