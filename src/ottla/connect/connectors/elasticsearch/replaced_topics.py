"""Notices that an index which cannot be rebuilt has documents from another log than its topic's.

Offsets are the versions of documents, or a part of their IDs. After a restore they are used again for other records.
An index that the sink creates therefore has the ID of its first topic in the ``_meta`` of its mapping.
"""

from collections.abc import Mapping
from typing import Any, Final

from ottla.connect.api import SinkContext, SinkRecord
from ottla.connect.connectors.changes.rebuilding.positions import is_replaced, may_differ

_META: Final = "ottla_topic_ids"
_KEEP: Final = (
    f"write to a new index, or if keys are the IDs, remove _meta.{_META} from its mapping, set write.method=upsert, "
    "and restart the tasks"
)


class ReplacedTopics:
    """The indexes of one task. Methods raise ``KafkaError``."""

    def __init__(self, context: SinkContext) -> None:
        self.lines: dict[str, str] = {}
        """For the status, by index."""
        self._context = context

    def mapping_for(self, record: SinkRecord) -> dict[str, Any]:
        """Return the mapping of a new index that begins with this record."""
        topic = record.topic_partition.topic
        topic_id = self._context.input.topic_id(topic)
        return {} if topic_id is None else {"_meta": {_META: {topic: topic_id}}}

    def check(self, index: str, mapping: Mapping[str, Any]) -> None:
        """Name an index in the status if its topic has another ID now."""
        self.lines.pop(index, None)
        for topic, topic_id in (mapping.get("_meta", {}).get(_META) or {}).items():
            # The connector may have lost the right to describe a topic that it no longer reads.
            if topic in self._context.partition_counts and is_replaced(topic, topic_id, self._context.input):
                self.lines[index] = may_differ(f"index {index}", refill="delete the index", keep=_KEEP)
