"""Inner, left and outer joins."""

from enum import Enum
from typing import Final

LEFT: Final = 0
RIGHT: Final = 1
"""The sides of a join, as indexes."""


class JoinKind(Enum):
    """Which sides have a result without a match. The value is the name of the DSL method."""

    INNER = "join"
    LEFT = "left_join"
    OUTER = "outer_join"

    def keeps_unmatched(self, side: int) -> bool:
        """Return True if a record of this side has a result without a match."""
        return self is JoinKind.OUTER or (self is JoinKind.LEFT and side == LEFT)


def other_side(side: int) -> int:
    return RIGHT if side == LEFT else LEFT
