"""The creation of topics that a connector writes to with a client of its own."""

from collections.abc import Iterable

from ottla.client import ErrorCode, KafkaError, NewTopic
from ottla.client.sync import Admin


def replication_factor(admin: Admin, wanted: int) -> int:
    return min(wanted, len(admin.describe_cluster().brokers))


def create_topics(admin: Admin, topics: Iterable[NewTopic]) -> None:
    """Create topics, which another task may just have done. Raises ``KafkaError``."""
    for result in admin.create_topics(topics).values():
        if isinstance(result, KafkaError) and result.code is not ErrorCode.TOPIC_ALREADY_EXISTS:
            raise result
