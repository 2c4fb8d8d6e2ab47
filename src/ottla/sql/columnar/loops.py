"""The loops over rows for which Arrow has no kernel outside its query engine, whose import takes another 60 MB.

Like ``records.columns``, it is compiled with the types in ``loops.pxd`` and with index checks. ``groups`` has the
number of each row's group, which is below ``count``.
"""

from array import array
from collections.abc import MutableSequence, Sequence


def mark_run(timestamps: Sequence[int], panes: MutableSequence[int], start: int, pane: int, highest: int) -> int:
    """Mark the rows from ``start`` on with timestamps from ``pane`` to ``highest``. Return the index after them."""
    row = start
    while row < len(timestamps) and pane <= timestamps[row] <= highest:
        panes[row] = pane
        row += 1
    return row


def states_of(groups: Sequence[int], panes: Sequence[int], count: int, alone: int) -> "tuple[array[int], int]":
    """Give consecutive rows of a group in one pane a state, and each row in the pane ``alone`` its own.

    Return the number of each row's state, and their count.
    """
    result = array("i", (0,)) * len(groups)
    states = result
    last = array("q", (-1,)) * count
    state_count = 0
    for row in range(len(groups)):
        previous = last[groups[row]]
        if previous >= 0 and panes[previous] == panes[row] != alone:
            states[row] = states[previous]
        else:
            states[row] = state_count
            state_count += 1
        last[groups[row]] = row
    return result, state_count


def running_maxima(groups: Sequence[int], values: Sequence[int], count: int) -> "array[int]":
    """Return for each row the greatest value of its group up to there, and at least 0."""
    result = array("q", (0,)) * len(groups)
    running = result
    greatest = array("q", (0,)) * count
    for row in range(len(groups)):
        greatest[groups[row]] = running[row] = max(greatest[groups[row]], values[row])
    return result


def sums(groups: Sequence[int], values: Sequence[int], count: int) -> "array[int]":
    """Return the sum of each group. The caller ensures that none exceeds 64 bits."""
    result = array("q", (0,)) * count
    totals = result
    for row in range(len(groups)):
        totals[groups[row]] += values[row]
    return result


def maxima(groups: Sequence[int], values: Sequence[int], count: int) -> "array[int]":
    """Return the greatest value of each group."""
    result = array("q", (-(2**63),)) * count
    greatest = result
    for row in range(len(groups)):
        greatest[groups[row]] = max(greatest[groups[row]], values[row])
    return result


def last_rows(groups: Sequence[int], count: int) -> "array[int]":
    """Return the index of each group's last row."""
    result = array("q", (0,)) * count
    rows = result
    for row in range(len(groups)):
        rows[groups[row]] = row
    return result


def packed(numbers: list[int]) -> "array[int]":
    """Return ``array("q", numbers)``, several times faster."""
    result = array("q", (0,)) * len(numbers)
    items = result
    for row in range(len(numbers)):
        items[row] = numbers[row]
    return result


def sizes_of(items: list[bytes | None]) -> "array[int]":
    """Return the size of each item, or -1 for None."""
    result = array("i", (0,)) * len(items)
    sizes = result
    for row in range(len(items)):
        item = items[row]
        sizes[row] = -1 if item is None else len(item)
    return result


def ends_of(sizes: Sequence[int]) -> "array[int]":
    """Return 0 and the end of each item when they are joined. Raises ``ValueError`` if that exceeds 31 bits."""
    result = array("i", (0,)) * (len(sizes) + 1)
    ends = result
    end = 0
    for row in range(len(sizes)):
        end += max(sizes[row], 0)
        if end > 0x7FFFFFFF:
            raise ValueError("the items are too large for one array")
        ends[row + 1] = end
    return result
