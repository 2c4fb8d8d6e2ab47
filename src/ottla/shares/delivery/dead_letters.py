"""The records of a dead-letter topic, and the topics that may be one (KIP-1191)."""

from collections.abc import Mapping
from typing import Final

from msgspec import Struct, field

from ottla.config.groups.share import ShareGroupConfig
from ottla.config.log import LogConfig
from ottla.model import TopicPartition
from ottla.records.batch import BATCH_OVERHEAD
from ottla.records.builder import BatchBuilder, record_size_max
from ottla.records.reader import Header, Record
from ottla.shares.delivery.ledger import Undeliverable
from ottla.wire.conditions import rename_unchecked
from ottla.wire.errors import ErrorCode, KafkaError

TOPIC_ENABLE: Final = "errors.deadletterqueue.group.enable"
HEADER_PREFIX: Final = "__dlq.errors."
REJECTED: Final = "Offset rejected by client."
EXHAUSTED: Final = "Offset delivery count exceeded the threshold."
COPY_OMITTED: Final = f"{HEADER_PREFIX}copy.omitted"
"""Ottla's header for a dead letter that should have the record's key and value, but cannot."""


def check_topic(group: ShareGroupConfig, topic: LogConfig | None) -> None:
    """Raise ``KafkaError`` unless the group may write to its dead-letter topic, or create it if ``topic`` is None.

    The broker writes with its own permissions, so these rules keep a group from writing to any topic.
    """
    name, prefix = group.dead_letter_topic, group.dead_letter_topic_prefix
    if name.startswith("__"):
        problem = "its name begins with __"
    elif not name.startswith(prefix):
        problem = f"its name does not begin with {prefix!r} (errors.deadletterqueue.topic.name.prefix)"
    elif topic is None and not group.dead_letter_auto_create:
        problem = f"it does not exist; create it with {TOPIC_ENABLE}=true"
    elif topic is not None and not topic.errors_deadletterqueue_group_enable:
        problem = f"it does not have {TOPIC_ENABLE}=true"
    else:
        return
    raise KafkaError(ErrorCode.INVALID_CONFIG, problem)


class DeadLetterBatch(Struct, kw_only=True):
    """Collects the dead letters of one share partition, up to the dead-letter topic's ``max.message.bytes``."""

    group_id: str
    source: TopicPartition
    bytes_max: int
    now_ms: int
    builder: BatchBuilder = field(default_factory=BatchBuilder)
    offsets: list[int] = []
    """The source offsets of the dead letters so far."""

    def add(self, offset: int, cause: Undeliverable, originals: Mapping[int, Record] | None) -> bool:
        """Add a dead letter, with a copy of its record unless ``originals`` is None. Return False if it has no room."""
        key, value, headers = self._content(offset, cause, originals)
        if self.offsets and self.builder.estimated_size + record_size_max(key, value, headers) > self.bytes_max:
            return False
        self.builder.append(self.now_ms, key, value, headers)
        self.offsets.append(offset)
        return True

    def _content(
        self, offset: int, cause: Undeliverable, originals: Mapping[int, Record] | None
    ) -> tuple[bytes | None, bytes | None, list[Header]]:
        facts = {
            "topic": self.source.topic,
            "partition": self.source.partition,
            "offset": offset,
            "group": self.group_id,
            "delivery.count": cause.delivery_count,
            "message": REJECTED if cause.is_rejected else EXHAUSTED,
        }
        context = {HEADER_PREFIX + name: str(fact).encode() for name, fact in facts.items()}
        if originals is None:
            return None, None, [*context.items()]
        record = originals.get(offset)
        if record is None:
            return None, None, [*context.items(), (COPY_OMITTED, b"The record is deleted or cannot be decoded.")]
        headers = [(name, value) for name, value in rename_unchecked(record.headers) if name not in context]
        headers += context.items()
        if BATCH_OVERHEAD + record_size_max(record.key, record.value, headers) > self.bytes_max:
            return None, None, [*context.items(), (COPY_OMITTED, b"The record exceeds max.message.bytes.")]
        return record.key, record.value, headers
