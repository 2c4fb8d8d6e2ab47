"""Under which names the progress of tasks is stored. They are those of Java's workers."""

from collections.abc import Mapping
from typing import Any

import msgspec

from ottla.connect.api.records import SourceOffset, SourcePartition
from ottla.services.topic_machine import TopicRecord


def partition_key(partition: SourcePartition) -> bytes:
    """Return the identity of a source partition, whatever the order of its entries."""
    return msgspec.json.encode(dict(partition), order="sorted")


def offset_record(connector: str, partition: SourcePartition, offset: SourceOffset | None) -> TopicRecord:
    """Return the record of the offsets topic that stores an offset, or for None the one that deletes it."""
    value = None if offset is None else msgspec.json.encode(offset)
    return TopicRecord(msgspec.json.encode([connector, partition]), value)


def read_offset_record(record: TopicRecord) -> tuple[str, dict[str, Any], dict[str, Any] | None]:
    """Return the arguments of ``offset_record``. Raises ``ValueError``."""
    connector, partition = msgspec.json.decode(record.key, type=tuple[str, dict[str, Any]])
    offset = None if record.value is None else msgspec.json.decode(record.value, type=dict[str, Any] | None)
    return connector, partition, offset


def transactional_id(group_id: str, connector: str, task: int) -> str:
    """Return the id of a source's producer."""
    return f"{group_id}-{connector}-{task}"


def sink_group(connector: str, consumer_settings: Mapping[str, Any]) -> str:
    """Return the consumer group that has the offsets of a sink."""
    return str(consumer_settings.get("group.id", f"connect-{connector}"))
