"""The rules for connectors and queries, for `cluster health`, `doctor` and the console. No I/O.

1. A job that has failed is a problem. A paused one is not.
2. A job that has had work but no progress for ``stall_seconds`` is a problem. An idle one has no work.
3. The warnings of a job are warnings.
4. Records that were dropped within ``DROP_SECONDS`` are a warning: the job does what it was configured to do.

``prometheus.job_alerts`` has one alert for each rule.
"""

import shlex
from collections import Counter
from collections.abc import Sequence
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from ottla.model.counts import count_text
from ottla.monitoring.jobs import DROP_SECONDS, JobStatus
from ottla.operations.findings import DROPPED_RECORDS, ok, problem, shown_names, warning
from ottla.operations.rows import HealthRow

FINDINGS_MAX: Final = 20
"""Of one check and severity. An outage fails all jobs alike."""
REASON_CHARACTERS_MAX: Final = 400


class JobKind(Struct, frozen=True, kw_only=True):
    """How findings speak of jobs. In the next steps, ``{show}`` is the command that describes the job."""

    check: str
    noun: str
    show: str
    """With ``{name}``, the job's name for a shell, and ``{url}``, the option that selects the service."""
    after_failure: str
    after_revocation: str
    after_stall: str
    after_drops: str


CONNECTORS: Final = JobKind(
    check="connectors",
    noun="connector",
    show="ottla connect status {name}{url}",
    after_failure="remove the cause, then run `ottla connect restart {name}{url}`.",
    after_revocation="grant the permission again, then run `ottla connect resume {name}{url}`.",
    after_stall="remove the cause; the task then continues by itself. `{show}` shows its state.",
    after_drops=(
        "read the dead letter queue, or set errors.log.enable=true to log each record. Correct the producer or the "
        "converter, or raise the topic's retention if it has deleted them, and send the records again."
    ),
)
QUERIES: Final = JobKind(
    check="queries",
    noun="query",
    show="ottla sql{url} -e 'EXPLAIN {name}'",
    after_failure="remove the cause; the query then restarts by itself. `{show}` shows its state.",
    after_revocation="grant the permission again, then run `ottla sql{url} -e 'RESUME {name}'`.",
    after_stall="`{show}` shows the lag of each task, and the server's log has the errors.",
    after_drops=(
        "the processing log lists them: `ottla consume default_ksql_processing_log -e`. Correct the producer, or the "
        "query's format, key or GRACE PERIOD."
    ),
)


def judge_jobs(kind: JobKind, jobs: Sequence[JobStatus], *, stall_seconds: float, url: str = "") -> list[HealthRow]:
    """Return the findings about the jobs of one service. ``url`` is the option that commands need to reach it."""
    by_name: dict[str, list[JobStatus]] = {}
    for job in sorted(jobs, key=lambda job: (job.name, job.task or 0, job.instance)):
        by_name.setdefault(job.name, []).append(job)
    faults: dict[str, HealthRow] = {}
    drops: dict[str, HealthRow] = {}
    for name, parts in by_name.items():
        if (fault := _fault(kind, parts, stall_seconds, url)) is not None:
            faults[name] = fault
        if (dropped := _dropped(kind, parts)) is not None:
            drops[name] = dropped
    rows = _abridged(faults) or [ok(kind.check, _counts(kind, by_name))]
    return rows + _abridged(drops)


def _fault(kind: JobKind, parts: list[JobStatus], stall_seconds: float, url: str) -> HealthRow | None:
    """Return the worst finding about a connector or a query."""
    name = parts[0].name
    quoted = shlex.quote(name)
    terms = {"name": quoted, "url": url, "show": kind.show.format(name=quoted, url=url)}
    if failed := [part for part in parts if part.state == "failed"]:
        cause = _short(failed[0].failure or "no cause was reported")
        finding = f"{kind.noun} {name} has failed{_where(failed, parts)}: {cause}"
        next_step = kind.after_revocation if failed[0].is_revoked else kind.after_failure
        return problem(kind.check, finding, next_step.format(**terms))
    stalled = [part for part in parts if _is_stalled(part, stall_seconds)]
    if stalled and (stall := stalled[0].stall) is not None:
        finding = f"{kind.noun} {name} is stalled{_where(stalled, parts)}, for {_duration(stall.seconds)}"
        finding += f": {_short(stall.reason)}"
        return problem(kind.check, finding, kind.after_stall.format(**terms))
    if warned := [part for part in parts if part.warnings]:
        finding = f"{kind.noun} {name}{_where(warned, parts)}: {_short('; '.join(warned[0].warnings))}"
        return warning(kind.check, finding, f"remove the cause; `{terms['show']}` shows the whole message.")
    return None


def _is_stalled(job: JobStatus, stall_seconds: float) -> bool:
    return job.stall is not None and job.stall.seconds > 0 and job.stall.seconds >= stall_seconds


def _dropped(kind: JobKind, parts: list[JobStatus]) -> HealthRow | None:
    drops = [part.drops for part in parts if part.drops is not None]
    if not drops:
        return None
    counts: Counter[str] = Counter()
    for part in drops:
        counts.update(part.by_reason)
    newest = min(drops, key=lambda part: part.age_seconds)
    reasons = ", ".join(f"{reason}: {count:,}" for reason, count in sorted(counts.items()))
    finding = (
        f"{kind.noun} {parts[0].name} has dropped {count_text(counts.total(), 'record')} ({reasons}), "
        f"the last {_duration(newest.age_seconds)} ago"
    )
    if newest.age_seconds >= DROP_SECONDS:
        return ok(DROPPED_RECORDS, finding)
    if newest.last is not None:
        finding += f": {_short(newest.last)}"
    return warning(DROPPED_RECORDS, finding, kind.after_drops)


def _abridged(findings: dict[str, HealthRow]) -> list[HealthRow]:
    """Return the first findings of each severity, and one row that names the jobs of the others."""
    rows = []
    for severity in ("error", "warning", "ok"):
        names = [name for name, row in findings.items() if row.severity == severity]
        rows += [findings[name] for name in names[:FINDINGS_MAX]]
        if others := names[FINDINGS_MAX:]:
            rows.append(replace(findings[others[0]], finding=f"likewise {shown_names(others)}"))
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
    return f"{seconds / 60:.0f} min" if seconds < 7200 else f"{seconds / 3600:.0f} h"
