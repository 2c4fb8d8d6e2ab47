"""The headers and the settings of a share group's dead letters (KIP-1191), for the broker and the worker."""

from collections.abc import Iterable, Sequence
from typing import Final

from ottla.model import TopicPartition
from ottla.wire.conditions import rename_unchecked

type Header = tuple[str, bytes | None]

TOPIC_NAME: Final = "errors.deadletterqueue.topic.name"
COPY_RECORD: Final = "errors.deadletterqueue.copy.record.enable"
TOPIC_ENABLE: Final = "errors.deadletterqueue.group.enable"
"""A setting of the dead-letter topic. The two above are the group's."""

HEADER_PREFIX: Final = "__dlq.errors."
REJECTED: Final = "Offset rejected by client."
EXHAUSTED: Final = "Offset delivery count exceeded the threshold."
COPY_OMITTED: Final = f"{HEADER_PREFIX}copy.omitted"
"""Ottla's header for a dead letter that should have the record's key and value, but cannot."""


def context_headers(
    group_id: str, source: TopicPartition, offset: int, *, delivery_count: int, is_rejected: bool
) -> tuple[Header, ...]:
    """Return the headers that name the source record, and the reason why it was given up."""
    facts = {
        "topic": source.topic,
        "partition": source.partition,
        "offset": offset,
        "group": group_id,
        "delivery.count": delivery_count,
        "message": REJECTED if is_rejected else EXHAUSTED,
    }
    return tuple((HEADER_PREFIX + name, str(fact).encode()) for name, fact in facts.items())


def with_context(own: Iterable[Header], context: Sequence[Header]) -> list[Header]:
    """Return the headers of a dead letter with a copy. ``context`` replaces that of an earlier dead letter."""
    kept = [(name, value) for name, value in rename_unchecked(own) if not name.startswith(HEADER_PREFIX)]
    return [*kept, *context]
