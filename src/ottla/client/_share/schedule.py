"""Decides which jobs a worker acquires, starts, holds, stores and gives up. No I/O; time is an argument, in seconds.

    admit ──► ready ─────► running ──► succeeded, removed
      │                     ▲   │
      ├─────► suspect ──────┤   ├────► given up
      │          │          │   ▼
      │          │          └ waiting (locked, without a slot)
      │          ▼              │
      └─────► stored as a retry ◄┘     it is admitted again when it is due, by any worker

A failed job is never released, because the broker would count that against it. ``evidence`` decides what counts.
A *suspect* is a job whose lock was lost before, perhaps because it crashed its worker.

Invariants:
- A job is in one state, and is given up only after a failure that counts, or a crash in isolation.
- An *isolated* job comes from a stored retry, so the broker's limit is far. No other job starts while it runs, and no
  other isolated job is held. So its lost locks are its own.
"""

from collections import deque
from math import inf
from random import Random
from typing import Final, NamedTuple

from msgspec import Struct

from ottla.client._share.evidence import Blame, Evidence, Verdict
from ottla.client._share.failures import Failure
from ottla.client._share.jobs import Job, Limits
from ottla.client._share.ledger import Lock
from ottla.client._share.records import ShareRecord
from ottla.model.backoff import backoff_delay

JITTER: Final = 1.25
BACKOFF_SECONDS_MIN: Final = 0.01
"""For retries that cost no attempt, and so could go on without end."""
UNCOUNTED_BACKOFF_SECONDS_MAX: Final = 30.0
PROBE_SECONDS_FIRST: Final = 1.0
PROBE_SECONDS_MAX: Final = 5.0
PROBES_MAX: Final = 10
"""The new jobs in one round of probes. They find the healthy jobs behind a run of poison jobs."""
ROUNDS_PER_JOB: Final = 4
"""One probe stays with a job for this many rounds, in case every job fails its first few tries."""

HELD_MAX: Final = 200
"""A partition has 2,000 locks for all workers."""
HELD_SECONDS_MAX: Final = 300.0
"""After this time another worker gets a chance, because the fault may be this worker's."""
HELD_IDLE_SECONDS_MAX: Final = 30.0
"""The same, for a worker that sees only some partitions and has no other job to compare with."""
SHORT_WAIT_SECONDS: Final = 10.0
"""A wait that is not worth storing the job."""
OVERTAKEN_MAX: Final = 200
"""Apache Kafka delivers no record that is 2,000 ahead of a locked one."""
STORE_BACKOFF_SECONDS: Final = 60.0
ALONE_SECONDS: Final = 10.0
"""How long a suspect waits for a running job, and new jobs wait for a suspect that is not isolated."""


class Handover(NamedTuple):
    """A job to store, with the counters that its next delivery starts from."""

    job: Job
    attempts: int
    crashes: int
    delay_seconds: float


class Plan(Struct, kw_only=True):
    """What the worker has to do now."""

    start: list[Job] = []
    store: list[Handover] = []
    give_up: list[Job] = []
    put_back: list[Job] = []
    """After a stop: jobs to leave unacknowledged."""
    demand: int = 0
    """The number of records to acquire."""
    wake_at: float = inf
    """When to plan again, if nothing happens before."""


class _Probes(Struct, kw_only=True):
    """What may start during an outage."""

    next_round_at: float
    rounds: int = 0
    new_jobs: int = 0
    held_jobs: list[Job] = []


class Schedule:
    """The jobs of one worker. Each job of ``Plan.start`` is followed by ``succeeded``, ``failed``, ``rejected``,
    ``interrupted`` or ``remove``, and each of ``Plan.store`` by ``stored`` or ``not_stored``.
    """

    def __init__(
        self, limits: Limits, *, concurrency: int, backoff_seconds: float, backoff_seconds_max: float, rng: Random
    ) -> None:
        self.sees_all_partitions = True
        """False with Apache Kafka, where other workers may be busy while this one gets no job."""
        self._evidence = Evidence(limits)
        self._concurrency = concurrency
        self._backoff_seconds = min(backoff_seconds, backoff_seconds_max)
        self._backoff_seconds_max = backoff_seconds_max
        self._rng = rng
        self._ready: deque[Job] = deque()
        self._suspects: deque[Job] = deque()
        self._running: dict[Job, None] = {}
        self._overdue: dict[Job, None] = {}
        """Running jobs that could not be ended at their time limit."""
        self._waiting: dict[Job, None] = {}
        self._storing: dict[Job, None] = {}
        self._alone: Job | None = None
        """The suspect that was started last, while it runs."""
        self._expects_isolated = False
        self._probes: _Probes | None = None
        self._starts = 0
        self._is_stopping = False
        self._closing_is_free = False
        self._next = Plan()

    @property
    def limits(self) -> Limits:
        return self._evidence.limits

    @limits.setter
    def limits(self, limits: Limits) -> None:
        self._evidence.limits = limits

    @property
    def is_probing(self) -> bool:
        """True from the first probe of an outage until its end."""
        return self._probes is not None and self._probes.rounds > 0

    @property
    def free_slots(self) -> int:
        # An overdue handler gets a spare slot. Their number is limited, because each may be a thread.
        return self._concurrency + min(len(self._overdue), self._concurrency) - len(self._running)

    def is_running(self, job: Job) -> bool:
        return job in self._running

    # Events

    def admit(self, job: Job, now: float) -> None:
        job.earlier_successes = self._evidence.successes
        # The time of a stored retry's last failure is unknown. What matters is the recent past.
        job.failed_at = now - SHORT_WAIT_SECONDS
        job.must_be_stored = self._needs_isolation(job)
        self._expects_isolated = False
        if not job.crashes:
            self._ready.append(job)
        elif not self._needs_isolation(job):
            self._suspects.append(job)
        elif not self._is_isolated(job):
            self._store(job, now)
        elif job.crashes >= self.limits.crashes:
            self._next.give_up.append(job)
        elif any(self._is_isolated(other) for other in (*self._suspects, *self._running)):
            self._store(job, now)
        else:
            self._suspects.appendleft(job)

    def relock(self, job: Job, lock: Lock, record: ShareRecord) -> None:
        """Record that a job whose lock was lost has been delivered to this worker again."""
        job.lock = lock
        job.record = record
        if record.delivery_count > self.limits.crashes_before_isolation:
            job.must_be_stored = True

    def succeeded(self, job: Job, now: float) -> None:
        self._end_try(job)
        # What has failed without being to blame may work now, so it waits no longer than after a first failure.
        for other in self._evidence.unproven:
            if not other.is_counted:
                other.due_at = min(other.due_at, other.failed_at + self._backoff_seconds)
        self._evidence.record_success(job, now)
        if not self._evidence.is_outage:
            self._probes = None

    def failed(self, job: Job, now: float, failure: Failure, blame: Blame = Blame.UNKNOWN) -> Verdict:
        """Record an exception. The job then waits until ``job.due_at``, unless the next plan gives it up."""
        self._end_try(job)
        job.failure = failure
        verdict = self._evidence.record_failure(job, blame, now)
        job.crashes = 0
        job.stored_crashes = 0
        job.has_failed = True
        job.failed_at = now
        job.is_counted = verdict is Verdict.COUNTED
        if self._probes is not None:
            self._postpone_round(self._probes, now)
        if job.is_exhausted(self.limits):
            # Without retries, no failure has been shown to last, so each still points to an outage.
            self._evidence.forget(job, is_settled=job.attempts > 1 and not job.is_rejected)
            self._next.give_up.append(job)
        else:
            job.due_at = now + self._wait_seconds(job)
            self._waiting[job] = None
        return verdict

    def rejected(self, job: Job) -> None:
        """Record that the handler has given the job up."""
        self._end_try(job)
        job.attempts += 1
        self._evidence.record_rejection(job)
        if self._probes is not None and not job.has_failed:
            # The probe has shown nothing, so the next job takes its place.
            self._probes.new_jobs = min(self._probes.new_jobs + 1, PROBES_MAX)

    def interrupted(self, job: Job, now: float) -> None:
        """Record that a stop has cancelled the handler."""
        self._end_try(job)
        self._leave(job, now)

    def overran(self, job: Job) -> bool:
        """Record that the handler goes on after its time limit. Return True if a spare slot replaces it."""
        self._overdue[job] = None
        if self._alone is job:
            self._alone = None
        return len(self._overdue) <= self._concurrency

    def remove(self, job: Job, *, is_settled: bool = True) -> None:
        """Record that a started job has left without success or failure. Unless ``is_settled``, it will come back."""
        self._end_try(job)
        self._evidence.forget(job, is_settled=is_settled)

    def stored(self, job: Job) -> None:
        del self._storing[job]
        self._evidence.forget(job, is_settled=False)

    def not_stored(self, job: Job, now: float) -> None:
        del self._storing[job]
        job.storable_at = now + STORE_BACKOFF_SECONDS
        if self._is_stopping:
            self._next.put_back.append(job)
        elif job.crashes:
            self._suspects.append(job)
        else:
            self._waiting[job] = None

    def stop(self, *, closing_is_free: bool) -> None:
        """Start no more jobs, and hand over those that are not running.

        ``closing_is_free`` says that the broker does not count the deliveries that are unacknowledged in the end.
        """
        self._closing_is_free = closing_is_free
        self._is_stopping = True

    # Decisions

    def plan(self, now: float) -> Plan:
        """Return what has become necessary since the last call."""
        plan = self._next
        if self._is_stopping:
            self._hand_over_all(now)
        else:
            if self._waiting:
                self._store_waiting(now)
            if self._evidence.is_outage:
                self._advance_probes(now)
            else:
                self._probes = None
            # A crash now could be the last delivery of a job that is being stored.
            if not (self._storing and any(job.must_be_stored for job in self._storing)):
                self._start_jobs(now)
        self._next = Plan()
        return plan

    def _hand_over_all(self, now: float) -> None:
        if self._evidence.is_outage:
            self._evidence.excuse_all()
        for job in (*self._waiting, *self._suspects):
            self._leave(job, now)
        self._next.put_back += self._ready
        self._waiting.clear()
        self._suspects.clear()
        self._ready.clear()

    def _leave(self, job: Job, now: float) -> None:
        """Hand a job over at a stop. One that is put back stays in the group's lag, but forgets its failures."""
        has_backoff = job.attempts > 0 or (job.has_failed and not self._evidence.is_outage)
        if self._closing_is_free and not has_backoff and not job.must_be_stored:
            self._next.put_back.append(job)
        else:
            self._store(job, now)

    def _store_waiting(self, now: float) -> None:
        for job in list(self._waiting):
            if job.storable_at <= now and (len(self._waiting) > HELD_MAX or self._is_better_stored(job, now)):
                del self._waiting[job]
                self._store(job, now)

    def _is_better_stored(self, job: Job, now: float) -> bool:
        if job.must_be_stored:
            return True
        if job.due_at <= now:
            return now - job.acquired_at > self._held_seconds_max(job)
        if (not job.attempts and not job.is_proven) or (job in self._evidence.unproven and not job.is_counted):
            # Only this worker can collect the witnesses for its failure.
            return False
        overtaken = self._evidence.successes - job.earlier_successes
        return job.due_at - now > SHORT_WAIT_SECONDS or overtaken > OVERTAKEN_MAX

    def _held_seconds_max(self, job: Job) -> float:
        evidence = self._evidence
        # Such a job has no witnesses that a handover would lose. In an outage no other worker would do better.
        is_idle = evidence.has_no_witness(job) and not evidence.is_outage
        if is_idle and not self.sees_all_partitions:
            return HELD_IDLE_SECONDS_MAX
        return HELD_SECONDS_MAX

    def _store(self, job: Job, now: float) -> None:
        delay_seconds = max(job.due_at - now, 0.0)
        if not job.attempts:
            # The next worker may be the one with the fix.
            delay_seconds = min(delay_seconds, max(self._backoff_seconds, PROBE_SECONDS_MAX))
        crashes = job.crashes if self._is_isolated(job) else min(job.crashes, self.limits.crashes_before_isolation)
        self._storing[job] = None
        self._next.store.append(Handover(job, job.attempts, crashes, delay_seconds))

    def _advance_probes(self, now: float) -> None:
        if self._probes is None:
            self._probes = _Probes(next_round_at=now)
            self._postpone_round(self._probes, now)
        probes = self._probes
        if now < probes.next_round_at:
            self._wake_at(probes.next_round_at)
        elif self.free_slots > 0:
            self._begin_round(probes, now)
            self._wake_at(probes.next_round_at)

    def _begin_round(self, probes: _Probes, now: float) -> None:
        self._evidence.excuse_all()
        due = self._due(now)
        # Held jobs take turns. They get the probes for which the queue had no new jobs, too.
        probes.held_jobs = due[: 1 + probes.new_jobs]
        if due:
            by_origin = sorted(due, key=lambda job: job.origin)
            repeated = by_origin[probes.rounds // ROUNDS_PER_JOB % len(due)]
            if repeated not in probes.held_jobs:
                probes.held_jobs.append(repeated)
        # More than the maximum are held only if they cannot be stored.
        most = PROBES_MAX if len(self._waiting) <= HELD_MAX else 1
        probes.new_jobs = backoff_delay(probes.rounds, initial=1, longest=most)
        probes.rounds += 1
        self._postpone_round(probes, now)

    def _postpone_round(self, probes: _Probes, now: float) -> None:
        first = min(self._backoff_seconds, PROBE_SECONDS_FIRST)
        probes.next_round_at = now + self._uncounted_backoff(probes.rounds, first, PROBE_SECONDS_MAX)

    def _start_jobs(self, now: float) -> None:
        if self._suspects:
            self._start_suspect(now)
        if not self._suspects and not self._runs_alone(now):
            self._fill_slots(now)

    def _start_suspect(self, now: float) -> None:
        job = self._suspects[0]
        # An isolated job waits for no probe: a kill of the worker meanwhile would be held against it.
        if self._probes is not None and not self._probes.new_jobs and not self._needs_isolation(job):
            return
        if self.free_slots <= 0 or self._runs_alone(now):
            return
        quiet_at = max((other.started_at + ALONE_SECONDS for other in self._running), default=now)
        if now < quiet_at:
            self._wake_at(quiet_at)
            return
        self._alone = self._suspects.popleft()
        self._expects_isolated = self._is_isolated(job)
        self._use_probe()
        self._start(job, now)
        self._wake_at(now + ALONE_SECONDS)

    def _runs_alone(self, now: float) -> bool:
        if self._alone is None:
            return False
        if self._needs_isolation(self._alone):
            return True
        until = self._alone.started_at + ALONE_SECONDS
        if now < until:
            self._wake_at(until)
        return now < until

    def _fill_slots(self, now: float) -> None:
        probes = self._probes
        free = self.free_slots
        if self._waiting:
            free -= self._start_retries(free, now)
        if probes is not None:
            free = min(free, probes.new_jobs)
        while free > 0 and self._ready:
            self._use_probe()
            self._start(self._ready.popleft(), now)
            free -= 1
        # Isolated jobs come in runs, and all but one of a batch would have to be stored again.
        self._next.demand = max(0, min(free, 1) if self._expects_isolated else free)

    def _start_retries(self, free: int, now: float) -> int:
        """Start up to ``free`` waiting jobs, and return their number."""
        if self._probes is None:
            jobs = self._due(now)[: max(free, 0)]
            self._wake_at(min((job.due_at for job in self._waiting if job.due_at > now), default=inf))
        else:
            chosen = [job for job in self._probes.held_jobs if job in self._waiting]
            jobs = chosen[: max(free, 0)]
            self._probes.held_jobs = chosen[len(jobs) :]
        for job in jobs:
            del self._waiting[job]
            self._start(job, now)
        return len(jobs)

    def _due(self, now: float) -> list[Job]:
        return sorted((job for job in self._waiting if job.due_at <= now), key=lambda job: job.due_at)

    def _use_probe(self) -> None:
        if self._probes is not None and self._probes.new_jobs:
            self._probes.new_jobs -= 1

    def _start(self, job: Job, now: float) -> None:
        self._starts += 1
        job.start_number = self._starts
        job.started_at = now
        self._running[job] = None
        self._next.start.append(job)

    def _end_try(self, job: Job) -> None:
        del self._running[job]
        self._overdue.pop(job, None)
        if self._alone is job:
            self._alone = None

    def _wake_at(self, moment: float) -> None:
        self._next.wake_at = min(self._next.wake_at, moment)

    def _needs_isolation(self, job: Job) -> bool:
        return job.crashes >= self.limits.crashes_before_isolation

    def _is_isolated(self, job: Job) -> bool:
        return job.stored_crashes >= self.limits.crashes_before_isolation

    # Backoff

    def _wait_seconds(self, job: Job) -> float:
        first = self._backoff_seconds
        if job.is_counted:
            return self._backoff(job.attempts - 1, first, self._backoff_seconds_max)
        if self._evidence.is_outage:
            # The rounds of probes set the pace.
            return first
        return self._uncounted_backoff(job.tries - 1, first, max(first * JITTER, UNCOUNTED_BACKOFF_SECONDS_MAX))

    def _uncounted_backoff(self, doublings: int, first: float, longest: float) -> float:
        longest = min(longest, self._backoff_seconds_max)
        return self._backoff(doublings, max(first, BACKOFF_SECONDS_MIN), max(longest, BACKOFF_SECONDS_MIN))

    def _backoff(self, doublings: int, first: float, longest: float) -> float:
        """Return a wait of at most ``longest``. Below that, jitter only lengthens it."""
        upper = backoff_delay(doublings, initial=first * JITTER, longest=longest)
        return self._rng.uniform(upper / JITTER, upper)
