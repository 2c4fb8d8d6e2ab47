"""The offsets topic, in the format of Java's workers: how far each source has read."""

from typing import Any

from ottla.connect.runtime.stored_json import set_or_delete
from ottla.connect.tasks.offsets import partition_key, read_offset_record
from ottla.services.topic_machine import TopicRecord


class Offsets:
    """By connector and source partition."""

    def __init__(self) -> None:
        self._offsets: dict[str, dict[bytes, dict[str, Any]]] = {}

    def every(self, connector: str) -> list[dict[str, Any]]:
        """Return all offsets of a connector, as the REST API has them."""
        return list(self._offsets.get(connector, {}).values())

    def apply(self, record: TopicRecord, offset: int) -> None:
        """Fold one record of the topic. Raises ``ValueError`` for one that is not understood."""
        del offset
        connector, partition, value = read_offset_record(record)
        entry = None if value is None else {"partition": partition, "offset": value}
        set_or_delete(self._offsets.setdefault(connector, {}), partition_key(partition), entry)
