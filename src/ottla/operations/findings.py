"""The rows in which checks report what they have found."""

from collections.abc import Iterable
from typing import Final

from ottla.operations.rows import HealthRow

NOT_CHECKED: Final = "not checked"
TOO_OLD: Final = "not supported by this broker version"
DROPPED_RECORDS: Final = "dropped records"
NAMES_SHOWN: Final = 5


def ok(check: str, finding: str) -> HealthRow:
    return HealthRow(check=check, healthy=True, severity="ok", finding=finding, fix=None)


def warning(check: str, finding: str, fix: str) -> HealthRow:
    """Return a row for something that works but will cause trouble."""
    return HealthRow(check=check, healthy=True, severity="warning", finding=finding, fix=fix)


def problem(check: str, finding: str, fix: str) -> HealthRow:
    """Return a row for something that does not work."""
    return HealthRow(check=check, healthy=False, severity="error", finding=finding, fix=fix)


def not_checked(check: str, reason: str, fix: str) -> HealthRow:
    """Return a row for something whose health is not known."""
    return warning(check, f"{NOT_CHECKED}: {reason}", fix)


def reservations(rows: Iterable[HealthRow]) -> list[str]:
    """Return the warnings that a verdict of "healthy" must not hide, as phrases."""
    warnings = [row for row in rows if row.severity == "warning"]
    phrases = ["records were dropped"] if any(row.check == DROPPED_RECORDS for row in warnings) else []
    if unchecked := dict.fromkeys(row.check for row in warnings if row.finding.startswith(NOT_CHECKED)):
        phrases.append(f"{NOT_CHECKED}: {', '.join(unchecked)}")
    return phrases


def shown_names(names: list[str] | list[int]) -> str:
    """Return the first names and the number of the others."""
    shown = ", ".join(map(str, names[:NAMES_SHOWN]))
    return shown if len(names) <= NAMES_SHOWN else f"{shown} and {len(names) - NAMES_SHOWN} more"
