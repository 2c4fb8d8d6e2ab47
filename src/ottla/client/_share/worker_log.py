"""What a worker tells its operators. An outage is logged when it begins and when it ends, and not for each probe."""

import logging

from ottla.client._cluster.outage_log import logger
from ottla.client._consumer.decode import DeserializationError, SchemaUnavailableError
from ottla.client._share.evidence import Verdict
from ottla.client._share.jobs import Job, Limits


class WorkerLog:
    """The log of one call of ``run``."""

    def __init__(self, group_id: str) -> None:
        self._group_id = group_id
        self._last_failure = ""
        self._outage_began_at: float | None = None

    def start_delayed(self, error: Exception) -> None:
        self._log(logging.WARNING, "the worker takes no jobs yet, and tries again: %s", str(error) or "timed out")

    def failed(
        self, job: Job, error: BaseException, verdict: Verdict, limits: Limits, *, now: float, is_first: bool
    ) -> None:
        self._last_failure = f"{job} failed with {error!r:.300}"
        retry = f"it is retried in {job.due_at - now:.1f} s"
        if verdict is Verdict.COUNTED:
            outcome = f"attempt {job.attempts} of {limits.attempts}"
            if not job.is_exhausted(limits):
                outcome += f"; {retry}"
            self._traceback(job, error, outcome)
        elif self._outage_began_at is not None:
            self._log(logging.DEBUG, "probe: %s", self._last_failure)
        elif is_first:
            self._traceback(job, error, retry)
        elif verdict is Verdict.NO_WITNESS:
            message = (
                "%s; %s. It is not given up before later jobs succeed, because this may be an outage. "
                "To give such a job up, raise RejectRecord or set max_attempts"
            )
            self._log(logging.WARNING, message, self._last_failure, retry)
        else:
            message = "%s; %s. The failure does not count as an attempt, because other jobs are failing too"
            self._log(logging.WARNING, message, self._last_failure, retry)

    def outage(self, is_probing: bool, limits: Limits, now: float) -> None:
        """Log a change of the state."""
        if is_probing and self._outage_began_at is None:
            self._outage_began_at = now
            cost = "Failures spend no attempts" if limits.attempts > 1 else "Each probe that fails is given up"
            message = "all jobs are failing, so the worker backs off and probes. %s. Last, %s"
            self._log(logging.ERROR, message, cost, self._last_failure)
        elif not is_probing and self._outage_began_at is not None:
            seconds = now - self._outage_began_at
            self._outage_began_at = None
            # A warning, so that a log that shows the beginning shows the end.
            self._log(logging.WARNING, "the worker is back at full concurrency after probing for %.0f s", seconds)

    def failed_after_acknowledging(self, job: Job, error: BaseException) -> None:
        self._traceback(job, error, "it has acknowledged the job")

    def suspect(self, job: Job, limits: Limits) -> None:
        message = "%s runs alone, because its lock was lost %d time(s) and it may have crashed a worker"
        if job.record.delivery_count >= limits.deliveries:
            message += ". This is its last delivery: after another crash the broker gives it up"
        self._log(logging.WARNING, message, job, job.crashes)

    def lock_lost(self, job: Job, reason: str) -> None:
        message = "the lock of %s was lost while its handler was running, so the job may run twice at once: %s"
        self._log(logging.WARNING, message, job, reason)

    def relocked(self, job: Job) -> None:
        level = logging.DEBUG if job.handed_out is None else logging.WARNING
        self._log(level, "%s was delivered again after its lock was lost, and is not started a second time", job)

    def overran(self, job: Job, *, has_spare_slot: bool) -> None:
        message = (
            "%s has exceeded time_limit_ms, and its handler cannot be cancelled. The job stays locked until the "
            "handler ends. %s. To end such handlers, use `ottla work --processes`"
        )
        slot = "A spare slot replaces it" if has_spare_slot else "No spare slot is left, so restart the worker"
        self._log(logging.ERROR, message, job, slot)

    def interrupted(self, job: Job) -> None:
        self._log(logging.WARNING, "stopped before %s was handled", job)

    def outlasts_stop(self, job: Job) -> None:
        message = (
            "%s has exceeded stop_timeout_ms, and its handler cannot be cancelled. The worker keeps the lock and waits"
        )
        self._log(logging.WARNING, message, job)

    def abandoned(self, job: Job) -> None:
        self._log(logging.WARNING, "the stop was interrupted while %s was running, so it may run twice at once", job)

    def _traceback(self, job: Job, error: BaseException, outcome: str) -> None:
        part = "deserializer" if isinstance(error, DeserializationError | SchemaUnavailableError) else "handler"
        self._log(logging.ERROR, "the %s failed for %s (delivery %d): %s", part, job, job.tries, outcome, error=error)

    def _log(self, level: int, message: str, *arguments: object, error: BaseException | None = None) -> None:
        logger.log(level, f"share group %s: {message}", self._group_id, *arguments, exc_info=error)
