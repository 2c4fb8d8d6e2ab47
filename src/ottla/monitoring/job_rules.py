"""The rules for jobs of all kinds, for `cluster health`, `doctor` and the console. No I/O.

1. A job that has failed is a problem. A paused one is not.
2. A job that has had work but no progress for ``stall_seconds`` is a problem. An idle one has no work.
3. The warnings of a job are warnings. So is a single record that has taken ``stall_seconds``.
4. Dropped records are a warning until they are acknowledged: the job does what it was configured to do.

``prometheus.job_alerts`` has one alert for each rule.
"""

import shlex
from collections import Counter
from collections.abc import Sequence
from typing import Final

from msgspec.structs import replace

from ottla.model.counts import count_text
from ottla.monitoring.acknowledgements import Acknowledgements, total_drops, unacknowledged
from ottla.monitoring.jobs import UNKNOWN_SECONDS, Drops, JobStatus
from ottla.monitoring.kinds import JobKind
from ottla.operations.applications.loss_counts import ERASED, erasure_warning
from ottla.operations.findings import DROPPED_RECORDS, ok, problem, shown_names, warning
from ottla.operations.rows import HealthRow, JobName

FINDINGS_MAX: Final = 20
"""Of one check and severity. An outage fails all jobs alike."""
REASON_CHARACTERS_MAX: Final = 400


def judge_jobs(kind: JobKind, jobs: Sequence[JobStatus], *, stall_seconds: float, url: str = "") -> list[HealthRow]:
    """Return the findings about the states of jobs. ``url`` is the option that commands need to reach their service."""
    by_name: dict[str, list[JobStatus]] = {}
    for job in sorted(jobs, key=lambda job: (job.name, job.task or 0, job.instance)):
        by_name.setdefault(job.name, []).append(job)
    faults = {name: fault for name, parts in by_name.items() if (fault := _fault(kind, parts, stall_seconds, url))}
    if not faults and (kind.after_failure or kind.after_stall):
        return [ok(kind.check, _counts(kind, by_name))]
    return _abridged(faults)


def judge_drops(
    kind: JobKind, jobs: Sequence[JobStatus], acknowledgements: Acknowledgements, *, url: str = ""
) -> list[HealthRow]:
    """Return a warning for each job that has dropped records which are not acknowledged."""
    rows = {}
    for name, drops in sorted(total_drops(jobs).items()):
        job = JobName(kind=kind.name, name=name)
        if (new := unacknowledged(drops, acknowledgements.get(job))) is not None:
            rows[name] = replace(_dropped(kind, name, new, url), loss=job)
    return _abridged(rows)


def _next_step(kind: JobKind, step: str | None, name: str, url: str) -> str:
    quoted = shlex.quote(name)
    return (step or "run `{show}`.").format(name=quoted, url=url, show=kind.show.format(name=quoted, url=url))


def _fault(kind: JobKind, parts: list[JobStatus], stall_seconds: float, url: str) -> HealthRow | None:
    """Return the worst finding about a job."""
    name = parts[0].name
    if failed := [part for part in parts if part.state == "failed"]:
        cause = _short(failed[0].failure or "no cause was reported")
        finding = f"{kind.noun} {name} has failed{_where(failed, parts)}: {cause}"
        next_step = kind.after_revocation if failed[0].is_revoked else kind.after_failure
        return problem(kind.check, finding, _next_step(kind, next_step, name, url))
    stalled = [part for part in parts if part.stall is not None and part.stall.has_lasted(stall_seconds)]
    if stalled and (stall := stalled[0].stall) is not None:
        duration = "an unknown time" if stall.seconds == UNKNOWN_SECONDS else _duration(stall.seconds)
        finding = f"{kind.noun} {name} is stalled{_where(stalled, parts)}, for {duration}: {_short(stall.reason)}"
        return problem(kind.check, finding, _next_step(kind, kind.after_stall, name, url))
    if warned := [part for part in parts if part.all_warnings(stall_seconds)]:
        reasons = "; ".join(warned[0].all_warnings(stall_seconds))
        finding = f"{kind.noun} {name}{_where(warned, parts)}: {_short(reasons)}"
        next_step = "remove the cause; `{show}` shows the whole message."
        return warning(kind.check, finding, _next_step(kind, next_step, name, url))
    return None


def _dropped(kind: JobKind, name: str, drops: Drops, url: str) -> HealthRow:
    separator = "-- " if name.startswith("-") else ""
    acknowledge = f"`ottla cluster acknowledge {kind.name} {separator}{shlex.quote(name)}` ends this warning."
    erased = drops.by_reason.get(ERASED, 0)
    after_erasure = _next_step(kind, kind.after_erasure, name, url)
    lost = replace(drops, by_reason={reason: count for reason, count in drops.by_reason.items() if reason != ERASED})
    if erased and not lost.by_reason:
        keys = count_text(erased, "erased key")
        return warning(
            DROPPED_RECORDS,
            f"{kind.noun} {name}: its result still includes the records of {keys}",
            f"{after_erasure} {acknowledge}",
        )
    finding = f"{kind.noun} {name} has dropped {count_text(lost.count, 'record')} ({lost.reasons})"
    next_step = _next_step(kind, kind.after_drops, name, url)
    if lost.age_seconds is not None:
        finding += f", the last {_duration(lost.age_seconds)} ago"
    if lost.last is not None:
        finding += f": {_short(lost.last)}"
    if erased:
        finding += f"; {erasure_warning(erased)}"
        next_step += f" For the erased keys: {after_erasure}"
    return warning(DROPPED_RECORDS, finding, f"{next_step} {acknowledge}")


def _abridged(findings: dict[str, HealthRow]) -> list[HealthRow]:
    """Return the first findings of each severity, and one row that names the jobs of the others."""
    rows = []
    for severity in ("error", "warning"):
        names = [name for name, row in findings.items() if row.severity == severity]
        rows += [findings[name] for name in names[:FINDINGS_MAX]]
        if others := names[FINDINGS_MAX:]:
            rows.append(replace(findings[others[0]], finding=f"likewise {shown_names(others)}", loss=None))
    return rows


def _counts(kind: JobKind, by_name: dict[str, list[JobStatus]]) -> str:
    states: Counter[str] = Counter()
    for parts in by_name.values():
        own = {part.state for part in parts}
        states[next(state for state in ("starting", "running", "paused") if state in own)] += 1
    return ", ".join(f"{count} {state}" for state, count in states.most_common()) or f"no {kind.noun} exists"


def _where(affected: list[JobStatus], parts: list[JobStatus]) -> str:
    """Name the tasks or servers that a finding is about, if the job has several."""
    if len(parts) == 1:
        return ""
    places = [part.instance if part.task is None else f"task {part.task}" for part in affected]
    return f" ({shown_names(places)})" if all(places) else ""


def _short(text: str) -> str:
    """Return the first line of a message: a trace of Kafka Connect is a whole stack."""
    line = text.strip().partition("\n")[0]
    return line if len(line) <= REASON_CHARACTERS_MAX else f"{line[:REASON_CHARACTERS_MAX]}..."


def _duration(seconds: float) -> str:
    if seconds < 120:
        return f"{seconds:.0f} s"
    if seconds < 7200:
        return f"{seconds / 60:.0f} min"
    return f"{seconds / 3600:.0f} h" if seconds < 172_800 else f"{seconds / 86_400:.0f} days"
