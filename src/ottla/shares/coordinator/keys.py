"""The text form of a share partition's key, and the partition of ``__share_group_state`` that stores its state."""

from functools import lru_cache

from ottla.model import Uuid
from ottla.model.partitioning import partition_for
from ottla.shares.state import SharePartitionKey
from ottla.wire.errors import ErrorCode, KafkaError


def format_key(key: SharePartitionKey) -> str:
    """Return the key for FindCoordinator, such as ``workers:4JXkUYqyQ0yFmGdnYBHnXw:3``."""
    return f"{key.group_id}:{key.topic_id}:{key.partition}"


def parse_key(text: str) -> SharePartitionKey:
    """Reverse ``format_key``. The group id may contain colons. Raises INVALID_REQUEST."""
    try:
        group_id, topic_id, partition = text.rsplit(":", 2)
        key = SharePartitionKey(group_id, Uuid.parse(topic_id), int(partition))
    except ValueError:
        raise KafkaError(ErrorCode.INVALID_REQUEST, "a share key has the form GROUP:TOPIC_ID:PARTITION") from None
    if not group_id.strip():
        raise KafkaError(ErrorCode.INVALID_REQUEST, "the group id of a share key cannot be empty")
    return key


@lru_cache(maxsize=4096)
def state_partition(key: SharePartitionKey, partitions: int) -> int:
    """Return the partition that stores the state of ``key``. It is cached because every acknowledgement needs it."""
    return partition_for(format_key(key), partitions)
