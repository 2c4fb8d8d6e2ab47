"""The join of two tables by their keys: a change of one table meets the current row of the other.

If both tables derive from one node, one record can change both, and a lookup can see a change that has not reached the
join yet. The join then holds the changes of both sides until that node has forwarded the record to all its children,
and emits one change of the result. Kafka Streams joins them one by one, which yields old values that never existed.
"""

from collections.abc import Callable
from typing import Any

from msgspec import Struct

from ottla.formats.serdes import Serde
from ottla.streams.batch import Batch
from ottla.streams.joins.kind import LEFT, RIGHT, JoinKind, other_side
from ottla.streams.operators.context import Context, Forward, Operator
from ottla.streams.operators.tables import Lookup, Skipped, View, as_deletions, called_again


class _Change(Struct, gc=False):
    """The change of one key, in one of the tables or in the result. None is a missing row."""

    new: Any
    old: Any
    """Also None if no operator needs old values."""
    timestamp: int


class TableJoin(Struct, frozen=True, kw_only=True, eq=False):
    """A join of two tables, as the topology describes it."""

    kind: JoinKind
    joiner: Callable[[Any, Any], Any]
    key: Serde
    sides: tuple[View, View]

    def has_row(self, left: Any, right: Any) -> bool:
        """Return True if the result has a row for these values, of which None is a missing one."""
        if left is None:
            return right is not None and self.kind is JoinKind.OUTER
        return right is not None or self.kind is not JoinKind.INNER

    def value(self, left: Any, right: Any) -> Any:
        return self.joiner(left, right) if self.has_row(left, right) else None

    def lookup(self, context: Context) -> Lookup:
        find_left = self.sides[LEFT].lookup(context)
        find_right = self.sides[RIGHT].lookup(context)
        value_of = called_again(self.value, context)

        def find(key: Any) -> tuple[Any, int]:
            left, left_timestamp = find_left(key)
            right, right_timestamp = find_right(key)
            value = value_of(left, right)
            if value is None:
                return None, -1
            return value, max(left_timestamp, right_timestamp)

        return find


class _HeldKey(Struct):
    """The changes of one key that are held back."""

    record: Batch
    """The last record that has changed the key. The result gets its headers and its position."""
    sides: list[_Change | None]


class _Held(Struct):
    """The changes that the input record in progress has caused, by serialized key."""

    depth: int = 0
    """How many common ancestors of the two tables are forwarding it."""
    keys: dict[bytes, _HeldKey] = {}


class _JoinOperator(Operator):
    def __init__(self, join: TableJoin, result: View, context: Context, forward: Forward) -> None:
        self._join = join
        self._old_value = called_again(join.value, context)
        self._result = result
        self._find = [side.lookup(context) for side in join.sides]
        self._held: _Held = context.shared.setdefault(join, _Held())
        self._context = context
        self._forward = forward

    def _combine(self, left: _Change, right: _Change) -> _Change:
        old = self._old_value(left.old, right.old) if self._result.sends_old_values else None
        try:
            new = self._join.value(left.new, right.new)
        except Exception as error:
            new = Skipped(error, self._context)
        return _Change(new, old, max(left.timestamp, right.timestamp))

    def _emit(self, batch: Batch, results: list[_Change | None]) -> None:
        """Forward the change of the result that each record has caused, if any."""
        changes = [change for change in results if change is not None]
        if not changes:
            return
        batch = batch.without([index for index, change in enumerate(results) if change is None])
        old_values = [change.old for change in changes] if self._result.sends_old_values else None
        values = as_deletions(self._context, batch, [change.new for change in changes])
        batch = batch.with_values(values, old_values)
        self._forward(batch.with_timestamps([change.timestamp for change in changes]))


class JoinSide(_JoinOperator):
    """Joins the changes of one table."""

    def __init__(self, side: int, join: TableJoin, result: View, context: Context, forward: Forward) -> None:
        super().__init__(join, result, context, forward)
        self._side = side
        self._find_match = self._find[other_side(side)]
        self._keeps_unmatched = join.kind.keeps_unmatched(side)

    def process(self, batch: Batch) -> None:
        if self._held.depth:
            self._hold(batch)
            return
        old_values = batch.old_values or [None] * len(batch.keys)
        columns = batch.keys, batch.values, old_values, batch.timestamps
        batch, results = self._context.apply(self._join_change, batch, *columns)
        self._emit(batch, results)

    def _join_change(self, key: Any, new: Any, old: Any, timestamp: int) -> _Change | None:
        match, match_timestamp = self._find_match(key)
        if match is None and (not self._keeps_unmatched or (new is None and old is None)):
            return None  # The result has no row for the key, and had none.
        changed = _Change(new, old, timestamp)
        unchanged = _Change(match, match, match_timestamp)
        if self._side == LEFT:
            return self._combine(changed, unchanged)
        return self._combine(unchanged, changed)

    def _hold(self, batch: Batch) -> None:
        batch, keys = self._context.keyed(self._join.key, batch, tombstones=True)
        for key, record in zip(keys, batch.singles(), strict=True):
            assert record.old_values is not None
            held = self._held.keys.setdefault(key, _HeldKey(record, [None, None]))
            held.record = record
            # Several changes of one side become one, from the first old value to the last new one.
            earlier = held.sides[self._side]
            old = record.old_values[0] if earlier is None else earlier.old
            held.sides[self._side] = _Change(record.values[0], old, record.timestamps[0])


class Hold(_JoinOperator):
    """The first child of a common ancestor of the two tables."""

    def process(self, batch: Batch) -> None:
        self._held.depth += 1


class Release(_JoinOperator):
    """The last child of a common ancestor of the two tables. The outermost one emits the held changes."""

    def process(self, batch: Batch) -> None:
        self._held.depth -= 1
        if self._held.depth:
            return
        released = self._held.keys
        self._held.keys = {}
        for held in released.values():
            record, results = self._context.apply(self._join_changes, held.record, held.record.keys, [held.sides])
            self._emit(record, results)

    def _join_changes(self, key: Any, sides: list[_Change | None]) -> _Change | None:
        left = sides[LEFT] or self._unchanged(LEFT, key)
        right = sides[RIGHT] or self._unchanged(RIGHT, key)
        if self._join.has_row(left.new, right.new) or self._join.has_row(left.old, right.old):
            return self._combine(left, right)
        return None

    def _unchanged(self, side: int, key: Any) -> _Change:
        value, timestamp = self._find[side](key)
        return _Change(value, value, timestamp)
