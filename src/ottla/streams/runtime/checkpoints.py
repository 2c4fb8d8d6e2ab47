"""Detects that a changelog lost data which the committed input offsets depend on (docs/design/streams.md#checkpoints).

A task commits its input offsets with a checkpoint of each of its changelogs in the offsets' metadata. A changelog that
no longer covers its checkpoint cannot restore the state, and processing further would restart the totals.

Compaction and aborted transactions move neither end of a log, so they never look like a loss. Offsets without
checkpoints are trusted: those that an operator has reset, and those of Kafka Streams and of older releases.

An offset's metadata has the task's processor metadata (``operations/applications``), then the checkpoints, then the
number of its sub-topology for ``ottla streams``. That of older releases has a prefix and the checkpoints.
"""

import re
import struct
from base64 import b64decode, b64encode
from collections.abc import Iterable, Mapping
from typing import Any, Final, Literal
from zlib import crc32

from msgspec import Struct

from ottla.client import TopicPartition
from ottla.operations.applications.loss_counts import is_loss_key
from ottla.operations.applications.processor_metadata import (
    CHECKPOINT,
    PAYLOAD_BYTES_MAX,
    SUBTOPOLOGY,
    pack_processor_metadata,
    unpack_processor_metadata,
)
from ottla.streams.event_time.reorder import is_cursor_key
from ottla.streams.stores import StateError

DELETED: Final = "the topic was deleted"

_PREFIX: Final = "ottla-changelogs-1:"
_KAFKA_STREAMS: Final = re.compile(r"(?:A[Qg]A|A[fv]/)[A-Za-z0-9+/]{9,}={0,2}")
"""Base64 of the version 1 or 2 and a partition time."""


class Checkpoint(Struct, frozen=True, kw_only=True):
    """The topic id and the range of offsets of one changelog partition."""

    topic_id: bytes
    start_offset: int
    end_offset: int
    lost: bool = False
    """A write has revealed a loss. That write may have made the log long enough again to hide it."""


class ChangelogLostError(StateError):
    """A changelog lost data, so the state of a task cannot be restored. ``loss`` is the message without its advice."""

    def __init__(self, program: str, changelog: TopicPartition, reason: str) -> None:
        self.changelog = changelog
        self.loss = f"changelog {changelog.topic}-{changelog.partition} lost data: {reason}"
        super().__init__(
            f"{self.loss}. Stop all instances of the application. To rebuild its state from the input topics, run "
            f"`ottla streams reset {program}`. To continue with incomplete state, run "
            f"`ottla group seek {program} --to-group {program}`"
        )


def encode(
    checkpoints: Mapping[str, Checkpoint],
    processor_metadata: Mapping[str, int] | None = None,
    subtopology: int | None = None,
) -> str:
    """Return the metadata for a task's offsets: the checkpoints of its changelogs, and its processor metadata."""
    entries = [
        CHECKPOINT.pack(crc32(topic.encode()), entry.topic_id, entry.start_offset, entry.end_offset, entry.lost)
        for topic, entry in checkpoints.items()
    ]
    if not entries and not processor_metadata and subtopology is None:
        return ""
    packed = pack_processor_metadata(processor_metadata or {}, checkpoints=len(entries))
    fitting = max(0, PAYLOAD_BYTES_MAX - len(packed)) // CHECKPOINT.size
    trailer = b"" if subtopology is None else SUBTOPOLOGY.pack(subtopology)
    return b64encode(packed + b"".join(entries[:fitting]) + trailer).decode()


def decode_processor_metadata(metadata: Iterable[str]) -> dict[str, int]:
    """Return the processor metadata in a task's committed offsets. Values never decrease, so the highest counts."""
    processor_metadata: dict[str, int] = {}
    for text in metadata:
        for name, value in _parse(text).processor_metadata.items():
            processor_metadata[name] = max(value, processor_metadata.get(name, value))
    return processor_metadata


def decode_task_metadata(metadata: Mapping[str, str]) -> dict[str, int]:
    """Like ``decode_processor_metadata``, by input topic. A cursor counts only with its own topic's offset."""
    processor_metadata = {
        name: value for name, value in decode_processor_metadata(metadata.values()).items() if not is_cursor_key(name)
    }
    for topic, text in metadata.items():
        processor_metadata |= {
            name: value for name, value in _parse(text).processor_metadata.items() if is_cursor_key(name, topic)
        }
    return processor_metadata


def decode(metadata: str, topic: str) -> Checkpoint | None:
    """Return the checkpoint of a changelog from an offset's metadata, or None if that has none."""
    for name_crc, topic_id, start_offset, end_offset, lost in _parse(metadata).entries:
        if name_crc == crc32(topic.encode()):
            return Checkpoint(topic_id=topic_id, start_offset=start_offset, end_offset=end_offset, lost=lost)
    return None


def with_topic_ids(metadata: str, new_ids: Mapping[bytes, bytes]) -> str:
    """Return the metadata for a restored cluster, in which the changelogs have ``new_ids`` in place of their keys."""
    old_ids = [topic_id for _, topic_id, *_ in _parse(metadata).entries if topic_id in new_ids]
    if not old_ids:
        return metadata
    data = b64decode(metadata.removeprefix(_PREFIX))
    for topic_id in old_ids:
        data = data.replace(topic_id, new_ids[topic_id])
    prefix = _PREFIX if metadata.startswith(_PREFIX) else ""
    return prefix + b64encode(data).decode()


def has_checkpoints(metadata: str) -> bool:
    return bool(_parse(metadata).entries)


def is_full(metadata: str) -> bool:
    """Return True if the metadata had no room for another checkpoint, so that some may be missing."""
    return len(metadata) // 4 * 3 + CHECKPOINT.size > PAYLOAD_BYTES_MAX


def decode_subtopology(metadata: str) -> int | None:
    """Return the sub-topology of the task that has committed an offset, if its metadata tells."""
    return _parse(metadata).subtopology


def library_of(metadata: str) -> Literal["ottla", "kafka-streams"] | None:
    """Return the library that has committed an offset, or None if it is not a streams application's."""
    parsed = _parse(metadata)
    if parsed.entries or parsed.subtopology is not None or any(map(is_loss_key, parsed.processor_metadata)):
        return "ottla"
    return "kafka-streams" if _KAFKA_STREAMS.fullmatch(metadata) else None


def find_loss(committed: Checkpoint, present: Checkpoint, *, may_expire: bool) -> str | None:
    """Return how a changelog lost data since a commit, or None if it has all.

    ``may_expire``: the topic is configured to drop old state, so its start offset moves on purpose.
    """
    if committed.end_offset <= committed.start_offset:
        return None
    if present.topic_id != committed.topic_id:
        return DELETED
    if present.end_offset < committed.end_offset:
        return f"it ends at offset {present.end_offset}, but was committed up to offset {committed.end_offset}"
    if committed.lost:
        return f"it was truncated below the committed offset {committed.end_offset}"
    if present.start_offset > committed.start_offset and not may_expire:
        return f"its records before offset {present.start_offset} were deleted"
    return None


class _Metadata(Struct, frozen=True):
    processor_metadata: dict[str, int] = {}
    entries: list[tuple[Any, ...]] = []
    subtopology: int | None = None


def _parse(metadata: str) -> _Metadata:
    """Return the contents of an offset's metadata; none if it has another format."""
    try:
        data = b64decode(metadata.removeprefix(_PREFIX))
        processor_metadata, data = ({}, data) if metadata.startswith(_PREFIX) else unpack_processor_metadata(data)
        end = len(data) - len(data) % CHECKPOINT.size
        subtopology = SUBTOPOLOGY.unpack(data[end:])[0] if data[end:] else None
        return _Metadata(processor_metadata, list(CHECKPOINT.iter_unpack(data[:end])), subtopology)
    except ValueError, struct.error:
        return _Metadata()
