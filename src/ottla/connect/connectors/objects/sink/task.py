"""The sink's task. ``put`` only buffers and rotates; ``flush`` uploads, so an outage never interrupts a batch."""

import time
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import contextmanager
from time import monotonic as now_seconds
from time import sleep
from typing import Final

from ottla.connect.api import RetriableError, SinkContext, SinkRecord, SinkTask, TopicPartition, Values
from ottla.connect.api.connector_settings import ERRORS_DEADLETTERQUEUE_TOPIC_NAME, ERRORS_TOLERANCE
from ottla.connect.connectors.objects.providers import Provider
from ottla.connect.connectors.objects.settings import STATE_DIRECTORY, TOPICS_DIR
from ottla.connect.connectors.objects.sink import settings
from ottla.connect.connectors.objects.sink.buffers import Spool
from ottla.connect.connectors.objects.sink.journal import Journal
from ottla.connect.connectors.objects.sink.partition import Layout, PartitionWriter
from ottla.connect.connectors.objects.sink.partitioners import escaped
from ottla.runtime.buckets.bucket import Bucket
from ottla.runtime.object_store import ObjectChangedError, ObjectStoreError

MEMORY_BYTES_MAX: Final = 32 << 20
"""Of buffered records. Beyond it, the largest buffers are spilled."""
_UPLOAD_THREADS: Final = 4
_UPLOAD_SECONDS: Final = 30.0
"""A longer backlog takes several calls, so that the worker does not take it for a hang."""


def now_ms() -> int:
    return time.time_ns() // 1_000_000


class ObjectSinkTask(SinkTask):
    """Writes the partitions of one task to a bucket."""

    def __init__(self, config: Values, context: SinkContext, provider: Provider, bucket: Bucket) -> None:
        self._config, self._context, self._bucket = config, context, bucket
        self._layout = Layout(config, provider)
        self._writers: dict[TopicPartition, PartitionWriter] = {}
        self._rewrite_seconds = provider.rewrite_seconds
        self._upload_at = now_seconds()
        """When the journals may be written again. Until then, rotated objects wait in the outbox."""
        self._outbox = Spool()
        self._threads = ThreadPoolExecutor(_UPLOAD_THREADS, f"upload {context.name}")

    def assigned(self, offsets: Mapping[TopicPartition, int]) -> Mapping[TopicPartition, int]:
        if recreated := offsets.keys() & self._writers.keys():
            for partition in recreated:  # The buffers have the only copy of the deleted topic's records.
                self._writers[partition].rotate(self._outbox)
            self._upload()
        with self._outages():
            journals = list(self._threads.map(self._open_journal, offsets, offsets.values()))
        for partition, journal in zip(offsets, journals, strict=True):
            self._writers[partition] = PartitionWriter(partition, self._layout, journal)
        return offsets

    def put(self, records: Sequence[SinkRecord]) -> None:
        arrival_ms = now_ms()
        for record in records:
            writer = self._writers[record.topic_partition]
            if writer.journal.has(record) or (record.value is None and not self._accepts_tombstone(record)):
                continue
            try:
                encoded = writer.encode(record, arrival_ms)
            except (ValueError, TypeError, OverflowError, RecursionError) as error:
                self._context.report(record, error)
            else:
                writer.append(encoded, self._outbox, arrival_ms)
        self._limit_buffers()

    def flush(self, offsets: Mapping[TopicPartition, int], *, closing: bool) -> Mapping[TopicPartition, int]:
        for partition, writer in self._writers.items():
            # A partition without an offset belongs to a deleted topic.
            if writer.buffer and (closing or now_ms() >= writer.buffer.due_ms or partition not in offsets):
                writer.rotate(self._outbox)
        if closing or now_seconds() >= self._upload_at:
            self._upload()
        durable = dict(offsets)
        for partition in offsets.keys() & self._writers.keys():
            writer = self._writers[partition]
            waiting = [upload.entry.ranges[0] for upload in writer.uploads]
            durable[partition] = min(waiting, default=writer.buffer.offset if writer.buffer else offsets[partition])
            # The worker commits this before its next call.
            writer.journal.committed = durable[partition]
        return durable

    def close(self) -> None:
        self._threads.shutdown(cancel_futures=True)
        self._outbox.close()
        for writer in self._writers.values():
            writer.discard()

    def _open_journal(self, partition: TopicPartition, committed: int) -> Journal:
        directory = f"{self._config[TOPICS_DIR].strip('/ ')}/{STATE_DIRECTORY}".lstrip("/")
        name = f"{directory}/{escaped(self._context.name)}/{escaped(partition.topic)}/_{partition.partition}.journal"
        return Journal(self._bucket, name, committed)

    def _accepts_tombstone(self, record: SinkRecord) -> bool:
        config = self._config
        behavior = config[settings.BEHAVIOR_ON_NULL_VALUES]
        has_queue = config[ERRORS_TOLERANCE] == "all" and config[ERRORS_DEADLETTERQUEUE_TOPIC_NAME].strip()
        if behavior == "fail" or (behavior == "ignore" and config[settings.REPORT_NULL_VALUES_TO_DLQ] and has_queue):
            remedy = "; set it to ignore to skip tombstones" if behavior == "fail" else ""
            reason = f"it is a tombstone, and behavior.on.null.values is {behavior}{remedy}"
            self._context.report(record, ValueError(reason))
        return behavior == "write"

    def _limit_buffers(self) -> None:
        buffers = {writer: writer.buffer for writer in self._writers.values() if writer.buffer}
        while sum(buffer.size for buffer in buffers.values()) > self._config[settings.BUFFER_BYTES_MAX]:
            largest = max(buffers, key=lambda writer: buffers[writer].size)
            largest.rotate(self._outbox)
            del buffers[largest]
        while sum(buffer.unspilled_size for buffer in buffers.values()) > MEMORY_BYTES_MAX:
            max(buffers.values(), key=lambda buffer: buffer.unspilled_size).spill()

    def _upload(self) -> None:
        deadline = time.monotonic() + _UPLOAD_SECONDS
        writers = [writer for writer in self._writers.values() if writer.uploads or writer.journal.is_obsolete]
        if writers and (early_seconds := self._upload_at - now_seconds()) > 0:
            sleep(early_seconds)
        futures = [self._threads.submit(writer.upload, self._bucket, self._outbox, deadline) for writer in writers]
        wait(futures)
        if writers:
            self._upload_at = now_seconds() + self._rewrite_seconds
        with self._outages():
            for future in futures:
                future.result()
        if waiting := sum(len(writer.uploads) for writer in writers):
            raise RetriableError(f"{waiting} objects are waiting for their upload", backoff_ms=0)
        self._outbox.close()
        self._outbox = Spool()

    @contextmanager
    def _outages(self) -> Iterator[None]:
        try:
            yield
        except ObjectChangedError as error:
            # A lost response looks the same. The restart reads the journal again, which is right in both cases.
            raise ObjectStoreError(f"another task has written a journal of this one: {error}") from None
        except ObjectStoreError as error:
            if error.retriable:
                raise RetriableError(str(error), backoff_ms=self._config[settings.RETRY_BACKOFF_MS]) from None
            raise
