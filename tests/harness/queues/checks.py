"""The rules of a work queue. They use no code of Ottla: only the handlers' journal, and what other programs have read.

1. Every healthy job is done, and none is dead-lettered. Flaky, slow and delayed jobs are healthy.
2. No job begins before its delay has passed.
3. Every poison job is dead-lettered with its key, its value and its own error. The listing and health show it.
4. No job runs twice at once, unless a broker was killed, which ends locks. Only a redrive repeats a job in its topic.
5. A worker ends only when it is killed or stopped, and after SIGTERM with status 0.
6. After a redrive, a fixed handler has done every poison job, and no dead letter is listed.
"""

from __future__ import annotations

import itertools
import json
from collections import Counter, defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import NamedTuple

from harness.queues.history import Job

ERRORS = {"raise": "{name} is broken", "reject": "{name} is refused", "undecodable": "malformed"}
"""A job that has killed its worker leaves no exception."""


class Event(NamedTuple):
    """A line of the journal."""

    time: float
    worker: str
    job: str
    attempt: str
    kind: str


class Record(NamedTuple):
    offset: int
    key: bytes | None
    value: bytes | None
    headers: str


@dataclass(kw_only=True)
class Evidence:
    """What has happened. Times are those of `time.time`, by which delays are measured too."""

    sent: dict[Job, float] = field(default_factory=dict)
    """The time before each job was sent."""
    events: list[Event] = field(default_factory=list)
    dead_letters: list[Record] = field(default_factory=list)
    queued: Counter[bytes | None] = field(default_factory=Counter)
    """The values in the queue's topic, before the redrive."""
    broker_outages: list[tuple[float, float]] = field(default_factory=list)
    wrong_exits: list[str] = field(default_factory=list)
    listed: list[dict[str, object]] = field(default_factory=list)
    health: str = ""
    listed_after_redrive: list[dict[str, object]] | None = None
    """None if the history did not get so far."""

    def jobs_with(self, kind: str) -> set[str]:
        return {event.job for event in self.events if event.kind == kind}

    def unfinished(self) -> list[Job]:
        """Return the jobs that are neither done nor dead-lettered."""
        done = self.jobs_with("done")
        given_up = {letter.value for letter in self.dead_letters}
        return [job for job in self.sent if job.name not in done and job.value not in given_up]


def violations(evidence: Evidence) -> list[str]:
    rules = (_outcomes, _delays, _visibility, _overlaps, _redrive)
    return [*evidence.wrong_exits, *(violation for rule in rules for violation in rule(evidence))]


def _outcomes(evidence: Evidence) -> Iterator[str]:
    for job in evidence.unfinished():
        yield f"{job.name} was neither done nor dead-lettered"
    jobs = {job.value: job for job in evidence.sent}
    for letter in evidence.dead_letters:
        job = jobs.get(letter.value or b"")
        if job is None or job.key != letter.key:
            yield f"a dead letter has the key and value of no job: {letter}"
        elif not job.is_poison:
            yield f"{job.name} is healthy, and was dead-lettered: {letter.headers}"
        elif _error_of(job) not in letter.headers:
            yield f"the dead letter of {job.name} lacks its error: {letter.headers}"


def _delays(evidence: Evidence) -> Iterator[str]:
    # Clients round the time down to milliseconds.
    due = {job.name: at + (job.delay_ms - 1) / 1000 for job, at in evidence.sent.items()}
    for event in evidence.events:
        if event.kind == "began" and event.time < due[event.job]:
            yield f"{event.job} began {due[event.job] - event.time:.3f} s early"


def _visibility(evidence: Evidence) -> Iterator[str]:
    jobs = {job.value: job for job in evidence.sent}
    rows = {int(str(row["id"]).rpartition(":")[2]): json.dumps(row) for row in evidence.listed}
    for letter in evidence.dead_letters:
        job = jobs.get(letter.value or b"")
        if job is not None and (letter.offset not in rows or _error_of(job) not in rows[letter.offset]):
            yield f"the listing lacks {job.name} or its error: {rows.get(letter.offset)}"
    if evidence.dead_letters and "ottla dead-letters list" not in evidence.health:
        yield f"the health check does not mention the dead letters: {evidence.health}"


def _overlaps(evidence: Evidence) -> Iterator[str]:
    for job in evidence.sent:
        if evidence.queued[job.value] > 1:
            yield f"{job.name} is in its topic {evidence.queued[job.value]} times"
    attempts: dict[str, dict[str, list[Event]]] = defaultdict(lambda: defaultdict(list))
    for event in evidence.events:
        if event.kind != "fixed":
            attempts[event.job][event.attempt].append(event)
    for name, of_job in attempts.items():
        # An attempt that was killed has no end, and so overlaps only those that began before it.
        spans = sorted((events[0].time, events[-1].time, events[0].worker) for events in of_job.values())
        for (began, ended, first), (again, _, second) in itertools.combinations(spans, 2):
            lost_lock = any(killed < again and began < back for killed, back in evidence.broker_outages)
            if again < ended and not lost_lock:
                yield f"{name} began in {second} at {again:.3f}, while it ran in {first} since {began:.3f}"


def _redrive(evidence: Evidence) -> Iterator[str]:
    if evidence.listed_after_redrive is None:
        return
    fixed = evidence.jobs_with("fixed")
    for job in evidence.sent:
        if job.is_poison and job.name not in fixed:
            yield f"{job.name} was not done after the redrive"
    if evidence.listed_after_redrive:
        yield f"dead letters are listed after the redrive: {evidence.listed_after_redrive}"


def _error_of(job: Job) -> str:
    return ERRORS.get(job.kind, "").format(name=job.name)
