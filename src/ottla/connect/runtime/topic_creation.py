"""The topics that a source writes to, created as its settings ``topic.creation.default.*`` say.

Without such settings a topic is created by the brokers, where they do that.
"""

from collections.abc import Iterable, Mapping
from typing import Any, Final

from ottla.client import Admin, ErrorCode, KafkaError, NewTopic

PREFIX: Final = "topic.creation.default."
PARTITIONS: Final = "partitions"
REPLICATION: Final = "replication.factor"


class TopicCreation:
    """Creates each topic once."""

    def __init__(self, config: Mapping[str, str], clients: Mapping[str, Any]) -> None:
        self._clients = clients
        self._settings = {key.removeprefix(PREFIX): value for key, value in config.items() if key.startswith(PREFIX)}
        self._known: set[str] = set()

    async def ensure(self, names: Iterable[str]) -> None:
        """Create topics that are missing. Raises ``KafkaError``."""
        new = set(names) - self._known
        if not new or not self._settings:
            return
        async with Admin.from_config(self._clients) as admin:
            # Without the Create ACL, creating a topic that exists fails with TOPIC_AUTHORIZATION_FAILED.
            missing = new - {topic.name for topic in await admin.list_topics(internal=True)}
            topics = [self._described(name) for name in sorted(missing)]
            results = await admin.create_topics(topics) if topics else {}
            for result in results.values():
                if isinstance(result, KafkaError) and result.code is not ErrorCode.TOPIC_ALREADY_EXISTS:
                    raise result
        self._known |= new

    def _described(self, name: str) -> NewTopic:
        return NewTopic(
            name,
            partitions=int(self._settings.get(PARTITIONS, -1)),
            replication_factor=int(self._settings.get(REPLICATION, -1)),
            config={key: value for key, value in self._settings.items() if key not in (PARTITIONS, REPLICATION)},
        )
