"""The results of checks, as text."""

from collections.abc import Iterable
from itertools import groupby

from ottla.cli.output.printing import GREEN, RED, YELLOW, put, style
from ottla.operations.findings import reservations
from ottla.operations.rows import ClusterHealth, HealthRow


def print_health(health: ClusterHealth) -> None:
    """Print the checks and the verdict."""
    print_checks(health.checks)
    if not health.healthy:
        put(style("needs attention", RED) + "\n")
    elif phrases := reservations(health.checks):
        put(style(f"no failure found, but {'; '.join(phrases)}", YELLOW) + "\n")
    else:
        put(style("healthy", GREEN) + "\n")


def print_checks(checks: Iterable[HealthRow]) -> None:
    """Print one result per line, faults first. Advice for several of them is printed once."""
    marks = {"ok": style("ok  ", GREEN), "warning": style("warn", YELLOW), "error": style("FAIL", RED)}
    order = {"error": 0, "warning": 1, "ok": 2}
    rows = sorted(checks, key=lambda row: order[row.severity])
    for (severity, check, fix), alike in groupby(rows, key=lambda row: (row.severity, row.check, row.fix)):
        for row in alike:
            put(f"{marks[severity]}  {check}: {row.finding}\n")
        if fix is not None:
            put(f"      fix: {fix}\n")
