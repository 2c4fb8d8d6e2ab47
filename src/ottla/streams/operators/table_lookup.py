"""The stream-table join: each record meets the table's value for its key as it is at that moment."""

from collections.abc import Callable
from typing import Any, Final

from ottla.streams.batch import Batch
from ottla.streams.operators.context import Context, Forward, Operator
from ottla.streams.operators.tables import View
from ottla.streams.stores import Store

_UNMATCHED: Final = object()


class StreamTableJoin(Operator):
    """Drops records without a value. Those without a match are dropped too, unless it is a ``left`` join.

    ``on`` returns the key to look up for a value, in place of the record's key.
    """

    def __init__(
        self,
        joiner: Callable[[Any, Any], Any],
        table: View,
        context: Context,
        forward: Forward,
        *,
        left: bool,
        on: Callable[[Any], Any] | None = None,
    ) -> None:
        self._joiner = joiner
        self._find = table.lookup(context)
        self._is_versioned = table.versions is not None
        self._rows = None if table.rows is None or on is not None else context.stores[table.rows.name]
        self._left = left
        self._on = on
        self._context = context
        self._forward = forward

    def process(self, batch: Batch) -> None:
        batch = self._context.drop_nulls(batch, batch.values, "null value")
        if not self._left and self._on is None:
            batch = self._context.drop_nulls(batch, batch.keys, "null key")
        self._forward(self._join_each(batch) if self._rows is None else self._join_stored(batch, self._rows))

    def _join_stored(self, batch: Batch, store: Store) -> Batch:
        """Read each key of the batch once. Each record still gets a row of its own, which the joiner may change."""
        joiner, decode = self._joiner, store.decode
        batch, keys = self._context.serialize(store.spec.key, batch, batch.keys, "a key")
        rows = {key: None if key is None else store.read(key)[0] for key in set(keys)}
        if not self._left and None in rows.values():
            matched = [index for index, key in enumerate(keys) if rows[key] is not None]
            batch, keys = batch.chosen(matched), [keys[index] for index in matched]

        def join(value: Any, data: bytes | None) -> Any:
            return joiner(value, None if data is None else decode(data))

        batch, values = self._context.apply(join, batch, batch.values, list(map(rows.__getitem__, keys)))
        return batch.with_values(values)

    def _join_each(self, batch: Batch) -> Batch:
        find, joiner, left = self._find, self._joiner, self._left

        def join(key: Any, value: Any) -> Any:
            row = None if key is None else find(key)[0]
            return _UNMATCHED if row is None and not left else joiner(value, row)

        def join_as_of(key: Any, value: Any, timestamp: int) -> Any:
            row = None if key is None else find(key, timestamp)[0]
            return _UNMATCHED if row is None and not left else joiner(value, row)

        if (on := self._on) is not None:
            batch, values = self._context.apply(lambda value: join(on(value), value), batch, batch.values)
        elif self._is_versioned:
            batch, values = self._context.apply(join_as_of, batch, batch.keys, batch.values, batch.timestamps)
        else:
            batch, values = self._context.apply(join, batch, batch.keys, batch.values)
        unmatched = [] if left else [index for index, value in enumerate(values) if value is _UNMATCHED]
        return batch.with_values(values).without(unmatched)
