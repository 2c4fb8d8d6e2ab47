"""A limit on the work for one row.

A short expression can make text of any size: each nested REPLACE multiplies it. So a function whose work depends on the
size of its arguments pays first, and fails before it has used the time or the memory. The unit is about the work of
copying one character. A count, unlike a clock, gives the same result on every server and in every replay.
"""

from typing import Any, Final

ROW_BUDGET: Final = 50_000_000
ELEMENT_COST: Final = 64
"""The cost of converting one element of an ARRAY, MAP or STRUCT."""


class OverBudget(ValueError):
    """The budget of a row is used up. Like any other failure for a row, this makes the expression NULL."""

    def __init__(self) -> None:
        super().__init__(f"more than {ROW_BUDGET} characters of text processing are needed, the limit for one row")


class Budget:
    """The work that is left for the present row."""

    __slots__ = ("left",)

    def __init__(self) -> None:
        self.left = ROW_BUDGET


def weight(value: Any) -> int:
    """Return the cost of converting a value."""
    if isinstance(value, str | bytes):
        return len(value)
    if isinstance(value, list | tuple):
        return ELEMENT_COST * len(value) + sum(map(weight, value))
    if isinstance(value, dict):
        return ELEMENT_COST * len(value) + sum(map(weight, value)) + sum(map(weight, value.values()))
    return 0
