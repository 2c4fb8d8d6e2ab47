"""Regroups a table for a stream's join on another column, so that a row has one value at each time.

A change that is out of order does not follow the row that it replaces by offset. So the task that has the row keeps the
history of its compared value, and tells each group from when to when the row belongs to it:

    changes by offset   a at 10, b at 20, c at 15
    group a             inserted at 10, deleted at 20; correction: deleted at 15
    group b             inserted at 20
    group c             corrections: inserted at 15, deleted at 20

The records are ``GroupChange`` pairs of entries. An entry has the primary key and the row, and in a *correction* the
time of the row's next version. A correction replaces the group's versions up to that time. Any other record replaces
all versions from its time on.
"""

from collections.abc import Callable, Sequence
from typing import Any, Final

from ottla.formats.serdes import Serde
from ottla.sql.formats.internal import INTERNAL
from ottla.streams.batch import Batch
from ottla.streams.operators.context import Context, Forward, Operator
from ottla.streams.operators.regroup import GroupChange
from ottla.streams.operators.stateless import flattened
from ottla.streams.stores.history import History, HistorySpec

Row = Sequence[Any]
_Move = tuple[Row | None, tuple[GroupChange, int]]
"""A group, its change, and the time of that."""
_NULL: Final = INTERNAL.serialize(None)


class RegroupVersions(Operator):
    """``value_of`` gives the group of a row, and ``key`` serializes it."""

    def __init__(
        self, value_of: Callable[[Row], Row], key: Serde, history: HistorySpec, context: Context, forward: Forward
    ) -> None:
        self._value_of = value_of
        self._key = key
        self._history = History(history, context.stores, context.processor_metadata)
        self._context = context
        self._forward = forward

    def process(self, batch: Batch) -> None:
        assert batch.old_values is not None
        columns = (batch.keys, batch.values, batch.old_values, batch.timestamps)
        moves = flattened(*self._context.apply(self._moves, batch, *columns))
        changes = moves.with_values([change for change, _ in moves.values])
        changes = changes.with_timestamps([timestamp for _, timestamp in moves.values])
        self._forward(self._context.drop_nulls(changes, changes.keys, "null key"))

    def _moves(self, primary_key: Row, row: Row | None, old_row: Row | None, timestamp: int) -> list[_Move]:
        history = self._history
        key = INTERNAL.serialize(primary_key)
        group = self._group_of(row)
        (previous,) = history.values_at(key, [timestamp])
        later = history.versions_after(key, timestamp)
        is_current = history.write(key, group, timestamp)
        mark = () if is_current else (min(later),)
        deletion = (None, INTERNAL.serialize((primary_key, None, *mark)))
        # The history lacks the rows that the query has read before it had one.
        left = [previous, *later.values(), self._group_of(old_row)] if is_current else [previous]
        left = [other for other in dict.fromkeys(left) if other not in (None, _NULL, group)]
        moves = [self._move(other, deletion, timestamp) for other in left]
        if row is not None:
            moves.append(self._move(group, (INTERNAL.serialize((primary_key, row, *mark)), None), timestamp))
        if not is_current and group not in (None, _NULL) and later[min(later)] != group:
            moves.append(self._move(group, deletion, min(later)))
        return moves

    def _group_of(self, row: Row | None) -> bytes | None:
        """Return the value for the history, where None is a deletion. A row with NULL keeps its event time."""
        if row is None:
            return None
        value = self._value_of(row)
        return INTERNAL.serialize(None if value[0] is None else self._key.serialize(value))

    def _move(self, group: bytes | None, change: GroupChange, timestamp: int) -> _Move:
        key = None if group is None else INTERNAL.deserialize(group)
        return None if key is None else self._key.deserialize(key), (change, timestamp)
