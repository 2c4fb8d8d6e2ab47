"""The log cleaner: it chooses the compacted logs to clean and puts the cleaned segments in place.

Every ``log.cleaner.backoff.ms``, and at once after a cleaning, the logs with the largest dirty share are given to
cleaner processes, at most ``log.cleaner.threads`` at a time. The processes read and write. The broker replaces segments
and moves clean points, in synchronous steps on the event loop. If a log is truncated, deleted, moved or taken offline,
its cleaning is aborted and no more of its segments are replaced.

Before a segment is replaced, the log is flushed to the end of the cleaned part, and the recovery point in the
checkpoint says so. Then recovery never takes the gaps that compaction leaves for lost records. The clean point moves
when the replacement is durable.

``rewrite`` runs a pass for an erasure (``eraser``) in the same way, on any log, beside the cleanings that are due.

Retention of compacted logs (``compact,delete``, and the rest that DeleteRecords left of others) is done here and
nowhere else: a log loses segments by cleaning or by retention, never by both at once.

A log that cannot be cleaned, because of damage, a batch that unpacks beyond the limit or keys that do not fit, is set
aside with the reason until the broker restarts, as in Apache Kafka. It stays in service and keeps its records.
"""

import asyncio
import errno
from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing
from functools import partial
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from ottla.broker.logs.cleaner_worker import CleanerDied, CleanerWorker
from ottla.broker.replicas.hosted_partitions import Partitions
from ottla.broker.replicas.partition import Partition
from ottla.config.cleaner import CleanerConfig
from ottla.model import TopicPartition
from ottla.runtime.clock import Clock
from ottla.runtime.logging import get_logger
from ottla.runtime.supervisor import Supervisor
from ottla.storage.compaction.cleanable_range import Cleanable, cleanable, cleaning_job, swap_in
from ottla.storage.compaction.cleaner_protocol import Cleaned, Cleaning, CleaningJob, CleaningOrder, Failed, Finished
from ottla.storage.errors import SHORTAGES
from ottla.storage.log import Log
from ottla.storage.log_store import LogStore
from ottla.wire.errors import KafkaError

log = get_logger(__name__)

FIRST_CHECK_DELAY_MS: Final = 1_000
"""Cleaning begins this long after the start, so that it does not delay the start."""
DEATHS_MAX: Final = 3
"""A log is set aside after its cleaning has ended the process this many times in a row."""
MAP_ENTRY_BYTES: Final = 160
"""The memory that a key takes in the map of a cleaner process."""
DEATH_BACKOFF_S: Final = 1.0


type MakeJob = Callable[[CleanerConfig, int], CleaningJob]
"""Takes the settings and the time. It is called when the segments are durable, and can no longer change."""


class CannotClean(Exception):
    """A log cannot be rewritten now."""


class Uncleanable(Struct, frozen=True, kw_only=True):
    """A log that was set aside, with the reason."""

    log: Log
    reason: str


class CleanerStatus(Struct, kw_only=True):
    """The values of Kafka's metrics of the cleaner, in the same units."""

    max_dirty_percent: int = 0
    time_of_last_run_ms: int = 0
    max_buffer_utilization_percent: int = 0
    cleaner_recopy_percent: int = 0
    max_clean_time_s: int = 0
    max_compaction_delay_s: int = 0
    processes_died: int = 0
    cleanings: int = 0
    bytes_read: int = 0
    bytes_written: int = 0


class Totals(Struct, kw_only=True):
    """The totals of one cleaning."""

    bytes_read: int = 0
    bytes_written: int = 0
    records_read: int = 0
    records_kept: int = 0


class LogCleaner:
    """The cleaner of one broker. ``start`` starts it."""

    def __init__(
        self, *, store: LogStore, partitions: Partitions, clock: Clock, settings: Callable[[], CleanerConfig]
    ) -> None:
        self.status = CleanerStatus()
        self.uncleanable: dict[TopicPartition, Uncleanable] = {}
        self._store = store
        self._partitions = partitions
        self._clock = clock
        self.settings = settings
        self._supervisor: Supervisor
        self._running: set[asyncio.Task[None]] = set()
        self._idle: list[CleanerWorker] = []
        self._deaths: dict[TopicPartition, int] = {}

    def start(self, supervisor: Supervisor) -> None:
        self._supervisor = supervisor
        supervisor.spawn(self._run(), name="log cleaner")

    def uncleanable_bytes(self) -> dict[str, int]:
        """Return the bytes of the logs that are set aside, by log directory."""
        found: dict[str, int] = {}
        for aside in self.uncleanable.values():
            directory = aside.log.log_directory
            found[directory] = found.get(directory, 0) + aside.log.size
        return found

    def check_available(self, held: Log) -> None:
        """Raise ``CannotClean`` unless ``rewrite`` can begin."""
        self._forget_gone()
        config = self.settings()
        if not config.enabled or not config.threads:
            raise CannotClean("the log cleaner is disabled (log.cleaner.enable, log.cleaner.threads)")
        if (aside := self.uncleanable.get(held.topic_partition)) is not None:
            raise CannotClean(f"the log cannot be cleaned until the broker restarts: {aside.reason}")
        if held.cleaning is not None:
            raise CannotClean("the log is being compacted")

    async def rewrite(self, held: Log, make_job: MakeJob) -> None:
        """Run a pass over sealed segments. Call ``check_available`` right before. Raises ``CannotClean``."""
        worker = CleanerWorker()
        held.cleaning = cleaning = Cleaning(worker.stop_cleaning)
        try:
            failure = await self._clean(held, held.active_segment.base_offset, make_job, worker, cleaning)
        finally:
            worker.close()
        if failure is not None:
            raise CannotClean(failure)

    # Choosing --------------------------------------------------------------------------------------------------------

    async def _run(self) -> None:
        config = self.settings()
        await asyncio.sleep(min(FIRST_CHECK_DELAY_MS, config.backoff_ms) / 1000)
        try:
            while True:
                config = self.settings()
                if config.enabled:
                    await self._retain(config)
                    self._start_due(config)
                if not self._running:
                    self._close_idle()
                    await asyncio.sleep(config.backoff_ms / 1000)
                else:
                    await asyncio.wait(
                        self._running, timeout=config.backoff_ms / 1000, return_when=asyncio.FIRST_COMPLETED
                    )
        finally:
            self._close_idle()

    def _start_due(self, config: CleanerConfig) -> None:
        now_ms = self._clock.now_ms()
        self.status.time_of_last_run_ms = now_ms
        due = self._due(now_ms)
        while due and len(self._running) < config.threads:
            _, partition, target = due.pop()
            worker = self._idle.pop() if self._idle else CleanerWorker()
            partition.log.cleaning = cleaning = Cleaning(worker.stop_cleaning)
            task = self._supervisor.spawn(
                self._compact(partition.log, target, worker, cleaning), name=f"clean {partition.topic_partition}"
            )
            self._running.add(task)
            task.add_done_callback(self._running.discard)

    def _due(self, now_ms: int) -> list[tuple[float, Partition, Cleanable]]:
        """Return the logs to clean, the dirtiest last."""
        due: list[tuple[float, Partition, Cleanable]] = []
        dirtiest, delay_ms = 0.0, 0
        for partition in self._partitions:
            found = self._look_at(partition, now_ms)
            if found is not None:
                dirtiest, delay_ms = max(dirtiest, found.ratio), max(delay_ms, found.overdue_ms)
                if found.due(partition.log.config.min_cleanable_dirty_ratio):
                    due.append((found.ratio, partition, found))
        self.status.max_dirty_percent = int(100 * dirtiest)
        self.status.max_compaction_delay_s = delay_ms // 1000
        due.sort(key=lambda entry: entry[0])
        return due

    def _look_at(self, partition: Partition, now_ms: int) -> Cleanable | None:
        held = partition.log
        if not held.config.compact or held.failure is not None or held.cleaning is not None or len(held.segments) < 2:
            return None
        if partition.topic_partition in self.uncleanable:
            return None
        try:
            return cleanable(held, self._store.clean_point(held), partition.last_stable_offset, now_ms)
        except (KafkaError, OSError) as error:
            if isinstance(error, OSError) and error.errno in SHORTAGES:
                log.warning("cleaning put off", partition=held.topic_partition, reason=error)
            else:
                self._set_aside(held, str(error))
            return None

    def _forget_gone(self) -> None:
        for key in [key for key, aside in self.uncleanable.items() if self._store.get(key) is not aside.log]:
            del self.uncleanable[key]

    async def _retain(self, config: CleanerConfig) -> None:
        """Delete expired segments of compacted logs. As in Apache Kafka, that happens between two cleanings, and not
        for logs that are set aside.

        The active segment stays for one retention check interval. Otherwise records with old timestamps, such as the
        results of a backfill, could be deleted within seconds, before any consumer has read them.
        """
        self._forget_gone()
        now_ms, deleted = self._clock.now_ms(), 0
        async for partition in self._partitions.in_turns():
            if partition.log.config.compact and partition.topic_partition not in self.uncleanable:
                upper, active = partition.high_watermark, partition.log.segments[-1]
                if now_ms - active.created_ms < config.retention_check_interval_ms:
                    upper = min(upper, active.base_offset)
                deleted += self._store.retain(partition.log, now_ms, upper)
        if deleted:
            log.info("retention deleted segments of compacted logs", count=deleted)

    def _set_aside(self, held: Log, reason: str) -> None:
        log.error("log cannot be cleaned, set aside", partition=held.topic_partition, reason=reason)
        self.uncleanable[held.topic_partition] = Uncleanable(log=held, reason=reason)

    # Cleaning --------------------------------------------------------------------------------------------------------

    async def _compact(self, held: Log, target: Cleanable, worker: CleanerWorker, cleaning: Cleaning) -> None:
        try:
            await self._clean(held, target.upper_offset, partial(self._compaction_job, held, target), worker, cleaning)
        finally:
            self._idle.append(worker)

    def _compaction_job(self, held: Log, target: Cleanable, config: CleanerConfig, now_ms: int) -> CleaningJob:
        return cleaning_job(held, target, config, now_ms, under_replicated=self._is_under_replicated(held))

    async def _clean(
        self, held: Log, upper: int, make_job: MakeJob, worker: CleanerWorker, cleaning: Cleaning
    ) -> str | None:
        """Run one pass below ``upper``, and handle its failure. Return the reason of that, or None."""
        try:
            await self._make_durable(held, upper)
            if not cleaning.aborted:
                await self._attempt(held, make_job, worker, cleaning)
            self._deaths.pop(held.topic_partition, None)
        except CleanerDied as error:
            await self._note_death(held, error, cleaning)
            return str(error)
        except (KafkaError, ValueError) as error:
            self._set_aside(held, str(error))
            return str(error)
        except OSError as error:
            worker.close()
            if error.errno in SHORTAGES:
                log.warning("cleaning put off", partition=held.topic_partition, reason=error)
                await asyncio.sleep(self.settings().backoff_ms / 1000)
            elif not cleaning.aborted:
                held.fail(error)
            return str(error)
        except asyncio.CancelledError:
            worker.close()
            raise
        finally:
            held.cleaning = None
        return None

    async def _attempt(self, held: Log, make_job: MakeJob, worker: CleanerWorker, cleaning: Cleaning) -> None:
        config, started = self.settings(), self._clock.monotonic()
        order = CleaningOrder(
            job=_within_memory(make_job(config, self._clock.now_ms()), config.threads),
            bytes_per_second_max=config.bytes_per_second_max / max(config.threads, 1),
            reserve_bytes=held.disk.reserve_bytes,
        )
        totals = Totals()
        async with aclosing(self._swapped(held, cleaning, worker, order)) as replies:
            async for reply in replies:
                match reply:
                    case Cleaned(segment=segment):
                        totals.bytes_read += segment.bytes_read
                        totals.bytes_written += segment.size
                        totals.records_read += segment.records_read
                        totals.records_kept += segment.records_kept
                    case Finished() if order.job.erasing is not None:
                        erased = totals.records_read - totals.records_kept
                        log.info("records erased", partition=held.topic_partition, count=erased)
                    case Finished():
                        await asyncio.to_thread(self._settle, held, reply.end_offset, cleaning)
                        self._report(held, order.job, reply, totals, self._clock.monotonic() - started)
                    case Failed():
                        self._give_up(held, reply, cleaning)

    def _is_under_replicated(self, held: Log) -> bool:
        """Return True if a replica is out of sync. All others have every record that may be cleaned."""
        partition = self._partitions.image.partition(*held.topic_partition)
        return partition is not None and len(partition.isr) < len(partition.replicas)

    async def _swapped(
        self, held: Log, cleaning: Cleaning, worker: CleanerWorker, order: CleaningOrder
    ) -> AsyncGenerator[Cleaned | Finished | Failed]:
        """Yield the worker's replies. A cleaned segment is in place before its reply is yielded."""
        async with aclosing(worker.clean(order)) as replies:
            async for reply in replies:
                if cleaning.aborted:
                    # The first stop may have been sent before the cleaning began.
                    worker.stop_cleaning()
                elif isinstance(reply, Cleaned):
                    try:
                        swap_in(held, reply.segment, self._clock.now_ms())
                    except OSError as error:
                        held.fail(error)
                        raise
                yield reply

    async def _make_durable(self, held: Log, upper: int) -> None:
        await asyncio.to_thread(held.flush, upper)
        for path, error in (await asyncio.to_thread(self._store.checkpoint_recovery_points)).items():
            self._store.fail_directory(path, error)

    def _settle(self, held: Log, end_offset: int, cleaning: Cleaning) -> None:
        """Record the clean point durably. Runs in a thread, so the log may be truncated or deleted meanwhile."""
        if not cleaning.aborted:
            held.disk.sync_directory(held.directory)
            self._store.record_clean_point(held, end_offset, unless=lambda: cleaning.aborted)

    def _give_up(self, held: Log, failed: Failed, cleaning: Cleaning) -> None:
        if cleaning.aborted or failed.stopped:
            log.info("cleaning aborted", partition=held.topic_partition)
        elif failed.errno is not None and failed.errno != errno.ENOENT:
            raise OSError(failed.errno, failed.reason)
        else:
            self._set_aside(held, failed.reason)

    async def _note_death(self, held: Log, error: CleanerDied, cleaning: Cleaning) -> None:
        self.status.processes_died += 1
        log.error("cleaner process died", partition=held.topic_partition, reason=error)
        if cleaning.aborted:
            return
        deaths = self._deaths[held.topic_partition] = self._deaths.get(held.topic_partition, 0) + 1
        if deaths >= DEATHS_MAX:
            del self._deaths[held.topic_partition]
            self._set_aside(held, f"{error}, {deaths} times in a row")
        await asyncio.sleep(DEATH_BACKOFF_S * deaths)

    def _report(self, held: Log, job: CleaningJob, finished: Finished, totals: Totals, seconds: float) -> None:
        status = self.status
        status.cleanings += 1
        status.bytes_read += totals.bytes_read
        status.bytes_written += totals.bytes_written
        status.cleaner_recopy_percent = 100 * totals.bytes_written // max(totals.bytes_read, 1)
        status.max_buffer_utilization_percent = 100 * finished.keys // max(finished.keys_max, 1)
        status.max_clean_time_s = int(seconds)
        log.info(
            "log cleaned",
            partition=held.topic_partition,
            dirty_from=job.first_dirty_offset,
            clean_to=finished.end_offset,
            keys=finished.keys,
            bytes_read=totals.bytes_read,
            bytes_kept=totals.bytes_written,
            records_read=totals.records_read,
            records_kept=totals.records_kept,
            ms=int(seconds * 1000),
        )

    def _close_idle(self) -> None:
        for worker in self._idle:
            worker.close()
        self._idle.clear()


def _within_memory(job: CleaningJob, processes: int) -> CleaningJob:
    """Return the job with a map that fits the memory limit. A smaller map only makes for more passes."""
    from ottla.runtime.host.cgroups import available_resources  # noqa: PLC0415 - only with a dirty log

    entries = available_resources().fit_count(job.entries_max, bytes_each=MAP_ENTRY_BYTES * max(processes, 1))
    return replace(job, entries_max=min(job.entries_max, entries))
