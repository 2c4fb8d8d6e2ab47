"""The rows of all consumer groups, share groups and streams groups: state, lag and rates."""

from collections.abc import Mapping

from msgspec import Struct

from ottla.client import TopicPartition
from ottla.client._internal import ClusterSnapshot
from ottla.operations.groups import total_if_known


class TopicLag(Struct, frozen=True, kw_only=True, gc=False):
    """The progress of a group in one topic. ``rate`` is in committed offsets per second."""

    topic: str
    lag: int
    rate: float | None


class GroupSummary(Struct, frozen=True, kw_only=True, gc=False):
    """A row of the group list. ``lag`` is None if the coordinator returns an error, and does not include the
    ``unknown`` partitions, whose leader is missing or does not respond. ``in_flight`` is None unless the group
    is a share group and all leaders report it."""

    name: str
    type: str
    state: str
    members: int
    lag: int | None
    unknown: int
    rate: float | None
    topics: list[TopicLag]
    in_flight: int | None = None


def committed_offsets(snapshot: ClusterSnapshot) -> dict[tuple[str, TopicPartition], int]:
    """Return the committed offsets by group and partition."""
    return {
        (name, partition): offset
        for name, group in snapshot.groups.items()
        for partition, offset in group.offsets.items()
    }


def summarize_groups(
    snapshot: ClusterSnapshot, rates: Mapping[tuple[str, TopicPartition], float] | None
) -> dict[str, GroupSummary]:
    """Return the groups that consume topics, by name. A partition that was deleted has no lag."""
    partitions = {topic.name: topic.partitions for topic in snapshot.topics}
    summaries = {}
    for name, group in sorted(snapshot.groups.items()):
        if group.protocol_type not in ("consumer", "share", "streams", ""):
            continue
        lags: dict[str, int] = {}
        topic_rates: dict[str, float] = {}
        unknown = 0
        for partition, lag in snapshot.lags(name).items():
            topic = partition.topic
            unknown += lag is None and partition.partition in partitions.get(topic, ())
            lags[topic] = lags.get(topic, 0) + (lag or 0)
            if rates is not None:
                topic_rates[topic] = topic_rates.get(topic, 0) + rates.get((name, partition), 0)
        summaries[name] = GroupSummary(
            name=name,
            type=group.type,
            state=group.state,
            members=group.members or 0,
            lag=None if group.has_error else sum(lags.values()),
            unknown=unknown,
            rate=None if rates is None else sum(topic_rates.values()),
            topics=[TopicLag(topic=topic, lag=lag, rate=topic_rates.get(topic)) for topic, lag in sorted(lags.items())],
            in_flight=total_if_known([group.in_flight.get(partition) for partition in group.backlog]),
        )
    return summaries
