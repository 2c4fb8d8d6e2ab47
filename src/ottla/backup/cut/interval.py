"""What the backup has seen of the cluster before and after a moment that is not a restore point.

Restore points and the samples of ``create --follow`` both list the topics and their offsets. All that the last one
before the moment has existed at the moment, and nothing that the first one after it lacks. Only the difference between
these two is left to timestamps and other evidence.
"""

from collections.abc import Iterator

from msgspec import Struct

from ottla.backup.layout import Point, Sample, TopicOffsets
from ottla.model import TopicPartition
from ottla.model.internal_topics import INTERNAL_TOPICS


class Observation(Struct, frozen=True, kw_only=True):
    """All topics, as they were listed after ``start_ms``."""

    start_ms: int
    topics: dict[str, TopicOffsets]

    def offsets(self, topic_id: str, partition: TopicPartition) -> range | None:
        """Return the offsets from the log start to the high watermark; None if the partition was not there."""
        topic = self.topics.get(partition.topic)
        if topic is None or topic.topic_id != topic_id or partition.partition >= len(topic.end_offsets):
            return None
        return range(topic.start_offsets[partition.partition], topic.end_offsets[partition.partition])


class Interval(Struct, frozen=True, kw_only=True):
    """The restore points around a moment, and the nearest observations. ``earlier`` is None before the first point."""

    earlier: Point | None
    later: Point
    before: Observation
    after: Observation

    @property
    def end_ms(self) -> int:
        return max(self.later.moment_ms, self.later.cut_ms)


def interval_around(moment_ms: int, earlier: Point | None, later: Point) -> Interval:
    before = Observation(start_ms=0, topics={}) if earlier is None else _observe(earlier)
    after = _observe(later)
    for sample, topics in _replay(later.samples):
        if sample.start_ms > moment_ms:
            after = _with_sample(after, sample, topics)
            break
        if earlier is not None and earlier.cut_ms < sample.start_ms and sample.end_ms < moment_ms:
            before = _with_sample(before, sample, topics)
    return Interval(earlier=earlier, later=later, before=before, after=after)


def _observe(point: Point) -> Observation:
    topics = {
        topic.name: TopicOffsets(
            topic_id=topic.topic_id,
            start_offsets=tuple(state.start_offset for state in topic.partitions),
            end_offsets=tuple(state.cut_offset for state in topic.partitions),
        )
        for topic in point.topics
    }
    return Observation(start_ms=point.moment_ms, topics=topics)


def _replay(samples: tuple[Sample, ...]) -> Iterator[tuple[Sample, dict[str, TopicOffsets]]]:
    """Yield each sample with all of its topics."""
    topics: dict[str, TopicOffsets] = {}
    for sample in samples:
        topics = {name: topic for name, topic in {**topics, **sample.changes}.items() if topic is not None}
        yield sample, topics


def _with_sample(known: Observation, sample: Sample, topics: dict[str, TopicOffsets]) -> Observation:
    """Return a sample as an observation. What it lacks is taken from ``known``, which is further from the moment."""
    # The coordinators' topics are not sampled: their records have the brokers' time.
    listed = {name: topic for name, topic in known.topics.items() if name in INTERNAL_TOPICS}
    for name, topic in topics.items():
        listed[name] = _with_offline(known, name, topic) if -1 in topic.end_offsets else topic
    return Observation(start_ms=sample.start_ms, topics=listed)


def _with_offline(known: Observation, name: str, topic: TopicOffsets) -> TopicOffsets:
    starts = list(topic.start_offsets)
    ends = list(topic.end_offsets)
    for index, end_offset in enumerate(topic.end_offsets):
        if end_offset < 0:
            offsets = known.offsets(topic.topic_id, TopicPartition(name, index))
            starts[index] = 0 if offsets is None else offsets.start
            ends[index] = 0 if offsets is None else offsets.stop
    return TopicOffsets(topic_id=topic.topic_id, start_offsets=tuple(starts), end_offsets=tuple(ends))
