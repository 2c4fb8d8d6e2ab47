"""Tells a job's own failure from an outage of something that all jobs need. No I/O.

An exception does not say whose fault it is, so the evidence is how other jobs fare. A *witness* for a failed job is a
job that started after the failed try had started, and succeeded after it had failed.

    failure ──► unproven ── enough witnesses ──► proven: its further failures count, unless others are failing too
                   │
                   └── three jobs without any witness ──► outage: nothing counts, until a job succeeds

The number of witnesses grows with the number of unproven jobs, so that one lucky call in an outage proves nothing.

An outage may begin after the proof, with no other job there to fail. So the proof covers only these later failures:

    the same built-in exception with the same message, such as KeyError('id')     always
    the same class, but another message, an OSError, or a library's exception     if a job has succeeded since the
                                                                                  previous one; never the last attempt
Any other failure needs new witnesses.
"""

from collections import deque
from enum import Enum, auto
from math import inf
from typing import Final

from msgspec import Struct

from ottla.client._share.jobs import Job, Limits, Origin

OUTAGE_JOBS: Final = 3
"""This many jobs that fail without a success between them are an outage."""
WITNESSES_MAX: Final = 10
"""This many witnesses are enough, however many jobs are failing."""
RECENT_JOBS: Final = 100
FAILED_SHARE_MAX: Final = 0.2
"""If more of the recent jobs fail their first try, something that many of them need is down or unreliable."""
FAILED_JOBS_MIN: Final = 5
"""Fewer jobs are too few for a share."""
EXCUSED_TRIES_MAX: Final = 20
"""After about eight minutes, a share of failing jobs is taken for a share of bad jobs, which would pile up."""


class Blame(Enum):
    """What an exception itself says about a failure."""

    UNKNOWN = auto()
    JOB = auto()
    TYPE = auto()
    """The job does not fit the handler's type. A retry cannot change that, but either of the two may be wrong."""
    CRASH = auto()
    """The job has ended a process in which it ran alone. That needs no witness, but an outage can cause it too."""
    DEPENDENCY = auto()


class Verdict(Enum):
    """Whether a failure counts as an attempt, or why not."""

    COUNTED = auto()
    NO_WITNESS = auto()
    OTHERS_FAIL = auto()


class _Case(Struct, kw_only=True):
    """What is known about an unproven job."""

    first_start: int
    is_excused: bool
    """True if it has failed in an outage."""
    earlier_attempts: int
    """The failures that were proven before."""
    has_seen_success: bool = False
    second_start: int | None = None
    """The first try that failed although another job had succeeded since ``first_start``."""
    witnesses: int = 0


class Evidence:
    """The recent outcomes of one worker."""

    def __init__(self, limits: Limits) -> None:
        self.limits = limits
        self.successes = 0
        self.unproven: dict[Job, _Case] = {}
        """In the order of their first failures."""
        self._without_witness: dict[Origin, int] = {}
        """The start of the failed try, for the latest jobs that have no witness. They need not be held any more."""
        self._first_try_failed: deque[bool] = deque(maxlen=RECENT_JOBS)
        self._succeeded_at = -inf
        self._unsteady_at = -inf
        """When a job last failed for the first time, or succeeded after a failure."""

    @property
    def is_outage(self) -> bool:
        return len(self._without_witness) >= OUTAGE_JOBS

    def has_no_witness(self, job: Job) -> bool:
        return job.origin in self._without_witness

    def record_success(self, job: Job, now: float) -> None:
        self.successes += 1
        self._succeeded_at = now
        if job.has_failed:
            self._unsteady_at = now
            self.unproven.pop(job, None)
        else:
            self._first_try_failed.append(False)
        if self._without_witness:
            self._end_outage(job)
        if self.unproven:
            self._add_witness(job)

    def record_rejection(self, job: Job) -> None:
        """Record a ``RejectRecord``. It is no witness, because a handler may reject a job without its dependency."""
        self.forget(job, is_settled=True)
        if job.has_failed:
            # The handler now gets further than it did.
            self._end_outage(job)

    def record_failure(self, job: Job, blame: Blame, now: float) -> Verdict:
        """Judge a failure, and add it to ``job.attempts`` if it counts. ``job.failed_at`` is still the one before."""
        if not job.has_failed:
            self._first_try_failed.append(True)
            self._unsteady_at = now
        # Until some job has succeeded, even an unreadable record may be the fault of a wrong deserializer.
        if blame is Blame.JOB and self.successes:
            self.unproven.pop(job, None)
            verdict = Verdict.COUNTED
        else:
            self._note_failure(job, blame)
            verdict = Verdict.OTHERS_FAIL if blame is Blame.DEPENDENCY else self._judge(job, blame)
        if blame is Blame.TYPE and self._does_type_fit_others(job):
            job.is_rejected = True
            verdict = Verdict.COUNTED
        if verdict is Verdict.COUNTED:
            # Witnesses may have counted the last attempt already.
            if job.attempts < self.limits.attempts:
                job.attempts += 1
            if job not in self.unproven and not job.own_failures:
                job.own_failures = frozenset({job.failure})
        return verdict

    def excuse_all(self) -> None:
        """Take back the attempts of the unproven jobs, because an outage has lasted."""
        for job, case in self.unproven.items():
            case.is_excused = True
            job.attempts = case.earlier_attempts
            job.is_counted = False

    def forget(self, job: Job, *, is_settled: bool) -> None:
        """Record that the job has left the worker. If ``is_settled``, its failure is no sign of an outage any more."""
        self.unproven.pop(job, None)
        if is_settled:
            self._without_witness.pop(job.origin, None)

    def _end_outage(self, job: Job) -> None:
        earlier = self._without_witness.items()
        self._without_witness = {origin: start for origin, start in earlier if start > job.start_number}

    def _does_type_fit_others(self, job: Job) -> bool:
        """Return True if a job has succeeded, and no other one has failed since."""
        others = self._without_witness.keys() - {job.origin}
        return self.successes > 0 and not others

    def _is_covered_by_proof(self, job: Job, blame: Blame) -> bool:
        failure = job.failure
        if job.own_failures:
            if all(own.name != failure.name for own in job.own_failures):
                return False
        elif job in self.unproven or not (job.attempts or job.is_proven):
            return False
        if self.limits.is_explicit or blame not in (Blame.UNKNOWN, Blame.TYPE):
            return True
        has_seen_success = self._succeeded_at >= job.failed_at
        # For a stored retry and for the victim of an outage, there is no earlier exception to compare with.
        is_repeated = failure in job.own_failures if job.own_failures else has_seen_success
        if is_repeated and failure.message_hash is not None:
            return True
        return has_seen_success and job.attempts != self.limits.attempts - 1

    def _note_failure(self, job: Job, blame: Blame) -> None:
        if self._is_covered_by_proof(job, blame):
            self.forget(job, is_settled=job in self.unproven)
            return
        case = self.unproven.get(job)
        if case is None:
            # A stored retry without attempts comes from an outage, or from a worker that could not tell.
            is_excused = job.has_failed and not job.attempts and not job.own_failures
            case = _Case(first_start=job.start_number, is_excused=is_excused, earlier_attempts=job.attempts)
            self.unproven[job] = case
        if blame is Blame.DEPENDENCY:
            case.is_excused = True
        if not case.has_seen_success:
            self._without_witness.pop(job.origin, None)
            self._without_witness[job.origin] = job.start_number
            if len(self._without_witness) > OUTAGE_JOBS:
                del self._without_witness[next(iter(self._without_witness))]
        elif case.second_start is None:
            case.second_start = job.start_number

    def _judge(self, job: Job, blame: Blame) -> Verdict:
        if self.limits.is_explicit and self.limits.attempts == 1:
            return Verdict.COUNTED
        if self.is_outage:
            return Verdict.OTHERS_FAIL
        if self.limits.is_explicit or blame in (Blame.JOB, Blame.CRASH):
            is_one_of_many = job in self.unproven and len(self.unproven) >= OUTAGE_JOBS
            return Verdict.OTHERS_FAIL if is_one_of_many else Verdict.COUNTED
        if job in self.unproven:
            return Verdict.NO_WITNESS
        if self._without_witness or self._fails_with_many(job):
            return Verdict.OTHERS_FAIL
        return Verdict.COUNTED

    def _fails_with_many(self, job: Job) -> bool:
        if self._unsteady_at <= job.failed_at or job.tries > EXCUSED_TRIES_MAX:
            return False
        failed = sum(self._first_try_failed)
        return failed >= FAILED_JOBS_MIN and failed > FAILED_SHARE_MAX * len(self._first_try_failed)

    def _add_witness(self, witness: Job) -> None:
        for job, case in list(self.unproven.items()):
            if case.first_start > witness.start_number:
                continue
            case.has_seen_success = True
            # That one victim of an outage recovers says nothing about another, which has not been tried since.
            has_failed_since = case.second_start is not None and case.second_start < witness.start_number
            if has_failed_since or not (witness.has_failed and case.is_excused):
                case.witnesses += 1
            others = len(self.unproven) - 1
            if case.witnesses >= max(1, min(others, WITNESSES_MAX)):
                del self.unproven[job]
                job.is_proven = True
                if not case.is_excused:
                    job.attempts = max(job.attempts, 1)
                    job.own_failures |= {job.failure}
                if case.earlier_attempts == self.limits.attempts - 1:
                    # The job is still tried once more, in case the witnesses have only seen the end of an outage.
                    job.attempts = self.limits.attempts
