"""Move the undeliverable records of one share partition to the group's dead-letter topic (KIP-1191).

A record is archived only after that topic has acknowledged its dead letter. While the topic fails, the record waits
without a lock, rejections are answered with the cause, clients can ask for it, and the write is retried.
"""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from ottla.broker.replicas.isolation import HIGH_WATERMARK
from ottla.broker.replicas.partition import Partition
from ottla.broker.shares.delivery.log_reader import LogReader
from ottla.broker.shares.delivery.parts import DeliveryParts
from ottla.broker.shares.delivery.stored_ledger import StoredLedger
from ottla.config.groups.share import ShareGroupConfig
from ottla.model.backoff import backoff_delay
from ottla.records.reader import Record, read_records
from ottla.runtime.futures import Resolve
from ottla.runtime.logging import get_logger
from ottla.shares.delivery.dead_letters import DeadLetterBatch
from ottla.shares.delivery.ledger import ShareLedger, Undeliverable
from ottla.storage.errors import storage_error
from ottla.wire.errors import ErrorCode, KafkaError

log = get_logger(__name__)

BATCH_RECORDS_MAX: Final = 1000
DOWNLOAD_POLL_SECONDS: Final = 0.02
DOWNLOAD_POLLS_MAX: Final = 500


class Archiver:
    """Writes the dead letters of one share partition. ``on_archived`` is called after each change of the ledger."""

    def __init__(
        self,
        group_id: str,
        partition: Partition,
        stored: StoredLedger,
        parts: DeliveryParts,
        *,
        on_archived: Callable[[], None],
    ) -> None:
        self.error: str | None = None
        """The reason why the last write has failed, while its records wait."""
        self._group_id = group_id
        self._partition = partition
        self._stored = stored
        self._parts = parts
        self._on_archived = on_archived
        self._task: asyncio.Task[None] | None = None
        self._rejections: list[tuple[ShareLedger, Resolve]] = []

    @property
    def is_busy(self) -> bool:
        return self._task is not None

    def start(self) -> None:
        """Begin to archive the ledger's undeliverable records."""
        if self._task is None:
            self._task = self._parts.node.supervisor.spawn(self._run(), name="dead letters")

    def when_archived(self, ledger: ShareLedger, resolve: Resolve) -> None:
        """Call ``resolve`` when the undeliverable records so far are stored as archived, or with an error."""
        if self.error is not None:
            # The member can send nothing else meanwhile, so waiting for the next attempt would slow its other records.
            refusal = KafkaError(ErrorCode.UNKNOWN_SERVER_ERROR, self.error)
            self._stored.when_stored(lambda error: resolve(error or refusal))
            return
        self._rejections.append((ledger, resolve))
        self.start()

    def close(self, error: KafkaError) -> None:
        if self._task is not None:
            self._task.cancel()
        self._answer(len(self._rejections), error)

    async def _run(self) -> None:
        failures = 0
        while (ledger := self._stored.ledger) is not None and (pending := ledger.undeliverable()):
            covered = len(self._rejections)
            topic = ledger.config.dead_letter_topic
            try:
                await self._archive(ledger, pending)
            except KafkaError as error:
                message = f"The dead-letter topic {topic} cannot be written: {error.message or error}"
                if not failures:
                    log.error("a dead-letter topic cannot be written", group=self._group_id, topic=topic, reason=error)
                self._parts.counters.failed_dead_letter_writes += 1
                self.error = message
                self._answer(len(self._rejections), KafkaError(ErrorCode.UNKNOWN_SERVER_ERROR, message))
                await asyncio.sleep(backoff_delay(failures, initial=0.05, longest=1.0))
                failures += 1
            else:
                self._answer(covered, None)
                self.error = None
                failures = 0
        self.error = None
        self._task = None
        self._answer(len(self._rejections), None)

    async def _archive(self, ledger: ShareLedger, pending: list[Undeliverable]) -> None:
        config = ledger.config
        if not config.dead_letter_topic:
            # The setting was removed while the records waited.
            for cause in pending:
                ledger.archive(cause.first, cause.end)
            self._on_archived()
            return
        source = self._partition.topic_partition.topic
        bytes_max = (await self._parts.dead_letter_topics.prepare(self._group_id, config, source)).max_message_bytes
        originals = _Originals(self._partition, self._parts) if config.dead_letter_copies_record else None
        batch = self._new_batch(bytes_max)
        for cause in pending:
            for offset in range(cause.first, cause.end):
                records = None if originals is None else await originals.around(offset)
                while len(batch.letters) == BATCH_RECORDS_MAX or not batch.add(offset, cause, records):
                    await self._send(ledger, config, batch)
                    batch = self._new_batch(bytes_max)
        await self._send(ledger, config, batch)

    def _new_batch(self, bytes_max: int) -> DeadLetterBatch:
        source, now_ms = self._partition.topic_partition, self._parts.node.clock.now_ms()
        return DeadLetterBatch(group_id=self._group_id, source=source, bytes_max=bytes_max, now_ms=now_ms)

    async def _send(self, ledger: ShareLedger, config: ShareGroupConfig, batch: DeadLetterBatch) -> None:
        try:
            await self._parts.dead_letter_topics.append(config, batch)
        except KafkaError as error:
            if not (replacements := batch.after_refusal(error)):
                raise
            for replacement in replacements:
                await self._send(ledger, config, replacement)
            return
        self._parts.counters.dead_letters += len(batch.letters)
        for letter in batch.letters:
            ledger.archive(letter.offset, letter.offset + 1)
        self._on_archived()

    def _answer(self, count: int, error: KafkaError | None) -> None:
        answered = self._rejections[:count]
        del self._rejections[:count]
        for ledger, resolve in answered:
            if error is None and ledger is self._stored.ledger:
                self._stored.when_stored(resolve)
            else:
                resolve(error or KafkaError(ErrorCode.INVALID_RECORD_STATE, "The share partition has been reloaded."))


class _Originals:
    """Decodes the source records for ascending offsets, one batch at a time."""

    def __init__(self, partition: Partition, parts: DeliveryParts) -> None:
        self._partition = partition
        self._reader = LogReader(partition, parts.remote)
        self._records: dict[int, Record] = {}
        self._end = 0

    async def around(self, offset: int) -> dict[int, Record]:
        """Return records by offset, including that of ``offset`` if it still exists. Raises ``KafkaError``."""
        for _ in range(DOWNLOAD_POLLS_MAX):
            try:
                if offset < max(self._end, self._partition.log.log_start_offset) or self._read(offset):
                    return self._records
            except OSError as error:
                raise self._partition.log.fail_read(error) from error
            await asyncio.sleep(DOWNLOAD_POLL_SECONDS)
        raise storage_error(f"offset {offset} of {self._partition.topic_partition} could not be read in time")

    def _read(self, offset: int) -> bool:
        """Return False if the batch is being downloaded, or a new leader's high watermark is still below it."""
        partition = self._partition
        batches = self._reader.read(offset, 1, HIGH_WATERMARK, at_least_one=True)
        if batches is None or not batches.cursor.seek(offset):
            return partition.log.local_start_offset <= offset < partition.high_watermark
        region = batches.between(batches.cursor.position, batches.cursor.end_position)
        content = region if isinstance(region, memoryview) else region.pread()
        self._end = batches.cursor.end
        # Consumers reject a batch that cannot be decoded. Its dead letters say that they have no copy.
        with suppress(KafkaError):
            self._records = {record.offset: record for record in read_records(content)}
        return True
