"""Draws the workers, the jobs and the faults of one history. Times are seconds after the first workers are ready."""

from __future__ import annotations

import json
from dataclasses import dataclass, replace
from random import Random

MODES = ("blocking", "async", "work-threads", "work-asyncio", "work-processes")
POISON = ("raise", "reject", "undecodable", "crash")
FAULTS = ("outage", "terminate", "kill", "kill-broker")
LOCK_SECONDS = 30
"""The broker's default, which slow jobs of long histories exceed."""


@dataclass(frozen=True, kw_only=True)
class Job:
    name: str
    kind: str
    """`healthy`, `flaky`, `slow`, or one of `POISON`."""
    at: float
    seconds: float = 0.0
    """How long an attempt takes."""
    failures: int = 0
    """How often a flaky job fails by itself."""
    delay_ms: int = 0
    has_key: bool = False

    @property
    def is_poison(self) -> bool:
        return self.kind in POISON

    @property
    def key(self) -> bytes | None:
        return self.name.encode() if self.has_key else None

    @property
    def value(self) -> bytes:
        if self.kind == "undecodable":
            return b"\xff" + self.name.encode()
        fields = {"name": self.name, "kind": self.kind, "seconds": self.seconds, "failures": self.failures}
        return json.dumps(fields).encode()


@dataclass(frozen=True, kw_only=True)
class Fault:
    kind: str
    at: float
    seconds: float
    """How long the dependency, the worker or the broker stays away."""
    target: int
    """Selects the worker or the broker."""


@dataclass(frozen=True, kw_only=True)
class History:
    modes: tuple[str, ...]
    partitions: int
    jobs: tuple[Job, ...]
    faults: tuple[Fault, ...]
    redrives_to_running_workers: bool

    def __str__(self) -> str:
        faults = ", ".join(f"{fault.kind} at {fault.at:.0f} s for {fault.seconds:.0f} s" for fault in self.faults)
        poison = ", ".join(job.name for job in self.jobs if job.is_poison)
        workers = ", ".join(self.modes)
        return f"{workers} on {self.partitions} partitions; {len(self.jobs)} jobs with {poison}; {faults}"


def generate(seed: int, *, is_short: bool) -> History:
    """Return a history. A short one has each kind of worker, job and fault once."""
    random = Random(seed)
    seconds = 4 if is_short else random.uniform(20, 60)
    if is_short:
        modes = MODES
        kinds = [*POISON, "slow", *["flaky"] * 3, *["healthy"] * 60]
        fault_kinds = list(FAULTS)
    else:
        modes = tuple(random.choices(MODES, k=random.randint(1, 5)))
        kinds = random.choices(POISON, k=random.randint(1, 8))
        kinds += ["slow"] * random.randint(0, 2) + ["flaky"] * random.randint(0, 20)
        kinds += ["healthy"] * random.choice((30, 300, 1000))
        fault_kinds = random.choices(FAULTS, k=random.randint(2, 8))
    random.shuffle(kinds)
    # A backlog from before the first worker, and bursts.
    bursts = [-1.0, *(random.uniform(0, seconds) for _ in range(3))]
    jobs = [_job(random, f"{kind}-{number}", kind, bursts, seconds) for number, kind in enumerate(kinds)]
    if is_short:
        # Five attempts take 15 seconds with the default backoff.
        jobs = [replace(job, at=-1.0, delay_ms=0) if job.is_poison else job for job in jobs]
    faults = [_fault(random, kind, seconds) for kind in fault_kinds]
    return History(
        modes=modes,
        partitions=random.choice((1, 1, 3, 6)),
        jobs=tuple(sorted(jobs, key=lambda job: job.at)),
        faults=tuple(sorted(faults, key=lambda fault: fault.at)),
        redrives_to_running_workers=random.random() < 0.5,
    )


def _job(random: Random, name: str, kind: str, bursts: list[float], seconds: float) -> Job:
    slow_seconds = min(seconds * random.uniform(0.5, 0.9), LOCK_SECONDS + 10)
    return Job(
        name=name,
        kind=kind,
        at=random.choice(bursts) if random.random() < 0.6 else random.uniform(0, seconds),
        seconds=slow_seconds if kind == "slow" else random.choice((0.0, 0.02, 0.2)),
        failures=random.randint(1, 2) if kind == "flaky" else 0,
        delay_ms=round(random.uniform(100, seconds * 700)) if random.random() < 0.15 else 0,
        has_key=random.random() < 0.5,
    )


def _fault(random: Random, kind: str, seconds: float) -> Fault:
    longest = seconds if kind == "outage" else seconds / 6
    return Fault(
        kind=kind, at=random.uniform(0, seconds), seconds=random.uniform(0.2, 1) * longest, target=random.randrange(60)
    )
