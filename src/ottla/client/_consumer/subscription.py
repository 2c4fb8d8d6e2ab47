"""The topics that a consumer reads: given by name, existing or not, or by a pattern."""

import asyncio
import re
from collections.abc import Callable, Collection, Sequence
from typing import Final

from ottla.client._cluster.cluster import Cluster, topic_error
from ottla.client._group.assignment import logger
from ottla.model import TopicPartition
from ottla.runtime.futures import wait_for
from ottla.wire.errors import KafkaError

MISSING_SECONDS: Final = 1.0


class Subscription:
    """Names or a pattern, and the matching topics of the cluster."""

    def __init__(
        self, cluster: Cluster, names: Sequence[str], pattern: re.Pattern[str] | None, *, exclude_internal: bool
    ) -> None:
        self._cluster = cluster
        self._exclude_internal = exclude_internal
        self.names = frozenset(names)
        self.pattern = pattern
        self.changed: Callable[[], None] | None = None
        """Called after each refresh: topics or partitions may have been created or deleted."""
        self.wake = asyncio.Event()
        """Set when a topic may have gone missing, or the consumer closes."""

    def __bool__(self) -> bool:
        return bool(self.names) or self.pattern is not None

    def topics(self) -> frozenset[str]:
        """Return the subscribed topics; for a pattern, the known topics that match."""
        pattern = self.pattern
        if pattern is None:
            return self.names
        known = (self._cluster.known_topic(name) for name in self._cluster.topic_names)
        return frozenset(
            topic.name
            for topic in known
            if topic is not None and pattern.fullmatch(topic.name) and not (self._exclude_internal and topic.internal)
        )

    def missing(self) -> frozenset[str]:
        """Return the subscribed names for which no topic is known."""
        return frozenset(name for name in self.names if self._cluster.known_topic(name) is None)

    async def refresh(self) -> None:
        """Refresh the metadata of the subscribed topics. Raises ``KafkaError`` for a topic that the consumer may not
        read.
        """
        self.wake.set()  # The names may be new.
        errors = await self._cluster.refresh(None if self.pattern is not None else self.names)
        for name, code in errors.items():
            if name in self.names and not code.retriable:
                raise topic_error(name, code)
        if self.changed is not None:
            self.changed()

    async def wait_missing(self, found: Callable[[Collection[TopicPartition]], None]) -> None:
        """Look for missing topics until all exist, and call ``found`` with their partitions.

        Raises ``KafkaError`` for a topic that the consumer may not read.
        """
        missing, warned = self.missing(), False
        while missing:
            await self._cluster.pause(MISSING_SECONDS)
            if self._cluster.closed:
                return
            try:
                errors = await self._cluster.refresh(missing)
            except (ConnectionError, KafkaError) as error:
                logger.info("looking for topics: %s", error)
                continue
            for name, code in errors.items():
                if not code.retriable:
                    raise topic_error(name, code)
            partitions = self._cluster.partitions(missing)
            if partitions:
                found(partitions)
            missing -= {partition.topic for partition in partitions}
            if missing and not warned:
                warned = True
                logger.warning("waiting for topics that do not exist yet: %s", ", ".join(sorted(missing)))

    async def watch_missing(self, closing: asyncio.Event) -> None:
        """Look for missing topics more often than metadata is refreshed, until ``closing``."""
        self._cluster.listeners.append(self.wake.set)
        while not closing.is_set():
            if not self.missing():
                self.wake.clear()
                await self.wake.wait()
                continue
            await wait_for(closing, MISSING_SECONDS)
            if self.missing():
                try:
                    await self.refresh()
                except (ConnectionError, KafkaError) as error:
                    logger.info("looking for topics: %s", error)


def checked_pattern(group: str | None, topics: Sequence[str], pattern: str | None) -> re.Pattern[str] | None:
    """Compile the pattern. Raises ``ValueError`` for arguments that exclude each other."""
    if isinstance(topics, str):
        raise ValueError(f"topics must be a sequence of names: [{topics!r}]")
    if topics and pattern is not None:
        raise ValueError("topics and pattern are mutually exclusive")
    if pattern is not None and group is None:
        raise ValueError("a pattern needs a group")
    return None if pattern is None else re.compile(pattern)
