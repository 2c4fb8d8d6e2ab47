"""The rows in which checks report what they have found."""

from typing import Final

from ottla.operations.rows import HealthRow

NAMES_SHOWN: Final = 5


def ok(check: str, finding: str) -> HealthRow:
    return HealthRow(check=check, healthy=True, severity="ok", finding=finding, fix=None)


def warning(check: str, finding: str, fix: str) -> HealthRow:
    """Return a row for something that works but will cause trouble."""
    return HealthRow(check=check, healthy=True, severity="warning", finding=finding, fix=fix)


def problem(check: str, finding: str, fix: str) -> HealthRow:
    """Return a row for something that does not work."""
    return HealthRow(check=check, healthy=False, severity="error", finding=finding, fix=fix)


def shown_names(names: list[str] | list[int]) -> str:
    """Return the first names and the number of the others."""
    shown = ", ".join(map(str, names[:NAMES_SHOWN]))
    return shown if len(names) <= NAMES_SHOWN else f"{shown} and {len(names) - NAMES_SHOWN} more"
