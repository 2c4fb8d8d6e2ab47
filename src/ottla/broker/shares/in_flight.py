"""A partition leader's answer to a request for the records in flight of a share group (``wire.in_flight``)."""

from ottla.broker.shares.service import Shares
from ottla.shares.state import SharePartitionKey
from ottla.wire.errors import KafkaError
from ottla.wire.in_flight import encode_completion_age, encode_in_flight, encode_wait
from ottla.wire.messages.describe_share_group_offsets_request import DescribeShareGroupOffsetsRequestGroup
from ottla.wire.messages.describe_share_group_offsets_response import (
    DescribeShareGroupOffsetsResponseGroup,
    DescribeShareGroupOffsetsResponsePartition,
    DescribeShareGroupOffsetsResponseTopic,
)


def describe_in_flight(
    shares: Shares, wanted: DescribeShareGroupOffsetsRequestGroup
) -> DescribeShareGroupOffsetsResponseGroup:
    """Return the number for each named partition, or an error if this broker does not lead it. No state is loaded."""
    topics = [
        DescribeShareGroupOffsetsResponseTopic(
            topic_name=topic.topic_name,
            partitions=[_partition(shares, wanted.group_id, topic.topic_name, number) for number in topic.partitions],
        )
        for topic in wanted.topics or ()
    ]
    return DescribeShareGroupOffsetsResponseGroup(group_id=wanted.group_id, topics=topics)


def _partition(shares: Shares, group_id: str, topic: str, number: int) -> DescribeShareGroupOffsetsResponsePartition:
    result = DescribeShareGroupOffsetsResponsePartition(partition_index=number, start_offset=-1, leader_epoch=-1)
    try:
        partition = shares.parts.partitions.get(topic, number)
        partition.require_leader()
    except KafkaError as error:
        result.error_code = error.code
        return result
    key = SharePartitionKey(group_id=group_id, topic_id=partition.topic_id, partition=number)
    if shares.delivery is None:
        result.unknown_tagged_fields = encode_in_flight(0)
    else:
        delivery = shares.delivery
        tags = encode_in_flight(delivery.acquired_count(key), delivery.dead_letter_error(key))
        tags += encode_wait(delivery.wait(key)) + encode_completion_age(delivery.completion_age_ms(key))
        result.unknown_tagged_fields = tuple(sorted(tags))
    return result
