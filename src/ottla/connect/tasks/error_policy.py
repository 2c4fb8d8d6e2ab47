"""What becomes of a bad record (KIP-298): it fails the task, or is skipped, logged and sent to the dead letter queue.

Only a record's own faults come here. An outage would fail every record alike, so it is never tolerated.
"""

import traceback
from collections import Counter
from collections.abc import Iterable, Mapping
from typing import Final, Literal

from msgspec import Struct

from ottla.client import ConsumerRecord, ProducerRecord
from ottla.connect.api.connector_settings import (
    ERRORS_DEADLETTERQUEUE_CONTEXT_HEADERS_ENABLE,
    ERRORS_DEADLETTERQUEUE_TOPIC_NAME,
    ERRORS_LOG_ENABLE,
    ERRORS_LOG_INCLUDE_MESSAGES,
    ERRORS_TOLERANCE,
)
from ottla.connect.api.errors import BadRecordError
from ottla.connect.config.connector_config import ConnectorConfig
from ottla.operations.applications.loss_counts import ERASED
from ottla.runtime.logging import get_logger

log = get_logger(__name__)

Stage = Literal[
    "TASK_POLL", "TASK_PUT", "TRANSFORMATION", "KEY_CONVERTER", "VALUE_CONVERTER", "HEADER_CONVERTER", "KAFKA_PRODUCE"
]
HEADER_PREFIX: Final = "__connect.errors."
HEADER_CHARACTERS_MAX: Final = 4000
"""A message may quote the whole record."""
RECORD_BYTES_MAX: Final = 1 << 20
"""The producer's default `max.request.size`."""
RECORD_OVERHEAD_BYTES: Final = 128
"""More than the batch header and the record's own fields take."""


class Failure(Struct, frozen=True, kw_only=True):
    """A bad record, and why it is bad."""

    stage: Stage
    class_name: str
    """Of the connector, transform or converter."""
    error: Exception
    summary: str
    """A sentence that names the record and the cause."""
    position: Mapping[str, object]
    key: bytes | None = None
    value: bytes | None = None
    headers: tuple[tuple[str, bytes | None], ...] = ()
    timestamp_ms: int | None = None

    @classmethod
    def of_consumed(
        cls, record: "ConsumerRecord[bytes, bytes]", stage: Stage, class_name: str, error: Exception, cause: str
    ) -> "Failure":
        """Return the failure of a sink's record. ``cause`` continues a sentence about the record."""
        return cls(
            stage=stage,
            class_name=class_name,
            error=error,
            summary=f"the record {record.topic}-{record.partition} at offset {record.offset} {cause}",
            position={"topic": record.topic, "partition": record.partition, "offset": record.offset},
            key=record.key,
            value=record.value,
            headers=record.headers,
            timestamp_ms=record.timestamp if record.timestamp >= 0 else None,
        )


class ErrorPolicy:
    """The settings ``errors.*`` of one task."""

    def __init__(self, config: ConnectorConfig, task: int, record_bytes_max: int = RECORD_BYTES_MAX) -> None:
        self.record_bytes_max = record_bytes_max
        self.tolerant: bool = config.values[ERRORS_TOLERANCE] == "all"
        self.topic: str = config.values[ERRORS_DEADLETTERQUEUE_TOPIC_NAME].strip()
        self.dead_letters: list[ProducerRecord] = []
        """They have to be written before the offsets of their records are committed."""
        self.skipped = 0
        self.left_out: Counter[str] = Counter()
        """By reason, the records that the connector has dropped under a setting of its own, or never got."""
        self._erasures: set[tuple[str, int, int]] = set()
        """The positions of the erasures that were not applied. A record may be converted twice."""
        self.warning: str | None = None
        """A loss that does not make its records bad. The task's status shows it."""
        self._config = config
        self._task = task

    def handle(self, failure: Failure) -> None:
        """Tolerate a bad record, or raise ``BadRecordError``."""
        if not self.tolerant:
            raise BadRecordError(failure.summary) from failure.error
        self.skipped += 1
        values = self._config.values
        if values[ERRORS_LOG_ENABLE]:
            shown: object = "set errors.log.include.messages=true to log it"
            if values[ERRORS_LOG_INCLUDE_MESSAGES]:
                shown = {"key": failure.key, "value": failure.value}
            reason = self._config.without_secrets(failure.summary)
            log.error("record skipped", connector=self._config.name, reason=reason, record=shown)
        if self.topic:
            headers = failure.headers
            if values[ERRORS_DEADLETTERQUEUE_CONTEXT_HEADERS_ENABLE] or self._config.connector.kind == "source":
                headers += self._context_headers(failure)
            value, room = failure.value, self.record_bytes_max - record_bytes(failure.key, None, headers)
            if value is not None and len(value) > room:
                headers += ((f"{HEADER_PREFIX}truncated.from.bytes", b"%d" % len(value)),)
                value = value[: max(0, room - RECORD_OVERHEAD_BYTES)]
            self.dead_letters.append(
                ProducerRecord(self.topic, value, failure.key, None, headers, failure.timestamp_ms)
            )

    def record_unapplied_erasure(self, tombstone: "ConsumerRecord[bytes, bytes]") -> None:
        """Count an erased key whose data the target keeps. It gets no dead letter, which would copy the key."""
        self._erasures.add((tombstone.topic, tombstone.partition, tombstone.offset))

    def dropped(self) -> dict[str, int]:
        """Return the number of all records that were not delivered, by reason."""
        counts = dict(self.left_out)
        if self._erasures:
            counts[ERASED] = len(self._erasures)
        if self.skipped:
            counts[f"dead letters in {self.topic}" if self.topic else "tolerated errors"] = self.skipped
        return counts

    def take_dead_letters(self) -> list[ProducerRecord]:
        dead_letters, self.dead_letters = self.dead_letters, []
        return dead_letters

    def _context_headers(self, failure: Failure) -> tuple[tuple[str, bytes], ...]:
        error_class = type(failure.error)
        context = {
            **failure.position,
            "connector.name": self._config.name,
            "task.id": self._task,
            "stage": failure.stage,
            "class.name": failure.class_name,
            "exception.class.name": f"{error_class.__module__}.{error_class.__qualname__}".removeprefix("builtins."),
            "exception.message": self._config.without_secrets(str(failure.error)),
            "exception.stacktrace": self._config.without_secrets("".join(traceback.format_exception(failure.error))),
        }
        return tuple(
            (HEADER_PREFIX + name, str(text)[:HEADER_CHARACTERS_MAX].encode(errors="replace"))
            for name, text in context.items()
        )


def record_bytes(key: bytes | None, value: bytes | None, headers: Iterable[tuple[str, bytes | None]]) -> int:
    """Return an upper bound for the size of a record in a batch of its own."""
    in_headers = sum(len(name.encode()) + len(content or b"") + 8 for name, content in headers)
    return len(key or b"") + len(value or b"") + in_headers + RECORD_OVERHEAD_BYTES
