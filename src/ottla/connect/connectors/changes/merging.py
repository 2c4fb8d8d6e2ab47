"""The net effect of a sequence of changes to one table."""

from collections.abc import Callable, Hashable


class NetChanges[Key: Hashable, Row]:
    """Merges the changes of each key. Apply the result in this order: the truncate, the deletes, the writes.

    A key that is deleted and written again is in both ``deletes`` and ``writes``: the new row inherits nothing from the
    stored one. ``combine(earlier, later)`` returns the effect of two writes, such as ``fill_unchanged`` does for rows
    that are dictionaries.
    """

    def __init__(self, combine: Callable[[Row, Row], Row]) -> None:
        self._combine = combine
        self.is_truncated = False
        self.deletes: dict[Key, None] = {}
        """An ordered set."""
        self.writes: dict[Key, Row] = {}
        """In the order of each key's last write."""

    def write(self, key: Key, row: Row) -> None:
        earlier = self.writes.pop(key, None)
        self.writes[key] = row if earlier is None else self._combine(earlier, row)

    def delete(self, key: Key) -> None:
        self.writes.pop(key, None)
        self.deletes[key] = None

    def truncate(self) -> None:
        self.is_truncated = True
        self.deletes.clear()
        self.writes.clear()
