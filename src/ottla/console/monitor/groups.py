"""The rows of all consumer groups: state, lag and rates."""

from collections.abc import Mapping

from msgspec import Struct

from ottla.client import TopicPartition
from ottla.client._internal import ClusterSnapshot


class TopicLag(Struct, frozen=True, kw_only=True, gc=False):
    """The progress of a group in one topic. ``rate`` is in committed offsets per second."""

    topic: str
    lag: int
    rate: float


class GroupSummary(Struct, frozen=True, kw_only=True, gc=False):
    """A row of the group list. ``lag`` is None if the coordinator returns an error, and does not include the
    ``unknown`` partitions, whose leader is missing or does not respond."""

    name: str
    type: str
    state: str
    members: int
    lag: int | None
    unknown: int
    rate: float
    topics: list[TopicLag]


def committed_offsets(snapshot: ClusterSnapshot) -> dict[tuple[str, TopicPartition], int]:
    """Return the committed offsets by group and partition."""
    return {
        (name, partition): offset
        for name, group in snapshot.groups.items()
        for partition, offset in group.offsets.items()
    }


def summarize_groups(
    snapshot: ClusterSnapshot, rates: Mapping[tuple[str, TopicPartition], float]
) -> dict[str, GroupSummary]:
    """Return the consumer groups by name. A partition that was deleted has no lag."""
    partitions = {topic.name: topic.partitions for topic in snapshot.topics}
    summaries = {}
    for name, group in sorted(snapshot.groups.items()):
        if group.protocol_type not in ("consumer", ""):
            continue
        lags: dict[str, int] = {}
        topic_rates: dict[str, float] = {}
        unknown = 0
        for partition, offset in group.offsets.items():
            topic, end = partition.topic, snapshot.end_offsets.get(partition)
            unknown += end is None and partition.partition in partitions.get(topic, ())
            lags[topic] = lags.get(topic, 0) + max(0, (end or 0) - offset)
            topic_rates[topic] = topic_rates.get(topic, 0) + rates.get((name, partition), 0)
        summaries[name] = GroupSummary(
            name=name,
            type=group.type,
            state=group.state,
            members=group.members or 0,
            lag=None if group.has_error else sum(lags.values()),
            unknown=unknown,
            rate=sum(topic_rates.values()),
            topics=[TopicLag(topic=topic, lag=lag, rate=topic_rates[topic]) for topic, lag in sorted(lags.items())],
        )
    return summaries
