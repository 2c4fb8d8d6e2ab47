"""Reads the records of a dead-letter topic: those of share groups, of Connect, and of streams applications. No I/O."""

import re
from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple, Self

from msgspec import Struct
from msgspec.structs import replace

from ottla.client._consumer.decode import ConsumerRecord
from ottla.model import TopicPartition
from ottla.model.delays import is_retry_topic, unwrap_retry
from ottla.wire.dead_letters import HEADER_PREFIX, Header

Record = ConsumerRecord[bytes, bytes]

REDRIVEN_FROM: Final = "ottla.redriven.from"
"""The header of a redriven job, with the id of its dead letter."""
_ERROR_HEADERS: Final = {
    HEADER_PREFIX: ("exception.class.name", "exception.message", "exception.stacktrace"),
    "__connect.errors.": ("exception.class.name", "exception.message", "exception.stacktrace"),
    "__streams.errors.": ("exception", "message", "stacktrace"),
}
"""For each writer's prefix, its names for the class of the exception, the message and the traceback."""


class DeadLetterId(NamedTuple):
    """The position of a dead letter in its own topic. As text it is ``TOPIC:PARTITION:OFFSET``."""

    topic: str
    partition: int
    offset: int

    @classmethod
    def parse(cls, text: str) -> Self:
        """Raise ``ValueError`` for any other text."""
        match = re.fullmatch(r"([\w.-]+):([0-9]{1,9}):([0-9]{1,18})", text)
        if match is None:
            raise ValueError(f"{text!r} is not the id of a dead letter, which has the form TOPIC:PARTITION:OFFSET")
        return cls(match[1], int(match[2]), int(match[3]))

    def __str__(self) -> str:
        return f"{self.topic}:{self.partition}:{self.offset}"


class DeadLetter(Struct, frozen=True, kw_only=True):
    """A job that was given up. A field is ``None`` if the writer of the dead letter has not recorded it."""

    id: str
    """``TOPIC:PARTITION:OFFSET`` of the dead letter itself."""
    timestamp: int
    """When it was written, in milliseconds."""
    group: str | None
    source_topic: str | None
    source_partition: int | None
    source_offset: int | None
    source_timestamp: int | None
    attempts: int | None
    reason: str | None
    """Kafka's text for a rejection, or for the delivery limit."""
    error_class: str | None
    error_message: str | None
    traceback: str | None
    key: bytes | None
    value: bytes | None
    headers: tuple[Header, ...]
    """The job's own headers, without those about the error."""
    missing: str | None = None
    """Why the job's key, value and headers are not available."""

    @property
    def error(self) -> str | None:
        """The exception as one text, or else the reason."""
        if self.error_class is None:
            return self.reason
        return f"{self.error_class}: {self.error_message}" if self.error_message else self.error_class

    @property
    def source(self) -> TopicPartition | None:
        if self.source_topic is None or self.source_partition is None or self.source_offset is None:
            return None
        return TopicPartition(self.source_topic, self.source_partition)


def letter_of(record: Record) -> DeadLetter:
    """Return the dead letter in a record. Any record is one, if only with unknown fields."""
    prefix = _last_prefix(record.headers)
    facts = _facts(record.headers, prefix)
    class_name, message, traceback = _ERROR_HEADERS[prefix]
    is_job = prefix == HEADER_PREFIX
    own = tuple(header for header in record.headers if not header[0].startswith(prefix))
    letter = DeadLetter(
        id=str(DeadLetterId(record.topic, record.partition, record.offset)),
        timestamp=record.timestamp,
        group=group_of(record),
        source_topic=facts.get("topic") or None,
        source_partition=_number(facts, "partition"),
        source_offset=_number(facts, "offset"),
        source_timestamp=_number(facts, "timestamp"),
        attempts=_number(facts, "delivery.count"),
        reason=facts.get("message") if is_job else None,
        error_class=facts.get(class_name),
        error_message=facts.get(message),
        traceback=facts.get(traceback),
        key=None,
        value=None,
        headers=(),
    )
    if is_job and letter.source is not None and record.key is None and record.value is None and not own:
        return replace(letter, missing="the dead letter has no copy of the job")
    return _with_job(letter, record, own)


def group_of(record: Record) -> str | None:
    """Return ``letter_of(record).group``, at a fraction of the cost."""
    group = dict(record.headers).get(_last_prefix(record.headers) + "group")
    return None if group is None else group.decode(errors="replace")


def with_source_record(letter: DeadLetter, record: Record | None) -> DeadLetter:
    """Return a dead letter that has no copy with the record at its source offset, if that is still its job."""
    # The topic may have been created again, or restored, and have another job at this offset.
    if record is not None and letter.source_timestamp is not None:
        is_same = record.timestamp == letter.source_timestamp
    else:
        is_same = record is not None and record.timestamp <= letter.timestamp
    if record is None or not is_same:
        position = f"offset {letter.source_offset} of {letter.source}"
        return replace(letter, missing=f"{letter.missing}, and the record at {position} is deleted")
    return _with_job(replace(letter, missing=None), record, record.headers)


def redriven_headers(letter: DeadLetter) -> tuple[Header, ...]:
    """Return the headers with which a job is sent again."""
    own = (
        header for header in letter.headers if header[0] != REDRIVEN_FROM and not header[0].startswith(HEADER_PREFIX)
    )
    return (*own, (REDRIVEN_FROM, letter.id.encode()))


def redriven_from(record: Record) -> str | None:
    """Return the id of the dead letter from which a record was redriven."""
    value = dict(record.headers).get(REDRIVEN_FROM)
    return None if value is None else value.decode(errors="replace")


def _with_job(letter: DeadLetter, record: Record, headers: tuple[Header, ...]) -> DeadLetter:
    retry, own = unwrap_retry(headers)
    letter = replace(letter, key=record.key, value=record.value, headers=own)
    if retry is None or not is_retry_topic(letter.source_topic or ""):
        return letter
    # The broker has given up a stored retry, and has named the retry topic.
    return replace(
        letter,
        source_topic=retry.topic,
        source_partition=retry.partition,
        source_offset=retry.offset,
        source_timestamp=retry.timestamp,
        attempts=retry.tries + (letter.attempts or 0),
    )


def _last_prefix(headers: tuple[Header, ...]) -> str:
    """Return the prefix of the last writer: its input may have been a dead letter of another."""
    for name, _ in reversed(headers):
        for prefix in _ERROR_HEADERS:
            if name.startswith(prefix):
                return prefix
    return HEADER_PREFIX


def _facts(headers: Iterable[Header], prefix: str) -> dict[str, str]:
    return {
        name.removeprefix(prefix): value.decode(errors="replace")
        for name, value in headers
        if value is not None and name.startswith(prefix)
    }


def _number(facts: Mapping[str, str], name: str) -> int | None:
    text = facts.get(name, "")
    return int(text) if re.fullmatch(r"[0-9]{1,18}", text) else None
