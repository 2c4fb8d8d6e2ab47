"""Carries out the plans of ``schedule``: acquires records, calls the handler, stores retries, and gives jobs up.

Invariants:
- A job is accepted only after its handler has returned, or a retry or a dead letter of it has been stored.
- A job's lock is renewed until its handler has really ended. Cancelling the handler does not end the lock.
"""

import asyncio
import inspect
from collections.abc import Awaitable, Callable, Coroutine, Iterator, Sized
from contextlib import contextmanager, suppress
from math import inf
from typing import Any, Final

from msgspec import Struct
from msgspec.structs import replace

from ottla.client._cluster.retry import request_backoff
from ottla.client._consumer.decode import DeserializationError, SchemaUnavailableError
from ottla.client._errors import KafkaTimeoutError, RetriableError
from ottla.client._share.dead_letters import DeadLetters
from ottla.client._share.delayed_jobs import DelayedJobs
from ottla.client._share.deliveries import Deliveries
from ottla.client._share.evidence import Blame
from ottla.client._share.failures import DependencyError, Failure, NotAJob, TypeMismatch, involves_io
from ottla.client._share.fetcher import ShareFetcher
from ottla.client._share.jobs import Job, Limits, Origin
from ottla.client._share.ledger import AckType, Lock
from ottla.client._share.preparation import read_limits, skip_aborted_jobs
from ottla.client._share.records import RejectRecord, ShareRecord
from ottla.client._share.schedule import Handover, Schedule
from ottla.client._share.worker_log import WorkerLog
from ottla.runtime.supervisor import Supervisor

CANCEL_SECONDS: Final = 1.0
"""How long a cancelled handler may take to end before it is reported."""
HANDOVER_SECONDS: Final = 15.0
"""How long a stop waits for retries and dead letters to be stored."""
LIMITS_SECONDS: Final = 5.0
"""The group's delivery limit is read again after a failure, if it is this old."""
LOCK_CHECK_SECONDS: Final = 1.0
"""How often the worker looks for running jobs whose locks are lost."""


class WorkerOptions(Struct, frozen=True, kw_only=True):
    """The arguments of ``ShareConsumer.run``, which describes them."""

    concurrency: int
    max_attempts: int | None
    retry_backoff_ms: float
    retry_backoff_max_ms: float
    time_limit_ms: float | None
    stop_timeout_ms: float
    dead_letter_topic: str | None


class Worker:
    """One call of ``ShareConsumer.run``."""

    def __init__(
        self,
        fetcher: ShareFetcher,
        deliveries: Deliveries,
        handler: Callable[[ShareRecord], Awaitable[object]],
        options: WorkerOptions,
        *,
        stopping: asyncio.Event,
    ) -> None:
        self._fetcher = fetcher
        self._deliveries = deliveries
        self._handler = handler
        self._options = options
        self._stopping = stopping
        self._loop = asyncio.get_running_loop()
        self._delayed = DelayedJobs(fetcher)
        self._dead_letters = DeadLetters(fetcher.cluster, fetcher.settings, options.dead_letter_topic)
        self._log = WorkerLog(fetcher.settings.group_id)
        self._schedule = Schedule(
            Limits(),
            concurrency=options.concurrency,
            backoff_seconds=options.retry_backoff_ms / 1000,
            backoff_seconds_max=options.retry_backoff_max_ms / 1000,
            rng=fetcher.cluster.rng,
        )
        # Not a task group, which would cancel the handlers at once when ``run`` is cancelled.
        self._supervisor = Supervisor(log_failure=False)
        self._supervisor.failure.add_done_callback(self._fail)
        self._held: dict[Origin, Job] = {}
        """The jobs that are running or may run again."""
        self._handlers: dict[Job, asyncio.Task[None]] = {}
        self._handovers: set[asyncio.Task[None]] = set()
        """The tasks that store retries and dead letters."""
        self._last_errors: dict[Job, BaseException] = {}
        """Of the jobs that are about to be given up."""
        self._limits_read_at = -inf
        self._is_interrupting = False

    async def run(self) -> None:
        """Handle records until ``stopping`` is set, the task is cancelled, or the consumer fails."""
        fetcher = self._fetcher
        record_limit, fetcher.record_limit = fetcher.record_limit, True
        fetcher.active_at = inf
        try:
            await self._prepare_unless_stopped()
            if not self._stopping.is_set():
                async with self._delayed:
                    try:
                        await self._work()
                    finally:
                        await self._drain()
        finally:
            self._stopping.clear()
            fetcher.record_limit = record_limit
            fetcher.active_at = -inf
            fetcher.is_handling = True
            await self._dead_letters.close()
        await fetcher.flush()

    async def _prepare_unless_stopped(self) -> None:
        """Prepare the run. A stop cancels that, because a broker may take long, and the next run repeats each step."""
        supervisor = Supervisor(log_failure=False)
        preparing = supervisor.spawn(self._prepare(), name="share preparation")
        stopped = supervisor.spawn(self._stopping.wait(), name="share stop")
        try:
            await asyncio.wait([preparing, stopped], return_when=asyncio.FIRST_COMPLETED)
        finally:
            await supervisor.stop()
        if not preparing.cancelled():
            preparing.result()

    async def _prepare(self) -> None:
        """Set up the dead-letter topic and the group. Like the work itself, this waits for an outage to end."""
        cluster = self._fetcher.cluster
        backoff = request_backoff(cluster.rng, initial=0.1)
        while True:
            try:
                await self._dead_letters.prepare()
                await skip_aborted_jobs(cluster, self._fetcher.settings)
                await self._read_limits()
                await cluster.refresh([])  # Only an open connection tells whose brokers these are.
                break
            except ConnectionError:
                pass  # The cluster logs it.
            except (TimeoutError, RetriableError) as error:
                self._log.start_delayed(error)
            await cluster.pause(backoff.next_seconds())
            self._fetcher.raise_errors()
        self._schedule.sees_all_partitions = not cluster.is_connected_to_other_brokers()

    async def _work(self) -> None:
        fetcher = self._fetcher
        self._supervisor.spawn(self._watch_locks(), name="share locks")
        while not self._stopping.is_set():
            fetcher.raise_errors()
            now = self._loop.time()
            while fetcher.buffer:
                lock, record = fetcher.buffer.popleft()
                self._admit(lock, record, now)
            await fetcher.wait_changed(self._step())

    def _admit(self, lock: Lock, record: ShareRecord, now: float) -> None:
        if self._fetcher.is_lost(lock):
            return
        job = Job.delivered(lock, record, now)
        earlier = self._held.get(job.origin)
        if earlier is not None and earlier.is_delivered_again(lock) and self._take_back(earlier):
            # This worker has outlived the lock, so the job has not crashed it, and must not start a second time.
            if earlier.handed_out is not None:
                self._deliveries.hand_out(lock, earlier.handed_out)
            self._log.relocked(earlier)
            self._fetcher.discard(earlier.lock)
            self._schedule.relock(earlier, lock, record)
        else:
            self._held[job.origin] = job
            self._schedule.admit(job, now)

    def _step(self) -> float:
        """Carry out the next plan. Return the seconds until another one is due."""
        now = self._loop.time()
        plan = self._schedule.plan(now)
        for job in plan.start:
            self._handlers[job] = self._supervisor.spawn(self._try(job), name="share handler")
        for handover in plan.store:
            self._hand_over(handover.job, self._store(handover))
        for job in plan.give_up:
            self._hand_over(job, self._give_up(job, self._last_errors.pop(job, None)))
        for job in plan.put_back:
            self._fetcher.buffer.append((job.lock, job.record))
        self._log.outage(self._schedule.is_probing, self._schedule.limits, now)
        self._fetcher.is_handling = bool(self._handlers or self._handovers)
        self._fetcher.want(plan.demand)
        return plan.wake_at - now

    # One try

    async def _try(self, job: Job) -> None:
        is_suspect = job.crashes > 0
        try:
            if is_suspect:
                self._log.suspect(job, self._schedule.limits)
                # The jobs before it would be delivered again if it crashed the worker before they are confirmed.
                await self._flush()
            if self._discard_if_lost(job):
                self._forget(job)
                self._schedule.remove(job, is_settled=False)
            elif await self._handle(job):
                self._accept(job)
                if is_suspect:
                    await self._flush()
                self._schedule.succeeded(job, self._loop.time())
        except BaseException as error:
            self._abort(job, error)
            raise
        finally:
            del self._handlers[job]
            self._fetcher.notify()

    async def _handle(self, job: Job) -> bool:
        """Call the handler. Return True if it has returned; any other outcome is dealt with."""
        try:
            record = await self._deliveries.read(job.record)
        except (DeserializationError, SchemaUnavailableError) as error:
            self._unreadable(job, error)
            return False
        job.tries += 1
        if record.delivery_count != job.tries:
            record = replace(record, delivery_count=job.tries)
        job.handed_out = record
        self._deliveries.hand_out(job.lock, record)
        try:
            work: object = self._handler(record)
            if not inspect.isawaitable(work):
                advice = "define it with `async def`, or use ottla.client.sync.ShareConsumer"
                self._fetcher.fail(TypeError(f"the handler must return an awaitable: {advice}"))
                self._deliveries.acknowledge(record, AckType.RELEASE)
            elif self._options.time_limit_ms is None:
                await work
            else:
                await self._within_time_limit(job, work, self._options.time_limit_ms)
        except (Exception, asyncio.CancelledError) as error:
            self._raised(job, error)
            return False
        return True

    def _accept(self, job: Job) -> None:
        # The worker wakes before the session, so that the acknowledgement goes with the fetch for this slot.
        self._fetcher.notify()
        if self._take_back(job):
            self._fetcher.acknowledge(job.lock, AckType.ACCEPT)
        self._forget(job)

    async def _within_time_limit(self, job: Job, work: Awaitable[object], limit_ms: float) -> None:
        watch = self._loop.call_later(limit_ms / 1000 + CANCEL_SECONDS, self._overran, job)
        timeout = asyncio.timeout(limit_ms / 1000)
        try:
            async with timeout:
                await work
        except TimeoutError as error:
            if not timeout.expired():
                raise
            raise TimeoutError(f"the handler exceeded time_limit_ms={limit_ms:.10g}") from error.__cause__
        finally:
            watch.cancel()

    def _overran(self, job: Job) -> None:
        has_spare_slot = self._schedule.overran(job)
        self._log.overran(job, has_spare_slot=has_spare_slot)
        self._fetcher.notify()

    def _raised(self, job: Job, error: BaseException) -> None:
        is_acknowledged = not self._take_back(job)
        job.handed_out = None
        # Before that, a cancellation comes from something that the handler has awaited.
        is_interrupted = self._is_interrupting and isinstance(error, asyncio.CancelledError)
        if is_acknowledged:
            if not is_interrupted:
                self._log.failed_after_acknowledging(job, error)
            self._remove(job)
        elif is_interrupted:
            self._log.interrupted(job)
            self._schedule.interrupted(job, self._loop.time())
        elif isinstance(error, NotAJob):
            self._fetcher.acknowledge(job.lock, AckType.ACCEPT)
            self._remove(job)
        elif isinstance(error, TypeMismatch):
            self._failed(job, error, Blame.TYPE)
        elif isinstance(error, RejectRecord):
            self._reject(job, error)
        elif isinstance(error, DependencyError):
            self._failed(job, error, Blame.DEPENDENCY)
        elif isinstance(error, ChildProcessError):
            self._failed(job, error, Blame.CRASH)
        else:
            self._failed(job, error, Blame.UNKNOWN)

    def _unreadable(self, job: Job, error: DeserializationError | SchemaUnavailableError) -> None:
        cause = error.__cause__
        if isinstance(error, SchemaUnavailableError):
            if getattr(cause, "fatal", False):
                self._fetcher.fail(error)
            self._failed(job, error, Blame.DEPENDENCY)
            return
        job.tries += 1
        if isinstance(cause, RejectRecord):
            self._reject(job, cause)
        else:
            # The deserializers of other libraries report an unreachable registry with their own exceptions.
            self._failed(job, error, Blame.UNKNOWN if involves_io(error) else Blame.JOB)

    def _failed(self, job: Job, error: BaseException, blame: Blame) -> None:
        now = self._loop.time()
        is_first = not job.has_failed
        verdict = self._schedule.failed(job, now, Failure.of(error), blame)
        limits = self._schedule.limits
        if job.is_exhausted(limits):
            self._last_errors[job] = RejectRecord(*error.args) if blame is Blame.TYPE else error
        if not job.is_rejected:
            self._log.failed(job, error, verdict, limits, now=now, is_first=is_first)
        if now - self._limits_read_at > LIMITS_SECONDS:
            self._limits_read_at = now
            self._supervisor.spawn(self._read_limits(), name="share limits")

    def _reject(self, job: Job, reason: RejectRecord) -> None:
        self._schedule.rejected(job)
        self._hand_over(job, self._give_up(job, reason))

    def _abort(self, job: Job, error: BaseException) -> None:
        """End a try that was cancelled outside of the handler, or has raised something like ``SystemExit``."""
        if not self._schedule.is_running(job):
            return
        is_cancelled = isinstance(error, asyncio.CancelledError)
        if is_cancelled and job.handed_out is None:
            self._schedule.interrupted(job, self._loop.time())
            return
        if not is_cancelled and self._take_back(job):
            # The exception ends the worker, so the next one takes it for a crash.
            self._fetcher.acknowledge(job.lock, AckType.RELEASE)
        self._remove(job)

    def _discard_if_lost(self, job: Job) -> bool:
        """Return True if the job's lock has ended while it waited. The broker delivers it again."""
        fetcher = self._fetcher
        if not (fetcher.is_lost(job.lock) or fetcher.has_expired(job.lock, self._loop.time())):
            return False
        fetcher.discard(job.lock)
        return True

    async def _watch_locks(self) -> None:
        while True:
            await asyncio.sleep(LOCK_CHECK_SECONDS)
            for job in self._handlers:
                self._log_if_lost(job)

    def _log_if_lost(self, job: Job) -> None:
        """Log once that the lock of a job is lost, if its handler has the job."""
        if job.logged_lock is job.lock or job.handed_out is None or not self._deliveries.is_handed_out(job.handed_out):
            return
        if (reason := self._fetcher.why_lost(job.lock, self._loop.time())) is not None:
            job.logged_lock = job.lock
            self._log.lock_lost(job, reason)

    def _take_back(self, job: Job) -> bool:
        """Return False if the job's handler has acknowledged it."""
        # The lock may have been lost since the last check.
        self._log_if_lost(job)
        return job.handed_out is None or self._deliveries.take_back(job.handed_out)

    def _remove(self, job: Job) -> None:
        self._forget(job)
        self._schedule.remove(job)

    def _forget(self, job: Job) -> None:
        if self._held.get(job.origin) is job:
            del self._held[job.origin]

    # Retries and dead letters

    def _hand_over(self, job: Job, work: Coroutine[Any, Any, None]) -> None:
        self._forget(job)
        task = self._supervisor.spawn(work, name="share handover")
        task.add_done_callback(self._handover_ended)
        self._handovers.add(task)

    async def _store(self, handover: Handover) -> None:
        job = handover.job
        if self._discard_if_lost(job):
            self._schedule.stored(job)
            return
        with self._put_back_if_cancelled(job):
            is_stored = await self._delayed.store_retry(
                job.record,
                delay_ms=handover.delay_seconds * 1000,
                attempts=handover.attempts,
                tries=job.tries,
                crashes=handover.crashes,
            )
        if is_stored:
            # It ends the delivery as an acceptance does, but health checks do not take it for progress.
            self._fetcher.acknowledge(job.lock, AckType.GAP)
            if job.must_be_stored:
                await self._flush()
            self._schedule.stored(job)
        else:
            self._held.setdefault(job.origin, job)
            self._schedule.not_stored(job, self._loop.time())

    async def _give_up(self, job: Job, error: BaseException | None) -> None:
        if error is None:
            error = RuntimeError(f"the job has crashed its worker: its lock was lost {job.crashes} times")
        attempts = job.attempts + job.crashes
        with self._put_back_if_cancelled(job):
            outcome = await self._dead_letters.give_up(
                job.record, attempts=attempts, error=error, is_lost=lambda: self._fetcher.is_lost(job.lock)
            )
        self._fetcher.acknowledge(job.lock, outcome)

    @contextmanager
    def _put_back_if_cancelled(self, job: Job) -> Iterator[None]:
        """Leave the job to the consumer's next ``run``, which would otherwise renew its lock and never start it."""
        try:
            yield
        except asyncio.CancelledError:
            self._fetcher.buffer.append((job.lock, job.record))
            raise

    def _handover_ended(self, task: asyncio.Task[None]) -> None:
        self._handovers.remove(task)
        self._fetcher.notify()

    async def _read_limits(self) -> None:
        self._limits_read_at = self._loop.time()
        fetcher = self._fetcher
        limits = await read_limits(fetcher.cluster, fetcher.settings, known=self._schedule.limits)
        if self._options.max_attempts is not None:
            limits = replace(limits, attempts=self._options.max_attempts, is_explicit=True)
        self._schedule.limits = limits

    async def _flush(self) -> None:
        with suppress(KafkaTimeoutError):
            await self._fetcher.flush()

    def _fail(self, failure: asyncio.Future[BaseException]) -> None:
        error = failure.result()
        self._fetcher.fail(error if isinstance(error, Exception) else RuntimeError(f"the handler raised {error!r}"))

    # Stopping

    async def _drain(self) -> None:
        """Let the handlers finish, cancel those that take too long, and hand all other jobs over."""
        self._stopping.set()
        # Ottla does not count the delivery of a record that is still unacknowledged when the consumer closes.
        self._schedule.stop(closing_is_free=not self._fetcher.cluster.is_connected_to_other_brokers())
        try:
            # A task that is cancelled before its first step would not clean up.
            await asyncio.sleep(0)
            await self._wait_for(self._handlers, self._options.stop_timeout_ms / 1000)
            self._is_interrupting = True
            for task in self._handlers.values():
                task.cancel()
            await self._wait_for(self._handlers, CANCEL_SECONDS)
            for job in self._handlers:
                self._log.outlasts_stop(job)
            await self._wait_for(self._handlers, inf)
            await self._wait_for(self._handovers, HANDOVER_SECONDS)
        finally:
            self._is_interrupting = True
            for job in self._handlers:
                self._log.abandoned(job)
            await self._supervisor.stop()

    async def _wait_for(self, tasks: Sized, seconds: float) -> None:
        deadline = self._loop.time() + seconds
        self._step()
        while tasks and self._loop.time() < deadline:
            await self._fetcher.wait_changed(deadline - self._loop.time())
            self._step()
