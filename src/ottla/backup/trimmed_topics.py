"""The topics whose records are deleted as a matter of routine, so that a backup does not take that for a loss. Pure."""

from ottla.model.delays import queue_of
from ottla.model.internal_topics import SHARE_GROUP_STATE, is_repartition_topic


def is_trimmed_by_its_reader(topic: str) -> bool:
    """Return True for a topic whose records are deleted because they are no longer needed."""
    return topic == SHARE_GROUP_STATE or is_repartition_topic(topic) or queue_of(topic) is not None
