"""The result of checking the other system before a connector is created."""

from typing import Literal

from msgspec import Struct


class Finding(Struct, frozen=True, kw_only=True):
    """Something in the other system that has to be changed, or that the user should know."""

    problem: str
    sql: str = ""
    """The statements that fix it, with each name quoted. Empty if ``problem`` describes a fix of another kind."""
    severity: Literal["error", "warning"] = "error"
    """With an error, the connector would fail, miss data or harm the other system."""
