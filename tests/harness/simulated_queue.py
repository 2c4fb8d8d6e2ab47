"""Runs workers' schedules in simulated time, against a model of a broker and of a handler."""

from __future__ import annotations

import heapq
from collections import Counter, defaultdict
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from itertools import count
from math import inf
from random import Random
from typing import Any, Literal

from ottla.client._share.evidence import Blame
from ottla.client._share.failures import Failure
from ottla.client._share.jobs import Job, Limits
from ottla.client._share.records import ShareRecord
from ottla.client._share.schedule import Handover, Schedule
from ottla.model.delays import Retry

Outcome = Literal["succeeds", "fails", "fails otherwise", "does not fit", "rejects", "crashes"] | Exception
Handler = Callable[[int, int], tuple[float, Outcome]]
"""From a job's number and its delivery count to the duration and the outcome of a call."""

STORE_SECONDS = 0.02
RESTART_SECONDS = 1.0


@dataclass(eq=False)
class Stored:
    """A record in the queue's topic or in the retry topic. It also stands for its own lock."""

    number: int
    retry: Retry | None = None
    deliveries: int = 0


@dataclass(eq=False)
class Process:
    schedule: Schedule
    locks: list[Stored] = field(default_factory=list)
    wake_at: float = inf
    is_stopping: bool = False


class SimulatedQueue:
    """Jobs are numbered in the order of ``submit``. Times are in seconds."""

    def __init__(
        self, handler: Handler, *, seed: int = 0, workers: int = 1, can_store: bool = True, **options: Any
    ) -> None:
        self.now = 0.0
        self.submitted = 0
        self.done: dict[int, float] = {}
        self.given_up: dict[int, float] = {}
        self.dropped: list[int] = []
        """The jobs that have reached the broker's delivery limit."""
        self.calls: defaultdict[int, list[float]] = defaultdict(list)
        self.stores: Counter[int] = Counter()
        self.locks_max = 0
        self._handler = handler
        self._can_store = can_store
        self._closing_is_free = False
        self._sees_all_partitions: bool = options.pop("sees_all_partitions", True)
        self._limits: Limits = options.pop("limits", Limits())
        self._options = {"concurrency": 10, "backoff_seconds": 1.0, "backoff_seconds_max": 3600.0, **options}
        self._rng = Random(seed)
        self._available: list[Stored] = []
        self._events: list[tuple[float, int, Process | None, Callable[[], object]]] = []
        self._order = count()
        self.processes: list[Process] = []
        for _ in range(workers):
            self._start_process()

    def submit(self, jobs: int = 1, *, at: float = 0.0) -> None:
        records = [Stored(self.submitted + index) for index in range(jobs)]
        self.submitted += jobs
        self.at(at, partial(self._available_again, records))

    def at(self, moment: float, event: Callable[[], object], process: Process | None = None) -> None:
        heapq.heappush(self._events, (moment, next(self._order), process, event))

    def kill(self) -> None:
        for process in list(self.processes):
            self._end(process)

    def restart(self, *, closing_is_free: bool = False) -> None:
        self._closing_is_free = closing_is_free
        for process in self.processes:
            process.is_stopping = True
            process.schedule.stop(closing_is_free=closing_is_free)

    def run(self, until: float) -> None:
        while True:
            next_event = self._events[0][0] if self._events else inf
            moment = min([next_event, *(process.wake_at for process in self.processes)])
            if moment > until:
                return
            self.now = moment
            if moment == next_event:
                _, _, owner, event = heapq.heappop(self._events)
                if owner is None or owner in self.processes:
                    event()
            for process in self._rng.sample(self.processes, len(self.processes)):
                self._step(process)

    def _available_again(self, records: list[Stored]) -> None:
        self._available += records

    def _start_process(self) -> None:
        schedule = Schedule(self._limits, rng=self._rng, **self._options)
        schedule.sees_all_partitions = self._sees_all_partitions
        self.processes.append(Process(schedule))

    def _end(self, process: Process) -> None:
        self.processes.remove(process)
        self._release(process, list(process.locks))
        self.at(self.now + RESTART_SECONDS, self._start_process)

    def _release(self, process: Process, records: list[Stored]) -> None:
        for record in reversed(records):
            process.locks.remove(record)
            if record.deliveries >= self._limits.deliveries:
                self.dropped.append(record.number)
            else:
                self._available.insert(0, record)

    def _step(self, process: Process) -> None:
        while True:
            plan = process.schedule.plan(self.now)
            assert plan.wake_at > self.now
            process.wake_at = plan.wake_at
            for job in plan.start:
                self._call(process, job)
            for handover in plan.store:
                self.at(self.now + STORE_SECONDS, partial(self._store, process, handover), process)
            for job in plan.give_up:
                self.given_up[job.record.offset] = self.now
                process.locks.remove(_stored(job))
            for job in plan.put_back:
                if self._closing_is_free:
                    _stored(job).deliveries -= 1
                self._release(process, [_stored(job)])
            if not (plan.demand and self._available):
                break
            for _ in range(min(plan.demand, len(self._available))):
                self._deliver(process, self._available.pop(0))
        if process.is_stopping and not process.locks:
            self._end(process)

    def _deliver(self, process: Process, stored: Stored) -> None:
        stored.deliveries += 1
        process.locks.append(stored)
        self.locks_max = max(self.locks_max, len(process.locks))
        record: ShareRecord = ShareRecord(
            "jobs", 0, stored.number, 0, None, None, delivery_count=stored.deliveries, retry=stored.retry
        )
        lock: Any = stored
        process.schedule.admit(Job.delivered(lock, record, self.now), self.now)

    def _call(self, process: Process, job: Job) -> None:
        job.tries += 1
        self.calls[job.record.offset].append(self.now)
        seconds, outcome = self._handler(job.record.offset, job.tries)
        self.at(self.now + seconds, partial(self._return, process, job, outcome), process)

    def _return(self, process: Process, job: Job, outcome: Outcome) -> None:
        if outcome == "crashes":
            self._end(process)
        elif isinstance(outcome, Exception):
            process.schedule.failed(job, self.now, Failure.of(outcome))
        elif outcome.startswith("fails"):
            process.schedule.failed(job, self.now, Failure(outcome, 0))
        elif outcome == "does not fit":
            process.schedule.failed(job, self.now, Failure(outcome), Blame.TYPE)
        elif outcome == "rejects":
            self.given_up[job.record.offset] = self.now
            process.locks.remove(_stored(job))
            process.schedule.rejected(job)
        else:
            assert job.record.offset not in self.done
            self.done[job.record.offset] = self.now
            process.locks.remove(_stored(job))
            process.schedule.succeeded(job, self.now)

    def _store(self, process: Process, handover: Handover) -> None:
        job = handover.job
        if not self._can_store:
            process.schedule.not_stored(job, self.now)
            return
        number = job.record.offset
        counters = {"attempts": handover.attempts, "tries": job.tries, "crashes": handover.crashes}
        retry = Retry(topic="jobs", partition=0, offset=number, timestamp=0, **counters)
        self.stores[number] += 1
        self.at(self.now + handover.delay_seconds, partial(self._available_again, [Stored(number, retry)]))
        process.locks.remove(_stored(job))
        process.schedule.stored(job)


def _stored(job: Job) -> Stored:
    lock: Any = job.lock
    assert isinstance(lock, Stored)
    return lock
