"""The processing log: a topic with entries for the skipped records, failed expressions and warnings of queries.

Entries have the fields of ksqlDB's. They are written outside the query's transactions and at a limited rate, and never
hold a query up. Their counts are exact.
"""

import asyncio
import time
from collections import Counter
from collections.abc import Callable
from typing import Any, Final

import msgspec
from msgspec import Struct

from ottla.client import ErrorCode, KafkaError, NewTopic, Producer
from ottla.operations.applications.loss_counts import FAILED, UNREADABLE
from ottla.runtime.logging import get_logger
from ottla.services.errors import causes, describe
from ottla.sql.execution.cluster import Cluster
from ottla.sql.server_settings import ProcessingLogSettings
from ottla.streams.errors import RecordError
from ottla.streams.failures import Dropped, reason_of
from ottla.streams.timestamps import replacement_warning

log = get_logger(__name__)

ENTRIES_PER_SECOND: Final = 100
"""Of one query."""
MESSAGE_CHARACTERS_MAX: Final = 2_000
SERVER_LOG_ENTRIES: Final = 10
"""The first entries also go to the server's log; of those that follow, each thousandth."""
DELIVERY_MS: Final = 5_000
NULL_KEY_IN_SQL: Final = ", or its join key or GROUP BY value is NULL"

_MESSAGE_TYPES: Final = {"deserializationError": 0, "recordProcessingError": 1}
_COLUMNS: Final = """logger STRING, level STRING, time BIGINT, message STRUCT<type INT,
  deserializationError STRUCT<target STRING, errorMessage STRING, recordB64 STRING, cause ARRAY<STRING>,
    `topic` STRING>,
  recordProcessingError STRUCT<errorMessage STRING, record STRING, cause ARRAY<STRING>>,
  productionError STRUCT<errorMessage STRING>,
  serializationError STRUCT<target STRING, errorMessage STRING, record STRING, cause ARRAY<STRING>, `topic` STRING>,
  kafkaStreamsThreadError STRUCT<errorMessage STRING, threadName STRING, cause ARRAY<STRING>>>"""


class Losses(Struct, frozen=True, kw_only=True, tag=True):
    """What is missing from the result of one query."""

    by_reason: dict[str, int] = {}
    """How many records were skipped."""
    last: str | None = None
    """The position of the last one, and why it was skipped."""
    last_error: str | None = None
    """The same for the last one that was unreadable or has failed."""
    warnings: tuple[str, ...] = ()

    @property
    def count(self) -> int:
        return sum(self.by_reason.values())

    @property
    def error_count(self) -> int:
        return self.by_reason.get(UNREADABLE, 0) + self.by_reason.get(FAILED, 0)

    def summary(self) -> str:
        """Return the skipped records as a phrase. There must be some."""
        reasons = ", ".join(f"{reason}: {count}" for reason, count in sorted(self.by_reason.items()))
        if self.count == 1:
            return f"1 record was skipped ({reasons})" + ("" if self.last is None else f" at {self.last}")
        last = "" if self.last is None else f", the last at {self.last}"
        return f"{self.count} records were skipped ({reasons}){last}"


def dropped_text(dropped: Dropped) -> str:
    """Return the position of dropped records, and the reason in SQL's terms."""
    if dropped.reason == "null key":
        return f"{dropped}{NULL_KEY_IN_SQL}"
    return str(dropped)


def create_statement(settings: ProcessingLogSettings, *, exists: bool) -> str:
    """Return the statement that defines the stream over the log. ``exists``: its topic does."""
    options = (
        f"KAFKA_TOPIC='{settings.topic}', KEY_FORMAT='KAFKA', VALUE_FORMAT='JSON'{'' if exists else ', PARTITIONS=1'}"
    )
    return f"CREATE STREAM IF NOT EXISTS `{settings.stream}` ({_COLUMNS}) WITH ({options});"


class ProcessingLog:
    """The entries of one query. ``run`` writes them."""

    def __init__(self, query_id: str, cluster: Cluster, clock: Callable[[], float] = time.time) -> None:
        self._skipped: Counter[str] = Counter()
        self._last: str | None = None
        self._last_error: str | None = None
        self._warnings: dict[str, str] = {}
        """By subject."""
        self._query_id = query_id
        self._cluster = cluster
        self._clock = clock
        self._entries = 0
        self._second = self._entries_of_second = 0
        self._pending: list[bytes] = []
        self._has_pending = asyncio.Event()

    @property
    def losses(self) -> Losses:
        """Those since the query has started in this process, including records that it has processed twice."""
        return Losses(
            by_reason=dict(self._skipped),
            last=self._last,
            last_error=self._last_error,
            warnings=tuple(self._warnings.values()),
        )

    def record_skipped(self, error: RecordError) -> None:
        self._last = self._last_error = message = str(error)[:MESSAGE_CHARACTERS_MAX]
        chain = [str(cause)[:MESSAGE_CHARACTERS_MAX] for cause in causes(error)][1:]
        reason = reason_of(error)
        self._skipped[reason] += 1
        if reason == UNREADABLE:
            target = "key" if chain[0].startswith("the key") else "value"
            self._add("deserializationError", message, cause=chain, target=target, topic=error.topic)
        else:
            self._add("recordProcessingError", message, cause=chain)

    def records_dropped(self, dropped: Dropped) -> None:
        self._skipped[dropped.reason] += dropped.count
        self._last = dropped_text(dropped)
        self._add("recordProcessingError", self._last, cause=[dropped.reason])

    def warn(self, subject: str, message: str) -> None:
        """Set the warning about a subject. Only the first one gets an entry, which the rate limit does not apply to."""
        if subject not in self._warnings:
            self._write("WARN", "recordProcessingError", message, {"cause": []})
        self._warnings[subject] = message

    def timestamps_replaced(self, count: int) -> None:
        """Note how many timestamps from the future were replaced so far."""
        if count:
            self.warn("replaced timestamps", replacement_warning(count))

    def expression_failed(self, reason: str) -> None:
        self._add("recordProcessingError", reason[:MESSAGE_CHARACTERS_MAX], cause=[])

    async def run(self) -> None:
        """Write the entries until cancelled. There is a connection only while there are any."""
        while await self._has_pending.wait():
            await self.flush()
            await asyncio.sleep(1)

    async def flush(self) -> None:
        """Write the entries so far. If that fails they are lost."""
        topic, entries = self._cluster.settings.processing_log.topic, self._pending
        self._pending = []
        self._has_pending.clear()
        if topic is None or not entries:
            return
        config = self._cluster.settings.clients
        try:
            async with asyncio.timeout(DELIVERY_MS / 1000):
                await self._create_topic(topic)
                async with Producer.from_config(config, dialect="java") as producer:
                    for receipt in [await producer.send_soon(topic, entry) for entry in entries]:
                        await receipt
        except (KafkaError, OSError) as error:
            reason = describe(error)
            log.warning("the processing log cannot be written", query=self._query_id, topic=topic, reason=reason)

    def _add(self, kind: str, message: str, **details: Any) -> None:
        self._entries += 1
        if self._entries <= SERVER_LOG_ENTRIES or self._entries % 1000 == 0:
            log.warning("processing error", query=self._query_id, reason=message, errors=self._entries)
        now = self._clock()
        if int(now) != self._second:
            self._second, self._entries_of_second = int(now), 0
        self._entries_of_second += 1
        if self._entries_of_second <= ENTRIES_PER_SECOND:
            self._write("ERROR", kind, message, details)

    def _write(self, level: str, kind: str, message: str, details: dict[str, Any]) -> None:
        entry = {
            "logger": f"processing.{self._query_id}",
            "level": level,
            "time": int(self._clock() * 1000),
            "message": {"type": _MESSAGE_TYPES[kind], kind: {"errorMessage": message, **details}},
        }
        self._pending.append(msgspec.json.encode(entry))
        self._has_pending.set()

    async def _create_topic(self, topic: str) -> None:
        if topic not in await self._cluster.topics():
            result = (await self._cluster.admin.create_topics([NewTopic(topic, 1)]))[topic]
            if isinstance(result, KafkaError) and result.code is not ErrorCode.TOPIC_ALREADY_EXISTS:
                raise result
