"""The difference between two images that are not neighbours: for listeners that begin late or get a snapshot."""

from collections.abc import Mapping

from ottla.metadata.delta import ImageDelta, TopicDelta
from ottla.metadata.image import ClusterImage


def difference(before: ClusterImage, after: ClusterImage) -> ImageDelta:
    """Return the delta that describes ``after`` to a listener that knows ``before``. Do not call its ``finish``."""
    delta = ImageDelta(before)
    for topic_id, topic in after.topics_by_id.items():
        known = before.topics_by_id.get(topic_id)
        old = () if known is None else known.partitions
        changed = {
            index: partition
            for index, partition in enumerate(topic.partitions)
            if index >= len(old) or old[index] != partition
        }
        if known is None or changed:
            delta.topics[topic_id] = TopicDelta(name=topic.name, topic_id=topic_id, before=known, changed=changed)
    for topic_id, topic in before.topics_by_id.items():
        if topic_id not in after.topics_by_id:
            delta.deleted_topics[topic_id] = topic
    delta.changed_configs = _changed(before.configs, after.configs)
    delta.changed_brokers = _changed(before.brokers, after.brokers)
    delta.changed_features = _changed(before.features, after.features)
    return delta


def _changed[KeyT](before: Mapping[KeyT, object], after: Mapping[KeyT, object]) -> dict[KeyT, None]:
    return {key: None for key in {**before, **after} if before.get(key) != after.get(key)}
