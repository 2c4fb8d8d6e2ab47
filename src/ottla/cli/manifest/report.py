"""A plan as text and as JSON, and what `ottla apply` says while it carries one out."""

from collections import Counter
from collections.abc import Callable, Mapping
from typing import Final

import msgspec

from ottla.cli.manifest.changes import Action, Change, Plan
from ottla.cli.manifest.run import Run
from ottla.cli.options import Failure
from ottla.cli.output.printing import GREEN, RED, YELLOW, print_data, printable, put, say, style
from ottla.cli.output.rows import ChangeRow, PlanReport
from ottla.model.counts import count_text

ALLOW_LOSSES: Final = "--allow-losses"
_COLOURS: Final = {"create": GREEN, "update": YELLOW, "recompute": YELLOW, "delete": RED}
_DONE: Final[Mapping[Action, str]] = {
    "create": "created",
    "update": "updated",
    "recompute": "recomputing",
    "delete": "deleted",
}


def show_plan(plan: Plan, output: str, applied: int = 0) -> None:
    """Print the changes to stdout. The first ``applied`` of them have been made."""
    if output in ("table", "wide"):
        put(plan_text(plan, style))
        return
    rows = [
        ChangeRow(
            action=change.action,
            kind=change.kind,
            name=change.name,
            details=list(change.details),
            losses=list(change.losses),
            applied=position < applied,
        )
        for position, change in enumerate(plan.changes)
    ]
    report = PlanReport(
        changes=rows, problems=list(plan.problems), warnings=list(plan.warnings), failures=list(plan.failures)
    )
    print_data(output, msgspec.to_builtins(report))


def plan_text(plan: Plan, paint: Callable[[str, str], str] = lambda text, _: text) -> str:
    lines = []
    for change in plan.changes:
        lines.append(f"{paint(change.action, _COLOURS[change.action])} {change.kind} {printable(change.name)}")
        lines += [f"    {printable(detail)}" for detail in change.details]
        lines += [f"    {paint('loss', RED)}: {printable(loss)}" for loss in change.losses]
    counts = Counter(change.action for change in plan.changes)
    summary = ", ".join(f"{counts[action]} to {action}" for action in _DONE if action in counts)
    if summary or not plan.problems:
        lines.append(summary or "no changes")
    return "".join(f"{line}\n" for line in lines)


def say_warnings(plan: Plan) -> None:
    for warning in (*plan.warnings, *plan.failures):
        say(f"warning: {warning}")


def check_valid(plan: Plan) -> None:
    """Raise ``Failure`` with all problems, if there are any."""
    if plan.problems:
        raise Failure("\nerror: ".join(plan.problems), "nothing was changed; correct the file, and try again.")


def check_allowed(plan: Plan, *, allow_losses: bool) -> None:
    """Raise ``Failure`` unless the whole plan may be applied."""
    check_valid(plan)
    if plan.lossy and not allow_losses:
        changes = ", ".join(map(str, plan.lossy))
        raise Failure(
            f"nothing was changed, because of the losses of: {changes}",
            f"read them in the plan. To accept them, run `ottla apply` with {ALLOW_LOSSES}.",
        )


def carry_out(
    run: Run, plan: Plan, made: list[Change[object]], wait_seconds: float, *, allow_losses: bool = False
) -> None:
    """Make the changes, add each to ``made``, and say so. After an error, say how far the plan has come."""
    try:
        for change in run.apply(plan, wait_seconds, say, allow_losses=allow_losses):
            made.append(change)
            say(f"{_DONE[change.action]} {change.kind} {change.name}")
    except BaseException:
        if len(made) < len(plan.changes):
            say(
                f"stopped at `{plan.changes[len(made)]}`, after {len(made)} of "
                f"{count_text(len(plan.changes), 'change')}. Applying the file again makes the others."
            )
        raise
