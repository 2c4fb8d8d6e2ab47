"""The settings that list moving replicas: a topic's throttled ones, and those that the balancer moves to a broker."""

from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from ottla.model.ids import TopicPartition

THROTTLED_REPLICAS: Final = ("leader.replication.throttled.replicas", "follower.replication.throttled.replicas")
"""A reassignment sets these on a topic, and removes them at its end. They name brokers of that cluster."""
INCOMING: Final = "ottla.balancer.incoming.replicas"


class IncomingReplica(NamedTuple):
    """One entry, written as TOPIC:PARTITION:SOURCE:REASON."""

    partition: TopicPartition
    source: int
    reason: str

    def __str__(self) -> str:
        return f"{self.partition.topic}:{self.partition.partition}:{self.source}:{self.reason}"


def parse_incoming(entries: Iterable[str]) -> Iterator[IncomingReplica]:
    """Yield the valid entries. Users can write the setting too, and the controller removes their invalid ones."""
    for entry in entries:
        match entry.split(":"):
            case [topic, index, source, reason] if index.isdecimal() and source.isdecimal():
                yield IncomingReplica(TopicPartition(topic, int(index)), int(source), reason)
